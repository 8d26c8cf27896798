"""Encode and decode the messages for what the ledger has recorded: rows of the history, holds and accounts.

A row's rarer fields, such as the memo, are in `TransferRecord.optional`, by the name of their column (core/columns.py).
Nodes call the `*_message` functions, and clients the `decode_*` functions.
"""

from collections.abc import Mapping
from functools import lru_cache, partial
from operator import attrgetter
from typing import Any, Final

from bankd.core.columns import NO_VALUES, STORED, Values
from bankd.core.labels import pack_labels, unpack_labels
from bankd.core.ledger.commands import AccountRecord, HoldRecord, TransferRecord
from bankd.core.ledger.queries import TurnoverLine
from bankd.errors import ProtocolError
from bankd.pb import bank_pb2, ledger_pb2
from bankd.types import (
    DEFAULT_CURRENCY,
    NO_CEILING,
    NO_END,
    AccountId,
    AccountState,
    Currency,
    HoldState,
    LegKind,
    LogIndex,
    TimeNs,
    TransferStatus,
    TxId,
)
from bankd.wire.by_name import Conversion, to_message, to_value
from bankd.wire.protobuf import known
from bankd.wire.transactions import decode_reason, decode_use, message_fields, packed_values, use_message

STATUSES: Final[Mapping[int, TransferStatus]] = {
    int(status): status for status in TransferStatus if status is not TransferStatus.UNKNOWN
}
_STATES: Final[Mapping[str, AccountState]] = {"": AccountState.OPEN} | {state.value: state for state in AccountState}
_COLUMNS: Final = {  # The column name of each field. This lookup is faster than `field.name`.
    field: field.name
    for message in (ledger_pb2.Transfer, bank_pb2.GetTransferStatusResponse)
    for field in message.DESCRIPTOR.fields
    if field.name in STORED
}
_HOLD_STATES: Final[Mapping[str, HoldState]] = {state.value: state for state in HoldState}


def row_message(record: TransferRecord, balance: int | None, **others: Any) -> ledger_pb2.Transfer:
    return ledger_pb2.Transfer(
        client_tx_id=record.tx_id,
        source=record.source,
        target=record.target,
        balance=balance,
        **others,
        **outcome_fields(record),
    )


def outcome_fields(record: TransferRecord) -> dict[str, Any]:
    """Return the fields that all messages about a recorded transfer have in common."""
    fields: dict[str, Any] = {
        "amount": record.amount,
        "status": record.status,
        "index": record.index,
        "time_ns": record.time_ns,
        "available": record.available,
        "missing": record.missing,
    }
    if record.optional:
        fields |= message_fields(record.optional)
        fields.pop("undone", None)  # This column is internal. Clients learn of unknown accounts from `missing`.
    if record.reason.beyond_status is not None:  # The reason says more than the status.
        fields["reason"] = record.reason.name
    return fields | _currency_fields(record.currency) if record.currency.code else fields


def hold_message(record: HoldRecord) -> ledger_pb2.Hold:
    return ledger_pb2.Hold(
        id=record.hold_id,
        source=record.source,
        target=record.target,
        state=record.state.value,
        amount=record.amount,
        held=record.held,
        captured=record.captured,
        released=record.released,
        expired=record.expired,
        created_ns=record.created_ns,
        expires_ns=record.expires_ns,
        caller=record.caller,
        **_currency_fields(record.currency),
    )


def bare_account_message(record: AccountRecord) -> ledger_pb2.Account:
    """Return an account without settings and holds: as it was opened, or as it was at a past time."""
    return ledger_pb2.Account(
        account=bank_pb2.AccountId(id=record.account),
        balance=record.balance,
        initial_balance=record.initial_balance,
        created_index=record.created_index,
        created_ns=record.created_ns,
        **_currency_fields(record.currency),
    )


def account_message(record: AccountRecord) -> ledger_pb2.Account:
    return ledger_pb2.Account(
        account=bank_pb2.AccountId(id=record.account),
        balance=record.balance,
        initial_balance=record.initial_balance,
        created_index=record.created_index,
        created_ns=record.created_ns,
        floor=record.floor,
        ceiling=None if record.ceiling == NO_CEILING else record.ceiling,
        state="" if record.state is AccountState.OPEN else record.state.value,
        labels=unpack_labels(record.labels),
        updated_index=record.updated_index,
        velocity=map(use_message, record.velocity),
        held=record.held,
        incoming=record.incoming,
        available=record.available,
        spend_until=None if record.spend_until == NO_END else record.spend_until,
        expired=record.expired,
        **_currency_fields(record.currency),
    )


def _currency_fields(currency: Currency) -> dict[str, Any]:
    return {"currency": currency.code, "exponent": currency.exponent} if currency.code else {}


# Decoding, which raises ProtocolError for a status or a state that this release does not know


def decode_currency(message: Any) -> Currency:
    """Read the fields `currency` and `exponent`. They do not tell whether a currency with a code is the default one."""
    if not message.currency:
        return DEFAULT_CURRENCY
    return Currency(message.currency, message.exponent if message.HasField("exponent") else DEFAULT_CURRENCY.exponent)


def decode_spend_until(message: Any) -> int:
    spend_until: int = message.spend_until or NO_END
    return spend_until


def decode_row(transfer: ledger_pb2.Transfer) -> TransferRecord:
    return decode_outcome(transfer, transfer.client_tx_id, transfer.source, transfer.target, reversed=transfer.reversed)


def decode_outcome(
    transfer: ledger_pb2.Transfer | bank_pb2.GetTransferStatusResponse,
    tx_id: str,
    source: str,
    target: str,
    **other_fields: Any,
) -> TransferRecord:
    """Decode the fields that both kinds of message share. The caller reads the others, and passes them in."""
    return TransferRecord(
        tx_id=TxId(tx_id),
        source=AccountId(source),
        target=AccountId(target),
        amount=transfer.amount,
        status=known(STATUSES, transfer.status, "transfer status"),
        index=LogIndex(transfer.index),
        time_ns=TimeNs(transfer.time_ns),
        available=transfer.available if transfer.HasField("available") else None,
        optional=_values(transfer),
        missing=tuple(map(AccountId, transfer.missing)),
        reason=decode_reason(transfer.status, transfer.reason),
        currency=decode_currency(transfer),
        **other_fields,
    )


def _values(transfer: ledger_pb2.Transfer | bank_pb2.GetTransferStatusResponse) -> Values:
    """Return the optional values of a row. Their fields have the names of the columns."""
    values = {name: value for field, value in transfer.ListFields() if (name := _COLUMNS.get(field))}
    if not values:
        return NO_VALUES
    if values.get("kind") == "currency":
        values.setdefault("exponent", DEFAULT_CURRENCY.exponent)
    else:  # In other rows, the exponent only formats the amounts. The client did not send it.
        values.pop("exponent", None)
    if "hold" in values or "named_hold" in values:
        values.setdefault("kind", LegKind.CAPTURE.value)  # the answer about a transfer's status has no kind
    return packed_values(values)


def decode_account(account: ledger_pb2.Account) -> AccountRecord:
    return AccountRecord(
        account=AccountId(account.account.id),
        balance=account.balance,
        initial_balance=account.initial_balance,
        created_index=LogIndex(account.created_index),
        created_ns=TimeNs(account.created_ns),
        currency=decode_currency(account),
        floor=account.floor,
        ceiling=account.ceiling if account.HasField("ceiling") else NO_CEILING,
        state=known(_STATES, account.state, "state of an account"),
        labels=pack_labels(account.labels) if account.labels else "",
        updated_index=LogIndex(account.updated_index),
        held=account.held,
        incoming=account.incoming,
        velocity=tuple(map(decode_use, account.velocity)) if account.velocity else (),
        spend_until=decode_spend_until(account),
        expired=account.expired,
    )


def decode_hold(hold: ledger_pb2.Hold) -> HoldRecord:
    return HoldRecord(
        hold_id=TxId(hold.id),
        source=AccountId(hold.source),
        target=AccountId(hold.target),
        state=known(_HOLD_STATES, hold.state, "state of a hold"),
        amount=hold.amount,
        held=hold.held,
        captured=hold.captured,
        released=hold.released,
        expired=hold.expired,
        created_ns=TimeNs(hold.created_ns),
        expires_ns=hold.expires_ns,
        currency=decode_currency(hold),
        caller=hold.caller,
    )


def turnover_message(line: TurnoverLine) -> ledger_pb2.TurnoverLine:
    """Encode one line of a turnover report by hand. Reports have many lines, and `by_name` takes twice as long."""
    return ledger_pb2.TurnoverLine(
        name=line.name,
        currency=_currency_message(line.currency),
        opening_balance=str(line.opening_balance),
        debits=str(line.debits),
        credits=str(line.credits),
        count=line.count,
        closing_balance=str(line.closing_balance),
        accounts=line.accounts,
        changes=map(str, line.changes) if line.changes else None,
        funded_account=line.funded_account or None,
    )


def decode_turnover(line: ledger_pb2.TurnoverLine) -> TurnoverLine:
    currency = _currency_in(line.currency.SerializeToString())
    changes = line.changes
    try:
        figures = (
            int(line.opening_balance),
            int(line.debits),
            int(line.credits),
            line.count,
            int(line.closing_balance),
        )
        by_part = tuple(map(int, changes)) if changes else ()
        return TurnoverLine(line.name, currency, *figures, line.accounts, by_part, line.funded_account)
    except ValueError:
        raise ProtocolError("a sum that is not a number") from None


@lru_cache
def _currency_message(currency: Currency) -> ledger_pb2.Currency:
    return to_message(ledger_pb2.Currency, currency)


@lru_cache
def _currency_in(message: bytes) -> Currency:
    return to_value(Currency, ledger_pb2.Currency.FromString(message))


# The hand-written conversions that `by_name.Converter` uses for these nested messages.
RECORDS: Final[Mapping[type, Conversion]] = {
    bank_pb2.AccountId: Conversion(lambda account: bank_pb2.AccountId(id=account), attrgetter("id")),
    bank_pb2.ClientTxId: Conversion(lambda tx_id: bank_pb2.ClientTxId(id=tx_id), attrgetter("id")),
    ledger_pb2.Account: Conversion(account_message, decode_account),
    ledger_pb2.Transfer: Conversion(partial(row_message, balance=None), decode_row),
    ledger_pb2.Hold: Conversion(hold_message, decode_hold),
    ledger_pb2.TurnoverLine: Conversion(turnover_message, decode_turnover),
}
