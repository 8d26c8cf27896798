"""The write-ahead log: its segments and records, group commit, and recovery after a crash."""
