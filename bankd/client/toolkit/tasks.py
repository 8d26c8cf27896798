"""Make many calls at once, on asyncio or trio."""

from collections.abc import Awaitable, Callable, Iterable
from itertools import chain, islice
from typing import Final

import anyio

TASKS: Final = 64  # the default number of concurrent calls


async def for_each[T](items: Iterable[T], act: Callable[[T], Awaitable[None]], tasks: int = TASKS) -> None:
    """Call `act` for each item in order, `tasks` at a time.

    The first error cancels the other calls, and is raised without an exception group around it.
    """
    first = list(islice(rest := iter(items), tasks))  # A few items need only a few tasks.
    remaining = chain(first, rest)
    errors: list[Exception] = []

    async def work() -> None:
        try:
            for item in remaining:  # The tasks share it, so each item goes to one of them.
                await act(item)
        except Exception as error:
            errors.append(error)
            workers.cancel_scope.cancel()

    async with anyio.create_task_group() as workers:
        for _ in first:
            workers.start_soon(work)
    if errors:
        raise errors[0]
