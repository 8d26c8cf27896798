"""The node's backend for the gRPC services, which submits calls to the local node and retries them during failover.

A call enters the node through a `Session` (server/node/tasks/session.py), as calls of bankd's own protocol do. So the
same permissions, limits and responses apply, and a follower forwards writes to the leader.

gRPC clients know nothing about leaders. So if there is no leader, or its response was lost, the call is retried here
with the same idempotency key until its deadline. The Python client's `RetryState` decides whether and when to retry,
and whether a failed call is reported as "not done" or as "unknown". This module only schedules the attempts.

Calls are batched in two independent ways:

- A *group* is the writes of all callers that reach the node together (`WriteGroups`). While too many groups are in
  flight, new writes are *held* in a queue, and form the next group.
- The concurrent transfers, transactions or balance reads of one caller are merged into a bundle (tasks/bundles.py).
  Only the first attempt of a call is bundled.

A write is not retried while there is no leader. Once a leader exists, the waiting calls are retried in short time
slices, and all other tasks of the node run between two slices. After a failure there may be thousands of calls, and the
heartbeats of a new leader must not wait for them.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import partial
from math import inf
from os import urandom
from time import time_ns
from typing import Final

import trio

from bankd.client.core.call_errors import ErrorFor, closed_error, final_error
from bankd.client.core.ids import IdSource
from bankd.client.retry import Backoff, RetryPolicy
from bankd.core.replica import refusals
from bankd.errors import Refusal
from bankd.server.grpc.backend import Answer, Forget, internal_error, nothing
from bankd.server.grpc.errors import TOKEN_NEEDED
from bankd.server.node.admission.access import TOKENS_UNREADABLE
from bankd.server.node.grpc.call import GROUPS_MAX, RetriedCall, WriteGroups, late_error
from bankd.server.node.grpc.caller import Caller, NodeAnswer
from bankd.server.node.io.fair_queue import SLICE_S
from bankd.server.node.io.sender import AutoResetEvent
from bankd.server.node.monitor.health import Health
from bankd.server.node.replica_driver.node import Node
from bankd.wire.bundles import BUNDLED_BYTES_MAX
from bankd.wire.client_codec import without_repeats
from bankd.wire.methods import WRITES, Method
from bankd.wire.tracing.setup import is_on

BUNDLED: Final = frozenset({Method.TRANSFER, Method.SUBMIT_TRANSACTIONS, Method.GET_BALANCE})
CALLERS_MAX: Final = 1000  # above this number, callers without a call in progress are forgotten
TIMER_S: Final = 0.005  # the shortest time between two checks of the waiting calls
TIMER_S_PER_CALL: Final = 5e-6  # added to TIMER_S for each call, so that the checks take a small share of the time
LEADER_S: Final = 0.02  # the time between two checks for a leader

Together = Callable[[Callable[[], None]], None]


class NodeCalls:
    """The gRPC calls in progress. One event loop owns this object, and it outlasts a restart of the node."""

    def __init__(self, health: Health, together: Together) -> None:
        """Start with no calls in flight.

        `health.node` is the running node, or None while it starts. `together` runs a function that responds to several
        calls, so that the gRPC server can send the responses in one batch.
        """
        self._health = health
        self._together = together
        self._node: Node | None = None
        self._callers: dict[tuple[str, str, bool], Caller] = {}  # by token, host, and whether it is for writes
        self._calls: dict[int, RetriedCall] = {}  # by number
        self._last_number = 0
        self._make_id = IdSource(urandom, time_ns).make
        self._backoff = Backoff(RetryPolicy(), urandom)
        self._due_s = inf  # when the next call must be tried or ended
        self._wake_s = inf  # when `run` wakes next; earlier than `_due_s` if `flush` has put off a submit
        self._lost_leader = False  # the state behind `awaits_leader`
        self._groups = WriteGroups()
        # The first attempts that wait for `_send_bundles` to merge them, by caller.
        self._unbundled: defaultdict[Caller, list[RetriedCall]] = defaultdict(list)
        self._woken = AutoResetEvent()
        self._is_answering = False  # true while the node is delivering responses
        self._closed = False
        self._is_tracing = is_on()
        self._clock = trio.lowlevel.current_clock().current_time

    def begin(
        self,
        method: Method,
        body: bytes,
        timeout_s: float,
        answer: Answer,
        token: str = "",
        host: str = "",
        not_owner: Refusal | None = None,
    ) -> Forget:
        """Start a call, which reaches the node with the next `flush`.

        `answer` gets the response's bytes or a refusal, now or later. Return the function to call when the caller stops
        waiting. A write that the node already has may still take effect then, at most once.
        """
        if not_owner is not None:  # A node checks sockets only if it has no tokens.
            answer(not_owner)
            return nothing
        self.notice_restart()
        now_s = self._clock()
        is_write = method in WRITES
        trace = _present_trace() if self._is_tracing else b""
        call = RetriedCall(method, body, now_s + timeout_s, answer, (token, host, is_write), trace)
        if self._closed:
            self._fail(call, closed_error)
            return nothing
        if is_write and self._groups.must_hold:
            self._hold(call)
        else:
            self._run_guarded(self._start_attempt, call, now_s)
        if call.deadline_s < self._due_s:
            self._due_by(call.deadline_s)
        return partial(self._unregister, call)

    def flush(self) -> None:
        """Submit the calls that have arrived together to the node.

        The submit is put off in two cases:

        - The node is delivering responses, and must not be re-entered. The `run` task then submits the calls.
        - All the calls are reads, and a ReadIndex round is in progress, so they could only wait for the next round.
          They are submitted with the message that ends the present round, or by `run` after TIMER_S.
        """
        node = self._node
        if self._is_answering:
            self._woken.set()
        elif node is not None and node.replica.reads_wait_for_round and not self._groups.next.count:
            self._send_bundles()
            self._wake_by(self._clock() + TIMER_S)
        else:
            self._submit()

    def _submit(self) -> None:
        self._send_bundles()
        if self._groups.next.count:
            self._groups.close_next()
        if self._node is not None:
            # More groups may be in flight if the round trip between the nodes is long.
            self._groups.waiting_max = self._node.replica.distance.in_flight_max(GROUPS_MAX)
            self._node.receiver.submit()

    def close(self) -> None:
        """End the calls that are left, each with an error that says whether it may have taken effect."""
        self._closed = True
        self._together(partial(self._fail_all, closed_error))

    def awaits_leader(self) -> bool:
        """Return whether writes wait for a leader, or for the first answer of a new leader.

        This becomes true when no leader is reachable. Once there is one again, it stays true until a write is answered,
        or no write is held any more. The gRPC server reads fewer new calls meanwhile, because that work would delay the
        election and the first answer.
        """
        if self._why_no_write() is not None:
            self._lost_leader = True
        elif not self._groups.held:
            self._lost_leader = False
        return self._lost_leader

    async def run(self) -> None:
        """End the calls whose time is over, and try waiting calls when they are due, until cancelled."""
        while True:
            with trio.CancelScope(deadline=self._wake_s):
                await self._woken.wait()
            self._together(self._do_slice)
            self._submit()
            if self._groups.can_release:
                self._woken.set()

    def _run_guarded[T](self, work: Callable[[RetriedCall, T], None], call: RetriedCall, argument: T) -> None:
        """Do some work for a call. An exception ends only that call; the node and all other calls continue.

        The call's error says whether it may have taken effect.
        """
        try:
            work(call, argument)
        except Exception:
            self._unregister(call)
            self._fail(call, final_error(internal_error()))

    # Attempts

    def _hold(self, call: RetriedCall) -> None:
        """Queue a write until `_release` adds it to a group."""
        self._renumber(call)
        call.not_before = inf  # no retry is scheduled
        self._groups.held[call] = None

    def _release(self, slice_: "_Slice") -> None:
        """Make the next group of the writes that were held, as far as there is room for it."""
        why_not = self._why_no_write()
        while self._groups.can_release and slice_.has_time:
            call, _ = self._groups.held.popitem(last=False)
            if why_not is None:
                self._run_guarded(self._start_attempt, call, slice_.now_s)
            else:
                self._retry_or_fail(call, why_not, slice_.now_s)

    def _why_no_write(self) -> Refusal | None:
        """Return why a write would not reach a leader now, or None."""
        if self._node is None:
            return self._health.absence  # the refusal that says why the node is not running yet
        if self._node.replica.leads:
            return None
        link = self._node.leader_link
        return None if link is not None and link.connected else refusals.not_leader(None)

    def _renumber(self, call: RetriedCall) -> None:
        """Give the next try a new number, so that a late answer to an earlier try is not taken for its answer."""
        self._calls.pop(call.number, None)
        self._last_number += 1
        call.number = self._last_number
        self._calls[call.number] = call

    def _start_attempt(self, call: RetriedCall, now_s: float) -> None:
        """Start one attempt of a call. It is sent at once, or by `_send_bundles` if it can be bundled.

        The attempt is refused here if the node is not running, or if the call's token is unknown.
        """
        if call.deadline_s <= now_s:  # if it were sent now, a write could take effect after its deadline
            self._unregister(call)
            self._fail(call, late_error)
            return
        self._renumber(call)
        call.not_before = inf
        node = self._node
        caller = None
        if node is not None:
            caller = self._callers.get(call.caller) or self._make_caller(node, *call.caller)
        call.begin_try()
        if caller is None:
            self._retry_or_fail(call, self._why_no_caller(), now_s)
            return
        if call.method in WRITES:
            self._groups.join(call)
            if call.method is Method.CREATE_ACCOUNT and call.opening is None:
                call.ensure_request_id(self._make_id, caller.id_prefix)
        if call.tries == 1 and call.method in BUNDLED and len(call.body) <= BUNDLED_BYTES_MAX and not call.trace:
            self._unbundled[caller].append(call)
        else:
            caller.send(call)

    def _why_no_caller(self) -> Refusal:
        if self._node is None:
            return self._health.absence
        return TOKENS_UNREADABLE if self._node.access.read_hangs else TOKEN_NEEDED

    def _send_bundles(self) -> None:
        while self._unbundled:
            caller, tried = self._unbundled.popitem()
            calls = [call for call in tried if call.number in self._calls]  # the others have ended meanwhile
            if len(calls) == 1:
                self._run_guarded(_send_on, calls[0], caller)
                continue
            try:
                caller.send_together(calls)
            except Exception:  # the calls are retried alone, so only the one that causes this fails
                internal_error()  # This logs the exception.
                for call in calls:
                    self._retry_or_fail(call, refusals.outcome_unknown(None), self._clock())

    def notice_restart(self) -> None:
        """Notice if the node has restarted within its process. It loses its calls then, like a connection that breaks.

        This is also called while there are no calls, because the old node's memory is freed only afterwards.
        """
        node = self._health.node
        if node is not self._node:
            self._node, self._callers = node, {}
            self._unbundled.clear()
            for call in list(self._calls.values()):
                if call.is_sent:
                    call.lose_try()
                    self._retry_or_fail(call, self._health.absence, self._clock())

    def _make_caller(self, node: Node, token: str, host: str, writes: bool) -> Caller | None:
        """Create and cache a caller. Return None for an unknown token, so that made-up tokens cannot fill the cache.

        Writes get a `Caller` of their own, because the node takes no writes from a session that is congested by reads
        with long answers.
        """
        name, look_up_rights = node.access.find_caller(token)  # There is no lookup if the node checks no calls.
        if token and look_up_rights is not None and look_up_rights() is None:
            return None
        if len(self._callers) >= CALLERS_MAX:
            self._callers = {key: caller for key, caller in self._callers.items() if caller.replies.busy}
        caller = Caller(node, name, host, look_up_rights, self._on_node_answers)
        self._callers[token, host, writes] = caller
        return caller

    def _on_node_answers(self, answers: Iterable[NodeAnswer]) -> None:
        """Receive responses from the node, and keep `flush` from re-entering the node meanwhile."""
        self._is_answering = True
        try:
            self._together(partial(self._take_answers, answers))
        finally:
            self._is_answering = False

    def _take_answers(self, answers: Iterable[NodeAnswer]) -> None:
        for number, answer in answers:
            call = self._calls.get(number)
            if call is not None:  # otherwise its caller has stopped waiting, or it was sent again
                self._run_guarded(self._take_answer, call, answer)

    def _take_answer(self, call: RetriedCall, answer: bytes | Refusal | None) -> None:
        """Pass a response on to the caller, or handle a refusal. None means that the call must be resent alone."""
        if isinstance(answer, bytes):
            if self._lost_leader and call.method in WRITES:
                self._lost_leader = False
            # If a lost attempt of this same call recorded the write, the caller must not see it flagged as a repeat.
            response = without_repeats(call.method, answer) if call.in_doubt else answer
            self._unregister(call)
            call.answer(response)
        elif answer is not None:
            self._retry_or_fail(call, answer, self._clock())
        else:  # The call had no effect as part of its bundle, so resubmit it on its own.
            self._leave_group(call)
            call.is_sent = False
            call.is_counted = True  # The bundle has already counted towards the caller's rate limit.
            self._start_attempt(call, self._clock())
            self._woken.set()

    def _retry_or_fail(self, call: RetriedCall, refusal: Refusal, now_s: float) -> None:
        """Schedule a retry of a refused call, or fail the call if it cannot be retried."""
        self._leave_group(call)
        # Only another node can help after TOKENS_UNREADABLE, so the client must hear of it before its deadline.
        if call.refuse_try(refusal) and refusal.reason != TOKENS_UNREADABLE.reason:
            call.not_before = now_s + call.pause_s(self._backoff)
            self._due_by(call.not_before)
        else:
            self._unregister(call)
            self._fail(call, final_error(refusal))

    # Endings

    def _unregister(self, call: RetriedCall) -> None:
        self._calls.pop(call.number, None)
        if self._groups.held:
            self._groups.held.pop(call, None)
        if call.group is not None:
            self._leave_group(call)

    def _leave_group(self, call: RetriedCall) -> None:
        if self._groups.leave(call):
            self._woken.set()

    def _fail(self, call: RetriedCall, error_for: ErrorFor) -> None:
        call.answer(call.explain(error_for))

    def _fail_all(self, error_for: ErrorFor) -> None:
        for call in list(self._calls.values()):
            self._unregister(call)
            self._run_guarded(self._fail, call, error_for)

    # Time

    def _wake_by(self, at_s: float) -> None:
        if at_s < self._wake_s:
            self._wake_s = at_s
            self._woken.set()

    def _due_by(self, at_s: float) -> None:
        self._due_s = min(self._due_s, at_s)
        self._wake_by(at_s)

    def _do_slice(self) -> None:
        """Handle timeouts, retries and queued writes for at most one time slice."""
        self.notice_restart()
        slice_ = _Slice()
        if slice_.now_s >= self._due_s:
            self._due_s = self._do_due(slice_)
        if slice_.now_s >= self._wake_s:
            self._wake_s = self._due_s
        self._release(slice_)

    def _do_due(self, slice_: "_Slice") -> float:
        """End the calls whose time is over, and retry those whose pause is over. Return when to check again.

        A retry that needs a leader is put off while there is none. Otherwise a read is retried at once, and a write is
        held until `_release` adds it to a group. If the slice runs out, the next check is due immediately.
        """
        now_s = slice_.now_s
        why_not = self._why_no_write()
        for call in list(self._calls.values()):
            if call.deadline_s <= now_s:
                self._unregister(call)
                self._run_guarded(self._fail, call, late_error)
            elif call.not_before > now_s:
                continue
            elif why_not is not None and _should_wait_for_leader(why_not, call):
                call.not_before = now_s + LEADER_S
                continue
            elif call.method in WRITES:
                self._hold(call)
            else:
                self._run_guarded(self._start_attempt, call, now_s)
            if not slice_.has_time:
                return now_s
        due_s = min([min(call.deadline_s, call.not_before) for call in self._calls.values()], default=inf)
        return max(due_s, now_s + TIMER_S + TIMER_S_PER_CALL * len(self._calls))


class _Slice:
    """A short time for work on waiting calls, after which all other tasks run."""

    def __init__(self) -> None:
        self.now_s = trio.current_time()

    @property
    def has_time(self) -> bool:
        return trio.current_time() < self.now_s + SLICE_S


def _send_on(call: RetriedCall, caller: Caller) -> None:
    caller.send(call)


def _should_wait_for_leader(why_not: Refusal, call: RetriedCall) -> bool:
    """Return whether a retry should wait until a leader is reachable.

    Some reads need no leader, so a read waits only if its last attempt was refused for the same reason as `why_not`.
    """
    return call.method in WRITES or (call.refusal is not None and call.refusal.reason == why_not.reason)


def _present_trace() -> bytes:
    from bankd.server.grpc.tracing import encode_present_trace

    return encode_present_trace()
