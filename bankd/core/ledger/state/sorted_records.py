"""Byte strings in the order of their keys, as a B-tree of two levels.

holds.py stores the open holds in it. The leaves are sorted lists, called *chunks*, and the root is the list of their
lower bounds, `_firsts`.

The overhead is 8 bytes per record, where a dict takes over 100 with its key. An insertion shifts the records of only
one chunk, so even a million records never stall the node. Chunks are copy-on-write, so a snapshot can share them.

Invariant: no two records have the same key. Chunk i has the keys from `_firsts[i]` on, and before `_firsts[i + 1]`.
Only the first chunk may be empty.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, islice
from typing import Final

CHUNK_RECORDS_MAX: Final = 1024


class SortedRecords:
    """Records of bytes, sorted by key.

    With `key_is_prefix`, each record begins with its key, so a search need not call `key_of`.
    """

    def __init__(self, key_of: Callable[[bytes], bytes], *, key_is_prefix: bool = False) -> None:
        self._key_of = key_of
        self._search_key = None if key_is_prefix else key_of
        self._chunks: list[list[bytes]] = [[]]
        self._firsts = [b""]
        self._is_shared = [False]  # for each chunk: whether `share` returned it, so a write must copy it first

    def add(self, key: bytes, record: bytes) -> None:
        index = bisect_right(self._firsts, key) - 1
        chunk = self._unshare(index) if self._is_shared[index] else self._chunks[index]
        chunk.insert(bisect_left(chunk, key, key=self._search_key), record)
        if len(chunk) > CHUNK_RECORDS_MAX:
            half = len(chunk) // 2
            self._chunks[index : index + 1] = chunk[:half], chunk[half:]
            self._firsts.insert(index + 1, self._key_of(chunk[half]))
            self._is_shared.insert(index + 1, False)

    def extend(self, records: Sequence[bytes]) -> bool:
        """Add records, and return whether all their keys were new. Keys after the last key need no search."""
        by_key = dict(zip(map(self._key_of, records), records, strict=True))
        keys = sorted(by_key)
        last_chunk = self._chunks[-1]
        # The keys from `append_from` on are greater than all stored keys, and become new chunks. The others are
        # inserted one by one.
        append_from = bisect_right(keys, self._key_of(last_chunk[-1])) if last_chunk else 0
        if len(keys) - append_from < CHUNK_RECORDS_MAX // 8:  # too few for a chunk of their own
            append_from = len(keys)
        for key in keys[:append_from]:
            if self.find(key) is not None:
                return False
            self.add(key, by_key[key])
        for first in range(append_from, len(keys), CHUNK_RECORDS_MAX):
            self._chunks.append([by_key[key] for key in keys[first : first + CHUNK_RECORDS_MAX]])
            self._firsts.append(keys[first])
            self._is_shared.append(False)
        return len(keys) == len(records)

    def remove(self, key: bytes) -> None:
        """Remove the record with this key, which must exist."""
        index = bisect_right(self._firsts, key) - 1
        chunk = self._unshare(index) if self._is_shared[index] else self._chunks[index]
        del chunk[bisect_left(chunk, key, key=self._search_key)]
        if index and not chunk:
            del self._chunks[index], self._firsts[index], self._is_shared[index]

    def find(self, key: bytes) -> bytes | None:
        chunk = self._chunks[bisect_right(self._firsts, key) - 1]
        position = bisect_left(chunk, key, key=self._search_key)
        return chunk[position] if position < len(chunk) and self._key_of(chunk[position]) == key else None

    def first(self) -> bytes | None:
        for chunk in self._chunks:
            if chunk:
                return chunk[0]
        return None

    def count_before(self, key: bytes) -> int:
        index = bisect_right(self._firsts, key) - 1
        return sum(map(len, self._chunks[:index])) + bisect_left(self._chunks[index], key, key=self._search_key)

    def starting_at(self, key: bytes) -> Iterator[bytes]:
        """Yield the records from this key on. The tree must not change during the iteration."""
        index = bisect_right(self._firsts, key) - 1
        skipped = bisect_left(self._chunks[index], key, key=self._search_key)
        return islice(chain.from_iterable(self._chunks[index:]), skipped, None)

    def share(self) -> Sequence[Sequence[bytes]]:
        """Return all records, in chunks that later writes do not change."""
        self._is_shared = [True] * len(self._chunks)
        return self._chunks.copy()

    def _unshare(self, index: int) -> list[bytes]:
        """Replace a shared chunk with a private copy, and return the copy."""
        chunk = self._chunks[index] = self._chunks[index].copy()
        self._is_shared[index] = False
        return chunk
