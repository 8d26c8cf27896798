"""The reads that take more than a lookup: histories, changes, holds, past balances, sums, turnover and dry runs.

The ledger does no I/O, so a read that needs spilled rows returns a request such as `PageWanted`, and the driver reads
the files for it. These terms recur:

- A query's `within` has the prefixes of the accounts that a tenant may read, and is empty for other callers.
- A *part* is as much of a page as one call of the ledger returns. It takes a few milliseconds at most, so that no query
  blocks the node. It has rows from memory or from history files, never from both (full_pages.py).
- The *hints* of a search for payments are the amounts or refunds that it looks for. To *sift* rows is to drop those
  that the hints rule out (sieve.py).
- In names, "behind" means "after" in log order.

Numbers such as K49 refer to docs/reference/rules.md.
"""
