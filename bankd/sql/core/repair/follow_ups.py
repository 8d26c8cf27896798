"""Point out the payments that a refunded order may have left behind.

An order's handler pays a royalty, and the handler of its refund takes the royalty back. In a repair, the first handler
sees the later refund and skips the order. The second finds nothing delivered, and skips, too. So the royalty stays
paid. Hiding the refund from the handler would ship a refunded order, and the royalty may be meant to stay. So a person
must decide.

The marks say which payments the repair has recorded, and which of them a handler has added again. They last until the
repair is ok, so the last run also points out what earlier runs or calls of `adopt` have recorded.
"""

from typing import Any

from bankd.core.labels import THEN_LABEL
from bankd.sql.core import marks
from bankd.sql.core.entries import State
from bankd.sql.core.marks import Mark
from bankd.sql.core.repair.run import Run
from bankd.sql.core.results import TAKE_BACK_ADVICE, RepairStep
from bankd.sql.core.sender import Sender
from bankd.types import LegKind


async def point_out(run: Run, sender: Sender[Any]) -> None:
    """Add the advice to the step of each such payment. A payment that was recorded before this run gets a step."""
    positions = {step.tx_id: position for position, step in enumerate(run.steps) if step.action in ("adopt", "record")}
    for tx_id, order_id in (await _left_behind(sender)).items():
        advice = f"the order {order_id} was refunded, {TAKE_BACK_ADVICE}"
        if tx_id in positions:
            step = run.steps[positions[tx_id]]
            detail = f"{step.detail}; {advice}" if step.detail else advice
            run.steps[positions[tx_id]] = RepairStep(step.action, tx_id, detail)
        else:
            run.note("adopt", tx_id, f"before this run; {advice}")


async def _left_behind(sender: Sender[Any]) -> dict[str, str]:
    """Return the id of the refunded order, by the id of each payment that no handler has added again."""
    marked, orders = await marks.read_all(sender.entries.database), {}
    for tx_id in sorted(tx_id for tx_id, mark in marked.items() if mark == Mark.LOST):
        for stem in _stems(tx_id):
            if stem in marked and await _is_refunded_order(sender, stem) and await _can_be_taken_back(sender, tx_id):
                orders[tx_id] = stem
                break
    return orders


def _stems(tx_id: str) -> list[str]:
    """Return each beginning of an id that a separator follows. So "order:1" is no stem of "order:12"."""
    return [tx_id[:end] for end, character in enumerate(tx_id) if not character.isalnum()]


async def _is_refunded_order(sender: Sender[Any], tx_id: str) -> bool:
    """Whether a payment has a handler, and was refunded in full or in part. `adopt` may have left that handler out."""
    order = await sender.bank.get_transaction(tx_id)
    if order is None or not any(leg.reversed for leg in order.legs):
        return False
    entry = await sender.entries.find(tx_id)
    return THEN_LABEL in order.labels or (entry is not None and bool(entry.handler))


async def _can_be_taken_back(sender: Sender[Any], tx_id: str) -> bool:
    """Whether a payment is recorded, is no refund, and has money left to reverse or to release."""
    entry = await sender.entries.find(tx_id)
    payment = await sender.surviving_payment(entry) if entry is not None and entry.state == State.DONE else None
    if payment is None or any(leg.reverses for leg in payment.legs):
        return False
    if any(leg.kind in (LegKind.TRANSFER, LegKind.CAPTURE) and leg.reversed < leg.amount for leg in payment.legs):
        return True
    return any([(await sender.bank.hold(leg.tx_id)).held for leg in payment.legs if leg.kind is LegKind.HOLD])
