"""Snapshot files: their format, and how they are written, read and kept.

- To *seal* a snapshot is to finish it with its footer, and make it durable under its final name.
- A snapshot *lists* the history files that belong to its state, instead of containing their rows. Successive snapshots
  share these files.
- A snapshot's *stream* is its own file, followed by each of its history files in order. Nodes and backups send and
  store it as one sequence of bytes (format.py).
"""
