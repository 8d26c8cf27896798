"""Make the payments again that a restored bank has lost.

The bank decides each payment again, and a refusal would use up its id. So the payments go in their first order, and
each is sent only after a dry run has given its first amounts. The database does not know all of that order:

- Payments that shared a log entry have the same index. Dry runs search for an order that works.
- The old bank may have paid an entry whose outcome was never recorded, and a recorded payment may have spent that
  money. Such a pending entry is sent, too, if it is needed. Its handler runs later, with its next sender.

All lost payments are marked before the first is sent. So the senders stay stopped if this process dies halfway.
"""

from collections.abc import Sequence
from math import factorial
from random import Random
from typing import Final

from bankd.client import Transaction
from bankd.client.dry_run_operations import DryRunOperations
from bankd.client.operations import Client
from bankd.errors import BankError
from bankd.sql.core import requests
from bankd.sql.core.checking import lost_ranges
from bankd.sql.core.database import S
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.sender import Sender, failure
from bankd.types import LINEARIZABLE

ORDERS_MAX: Final = 200  # dry runs in one search; enough for every order of 5 payments
ORDERS_EACH_MAX: Final = 6  # the same, in the searches that try one pending entry after the other
UNRECORDED_MAX: Final = 200  # pending entries that are tried; each sender leaves at most one when the bank fails
CLOCK_SKEW_NS: Final = 5 * 10**9  # between the machines of the application

Differences = dict[Entry, str]  # says for some entries how their outcome is wrong


async def resend(sender: Sender[S]) -> int:
    """Resend all lost payments, and return their number."""
    for low, high in await lost_ranges(sender):
        await sender.entries.mark_lost(low, high)
    count = 0
    while group := await sender.entries.first_lost():
        if pruned := [entry for entry in group if not entry.request]:
            await _find_pruned(sender, pruned[0])
            continue
        for entry in await _rehearse(sender, group):
            transaction = await requests.submit(sender.bank, requests.decode(entry))
            if difference := _difference(entry, transaction):  # Another client has written since the dry run.
                raise _differs(entry, difference)
            if entry.state == State.LOST:
                count += await _record(sender, entry, transaction)
    return count


async def _find_pruned(sender: Sender[S], entry: Entry) -> None:
    """Record a payment that has no legs any more. The bank has it if a newer backup was restored meanwhile."""
    payment = await sender.look_up(entry.tx_id)
    if payment is None or _difference(entry, payment):
        raise _differs(entry, "prune has erased its legs")
    await _record(sender, entry, payment)


async def _record(sender: Sender[S], entry: Entry, paid: Transaction) -> bool:
    async with sender.entries.database.transaction() as session:
        return await sender.entries.set_outcome(session, entry, State.DONE, entry.outcome, paid.index, paid.time_ns)


async def _rehearse(sender: Sender[S], group: list[Entry]) -> list[Entry]:
    """Return the payments of one log entry in an order that works, with the pending entries that they need."""
    order, differences = await _search_order(sender.bank, group, ORDERS_MAX)
    if not differences:
        return order
    recorded_ns = min(entry.ended_ns for entry in group)
    sendable = await sender.entries.sendable(recorded_ns + CLOCK_SKEW_NS, UNRECORDED_MAX)
    unrecorded = [entry for entry in sendable if _may_have_preceded(entry, group)]
    trials = [([entry], ORDERS_EACH_MAX) for entry in unrecorded] + [(unrecorded, ORDERS_MAX)] if unrecorded else []
    for added, orders_max in trials:
        longer_order, remaining = await _search_order(sender.bank, [*added, *order], orders_max)
        if not remaining:
            return await _without_needless(sender.bank, longer_order)
    raise _differs(*next(iter(differences.items())))


def _may_have_preceded(pending: Entry, group: Sequence[Entry]) -> bool:
    had_to_wait = any(lost.id < pending.id and lost.key_set & pending.key_set for lost in group)
    return requests.has_legs(pending) and not had_to_wait


async def _search_order(bank: Client, order: list[Entry], orders_max: int) -> tuple[list[Entry], Differences]:
    """Return the best order that was found, and the lost payments that still differ in it."""
    tried: dict[tuple[Entry, ...], Differences] = {}
    random = Random(0)
    while True:
        differences = await _dry_run(bank, order)
        tried[tuple(order)] = _of_lost(differences)
        if not _of_lost(differences) or len(tried) == min(orders_max, factorial(len(order))):
            best = min(tried, key=lambda candidate: len(tried[candidate]))
            return list(best), tried[best]
        # Usually a payment came before its money. Otherwise, another payment may have taken its money.
        fitting = [entry for entry in order if entry not in differences]
        order = [*fitting, *differences]
        if tuple(order) in tried:
            order = [*differences, *fitting]
        while tuple(order) in tried:
            random.shuffle(order)


async def _without_needless(bank: Client, order: list[Entry]) -> list[Entry]:
    """Leave out the pending entries that are not needed. They might take the money of a later lost payment."""
    for pending in [entry for entry in reversed(order) if entry.state == State.PENDING]:
        shorter = [entry for entry in order if entry is not pending]
        if not _of_lost(await _dry_run(bank, shorter)):
            order = shorter
    return order


async def _dry_run(bank: Client, order: Sequence[Entry]) -> Differences:
    dry_run = await DryRunOperations.dry_run(bank, [requests.decode(entry) for entry in order], read=LINEARIZABLE)
    differences = {}
    for entry, result in zip(order, dry_run.results, strict=True):
        assert isinstance(result, Transaction), "the request was a transaction"
        if difference := _difference(entry, result):
            differences[entry] = difference
    return differences


def _of_lost(differences: Differences) -> Differences:
    return {entry: difference for entry, difference in differences.items() if entry.state == State.LOST}


def _difference(entry: Entry, transaction: Transaction) -> str:
    if not transaction.ok:
        return str(transaction.error)
    if entry.state == State.LOST and (amounts := requests.encode_amounts(transaction)) != entry.outcome:
        return f"its legs now have the amounts {amounts}, and first had {entry.outcome}"
    return ""


def _differs(entry: Entry, difference: str) -> BankError:
    message = f"{entry.tx_id} cannot be resent: {difference} (fix the cause or dismiss the id, and resend again)"
    return failure("RESEND_DIFFERS", message, client_tx_id=entry.tx_id)
