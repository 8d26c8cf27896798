"""The clients of a simulated cluster: each makes its calls one after the other.

A client tries a call on one node, and after a timeout or a refusal on another one, mostly on the leader that the
refusal names. A retry sends the same bytes, so the same ids. For the watchers (the checkers and the trace) and for the
recorded history, each attempt is a call of its own. It ends with a result, with a refusal that had no effect, or with
an unknown outcome. An account that is opened without a request id is tried only once: a second attempt could not be
distinguished from another call.

An answer to an attempt that was given up is ignored. The plan says which ids are reused on purpose (`draw.calls`).

A node may join the first attempt at a call with the calls of other clients (`bundles`). That applies to all transfers
and transactions, and to the linearizable balances of clients with odd numbers, which stand for gRPC clients.

Limits: a client does not lose connections. Its messages are late or lost.

See docs/reference/guarantees.md for V1, and docs/reference/rules.md for K11.
"""

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, assert_never

import attrs

from bankd.core.ledger import queries
from bankd.core.ledger.commands import SubmitTransfers
from bankd.core.replica.effects import Result
from bankd.errors import Code, Refusal
from bankd.simulator.history.records import Balance, Open, OutcomeOf
from bankd.simulator.world.clocks import MS
from bankd.simulator.world.context import Context
from bankd.simulator.world.links import drawn_delay_ns
from bankd.simulator.world.network import ClientCall, typical_delay_ns
from bankd.simulator.world.plans.plan import Ask, Move, NetworkOdds, Operation, Request, Submit
from bankd.simulator.world.random import PPM, Stream
from bankd.simulator.world.recorder import HistoryRecorder
from bankd.types import LINEARIZABLE, AtLeast, LegKind, LogIndex, NodeId
from bankd.wire import client_codec
from bankd.wire.call_table import RPC_OF
from bankd.wire.methods import Method
from bankd.wire.peers.origins import encode_origin
from bankd.wire.transactions import transactions_request

TIMEOUT_NS: Final = (300 * MS, 3_000 * MS)  # Each client draws its own timeout from this range.
ATTEMPTS_MAX: Final = (1, 10)  # Each client draws its limit of attempts for a call from this range.
PAUSE_NS: Final = (10 * MS, 300 * MS)  # A client pauses between two attempts for a time in this range.
# A probe (see `Client`) pauses less: the deadline for progress (V1) may be only 600 ms while a minority is down.
PROBE_PAUSE_NS: Final = (1 * MS, 20 * MS)
FOLLOWS_HINT_PPM: Final = 900_000  # A client follows this share of the refusals that name a leader.
SAME_NODE_PPM: Final = 700_000  # This share of the calls goes to the node that answered the last one.
assert max(FOLLOWS_HINT_PPM, SAME_NODE_PPM) <= PPM
# After these codes the call may have taken effect (K11).
UNKNOWN: Final = frozenset({Code.UNKNOWN, Code.DEADLINE_EXCEEDED})


class Client:
    def __init__(
        self,
        number: int,
        operations: Sequence[Operation],
        *,
        nodes: Sequence[NodeId],
        odds: NetworkOdds,
        stream: Stream,
        context: Context,
        recorder: HistoryRecorder,
        send: Callable[[NodeId, ClientCall], None],
        probe_timeout_ns: int | None = None,
        in_turn: bool = False,
    ) -> None:
        """Create a client.

        With `probe_timeout_ns`, the client is a *probe*, which tests that the cluster makes progress once the faults
        have ended (V1). A probe waits that long for each answer, never gives up, and loses no messages. With `in_turn`,
        the client tries the nodes round-robin instead of at random.
        """
        self.number = number
        self.idle = False  # The client has made all its calls.
        self._operations = deque(operations)
        self._nodes = nodes
        self._in_turn = in_turn
        self._stream = stream
        self._context = context
        self._recorder = recorder
        self._send_call = send
        self._typical_ns = typical_delay_ns(odds, stream)
        self._loss_ppm = 0 if probe_timeout_ns else stream.between(0, odds.loss_ppm_max)
        self._timeout_ns = probe_timeout_ns or stream.between(*TIMEOUT_NS)
        self._attempts_max = 0 if probe_timeout_ns else stream.between(*ATTEMPTS_MAX)  # 0 means no limit.
        self._pause_ns = PROBE_PAUSE_NS if probe_timeout_ns else PAUSE_NS
        self._target = stream.pick(nodes)
        self._request: Request | None = None  # This call is in progress.
        self._attempts = 0
        self._attempt_id = 0  # This is the number of the attempt in progress, or 0 if there is none.
        self._seen_index = LogIndex(0)  # This is the highest log index that the client has learnt from an answer.

    def make_next_call(self) -> None:
        if self._operations:
            operation = self._operations.popleft()
            at_ns = max(operation.at_ns, self._context.queue.now_ns)
            self._context.queue.at(at_ns, self._begin, operation.request)
        else:
            self.idle = True

    def skip_other_calls(self) -> None:
        """Finish the call in progress, and make no other."""
        self._operations.clear()

    def give_up_soon(self) -> None:
        """Schedule no further retries. A client that loses most answers could otherwise continue for long."""
        self._attempts_max = 1

    def _begin(self, request: Request) -> None:
        self._request = request
        self._attempts = 0
        if not self._stream.chance(SAME_NODE_PPM):
            self._target = self._stream.pick(self._nodes)
        self._send()

    def _send(self) -> None:
        context = self._context
        request = self._request
        assert request is not None, "there is no call to try"
        context.calls += 1
        self._attempts += 1
        self._attempt_id = attempt_id = context.calls
        now_ns = context.queue.now_ns
        for watcher in context.watchers:
            watcher.called(now_ns, self.number, attempt_id, request)
        request = resolved(request, self._seen_index)
        self._recorder.called(now_ns, self.number, attempt_id, request)
        method, body = encoded(request)
        call = ClientCall(
            method,
            body,
            self._timeout_ns,
            partial(self._return_answer, attempt_id),
            origin=origin_of(request),
            is_joinable=self._attempts == 1 and _is_joinable(request, is_grpc=self.number % 2 == 1),
            is_pipelined=self.number % 3 == 2,
        )
        if not self._is_lost():
            context.queue.after(self._delay_ns(), self._send_call, self._target, call)
        context.queue.after(self._timeout_ns, self._time_out, attempt_id)

    def _return_answer(self, attempt_id: int, result: Result) -> None:
        """Send a node's answer to the client, unless it is lost."""
        if not self._is_lost():
            self._context.queue.after(self._delay_ns(), self._take_answer, attempt_id, result)

    def _take_answer(self, attempt_id: int, result: Result) -> None:
        if attempt_id != self._attempt_id:
            return
        refusal = result if isinstance(result, Refusal) else None
        is_outcome_unknown = refusal is not None and refusal.code in UNKNOWN
        self._end_attempt(None if is_outcome_unknown else result)
        if refusal is None:
            self._context.acknowledged += 1
            self._finish()
        elif not refusal.retryable:
            self._finish()
        else:
            self._choose_target(refusal.leader_id)
            self._try_again(refusal.retry_after_ms * MS)

    def _time_out(self, attempt_id: int) -> None:
        if attempt_id == self._attempt_id:
            self._end_attempt(None)
            self._choose_target("")
            self._try_again(0)

    def _end_attempt(self, result: Result | None) -> None:
        """Report the result of the attempt in progress. None means that its outcome is unknown."""
        attempt_id = self._attempt_id
        self._attempt_id = 0
        now_ns = self._context.queue.now_ns
        for watcher in self._context.watchers:
            watcher.answered(now_ns, self.number, attempt_id, result)
        answer_index = self._recorder.answered(now_ns, attempt_id, result)
        self._seen_index = max(self._seen_index, answer_index)

    def _choose_target(self, leader_id: str) -> None:
        """Choose the node for the next attempt. `leader_id` is the hint of a refusal, or "" if there is none."""
        if leader_id and self._stream.chance(FOLLOWS_HINT_PPM):
            self._target = NodeId(leader_id)
        elif self._in_turn:
            self._target = self._nodes[(self._nodes.index(self._target) + 1) % len(self._nodes)]
        else:
            self._target = self._stream.pick(self._nodes)

    def _try_again(self, pause_ns: int) -> None:
        is_unrepeatable = isinstance(self._request, Open) and self._request.request_id is None
        if 0 < self._attempts_max <= self._attempts or is_unrepeatable:
            self._finish()
        else:
            self._context.queue.after(max(pause_ns, self._stream.between(*self._pause_ns)), self._send)

    def _finish(self) -> None:
        self._request = None
        self.make_next_call()

    def _is_lost(self) -> bool:
        return self._stream.chance(self._loss_ppm)

    def _delay_ns(self) -> int:
        return drawn_delay_ns(self._typical_ns, self._stream)


def _is_joinable(request: Request, *, is_grpc: bool) -> bool:
    if isinstance(request, Balance):
        return is_grpc and request.mode == LINEARIZABLE
    return isinstance(request, Move | Submit)


# The calls of a plan, as the requests that nodes receive. `Move` is a batch of transfers, `Submit` is a batch of
# transactions, and `Ask` is any read other than a balance or the outcome of a transfer.


def resolved(request: Request, seen_index: LogIndex) -> Request:
    """Let a read of the client's own writes ask for `seen_index`, the highest index that the client knows."""
    if isinstance(request, Balance | OutcomeOf | Ask) and isinstance(request.mode, AtLeast):
        return attrs.evolve(request, mode=AtLeast(seen_index))
    return request


def origin_of(request: Request) -> bytes:
    """Return the caller information that a node logs with a call.

    It comes from the plan, because simulated nodes check no permissions.
    """
    if isinstance(request, Submit):
        return encode_origin(request.caller, request.unforced)
    return encode_origin(request.caller, frozenset()) if isinstance(request, Move) else b""


def batch_of(move: Move) -> SubmitTransfers:
    present = {name: column for name, column in move.texts.items() if column}
    return SubmitTransfers(move.tx_ids, move.sources, move.targets, move.amounts, present)


def encoded(request: Request) -> tuple[Method, bytes]:
    match request:
        case Open(account=account, balance=balance, request_id=request_id):
            return Method.CREATE_ACCOUNT, client_codec.encode_create_account(account, balance, request_id)
        case Move():
            return Method.SUBMIT_TRANSFERS, client_codec.encode_submit_transfers(*batch_of(request).columns)
        case Submit(transactions=transactions):
            return Method.SUBMIT_TRANSACTIONS, transactions_request(transactions).SerializeToString(deterministic=True)
        case Balance(account=account, mode=mode):
            return Method.GET_BALANCE, client_codec.encode_get_balance(account, mode)
        case OutcomeOf(tx_id=tx_id, mode=mode):
            return Method.GET_TRANSFER_STATUS, client_codec.encode_read(queries.GetTransfer(tx_id), mode)
        case Ask():
            return _encoded_query(request)
        case _:
            assert_never(request)


def _encoded_query(ask: Ask) -> tuple[Method, bytes]:
    values = dict(ask.values)
    mode = ask.mode
    prefix = values.get("prefix", "")
    labels = values.get("labels", "")
    system = "system" in values
    query: queries.Query
    match ask.question:
        case "transaction":
            query = queries.GetTransaction(values.get("tx_id", ""))
        case "currencies":
            query = queries.ListCurrencies()
        case "periods":
            query = queries.ListClosedPeriods()
        case "account":
            query = queries.GetAccount(values.get("account", ""))
        case "accounts":
            query = queries.ListAccounts(limit=0, system=system, prefix=prefix, labels=labels)
        case "sums":
            query = queries.SumBalances(prefix, labels, system)
        case "hold":
            query = queries.GetHold(values.get("hold", ""))
        case "holds":
            query = queries.ListHolds(values.get("account"), values.get("after", ""), values.get("limit", 0))
        case _:
            kinds = tuple(map(LegKind, values.pop("kinds").split(","))) if "kinds" in values else ()
            query = queries.ListTransfers(kinds=kinds, **values)
            return Method.LIST_TRANSFERS, client_codec.encode_list_transfers(query, mode)
    return RPC_OF[type(query)].method, client_codec.encode_read(query, mode)
