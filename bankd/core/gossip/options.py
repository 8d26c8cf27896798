"""The options of the gossip protocol, and its source of randomness.

Times are in nanoseconds. The period is the basic unit: in each period, a member probes one other member. If no ack
arrives, it asks helpers to ping the target. If that fails too, the target is suspected, and is declared dead after the
suspicion timeout.
"""

from typing import Final, Protocol

import attrs

MS: Final = 1_000_000
SECOND: Final = 1_000_000_000


class RandomSource(Protocol):
    """Decides the order of probes and the choice of helpers. The same numbers give the same run."""

    def below(self, bound: int) -> int:
        """Return a uniformly random int with 0 <= n < bound (bound > 0)."""
        ...


@attrs.frozen(kw_only=True)
class MeshOptions:
    """The timing and the limits of the gossip protocol. Raises ValueError if the values contradict each other.

    The simulator's plans refer to these fields by name.
    """

    period_ns: int = 500 * MS
    probe_timeout_ns: int = 150 * MS  # the wait for a direct ack; the helpers then get the same time
    indirect_probes: int = 3  # how many helpers are asked
    suspicion_mult: int = 5  # shortest suspicion timeout: this many periods, times log10 of the members (Lifeguard)
    suspicion_max_mult: int = 6  # the longest timeout is this many times the shortest
    confirmations: int = 3  # once this many other members confirm a suspicion, it has the shortest timeout
    retransmit_mult: int = 2  # a member sends each broadcast this many times, times log2 of the members
    letter_bytes_max: int = 16384  # limits the broadcasts in one message (a letter), but not the table of a push/pull
    exchange_periods: int = 60  # between two push/pulls that a member begins, in a mesh of up to 32 members
    seek_periods: int = 10  # once in this many periods, a member pings a seed and a dead member
    dead_memory_ns: int = 3600 * SECOND  # how long the table keeps a dead member
    lifeguard: bool = True  # False: plain SWIM, for comparison

    def __attrs_post_init__(self) -> None:
        for name in (
            "probe_timeout_ns",
            "suspicion_mult",
            "suspicion_max_mult",
            "retransmit_mult",
            "letter_bytes_max",
            "exchange_periods",
            "seek_periods",
        ):
            if getattr(self, name) < 1:
                raise ValueError(f"{name} must be at least 1")
        if self.indirect_probes < 0 or self.confirmations < 0:
            raise ValueError("indirect_probes and confirmations must not be negative")
        if self.period_ns <= 2 * self.probe_timeout_ns:
            raise ValueError(
                f"period_ns ({self.period_ns}) must be more than twice probe_timeout_ns ({self.probe_timeout_ns}): "
                "one timeout is for the direct ack, one for the helpers'"
            )
        if self.dead_memory_ns < 100 * self.period_ns:
            raise ValueError(
                f"dead_memory_ns ({self.dead_memory_ns}) must be at least 100 periods, or old messages revive the dead"
            )
