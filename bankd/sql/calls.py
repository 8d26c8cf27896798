"""Describe a call whose legs depend on what the bank holds. Give it to the outbox's `add` in place of legs.

    outbox.add(session, calls.settle("job-7", 1_00), tx_id="job-7:settled")

Each function takes the arguments of the client's method with the same name, and sends nothing. The first sender of the
entry works out the legs, and commits them before it sends them. So every retry sends the same legs.

A refund or a settlement waits for the outbox entry that it names. That entry may not exist yet, because the handler of
an earlier entry will add it. In that case, add the call with the key of the earlier entry, so that it waits for both.
"""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

import attrs

from bankd.client import Leg, Prefix, legs
from bankd.client.core.arguments import EXPIRES_IN_DEFAULT, Never, lifetime
from bankd.client.rules.refunds.arguments import LegsLike, PayerLike, Refund
from bankd.client.rules.sources import check_prefix
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import flag, money, text
from bankd.sql.core.arguments import identifier
from bankd.types import EXPIRES_IN_MS_DEFAULT

__all__ = ["Call", "reserve", "reverse_transaction", "settle", "spend"]


@attrs.frozen
class Call:
    """A call that a function of this module has described."""

    _arguments: Mapping[str, Any]  # as they are stored
    _sample: list[Leg] = attrs.field(repr=False)  # legs that `add` validates in place of the real ones


def spend(sources: Prefix, target: TextLike, amount: IntLike, *, currency: str = "") -> Call:
    """Pay `amount` minor units to `target` from the accounts with a prefix. For a list, use `legs.spend`."""
    if not isinstance(sources, Prefix):
        advice = "for a list, use the module legs, and write a cap as AtMost(account, amount)"
        raise TypeError(f"sources must be a Prefix, not {type(sources).__name__} ({advice})")
    target, amount, currency = text("target", target), money("amount", amount), text("currency", currency)
    prefix = identifier("prefix", sources.prefix)
    check_prefix(prefix)
    arguments = {"name": "spend", "prefix": prefix, "target": target, "amount": amount, "currency": currency}
    return Call(arguments, _sample(amount, target, currency))


def reserve(
    sources: Prefix,
    target: TextLike,
    amount: IntLike,
    *,
    currency: str = "",
    expires_in: timedelta | Never = EXPIRES_IN_DEFAULT,
) -> Call:
    """Reserve `amount` minor units of the accounts with a prefix. `expires_in` counts from the bank's decision."""
    payment = spend(sources, target, amount, currency=currency)
    expiry = lifetime(expires_in)
    expires_in_ms = None if "never_expires" in expiry else expiry.get("expires_in_ms", EXPIRES_IN_MS_DEFAULT)
    return Call({**payment._arguments, "name": "reserve", "expires_in_ms": expires_in_ms}, payment._sample)


def settle(reservation: TextLike, amount: IntLike, *, force: bool = False, beyond_hold: bool = False) -> Call:
    """Charge `amount` minor units of the reservation with this id, and release the rest. The amount 0 releases all."""
    # Outbox tables store these names, so they must never change (`plan` in core/requests.py).
    name = "settle_beyond_hold" if flag("beyond_hold", beyond_hold) else "settle"
    reservation, amount = identifier("reservation", reservation), money("amount", amount)
    arguments = {"name": name, "reservation": reservation, "amount": amount, "force": flag("force", force)}
    return Call(arguments, _sample(amount or 1))  # A settlement may be 0, but a placeholder leg may not.


def reverse_transaction(
    original: TextLike,
    *,
    amount: IntLike | None = None,
    force: bool = False,
    pro_rata: bool = False,
    account: TextLike | None = None,
    prefix: str | None = None,
    payer: PayerLike | None = None,
    legs: LegsLike | None = None,
) -> Call:
    """Pay back what is left of the transaction with the id `original`, or the part that the other arguments name."""
    original = identifier("original", original)
    refund = Refund.of(amount, pro_rata, account, prefix, payer, legs)
    given = refund.given()
    # Stored digests include these names, so they must never change. `add` renames the refund of a part after hashing
    # it (`with_stored_name` in core/requests.py).
    if refund.payer is not None:
        name = "reverse_for_payer"
    else:
        name = "reverse_part" if given.keys() - {"amount"} else "reverse_transaction"
    if isinstance(refund.payer, Prefix):
        given["payer"] = {"prefix": refund.payer.prefix}
    arguments = {"original": original, "amount": refund.amount, "force": flag("force", force)}
    return Call({"name": name, **arguments, **given}, _sample(1))


def _sample(amount: int, target: str = "target", currency: str = "") -> list[Leg]:
    """Return placeholder legs, with which `add` validates a call before its real legs are known.

    There are several, because a transaction with several legs allows only a shorter id.
    """
    return legs.spend([source for source in ("a", "b", "c") if source != target], target, amount, currency=currency)
