"""Work out what a reversal pays back, from the rows that the ledger has recorded.

The ledger knows only reversals of a named amount. To reverse all that is left, the client reads the original and
computes the amount. A retry must name the same amounts as the first try, so it copies them from the reversal that is
recorded under its id.

Copying is wrong if the id belongs to a partial reversal. Suppose that 50 of 100 were reversed under an id, and a call
now uses the same id to reverse the rest. It sends 50, too, so the ledger would take it for a retry. The client can tell
the difference: a full reversal leaves nothing, so if something is left, the recorded reversal was partial.

The client also splits an amount among the legs of a transaction: last first, or pro rata (shares.py). The ledger
records only the resulting legs, not the arguments of the refund. So a call counts as a retry if the recorded legs
reverse only legs that the call selects, and give the payers exactly the call's amount.

A `Refund` has the caller's arguments, and a `Part` the legs of the original that they select (selection.py).
rules/excess.py explains the excess of a settlement.
"""

from collections import Counter
from collections.abc import Collection, Sequence

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.core.refusals import id_conflict, not_reversed, repeat_note
from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK
from bankd.client.rules.refunds import shares
from bankd.client.rules.refunds.selection import SEE_GUIDE, Part, Refund
from bankd.client.rules.rows import has_all_legs
from bankd.client.rules.totals import has_moved
from bankd.client.toolkit.answers import wildcard_note
from bankd.client.transaction_results import Transaction
from bankd.errors import BankError, Code, IdConflict, InvalidReversal, Refusal
from bankd.types import REVERSALS_MAX, LegKind

Plan = list[tuple[Transfer, int]]  # the legs to pay back, in this order, each with its amount


def is_partial_reversal(recorded: Sequence[Transfer], original: Sequence[Transfer]) -> bool:
    """Return whether the rows `recorded` have paid back rows of `original`, and something is still left of it.

    Trust a true answer only if `original` was read after `recorded`. Otherwise the first try may have taken effect
    between the two reads, and `original` would still show an amount that is no longer left.
    """
    paid = {row.tx_id: row for row in original if has_moved(row)}
    took_effect = all(row.ok and row.reverses in paid for row in recorded)
    return took_effect and any(row.reversed < row.amount for row in paid.values())


def conflict_with_partial(tx_id: str, original: str) -> IdConflict:
    """Return the error for a full reversal whose `tx_id` already belongs to a partial reversal."""
    message = f"id {tx_id} is recorded for a reversal of only a part of {original}, so the rest needs a new id"
    metadata = {"client_tx_id": tx_id, "reverses": original, "differs": "amount"}
    return IdConflict(Refusal(Code.ALREADY_EXISTS, "ID_CONFLICT", message, metadata=metadata))


def plan_reversal(
    part: Part, refund: Refund, recorded: Transaction | None, reservation: Transaction | None = None
) -> Plan:
    """Return how much a refund pays back of each selected leg that moved money (`part.paid`).

    A retry gets the amounts that are recorded. A refund without an amount gets all that is left of each leg. Otherwise
    the amount is split among the legs, either last first or pro rata. The *payers* are the accounts that get the amount
    back: those that the refund names, or else those that paid more than they got.

    `recorded` is the transaction that already has the id of this refund, if any. `reservation` is the one that the
    original may have settled. If the refund has an amount without `pro_rata`, the caller must have checked that the
    legs have an order in which to pay it back (`selection.needs_pro_rata`).

    Raises:
      InvalidArgument: `currency` is missing or wrong.
      IdConflict: `recorded` is another transaction than this refund.
      InvalidReversal: nothing is left, or less than the amount.
    """
    payers = part.payers
    if refund.pro_rata and part.paid:
        currency = part.currency(refund.currency)
        # The amount is in one currency, so only the payers in that currency count.
        payers &= {name for leg in part.paid if leg.currency == currency for name in (leg.source, leg.target)}
    if recorded is not None and (repeated := _plan_of_retry(part, refund, recorded, payers)):
        return repeated
    left = _all_that_is_left(part, refund)
    if refund.payer is not None and not refund.pro_rata:
        left = [(leg, rest) for leg, rest in left if leg.source in payers and leg.target not in payers]
    # `most` is the largest amount that the payers can still get back.
    most = _net_refund(payers, left)
    names_account_or_prefix = part.party != WHOLE_BANK
    if most <= 0 and (refund.pro_rata or refund.payer is not None or names_account_or_prefix):
        who = "the payers" if refund.payer is None else "the payer"
        raise not_reversed(part.original.tx_id, f"{who} of {part.name} would get nothing back", refund.amount)
    if refund.amount is None:
        return left
    if refund.amount > most:
        raise _too_much(part, most, refund.amount)
    if not refund.pro_rata:
        return _take_in_order(_sort_by_source(left, part.original, reservation), refund.amount)
    legs = [leg for leg, _ in left]
    amounts = shares.pro_rata(legs, payers, refund.amount, most)
    return [(leg, amount) for leg, amount in zip(legs, amounts, strict=True) if amount]


def _plan_of_retry(part: Part, refund: Refund, recorded: Transaction, payers: Collection[str]) -> Plan:
    """Return the recorded amounts if the call is a retry, and otherwise raise IdConflict.

    For a full refund without arguments, return [] instead of raising. `plan_reversal` then plans a new refund, and the
    ledger reports the conflict, with the fields that differ.
    """
    paid = {leg.tx_id: leg for leg in part.paid}
    if not all(leg.reverses in paid for leg in recorded.legs):
        if refund == Refund():
            return []
        raise id_conflict(recorded.tx_id, ["reverses"], None)
    plan = [(paid[leg.reverses], leg.amount) for leg in recorded.legs]
    if refund.amount is not None and _net_refund(payers, plan) != refund.amount:
        raise id_conflict(recorded.tx_id, ["amount"], None)
    return plan


def _all_that_is_left(part: Part, refund: Refund) -> Plan:
    """Return the rest of each leg, last first. Raises InvalidReversal."""
    left = [(leg, leg.amount - leg.reversed) for leg in part.paid if leg.reversed < leg.amount]
    # A leg that is itself a refund cannot be reversed. The ledger would refuse that, but it never sees a leg whose
    # share of the amount is 0. So the client checks this itself if the refund has `pro_rata`, `account` or `prefix`.
    if not refund.has_only_amount and any(leg.reverses for leg, _ in left):
        why = f"includes a refund, which cannot be reversed ({SEE_GUIDE})"
    elif left:
        return left
    elif part.paid and not has_all_legs(part.original):
        why = "was reversed already as far as this caller can see"
    elif part.paid and part.staying:  # `staying` has the legs that this refund never reverses.
        why = "was reversed already, apart from the legs that are no part of the price"
    elif part.paid:
        raise not_reversed(
            part.original.tx_id, f"{part.name} was reversed already", refund.amount, is_nothing_left=True
        )
    elif any(leg.ok and leg.kind is LegKind.HOLD for leg in part.legs):
        why = "moved no money (a hold is released, and only its captures are reversed)"
    elif part.legs:
        why = "moved no money"
    else:
        why = f"moved no money{wildcard_note(part.party.prefix)}"
    raise not_reversed(part.original.tx_id, f"{part.name} {why}", refund.amount)


def _net_refund(payers: Collection[str], plan: Plan) -> int:
    """Return what the payers get back, less what they give back."""
    to_payers = sum([amount for leg, amount in plan if leg.source in payers])
    return to_payers - sum([amount for leg, amount in plan if leg.target in payers])


def changes_of(plan: Plan) -> Counter[str]:
    """Return what each account gets in a refund, less what it pays."""
    changes = Counter[str]()
    for leg, amount in plan:
        changes[leg.source] += amount
        changes[leg.target] -= amount
    return changes


def _too_much(part: Part, left: int, amount: int) -> InvalidReversal:
    """Return the error for an amount of which only `left` can be paid back."""
    for_whom = "" if part.named_payers is None else " for this payer"
    message = f"{left} of {part.name} is left to reverse{for_whom}, {amount} needed (minor units): nothing was sent"
    metadata = {"reverses": part.original.tx_id, "available": str(left), "needed": str(amount)}
    return InvalidReversal(Refusal(Code.FAILED_PRECONDITION, "INVALID_REVERSAL", message, metadata=metadata))


def _take_in_order(left: Plan, amount: int) -> Plan:
    """Take what is left of each leg until the total is `amount`."""
    plan = []
    missing = amount
    for leg, available in left:
        if missing > 0:
            plan.append((leg, min(available, missing)))
        missing -= available
    return plan


def settled_hold(part: Part) -> str:
    """Return the id of a captured hold, if this may be a settlement whose excess was paid by transfers, or else "".

    The caller uses the id to read the reservation, whose order of sources `_sort_by_source` needs.
    """
    has_transfers = any(leg.kind is LegKind.TRANSFER for leg in part.paid)
    if not has_transfers or len({leg.source for leg in part.paid}) < 2:
        return ""
    return next((leg.hold for leg in part.original.legs if leg.kind is LegKind.CAPTURE), "")


def _sort_by_source(left: Plan, settlement: Transaction, reservation: Transaction | None) -> Plan:
    """Sort the legs of a settlement by the sources of its reservation, last first. Leave other legs as they are.

    Suppose that the sources are free credit and then paid credit. The settlement captures both, and then takes the
    excess with a transfer from free credit again. Refunding its last leg first would return free credit before the
    credit that the customer has paid for.
    """
    holds = [leg for leg in reservation.legs if leg.kind is LegKind.HOLD] if reservation else []
    hold_positions = {hold.tx_id: hold.leg for hold in holds}
    # A reservation may name a source twice. All transfers share this iterator, so each one continues the search for its
    # source after the hold that the previous transfer has matched.
    later_holds = iter(holds)
    # A payee that may read only its own accounts does not see the holds that reserved nothing (rule K49).
    has_hidden_sources = reservation is not None and not has_all_legs(reservation)
    positions: dict[str, int | None] = {}  # for each leg, the number of its source's hold in the reservation
    for leg in settlement.legs:
        if leg.kind is LegKind.CAPTURE:
            positions[leg.tx_id] = hold_positions.get(leg.hold)
        elif has_hidden_sources and leg.kind is LegKind.TRANSFER and not leg.force:
            # The hold of this source may be hidden, so match by position. The settlement ends with one transfer for
            # each source, so its n-th leg from the end belongs to the reservation's n-th hold from the end. A row's
            # attribute `leg` is its number in its transaction, and `legs` is how many legs that transaction has.
            from_end = leg.legs - leg.leg
            positions[leg.tx_id] = holds[0].legs - from_end
        elif leg.kind in (LegKind.TRANSFER, LegKind.EMPTY):
            positions[leg.tx_id] = next((hold.leg for hold in later_holds if hold.source == leg.source), None)
    if None in positions.values():  # A leg matches no hold, so this is no settlement of that reservation.
        return left
    return sorted(left, key=lambda leg_and_amount: positions[leg_and_amount[0].tx_id] or 0, reverse=True)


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
