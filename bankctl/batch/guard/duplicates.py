"""Refuse a file with a possible duplicate, or a file for which that cannot be ruled out.

A *twin* of a row is a payment under another id with the same source, target and amount, which was not wholly refunded.
Nothing in the ledger tells a double payment from next month's salary, so only the sender can: with --owed-since, or
with --allow-lookalikes.

| the file is | its twins are the payments |
|---|---|
| new | of the last DAYS days, or since the day of --owed-since, however long ago |
| continued | since it was begun, such as its unpaid rows that were then sent alone. Earlier ones were accepted then. |

A row with a corrected amount has no twin. But if another row equals an earlier payment, refunded or not, this file may
be a correction. Then each payment that may belong to the corrected file is the twin of a changed row with its accounts.

A row whose id is on record has no twins, because sending it moves nothing.
"""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Final, cast

from bankctl.batch.computed_ids import SentFile, file_of
from bankctl.batch.guard.batch_id import UNPAID_ALONE
from bankctl.batch.guard.checks import BatchOptions, local_day, refusal
from bankctl.batch.guard.recent import Key, Recent, key_of
from bankctl.batch.payment import Payment
from bankctl.batch.plan import Plan
from bankctl.batch.refunded import is_wholly_refunded, refund_words
from bankctl.batch.report import Result, transfers_of
from bankctl.batch.tally import rows_in_words
from bankctl.ledger.lookups import Lookups
from bankctl.ledger.rows import money_of
from bankctl.session.command_context import CommandContext
from bankctl.tables.layout import Fault, FileInvalid
from bankctl.tables.loading import refuse_file
from bankd.client import DryRunResult, Transfer, TransferRequest
from bankd.errors import IdConflict

DAYS: Final = 40  # a month, and some days by which its payments may be late
DAY_NS: Final = 86_400 * 10**9
REASON: Final = "LOOKALIKES"
IF_CORRECTED: Final = "if this corrects an earlier file, send only the rows that it has not paid"
IF_TWINS: Final = "if the rows are owed besides those payments, add --allow-lookalikes"

Row = tuple[Payment, TransferRequest]
Likeness = Callable[[Transfer | TransferRequest, str], Hashable]  # The second argument is the value date.
# What a row and its twin have in common, from the most to the least. None matches nothing.
LIKENESSES: Final[Sequence[Likeness]] = (
    lambda one, day: (key_of(one), one.reference, one.memo, day) if one.reference or one.memo or day else None,
    lambda one, _: (key_of(one), one.reference) if one.reference else None,
    lambda one, _: (one.source, one.target, one.reference) if one.reference else None,
    lambda one, _: (key_of(one), one.reference),
    lambda one, _: key_of(one),
)


def refuse_duplicates(
    context: CommandContext, file: str, plan: Plan, options: BatchOptions, dry_run: DryRunResult, begun: Result | None
) -> None:
    """Raise CommandFailed if a row that would be sent may be paid already. Raises BankError, too.

    `begun` is the first write of this list under its batch id, or None for a new file.
    """
    unsent = [] if options.allows_lookalikes else unsent_rows(plan, dry_run)
    if not unsent:
        return
    since_ns = options.owed_since_ns if begun is None else begun.time_ns
    if since_ns is None:
        since_ns = time.time_ns() - DAYS * DAY_NS
    search = partial(Recent, context, since_ns=max(since_ns, 0), at_least=dry_run.last_index)
    skipped = skipped_payments(plan, dry_run) if begun is None else []
    ledger = Lookups(context, at_least=dry_run.last_index)
    payments, recent = find_payments(
        plan, [request for _, request in unsent], skipped, search, 0 if begun is None else begun.index, ledger
    )
    if faults := match(unsent, with_refunds(payments, ledger)):
        message = f"{len(faults)} of {rows_in_words(len(plan.payments))} may be paid already"
        if begun is None:
            # --owed-since takes a day, so it cannot exclude today's payments.
            is_all_today = all(local_day(one.time_ns) == local_day(time.time_ns()) for one in payments)
            advice = "; ".join([IF_CORRECTED, *([] if is_all_today else [if_other_debts(options)]), IF_TWINS])
        else:
            advice = f"these payments were made after this batch was begun, so {UNPAID_ALONE}; {IF_TWINS}"
        raise refusal(REASON, message, advice, refuse_file(context, file, FileInvalid(faults)).failure.metadata)
    if recent.unchecked:
        message = (
            f"{rows_in_words(recent.unchecked.total())} could not be compared with all payments since "
            f"{local_day(since_ns)} in {recent.limit_s:.0f} s"
        )
        advice = (
            "give a later --owed-since if the rows are owed since then, or a longer --timeout; "
            "if you know that no row is paid, add --allow-lookalikes"
        )
        raise refusal(REASON, message, advice)


def find_payments(
    plan: Plan,
    unsent: Sequence[TransferRequest],
    skipped: Sequence[Transfer],
    new_search: Callable[..., Recent],
    after_index: int,
    ledger: Lookups,
) -> tuple[list[Transfer], Recent]:
    """Return the payments that are twins unless they were refunded, and the last search, which may be incomplete.

    `skipped` are the payments of the rows that an earlier batch has paid under their ids.
    """
    search = new_search(unsent)
    search.search()
    payments = of_other_files(plan, search.found, after_index)

    # A row that equals only a refunded payment may still correct another one.
    standing = [one for one in with_refunds([*payments.values()], ledger) if not is_wholly_refunded(one)]
    changed = without_equal_payment(unsent, standing, key_of)
    if changed and (payments or skipped) and not search.unchecked:
        search = new_search(changed, wanted=may_be_corrected_by(changed, [*payments.values()], skipped))
        search.search()
        payments |= of_other_files(plan, search.found, after_index)
    return [*payments.values()], search


def without_equal_payment[T](rows: Sequence[T], payments: Sequence[Transfer], key: Callable[[T], Key]) -> list[T]:
    """Return the rows that are left if each payment explains one row with its accounts and its amount."""
    unused = Counter(map(key_of, payments))
    left = []
    for row in rows:
        unused[key(row)] -= 1
        if unused[key(row)] < 0:
            left.append(row)
    return left


def of_other_files(plan: Plan, found: Mapping[str, Transfer], after_index: int) -> dict[str, Transfer]:
    own_ids = {step.row_id(row) for step in plan.steps() for row in step.payments} if found else set()
    return {id_: one for id_, one in found.items() if id_ not in own_ids and one.index > after_index}


def may_be_corrected_by(
    changed: Sequence[TransferRequest], unchanged: Sequence[Transfer], skipped: Sequence[Transfer]
) -> Callable[[Transfer], bool]:
    """Return a test for whether a changed row may correct a payment.

    That is so if the payment has the row's reference, or is of the same file as an `unchanged` one. It may also be so
    in a later file, which has added the row, and in the file of a `skipped` row. But these often pay other debts, so a
    different reference rules their payments out.
    """
    files, first_index = set(map(sent_file, unchanged)), min((one.index for one in unchanged), default=inf)
    files_of_skipped = set(map(sent_file, skipped))
    references = {(row.source, row.target, row.reference) for row in changed}

    def test(payment: Transfer) -> bool:
        file = sent_file(payment)
        if file in files or (payment.reference and (payment.source, payment.target, payment.reference) in references):
            return True
        is_later_file = isinstance(file, SentFile) and payment.index > first_index
        is_other_debt = bool(payment.reference) and (payment.source, payment.target, "") not in references
        return (is_later_file or file in files_of_skipped) and not is_other_debt

    return test


def skipped_payments(plan: Plan, dry_run: DryRunResult) -> list[Transfer]:
    steps = zip(plan.steps(), cast("Sequence[Result]", dry_run.results), strict=True)
    return [one for step, result in steps if result.repeated and result.ok for one in transfers_of(step, result)]


def unsent_rows(plan: Plan, dry_run: DryRunResult) -> list[Row]:
    steps = zip(plan.steps(), cast("Sequence[Result]", dry_run.results), strict=True)
    return [
        row
        for step, result in steps
        if not result.repeated and not isinstance(result.error, IdConflict)
        for row in zip(step.payments, step.requests, strict=True)
    ]


def with_refunds(listed: Sequence[Transfer], ledger: Lookups) -> list[Transfer]:
    """Add how much of each payment was refunded. Only a lookup shows that, and not a listing."""
    refunded = ledger.refunded([one.tx_id for one in listed])
    return [refunded.get(one.tx_id, one) for one in listed]


def sent_file(payment: Transfer) -> Hashable:
    """Return what the payments of one file share: the stem of their computed ids, or else their labels.

    Without either, only the rows of one request are known to belong together, by their log index.
    """
    computed = file_of(payment.tx_id.rpartition("#")[0] if payment.leg else payment.tx_id)
    return computed or frozenset(payment.labels.items()) or payment.index


def match(rows: Sequence[Row], payments: Sequence[Transfer]) -> list[Fault]:
    """Return a fault for each row that has a twin among these payments.

    A twin paid only one debt, so it counts for one row: the most similar one. Otherwise a new invoice might be listed
    in place of the paid one, and its sender would then allow both.
    """
    twins: dict[int, Transfer] = {}  # by the number of the row
    unmatched = sorted((one for one in payments if not is_wholly_refunded(one)), key=lambda one: one.index)
    for likeness in LIKENESSES:
        unmatched = pair_up(rows, unmatched, likeness, twins)
    pair_corrections(rows, payments, unmatched, twins)
    paid = [(payment, twins[payment.number]) for payment, _ in rows if payment.number in twins]
    return sorted(
        (Fault(payment.line, describe(twin)) for payment, twin in paid if not is_wholly_refunded(twin)),
        key=lambda fault: fault.line,
    )


def pair_corrections(
    rows: Sequence[Row], payments: Sequence[Transfer], unmatched: Sequence[Transfer], twins: dict[int, Transfer]
) -> None:
    """Pair the rows that equal no payment with the payments of an earlier file that no row has now."""
    row_keys = {key_of(request) for _, request in rows}
    # If the twin of a row is in another file, such as last week's, an equal payment was not changed.
    matched = {(sent_file(twin), key_of(twin)) for twin in twins.values()}
    standing = [one for one in unmatched if key_of(one) not in row_keys or (sent_file(one), key_of(one)) in matched]
    # A refunded payment no longer explains an equal row once another file has paid the same accounts instead.
    newest = {(one.source, one.target): one for one in sorted(standing, key=lambda one: one.index)}
    current = [one for one in payments if not is_replaced(one, newest.get((one.source, one.target)))]
    untwinned_last = sorted(rows, key=lambda row: row[0].number not in twins)
    changed_rows = without_equal_payment(untwinned_last, current, lambda row: key_of(row[1]))
    # A refunded payment explains its correction, unless another file has paid the same accounts.
    files: defaultdict[tuple[str, str], set[Hashable]] = defaultdict(set)
    for one in standing:
        files[one.source, one.target].add(sent_file(one))
    refunded = [
        one
        for one in filter(is_wholly_refunded, payments)
        if key_of(one) not in row_keys and files[one.source, one.target] == {sent_file(one)}
    ]
    for candidates in (refunded, standing):
        left = pair_up(changed_rows, candidates, lambda one, _: (one.source, one.target, one.reference), twins)
    # Nothing shows which row corrects a standing payment that is left, so it counts for each that could.
    by_accounts = {(one.source, one.target): one for one in left}
    by_reference = {(one.source, one.target, one.reference): one for one in standing}  # It may have been split.
    for payment, request in changed_rows:
        pair = request.source, request.target
        if (twin := by_accounts.get(pair, by_reference.get((*pair, request.reference)))) is not None:
            twins.setdefault(payment.number, twin)


def is_replaced(payment: Transfer, newest: Transfer | None) -> bool:
    """Whether a payment was refunded, and the `newest` standing one between its accounts is of a later file."""
    if newest is None or not is_wholly_refunded(payment):
        return False
    return newest.index > payment.index and sent_file(newest) != sent_file(payment)


def pair_up(
    rows: Sequence[Row], payments: Sequence[Transfer], likeness: Likeness, twins: dict[int, Transfer]
) -> list[Transfer]:
    """Give each row that lacks a twin the last of the payments that are alike, and return the others."""
    groups: defaultdict[Hashable, list[Transfer]] = defaultdict(list)
    for one in payments:
        groups[likeness(one, one.value_date.isoformat() if one.value_date else "")].append(one)
    for payment, request in rows if groups else ():
        key = likeness(request, payment.value_date)
        if key is not None and payment.number not in twins and groups.get(key):
            twins[payment.number] = groups[key].pop()
    return [one for group in groups.values() for one in group]


def describe(twin: Transfer) -> str:
    text = f"{twin.target} got {money_of(twin, twin.amount)} on {local_day(twin.time_ns)}"
    if twin.reference:
        text += f" for {twin.reference}"
    text += f", as {twin.tx_id}"
    if twin.reverses:
        return f"{text} (a refund of {twin.reverses})"
    return f"{text} ({refund_words(twin)})" if twin.reversed else text


def if_other_debts(options: BatchOptions) -> str:
    """Advise --owed-since. The day is the sender's to name, like the total."""
    flag = "a later --owed-since" if options.owed_since else "--owed-since DAY"
    return f"if those payments were for earlier debts, such as last month's, give {flag}"
