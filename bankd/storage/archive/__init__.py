"""The archive of a continuous backup: snapshots of a bank, and all log entries after them, in a folder or on S3.

The ledger is deterministic, so replaying the log on top of a snapshot rebuilds the bank at any later moment, and the
stored digests verify the result. `bankd/shipper` writes an archive. This package defines the format, and has the code
that reads it. Start with objects.py, which explains the layout and the terms.

| module | its job |
|---|---|
| `objects` | the names and the bytes of the objects |
| `store`, `folder_store`, `s3_store`, `location` | what a store must do, the two kinds, and which one a user means |
| `probe`, `s3_errors` | find out whether a store will do, and why a request failed |
| `catalog` | reads and writes the objects, and finds out how far each timeline reaches |
| `timelines` | decides which timeline is the bank, and which moments can be restored |
| `pruning` | decides what may be deleted |
| `together`, `fetching` | send several requests at once |
| `completeness`, `check` | find the damage that shows without a replay |
| `replay`, `extract`, `replay_check` | rebuild the bank from the objects; only these load numpy |
"""
