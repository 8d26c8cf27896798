"""What the columns of a file are called, and what its values mean as people type them. Pure.

`tidy` gives the value that a person meant. Spaces around it, no-break spaces, invisible characters and the two forms in
which Unicode writes "é" come from keyboards, web pages and spreadsheets, and two values that differ in nothing else are
the same.
"""

from collections.abc import Collection, Sequence
from typing import Final
from unicodedata import normalize

import attrs

Cells = Sequence[object]  # what a row holds of each column of its layout, as it stands in the file

_SPACES: Final = "\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u202f\u205f\u3000"
_INVISIBLE: Final = "\u00ad\u200b\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2060\u2066\u2067\u2068\u2069\ufeff"
_AS_MEANT: Final = {**dict.fromkeys(map(ord, _SPACES), " "), **dict.fromkeys(map(ord, _INVISIBLE))}


@attrs.frozen
class Layout:
    """The columns of one kind of file. The required ones come first."""

    columns: tuple[str, ...]
    required: tuple[str, ...]
    money: str  # the column with amounts
    item: str  # what a row is, as in "a payment"
    advice: str = ""  # what an unknown column may have been meant for
    has_recorded_ids: bool = False  # then an id may be nothing but spaces


def tidy(text: str) -> str:
    """The value that was meant. A quote after a space is CSV's, as in `alice, "bob"`."""
    meant = text if text.isascii() else normalize("NFC", text.translate(_AS_MEANT))
    meant = meant.strip()
    if meant[:1] == '"' == meant[-1:] and len(meant) > 1 and text[0].isspace():
        return meant[1:-1].replace('""', '"').strip()
    return meant


def to_key(heading: str) -> str:
    """The name of a column: `Tx ID` and `TX_ID` are `tx_id`."""
    return tidy(heading).casefold().replace(" ", "_").replace("-", "_")


def find_unknown_columns(keys: Sequence[str], layout: Layout, ignored: Collection[str]) -> str | None:
    """What is wrong with these names of columns."""
    if twice := next((key for key in keys if keys.count(key) > 1), None):
        return f"{twice} appears twice"
    unknown = [key for key in keys if key not in layout.columns and key not in ignored]
    if not unknown:
        return None
    columns = "column" if len(unknown) == 1 else "columns"
    advice = f"{layout.advice}; otherwise " if layout.advice and layout.money not in keys else ""
    return f"unknown {columns} {', '.join(map(repr, unknown))} ({advice}delete, or add --ignore {','.join(unknown)})"


def words(names: Sequence[str]) -> str:
    """`from, to and amount`."""
    return " and ".join(filter(None, [", ".join(names[:-1]), names[-1]]))
