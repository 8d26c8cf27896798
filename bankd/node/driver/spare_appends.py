"""Gather a leader's small appends to spare members: those that the last commit did not wait for.

Of three nodes, the leader and one follower commit an entry. The other follower would be woken, write, sync and answer all the same, and its answer
would wake the leader once more. So while appends follow each other closely, it gets several of them as one message. Whenever one leaves, the
members compete again, and the slower ones are the spare ones.

To Raft this is a network that delays messages, and they keep their order. No entry is committed before a quorum has it on disk.

Limits: if a member that is needed stalls or fails, one commit takes up to HOLD_S_MAX longer. After that it is a spare one itself.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Final

import trio

from bankd.core.raft.messages import AppendRequest
from bankd.core.replica.events import PeerMessage
from bankd.types import NodeId

GATHER_S: Final = 0.008  # between two appends to a spare member
HOLD_S_MAX: Final = 0.010  # if no further append comes. Longer than GATHER_S, so that a steady caller needs no timer
HELD_BYTES_MAX: Final = 16 * 1024  # of entries: more are worth a write of their own


class SpareAppends:
    def __init__(self, is_spare: Callable[[NodeId], bool], send: Callable[[Sequence[PeerMessage]], None]) -> None:
        self._is_spare = is_spare
        self._send = send
        self._held: dict[NodeId, AppendRequest] = {}
        self._sent_s: dict[NodeId, float] = {}  # when the last append left
        self._timer = trio.CancelScope()
        self._clock = trio.lowlevel.current_clock().current_time

    def send(self, messages: Sequence[PeerMessage]) -> None:
        """Send messages, except appends that can wait. These leave before any other message to their member."""
        was_holding = bool(self._held)
        due: list[PeerMessage] = []
        for message in messages:
            if isinstance(message, AppendRequest):
                self._take_append(message, due)
            elif message.to in self._held:
                due += self._held.pop(message.to), message
            else:
                due.append(message)
        self._send(due)
        if was_holding is not bool(self._held):
            self._timer.deadline = inf if was_holding else self._clock() + HOLD_S_MAX

    def _take_append(self, append: AppendRequest, due: list[PeerMessage]) -> None:
        peer, now_s = append.to, self._clock()
        if (held := self._held.pop(peer, None)) is not None:
            if (both := _joined(held, append)) is None:
                due.append(held)
            else:
                append = both
        if now_s < self._sent_s.get(peer, -inf) + GATHER_S and self._is_spare(peer) and _is_small(append):
            self._held[peer] = append
        else:
            self._sent_s[peer] = now_s
            due.append(append)

    async def run(self) -> None:
        """Until cancelled, send what was held for HOLD_S_MAX."""
        while True:
            with self._timer:
                await trio.sleep_forever()
            held, self._held, self._timer = self._held, {}, trio.CancelScope()
            self._send([*held.values()])


def _joined(first: AppendRequest, second: AppendRequest) -> AppendRequest | None:
    """Return the append that the leader would have sent in place of both, or None if the second does not continue the first, or is large."""
    if second.term != first.term or second.prev_index != first.entries[-1].index or not _is_small(second):
        return None
    before = first.prev_index, first.prev_term
    return AppendRequest(
        first.to, first.sender, first.term, *before, second.commit_index, first.entries + second.entries
    )


def _is_small(append: AppendRequest) -> bool:
    """One without entries is a question, which does not wait."""
    size_bytes = 0
    for entry in append.entries:
        size_bytes += len(entry.body)
    return bool(append.entries) and size_bytes <= HELD_BYTES_MAX
