"""Read the state of a hold, and list the open holds (K41).

`Ledger.read` calls this module for `GetHold` and `ListHolds`.

A single hold is rebuilt from its rows in the history, which works for both open and ended holds. A list uses only the
table of open holds, so it never needs a history file.

See docs/reference/rules.md for K41.
"""

from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Final

from bankd.core.ledger.commands import HoldRecord, TransferRecord, expiry_ns, extended_expiry_ns, is_due
from bankd.core.ledger.queries import HoldFound, HoldsPage, ListHolds, NotFound, page_limit
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import OpenHold
from bankd.core.ledger.state.holds import Holds
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import HoldState, LegKind, Reason, TimeNs, TxId

# The state of an ended hold, by the kind of its last row. If that row placed the hold, it has reserved nothing.
_ENDED_BY: Final[Mapping[LegKind, HoldState]] = {
    LegKind.HOLD: HoldState.EMPTY,
    LegKind.CAPTURE: HoldState.CAPTURED,
    LegKind.RELEASE: HoldState.RELEASED,
    LegKind.EXPIRE: HoldState.EXPIRED,
}


def find_hold(transfers: Transfers, hold_id: TxId, time_ns: TimeNs) -> HoldFound | NotFound:
    """Return the state of a hold at `time_ns`. Any of its rows in history files must have been loaded already."""
    row = transfers.find_row(hold_id)
    if row is None or (placing := transfers.record_at(row)).kind is not LegKind.HOLD:
        return NotFound()
    rows = (placing, *map(transfers.record_at, transfers.rows_of_hold(hold_id)))
    return HoldFound(_from_rows(rows, time_ns), rows)


def prepare_holds(holds: Holds, accounts: Accounts, query: ListHolds) -> bool:
    """Do one step of the indexing that `holds_page` needs. Return True when it is complete."""
    number = None if query.account is None else accounts.numbers.get(query.account)
    return number is None or not _has_holds(accounts, number) or holds.index_some()


def holds_page(holds: Holds, accounts: Accounts, query: ListHolds, time_ns: TimeNs) -> HoldsPage | NotFound:
    """Return a page of the open holds. The query's limit is clamped to the range from 1 to 1,000."""
    number = None if query.account is None else accounts.numbers.get(query.account)
    if number is None and query.account is not None:
        return NotFound()
    if number is not None and not _has_holds(accounts, number):
        return HoldsPage((), "")
    remaining = holds.after(query.after, number)
    records = tuple([_from_open(hold, accounts, time_ns) for hold in islice(remaining, page_limit(query.limit))])
    return HoldsPage(records, "" if next(remaining, None) is None else records[-1].hold_id)


def _has_holds(accounts: Accounts, number: int) -> bool:
    return bool(accounts.held[number] or accounts.incoming[number])


def _from_rows(rows: Sequence[TransferRecord], time_ns: TimeNs) -> HoldRecord:
    """Rebuild a hold from the row that placed it, followed by the rows that changed it.

    The optional fields of a row say what was still reserved after it (`held`), what an extension added (`asked`), what
    went back to the source (`released`), and what a capture paid in excess of the hold (`beyond`).
    """
    placing, last = rows[0], rows[-1]
    expires_ns = expiry_ns(placing.time_ns, placing.optional)
    held = last.optional.get("held", 0)
    reserved = placing.optional.get("held", 0)
    for extension in [row for row in rows if row.kind is LegKind.EXTEND]:
        reserved += extension.optional.get("asked", 0)
        expires_ns = extended_expiry_ns(expires_ns, extension.time_ns, extension.optional)
    expired = last.optional["released"] if last.kind is LegKind.EXPIRE else 0
    state = _state_if_open(expires_ns, time_ns) if held else _ENDED_BY[last.kind]
    return HoldRecord(
        hold_id=placing.tx_id,
        source=placing.source,
        target=placing.target,
        state=state if placing.reason is Reason.OK else HoldState.REFUSED,
        amount=reserved,
        held=held,
        captured=sum([row.amount - row.optional.get("beyond", 0) for row in rows]),
        released=sum([row.optional.get("released", 0) for row in rows]) - expired,
        expired=expired,
        created_ns=placing.time_ns,
        expires_ns=expires_ns,
        currency=placing.currency,
        caller=placing.optional.get("caller", ""),
    )


def _from_open(hold: OpenHold, accounts: Accounts, time_ns: TimeNs) -> HoldRecord:
    return HoldRecord(
        hold_id=hold.hold_id,
        source=accounts.ids[hold.source],
        target=accounts.ids[hold.target],
        state=_state_if_open(hold.expires_ns, time_ns),
        amount=hold.amount,
        held=hold.held,
        captured=hold.captured,
        released=hold.amount - hold.held - hold.captured,
        expired=0,
        created_ns=TimeNs(hold.created_ns),
        expires_ns=hold.expires_ns,
        currency=accounts.currency(hold.source),
        caller=hold.caller,
    )


def _state_if_open(expires_ns: int, time_ns: TimeNs) -> HoldState:
    return HoldState.DUE if is_due(expires_ns, time_ns) else HoldState.OPEN
