"""Write legs and transactions in tests, in few words. Nothing is checked, so they can be invalid."""

from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import Leg, SubmitTransactions, Transaction
from bankd.types import LegKind


def packed(values):
    return {name: pack_labels(value) if isinstance(value, dict) else value for name, value in values.items()}


def pay(source, target, amount, **values):
    return Leg(LegKind.TRANSFER, source, target, amount, values)


def hold(source, target, amount, **values):
    return Leg(LegKind.HOLD, source, target, amount, values)


def chain(sources, target, amount, make=pay):
    first, *middle, last = sources
    return [
        make(first, target, amount, up_to=True),
        *[make(source, target, amount, up_to=True, continues=True) for source in middle],
        make(last, target, amount, continues=True),
    ]


def extend(hold_id, source, target, amount=0, **values):
    return _of_hold(LegKind.EXTEND, hold_id, source, target, amount, values)


def capture(hold_id, source, target, amount=None, **values):
    """Without an amount: the rest."""
    return _of_hold(LegKind.CAPTURE, hold_id, source, target, amount, values)


def release(hold_id, source, target, amount=None, **values):
    return _of_hold(LegKind.RELEASE, hold_id, source, target, amount, values)


def _of_hold(kind, hold_id, source, target, amount, values):
    return Leg(
        kind, source, target, amount or 0, {"hold": hold_id, **({"rest": True} if amount is None else {}), **values}
    )


def open_(account, **values):
    return Leg(LegKind.OPEN, account, values=packed(values))


def update(account, **values):
    return Leg(LegKind.UPDATE, account, values=packed(values))


def check(account, **values):
    return Leg(LegKind.CHECK, account, values=values)


def currency(code, exponent, **values):
    return Leg(LegKind.CURRENCY, values={"currency": code, "exponent": exponent, **values})


def close_period(last_day, **values):
    return Leg(LegKind.CLOSE_PERIOD, values={"last_day": last_day, **values})


def transaction(tx_id, *legs, **values):
    return Transaction(tx_id, legs, packed(values))


def submit(bank, tx_id, *legs, caller="", unforced=(), **values):
    """Apply one transaction in an entry of its own, and return its outcome."""
    [done] = bank.apply(SubmitTransactions([transaction(tx_id, *legs, **values)], caller, frozenset(unforced)))
    [outcome] = done.outcomes
    return outcome
