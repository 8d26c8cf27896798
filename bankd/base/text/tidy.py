"""Clean up a text that a person typed or pasted.

Spaces around it, no-break spaces, invisible characters and the two forms in which Unicode writes "é" come from
keyboards, web pages and spreadsheets. Two values that differ in nothing else are the same.
"""

from typing import Final
from unicodedata import normalize

_SPACES: Final = "\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u202f\u205f\u3000"
_INVISIBLE: Final = "\u00ad\u200b\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2060\u2066\u2067\u2068\u2069\ufeff"
# A table for `str.translate`: special spaces become plain ones, and invisible characters are deleted.
_REPLACEMENTS: Final = {**dict.fromkeys(map(ord, _SPACES), " "), **dict.fromkeys(map(ord, _INVISIBLE))}


def tidy(text: str) -> str:
    """Normalize spaces and Unicode. Also remove CSV quotes that follow a space, as in `alice, "bob"`."""
    cleaned = text if text.isascii() else normalize("NFC", text.translate(_REPLACEMENTS))
    cleaned = cleaned.strip()
    # A CSV parser unquotes a cell only if the quote is its first character, so these quotes are still there.
    is_quoted = cleaned[:1] == '"' and cleaned[-1:] == '"' and len(cleaned) > 1
    if is_quoted and text[0].isspace():
        return cleaned[1:-1].replace('""', '"').strip()
    return cleaned


def to_key(heading: str) -> str:
    """Normalize a column heading: `Tx ID` and `TX_ID` both become `tx_id`."""
    return tidy(heading).casefold().replace(" ", "_").replace("-", "_")
