"""Seals, with which an auditor proves later that the recorded history has not changed (docs/reference/formats.md).

| module | its job |
|---|---|
| `seals` | makes a seal of a bank, and compares a bank with a seal |
| `seal_file` | the file that the auditor keeps |
| `chains` | a SHA-256 chain over records, and where other records differ from it |
| `records` | the bytes that stand for an account or a row |

A seal is a small file with two SHA-256 hash chains, one over the accounts and one over the rows. A *record* is the
encoding of one account or row, which gets hashed. A *checkpoint* is the value of a hash chain after a number of
records.
"""
