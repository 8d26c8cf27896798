"""Make the text of --help from the table of commands."""

from collections.abc import Iterable, Iterator
from functools import partial
from textwrap import fill
from typing import Final

from bankctl.parsing.command_types import Command, Flag, Grammar, Group

WIDTH: Final = 80
LEFT_MAX: Final = 24  # the width of the column of names; a longer name gets its own line
SEE_FLAGS: Final = "`bankctl help flags` lists the global flags, such as --endpoints and -o json."

paragraph = partial(fill, width=WIDTH, break_on_hyphens=False)


def help_text(grammar: Grammar, subject: Command | Group | None) -> str:
    """Return the help of a command or a group. Without a subject, return that of the global flags."""
    if subject is None:
        return section("flags of every command", map(flag_line, grammar.global_flags)) + "\n"
    paragraphs = command_paragraphs(subject) if isinstance(subject, Command) else group_paragraphs(grammar, subject)
    return "\n\n".join([paragraph(sentence(subject.summary)), *paragraphs, examples(subject)]) + "\n"


def command_paragraphs(command: Command) -> Iterator[str]:
    """Yield the paragraphs of a command's help that stand between its summary and its examples."""
    yield " ".join(["usage: bankctl", command.typed, *(argument.typed for argument in command.arguments), "[flags]"])
    if command.about:
        yield from map(paragraph, command.about.split("\n\n"))
    if command.arguments:
        yield section("arguments", ((argument.metavar, argument.summary) for argument in command.arguments))
    if command.flags:
        yield section("flags", map(flag_line, command.flags))
    yield SEE_FLAGS


def group_paragraphs(grammar: Grammar, group: Group) -> Iterator[str]:
    """Yield the paragraphs of a group's help. The root group, whose path is empty, lists its commands by task."""
    command = " ".join([*group.path, "COMMAND"])
    yield f"usage: bankctl {command} [flags]"
    if group.path:
        yield section("commands", ((leaf.typed, leaf.summary) for leaf in leaves(grammar, group)))
    else:
        members = grammar.members(group)
        for task, names in grammar.tasks.items():
            lines = ((name, overview(grammar, members[name])) for name in names)
            yield section(task, lines, left_max=max(map(len, members)))
    yield f"`bankctl help {command}` explains a command.\n{SEE_FLAGS}"


def overview(grammar: Grammar, member: Command | Group) -> str:
    if isinstance(member, Command):
        return member.summary
    return f"{member.summary}: {', '.join(leaf.path[-1] for leaf in leaves(grammar, member))}"


def leaves(grammar: Grammar, group: Group) -> Iterator[Command]:
    """Return all commands in a group."""
    return (command for command in grammar.commands if command.path[: len(group.path)] == group.path)


def flag_line(flag: Flag) -> tuple[str, str]:
    notes = [f"default {flag.default}" if flag.default else "", flag.env]
    note = ", ".join(filter(None, notes))
    return flag.typed, f"{flag.summary} [{note}]" if note else flag.summary


def section(title: str, lines: Iterable[tuple[str, str]], left_max: int = LEFT_MAX) -> str:
    return "\n".join([f"{title}:", *(entry(left, right, left_max) for left, right in lines)])


def entry(left: str, right: str, left_max: int) -> str:
    """Format a name (`left`) and its wrapped description (`right`) in two columns."""
    indent = " " * (left_max + 4)
    if len(left) > left_max:
        return f"  {left}\n" + paragraph(right, initial_indent=indent, subsequent_indent=indent)
    return paragraph(right, initial_indent=f"  {left:{left_max}}  ", subsequent_indent=indent)


def examples(subject: Command | Group) -> str:
    return "\n".join(["examples:", *(f"  bankctl {example}" for example in subject.examples)])


def sentence(summary: str) -> str:
    return f"{summary[0].upper()}{summary[1:]}."
