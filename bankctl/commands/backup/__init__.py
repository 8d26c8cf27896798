"""The continuous backup (`backup`), and backups in single files (`snapshot`).

Besides its bases, an archive has *log objects*: pieces of the Raft log that follows them.
"""
