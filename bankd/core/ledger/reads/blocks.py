"""Export all accounts or all rows of the history in blocks, for bulk readers.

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

BLOCKS_MAX: Final = 4  # from memory, for one answer: about a millisecond, or several if all rows are legs


def find_blocks(
    accounts: Accounts, transfers: Transfers, query: ReadBlocks, head: StateHead
) -> BlocksFound | BlocksWanted:
    """Answer from the state that has this head, or return what is needed from history files."""
    if query.of_accounts:
        now = (accounts.balances, accounts.settings, accounts.usages)
        parts = tuple([(accounts.rows(begin, end, *now),) for begin, end in _block_ranges(query.first, head.accounts)])
        return BlocksFound(head, query.first, parts)
    if query.first < transfers.first_row:
        return BlocksWanted(head, query.first)
    cuts = _block_ranges(query.first, head.transfers)
    pairs = tuple([(transfers.runs.rows(begin, end, ROWS_MAX)[0], transfers.rows(begin, end)) for begin, end in cuts])
    return BlocksFound(head, query.first, pairs)


def _block_ranges(begin: int, end: int) -> list[tuple[int, int]]:
    return [(first, min(first + ROWS_MAX, end)) for first in range(begin, end, ROWS_MAX)[:BLOCKS_MAX]]
