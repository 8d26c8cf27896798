"""Make the ids of writes. They are UUIDv7 (RFC 9562, 5.7), and the ids of one source increase.

An id stands for one intended write, so it is made once and kept over every retry. It begins with the time, which keeps
the ids of one moment together. Within a millisecond a counter goes up (RFC 9562, 6.2, method 2), which also makes an id
cheap. The counter starts at a random value in every millisecond, and in every forked child.

A client's `id_prefix` is put in front of each id, for a caller whose token allows only such ids.

In hex digits, an id is `tttttttt-tttt-7rrr-vrrr-cccccccccccc`: t is the time in milliseconds, 7 the version, r random,
v the variant with two random bits, and c the counter.
"""

from collections.abc import Callable
from os import getpid
from typing import Final

NS_PER_MS: Final = 1_000_000
_MS_BYTES: Final = 6
_RANDOM_BYTES: Final = 9  # 24 bits before the counter, 46 for its first value, and 2 beside the variant
# The first random digit is split between the variant's digit (10xx in binary) and the counter's first digit. The top
# two bits of the counter start at 0, so it cannot overflow within a millisecond.
_VARIANT_AND_COUNTER_DIGIT: Final = {f"{digit:x}": ("89ab"[digit >> 2], "0123"[digit & 3]) for digit in range(16)}
_LAST_DIGITS: Final = bytes(range(256)).hex(" ").split()  # "00" to "ff"


class IdSource:
    """A source of ids. Each is greater than the one before, even if the clock steps back or the process forks.

    `random_bytes(n)` returns n unpredictable bytes, and `clock_ns()` returns the nanoseconds since 1970 UTC.
    """

    def __init__(self, random_bytes: Callable[[int], bytes], clock_ns: Callable[[], int], id_prefix: str = "") -> None:
        self._id_prefix = id_prefix
        self._random_bytes = random_bytes
        self._clock_ns = clock_ns
        # The pid that made the last id. No process has the pid 0, so the first id always calls `_start_millisecond`,
        # even if the clock shows a time before 1970.
        self._process = 0
        self._ms = -1  # the timestamp in the last id
        self._stem = ""  # all that precedes the counter in the ids of this millisecond
        self._counter_start = ""  # the counter of the first id, 12 digits
        self._made = 0  # how many ids have followed the first

    def make(self) -> str:
        ms = self._clock_ns() // NS_PER_MS
        if ms > self._ms or getpid() != self._process:
            return self._start_millisecond(ms)
        self._made = made = self._made + 1
        return f"{self._stem}{int(self._counter_start, 16) + made:012x}"

    def make_many(self, count: int) -> list[str]:
        """Return `count` ids of the present moment, in rising order."""
        ms = self._clock_ns() // NS_PER_MS
        if ms > self._ms or getpid() != self._process:
            self._start_millisecond(ms)
        made_before, self._made = self._made, self._made + count
        stem = self._stem
        first_counter = int(self._counter_start, 16) + made_before + 1
        ids: list[str] = []
        # Up to 256 consecutive ids differ only in their last two digits, so their common head is formatted once.
        # Formatting each id on its own would take five times as long.
        while len(ids) < count:
            high, low = divmod(first_counter + len(ids), len(_LAST_DIGITS))
            head = f"{stem}{high:010x}"
            ids += [head + last for last in _LAST_DIGITS[low : low + count - len(ids)]]
        return ids

    def _start_millisecond(self, ms: int) -> str:
        """Start a new millisecond, and return its first id."""
        process = getpid()
        # After a fork, the clock may not have advanced. The new counter is random, so the time must increase.
        ms = max(ms, self._ms + 1)
        # The first 12 hex digits are the time, and the other 18 are random.
        digits = (ms.to_bytes(_MS_BYTES, "big") + self._random_bytes(_RANDOM_BYTES)).hex()
        variant, first_counter_digit = _VARIANT_AND_COUNTER_DIGIT[digits[12]]
        stem = f"{self._id_prefix}{digits[:8]}-{digits[8:12]}-7{digits[13:16]}-{variant}{digits[16:19]}-"
        counter = f"{first_counter_digit}{digits[19:]}"
        # A signal handler may make ids, too. Python runs no handler between the assignments of one statement.
        self._process, self._ms, self._stem, self._counter_start, self._made = process, ms, stem, counter, 0
        return stem + counter
