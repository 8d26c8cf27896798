"""Record a payment that the bank has made, and that a restored database has forgotten. Its id is never sent."""

import attrs

from bankd.client import Transaction
from bankd.core.labels import OUTBOX_LABEL
from bankd.sql.core import requests
from bankd.sql.core.background import log
from bankd.sql.core.database import S
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.results import Pending
from bankd.sql.core.sender import DISMISSED_HANDLER, PAID_AFTER_ALL, Sender, id_conflict


async def adopt(sender: Sender[S], tx_id: str, handler: str, data: str) -> Transaction:
    """Record the payment as done, together with one run of the handler. Raises Pending or IdConflict."""
    entries = sender.entries
    with sender.as_pending(tx_id):
        payment = await _own_payment(sender, tx_id)
        await sender.require_last_payment(await entries.last_payment())
        async with entries.transaction() as session:
            await entries.note_paid(session, [tx_id], PAID_AFTER_ALL)
        await _finish_earlier(sender, payment)
        entry = await entries.find(tx_id)
    if entry is not None and entry.state == State.PENDING and not _has_other_data(entry, handler, data):
        try:  # Its own handler and data go first. Another handler may just have added it.
            await sender.finish(tx_id, is_for_caller=True)
        except Pending as error:
            if not handler or error.reason not in ("NOT_RECORDED", "HANDLER_UNKNOWN"):
                raise
    with sender.as_pending(tx_id):
        while (entry := await entries.find(tx_id)) is not None:
            if entry.state == State.DISMISSED or entry.handler == DISMISSED_HANDLER:
                raise LookupError(f"{tx_id} was dismissed, so it is never handled again")
            is_recorded = entry.state in (State.DONE, State.LOST)
            if is_recorded and handler in ("", entry.handler) and not _has_other_data(entry, handler, data):
                return payment
            if is_recorded and entry.handler:
                break
            adopted = attrs.evolve(entry, handler=handler, data=data)
            if not is_recorded:
                adopted = attrs.evolve(adopted, request=requests.rebuild(payment), digest=requests.digest_of(payment))
            if await sender.record(adopted, payment, None, replaces=entry) is not None:
                if entry.handler and not handler:  # A wrong `add` looks like a handler whose legs a deploy has changed.
                    log.error(
                        "%s is adopted without its handler %r, because the bank has paid other legs than were added. "
                        "If that handler must run, call adopt again with then and data",
                        tx_id, entry.handler,
                    )  # fmt: skip
                return payment
    if entry is None:  # A check from the start has dropped the row meanwhile.
        return await adopt(sender, tx_id, handler, data)
    # Inside `as_pending`, this would become Pending, and the caller would retry forever.
    raise id_conflict(f"the handler {entry.handler!r} has already run for {tx_id}, with the data of its entry", tx_id)


async def _finish_earlier(sender: Sender[S], payment: Transaction) -> None:
    """Finish the pending entries that the bank decided before a payment, so that handlers run in their first order.

    Handlers add such entries during a repair, and `only_in_bank` need not list them. An adopted payment has lost its
    keys, so nothing else keeps an earlier handler from running later, and overwriting what this payment delivers.
    """
    earlier: dict[Entry, int] = {}  # the log index of each
    after = 0
    while True:
        while batch := await sender.entries.pending_after(after):
            for entry in batch:
                decided = await sender.bank.get_transaction(entry.tx_id) if entry.handler else None
                if decided is not None and decided.index < payment.index:
                    earlier[entry] = decided.index
            after = batch[-1].id
        if not earlier:
            return
        oldest = min(earlier, key=lambda entry: earlier[entry])
        del earlier[oldest]
        await sender.finish(oldest.tx_id)  # Its handler may add the next one. If it fails, no later one may run.


def _has_other_data(entry: Entry, handler: str, data: str) -> bool:
    """Whether `adopt` was given a handler and data, and the entry has other data. A pruned entry has none."""
    return bool(handler and entry.data) and data not in ("null", entry.data)


async def _own_payment(sender: Sender[S], tx_id: str) -> Transaction:
    payment = await sender.bank.get_transaction(tx_id)
    if payment is None or not payment.ok:
        raise LookupError(f"the bank has not paid {tx_id}, so there is nothing to adopt")
    if payment.tx_id != tx_id:
        raise LookupError(f"{tx_id} is only a leg: adopt {payment.tx_id}")
    if payment.labels.get(OUTBOX_LABEL) != sender.name:
        raise LookupError(f"{tx_id} is no payment of the outbox {sender.name!r} (see its label {OUTBOX_LABEL})")
    return payment
