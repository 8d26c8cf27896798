"""Advise a call in place of a refund that is refused.

A call is named only if it can be planned as things stand. The exception is an amount without a payer. Only the caller
knows the payer, so the advice asks for one, and checks only the total that is left.
"""

import attrs

from bankd.client.rules.party import Party, payers_of
from bankd.client.rules.refunds import SEE_GUIDE, Part, Refund, needs_pro_rata, select
from bankd.client.rules.reversals import plan_reversal, too_much
from bankd.client.rules.rows import hidden_waterfall_note
from bankd.client.rules.totals import add_up, is_charge
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.validation import refuse
from bankd.errors import BankError, InvalidArgument, InvalidReversal, NotATransfer


def several_targets(part: Part, refund: Refund) -> InvalidArgument:
    """Return the error for an amount that does not say which legs pay it back."""
    advice, metadata = _advice(part.original, refund)
    message = f"{part.name} pays several accounts, so an amount alone does not say which one pays back"
    return InvalidArgument(
        refuse("SEVERAL_TARGETS", f"{message} ({advice}{hidden_waterfall_note(part.paid)})", **metadata)
    )


def part_of_payment(original: Transaction, party: Party, refund: Refund) -> InvalidArgument:
    """Return the error for a line that shows only a part of `original`, whose refund would pay others back."""
    of_line = attrs.evolve(refund, account=party.account or None, prefix=None if party.account else party.prefix)
    advice, metadata = _advice(original, of_line)
    message = (
        f"the line of {party.name} is only a part of {original.tx_id}, whose id alone means the whole payment, "
        f"so nothing was sent ({advice})"
    )
    return InvalidArgument(refuse("PART_OF_PAYMENT", message, reverses=original.tx_id, **metadata))


def several_legs(error: NotATransfer, original: Transaction, amount: int) -> NotATransfer:
    """Name the call that refunds `amount` of a transaction, whose id `reverse` could not take."""
    advice, _ = _advice(original, Refund(amount))
    return NotATransfer(attrs.evolve(error.refusal, message=f"{original.tx_id} has several legs ({advice})"))


def _advice(original: Transaction, wanted: Refund) -> tuple[str, dict[str, str]]:
    """Return the advice, and the arguments of its call as metadata, from which `bankctl` makes a command."""
    if wanted.amount is not None and wanted.amount < 1:
        return "the amount of a refund must be 1 or more minor units", {}
    try:
        refund = _workable(original, wanted)
    except InvalidReversal as error:
        why = f"only {error.left} minor units of it are left to refund" if error.left else str(error)
        return f"{why}; {SEE_GUIDE}", {}
    except BankError:
        return SEE_GUIDE, {}
    arguments = "".join(f", {name}={value!r}" for name, value in refund.given().items())
    without_payer = attrs.evolve(refund, payer=None).given()
    metadata = {name: "true" if value is True else str(value) for name, value in without_payer.items()}
    purpose = "to let each leg return its share" if refund.pro_rata else "to refund this part"
    call = f"{purpose}, call reverse_transaction({original.tx_id!r}{arguments}"
    if refund.amount is not None and refund.payer is None:
        return f"{call}, payer=...) with the account that gets the amount", metadata
    return f"{call})", metadata


def _workable(original: Transaction, wanted: Refund) -> Refund:
    """Add `pro_rata` if the amount needs it. Raises the error that this refund would get, whatever its payer is."""
    part = select(original, wanted)
    if wanted.amount is not None and needs_pro_rata(part, wanted):
        wanted = attrs.evolve(wanted, pro_rata=True)
        part = select(original, wanted)  # A tenant may be allowed an amount, but not `pro_rata`.
    charges = [leg for leg in part.paid if is_charge(leg) and leg.reversed < leg.amount]
    if wanted.amount is not None and wanted.payer is None and payers_of(charges):
        left, *other_currencies = add_up(charges, lambda leg: leg.amount - leg.reversed)
        if wanted.amount > left.total and not other_currencies:
            raise too_much(part, left.total, wanted.amount)
    elif any(leg.reverses for leg, _ in plan_reversal(part, wanted, None)):
        raise InvalidArgument(refuse("INVALID_REVERSAL", "a refund cannot be reversed"))
    return wanted
