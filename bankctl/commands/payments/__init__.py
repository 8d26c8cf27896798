"""The commands that send transfers and transactions, and pay them back."""
