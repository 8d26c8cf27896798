"""Decide whether a follower forwards a call to the leader, and keep track of the calls that it has forwarded.

Each forwarded call is answered exactly once. It gets the leader's answer, or "outcome unknown" if the connection breaks
or its deadline passes first. The node must not report a failure then, because the leader may have accepted the call.

This module does no I/O. Its driver, a node's `PeerLink` or the simulator, sends the calls and delivers the answers.
"""

from typing import Final, Protocol

import attrs

from bankd.core.replica import refusals
from bankd.core.replica.core import Replica
from bankd.core.versions import Versions
from bankd.errors import Code, Refusal
from bankd.server.auth.limits import CallLimiter
from bankd.wire.call_table import RPCS
from bankd.wire.hello import Hello
from bankd.wire.methods import WRITES, Method
from bankd.wire.requests import decode_request

# Only the leader answers these methods, so other nodes forward them. Every node answers the rest.
LEADER_ONLY: Final = WRITES | {rpc.method for rpc in RPCS.values() if rpc.needs_leader}

# The high bits of a forwarded call's id are its *lane*, which stands for the client's connection. The leader keeps
# pipelined writes in order only within a lane, so one client does not wait for the old ids of another.
LANE_SHIFT: Final = 40
LANES: Final = 1 << (63 - LANE_SHIFT)

# The "outcome unknown" answer for a forwarded call that is not a write, such as a leadership transfer.
LEADERSHIP_UNKNOWN: Final = Refusal(
    Code.UNKNOWN, "OUTCOME_UNKNOWN", "the connection to the leader was lost: ask GetNodeStatus who leads now"
)


def check_forwarding(
    replica: Replica, leader: Hello | None, method: int, body: bytes, *, was_forwarded: bool
) -> Refusal | None:
    """Return why a call cannot be forwarded, or None. `leader` is the leader's handshake message, if known.

    A call is forwarded at most once. After that, the refusal tells the client which node leads.
    """
    if leader is None or was_forwarded:
        return refusals.not_leader(replica.raft.leader_id)
    newest = replica.versions.newest
    if leader.cluster_version_max >= newest:
        return None
    # The leader runs an older release.
    if method == Method.UPGRADE_CLUSTER:
        return refusals.program_too_old([leader.node_id], newest)
    if method not in WRITES:
        return None
    # The leader would ignore a field that it does not know, and report success. So decode the write here as if the
    # cluster had the leader's version, which refuses such fields.
    request = decode_request(method, body, Versions(leader.cluster_version_max, newest))
    return request if isinstance(request, Refusal) else None


class Forwarded(Protocol):
    """What `ForwardedCalls` needs to know of a call. The driver adds where its answer goes."""

    @property
    def caller(self) -> str: ...
    @property
    def calls(self) -> int: ...  # more than 1 if several client calls were batched into this request
    @property
    def method(self) -> int: ...
    @property
    def deadline_s(self) -> float: ...
    def refuse(self, refusal: Refusal) -> None: ...


@attrs.define
class CallCount:
    """Counts the forwarded calls that wait for an answer, on all links together."""

    waiting: int = 0


class ForwardedCalls[F: Forwarded]:
    """The calls that were forwarded over the link to one peer, and wait for its answer."""

    def __init__(self, calls_max: int, total: CallCount) -> None:
        self._total = total
        self._limiter = CallLimiter(calls_max)
        self._calls: dict[int, F] = {}
        self._last_id = 0

    def __len__(self) -> int:
        return len(self._calls)

    def add(self, call: F, lane: int = 0) -> int | Refusal:
        """Return the id under which the call must be sent, or a refusal if too many calls wait."""
        if (refusal := self._limiter.check(call.caller, call.calls)) is not None:
            return refusal
        self._limiter.take(call.caller, call.calls)
        self._total.waiting += call.calls
        self._last_id = self._last_id % ((1 << LANE_SHIFT) - 1) + 1
        call_id = lane << LANE_SHIFT | self._last_id
        self._calls[call_id] = call
        return call_id

    def take(self, call_id: int) -> F | None:
        """Remove and return the call with this id, for the driver to answer. Return None if it was already answered."""
        call = self._calls.pop(call_id, None)
        if call is not None:
            self._limiter.give_back(call.caller, call.calls)
            self._total.waiting -= call.calls
        return call

    def expire(self, now_s: float) -> None:
        """Answer each call whose deadline has passed with "outcome unknown"."""
        for call_id in [call_id for call_id, call in self._calls.items() if call.deadline_s <= now_s]:
            self._answer_unknown(call_id)

    def connection_lost(self) -> None:
        """Answer every call with "outcome unknown"."""
        for call_id in list(self._calls):
            self._answer_unknown(call_id)

    def _answer_unknown(self, call_id: int) -> None:
        if (call := self.take(call_id)) is not None:
            call.refuse(refusals.outcome_unknown(None) if call.method in WRITES else LEADERSHIP_UNKNOWN)
