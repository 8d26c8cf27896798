"""A list of texts, such as the memos of the rows in memory, that compresses long texts.

Rows leave the memory only when they fill a history file, however large they are. As Python strings, the longest memos,
references and labels of one file would take 280 MB, and several times as much if each has an emoji. So the list is cut
into chunks, and a full chunk of long texts is kept as compressed UTF-8. Short texts stay strings, which are quicker to
read. No result depends on which form a chunk has.
"""

import marshal
from collections.abc import Iterable
from typing import Final, overload

import zstandard

CHUNK: Final = 32  # texts; reading one text from a compressed chunk decodes them all
PLAIN_BYTES_MAX: Final = 130 * CHUNK  # A chunk whose characters take more memory than this is compressed.


class TextList:
    """It is used like a list that grows at its end, and shrinks at its front."""

    def __init__(self) -> None:
        self._full: dict[int, list[str] | bytes] = {}  # the full chunks, by number
        self._last: list[str] = []  # the chunk that is being filled
        self._last_number = 0
        self._first_number = 0  # Earlier chunks are forgotten.
        self._deleted = 0  # how many texts precede position 0
        self._unpacked: tuple[int, list[str]] = -1, []  # the compressed chunk that was read last, with its number

    def extend(self, texts: Iterable[str]) -> None:
        last = self._last
        last += texts
        if len(last) >= CHUNK:
            full = len(last) - len(last) % CHUNK
            for begin in range(0, full, CHUNK):
                self._full[self._last_number] = _packed(last[begin : begin + CHUNK])
                self._last_number += 1
            del last[:full]

    @overload
    def __getitem__(self, position: int) -> str: ...
    @overload
    def __getitem__(self, position: "slice[int, int, None]") -> list[str]: ...
    def __getitem__(self, position: "int | slice[int, int, None]") -> str | list[str]:
        if isinstance(position, int):
            number, offset = divmod(self._deleted + position, CHUNK)
            return self._chunk(number)[offset]
        begin, end = self._deleted + position.start, self._deleted + position.stop
        texts: list[str] = []
        for start in range(begin - begin % CHUNK, end, CHUNK):
            texts += self._chunk(start // CHUNK)[max(begin - start, 0) : end - start]
        return texts

    def __delitem__(self, front: "slice[None, int, None]") -> None:
        self.forget(front.stop)
        self._deleted += front.stop

    def forget(self, end: int) -> None:
        """Free the chunks before this position. The later texts keep their positions."""
        while self._first_number < (self._deleted + end) // CHUNK:
            del self._full[self._first_number]
            self._first_number += 1

    def _chunk(self, number: int) -> list[str]:
        if number == self._last_number:
            return self._last
        chunk = self._full[number]
        if isinstance(chunk, list):
            return chunk
        if self._unpacked[0] != number:
            self._unpacked = number, marshal.loads(zstandard.decompress(chunk))
        return self._unpacked[1]


def _packed(texts: list[str]) -> list[str] | bytes:
    if "".join(texts).__sizeof__() <= PLAIN_BYTES_MAX:
        return texts
    # The library's result keeps the memory of its buffer, which has room for uncompressed data. A copy does not.
    return bytes(memoryview(zstandard.compress(marshal.dumps(texts), level=1)))
