"""The tasks of a running node. `run` starts them, and shows what ends with each."""
