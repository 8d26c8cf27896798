"""Define what a driver offers to the methods of a client, and how a blocking client runs these methods."""

import sys
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from functools import wraps
from inspect import signature
from types import GenericAlias
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar, cast, get_args

from bankd.client.core.batches import USUAL_PACE, Batch, BatchRow, Pace
from bankd.client.core.pending import ClientCall
from bankd.client.options import ONE_TRY
from bankd.client.retry import RetryPolicy

P = ParamSpec("P")
T = TypeVar("T")


class Driver(Protocol):
    """A driver makes calls, either on an event loop (`AioDriver`) or in the thread of the caller (`SyncDriver`)."""

    def now(self) -> float:
        """Return the seconds of a clock that never steps back."""

    def make_id(self) -> str: ...

    def make_ids(self, count: int) -> list[str]: ...

    def known_addresses(self) -> tuple[str, ...]: ...

    def pinned_to(self, address: str, retry: RetryPolicy = ONE_TRY) -> "AbstractAsyncContextManager[Driver]":
        """Return a driver that speaks only to the node at `address`, which must belong to the same cluster."""

    def another(self) -> "AbstractAsyncContextManager[Driver]":
        """Return a driver with its own connection to the same cluster, so that a long call holds up no others."""

    async def sleep(self, seconds: float) -> None: ...

    async def run(self, call: ClientCall[T], timeout_s: float) -> T: ...

    async def run_row(self, row: BatchRow[T], timeout_s: float) -> T:
        """Make one transfer or transaction. A failure is in the result, except for InvalidArgument, which is raised."""

    async def run_batches(self, batches: Iterable[Batch[T]], timeout_s: float, pace: Pace = USUAL_PACE) -> list[T]:
        """Send the batches, and return their results in order. Each batch has `timeout_s` seconds."""

    async def run_all(self, functions: Sequence[Callable[[], Coroutine[Any, Any, T]]]) -> list[T]:
        """Call the functions concurrently, and return their results in order."""


def blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    """Turn a coroutine method into a method of a blocking client."""

    @wraps(method)
    def call(client: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run_blocking(method(client, *args, **kwargs))

    return call


def blocking_iterator(
    method: Callable[Concatenate[Any, P], AsyncIterator[T]],
) -> Callable[Concatenate[Any, P], Iterator[T]]:
    """Turn a method that is an async generator into a generator of a blocking client."""

    @wraps(method)
    def iterate(client: Any, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        items = cast("AsyncGenerator[T, None]", method(client, *args, **kwargs))
        # An event loop in this thread would adopt the generator at its first step, and close it when the loop ends.
        hooks = sys.get_asyncgen_hooks()
        sys.set_asyncgen_hooks(None, None)
        step = items.asend(None)
        sys.set_asyncgen_hooks(*hooks)
        try:
            while True:
                yield run_blocking(step)
                step = items.asend(None)
        except StopAsyncIteration:
            return
        finally:
            run_blocking(items.aclose())

    returns = GenericAlias(Iterator, get_args(method.__annotations__["return"]))  # for `help` and for editors
    iterate.__annotations__ = {**method.__annotations__, "return": returns}
    iterate.__dict__["__signature__"] = signature(method).replace(return_annotation=returns)
    return iterate


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never waits for an event loop."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a coroutine of the blocking client waits for an event loop")
