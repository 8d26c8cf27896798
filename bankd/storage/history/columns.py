"""Encode and decode the columns of a history file: numbers, texts, ids, and sets of rows.

A block stores each field as a column. Numbers use frame-of-reference encoding: [1000, 1003, 1001] is stored as the
least value, 1000, and the one-byte differences [0, 3, 1], which the code calls `steps`.

This module does no I/O. It uses no serialization library either, because these bytes must never change.

    numbers   u32 how many · u8 bytes of each (0: all are equal) · u64 the least · differences to it
    texts     numbers (bytes of each) · u32 bytes of all · UTF-8
    ids       numbers (places of the ids that are no canonical UUIDs) · texts (these ids) · u32 bytes of all UUIDs ·
              16 bytes for each UUID

Format 2 adds these:

    signed    numbers. If the least is negative, 128 is added to the u8, and the u64 is its absolute value
    repeated  texts (the distinct ones, in the order in which they first occur) · numbers (the place of each among them)
    bitmap    u32 bytes · one bit for each row, from the lowest on, without zero bytes at the end

All numbers are little-endian. A value can be read without those before it, so one transfer costs no more than finding
its block.

`ColumnReader` trusts no length in the data. It raises ValueError for invalid columns. The checksums were verified
before, so such an error means that the program that wrote the file has a bug.

Most blocks are read for a few transfers, and have about twenty columns. So a column is decoded lazily, and these
classes are not frozen, because that would double the time to create one.
"""

import re
import sys
from array import array
from binascii import unhexlify
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import accumulate, pairwise
from struct import Struct
from typing import Final, Literal
from zlib import adler32

import attrs

NUMBERS: Final = Struct("<IBQ")  # the head of a column of numbers: count, bytes for each difference, least value
BYTES: Final = Struct("<I")  # the length prefix of a byte string
NEGATIVE: Final = 128  # added to the width in the head if the least value is negative
_TOO_SHORT: Final = "the end of the bytes within a column"
# The type codes of `array`, by the size of a value in bytes.
CODES: Final[dict[int, Literal["B", "H", "I", "Q"]]] = {1: "B", 2: "H", 4: "I", 8: "Q"}
# A canonical UUID has lower-case hex digits in groups of 8, 4, 4, 4 and 12.
_UUID: Final = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}")
_UUID_SHAPE: Final = b"00000000-0000-0000-0000-000000000000 "  # with the space that `_uuid_bytes` puts after each id
_DIGITS_TO_ZEROS: Final = bytes.maketrans(b"0123456789abcdef", b"0" * 16)
UUID_BYTES: Final = 16
_UUID_LETTERS: Final = 36
_DASH_OFFSETS: Final = (8, 13, 18, 23)
_DIGIT_OFFSETS: Final = tuple(position for position in range(_UUID_LETTERS) if position not in _DASH_OFFSETS)


@attrs.define(eq=False)
class Numbers:
    """A column of numbers. `steps` holds each value's difference from `least`, or is None if all values are equal."""

    count: int
    least: int
    steps: "memoryview[int] | None"

    def __len__(self) -> int:
        return self.count

    def __getitem__(self, position: int) -> int:
        return self.least if self.steps is None else self.least + self.steps[position]

    def values(self) -> list[int]:
        if self.steps is None:
            return [self.least] * self.count
        least, steps = self.least, self.steps.tolist()
        return [least + step for step in steps] if least else steps

    # Single values, without the others

    def count_below(self, value: int) -> int:
        """Return how many values are less than this one. The column must be sorted."""
        if self.steps is None:
            return self.count if self.least < value else 0
        return bisect_left(self.steps, value - self.least)

    def find(self, value: int) -> int | None:
        """Return the index of the first occurrence of a value, or None. The column must be sorted."""
        position = self.count_below(value)
        return position if position < self.count and self[position] == value else None

    def total(self, end: int) -> int:
        """Return the sum of the values before index `end`."""
        return self.least * end + (0 if self.steps is None else sum_of(self.steps[:end]))


def sum_of(steps: "memoryview[int]") -> int:
    """Return the sum of `steps`, with a fast path for up to 512 one-byte values.

    The low half of an Adler-32 checksum is the sum of the bytes modulo 65,521 (RFC 1950). The sum of 256 bytes is
    always below that, so it is exact.
    """
    if steps.itemsize > 1 or len(steps) > 512:
        return sum(steps)
    return (adler32(steps[:256], 0) & 0xFFFF) + (adler32(steps[256:], 0) & 0xFFFF)


@attrs.define(eq=False)
class Texts:
    """A column of strings. `data` has their UTF-8 bytes, concatenated."""

    sizes: Numbers  # in bytes
    data: bytes

    def __len__(self) -> int:
        return self.sizes.count

    def __getitem__(self, position: int) -> str:
        begin = self.sizes.total(position)
        return self.data[begin : begin + self.sizes[position]].decode()

    def values(self) -> list[str]:
        ends = [0, *accumulate(self.sizes.values())]
        if self.data.isascii():  # Byte offsets equal character offsets.
            text = self.data.decode()
            return [text[begin:end] for begin, end in pairwise(ends)]
        return [self.data[begin:end].decode() for begin, end in pairwise(ends)]


@attrs.define(eq=False)
class Ids:
    """A column of ids. Canonical UUIDs are packed into `uuids`, and all other ids are in `texts`."""

    text_places: Numbers  # the positions of the ids that are in `texts`, ascending
    texts: Texts
    uuids: bytes

    def __len__(self) -> int:
        return self.texts.sizes.count + len(self.uuids) // UUID_BYTES

    def __getitem__(self, position: int) -> str:
        texts_before = self.text_places.count_below(position)
        if texts_before < len(self.text_places) and self.text_places[texts_before] == position:
            return self.texts[texts_before]
        return uuid_text(self.uuids, (position - texts_before) * UUID_BYTES)

    def values(self) -> list[str]:
        uuids = _uuids(self.uuids)
        if not len(self.text_places):
            return uuids
        if not uuids:
            return self.texts.values()
        texts = dict(zip(self.text_places.values(), self.texts.values(), strict=True))
        rest = iter(uuids)
        return [texts[position] if position in texts else next(rest) for position in range(len(texts) + len(uuids))]


@attrs.define(eq=False)
class RepeatedTexts:
    """A dictionary-encoded column of strings. `places` has, for each value, its position in `distinct`."""

    distinct: Texts
    places: Numbers

    def __len__(self) -> int:
        return len(self.places)

    def __getitem__(self, position: int) -> str:
        return self.distinct[self.places[position]]

    def values(self) -> list[str]:
        return list(map(self.distinct.values().__getitem__, self.places.values()))


@attrs.define(eq=False)
class Flags:
    """A boolean column. It needs no storage, because only the rows in which the flag is true have a value."""

    count: int

    def __len__(self) -> int:
        return self.count

    def __getitem__(self, position: int) -> bool:
        return True

    def values(self) -> list[bool]:
        return [True] * self.count


@attrs.define(eq=False)
class Bitmap:
    """A set of rows. It is read like a sorted column of their numbers."""

    bits: int

    def __len__(self) -> int:
        return self.bits.bit_count()

    def values(self) -> list[int]:
        return [row for row, digit in enumerate(reversed(f"{self.bits:b}")) if digit == "1"]

    def find(self, row: int) -> int | None:
        """Return how many rows of the set come before this one, or None if it is not in the set."""
        bit = 1 << row
        return (self.bits & (bit - 1)).bit_count() if self.bits & bit else None


def encode_numbers(values: Sequence[int]) -> bytes:
    """Encode numbers. If one is negative, they must be read as signed ones."""
    if not values:
        return NUMBERS.pack(0, 0, 0)
    least, most = min(values), max(values)
    head, width = pack_numbers_head(len(values), least, most)
    if not width:
        return head
    steps = array(CODES[width], [value - least for value in values] if least else values)
    if sys.byteorder == "big":
        steps.byteswap()
    return head + steps.tobytes()


def pack_numbers_head(count: int, least: int, most: int) -> tuple[bytes, int]:
    """Return the head of a column of numbers, and the size of each difference that follows it."""
    span = most - least
    # Take the smallest width in bytes that can hold the largest difference.
    width = 0 if not span else next(width for width in CODES if span >> (8 * width) == 0)
    sign = NEGATIVE if least < 0 else 0
    return NUMBERS.pack(count, width + sign, abs(least)), width


def encode_texts(texts: Sequence[str]) -> bytes:
    encoded = [text.encode() for text in texts]
    data = b"".join(encoded)
    return encode_numbers(list(map(len, encoded))) + BYTES.pack(len(data)) + data


def encode_repeated(texts: Sequence[str]) -> bytes:
    places = {text: position for position, text in enumerate(dict.fromkeys(texts))}
    return encode_texts(list(places)) + encode_numbers(list(map(places.__getitem__, texts)))


def encode_bitmap(rows: Iterable[int]) -> bytes:
    bits = sum([1 << row for row in rows])
    data = bits.to_bytes((bits.bit_length() + 7) // 8, "little")
    return BYTES.pack(len(data)) + data


def encode_ids(ids: Sequence[str]) -> bytes:
    uuids = _uuid_bytes(ids) if ids else b""
    if uuids is not None:
        return encode_numbers(()) + encode_texts(()) + BYTES.pack(len(uuids)) + uuids
    places = [position for position, id_ in enumerate(ids) if not _UUID.fullmatch(id_)]
    text_places = set(places)
    uuid_ids = [id_ for position, id_ in enumerate(ids) if position not in text_places]
    uuids = bytes.fromhex("".join(uuid_ids).replace("-", ""))
    text_ids = [ids[position] for position in places]
    return encode_numbers(places) + encode_texts(text_ids) + BYTES.pack(len(uuids)) + uuids


def _uuid_bytes(ids: Sequence[str]) -> bytes | None:
    """Return the bytes of the ids if all are canonical UUIDs, and otherwise None.

    This is many times faster than checking each id separately.
    """
    letters = " ".join(ids).encode() + b" "
    # With each hex digit replaced by 0, all canonical UUIDs look the same.
    if letters.translate(_DIGITS_TO_ZEROS) != _UUID_SHAPE * len(ids):
        return None
    return unhexlify(letters.translate(None, b"- "))


def uuid_text(data: bytes, at: int) -> str:
    digits = data[at : at + UUID_BYTES].hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def _uuids(data: bytes) -> list[str]:
    """Format packed UUIDs as text. Each pass of the loop copies one of the 32 hex digits for all UUIDs at once."""
    digits = data.hex().encode()
    count = len(data) // UUID_BYTES
    letters = bytearray(b"-" * (count * _UUID_LETTERS))
    for position, at in enumerate(_DIGIT_OFFSETS):
        letters[at::_UUID_LETTERS] = digits[position :: len(_DIGIT_OFFSETS)]
    text = letters.decode()
    return [text[at : at + _UUID_LETTERS] for at in range(0, len(text), _UUID_LETTERS)]


_NO_NUMBERS: Final = Numbers(0, 0, None)
_NO_TEXTS: Final = Texts(_NO_NUMBERS, b"")
_NO_TEXTS_ENCODED: Final = encode_texts(())


def _swapped(steps: "memoryview[int]") -> "memoryview[int]":
    swapped = array(steps.format, steps.tobytes())
    swapped.byteswap()
    return memoryview(swapped)


class ColumnReader:
    """Reads columns in the order in which they were written. A column may have at most `count_max` values."""

    def __init__(self, data: bytes, count_max: int) -> None:
        self._data = data
        self._view = memoryview(data)
        self._size = len(data)
        self._at = 0
        self._count_max = count_max

    def numbers(self, *, signed: bool = False) -> Numbers:
        begin = self._at + NUMBERS.size
        if begin > self._size:
            raise ValueError(_TOO_SHORT)
        count, width, least = NUMBERS.unpack_from(self._data, self._at)
        if count > self._count_max:  # equal values take no bytes, so the data does not limit their count
            raise ValueError(f"a column of {count} numbers")
        if signed and width >= NEGATIVE:
            width, least = width - NEGATIVE, -least
        if not width:
            self._at = begin
            return Numbers(count, least, None) if count else _NO_NUMBERS
        if width not in CODES:
            raise ValueError(f"numbers of {width} bytes")
        self._at = end = begin + count * width
        if end > self._size:
            raise ValueError(_TOO_SHORT)
        steps = self._view[begin:end].cast(CODES[width])
        return Numbers(count, least, steps if sys.byteorder == "little" else _swapped(steps))

    def small_numbers(self) -> bytes:
        """Read numbers from 1 to 255."""
        column = self.numbers()
        least, steps = column.least, column.steps
        if steps is None:
            values = bytes([least]) * len(column)
        else:
            # `translate` is much faster than adding to each value. A sum above 255 becomes 0, and is refused below.
            add_least = bytes(range(least, 256)).ljust(256, b"\0")
            values = steps.tobytes().translate(add_least)
        if len(values) != len(column) or 0 in values:
            raise ValueError("numbers that are not from 1 to 255")
        return values

    def texts(self) -> Texts:
        if self._data.startswith(_NO_TEXTS_ENCODED, self._at):  # most text columns are empty
            self._at += len(_NO_TEXTS_ENCODED)
            return _NO_TEXTS
        sizes = self.numbers()
        data = self._bytes()
        if sizes.total(sizes.count) != len(data):
            raise ValueError("texts of other lengths than announced")
        return Texts(sizes, data)

    def ids(self) -> Ids:
        places, texts, uuids = self.numbers(), self.texts(), self._bytes()
        if places.count != texts.sizes.count or len(uuids) % UUID_BYTES:
            raise ValueError("ids that do not fit their places")
        return Ids(places, texts, uuids)

    def repeated(self) -> RepeatedTexts:
        return RepeatedTexts(self.texts(), self.numbers())

    def bitmap(self) -> Bitmap:
        return Bitmap(int.from_bytes(self._bytes(), "little"))

    @property
    def has_more(self) -> bool:
        return self._at < self._size

    def end(self) -> None:
        """Check that everything was read."""
        if self._at != self._size:
            raise ValueError(f"{self._size - self._at} bytes after the last column")

    def _bytes(self) -> bytes:
        begin = self._at + BYTES.size
        self._at = end = begin + int.from_bytes(self._data[self._at : begin], "little")
        if end > self._size:
            raise ValueError(_TOO_SHORT)
        return self._data[begin:end]
