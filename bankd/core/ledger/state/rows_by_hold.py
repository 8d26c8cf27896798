"""The index by hold id: which rows in memory have captured, released or expired a hold. Only `GetHold` asks.

History files have an index of their own.
"""

from collections.abc import Iterable


class RowsByHold:
    def __init__(self) -> None:
        self._rows: dict[str, tuple[int, ...]] = {}  # a tuple is the smallest, and a hold has at most 101 (K39)

    def find(self, hold_id: str) -> tuple[int, ...]:
        return self._rows.get(hold_id, ())

    def add(self, rows: Iterable[tuple[int, str]]) -> None:
        """Add rows that took effect, in order, each with the id of its hold."""
        known = self._rows
        for row, hold_id in rows:
            known[hold_id] = (*known[hold_id], row) if hold_id in known else (row,)

    def forget(self, hold_ids: Iterable[str]) -> None:
        """Forget the oldest row of each of these holds."""
        for hold_id in hold_ids:
            if later := self._rows.pop(hold_id)[1:]:
                self._rows[hold_id] = later
