"""Adapt one gRPC caller to a node `Session`: submit its calls, singly or in batches, and collect the responses.

A caller here is identified by its token and its host. `NodeCalls` (calls.py) keeps one `Caller` for its reads and one
for its writes. The session applies the same permissions and limits as on a connection of bankd's own protocol.
"""

from collections.abc import Callable, Iterable, Sequence

import trio

from bankd.core.replica import refusals
from bankd.errors import ProtocolError, Refusal
from bankd.server.node.admission.access import RightsLookup
from bankd.server.node.admission.audit import AuditTrail
from bankd.server.node.grpc.call import RetriedCall
from bankd.server.node.io.replies import Replies
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.tasks.bundles import Answer, offer
from bankd.server.node.tasks.session import DEADLINE_S_DEFAULT, IncomingCall, Session
from bankd.wire.frames import RESPONSE, Frame
from bankd.wire.refusal_codec import decode_refusal

# A call's number with its encoded response, its refusal, or None if the call must be resubmitted on its own.
NodeAnswer = tuple[int, Answer]
Take = Callable[[Iterable[NodeAnswer]], None]  # the callback that receives a batch of responses


class Caller:
    """The session of one gRPC caller. It has no queue: the node refuses excess calls, and `NodeCalls` retries them."""

    def __init__(self, node: Node, name: str, host: str, rights: RightsLookup | None, take: Take) -> None:
        """Open the session. `take` is called with each batch of responses.

        Denied calls are logged by the gRPC server, because it also sees the calls that never reach the node.
        """
        self.replies = _Answers(name or host, take)
        self._node = node
        trail = AuditTrail(name, host, node.access.audit)
        self._session = Session(node, self.replies, rights=rights, audit=trail)
        self._clock = trio.lowlevel.current_clock().current_time

    @property
    def id_prefix(self) -> str:
        """The prefix that this caller's permissions require of a generated request id, or ""."""
        rights = self._session.rights_now
        return rights.id_prefixes[0] if rights is not None and rights.id_prefixes else ""

    def send(self, call: RetriedCall) -> None:
        """Submit one call to the session, without batching."""
        now_s = self._clock()
        # A call that comes back from a batch has already counted towards the rate limit. That exempts only this
        # attempt, so reset the flag.
        is_counted = call.is_counted
        call.is_counted = False
        self._session.take(_incoming(call, now_s), now_s, is_counted=is_counted)
        # `unsent` is an ordered set of the outboxes that the receiver flushes on its next `submit`.
        self._node.receiver.unsent[self.replies] = None

    def send_together(self, calls: Sequence[RetriedCall]) -> None:
        """Submit calls, merging compatible ones into a single request, a *bundle* (tasks/bundles.py).

        `may_run_late` lets calls with different deadlines share a bundle. That is safe because `NodeCalls` times out
        each call at its own deadline.
        """
        now_s = self._clock()
        receiver = self._node.receiver
        receiver.unsent[self.replies] = None
        for call in calls:
            offer(self._session, _incoming(call, now_s), now_s, may_run_late=True)
        receiver.admit_bundles()


def _incoming(call: RetriedCall, now_s: float) -> IncomingCall:
    """Convert a call for the session. Its timeout is at least 1 ms, because 0 would select the default timeout."""
    deadline_ms = int(min(max(call.deadline_s - now_s, 0.001), DEADLINE_S_DEFAULT) * 1000)
    return IncomingCall(call.method, call.number, call.body, deadline_ms, call.trace or None)


class _Answers(Replies):
    """Buffers the response or the refusal of each gRPC call until `flush` passes them to the callback."""

    def __init__(self, caller: str, take: Take) -> None:
        super().__init__(caller)
        self._take = take
        self._answers: list[NodeAnswer] = []

    def push_response(self, method: int, call_id: int, body: bytes) -> None:
        self._answers.append((call_id, body))

    def push_refusal(self, method: int, call_id: int, refusal: Refusal) -> None:
        self._answers.append((call_id, refusal))

    def push_forwarded(self, method: int, call_id: int, answer: Frame) -> None:
        try:
            self._answers.append((call_id, answer.body if answer.kind is RESPONSE else decode_refusal(answer.body)))
        except ProtocolError:  # The leader may have executed the call, but its response is unreadable.
            self.push_refusal(method, call_id, refusals.outcome_unknown(None))

    def hand_back(self, call_id: int) -> bool:
        """Ask `NodeCalls` to resubmit a call on its own. The call had no effect as part of its bundle."""
        self._answers.append((call_id, None))
        return True

    def flush(self) -> None:
        if self._answers:
            answers, self._answers = self._answers, []
            self._take(answers)
