"""Work out the legs that settle a reservation.

They follow from the amount, and from what each hold still has. An extension or a capture changes that, so a retry may
work out other legs than the first try did. It then copies the legs that are recorded under its id, as a reversal does.
"""

from bankd.client import legs
from bankd.client.results import Transfer
from bankd.client.toolkit.lookups import Lookups
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.validation import refuse
from bankd.errors import Code, HoldNotOpen, InvalidArgument, Refusal
from bankd.types import LegKind


async def settling_legs(lookups: Lookups, reservation: Transaction, amount: int, force: bool) -> list[Leg]:
    """Return a leg for each hold, in order. They capture `amount` in all, and release the rest.

    The last hold gets what the others leave, and the ledger refuses that if it is too much. So the last hold is read
    only if it was placed with less.

    Raises:
      InvalidArgument: the transaction is no reservation, or it reserved less than `amount`.
      HoldNotOpen: it reserved nothing.
    """
    holds, parts = placed_holds(reservation), []
    missing, reserved = amount, 0
    for number, (row, placed) in enumerate(holds, 1):
        needs_read = missing > placed or (missing > 0 and number < len(holds))
        hold = await lookups.hold(row.tx_id) if needs_read else None
        # A hold that has ended gets a part, too, so that the ledger refuses the settlement.
        parts.append(min(missing, (hold.held or hold.amount) if hold else placed))
        missing -= parts[-1]
        reserved += hold.amount if hold else placed
    if amount > reserved:
        message = f"{reservation.tx_id} reserved {reserved}, and {amount} was to be settled (minor units)"
        raise InvalidArgument(refuse("MORE_THAN_RESERVED", message, reserved=str(reserved)))
    parts[-1] += missing
    return [ending_leg(row, part, force) for (row, _), part in zip(holds, parts, strict=True)]


def recorded_legs(reservation: Transaction, amount: int, force: bool, sent: Transaction) -> list[Leg]:
    """Return the legs that repeat `sent`, or none unless it settles this reservation with this amount."""
    holds = [hold for hold, _ in placed_holds(reservation)]
    has_these_holds = [row.hold for row in sent.legs] == [hold.tx_id for hold in holds]
    if not has_these_holds or sum([row.amount for row in sent.legs]) != amount:
        return []
    steps = []
    for hold, row in zip(holds, sent.legs, strict=True):
        if row.amount:
            steps.append(_capture(hold, row.amount, force))
        else:  # Clients up to 0.4.0 released the amount that was placed, and not the rest.
            steps.append(_release(hold, None if row.rest else hold.held))
    return steps


def ending_leg(hold: Transfer, part: int, force: bool) -> Leg:
    """Return the leg that captures `part` of a hold, and releases the rest."""
    return _capture(hold, part, force) if part else _release(hold, None)


def _capture(hold: Transfer, amount: int, force: bool) -> Leg:
    return legs.capture(hold.tx_id, amount, source=hold.source, target=hold.target, currency=hold.currency, force=force)


def _release(hold: Transfer, amount: int | None) -> Leg:
    return legs.release(hold.tx_id, amount, source=hold.source, target=hold.target, currency=hold.currency)


def placed_holds(reservation: Transaction) -> list[tuple[Transfer, int]]:
    """Return the holds that reserved something, each with that amount."""
    name, holds = reservation.tx_id, [leg for leg in reservation.legs if leg.kind is LegKind.HOLD]
    if not holds:
        raise InvalidArgument(
            refuse("NOT_A_RESERVATION", f"transaction {name} has no hold, so there is nothing to settle")
        )
    if len({hold.target for hold in holds}) > 1:
        message = f"transaction {name} pays several accounts, so one amount cannot be shared out"
        raise InvalidArgument(refuse("SEVERAL_TARGETS", f"{message} (capture or release each hold by its id)"))
    if placed := [(hold, hold.held) for hold in holds if hold.held]:
        return placed
    message = f"reservation {name} {'reserved nothing' if reservation.ok else 'was refused'}, so nothing was sent"
    raise HoldNotOpen(Refusal(Code.FAILED_PRECONDITION, "HOLD_NOT_OPEN", message, metadata={"hold": name}))
