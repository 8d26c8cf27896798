"""`Replies`, the protocol-independent outbox for a node's responses to one caller.

bankd's own framed protocol, gRPC and embedded calls each have a subclass. The base class tracks the size of the
outstanding responses, for backpressure.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final

from bankd.core.replica.effects import ReadDone
from bankd.errors import Refusal
from bankd.wire.call_table import POLL_ANSWER_BYTES
from bankd.wire.frames import Frame
from bankd.wire.requests import Request
from bankd.wire.responses import Result, encode_response

CONGESTED_BYTES: Final = 1024 * 1024  # far more than a round trip's worth, whatever the path
BACKED_UP_BYTES: Final = 2 * CONGESTED_BYTES  # One more page of changes still fits into a connection's outbox.

CallResult = Result | ReadDone


class Replies(ABC):
    """Buffers a caller's responses until the next `flush`, and counts those that are still outstanding.

    Each call gets exactly one answer: a result, a refusal, or the leader's answer if the call was forwarded.
    """

    def __init__(self, caller: str) -> None:
        """Start without any pending response.

        `caller` names who gets the answers, for the limits per caller (bankd/server/auth/limits.py).
        """
        self.caller = caller
        self.calls = 1  # how many calls one answer is for; more than 1 if calls were batched (tasks/bundles.py)
        self.note_refusal: Callable[[int, Refusal], None] | None = None  # gets each refusal and its method, for the log
        self.closed = False
        self.expected_bytes = 0  # estimated size of the answers still due
        self.expected_write_bytes = 0  # the part of them that answers writes
        self.forwarded_calls = 0  # calls that another node has not answered yet
        # The long polls that wait for a change, by call id. Each has a function that ends its wait (change_waits.py).
        self.waiting_polls: dict[int, Callable[[], None]] = {}
        # Set when unanswered writes have kept the connection congested for STALL_S (tasks/requests.py), and cleared
        # when a write gets its result. While it is set, waiting writes alone do not stop the reading of requests.
        self.writes_stall = False
        self._bytes = 0  # queued for a socket, if there is one

    def push_result(self, method: int, call_id: int, request: Request, result: CallResult) -> Refusal | None:
        """Queue a result. If it turns out to be a refusal, such as "not found", queue nothing and return that."""
        if isinstance(result, ReadDone):
            body = encode_response(method, request, result.answer, index=result.index, age_ms=result.age_ms)
        else:
            body = encode_response(method, request, result)
        if isinstance(body, Refusal):
            return body
        self.push_response(method, call_id, body)
        return None

    @abstractmethod
    def push_response(self, method: int, call_id: int, body: bytes) -> None:
        """Queue a result that is already encoded."""

    @abstractmethod
    def push_refusal(self, method: int, call_id: int, refusal: Refusal) -> None: ...

    @abstractmethod
    def push_forwarded(self, method: int, call_id: int, answer: Frame) -> None:
        """Queue the RESPONSE or ERROR frame with which the leader has answered a forwarded call."""

    def hand_back(self, call_id: int) -> bool:
        """Ask the protocol layer to resubmit a call that has had no effect. Return False if it cannot."""
        return False

    @abstractmethod
    def flush(self) -> None:
        """Pass the queued answers on. This never waits."""

    @property
    def busy(self) -> bool:
        """Whether anything still has to be sent or answered."""
        return self._bytes + self.expected_bytes + self.forwarded_calls > 0

    @property
    def only_waits(self) -> bool:
        """Whether it is `busy` only with long polls that wait for a change."""
        polls_bytes = POLL_ANSWER_BYTES * len(self.waiting_polls)
        return 0 < polls_bytes == self._bytes + self.expected_bytes + self.forwarded_calls

    @property
    def is_backed_up(self) -> bool:
        """Whether the caller has left so many bytes unread that a long poll must not add its page."""
        return self._bytes > BACKED_UP_BYTES

    @property
    def congested(self) -> bool:
        """Whether no more requests should be taken in for now."""
        return self._bytes + self.expected_bytes > CONGESTED_BYTES

    @property
    def congested_by_writes(self) -> bool:
        """Whether it is `congested` only because of the writes that wait for an answer."""
        return self.congested and self._bytes + self.expected_bytes - self.expected_write_bytes <= CONGESTED_BYTES

    def expect_answer(self, size: int, is_write: bool) -> None:
        """Count the estimated size of the answer to a call that this node has accepted."""
        self.expected_bytes += size
        if is_write:
            self.expected_write_bytes += size

    def end_expected_answer(self, size: int, is_write: bool) -> None:
        """Undo `expect_answer`, because the call is answered."""
        self.expected_bytes -= size
        if is_write:
            self.expected_write_bytes -= size
