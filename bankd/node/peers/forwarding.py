"""The calls that were forwarded to the leader over one link, each of which is answered exactly once.

The answer is the leader's, or "unknown" when the connection breaks or the deadline passes: only calls that may change something
are forwarded, and the leader may have taken each of them in.
"""

from typing import Final, Protocol

import attrs

from bankd.auth.limits import Places
from bankd.core.replica import refusals
from bankd.errors import Code, Refusal
from bankd.node.admission.audit import Note, forwarded_answer
from bankd.wire.frames import FLAG_HOPPED, Frame, FrameKind
from bankd.wire.methods import WRITES
from bankd.wire.refusal_codec import encode_refusal

LEADERSHIP_UNKNOWN: Final = Refusal(
    Code.UNKNOWN, "OUTCOME_UNKNOWN", "the connection to the leader was lost: ask GetNodeStatus who leads now"
)


class Caller(Protocol):
    """Who gets the answer: the `FrameSender` of a connection, or this node itself (peer_status.py)."""

    caller: str
    forwarded_calls: int

    def push_answer(self, kind: FrameKind, method: int, call_id: int, body: bytes, flags: int = 0) -> None: ...
    def flush(self) -> None: ...


@attrs.frozen
class ForwardedCall:
    reply_to: Caller
    call_id: int
    method: int
    deadline_s: float
    note: Note | None = None  # gets the answer, for the log


@attrs.define
class CallCount:
    """The forwarded calls that wait for an answer, on all links together."""

    waiting: int = 0


class ForwardedCalls:
    def __init__(self, calls_max: int, total: CallCount) -> None:
        self._total = total
        self._places = Places(calls_max)
        self._calls: dict[int, ForwardedCall] = {}

    def __len__(self) -> int:
        return len(self._calls)

    def check(self, caller: str) -> Refusal | None:
        """Return why no more calls are forwarded for this caller, or None."""
        return self._places.check(caller)

    def add(self, link_call_id: int, call: ForwardedCall) -> None:
        """Note a call that was sent, under the id that it has on the link."""
        self._calls[link_call_id] = call
        self._places.take(call.reply_to.caller)
        call.reply_to.forwarded_calls += 1
        self._total.waiting += 1

    def pass_answer(self, answer: Frame) -> Caller | None:
        """Queue the leader's answer for the caller. Returns the sender to flush, or None if the call was answered already."""
        if answer.call_id not in self._calls:
            return None
        call = self._remove(answer.call_id)
        if call.note is not None:
            call.note(forwarded_answer(answer))
        flags = answer.flags | FLAG_HOPPED  # so that the client may look for the leader itself
        call.reply_to.push_answer(answer.kind, call.method, call.call_id, answer.body, flags)
        return call.reply_to

    def expire(self, now_s: float) -> None:
        """Answer every call whose deadline has passed."""
        for link_call_id in [key for key, call in self._calls.items() if call.deadline_s <= now_s]:
            _answer_unknown(self._remove(link_call_id))

    def answer_all_unknown(self) -> None:
        """The connection broke: answer every call."""
        for link_call_id in list(self._calls):
            _answer_unknown(self._remove(link_call_id))

    def _remove(self, link_call_id: int) -> ForwardedCall:
        call = self._calls.pop(link_call_id)
        self._places.give_back(call.reply_to.caller)
        call.reply_to.forwarded_calls -= 1
        self._total.waiting -= 1
        return call


def _answer_unknown(call: ForwardedCall) -> None:
    refusal = refusals.outcome_unknown(None) if call.method in WRITES else LEADERSHIP_UNKNOWN
    if call.note is not None:
        call.note(refusal)
    call.reply_to.push_answer(FrameKind.ERROR, call.method, call.call_id, encode_refusal(refusal))
    call.reply_to.flush()
