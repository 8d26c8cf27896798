"""Find the rows or accounts in memory that may have a reference or a label, which are both called *keys* here.

`History` has such an index for the recorded transfers (rows), and `Accounts` has one for accounts. Keys arrive in
*texts*: a text is a reference, or several labels joined by PAIR_END.

The rows or accounts are numbered, and cut into chunks. For each whole chunk the index has the sorted hashes of its
keys, 8 bytes for each distinct one. A search looks only at the chunks that have all its hashes, and at those that are
not indexed. So the index changes how long a search takes, and never its result.

Writes do not build it. The first search does, in steps (`catch_up`), and later ones add what is new.
"""

from array import array
from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Final

from bankd.core.labels import PAIR_END

CHUNK: Final = 512  # rows or accounts per chunk
STEP_CHUNKS: Final = 8  # chunks that one `catch_up` indexes, in 2 to 5 ms


class KeyIndex:
    def __init__(self) -> None:
        self._hashes: dict[int, array[int]] = {}  # by the first number of a chunk
        # The most hashes that each chunk may have. `add` never removes the hashes of an account's former labels, so
        # they accumulate. A chunk that outgrows its limit is dropped, and indexed again later.
        self._sizes_max: dict[int, int] = {}
        # How many chunks were not indexed at the previous step; inf before the first step.
        self._missing_before: float = inf

    def catch_up(self, numbers: range, texts_of: Callable[[int, int], Iterable[str]]) -> bool:
        """Index up to STEP_CHUNKS further chunks of `numbers`. `texts_of(begin, end)` returns the texts of one chunk.

        Return False if the caller should call this again before it searches. Return True once all whole chunks are
        indexed, or if writes add chunks at least as fast as this method indexes them.
        """
        # Only complete chunks are indexed, so round the start up to a multiple of CHUNK.
        first_start = (numbers.start + CHUNK - 1) // CHUNK * CHUNK
        chunk_starts = range(first_start, numbers.stop - CHUNK + 1, CHUNK)
        missing = [start for start in chunk_starts if start not in self._hashes]
        for start in missing[:STEP_CHUNKS]:
            hashes = array("q", sorted(_hashes_of(texts_of(start, start + CHUNK))))
            self._hashes[start] = hashes
            self._sizes_max[start] = len(hashes) * 3 // 2
        # Continue only while chunks remain and the backlog shrinks. Otherwise steady writes could starve the search.
        chunks_remain = len(missing) > STEP_CHUNKS
        needs_another_step = chunks_remain and len(missing) < self._missing_before
        self._missing_before = len(missing) if needs_another_step else inf
        return not needs_another_step

    def add(self, number: int, labels: str) -> None:
        """Note that an account has these labels from now on."""
        start = number - number % CHUNK
        if (hashes := self._hashes.get(start)) is None:
            return
        for hash_ in _hashes_of([labels]):
            if not _has(hashes, hash_):
                insort(hashes, hash_)
        if len(hashes) > self._sizes_max[start]:
            del self._hashes[start], self._sizes_max[start]

    def forget(self, end: int) -> None:
        """Free the chunks that begin before this number."""
        for start in [start for start in self._hashes if start < end]:
            del self._hashes[start], self._sizes_max[start]

    def chunks_with(self, texts: Iterable[str], numbers: range) -> list[range]:
        """Return the subranges of `numbers` that may contain all keys in `texts`. `numbers` must ascend."""
        indexed = self._hashes
        starts: Sequence[int] = range(numbers.start - numbers.start % CHUNK, numbers.stop, CHUNK)
        for hash_ in _hashes_of(texts):
            starts = [start for start in starts if start not in indexed or _has(indexed[start], hash_)]
        return [range(max(start, numbers.start), min(start + CHUNK, numbers.stop)) for start in starts]


def _hashes_of(texts: Iterable[str]) -> set[int]:
    return set(map(hash, PAIR_END.join(texts).split(PAIR_END)))


def _has(hashes: Sequence[int], hash_: int) -> bool:
    position = bisect_left(hashes, hash_)
    return position < len(hashes) and hashes[position] == hash_
