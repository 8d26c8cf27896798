"""Measure what a Parquet file holds without unpacking it all. This module does no I/O.

`parquet_file` calls `is_larger` first, so that a small file cannot exhaust the memory when it is decompressed. A
Parquet file consists of row groups. Each has one chunk per column, and a chunk is a series of compressed pages.

The header of a page has its size before compression. But a page can still expand to much more: dictionary encoding
stores a text once for all its rows, delta encoding stores a common prefix once, and run-length encoding stores one
value for many rows.

pyarrow decompresses a page to the size in the page's header, whatever the file's footer states. Its API exposes only
the footer, so this module parses the page headers itself. They are structs in Thrift's compact protocol.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

ROW_BYTES_MIN: Final = 32  # of a payment in JSON lines
NESTED_VALUE_BYTES: Final = 64  # what an item of a list or a map takes as a Python object
STEP_ROWS: Final = 65_536
STEP_BYTES_MAX: Final = 128 * 1024 * 1024

_UNPACKED_SIZE, _PACKED_SIZE = 2, 3  # the ids of these fields of a page header
# The type codes of Thrift's compact protocol.
_STOP, _TRUE, _FALSE, _BYTE, _I16, _I32, _I64, _DOUBLE, _BINARY, _LIST, _SET, _MAP, _STRUCT, _UUID = range(14)
_FIXED_BYTES: Final = {_TRUE: 1, _FALSE: 1, _BYTE: 1, _DOUBLE: 8, _UUID: 16}
_LONG_LIST: Final = 15  # As the size in a list's header, this means that the real size follows as a varint.


def is_larger(content: bytes, file: pq.ParquetFile, limit_bytes: int) -> bool:
    """Whether the rows of this file take more than the limit. Raises as pyarrow does.

    The row count and the page headers are checked first, because that needs no decompression. After that, decompressing
    a page is safe. The texts are then measured column by column, until their sum exceeds the limit.
    """
    metadata = file.metadata
    groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]
    rows = max(metadata.num_rows, sum(group.num_rows for group in groups))
    if rows * ROW_BYTES_MIN > limit_bytes or _pages_bytes(content, groups) > limit_bytes:
        return True
    left_bytes = limit_bytes
    for number, group in enumerate(groups):
        chunks = [group.column(column) for column in range(group.num_columns)]
        # Values in excess of one per row are items of lists or maps.
        if sum(chunk.num_values - group.num_rows for chunk in chunks) * NESTED_VALUE_BYTES > limit_bytes:
            return True
        for column, chunk in enumerate(chunks):
            if chunk.physical_type == "FIXED_LEN_BYTE_ARRAY":
                left_bytes -= chunk.num_values * file.schema.column(column).length
            elif chunk.physical_type == "BYTE_ARRAY":
                left_bytes -= _text_bytes(content, metadata, number, column, left_bytes)
            if left_bytes < 0:
                return True
    return False


def _pages_bytes(content: bytes, groups: Sequence[Any]) -> int:
    """Return the uncompressed size of all pages."""
    chunks = [group.column(column) for group in groups for column in range(group.num_columns)]
    # Chunks that add up to more than the file may overlap, and the same pages would then be parsed many times.
    if sum(abs(chunk.total_compressed_size) for chunk in chunks) > len(content):
        raise pa.ArrowInvalid("its columns are larger than the file")
    return sum(unpacked_bytes(content, chunk) for chunk in chunks)


def _text_bytes(content: bytes, metadata: Any, group: int, column: int, limit_bytes: int) -> int:
    """Return the size of the texts in one column of one row group, or a size above the limit."""
    chunk = metadata.row_group(group).column(column)
    if any(encoding.startswith("DELTA") for encoding in chunk.encodings):  # pyarrow cannot read it as a dictionary.
        # One text can be as long as the whole chunk, so read only as many rows at once as fit in that case.
        text_bytes_max = unpacked_bytes(content, chunk) + 1  # The 1 avoids a division by 0.
        step_rows = min(STEP_BYTES_MAX // text_bytes_max + 1, STEP_ROWS)
        dictionary_columns = []
    elif chunk.has_dictionary_page or any("DICTIONARY" in encoding for encoding in chunk.encodings):
        step_rows = STEP_ROWS
        dictionary_columns = [column]  # pyarrow then leaves the dictionary unexpanded.
    else:
        return unpacked_bytes(content, chunk)
    reader = pq.ParquetFile(pa.BufferReader(content), metadata=metadata, read_dictionary=dictionary_columns).reader
    size = 0
    for batch in reader.iter_batches(step_rows, [group], column_indices=[column], use_threads=False):
        size += _decoded_bytes(batch.column(0))
        if size > limit_bytes:
            break
    return size


def _decoded_bytes(array: pa.Array) -> int:
    """Return the size that an array would have with its dictionaries expanded, without expanding them."""
    if isinstance(array, pa.DictionaryArray):
        bytes_of_each_row = pc.binary_length(array.dictionary).take(array.indices)
        return pc.sum(bytes_of_each_row).as_py() or 0
    if isinstance(array, pa.StructArray):
        return sum(map(_decoded_bytes, array.flatten()))
    return _decoded_bytes(array.values) if pa.types.is_nested(array.type) else int(array.nbytes)


def unpacked_bytes(content: bytes, chunk: Any) -> int:
    """Return the size of the pages of one column of one row group, when they are unpacked."""
    start = chunk.data_page_offset
    if chunk.has_dictionary_page and 0 < chunk.dictionary_page_offset < start:
        start = chunk.dictionary_page_offset
    reader = _Reader(content[start : start + chunk.total_compressed_size])
    size = 0
    # The loop ends at the end of the chunk, or at a corrupt header, which pyarrow reports if it reads that page.
    with suppress(ValueError, LookupError, RecursionError):
        while True:
            header = reader.struct()
            size += max(header[_UNPACKED_SIZE], 0)
            reader.skip_bytes(header[_PACKED_SIZE])
    return size


class _Reader:
    """Decodes Thrift's compact protocol. Methods raise IndexError at the end, and ValueError for invalid bytes."""

    def __init__(self, content: bytes) -> None:
        self._content = content
        self._offset = 0

    def struct(self) -> dict[int, int]:
        """Return the 32-bit integers of a struct by the ids of their fields, and skip its other fields."""
        integers: dict[int, int] = {}
        field = 0
        while True:
            # The low four bits are the type. The high four are the difference from the previous field id, or 0 if the
            # id follows in full.
            id_delta, kind = divmod(self._byte(), 16)
            if kind == _STOP:
                return integers
            field = field + id_delta if id_delta else self._signed()
            if kind == _I32:
                integers[field] = self._signed()
            elif kind not in (_TRUE, _FALSE):  # A boolean field has no payload: its type code is its value.
                self._skip(kind)

    def skip_bytes(self, count: int) -> None:
        if not 0 <= count <= len(self._content) - self._offset:
            raise ValueError("a length is wrong")
        self._offset += count

    def _skip(self, kind: int) -> None:
        if kind in _FIXED_BYTES:
            self.skip_bytes(_FIXED_BYTES[kind])
        elif kind in (_I16, _I32, _I64):
            self._unsigned()
        elif kind == _BINARY:
            self.skip_bytes(self._unsigned())
        elif kind == _STRUCT:
            self.struct()
        elif kind in (_LIST, _SET):
            count, item = divmod(self._byte(), 16)
            for _ in range(self._unsigned() if count == _LONG_LIST else count):
                self._skip(item)
        elif kind == _MAP:
            count = self._unsigned()
            key, value = divmod(self._byte(), 16) if count else (_STOP, _STOP)
            for _ in range(count):
                self._skip(key)
                self._skip(value)
        else:
            raise ValueError("a kind is not known")

    def _byte(self) -> int:
        self._offset += 1
        return self._content[self._offset - 1]

    def _unsigned(self) -> int:
        """Read a varint: seven bits from each byte, the lowest first. The top bit says that another byte follows."""
        number = 0
        for shift in range(0, 64, 7):
            byte = self._byte()
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                return number & 0xFFFF_FFFF  # Only 32-bit values are used, and Thrift cuts them in the same way.
        raise ValueError("a number is too long")

    def _signed(self) -> int:
        """Read a zigzag varint, in which 0, 1, 2 and 3 stand for 0, -1, 1 and -2."""
        half, is_negative = divmod(self._unsigned(), 2)
        return -half - 1 if is_negative else half
