"""The classes that describe a command line: commands, arguments, flags.

`command_table` declares all commands with these classes. The parser, --help and shell completion read the result.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from keyword import iskeyword
from typing import Any

import attrs

Parse = Callable[[str], object]  # raises ValueError with a message for the user


@attrs.frozen
class Argument:
    """A positional argument. `name` is the parameter of the command's function that receives it."""

    name: str
    metavar: str  # the placeholder in the help, such as ACCOUNT
    summary: str
    parse: Parse = str
    required: bool = True
    may_be_empty: bool = False  # an empty value then counts as left out
    offers: tuple[str, ...] = ()  # the values that shell completion suggests
    takes_file: bool = False  # shell completion suggests file names

    @property
    def typed(self) -> str:
        """The argument as the usage line shows it: ACCOUNT, or [ACCOUNT] if it is optional."""
        return self.metavar if self.required else f"[{self.metavar}]"


@attrs.frozen
class Flag:
    """A flag, given as `--word VALUE`.

    Without a metavar it is a boolean switch. A switch with an environment variable (`env`) is None if neither the flag
    nor the variable is set. `default` is parsed as if the user had typed it.
    """

    word: str  # the long spelling, such as "--output"
    summary: str
    metavar: str = ""
    parse: Parse = str
    default: str | None = None  # The default "" also lets the user give an empty value.
    offers: tuple[str, ...] = ()  # the values that shell completion suggests
    short: str = ""  # the short spelling, such as "-o", if there is one
    env: str = ""
    timeout_s: float | None = None  # if the flag is given, it replaces the command's timeout
    needs: "Flag | None" = None  # a switch without which this flag is refused, and its variable is ignored
    collect: Callable[[list[Any]], object] | None = None  # makes the flag repeatable, and combines its values

    @property
    def name(self) -> str:
        """The parameter of the command's function. That of --from is `from_`."""
        name = self.word.removeprefix("--").replace("-", "_")
        return f"{name}_" if iskeyword(name) else name

    @property
    def words(self) -> tuple[str, ...]:
        return (self.short, self.word) if self.short else (self.word,)

    @property
    def typed(self) -> str:
        """The flag as the help shows it, such as "-o, --output FORMAT"."""
        return " ".join(filter(None, [", ".join(self.words), self.metavar]))


@attrs.frozen
class Command:
    """One command. `path` is the words that name it. `run` is its function, as "module:function", imported on use."""

    path: tuple[str, ...]
    summary: str
    run: str
    examples: tuple[str, str]  # without the leading "bankctl"
    arguments: tuple[Argument, ...] = ()
    flags: tuple[Flag, ...] = ()
    about: str = ""  # the long description in --help
    timeout_s: float | None = 5.0  # for the whole command, unless --timeout is given; None means no limit
    ignores: tuple[str, ...] = ()  # the global flags that cannot affect it; giving one causes a warning
    # For a command with several forms: picks the form from the arguments and the names of the given flags.
    choose_form: "Callable[[Sequence[str], Collection[str]], Command] | None" = None

    @property
    def typed(self) -> str:
        """The command as the user types it, such as "account create"."""
        return " ".join(self.path)


@attrs.frozen
class Group:
    """The first word of several commands, such as `cluster`; the empty path is the whole program."""

    path: tuple[str, ...]
    summary: str
    examples: tuple[str, str]

    @property
    def typed(self) -> str:
        return " ".join(self.path)


@attrs.frozen
class Grammar:
    """All commands, groups and global flags that the parser accepts."""

    commands: tuple[Command, ...]
    groups: tuple[Group, ...]
    global_flags: tuple[Flag, ...]
    tasks: Mapping[str, Sequence[str]] = attrs.field(factory=dict)  # the first words of commands, as --help groups them
    guesses: Mapping[str, str] = attrs.field(factory=dict)  # the right command or flag for words that people try

    @property
    def root(self) -> Group:
        return next(group for group in self.groups if not group.path)

    def members(self, group: Group) -> dict[str, Command | Group]:
        """Return the commands and groups directly below `group`, by their last word."""
        depth = len(group.path)
        everything: list[Command | Group] = [*self.commands, *self.groups]
        below = (member for member in everything if len(member.path) == depth + 1 and member.path[:depth] == group.path)
        return {member.path[depth]: member for member in sorted(below, key=lambda member: member.path)}

    def flags_of(self, command: Command) -> tuple[Flag, ...]:
        return (*command.flags, *self.global_flags)

    def every_flag(self) -> tuple[Flag, ...]:
        return (*self.global_flags, *(flag for command in self.commands for flag in command.flags))
