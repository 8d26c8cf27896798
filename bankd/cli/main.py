"""The `bankd` program: find the command, run it, print an error, return the exit code.

COMMANDS lists every command. Each imports its modules when it runs, so `--help` is fast.

`main` is the only place that catches `NodeError`. It prints `error: REASON: message` on stderr and returns the exit
code of the error. A MemoryError, and an OSError such as a full disk or a denied permission, are reported in the same
way. Any other exception is a bug: its stack is printed, and the exit code is 10.
"""

import argparse
import errno
import sys
import traceback
from collections.abc import Sequence
from contextlib import nullcontext
from typing import Final

from bankd import __version__
from bankd.base.system.file_errors import explain
from bankd.base.terminal.output import Output, Stdout, complain, discard_output, show, suggestion, tell
from bankd.base.terminal.parser import Command, Parser, UsageError, examples
from bankd.base.terminal.terminal import end_signals_interrupt
from bankd.cli.commands.callers import CERT, TOKEN
from bankd.cli.commands.data import CHECK_HISTORY, FORCE_NEW_CLUSTER, INSPECT, RECOVER, RESTORE, VERIFY
from bankd.cli.commands.nodes import BEGIN, CHECK, DEMO, GATEWAY, INIT, SERVE
from bankd.cli.commands.services import HEALTHCHECK, UNIT
from bankd.cli.commands.web import WEB
from bankd.errors import ConfigInvalid, Exit, FileUnusable, NodeError, OutOfMemory
from bankd.simulator.campaign import command as simulator
from bankd.types import Reason

# These errors come from the system. Other errors that name no file, such as EBADF and EINVAL, are our own bugs.
SYSTEM_ERRNOS: Final = frozenset(
    {errno.ENOENT, errno.EACCES, errno.EPERM, errno.EROFS, errno.EIO}
    | {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EMFILE, errno.ENFILE}
)


class SystemRefused(NodeError):
    """An error of the operating system that has no file name."""

    reason = Reason("SYSTEM_REFUSED")


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return the exit code."""
    Stdout.install()
    try:
        try:
            code = run(sys.argv[1:] if argv is None else argv)
        except SystemExit:  # argparse has shown a help
            code = Exit.OK
        return flush_stdout(code)
    except ConfigInvalid as invalid:
        for fault in invalid.faults:
            complain(invalid.reason, fault)
        return invalid.exit_code
    except NodeError as error:
        complain(error.reason, str(error))
        return error.exit_code
    except KeyboardInterrupt:
        return Exit.INTERRUPTED
    except BrokenPipeError:
        discard_output(sys.stdout)  # The reading end of the pipe is closed.
        return Exit.OK
    except Exception as error:
        known_error = OutOfMemory() if is_lack_of_memory(error) else as_system_error(error)
        if known_error is not None:
            complain(known_error.reason, str(known_error))
            return known_error.exit_code
        tell(traceback.format_exc(), verbatim=True)
        complain("INTERNAL", f"{type(error).__name__}: {error} (this is a bug in bankd; please report the lines above)")
        return Exit.INTERNAL


def as_system_error(error: BaseException) -> NodeError | None:
    """Convert an unhandled OSError to the error to report. Return None if the exception indicates a bug."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if not isinstance(error, OSError):
        return None
    if error.filename is not None:
        return FileUnusable(f"{error.filename} cannot be used: {explain(error)}")
    return SystemRefused(explain(error)) if error.errno in SYSTEM_ERRNOS else None


def is_lack_of_memory(error: BaseException | None) -> bool:
    """Whether a MemoryError is among these errors, or led to them."""
    while error is not None:
        if isinstance(error, BaseExceptionGroup) and any(map(is_lack_of_memory, error.exceptions)):
            return True
        if isinstance(error, MemoryError):
            return True
        error = error.__cause__ or error.__context__
    return False


def run(words: Sequence[str]) -> int:
    """Parse the command line `words`, without the program's name, and run the command. Return its exit code."""
    if not __debug__:
        raise UsageError("bankd guards its state with assertions (run Python without -O and PYTHONOPTIMIZE)")
    if words and words[0] == "help":
        words = [*words[1:2], "--help"]
    if not words or words[0] in ("-h", "--help"):
        show(overview())
        return Exit.OK
    command = COMMANDS.get("version" if words[0] in ("-V", "--version") else words[0])
    if command is None:
        raise UsageError(f"unknown command {words[0]!r}{command_hint(words[0])} (see bankd --help)")
    parser = Parser(command)
    command.declare(parser)
    options = parser.parse(words[1:])
    if sys.platform == "win32" and command not in ON_WINDOWS:
        raise UsageError(f"bankd {command.name} needs Linux or macOS (on Windows, run it in WSL or in a container)")
    # SIGTERM unwinds a command as Ctrl-C does, so that it removes its temporary files. Servers handle it themselves.
    with nullcontext() if command in (SERVE, GATEWAY) else end_signals_interrupt():
        return command.run(options)


def flush_stdout(code: int) -> int:
    """Flush stdout, and return the exit code.

    Otherwise the interpreter flushes it, and ends with another code if that fails.
    """
    output = Output()
    output.attempt(show, "", end="")
    return output.exit_code(code)


def command_hint(word: str) -> str:
    """Return a "did you mean" hint for an unknown command, or ""."""
    meant = f"bankctl {word}" if word in BANKCTL_COMMANDS else GUESSES.get(word)
    return f"; did you mean {meant}?" if meant else suggestion(word, [*COMMANDS, "help"])


def overview() -> str:
    parts = ["usage: bankd COMMAND [flags]", "The server of bank-cluster, and tools for its data."]
    for heading, commands in COMMAND_GROUPS.items():
        parts.append("\n".join([f"{heading}:", *(f"  {command.name:<19}{command.summary}" for command in commands)]))
    parts.append("`bankd help COMMAND` explains a command. To use a running bank, see `bankctl`.")
    return "\n\n".join([*parts, examples(("bankd demo", "bankd serve bankd.toml"))])


def version(options: argparse.Namespace) -> int:
    print(f"bankd {__version__}")
    return Exit.OK


SIM: Final = Command(
    "sim",
    "Simulate clusters under faults, from one or many seeds.",
    ("bankd sim --seed 42 --shrink", "bankd sim --from 1 --count 1000"),
    simulator.declare,
    simulator.run,
)
VERSION: Final = Command(
    "version",
    "Show the version of bankd.",
    ("bankd version", "bankd version > version.txt"),
    lambda parser: None,
    version,
)

ON_WINDOWS: Final = (INIT, CERT, TOKEN, HEALTHCHECK, RESTORE, VERIFY, CHECK_HISTORY, VERSION)

# The commands under each heading of `bankd --help`.
COMMAND_GROUPS: Final = {
    "run": (SERVE, WEB, GATEWAY, DEMO),
    "set up": (INIT, CHECK, CERT, TOKEN, UNIT, BEGIN, HEALTHCHECK),
    "check and recover data": (VERIFY, INSPECT, RESTORE, RECOVER, FORCE_NEW_CLUSTER),
    "other": (SIM, CHECK_HISTORY, VERSION),
}
COMMANDS: Final = {command.name: command for commands in COMMAND_GROUPS.values() for command in commands}

# Words that people type, although they are not commands of bankd.
BANKCTL_COMMANDS: Final = (
    "account",
    "audit",
    "backup",
    "balance",
    "cluster",
    "export",
    "history",
    "snapshot",
    "transfer",
)
GUESSES: Final = {
    "start": "serve",
    "run": "serve",
    "console": "web",
    "config": "init",
    "status": "bankctl cluster status",
    "upgrade": "bankctl cluster upgrade",
    "join": "bankctl cluster add-node",
    "add-node": "bankctl cluster add-node",
}
