"""A node's OpenTelemetry spans: one for each traced call, with a child for each node that stores its write.

Log entries carry no trace context, so the leader creates the child spans ("store log entry") for all nodes. Each lasts
from when the leader passed the entry to its disk or sent it to a follower, until that node had it on disk. A slow
follower's span is emitted after the response, and a follower that is far behind gets none.

Limits: a call without a trace context gets no span, so sampling is decided where the trace begins.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain
from time import time_ns
from typing import Final

import attrs
from opentelemetry.context import Context
from opentelemetry.trace import Span, SpanKind, Tracer, set_span_in_context

from bankd.core.ledger.commands import AccountCreated, TransactionsDone, TransfersDone
from bankd.core.raft.messages import AppendRequest, AppendResponse, Entry
from bankd.core.raft.ready import RoleChanged
from bankd.core.replica.effects import Effects
from bankd.core.replica.events import Event, Persisted, Received
from bankd.errors import Code, Refusal
from bankd.types import LogIndex, NodeId
from bankd.wire.tracing.spans import attributes_of, decode_trace, encode_trace, make_tracer, name_of, set_outcome

# How many `Store` records are kept for each node, in flight and finished each. Few are needed, because a call looks up
# its entry as soon as it is applied.
STORES_KEPT: Final = 256

NODE_ID: Final = "bankd.node.id"
LOG_INDEX: Final = "bankd.log.index"


@attrs.define(eq=False)
class Store:
    """A range of entries that is being written to one node's disk.

    It is durable when the node reports at least `number`: a follower's match index, or the leader's write sequence.
    """

    first_index: LogIndex
    last_index: LogIndex
    number: int
    began_ns: int
    ended_ns: int = 0  # 0 until the entries are durable
    calls: list[tuple[Context, LogIndex]] = attrs.field(factory=list)  # calls answered before it was durable


class LogSpans:
    """The spans of entries that a leader has stored in the cluster."""

    def __init__(self, tracer: Tracer, node_id: NodeId) -> None:
        self._tracer = tracer
        self._node_id = node_id
        self._forget()

    def watch(self, events: Sequence[Event], effects: Effects) -> None:
        """Record which writes of entries began or finished in one iteration of the replica's main loop."""
        now_ns = time_ns()
        if any(isinstance(event, RoleChanged) for event in effects.events):
            self._forget()
        for event in events:
            match event:
                case Received(AppendResponse(accepted=True) as response):
                    self._ended(response.sender, response.match_index, now_ns)
                case Persisted(write_seq):
                    self._ended(self._node_id, write_seq, now_ns)
        for persist in effects.persists:
            if persist.entries:
                self._began(self._node_id, persist.entries, persist.write_seq, now_ns)
        for message in effects.send_now:
            if isinstance(message, AppendRequest) and message.entries:
                self._began(message.to, message.entries, message.entries[-1].index, now_ns)

    def add_call(self, call: Context, index: LogIndex, began_ns: int) -> None:
        """Add a child span to `call` for each node that stores the entry at `index`.

        If a node is still writing the entry, `_ended` emits its span later. A write that began before the call gets no
        span: the call is then a retry, and an earlier call has caused that write.
        """
        for node_id in self._in_flight:
            store = self._find(node_id, index)
            if store is None or store.began_ns < began_ns:
                continue
            if store.ended_ns:
                self._make_span(call, index, node_id, store)
            else:
                store.calls.append((call, index))

    def _find(self, node_id: NodeId, index: LogIndex) -> Store | None:
        """Return the earliest write to this node that contains the entry."""
        found = None
        for store in chain(reversed(self._in_flight[node_id]), reversed(self._done[node_id])):
            if store.last_index < index:
                break
            if store.first_index <= index:
                found = store
        return found

    def _began(self, node_id: NodeId, entries: Sequence[Entry], number: int, now_ns: int) -> None:
        self._in_flight[node_id].append(Store(entries[0].index, entries[-1].index, number, now_ns))

    def _ended(self, node_id: NodeId, number: int, now_ns: int) -> None:
        in_flight = self._in_flight[node_id]
        while in_flight and in_flight[0].number <= number:
            store = in_flight.popleft()
            store.ended_ns = now_ns
            self._done[node_id].append(store)
            for call, index in store.calls:
                self._make_span(call, index, node_id, store)

    def _make_span(self, call: Context, index: LogIndex, node_id: NodeId, store: Store) -> None:
        attributes: dict[str, str | int] = {NODE_ID: node_id, LOG_INDEX: index}
        span = self._tracer.start_span("store log entry", call, attributes=attributes, start_time=store.began_ns)
        span.end(store.ended_ns)

    def _forget(self) -> None:
        """Drop all tracked writes. After a role change, the log may be overwritten from an earlier index."""
        self._in_flight: defaultdict[NodeId, deque[Store]] = defaultdict(partial(deque, maxlen=STORES_KEPT))
        self._done: defaultdict[NodeId, deque[Store]] = defaultdict(partial(deque, maxlen=STORES_KEPT))


Note = Callable[[object], None]  # a callback that records the answer to one call, as for the audit log


class NodeSpans:
    """The spans of the calls of one node."""

    def __init__(self, node_id: NodeId) -> None:
        self._tracer = make_tracer()
        self._node_id = node_id
        self.log = LogSpans(self._tracer, node_id)

    def start_call(self, method: int, trace: bytes, note: Note | None) -> tuple[Note | None, bytes]:
        """Begin the span of a call that came with a trace.

        Return the function that takes the answer, which calls `note` and ends the span, and the trace that goes with
        the call if it is forwarded.

        Raises:
          ProtocolError: the trace is malformed.
        """
        decoded = decode_trace(trace)
        if decoded is None:
            return note, b""
        parent, links = decoded
        attributes = attributes_of(method) | {NODE_ID: self._node_id}
        span = self._tracer.start_span(name_of(method), parent, SpanKind.SERVER, attributes, links)
        if not span.is_recording():
            return note, b""
        return partial(self._answered, span, time_ns(), note), encode_trace(span)

    def _answered(self, span: Span, began_ns: int, note: Note | None, answer: object) -> None:
        if note is not None:
            note(answer)
        if isinstance(answer, Refusal):
            set_outcome(span, answer.code, answer.reason, is_server=True)
        else:
            set_outcome(span, Code.OK, "", is_server=True)
        if index := _log_index(answer):
            span.set_attribute(LOG_INDEX, index)
            self.log.add_call(set_span_in_context(span, Context()), index, began_ns)
        span.end()


def _log_index(answer: object) -> LogIndex:
    """Return the log index in the outcome of a write, or else 0. Of several transactions the latest one counts."""
    if isinstance(answer, TransactionsDone):
        return max(outcome.index for outcome in answer.outcomes)
    return answer.index if isinstance(answer, AccountCreated | TransfersDone) else LogIndex(0)
