"""Find two slips in typed CSV that leave a valid row: an unquoted comma in an amount, and two stray quotes. Pure.

`club,hall,1,250.00` fits the columns from, to, amount and memo, and would pay 1.00. But `club,hall,50,101` may be
right, so the other rows decide whether the next column has such numbers of its own.

Two ditto marks in consecutive rows make one quoted cell, which swallows a row. But an address with line breaks is such
a cell, too, so its lines must look like rows of this file.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from bankctl.batch.amounts import GROUP_DIGITS
from bankctl.batch.layout import Layout
from bankd.base.text.currency_signs import is_known_sign, split_signs
from bankd.base.text.tidy import tidy

LINE_BREAK: Final = re.compile(r"\r\n|\r|\n")

_THOUSANDS: Final = re.compile(r"[-−]?[1-9][0-9]{0,2},[0-9]{3}(?:\.[0-9]+)?")
_NUMBER: Final = re.compile(r"[-−]?[0-9][0-9.,' ]*")


class Pair(NamedTuple):
    """The amount of a row, and the cell after it."""

    line: int
    amount: str
    following: str
    is_quoted: bool  # one of them has quotes, so they are certainly two cells

    @property
    def may_be_one(self) -> bool:
        if self.is_quoted or not self.following[:GROUP_DIGITS].isdecimal():
            return False
        return _THOUSANDS.fullmatch(number_in(f"{self.amount},{self.following}")) is not None


def find_cut_thousands(rows: Callable[[], Iterable[Pair]], next_column: str, layout: Layout) -> list[Pair]:
    """Return the rows in which a comma may have cut an amount, because the next column has no such numbers."""
    if not (suspects := [row for row in rows() if row.may_be_one]):
        return []
    others: Counter[str] = Counter()  # the forms of what the other rows have in the next column
    has_zero_cents = False
    for row in rows():
        if not row.may_be_one:
            has_zero_cents |= number_in(row.amount).endswith(".00")
            others[form_of(row.following)] += 1
    del others[""]
    rests = [number_in(row.following) for row in suspects]
    are_ids = not others and counts_up(rests)
    is_money, is_unknown = next_column in layout.amounts, next_column not in layout.columns

    def is_own_value(rest: str) -> bool:
        is_whole = rest.isdecimal()
        if has_zero_cents and not is_whole:  # This file would have 1.00 in place of 1.
            return False
        # Whole numbers may be ids or references, and then do not explain 250.00.
        alike = others["decimal"] + (others["whole"] if is_whole or is_money or is_unknown else 0)
        if alike * 2 > others.total() or (is_whole and are_ids):
            return True
        if rest.startswith("000"):
            return False
        # If no other row shows what the column has, its name decides.
        return is_money or (not others and (is_unknown or (is_whole and next_column != "memo")))

    return [row for row, rest in zip(suspects, rests, strict=True) if not is_own_value(rest)]


def cut_sentence(whole: str, rest: str) -> str:
    return (
        f"a comma separates the cells, so {whole},{rest} may be one amount "
        f'(if so, move its commas to the end of the row; if {rest} is not part of it, write "{whole}" in quotes)'
    )


def number_in(cell: str) -> str:
    """Return the number in a cell without its currency, or "" if the cell has anything else."""
    number, signs = split_signs(tidy(cell))
    return number if _NUMBER.fullmatch(number) and all(map(is_known_sign, signs)) else ""


def form_of(cell: str) -> str:
    """Return "whole", "decimal" or "text", and "" for an empty cell."""
    if number := number_in(cell):
        return "decimal" if "." in number else "whole"
    return "text" if cell.strip() else ""


def counts_up(digits: Sequence[str]) -> bool:
    """Whether these are numbers that increase by one, as ids do."""
    return len(digits) > 1 and all(float(after) == float(before) + 1 for before, after in pairwise(digits))


def swallows_row(cells: Sequence[str], separator: str, keys: Sequence[str], money: str) -> bool:
    """Whether the lines of one row are several rows. `keys` are the columns, and `money` is the one with the amount."""
    broken = [place for place, cell in enumerate(cells) if LINE_BREAK.search(cell)]
    if not broken or len(cells) != len(keys):
        return False
    # A separator in any other cell was rightly quoted, as in "1,250.00".
    text = separator.join(cell if place in broken else cell.replace(separator, "") for place, cell in enumerate(cells))
    lines = [line.split(separator) for line in LINE_BREAK.split(text)]
    if all(len(line) == len(keys) and not line[broken[0]].strip() for line in (lines[0], lines[-1])):
        return True  # Each quote stands alone in its cell, as a ditto mark does.

    def is_row(line: Sequence[str]) -> bool:
        amount = line[keys.index(money)] if len(line) == len(keys) and money in keys else ""
        # An address has a space after its commas, and a list of numbers has no accounts.
        return bool(number_in(amount)) and not amount.startswith(" ") and not all(map(number_in, line))

    return sum(map(is_row, lines)) > 1
