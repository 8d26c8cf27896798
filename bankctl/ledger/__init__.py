"""What several commands ask the ledger, and how they put its rows and refusals into words."""
