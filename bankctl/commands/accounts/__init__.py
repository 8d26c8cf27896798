"""The commands `account`, `balance` and `currency`: open, change, show and list accounts and their currencies."""
