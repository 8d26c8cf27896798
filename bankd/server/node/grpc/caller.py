"""Send the calls of one gRPC caller through its session with the node, alone or in bundles, and collect the answers."""

from collections.abc import Callable, Iterable, Sequence
from itertools import compress
from operator import attrgetter, not_
from typing import Final

import trio

from bankd.core.ledger.bundles import split_refusal
from bankd.core.ledger.commands import TransfersDone
from bankd.core.replica import refusals
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import ReadDone
from bankd.errors import ProtocolError, Refusal
from bankd.server.grpc.shared_answers import transfer_answers
from bankd.server.node.admission.access import PresentRights
from bankd.server.node.admission.audit import AuditTrail
from bankd.server.node.grpc.bundles import (
    BALANCES_WAITING_MAX,
    Bundle,
    Part,
    balance_answers,
    make_bundle,
    write_answers,
)
from bankd.server.node.grpc.call import RetriedCall
from bankd.server.node.io.replies import CallResult, Replies, encode_result
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.tasks.session import DEADLINE_S_DEFAULT, IncomingCall, Session
from bankd.server.turns.forwarding import CallCount
from bankd.wire.frames import RESPONSE, Frame
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.requests import Request

NodeAnswer = tuple[int, Part]  # a call's number and its answer
Take = Callable[[Iterable[NodeAnswer]], None]

_NUMBER: Final = attrgetter("number")
_DEADLINE: Final = attrgetter("deadline_s")


class Caller:
    """One gRPC caller. Calls never wait here: the node refuses those beyond a limit, and `NodeCalls` retries them."""

    def __init__(
        self, node: Node, name: str, host: str, rights: PresentRights | None, take: Take, balances: CallCount
    ) -> None:
        """Open a session for one gRPC caller.

        `take` gets the answers. `balances` counts the balances that wait in the bundles of all callers.

        The gRPC server logs denials, because it also sees those that never reach the node.
        """
        self.replies = _Answers(name or host, node.replica, take, balances)
        self._node = node
        self._rights = rights
        trail = AuditTrail(name, host, node.access.audit)
        self._session = Session(node, self.replies, rights=rights, audit=trail)
        self._clock = trio.lowlevel.current_clock().current_time

    @property
    def id_prefix(self) -> str:
        """What an id that is made for this caller must begin with."""
        rights = None if self._rights is None else self._rights()
        return rights.id_prefixes[0] if rights is not None and rights.id_prefixes else ""

    def send(self, call: RetriedCall) -> None:
        is_counted, call.is_counted = call.is_counted, False
        self._request(call.method, call.number, call.body, call.deadline_s, call.trace, is_counted=is_counted)

    def send_bundle(self, calls: Sequence[RetriedCall]) -> Sequence[RetriedCall]:
        """Send calls of one method as one request, with the latest of their deadlines. Return those that go alone."""
        method = calls[0].method
        if method is Method.GET_BALANCE and (
            self.replies.balances.waiting + len(calls) > BALANCES_WAITING_MAX
            or not self._session.sees_all  # The session would not see which accounts the bundle asks for.
        ):
            return calls
        allowed = calls[: self._node.rates.count(self.replies.caller, self._clock(), len(calls))]
        for call in allowed:
            call.is_counted = True
        bundle = make_bundle(method, [call.body for call in allowed])
        if bundle is None:
            return calls
        bundled = list(compress(allowed, bundle.has))
        numbers, deadline_s = list(map(_NUMBER, bundled)), max(map(_DEADLINE, bundled))
        self.replies.expect_bundle(bundle, numbers)
        self._request(bundle.method, numbers[0], bundle.body, deadline_s, b"", is_counted=True)
        return [*compress(allowed, map(not_, bundle.has)), *calls[len(allowed) :]]

    def _request(
        self, method: Method, number: int, body: bytes, deadline_s: float, trace: bytes, *, is_counted: bool
    ) -> None:
        now_s = self._clock()
        deadline_ms = int(min(max(deadline_s - now_s, 0.001), DEADLINE_S_DEFAULT) * 1000)
        self._session.take(IncomingCall(method, number, body, deadline_ms, trace or None), now_s, is_counted=is_counted)
        self._node.receiver.unsent[self.replies] = None


class _Answers(Replies):
    """Turns what the node answers into the response of each gRPC call, or into its refusal."""

    def __init__(self, caller: str, replica: Replica, take: Take, balances: CallCount) -> None:
        super().__init__(caller)
        self.balances = balances
        self._replica = replica
        self._take = take
        self._bundles: dict[int, tuple[Bundle, list[int]]] = {}  # each with its calls' numbers, by the first number
        self._answers: list[NodeAnswer] = []

    def expect_bundle(self, bundle: Bundle, numbers: list[int]) -> None:
        """Note that the answer to the first of these calls will be the answer to all of them."""
        self._bundles[numbers[0]] = bundle, numbers
        if bundle.method is Method.GET_BALANCE:
            self.balances.waiting += len(numbers)

    def push_result(self, method: int, call_id: int, request: Request, result: CallResult) -> Refusal | None:
        if call_id in self._bundles and isinstance(result, TransfersDone):
            self._end_bundle(call_id, transfer_answers(self._bundles[call_id][0].asked, result))
        elif call_id in self._bundles and isinstance(result, ReadDone):
            bundle, replica = self._bundles[call_id][0], self._replica
            self._end_bundle(call_id, balance_answers(bundle, replica.ledger, replica.clock_ns))
        elif isinstance(body := encode_result(method, request, result), Refusal):
            return body
        elif call_id in self._bundles:
            self._end_bundle(call_id, write_answers(self._bundles[call_id][0], body))
        else:
            self._answers.append((call_id, body))
        return None

    def push_refusal(self, method: int, call_id: int, refusal: Refusal) -> None:
        if call_id in self._bundles:
            self._end_bundle(call_id, split_refusal(refusal, len(self._bundles[call_id][1])))
        else:
            self._answers.append((call_id, refusal))

    def push_forwarded(self, method: int, call_id: int, answer: Frame) -> None:
        try:
            if answer.kind is not RESPONSE:
                self.push_refusal(method, call_id, decode_refusal(answer.body))
            elif call_id in self._bundles:  # It is a bundle of writes, because reads are not forwarded.
                self._end_bundle(call_id, write_answers(self._bundles[call_id][0], answer.body))
            else:
                self._answers.append((call_id, answer.body))
        except ProtocolError:  # the leader had the call, and its answer cannot be read
            self.push_refusal(method, call_id, refusals.outcome_unknown(None))

    def _end_bundle(self, call_id: int, parts: Sequence[Part]) -> None:
        bundle, numbers = self._bundles.pop(call_id)
        if bundle.method is Method.GET_BALANCE:
            self.balances.waiting -= len(numbers)
        self._answers += zip(numbers, parts, strict=True)

    def flush(self) -> None:
        if self._answers:
            answers, self._answers = self._answers, []
            self._take(answers)
