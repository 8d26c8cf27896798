"""Pay neighbouring entries without handlers in one request, and record them in one transaction.

A *group* goes through the three steps of sender.py together. The bank decides the transactions of a request in order,
so each gets the outcome that it would get alone.

This is a fast path of `run` and `flush`. It records payments and refusals, all or none: a refusal that stayed pending
could be paid after a restore, with the money of a later entry. Id conflicts and failures are left to `Sender.finish`,
which sends the same ids again, one at a time.

A crash, or a failure of either store, can leave a whole group paid but unrecorded. The next worker begins with the
oldest pending entries, and so records that group before it pays a later one. resending.py deals with a bank that is
restored before then.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import takewhile
from typing import Final

from bankd.errors import BankError, TransferRefused
from bankd.sql.core import requests
from bankd.sql.core.background import log
from bankd.sql.core.database import FORMAT
from bankd.sql.core.entries import Entry
from bankd.sql.core.sender import Outcome, Sender, log_unawaited

# A group must fit into one request, because only that keeps its order. It must also fit into `resending.BATCH_LEGS`,
# and stay well below `resending.UNRECORDED_MAX`.
GROUP_LEGS_MAX: Final = 100


def leading_group(entries: Iterable[Entry], may_try: Callable[[Entry], bool]) -> list[Entry]:
    """Return the first of these pending entries, as far as they may be paid together.

    An entry with a handler ends the group, because that handler may cancel the next entry. So does an entry that may
    have to wait for another (ordering.py), and a call, whose legs depend on the payments before it.
    """
    group: list[Entry] = []
    keys: set[str] = set()
    legs_left = GROUP_LEGS_MAX
    for entry in entries:
        if entry.handler or entry.format > FORMAT or not keys.isdisjoint(entry.key_set):
            break
        legs = requests.leg_count(entry)
        if not 0 < legs <= legs_left or requests.named_ids(entry) or not may_try(entry):
            break
        group.append(entry)
        keys |= entry.key_set
        legs_left -= legs
    return group


async def try_to_pay[S](sender: Sender[S], group: Sequence[Entry]) -> set[str]:
    """Pay a group, and return the ids that are now recorded. The caller must finish the others singly."""
    # One entry may be at fault, for example with a missing permission or a locked row. It must not stop the others.
    failures: tuple[type[Exception], ...] = (BankError, *sender.entries.database.errors)
    try:
        return await _pay(sender, group)
    except failures as error:
        log.debug("the group from %s on has failed with %s, and is sent singly", group[0].tx_id, type(error).__name__)
        return set()


async def _pay[S](sender: Sender[S], group: Sequence[Entry]) -> set[str]:
    # Stop at the first entry that has changed since it was read, or must wait. A later entry may need its money.
    sendable = set(await sender.entries.sendable_between(group[0].id, group[-1].id))
    ready = list(takewhile(sendable.__contains__, group))
    if not ready:
        return set()
    for entry in ready:
        sender.require_own(entry)
    await sender.require_last_payment(await sender.entries.last_payment())
    results = await sender.bank.submit_many([requests.decode(entry) for entry in ready])
    outcomes: dict[Entry, Outcome] = {}
    for entry, result in zip(ready, results, strict=True):
        if result.ok:
            outcomes[entry] = result
        elif isinstance(result.error, TransferRefused) and result.index:  # The bank has recorded the refusal.
            outcomes[entry] = await sender.submit(entry)  # Only the answer to a single write explains its refusal.
    async with sender.entries.limited_transaction() as session:
        recorded = {
            one: await sender.record(one, outcome, session, is_awaited=False) for one, outcome in outcomes.items()
        }
    for entry, outcome in recorded.items():
        if isinstance(outcome, BankError):
            log_unawaited(entry, outcome)
    return {entry.tx_id for entry, outcome in recorded.items() if outcome is not None}
