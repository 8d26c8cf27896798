"""Limit how many long requests run concurrently, and cancel a request when its caller disconnects.

`Places` is a semaphore that is fair among callers, and a "place" is one of its slots. A caller gets another place only
while it holds fewer places than are free. So one caller alone gets half of the places, a second caller half of the
rest, and the last free place goes only to a caller that has none.
"""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import anyio
import attrs
from anyio.lowlevel import RunVar
from starlette.requests import ClientDisconnect
from starlette.types import Receive

from bankd.client import BankClient
from bankd.errors import Code, Overloaded, Refusal


@attrs.define
class _Use:
    """The state of one `Places` in one event loop: each caller's places, and an event for the next release."""

    taken: Counter[BankClient] = attrs.field(factory=Counter)
    freed: anyio.Event = attrs.field(factory=anyio.Event)


class Places:
    """The places for one kind of request. Each event loop, and so each worker, has `count` of them."""

    def __init__(self, requests: str, count: int) -> None:
        self.count = count
        self._requests = requests  # the kind of request, such as "reports", for the error message
        self._uses = RunVar[_Use](requests)

    @asynccontextmanager
    async def take(self, caller: BankClient, *, wait: bool = False) -> AsyncIterator[None]:
        """Hold a place. Each token or name has a client of its own, so the client stands for the caller.

        Raises:
          Overloaded: the caller has its share already. With `wait`, it waits for a place instead.
        """
        if (use := self._uses.get(None)) is None:
            use = _Use()
            self._uses.set(use)
        while use.taken[caller] >= self.count - use.taken.total():
            if not wait:
                raise self._refusal(use.taken[caller])
            await use.freed.wait()
        use.taken[caller] += 1
        try:
            yield
        finally:
            use.taken -= Counter([caller])  # This also forgets a caller that has no place left.
            use.freed.set()
            use.freed = anyio.Event()

    def _refusal(self, taken: int) -> Overloaded:
        message = (
            f"too many {self._requests} are under way: you have {taken}, and the limit for one caller is "
            f"{self.count // 2}, or less while others have some (try again in a second)"
        )
        return Overloaded(Refusal(Code.RESOURCE_EXHAUSTED, "OVERLOADED", message, retryable=True))


# One caller gets at most 128 of these. Its client has room for 256 calls, so the other half remains for payments.
LONG_POLLS: Final = Places("long polls", 256)
STATEMENTS: Final = Places("statements", 8)  # The API keeps each in memory as a whole.
REPORTS: Final = Places("reports", 8)  # A trial balance is also kept in memory as a whole.


@asynccontextmanager
async def while_connected(receive: Receive) -> AsyncIterator[None]:
    """Cancel the block when the caller closes its connection. This discards what is left of the request's body.

    Raises:
      ClientDisconnect: the block was cancelled. The middleware in guard.py then ends the request.
    """

    async def wait_gone() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass
        raise ClientDisconnect

    try:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(wait_gone)
            yield
            tasks.cancel_scope.cancel()
    except ExceptionGroup as group:
        # The first error has cancelled the other task. Unwrap it, because callers expect no ExceptionGroup.
        first = group.exceptions[0]
        while isinstance(first, ExceptionGroup):  # The block has a task group of its own.
            first = first.exceptions[0]
        raise first from first.__cause__
