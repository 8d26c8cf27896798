"""`batch --dry-run`: the outcome that each payment of a file would have, as of one log index. Nothing is recorded.

A node applies the ledger's rules row by row, so a payment may spend money that an earlier row has brought in.

A real batch uses this module, too: `rehearse` and `require_payable` decide whether it may be sent, and --confirm shows
the summary.
"""

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Final, cast

import attrs

from bankctl.batch.computed_ids import needs_ids
from bankctl.batch.guard.batch_id import find_marker, first_write, id_refusal
from bankctl.batch.guard.checks import BatchOptions, check_figures, local_day
from bankctl.batch.guard.duplicates import refuse_duplicates
from bankctl.batch.guard.summary import summary_of
from bankctl.batch.plan import Plan, Step
from bankctl.batch.refunded import IF_SETTLED, WHOLLY, Refunds, is_wholly_refunded
from bankctl.batch.report import (
    DAY_CHARS,
    FIRST_COLUMNS,
    LATER_COLUMNS,
    Result,
    differs_in_labels,
    hides_difference,
    kind_of,
    may_be_paid_before,
    rows_of,
    transfers_of,
    with_refund,
)
from bankctl.batch.tally import SEVERITY
from bankctl.errors import exit_code
from bankctl.ledger.lookups import Lookups
from bankctl.ledger.outcomes import outcome
from bankctl.printing.columns import INT, MONEY, TEXT, YES_NO, Column, Row, how_old, money_in
from bankctl.printing.output import Listing, Record
from bankctl.session.command_context import LOOK_UP_S, CommandContext
from bankctl.session.confirmation import ask_user
from bankctl.tables.layout import Fault, FileInvalid
from bankctl.tables.loading import refuse_file
from bankctl.tables.table import Source
from bankd.base.text.times import rfc3339
from bankd.client import DryRunResult, Transfer
from bankd.client.toolkit.answers import read_name
from bankd.errors import Exit, IdConflict
from bankd.types import LINEARIZABLE, AtLeast, Linearizable, LogIndex, ReadMode, Reason

HEAD: Final = (Column("dry_run", YES_NO), Column("as_of_index", INT), Column("read", TEXT), Column("age_ms", INT))
REFUNDED: Final = Column("refunded", MONEY, in_table=False)  # A table shows refunds in the status.
ROWS: Final = (*FIRST_COLUMNS, Column("available", MONEY), *LATER_COLUMNS, REFUNDED)
DENIED: Final = (
    "PERMISSION_DENIED: this caller may not send this file, and the outcomes are those for a caller that may"
)
CORRECT_IN_PLACE: Final = (
    "correct the file or the accounts, and run the same command again; "
    "if it corrects a file that was sent, send only the unpaid rows"
)
# The batch id of a dry run without --batch-id. No real batch id has capital letters.
ANY_NAME: Final = "ID"


@attrs.frozen
class AsOf:
    """The log index at which a dry run reads. `age_ms` is its staleness, if the read mode allows stale reads."""

    index: int
    read: ReadMode
    age_ms: int | None = None


def choose_index(context: CommandContext, read: ReadMode) -> AsOf:
    """Choose the log index for all queries of the dry run, with one read in this mode. Raises BankError."""
    page = context.bank.list_accounts(limit=1, read=read, timeout_s=context.at_most_s(LOOK_UP_S))
    return AsOf(page.index, read, None if isinstance(read, Linearizable | AtLeast) else page.age_ms)


@attrs.frozen
class Rehearsal:
    """The dry run of a file that fits its sender's figures."""

    context: CommandContext
    plan: Plan
    dry_run: DryRunResult
    is_recorded: bool  # its batch id has a marker
    begun: Result | None  # the first write under its batch id, or None for a new file

    @property
    def results(self) -> Sequence[Result]:
        """The result of each step."""
        return cast("Sequence[Result]", self.dry_run.results)

    @cached_property
    def refunds(self) -> Refunds:
        return find_refunds(self.context, self.plan, self.dry_run)


def rehearse(context: CommandContext, plan: Plan, options: BatchOptions, index: int) -> Rehearsal:
    """Check the batch id and the figures, and run the file as of a log index. Raises CommandFailed and BankError."""
    marker = find_marker(context, plan, options.batch_id, index)
    check_figures(plan, options, Lookups(context, at_least=index))
    dry_run = decide(context, plan, index)
    begun = first_write(plan, options.batch_id, marker, dry_run)
    return Rehearsal(context, plan, dry_run, marker is not None, begun)


def require_payable(context: CommandContext, file: str, rehearsal: Rehearsal, options: BatchOptions) -> None:
    """Refuse a file that could pay a row twice, and a new one that would leave a row unpaid.

    A file that was begun goes on even if some rows will be refused, because it can no longer be corrected. Raises
    CommandFailed and BankError.
    """
    begun = rehearsal.begun
    if begun is not None and options.is_other_debt(begun.time_ns):
        # A script that keeps its batch id would otherwise succeed each month without paying.
        message = f"the batch {options.batch_id} was sent on {local_day(begun.time_ns)}, which is before --owed-since"
        advice = "if these are new payments, give a new --batch-id; to go on with that batch, leave --owed-since out"
        raise id_refusal("BATCH_ID_USED", message, advice)
    if begun is not None and was_undone(rehearsal):
        message = f"all that the batch {options.batch_id} has paid was refunded, so its other rows may be wrong, too"
        raise id_refusal("BATCH_ID_USED", message, "send the rows that are still owed under a new --batch-id")
    refuse_duplicates(context, file, rehearsal.plan, options, rehearsal.dry_run, begun)
    if begun is None and options.batch_id != ANY_NAME:  # Without its real name, the file may have been begun, too.
        require_every_row(context, file, rehearsal, options)


def was_undone(rehearsal: Rehearsal) -> bool:
    """Return whether a batch was stopped, and every row that it had paid was then refunded. Raises BankError."""
    if all(result.repeated for result in rehearsal.results):
        return False
    steps = zip(rehearsal.plan.steps(), rehearsal.results, strict=True)
    paid = [step.row_id(row) for step, result in steps if result.ok and result.repeated for row in step.payments]
    # `Refunds` only warns if it cannot read them, but here they decide whether money moves.
    refunded = Lookups(rehearsal.context, at_least=rehearsal.dry_run.last_index).refunded(paid)
    return 0 < len(paid) == sum(map(is_wholly_refunded, refunded.values()))


def print_dry_run(
    context: CommandContext, file: str, source: Source, plan: Plan, as_of: AsOf, options: BatchOptions
) -> Exit:
    """Run and print a dry run. Raise the error that the real batch would have, or return the code of its worst row."""
    rehearsal = rehearse(context, plan, options, as_of.index)
    results, refunds = rehearsal.results, rehearsal.refunds
    ledger = Lookups(context, at_least=as_of.index)
    summary = summary_of(source, plan, results, refunds, ledger) if context.printer.takes_notes else []
    _print_rows(context, plan, as_of, _rows(plan, results, refunds))
    warn_of(context, as_of, rehearsal.dry_run.last_index, is_denied=rehearsal.dry_run.denied)
    for line in summary:
        context.printer.note(line)
    if options.batch_id == ANY_NAME and needs_ids(plan.payments):
        context.printer.note("note: if this file was sent, add its --batch-id to see which rows are paid")
    require_payable(context, file, rehearsal, options)
    refunds.warn()
    exit_codes = (exit_code(result.error) if result.error else Exit.OK for result in results)
    return max(exit_codes, key=SEVERITY.index, default=Exit.OK)


def print_recorded(context: CommandContext, plan: Plan, as_of: AsOf) -> None:
    """Print only the rows that are on record, with their refunds, for a file that is refused.

    There is no total, because a user might copy it into --expect-total, which would then confirm the misreading.
    """
    dry_result = decide(context, plan, as_of.index)
    rows = _rows(plan, cast("Sequence[Result]", dry_result.results), find_refunds(context, plan, dry_result))
    on_record = (row for row in rows if row["repeated"] or row["error"] == "ID_CONFLICT")
    _print_rows(context, plan, as_of, on_record)


def _print_rows(context: CommandContext, plan: Plan, as_of: AsOf, rows: Iterator[Row]) -> None:
    context.printer.listing(Listing("rows", ROWS, rows, line_of, head_of(as_of), is_wide=plan.is_wide))
    context.printer.flush()


def _rows(plan: Plan, results: Sequence[Result], refunds: Refunds) -> Iterator[Row]:
    for step, result in zip(plan.steps(), results, strict=True):
        # A row that is not recorded yet has no real index or time, so `unsent` blanks them. It also marks the row's
        # status as a prediction, except for an id conflict, which has no status and no `reason`.
        unsent = {} if result.repeated else {"index": None, "time": None, "is_predicted": result.reason is not None}
        shown = rows_of(step, result, refunds, is_repeated=result.repeated)
        if result.ok and not result.repeated:  # most rows, and they have no cause to name
            yield from [{**row, **unsent, "words": kind_of(result), "refunded": 0} for row in shown]
            continue
        for row, transfer, payment in zip(shown, transfers_of(step, result), step.payments, strict=True):
            words = words_of(result, transfer, row)
            yield {**row, **unsent, "words": words, "refunded": refunds.amount_of(payment)}


def find_refunds(context: CommandContext, plan: Plan, dry_result: DryRunResult) -> Refunds:
    """Look up which of the steps that may have been paid before were refunded since."""
    refunds = Refunds(context, dry_result.last_index)
    steps = zip(plan.steps(), cast("Sequence[Result]", dry_result.results), strict=True)
    refunds.add_steps(step for step, result in steps if may_be_paid_before(result, is_repeated=result.repeated))
    return refunds


def confirm_batch(context: CommandContext, source: Source, rehearsal: Rehearsal, index: int) -> None:
    """Show the summary of a dry run, and return if the user agrees. Raises CommandFailed and BankError."""
    dry_run, refunds = rehearsal.dry_run, rehearsal.refunds
    if not all(result.repeated for result in rehearsal.results):  # Otherwise nothing can move.
        warn_of(context, AsOf(index, LINEARIZABLE), dry_run.last_index, is_denied=dry_run.denied)
        summary = summary_of(source, rehearsal.plan, rehearsal.results, refunds, Lookups(context))
        ask_user(context, *summary, *filter(None, [refunds.summary()]))


def require_every_row(context: CommandContext, file: str, rehearsal: Rehearsal, options: BatchOptions) -> None:
    """Refuse a new batch unless each row would be paid, or is paid under its id and may be skipped."""
    faults = []
    for step, result in zip(rehearsal.plan.steps(), rehearsal.results, strict=True):
        may_skip = options.skips_paid_ids or step.payments[0].is_recorded  # An export has the bank's own ids.
        if not result.ok:
            faults.append(fault_of(step, result, rehearsal.refunds))
        elif result.repeated and not may_skip:
            faults.append(fault_of_paid_id(step, result, rehearsal.refunds))
    if faults:
        error = FileInvalid(faults)
        error.warning = CORRECT_IN_PLACE
        raise refuse_file(context, file, error)


def fault_of_paid_id(step: Step, result: Result, refunds: Refunds) -> Fault:
    """Ids such as row numbers come again next month. Skipping such a row unasked would leave its payee unpaid."""
    paid = f"tx_id: {step.tx_id} was paid on {local_day(result.time_ns)}"
    if refunds.state_of(step) == WHOLLY:
        message = f"{paid}, and {WHOLLY} (leave the row out {IF_SETTLED}; to pay it again, write a new tx_id)"
    else:
        message = f"{paid} (if this is a new payment, write a new tx_id; if it is that one, add --skip-paid-ids)"
    return Fault(step.payments[0].line, message)


def fault_of(step: Step, result: Result, refunds: Refunds) -> Fault:
    """Return why a step would not be paid, and what to do. The fault names the line of the leg that is the cause."""
    shown = rows_of(step, result, refunds, is_repeated=False)
    rows = zip(step.payments, transfers_of(step, result), shown, strict=True)
    # False sorts first, so this picks the leg that caused the refusal.
    payment, transfer, row = min(rows, key=lambda one: one[1].reason is Reason.OTHER_LEG_REFUSED)
    message = words_of(result, transfer, row)
    leave_out = "leave the row out" + (" with the rest of its transaction" if len(step.payments) > 1 else "")
    if refunds.state_of(step) == WHOLLY:
        message += f"; {step.tx_id} was refunded since: {leave_out} {IF_SETTLED}; to pay it again, write a new tx_id"
    elif isinstance(result.error, IdConflict):
        notes = [(one.line, note) for one in step.payments if (note := refunds.row_note(one))]
        message += "".join(f"; line {line} was {note}" for line, note in notes)
        message += "; write a new tx_id only if this row was never paid, not even under the id of another row"
        if differs_in_labels(result) or hides_difference(result):
            message += f"; if it is the same payment, {leave_out}"
    elif result.repeated:
        message += "; to try it again, write a new tx_id"
    return Fault(payment.line, message)


def head_of(as_of: AsOf) -> Record:
    name = read_name(as_of.read)
    row: Row = {"dry_run": True, "as_of_index": as_of.index, "read": name, "age_ms": as_of.age_ms}
    age = "" if as_of.age_ms is None else f" ({name}, {how_old(as_of.age_ms)})"
    return Record(HEAD, row, f"dry run as of index {as_of.index}{age}: nothing is sent")


def warn_of(context: CommandContext, as_of: AsOf, last_index: int, *, is_denied: bool) -> None:
    """Warn if the bank changed during the dry run, or if the caller lacks the permission to send the file."""
    if last_index != as_of.index:
        context.printer.warn(f"the bank changed meanwhile, and some rows were decided as of index {last_index}")
    if is_denied:
        context.printer.warn(DENIED)


def decide(context: CommandContext, plan: Plan, index: int) -> DryRunResult:
    """Return the result of each step, as of this log index. Raises BankError and CommandFailed."""
    if not plan.requests:
        return DryRunResult((), index, index)
    read = AtLeast(LogIndex(index))
    return context.bank.dry_run(plan.writes(), read=read, at_index=index, timeout_s=context.left_s())


def line_of(row: Row) -> str:
    """Format a row of a dry run as one line, with its outcome and the cause."""
    amount = money_in(int(str(row["amount"])), row)
    words = with_refund(row["words"], row)
    group = f"  transaction {row['group']}" if row["group"] else ""
    return f"{row['row']}  {row['from']} -> {row['to']}  {amount}  {words}  id {row['tx_id']}{group}"


def words_of(result: Result, transfer: Transfer, row: Row) -> str:
    """Return the outcome of one row of a step, with its cause."""
    if differs_in_labels(result):
        return f"{kind_of(result)} (recorded with other labels, or another --label)"
    if hides_difference(result):
        return f"{kind_of(result)} (recorded with other fields or labels)"
    if isinstance(result.error, IdConflict):
        return f"{kind_of(result)} (recorded with another {', '.join(result.error.differs)})"
    if result.repeated:
        return f"{kind_of(result)} on {rfc3339(result.time_ns)[:DAY_CHARS]}, nothing would move"
    is_other_leg_refused = transfer.reason is Reason.OTHER_LEG_REFUSED
    return f"would be {row['refusal'] if is_other_leg_refused else outcome(transfer)}"
