"""Decide when a link pings its peer, and when it closes because the peer no longer answers.

The link (links.py) calls `tick` as Raft's clock advances.
"""

from enum import Enum, auto
from typing import Final

UNANSWERED_PINGS_MAX: Final = 4


class KeepaliveAction(Enum):
    """What a link must do after a tick."""

    NOTHING = auto()
    PING = auto()
    CLOSE = auto()


class Keepalive:
    """Decides whether the other side of a link is alive, by the pings that it leaves unanswered.

    Time is counted in ticks of this node. A node that was suspended for a minute continues with a few ticks, not with a
    minute of silence, and so sends a ping before it closes a link (tests/FAULTS.md, P02, N06).
    """

    def __init__(self, *, ping_interval_ticks: int) -> None:
        assert ping_interval_ticks > 0, "a ping needs time to be answered"
        self._ping_interval_ticks = ping_interval_ticks
        self._ticks = 0  # since the last ping
        self._unanswered = 0  # pings in a row, each with a whole interval for its answer

    def received(self) -> None:
        """Note that a whole frame, of any kind, came from the other side."""
        self._unanswered = 0

    def tick(self, ticks: int = 1) -> KeepaliveAction:
        self._ticks += ticks
        if self._ticks < self._ping_interval_ticks:
            return KeepaliveAction.NOTHING
        if self._unanswered == UNANSWERED_PINGS_MAX:
            return KeepaliveAction.CLOSE
        self._ticks = 0
        self._unanswered += 1
        return KeepaliveAction.PING
