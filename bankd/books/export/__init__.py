"""Export the history to a folder of Parquet files (docs/finance/audit.md). All but `sources` needs the extra
`parquet`.

| module | its job |
|---|---|
| `run` | one export, from its source to its folder |
| `sources` | the stored blocks of a cluster or of a backup |
| `arrays` | turns the columns of these blocks into Arrow arrays |
| `accounts`, `history` | the tables |
| `folder` | the files, and the order in which they appear |
"""
