"""A fast HPACK decoder (RFC 7541) for the request headers of one connection.

The static table and the Huffman decoder come from the library hpack. Its own header decoder takes longer than all other
HTTP/2 work for a call. Nearly every block needs decoding, because clients that propagate a deadline send a new
`grpc-timeout` each time.

HPACK sends each header field either as an index into a table, or as a literal that may also be added to the table. The
table has a static part, followed by a dynamic part with the newest entry first. Numbers such as (5.1) are sections of
the RFC, and `at` is always an offset in the block.
"""

import re
from functools import lru_cache
from typing import Final

from hpack import HPACKError
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

from bankd.server.http2.frames import Broken, ErrorCode

Field = tuple[bytes, bytes]
Fields = tuple[Field, ...]

FIELDS_BYTES_MAX: Final = 8 * 2**10  # the header limit of one call, as in most gRPC servers
BLOCK_BYTES_MAX: Final = 64 * 2**10  # limits an encoded block, and the fields that `_decode_rest` decodes from it
TABLE_BYTES_MAX: Final = 4096  # the default of HTTP/2, which this server keeps
FIELD_EXTRA_BYTES: Final = 32  # the overhead that HPACK counts for each field (4.1)

# In a field's first byte, the highest set bit selects the representation, and the bits below it begin an integer (6).
INDEXED: Final = 0x80
NEW_ENTRY: Final = 0x40
TABLE_SIZE: Final = 0x20
NEVER_INDEXED: Final = 0x10  # Whether or not this bit is set, the field is not added to the table.
HUFFMAN: Final = 0x80  # the flag in the first length byte of a string

# The fast path: most blocks begin with indexed fields. Each is encoded as INDEXED plus its index, either in one byte or
# as the sum of two (5.1).
LONG_INDEX: Final = 0xFF  # the first byte of a two-byte index
# One indexed field: a single byte for the indexes 1 to 126, or LONG_INDEX and one more byte for 127 to 254.
FROM_TABLE: Final = re.compile(rb"[\x81-\xfe]|\xff[\x00-\x7f]")
# A run of up to 32 indexed fields. That limit bounds the decoded size, because each has at most TABLE_BYTES_MAX.
ALL_FROM_TABLE: Final = re.compile(rb"(?:%b){0,32}" % FROM_TABLE.pattern)

# A valid name is an HTTP token in lower case. A pseudo-header such as `:path` has a colon before it.
NAME: Final = re.compile(rb":?[!#$%&'*+.^_`|~0-9a-z-]+")
NOT_IN_VALUE: Final = re.compile(rb"[\0\r\n]")
# A value must not begin or end with these. `authorization` is exempt: gRPC lets a server strip them, and clients with
# an empty token send "Bearer ".
BLANKS: Final = b" \t"
MALFORMED: Final = (b"", b"")  # stands for a field that breaks these rules

_STATIC_TABLE: Final[Fields] = (MALFORMED, *HeaderTable.STATIC_TABLE)  # indexes begin with 1
_DYNAMIC_START: Final = len(_STATIC_TABLE)
_NUMBER_BITS_MAX: Final = 28

# Short Huffman strings are cached, because the same timeout values recur. Tokens are longer, so they are never cached.
_SHORT_BYTES_MAX: Final = 8
_decode_short: Final = lru_cache(maxsize=1024)(decode_huffman)


class FieldDecoder:
    def __init__(self) -> None:
        self._table = [*_STATIC_TABLE]  # the static and the dynamic table, by index
        # A copy of `_table` that is offset by INDEXED, and has MALFORMED in place of each invalid field. The offset
        # lets the fast path use an encoded byte as the list index, without masking its top bit.
        self._checked = [MALFORMED] * INDEXED + self._table
        self._table_bytes = 0
        self._table_bytes_max = TABLE_BYTES_MAX
        self._saw_malformed = False  # Until a field of this connection is malformed, `decode` need not look for one.

    def decode(self, block: bytes) -> Fields | None:
        """Decode a header block. Return None if a name or a value is malformed (RFC 9113, 8.2). Raises Broken."""
        # Fast path: look up the leading run of indexed fields without a Python loop. Iterating over the bytes gives
        # their positions in `_checked`, unless there is a two-byte index, whose bytes must be added.
        match = ALL_FROM_TABLE.match(block)
        indexed = match[0] if match else b""
        codes = map(sum, FROM_TABLE.findall(indexed)) if LONG_INDEX in indexed else indexed
        try:
            fields = tuple(map(self._checked.__getitem__, codes))
            if len(indexed) < len(block):
                fields = self._decode_rest(block, len(indexed), [*fields])
        except IndexError:
            raise _broken("header fields are cut off, or name one that the table does not have") from None
        return None if self._saw_malformed and MALFORMED in fields else fields

    def _decode_rest(self, block: bytes, at: int, fields: list[Field]) -> Fields:
        """Return `fields` and those from `at` on. Raises IndexError and Broken."""
        size = 0
        while at < len(block):
            first = block[at]
            if first & INDEXED:
                index, at = _read_integer(block, at, INDEXED)
                if not index:
                    raise _broken("a field with index 0")
                field, checked = self._table[index], self._checked[INDEXED + index]
            elif first & NEW_ENTRY or not first & TABLE_SIZE:  # a literal field
                flag = NEW_ENTRY if first & NEW_ENTRY else NEVER_INDEXED
                field, at = self._read_literal(block, at, flag)
                checked = self._check(field)
                if first & NEW_ENTRY:
                    self._add(field, checked)
            else:  # not a field, but a new size limit for the dynamic table
                self._table_bytes_max, at = _read_integer(block, at, TABLE_SIZE)
                if fields or self._table_bytes_max > TABLE_BYTES_MAX:
                    raise _broken(f"the size of the table changes after a field, or to more than {TABLE_BYTES_MAX}")
                self._drop_oldest()
                continue
            fields.append(checked)
            size += _size(field)
            if size > BLOCK_BYTES_MAX:
                raise _broken(f"header fields of more than {BLOCK_BYTES_MAX} bytes")
        return tuple(fields)

    def _read_literal(self, block: bytes, at: int, flag: int) -> tuple[Field, int]:
        """Return a literal field, and where it ends. Its name is a table index, or a string if that index is 0."""
        index, at = _read_integer(block, at, flag)
        name, at = (self._table[index][0], at) if index else _read_string(block, at)
        value, at = _read_string(block, at)
        return (name, value), at

    def _check(self, field: Field) -> Field:
        name, value = field
        is_trimmed = value.strip(BLANKS) == value or name == b"authorization"
        if is_trimmed and NAME.fullmatch(name) and not NOT_IN_VALUE.search(value):
            return field
        self._saw_malformed = True
        return MALFORMED

    def _add(self, field: Field, checked: Field) -> None:
        self._table.insert(_DYNAMIC_START, field)
        self._checked.insert(INDEXED + _DYNAMIC_START, checked)
        self._table_bytes += _size(field)
        self._drop_oldest()

    def _drop_oldest(self) -> None:
        while self._table_bytes > self._table_bytes_max:
            self._table_bytes -= _size(self._table.pop())
            self._checked.pop()


def _size(field: Field) -> int:
    return FIELD_EXTRA_BYTES + len(field[0]) + len(field[1])


def _read_integer(block: bytes, at: int, flag: int) -> tuple[int, int]:
    """Return the number that begins in the bits below `flag`, and where it ends (5.1). Raises IndexError and Broken."""
    # If all bits below the flag are set, the number continues with 7 bits per byte.
    mask = flag - 1
    number = block[at] & mask
    if number < mask:
        return number, at + 1
    for shift in range(0, _NUMBER_BITS_MAX, 7):
        at += 1
        number += (block[at] & 0x7F) << shift
        if block[at] < 0x80:
            return number, at + 1
    raise _broken("a number in header fields is too long")


def _read_string(block: bytes, at: int) -> tuple[bytes, int]:
    """Return a name or a value, and where it ends (5.2). Raises IndexError and Broken."""
    size, begin = _read_integer(block, at, HUFFMAN)
    text = block[begin : begin + size]
    if len(text) < size:
        raise _broken("header fields are cut off")
    if not block[at] & HUFFMAN:
        return text, begin + size
    try:
        decoded = _decode_short(text) if size <= _SHORT_BYTES_MAX else decode_huffman(text)
        return decoded, begin + size
    except HPACKError as error:
        raise _broken(str(error)) from None


def _broken(why: str) -> Broken:
    return Broken(ErrorCode.COMPRESSION_ERROR, why)
