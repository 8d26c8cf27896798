"""Serve the calls that wait for the backup in a node (server/node/replica_driver/backup_gate.py).

The node has tickets of its own. The job `poll` turns each into a ticket of the shipper (core.py), and the job `confirm`
tells the node when the shipper has answered that. They are two jobs, because a poll waits at the node for up to a
second, and must not delay a confirmation.

The shipper's ticket is issued after the node's has arrived, and the read of the log that follows is linearizable. So it
covers all writes that any leader had acknowledged when the node handed out its ticket.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, NamedTuple

import attrs

from bankd.shipper.core import Shipper
from bankd.shipper.health import describe
from bankd.shipper.shipment import GOALS_MAX
from bankd.shipper.source import Clocks, LogSource
from bankd.storage.replica.jobs import Work, io_step
from bankd.values.backup_tickets import ConfirmBackup

PAUSE_S: Final = 0.5  # between two polls that do not wait at the node
PROBLEM_BYTES_MAX: Final = 1500  # A request must be short.


class _Pair(NamedTuple):
    ours: int
    nodes: int


@attrs.define(eq=False)
class Waiters:
    """The two jobs. They raise as the `LogSource` does.

    `is_active` returns whether this is the folder's active shipper. Any other one gets tickets only if the active one
    does not poll, because it is frozen. `problem` is `Health.problem`.
    """

    _core: Shipper
    _source: LogSource
    _clocks: Clocks
    _is_active: Callable[[], bool]
    _problem: Callable[[], tuple[str, str]]
    _pairs: deque[_Pair] = attrs.Factory(lambda: deque(maxlen=GOALS_MAX))  # not yet confirmed to the node, ascending
    _was_active: bool = False  # at the last poll
    _next_poll_s: float = -inf

    @property
    def has_tickets(self) -> bool:
        return bool(self._pairs)

    @property
    def can_confirm(self) -> bool:
        return bool(self._pairs) and self._pairs[0].ours <= self._core.answer.ticket

    def poll(self) -> Work[bool]:
        """Ask the node for a new ticket, and tell it why the backup is behind, in case callers time out."""
        is_active = self._is_active()
        if self._clocks.monotonic_s() < self._next_poll_s and is_active == self._was_active:
            return False
        self._was_active, self._next_poll_s = is_active, -inf
        known = self._pairs[-1].nodes if self._pairs else 0
        reason, problem = self._problem()
        request = ConfirmBackup(known=known, is_standby=not is_active, reason=reason, problem=_shortened(problem))
        ticket = yield from self._send(request)
        if ticket:
            self._pairs.append(_Pair(self._core.request(), ticket))
        elif ticket is None or not is_active:
            self._next_poll_s = self._clocks.monotonic_s() + PAUSE_S
            return False
        return True

    def confirm(self) -> Work[bool]:
        """Tell the node the newest of its tickets that the shipper has answered."""
        if not self.can_confirm:
            return False
        answer = self._core.answer
        newest = max(pair for pair in self._pairs if pair.ours <= answer.ticket)
        request = ConfirmBackup(confirmed=newest.nodes, followed_index=answer.followed_index)
        if (conflict := answer.conflict or answer.denial) is not None:
            request = attrs.evolve(request, reason=conflict.reason, problem=_shortened(describe(conflict)))
        yield from self._send(request)
        while self._pairs and self._pairs[0].ours <= newest.ours:  # only now, so that a failed call is repeated
            self._pairs.popleft()
        return self.can_confirm

    def _send(self, request: ConfirmBackup) -> Work[int | None]:
        request = attrs.evolve(request, archive_began_ns=self._core.joiner.archive_began_ns)
        return io_step(partial(self._source.confirm_backup, request))


def _shortened(text: str) -> str:
    """Cut a message to its limit, and escape the bytes of a path that are not UTF-8, which protobuf refuses."""
    return text.encode(errors="backslashreplace")[:PROBLEM_BYTES_MAX].decode(errors="ignore")
