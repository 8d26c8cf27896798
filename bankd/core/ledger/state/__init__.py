"""What the ledger keeps in memory: accounts, recorded transfers, and their indexes."""
