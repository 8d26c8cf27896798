"""Coalesce a leader's small appends to *spare* followers: those that the last commit's quorum did not need.

In a cluster of three, the leader and one follower commit an entry. The other follower would still wake, write, sync and
answer, and its answer would wake the leader once more. So while appends follow each other closely, it gets several of
them as one message. Each time such a message leaves, all followers have been sent the same entries, and those that
acknowledge last become the spare ones.

To Raft this looks like a network that delays messages and keeps their order. No entry is committed before a quorum has
it on disk.

Limits: if a follower in the quorum stalls or fails, the held appends are sent up to HOLD_NS_MAX after the last commit
that it took part in. After the next commit, that follower is spare itself. A spare follower's log lags by up to
GATHER_NS + HOLD_NS_MAX.
"""

from collections.abc import Callable, Sequence
from typing import Final

from bankd.core.raft.messages import AppendRequest
from bankd.core.replica.events import PeerMessage
from bankd.server.turns.ticks import NEVER_NS
from bankd.types import NodeId

GATHER_NS: Final = 40_000_000  # The small appends within this time reach a spare follower as one message.
PAUSE_NS: Final = 7_000_000  # After a pause this long, an append is not held, as no other is likely to join it soon.
# Held appends leave after this time, unless further appends show that entries are committed without them.
HOLD_NS_MAX: Final = 10_000_000
# The release timer is postponed at most once in this time, because that costs CPU. This is just often enough that the
# timer never fires while a caller writes steadily.
RENEW_NS: Final = HOLD_NS_MAX - PAUSE_NS
HELD_ENTRIES_MAX: Final = 32  # Raft stops sending to a member that has not answered 64 appends.
HELD_BYTES_MAX: Final = 16 * 1024  # Entries that are larger together are worth a write of their own.


class SpareAppends:
    """All messages to peers pass through here, so that none overtakes an append that is held."""

    def __init__(
        self,
        is_spare: Callable[[NodeId], bool],
        send: Callable[[Sequence[PeerMessage]], None],
        release_at: Callable[[int], None],
    ) -> None:
        """Start without any held append.

        `release_at` tells the driver when to call `release`. A new time replaces the old; NEVER_NS cancels it.
        """
        self._is_spare = is_spare
        self._send = send
        self._release_at = release_at
        self._held: dict[NodeId, AppendRequest] = {}  # by follower: its delayed appends, merged into one
        self._gathers_until_ns: dict[NodeId, int] = {}  # by follower: until when its appends may be held
        self._last_append_ns = 0
        self._commit_index = 0  # of the last append that was held
        self._timer_set_ns = 0  # when the release timer was last set

    def send(self, messages: Sequence[PeerMessage], now_ns: int) -> None:
        """Send the messages, but hold appends that can wait. Any other message to a follower flushes them first."""
        was_holding = bool(self._held)
        old_commit_index = self._commit_index
        due: list[PeerMessage] = []
        for message in messages:
            if isinstance(message, AppendRequest):
                self._take_append(message, due, now_ns)
            elif message.to in self._held:
                due += self._held.pop(message.to), message
            else:
                due.append(message)
        self._send(due)
        # Start the timer with the first held append. Postpone it only while the commit index advances, which proves
        # that the quorum works without the spare followers.
        if not self._held:
            if was_holding:
                self._release_at(NEVER_NS)
        elif not was_holding or (self._commit_index > old_commit_index and now_ns >= self._timer_set_ns + RENEW_NS):
            self._timer_set_ns = now_ns
            self._release_at(now_ns + HOLD_NS_MAX)

    def release(self) -> None:
        """Send all appends that are held."""
        held, self._held = self._held, {}
        self._send([*held.values()])

    def _take_append(self, append: AppendRequest, due: list[PeerMessage], now_ns: int) -> None:
        """Merge an append with the one that is held for its follower. Then hold the result, or add it to `due`.

        Each append that is not held opens a window of GATHER_NS for its follower. Within that window, small appends
        are held if the follower is spare. A pause of PAUSE_NS without any append closes all windows.
        """
        if now_ns >= self._last_append_ns + PAUSE_NS:
            self._gathers_until_ns.clear()
        peer = append.to
        self._last_append_ns = now_ns
        if (held := self._held.pop(peer, None)) is not None:
            if (both := _joined(held, append)) is None:
                due.append(held)
            else:
                append = both
        if now_ns < self._gathers_until_ns.get(peer, 0) and self._is_spare(peer) and _is_small(append):
            self._held[peer] = append
            self._commit_index = append.commit_index
        else:
            self._gathers_until_ns[peer] = now_ns + GATHER_NS
            due.append(append)


def _joined(first: AppendRequest, second: AppendRequest) -> AppendRequest | None:
    """Return one append with the entries of both, or None if the second is large or does not continue the first."""
    if second.term != first.term or second.prev_index != first.entries[-1].index or not _is_small(second):
        return None
    before = first.prev_index, first.prev_term
    return AppendRequest(
        first.to, first.sender, first.term, *before, second.commit_index, first.entries + second.entries
    )


def _is_small(append: AppendRequest) -> bool:
    """Whether an append may be held. One without entries asks for the follower's position, and must not wait."""
    size_bytes = 0
    for entry in append.entries:
        size_bytes += len(entry.body)
    return 0 < len(append.entries) <= HELD_ENTRIES_MAX and size_bytes <= HELD_BYTES_MAX
