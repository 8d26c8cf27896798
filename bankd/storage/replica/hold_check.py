"""Verify a ledger's holds by replaying them from its history. row_check.py passes in the rows.

A hold's captured, released, expired and remaining amounts must add up to what it reserved (guarantee M9), and the open
holds make up what each account has reserved (M8).

The holds that are still open at the end must equal the ledger's own. During the replay, each open hold takes about 200
bytes of memory.

The optional columns of a row mean:

- `hold`: the id of the hold that the row changes
- `held`: what the hold still reserves after the row
- `released`: what the row gives back to the payer
- `asked`: what a new hold or an extension asked to reserve
- `beyond`: what a capture took in excess of the hold
"""

from bisect import bisect_right
from collections.abc import Iterable
from operator import attrgetter
from struct import Struct
from typing import Final, NamedTuple

from bankd.core.columns import Values
from bankd.core.ledger.block_validation import require
from bankd.core.ledger.commands import expiry_ns, extended_expiry_ns, is_due
from bankd.core.ledger.state.blocks import EntryRows, OpenHold, StateInvalid, TransferRows
from bankd.core.versions import KINDS_OF_HOLDS
from bankd.types import BALANCE_MAX, EXPIRES_IN_MS_MAX, LegKind, Reason

_OK: Final = Reason.OK.number
_COLUMNS: Final = ("hold", "held", "released", "asked", "expires_in_ms", "never_expires", "beyond")


class _HoldRow(NamedTuple):
    """A row that took effect, and that placed or changed a hold."""

    kind: str
    tx_id: str
    source: int
    target: int
    amount: int  # without what a capture took beyond the hold
    time_ns: int
    values: Values


class _HoldFigures(NamedTuple):
    """The numeric fields of an `OpenHold`, computed from the rows replayed so far.

    `amount` is all that the hold has reserved, including extensions, and `held` is what remains of that.
    """

    source: int
    target: int
    amount: int
    held: int
    captured: int
    parts: int  # how many partial captures and releases it has had
    number: int  # how many holds were placed before it
    created_ns: int
    expires_ns: int
    extensions: int = 0


_FIGURES_OF: Final = attrgetter(*_HoldFigures._fields)
_PACKED: Final = Struct("<2I7QI")  # one `_HoldFigures`, which as a tuple would take nearly twice the memory


class HoldCheck:
    """Checks the holds of one state. Each method raises StateInvalid with what was expected instead."""

    def __init__(self) -> None:
        self._open: dict[str, bytes] = {}  # packed, by id
        self._placed = 0

    def add(self, entries: EntryRows, rows: TransferRows) -> None:
        """Replay the next rows. `entries` has the times of their log entries, and starts at the first of `rows`."""
        columns = [(name, rows.optional[name]) for name in _COLUMNS if name in rows.optional]
        for at, kind in rows.optional.get("kind", {}).items():
            if kind in KINDS_OF_HOLDS and rows.statuses[at] == _OK:
                row_in_history = entries.first_rows[0] + at
                entry_at = bisect_right(entries.first_rows, row_in_history) - 1
                time_ns = entries.times[entry_at]
                values = {name: column[at] for name, column in columns if at in column}
                amount = rows.amounts[at] - values.get("beyond", 0)
                row = _HoldRow(kind, rows.ids[at], rows.sources[at], rows.targets[at], amount, time_ns, values)
                if kind == LegKind.HOLD:
                    self._place(row)
                elif kind == LegKind.CAPTURE and "hold" not in values and not amount:
                    pass  # With `beyond_hold`, a capture needs no open hold (K63). Its whole amount is then `beyond`.
                else:
                    self._change(row)

    def finish(self, holds: Iterable[OpenHold], placed: int) -> None:
        """Compare the result with the open holds of the state, and with its count of all that were placed."""
        for hold in holds:
            packed = self._open.pop(hold.hold_id, None)
            if packed is None:
                raise _fault(hold.hold_id, "not to be open, because its rows have ended it or never placed it")
            expected, actual = _PACKED.unpack(packed), _FIGURES_OF(hold)
            if expected != actual:
                at = next(at for at, figure in enumerate(expected) if figure != actual[at])
                difference = f"`{_HoldFigures._fields[at]}` {expected[at]}, not {actual[at]}"
                raise _fault(hold.hold_id, f"as its rows leave it, with {difference}")
        if self._open:
            raise _fault(next(iter(self._open)), "to be open, because no row has ended it")
        require(placed == self._placed, f"a count of {self._placed} holds that were placed, not {placed}")

    def _place(self, row: _HoldRow) -> None:
        values = row.values
        held = row.values.get("held", 0)
        if row.amount or not 0 <= held <= values.get("asked", 0) <= BALANCE_MAX:
            raise _fault(row.tx_id, "to move nothing, and to reserve at most what it asked for")
        if not 0 <= values.get("expires_in_ms", 0) <= EXPIRES_IN_MS_MAX:
            raise _fault(row.tx_id, f"to expire within {EXPIRES_IN_MS_MAX} ms, or never")
        # A hold for "as much as is available" (`up_to`, `continues`) may reserve nothing, and then never opens.
        if held:
            expires_ns = expiry_ns(row.time_ns, values)
            hold = _HoldFigures(
                row.source,
                row.target,
                amount=held,
                held=held,
                captured=0,
                parts=0,
                number=self._placed,
                created_ns=row.time_ns,
                expires_ns=expires_ns,
            )
            self._open[row.tx_id] = _PACKED.pack(*hold)
            self._placed += 1

    def _change(self, row: _HoldRow) -> None:
        hold_id = row.values.get("hold", "")
        left = row.values.get("held", 0)
        packed = self._open.pop(hold_id, None)
        if packed is None:
            raise _fault(hold_id, f"to be open for {_name(row)}")
        hold = _HoldFigures._make(_PACKED.unpack(packed))
        _check_change(hold_id, hold, row)
        if row.kind == LegKind.EXTEND:
            self._open[hold_id] = _PACKED.pack(*_extended(hold_id, hold, row))
            return
        _check_reduction(hold_id, hold, row)
        if left:
            hold = hold._replace(held=left, captured=hold.captured + row.amount, parts=hold.parts + 1)
            self._open[hold_id] = _PACKED.pack(*hold)


def _check_change(hold_id: str, hold: _HoldFigures, row: _HoldRow) -> None:
    """Check that the row has the hold's accounts, and is an expiry exactly if the hold's time had run out."""
    was_due = is_due(hold.expires_ns, row.time_ns)
    is_expiry = row.kind == LegKind.EXPIRE
    if (row.source, row.target) != (hold.source, hold.target):
        raise _fault(hold_id, f"to have the accounts of {_name(row)}")
    if was_due != is_expiry:
        raise _fault(hold_id, f"{'not ' if was_due else ''}to be due at the time of {_name(row)}")


def _extended(hold_id: str, hold: _HoldFigures, row: _HoldRow) -> _HoldFigures:
    added, held = row.values.get("asked", 0), row.values.get("held", 0)
    if row.amount or not 0 <= added <= BALANCE_MAX - hold.amount or hold.held + added != held:
        raise _fault(hold_id, f"to add up: it held {hold.held}, but {_name(row)} adds {added} and leaves {held}")
    expires_ns = extended_expiry_ns(hold.expires_ns, row.time_ns, row.values)
    return hold._replace(amount=hold.amount + added, held=held, expires_ns=expires_ns, extensions=hold.extensions + 1)


def _check_reduction(hold_id: str, hold: _HoldFigures, row: _HoldRow) -> None:
    """Check the amounts of a capture, a release or an expiry."""
    left, released = row.values.get("held", 0), row.values.get("released", 0)
    if min(row.amount, released, left) < 0 or row.amount + released + left != hold.held:
        parts = f"moves {row.amount}, releases {released} and leaves {left}"
        raise _fault(hold_id, f"to add up: it held {hold.held}, but {_name(row)} {parts}")
    if row.amount and row.kind != LegKind.CAPTURE:
        raise _fault(hold_id, f"to move no money in {_name(row)}")
    if "beyond" in row.values and row.amount != hold.held:
        raise _fault(hold_id, f"to give all that it held before {_name(row)} goes beyond it")
    if row.kind == LegKind.EXPIRE and left:
        raise _fault(hold_id, "to end with its expiry")


def _name(row: _HoldRow) -> str:
    noun = "extension" if row.kind == LegKind.EXTEND else row.kind
    return "its expiry" if row.kind == LegKind.EXPIRE else f"the {noun} {row.tx_id!r}"


def _fault(hold_id: str, expected: str) -> StateInvalid:
    """Return an error whose text is read after "expected", as in "expected hold 'h1' to end with its expiry"."""
    return StateInvalid(f"hold {hold_id!r} {expected}")
