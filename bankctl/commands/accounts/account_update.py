"""`account update` and `account close`: change an account with one transaction.

They are not in account.py, so that `balance` starts without the code for transactions.
"""

from collections.abc import Sequence
from typing import Any

from bankctl.commands.payments.legs import TypedLeg, make_legs
from bankctl.commands.payments.sending import before_sending
from bankctl.commands.payments.transactions import send_transaction, try_legs
from bankctl.errors import usage
from bankctl.session.command_context import CommandContext
from bankd.client import Transaction
from bankd.errors import Exit
from bankd.types import LegKind


def update_account(context: CommandContext, *, tx_id: str | None, memo: str, **values: object) -> Exit:
    return send_legs(context, "account update", [TypedLeg(LegKind.UPDATE, values)], tx_id, memo=memo)


def close_account(
    context: CommandContext, *, account: str, sweep_to: str | None, sweep_expired: bool, tx_id: str | None
) -> Exit:
    if sweep_to == account:
        raise usage("--sweep-to names the account that is to be closed", "name another one")
    if sweep_expired and sweep_to is None:
        raise usage("--sweep-expired needs --sweep-to", "name the account that takes the ended credit")

    def send(sent_id: str) -> Transaction:
        return context.bank.close_account(
            account, sweep_to=sweep_to, sweep_expired=sweep_expired, tx_id=sent_id, timeout_s=context.left_s()
        )

    return send_transaction(context, tx_id, send)


def send_legs(
    context: CommandContext, command: str, typed: Sequence[TypedLeg], tx_id: str | None, **shared: Any
) -> Exit:
    with before_sending("transaction", tx_id):
        built_legs = make_legs(context, command, typed, tx_id)
    return send_transaction(context, tx_id, lambda sent_id: try_legs(context, built_legs, sent_id, **shared))
