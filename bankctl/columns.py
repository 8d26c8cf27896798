"""The columns of a result, and how each output format shows their values.

A command returns rows of plain values, and the kind of a column formats them. JSON has 64-bit numbers as strings, times in RFC 3339
UTC and amounts in minor units. Text, tables and CSV have decimal amounts. Scripts rely on the JSON keys and on the order of CSV columns: add
new ones at the end.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import attrs

from bankd.client.results import rfc3339
from bankd.types import AGE_UNKNOWN_MS
from bankd.units import byte_size, format_money

Labels = tuple[tuple[str, str], ...]
Value = str | int | float | bool | Labels | None  # None: not known, or it does not apply
Row = Mapping[str, Value]  # by column key
JsonValue = str | int | float | bool | dict[str, str]

# What spreadsheets calculate, some also in full width. They leave @opening alone, and run @SUM(1).
_CALCULATED: Final = r"(?:[=+\-\t\r\uFF1D\uFF0B\uFF0D]|[@\uFF20][^(\uFF08]*[(\uFF08])"
FORMULA: Final = re.compile(rf"'*{_CALCULATED}")
# Where `;` separates cells, what follows one is a cell of its own, whatever quotes are around the text.
_NEXT_CELL: Final = re.compile(rf";(?=['\"]*{_CALCULATED})")
_MARKED_CELL: Final = re.compile(rf";'(?=['\"]*{_CALCULATED})")

# What spreadsheets take for a number, a date or a time, and then write in another way: 007, 1E5, 2026-11, 3/4, 12:30, MAR1, true. Whole
# numbers of up to 11 digits stay as they are.
_MONTH: Final = "(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}"
_CONVERTED: Final = re.compile(
    r"0[0-9]+|[0-9]{12,}|[0-9]*[.,][0-9]+(?:e[+-]?[0-9]+)?|[0-9]+e[+-]?[0-9]+"
    r"|[0-9]{1,4}(?:[-/.:, ]{1,2}[0-9]{1,4}){1,3}(?: ?[ap]m)?"
    rf"|{_MONTH}[-/., ]{{0,2}}[0-9]{{1,4}}(?:[-/., ]{{1,2}}[0-9]{{1,4}})?"
    rf"|[0-9]{{1,4}}[-/., ]{{0,2}}{_MONTH}(?:[-/., ]{{0,2}}[0-9]{{1,4}})?|true|false",
    re.ASCII | re.IGNORECASE,
)


@attrs.frozen
class Kind:
    """`json` and `cell` are never called with None. `csv` is the cell where nothing else is said."""

    json: Callable[[Any], JsonValue]
    cell: Callable[[Any], str]
    csv: Callable[[Any], str] | None = None
    right: bool = False  # aligned right in a table


@attrs.frozen
class Column:
    """`in_table` is off for what only programs need. What is `aside` stands below its row where a terminal is too narrow for the table."""

    key: str
    kind: Kind
    title: str = ""
    in_table: bool = True
    aside: bool = False

    @property
    def heading(self) -> str:
        return self.title or self.key.upper().replace("_", " ")


def to_the_millisecond(time_ns: int) -> str:
    return f"{rfc3339(time_ns)[:-7]}Z"


def how_old(age_ms: int) -> str:
    return "of unknown age" if age_ms == AGE_UNKNOWN_MS else f"{age_ms} ms old"


def milliseconds(microseconds: float) -> str:
    return f"{microseconds / 1000:.1f} ms"


def ago(milliseconds: float) -> str:
    """In seconds, and from two minutes on in minutes: a node that is dead is remembered for an hour."""
    return f"{milliseconds / 1000:.1f} s" if milliseconds < 120_000 else f"{milliseconds // 60_000:.0f} min"


def pairs(labels: Labels) -> str:
    return ",".join(f"{key}={value}" for key, value in labels)


def unchanged(value: Any) -> Any:
    return value


def for_spreadsheet(text: str) -> str:
    """The text with an apostrophe before each part that a spreadsheet would run as a formula, or that has such an apostrophe already."""
    is_marked = text.startswith("'") and _is_converted(text)
    text = _NEXT_CELL.sub(";'", text)
    return f"'{text}" if is_marked or FORMULA.match(text) else text


def exactly_for_spreadsheet(text: str) -> str:
    """The same, also for a text that a spreadsheet would change into a number or a date."""
    return f"'{text}" if _is_converted(text) else for_spreadsheet(text)


def from_spreadsheet(text: str) -> str:
    """The text without the apostrophes of the two functions above."""
    text = text[1:] if text.startswith("'") and (FORMULA.match(text) or _is_converted(text)) else text
    return _MARKED_CELL.sub(";", text)


def _is_converted(text: str) -> bool:
    return _CONVERTED.fullmatch(text.lstrip("'")) is not None


TEXT: Final = Kind(json=str, cell=str, csv=for_spreadsheet)
# Not for the commands of 0.1.0: scripts that read their CSV would find another id where it is a number such as 007.
EXACT_TEXT: Final = Kind(json=str, cell=str, csv=exactly_for_spreadsheet)
WORD: Final = Kind(json=str, cell=str)  # one of ours, which no spreadsheet changes
INT: Final = Kind(json=str, cell=str, right=True)  # 64 bits: more than every JSON parser keeps exactly
MONEY: Final = Kind(json=str, cell=format_money, right=True)
BYTES: Final = Kind(json=str, cell=byte_size, csv=str, right=True)
TIME: Final = Kind(json=rfc3339, cell=to_the_millisecond, csv=rfc3339)
MICROS: Final = Kind(json=str, cell=milliseconds, csv=str, right=True)
MILLIS: Final = Kind(json=str, cell=ago, csv=str, right=True)
LABELS: Final = Kind(json=dict, cell=pairs)
NUMBER: Final = Kind(json=unchanged, cell=lambda value: f"{value:.1f}", right=True)
YES_NO: Final = Kind(
    json=unchanged, cell=lambda value: "yes" if value else "no", csv=lambda value: "true" if value else "false"
)


def to_json(columns: Sequence[Column], row: Row) -> dict[str, JsonValue]:
    """The JSON object of a row; what is not known is left out."""
    return {column.key: column.kind.json(value) for column in columns if (value := row.get(column.key)) is not None}


def to_cells(columns: Sequence[Column], row: Row) -> list[str]:
    """What people read; what is not known is a dash."""
    return [column.kind.cell(v) if (v := row.get(column.key)) is not None else "-" for column in columns]


def to_csv(columns: Sequence[Column], row: Row) -> list[str]:
    """The fields of a CSV record; what is not known is empty."""
    return [
        (column.kind.csv or column.kind.cell)(v) if (v := row.get(column.key)) is not None else "" for column in columns
    ]
