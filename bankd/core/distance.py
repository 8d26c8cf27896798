"""Tell from round-trip times whether the quorum is far away, so that more requests should be in flight.

The client uses this for its batches of calls, and the replica for its ReadIndex rounds. Near the quorum, calls
accumulate while one or two requests are in flight, and then share the next one. That saves CPU time. Far from it, the
same wait would cost each call up to another round trip.

A busy cluster is slow, too, and more requests would make it slower. Two signs tell load from distance:

- Distance delays every round trip. So a single quick one proves that the quorum is near, and is remembered.
- Load builds queues, which raise the average time well above the shortest one. TCP Vegas uses the same signal.

The result decides only when a request is sent, and never what it returns.
"""

from collections import deque
from math import inf
from typing import Final

FAR_S: Final = 0.01  # A shorter round trip is near. Zones of one region are 1 or 2 ms apart.
FAR_IN_FLIGHT_MAX: Final = 32
SAMPLES_MIN: Final = 3  # consecutive slow round trips before the quorum counts as far
QUEUEING_FACTOR_MAX: Final = 1.5  # An average above this multiple of the shortest round trip means load.
AVERAGED_SAMPLES: Final = 8


class Distance:
    """Estimates from recent round trips whether the quorum is far away.

    After a round trip below FAR_S, the quorum counts as near for `near_for_s`. The shortest of the last `samples_max`
    round trips is the estimate of the latency without queueing.
    """

    def __init__(self, near_for_s: float, samples_max: int) -> None:
        self.is_far = False
        self._near_for_s = near_for_s
        self._near_until_s = -inf
        self._samples_s: deque[float] = deque(maxlen=samples_max)  # since the last quick round trip
        self._average_s = 0.0

    def note(self, round_trip_s: float, now_s: float) -> None:
        """Record a round trip that has just ended."""
        samples_s = self._samples_s
        if round_trip_s < FAR_S:
            self.is_far = False
            self._near_until_s = now_s + self._near_for_s
            samples_s.clear()
            return
        samples_s.append(round_trip_s)
        # The plain mean of the first AVERAGED_SAMPLES samples, and an exponential moving average after that.
        self._average_s += (round_trip_s - self._average_s) / min(len(samples_s), AVERAGED_SAMPLES)
        self.is_far = (
            now_s >= self._near_until_s
            and len(samples_s) >= SAMPLES_MIN
            and self._average_s <= QUEUEING_FACTOR_MAX * min(samples_s)
        )

    def in_flight_max(self, if_near: int) -> int:
        """Return how many requests may be in flight."""
        return FAR_IN_FLIGHT_MAX if self.is_far else if_near
