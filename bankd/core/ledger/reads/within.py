"""Show the ledger to a reader that sees only the accounts *within* some prefixes (K49).

A row belongs to both of its accounts, so such a reader sees each row that names one of its own. It does not see the
figures that the row has recorded of the other account, nor a payment that may be empty because of that account.
`bankd/server/auth/tenants.py` applies this to calls and answers.
"""

from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Final

import attrs

from bankd.core.ledger.apply_transactions import is_retry
from bankd.core.ledger.commands import (
    SubmitTransactions,
    SubmitTransfers,
    TransferRecord,
    effective_amount,
    exceeded_limit,
)
from bankd.core.ledger.excerpt import Excerpt, RecordedRow, Write
from bankd.core.ledger.state.blocks import RequestAnswer
from bankd.core.ledger.state.settings import ALLOW_CREDITS, make_bounds
from bankd.core.velocity import LimitUse
from bankd.types import (
    BALANCE_MAX,
    NO_CEILING,
    NO_END,
    NO_FLOOR,
    AccountId,
    AccountState,
    LegKind,
    LogIndex,
    Reason,
    TimeNs,
    TxId,
)

Within = tuple[str, ...]  # None of them is empty or begins with "@".

# The columns that both sides of a row see. One that is missing here is not shown.
SHOWN_COLUMNS: Final = frozenset(
    {"memo", "reference", "reverses", "currency", "kind", "leg", "legs", "value_date", "labels", "caller", "asked"}
    | {"up_to", "sweep", "force", "floor", "ceiling", "state", "account_labels", "exist_ok", "velocity", "undone"}
    | {"balance_min", "balance_max", "available_min", "available_max", "exceeded"}
    | {"hold", "held", "released", "rest", "keep_open", "expires_in_ms", "never_expires", "continues", "spend_until"}
    | {"to_ceiling", "at_most", "left_over", "beyond_hold", "beyond", "named_hold"}
)

# With one of these, a leg may move less than its amount, or nothing.
LOWERING_FLAGS: Final = frozenset({"up_to", "continues", "to_ceiling"})
# These tell how much the sources had, or the targets owed.
_OF_OPEN_AMOUNTS: Final = LOWERING_FLAGS | {"sweep", "asked", "at_most", "left_over"}
_ABOUT_SOURCE: Final = {Reason.INSUFFICIENT_FUNDS, Reason.CHECK_FAILED}
_ABOUT_TARGET: Final = {Reason.CEILING_EXCEEDED}
_ABOUT_BOTH: Final = {Reason.INVALID_REVERSAL, Reason.HOLD_EXCEEDED}  # The figure follows from rows between the two.


def sees(within: Within, source: str, target: str) -> bool:
    """Whether one of these accounts is the reader's."""
    return source.startswith(within) or target.startswith(within)


def sees_row(within: Within, record: TransferRecord) -> bool:
    """Whether the reader sees a row. One that gave nothing may say that its source is empty, or its target full."""
    has_source, has_target = record.source.startswith(within), record.target.startswith(within)
    if has_source and (has_target or "to_ceiling" not in record.optional):
        return True
    is_empty = (
        not LOWERING_FLAGS.isdisjoint(record.optional)
        and record.reason is Reason.OK
        and not effective_amount(record.amount, record.optional)
    )
    if not is_empty:
        return has_source or has_target
    return has_target and record.optional.keys().isdisjoint(("up_to", "continues"))  # Only the target was the cause.


def sees_available(within: Within, reason: int | None, source: str, target: str) -> bool:
    """Whether the reader sees the figure of a refusal between these accounts."""
    return (
        (reason in _ABOUT_SOURCE and source.startswith(within))
        or (reason in _ABOUT_TARGET and target.startswith(within))
        or (reason in _ABOUT_BOTH and sees(within, source, target))
    )


def sees_limit(within: Within, use: LimitUse | None, source: str, target: str) -> bool:
    """Whether the reader sees the velocity limit that refused a payment between these accounts."""
    return use is not None and (source if use.limit.direction == "out" else target).startswith(within)


def row_as_seen(within: Within, record: TransferRecord, own_legs: Container[TxId] = ()) -> TransferRecord:
    """Return a row that the reader sees, without what it says about other accounts.

    A leg of a chain also says what the sources before it had, or what the targets before it owed. So it looks like a
    plain transfer or hold, unless it is among `own_legs`, which only the other rows of its transaction can tell.
    """
    source, target = record.source, record.target
    if record.available is None and not record.optional:
        return record
    values = {name: value for name, value in record.optional.items() if name in SHOWN_COLUMNS}
    if not sees_limit(within, exceeded_limit(values), source, target):
        values.pop("exceeded", None)
    available = record.available if sees_available(within, record.reason, source, target) else None
    needs_others = "continues" in values or ("to_ceiling" in values and "leg" in values)
    is_own = record.tx_id in own_legs if needs_others else _owns(within, record, in_waterfall="to_ceiling" in values)
    if not is_own and ("at_most" in values or not LOWERING_FLAGS.isdisjoint(values)):
        for name in _OF_OPEN_AMOUNTS:
            values.pop(name, None)
        if record.kind is LegKind.HOLD and (asked := values.get("held", record.optional["asked"])):
            values["asked"] = asked
        # Even a figure of the reader's own account shows what the other accounts gave or took.
        if "continues" in record.optional or "to_ceiling" in record.optional:
            available = None
            values.pop("exceeded", None)
    return attrs.evolve(record, available=available, optional=values)


def _without_figures_of_others(within: Within, record: TransferRecord) -> TransferRecord:
    values = {name: value for name, value in record.optional.items() if name in SHOWN_COLUMNS}
    if not sees_limit(within, exceeded_limit(values), record.source, record.target):
        values.pop("exceeded", None)
    if sees_available(within, record.reason, record.source, record.target):
        return attrs.evolve(record, optional=values)
    values.pop("left_over", None)
    return attrs.evolve(record, available=None, optional=values)


def _owns(within: Within, row: TransferRecord, *, in_waterfall: bool) -> bool:
    """Whether the accounts of a row that decide its amount are the reader's."""
    return row.source.startswith(within) and (not in_waterfall or row.target.startswith(within))


def _own_legs(within: Within, rows: Iterable[TransferRecord]) -> set[TxId]:
    """Return the ids of the legs that the reader `_owns`, together with all earlier legs of their chains."""
    own, with_ceiling = set[TxId](), set[TxId]()
    for row in sorted([row for row in rows if "leg" in row.optional], key=lambda row: row.optional["leg"]):
        before = f"{row.tx_id.rpartition('#')[0]}#{row.optional['leg'] - 1}"
        continues = "continues" in row.optional
        if "to_ceiling" in row.optional:
            with_ceiling.add(row.tx_id)
        in_waterfall = (before if continues else row.tx_id) in with_ceiling
        if _owns(within, row, in_waterfall=in_waterfall) and (not continues or before in own):
            own.add(row.tx_id)
    return own


def rows_as_seen(within: Within, rows: Sequence[TransferRecord]) -> tuple[TransferRecord, ...]:
    """Return what the reader sees of the rows of one transaction: its own legs, and then also the header."""
    own_legs = _own_legs(within, rows)
    legs = [row_as_seen(within, row, own_legs) for row in rows if sees_row(within, row)]
    if not legs or len(rows) == 1:
        return tuple(legs)
    header = row_as_seen(within, rows[0])
    # If all visible legs override a text of the header, that text is meant for the hidden legs.
    if len(legs) < len(rows) - 1:
        shared = header.optional.items() & {item for leg in legs for item in leg.optional.items()}
        values = {name: value for name, value in header.optional.items() if name == "kind" or (name, value) in shared}
        header = attrs.evolve(header, optional=values)
    return (header, *legs)


def retried_rows(within: Within, excerpt: Excerpt, commands: Iterable[Write]) -> list[TransferRecord]:
    """Return the recorded rows of the transactions that a dry run repeats exactly.

    The reader has just sent all their fields, and the real retry would tell it their amounts. So they lack only the
    figures of other accounts.
    """
    found: list[TransferRecord] = []
    for command in commands:
        for transaction in command.transactions if isinstance(command, SubmitTransactions) else ():
            records = [excerpt.rows[id_].record for id_ in transaction.row_ids if id_ in excerpt.rows]
            if records and is_retry(transaction, records, excerpt.currencies[0].code):
                found += [_without_figures_of_others(within, record) for record in records]
    return found


def hide_records(within: Within, excerpt: Excerpt, commands: Iterable[Write]) -> None:
    """Remove the rows, requests and holds of others from the excerpt for a dry run, before carried values are added.

    If the commands use an id that others have used, they only find that it is taken.
    """
    rows, used = excerpt.rows, _used_ids(commands)
    seen = {id_: row for id_, row in rows.items() if _sees_whole(within, row.record, rows)}
    own_legs = _own_legs(within, [row.record for row in seen.values()])
    excerpt.rows = {id_: _taken(id_) for id_ in rows if id_ in used and id_ not in seen} | {
        id_: RecordedRow(row_as_seen(within, row.record, own_legs), row.returned, row.reversals)
        for id_, row in seen.items()
    }
    taken = ("", 0, RequestAnswer.EXISTED, 0)
    excerpt.requests = {id_: one if one[0].startswith(within) else taken for id_, one in excerpt.requests.items()}
    excerpt.holds = {id_: one for id_, one in excerpt.holds.items() if one and sees(within, one[0], one[1])}
    excerpt.totals = attrs.evolve(excerpt.totals, open_holds=max(excerpt.totals.of_callers.values(), default=0))


def hide_accounts(within: Within, excerpt: Excerpt) -> None:
    """Strip the other accounts of an excerpt to their currency, whether they can be paid, and the excerpt's holds.

    Filtering the outcomes would not be enough. A dry run is free, leaves no trace, and may carry any balance for the
    reader's own accounts. So it could find another account's balance by trying which amounts pass that account's
    bounds.
    """
    held, incoming = Counter[AccountId](), Counter[AccountId]()
    for source, target, hold in filter(None, excerpt.holds.values()):
        held[source] += hold.held
        incoming[target] += hold.held
    for account, (_, code, bounds, *_) in excerpt.accounts.items():
        if not account.startswith(within):
            reserved = min(held[account], BALANCE_MAX), min(incoming[account], BALANCE_MAX)
            unbounded = make_bounds(NO_FLOOR, NO_CEILING, _state_for_payers(bounds.state), NO_END)
            excerpt.accounts[account] = (0, code, unbounded, "", *reserved, ())


def _state_for_payers(state: AccountState) -> AccountState:
    """Return the state that a payer can observe. A block on debits is left out, since no payment would reveal it."""
    if state is AccountState.CLOSED:
        return state
    return AccountState.OPEN if state in ALLOW_CREDITS else AccountState.NO_CREDITS


def _used_ids(commands: Iterable[Write]) -> set[TxId]:
    """Return the ids under which these commands would record rows."""
    used = set[TxId]()
    for command in commands:
        if isinstance(command, SubmitTransfers):
            used.update(command.tx_ids)
        elif isinstance(command, SubmitTransactions):
            used.update(*[transaction.row_ids for transaction in command.transactions])
    return used


def _sees_whole(within: Within, record: TransferRecord, rows: Mapping[TxId, RecordedRow]) -> bool:
    """Whether the reader sees a row. A header counts only if all its legs are among these rows, and it sees them."""
    if record.kind is not LegKind.TRANSACTION:
        return sees_row(within, record)
    legs = (rows.get(TxId(f"{record.tx_id}#{leg}")) for leg in range(1, record.optional["legs"] + 1))
    return all(leg is not None and sees_row(within, leg.record) for leg in legs)


def _taken(tx_id: TxId) -> RecordedRow:
    """Return a row that no write can equal or reverse."""
    nobody, values = AccountId(""), {"kind": LegKind.TRANSACTION.value}
    return RecordedRow(
        TransferRecord(tx_id, nobody, nobody, 0, Reason.OK.status, LogIndex(0), TimeNs(0), optional=values)
    )
