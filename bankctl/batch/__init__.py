"""Payments from a file: read them (`payment_file`), choose the id of each (`ids`), send them (`sender`)."""
