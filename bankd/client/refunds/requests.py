"""Read the payment that is to be refunded, build the legs of the refund, and hand them to a sender.

The refund methods, their previews and the transactional outbox of `bankd.sql` all use this code. The amounts come from
the pure rules in rules/refunds/.

`original` is the payment or its id, and `tx_id` is the id of the refund itself. A new refund takes two trips: one reads
the payment, and one sends the legs. A retry must send the same amounts as the first try, although less is left by then.
So if a refund is refused, or its id turns out to be in use, the functions read what is recorded under `tx_id`, and send
that again. Sending other legs first does no harm, because a recorded id moves nothing.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from datetime import date
from typing import NamedTuple, TypedDict

from bankd.client import legs as make_leg
from bankd.client.operations import id_of
from bankd.client.payments.results import Payment
from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK, Party
from bankd.client.rules.refunds import label, refusals, retries, rule
from bankd.client.rules.refunds.arguments import Refund
from bankd.client.rules.refunds.shares import Plan, left_of
from bankd.client.toolkit.argument_types import TextLike
from bankd.client.toolkit.arguments import text
from bankd.client.toolkit.lookups import Lookups, whole_transaction
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import Leg
from bankd.errors import (
    BankError,
    IdConflict,
    InvalidArgument,
    InvalidReversal,
    NotAllowed,
    NotATransfer,
    TransferNotFound,
)
from bankd.types import REVERSALS_MAX

Labels = Mapping[str, TextLike] | None


class WriteFields(TypedDict):
    """The keywords that a reversal passes on to its write."""

    tx_id: TextLike | None
    memo: TextLike
    reference: TextLike
    value_date: date | str | None
    labels: Labels


class Reversal(NamedTuple):
    """What a refund sends."""

    legs: list[Leg]
    labels: Labels


async def id_to_refund(
    lookups: Lookups, original: Transfer | Transaction | Payment | TextLike, refund: Refund, tx_id: TextLike | None
) -> str:
    """Return the id of the payment to refund.

    A `Payment` that was listed for an account or a prefix may show only a part of its transaction, such as one seller's
    share. Its id would refund the whole transaction, so this raises InvalidArgument, except in three cases:

    - The refund names an `account`, a `prefix` or `legs`, which select the part.
    - The listed account or prefix stands for the whole payment, as the only payer does (`Party.stands_for`).
    - `tx_id` is already recorded, so the call is a retry.
    """
    original_id = id_of("original", original)
    if isinstance(original, Payment) and original.is_part and refund.party == WHOLE_BANK and refund.legs is None:
        # Read the transaction again: the `Payment` may be stale, or come from a tenant that sees fewer legs.
        whole = await lookups.transaction(original.transaction.tx_id)
        party = Party(original.account, original._prefix)
        if not party.stands_for(whole.legs) and await _find_transaction(lookups, tx_id) is None:
            raise refusals.part_of_payment(whole.tx_id, party)
    return original_id


async def refund_transaction(
    lookups: Lookups,
    original: str,
    refund: Refund,
    force: bool,
    fields: WriteFields,
    send: Callable[[Reversal], Awaitable[Transaction]],
) -> Transaction:
    """Return the outcome of a refund, or raise its error. `send` makes the real transaction, or a dry run of it."""
    payment = await read_payment(lookups, original)
    try:
        done = await send(await new_reversal(lookups, payment, refund, force, fields["labels"]))
        failure = done.error
        # A partial refund can have the very legs that are left after it, so "repeated" does not prove a retry.
        may_be_partial = done.repeated and refund.takes_the_rest
        is_final = not may_be_partial and not isinstance(failure, IdConflict | InvalidArgument | NotAllowed)
    except (InvalidArgument, InvalidReversal, NotAllowed) as error:  # These say nothing about the id.
        failure, is_final = error, False
    if isinstance(failure, NotAllowed) and "leg" in failure.metadata and refund.legs is None:
        failure = refusals.asking_for_legs(failure, payment)  # A tenant may pay its price back, but not the fees.
    if not is_final and (recorded := await _find_transaction(lookups, fields["tx_id"])) is not None:
        if refund.takes_the_rest:
            payment = await read_payment(lookups, original)
        done = await send(recorded_reversal(payment, refund, recorded, force, fields["labels"]))
        failure = done.error
    if isinstance(failure, InvalidReversal) and "leg" in failure.metadata:
        failure = await _with_rest_of_part(lookups, original, refund, failure)
    if failure is not None:
        raise failure
    return done


async def _with_rest_of_part(
    lookups: Lookups, original: str, refund: Refund, error: InvalidReversal
) -> InvalidReversal:
    """After a lost race, the ledger says what is left of one leg, often a fee. Let `left` be the largest `amount`."""
    if refund.amount is None:
        return error
    try:
        left = sum(map(left_of, rule.select(await read_payment(lookups, original), refund).prices))
        # Enough is left, so a new id helps, unless the leg has used up its number of reversals.
        if len((await lookups.transfer(error.metadata["reverses"])).reversals) >= REVERSALS_MAX:
            return error
    except InvalidReversal as too_much:
        left = too_much.left
    except BankError:  # The recorded refusal stands without this detail.
        return error
    return refusals.with_rest(error, original, left, refund.amount)


async def read_payment(lookups: Lookups, original: str) -> Transaction:
    # If `original` is the id of one leg, the error has this hint, with the transaction's id in place of {}.
    hint = "this call is for the whole of {}; a single leg is reversed by its id and an amount, and a hold is released"
    return await whole_transaction(lookups, original, hint)


async def new_reversal(lookups: Lookups, payment: Transaction, refund: Refund, force: bool, labels: Labels) -> Reversal:
    """Return what a refund sends if its id is new. This only reads, and most refunds need no read."""
    selection = rule.select(payment, refund)
    reservation = await _find_transaction(lookups, selection.settled_hold or None)
    counts = {leg: len((await lookups.transfer(leg)).reversals) for leg in selection.counted_legs}
    plan = selection.plan(reservation, counts)
    return _reversal(plan, force, labels, has_label=label.is_wanted(payment, refund.payers_in(payment), plan))


def recorded_reversal(
    payment: Transaction, refund: Refund, recorded: Transaction, force: bool, labels: Labels
) -> Reversal:
    """Return what the retry of a refund sends. Raises IdConflict if `recorded` is another transaction."""
    return _reversal(retries.recorded_plan(payment, refund, recorded), force, labels, has_label=label.is_on(recorded))


def _reversal(plan: Plan, force: bool, labels: Labels, *, has_label: bool) -> Reversal:
    legs = [reversing_leg(leg, amount, force) for leg, amount in plan]
    return Reversal(legs, label.added_to(labels) if has_label else labels)


def reversing_leg(leg: Transfer, amount: int, force: bool) -> Leg:
    return make_leg.transfer(leg.target, leg.source, amount, currency=leg.currency, reverses=leg.tx_id, force=force)


async def _find_transaction(lookups: Lookups, tx_id: TextLike | None) -> Transaction | None:
    if tx_id is not None:
        with suppress(TransferNotFound):
            return await lookups.transaction(text("tx_id", tx_id))
    return None


async def refund_transfer[R: (Transfer, Transaction)](
    lookups: Lookups,
    original: Transfer,
    amount: int | None,
    tx_id: TextLike | None,
    send: Callable[[int], Awaitable[R]],
) -> R:
    """Return the outcome of a reversal of one transfer. `send` takes its amount. Raises IdConflict, InvalidReversal."""
    if (error := refusals.as_half_of_payment([original])) and await _find_transaction(lookups, tx_id) is None:
        raise error
    if amount is None and tx_id is not None:
        if original.ok and left_of(original):
            done = await send(left_of(original))
            if not done.repeated and not isinstance(done.error, IdConflict):
                return done
        amount = await _recorded_amount(lookups, original, text("tx_id", tx_id))
    amount = left_of(original) if amount is None else amount
    refusals.check_left(original, amount)
    return await send(amount)


async def _recorded_amount(lookups: Lookups, original: Transfer, tx_id: str) -> int | None:
    """Return the amount that is recorded under the id of a full reversal, if any. Raises IdConflict."""
    try:
        sent = await lookups.transfer(tx_id)
    except TransferNotFound, NotATransfer:  # If another kind of row has the id, the ledger reports that conflict.
        return None
    if retries.is_partial_reversal(sent, original):
        # The first try may have committed since `original` was read.
        original = await lookups.transfer(original.tx_id)
        if retries.is_partial_reversal(sent, original):
            raise refusals.conflict_with_partial(sent.tx_id, original.tx_id)
    return sent.amount
