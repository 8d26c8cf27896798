"""`spend`: pay one account from several, in one transaction. The output is the same as for `submit`."""

from typing import Any

from bankctl.parsing import write_flags
from bankctl.parsing.command import command
from bankctl.payments.spending import read_payment
from bankctl.payments.transactions import send_transaction
from bankctl.session.command_context import CommandContext
from bankd.client import Transaction
from bankd.errors import Exit


@command(
    "spend",
    examples=(
        "spend --from ann:promo --from ann:paid revenue 30.00",
        "spend --prefix ann: revenue 30.00 --tx-id job-8",
    ),
)
@write_flags.TO
@write_flags.AMOUNT
@write_flags.MULTI_SOURCE_FLAGS
@write_flags.METADATA_FLAGS
def spend(context: CommandContext, *, tx_id: str | None, **values: Any) -> Exit:
    """Pay from several accounts, one after the other.

    Each account gives what it has available, until AMOUNT is reached. If they have too little in total, nothing moves.
    A closed or expired account gives nothing. The payment is one transaction, with a leg for each account.

    With --prefix, the account that expires first pays first, and those without an expiry follow in the order of their
    ids. The prefix needs a separator at its end, or ann would select anna:paid. With --tx-id it is safe to run the same
    command again, even if the prefix selects other accounts by then.
    """
    arguments = read_payment(context, "spend", tx_id, **values)

    def send(sent_id: str) -> Transaction:
        return context.bank.try_spend(**arguments, tx_id=sent_id, timeout_s=context.left_s())

    return send_transaction(context, tx_id, send)
