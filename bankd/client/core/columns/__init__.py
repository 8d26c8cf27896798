"""`transfer_columns`: many transfers as columns, from the caller's lists and arrays to a column of statuses."""
