"""Print the reference of bankd from its commands. `make docs` runs this, and test_docs.py checks it."""

from collections.abc import Iterator, Sequence

from bankd.base.terminal.command_line import Command, Group
from bankd.base.terminal.help import usage_line
from bankd.cli.program import PROGRAM
from docs.generators.flags import (
    FlagGroup,
    Row,
    arguments_section,
    example_parts,
    flag_groups,
    parameter_parts,
    shared_arguments,
)

# For each heading, its flags by a command that has them.
SHARED_FLAGS = {
    "general flags": {"serve": "--set --no-backup-wait", "verify": "-o"},
    "flags for certificates": {"cert client": "--dir --host --days --replace"},
    "flags for tokens": {"token add": "--file --token-file"},
}
SHARED_ARGUMENTS = {"check": "CONFIG", "inspect wal": "PATH"}
HEAD = """\
# bankd

<!-- Made by `make docs` from bankd/cli/commands/; do not edit. -->

`bankd` runs a node or a gateway, sets a cluster up, and works on the files of a stopped node. `bankd help COMMAND`
shows the same text as this page. See also the [keys of a configuration](configuration.md), the
[exit codes](bankctl.md#exit-codes), and [what `verify` and `inspect`
print](../internals/storage.md#what-verify-and-inspect-print).

Flags may stand anywhere after `bankd`, and `--` ends them. Join a value that begins with a hyphen to its flag, as in
`--account=-x`. An empty value is an error. So is a flag that is given twice with different values, unless it may be
repeated. A flag that has no effect causes a warning on stderr.
"""
SHARED_FLAGS_HEAD = """\
## Shared flags

Several commands take these flags. Each command below names the ones that it takes.
"""


def section(command: Command | Group, groups: Sequence[FlagGroup], arguments: Sequence[Row]) -> Iterator[str]:
    yield f"{'#' * (len(command.path) + 1)} {command.typed}\n"
    if isinstance(command, Group):
        yield f"{command.sentence}\n"
        for member in command.leaves():
            yield from section(member, groups, arguments)
        return
    yield f"`{usage_line(PROGRAM, command)}`\n\n{command.sentence}\n"
    if command.about:
        yield f"{command.about}\n"
    yield from parameter_parts(command, groups, arguments)
    yield from example_parts("bankd", command)


def bankd_page() -> str:
    groups = flag_groups(SHARED_FLAGS, PROGRAM.leaves())
    arguments = shared_arguments(SHARED_ARGUMENTS, PROGRAM.leaves())
    commands = (part for name in PROGRAM.names() for part in section(PROGRAM.member(name), groups, arguments))
    shared = [arguments_section(arguments), SHARED_FLAGS_HEAD, *(group.section for group in groups)]
    return "\n".join([HEAD, *shared, *commands])


if __name__ == "__main__":
    print(bankd_page(), end="")
