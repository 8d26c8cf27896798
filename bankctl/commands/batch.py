"""`batch`: many transfers from a file, one result line each.

The command validates all rows, looks up accounts and ids in the ledger to build a plan (bankctl/batch/plan.py), and
checks the file as a whole (bankctl/batch/guard). Every row of a new batch must pass a dry run. The command then records
the batch id, and sends the rows. Sending the same file again resumes it, because every row keeps its id. The exit code
is that of the worst row.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, tzinfo
from functools import partial
from typing import Final, Unpack

import attrs

from bankctl.batch import dry_run as dry
from bankctl.batch.computed_ids import NAMES_BYTES_MAX
from bankctl.batch.control_total import MISSING, ask_for_totals, to_compare
from bankctl.batch.copying import ExportFlags, apply_export_flags
from bankctl.batch.doubtful_rows import PartlyPaid, check_payments
from bankctl.batch.former_ids import refuse_former_ids
from bankctl.batch.guard.batch_id import UNPAID_ALONE, record
from bankctl.batch.guard.checks import BatchOptions, unexpected_totals
from bankctl.batch.guard.unnamed import SentUnnamed, refuse_unnamed, same_debt_test
from bankctl.batch.payment import PAYMENTS, Payment, labels_fault
from bankctl.batch.payment_file import PaymentSource, read_batch
from bankctl.batch.plan import Plan, make_plan, unchecked_plan
from bankctl.batch.recorded import check_expired, require_whole_transactions
from bankctl.batch.report import COLUMNS, DAY_CHARS, line_of
from bankctl.batch.sender import Prepared, Sending
from bankctl.batch.tally import NOT_SENT, Tally
from bankctl.errors import CommandFailed, OutOfTime, Reached, usage
from bankctl.ledger.lookups import Lookups
from bankctl.parsing import read_flags, write_flags
from bankctl.parsing.command import command
from bankctl.parsing.slips import refuse_future_dates
from bankctl.parsing.values import parse_batch_id, parse_count, parse_day
from bankctl.printing.output import Listing, Printer
from bankctl.session.command_context import CommandContext
from bankctl.session.confirmation import ask_for, wants_confirmation
from bankctl.tables.doubts import Warn
from bankctl.tables.layout import FileInvalid
from bankctl.tables.loading import FileFlags, read_source, refuse_file
from bankd.base.terminal.parameters import OneOf, option
from bankd.base.text.shell import shell_word
from bankd.base.text.times import rfc3339
from bankd.core.labels import pack_labels
from bankd.errors import BankError, Code, Exit, NotAllowed, Refusal, Unavailable
from bankd.types import ReadMode

KEEP_DATES: Final = option(
    "--keep-dates", is_flag=True, help="for an export: if a payment has no value date, use the day it was recorded"
)
ASK_BATCH_ID: Final = "Name this file, as in pay-2026-11. If it was sent before, give the same name.\nBatch id"
MISSING_BATCH_ID: Final = "--batch-id with a name such as pay-2026-11"
DATE_ORDERS: Final = ("day-first", "month-first")


def parse_owed_since(text: str) -> date:
    """Parse a day that has begun. A later one would turn the search for duplicates off."""
    day = parse_day(text)
    if not date(1971, 1, 1) <= day <= datetime.now().astimezone().date():
        raise ValueError(f"{text} is not a day from 1971 to today: give the day on which the payments became owed")
    return day


@command(
    "batch",
    examples=(
        "batch pay.csv --batch-id pay-2026-11 --expect-total 3900.00",
        "batch rent.jsonl --batch-id rent-12 --owed-since 2026-12-01",
    ),
    timeout_s=None,
)
@read_flags.FILE
@read_flags.FILE_FLAGS
@option("--from", "from_", metavar="ACCOUNT", help="the account that pays, if the file has no `from` column")
@option(
    "--batch-id",
    metavar="ID",
    type=parse_batch_id,
    help="required: idempotency key of the whole file, which pays one list of payments, once",
)
@option(
    "--expect-total",
    metavar="AMOUNT",
    collect=tuple,
    help=(
        "required for CSV and workbooks: the sum from your own records, such as 3900.00, or any to skip the check; "
        'if the bank has several currencies, give one for each in the file, as in "1630 JPY"'
    ),
)
@option("--expect-rows", metavar="COUNT", type=parse_count, help="refuse a file with another number of payments")
@option(
    "--date-order",
    metavar="ORDER",
    type=OneOf(DATE_ORDERS),
    help="day-first or month-first: how to read value dates such as 03/11/2026 and 30.11.26",
)
@write_flags.ALLOW_FUTURE_DATES
@write_flags.LABEL.but(help="give each row this label, as the column labels does; may be repeated")
@option("--skip-zero-rows", is_flag=True, help="leave out the rows with the amount 0, as if the file did not have them")
@option("--skip-paid-ids", is_flag=True, help="take a row whose tx_id is already paid for that payment, and skip it")
@option(
    "--owed-since",
    metavar="DAY",
    type=parse_owed_since,
    help="for recurring payments: equal payments before this day, in this machine's time zone, were for other debts",
)
@option("--allow-lookalikes", is_flag=True, help="pay the rows although equal payments were made recently")
@option(
    "--force-expired",
    is_flag=True,
    help=(
        "for an export: force the payments from accounts with a spend_until, which may have passed since; needs a"
        " manager's permissions"
    ),
)
@option(
    "--keep-forced",
    is_flag=True,
    help="for an export: force the payments that were forced, and all captures; needs a manager's permissions",
)
@option("--drop-forced", is_flag=True, help="for an export: send the forced payments without force")
@KEEP_DATES
@option("--drop-dates", is_flag=True, help="for an export: book the payments without a value date today")
@read_flags.TIMEZONE.but(
    needs="--keep-dates", help="with --keep-dates: the time zone of your books, such as Europe/Zurich"
)
@write_flags.CONFIRMING
@read_flags.BATCH_DRY_RUN
@read_flags.READ.but(needs="--dry-run", help=f"with --dry-run: {read_flags.READ_HELP}")
def batch(
    context: CommandContext,
    *,
    file: str,
    from_: str | None,
    batch_id: str | None,
    expect_rows: int | None,
    expect_total: Sequence[str],
    date_order: str | None,
    allow_future_dates: bool,
    label: Mapping[str, str],
    skip_zero_rows: bool,
    skip_paid_ids: bool,
    owed_since: date | None,
    allow_lookalikes: bool,
    force_expired: bool,
    keep_forced: bool,
    drop_forced: bool,
    keep_dates: bool,
    drop_dates: bool,
    timezone: tzinfo,
    confirm: bool | None,
    yes: bool,
    dry_run: bool,
    read: ReadMode,
    **flags: Unpack[FileFlags],
) -> Exit:
    """Send the transfers of a file.

    The header of a file names its columns: from, to, amount, and optionally tx_id, memo, reference, reverses, currency,
    value_date, labels and transaction. Files saved by spreadsheets or Windows programs are accepted. All rows are
    checked before the first is sent, and a value with two possible meanings is refused. Rows with the same value in the
    column transaction take effect together, or not at all. Workbooks need the extra `xlsx`, and Parquet files the extra
    `parquet`.

    Amounts have the decimals of their accounts' currency, and may have its symbol or code. JSON has minor units:
    {"from":"a","to":"b","amount":1250}. In Parquet, whole numbers and floats need --units, and accounts and ids must be
    text. No amount is rounded, so a float with more than 15 digits is refused.

    A file needs --batch-id, and a CSV file or a workbook also needs --expect-total. At a terminal, the command asks for
    what is missing. A dry run needs neither, and shows the sums.

    If a dry run refuses any row, nothing is sent, and you can correct the file. Otherwise the bank records the list
    under its batch id. From then on the same list continues where it stopped, and any other list is refused. To correct
    a file that was sent, send only its unpaid rows under a new batch id.

    A row without an id gets one that is computed from all payments of the file, from --batch-id, and from --id-prefix.
    The batch id and the prefix may have 75 bytes together.

    A file is refused if a payment of the last 40 days has the same accounts and amount as one of its rows, and was not
    wholly refunded. The error also lists the rows that may correct the same earlier file. For a payroll or a rent,
    --owed-since says how far to look back.

    A dry run needs only permission to read, and warns if your token may not send the file. A tenant needs permission to
    send it. The dry run checks 1,000 rows at a time, and says if the bank changed in between. With --read stale, a row
    that was just paid may show as `would be committed`.

    In JSON and CSV results, `group` is the row's value in the column transaction, and `cause_row` is the row that got
    the transaction refused. In JSON, `exceeded` names the velocity limit that refused a row, and `repeated` marks a row
    that was decided before. A dry run adds `refunded`, the amount of the row that was paid back.
    """
    if label and (fault := labels_fault(label, "--label")):
        raise usage(fault, "nothing was sent")
    export_flags = ExportFlags(force_expired, keep_forced, drop_forced, keep_dates, drop_dates, timezone)
    as_read = read_source(context, file, PAYMENTS, flags, {"from": from_} if from_ else None)
    if not dry_run:
        batch_id, expect_total = ask_for_missing(context, batch_id, expect_total, needs_total=as_read.is_csv)
    confirms = not dry_run and wants_confirmation(context, confirm=confirm, yes=yes)
    totals = to_compare(expect_total)
    options = BatchOptions(
        batch_id or dry.ANY_NAME, expect_rows, totals, owed_since, allow_lookalikes, skip_paid_ids, confirms
    )
    if len(f"{context.id_prefix}{options.batch_id}".encode()) > NAMES_BYTES_MAX:
        raise usage(f"the id prefix and --batch-id together may have {NAMES_BYTES_MAX} bytes", "choose a shorter name")
    source = attrs.evolve(
        PaymentSource.of(as_read),
        date_order=date_order,
        skips_zero_rows=skip_zero_rows,
        labels=pack_labels(label),
        expected_totals=totals,
    )

    def plan_with(ledger: Lookups) -> Plan:
        """Build the plan. This uses `payments`, so it is called only after `read_with_notes` below."""
        plan = checked_plan(payments, source, options, ledger, context.id_prefix, context.printer.warn)
        check_expired(payments, ledger, may_force=force_expired)
        return plan

    try:
        payments = read_with_notes(context.printer, source)
        apply_export_flags(file, payments, export_flags)
        days = {payment.value_date for payment in payments if payment.value_date}
        refuse_future_dates(map(date.fromisoformat, days), allow_future_dates=allow_future_dates)
        if dry_run:
            start = dry.choose_index(context, read) if payments else dry.AsOf(0, read)
            plan = plan_with(Lookups(context, at_least=start.index))
        else:
            prepared = prepare(context, plan_with, payments, options.batch_id)
    except FileInvalid as error:
        if dry_run and isinstance(error, PartlyPaid | SentUnnamed):
            with suppress(CommandFailed, BankError):  # The faults of the file matter more than any other refusal.
                dry.print_recorded(context, error.plan, start)
        failed = refuse_file(context, file, error)
        raise (error.instead_of(failed) if isinstance(error, SentUnnamed) else failed) from None
    if dry_run:
        return dry.print_dry_run(context, file, source, plan, start, options)
    if prepared.failure is None:  # Otherwise the ledger could not be asked, and the rows are listed as not sent.
        prepared = admit(context, file, source, prepared, options)
    return send(context, file, prepared, options.batch_id)


def ask_for_missing(
    context: CommandContext, batch_id: str | None, totals: Sequence[str], *, needs_total: bool
) -> tuple[str, Sequence[str]]:
    """Return the batch id and the totals, and ask for those that no flag has given. Raises CommandFailed."""
    lacks_total = needs_total and not totals
    if not batch_id:
        flags = MISSING_BATCH_ID + (f", and {MISSING}" if lacks_total else "")
        try:
            batch_id = parse_batch_id(ask_for(context, ASK_BATCH_ID, flags))
        except ValueError as error:
            raise usage(str(error), "nothing was sent") from None
    return batch_id, ask_for_totals(context) if lacks_total else totals


def read_with_notes(printer: Printer, source: PaymentSource) -> list[Payment]:
    """Return the payments, and say what the flags for reading them have done. Raises FileInvalid."""
    skipped: list[int] = []
    payments = read_batch(source, skipped.append)
    if skipped:
        printer.warn(f"rows with the amount 0 are left out: {len(skipped)}, the first in line {skipped[0]}")
    if source.date_order and (dated := next((row for row in payments if row.value_date), None)):
        printer.note(f"the value date in line {dated.line} is read as {date.fromisoformat(dated.value_date):%d %B %Y}")
    elif source.date_order:
        printer.warn("--date-order has no effect: no row has a value_date")
    for message in source.ignored_options(PAYMENTS):
        printer.warn(message)
    if "transaction" not in source.naming.ignored:
        require_whole_transactions(payments)
    return payments


def checked_plan(
    payments: Sequence[Payment],
    source: PaymentSource,
    options: BatchOptions,
    ledger: Lookups,
    id_prefix: str,
    warn: Warn,
) -> Plan:
    """Return the plan, unless the file is on record under other ids, or may be misread. Raises FileInvalid."""
    plan = make_plan(payments, source, options.batch_id, ledger, id_prefix)
    is_same_debt = same_debt_test(plan, options, ledger, id_prefix)
    refuse_unnamed(plan, is_same_debt, ledger, id_prefix)
    refuse_former_ids(plan, source, options.batch_id, is_same_debt, ledger, id_prefix)
    check_payments(plan, source, ledger, warn)
    if unexpected_totals(plan, source.expected_totals, ledger):
        refuse_suspicious(attrs.evolve(source, expected_totals=()), options, ledger, id_prefix)
    return plan


def refuse_suspicious(unconfirmed: PaymentSource, options: BatchOptions, ledger: Lookups, id_prefix: str) -> None:
    """Check a file whose total does not match again without --expect-total, to find the cause.

    With that flag, some checks for a misread file are skipped, because a matching total would confirm the reading.
    """
    try:
        checked_plan(read_batch(unconfirmed), unconfirmed, options, ledger, id_prefix, warn=lambda _: None)
    except FileInvalid as error:
        error.warning = "; ".join(filter(None, ["the rows do not add up to --expect-total", error.warning]))
        raise


def admit(
    context: CommandContext, file: str, source: PaymentSource, prepared: Prepared, options: BatchOptions
) -> Prepared:
    """Raise unless the rows may be sent. A new batch id is recorded last, so that a refusal leaves it unused."""
    plan, index = prepared.plan, prepared.last_index
    rehearsal = dry.rehearse(context, plan, options, index)
    dry.require_payable(context, file, rehearsal, options)
    if rehearsal.dry_run.denied and not rehearsal.is_recorded:
        # The caller might be allowed to record the batch id, but not to pay the rows.
        raise NotAllowed(
            Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", f"this caller may not pay all rows of {file}")
        )
    if options.confirms:
        dry.confirm_batch(context, source, rehearsal, index)
        if (index_now := context.last_index()) != index:  # A colleague may have paid the rows while the prompt waited.
            return admit(context, file, source, Prepared(plan, index_now), attrs.evolve(options, confirms=False))
    if not rehearsal.is_recorded:
        record(context, plan, options.batch_id, rehearsal.dry_run, how_to_resume(options.batch_id, context.id_prefix))
    return prepared


def send(context: CommandContext, file: str, prepared: Prepared, batch_id: str) -> Exit:
    """Send the rows, and print their results, the summary and any advice. Return the exit code of the worst row."""
    plan = prepared.plan
    tally = Tally(context, file, plan.step_count, how_to_resume(batch_id, context.id_prefix), size=plan.size)
    sending = Sending(context, prepared, tally)
    line = partial(line_of, context.printer)
    try:
        context.printer.listing(Listing("rows", COLUMNS, sending.results(), line, is_wide=plan.is_wide))
    except KeyboardInterrupt:  # It came while rows were printed. During a request, `Sending` catches it.
        tally.note_missing_output()
        raise
    code = tally.finish()
    for note in () if prepared.failure else sending.sums.lines():  # After a failure, the total is not checked yet.
        context.printer.note(note)
    if code is Exit.ID_CONFLICT:
        how = (
            "see bankctl status ID; if that payment was refused or is another one, send the row alone with a new id, "
            "under a new --batch-id"
        )
        context.printer.note(f"note: a row was not paid now, because its id was used with other fields ({how})")
    advise(context.printer, sending, plan.payments)
    return code


def prepare(
    context: CommandContext, plan_with: Callable[[Lookups], Plan], payments: Sequence[Payment], batch_id: str
) -> Prepared:
    """Build the plan and read the last log index, before the first row is sent.

    If the ledger cannot be asked, the result has a `failure` and an unchecked plan, which serves only to list the rows
    as not sent. But a row that names another currency cannot be formatted without the ledger, so in that case the error
    is raised.

    Raises:
      FileInvalid: the file cannot be sent.
      CommandFailed: a flag is wrong, such as the folder of --data, so another try would not help.
    """
    try:
        return Prepared(plan_with(Lookups(context)), context.last_index() if payments else 0)
    except (BankError, OutOfTime) as error:
        if any(row.names_other_currency for row in payments):
            context.reached = Reached("nothing was sent", how_to_resume(batch_id, context.id_prefix))
            raise
        if not any(row.currency.code for row in payments):
            context.printer.warn(
                "the ledger could not be asked, so amounts are listed as if their currency had two decimals"
            )
        plan = unchecked_plan(payments, batch_id, context.id_prefix)
        failure = error if isinstance(error, BankError) else Unavailable(NOT_SENT)
        return Prepared(plan, last_index=0, failure=failure)


def how_to_resume(batch_id: str, id_prefix: str) -> str:
    with_prefix = " and the same id prefix" if id_prefix else ""
    return f"send the same file again with --batch-id {shell_word(batch_id)}{with_prefix}: no row takes effect twice"


def advise(printer: Printer, sending: Sending, payments: Sequence[Payment]) -> None:
    """Tell users who expected money to move what to do. No advice may lead to a second payment of a row.

    The advice on refused rows never names the whole file, even if all its rows were refused: some may have been paid in
    another way since.
    """
    with_new_ids = ", with new ids" if any(row.tx_id for row in payments) else ""
    if 0 < sending.repeated == sending.steps:
        warning = f"nothing was paid now: these payments were made on {rfc3339(sending.first_paid_ns)[:DAY_CHARS]}"
        advice = f"for a correction, send only the unpaid rows; only new payments get a new --batch-id{with_new_ids}"
        printer.warn(sending.refunds.explain(warning, advice, len(payments)))
        return
    if sending.refused:
        how = f"unless they were paid since, {UNPAID_ALONE}{with_new_ids}, and never the whole file"
        printer.note(f"note: refused rows stay refused ({how})")
    sending.refunds.warn()
