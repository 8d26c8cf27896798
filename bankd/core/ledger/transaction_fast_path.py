"""The fast path for transactions: accept those that need no rule, and leave all others to the rules.

apply_transactions.py tries this path first, because the full rules (rules.py) are slower.

It accepts a transaction if each of its legs is a transfer, a hold or a final capture that keeps its accounts within the
bounds `lowest` and `highest` (`state/accounts.py`), and has no value that needs a rule, such as `up_to` or `reverses`.

Like the fast path of `apply_transfers`, this one only accepts. At the first leg that it is not sure of, it rolls back
the earlier legs, and hands the whole transaction to the rules. So no refusal is decided in two places, and a test here
may be stricter than the rules, but never more lenient. Velocity limits and `spend_until` need no test here: an account
that has them gets bounds that none of the affected legs can pass.

Both paths write what they decide into the same columns, `NewRows`, which are then recorded together.
"""

from collections.abc import Callable, Iterator
from itertools import accumulate, repeat
from typing import Final

from bankd.core.columns import NO_VALUES, Values
from bankd.core.ledger.commands import TransactionColumns, expiry_ns, is_due
from bankd.core.ledger.recording import Recorder
from bankd.core.ledger.state.blocks import OpenHold
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.transfers import NO_ACCOUNT
from bankd.types import BALANCE_MAX, LegKind, Reason

# A global is faster than a member of an enum.
_OK: Final = Reason.OK.number
_TRANSFER: Final = LegKind.TRANSFER
_HOLD: Final = LegKind.HOLD
_CAPTURE: Final = LegKind.CAPTURE
_HEADER: Final = LegKind.TRANSACTION

# A value that is not listed sends its transaction to the rules. So this path cannot mishandle a new column.
_FAST_PATH_VALUES: Final = frozenset(
    {"memo", "reference", "value_date", "currency", "expires_in_ms", "never_expires", "hold", "rest"}
    | {"beyond_hold"}  # `_end_hold` accepts only a capture that its hold covers.
)


class NewRows:
    """The rows of new transactions, in columns. They start with the request's values, and get the outcome later.

    Transaction number `at` has the rows from `starts[at]` up to `starts[at + 1]`. `values` may lack what follows
    from the other columns: `kind`, `leg`, `legs`, `caller`, and the notes that a row inherits from its transaction.
    """

    def __init__(self, recorder: Recorder, sent: TransactionColumns, callers: list[str]) -> None:
        number_of = recorder.accounts.numbers.get
        self.sent, self.callers = sent, callers  # both by transaction
        self.ids = sent.row_ids
        self.starts = [0, *accumulate(sent.row_counts)]
        self.kinds = list(sent.kinds)
        self.sources = list(map(number_of, sent.sources, repeat(NO_ACCOUNT)))
        self.targets = list(map(number_of, sent.targets, repeat(NO_ACCOUNT)))
        self.amounts = list(sent.amounts)
        self.values = list(sent.values)  # a mapping is replaced and never changed, because rows share them
        self.statuses = bytearray([_OK]) * len(self.ids)
        for start, legs in zip(self.starts, sent.leg_counts, strict=False):
            if legs > 1:
                self._insert_header(start)

    def _insert_header(self, row: int) -> None:
        self.kinds.insert(row, _HEADER)
        self.sources.insert(row, NO_ACCOUNT)
        self.targets.insert(row, NO_ACCOUNT)
        self.amounts.insert(row, 0)
        self.values.insert(row, NO_VALUES)


class FastPath:
    """Accepts the transactions among some new rows that need no rule."""

    def __init__(self, recorder: Recorder, rows: NewRows) -> None:
        self._recorder = recorder
        self._accounts = recorder.accounts
        self._holds = recorder.holds
        self._rows = rows
        # The undo log for holds: the row, the function that undoes its change, and that function's argument.
        self._undo_holds: list[tuple[int, Callable[[OpenHold], None], OpenHold]] = []

    def accept(self, transactions: range) -> Iterator[int]:
        """Apply the transactions with these numbers, in order. Yield the number of each one that needs the rules.

        A yielded transaction is rolled back. The caller must decide it before resuming, as later ones may depend on it.
        """
        accounts, rows = self._accounts, self._rows
        balances, lowest, highest = accounts.balances, accounts.lowest, accounts.highest
        currency_of = accounts.settings.currencies
        starts, kinds, sources, targets, amounts = rows.starts, rows.kinds, rows.sources, rows.targets, rows.amounts
        days, periods = rows.sent.notes.get("value_date"), self._recorder.periods
        for at in transactions:
            if days and "" < days[at] <= periods.last_day:  # It is dated back into a closed period.
                yield at
                continue
            for row in range(starts[at], starts[at + 1]):
                kind = kinds[row]
                if kind is _HEADER:
                    continue
                source, target = sources[row], targets[row]
                currency = self._currency_if_simple(row) if rows.values[row] else DEFAULT_NUMBER
                if not currency_of[source] == currency_of[target] == currency:
                    break
                if kind is _CAPTURE and not self._end_hold(row, source, target):
                    break
                amount = amounts[row]
                source_balance, target_balance = balances[source] - amount, balances[target] + amount
                if source_balance < lowest[source] or target_balance > highest[target]:
                    break
                if kind is _TRANSFER or kind is _CAPTURE:
                    balances[source], balances[target] = source_balance, target_balance
                elif not (kind is _HOLD and self._place_hold(row, source, target, rows.callers[at])):
                    break
            else:
                continue
            # A `break` leads here: the leg in `row` needs the rules.
            self._take_back(range(starts[at], row))
            yield at

    def _currency_if_simple(self, row: int) -> int | None:
        """Return the number of the currency that a row names, or None if one of its values needs the rules."""
        values = self._rows.values[row]
        if not _FAST_PATH_VALUES.issuperset(values):
            return None
        if "value_date" in values and values["value_date"] <= self._recorder.periods.last_day:
            return None
        if "currency" not in values:
            return DEFAULT_NUMBER
        currency = self._accounts.currencies.numbers.get(values["currency"])
        if currency == DEFAULT_NUMBER:  # Rows never store the code of the default currency.
            self._rows.values[row] = {name: value for name, value in values.items() if name != "currency"}
        return currency

    def _place_hold(self, row: int, source: int, target: int, caller: str) -> bool:
        """Place the hold of a row, or return False if it needs the rules. `accept` has checked the accounts' bounds."""
        accounts, holds, rows, time_ns = self._accounts, self._holds, self._rows, self._recorder.time_ns
        amount, values = rows.amounts[row], rows.values[row]
        if not holds.has_room(caller) or max(accounts.held[source], accounts.incoming[target]) + amount > BALANCE_MAX:
            return False
        # The arguments are positional for speed.
        held = amount
        captured = parts = 0  # `parts` counts the captures and releases.
        counts_out = counts_in = True  # The velocity limits of both accounts apply, because the hold is not forced.
        hold = OpenHold(
            rows.ids[row], caller, expiry_ns(time_ns, values), holds.placed, source, target, amount, held, captured,
            time_ns, parts, counts_out, counts_in,
        )  # fmt: skip
        holds.place(hold)
        self._undo_holds.append((row, holds.undo_place, hold))
        rows.amounts[row] = 0  # A hold moves no money.
        rows.values[row] = {**values, "held": amount, "asked": amount}
        return True

    def _end_hold(self, row: int, source: int, target: int) -> bool:
        """End the hold that a row captures, or return False if it needs the rules.

        This only frees the reserved money, and fills in the row's amount. `accept` then moves it as for a transfer.
        """
        holds, rows = self._holds, self._rows
        values = rows.values[row]
        hold = holds.find(values["hold"])
        if hold is None or hold.source != source or hold.target != target:
            return False
        amount = rows.amounts[row] or hold.held  # An amount of 0 captures all that is left.
        if amount > hold.held or is_due(hold.expires_ns, self._recorder.time_ns):
            return False
        holds.remove(hold)
        self._undo_holds.append((row, holds.add, hold))
        ended: Values = {"held": 0, "released": hold.held - amount} if amount < hold.held else {"held": 0}
        rows.amounts[row] = amount
        rows.values[row] = {**values, **ended}
        return True

    def _take_back(self, accepted: range) -> None:
        """Roll back the rows of a transaction that were accepted before one of its legs needed the rules.

        If that leg is a capture, it may have ended its hold before it failed the bounds. This is undone, too.
        """
        balances, rows = self._accounts.balances, self._rows
        for row in reversed(accepted):
            balances[rows.sources[row]] += rows.amounts[row]
            balances[rows.targets[row]] -= rows.amounts[row]
        while self._undo_holds and self._undo_holds[-1][0] >= accepted.start:
            _, undo, hold = self._undo_holds.pop()
            undo(hold)
