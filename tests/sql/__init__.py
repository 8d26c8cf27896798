"""The outbox and the mirror. One set of tests runs on every adapter (apps.py) and both databases (conftest.py)."""
