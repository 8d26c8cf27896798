"""Work out the legs that settle a reservation.

They follow from the amount, and from what each hold still has. An extension or a capture changes that, so a retry may
work out other legs than the first try did. It then copies the legs that are recorded under its id, as a reversal does.
"""

from bankd.client.rules.settlements import ending_leg, placed_holds
from bankd.client.toolkit.lookups import Lookups
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.validation import refuse
from bankd.errors import InvalidArgument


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
