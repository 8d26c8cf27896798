"""Read the payment that is to be refunded, and build the request of the refund.

The refund methods, their previews and the transactional outbox of `bankd.sql` all use this code. The amounts come from
the pure rules in rules/refunds/. There, a `Refund` has the caller's arguments, and a `Part` the legs that they select.

`original` is the payment or its id, and `tx_id` is the id of the refund itself. A retry must send the same amounts as
the first try, although less is left to refund by then. So the functions also read `sent`, the transaction that is
already recorded under `tx_id` (None if there is none), and copy its amounts.

`left_s` returns the seconds until the call's timeout.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date
from typing import TypedDict

import attrs

from bankd.client import legs as make_leg
from bankd.client.core import calls
from bankd.client.operations import Client, id_of, run
from bankd.client.payments.results import Payment
from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK, Party
from bankd.client.rules.refunds import advice, label, reversals
from bankd.client.rules.refunds.selection import Part, Refund, needs_pro_rata, select
from bankd.client.toolkit.argument_types import TextLike
from bankd.client.toolkit.arguments import text
from bankd.client.toolkit.lookups import ClientLookups, Lookups, whole_transaction
from bankd.client.transaction_results import Transaction, TransactionRequest
from bankd.core.ledger.commands import Leg
from bankd.errors import BankError, NotATransfer, TransferNotFound
from bankd.types import LINEARIZABLE


class WriteFields(TypedDict):
    """The keywords that a reversal passes on to its write."""

    tx_id: TextLike | None
    memo: TextLike
    reference: TextLike
    value_date: date | str | None
    labels: Mapping[str, TextLike] | None


async def id_to_refund(
    client: Client,
    original: Transfer | Transaction | Payment | TextLike,
    refund: Refund,
    tx_id: TextLike | None,
    left_s: Callable[[], float],
) -> str:
    """Return the id of the payment to refund, after two checks of the arguments.

    First, this raises ValueError if `payer` or `pro_rata` is given without an amount.

    Second, a `Payment` that was listed for an account or a prefix may show only a part of its transaction, such as one
    seller's share. Its id would refund the whole transaction, so this raises InvalidArgument, except in three cases:

    - The refund names an `account` or a `prefix`, which selects the part.
    - The listed account or prefix stands for the whole payment, as the only payer does (`Party.stands_for`).
    - `tx_id` is already recorded, so the call is a retry.
    """
    original_id = id_of("original", original)
    lookups = ClientLookups(client, left_s)
    # `refund.party` is WHOLE_BANK if the refund names neither an account nor a prefix.
    may_refund_too_much = isinstance(original, Payment) and original.is_part and refund.party == WHOLE_BANK
    if refund.lacks_amount:
        if may_refund_too_much:  # Suggest no amount, because it would be that of the whole transaction.
            raise refund.missing_amount()
        raise await _missing_amount_with_advice(lookups, original_id, refund)
    if not isinstance(original, Payment) or not may_refund_too_much:
        return original_id
    # Read the transaction again: the `Payment` may be stale, or come from a tenant that sees fewer legs.
    whole = await lookups.transaction(original.transaction.tx_id)
    party = Party(original.account, original._prefix)
    if party.stands_for(whole.legs):  # The party is in every leg that moved money, or owns all payers.
        return original_id
    # If `tx_id` is already recorded, no money can move. Let the retry through, so that it gets the recorded outcome.
    if tx_id is None or await _find_transaction(lookups, text("tx_id", tx_id)) is None:
        reservation = await _settled_reservation(lookups, Part(whole))
        raise advice.part_of_payment(advice.Adviser(whole, refund, reservation), party)
    return original_id


async def _missing_amount_with_advice(lookups: Lookups, original: str, refund: Refund) -> ValueError:
    """Return the error for a missing amount, with advice on the largest possible one if the payment can be read."""
    with suppress(BankError):  # The advice is optional, so a failed read must not hide the ValueError.
        whole = await lookups.transaction(original)
        refund = await _resolve_currency(lookups, refund)
        if whole.tx_id == original:  # Otherwise `original` is the id of one leg.
            return refund.missing_amount(advice.Adviser(whole, refund).advice(refund))
    return refund.missing_amount()


async def refund_request(
    client: Client, original: str, refund: Refund, force: bool, fields: WriteFields, left_s: Callable[[], float]
) -> TransactionRequest:
    """Return what `reverse_transaction` sends. This only reads."""
    lookups = ClientLookups(client, left_s)
    tx_id = fields["tx_id"]
    legs, labels = await reversing_legs(lookups, original, refund, force, tx_id, fields["labels"])
    return TransactionRequest(
        legs, tx_id, text("memo", fields["memo"]), fields["reference"], fields["value_date"], labels
    )


async def reversing_legs(
    lookups: Lookups,
    original: str,
    refund: Refund,
    force: bool,
    tx_id: TextLike | None,
    labels: Mapping[str, TextLike] | None,
) -> tuple[list[Leg], Mapping[str, TextLike] | None]:
    """Return the legs of a refund, and its labels. This only reads."""
    # If `original` is the id of one leg, the error has this hint, with the transaction's id in place of {}.
    hint = "this call is for the whole of {}; a single leg is reversed by its id and an amount, and a hold is released"
    whole = await whole_transaction(lookups, original, hint)
    refund = await _resolve_currency(lookups, refund)
    part = advice.select_or_advise(advice.Adviser(whole, refund))
    sent = None if tx_id is None else await _find_transaction(lookups, text("tx_id", tx_id))
    plan = await _plan_amounts(lookups, part, refund, sent)
    # The label bankd.refund marks money that returns to a named `payer`, and would otherwise look like a waived fee.
    if label.is_wanted(part, plan, sent):
        labels = label.added_to(labels)
    return [reversing_leg(leg, amount, force) for leg, amount in plan], labels


def reversing_leg(leg: Transfer, amount: int, force: bool) -> Leg:
    return make_leg.transfer(leg.target, leg.source, amount, currency=leg.currency, reverses=leg.tx_id, force=force)


async def _resolve_currency(lookups: Lookups, refund: Refund) -> Refund:
    """Replace `currency=""` with the code of the default currency, which is how rows name it once it has a code."""
    if refund.currency != "":
        return refund
    currencies = await lookups.currencies()  # The default currency comes first.
    return attrs.evolve(refund, currency=currencies[0].code)


async def _plan_amounts(lookups: Lookups, part: Part, refund: Refund, sent: Transaction | None) -> reversals.Plan:
    """Return the legs that a refund pays back, each with its amount (rules/refunds/reversals.py).

    `plan_reversal` computes the amounts. Before that, this function makes the checks and reads that the refund needs:

    - A refund without an amount pays back all that is left. If `sent` has paid back only some of the payment, then
      `tx_id` belongs to another, partial refund, and this raises IdConflict.
    - A refund of an amount without `pro_rata` is refused if the amount does not determine which legs pay it back.
    """
    original = part.original.tx_id
    reservation = None
    if refund.amount is None:
        if sent is not None and reversals.is_partial_reversal(sent.legs, part.legs):
            # `sent` may only look partial: if the first try of this refund committed after the original was read, that
            # read still shows an amount that is no longer left. So read the original again before raising.
            part = select(await lookups.transaction(original), refund)
            if reversals.is_partial_reversal(sent.legs, part.legs):
                raise reversals.conflict_with_partial(sent.tx_id, original)
    elif not refund.pro_rata:
        if needs_pro_rata(part, refund):
            raise advice.several_targets(part, advice.Adviser(part.original, refund))
        reservation = await _settled_reservation(lookups, part)
    return reversals.plan_reversal(part, refund, sent, reservation)


async def _settled_reservation(lookups: Lookups, part: Part) -> Transaction | None:
    """Return the reservation that a payment has settled, if a refund needs the order of its sources."""
    hold_id = reversals.settled_hold(part)
    return await _find_transaction(lookups, hold_id) if hold_id else None


async def _find_transaction(lookups: Lookups, tx_id: str) -> Transaction | None:
    with suppress(TransferNotFound):
        return await lookups.transaction(tx_id)
    return None


async def amount_to_reverse(
    client: Client, original: Transfer, amount: int | None, tx_id: TextLike | None, left_s: Callable[[], float]
) -> int:
    """Return the amount that `reverse` sends. Raises IdConflict or InvalidReversal."""
    amount = await _remaining_amount(client, original, tx_id, left_s) if amount is None else amount
    reversals.check_left(original, amount)
    return amount


async def _remaining_amount(
    client: Client, original: Transfer, tx_id: TextLike | None, left_s: Callable[[], float]
) -> int:
    """Return the amount that reverses all that is left of a transfer. Raises IdConflict."""
    sent = None
    if tx_id is not None:
        # After TransferNotFound the id is free. After NotATransfer it is taken, and the ledger reports that conflict.
        with suppress(TransferNotFound, NotATransfer):
            sent = await run(client, calls.get_transfer_status(tx_id, LINEARIZABLE), left_s())
    if sent is None:
        return original.amount - original.reversed
    if reversals.is_partial_reversal([sent], [original]):
        # As in `_plan_amounts`, the first try may have committed since `original` was read.
        original = await run(client, calls.get_transfer_status(original.tx_id, LINEARIZABLE), left_s())
        if reversals.is_partial_reversal([sent], [original]):
            raise reversals.conflict_with_partial(sent.tx_id, original.tx_id)
    return sent.amount
