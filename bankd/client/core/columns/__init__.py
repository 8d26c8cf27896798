"""Rows as columns: `transfer_columns`, from the caller's arrays to a column of statuses, and frames of results."""
