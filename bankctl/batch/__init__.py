"""Read, check and send the files of `bankctl batch` (payments) and `bankctl account import` (accounts).

`source` turns a file of any format into rows of cells. For payments, `payment_file` parses the rows, `plan` gives them
their currencies and ids, `guard` checks for duplicate payments, and `sender` sends them. For accounts, `account_file`
parses the rows, and `account_sender` sends them.
"""
