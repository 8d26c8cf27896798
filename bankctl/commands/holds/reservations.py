"""`hold reserve` and `hold settle`: hold money of several accounts, and pay a part of it later.

Each command sends one transaction, whose legs the client computes. The output is the same as for `submit`.
"""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from bankctl.commands.payments.sending import before_sending
from bankctl.commands.payments.spending import read_payment
from bankctl.commands.payments.transactions import as_recorded, send_transaction
from bankctl.commands.payments.transfers import warn_if_ended
from bankctl.errors import CommandFailed, Failure
from bankctl.ledger.currencies import read_amount
from bankctl.ledger.rows import money_of
from bankctl.parsing.slips import warn_of_value_dates
from bankctl.session.command_context import CommandContext
from bankd.base.text.money_text import parse_money
from bankd.client import NEVER, Transaction
from bankd.errors import Code, Exit, InvalidArgument
from bankd.types import Currency


def reserve(context: CommandContext, *, tx_id: str | None, expires_in: timedelta | str, **values: Any) -> Exit:
    """Choose the money as `spend` does, but place a hold on each source instead of paying."""
    arguments = read_payment(context, "hold reserve", tx_id, **values)
    lifetime = expires_in if isinstance(expires_in, timedelta) else NEVER

    def send(sent_id: str) -> Transaction:
        transaction = context.bank.reserve(**arguments, expires_in=lifetime, tx_id=sent_id, timeout_s=context.left_s())
        if transaction.repeated:  # The id was recorded before, so its holds may have ended since.
            warn_if_ended(context, next(leg for leg in transaction.legs if leg.held))
        return transaction

    return send_transaction(context, tx_id, send)


def settle(
    context: CommandContext,
    *,
    reservation: str,
    amount: str,
    tx_id: str | None,
    label: Mapping[str, str],
    **options: Any,
) -> Exit:
    """Capture `amount` from the holds of a `hold reserve`, in their order, and release the rest."""
    warn_of_value_dates(context.printer, [options["value_date"]])
    with before_sending("transaction", tx_id):
        found = context.bank.get_transaction(reservation, timeout_s=context.left_s())
    if found is None:
        message, hint = f"no reservation has the id {reservation}", "nothing was sent; see bankctl hold list"
        raise CommandFailed(
            Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "HOLD_NOT_FOUND", message, hint, metadata={"hold": reservation})
        )
    first_hold = next((leg for leg in found.legs if leg.held), found.legs[0])
    currency = Currency(first_hold.currency, first_hold.exponent)
    minor_units = read_amount("AMOUNT", amount, parse_money, currency, command="hold settle")

    def send(sent_id: str) -> Transaction:
        try:
            transaction = context.bank.settle(
                reservation, minor_units, tx_id=sent_id, labels=label, timeout_s=context.left_s(), **options
            )
        except InvalidArgument as error:
            if error.reason != "MORE_THAN_RESERVED":
                raise
            reserved = money_of(first_hold, int(error.metadata["reserved"]))
            message = f"{reservation} reserved {reserved}, which is less than {money_of(first_hold, minor_units)}"
            hint = "nothing was sent; to take the rest from the same accounts, add --beyond-hold"
            raise CommandFailed(
                Failure(Exit.USAGE, error.code, error.reason, message, hint, metadata=error.metadata)
            ) from None
        # Try to read the transaction back, because only its record says what was released.
        return as_recorded(context, transaction) or transaction

    return send_transaction(context, tx_id, send)
