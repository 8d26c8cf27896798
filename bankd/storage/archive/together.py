"""Let several pieces of `Work` send their requests at the same time, so that they share one round trip to the store.

A `Work` (replica/jobs.py) yields each blocking request as a step. The driver in fetching.py runs the calls of a
`Together` in parallel threads.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import attrs

from bankd.storage.replica.jobs import Work, next_step


@attrs.frozen
class Together:
    """A step that consists of several calls. A driver may make them in any order, or at once. None of them raises."""

    calls: list[Callable[[], None]]

    def __call__(self) -> None:
        for call in self.calls:
            call()


def together(*works: Work[Any]) -> Work[list[Any]]:
    """Run several works concurrently, and return their results in order, like `asyncio.gather`.

    Each step contains the next request of every unfinished work. If one work raises, the others are abandoned.
    """
    results: list[Any] = [None] * len(works)
    unfinished = dict(enumerate(works))
    errors: dict[int, Exception] = {}

    def attempt(number: int, step: Callable[[], None]) -> None:
        try:
            step()
        except Exception as error:  # `next_step` throws it into the work, which may handle it.
            errors[number] = error

    while unfinished:
        calls: list[Callable[[], None]] = []
        for number, work in list(unfinished.items()):
            try:
                step = next_step(work, errors.pop(number, None))
            except StopIteration as ended:
                results[number] = ended.value
                del unfinished[number]
                continue
            if isinstance(step, Together):  # A nested `together` catches the errors of its own calls.
                calls += step.calls
            elif step is not None:
                calls.append(partial(attempt, number, step))
        if calls:
            yield Together(calls)
    return results
