"""Spend from several accounts: the calls, the choice of sources by a prefix, and the settlement of a reservation."""
