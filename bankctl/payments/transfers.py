"""Send one transfer, look it up, and explain its refusal. The hold commands and `reverse` share `send_once`.

A `Background` has what was looked up to explain a refusal, such as account settings.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

import attrs

from bankctl.errors import CommandFailed, Failure, failure_of
from bankctl.ledger.causes import LOOK_S, cause, find_background, held_text, hold_fate, overdraft
from bankctl.ledger.lookups import Lookups
from bankctl.ledger.outcomes import STATUS, action, named_values, optional_columns, outcome, row_of
from bankctl.ledger.rows import (
    AMOUNT,
    CARD_COLUMNS,
    CONTINUES,
    EXCEEDED,
    HOLD_COLUMNS,
    WATERFALL_COLUMNS,
    leg_columns,
    money_of,
)
from bankctl.payments.sending import begin, id_conflict, refused_before, send_again
from bankctl.printing.columns import INT, MONEY, TEXT, TIME, WORD, YES_NO, Column, to_the_millisecond
from bankctl.printing.output import Record
from bankctl.session.command_context import CommandContext, Stopwatch
from bankd.client import Transaction, Transfer
from bankd.client.toolkit.causes import NOTHING_KNOWN, Background, beside_balance
from bankd.errors import (
    BankError,
    Code,
    Exit,
    IdConflict,
    InsufficientFunds,
    NotATransfer,
    TransferRefused,
)
from bankd.types import LINEARIZABLE, HoldState, LegKind, ReadMode, Reason

COLUMNS: Final = (
    Column("tx_id", TEXT, "TX ID"),
    Column("status", STATUS),
    Column("from", TEXT),
    Column("to", TEXT),
    Column("amount", AMOUNT),
    Column("index", INT),
    Column("time", TIME),
    Column("available", MONEY),
    Column("missing", TEXT, in_table=False),  # accounts that were not there, with commas between
    Column("repeated", YES_NO, in_table=False),  # the id was recorded before, and nothing moved now; absent: it was not
    *optional_columns(TEXT),  # memo, reference and reverses
    Column("reversed", MONEY),  # the amount that has been refunded
    Column("reversals", TEXT),  # the ids of the refunds, separated by commas
    *optional_columns(TEXT, newer_fields=True),  # placed here so that no released column moves
    *leg_columns(TEXT),
    Column("kind", WORD, rare=True),  # "empty" if it found nothing to move, or one of the kinds of holds
    *HOLD_COLUMNS,
    EXCEEDED,
    CONTINUES,
    *WATERFALL_COLUMNS,
    *CARD_COLUMNS,
)
# The verb for a repeated result, as in "paid on 2026-11-30..., nothing moved now".
PAST_TENSE: Final = {
    LegKind.TRANSFER: "paid",
    LegKind.HOLD: "made",
    LegKind.EXTEND: "extended",
    LegKind.CAPTURE: "paid",
    LegKind.RELEASE: "released",
}
# The fields that the text output prints after the id of a transfer, each with its name.
NAMED: Final = [
    *optional_columns(TEXT),
    *(column for column in leg_columns(TEXT) if column.key in ("leg", "value_date", "labels", "caller")),
]


def find(context: CommandContext, tx_id: str, read: ReadMode) -> Transfer | Transaction | None:
    """Return the transfer that has this id, or else the transaction that has a row with this id."""
    try:
        return context.bank.get_transfer_status(tx_id, read=read, timeout_s=context.left_s())
    except NotATransfer:
        return context.bank.get_transaction(tx_id, read=read, timeout_s=context.left_s())


def send_once(
    context: CommandContext, tx_id: str | None, send: Callable[[str], Transfer], kind: LegKind = LegKind.TRANSFER
) -> Exit:
    """Send one transfer, or one leg of another kind, and print its outcome. `tx_id`: the id that the user gave it."""
    sent_id, index_before_send = begin(context, kind, tx_id)
    stopwatch = Stopwatch()
    with context.writing(f"{kind} {sent_id}", resume_hint=send_again(sent_id), metadata={"client_tx_id": sent_id}):
        result = send(sent_id)
        if isinstance(result.error, IdConflict):
            raise id_conflict(result.error, kind)
        if result.error is not None and not isinstance(result.error, TransferRefused):
            raise result.error
    is_repeated = result.index <= index_before_send
    if result.error is not None:
        raise refusal(context, result, result.error, is_repeated=is_repeated)
    when = context.printer.details(str(stopwatch))
    if is_repeated:
        when = (f"{PAST_TENSE[kind]} on {to_the_millisecond(result.time_ns)}, nothing moved now",)
        if kind is LegKind.HOLD:
            warn_if_ended(context, result)
        elif kind is LegKind.TRANSFER:
            _warn_if_refunded(context, result)
    text = "   ".join([text_of(context, result), *when])
    context.conclude(Record(COLUMNS, {**row_of(result), "repeated": is_repeated or None}, text))
    return Exit.OK


def warn_if_ended(context: CommandContext, placed: Transfer) -> None:
    """Warn if a repeated hold has ended. The answer shows it as it was placed, as if the money were still reserved."""
    with suppress(BankError, CommandFailed):
        hold = Lookups(context, limit_s=LOOK_S).hold(placed.tx_id, at_least=placed.index)
        if hold is not None and hold.state is not HoldState.OPEN:
            context.printer.warn(f"hold {placed.tx_id} {hold_fate(hold)}; to reserve money now, use a new id")


def _warn_if_refunded(context: CommandContext, paid: Transfer) -> None:
    """Warn if a repeated transfer was paid back since. The answer shows it as it was made."""
    with suppress(BankError, CommandFailed):
        if now := Lookups(context, limit_s=LOOK_S).refunded([paid.tx_id]).get(paid.tx_id):
            extent = "" if now.reversed == now.amount else " in part"
            context.printer.warn(f"transfer {paid.tx_id} was refunded{extent} since; to pay again, use a new id")


def refusal(context: CommandContext, result: Transfer, error: BankError, *, is_repeated: bool) -> CommandFailed:
    """Return the failure for a transfer that the ledger refused, now or when it first saw the id."""
    background = find_background(context, result)
    failure = failure_of(error, result.exponent, result.kind)
    if missing := result.missing:
        metadata = {**failure.metadata, "missing": ",".join(missing)}
        failure = attrs.evolve(failure, message=f"no such account: {', '.join(missing)}", metadata=metadata)
    elif result.reason is Reason.INSUFFICIENT_FUNDS:
        failure = attrs.evolve(
            failure, message=cause(result) if result.available is None else lack_of_funds(result, background)
        )
    # If the reason says more than the status, as for a frozen account, the message is the detailed `cause`.
    elif result.reason and result.reason.beyond_status:
        failure = attrs.evolve(failure, message=cause(result, known=background))
    if is_repeated:
        return refused_before(
            failure, f"{result.kind} {result.tx_id} was {outcome(result, known=background)}", result.time_ns
        )
    return CommandFailed(failure)


def lack_of_funds(result: Transfer, background: Background) -> str:
    """Return the message for insufficient funds, as in "ann has 5.00, 12.50 needed; 20.00 is held"."""
    assert isinstance(result.error, InsufficientFunds), f"{result.error!r} is no lack of funds"
    has = money_of(result, result.error.available)
    needed = money_of(result, result.error.needed)
    up_to = "up to " if "needed_is_max" in result.error.metadata else ""
    source = background.funds
    held = f"; {held_text(result, source)} is held" if source and source.held else ""
    beyond = " beyond the hold" if result.beyond else ""
    return f"{result.source} has {has}{beside_balance(source)}, {up_to}{needed} needed{beyond}{held}{overdraft(result)}"


def not_recorded(tx_id: str, hint: str, read: ReadMode = LINEARIZABLE) -> CommandFailed:
    message = f"transfer {tx_id} is not recorded: as of now it has not happened"
    if read != LINEARIZABLE:
        message = f"transfer {tx_id} is not recorded on the node that answered, which may be behind"
        hint += "; to be sure, use --read linearizable"
    return CommandFailed(
        Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "TRANSFER_NOT_FOUND", message, hint, metadata={"client_tx_id": tx_id})
    )


def text_of(context: CommandContext, result: Transfer, background: Background = NOTHING_KNOWN) -> str:
    """Return a transfer and its outcome as one line for people."""
    returned = (
        [f"reversed {money_of(result, result.reversed)} by {', '.join(result.reversals)}"] if result.reversed else []
    )
    index = context.printer.details(f"index {result.index}")
    recorded = [action(result), outcome(result, known=background), *index, f"id {result.tx_id}"]
    return "   ".join([*recorded, *named_values(NAMED, row_of(result)), *returned])
