"""Commands for the data directory of a stopped node: verify, inspect, restore, recover, force-new-cluster.

A snapshot or a log is *sound* if it has no damage. The other terms are those of bankd/storage.

Rules of verify and inspect
- They only read. They open no file for writing, and create and rename none.
- storage/ and wire/ decode the bytes, as they do for a starting node. This folder decides only what to do about damage:
  report it, and continue.
- They need no more memory than a node that starts with the same files.
"""
