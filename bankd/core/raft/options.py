"""The options of the consensus core, and its source of random numbers.

Time is counted in ticks; the driver decides how long a tick is. Sizes are the bytes of entry bodies plus
`log.ENTRY_OVERHEAD_BYTES` for each entry.
"""

from typing import Protocol

import attrs

from bankd.types import NodeId


class RandomSource(Protocol):
    """Supplies random numbers for election timeouts. The same numbers give the same run."""

    def below(self, bound: int) -> int:
        """Return a uniformly distributed int with 0 <= n < bound (bound > 0)."""
        ...


@attrs.frozen(kw_only=True)
class RaftOptions:
    """Limits and timeouts. Raises ValueError if they contradict each other."""

    heartbeat_ticks: int = 2  # between heartbeats; also how long an append may stay unanswered before the leader checks
    election_ticks: int = 20  # the election timeout is 1 to 2 times this: nine lost heartbeats do no harm
    append_bytes_max: int = 1 << 20  # in one AppendRequest; a larger entry is sent alone
    inflight_messages_max: int = 64  # unanswered AppendRequests to one follower
    inflight_bytes_max: int = 16 << 20  # their size: the memory that a stuck follower can occupy in send buffers
    uncommitted_bytes_max: int = 64 << 20  # more proposals are refused, so that memory stays bounded without a quorum
    reads_waiting_max: int = 1024  # read requests that wait on one node; each can stand for many reads
    preferred_leaders: tuple[NodeId, ...] = ()  # They break a tie when a leadership transfer names no target.
    # The only member begins its term without a no-op, so that its log stays equal to one that it copies (`Raft.adopt`).
    leads_without_noop: bool = False

    def __attrs_post_init__(self) -> None:
        for field in attrs.fields(RaftOptions):
            if field.type is int and getattr(self, field.name) < 1:
                raise ValueError(f"{field.name} must be at least 1")
        if self.election_ticks <= 2 * self.heartbeat_ticks:
            raise ValueError(
                f"election_ticks ({self.election_ticks}) must be more than two heartbeats "
                f"({self.heartbeat_ticks} ticks each), or one lost heartbeat costs a leader"
            )
