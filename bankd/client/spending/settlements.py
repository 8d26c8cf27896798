"""Work out the legs with which `settle` charges a reservation, which is a transaction with a hold for each source.

The legs depend on the amount, and on what is left of each hold. An extension or a capture changes that, so a retry may
compute other legs than the first attempt, and get an id conflict. `settle` then resends the legs that are recorded
under its id.
"""

from bankd.client.rules.settlements import ending_leg, placed_holds
from bankd.client.toolkit.lookups import Lookups
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.validation import refuse
from bankd.errors import InvalidArgument


async def settling_legs(lookups: Lookups, reservation: Transaction, amount: int, force: bool) -> list[Leg]:
    """Return a leg for each hold, in order. They capture `amount` in all, and release the rest.

    The last hold is charged whatever the others do not cover, and the ledger refuses the capture if that is too much.
    So the last hold is read only if its original amount is too small, to see whether it has been extended.

    Raises:
      InvalidArgument: the transaction is no reservation, or it reserved less than `amount`.
      HoldNotOpen: it reserved nothing.
    """
    holds = placed_holds(reservation)
    captures = []  # the amount to capture from each hold
    uncovered = amount
    reserved = 0
    for number, (row, original_amount) in enumerate(holds, 1):
        needs_read = uncovered > original_amount or (uncovered > 0 and number < len(holds))
        hold = await lookups.hold(row.tx_id) if needs_read else None
        if hold:
            # An ended hold has `held == 0`. It still gets a capture, so that the ledger refuses the settlement.
            available = hold.held or hold.amount
            reserved += hold.amount
        else:
            available = original_amount
            reserved += original_amount
        capture = min(uncovered, available)
        captures.append(capture)
        uncovered -= capture
    if amount > reserved:
        message = f"{reservation.tx_id} reserved {reserved}, and {amount} was to be settled (minor units)"
        raise InvalidArgument(refuse("MORE_THAN_RESERVED", message, reserved=str(reserved)))
    captures[-1] += uncovered
    return [ending_leg(row, capture, force) for (row, _), capture in zip(holds, captures, strict=True)]
