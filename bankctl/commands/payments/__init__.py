"""The commands that send transfers and transactions, and look them up."""
