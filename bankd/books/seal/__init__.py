"""Seals, with which an auditor proves later that the recorded history has not changed (docs/reference/formats.md).

| module | its job |
|---|---|
| `seals` | makes a seal of a bank, and compares a bank with a seal |
| `seal_file` | the file that the auditor keeps |
| `chains` | a SHA-256 chain over records, and where other records differ from it |
| `records` | the bytes that stand for an account or a row |
"""
