"""The reads that return pages: histories, changes, and accounts at a past moment."""
