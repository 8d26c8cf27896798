"""Relay the leader's response to a call that this follower has forwarded.

server/turns/forwarding.py tracks the calls in flight, and handles timeouts and lost connections.
"""

from collections.abc import Callable
from typing import Protocol

from bankd.errors import Refusal
from bankd.server.node.admission.audit import Note, forwarded_answer
from bankd.values.classes import value_class
from bankd.wire.frames import Frame

AsSeen = Callable[[Frame], Frame]  # redacts a response for a caller that may see only some accounts


class Caller(Protocol):
    """Where the answer goes: to a client's queue of responses (`Replies`), or to this node itself (peer_status.py)."""

    caller: str  # the name under which the per-caller limits count the call
    calls: int  # how many client calls one request stands for; more than 1 if they were batched
    forwarded_calls: int  # how many of its requests wait for the leader

    def push_refusal(self, method: int, call_id: int, refusal: Refusal) -> None: ...
    def push_forwarded(self, method: int, call_id: int, answer: Frame) -> None: ...
    def flush(self) -> None: ...


@value_class
class ForwardedCall:
    """A call that waits for the leader. It ends with exactly one call of `pass_answer` or `refuse`."""

    reply_to: Caller
    caller: str  # the caller's name
    call_id: int  # This is the id on the caller's connection, not the one on the connection to the leader.
    method: int
    deadline_s: float
    note: Note | None  # a callback that records the answer, as for the audit log or a trace
    as_seen: AsSeen | None = None  # None if the caller may see everything

    @property
    def calls(self) -> int:
        return self.reply_to.calls

    def pass_answer(self, answer: Frame) -> None:
        """Queue the leader's answer for the next flush."""
        self.reply_to.forwarded_calls -= 1
        if self.note is not None:
            self.note(forwarded_answer(answer))
        self.reply_to.push_forwarded(
            self.method, self.call_id, answer if self.as_seen is None else self.as_seen(answer)
        )

    def refuse(self, refusal: Refusal) -> None:
        self.reply_to.forwarded_calls -= 1
        if self.note is not None:
            self.note(refusal)
        self.reply_to.push_refusal(self.method, self.call_id, refusal)
        self.reply_to.flush()
