"""Convert the records in a node's responses to the public results `Transfer`, `Transaction`, `Account` and `Hold`.

Results are frozen. For speed, `transfer_of` fills in a mutable subclass, and then changes the class of the instance
(result_parts.py).
"""

from collections.abc import Callable, Mapping, Sequence
from datetime import date
from typing import Any, Final

import attrs

from bankd.base.text.refusal_text import text_of
from bankd.client.account_results import Account
from bankd.client.core.arguments import NEVER
from bankd.client.core.refusals import recorded_error, reworded
from bankd.client.hold_results import Hold, new_hold
from bankd.client.result_parts import NO_FIELDS, REFUSED_WRITE_MARKER, Fields, fast_constructor, unfrozen_subclass
from bankd.client.results import Transfer
from bankd.client.transaction_results import Transaction, new_transaction
from bankd.core.columns import ValueColumns, Values
from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import AccountRecord, HoldRecord, TransferRecord, expiry_ns
from bankd.core.velocity import unpack_limits, unpack_use
from bankd.errors import BankError, ProtocolError
from bankd.types import NO_END, AccountState, LegKind, Reason
from bankd.values.times import to_datetime

# These columns are copied to `Transfer` unchanged. The others are converted, or go into its `settings`.
_COPIED_COLUMNS: Final = frozenset(
    {"memo", "reference", "reverses", "currency", "caller", "leg", "legs", "asked", "hold", "held", "released"}
    | {"at_most", "left_over", "beyond", "named_hold"}
)
_FLAGS: Final = frozenset({"up_to", "sweep", "force", "rest", "keep_open", "continues", "to_ceiling", "beyond_hold"})
_BOUNDS: Final = frozenset({"floor", "ceiling", "balance_min", "balance_max", "available_min", "available_max"})
_OK: Final = Reason.OK
_unfrozen_transfer: Final = unfrozen_subclass(Transfer)
_new_account: Final = fast_constructor(Account)


def labels_of(packed: str) -> Fields:
    return Fields(unpack_labels(packed)) if packed else NO_FIELDS


def date_of(day: str) -> date | None:
    return date.fromisoformat(day) if day else None


# The notes that a result does not have as texts.
_CONVERTED_NOTES: Final[Mapping[str, Callable[[str], Any]]] = {"value_date": date_of, "labels": labels_of}


def columns_of_fields(columns: ValueColumns) -> ValueColumns:
    """Return optional columns of a request with the values that results have. Equal values are converted once."""
    fields = dict(columns)
    for name in _CONVERTED_NOTES.keys() & columns:
        converted = {value: _CONVERTED_NOTES[name](value) for value in set(columns[name])}
        fields[name] = list(map(converted.__getitem__, columns[name]))
    return fields


def fields_of(values: Values) -> dict[str, Any]:
    """Return the values of a row or a leg as keyword arguments for `Transfer`.

    Raises:
      ProtocolError: a value is unknown to this program.
    """
    if _COPIED_COLUMNS.issuperset(values):
        return {**values}
    fields: dict[str, Any] = {}
    settings: dict[str, Any] = {}
    try:
        for name, value in values.items():
            if name in _COPIED_COLUMNS:
                fields[name] = value
            elif name in _CONVERTED_NOTES:
                fields[name] = _CONVERTED_NOTES[name](value)
            elif name in _FLAGS:
                fields[name] = bool(value)
            elif name in _BOUNDS or name in ("exponent", "expires_in_ms"):
                settings[name] = value
            elif name in ("exist_ok", "is_default", "never_expires"):
                settings[name] = bool(value)
            elif name == "kind":
                fields[name] = LegKind(value)
            elif name == "account_labels":
                settings[name] = labels_of(value)
            elif name == "state":
                settings[name] = AccountState(value)
            elif name == "last_day":
                settings[name] = date.fromisoformat(value)
            elif name == "spend_until":
                settings[name] = NEVER if value == NO_END else to_datetime(value)
            elif name == "velocity":
                settings[name] = unpack_limits(value)
            elif name == "exceeded":
                fields[name] = unpack_use(value)
    except ValueError as error:
        raise ProtocolError(f"a row has a value that this program does not know: {error}") from None
    if settings:
        fields["settings"] = Fields(settings)
    return fields


def past_account_of(record: AccountRecord, index: int, provisional: bool) -> Account:
    """Return an account of a past moment, whose settings and holds are not known."""
    # These variables only name the positional arguments below.
    floor = ceiling = state = labels = updated_index = held = incoming = velocity = None
    repeated, currency = False, record.currency
    return _new_account(
        record.account, record.balance, record.initial_balance, record.created_index, record.created_ns, index,
        repeated, currency.code, currency.exponent, floor, ceiling, state, labels, updated_index, held, incoming,
        velocity, provisional,
    )  # fmt: skip


def transfer_of(record: TransferRecord, balance: int | None = None) -> Transfer:
    """Return the result for a row of any kind. `balance` is that of the account whose history it is in."""
    fields = fields_of(record.optional) if record.optional else {}
    if "held" in fields:  # The row placed or changed a hold.
        fields.setdefault("released", 0)
        # The expiry is set by the row that placed the hold, which has no column "hold", or by an extension.
        if "hold" not in fields or "expires_in_ms" in record.optional:
            fields["expires_ns"] = expiry_ns(record.time_ns, record.optional) or None
    if record.currency.code:
        fields["currency"], fields["exponent"] = record.currency.code, record.currency.exponent
    if record.reversed or record.reversals or record.missing:
        fields |= {"reversed": record.reversed, "reversals": record.reversals, "missing": record.missing}
    row = _unfrozen_transfer(
        record.tx_id, record.source, record.target, record.amount, record.status, record.index, record.time_ns,
        record.available,
    )  # fmt: skip
    row.balance = balance
    # This is faster than keyword arguments, each of which Python would match against dozens of parameters.
    for name, value in fields.items():
        setattr(row, name, value)
    row.__class__ = Transfer
    transfer: Transfer = row
    return transfer if record.reason is _OK else with_refusal(transfer, record.reason)


def with_refusal(recorded: Transfer, reason: Reason, legs: Sequence[Transfer] = ()) -> Transfer:
    """Set the `error` of a refused row in place, and return the row. The application must not have seen it yet.

    `legs` are those of the row's transaction.
    """
    if not recorded.ok:
        object.__setattr__(recorded, "error", recorded_error(recorded, reason, legs))
    return recorded


def refused_write(sent: Transfer, reason: Reason, legs: Sequence[Transfer] = ()) -> Transfer:
    """Like `with_refusal`, for the result of a refused write. That result is false, unlike one that was read."""
    with_refusal(sent, reason, legs)
    mark_as_write(sent.error)
    return sent


def mark_as_write(error: BankError | None) -> None:
    setattr(error, REFUSED_WRITE_MARKER, True)


def restate(done: Transfer | Transaction, facts: Mapping[str, str] = NO_FIELDS, **parts: Any) -> None:
    """Replace these parts of the `RefusalText` of a refused write's error, and add `facts` to its metadata.

    This mutates a frozen result, so call it before the application sees the result.
    """
    assert done.error is not None, "only a refused write has an error to restate"
    replace_error(done, reworded(done.error, attrs.evolve(text_of(done.error), **parts), facts))


def name_needed_currency(done: Transfer | Transaction, code: str) -> None:
    """Reword the error of a write that only lacks its currency. The bank has not recorded that refusal (K67)."""
    leg = done.legs[done.leg - 1] if isinstance(done, Transaction) else done
    cause = f"{leg.source} and {leg.target} have the currency {code}, but the payment named none"
    advice, retry = f'set currency to "{code}"', "send it again; its id is still free"
    restate(done, {"needed_currency": code}, cause=cause, advice=advice, retry=retry)


def replace_error(done: Transfer | Transaction, error: BankError) -> None:
    mark_as_write(error)
    object.__setattr__(done, "error", error)
    if isinstance(done, Transaction):
        object.__setattr__(done.legs[done.leg - 1], "error", error)


def transaction_of(rows: Sequence[Transfer]) -> Transaction:
    """Build a transaction from its rows, which are either a single leg, or a header followed by several legs."""
    first, legs = rows[0], tuple(rows[1:] or rows)
    # All legs of a refused transaction are refused, but only one has the real reason.
    causes = [leg for leg in legs if not leg.ok and leg.reason is not Reason.OTHER_LEG_REFUSED]
    if causes:
        decisive = causes[0]
        refused_leg = decisive.leg or 1  # Legs count from 1, but the row of a single leg has 0.
    else:
        decisive, refused_leg = first, 0
    if causes and decisive.reason is not None and decisive.leg:
        # Build the error again, because its message depends on the other legs.
        with_refusal(decisive, decisive.reason, legs)
    return new_transaction(
        first.tx_id, decisive.status, first.index, first.time_ns, legs, decisive.error, refused_leg, first.memo,
        first.reference, first.value_date, first.labels, first.caller,
    )  # fmt: skip


def account_of(record: AccountRecord, index: int) -> Account:
    repeated, currency = False, record.currency
    return _new_account(
        record.account, record.balance, record.initial_balance, record.created_index, record.created_ns, index,
        repeated, currency.code, currency.exponent, record.floor, record.ceiling, record.state,
        labels_of(record.labels), record.updated_index, record.held, record.incoming, record.velocity,
        spend_until_ns=None if record.spend_until == NO_END else record.spend_until, expired=record.expired,
    )  # fmt: skip


def hold_of(record: HoldRecord, index: int, rows: Sequence[TransferRecord] = ()) -> Hold:
    return new_hold(
        record.hold_id, record.source, record.target, record.state, record.amount, record.held, record.captured,
        record.released, record.expired, record.created_ns, record.expires_ns or None, record.currency.code,
        record.currency.exponent, record.caller, index=index, rows=tuple(map(transfer_of, rows)),
    )  # fmt: skip
