"""Make the tables of arguments and flags for the pages of bankctl and bankd, and explain each shared one only once."""

from collections.abc import Iterable, Mapping, Sequence

import attrs

from bankd.base.terminal.command_line import Command
from bankd.base.terminal.parameters import Argument, Option

Row = tuple[str, str]  # an argument or a flag as it is typed, and its meaning


@attrs.frozen
class FlagGroup:
    """Flags that several commands share, and that the page explains under one heading.

    A flag belongs to the group only if its whole row is the same. So a command that gives `--label` another meaning or
    another default keeps its own row.
    """

    name: str
    rows: tuple[Row, ...]

    @property
    def section(self) -> str:
        return f"### {self.name.capitalize()}\n\n{table(('flag', 'meaning'), self.rows)}"


def flag_groups(outline: Mapping[str, Mapping[str, str]], commands: Iterable[Command]) -> list[FlagGroup]:
    """Make the groups of an outline, which names each group's flags by a command that has them."""
    flags = {(command.typed, flag.word): flag for command in commands for flag in command.flags}
    return [
        FlagGroup(name, tuple(row_of(flags[command, word]) for command in models for word in models[command].split()))
        for name, models in outline.items()
    ]


def shared_arguments(outline: Mapping[str, str], commands: Iterable[Command]) -> list[Row]:
    """Return the rows of the arguments in an outline, which names them by a command that has them."""
    rows = {(command.typed, one.metavar): row_of(one) for command in commands for one in command.arguments}
    return [rows[command, name] for command, names in outline.items() for name in names.split()]


def arguments_section(rows: Sequence[Row]) -> str:
    introduction = "These arguments have the following meanings, unless a command gives another."
    return f"## Shared arguments\n\n{introduction}\n\n{table(('argument', 'meaning'), rows)}"


def parameter_parts(command: Command, groups: Sequence[FlagGroup], explained: Sequence[Row]) -> list[str]:
    """Return a table of the command's own arguments and flags, and a line that names its shared flags."""
    flags = [flag for flag in command.flags if not flag.hidden]
    shared_rows = {row for group in groups for row in group.rows}
    arguments = [row for row in map(row_of, command.arguments) if row not in explained]
    own_flags = [row for row in map(row_of, flags) if row not in shared_rows]
    parts = []
    if arguments or own_flags:
        heading = " or ".join(word for word, rows in (("argument", arguments), ("flag", own_flags)) if rows)
        parts.append(table((heading, "meaning"), arguments + own_flags))
    shared = [
        f"[`{flag.word}`]({anchor_of(group.name)})" for group in groups for flag in flags if row_of(flag) in group.rows
    ]
    if shared:
        parts.append(f"{'More flags' if own_flags else 'Flags'}: {', '.join(shared)}.\n")
    return parts


def example_parts(program: str, command: Command) -> list[str]:
    """Return the block of a command's examples, unless it would only repeat the usage line.

    An example that only adds a flag for the output to another example is left out.
    """
    repeats = {f"{example} {flag}" for example in command.examples for flag in ("-o json", "-o csv", "-q")}
    examples = [example for example in command.examples if example not in repeats]
    if examples == [command.typed]:
        return []
    return ["\n".join(["```text", *(f"{program} {example}" for example in examples), "```\n"])]


def row_of(parameter: Argument | Option) -> Row:
    if isinstance(parameter, Argument):
        return code(parameter.metavar), parameter.help
    notes = {"default": parameter.default_text, "environment": parameter.envvar}
    meaning = [parameter.help, *(f"{name}: {code(value)}" for name, value in notes.items() if value)]
    return code(parameter.typed), "; ".join(meaning)


def anchor_of(heading: str) -> str:
    return f"#{heading.lower().replace(' ', '-')}"


def code(text: str | None) -> str:
    return f"`{text}`" if text else ""


def table(columns: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    head, *body = (f"| {' | '.join(cells)} |\n" for cells in (columns, *rows))
    return "".join([head, f"|{'---|' * len(columns)}\n", *body])
