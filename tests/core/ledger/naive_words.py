"""Put the outcomes and rows of the ledger and of the naive bank into the same words."""

from dataclasses import replace

import attrs

from bankd.core import velocity
from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import (
    CreateAccount,
    Malformed,
    TransactionsDone,
    TransfersDone,
)
from bankd.types import ROW_ID_CONFLICT, ROW_MALFORMED, LegKind, Reason
from tests.core.ledger.bank import said
from tests.core.ledger.drawn_transactions import (
    Transfers,
)
from tests.core.ledger.naive_bank import Done
from tests.core.ledger.naive_input import Limit, good_transaction


def words(reason, available):
    name = "conflict" if reason is None else reason.name.lower().replace("_", " ")
    return name if available is None else f"{name}: {available}"


def reason_of(answer):
    return Reason[answer.partition(":")[0].upper().replace(" ", "_")]


def kind_of(row):
    is_empty = row.sent["kind"] == "transfer" and row.answer == "ok" and not row.moved
    return LegKind("empty" if is_empty else row.sent["kind"])


def key_of(record):
    """The key of this row in the naive bank."""
    return record.tx_id or f"\0{record.optional['hold']}"


def naive_use(use):
    return use and (Limit(*attrs.astuple(use.limit)), use.amount, use.count, use.resets_ns)


def unpacked(name, value):
    if name == "velocity":
        return frozenset(Limit(*attrs.astuple(limit)) for limit in velocity.unpack_limits(value))
    if name == "exceeded":
        return naive_use(velocity.unpack_use(value))
    return unpack_labels(value) if "labels" in name else value


def stored_of(row):
    """Return the amount column of a row, and its other values."""
    values, kind = row.sent | {"kind": kind_of(row), "caller": row.caller}, row.sent["kind"]
    amount = values.pop("amount", 0)
    if amount and ("up_to" in values or kind in ("hold", "release")):
        values["asked"] = amount
    if row.answer == "ok" or kind in ("hold", "release"):
        amount = row.moved
    if row.answer == "ok" and kind in ("hold", "capture", "release", "expire"):
        values["held"] = row.held
    values |= {name: value for name in ("released", "exceeded") if (value := getattr(row, name))}
    return amount, values


def naive_outcomes(naive, command):
    if isinstance(command, CreateAccount):
        return [naive.create(command.account, command.initial_balance, command.request_id)]
    if isinstance(command, Transfers):
        return [without_leg(naive.transfer(*row, command.caller)) for row in command.rows]
    if not all(good_transaction(*one) for one in command.transactions):
        return ["malformed"]
    return [naive.transact(*one, command.caller, command.unforced) for one in command.transactions]


def without_leg(done):
    """The answer to a batch names no leg."""
    return replace(done, leg=0)


def real_outcomes(outcome, times):
    match outcome:
        case TransactionsDone(outcomes=outcomes):
            return [done_of(one, one.reason, times, one.leg, one.amounts) for one in outcomes]
        case TransfersDone(outcomes=outcomes, details=details, index=index):
            return [row_done(byte, details.get(row), index, times) for row, byte in enumerate(outcomes)]
        case Malformed():
            return ["malformed"]
    return said(outcome)


def row_done(byte, detail, index, times):
    if byte == ROW_MALFORMED:
        return Done("malformed")
    if detail is None:
        return Done(words(Reason(byte), None), index)
    reason = None if byte == ROW_ID_CONFLICT else detail.reason or Reason(byte)
    assert reason is None or reason.status == byte
    return done_of(detail, reason, times)


def done_of(outcome, reason, times, leg=0, amounts=()):
    if reason is None:
        assert outcome.differs
        return Done("conflict", leg=leg)
    assert outcome.time_ns == times[outcome.index]
    answer, exceeded = words(reason, outcome.available), naive_use(outcome.exceeded)
    return Done(answer, outcome.index, leg, outcome.missing, outcome.repeated, amounts, exceeded)
