"""Find the accounts whose `spend_until` is at or before a given time, without scanning all accounts (K36).

`spend_until` is the time from which an account can no longer pay, also called its *end*. It is a field of the account's
`Bounds`. `Accounts` uses this index for queries with `expires_before`.

The accounts are cut into chunks by their numbers. For each whole chunk, the index lists the accounts that have a
`spend_until` and are not closed, sorted by that time. A search takes the beginning of each list, and looks at each
account that is not indexed. So the index changes how long a search takes, and never its result.

Writes do not build it. The first search does, in steps (`catch_up`), and later ones add the new chunks.

Limits: 4 bytes for each account that has a `spend_until` and is not closed.

See docs/reference/rules.md for K36.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final

from bankd.core.ledger.state.settings import Bounds, ends_by
from bankd.types import NO_END

CHUNK: Final = 4_096  # accounts per chunk; each step indexes one chunk


class EndIndex:
    """The index by `spend_until`.

    Each method takes the current `bounds` of all accounts, because `Settings` replaces that column when it copies on
    write.
    """

    def __init__(self) -> None:
        self._chunks: list[array[int]] = []  # account numbers, sorted by `spend_until` and then by number

    def catch_up(self, bounds: Sequence[Bounds]) -> bool:
        """Index one chunk. Return whether no whole chunk is left."""
        first = len(self._chunks) * CHUNK
        if first + CHUNK <= len(bounds):
            # NO_END is the latest time, so this selects every account that has an end and is not closed.
            numbers = [number for number in range(first, first + CHUNK) if ends_by(bounds[number], NO_END)]
            numbers.sort(key=lambda number: bounds[number].spend_until)
            self._chunks.append(array("I", numbers))
        return len(self._chunks) == len(bounds) // CHUNK

    def replace(self, bounds: Sequence[Bounds], number: int, new: Bounds) -> None:
        """Note that an account gets new bounds. `bounds` must still have its old ones."""
        if number // CHUNK >= len(self._chunks):
            return
        chunk = self._chunks[number // CHUNK]
        old = bounds[number]

        def position_of(end: int) -> int:
            return bisect_left(chunk, (end, number), key=lambda other: (bounds[other].spend_until, other))

        if ends_by(old, NO_END):
            del chunk[position_of(old.spend_until)]
        if ends_by(new, NO_END):
            chunk.insert(position_of(new.spend_until), number)

    def ending_by(self, bounds: Sequence[Bounds], time_ns: int) -> Iterator[int]:
        """Yield the numbers of the accounts that are not closed, and end at this time or earlier."""
        for chunk in self._chunks:
            yield from chunk[: bisect_right(chunk, time_ns, key=lambda number: bounds[number].spend_until)]
        for number in range(len(self._chunks) * CHUNK, len(bounds)):
            if ends_by(bounds[number], time_ns):
                yield number
