"""`transfer`, `reverse` and `status`: one transfer, sent or asked for."""

from collections.abc import Callable
from typing import Final

import attrs

from bankctl.command_context import CommandContext, Stopwatch
from bankctl.errors import CommandFailed, Failure, failure_of
from bankctl.outcomes import STATUS, find_missing, optional_columns, outcome, row_of
from bankctl.printing.columns import INT, MONEY, TEXT, TIME, YES_NO, Column, to_the_millisecond
from bankctl.printing.output import Record
from bankd.client import Transfer
from bankd.core.columns import values_of
from bankd.errors import BankError, Code, Exit, TransferRefused
from bankd.types import ReadMode, TransferStatus
from bankd.units import format_money

COLUMNS: Final = (
    Column("tx_id", TEXT, "TX ID"),
    Column("status", STATUS),
    Column("from", TEXT),
    Column("to", TEXT),
    Column("amount", MONEY),
    Column("index", INT),
    Column("time", TIME),
    Column("available", MONEY),
    Column("missing", TEXT, in_table=False),  # accounts that were not there, with commas between
    Column("repeated", YES_NO, in_table=False),  # the id was recorded before, and nothing moved now; absent: it was not
    *optional_columns(TEXT),
    Column("reversed", MONEY),  # how much of it was returned since
    Column("reversals", TEXT),  # by these transfers, with commas between
    *optional_columns(TEXT, later=True),
)


def transfer(
    context: CommandContext,
    *,
    source: str,
    target: str,
    amount: int,
    tx_id: str | None,
    memo: str,
    reference: str,
) -> Exit:
    def send(sent_id: str) -> Transfer:
        return context.bank.try_transfer(
            source, target, amount, tx_id=sent_id, timeout_s=context.left_s(), memo=memo, reference=reference
        )

    return send_once(context, tx_id, send)


def reverse(
    context: CommandContext, *, original: str, amount: int | None, tx_id: str | None, memo: str, reference: str
) -> Exit:
    def send(sent_id: str) -> Transfer:
        bank = context.bank
        try:
            return bank.reverse(
                original, amount, tx_id=sent_id, timeout_s=context.left_s(), memo=memo, reference=reference
            )
        except TransferRefused as error:
            refused = bank.get_transfer_status(sent_id, timeout_s=context.left_s())
            if refused is None:  # it was not even sent
                raise
            return attrs.evolve(refused, error=error)

    return send_once(context, tx_id, send)


def send_once(context: CommandContext, tx_id: str | None, send: Callable[[str], Transfer]) -> Exit:
    """Send one transfer, and print its outcome. `tx_id`: the id that the user gave it."""
    sent_id = context.bank.make_tx_id() if tx_id is None else tx_id
    context.printer.detail(f"transfer id {sent_id}")
    last_index = 0 if tx_id is None else index_before(context, sent_id)
    stopwatch = Stopwatch()
    with context.writing(f"transfer {sent_id}", ask=f"bankctl status {sent_id}", metadata={"client_tx_id": sent_id}):
        done = send(sent_id)
        if done.error is not None and not isinstance(done.error, TransferRefused):
            raise done.error
    is_repeated = done.index <= last_index
    if done.error is not None:
        raise refusal(context, done, done.error, is_repeated=is_repeated)
    text = f"{text_of(done)}   {stopwatch}"
    if is_repeated:
        text = f"{text_of(done)}   paid on {to_the_millisecond(done.time_ns)}, nothing moved now"
    context.conclude(Record(COLUMNS, {**row_of(done), "repeated": is_repeated or None}, text))
    return Exit.OK


def index_before(context: CommandContext, tx_id: str) -> int:
    """Return the last index of the log before the transfer is sent.

    An outcome that is recorded at or before this index moves nothing now. No clock can show this: if an answer is lost,
    the client asks again, and may find its own payment recorded by another leader.

    Raises CommandFailed if the ledger does not answer. Then nothing was sent.
    """
    try:
        return context.last_index()
    except BankError as error:
        failure = failure_of(error)
        message = f"transfer {tx_id} was not sent: {failure.message}"
        raise CommandFailed(attrs.evolve(failure, message=message)) from None


def refusal(context: CommandContext, done: Transfer, error: BankError, *, is_repeated: bool) -> CommandFailed:
    """Return the failure for a transfer that the ledger refused, now or when it first saw the id."""
    failure = failure_of(error)
    missing = find_missing(context, [done]).get(done.tx_id, ())
    metadata = {**failure.metadata, **({"missing": ",".join(missing)} if missing else {})}
    if is_repeated:
        moment = to_the_millisecond(done.time_ns)
        return CommandFailed(
            attrs.evolve(
                failure,
                message=f"transfer {done.tx_id} was {outcome(done, missing)} on {moment}",
                hint="nothing was checked or moved now; use a new id to try again",
                metadata={**metadata, "time": moment, "repeated": "true"},
            )
        )
    message = f"no such account: {', '.join(missing)}" if missing else failure.message
    return CommandFailed(attrs.evolve(failure, message=message, metadata=metadata))


def status(context: CommandContext, *, tx_id: str, read: ReadMode) -> Exit:
    found = context.bank.get_transfer_status(tx_id, read=read, timeout_s=context.left_s())
    if found is None:
        message = f"transfer {tx_id} is not recorded: as of now it has not happened"
        hint = "sending it with the same id is safe"
        raise CommandFailed(
            Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "TRANSFER_NOT_FOUND", message, hint, False, {"client_tx_id": tx_id})
        )
    missing = find_missing(context, [found]).get(found.tx_id, ())
    row = {**row_of(found), "missing": ",".join(missing) or None}
    text = f"{text_of(found, missing)}   {to_the_millisecond(found.time_ns)}"
    context.printer.record(Record(COLUMNS, row, text))
    return Exit.OK if found.status is TransferStatus.COMMITTED_OK else Exit.REFUSED


def text_of(done: Transfer, missing: tuple[str, ...] = ()) -> str:
    moved = f"{done.source} -> {done.target}  {format_money(done.amount)}"
    returned = f"{format_money(done.reversed)} by {', '.join(done.reversals)}" if done.reversed else ""
    texts = {**values_of(done), "reversed": returned}
    shown = "".join([f"   {name} {text}" for name, text in texts.items() if text])
    return f"{moved}   {outcome(done, missing)}   index {done.index}   id {done.tx_id}{shown}"
