"""Warn about follow-up payments that stay paid although their order was refunded.

This is the last step of a repair after a restore of the database. A *handler* is the application's callback for the
outcome of a payment. A *follow-up* is a payment that a handler adds, and its *order* is the payment that the handler
ran for. The id of a follow-up usually begins with the id of its order.

Suppose that an order's handler pays a royalty, and the handler of a refund takes the royalty back. A restore of the
database loses an order and its royalty, and the order is refunded before its handler runs again. That handler now sees
the refund, and skips the order. The refund's handler finds nothing delivered, and skips, too. So the royalty from
before the restore stays paid. The repair cannot hide the refund from the order's handler, which would then ship a
refunded order. And the royalty may be meant to stay. So a person must decide.

The candidates are the payments with the mark LOST (marks.py): the database had lost them, and no handler has added them
again. Marks last until a run of the repair ends ok, so that run also reports what earlier runs or calls of `adopt` have
recorded. If the operator loses that report, a repair with `from_start` finds the candidates again among the *adopted*
entries, which the outbox has recreated from the ledger.
"""

from collections.abc import AsyncIterator
from typing import Any

from bankd.client import Hold, Transaction, Transfer
from bankd.client.payments.links import is_capture_of
from bankd.client.rules.rows import charged_hold, transaction_id
from bankd.client.rules.totals import is_charge
from bankd.core.labels import THEN_LABEL
from bankd.sql.core import marks
from bankd.sql.core.database import BATCH_ROWS
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.marks import Mark
from bankd.sql.core.repair.advice import is_pure_refund
from bankd.sql.core.repair.run import Run
from bankd.sql.core.results import TAKE_BACK_ADVICE, RepairStep
from bankd.sql.core.sender import Sender
from bankd.types import LINEARIZABLE, LegKind


async def point_out(run: Run, sender: Sender[Any]) -> None:
    """Add the warning to the step of each affected follow-up, or add a step if it was recorded before this run."""
    positions = {step.tx_id: position for position, step in enumerate(run.steps) if step.action in ("adopt", "record")}
    for tx_id, advice in (await _warnings(run, sender)).items():
        if tx_id in positions:
            step = run.steps[positions[tx_id]]
            detail = f"{step.detail}; {advice}" if step.detail else advice
            run.steps[positions[tx_id]] = RepairStep(step.action, tx_id, detail)
        else:
            run.note("adopt", tx_id, f"it was recorded earlier; {advice}")


async def _warnings(run: Run, sender: Sender[Any]) -> dict[str, str]:
    """Return a warning for each affected follow-up that has money left to reverse or to release, by its id."""
    affected = await _affected_follow_ups(run, sender)
    their_legs = {leg.tx_id for payment, _ in affected.values() for leg in payment.legs}
    placed = [leg for payment, _ in affected.values() for leg in payment.legs if leg.kind is LegKind.HOLD]
    late_charges = await _late_charges(run, sender, placed)
    warnings = {}
    for tx_id, (payment, cause) in affected.items():
        holds = [await sender.bank.hold(leg.tx_id) for leg in payment.legs if leg.kind is LegKind.HOLD]
        # A capture that belongs to an affected follow-up gets that payment's warning, and is not named twice.
        paid = await _paid_captures(sender, holds, late_charges)
        captures = [capture for capture in paid if capture not in their_legs]
        if captures:
            warnings[tx_id] = f"its hold was captured by {', '.join(captures)}; {cause} {TAKE_BACK_ADVICE}"
        elif any(map(_is_paid, payment.legs)) or any(hold.held for hold in holds):
            warnings[tx_id] = f"{cause} {TAKE_BACK_ADVICE}"
    return warnings


async def _affected_follow_ups(run: Run, sender: Sender[Any]) -> dict[str, tuple[Transaction, str]]:
    """Return the follow-ups whose order's handler may have skipped, by id, each with the start of its warning.

    The first pass finds them among the candidates. The second adds the follow-ups of those follow-ups.
    """
    marked = await marks.read_all(sender.entries.database)
    lost_ids = {tx_id for tx_id, mark in marked.items() if mark == Mark.LOST}
    if run.from_start:
        lost_ids.update(await sender.entries.ids_adopted_from_unknown())
    orders = await sender.entries.ended_among({order_id for tx_id in lost_ids for order_id in _order_ids(tx_id)})
    affected: dict[str, tuple[Transaction, str]] = {}
    for tx_id in sorted(lost_ids):
        for order in [orders[order_id] for order_id in _order_ids(tx_id) if order_id in orders]:
            cause = await _why_skipped(sender, order)
            payment = await _recorded_payment(sender, tx_id) if cause else None
            # Warn only if the database recorded the order's outcome after the restore. If a repair did that, the order
            # has a mark. A worker or `adopt` leaves no mark, but then the order has ended after its follow-up was paid,
            # which is the reverse of the normal sequence. These two times come from different clocks. That is
            # acceptable only because the result is a warning, and moves no money.
            if payment is not None and (order.tx_id in marked or order.ended_ns > payment.time_ns):
                affected[tx_id] = payment, cause
                break
    # The handler of a royalty does not see the order's refund, so it adds its own follow-ups again, such as an agent's
    # fee. They are not LOST, but they stay paid for the same reason as the royalty.
    for tx_id in sorted(marked.keys() - affected.keys()):
        causes = [affected[parent_id][1] for parent_id in _order_ids(tx_id) if parent_id in affected]
        if causes and (payment := await _recorded_payment(sender, tx_id)) is not None:
            affected[tx_id] = payment, causes[0]
    return affected


def _order_ids(tx_id: str) -> list[str]:
    """Return the ids of a follow-up's possible orders: each prefix of its id that ends before a separator.

    For "order:12:fee" these are "order" and "order:12", but not "order:1".
    """
    return [tx_id[:end] for end, character in enumerate(tx_id) if not character.isalnum()]


async def _why_skipped(sender: Sender[Any], entry: Entry) -> str:
    """Return the start of the warning if an order was refunded or recorded without its handler, or else ""."""
    order = await sender.bank.get_transaction(entry.tx_id)
    if order is None or not (entry.handler or THEN_LABEL in order.labels):
        return ""
    if any(leg.reversed for leg in order.legs):
        return f"the order {entry.tx_id} was refunded, so"
    if not entry.handler or entry.is_handler_dismissed:  # Warn now: a refund may come after the repair has ended.
        return f"the order {entry.tx_id} was recorded without its handler, so if you give that order up,"
    return ""


async def _recorded_payment(sender: Sender[Any], tx_id: str) -> Transaction | None:
    """Return a payment if the outbox has recorded it, unless it only refunds, or refunds its own order."""
    entry = await sender.entries.find(tx_id)
    payment = await sender.surviving_payment(entry) if entry is not None and entry.state == State.DONE else None
    return None if payment is None or is_pure_refund(payment) or _refunds_its_order(payment) else payment


def _refunds_its_order(payment: Transaction) -> bool:
    """Whether a payment reverses a leg of its own order. Its other legs, such as a cancellation fee, must stay."""
    # "order#2" may be a transaction, or the second leg of "order".
    refunded_ids = {tx_id for leg in payment.legs for tx_id in (leg.reverses, leg.reverses.rpartition("#")[0]) if tx_id}
    return not refunded_ids.isdisjoint(_order_ids(payment.tx_id))


async def _late_charges(run: Run, sender: Sender[Any], holds: list[Transfer]) -> dict[str, list[str]]:
    """Return the ids of the legs that have charged for a hold after its end, by the id of the hold.

    `holds` are the rows that placed the holds. `Hold.rows` lack such legs, so this searches the history of an account
    of each hold. client/payments/late_captures.py does the same, but not through the public calls that `Bank` uses.
    """
    by_account: dict[str, dict[str, Transfer]] = {}
    for hold in holds:
        by_account.setdefault(run.own_account([hold]) or hold.source, {})[hold.tx_id] = hold
    charges: dict[str, list[str]] = {}
    for account, by_id in by_account.items():
        since_ns = min(hold.time_ns for hold in by_id.values())
        async for row in _rows_that_may_name_holds(sender, account, since_ns):
            if row.named_hold in by_id and is_capture_of(row, by_id[row.named_hold]):
                charges.setdefault(row.named_hold, []).append(row.tx_id)
            elif (hold_id := charged_hold(row)) in by_id and row.ok and row.source == by_id[hold_id].source:
                # A late `settle` pays with transfers, and names the hold in another leg, which moves no money.
                settlement = await sender.bank.transaction(transaction_id(row))
                charges.setdefault(hold_id, []).extend(leg.tx_id for leg in settlement.legs)
    return charges


async def _rows_that_may_name_holds(sender: Sender[Any], account: str, since_ns: int) -> AsyncIterator[Transfer]:
    kinds = [LegKind.CAPTURE, LegKind.EMPTY, LegKind.CHECK]
    token = ""
    while True:
        page = await sender.bank.list_transfers(
            account=account, kinds=kinds, since=since_ns, limit=BATCH_ROWS, page_token=token, read=LINEARIZABLE
        )
        for row in page.transfers:
            yield row
        if not (token := page.next_page_token):
            return


async def _paid_captures(sender: Sender[Any], holds: list[Hold], late_charges: dict[str, list[str]]) -> list[str]:
    """Return the ids of the captures and late charges of these holds that have not been reversed in full."""
    ids = [row.tx_id for hold in holds for row in hold.rows if row.kind is LegKind.CAPTURE]
    ids += [tx_id for hold in holds for tx_id in late_charges.get(hold.id, ())]
    captures = [await sender.bank.get_transfer_status(tx_id) for tx_id in ids]  # `Hold.rows` do not show reversals.
    return [capture.tx_id for capture in captures if capture is not None and _is_paid(capture)]


def _is_paid(row: Transfer) -> bool:
    """Whether a row is no refund, and has moved money that has not been reversed in full."""
    return is_charge(row) and row.reversed < row.amount
