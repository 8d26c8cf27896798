"""Find what an undo cannot correct, so that its plan can name it."""

from collections.abc import Iterable, Sequence
from datetime import date, tzinfo

from bankd.client.history_operations import history_call
from bankd.client.hold_results import Hold
from bankd.client.payments.reader import NodeReads, PaymentReader
from bankd.client.payments.results import Payment
from bankd.client.results import Transfer
from bankd.client.toolkit.argument_types import Conditions
from bankd.client.toolkit.rows import transaction_id
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.types import HOLD_PARTS_MAX, HoldState, LegKind
from bankd.values.times import to_datetime


def booking_day(row: Transfer, zone: tzinfo) -> date:
    """Return the day on which a row counts."""
    return row.value_date or to_datetime(row.time_ns).astimezone(zone).date()


async def months_of_earlier_refunds(
    node: NodeReads, payments: Sequence[Payment], known_rows: Iterable[Transfer], zone: tzinfo
) -> set[str]:
    """Return the months that stay changed, because a payment counts in one, and an earlier refund of it in another."""
    reader = PaymentReader(node, known_rows, with_originals=False)
    refunded = [leg for payment in payments for leg in payment.legs if leg.reversed]
    await reader.read_refunds(refunded)
    changed: set[str] = set()
    for leg in refunded:
        months = {f"{booking_day(row, zone):%Y-%m}" for row in (leg, *reader.refunds_of(leg))}
        if len(months) > 1:
            changed |= months
    return changed


async def late_captures(node: NodeReads, payments: Sequence[Payment]) -> list[Payment]:
    """Return the unrefunded captures with `beyond_hold` that came after the end of a hold of these payments.

    The ledger does not link such a capture to its hold (K63). So the later captures of each payer are searched.
    """
    holds = {hold.id: hold for payment in payments for hold in payment.holds.values() if _may_have_late_capture(hold)}
    if not holds or (readable := await node.read_prefixes()) is None:  # An older node has no `beyond_hold`.
        return []
    since_by_account: dict[str, int] = {}
    for hold in holds.values():
        account = hold.source if not readable or hold.source.startswith(readable) else hold.target
        since_by_account[account] = min(hold.created_ns, since_by_account.get(account, hold.created_ns))
    captures: list[Transfer] = []
    for account, since_ns in since_by_account.items():
        for capture in await _captures_without_hold(node, account, since_ns):
            named = holds.get(capture.named_hold)
            if named is not None and (named.source, named.target) == (capture.source, capture.target):
                captures.append(capture)
    reader = PaymentReader(node, captures, with_originals=False)
    await reader.read(captures)
    unrefunded = {transaction_id(row): row for row in captures if reader.rows[row.tx_id].reversed < row.amount}
    return [reader.lines(row)[0] for row in unrefunded.values()]


def _may_have_late_capture(hold: Hold) -> bool:
    return hold.state is not HoldState.OPEN or len(hold.rows) > HOLD_PARTS_MAX


async def _captures_without_hold(node: NodeReads, account: str, since_ns: int) -> list[Transfer]:
    """Return the captures of an account since this time that took nothing from the hold that they named."""
    captures: list[Transfer] = []
    token, conditions = "", Conditions(kinds=[LegKind.CAPTURE], since=since_ns, read=node.mode)
    while True:
        page = await node.run(history_call(account, PAGE_RECORDS_MAX, token, conditions))
        node.note_index(page.index)
        captures += [row for row in page.transfers if row.named_hold and row.ok]
        if not (token := page.next_page_token):
            return captures
