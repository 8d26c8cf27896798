"""Batch small calls that arrive together into one request, a bundle, and split its response among them.

Both gRPC and bankd's own protocol use this module. `offer` holds a call until the receiver's pass ends. Calls share a
bundle if they have the same method, shape (roughly, which fields are set; see wire/bundles.py), caller, rights and
deadline. A bundle enters the node through `Session.admit`, as one call does. Each of its calls counts towards the
caller's limits.

If that admission refuses the bundle, nothing is counted or logged, and each call is submitted individually. So a call
that is malformed, forbidden or over a limit gets its own refusal, counter and audit line, and the others get their
outcomes. The leader also refuses a bundle that would wait for the lookup of old ids (core/replica/held_writes.py), so
that only the calls with those ids wait.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final, cast

import attrs

from bankd.core.ledger.bundles import join_transfers, split_refusal
from bankd.core.ledger.commands import TransactionsDone, TransfersDone
from bankd.core.replica import refusals
from bankd.core.replica.effects import ReadDone
from bankd.errors import ProtocolError, Refusal
from bankd.server.auth.roles import Rights
from bankd.server.node.io.replies import CallResult, Replies
from bankd.server.node.replica_driver.node import Node
from bankd.server.node.tasks.session import IncomingCall, Session
from bankd.wire.bundles import Item, join_items, read_item, transaction_answers, transfer_answers, write_answers
from bankd.wire.client_codec import decode_submit_transfers
from bankd.wire.frames import FLAG_BUNDLE, RESPONSE, Frame
from bankd.wire.methods import WRITES, Method
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.requests import Request, Write
from bankd.wire.responses import encode_balance

BUNDLE_CALLS_MAX: Final = 256  # this many calls take a few milliseconds
GATHERED_BYTES_MAX: Final = 64 * 1024  # of all bundles; it limits the decoding that is left for the end of a pass
# This many balance reads may wait in all bundles together. The main loop may have to answer all of them in one
# iteration, whereas it spreads other reads over several.
BALANCES_WAITING_MAX: Final = 512

GO_ALONE: Final = None  # in place of an answer: the call has had no effect, and must be made again without the bundle
Answer = bytes | Refusal | None  # an encoded response, a refusal, or GO_ALONE


def offer(session: Session, call: IncomingCall, now_s: float, *, may_run_late: bool = False) -> None:
    """Take a call now, or together with others when the receiver's pass ends. It gets exactly one answer.

    `may_run_late` says that the protocol layer (gRPC) itself ends the call at its deadline. Such a call can share a
    bundle with calls that have other deadlines, and the bundle gets the latest of them.
    """
    replies, receiver = session.replies, session.node.receiver
    shape_and_item = None if call.trace is not None or replies.congested else read_item(call.method, call.body)
    if shape_and_item is None:
        session.take(call, now_s)
        return
    shape, item = shape_and_item
    rights = session.rights_now
    # Two `Rights` compare equal even if they name different callers. A write is recorded under its caller's name, so
    # the key must also have that name, `rights.caller`.
    caller = replies.caller, rights, rights and rights.caller
    key = call.method, shape, caller, None if may_run_late else call.deadline_ms
    bundle = cast("_Bundle | None", receiver.bundles.get(key))
    if bundle is None:
        bundle = receiver.bundles[key] = _Bundle(rights, now_s, [], [], [])
    bundle.sessions.append(session)
    bundle.calls.append(call)
    bundle.items.append(item)
    receiver.bundled_bytes += len(call.body)
    if len(bundle.calls) >= BUNDLE_CALLS_MAX or receiver.bundled_bytes >= GATHERED_BYTES_MAX:
        receiver.admit_bundles()


@attrs.define(eq=False)
class _Bundle:
    """Calls that can share a request. The three lists have an item for each call."""

    rights: Rights | None  # None if the caller is unknown, or calls are not checked
    arrived_s: float
    sessions: list[Session]
    calls: list[IncomingCall]
    items: list[Item]  # what each call contributes to the joint request

    def admit(self) -> None:
        """Admit the calls as one request, or else one by one."""
        if len(self.calls) > 1 and self._admit_together():
            return
        for session, call in zip(self.sessions, self.calls, strict=True):
            session.take(call, self.arrived_s)
            session.node.receiver.unsent[session.replies] = None  # `unsent` is an ordered set of replies to flush.

    def _admit_together(self) -> bool:
        """Submit the calls as one request. Return False, with no call answered, if a check refuses it."""
        first = self.sessions[0]
        method = self.calls[0].method
        count = len(self.calls)
        node, caller = first.node, first.replies.caller
        if not node.rates.allows(caller, self.arrived_s, count):
            return False
        if method == Method.GET_BALANCE and not self._may_share_read(node):
            return False
        replies = _SharedReplies(node, self)
        # `Session.rights` is a function that returns the caller's rights. The bundle's session gets one of these:
        # - None, if this node does not check calls.
        # - For a read, the function of the first session, which looks up the current rights. The node calls it again
        #   before it answers, in case they were revoked meanwhile.
        # - For a write, a function that returns the rights with which all calls of the bundle arrived.
        get_rights = first.rights if first.rights is None or method not in WRITES else lambda: self.rights
        joined_method, body = join_items(method, self.items)
        call_id = 0  # unused, because each call is answered under its own id
        latest_deadline_ms = max([call.deadline_ms for call in self.calls])
        joined = IncomingCall(joined_method, call_id, body, latest_deadline_ms, flags=FLAG_BUNDLE)
        # `is_counted` keeps the session from charging the rate limit for one call. All calls are charged below.
        refusal = Session(node, replies, rights=get_rights).admit(joined, self.arrived_s, is_counted=True)
        if refusal is not None:
            return False
        node.rates.count(caller, self.arrived_s, count)
        node.receiver.unsent[replies] = None
        replies.is_forwarded = replies.forwarded_calls > 0
        return True

    def _may_share_read(self, node: Node) -> bool:
        """Whether these GetBalance calls may share one read.

        That read names none of their accounts: it only confirms that the ledger is fresh, and `_read_balances` then
        looks them up. So it cannot serve a caller that may read only some accounts, whose calls must be checked singly.
        Nor can it wait for the backup, because the balances would by then show newer writes.
        """
        if node.backup_gate.is_on or (self.rights is not None and self.rights.read_prefixes):
            return False
        return node.bundled_balances + len(self.calls) <= BALANCES_WAITING_MAX


class _SharedReplies(Replies):
    """Stands in for the callers of a bundle. It takes the one answer, splits it, and passes each part to its call.

    The node sees one request, and calls one of three methods. Each splits the answer, and ends in `_answer_each`:

        push_result      this node has the result      an outcome or a balance for each call
        push_forwarded   the leader has answered       an outcome for each call, or the leader's refusal
        push_refusal     the request has failed        a refusal for each call, or each goes alone (`split_refusal`)

    While the request waits, `expect_answer` makes the node and each connection count it as the calls that it holds.
    """

    def __init__(self, node: Node, bundle: _Bundle) -> None:
        super().__init__(bundle.sessions[0].replies.caller)
        self.calls = len(bundle.calls)
        # Whether the request was forwarded to the leader. If so, the leader counts the calls in its metrics, and this
        # node does not.
        self.is_forwarded = False
        self._node = node
        self._bundle = bundle
        self._method = bundle.calls[0].method
        self._connections = list(dict.fromkeys(session.replies for session in bundle.sessions))  # each only once

    # While the request waits

    def expect_answer(self, size: int, is_write: bool) -> None:
        for connection in self._connections:
            connection.expect_answer(self._share_of(size), is_write)
        self._node.calls_under_way += self.calls - 1  # The node has counted the request as one call.
        if not is_write:
            self._node.bundled_balances += self.calls

    def end_expected_answer(self, size: int, is_write: bool) -> None:
        for connection in self._connections:
            connection.end_expected_answer(self._share_of(size), is_write)
        self._node.calls_under_way -= self.calls - 1
        if not is_write:
            self._node.bundled_balances -= self.calls

    def _share_of(self, size: int) -> int:
        """Return one connection's share of the expected bytes. It is never 0, or the connection would seem idle."""
        return size // len(self._connections) + 1

    # Splitting the one answer

    def push_result(self, method: int, call_id: int, request: Request, result: CallResult) -> Refusal | None:
        if isinstance(result, ReadDone):
            self._answer_each(self._read_balances())
        elif isinstance(request, Write) and isinstance(result, TransfersDone | TransactionsDone):
            for connection in self._connections:
                connection.writes_stall = False
            self._answer_each(write_answers(self._method, request, result))
        else:  # The ledger has found the whole command malformed, and has recorded nothing.
            self._answer_each([GO_ALONE] * self.calls)
        return None

    def _read_balances(self) -> list[Answer]:
        """Read the balance of each call. The shared read has just confirmed that the ledger is fresh enough.

        A call for an unknown account is resubmitted individually, which produces its error.
        """
        ledger, clock_ns = self._node.replica.ledger, self._node.replica.clock_ns
        index, balances = ledger.applied_index, ledger.balances(self._bundle.items, clock_ns)
        return [GO_ALONE if balance is None else encode_balance(balance, index) for balance in balances]

    def push_forwarded(self, method: int, call_id: int, answer: Frame) -> None:
        try:
            if answer.kind is RESPONSE:
                self.push_response(method, call_id, answer.body)
            else:
                self.push_refusal(method, call_id, decode_refusal(answer.body))
        except ProtocolError:  # The leader had the calls, and its answer cannot be read.
            self.push_refusal(method, call_id, refusals.outcome_unknown(None))

    def push_response(self, method: int, call_id: int, body: bytes) -> None:
        """Split the leader's response, for `push_forwarded`. Raises ProtocolError if it does not fit the bundle."""
        items = self._bundle.items
        if self._method == Method.SUBMIT_TRANSACTIONS:
            self._answer_each(transaction_answers(items, body))
        else:
            assert self._method == Method.TRANSFER, "a follower bundles only the calls of gRPC, and forwards no read"
            self._answer_each(transfer_answers(join_transfers(items), decode_submit_transfers(body, len(items))))

    def push_refusal(self, method: int, call_id: int, refusal: Refusal) -> None:
        self._answer_each(split_refusal(refusal, self.calls))

    # Passing the parts on

    def _answer_each(self, answers: Sequence[Answer]) -> None:
        """Give each call its answer. `answers` has the order of the calls."""
        node = self._node
        bundle = self._bundle
        method = self._method
        responses = 0
        for session, call, answer in zip(bundle.sessions, bundle.calls, answers, strict=True):
            if isinstance(answer, bytes):
                session.replies.push_response(method, call.call_id, answer)
                responses += 1
            elif answer is GO_ALONE:
                self._send_alone(session, call)
            elif self.is_forwarded:
                session.replies.push_refusal(method, call.call_id, answer)
            else:
                node.refuse(session.replies, call.call_id, method, answer)  # This also counts and logs the refusal.
        if responses and not self.is_forwarded:
            node.counters.answered[method] += responses

    def _send_alone(self, session: Session, call: IncomingCall) -> None:
        """Resubmit a call without its bundle: through its protocol layer if possible, and otherwise from here."""
        if not session.replies.hand_back(call.call_id):
            # The node may be in the middle of a turn of its main loop, so queue the call instead of taking it now.
            self._node.receiver.fair_queue.post(self.caller, partial(self._take_alone, session, call))

    def _take_alone(self, session: Session, call: IncomingCall) -> None:
        """Take a call again, with the time that it has left."""
        node, now_s = self._node, self._node.receiver.fair_queue.now_s
        left_ms = int((self._bundle.arrived_s + call.deadline_s - now_s) * 1000)
        if left_ms > 0:
            session.take(attrs.evolve(call, deadline_ms=left_ms), now_s, is_counted=True)
        else:
            session.refuse(call, refusals.deadline_passed(node.replica.raft.leader_id))
        node.receiver.unsent[session.replies] = None

    def flush(self) -> None:
        for connection in self._connections:
            connection.flush()
