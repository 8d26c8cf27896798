"""Read the history in its stored blocks, and export it to a folder of Parquet files (docs/finance/audit.md).

An *opening* is the row that an export adds for an account's opening balance (history.py). The modules from `run` on
need the extra `parquet`.

| module | its job |
|---|---|
| `sources`, `backup_source` | the stored blocks of a cluster or of a backup |
| `changes` | turns these blocks into the change feed, for a large export to CSV or JSON lines |
| `run` | one Parquet export, from its source to its folder |
| `arrays` | turns the columns of blocks into Arrow arrays |
| `accounts`, `history` | the tables |
| `folder` | the files, and the order in which they appear |
"""
