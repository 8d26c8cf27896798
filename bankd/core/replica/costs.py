"""Estimate how long work takes, so that one `ready()` can be limited without reading a clock.

Each call of `Replica.ready()` does one *slice* of work: it subtracts these estimates from a budget, and returns when
the budget is used up. Even while a replica replays a long log or answers many pages, the event loop must get control
back in time to tick and to send heartbeats (P05). The estimates are within a third of the measured times for transfers,
in entries of 1 to 1,000 commands of 1 to 1,000 rows, on one core of about 3 GHz. On a slower or busy machine the slices
take longer in proportion; a slice is a third of a heartbeat, which leaves room for that.

Limits: one entry, one page and one digest report are never split. The largest entry takes about 90 ms.

See tests/FAULTS.md for P05.
"""

from typing import Final

from bankd.core.ledger.queries import (
    AccountsPage,
    BalanceFound,
    BlocksFound,
    ChangesPage,
    DryRunDone,
    HoldFound,
    HoldsPage,
    LogPage,
    RowsFound,
    SumsFound,
    TransactionFound,
    TransfersPage,
    TurnoverPage,
)
from bankd.core.ledger.state.sorted_ids import RUN_IDS_MAX
from bankd.core.replica.effects import ReadDone, Result
from bankd.status import DigestReport

APPLY_NS_MAX: Final = 30_000_000  # applying in one ready(): a third of a heartbeat
ANSWER_NS_MAX: Final = 10_000_000  # answering reads in one ready(), in addition to APPLY_NS_MAX

ENTRY_NS: Final = 20_000  # an entry of a single transfer takes 26 us: 20 for the entry, 4 for the command, 2 by size
COMMAND_NS: Final = 4_000
SPILLED_ROW_NS: Final = 3_000  # to find and compare a row that was read back from a history file for an entry
BYTE_NS: Final = 25  # a row of 65 bytes takes about 1.6 us, decoding included
REVERSAL_NS: Final = 5_000  # the extra cost of a reversal: the original and its earlier reversals are looked up
LEG_NS: Final = 12_000  # to decode and decide one leg of a transaction, one of a leg's values, or one expiry

READ_NS: Final = 5_000
PAGE_ACCOUNT_NS: Final = 5_500  # to find an account among a million, and encode it in the response
PAGE_RUN_NS: Final = 3_500  # for each sorted list of ids that a page of accounts merges
PAGE_TRANSFER_NS: Final = 10_000  # to find and encode a transfer of a history
PAGE_ROW_NS: Final = 100  # for each row that is scanned to fill a page
BLOCK_NS: Final = 500_000  # 512 accounts or rows are copied from memory, and encoded
PAGE_ENTRY_NS: Final = 2_000  # an entry of the log and its digest; each of its bytes takes about 1 ns more
PREPARE_NS: Final = 4_000_000  # one step of `Ledger.prepare`, which does the slow work of a query in advance
DIGEST_ACCOUNT_NS: Final = 5  # a digest's report sums up all balances


def applying_ns(body_bytes: int, commands: int, reversals: int, leg_work: int = 0) -> int:
    """Return the time to apply one entry. `leg_work` counts its legs, their optional fields, and expired holds."""
    return ENTRY_NS + COMMAND_NS * commands + BYTE_NS * body_bytes + REVERSAL_NS * reversals + LEG_NS * leg_work


def answering_ns(result: Result, account_count: int) -> int:
    """Return the time to answer one read with `result`, with `account_count` accounts in the ledger."""
    if not isinstance(result, ReadDone):
        return READ_NS + (DIGEST_ACCOUNT_NS * account_count if isinstance(result, DigestReport) else 0)
    answer = result.answer
    if isinstance(answer, BalanceFound):  # the most frequent answer
        return READ_NS
    if isinstance(answer, AccountsPage):
        runs = account_count // RUN_IDS_MAX + 1
        return READ_NS + PAGE_RUN_NS * runs + PAGE_ACCOUNT_NS * len(answer.records)
    if isinstance(answer, TransfersPage):
        return READ_NS + PAGE_TRANSFER_NS * len(answer.records) + PAGE_ROW_NS * answer.rows_read
    if isinstance(answer, ChangesPage):
        return READ_NS + PAGE_TRANSFER_NS * len(answer.changes)
    if isinstance(answer, TransactionFound | HoldFound):
        return READ_NS + PAGE_TRANSFER_NS * len(answer.rows)
    if isinstance(answer, RowsFound):
        return READ_NS + PAGE_TRANSFER_NS * (len(answer.rows) + sum(len(hold.rows) for hold in answer.holds))
    if isinstance(answer, HoldsPage):
        return READ_NS + PAGE_TRANSFER_NS * len(answer.records)
    if isinstance(answer, TurnoverPage):
        return PREPARE_NS + PAGE_TRANSFER_NS * (len(answer.lines) + len(answer.totals))
    if isinstance(answer, BlocksFound):
        return READ_NS + BLOCK_NS * (len(answer.parts) or 1)
    if isinstance(answer, LogPage):
        return READ_NS + PAGE_ENTRY_NS * len(answer.bodies) + sum(map(len, answer.bodies))
    if isinstance(answer, DryRunDone):
        return PREPARE_NS + PAGE_TRANSFER_NS * (
            len(answer.outcomes) + len(answer.kept.accounts) + len(answer.kept.rows)
        )
    if isinstance(answer, SumsFound):  # The read itself does the last step of the summing.
        return READ_NS + PREPARE_NS
    return READ_NS
