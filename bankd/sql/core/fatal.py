"""Keep a handler that ends its process from stopping all other background payments.

If a handler calls `sys.exit`, crashes, or is killed for its memory, its entry stays pending, and the next worker would
try that entry first again.

Such a death leaves one trace: the entry is pending, although the bank has decided it. A starting worker *suspects* each
such entry. Before it tries a suspect, it commits an *attempt* to `bankd_checkpoints`, and it deletes that afterwards.
No other entry costs a write.

Most suspects are harmless, as after a deploy, so they keep their place: a purchase that overtook its top-up would be
refused for good. An attempt may also be that of another worker, which is still running. But if it is still there after
CONFIRM_S, a process has ended during it. The worker then pauses that entry, and its first step goes over the pending
entries in three passes, from the safest to the riskiest:

1. The entries whose handler has no suspect.
2. The other entries that are no suspects.
3. The suspects.

Several suspects may mean that a handler is fatal for all its entries, so those wait a little, too.
"""

import time
from collections import defaultdict
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from enum import Enum, auto
from typing import Any, Final

import attrs

from bankd.sql.core.background import log
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.results import failure
from bankd.sql.core.sender import Postponed, Sender

# By default, systemd gives up a service after five starts in 10 seconds. These pauses keep a worker up for longer.
# They end in the order of the passes, so that a fatal entry cannot starve the others of its handler.
HANDLER_PAUSE_S: Final = 10.0  # of the other entries of a handler with suspects
UNTRIED_PAUSE_S: Final = 13.0  # of a suspect without an attempt
# The two pauses above end this much earlier for a handler in which no attempt has ended a process. Otherwise the new
# entries of a fatal handler would end each worker before the worker reaches the entries of a healthy handler.
UNPROVEN_LEAD_S: Final = 4.0
PAUSE_S_MIN: Final = 15.0  # of one entry; it doubles with each attempt
PAUSE_S_MAX: Final = 300.0
CONFIRM_S: Final = 3.0  # how long a starting worker waits for an attempt to end
_PREFIX: Final = "attempt:"  # begins the name of the row, and the id follows


@attrs.frozen
class _Suspect:
    attempts: int  # that have ended with their process
    due_s: float  # by the monotonic clock


class _Pass(Enum):
    OTHER_HANDLERS = auto()
    NO_SUSPECTS = auto()
    ALL = auto()


@attrs.define(eq=False)
class Suspects:
    """The suspects of one worker. Call `read_attempts` first, until it returns True."""

    _current: _Pass = _Pass.OTHER_HANDLERS
    _by_handler: defaultdict[str, dict[str, _Suspect]] = attrs.Factory(lambda: defaultdict(dict))  # and by id
    _with_attempts: set[str] = attrs.Factory(set)  # the handlers in which a process has ended
    _started_s: float = 0.0
    _first_seen: Collection[str] | None = None  # the ids that had an attempt at the first look

    async def read_attempts(self, sender: Sender[Any]) -> bool:
        """Pause each entry in whose attempt a process has ended. Delete the attempts of entries that have ended.

        Return False if it is too early to say. The caller must then wait for CONFIRM_S, and call this again.
        """
        database = sender.entries.database
        tx_ids = await database.rows_named(_PREFIX)
        if self._first_seen is None:
            self._first_seen = set(tx_ids)
            if tx_ids:
                return False
        self._started_s = time.monotonic()
        for tx_id in filter(self._first_seen.__contains__, tx_ids):
            entry = await sender.entries.find(tx_id)
            if entry is None or entry.state != State.PENDING:
                await _delete_attempt(sender, tx_id)
            elif row := await database.read_checkpoint(_PREFIX + tx_id):
                pause_s = min(PAUSE_S_MIN * 2 ** min(row["attempts"] - 1, 10), PAUSE_S_MAX)
                self._by_handler[entry.handler][tx_id] = _Suspect(row["attempts"], self._started_s + pause_s)
                self._with_attempts.add(entry.handler)
                log.error(
                    "a worker has not come back from finishing %s, so the entry waits for %g s. Unless that worker was "
                    "stopped or is still busy, look at the handler %r, which may exit, crash, or run out of memory",
                    tx_id, pause_s, entry.handler,
                )  # fmt: skip
        return True

    def end_pass(self) -> bool:
        """Note that a pass over all pending entries has ended. Return whether another must follow at once."""
        if self._current is _Pass.ALL or not any(self._by_handler.values()):
            self._current = _Pass.ALL
            return False
        self._current = _Pass.NO_SUSPECTS if self._current is _Pass.OTHER_HANDLERS else _Pass.ALL
        return True

    @asynccontextmanager
    async def guard(self, sender: Sender[Any], entry: Entry) -> AsyncIterator[None]:
        """Wrap the sending of an entry, and its handler. Raises Postponed."""
        tx_id, suspects = entry.tx_id, self._by_handler[entry.handler]
        is_untested = self._current is _Pass.OTHER_HANDLERS and entry.handler and tx_id not in suspects
        if is_untested and entry.state == State.PENDING and await sender.bank.get_transaction(tx_id) is not None:
            suspects[tx_id] = _Suspect(attempts=0, due_s=0.0)
            log.warning(
                "the bank has decided %s, but its handler %r has not finished, so this worker will run it again",
                tx_id, entry.handler,
            )  # fmt: skip
        if self._with_attempts and suspects and self._must_wait(entry):
            has_failed = tx_id in suspects and suspects[tx_id].attempts
            message = f"the handler {entry.handler!r} of {tx_id} has ended a process, so it is paused"
            raise Postponed(failure("NOT_RECORDED", message, handler=entry.handler) if has_failed else None)
        if (suspect := suspects.pop(tx_id, None)) is None:
            yield
            return
        database = sender.entries.database
        with suppress(*database.errors):  # A role that may not write the attempt must still finish the entry.
            async with sender.entries.transaction() as session:
                await database.put_checkpoint(session, _PREFIX + tx_id, {"attempts": suspect.attempts + 1})
        try:
            yield
        except Exception:  # The process lives on. SystemExit is no Exception, and leaves the attempt in place.
            await _delete_attempt(sender, tx_id)
            raise
        await _delete_attempt(sender, tx_id)

    def _must_wait(self, entry: Entry) -> bool:
        """Return whether an entry whose handler has suspects must wait."""
        now_s = time.monotonic() + (0 if entry.handler in self._with_attempts else UNPROVEN_LEAD_S)
        are_several = sum(map(len, self._by_handler.values())) > 1
        if (suspect := self._by_handler[entry.handler].get(entry.tx_id)) is None:
            return self._current is _Pass.OTHER_HANDLERS or (are_several and now_s < self._started_s + HANDLER_PAUSE_S)
        return self._current is not _Pass.ALL or now_s < max(suspect.due_s, self._started_s + UNTRIED_PAUSE_S)


async def _delete_attempt(sender: Sender[Any], tx_id: str) -> None:
    with suppress(*sender.entries.database.errors):  # The next worker deletes it, or pauses the entry once.
        await sender.entries.database.delete_rows([_PREFIX + tx_id])
