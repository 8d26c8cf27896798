"""The reads that take more than a lookup: histories, changes, holds, past balances, sums, turnover and dry runs.

These terms recur:

- A *row* is one record of the history: a transfer, a leg, or the header of a transaction. Rows and accounts are
  numbered in the order of their creation.
- Old rows are *spilled* from memory to history files. The ledger does no I/O, so a read that needs them returns a
  request such as `PageWanted`. The *driver*, which is the code around the pure core, reads the files for it.
- A *tenant* is a caller that may read only the accounts with certain prefixes, which a query has in `within`.
- In names, "behind" means "after" in log order.

Numbers such as K49 refer to docs/reference/rules.md.
"""
