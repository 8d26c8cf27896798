"""Define `Driver`, the interface through which the methods of a client do their I/O.

A driver owns the connections and the clock. It sends a call, retries it until its timeout, and returns the decoded
result. The blocking driver has the same coroutines as the async one, but they never suspend. So each client method is
written only once (client/operations.py).
"""

from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from bankd.client.core.batches import USUAL_PACE, Batch, BatchRow, Pace
from bankd.client.core.pending import ClientCall
from bankd.client.retry import RetryPolicy
from bankd.client.toolkit.options import ONE_TRY


class WatchDriver(Protocol):
    """The part of a driver that a watch needs."""

    def now(self) -> float:
        """Return the seconds of a clock that never steps back."""

    async def sleep(self, seconds: float) -> None: ...

    async def run[T](self, call: ClientCall[T], timeout_s: float) -> T: ...


class Driver(WatchDriver, Protocol):
    """A driver makes calls, either on an event loop (`AioDriver`) or in the thread of the caller (`SyncDriver`)."""

    def make_id(self) -> str: ...

    def make_ids(self, count: int) -> list[str]: ...

    def known_addresses(self) -> tuple[str, ...]: ...

    def pinned_to(
        self, address: str, retry: RetryPolicy = ONE_TRY, *, any_bank: bool = False
    ) -> "AbstractAsyncContextManager[Driver]":
        """Return a driver that speaks only to the node at `address`, which must belong to the same cluster.

        With `any_bank`, the node need not have the client's ledger. So even a node with an empty disk can be asked for
        its status.
        """

    def for_watch(self) -> AbstractAsyncContextManager[WatchDriver]:
        """Return the driver for one watch.

        The watches of a client share a connection, which ends with the last of them. It carries no other calls, so
        that no payment waits behind pages of changes.
        """

    async def run_row[T](self, row: BatchRow[T], timeout_s: float) -> T:
        """Make one transfer or transaction. A failure is in the result, except for InvalidArgument, which is raised."""

    async def run_batches[T](self, batches: Iterable[Batch[T]], timeout_s: float, pace: Pace = USUAL_PACE) -> list[T]:
        """Send the batches, and return their results in order. Each batch has `timeout_s` seconds."""

    async def run_all[T](self, functions: Sequence[Callable[[], Coroutine[Any, Any, T]]]) -> list[T]:
        """Call the functions concurrently, and return their results in order."""
