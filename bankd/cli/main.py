"""The `bankd` program: find the command, run it, print an error, return the exit code.

`main` is the only place that catches `NodeError`. `report_failure` says how each error is printed.
"""

import os
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any, Final

import click

from bankd.base.terminal.command_line import Command, HelpWanted, see_help
from bankd.base.terminal.failures import report_failure
from bankd.base.terminal.help import help_text
from bankd.base.terminal.output import Output, Stdout, discard_output, show
from bankd.base.terminal.terminal import end_signals_interrupt
from bankd.cli.program import PROGRAM
from bankd.errors import Exit, UsageError

ON_WINDOWS: Final = (
    "init",
    "cert",
    "token",
    "healthcheck",
    "restore",
    "verify",
    "check-history",
    "completion",
    "version",
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return the exit code."""
    Stdout.install()
    try:
        return flush_stdout(run(sys.argv[1:] if argv is None else argv))
    except KeyboardInterrupt:
        return Exit.INTERRUPTED
    except BrokenPipeError:
        discard_output(sys.stdout)  # The reading end of the pipe is closed.
        return Exit.OK
    except Exception as error:
        return report_failure(error)


def run(words: Sequence[str]) -> int:
    """Parse the command line `words`, without the program's name, and run the command. Return its exit code."""
    if not __debug__:
        raise UsageError("bankd guards its state with assertions (run Python without -O and PYTHONOPTIMIZE)")
    if PROGRAM.answer_shell(os.environ):
        return Exit.OK
    try:
        command, values = parse(words)
    except HelpWanted as wanted:
        show(help_text(PROGRAM, wanted.subject), end="")
        return Exit.OK
    if sys.platform == "win32" and command.path[0] not in ON_WINDOWS:
        raise UsageError(f"bankd {command.typed} needs Linux or macOS (on Windows, run it in WSL or in a container)")
    assert command.callback is not None
    # SIGTERM unwinds a command as Ctrl-C does, so that it removes its temporary files. Servers handle it themselves.
    with nullcontext() if command.typed in ("serve", "gateway") else end_signals_interrupt():
        code: int = command.callback(**values)
    return code


def parse(words: Sequence[str]) -> tuple[Command, dict[str, Any]]:
    """Return the command that `words` name, and the keywords for its function. Raises UsageError and HelpWanted."""
    try:
        ctx = PROGRAM.parse(words, {})
    except click.UsageError as error:
        raise UsageError(f"{error.message} ({see_help(error)})") from None
    assert isinstance(ctx.command, Command)
    return ctx.command, ctx.params


def flush_stdout(code: int) -> int:
    """Flush stdout, and return the exit code.

    Otherwise the interpreter flushes it, and ends with another code if that fails.
    """
    output = Output()
    output.attempt(show, "", end="")
    return output.exit_code(code)
