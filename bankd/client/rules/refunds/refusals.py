"""Word the errors of a refund.

A refusal that naming the legs can answer lists them with what is left of each, and shows the form of `legs`. It advises
no amounts, because only the caller knows what each leg means. Its metadata has the bare `cause`, to which bankctl adds
its own list and flags.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.core.refusals import not_reversed, repeat_note
from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK, Party
from bankd.client.rules.refunds.arguments import Refund
from bankd.client.rules.refunds.shares import left_of
from bankd.client.rules.rows import has_all_legs
from bankd.client.rules.totals import is_charge
from bankd.client.spending.sources import Prefix
from bankd.client.toolkit.answers import wildcard_note
from bankd.client.transaction_results import Transaction
from bankd.core.labels import FROM_CLUSTER_LABEL
from bankd.core.ledger.validation import refuse
from bankd.errors import (
    BankError,
    Code,
    IdConflict,
    InvalidArgument,
    InvalidReversal,
    NotAllowed,
    NotATransfer,
    Refusal,
)
from bankd.types import REVERSALS_MAX, SETTLEMENT_PREFIX, LegKind

LISTED_LEGS_MAX: Final = 20
# The web API puts its own words in place of these.
LEGS_FORM: Final = (
    "give only legs={LEG: AMOUNT, ...} to reverse exactly these amounts, "
    "or add legs=[LEG, ...] to treat these legs as the whole payment"
)
# What else answers a refusal, by its reason.
OTHER_WAYS: Final = {
    "PAYER_NEEDED": "name the account that gets the amount as payer",
    "SEVERAL_TARGETS": "add the seller as account, or add pro_rata to let each pay its share if nobody else paid",
    "SHARES_UNCLEAR": "add pro_rata only if the amount is a share of the whole order, and not one line of it",
    "OTHER_PAYERS": "leave out pro_rata, or name the others as payer, too, so that they share the amount",
}


def asking_for_legs[E: BankError](error: E, original: Transaction) -> E:
    """Add the legs of the payment, and the ways through, to an error that says only its cause."""
    cause = error.refusal.message
    charges = [*filter(is_charge, original.legs)]
    listed = [
        f"{leg.tx_id} ({leg.source} to {leg.target}) {left_of(leg)}{f' {leg.currency}' if leg.currency else ''}"
        for leg in charges[:LISTED_LEGS_MAX]
    ]
    if others := len(charges[LISTED_LEGS_MAX:]):
        listed.append(f"and {others} more legs")
    ways = f"{OTHER_WAYS[error.reason]}; or {LEGS_FORM}" if error.reason in OTHER_WAYS else LEGS_FORM
    message = f"{cause}: nothing was sent ({ways}; left in minor units: {', '.join(listed)})"
    metadata = {**error.metadata, "reverses": original.tx_id, "cause": cause}
    return type(error)(attrs.evolve(error.refusal, message=message, metadata=metadata))


def _unclear(original: Transaction, reason: str, cause: str) -> InvalidArgument:
    return asking_for_legs(InvalidArgument(refuse(reason, cause)), original)


def not_plain(original: Transaction, why: str) -> InvalidArgument:
    return _unclear(original, "LEGS_NEEDED", f"a part of {original.tx_id} needs its legs named, because {why}")


def uneven(original: Transaction, seller: str) -> InvalidArgument:
    return not_plain(original, f"earlier refunds took uneven shares of what {seller} got and passed on")


def payer_needed(original: Transaction, sees_all: bool) -> InvalidArgument:
    why = "several accounts sent money in" if sees_all else "this caller does not see all legs of"
    return _unclear(original, "PAYER_NEEDED", f"an amount needs its payer, because {why} {original.tx_id}")


def several_targets(original: Transaction) -> InvalidArgument:
    return shares_unclear(original, "the payer paid several accounts", reason="SEVERAL_TARGETS")


def shares_unclear(original: Transaction, why: str, *, reason: str = "SHARES_UNCLEAR") -> InvalidArgument:
    cause = f"an amount does not say which legs of {original.tx_id} pay it back, because {why}"
    return _unclear(original, reason, cause)


def other_payers(original: Transaction, other: str) -> InvalidArgument:
    cause = f"{other} also paid in {original.tx_id}, and a refund pro rata does not say whether it gets its share"
    return _unclear(original, "OTHER_PAYERS", cause)


def no_charge(original: Transaction, leg: str) -> InvalidArgument:
    cause = f"{original.tx_id} has no leg {leg[:140]!r} that can be reversed{_as_seen(original)}"
    if not any(map(is_charge, original.legs)):
        return InvalidArgument(refuse("NOT_A_LEG", f"{cause}: nothing was sent", reverses=original.tx_id))
    return _unclear(original, "NOT_A_LEG", cause)


def hidden_legs(original: Transaction) -> NotAllowed:
    cause = f"this caller does not see all legs of {original.tx_id}, so it may give an amount and its payer, or legs"
    return asking_for_legs(NotAllowed(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", cause)), original)


def not_a_payer(original: Transaction, refund: Refund) -> InvalidArgument:
    payer = refund.payer or ()
    if isinstance(payer, Prefix):
        who = f"the accounts that begin with {payer.prefix!r}"
    else:
        who = payer[0] if len(payer) == 1 else f"the {len(payer)} accounts of the payer"
    seen = "" if has_all_legs(original) else " that this caller can see"
    message = f"{who} paid nothing{seen} in {_name(original, refund)}, so nothing was sent"
    return InvalidArgument(refuse("NOT_A_PAYER", message, reverses=original.tx_id))


def part_of_payment(original: str, party: Party) -> InvalidArgument:
    """Return the error for a refund of a `Payment` that shows only `party`'s part of its transaction.

    For example, a seller's list of payments has a line for its share of a split order. That line has the id of the
    whole order, so a refund by that id would reverse the legs of the other sellers, too.
    """
    argument = "account" if party.account else "prefix"
    message = (
        f"the line of {party.name} is only a part of {original}, whose id alone means the whole payment, so nothing "
        f"was sent (to refund only this part, give reverse_transaction {argument}={party.name!r})"
    )
    return InvalidArgument(refuse("PART_OF_PAYMENT", message, reverses=original))


def moved_no_money(original: Transaction, refund: Refund, legs: Sequence[Transfer]) -> BankError:
    """Return the error for a refund that has selected these legs, none of which moved money."""
    if any(leg.ok and leg.kind is LegKind.HOLD for leg in legs):
        note = " (a hold is released, and only its captures are reversed)"
    else:
        note = "" if legs else wildcard_note(refund.party.prefix)
    return not_reversed(original.tx_id, f"{_name(original, refund)} moved no money{note}", refund.amount)


def includes_refund(original: Transaction, refund: Refund) -> BankError:
    """Return the error for a payment that is a refund, or that has both refunded and charged."""
    cause = f"{_name(original, refund)} includes a refund, which cannot be reversed"
    error = not_reversed(original.tx_id, cause, refund.amount)
    if not any(map(is_charge, original.legs)):
        return error
    return asking_for_legs(type(error)(attrs.evolve(error.refusal, message=cause)), original)


def reversed_already(original: Transaction, refund: Refund) -> BankError:
    why = f"{_name(original, refund)} was reversed already{_as_seen(original)}"
    is_whole = has_all_legs(original) and refund.legs is None
    return not_reversed(original.tx_id, why, refund.amount, is_nothing_left=is_whole)


def too_little_left(original: Transaction, refund: Refund, left: int) -> BankError:
    """Return the error for a part of which only `left` can be paid back."""
    if refund.amount is None:
        return not_reversed(original.tx_id, f"the price in {_name(original, refund)} was reversed already", None)
    return too_much(original.tx_id, _name(original, refund), left, refund.amount, for_payer=refund.payer is not None)


def too_much(reverses: str, name: str, left: int, amount: int, *, for_payer: bool = False) -> InvalidReversal:
    for_whom = " for this payer" if for_payer else ""
    message = f"{left} of {name} is left to reverse{for_whom}, {amount} needed (minor units): nothing was sent"
    metadata = {"reverses": reverses, "available": str(left), "needed": str(amount)}
    return InvalidReversal(Refusal(Code.FAILED_PRECONDITION, "INVALID_REVERSAL", message, metadata=metadata))


def with_rest(error: InvalidReversal, original: str, left: int, amount: int) -> InvalidReversal:
    """Return the ledger's refusal of one leg, with what is left of the whole refund in place of that leg's rest."""
    message = f"{error.refusal.message}; {left} of the price of {original} is left to reverse under a new id"
    metadata = {**error.metadata, "reverses": original, "available": str(left), "needed": str(amount)}
    return InvalidReversal(attrs.evolve(error.refusal, message=message, metadata=metadata))


def conflict_with_partial(tx_id: str, original: str) -> IdConflict:
    """Return the error for a full reversal whose `tx_id` already belongs to a partial reversal."""
    message = f"id {tx_id} is recorded for a reversal of only a part of {original}, so the rest needs a new id"
    metadata = {"client_tx_id": tx_id, "reverses": original, "differs": "amount"}
    return IdConflict(Refusal(Code.ALREADY_EXISTS, "ID_CONFLICT", message, metadata=metadata))


def _name(original: Transaction, refund: Refund) -> str:
    whole = f"transaction {original.tx_id}" if refund.legs is None else f"the named part of {original.tx_id}"
    return whole if refund.party == WHOLE_BANK else f"the part of {refund.party.name} in {whole}"


def _as_seen(original: Transaction) -> str:
    return "" if has_all_legs(original) else " as far as this caller can see"


# A reversal of one transfer


def several_legs(error: NotATransfer) -> NotATransfer:
    """If `reverse` was given an amount and the id of a transaction, name the call that refunds a part of one."""
    if error.metadata.get("kind") != LegKind.TRANSACTION.value:
        return error
    cause = f"{error.metadata['client_tx_id']} has several legs, so an amount needs reverse_transaction"
    return NotATransfer(attrs.evolve(error.refusal, message=f"{cause} (give it the amount, and the payer who gets it)"))


def unclear_prefix(original: Transaction, prefix: str, account: str) -> InvalidArgument:
    message = (
        f"the prefix {prefix!r} ends inside the name {account} in {original.tx_id}: nothing was sent (end it "
        "with a separator, or name the account)"
    )
    return InvalidArgument(refuse("PREFIX_UNCLEAR", message, reverses=original.tx_id))


def as_half_of_payment(legs: Sequence[Transfer]) -> InvalidArgument | None:
    """Return the error for reversing these legs if one is a step of a payment between clusters, or else None."""
    for leg in legs:
        has_settlement_account = leg.source.startswith(SETTLEMENT_PREFIX) or leg.target.startswith(SETTLEMENT_PREFIX)
        if has_settlement_account and FROM_CLUSTER_LABEL in leg.labels:
            message = (
                f"{leg.tx_id} is one half of a payment between two clusters, and the other half would stay: nothing "
                "was sent (to refund it, make a new payment between the clusters)"
            )
            return InvalidArgument(refuse("HALF_OF_PAYMENT", message, reverses=leg.tx_id))
    return None


def check_left(original: Transfer, amount: int) -> None:
    """Raise InvalidReversal if the ledger need not be asked, because nothing is left of a transfer."""
    if not original.ok or (amount == 0 and original.reversed == original.amount):
        moved = "was reversed already" if original.reversed else "moved no money"
        raise not_reversed(original.tx_id, f"transfer {original.tx_id} {moved}", amount, is_nothing_left=True)


def with_reversal_limit(original: Transfer, refused: Transfer, error: BankError) -> BankError:
    """Return a clearer error if a reversal was refused because the original has REVERSALS_MAX reversals already.

    The ledger records only that nothing could be returned. Any other error is returned unchanged.
    """
    rest = original.amount - original.reversed
    # The limit is the cause if the ledger reports nothing left (`error.left`), although the transfer has a rest.
    if not isinstance(error, InvalidReversal) or error.left or not rest or len(original.reversals) < REVERSALS_MAX:
        return error
    message = f"transfer {original.tx_id} has {REVERSALS_MAX} reversals already, which is the limit for one transfer"
    if refused.repeated:
        message += repeat_note(rfc3339(refused.time_ns))
    metadata = {**error.metadata, "limit": str(REVERSALS_MAX)}
    return InvalidReversal(attrs.evolve(error.refusal, message=message, metadata=metadata))
