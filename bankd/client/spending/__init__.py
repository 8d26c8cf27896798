"""Spend from several accounts: the calls, and the reads that they need. Their rules are in client/rules."""
