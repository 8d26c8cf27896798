"""Rebuild a ledger from the blocks of a snapshot. The first block, the `StateHead`, says how many rows follow.

The restored ledger behaves exactly as the original: with the same answers, retries and digests (S3, C04).

    builder = LedgerBuilder()
    for block in blocks:
        builder.add(block)
    ledger = builder.finish()

If the oldest rows were spilled to history files, the blocks lack them, and `LedgerBuilder(spilled)` describes the
files.

Each block is checked before it is added. So the result is a ledger with all its invariants, or `StateInvalid`. Blocks
may have any number of rows except 0. Memory is allocated for rows that arrive, not for those that the head announces.

Adding a block of ROWS_MAX takes about 1 ms, or 10 ms when a dict grows.

Invariant: the kinds of rows come in the order of `state.blocks`, and never more rows than the head announces.

See docs/reference/rules.md for K7, docs/reference/guarantees.md for S3 and M1, and tests/FAULTS.md for C04.
"""

from array import array
from collections import Counter
from collections.abc import Sized

import attrs

from bankd.core.ledger.block_validation import (
    NO_MOMENT,
    Moment,
    require,
    verify_accounts,
    verify_entries,
    verify_head,
    verify_holds,
    verify_requests,
    verify_transfers,
)
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.openings import Openings
from bankd.core.ledger.spilled import Spilled
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.blocks import (
    AccountRows,
    Block,
    EntryRows,
    HoldRows,
    RequestRows,
    StateHead,
    StateInvalid,
    TransferRows,
)
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.holds import Holds
from bankd.core.ledger.state.periods import Periods
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import BALANCE_MAX, BALANCE_MIN


@attrs.define(eq=False)
class LedgerBuilder:
    """Owns the unfinished ledger. After an error it must not be used any more."""

    _spilled: Spilled | None = None
    _head: StateHead | None = attrs.field(init=False, default=None)
    # The number of rows that must still come, by kind, in order.
    _missing: dict[type[Block], int] = attrs.field(init=False, factory=dict)
    _accounts: Accounts = attrs.field(init=False, factory=Accounts)
    _transfers: Transfers = attrs.field(init=False)
    _openings: Openings = attrs.field(init=False)
    _holds: Holds = attrs.field(init=False)
    _last_hold_id: str = attrs.field(init=False, default="")
    _sums: Counter[int] = attrs.field(init=False, factory=Counter)  # of the balances, by currency
    _openings_sum: int = attrs.field(init=False, default=0)  # of the initial balances, which `@opening` has paid
    # Where the previous block of each kind ended, to check the order across blocks. The defaults precede every row.
    _last_opened: Moment = attrs.field(init=False, default=NO_MOMENT)
    _last_request_index: int = attrs.field(init=False, default=0)
    _last_first_row: int = attrs.field(init=False, default=-1)
    _last_entry: Moment = attrs.field(init=False, default=NO_MOMENT)

    def __attrs_post_init__(self) -> None:
        self._transfers = Transfers(self._accounts, self._spilled)
        self._holds = Holds(self._accounts)
        self._openings = Openings(self._accounts, 0 if self._spilled is None else self._spilled.requests)

    def add(self, block: Block) -> None:
        """Add the next block.

        Raises:
          StateInvalid: the block is wrong, comes at the wrong place, or does not fit the previous ones.
        """
        match block:
            case StateHead():
                self._add_head(block)
            case AccountRows():
                head = self._count_rows(block, block.ids)
                self._add_accounts(block, head)
            case RequestRows():  # the recorded requests to open an account
                head = self._count_rows(block, block.ids)
                self._add_requests(block, head)
            case EntryRows():  # the log index and the time of each entry that recorded transfers
                head = self._count_rows(block, block.first_rows)
                self._add_entries(block, head)
            case TransferRows():
                self._count_rows(block, block.ids)
                self._add_transfers(block)
            case HoldRows():
                head = self._count_rows(block, block.holds)
                self._add_holds(block, head)

    @property
    def rows(self) -> tuple[int, int]:
        """The progress: the number of rows added so far, and the total."""
        total = 0 if self._head is None else self._head.rows
        return total - sum(self._missing.values()), total

    def finish(self) -> Ledger:
        """Return the ledger, after the last block. The builder must not be used any more.

        Raises:
          StateInvalid: rows are missing, or the sums over the whole state are wrong.
        """
        head = self._head
        if head is None:
            raise StateInvalid("no head")
        missing = {kind.__name__: rows for kind, rows in self._missing.items() if rows}
        require(not missing, f"rows that are missing: {missing}")
        require(self._openings_sum + head.opening_balance == 0, "@opening did not pay the opening balances")  # K7
        require(not any(self._sums.values()), "the balances do not add up to 0")  # M1
        if self._spilled is not None:
            self._derive_first_balances()
        return Ledger(
            applied_index=head.applied_index,
            last_time_ns=head.last_time_ns,
            digest=head.digest,
            write_index=self._find_write_index(head),
            accounts=self._accounts,
            transfers=self._transfers,
            openings=self._openings,
            holds=self._holds,
            periods=Periods(head.closings),
        )

    def _find_write_index(self, head: StateHead) -> int:
        """Return the log index of the last client write.

        If that write may be in a history file, its index is not known here. Return the applied index then, which is an
        upper bound.
        """
        last_transfer_index = self._transfers.find_write_index()
        last_request_index = self._openings.find_write_index()
        if last_transfer_index is None or last_request_index is None:
            return head.applied_index
        newest_account = len(self._accounts.ids) - 1
        last_opening_index, _ = self._accounts.created(newest_account)
        return max(last_transfer_index, last_request_index, last_opening_index)

    def _count_rows(self, block: Block, rows: Sized) -> StateHead:
        """Check that these rows come at the right place, and subtract them from the missing ones. Return the head."""
        if self._head is None:
            raise StateInvalid("rows before the head")
        due = next((kind for kind, missing in self._missing.items() if missing), None)
        require(type(block) is due, f"{type(block).__name__} where {due.__name__ if due else 'the end'} is due")
        require(0 < len(rows) <= self._missing[type(block)], f"{len(rows)} {type(block).__name__} in one block")
        self._missing[type(block)] -= len(rows)
        return self._head

    def _add_head(self, head: StateHead) -> None:
        require(self._head is None, "a second head")
        verify_head(head)
        spilled_rows, spilled_requests = self._transfers.first_row, self._openings.first_row
        require(spilled_requests <= head.requests, f"{head.requests} requests, and {spilled_requests} in history files")
        require(spilled_rows <= head.transfers, f"{head.transfers} transfers, and {spilled_rows} in history files")
        self._head = head
        self._missing = {
            AccountRows: head.accounts,
            RequestRows: head.requests - spilled_requests,
            EntryRows: head.entries,
            TransferRows: head.transfers - spilled_rows,
            HoldRows: head.holds,
        }
        self._accounts.balances[OPENING_NUMBER] = self._sums[DEFAULT_NUMBER] = head.opening_balance
        self._accounts.currencies.replace(head.currencies)
        self._transfers.other_rows = head.other_rows
        self._holds.placed = head.holds_placed

    def _add_accounts(self, rows: AccountRows, head: StateHead) -> None:
        verify_accounts(rows, head, self._last_opened)
        require(self._accounts.extend(rows), "an account id twice")
        self._last_opened = (rows.created_indexes[-1], rows.created_times[-1])
        if rows.settings is None:
            self._sums[DEFAULT_NUMBER] += sum(rows.balances)
        elif len(set(rows.settings.currencies)) == 1:
            self._sums[rows.settings.currencies[0]] += sum(rows.balances)
        else:
            for currency, balance in zip(rows.settings.currencies, rows.balances, strict=True):
                self._sums[currency] += balance
        self._openings_sum += sum(rows.initial_balances)

    def _add_requests(self, rows: RequestRows, head: StateHead) -> None:
        verify_requests(rows, head, self._last_request_index, self._accounts)
        require(self._openings.extend(rows), "a request id twice")
        self._last_request_index = rows.indexes[-1]

    def _derive_first_balances(self) -> None:
        """Compute each account's balance at the end of the history files, by undoing the transfers in memory."""
        balances = self._accounts.balances.tolist()  # a list, because intermediate values may exceed 64 bits
        balances[OPENING_NUMBER] = 0  # no transfer names it
        self._transfers.undo(balances)
        require(
            min(balances) >= BALANCE_MIN and max(balances) <= BALANCE_MAX, "transfers that do not lead to the balances"
        )
        self._transfers.first_balances = array("q", balances)

    def _add_entries(self, rows: EntryRows, head: StateHead) -> None:
        verify_entries(rows, head, self._last_first_row, self._last_entry, self._transfers.first_row)
        self._transfers.runs.extend(rows)
        self._last_first_row = rows.first_rows[-1]
        self._last_entry = (rows.indexes[-1], rows.times[-1])

    def _add_transfers(self, rows: TransferRows) -> None:
        verify_transfers(rows, self._accounts)
        require(self._transfers.extend(rows), "a transfer id twice, or a reversal that was not possible")

    def _add_holds(self, rows: HoldRows, head: StateHead) -> None:
        accounts = self._accounts
        verify_holds(rows, head, self._last_hold_id, accounts)
        try:
            require(self._holds.extend(rows.holds), "two holds with the same number")
        except OverflowError:
            raise StateInvalid("holds that pass 64 bits") from None
        balances, held, incoming = accounts.balances, accounts.held, accounts.incoming
        require(
            min([balances[hold.source] - held[hold.source] for hold in rows.holds]) >= BALANCE_MIN
            and max([balances[hold.target] + incoming[hold.target] for hold in rows.holds]) <= BALANCE_MAX,
            "holds that pass 64 bits",
        )
        self._last_hold_id = rows.holds[-1].hold_id
