"""`batch`: many transfers from a file, one result line each.

All rows are checked first. Then the ledger is asked what the `plan` must know, and the rows are sent. Sending the same
file again continues where it stopped, because every row keeps its id. The exit code is that of the worst row.
"""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Final

from bankctl.batch.computed_ids import HASHED, refuse_ignored_columns
from bankctl.batch.payment import PAYMENTS, BatchInvalid, Payment
from bankctl.batch.plan import Plan, make_plan, unchecked_plan
from bankctl.batch.reader import FILE_BYTES_MAX, ignored_options, read_batch
from bankctl.batch.recorded import split_warning
from bankctl.batch.report import COLUMNS, DAY_CHARS, line_of
from bankctl.batch.sender import Prepared, Sending
from bankctl.batch.tally import NOT_SENT, Tally
from bankctl.command_context import CommandContext
from bankctl.errors import CommandFailed, Failure, Reached, usage
from bankctl.lookups import Lookups
from bankctl.printing.output import Listing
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
    decimal_mark: str | None,
    dry_run: bool,
    read: ReadMode,
) -> Exit:
    content, form = read_file(context, file), form_of(file, format)
    read_content = partial(read_batch, content, form, code_page=encoding, decimal_mark=decimal_mark or "")

    def plan_with(ledger: Lookups) -> Plan:
        refuse_ignored_columns(
            payments, with_ignored(lambda ignored: read_content(ignored=ignored), ignore), run, ledger
        )
        return make_plan(payments, content, run, ledger, is_csv=form == "csv")

    try:
        payments = read_content(ignored=ignore)
        for sentence in ignored_options(content, form, PAYMENTS, encoding, ignore):
            context.printer.warn(sentence)
        if decimal_mark and form != "csv":
            context.printer.warn("--decimal-mark is ignored: amounts in JSON are minor units")
        if "transaction" not in ignore and (warning := split_warning(payments)):
            context.printer.warn(warning)
        names_ids = any(payment.tx_id for payment in payments)
        names_no_ids = any(not payment.tx_id for payment in payments)
        if run and payments and not names_no_ids:
            raise usage(f"every row of {file} has an id, so --run changes nothing", "to pay again, write new ids")
        if dry_run:
            from bankctl.commands import dry_run as dry  # the ledger, which a real batch does without

            as_of = dry.choose_index(context, read) if payments else dry.AsOf(0, read)
            # Not linearizable reads, which need a quorum: any node that has applied the index can answer.
            plan = plan_with(Lookups(context, at_least=as_of.index))
        else:
            prepared = prepare(context, plan_with, payments, run)
    except BatchInvalid as error:
        raise refuse_file(context, file, error) from None
    if dry_run:
        return dry.dry_run(context, plan, as_of, names_ids=names_ids)
    plan = prepared.plan
    tally = Tally(context, file, plan.step_count, how_to_go_on(run), size=plan.size)
    sending = Sending(context, prepared, tally)
    context.printer.listing(Listing("rows", COLUMNS, sending.results(), line_of, is_wide=plan.is_wide))
    code = tally.finish()
    for note in (*sending.sums.lines(), *advices(sending, names_ids=names_ids, names_no_ids=names_no_ids)):
        context.printer.note(note)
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


def with_ignored(
    read: Callable[[Sequence[str]], list[Payment]], ignore: Sequence[str]
) -> dict[tuple[str, ...], list[Payment]]:
    """Read the file with the ignored columns that change its ids: with all of them, and with its transactions alone."""
    hashed = tuple(name for name in HASHED if name in ignore)
    fuller = {}
    for columns in filter(None, dict.fromkeys([hashed, tuple({"transaction"}.intersection(hashed))])):
        with suppress(BatchInvalid):  # so it was never sent
            fuller[columns] = read([name for name in ignore if name not in columns])
    return fuller


def prepare(
    context: CommandContext, plan_with: Callable[[Lookups], Plan], payments: Sequence[Payment], run: str | None
) -> Prepared:
    """Ask the ledger what must be known before the first row is sent.

    If it cannot be asked, the rows are listed as not sent. But an amount that is evidently in another currency cannot
    be shown then, so the error is raised.

    Raises:
      BatchInvalid: the file cannot be sent.
    """
    try:
        return Prepared(plan_with(Lookups(context)), context.last_index() if payments else 0)
    except (BankError, CommandFailed) as error:  # the latter: the time is up
        if any(row.names_other_currency for row in payments):
            context.reached = Reached("nothing was sent", how_to_go_on(run))
            raise
        if not any(row.currency.code for row in payments):
            context.printer.warn(
                "the ledger could not be asked, so amounts are listed as if their currency had two decimals"
            )
        return Prepared(
            unchecked_plan(payments, run), 0, error if isinstance(error, BankError) else Unavailable(NOT_SENT)
        )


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
    count, hint = len(error.faults), "; ".join(filter(None, ("nothing was sent", error.warning)))
    message = f"{count} {'row' if count == 1 else 'rows'} of {file} cannot be sent"
    failure = Failure(Exit.USAGE, Code.INVALID_ARGUMENT, "BATCH_INVALID", message, hint, metadata=faults)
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
    if sending.needs_upgrade:
        yield "note: transactions, value dates and labels need cluster version 7 (see bankctl cluster upgrade --help)"
    elif sending.repeated == sending.steps > 0:
        day = rfc3339(sending.first_paid_ns)[:DAY_CHARS]
        yield f"warning: nothing was paid now: these payments were made on {day} (to pay them again, {all_again})"
    elif sending.refused == sending.steps > 0:
        yield f"note: no row was paid, and refused rows stay refused (to try again, unless they were paid since, {all_again})"  # noqa: E501
    elif sending.refused:
        own_file = "send them alone, in a file of their own" if names_no_ids else ""
        these_again = " and ".join(filter(None, (own_file, "give them new ids" if names_ids else "")))
        yield f"note: refused rows stay refused (to try them again, {these_again})"
        if names_no_ids:
            yield "note: if this file is edited, all its rows are paid again"
