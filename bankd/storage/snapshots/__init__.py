"""Snapshot files: their format, and how they are written, read and kept."""
