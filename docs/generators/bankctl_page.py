"""Print the reference of bankctl from its commands. `make docs` runs this, and test_docs.py checks it."""

from collections.abc import Iterator, Sequence

from bankctl.parsing.command import Command
from bankctl.parsing.global_flags import REMOTE
from bankctl.program import PROGRAM
from bankd.base.terminal.help import usage_line
from bankd.base.terminal.parameters import Option
from docs.generators.flags import (
    FlagGroup,
    Row,
    anchor_of,
    arguments_section,
    code,
    example_parts,
    flag_groups,
    parameter_parts,
    shared_arguments,
    table,
)

USUAL_TIMEOUT_S = 5  # The page names this limit and the commands without one once, and any other at its command.
CONNECTION_FLAGS = "[connection flags](#connection-flags)"
# For each heading, its flags by a command that has them.
SHARED_FLAGS = {
    "flags for reads": {
        "history": "--read --since --until --timezone --limit --kind --wide",
        "balance": "--by",
    },
    "flags for writes": {
        "spend": "--tx-id --memo --reference --value-date --allow-future-dates --label",
        "hold create": "--currency --up-to --force --expires-in",
    },
    "flags for several payers": {"spend": "--from --at-most --prefix --currency"},
    "flags for account settings": {"account update": "--floor --ceiling --state --velocity --spend-until --timezone"},
    "flags for reports": {"report journal": "--month --since --until --timezone --by --at-index --chart"},
    "flags for input files": {"batch": "--format --sheet --encoding --column --ignore --decimal-mark --units"},
    "flags for confirmation": {"period close": "--dry-run --confirm --yes"},
    "flags for membership changes": {"cluster add-node": "--address --dry-run"},
}
SHARED_ARGUMENTS = {
    "balance": "ACCOUNT",
    "transfer": "FROM TO AMOUNT",
    "hold show": "HOLD",
    "batch": "FILE",
    "backup run": "ARCHIVE",
}
PAGE_HEAD = """\
# bankctl

<!-- Made by `make docs` from bankctl/commands/; do not edit. -->

`bankctl` is the command line for users and operators of a cluster. `bankctl help COMMAND` shows the same text as this
page. Amounts have the decimals of their [currency](../guide/transactions.md), by default two, such as `12.50`.

Flags may stand anywhere after `bankctl`, and `--` ends them. A flag wins over its environment variable, the variable
over the [context](#context-add) in use, and the context over the default. A flag that is given twice with different
values is an error, unless it may be repeated. Join a value that looks like a flag with `=`, as in `--memo=-q`.
A context that you name is refused if `BANKCTL_ENDPOINTS` has other addresses.
A flag that has no effect, or that the command ignores, causes a warning on stderr, also with `-q`.
With `-o json` stderr has at most one object: `{"warning": "..."}`, or the error with `warning` in its `metadata`.

`--endpoints` also takes the [URL of a program](../guide/python.md#open-the-bank), such as
`bank://h1:7401,h2:7401/main?ca=ca.pem`. The URL then sets `--cluster`, `--ca`, `--certificate`, `--key` and
`--id-prefix`, unless you give these flags, too. Its `timeout` and `max_in_flight` are only for programs.

Times are written as in ISO 8601: `2026-11-01`, `2026-11-01T12:30` or `2026-11-01T12:30:00.123456789+01:00`. Without an
offset they are in UTC, or in `--timezone`. A time that the clocks of that zone skip or show twice needs its offset.

A command that writes and is cut short says on stderr how far it came, and how to continue. After SIGTERM, SIGHUP or a
closed pipe it then dies of that signal. [Troubleshooting](../operate/troubleshooting.md) says which command helps when
something is wrong.

## Exit codes

Both `bankctl` and [`bankd`](bankd.md) use these:

| code | what it means |
|---|---|
| 0 | success, or healthy |
| 1 | you asked to change something, and the ledger refused: insufficient funds, less is left to reverse, an account of the transfer does not exist, or the account to create exists. A refused transfer is recorded, and its id is used |
| 2 | the command is wrong, or a file that it names cannot be used. Or stdout is full: then the error says what the command has changed |
| 3 | you asked to see something that does not exist: an account, a transfer, a node or a snapshot |
| 4 | not authenticated, or not allowed |
| 5 | unavailable: no leader, no node answers, or the address is taken. Nothing was changed, unless stderr says how far the command came |
| 6 | the outcome is unknown: send it again with the same id, which is in the message |
| 7 | the id was used before, with other fields |
| 8 | a check failed, the configuration has faults, or a node could not start or had to end |
| 10 | a bug in the program |
| 130 | Ctrl-C |
"""  # noqa: E501


def bankctl_page() -> str:
    commands = [command for command in PROGRAM.leaves() if isinstance(command, Command)]
    groups = flag_groups(SHARED_FLAGS, commands)
    arguments = shared_arguments(SHARED_ARGUMENTS, commands)
    parts = [
        PAGE_HEAD,
        *global_flags_section(commands),
        arguments_section(arguments),
        "## Shared flags\n\nSeveral commands take these flags. Each command below names the ones that it takes.\n",
        *(group.section for group in groups),
        "## Commands\n",
        table(("subject", "commands"), contents_rows(commands)),
        *(part for command in commands for part in command_section(command, groups, arguments)),
    ]
    return "\n".join(parts)


def global_flags_section(commands: Sequence[Command]) -> Iterator[str]:
    columns = ("flag", "meaning", "default", "environment")
    yield "## Flags of every command\n"
    yield "### Connection flags\n"
    yield table(columns, (global_flag_row(flag) for flag in PROGRAM.shared_flags if flag.word in REMOTE))
    yield f"Without `--timeout`, a command gives up after {USUAL_TIMEOUT_S} s, unless its section says otherwise."
    unlimited = [code(one.typed) for one in commands if one.timeout_s is None and "--timeout" not in one.ignores]
    yield f"These have no time limit then: {', '.join(unlimited)}.\n"
    yield "### Flags for output and help\n"
    yield table(columns, (global_flag_row(flag) for flag in PROGRAM.shared_flags if flag.word not in REMOTE))


def global_flag_row(flag: Option) -> tuple[str, str, str, str]:
    return code(flag.typed), flag.help, code(flag.default_text), code(flag.envvar)


def contents_rows(commands: Sequence[Command]) -> Iterator[tuple[str, str]]:
    """Yield a row of links for each section of `bankctl --help`. A command's summary stands at the command."""
    for subject, words in PROGRAM.sections.items():
        names = [command.typed for command in commands if command.path[0] in words]
        yield subject, ", ".join(f"[{name}]({anchor_of(name)})" for name in names)


def command_section(command: Command, groups: Sequence[FlagGroup], arguments: Sequence[Row]) -> Iterator[str]:
    yield f"### {command.typed}\n\n`{usage_line(PROGRAM, command)}`\n\n{command.sentence}\n"
    if command.about:
        yield f"{command.about}\n"
    yield from parameter_parts(command, groups, arguments)
    if command.ignores:
        yield f"It ignores {ignored_flags(command)}.\n"
    if "--timeout" not in command.ignores and command.timeout_s not in (None, USUAL_TIMEOUT_S):
        yield f"Without `--timeout` it gives up after {command.timeout_s:g} s.\n"
    yield from example_parts("bankctl", command)


def ignored_flags(command: Command) -> str:
    """Name the global flags that a command ignores. If those are most connection flags, name the exceptions."""
    used = [code(word) for word in REMOTE if word not in command.ignores]
    if len(used) > len(REMOTE) / 2:
        return " and ".join(map(code, command.ignores))
    connection = f"the {CONNECTION_FLAGS}" + (f" except {' and '.join(used)}" if used else "")
    others = [code(word) for word in command.ignores if word not in REMOTE]
    return f"{', '.join(others)} and {connection}" if others else connection


if __name__ == "__main__":
    print(bankctl_page(), end="")
