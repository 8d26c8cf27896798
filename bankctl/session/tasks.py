"""Run the async part of a command on trio. Commands import this module late, because trio takes 0.1 s to load."""

from collections.abc import Awaitable, Callable
from math import inf

import trio

from bankctl.errors import EXPECTED_ERRORS
from bankctl.session.command_context import CommandContext


def run_tasks[T](main: Callable[[], Awaitable[T]]) -> T:
    """Like `trio.run`, but unwrap one of EXPECTED_ERRORS, such as Ctrl-C in a task, from its exception group."""
    try:
        return trio.run(main)
    except BaseExceptionGroup as group:
        expected: BaseException | None
        expected, bugs = group.split(EXPECTED_ERRORS)
        if expected is None or bugs is not None:
            raise
        while isinstance(expected, BaseExceptionGroup):
            expected = expected.exceptions[0]
        raise expected from None


def run_in_time[T](context: CommandContext, main: Callable[[], Awaitable[T]]) -> T:
    """Do what `run_tasks` does, within what is left of --timeout. Raises OutOfTime if that is not enough."""

    async def limited() -> T:
        with trio.move_on_after(context.left_s() or inf):
            return await main()
        raise context.out_of_time()

    return run_tasks(limited)
