"""`bench run`: measure a running cluster under load."""
