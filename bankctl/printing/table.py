"""Lay out the cells of a table for a terminal.

`Printer` calls `table_lines` with rows whose cells are already formatted. The rows are laid out in blocks, so a long
listing is never in memory as a whole. If a table is wider than the terminal, some cells are shortened, or printed below
their row as "heading: value". `arranged` decides which.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, chain, islice
from typing import Final

import attrs

from bankctl.printing.columns import Column, Row
from bankd.base.text.wrapping import width, wrap

TABLE_BLOCK_ROWS: Final = 500  # column widths are found block by block and never shrink
GAP: Final = "  "
# The parts of a time that a narrow table may omit.
FRACTION: Final = r"\.\d+"  # ".250" of 12:30:45.250
SECONDS: Final = r"(?<=[T ]\d\d:\d\d):[\d.]+"  # ":45.250" of it; the lookbehind matches the hours and minutes

FormattedRow = tuple[Row, list[str]]  # a row and its cells


@attrs.frozen
class Arrangement:
    """The layout of a table: which columns it shows, and how wide they are.

    The other columns are printed below each row, and so is the full text of a cell that was shortened.
    """

    columns: Sequence[Column]
    widths: Mapping[int, int]  # of the columns that are shown, by their index
    is_brief: bool = False  # cells are shortened where their kind has a brief form
    omitted: str = ""  # FRACTION or SECONDS, if times are shown without them

    @property
    def total_width(self) -> int:
        return sum(self.widths.values()) + len(GAP) * (len(self.widths) - 1)

    def widened(self, block: Sequence[FormattedRow]) -> "Arrangement":
        """Return this arrangement with each column wide enough for the cells of `block`."""
        widths = {
            index: max([before, *(width(self._shown(index, cells[index])) for _, cells in block)])
            for index, before in self.widths.items()
        }
        return attrs.evolve(self, widths=widths)

    def line(self, cells: Sequence[str]) -> str:
        shown = [self._shown(index, cells[index]) for index in self.widths]
        return aligned([self.columns[index] for index in self.widths], shown, [*self.widths.values()])

    def below(self, row: Row, cells: Sequence[str]) -> list[str]:
        """Return "heading: value" for each cell that is missing or shortened in the line of a row."""
        # The kinds with `takes_row`, such as amounts and statuses, are worded by bankctl itself, and need no quotes.
        return [
            f"{column.heading.lower()}: {cell if column.kind.takes_row else _quoted(cell)}"
            for index, (column, cell) in enumerate(zip(self.columns, cells, strict=True))
            if row.get(column.key) is not None and (index not in self.widths or self._brief(index, cell) != cell)
        ]

    def _shown(self, index: int, cell: str) -> str:
        if self.omitted and self.columns[index].kind.is_time:
            return re.sub(self.omitted, "", cell)
        return self._brief(index, cell)

    def _brief(self, index: int, cell: str) -> str:
        brief = self.columns[index].kind.brief
        return brief(cell) if brief and self.is_brief else cell


def table_lines(
    columns: Sequence[Column], rows: Iterable[FormattedRow], width_max: float
) -> Iterator[tuple[str, bool]]:
    """Yield the lines of a table, none wider than `width_max`, each with a flag that marks a line of headings.

    If a later block no longer fits, the table is arranged again, under new headings.
    """
    blocks = _in_blocks(rows, TABLE_BLOCK_ROWS)
    table: Arrangement | None = None
    first_block = next(blocks, [])  # Without any rows, one empty block still prints the headings.
    for block in chain([first_block], blocks):
        if table is not None:
            table = table.widened(block)
        if table is None or table.total_width > width_max:
            table = arranged(columns, block, width_max)
            yield table.line([column.heading for column in columns]), True
        for row, cells in block:
            yield table.line(cells), False
            parts = chain.from_iterable(_broken(part, width_max - len(GAP)) for part in table.below(row, cells))
            yield from ((GAP + line, False) for line in filled(parts, width_max - len(GAP)))


def arranged(columns: Sequence[Column], block: Sequence[FormattedRow], width_max: float) -> Arrangement:
    """Return the first arrangement that fits.

    Columns marked `rare` are left out if they have no value. If the table is too wide, those marked `below_if_narrow`
    move below their rows first. Then cells and times are shortened. After that, one column at a time moves below: empty
    columns, then the widest texts, then the widest numbers, and the first column last.
    """

    def with_only(indexes: Iterable[int], *, is_brief: bool = False, omitted: str = "") -> Arrangement:
        headings = {index: width(columns[index].heading) for index in indexes}
        return Arrangement(columns, headings, is_brief, omitted).widened(block)

    def is_empty(index: int) -> bool:
        return all(row.get(columns[index].key) is None for row, _ in block)

    def rank(index: int) -> tuple[bool, bool, bool, int]:
        """Return a sort key. The column with the highest key is the next to move below the rows."""
        is_text = not columns[index].kind.right  # Numbers are aligned right.
        return is_empty(index), index > 0, is_text, table.widths[index]

    table = with_only(index for index, column in enumerate(columns) if not (column.rare and is_empty(index)))
    if table.total_width > width_max:
        table = with_only(index for index in table.widths if not columns[index].below_if_narrow)
    # Try these ways of shortening in order, and keep the first one with which the table fits.
    for is_brief, omitted in ((False, FRACTION), (True, ""), (True, FRACTION), (True, SECONDS)):
        if table.total_width > width_max:
            table = with_only(table.widths, is_brief=is_brief, omitted=omitted)
    while table.total_width > width_max and table.widths:
        leaving = max(table.widths, key=rank)
        table = attrs.evolve(table, widths={index: size for index, size in table.widths.items() if index != leaving})
    return table


def filled(parts: Iterable[str], width_max: float) -> Iterator[str]:
    """Yield lines with as many whole parts as fit."""
    line = ""
    for part in parts:
        if line and width(line + GAP + part) > width_max:
            yield line
            line = ""
        line += GAP + part if line else part
    if line:
        yield line


def aligned(columns: Sequence[Column], cells: list[str], widths: list[int]) -> str:
    """Pad each cell to the width of its column, and join the cells into one line."""
    padding = (" " * (column_width - width(cell)) for cell, column_width in zip(cells, widths, strict=True))
    parts = (
        pad + cell if column.kind.right else cell + pad
        for column, cell, pad in zip(columns, cells, padding, strict=True)
    )
    return GAP.join(parts).rstrip()


def _quoted(cell: str) -> str:
    """Quote a cell unless it is one word without quotes. Otherwise the memo `a  reference: b` looks like two cells."""
    if '"' not in cell and cell.split() == [cell]:
        return cell
    return '"' + cell.replace('"', '""') + '"'


def _broken(part: str, width_max: float) -> Iterator[str]:
    """Yield the part in pieces that fit. Only a word that is wider than a whole line is cut."""
    for line in wrap(part, width_max).split("\n"):
        while len(line) > 1 and width(line) > width_max:
            prefix_widths = accumulate(map(width, line))
            fitting_characters = sum(prefix_width <= width_max for prefix_width in prefix_widths)
            end = max(1, fitting_characters)
            yield line[:end]
            line = line[end:]
        yield line


def _in_blocks(rows: Iterable[FormattedRow], size: int) -> Iterator[list[FormattedRow]]:
    rows = iter(rows)
    while block := list(islice(rows, size)):
        yield block
