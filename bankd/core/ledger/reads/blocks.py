"""Export all accounts or all rows of the history in blocks, for bulk readers.

`Ledger.read` calls `find_blocks` for a `ReadBlocks` query. A block has up to ROWS_MAX rows or accounts, as columns.

The blocks have the format of snapshots and history files. So the node builds no record per row, and does not even
decode the rows that are in files. It keeps no cursor either, because accounts and rows have the same numbers on every
node.
"""

from typing import Final

from bankd.core.ledger.queries import BlocksFound, ReadBlocks
from bankd.core.ledger.spilled import BlocksWanted
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import ROWS_MAX, StateHead
from bankd.core.ledger.state.transfers import Transfers

BLOCKS_MAX: Final = 4  # for one answer; building them from memory takes about 1 ms, or several if all rows are legs


def find_blocks(
    accounts: Accounts, transfers: Transfers, query: ReadBlocks, head: StateHead
) -> BlocksFound | BlocksWanted:
    """Return the blocks from `query.first` on, or a request to read them from history files.

    `head` describes the current state, and has its counts of accounts and rows.
    """
    if query.of_accounts:
        live_columns = (accounts.balances, accounts.settings, accounts.usages)
        ranges = _block_ranges(query.first, head.accounts)
        parts = tuple([(accounts.rows(begin, end, *live_columns),) for begin, end in ranges])
        return BlocksFound(head, query.first, parts)
    if query.first < transfers.first_row:
        return BlocksWanted(head, query.first)
    ranges = _block_ranges(query.first, head.transfers)
    pairs = []
    for begin, end in ranges:
        indexes_and_times, _ = transfers.runs.rows(begin, end, ROWS_MAX)
        pairs.append((indexes_and_times, transfers.rows(begin, end)))
    return BlocksFound(head, query.first, tuple(pairs))


def _block_ranges(begin: int, end: int) -> list[tuple[int, int]]:
    return [(first, min(first + ROWS_MAX, end)) for first in range(begin, end, ROWS_MAX)[:BLOCKS_MAX]]
