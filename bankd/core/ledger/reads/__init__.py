"""The reads that take more than a lookup: histories, changes, holds, past balances, sums, turnover and dry runs."""
