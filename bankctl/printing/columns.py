"""The columns of a result, and how each output format shows their values.

A command returns rows of plain values, and the kind of a column formats them. JSON has 64-bit numbers as strings, times
in RFC 3339 UTC and amounts in minor units. Text, tables and CSV have decimal amounts. Scripts rely on the JSON keys and
on the order of CSV columns: add new ones at the end.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import attrs

from bankctl.printing.spreadsheet import exactly_for_spreadsheet, for_spreadsheet
from bankd.client.results import rfc3339
from bankd.types import AGE_UNKNOWN_MS
from bankd.units import byte_size, format_money

Labels = tuple[tuple[str, str], ...]
Value = str | int | float | bool | Labels | None  # None means unknown or not applicable
Row = Mapping[str, Value]  # by column key
JsonValue = str | int | float | bool | dict[str, str]


@attrs.frozen
class Kind:
    """How each output format shows one kind of value.

    The functions are never called with None. If there is no `csv` function, `cell` is used for CSV too.
    """

    json: Callable[[Any], JsonValue]
    cell: Callable[[Any], str]
    csv: Callable[[Any], str] | None = None
    right: bool = False  # aligned right in a table
    brief: Callable[[str], str] | None = None  # shortens a cell where a terminal is too narrow for the table


@attrs.frozen
class Column:
    """One column of a result.

    `in_table` is false for columns that only programs need. A column that is `aside` moves below its row if the
    terminal is too narrow for the table.
    """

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
    """Describe an age as an upper bound.

    A node knows only when its state was last confirmed; it may still be current.
    """
    if age_ms == AGE_UNKNOWN_MS:
        return "of unknown age"
    return f"at most {age_ms} ms old" if age_ms else "0 ms old"


def milliseconds(microseconds: float) -> str:
    return f"{microseconds / 1000:.1f} ms"


def ago(milliseconds: float) -> str:
    """Format a duration in seconds, or from two minutes on in minutes: a dead node is remembered for an hour."""
    return f"{milliseconds / 1000:.1f} s" if milliseconds < 120_000 else f"{milliseconds // 60_000:.0f} min"


def pairs(labels: Labels) -> str:
    return ",".join(f"{key}={value}" for key, value in labels)


def unchanged(value: Any) -> Any:
    return value


TEXT: Final = Kind(json=str, cell=str, csv=for_spreadsheet)
# The commands of 0.1.0 must not use this kind: scripts that read their CSV would see a different id where it looks like
# a number, such as 007.
EXACT_TEXT: Final = Kind(json=str, cell=str, csv=exactly_for_spreadsheet)
WORD: Final = Kind(json=str, cell=str)  # a fixed word of ours, which no spreadsheet changes
INT: Final = Kind(json=str, cell=str, right=True)  # a string in JSON, because many parsers round 64-bit numbers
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
    """Return the JSON object of a row. Unknown values are left out."""
    return {column.key: column.kind.json(value) for column in columns if (value := row.get(column.key)) is not None}


def to_cells(columns: Sequence[Column], row: Row) -> list[str]:
    """Return the cells of a row for text and tables. An unknown value is shown as a dash."""
    return [column.kind.cell(v) if (v := row.get(column.key)) is not None else "-" for column in columns]


def to_csv(columns: Sequence[Column], row: Row) -> list[str]:
    """Return the fields of a CSV record. An unknown value is an empty field."""
    return [
        (column.kind.csv or column.kind.cell)(v) if (v := row.get(column.key)) is not None else "" for column in columns
    ]
