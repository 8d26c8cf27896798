"""Work out what a reversal pays back, from the rows that the ledger has recorded.

The ledger knows only reversals of a named amount. To reverse all that is left, the client reads the original and
computes the amount. A retry must name the same amounts as the first try, so it copies them from the reversal that is
recorded under its id.

Copying is wrong if the id belongs to a partial reversal. The ledger cannot detect this, because that part may equal
what is left. The client can: a full reversal leaves nothing, so if something is left, the recorded one was partial.

The client also splits a partial refund of a transaction among its payments. It takes what is left of each payment, last
first, until it has that amount. A retry copies the amounts of the recorded reversal if they have the same total.
"""

from collections.abc import Iterable, Sequence
from typing import Final

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.core.refusals import id_conflict, nothing_to_reverse, repeat_note
from bankd.client.results import Transfer
from bankd.client.toolkit.party import Party
from bankd.client.toolkit.rows import hidden_waterfall_note, is_one_waterfall
from bankd.client.toolkit.totals import add_up, is_charge
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.validation import refuse
from bankd.errors import BankError, Code, IdConflict, InvalidArgument, InvalidReversal, NotATransfer, Refusal
from bankd.types import PAYMENT_KINDS, REVERSALS_MAX, LegKind

LEGS_NAMED_MAX: Final = 5  # in one message


def is_partial_reversal(recorded: Sequence[Transfer], original: Sequence[Transfer]) -> bool:
    """Return whether the rows `recorded` have paid back rows of `original`, and something is still left of it.

    A true answer counts only if `original` was read after `recorded`: a retry may overlap with the first try.
    """
    paid = _paid(original)
    took_effect = all(row.ok and row.reverses in paid for row in recorded)
    return took_effect and any(row.reversed < row.amount for row in paid.values())


def conflict_with_partial(tx_id: str, original: str) -> IdConflict:
    """Return the error for a full reversal whose `tx_id` already belongs to a partial reversal."""
    message = f"id {tx_id} is recorded for a reversal of only a part of {original}, so the rest needs a new id"
    metadata = {"client_tx_id": tx_id, "reverses": original, "differs": "amount"}
    return IdConflict(Refusal(Code.ALREADY_EXISTS, "ID_CONFLICT", message, metadata=metadata))


def plan_full_reversal(
    original: Transaction, recorded: Transaction | None, amount: int = 0
) -> list[tuple[Transfer, int]]:
    """Return the legs to pay back, last first, each with all that is left of it.

    `recorded` is the transaction that already has the id of this reversal, if any. If it reverses `original`, this is a
    retry, and gets its amounts. `amount` only goes into the error.

    Raises:
      InvalidReversal: nothing is left.
    """
    paid = _paid(original.legs)
    if recorded is not None and all(leg.reverses in paid for leg in recorded.legs):
        return [(paid[leg.reverses], leg.amount) for leg in recorded.legs]
    if left := [(leg, leg.amount - leg.reversed) for leg in paid.values() if leg.reversed < leg.amount]:
        return left
    why = "was reversed already" if paid else "moved no money"
    if not paid and any(leg.ok and leg.kind is LegKind.HOLD for leg in original.legs):
        why += " (a hold is released, and only its captures are reversed)"
    raise nothing_to_reverse(original.tx_id, f"transaction {original.tx_id} {why}", amount)


def plan_partial_reversal(
    original: Transaction, recorded: Transaction | None, amount: int
) -> list[tuple[Transfer, int]]:
    """Return the first legs of `plan_full_reversal`, with amounts whose total is `amount`.

    Raises:
      InvalidArgument: the payments have several targets or currencies, and are not one waterfall.
      IdConflict: `recorded` is not a reversal of `original` with this total.
      InvalidReversal: less than `amount` is left.
    """
    paid = _paid(original.legs)
    if not is_one_waterfall(original.legs):
        advice = _refund_advice(original, amount)
        check_one_target(original.tx_id, paid.values(), advice + hidden_waterfall_note(paid.values()))
    if recorded is not None:
        is_reversal = all(leg.reverses in paid for leg in recorded.legs)
        if not is_reversal or sum([leg.amount for leg in recorded.legs]) != amount:
            raise id_conflict(recorded.tx_id, ["amount" if is_reversal else "reverses"], None)
    plan, missing = [], amount
    for leg, available in plan_full_reversal(original, recorded, amount):
        plan.append((leg, min(available, missing)))
        missing -= available
        if missing <= 0:
            return plan
    left = amount - missing
    message = (
        f"{left} of transaction {original.tx_id} is left to reverse, {amount} needed (minor units): nothing was sent"
    )
    metadata = {"reverses": original.tx_id, "available": str(left), "needed": str(amount)}
    raise InvalidReversal(Refusal(Code.FAILED_PRECONDITION, "INVALID_REVERSAL", message, metadata=metadata))


def check_whole(original: Transaction, party: Party) -> None:
    """Raise InvalidArgument if a party's line shows only a part of `original`, whose refund would pay others back."""
    if party.stands_for(original.legs):
        return
    own = [leg.tx_id for leg in party.legs_of(original.legs) if is_charge(leg)]
    calls = ", ".join(f"reverse({leg_id!r})" for leg_id in own[:LEGS_NAMED_MAX])
    if len(own) > LEGS_NAMED_MAX:
        calls += f", and {len(own) - LEGS_NAMED_MAX} more"
    for_part = f"to refund this part, reverse its legs: {calls}" if own else "this part has no leg to refund"
    message = (
        f"the line of {party.account or party.prefix} is only a part of {original.tx_id}, so nothing was sent "
        f"(to refund the whole payment, pass its id {original.tx_id!r}; {for_part})"
    )
    raise InvalidArgument(refuse("PART_OF_PAYMENT", message, reverses=original.tx_id))


def check_one_target(tx_id: str, rows: Iterable[Transfer], advice: str) -> None:
    """Raise InvalidArgument unless these rows pay one account. Otherwise an amount would not say whose part it is."""
    if len({row.target for row in rows}) > 1:  # An account has one currency.
        message = f"transaction {tx_id} pays several accounts, so one amount cannot be shared out ({advice})"
        raise InvalidArgument(refuse("SEVERAL_TARGETS", message))


def check_left(original: Transfer, amount: int) -> None:
    """Raise InvalidReversal if the ledger need not be asked, because nothing is left of a transfer."""
    if not original.ok or (amount == 0 and original.reversed == original.amount):
        moved = "was reversed already" if original.reversed else "moved no money"
        raise nothing_to_reverse(original.tx_id, f"transfer {original.tx_id} {moved}", amount)


def with_limit(original: Transfer, refused: Transfer, error: BankError) -> BankError:
    """Name the limit if that is why a reversal was refused. The ledger records only that nothing could be returned."""
    rest = original.amount - original.reversed
    if not isinstance(error, InvalidReversal) or error.left or not rest or len(original.reversals) < REVERSALS_MAX:
        return error
    message = f"transfer {original.tx_id} has {REVERSALS_MAX} reversals already, which is the limit for one transfer"
    if refused.repeated:
        message += repeat_note(rfc3339(refused.time_ns))
    metadata = {**error.metadata, "limit": str(REVERSALS_MAX)}
    return InvalidReversal(attrs.evolve(error.refusal, message=message, metadata=metadata))


def with_advice(error: NotATransfer, original: Transaction, amount: int) -> NotATransfer:
    """Name the call that refunds `amount` of a transaction, whose id `reverse` could not take."""
    message = f"{original.tx_id} has several legs ({_refund_advice(original, amount)})"
    return NotATransfer(attrs.evolve(error.refusal, message=message))


def _refund_advice(original: Transaction, amount: int) -> str:
    """Say how to refund a part of a transaction. A call is advised only if enough is left for it."""
    paid = _paid(original.legs).values()
    left = {leg.tx_id: leg.amount - leg.reversed for leg in original.legs if is_charge(leg)}
    if not left:
        return "it made no payment that can be refunded"
    if len({leg.currency for leg in paid}) > 1:  # The largest leg of an exchange may be the one that paid the customer.
        whole = f"reverse_transaction({original.tx_id!r})"
        return f"it has several currencies: refund each leg by its own id, or all of them with {whole}"
    if amount < 1:
        return "the amount of a refund must be 1 or more minor units"
    [rest] = add_up([*filter(is_charge, original.legs)], lambda leg: left[leg.tx_id])
    if amount > rest.total:
        return f"only {rest.total} minor units of it are left to refund"
    can_be_shared = is_one_waterfall(original.legs) or len({leg.target for leg in paid}) == 1
    if can_be_shared and all(map(is_charge, paid)):
        return f"to refund a part, call reverse_transaction({original.tx_id!r}, amount={amount})"
    largest = max(filter(is_charge, original.legs), key=lambda leg: left[leg.tx_id])
    call = f"reverse({largest.tx_id!r}, {min(amount, left[largest.tx_id])})"
    return f"refund each leg by its own id: {call} takes money back from {largest.target}"


def _paid(rows: Sequence[Transfer]) -> dict[str, Transfer]:
    """Return the rows that moved money by their ids, last first."""
    return {row.tx_id: row for row in reversed(rows) if row.ok and row.kind in PAYMENT_KINDS}
