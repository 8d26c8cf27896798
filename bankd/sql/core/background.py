"""Repeat the background work of an outbox or a mirror, through outages of the database and of the bank."""

import logging
import threading
from collections.abc import Awaitable, Callable
from math import inf
from time import monotonic
from typing import Final

import anyio

from bankd.errors import BankError, BankReplaced
from bankd.sql.core.database import Database, Misconfigured

log: Final = logging.getLogger("bankd.sql")

RETRY_S_MIN: Final = 0.5
RETRY_S_MAX: Final = 10.0  # the longest time that work stays undone after an outage has ended
DRAIN_S: Final = 60.0  # After a deploy, the old instance may run for so long. Its replacement is no error until then.
SPELL_GAP_S: Final = 150.0  # An idle outbox finds out that it is replaced only once a minute.


async def repeat[S](
    name: str, step: Callable[[], Awaitable[float]], database: Database[S], stop: threading.Event | None
) -> None:
    """Run `step` again and again. It returns the seconds to wait before the next one.

    A blocking caller passes `stop`. An async caller passes None, and cancels the task.
    """
    retry_s = 0.0  # the current backoff; 0 if the last step has succeeded
    first_s = last_s = -inf  # when the bank was first and last found to be replaced, in one spell
    while stop is None or not stop.is_set():
        try:
            wait_s = await step()
        except Exception as error:
            if is_permanent(error):
                raise
            needs_traceback = not retry_s and not isinstance(error, BankError)
            wait_s = retry_s = min(max(2 * retry_s, RETRY_S_MIN), RETRY_S_MAX)
            is_draining = False
            if isinstance(error, BankError) and error.reason == BankReplaced.reason:
                now_s = monotonic()
                first_s, last_s = first_s if now_s < last_s + SPELL_GAP_S else now_s, now_s
                is_draining = now_s < first_s + DRAIN_S
            say = log.warning if is_draining else log.error
            say("the %s failed, and tries again in %g s: %s", name, wait_s, error, exc_info=needs_traceback)
            database.recover()
        else:
            if retry_s:
                log.warning("the %s works again", name)
            retry_s = 0.0
        if stop is None:
            await anyio.sleep(wait_s)
        else:
            stop.wait(wait_s)


def is_permanent(error: Exception) -> bool:
    """Whether only a restart can help. A client is pinned to its first cluster id, and a restore changes that id."""
    if isinstance(error, BankError):
        return error.reason in ("WRONG_CLUSTER", "CLIENT_CLOSED")
    return isinstance(error, Misconfigured)
