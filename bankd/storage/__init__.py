"""The files of a node: its data directory, log, snapshots and history. All calls block; there is no event loop."""
