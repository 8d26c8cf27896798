"""Decide which messages from one machine to another are lost or duplicated, and when they arrive.

The typical delay of a link is drawn once in a run. A message takes that long, or, rarely, up to ten times as long.
Messages arrive in order, except for those chosen for reordering: these get an extra delay, and others may pass them.
"""

from typing import Final

import attrs

from bankd.simulator.world.plans.plan import Storm
from bankd.simulator.world.random import Stream

TAIL_FACTOR: Final = 9  # The slowest message is late by this many typical delays.
# The possible extra delays, in units of 2**-20 typical delays: TAIL_FACTOR * x**8 for 1,024 values of x in [0, 1).
# x is draw / 2**10, so x**8 is draw**8 / 2**80. A shift by 60 instead of 80 leaves the factor 2**20.
TAIL: Final = tuple(TAIL_FACTOR * draw**8 >> 60 for draw in range(1024))


def drawn_delay_ns(typical_ns: int, stream: Stream) -> int:
    """Draw a delay. Most are near `typical_ns`, about a quarter exceed twice that, and none reaches ten times that."""
    extra = TAIL[stream.u64() >> 54]  # The top 10 of the 64 random bits choose among the 1,024 values.
    return typical_ns + (typical_ns * extra >> 20)


@attrs.define(eq=False)
class Path:
    """The delay and the fault rates of one link, with the random stream that decides what happens to each message.

    The rates are in parts per million. `last_arrival_ns` is the arrival of the last message that kept its order.
    """

    stream: Stream
    typical_ns: int
    loss_ppm: int
    duplicate_ppm: int
    reorder_ppm: int
    last_arrival_ns: int = 0

    def arrivals_ns(self, now_ns: int, storm: Storm | None = None) -> list[int]:
        """Return the time at which each copy of a message arrives. The list is empty if the message is lost.

        A `storm` is a temporary fault that replaces the link's own rates and delays.
        """
        stream = self.stream
        if storm is not None:
            copies = 0 if stream.chance(storm.loss_ppm) else 1 + stream.chance(storm.duplicate_ppm)
            return [now_ns + stream.below(storm.delay_ns_max + 1) for _ in range(copies)]
        if self.loss_ppm and stream.chance(self.loss_ppm):
            return []
        arrival_ns = now_ns + drawn_delay_ns(self.typical_ns, stream)
        if self.reorder_ppm and stream.chance(self.reorder_ppm):
            arrival_ns += stream.below(2 * TAIL_FACTOR * self.typical_ns)
        else:
            self.last_arrival_ns = arrival_ns = max(arrival_ns, self.last_arrival_ns)
        if self.duplicate_ppm and stream.chance(self.duplicate_ppm):
            return [arrival_ns, arrival_ns + drawn_delay_ns(self.typical_ns, stream)]
        return [arrival_ns]

    def calm(self) -> None:
        """Lose, duplicate and reorder nothing from now on. The delays stay."""
        self.loss_ppm = self.duplicate_ppm = self.reorder_ppm = 0
