"""What every driver offers to the methods of a client, and how a blocking client runs these methods."""

from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import wraps
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar

from bankd.client.core.pending import Call
from bankd.client.core.transfers import TransferBatch, TransferRow
from bankd.client.options import ONE_TRY
from bankd.client.results import (
    Transfer,
)
from bankd.client.retry import RetryPolicy

P = ParamSpec("P")
T = TypeVar("T")


class Driver(Protocol):
    """Makes calls: on an event loop (`AioDriver`), or in the thread of the caller (`SyncDriver`)."""

    def now(self) -> float:
        """Seconds of a clock that never steps back."""

    def make_id(self) -> str: ...

    def make_ids(self, count: int) -> list[str]: ...

    def known_addresses(self) -> tuple[str, ...]: ...

    def pinned_to(self, address: str, retry: RetryPolicy = ONE_TRY) -> "AbstractAsyncContextManager[Driver]":
        """A driver for exactly the node at `address`, of the cluster that this one knows."""

    def another(self) -> "AbstractAsyncContextManager[Driver]":
        """A driver for the same cluster, with a connection of its own: for calls that wait long, and would hold up others here."""

    async def sleep(self, seconds: float) -> None: ...

    async def run(self, call: Call[T], timeout_s: float) -> T: ...

    async def run_transfer(self, row: TransferRow, timeout_s: float) -> Transfer:
        """One transfer, its failure in the result. Raises InvalidArgument."""

    async def run_batches(self, batches: Iterable[TransferBatch], timeout_s: float) -> list[Transfer]:
        """One result per row, in order. `timeout_s` is for each batch."""

    async def run_all(self, functions: Sequence[Callable[[], Coroutine[Any, Any, T]]]) -> list[T]:
        """Call them at the same time, and return all results."""


def blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    """The method for a blocking client."""

    @wraps(method)
    def call(client: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run_blocking(method(client, *args, **kwargs))

    return call


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never waits for an event loop."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a coroutine of the blocking client waits for an event loop")
