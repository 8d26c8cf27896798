"""One caller's connection to the node of this process, without a socket.

The node handles its calls as those of any connection, by the same rights and limits, and its answers are taken immediately.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import compress
from operator import attrgetter, not_
from typing import Final

import trio

from bankd.core.ledger.bundles import split_refusal
from bankd.core.replica import refusals
from bankd.driver.forwarding import CallCount
from bankd.errors import ProtocolError, Refusal
from bankd.node.admission.access import PresentRights
from bankd.node.driver.node import Node
from bankd.node.grpc.bundles import BALANCES_WAITING_MAX, Bundle, Part, make_bundle
from bankd.node.grpc.call import Call
from bankd.node.io.sender import FrameSender
from bankd.node.io.transport import Transport
from bankd.node.tasks.requests import DEADLINE_S_DEFAULT, Connection
from bankd.wire.frames import REQUEST, RESPONSE, Frame, FrameDecoder, FrameKind
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal

NodeAnswer = tuple[int, Part]  # with the number of its call
Take = Callable[[Iterable[NodeAnswer]], None]

_NUMBER: Final = attrgetter("number")
_DEADLINE: Final = attrgetter("deadline_s")


class CallerConnection(Connection):
    """Calls never wait here: those beyond a limit are refused, and `NodeCalls` repeats them."""

    def __init__(self, node: Node, name: str, rights: PresentRights | None, take: Take, balances: CallCount) -> None:
        """`balances` counts those that wait in the bundles of all callers."""
        self._answers = _Answers(take, name, balances)
        self._clock = trio.lowlevel.current_clock().current_time
        super().__init__(node, self._answers, FrameDecoder(), None, rights)

    def send(self, call: Call) -> None:
        if call.trace and self._spans is not None:
            self._spans.receive(Frame(FrameKind.TRACE, 0, 0, 0, call.number, call.trace))
        is_counted, call.is_counted = call.is_counted, False
        self._request(call.method, call.number, call.body, call.deadline_s, is_counted=is_counted)

    def send_bundle(self, calls: Sequence[Call]) -> Sequence[Call]:
        """Send calls of one method as one request, which waits as long as the most patient of them. Return those that must go alone."""
        method, now_s = calls[0].method, self._clock()
        if method is Method.GET_BALANCE and self._answers.balances.waiting + len(calls) > BALANCES_WAITING_MAX:
            return calls
        allowed = calls[: self._node.rates.count(self.sender.caller, now_s, len(calls))]
        for call in allowed:
            call.is_counted = True
        bundle = make_bundle(method, [call.body for call in allowed], self._node.replica)
        if bundle is None:
            return calls
        bundled = list(compress(allowed, bundle.has))
        numbers, deadline_s = list(map(_NUMBER, bundled)), max(map(_DEADLINE, bundled))
        self._answers.expect_bundle(bundle, numbers)
        self._request(bundle.method, numbers[0], bundle.body, deadline_s, is_counted=True)
        return [*compress(allowed, map(not_, bundle.has)), *calls[len(allowed) :]]

    def _request(self, method: Method, number: int, body: bytes, deadline_s: float, *, is_counted: bool) -> None:
        received = self._received
        now_s = received.turns.now_s = self._clock()  # from which the node counts the deadline
        deadline_ms = int(min(max(deadline_s - now_s, 0.001), DEADLINE_S_DEFAULT) * 1000)
        self._take_request(Frame(REQUEST, 0, method, deadline_ms, number, body), is_counted=is_counted)
        received.unsent[self.sender] = None


class _Answers(FrameSender):
    """Passes the answers on as they are, without making frames of them."""

    def __init__(self, take: Take, caller: str, balances: CallCount) -> None:
        super().__init__(_NoSocket(), bytes_max=0, caller=caller)
        self.balances = balances
        self._bundles: dict[int, tuple[Bundle, list[int]]] = {}  # with the numbers of their calls, by the first one
        self._take_answers = take
        self._answers: list[NodeAnswer] = []

    def expect_bundle(self, bundle: Bundle, numbers: list[int]) -> None:
        """The answer to the first of these calls will be for all of them."""
        self._bundles[numbers[0]] = bundle, numbers
        if bundle.method is Method.GET_BALANCE:
            self.balances.waiting += len(numbers)

    def push_answer(self, kind: FrameKind, method: int, call_id: int, body: bytes, flags: int = 0) -> None:
        if call_id in self._bundles:
            self._split(*self._bundles.pop(call_id), kind, body)
        else:
            self._answers.append((call_id, body if kind is RESPONSE else _refusal_in(body)))

    def _split(self, bundle: Bundle, numbers: list[int], kind: FrameKind, body: bytes) -> None:
        parts: Sequence[Part]
        try:
            parts = bundle.split(body) if kind is RESPONSE else split_refusal(_refusal_in(body), len(numbers))
        except ProtocolError:  # of a leader whose answer is forwarded
            parts = [refusals.outcome_unknown(None)] * len(numbers)
        if bundle.method is Method.GET_BALANCE:
            self.balances.waiting -= len(numbers)
        self._answers += zip(numbers, parts, strict=True)

    def flush(self) -> None:
        if self._answers:
            answers, self._answers = self._answers, []
            self._take_answers(answers)


def _refusal_in(body: bytes) -> Refusal:
    try:
        return decode_refusal(body)
    except ProtocolError:  # of a leader whose answer is forwarded
        return refusals.outcome_unknown(None)


class _NoSocket(Transport):
    def send_now(self, data: bytes) -> int:
        raise AssertionError("nothing is sent here")

    def receive_now(self, bytes_max: int) -> bytes | None:
        raise AssertionError("nothing is received here")

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        raise AssertionError("nothing is received here")

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        raise AssertionError("nothing is sent here")

    async def wait_send_all_might_not_block(self) -> None:
        raise AssertionError("nothing is sent here")

    async def aclose(self) -> None:
        pass
