"""`reverse` without an id: pay back all payments with a reference, labels or a caller.

The command selects the payments, makes a dry run of their reversals, asks, and sends those that passed the dry run. So
it sends only what the user has agreed to, and a rerun adds no refused rows to the history. It keeps no state: a rerun
reads from the ledger what is left.

The newest payment is reversed first, because it may have passed on the money of an earlier one.
"""

from collections.abc import Mapping, Sequence
from datetime import date, datetime, tzinfo
from typing import Final

from bankctl.commands.history.listing import pages
from bankctl.commands.payments.undo import report
from bankctl.commands.payments.undo.plan import Outcome, Terms, Undo, in_requests, plan_undo, planned, transaction_id
from bankctl.errors import Reached, usage
from bankctl.ledger.lookups import Lookups
from bankctl.parsing.periods import period
from bankctl.parsing.slips import warn_of_value_dates
from bankctl.printing.output import Format
from bankctl.session.command_context import HISTORY_S, CommandContext
from bankctl.session.confirmation import ask_user
from bankd.base.terminal.terminal import Progress
from bankd.client import Transaction
from bankd.client.toolkit.argument_types import Conditions
from bankd.errors import Code, Exit, IdConflict, NotAllowed, OutcomeUnknown, Refusal
from bankd.types import PAYMENT_KINDS, LegKind, TransferStatus

LEGS_SELECTED_MAX: Final = 100_000  # All of them are in memory at once.
RUN_AGAIN: Final = "run the same command again for the rest"
DENIED: Final = "this caller may not send some of these reversals"
_UNDONE_OR_HARMLESS: Final = frozenset({*PAYMENT_KINDS, LegKind.EMPTY, LegKind.CHECK})


def reverse_selected(
    context: CommandContext,
    *,
    reference: str | None,
    label: Mapping[str, str],
    caller: str | None,
    prefix: str | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    memo: str,
    value_date: date | None,
    force: bool,
    dry_run: bool,
    yes: bool,
) -> Exit:
    printer = context.printer
    since_ns, until_ns = period(since, until, timezone)
    warn_of_value_dates(printer, [value_date])
    terms = Terms(context.id_prefix, memo, value_date, force)
    wanted = Conditions(
        reference=reference or "",
        labels=label,
        caller=caller or "",
        prefix=prefix or "",
        since=since_ns,
        until=until_ns,
    )
    with printer.progress() as progress:
        undos = [plan_undo(original) for original in select(context, wanted, progress)]
    with printer.progress() as progress:
        is_allowed = rehearse(context, planned(undos), terms, progress)
    if not is_allowed:
        if not dry_run:
            raise NotAllowed(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", DENIED))
        printer.warn(DENIED)
    to_send = planned(undos)
    if others := sorted({leg.kind for undo in to_send for leg in undo.original.legs} - _UNDONE_OR_HARMLESS):
        printer.warn(f"legs that moved no money are not undone: {', '.join(others)}")
    if to_send and not dry_run:
        if not yes:
            ask_user(context, *report.summary(undos), "A reversal cannot be reversed.")
        send(context, to_send, terms)
    printer.listing(report.listing(undos, dry_run=dry_run))
    printer.flush()
    if printer.format is not Format.TEXT:
        for line in report.summary(undos):
            printer.note(line)
    if any(undo.outcome is Outcome.REFUSED for undo in undos):
        printer.note("each run tries the refused ones again" + ("" if force else "; --force skips floors and freezes"))
        return Exit.REFUSED
    return Exit.OK if undos else Exit.NOT_FOUND


def select(context: CommandContext, wanted: Conditions, progress: Progress) -> list[Transaction]:
    """Return the whole transactions of the matching payments, the newest first. Raises CommandFailed (usage)."""
    legs_by_id: dict[str, int] = {}
    originals: set[str] = set()
    refunded: set[str] = set()
    conditions: Conditions = {**wanted, "statuses": [TransferStatus.COMMITTED_OK], "newest_first": True}
    for page in pages(context, None, **conditions):
        for row in page.transfers:
            if row.reverses:  # The reversals of an earlier run match, too.
                refunded.add(row.reverses)
            else:
                originals.add(row.tx_id)
                legs_by_id[transaction_id(row)] = row.legs or 1
        if max(sum(legs_by_id.values()), len(refunded)) > LEGS_SELECTED_MAX:
            message = f"the selection has more than {LEGS_SELECTED_MAX:,} legs, which is the limit for one run"
            raise usage(message, "divide it with --since and --until, and begin with the latest part")
        if page.transfers:
            progress.reach(page.index - page.transfers[-1].index, page.index, f"{len(legs_by_id)} found, log entries")
    progress.hide()
    if count := len(refunded - originals):
        context.printer.warn(f"refunds of {report.payments_text(count)} match, too, but a refund cannot be reversed")
    found = Lookups(context).transactions(legs_by_id, at_least=page.index)
    return [found[tx_id] for tx_id in legs_by_id]


def rehearse(context: CommandContext, undos: Sequence[Undo], terms: Terms, progress: Progress) -> bool:
    """Find a free id for each reversal, and mark those that would be refused. Return False if rights are missing."""
    if not undos:
        return True
    has_new_ids = True
    while has_new_ids:
        progress.reach(0, len(undos), "dry run")
        dry = context.bank.dry_run(
            [undo.request(terms) for undo in undos],
            timeout_s=context.left_s(),
            on_progress=lambda count: progress.report("dry run", count, len(undos)),
        )
        results = [result for result in dry.results if isinstance(result, Transaction)]
        has_new_ids = False
        for undo, result in zip(undos, results, strict=True):
            if isinstance(result.error, IdConflict) or (result.repeated and not result.ok):
                undo.attempt += 1
                has_new_ids = True
    for undo, result in zip(undos, results, strict=True):
        undo.take(result, if_ok=Outcome.PLANNED)
    return not dry.denied


def send(context: CommandContext, undos: Sequence[Undo], terms: Terms) -> None:
    """Send one request at a time, so that a retry cannot change the order. Raises BankError."""
    count = 0

    def reached(in_doubt: Mapping[str, str]) -> Reached:
        return Reached(f"{count:,} or more of {report.payments_text(len(undos))} are reversed", RUN_AGAIN, in_doubt)

    with context.printer.progress(len(undos)) as progress:
        for some in in_requests(undos):
            timeout_s = context.at_most_s(HISTORY_S)
            context.reached = reached({"unanswered": str(len(some))})
            results = context.bank.submit_many([undo.request(terms) for undo in some], timeout_s=timeout_s)
            count += sum(result.ok for result in results)
            if not any(isinstance(result.error, OutcomeUnknown) for result in results):
                context.reached = reached({})
            for undo, result in zip(some, results, strict=True):
                if result.reason is not None:
                    undo.recorded_id = result.tx_id
                elif result.error is not None and not isinstance(result.error, IdConflict):
                    raise result.error
                undo.take(result, if_ok=Outcome.REVERSED)
            progress.advance(len(some), "reversing")
