"""Keep a handler that ends its process from stopping all other background payments.

A *handler* is the application's callback for the outcome of an *entry*, a payment in the outbox. If it calls
`sys.exit`, crashes, or is killed for its memory, the entry stays pending, and the next worker would try it first again.

Such a death leaves one trace: the entry is pending, although the bank has decided it. So in its first pass over the
pending entries, a worker *suspects* each such entry, and sends the others first. Most suspects are harmless, as after a
deploy. So the next pass tries them, but first commits an *attempt* to `bankd_checkpoints`, and deletes it afterwards. A
worker that finds an attempt knows that the process has ended during it, and pauses the entry. No other entry costs a
write.
"""

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import attrs

from bankd.sql.core.background import log
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.sender import Sender

# The pause doubles with each attempt. The first is long enough that systemd, which by default gives up after five
# starts in 10 seconds, keeps restarting the worker.
PAUSE_S_MIN: Final = 15.0
PAUSE_S_MAX: Final = 300.0
_PREFIX: Final = "attempt:"  # begins the name of the row, and the id follows


class Postponed(Exception):
    """The entry is a suspect whose turn has not come, or it waits for one."""


@attrs.frozen
class _Suspect:
    attempts: int  # that have ended with their process
    due_s: float  # by the monotonic clock


@attrs.define(eq=False)
class Suspects:
    """The suspects of one worker. The worker ends the first pass by clearing `is_first_pass`."""

    is_first_pass: bool = True
    _by_id: dict[str, _Suspect] = attrs.field(factory=dict)

    async def read_attempts(self, sender: Sender[Any]) -> None:
        """Pause each entry in whose attempt a process has ended. Delete the attempts of entries that have ended."""
        database = sender.entries.database
        for tx_id in await database.rows_named(_PREFIX):
            entry = await sender.entries.find(tx_id)
            if entry is None or entry.state != State.PENDING:
                await self._clear(sender, tx_id)
            elif row := await database.read_checkpoint(_PREFIX + tx_id):
                pause_s = min(PAUSE_S_MIN * 2 ** min(row["attempts"] - 1, 10), PAUSE_S_MAX)
                self._by_id[tx_id] = _Suspect(row["attempts"], time.monotonic() + pause_s)
                log.error(
                    "a worker's process has ended while it finished %s, so the entry waits for %g s. Look at its "
                    "handler %r: it may call sys.exit, crash, or use too much memory",
                    tx_id, pause_s, entry.handler,
                )  # fmt: skip

    @asynccontextmanager
    async def guard(self, sender: Sender[Any], entry: Entry) -> AsyncIterator[None]:
        """Wrap the sending of an entry, and its handler. Raises Postponed."""
        tx_id = entry.tx_id
        is_untested = self.is_first_pass and entry.handler and entry.state == State.PENDING and tx_id not in self._by_id
        if is_untested and await sender.bank.get_transaction(tx_id) is not None:
            self._by_id[tx_id] = _Suspect(attempts=0, due_s=0.0)
            log.warning(
                "the bank has decided %s, but its handler %r has not finished. In case that handler has ended a "
                "process, this worker sends the other entries first",
                tx_id, entry.handler,
            )  # fmt: skip
        if (suspect := self._by_id.get(tx_id)) is None:
            yield
            return
        if self.is_first_pass or time.monotonic() < suspect.due_s:
            raise Postponed
        database = sender.entries.database
        with suppress(*database.errors):  # A role that may not write the attempt must still finish the entry.
            async with sender.entries.transaction() as session:
                await database.put_checkpoint(session, _PREFIX + tx_id, {"attempts": suspect.attempts + 1})
        try:
            yield
        except Exception:  # The process lives on. SystemExit is no Exception, and leaves the attempt in place.
            await self._clear(sender, tx_id)
            raise
        await self._clear(sender, tx_id)

    async def _clear(self, sender: Sender[Any], tx_id: str) -> None:
        self._by_id.pop(tx_id, None)
        with suppress(*sender.entries.database.errors):  # The next worker deletes it, or pauses the entry once.
            await sender.entries.database.delete_rows([_PREFIX + tx_id])
