"""Decide how long to wait before a call is tried again.

This is exponential backoff with full jitter (Brooker, "Exponential Backoff and Jitter", AWS Architecture Blog, 2015).
Each wait is drawn evenly between zero and a ceiling that doubles with every try. So when a node comes back, its callers
do not all arrive at the same moment. By default only the caller's timeout ends the tries.
"""

from collections.abc import Callable
from typing import Final

import attrs

DOUBLINGS_MAX: Final = 30  # beyond it every ceiling is at delay_s_max anyway, and 2.0**n stays finite

_DRAW_BYTES: Final = 4
_DRAW_RANGE: Final = 256.0**_DRAW_BYTES


@attrs.frozen
class RetryPolicy:
    """How often a client tries a call, and how long it waits between the tries.

    Each wait is random, between zero and a ceiling that doubles with every try. `RetryPolicy(tries_max=1)` never sends
    a call twice.

    A call that never left the client, because its connection had ended, does not count as a try. Several transfers may
    share one request. If the node refuses that request, perhaps because of only one of them, this does not count as a
    try either.

    Attributes:
      delay_s_first: the ceiling before the first retry, in seconds.
      delay_s_max: the highest ceiling, in seconds.
      tries_max: the number of tries, including the first. With None, the client tries until the timeout.

    Raises:
      ValueError: a delay is not positive, or `tries_max` is less than 1.
    """

    delay_s_first: float = attrs.field(default=0.02, validator=attrs.validators.gt(0.0))
    delay_s_max: float = attrs.field(default=0.25, validator=attrs.validators.gt(0.0))
    tries_max: int | None = attrs.field(default=None, validator=attrs.validators.optional(attrs.validators.ge(1)))

    def allows(self, tries: int) -> bool:
        """Return whether a call that was tried `tries` times may be tried once more."""
        return self.tries_max is None or tries < self.tries_max

    def ceiling_s(self, tries: int) -> float:
        """Return the longest wait after `tries` tries, in seconds."""
        doublings = min(max(tries - 1, 0), DOUBLINGS_MAX)
        return min(self.delay_s_max, self.delay_s_first * 2.0**doublings)


class Backoff:
    """The source of one client's waits. `random_bytes(n)` returns n unpredictable bytes."""

    def __init__(self, policy: RetryPolicy, random_bytes: Callable[[int], bytes]) -> None:
        self._random_bytes = random_bytes
        self.ceiling_s = policy.ceiling_s
        self.allows = policy.allows

    def delay_s(self, tries: int, *, at_least_s: float = 0.0) -> float:
        """Draw the wait after `tries` tries. It is added to `at_least_s`, the wait that the node asked for."""
        draw = int.from_bytes(self._random_bytes(_DRAW_BYTES), "big") / _DRAW_RANGE
        return at_least_s + self.ceiling_s(tries) * draw
