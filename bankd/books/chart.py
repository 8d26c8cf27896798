"""The chart of accounts, which assigns each account to a class of the books, and its TOML file.

A chart is not stored in the bank, and selects accounts only by their ids. Labels can change, and the reports of a
closed period must not change.

The file lists the account patterns of each class, as in `"Income:Fees" = ["fees"]`. Most of this module validates that
file, and finds the line number for an error message.
"""

import json
import os
import re
import tomllib
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple, Self

from bankd.base.system.file_errors import read_small_file
from bankd.base.text import textfile
from bankd.core.ledger.reads.patterns import WILDCARDS_MAX, Wildcard, is_wildcard, overlap, specificity
from bankd.errors import FileUnusable
from bankd.types import ID_BYTES_MAX, OPENING_ACCOUNT

ASSETS, LIABILITIES, EQUITY, INCOME, EXPENSES = SECTIONS = ("Assets", "Liabilities", "Equity", "Income", "Expenses")
OPENING_CLASS: Final = "Equity:Opening"  # the class of `@opening`, unless the chart names that account

PATTERNS_MAX: Final = 4_000  # A node accepts 5,000 patterns, and `Chart.groups` may add one for `@opening`.
CLASS_BYTES_MAX: Final = 256
FILE_BYTES_MAX: Final = 2 << 20  # room for PATTERNS_MAX patterns, each in a class of its own
# A node accepts 5,000 classes. Each takes at most 3 matches of `_STRUCTURE_MARK`, as in accounts."Assets" = [].
STRUCTURE_MARKS_MAX: Final = 16_000
WORD_CHARACTERS_MAX: Final = 100  # of a key or a value outside quotes; the longest in a chart is accounts.Liabilities
SHOWN_CHARACTERS_MAX: Final = 300  # of a text in a message; more than a valid class or pattern has
EXAMPLE: Final = '"Income:Fees" = ["fees"]'

# A TOML string or comment. A string of several lines ends with 3 to 5 quotes, because up to two may belong to its text.
# A string that is not closed matches up to the end of the file, or of its line.
_STRING_OR_COMMENT: Final = re.compile(
    r"""
      "{3} .*? (?: "{3,5} | \Z )  |  '{3} .*? (?: '{3,5} | \Z )  # strings of several lines
    | " [^"\n]* "?                |  ' [^'\n]* '?                # strings of one line
    | \# [^\n]*
    """,
    re.DOTALL | re.VERBOSE,
)
_STRUCTURE_MARK: Final = re.compile(r"[=.\[{]")  # Each makes a key, a table or a list.
_WORD: Final = re.compile(r"[^=,\[\]{}\n]+")  # a key or a value: the text between TOML's delimiters


class ChartInvalid(ValueError):
    """A chart has a mistake, or its file cannot be read. The message names the file and the line, if there is one."""


class Mistake(NamedTuple):
    message: str
    near: tuple[str, ...]  # the class, and perhaps a pattern, to search for when the file's line number is needed


class Chart:
    """The classes of the books, each with the patterns of its accounts.

    A class is a path such as "Liabilities:Customers". Its first word is Assets, Liabilities, Equity, Income or
    Expenses. A pattern is the id of an account, or a prefix that ends with `*`. A `*` between two colons stands for
    one part of an id, as in `loan:*:principal`. If several patterns match an account, an exact id wins, and otherwise
    the pattern with the most characters besides its stars.

    Raises:
      ChartInvalid: a class or a pattern is invalid, a pattern appears twice, or patterns of two classes could tie.
    """

    def __init__(self, classes: Mapping[str, list[str] | tuple[str, ...]]) -> None:
        if mistake := next(_mistakes(classes), None):
            raise ChartInvalid(mistake.message)
        self.classes: Mapping[str, tuple[str, ...]] = {
            name: tuple([Wildcard(one) if is_wildcard(one) else one for one in patterns])
            for name, patterns in classes.items()
        }

    def __repr__(self) -> str:
        return f"Chart({self.classes!r})"

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Self:
        """Read a TOML file with the table `[accounts]`, whose keys are the classes.

        Raises:
          ChartInvalid: the file cannot be read, or has a mistake.
        """
        try:
            text = textfile.decode(read_small_file(Path(path), FILE_BYTES_MAX))
        except FileUnusable as error:
            raise ChartInvalid(str(error)) from None
        except textfile.NotText as error:
            raise ChartInvalid(f"{path}:{error.line} {error} (save the file as UTF-8)") from None
        _check_limits(path, text)
        try:
            tables = tomllib.loads(text)
        except (ValueError, RecursionError) as error:
            raise ChartInvalid(_not_toml(path, error)) from None
        if mistake := next(_mistakes_of_file(tables), None):
            raise ChartInvalid(f"{path}:{_line_of(text, mistake.near)} {mistake.message}")
        return cls(tables["accounts"])

    @property
    def groups(self) -> Mapping[str, tuple[str, ...]]:
        """The classes in the form that `turnover` takes as `groups`. They include a class for `@opening`."""
        if any(OPENING_ACCOUNT in patterns for patterns in self.classes.values()):
            return self.classes
        return {**self.classes, OPENING_CLASS: (*self.classes.get(OPENING_CLASS, ()), OPENING_ACCOUNT)}


def _check_limits(path: object, text: str) -> None:
    """Raise ChartInvalid if the text is too complex to be a chart, before tomllib parses it.

    tomllib's memory use is quadratic in the number of dots in a key, and about a kilobyte for each table. A file of 40
    KB could take a gigabyte.
    """
    outline = _outline(text)

    def refusal(found: re.Match[str], fault: str) -> ChartInvalid:
        line = outline.count("\n", 0, found.start()) + 1
        return ChartInvalid(f"{path}:{line} {fault} (a chart has lines such as {EXAMPLE})")

    for word in _WORD.finditer(outline):
        if len(word[0]) > WORD_CHARACTERS_MAX:
            raise refusal(word, f"a key or a value has more than {WORD_CHARACTERS_MAX} characters outside quotes")
    marks_over_limit = islice(_STRUCTURE_MARK.finditer(outline), STRUCTURE_MARKS_MAX, None)
    if one_too_many := next(marks_over_limit, None):
        raise refusal(one_too_many, f"the file has more than {STRUCTURE_MARKS_MAX:,} keys, tables and lists")


def _outline(text: str) -> str:
    """Return a TOML text without its spaces, and with "_" for each string or comment. The lines keep their numbers."""
    without_escapes = text.replace("\\\\", "_").replace('\\"', "_")  # An escaped quote does not end its string.
    outline = _STRING_OR_COMMENT.sub(lambda found: "_" + "\n" * found[0].count("\n"), without_escapes)
    return outline.replace(" ", "").replace("\t", "")


def _mistakes_of_file(tables: Mapping[str, object]) -> Iterator[Mistake]:
    for key in tables:
        if key != "accounts":
            yield Mistake(f"{_quoted(key)} is unknown: the classes of a chart stand below the line [accounts]", (key,))
    classes = tables.get("accounts")
    if isinstance(classes, dict) and classes:
        yield from _mistakes(classes)
    else:
        yield Mistake(f"the chart has no classes (write [accounts], and below it lines such as {EXAMPLE})", ())


def _mistakes(classes: Mapping[str, object]) -> Iterator[Mistake]:
    class_of: dict[str, str] = {}  # by pattern
    for name, patterns in classes.items():
        if not isinstance(patterns, list | tuple) or not all(isinstance(pattern, str) for pattern in patterns):
            yield Mistake(f"{_quoted(name)} needs a list of patterns in quotes, as in {EXAMPLE}", (name,))
            continue
        if fault := _fault_of_class(name):
            yield Mistake(f"the class {_quoted(name)} {fault}", (name,))
        for pattern in patterns:
            if fault := _fault_of_pattern(pattern, class_of):
                yield Mistake(f"the pattern {_quoted(pattern)} {fault}", (name, pattern))
            class_of[pattern] = name
    yield from _mistakes_of_wildcards(class_of)


def _mistakes_of_wildcards(class_of: Mapping[str, str]) -> Iterator[Mistake]:
    """Check the wildcards, which are the patterns with a `*` between colons, for their number and for ties.

    The most specific pattern decides the class of an account. Two patterns of different classes tie if they are equally
    specific and one account can match both. `class_of` maps each pattern to its class.
    """
    wildcards = [pattern for pattern in class_of if is_wildcard(pattern)]
    if len(wildcards) > WILDCARDS_MAX:
        extra = wildcards[WILDCARDS_MAX]
        limit = f"a chart has at most {WILDCARDS_MAX} with a * between colons"
        yield Mistake(f"the pattern {_quoted(extra)} is one too many: {limit}", (class_of[extra], extra))
        return
    by_specificity: dict[int, list[str]] = {}
    for pattern in class_of:
        if "*" in pattern:  # An exact id wins, so it never ties.
            by_specificity.setdefault(specificity(pattern), []).append(pattern)
    for wildcard in wildcards:
        for rival in by_specificity[specificity(wildcard)]:
            if class_of[rival] != class_of[wildcard] and overlap(wildcard, rival):
                message = (
                    f"the pattern {_quoted(wildcard)} ties with {_quoted(rival)} in {_quoted(class_of[rival])}: an "
                    f"account can match both, and each has {specificity(rival)} characters besides * (make one longer)"
                )
                yield Mistake(message, (class_of[wildcard], wildcard))


def _fault_of_class(name: str) -> str:
    """Return what is wrong with the name of a class, or "" if it is valid."""
    words = name.split(":")
    if words[0] not in SECTIONS:
        return f"must begin with {', '.join(SECTIONS[:-1])} or {SECTIONS[-1]}"
    if not all(word and word == word.strip() and word.isprintable() for word in words):
        return "has a part that is empty, begins or ends with a space, or has a character that cannot be printed"
    return f"is longer than {CLASS_BYTES_MAX} bytes" if len(name.encode()) > CLASS_BYTES_MAX else ""


def _fault_of_pattern(pattern: str, class_of: Mapping[str, str]) -> str:
    """Return what is wrong with a pattern, or "" if it is valid. `class_of` has the patterns seen so far."""
    prefix = pattern.removesuffix("*")
    # The search finds control characters, and surrogates, which UTF-8 cannot encode.
    if not pattern or re.search(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]", pattern) or len(prefix.encode()) > ID_BYTES_MAX:
        return f"can match no account: an id has 1 to {ID_BYTES_MAX} bytes, and no control characters"
    if "*" in prefix and not is_wildcard(pattern):
        return "has a * before its end that is not alone between two colons, as it is in loan:*:principal"
    if pattern in class_of:
        return f"is in {_quoted(class_of[pattern])} already: an account has one class"
    return f"is one too many: a chart has at most {PATTERNS_MAX:,}" if len(class_of) == PATTERNS_MAX else ""


def _not_toml(path: object, error: Exception) -> str:
    """Return the error message for a TOML syntax error.

    tomllib ends its messages with the line and the column, or with "at end of document".
    """
    found = re.fullmatch(r"(.*) \(at line (\d+), column (\d+)\)", str(error), re.DOTALL)
    if found:
        message, line, column = found.groups()
        where = f"{path}:{line} column {column}: {_truncate(message)}"
    else:
        where = f"{path}: {_truncate(str(error))}"
    return f"{where} (the file is not TOML; write each class only once, and in straight quotes, as in {EXAMPLE})"


def _line_of(text: str, near: tuple[str, ...]) -> int:
    """Guess the line number of a mistake, because tomllib does not report where it found a key.

    This searches for the words of `near` in order, each after the previous match, and ignores comment lines.
    """
    text = re.sub(r"(?m)^[ \t]*#.*", "", text)
    offset = 0
    for word in near:
        if len(word) > SHOWN_CHARACTERS_MAX:  # Compiling a huge word as a pattern would take too much memory.
            offset = max(offset, text.find(word[:SHOWN_CHARACTERS_MAX], offset))
            continue
        # Match only a whole key or string: at the start of a line or after a quote or dot, and before a delimiter.
        whole_word = re.compile(rf"""(?m)(?:^[ \t\[]*|["'.]){re.escape(word)}["' \t=.\]]""")
        if match := whole_word.search(text, offset):
            offset = match.end()
    return text.count("\n", 0, offset) + 1


def _quoted(text: str) -> str:
    return json.dumps(_truncate(text), ensure_ascii=not text.isprintable())


def _truncate(text: str) -> str:
    return text if len(text) <= SHOWN_CHARACTERS_MAX else f"{text[:SHOWN_CHARACTERS_MAX]}..."
