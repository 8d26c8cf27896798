"""Compare the order of the log with the order of real time.

Everything has a *place* in the log, and happened between a call and a return. The decisions of log index i have place
2i, reads of its state 2i+1, because a read sees whole entries. If A returned before B was called, A's place must come
first. Two reads may share a place. Two writes may share one only if their calls overlapped, because an entry is
proposed once, with calls that were there.

So only two times matter for each place: its latest call, and its earliest return.

Herlihy and Wing, "Linearizability" (1990), 3.1: the order that must be kept is the one of operations that do
not overlap.
"""

from bisect import bisect_left, bisect_right
from itertools import accumulate
from typing import Final

import attrs

from bankd.simulator.history.decisions import Finding

LONG_AGO: Final = -(2**100)  # before every call
NEVER: Final = 2**100  # after every return


@attrs.define(eq=False)
class RealTime:
    """By place: its latest call and whose that is, its earliest return and whose that is."""

    _by_place: dict[int, list[int]] = attrs.field(factory=dict)

    def add(self, place: int, called: int, returned: int | None, record: int) -> None:
        """This happened. `called` is LONG_AGO for what may be older than its call: a stale read."""
        assert returned is not None, "what did not return has no place"
        known = self._by_place.get(place)
        if known is None:
            self._by_place[place] = [called, record, returned, record]
            return
        if called > known[0]:
            known[0], known[1] = called, record
        if returned < known[2]:
            known[2], known[3] = returned, record

    def judge(self) -> list[Finding]:
        """One finding for each call whose place comes before that of something which had returned by then."""
        found: dict[int, Finding] = {}
        latest_call, caller, caller_place = LONG_AGO, -1, 0
        for place, (called, its_caller, returned, record) in sorted(self._by_place.items()):
            if called > latest_call and not place & 1:  # writes of one place are compared as well
                latest_call, caller, caller_place = called, its_caller, place
            if returned < latest_call and caller not in found:
                found[caller] = _finding(place, record, caller_place, caller)
            if called > latest_call:
                latest_call, caller, caller_place = called, its_caller, place
        return list(found.values())

    def bounds(self) -> "Bounds":
        places = self._by_place.items()
        return Bounds(
            sorted((known[2], place) for place, known in places), [(known[0], place) for place, known in places]
        )


class Bounds:
    """Says which places a call can have, given the sorted times of all returns, and the calls, with their places."""

    def __init__(self, returns: list[tuple[int, int]], calls: list[tuple[int, int]]) -> None:
        calls = sorted(calls)
        self._calls = [called for called, _ in calls]
        self._lowest = list(accumulate((place for _, place in reversed(calls)), min, initial=NEVER))[::-1]
        self._returns = [returned for returned, _ in returns]
        self._highest = list(accumulate((place for _, place in returns), max))

    def write_min(self, call_ns: int) -> int:
        """The lowest index for a write that was called then: after all that had returned."""
        return self.place_min(call_ns) // 2 + 1

    def place_min(self, call_ns: int) -> int:
        """The highest place of all that had returned by then."""
        returned = bisect_left(self._returns, call_ns)
        return self._highest[returned - 1] if returned else 0

    def place_max(self, return_ns: int) -> int:
        """The lowest place of all that was called after then, or NEVER."""
        return self._lowest[bisect_right(self._calls, return_ns)]


def _finding(place: int, record: int, earlier_place: int, later_record: int) -> Finding:
    what = "read" if place & 1 else "decided"
    text = (
        f"what was {what} at index {place // 2} had returned before a call that has its place at {earlier_place // 2}"
    )
    return Finding("R1", text, (record, later_record))
