"""Filter and redact the ledger for a tenant, which may read only the accounts within some prefixes (K49).

A tenant sees the rows whose source or target is one of its accounts. But it must not learn the balance or the limits of
another account, and a row can leak those in two ways:

- A refused row records figures that explain the refusal: how much was `available`, or the velocity limit that was
  `exceeded` and how much of it was used.
- Some legs move only as much as they can: with `up_to` what the source has, and with `to_ceiling` what fits below the
  target's ceiling. The flag and the amount together reveal that balance. In a chain, each leg with `continues` pays
  what the legs before it left unpaid, so it reveals their balances, too.

This module removes such fields, and hides a row if its mere existence is a leak. `bankd/server/auth/tenants.py` applies
it to requests and responses.

See docs/reference/rules.md for K49.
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
from bankd.values.velocity_limits import LimitUse

Within = tuple[str, ...]  # a tenant's prefixes, none of which is empty or begins with "@"

# The allowlist of optional columns that a tenant may see. A new column is hidden until it is added here.
SHOWN_COLUMNS: Final = frozenset(
    {"memo", "reference", "reverses", "currency", "kind", "leg", "legs", "value_date", "labels", "caller", "asked"}
    | {"up_to", "sweep", "force", "floor", "ceiling", "state", "account_labels", "exist_ok", "velocity", "undone"}
    | {"balance_min", "balance_max", "available_min", "available_max", "exceeded"}
    | {"hold", "held", "released", "rest", "keep_open", "expires_in_ms", "never_expires", "continues", "spend_until"}
    | {"to_ceiling", "at_most", "left_over", "beyond_hold", "beyond", "named_hold"}
)

# With one of these, a leg may move less than its amount, or nothing.
LOWERING_FLAGS: Final = frozenset({"up_to", "continues", "to_ceiling"})
# These columns show that an amount was limited by the funds of a source, or by the ceiling of a target.
_REVEALING_COLUMNS: Final = LOWERING_FLAGS | {"sweep", "asked", "at_most", "left_over"}
# Which account the `available` of a refused row describes, by the reason for the refusal.
_ABOUT_SOURCE: Final = {Reason.INSUFFICIENT_FUNDS, Reason.CHECK_FAILED}
_ABOUT_TARGET: Final = {Reason.CEILING_EXCEEDED}
# Here `available` is what was left of a payment or a hold between the two accounts, which both sides know.
_ABOUT_BOTH: Final = {Reason.INVALID_REVERSAL, Reason.HOLD_EXCEEDED}


def sees(within: Within, source: str, target: str) -> bool:
    """Whether the source or the target belongs to the tenant."""
    return source.startswith(within) or target.startswith(within)


def sees_row(within: Within, record: TransferRecord) -> bool:
    """Whether the tenant may see a row.

    It sees the rows that name one of its accounts, with one exception. A successful leg of amount 0 is hidden if it
    could reveal that another tenant's source is empty, or that another tenant's target is at its ceiling.
    """
    has_source, has_target = record.source.startswith(within), record.target.startswith(within)
    # The tenant owns every account that can limit the amount: the source, and with `to_ceiling` the target.
    if has_source and (has_target or "to_ceiling" not in record.optional):
        return True
    is_lowered_to_zero = (
        not LOWERING_FLAGS.isdisjoint(record.optional)
        and record.reason is Reason.OK
        and not effective_amount(record.amount, record.optional)
    )
    if not is_lowered_to_zero:
        return has_source or has_target
    # One case reveals nothing. If `to_ceiling` is the only lowering flag, the amount is 0 because the target is full,
    # and the owner of the target may know that.
    return has_target and record.optional.keys().isdisjoint(("up_to", "continues"))


def sees_available(within: Within, reason: Reason | None, source: str, target: str) -> bool:
    """Whether the tenant may see the `available` amount of a refused payment between these accounts."""
    return (
        (reason in _ABOUT_SOURCE and source.startswith(within))
        or (reason in _ABOUT_TARGET and target.startswith(within))
        or (reason in _ABOUT_BOTH and sees(within, source, target))
    )


def sees_limit(within: Within, use: LimitUse | None, source: str, target: str) -> bool:
    """Whether the velocity limit that refused a payment is on one of the tenant's accounts."""
    return use is not None and (source if use.limit.direction == "out" else target).startswith(within)


def row_as_seen(within: Within, record: TransferRecord, own_legs: Container[TxId] = ()) -> TransferRecord:
    """Return a visible row without the fields that reveal the figures of other accounts.

    First, the figures of a refusal are removed if they describe another tenant's account. Then, if such an account may
    have limited the amount of the leg, the leg is made to look like a plain transfer or hold.

    In a chain, the accounts of the earlier legs limit the amount too, and one row does not show whose they are. So a
    caller that has all rows of the transaction passes `own_legs`: the ids of the legs whose amounts depend only on the
    tenant's accounts (`_own_legs`). Any other leg of a chain is made to look plain.
    """
    source, target = record.source, record.target
    if record.available is None and not record.optional:
        return record
    values = {name: value for name, value in record.optional.items() if name in SHOWN_COLUMNS}
    if not sees_limit(within, exceeded_limit(values), source, target):
        values.pop("exceeded", None)
    available = record.available if sees_available(within, record.reason, source, target) else None
    # Only a row in a transaction of several legs has the column `leg`.
    depends_on_chain = "continues" in values or ("to_ceiling" in values and "leg" in values)
    if depends_on_chain:
        is_own = record.tx_id in own_legs
    else:
        is_own = _owns(within, record, in_waterfall="to_ceiling" in values)
    if not is_own and ("at_most" in values or not LOWERING_FLAGS.isdisjoint(values)):
        for name in _REVEALING_COLUMNS:
            values.pop(name, None)
        # A plain hold stores its requested amount in `asked`. So show this one as if it had requested what it got,
        # which is `held`. A refused hold has no `held`, and keeps its `asked`.
        if record.kind is LegKind.HOLD:
            shown_amount = values.get("held", record.optional["asked"])
            if shown_amount:
                values["asked"] = shown_amount
        # In a chain, even a figure of the tenant's own account reveals what the other accounts paid or received.
        if "continues" in record.optional or "to_ceiling" in record.optional:
            available = None
            values.pop("exceeded", None)
    return attrs.evolve(record, available=available, optional=values)


def _redact_refusal(within: Within, record: TransferRecord) -> TransferRecord:
    """Remove the figures that a refusal has recorded about other accounts, but keep the fields of the request."""
    values = {name: value for name, value in record.optional.items() if name in SHOWN_COLUMNS}
    if not sees_limit(within, exceeded_limit(values), record.source, record.target):
        values.pop("exceeded", None)
    if sees_available(within, record.reason, record.source, record.target):
        return attrs.evolve(record, optional=values)
    values.pop("left_over", None)
    return attrs.evolve(record, available=None, optional=values)


def _owns(within: Within, row: TransferRecord, *, in_waterfall: bool) -> bool:
    """Whether the tenant owns the accounts that limit a leg's amount: the source, and in a waterfall the target too."""
    return row.source.startswith(within) and (not in_waterfall or row.target.startswith(within))


def _own_legs(within: Within, rows: Iterable[TransferRecord]) -> set[TxId]:
    """Return the ids of the legs for which `_owns` is true of both the leg and every earlier leg of its chain."""
    own, with_ceiling = set[TxId](), set[TxId]()
    for row in sorted([row for row in rows if "leg" in row.optional], key=lambda row: row.optional["leg"]):
        transaction_id, _, _ = row.tx_id.rpartition("#")  # A leg has an id such as "order-7#2".
        previous_id = f"{transaction_id}#{row.optional['leg'] - 1}"
        continues = "continues" in row.optional
        if "to_ceiling" in row.optional:
            with_ceiling.add(row.tx_id)
        # A waterfall's first leg has `to_ceiling`, and each later leg continues a leg that has it.
        in_waterfall = (previous_id if continues else row.tx_id) in with_ceiling
        if _owns(within, row, in_waterfall=in_waterfall) and (not continues or previous_id in own):
            own.add(row.tx_id)
    return own


def rows_as_seen(within: Within, rows: Sequence[TransferRecord]) -> tuple[TransferRecord, ...]:
    """Filter and redact the rows of one transaction. The header comes first, and is included if any leg is visible."""
    own_legs = _own_legs(within, rows)
    legs = [row_as_seen(within, row, own_legs) for row in rows if sees_row(within, row)]
    if not legs or len(rows) == 1:
        return tuple(legs)
    header = row_as_seen(within, rows[0])
    # Legs inherit texts, such as the memo, from the header. A text that no visible leg has is meant for the hidden
    # legs, so it is removed.
    has_hidden_legs = len(legs) < len(rows) - 1
    if has_hidden_legs:
        shared = header.optional.items() & {item for leg in legs for item in leg.optional.items()}
        values = {name: value for name, value in header.optional.items() if name == "kind" or (name, value) in shared}
        header = attrs.evolve(header, optional=values)
    return (header, *legs)


def retried_rows(within: Within, excerpt: Excerpt, commands: Iterable[Write]) -> list[TransferRecord]:
    """Return the recorded rows of the transactions that a dry run retries with identical fields.

    These rows need less redaction than others. The tenant has just sent all their fields, and a real retry would return
    their amounts. So only the refusal figures of other accounts are removed.
    """
    retried: list[TransferRecord] = []
    for command in commands:
        if not isinstance(command, SubmitTransactions):
            continue
        for transaction in command.transactions:
            records = [excerpt.rows[id_].record for id_ in transaction.row_ids if id_ in excerpt.rows]
            if records and is_retry(transaction, records, excerpt.currencies[0].code):
                retried += [_redact_refusal(within, record) for record in records]
    return retried


def hide_records(within: Within, excerpt: Excerpt, commands: Iterable[Write]) -> None:
    """Remove other tenants' rows, requests and holds from `excerpt`, the copy of the ledger that a dry run works on.

    If the commands reuse the id of a hidden row or request, a placeholder remains, which reveals only that the id is
    taken. A long dry run takes several calls to the node, each with an excerpt of its own. Redact the excerpt before
    adding the state that the earlier calls have left.
    """
    rows = excerpt.rows
    used = _used_ids(commands)
    seen = {id_: row for id_, row in rows.items() if _sees_whole(within, row.record, rows)}
    own_legs = _own_legs(within, [row.record for row in seen.values()])
    placeholders = {id_: _placeholder_row(id_) for id_ in rows if id_ in used and id_ not in seen}
    excerpt.rows = placeholders | {
        id_: RecordedRow(row_as_seen(within, row.record, own_legs), row.returned, row.reversals)
        for id_, row in seen.items()
    }
    # A request to open an account is (account, initial balance, answer, log index).
    taken = ("", 0, RequestAnswer.EXISTED, 0)  # the placeholder for a request of another tenant
    excerpt.requests = {id_: one if one[0].startswith(within) else taken for id_, one in excerpt.requests.items()}
    # An item of `holds` is (source, target, hold), or None.
    excerpt.holds = {id_: one for id_, one in excerpt.holds.items() if one and sees(within, one[0], one[1])}
    # The bank's count of open holds would reveal the activity of others, so only the caller's own count remains.
    excerpt.totals = attrs.evolve(excerpt.totals, open_holds=max(excerpt.totals.of_callers.values(), default=0))


def hide_accounts(within: Within, excerpt: Excerpt) -> None:
    """Blank out the accounts of other tenants in the excerpt for a dry run.

    Such an account keeps only its currency, whether it can be paid, and the amounts of the holds in the excerpt.

    Redacting the results would not be enough. A dry run is free, leaves no trace, and may assume any balance for the
    tenant's own accounts. So a tenant could find another account's balance by probing which amounts its bounds allow.
    """
    held, incoming = Counter[AccountId](), Counter[AccountId]()
    for source, target, hold in filter(None, excerpt.holds.values()):
        held[source] += hold.held
        incoming[target] += hold.held
    for account, (_, code, bounds, *_) in excerpt.accounts.items():
        if not account.startswith(within):
            reserved = min(held[account], BALANCE_MAX), min(incoming[account], BALANCE_MAX)
            unbounded = make_bounds(NO_FLOOR, NO_CEILING, _state_for_payers(bounds.state), NO_END)
            # balance, currency, bounds, labels, held, incoming, velocity limits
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
    """Like `sees_row`, but a header is visible only if all its legs are in `rows`, and all are visible."""
    if record.kind is not LegKind.TRANSACTION:
        return sees_row(within, record)
    legs = (rows.get(TxId(f"{record.tx_id}#{leg}")) for leg in range(1, record.optional["legs"] + 1))
    return all(leg is not None and sees_row(within, leg.record) for leg in legs)


def _placeholder_row(tx_id: TxId) -> RecordedRow:
    """Return a row that only occupies its id: no write can match it as a retry, or reverse it."""
    no_account = AccountId("")
    values = {"kind": LegKind.TRANSACTION.value}
    return RecordedRow(
        TransferRecord(tx_id, no_account, no_account, 0, Reason.OK.status, LogIndex(0), TimeNs(0), optional=values)
    )
