"""Advise a call in place of a refund that is refused. A call is named only if it can be planned as things stand."""

from typing import Final

import attrs

from bankd.client.core.reversals import plan_reversal
from bankd.client.toolkit.party import Party, payers_of
from bankd.client.toolkit.refunds import SEE_GUIDE, Part, Refund, select
from bankd.client.toolkit.rows import hidden_waterfall_note
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.validation import refuse
from bankd.errors import BankError, InvalidArgument, InvalidReversal, NotATransfer

PAYERS_NAMED_MAX: Final = 3  # in one message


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
        refund, choices = _workable(original, wanted)
    except InvalidReversal as error:
        return f"only {error.left} minor units of it are left to refund; {SEE_GUIDE}", {}
    except BankError:
        return SEE_GUIDE, {}
    arguments = "".join(f", {name}={value!r}" for name, value in refund.given().items())
    metadata = {name: "true" if value is True else str(value) for name, value in refund.given().items()}
    purpose = "to let each leg return its share" if refund.pro_rata else "to refund this part"
    if refund.pro_rata and not choices:  # The payer may be a card that topped the buyer up, and not the buyer.
        metadata["payers"] = _payers(select(original, refund), refund)
        purpose += f", so that the amount goes to {metadata['payers']}"
    call = f"{purpose}, call reverse_transaction({original.tx_id!r}{arguments}"
    if choices:
        return f"{call}, currency=...) with the amount's currency: {' or '.join(map(repr, choices))}", metadata
    return f"{call})", metadata


def _payers(part: Part, refund: Refund) -> str:
    currency = part.currency(refund.currency)
    payers = sorted(payers_of([leg for leg in part.paid if leg.currency == currency]))
    return " and ".join(payers) if len(payers) <= PAYERS_NAMED_MAX else f"{len(payers)} accounts"


def _workable(original: Transaction, wanted: Refund) -> tuple[Refund, list[str]]:
    """Add `pro_rata` if the amount needs it. Raises the error that this refund would get.

    Also return the currencies of which the caller must name one. A guess could take 40.00 for 4,000 points.
    """
    part = select(original, wanted)
    if wanted.amount is not None and not part.has_order:
        wanted = attrs.evolve(wanted, pro_rata=True)
        part = select(original, wanted)  # A tenant may be allowed an amount, but not `pro_rata`.
    lacks_currency = wanted.pro_rata and wanted.currency is None and len(part.currencies) > 1
    tried = Refund() if lacks_currency else wanted  # Such an amount cannot be compared with what is left.
    if any(leg.reverses for leg, _ in plan_reversal(part, tried, None)):
        raise InvalidArgument(refuse("INVALID_REVERSAL", "a refund cannot be reversed"))
    return wanted, part.currencies if lacks_currency else []
