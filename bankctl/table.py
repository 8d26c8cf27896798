"""Lay out the cells of a table for a terminal."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import compress, islice
from typing import Final
from unicodedata import combining, east_asian_width

from bankctl.columns import Column, Row

TABLE_BLOCK_ROWS: Final = 500  # column widths are found block by block and never shrink
GAP: Final = "  "

Shown = tuple[Row, list[str]]  # a row and its cells


def table_lines(columns: Sequence[Column], rows: Iterable[Shown], room: float) -> Iterator[str]:
    """Yield the headings, and then the rows. If the first block is wider than `room`, the columns that are `aside` stand below each row."""
    headings = [column.heading for column in columns]
    widths = [width(heading) for heading in headings]
    blocks = _in_blocks(rows, TABLE_BLOCK_ROWS)
    block = next(blocks, [])
    _widen(widths, block)
    fits = sum(widths) + len(GAP) * (len(widths) - 1) <= room
    stays = [fits or not column.aside for column in columns]

    def line(cells: list[str]) -> str:
        return aligned([*compress(columns, stays)], [*compress(cells, stays)], [*compress(widths, stays)])

    yield line(headings)
    while block:
        for row, cells in block:
            yield line(cells)
            named = [
                f"{column.heading.lower()}: {_quoted(cell)}"
                for column, cell, has_stayed in zip(columns, cells, stays, strict=True)
                if not has_stayed and row.get(column.key) is not None
            ]
            yield from [GAP + some for some in filled(named, room - len(GAP))]
        block = next(blocks, [])
        _widen(widths, block)


def filled(parts: Iterable[str], room: float) -> Iterator[str]:
    """Yield lines with as many whole parts as fit."""
    line = ""
    for part in parts:
        if line and width(line + GAP + part) > room:
            yield line
            line = ""
        line += GAP + part if line else part
    if line:
        yield line


def width(text: str) -> int:
    """Columns of a terminal that the text takes."""
    if text.isascii():
        return len(text)
    return sum(0 if combining(c) else 2 if east_asian_width(c) in "WF" else 1 for c in text)


def aligned(columns: Sequence[Column], cells: list[str], widths: list[int]) -> str:
    padding = (" " * (column_width - width(cell)) for cell, column_width in zip(cells, widths, strict=True))
    parts = (
        pad + cell if column.kind.right else cell + pad
        for column, cell, pad in zip(columns, cells, padding, strict=True)
    )
    return GAP.join(parts).rstrip()


def _quoted(cell: str) -> str:
    """Otherwise a memo could pass for a memo and a reference."""
    return '"' + cell.replace('"', '""') + '"' if '"' in cell or cell.split() != [cell] else cell


def _widen(widths: list[int], block: list[Shown]) -> None:
    for _, cells in block:
        widths[:] = map(max, widths, map(width, cells))


def _in_blocks(rows: Iterable[Shown], size: int) -> Iterator[list[Shown]]:
    rows = iter(rows)
    while block := list(islice(rows, size)):
        yield block
