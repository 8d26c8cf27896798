"""The console's page of a transaction: its legs, its follow-ups, and why it was refused.

A *follow-up* is a later transaction that refunds this one, or that captures, extends or releases one of its holds.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import anyio
import attrs

from bankd.client import Account, BankClient, Hold, Payment, PaymentState, Transaction, Transfer
from bankd.client.rules.lines import PaymentConditions, captures_of, charges_of, holds_of
from bankd.client.rules.party import WHOLE_BANK
from bankd.client.rules.rows import transaction_id
from bankd.client.rules.totals import add_up, has_moved, is_charge, is_refundable
from bankd.client.toolkit.causes import NOTHING_KNOWN
from bankd.client.toolkit.past import read_background, read_balance_after
from bankd.client.toolkit.reads import NodeReads, find_late_captures, find_late_charges
from bankd.errors import AccountNotFound, BankError
from bankd.types import LINEARIZABLE, NO_FLOOR, HoldState, LegKind
from bankd.web.console.actions.flow import done_values, is_offered
from bankd.web.console.actions.refund import Refund
from bankd.web.console.actions.release import Release
from bankd.web.console.finding import Found
from bankd.web.console.page import HISTORY_S, LOOK_S, NotFound, Values, Visit
from bankd.web.console.payment import chains_of, notes, stopped_leg, sums, total_text
from bankd.web.console.payment_list import find_payments
from bankd.web.console.pictures import flow

# Both lists are limited, because each item may need a call to the bank. The user can reach further follow-ups through
# the links of the legs and the holds.
LEGS_PER_PAGE: Final = 25
FOLLOW_UPS_MAX: Final = 50


async def transaction(visit: Visit) -> Values:
    """Return the values for transaction.html. The query parameter `page` is the offset of the first leg shown."""
    bank = visit.bank
    payment = await _whole_payment(bank, visit.id())
    if payment is None:
        raise NotFound(f"no transaction that you may see has the id {visit.id()}")
    recorded = payment.transaction
    refused_leg = stopped_leg(payment)
    offset = visit.whole("page") or 0
    legs = recorded.legs[offset : offset + LEGS_PER_PAGE]
    # A leg that places a hold has the hold's id. A leg that acts on a hold names it in `hold`.
    hold_ids = dict.fromkeys(leg.tx_id if leg.tx_id in payment.holds else leg.hold for leg in legs)
    holds = [payment.holds.get(hold_id) or await bank.get_hold(hold_id) for hold_id in hold_ids if hold_id]
    late, settlements = await _late_rows(bank, payment)
    follow_ups, has_more = await _follow_ups(bank, payment, [*late, *settlements])
    refusals_page = await _refused_follow_ups(visit, payment, start=visit.text("refusals"))
    refused_follow_ups = [*map(_with_all_legs, refusals_page.rows)]
    chains = chains_of(recorded.legs)  # A chain is a run of legs that pay one amount together.
    if refused_leg is not None and refused_leg.tx_id in chains and chains[refused_leg.tx_id].is_waterfall:
        # A waterfall pays one amount to several targets in order. The explanation of a refusal recognizes it by
        # `to_ceiling`, which the last leg lacks. Set it, or the text would describe a payment from several sources.
        refused_leg = attrs.evolve(refused_leg, to_ceiling=True)
    own_ids = {row.tx_id for row in recorded.legs}
    total, heading_notes = _heading(payment)
    if late:
        heading_notes.append(f"{total_text(add_up(late))} was captured after the hold had ended")
    heading_notes += _notes_on_excess(payment, follow_ups)
    if settlements:
        heading_notes.append("it was settled after it had expired (see What followed)")
    return {
        "payment": payment,
        "transaction": recorded,
        "legs": legs,
        "refunds": {leg.tx_id: await _refund_ids(bank, leg) for leg in legs},
        "captures": {hold.id: _captured_and_refunded(hold) for hold in payment.holds.values()},
        "next": offset + LEGS_PER_PAGE if recorded.legs[offset + LEGS_PER_PAGE :] else None,
        "total": total,
        "notes": heading_notes,
        "balances": await _balances_after(visit, legs),
        "originals": await _originals(bank, legs),
        "chains": chains,
        "flow": flow(recorded.legs),
        "stopped": refused_leg,
        "known": await read_background(bank, refused_leg, lambda: LOOK_S) if refused_leg else NOTHING_KNOWN,
        "holds": [*filter(None, holds)],
        "follow_ups": sorted([*follow_ups, *refused_follow_ups], key=lambda one: one.index),
        "has_more_follow_ups": has_more,
        "refusals": refusals_page,
        **await done_values(visit, lambda leg: (leg.reverses or leg.hold) in own_ids),
        "refundable": {one.tx_id: _beyond_page(one, payment) for one in await _refundable(visit, payment, legs, late)},
        "releasable": await _releasable_ids(visit, payment, filter(None, holds)),
        "accounts": await _readable_accounts(visit, [leg.source for leg in legs if leg.source and not leg.target]),
    }


async def _whole_payment(bank: BankClient, tx_id: str) -> Payment | None:
    """Return a whole transaction as one payment, given its id or the id of a leg.

    The client splits a transaction that both pays and holds into two payments. This returns the first, with the legs of
    both.
    """
    payment = await bank.get_payment(tx_id)
    if payment is not None and payment.tx_id != payment.transaction.tx_id:
        payment = await bank.get_payment(payment.transaction.tx_id)
    return None if payment is None else _with_all_legs(payment)


def _with_all_legs(payment: Payment) -> Payment:
    """Return the payment with the legs of its whole transaction, from which a page takes totals and parties."""
    return attrs.evolve(payment, account="", legs=tuple(WHOLE_BANK.counted_legs(payment.transaction.legs)))


def _heading(payment: Payment) -> tuple[str, list[str]]:
    """Return the amount that stands beside the payment's state, and notes on its other amounts.

    Once holds have ended with a capture, a state such as "refunded" is about what was captured, not what was held.
    """
    captures = captures_of(payment.holds)
    total = total_text(sums(payment))
    if not captures or payment.moved or payment.state is PaymentState.HELD:
        return total, notes(payment)
    captured = total_text(add_up(captures))
    held = [] if total == captured else [f"{total} was held"]
    return captured, [*held, *(note for note in notes(payment) if note != f"{captured} captured")]


def _notes_on_excess(payment: Payment, follow_ups: Sequence[Payment]) -> Iterator[str]:
    """Name what a `settle` has charged beyond the holds: its transfers between the accounts of the reservation."""
    pairs = {(leg.source, leg.target) for leg in payment.transaction.legs if leg.kind is LegKind.HOLD}
    for later in follow_ups:
        rows = later.transaction.legs
        transfers = [row for row in rows if row.kind is LegKind.TRANSFER and is_charge(row)]
        excess = [row for row in transfers if (row.source, row.target) in pairs]
        if excess and any(row.hold in payment.holds for row in rows):
            yield f"{total_text(add_up(excess))} more was charged by {later.transaction.tx_id}"


def _captured_and_refunded(hold: Hold) -> tuple[int, int]:
    captures = captures_of({hold.id: hold})
    return sum(row.amount for row in captures), sum(row.reversed for row in captures)


@attrs.frozen
class _BalanceAfter:
    account: str
    currency: str
    exponent: int
    balance: int | None  # None if it could not be read in time


async def _balances_after(visit: Visit, legs: Sequence[Transfer]) -> list[_BalanceAfter]:
    """Return the balance after the transaction of each account that these legs changed, if the caller may read it."""
    deadline = anyio.current_time() + LOOK_S
    leg_by_account = {name: leg for leg in filter(has_moved, legs) for name in (leg.source, leg.target)}
    balances = []
    for name in filter(visit.may_read, leg_by_account):
        leg = leg_by_account[name]
        try:
            balance = await read_balance_after(visit.bank, name, leg, lambda: max(deadline - anyio.current_time(), 0.1))
        except BankError:
            balance = None
        balances.append(_BalanceAfter(name, leg.currency, leg.exponent, balance))
    return balances


async def _originals(bank: BankClient, legs: Sequence[Transfer]) -> list[Payment]:
    """Return the payments that these legs refund, or were to refund."""
    originals: list[Payment] = []
    seen = {""}
    for leg in legs:
        if leg.reverses not in seen and (original := await _whole_payment(bank, leg.reverses)):
            originals.append(original)
            seen.update(row.tx_id for row in original.transaction.legs)
            seen.add(leg.reverses)
    return originals


async def _follow_ups(bank: BankClient, payment: Payment, late: Sequence[Transfer]) -> tuple[Sequence[Payment], bool]:
    """Return the successful follow-ups of a payment, and whether there are more than FOLLOW_UPS_MAX."""
    row_ids = [row.tx_id for hold in payment.holds.values() for row in hold.rows if row.kind is not LegKind.EXPIRE]
    row_ids += [row.tx_id for row in late]
    refunded = [row for row in charges_of(payment.legs, payment.holds) if row.reversed]
    for row in refunded[:FOLLOW_UPS_MAX]:
        row_ids += await _refund_ids(bank, row)
    seen = {leg.tx_id for leg in payment.transaction.legs}
    follow_ups: list[Payment] = []
    for row_id in row_ids:
        if row_id not in seen and (follow_up := await bank.get_payment(row_id)):
            if len(follow_ups) == FOLLOW_UPS_MAX:
                return follow_ups, True
            follow_ups.append(follow_up)
            seen.update(leg.tx_id for leg in follow_up.transaction.legs)
    return follow_ups, len(refunded) > FOLLOW_UPS_MAX


async def _refund_ids(bank: BankClient, leg: Transfer) -> Sequence[str]:
    """Return the ids of the rows that paid a leg back. The leg itself has only the refunded sum."""
    found = await bank.get_transfer_status(leg.tx_id) if leg.reversed else None
    return () if found is None else found.reversals


async def _refused_follow_ups(visit: Visit, payment: Payment, start: str) -> Found[Payment]:
    """Find the refused follow-ups. This takes a search, because the ledger links only those that took effect.

    A refund or a capture involves the same accounts as the original leg. So if all legs share an account, only that
    account's history is searched. `start` says where to continue an earlier search.
    """
    if not payment.legs:
        return Found([], "", timed_out=False)
    first = payment.legs[0]
    shared = [
        name for name in (first.source, first.target) if all(name in (leg.source, leg.target) for leg in payment.legs)
    ]
    readable = await _readable_accounts(visit, shared)
    # Prefer an account with a floor. External accounts have none, and tend to have many more rows to search.
    account = min(readable, key=lambda name: readable[name].floor == NO_FLOOR, default=None)
    ids = {row.tx_id for row in (*payment.legs, *captures_of(payment.holds))}
    wanted = PaymentConditions(
        since=payment.time_ns,
        state=PaymentState.REFUSED,
        where=lambda later: any((leg.reverses or leg.hold or leg.named_hold) in ids for leg in later.transaction.legs),
        newest_first=False,
    )
    return await find_payments(visit.bank, wanted, start, account=account)


async def _refundable(
    visit: Visit, payment: Payment, legs: Sequence[Transfer], late: Sequence[Transfer]
) -> list[Transaction]:
    """Return what gets a button for a refund: the payment, and the captures of these legs' holds."""
    if not visit.may_write:
        return []
    holds, leg_ids = holds_of(legs, payment.holds), {leg.tx_id for leg in legs}
    captures = filter(is_refundable, [*captures_of(holds), *(row for row in late if row.named_hold in leg_ids)])
    ids = [tx_id for tx_id in dict.fromkeys(map(transaction_id, captures)) if tx_id != payment.transaction.tx_id]
    later = [await visit.bank.get_transaction(tx_id) for tx_id in ids[:FOLLOW_UPS_MAX]]
    return [one for one in (payment.transaction, *later) if one and await is_offered(visit, Refund(one))]


def _beyond_page(refundable: Transaction, payment: Payment) -> bool:
    """Whether a later transaction has charged more than this payment's holds, so that its button must name it."""
    own_ids = {leg.tx_id for leg in payment.transaction.legs}
    charges = [leg for leg in refundable.legs if is_refundable(leg) and leg.tx_id not in own_ids]
    return any((leg.hold or leg.named_hold) not in own_ids for leg in charges)


async def _releasable_ids(visit: Visit, payment: Payment, holds: Iterable[Hold]) -> list[str]:
    """Return the ids that get a button for a release: one for each open hold or reservation that the page shows."""
    releases = {}
    for hold in holds:
        if visit.may_write and hold.held:
            placing = payment if hold.id in payment.holds else await visit.bank.get_payment(hold.id)
            if placing is not None and hold.id in placing.holds:
                release = Release.of(visit, placing, hold.id)
                releases[release.subject_id] = release
    return [subject_id for subject_id, release in releases.items() if await is_offered(visit, release)]


async def _late_rows(bank: BankClient, payment: Payment) -> tuple[list[Transfer], list[Transfer]]:
    """Return what was charged after a hold of the payment had ended. The hold itself does not know of that.

    The first list has the captures. The second has a leg of each `settle` that paid by transfers instead.
    """
    # A hold that found nothing to reserve is not in `holds`, but can still get a late capture.
    states = {hold.id: hold.state for hold in payment.holds.values()}
    placing = [leg for leg in payment.transaction.legs if leg.ok and leg.kind is LegKind.HOLD]
    ended = [leg for leg in placing if states.get(leg.tx_id) is not HoldState.OPEN]
    expired = [leg for leg in placing if states.get(leg.tx_id) in (HoldState.EXPIRED, HoldState.DUE)]
    node = NodeReads(bank, LINEARIZABLE, lambda: HISTORY_S)
    return await find_late_captures(node, ended, first_pages_only=True), await find_late_charges(node, expired)


async def _readable_accounts(visit: Visit, names: Iterable[str]) -> dict[str, Account]:
    """Return those of these accounts that exist, and that the caller may see."""
    found = {}
    for name in filter(visit.may_read, dict.fromkeys(names)):
        with suppress(AccountNotFound):
            found[name] = await visit.bank.get_account(name)
    return found
