"""Convert between rows and columns: the arguments and results of `transfer_columns`, and DataFrames of results."""
