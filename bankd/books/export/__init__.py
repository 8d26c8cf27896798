"""Export the history to a folder of Parquet files, for `bankctl export` (docs/finance/audit.md).

All modules except the two sources need the extra `parquet`.

| module | its job |
|---|---|
| `run` | one export, from its source to its folder |
| `sources`, `backup_source` | the stored blocks of a cluster or of a backup |
| `arrays` | turns the columns of these blocks into Arrow arrays |
| `accounts`, `history` | the tables |
| `folder` | the files, and the order in which they appear |
"""
