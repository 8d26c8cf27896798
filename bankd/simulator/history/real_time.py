"""Compare the order of the log with the order of real time.

Every answered operation has a position in the log, and happened between its call and its return. If A returned before B
was called, A's position must come first. Two reads may share a position. Two writes may share one only if their calls
overlapped, because both must have reached the leader before it proposed the entry.

For example, a transfer is decided at index 7 (position 14), and returns. A linearizable read that is called afterwards
must not be answered from index 6 (position 13).

Only two times matter for each position: its latest call, and its earliest return.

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
    """Keeps the latest call and the earliest return of each position, each with the number of its record."""

    # by position: [latest call, its record, earliest return, its record]
    _by_position: dict[int, list[int]] = attrs.field(factory=dict)

    def add(self, position: int, called: int, returned: int | None, record: int) -> None:
        """Record an operation. `called` is LONG_AGO for a stale read, which may see a state from before its call."""
        assert returned is not None, "what did not return has no position"
        known = self._by_position.get(position)
        if known is None:
            self._by_position[position] = [called, record, returned, record]
            return
        latest_call, _, earliest_return, _ = known
        if called > latest_call:
            known[:2] = called, record
        if returned < earliest_return:
            known[2:] = returned, record

    def findings(self) -> list[Finding]:
        """Return a finding for each call that the log puts before an operation which had already returned."""
        findings: dict[int, Finding] = {}
        # Walk the log in order, and keep the latest call so far. A return before that call is a violation. The call of
        # a write (an even position) counts before its own position is tested, and the call of a read only afterwards.
        latest_call, latest_record, latest_position = LONG_AGO, -1, 0
        for position, (called, call_record, returned, return_record) in sorted(self._by_position.items()):
            is_write = position % 2 == 0
            if is_write and called > latest_call:  # Two writes of one position must have overlapped.
                latest_call, latest_record, latest_position = called, call_record, position
            if returned < latest_call and latest_record not in findings:
                findings[latest_record] = _finding(position, return_record, latest_position, latest_record)
            if called > latest_call:
                latest_call, latest_record, latest_position = called, call_record, position
        return list(findings.values())

    def bounds(self) -> "Bounds":
        positions = self._by_position.items()
        return Bounds(
            returns=sorted((returned, position) for position, (_, _, returned, _) in positions),
            calls=[(called, position) for position, (called, _, _, _) in positions],
        )


class Bounds:
    """Says which log positions a call can have, given the times and positions of all calls and returns."""

    def __init__(self, returns: list[tuple[int, int]], calls: list[tuple[int, int]]) -> None:
        """Both lists have (time, position) pairs. `returns` must be sorted."""
        calls = sorted(calls)
        self._calls = [called for called, _ in calls]
        # `_lowest[i]` is the lowest position among `calls[i:]`, and `_highest[i]` the highest among `returns[: i + 1]`.
        self._lowest = list(accumulate((position for _, position in reversed(calls)), min, initial=NEVER))[::-1]
        self._returns = [returned for returned, _ in returns]
        self._highest = list(accumulate((position for _, position in returns), max))

    def write_min(self, call_ns: int) -> int:
        """Return the lowest log index that a write can have if it was called at `call_ns`.

        The write must be in a later entry than every operation that had returned by then.
        """
        return self.position_min(call_ns) // 2 + 1

    def position_min(self, call_ns: int) -> int:
        """Return the highest position of the operations that returned before `call_ns`, or 0."""
        returned = bisect_left(self._returns, call_ns)
        return self._highest[returned - 1] if returned else 0

    def position_max(self, return_ns: int) -> int:
        """Return the lowest position of the operations that were called after `return_ns`, or NEVER."""
        return self._lowest[bisect_right(self._calls, return_ns)]


def _finding(return_position: int, return_record: int, call_position: int, call_record: int) -> Finding:
    """Report an operation that returned before another was called, although the log does not put it first."""
    what = "read" if return_position % 2 else "decided"
    return_index, call_index = return_position // 2, call_position // 2
    text = f"what was {what} at index {return_index} had returned before a call that has its place at {call_index}"
    return Finding("R1", text, (return_record, call_record))
