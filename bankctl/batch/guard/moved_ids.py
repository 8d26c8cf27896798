"""Refuse a file whose ids have moved to other rows, as when a row is inserted and the ids are numbered again.

The ledger would answer most rows with an id conflict, and pay the last row again under its new id. The ids have moved
if an id of the file is recorded for another payment, and that payment now stands in a row with another id. A row that
is recorded under its own id does not count, because equal payments are often meant.

For example, a file paid ann under the id 1, and bob under 2. After a row for eve is inserted at the top, the file has
eve under 1, ann under 2, and bob under 3. The first two rows conflict, and bob would be paid twice.

`index` is the log index that the answering node must have applied.
"""

from collections.abc import Iterator
from typing import NamedTuple

from bankctl.batch.guard.batch_id import id_refusal
from bankctl.batch.guard.lookalikes import Key, key_of
from bankctl.batch.plan import Plan, Step
from bankctl.batch.refunded import advice_for_refused_file, count_still_paid, is_wholly_refunded
from bankctl.batch.sent_before import day_of
from bankctl.errors import CommandFailed
from bankctl.ledger.lookups import Lookups
from bankctl.session.command_context import LOOK_UP_S, CommandContext
from bankd.client import Transfer, TransferRequest
from bankd.errors import BankError, IdConflict
from bankd.types import PAYMENT_KINDS, AtLeast, LogIndex


class Details(NamedTuple):
    """What identifies a payment, apart from its id. The texts and the date matter only if two keys are equal."""

    key: Key  # source, target and amount
    memo: str
    reference: str
    value_date: str


def refuse_moved_ids(context: CommandContext, plan: Plan, index: int) -> CommandFailed | None:
    """Return the refusal for a file whose ids have moved, or None. Raises BankError and CommandFailed.

    This compares each step with what the ledger has recorded under the step's id. A payment that only the record has is
    *displaced*, and a payment that only the file has is *unrecorded*. The ids have moved if one payment is both.
    """
    if not may_conflict(context, plan, index):
        return None
    displaced: dict[Key | Details, str] = {}  # the id of each recorded payment that its row no longer has
    unrecorded: dict[Key | Details, int] = {}  # the line of each payment that is not recorded under its row's id
    paid: list[Transfer] = []
    for step, recorded in with_records(plan, Lookups(context, at_least=index)):
        paid += [row for row in recorded if row.ok]
        rows = zip(step.payments, step.requests, strict=True)
        in_file = {details_of(request, payment.value_date): payment.line for payment, request in rows}
        on_record = [details_of(row, day_of(row)) for row in recorded]
        keys_in_file = {details.key for details in in_file}
        for details in on_record:
            if details not in in_file:
                # Usually another row with the same accounts and amount (the key) shows that the payment has moved. But
                # the step itself may still have this key, and differ only in the memo, say. Then another row must match
                # in all details. So `unrecorded` has each payment under both its key and its details.
                sought = details if details.key in keys_in_file else details.key
                displaced.setdefault(sought, step.tx_id)
        for details in in_file.keys() - on_record:
            unrecorded.setdefault(details, in_file[details])
            unrecorded.setdefault(details.key, in_file[details])
    for payment, tx_id in displaced.items():
        if line := unrecorded.get(payment):
            message = f"the ids have moved to other rows: {tx_id} is recorded for the payment in line {line}"
            advice = "send only the unpaid rows, in a file of their own with new ids"
            if counts := count_still_paid(paid):
                message += f"; of the payments under these ids: {counts}"
            if any(map(is_wholly_refunded, paid)):
                advice += f"; {advice_for_refused_file(plan.payments)}"
            return id_refusal("IDS_MOVED", message, advice)
    return None


def may_conflict(context: CommandContext, plan: Plan, index: int) -> bool:
    """Return whether some row may have an id conflict. Dry runs find that out faster than a lookup for each id."""
    if not any(payment.tx_id for payment in plan.payments):
        return False
    read = AtLeast(LogIndex(index))
    for steps in plan.chunks():
        requests = [step.transaction() if plan.needs_transactions else step.transfer() for step in steps]
        try:
            results = context.bank.dry_run(requests, read=read, timeout_s=context.at_most_s(LOOK_UP_S)).results
        except BankError:  # A tenant's dry run may be denied.
            return True
        if any(isinstance(getattr(result, "error", None), IdConflict) for result in results):
            return True
    return False


def with_records(plan: Plan, ledger: Lookups) -> Iterator[tuple[Step, list[Transfer]]]:
    """Yield each step with the payments that are recorded under its id."""
    for steps in plan.chunks():
        recorded = ledger.rows([step.tx_id for step in steps])
        for step in steps:
            yield step, [row for row in recorded.get(step.tx_id, ()) if row.kind in PAYMENT_KINDS]


def details_of(payment: Transfer | TransferRequest, value_date: str) -> Details:
    return Details(key_of(payment), payment.memo, payment.reference, value_date)
