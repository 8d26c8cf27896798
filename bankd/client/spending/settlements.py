"""Work out the legs that settle a reservation.

They follow from the amount, and from what each hold reserved when it was placed. That never changes, so a retry sends
the same legs, and the ledger answers it with the first outcome.
"""

from bankd.client import legs
from bankd.client.core.reversals import check_one_target
from bankd.client.results import Transfer
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.validation import refuse
from bankd.errors import Code, HoldNotOpen, InvalidArgument, Refusal
from bankd.types import LegKind


def settling_legs(reservation: Transaction, amount: int, force: bool) -> list[Leg]:
    """Return a leg for each hold, in order. They capture `amount` in all, and release the rest.

    Raises:
      InvalidArgument: the transaction is no reservation, or it reserved less than `amount`.
      HoldNotOpen: it reserved nothing.
    """
    holds = _placed_holds(reservation)
    reserved = sum([held for _, held in holds])
    if amount > reserved:
        message = f"{reservation.tx_id} reserved {reserved}, and {amount} was to be settled (minor units)"
        raise InvalidArgument(refuse("MORE_THAN_RESERVED", message, reserved=str(reserved)))
    steps = []
    for hold, held in holds:
        source, target, currency, part = hold.source, hold.target, hold.currency, min(held, amount)
        if part:
            steps.append(legs.capture(hold.tx_id, part, source=source, target=target, currency=currency, force=force))
        else:
            steps.append(legs.release(hold.tx_id, held, source=source, target=target, currency=currency))
        amount -= part
    return steps


def _placed_holds(reservation: Transaction) -> list[tuple[Transfer, int]]:
    """Return the holds that reserved something, each with that amount."""
    name, holds = reservation.tx_id, [leg for leg in reservation.legs if leg.kind is LegKind.HOLD]
    if not holds:
        raise InvalidArgument(
            refuse("NOT_A_RESERVATION", f"transaction {name} has no hold, so there is nothing to settle")
        )
    check_one_target(name, holds, "capture or release each hold by its id")
    if placed := [(hold, hold.held) for hold in holds if hold.held]:
        return placed
    message = f"reservation {name} {'reserved nothing' if reservation.ok else 'was refused'}, so nothing was sent"
    raise HoldNotOpen(Refusal(Code.FAILED_PRECONDITION, "HOLD_NOT_OPEN", message, metadata={"hold": name}))
