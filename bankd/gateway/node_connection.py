"""One caller's connection to the node of this process, without a socket.

The node handles its calls as those of any connection, by the same rights and limits, and its answers are taken immediately.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import compress, repeat

import trio

from bankd.errors import ProtocolError
from bankd.gateway.bundles import Bundle, Parts, make_bundle, split_refusal
from bankd.gateway.node_call import Call
from bankd.node.access import PresentRights
from bankd.node.connection import DEADLINE_S_DEFAULT, Connection
from bankd.node.node import Node
from bankd.node.sender import FrameSender
from bankd.node.transport import Transport
from bankd.wire.frames import Frame, FrameDecoder, FrameKind
from bankd.wire.methods import Method

NodeAnswer = tuple[FrameKind, int, bytes | None]  # with the number of its call, and its body. None: it must ask alone
Take = Callable[[Iterable[NodeAnswer]], None]


class CallerConnection(Connection):
    """Calls never wait here: those beyond a limit are refused, and `NodeCalls` repeats them."""

    def __init__(self, node: Node, name: str, rights: PresentRights | None, take: Take) -> None:
        self._answers = _Answers(take, name)
        super().__init__(node, self._answers, FrameDecoder(), None, rights)

    def send(self, call: Call) -> None:
        if call.trace and self._spans is not None:
            self._spans.receive(Frame(FrameKind.TRACE, 0, 0, 0, call.number, call.trace))
        self._request(call.method, call.number, call.body, call.deadline_s, calls=1)

    def send_bundle(self, calls: Sequence[Call]) -> Sequence[Call]:
        """Send calls of one method as one request, with the earliest of their deadlines. Return those that must go alone."""
        bundle = make_bundle(calls[0].method, [call.body for call in calls], self._node.replica)
        if bundle is None:
            return calls
        bundled = list(compress(calls, bundle.has))
        numbers, deadline_s = [call.number for call in bundled], min([call.deadline_s for call in bundled])
        self._answers.bundles[numbers[0]] = bundle, numbers
        self._request(bundle.method, numbers[0], bundle.body, deadline_s, calls=len(numbers))
        return [call for call, is_bundled in zip(calls, bundle.has, strict=True) if not is_bundled]

    def _request(self, method: Method, number: int, body: bytes, deadline_s: float, calls: int) -> None:
        received = self._received
        now_s = received.turns.now_s = trio.current_time()  # from which the node counts the deadline
        deadline_ms = int(min(max(deadline_s - now_s, 0.001), DEADLINE_S_DEFAULT) * 1000)
        self._take_request(Frame(FrameKind.REQUEST, 0, method, deadline_ms, number, body), calls)
        received.unsent[self.sender] = None


class _Answers(FrameSender):
    """Passes the answers on as they are, without making frames of them."""

    def __init__(self, take: Take, caller: str) -> None:
        super().__init__(_NoSocket(), bytes_max=0, caller=caller)
        self.bundles: dict[int, tuple[Bundle, list[int]]] = {}  # with the numbers of their calls, by the first one
        self._take_answers = take
        self._answers: list[NodeAnswer] = []

    def push_answer(self, kind: FrameKind, method: int, call_id: int, body: bytes, flags: int = 0) -> None:
        if call_id not in self.bundles:
            self._answers.append((kind, call_id, body))
            return
        bundle, numbers = self.bundles.pop(call_id)
        parts: Parts
        try:
            parts = bundle.split(body) if kind is FrameKind.RESPONSE else split_refusal(body, len(numbers))
        except ProtocolError:  # of a leader whose answer is forwarded. The calls may have taken effect
            kind, parts = FrameKind.RESPONSE, [None] * len(numbers)
        self._answers += zip(repeat(kind), numbers, parts)

    def flush(self) -> None:
        if self._answers:
            answers, self._answers = self._answers, []
            self._take_answers(answers)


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
