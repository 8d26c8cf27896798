"""`batch`: many transfers from a file, one result line each.

All rows are checked first. Then the ledger is asked what `ids` must know, and the rows are sent. Sending the same file
again continues where it stopped, because every row keeps its id. The exit code is that of the worst row.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from typing import Final

from bankctl.batch.ids import former_payments, ids_from_payments, requests_for
from bankctl.batch.payment import PAYMENTS, Payment
from bankctl.batch.reader import FILE_BYTES_MAX, BatchInvalid, ignored_options, read_batch
from bankctl.batch.sender import COLUMNS, DAY_CHARS, Prepared, Sending, line_of
from bankctl.batch.tally import NOT_SENT, Tally
from bankctl.command_context import CommandContext
from bankctl.errors import CommandFailed, Failure, usage
from bankctl.lookups import Lookups
from bankctl.printing.output import Listing
from bankd.client import TransferRequest
from bankd.client.results import rfc3339
from bankd.errors import BankError, Code, Exit, Unavailable
from bankd.types import ReadMode
from bankd.units import byte_size

SUFFIXES: Final[Mapping[str, str]] = {".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl"}
FAULTS_SHOWN: Final = 100  # JSON has them all


def batch(
    context: CommandContext,
    *,
    file: str,
    format: str | None,
    run: str | None,
    encoding: str | None,
    ignore: tuple[str, ...],
    dry_run: bool,
    read: ReadMode,
) -> Exit:
    content = read_file(context, file)
    try:
        payments = read_batch(content, form_of(file, format), code_page=encoding, ignored=ignore)
        for sentence in ignored_options(content, form_of(file, format), PAYMENTS, encoding, ignore):
            context.printer.warn(sentence)
        names_ids = any(payment.tx_id for payment in payments)
        names_no_ids = any(not payment.tx_id for payment in payments)
        if run and payments and not names_no_ids:
            raise usage(f"every row of {file} has an id, so --run changes nothing", "to pay again, write new ids")
        if dry_run:
            from bankctl.commands import dry_run as dry  # the ledger, which a real batch does without

            as_of = dry.choose_index(context, read) if payments else dry.AsOf(0, read)
            # Not linearizable reads, which need a quorum: any node that has applied the index can answer.
            requests = requests_for(payments, content, run, Lookups(context, at_least=as_of.index))
        else:
            prepared = prepare(context, payments, content, run)
    except BatchInvalid as error:
        raise refuse_file(context, file, error) from None
    del content, payments  # as large as the requests that were made of them
    if dry_run:
        return dry.dry_run(context, requests, as_of, names_ids=names_ids)
    tally = Tally(context, file, len(prepared.requests), how_to_go_on(run))
    sending = Sending(context, prepared, tally)
    context.printer.listing(Listing("rows", COLUMNS, sending.results(), line_of))
    code = tally.finish()
    for advice in advices(sending, names_ids=names_ids, names_no_ids=names_no_ids):
        context.printer.note(advice)
    return code


def read_file(context: CommandContext, file: str) -> bytes:
    too_large = usage(
        f"{file} is larger than {byte_size(FILE_BYTES_MAX)}", "nothing was sent; cut it into several files"
    )
    try:
        if file == "-":
            content = context.printer.host.stdin.read(FILE_BYTES_MAX + 1)
        elif os.path.getsize(file) > FILE_BYTES_MAX:
            raise too_large
        else:
            with open(file, "rb") as stream:
                content = stream.read(FILE_BYTES_MAX + 1)  # a pipe has no size
    except OSError as error:
        raise usage(f"{file} cannot be read: {error.strerror}", "nothing was sent") from None
    if len(content) > FILE_BYTES_MAX:
        raise too_large
    return content


def form_of(file: str, format: str | None) -> str:
    form = format or SUFFIXES.get(Path(file).suffix.lower())
    if form is None:
        raise usage(f"the name {file!r} does not say whether this is CSV or JSON lines", "add --format csv or jsonl")
    return form


def prepare(context: CommandContext, payments: Sequence[Payment], content: bytes, run: str | None) -> Prepared:
    """Ask the ledger what must be known before the first row is sent. Raises BatchInvalid."""
    ledger = Lookups(context)
    failure: BankError
    try:
        requests = requests_for(payments, content, run, ledger)
        return Prepared(requests, context.last_index() if requests else 0)
    except BankError as error:
        failure = error
    except CommandFailed:  # the time is up
        failure = Unavailable(NOT_SENT)
    ids = ids_from_payments(former_payments(payments), run)
    requests = [
        TransferRequest(row.source, row.target, row.amount, row.tx_id or own_id, **row.optional)
        for row, own_id in zip(payments, ids, strict=True)
    ]
    return Prepared(requests, 0, failure)


def refuse_file(context: CommandContext, file: str, error: BatchInvalid) -> CommandFailed:
    """Print the faults of a file, and return the error that ends the command."""
    for fault in error.faults[:FAULTS_SHOWN]:
        context.printer.complain(f"{file}:{fault.line}: {fault.sentence}")
    if len(error.faults) > FAULTS_SHOWN:
        context.printer.complain(f"{file}: {len(error.faults) - FAULTS_SHOWN} more")
    faults = {  # a whole JSON array may stand in one line
        f"line {line}": "; ".join(fault.sentence for fault in in_line)
        for line, in_line in groupby(error.faults, key=lambda fault: fault.line)
    }
    count = len(error.faults)
    message = f"{count} {'row' if count == 1 else 'rows'} of {file} cannot be sent"
    failure = Failure(Exit.USAGE, Code.INVALID_ARGUMENT, "BATCH_INVALID", message, "nothing was sent", metadata=faults)
    return CommandFailed(failure)


def how_to_go_on(run: str | None) -> str:
    """Without the name of its run, the file would have other ids, and pay everything again."""
    return f"send the same file again{f' with --run {run}' if run else ''}: no row takes effect twice"


def advices(sending: Sending, *, names_ids: bool, names_no_ids: bool) -> Iterator[str]:
    """Notes for users who expected money to move. No advice may lead to a second payment of a row.

    A new run pays every row. So it is proposed only where all rows were paid before, or all were refused.
    """
    new_run = "name a new run with --run NAME" if names_no_ids else ""
    all_again = " and ".join(filter(None, (new_run, "write new ids" if names_ids else "")))
    if sending.repeated == sending.rows > 0:
        day = rfc3339(sending.first_paid_ns)[:DAY_CHARS]
        yield f"warning: nothing was paid now: these payments were made on {day} (to pay them again, {all_again})"
    elif sending.refused == sending.rows > 0:
        yield f"note: no row was paid, and refused rows stay refused (to try again, unless they were paid since, {all_again})"  # noqa: E501
    elif sending.refused:
        own_file = "send them alone, in a file of their own" if names_no_ids else ""
        these_again = " and ".join(filter(None, (own_file, "give them new ids" if names_ids else "")))
        yield f"note: refused rows stay refused (to try them again, {these_again})"
        if names_no_ids:
            yield "note: if this file is edited, all its rows are paid again"
