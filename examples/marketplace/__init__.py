"""A marketplace on bank-cluster, written to be copied. Start with README.md, and then read payments.py."""
