"""The parser for every `bankd` command: argparse, with the errors and suggestions of bankctl."""

import argparse
import textwrap
from collections.abc import Callable, Sequence
from itertools import pairwise
from math import nan
from typing import Any, ClassVar, Final, NoReturn

import attrs

from bankd.base.terminal.output import fit, suggestion, warn_ignored
from bankd.errors import Exit, NodeError
from bankd.types import Reason

WORD_SHOWN_MAX: Final = 40  # an error quotes at most this many characters of an argument
HOURS_MAX: Final = 100_000  # ten years and more


class UsageError(NodeError):
    """The command line is wrong. Nothing was done."""

    reason = Reason("USAGE")
    exit_code: ClassVar[Exit] = Exit.USAGE


class _Store(argparse.Action):
    """Store the value of a flag. If the flag is repeated with another value, the last one counts, with a warning."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._is_given = False

    def __call__(self, parser: object, namespace: argparse.Namespace, values: object, flag: str | None = None) -> None:
        if self._is_given and (before := getattr(namespace, self.dest)) != values:
            warn_ignored(f"{flag} {before}", f"{flag} takes one value, and {values} comes later")
        self._is_given = True
        setattr(namespace, self.dest, values)


class _Formatter(argparse.RawDescriptionHelpFormatter):
    """Keep words with a hyphen whole. argparse would break --token-file across two lines."""

    def _split_lines(self, text: str, width: int) -> list[str]:
        return textwrap.wrap(text, width, break_on_hyphens=False, break_long_words=False)

    def format_help(self) -> str:
        return fit(super().format_help())


class Parser(argparse.ArgumentParser):
    """argparse with our section titles. A mistake raises UsageError instead of ending the process."""

    def __init__(self, command: "Command") -> None:
        super().__init__(
            prog=f"bankd {command.name}",
            description=f"{command.summary}\n\n{command.details}".strip(),
            epilog=examples(command.examples),
            formatter_class=_Formatter,
            add_help=False,
            allow_abbrev=False,
        )
        self.register("action", None, _Store)
        self.arguments = self.add_argument_group("arguments")
        self.flags = self.add_argument_group("flags")
        self.flags.add_argument("-h", "--help", action="help", help="show this help")

    def error(self, message: str) -> NoReturn:
        raise UsageError(f"{message} (see {self.prog} --help)")

    def parse(self, words: Sequence[str]) -> argparse.Namespace:
        """Parse the command line. Raises UsageError, also for an empty value, as in `--flag ""` or `--flag=`."""
        for before, word in pairwise(["", *words]):
            # For an empty word, look at the previous one, so that the error can name the flag.
            flag, equals, value = (word or before).partition("=")
            if not word or (flag.startswith("--") and equals and not value):
                name = flag if flag.startswith("-") else "an argument"
                self.error(f"{name} is empty: perhaps a shell variable is not set")
        options, surplus = self.parse_known_args(words)
        if surplus:
            self.error(f"unexpected argument {surplus[0]!r}{suggestion(surplus[0], self._option_string_actions)}")
        return options


@attrs.frozen
class Command:
    """A subcommand. `declare` adds its arguments to the parser, and `run` executes it and returns the exit code."""

    name: str
    summary: str
    examples: tuple[str, str]
    declare: Callable[[Parser], None]
    run: Callable[[argparse.Namespace], int]
    details: str = ""  # paragraphs for its help, already wrapped


def examples(lines: Sequence[str]) -> str:
    return "\n".join(["examples:", *(f"  {line}" for line in lines)])


def whole(low: int, high: int) -> Callable[[str], int]:
    """Return an argparse `type` that accepts an integer from `low` to `high`, inclusive."""

    def read(word: str) -> int:
        digits = word.lstrip("0") or word[:1]
        # Check the length first: Python refuses to read a number of thousands of digits.
        if digits.isascii() and digits.isdecimal() and len(digits) <= len(str(high)) and low <= int(digits) <= high:
            return int(digits)
        raise argparse.ArgumentTypeError(f"{shortened(word)!r} is not a whole number from {low} to {high}")

    return read


def shortened(word: str) -> str:
    return word if len(word) <= WORD_SHOWN_MAX else f"{word[:WORD_SHOWN_MAX]}..."


def hours(word: str) -> float:
    """Parse a positive number of hours, as an argparse `type`."""
    try:
        number = float(word)
    except ValueError:
        number = nan  # fails the range check below
    if 0 < number <= HOURS_MAX:
        return number
    raise argparse.ArgumentTypeError(f"{shortened(word)!r} is not a number above 0 and up to {HOURS_MAX}")
