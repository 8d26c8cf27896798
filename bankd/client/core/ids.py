"""Make ids for writes: UUIDv7 (RFC 9562, 5.7), rising within one source.

An id stands for one intent, so it is made once and kept over every retry. Its time part keeps ids
of one moment together; within a millisecond a counter goes up (RFC 9562, 6.2, method 2), which is
also what makes an id cheap. The counter begins at random in every millisecond, and in every child of a fork.
"""

from collections.abc import Callable
from os import getpid
from typing import Final

NS_PER_MS: Final = 1_000_000
_MS_BYTES: Final = 6
_START_BYTES: Final = 9  # of randomness: 24 bits in front of the counter, 46 that it begins with, and 2 of the variant
# What the first random digit decides: the variant's digit (10xx in binary), and the counter's first one. That has two bits free,
# so the counter cannot overflow within a millisecond.
_SPLIT: Final = {f"{digit:x}": ("89ab"[digit >> 2], "0123"[digit & 3]) for digit in range(16)}


class IdSource:
    """`random_bytes(n)` gives n unpredictable bytes, `clock_ns()` the wall clock in nanoseconds since 1970 UTC.

    Invariant: every id is greater than the one before, also when the clock steps back or the process forks.
    """

    def __init__(self, random_bytes: Callable[[int], bytes], clock_ns: Callable[[], int]) -> None:
        self._random_bytes = random_bytes
        self._clock_ns = clock_ns
        self._process = getpid()
        self._ms = -1
        self._prefix = ""
        self._start = ""  # the counter of the first id, 12 digits
        self._made = 0  # ids after that one

    def make(self) -> str:
        ms = self._clock_ns() // NS_PER_MS
        if ms > self._ms or getpid() != self._process:
            return self._begin(ms)
        self._made = made = self._made + 1
        return f"{self._prefix}{int(self._start, 16) + made:012x}"

    def make_many(self, count: int) -> list[str]:
        """As many ids as asked for, in rising order, all of this moment."""
        ms = self._clock_ns() // NS_PER_MS
        if ms > self._ms or getpid() != self._process:
            self._begin(ms)
        made, self._made = self._made, self._made + count
        prefix, first = self._prefix, int(self._start, 16) + made + 1
        return [f"{prefix}{counter:012x}" for counter in range(first, first + count)]

    def _begin(self, ms: int) -> str:
        """The first id of a millisecond."""
        process, ms = getpid(), max(ms, self._ms + 1)
        digits = (ms.to_bytes(_MS_BYTES, "big") + self._random_bytes(_START_BYTES)).hex()
        variant, top = _SPLIT[digits[12]]
        prefix = f"{digits[:8]}-{digits[8:12]}-7{digits[13:16]}-{variant}{digits[16:19]}-"
        start = f"{top}{digits[19:]}"
        # Together, since a signal handler may make ids, too: Python calls none between these.
        self._process, self._ms, self._prefix, self._start, self._made = process, ms, prefix, start, 0
        return prefix + start
