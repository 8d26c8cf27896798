"""Make the legs that end the holds of a reservation, and recognize a settlement that is recorded already.

`reserve` places one hold for each source account, and `settle` ends each with a capture or a release. Here a hold is
given as the recorded leg that placed it: a `Transfer` whose `tx_id` is the hold's id, and whose `held` is the reserved
amount.
"""

from bankd.client import legs
from bankd.client.results import Transfer
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import Leg
from bankd.core.ledger.validation import refuse
from bankd.errors import Code, HoldNotOpen, InvalidArgument, Refusal
from bankd.types import LegKind


def recorded_legs(reservation: Transaction, amount: int, force: bool, sent: Transaction) -> list[Leg]:
    """Rebuild the legs of `sent`, the transaction that is recorded under the settlement's id, for a retry.

    Return [] unless `sent` settles this reservation with this amount.
    """
    holds = [hold for hold, _ in placed_holds(reservation)]
    has_these_holds = [row.hold for row in sent.legs] == [hold.tx_id for hold in holds]
    if not has_these_holds or sum([row.amount for row in sent.legs]) != amount:
        return []
    rebuilt = []
    for hold, row in zip(holds, sent.legs, strict=True):
        if row.amount:
            rebuilt.append(_capture(hold, row.amount, force))
        elif row.rest:  # The leg named no amount, and so released all that was left.
            rebuilt.append(_release(hold, None))
        else:  # The recorded release names the hold's original amount.
            rebuilt.append(_release(hold, hold.held))
    return rebuilt


def ending_leg(hold: Transfer, amount: int, force: bool) -> Leg:
    """Return the leg that captures `amount` of a hold, and releases the rest."""
    return _capture(hold, amount, force) if amount else _release(hold, None)


def _capture(hold: Transfer, amount: int, force: bool) -> Leg:
    return legs.capture(hold.tx_id, amount, source=hold.source, target=hold.target, currency=hold.currency, force=force)


def _release(hold: Transfer, amount: int | None) -> Leg:
    return legs.release(hold.tx_id, amount, source=hold.source, target=hold.target, currency=hold.currency)


def placed_holds(reservation: Transaction) -> list[tuple[Transfer, int]]:
    """Return the holds that reserved something, each with that amount.

    Raises InvalidArgument unless the transaction has holds with one target, and HoldNotOpen if nothing was reserved.
    """
    name = reservation.tx_id
    holds = [leg for leg in reservation.legs if leg.kind is LegKind.HOLD]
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
