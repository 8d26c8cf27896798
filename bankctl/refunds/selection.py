"""`reverse` without an id: refund all payments that match a reference, labels or a caller, after confirmation."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, tzinfo
from functools import partial
from itertools import chain
from typing import Final

import attrs

from bankctl.batch.computed_ids import SentFile, file_of
from bankctl.errors import Reached, usage
from bankctl.ledger.causes import cause
from bankctl.parsing.periods import period
from bankctl.parsing.slips import refuse_future_dates
from bankctl.printing.columns import (
    CURRENCY,
    EXACT_TEXT,
    INT,
    MONEY,
    WORD,
    YES_NO,
    Column,
    Kind,
    Row,
    to_the_millisecond,
)
from bankctl.printing.output import Format, Listing, Record
from bankctl.refunds.left_out import LEFT_OUT, leg_cells, rows_left_out, shared_flags
from bankctl.session.command_context import CommandContext
from bankctl.session.confirmation import ask_user
from bankd.base.terminal.terminal import Progress
from bankd.base.text.spreadsheet import for_spreadsheet
from bankd.base.text.units import format_money
from bankd.client import Payment, Reversal, UndoOutcome, UndoPlan, UndoResult
from bankd.client.rules.undo_callers import NAMED_MAX, describe_several_callers
from bankd.errors import Exit, InvalidArgument, NotAllowed
from bankd.types import PAYMENT_KINDS, LegKind

RUN_AGAIN: Final = "run the same command again for the rest"
ONE_CALLER: Final = "to undo only the payments of one caller, add --caller NAME"
# The kinds of legs that need no warning, because a reversal undoes them or because they have changed nothing.
_UNDONE_OR_HARMLESS: Final = frozenset({*PAYMENT_KINDS, LegKind.HOLD, LegKind.EMPTY, LegKind.CHECK})

# A table does not quote it, and so keeps a suggested command on one line.
SENTENCE: Final = Kind(json=str, cell=lambda text, _: text, csv=lambda text, _: for_spreadsheet(text), takes_row=True)
COUNTS: Final = {outcome: Column(outcome.value.replace(" ", "_"), INT) for outcome in UndoOutcome}
HEAD: Final = (Column("dry_run", YES_NO), *COUNTS.values(), Column("left_out", INT))
# A row for each leg of a reversal, and for each matching leg that is `LEFT_OUT`. All legs of one payment have the same
# outcome.
LEGS: Final = (
    Column("reverses", EXACT_TEXT),
    Column("from", EXACT_TEXT),
    Column("to", EXACT_TEXT),
    Column("amount", MONEY),
    Column("outcome", WORD),
    Column("reason", WORD, below_if_narrow=True),
    Column("cause", SENTENCE, below_if_narrow=True),
    Column("tx_id", EXACT_TEXT, "TX ID", below_if_narrow=True),
    *CURRENCY,
)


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
    holds: bool,
    memo: str,
    value_date: date | None,
    allow_future_dates: bool,
    keep_dates: bool,
    allow_several: bool,
    force: bool,
    dry_run: bool,
    yes: bool,
) -> Exit:
    """Plan the reversals, warn of what they leave out, ask the user, send them, and print the outcomes.

    With `dry_run`, nothing is sent, and the output shows the plan.
    """
    printer = context.printer
    since_ns, until_ns = period(since, until, timezone)
    refuse_future_dates([value_date], allow_future_dates=allow_future_dates)
    try:
        with printer.progress() as progress:
            plan = context.bank.plan_undo(
                reference=reference,
                labels=label or None,
                caller=caller,
                prefix=prefix or "",
                since=since_ns,
                until=until_ns,
                holds=holds,
                memo=memo,
                value_date=value_date,
                keep_dates=keep_dates,
                timezone=timezone,
                force=force,
                timeout_s=context.left_s(),
                on_progress=partial(_show, progress),
            )
    except InvalidArgument as error:
        if error.reason != "SELECTION_TOO_LARGE":
            raise
        raise usage(
            error.refusal.message, "divide it with --since and --until, and begin with the latest part"
        ) from None
    if not allow_several:
        for message, hint in chain(_several_callers(plan), _several_batches(plan)):
            ways = f"{hint}; to undo them all, add --allow-several"
            if plan.payments and not (dry_run or plan.denied):
                raise usage(message, f"nothing was sent; {ways}")
            printer.warn(f"{message} ({ways})")
    if not caller and prefix and (warning := _warning_of_outsider(plan, prefix)):
        printer.warn(warning)
    for warning in _warnings(plan, holds=holds, keep_dates=keep_dates):
        printer.warn(warning)
    if plan.denied and dry_run:
        printer.warn("this caller may not send some of these reversals")
    # A denied plan needs no confirmation, because `_send` raises NotAllowed for it and sends nothing.
    if plan.payments and not (dry_run or yes or plan.denied):
        ask_user(context, *_summary(plan.reversals), "A reversal cannot be reversed.")  # raises unless the user agrees
    done = plan if dry_run else _send(context, plan, allow_several=allow_several)
    mixed = [payment for payment in plan.left_out if _is_mixed(plan, payment)]
    # Besides these, a result's `left_out` has the payments that captured a part of a selected hold after the plan.
    left_out_by_run = done.left_out if isinstance(done, UndoResult) else ()
    captured_since = [payment for payment in left_out_by_run if not _is_mixed(plan, payment)]
    summary = [*_summary(done.reversals, len(mixed))]
    flags = shared_flags(memo, value_date, keep_dates=keep_dates, allow_future_dates=allow_future_dates, force=force)
    left_out = [rows_left_out(plan, payment, reference or "", context.options.program, flags) for payment in mixed]
    rows = chain(*map(_rows, done.reversals), *left_out)
    printer.listing(_listing(done.reversals, summary, rows, len(plan.left_out) + len(captured_since), dry_run=dry_run))
    printer.flush()
    if printer.format is not Format.TEXT:
        for line in summary:
            printer.note(line)
    if captured_since:
        printer.warn(
            f"{_payments(len(captured_since))} not paid back, because a hold was captured in part meanwhile: "
            f"{_ids(captured_since)} ({RUN_AGAIN})"
        )
    if any(not isinstance(reversal.error, NotAllowed | InvalidArgument) for reversal in done.refused):
        advice = "to retry the refused ones, run the undo again"
        printer.note(advice + ("" if force else "; --force skips floors and freezes"))
    if done.refused or captured_since or mixed:
        return Exit.REFUSED
    return Exit.OK if done.reversals else Exit.NOT_FOUND


def _show(progress: Progress, stage: str, done: int, total: int) -> None:
    progress.report(stage, done, total)
    if not done:  # The first request of a stage may take long.
        progress.show(stage)


def _send(context: CommandContext, plan: UndoPlan, *, allow_several: bool) -> UndoResult:
    planned = len(plan.payments)

    def note_progress(count: int, unanswered: int) -> None:
        in_doubt = {"unanswered": str(unanswered)} if unanswered else {}
        # If the command is interrupted, its error reports this progress.
        context.reached = Reached(f"{count:,} or more of {_payments(planned)} are reversed", RUN_AGAIN, in_doubt)
        progress.report("reversing", count, planned)

    with context.printer.progress() as progress:
        return context.bank.undo(
            plan, allow_several=allow_several, timeout_s=context.left_s(), on_progress=note_progress
        )


def _warning_of_outsider(plan: UndoPlan, prefix: str) -> str | None:
    """Return a warning if one caller made the selected payments, and all from outside the prefix."""
    callers = {reversal.payment.transaction.caller for reversal in plan.reversals}
    payers = {leg.source for reversal in plan.reversals for leg in reversal.payment.legs}
    if len(callers) == 1 and any(callers) and not any(payer.startswith(prefix) for payer in payers):
        return f"{callers.pop()} made the selected payments, from accounts outside {prefix} ({ONE_CALLER})"
    return None


def _several_callers(plan: UndoPlan) -> Iterator[tuple[str, str]]:
    """Yield a message and a hint if several callers made the selected payments."""
    message = describe_several_callers(reversal.payment.transaction for reversal in plan.reversals)
    if message and not plan.caller:
        yield message, ONE_CALLER


def _several_batches(plan: UndoPlan) -> Iterator[tuple[str, str]]:
    """Yield a message and a hint if the computed ids show that the selected payments come from several batches.

    A corrected row that has kept the label of its file would be reversed with that file, and its payee would end with
    nothing. Payments that are already reversed count, too: the wrong row usually is, and so is the whole file on a
    second run. A row with an id of its own does not show its batch.
    """
    times_by_file = defaultdict[SentFile | None, list[int]](list)
    for reversal in reversed(plan.reversals):  # the oldest first
        times_by_file[file_of(reversal.payment.transaction.tx_id)].append(reversal.payment.time_ns)
    files = [file for file in times_by_file if file is not None]
    if len(files) < 2:
        return
    batch_ids = Counter(file.batch_id for file in files)
    shares = []
    for file in files[:NAMED_MAX]:
        # Two files may share a name, for example if they were sent with different id prefixes.
        name = file.batch_id if file.batch_id and batch_ids[file.batch_id] == 1 else file.stem
        times = times_by_file[file]
        shares.append(f"{len(times):,} in {name} from {to_the_millisecond(times[0])}")
    shares += ["..."] if len(files) > NAMED_MAX else []
    shares += [f"{len(times_by_file[None]):,} with other ids"] if None in times_by_file else []
    hint = "a later batch may be a correction; to undo only one batch, select its time with --since and --until"
    yield f"the selected payments come from {len(files):,} batches: {', '.join(shares)}", hint


def _warnings(plan: UndoPlan, *, holds: bool, keep_dates: bool) -> Iterator[str]:
    if refunded := {leg.reverses for refund in plan.refunds for leg in refund.legs if leg.reverses}:
        yield f"refunds of {_payments(len(refunded))} match, too, but a refund cannot be reversed"
    kinds = {leg.kind for payment in plan.payments for leg in payment.transaction.legs}
    if others := sorted(kinds - _UNDONE_OR_HARMLESS):
        yield f"legs that moved no money are not undone: {', '.join(others)}"
    if mixed := [payment for payment in plan.left_out if _is_mixed(plan, payment)]:
        hint = "the output has a command for the matching legs of each; legs without a reference are not among them"
        hint += "; to refund a whole payment, leave --leg out"
        yield f"{_payments(len(mixed))} left out, because only some legs match: {_ids(mixed)} ({hint})"
    if with_holds := [payment for payment in plan.left_out if not _is_mixed(plan, payment)]:
        hint = "the hold or its charge is outside the period, or after the expiry: reverse the wrong charges by id"
        if not holds:
            hint = "--holds releases or refunds those of the period"
        yield f"{_payments(len(with_holds))} with a matching hold left out: {_ids(with_holds)} ({hint})"
    if plan.other_months:
        hint = "--keep-dates gives each the value date of its payment"
        if keep_dates:
            hint = "their days are closed, or they were refunded earlier"
        hint += "; a corrected payment must count on the same day as its reversal, or reports can count both payments"
        yield f"some payments count in {', '.join(plan.other_months)}, but their reversals in another month ({hint})"


def _is_mixed(plan: UndoPlan, payment: Payment) -> bool:
    """Whether the plan leaves a payment out because only some of its legs match."""
    return payment.tx_id in plan.matching_legs or payment.tx_id in plan.matching_holds


def _ids(payments: Sequence[Payment]) -> str:
    return ", ".join(one.tx_id for one in payments[:NAMED_MAX]) + (", ..." if len(payments) > NAMED_MAX else "")


def _payments(count: int) -> str:
    return "1 payment" if count == 1 else f"{count:,} payments"


def _summary(reversals: Sequence[Reversal], mixed_count: int = 0) -> Iterator[str]:
    """Yield the period of the originals, the count and total for each outcome, and the count of the mixed payments."""
    if times := [one.payment.time_ns for one in reversals]:
        yield f"{_payments(len(reversals))} from {to_the_millisecond(min(times))} to {to_the_millisecond(max(times))}"
    elif not mixed_count:
        yield "no payment matches"
    for outcome in UndoOutcome:
        if matching := [one for one in reversals if one.outcome is outcome]:
            held = [one for one in matching if not one.payment.moved]
            of_holds = f", of which {_total(held)} only held" if held else ""
            if beside := [one for one in map(_held_parts, matching) if one.payment.moved and one.parts]:
                of_holds += f", and holds of {_total(beside)} in the same transactions"
            yield f"{outcome}: {_payments(len(matching))}, total {_total(matching)}{of_holds}"
    if mixed_count:
        yield f"{LEFT_OUT}: {_payments(mixed_count)} in which only some legs match"


def _held_parts(reversal: Reversal) -> Reversal:
    return attrs.evolve(reversal, parts=tuple(part for part in reversal.parts if part[0].kind is LegKind.HOLD))


def _listing(
    reversals: Sequence[Reversal], summary: Sequence[str], rows: Iterable[Row], left_out: int, *, dry_run: bool
) -> Listing:
    """Return the command's output: a summary, and a row for each leg. Text has only those refused or left out."""
    counts = Counter(one.outcome for one in reversals)
    row = {"dry_run": dry_run, "left_out": left_out, **{column.key: counts[one] for one, column in COUNTS.items()}}
    lines = ["dry run: nothing was sent", *summary] if dry_run else summary
    head = Record(HEAD, row, "\n".join(lines))
    return Listing("reversals", LEGS, rows, lambda leg: str(leg["line"]), head, is_wide=True)


def _total(reversals: Sequence[Reversal]) -> str:
    totals = Counter[str]()
    exponents = {leg.currency: leg.exponent for one in reversals for leg, _ in one.parts}
    for reversal in reversals:
        totals.update(reversal.totals)
    return " and ".join(format_money(total, exponents[code], code) for code, total in sorted(totals.items()))


def _rows(reversal: Reversal) -> Iterator[Row]:
    reason = why = line = ""
    if (error := reversal.error) is not None:
        reason, why = error.reason, error.refusal.message
        if (result := reversal.result) is not None and result.reason is not None:
            refused_leg = result.legs[max(result.leg, 1) - 1]  # `leg` counts from 1, and is 0 if it names none.
            why = cause(refused_leg)
        line = f"  {reversal.payment.tx_id}  {_total([reversal])}  {reason}" + (f": {why}" if why else "")
    for place, (leg, amount) in enumerate(reversal.parts):
        yield {
            **leg_cells(leg, amount),
            "outcome": reversal.outcome.value,
            "reason": reason or None,
            "cause": why or None,
            "tx_id": reversal.tx_id or None,
            "line": line if place == 0 else "",  # The text output shows a refusal once, not for each leg.
        }
