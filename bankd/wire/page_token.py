"""Encode and decode two kinds of cursors: page tokens of the history, and positions in the change feed.

A page token has this form:

    <log index>.<rows that count>.<next row>.<checksum of the conditions>

All pages show the state at that log index, and only the history's first <rows that count> rows. Any node can read a
token, also after a restart or an upgrade. The checksum detects a client that changed its filters between two pages. A
position in the change feed has one of these forms:

    <log index>_<place>     after the first <place> changes of this log entry
    <log index>             after all changes of this log entry

Users store these positions, so the format is meant to be readable.

If a request asks for it, tokens and positions get a suffix: a hyphen and 15 letters, as in 4182_3-kqzmxwimfhjqtrb. The
letters encode a `Mark` in base 26: the number that identifies the bank, and a time. With them a node detects a cursor
from another bank's history (core/ledger/reads/marks.py). They also keep `int()`, pandas and YAML from reading 4182_3 as
the log index 41823.

Clients of 0.12.0 send the suffix in a field of its own, which a node joins to the text before it decodes the cursor.
"""

import re
from functools import lru_cache
from string import ascii_lowercase
from typing import Final
from zlib import crc32

from bankd.core.ledger.queries import ChangePosition, ListTransfers, Mark, Position
from bankd.errors import Code, Refusal
from bankd.types import LegKind, LogIndex

BANK_LETTERS: Final = 6
TIME_LETTERS: Final = 9

# A token or a position (group 1), a hyphen, and the letters of the suffix (group 2).
_SUFFIXED: Final = re.compile(rf"([^-]+)-([a-z]{{{BANK_LETTERS + TIME_LETTERS}}})", re.ASCII)
_TOKEN: Final = re.compile(
    r"(?P<index>[0-9]{1,18})\.(?P<rows>[0-9]{1,18})\.(?P<row>[0-9]{1,18})\.(?P<checksum>[0-9a-f]{8})", re.ASCII
)
# A log index (group 1), and optionally an underscore and a place (group 2).
_CHANGE: Final = re.compile(r"([0-9]{1,18})(?:_([0-9]{1,18}))?", re.ASCII)

_BASE: Final = len(ascii_lowercase)
_TO_DIGITS: Final = str.maketrans(ascii_lowercase, "0123456789abcdefghijklmnop")  # for `int(text, 26)`


def encode_token(query: ListTransfers, position: Position) -> str:
    return f"{position.index}.{position.rows}.{position.row}.{_checksum(query)}"


def decode_token(query: ListTransfers, token: str) -> tuple[Position, Mark | None] | Refusal:
    """Decode a page token, or refuse it if it does not belong to `query`, the rest of the request."""
    bare, suffix = _split_suffix(token)
    found = _TOKEN.fullmatch(bare)
    if found is None or found["checksum"] != _checksum(query):
        return refuse_token(query, "belongs to another request: repeat all conditions with it, or begin without one")
    position = Position(LogIndex(int(found["index"])), int(found["rows"]), int(found["row"]))
    return position, _decode_suffix(suffix)


def refuse_token(query: ListTransfers, why: str) -> Refusal:
    """Return the refusal of a page token.

    Without `searched` in the metadata, a client of 0.12.0 would report that the node is too old for the search.
    """
    metadata = {"searched": "true"} if query.is_search else {}
    return Refusal(Code.INVALID_ARGUMENT, "PAGE_TOKEN_INVALID", f"this page_token {why}", metadata=metadata)


def encode_position(position: ChangePosition) -> str:
    # The start of an entry (place 0) is written as the end of the previous entry.
    return f"{position.index}_{position.place}" if position.place else str(position.index - 1)


def decode_position(text: str) -> tuple[ChangePosition, Mark | None] | Refusal:
    bare, suffix = _split_suffix(text)
    found = _CHANGE.fullmatch(bare)
    if found is None:
        message = (
            f"{text[:60]!r} is not the position of a change: it looks like 4182_3, or like 4182 for a whole log entry, "
            f"and may end with a hyphen and {BANK_LETTERS + TIME_LETTERS} letters"
        )
        return Refusal(Code.INVALID_ARGUMENT, "POSITION_INVALID", message)
    index, place = found.groups()
    if place is None:  # A bare index means the end of that entry, which is the start of the next entry.
        return ChangePosition(LogIndex(int(index) + 1), 0), _decode_suffix(suffix)
    return ChangePosition(LogIndex(int(index)), int(place)), _decode_suffix(suffix)


@lru_cache(maxsize=1)  # the tokens of one page have the same mark
def encode_suffix(mark: Mark) -> str:
    return _letters(mark.bank, BANK_LETTERS) + _letters(mark.time_ms, TIME_LETTERS)


def join_suffix(text: str, suffix: str) -> str:
    return f"{text}-{suffix}" if suffix else text


def _split_suffix(text: str) -> tuple[str, str]:
    """Return a position or a token without its suffix, and the suffix. A text without a valid suffix stays whole."""
    found = _SUFFIXED.fullmatch(text)
    return (text, "") if found is None else (found[1], found[2])


def _decode_suffix(suffix: str) -> Mark | None:
    digits = suffix.translate(_TO_DIGITS)
    return Mark(int(digits[:BANK_LETTERS], _BASE), int(digits[BANK_LETTERS:], _BASE)) if suffix else None


def _letters(number: int, count: int) -> str:
    """Write a number as `count` letters in base 26, where "a" is 0."""
    letters = ""
    for _ in range(count):
        number, digit = divmod(number, _BASE)
        letters = ascii_lowercase[digit] + letters
    return letters


def _checksum(query: ListTransfers) -> str:
    """Return the CRC-32 of a query's filters.

    Users store tokens, and any node must read them, so the checksum of a query must never change. That is why a group
    of optional filters is included only if the query uses it or a later group. Add a new filter in the same way.
    """
    conditions = (
        query.account or "",
        query.since_ns,
        query.until_ns,
        query.until_index,
        ",".join(map(str, query.statuses)),
        query.newest_first,
        query.text,
    )
    # The kind "extend" is not part of the checksum.
    kinds = [kind for kind in query.kinds if kind != LegKind.EXTEND]
    optional_filters = [",".join(kinds), query.reference, query.value_date_min, query.value_date_max]
    if query.caller or query.is_search:
        optional_filters.append(query.caller)
    if query.is_search:
        optional_filters += [query.labels, str(query.amount_min), str(query.amount_max), query.prefix]
    checksummed = (*conditions, *optional_filters) if any(optional_filters) else conditions
    text = "\0".join(map(str, checksummed))
    return f"{crc32(text.encode()):08x}"
