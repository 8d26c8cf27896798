"""What all files of a data directory share: the disk, names, checksums, safe replacement, and the lock."""
