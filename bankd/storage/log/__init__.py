"""The write-ahead log: its segments and records, group commit, and recovery after a crash.

- A *segment* is one file of the log. A finished segment ends with a *seal* record.
- A *batch* is the result of one write to a segment (records.py).
- A *roll* is the switch to the next segment (wal.py).
- The *edges* of a sector are its first and its last byte. They reveal a torn write (scan.py, state_file.py).
- To *set a file aside* is to rename it, so that it is ignored but kept as evidence (damaged_log.py).
"""
