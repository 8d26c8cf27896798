"""Track the tries of one call: whether it is tried again, when, and whether it may have taken effect.

This decides whether a caller who gets no result is told "not done" or "unknown". "Not done" is allowed only if no try
can have taken effect (rule K11). call_errors.py builds the error. The client uses `RetryState` for its requests, and a
node uses it for the calls of its gRPC clients.

Invariant: once a write is in doubt, it stays in doubt. A later refusal says nothing about earlier tries.
"""

import attrs

from bankd.client.retry import Backoff
from bankd.errors import Refusal


@attrs.define(eq=False, kw_only=True)
class RetryState:
    """What is known about the tries of a call. A subclass adds the call itself."""

    tries: int = 0
    not_before: float = 0.0  # the earliest time for the next try
    is_sent: bool = False  # a node may have the present try, and has not answered it
    in_doubt: bool = False  # an earlier try may have taken effect
    refusal: Refusal | None = None  # the last error that a try got

    @property
    def is_write(self) -> bool:
        """Whether the call can change something."""
        raise NotImplementedError

    @property
    def outcome_unknown(self) -> bool:
        """Whether the call may have taken effect although no answer came."""
        return self.is_write and (self.in_doubt or self.is_sent)

    def begin_try(self) -> None:
        """Record a new try. Call this before its first byte is sent."""
        self.is_sent = True
        self.tries += 1

    def lose_try(self) -> None:
        """Record that the present try will get no answer, because its connection or its node has ended."""
        self.in_doubt = self.outcome_unknown
        self.is_sent = False

    def refuse_try(self, refusal: Refusal) -> bool:
        """Record that the present try was refused. Return whether another try can end differently."""
        is_unknown = refusal.reason in ("OUTCOME_UNKNOWN", "UPGRADE_IN_PROGRESS")
        self.in_doubt = self.in_doubt or (is_unknown and self.is_write)
        self.is_sent, self.refusal = False, refusal
        return refusal.retryable or is_unknown

    def pause_s(self, backoff: Backoff) -> float:
        """Draw the pause between a refused try and the next one. It is at least as long as the node asked for."""
        assert self.refusal is not None, "no try was refused"
        return backoff.delay_s(self.tries, at_least_s=self.refusal.retry_after_ms / 1000)
