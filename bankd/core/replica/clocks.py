"""Compare wall clocks with the other nodes, so that one wrong clock cannot set the bank's time (K15).

Log time comes from the leader's clock, and never goes back. So one entry from a clock that is ten years ahead would
date all later transfers, and a clock that is behind would book into a month whose statements are already sent.

1. Every node asks the other voters for their wall clocks: when it connects, when a voter is added, and once a second.
   So a node knows their clocks before it is elected.
2. A clock was read at some moment between the request and the response. A *reading* is therefore an interval, as long
   as the round trip. It is kept relative to this node's monotonic clock, so it advances without this node's wall clock.
3. Clocks *agree* if their intervals are at most TOLERANCE_NS apart (Marzullo's algorithm). `judge` chooses the time:

       this node's clock agrees with a quorum    its own clock: the usual case
       a quorum agrees without it                the quorum's time
       clocks disagree, and no quorum agrees     the earliest clock, because log time can still catch up from there
       too few clocks are known to tell          its own clock

4. A leader proposes nothing until it has heard a quorum. That costs no availability, because a commit needs a quorum,
   too.
5. After an election, or after a voter is added, the leader may wait for more voters than a quorum, for one election
   timeout at most. If the known clocks disagree, it waits for all voters, because one of them may break the tie.
6. If the wall clock jumps against the monotonic clock, either it was set, or the machine was suspended while its
   monotonic clock stood still. In the second case all readings are wrong. So the node drops them, and asks again.

Limits: a single node has nothing to compare with, and a majority that is wrong in the same way is believed. A change of
a peer's clock is noticed with its next response.

See docs/reference/rules.md for K15.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

import attrs

from bankd.core.raft.messages import Configuration
from bankd.core.raft.quorum import has_quorum
from bankd.core.raft.status import RaftStatus
from bankd.status import ClockStatus, ClockVerdict
from bankd.types import NodeId, Term, TimeNs

NS_PER_MS: Final = 1_000_000
TOLERANCE_NS: Final = 2_000_000_000  # far more than clocks under NTP differ, and too little to matter in a statement
ASK_NS: Final = 1_000_000_000  # the interval between two requests to a voter
ASKS_PER_ELECTION_TIMEOUT: Final = 10  # while a leader waits for readings, since requests can be lost
# A reading stays valid this long. That outlasts a failover, so the clock of a leader that has just died still counts.
READING_NS_MAX: Final = 10_000_000_000
# A slower response is ignored. The limit is two election timeouts if that is longer, because no election can be won on
# a slower network.
ROUND_TRIP_NS_MAX: Final = 1_000_000_000
# The wall clock has jumped if it moves this far against the monotonic clock. Small differences are normal, because the
# two clocks are not read at the same instant.
JUMP_NS_MIN: Final = 500_000_000
# A smaller lead of the log's time is not reported, because a change between leaders whose clocks agree can cause it.
LOG_AHEAD_NS_MIN: Final = 10_000_000_000


@attrs.frozen
class ClockRequest:
    """Asks for the receiver's wall clock. Like the response, it is not a Raft message, and changes no term."""

    to: NodeId
    sender: NodeId
    term: Term
    asked_ns: int  # by the sender's monotonic clock


@attrs.frozen
class ClockResponse:
    to: NodeId
    sender: NodeId
    term: Term
    asked_ns: int  # copied from the request
    wall_ns: int


ClockMessage = ClockRequest | ClockResponse


class Reading(NamedTuple):
    """What is known of a node's wall clock: the lower and the upper bound of its *offset*.

    An offset is a wall clock's time minus this node's monotonic time. It stays constant while both clocks run, so
    adding the current monotonic time gives what that wall clock shows now.
    """

    earliest_ns: int
    latest_ns: int
    received_ns: int = 0  # by the monotonic clock


def judge(
    configuration: Configuration, node_id: NodeId, readings: Mapping[NodeId, Reading]
) -> tuple[ClockVerdict, int]:
    """Return the verdict on the clock of `node_id`, and the offset of the time to use (the table in step 3).

    Extend each interval by TOLERANCE_NS at its end. Clocks then agree if their intervals share a point. If they share
    any point, they share the start of one of the intervals, so only the starts need to be tried.
    """
    own_ns = readings[node_id].earliest_ns
    groups = {  # For the start of each interval, the nodes whose extended intervals contain it.
        time_ns: {
            node for node, (earliest, latest, _) in readings.items() if earliest <= time_ns <= latest + TOLERANCE_NS
        }
        for time_ns, _, _ in readings.values()
    }
    agreed = [time_ns for time_ns, group in groups.items() if has_quorum(configuration, group)]
    if any(node_id in groups[time_ns] for time_ns in agreed):
        return ClockVerdict.AGREES, own_ns
    if agreed:
        return ClockVerdict.WRONG, min(agreed)
    if any(len(group) == len(readings) for group in groups.values()):  # All known clocks agree, but are no quorum.
        return ClockVerdict.UNCHECKED, own_ns
    return ClockVerdict.DISPUTED, min(readings[node].earliest_ns for node in _voters(configuration) & readings.keys())


class Clocks:
    """What this node knows of the voters' wall clocks. The replica calls `update` at the start of each `ready`."""

    def __init__(self, raft: RaftStatus, election_timeout_ns: int) -> None:
        self.time_ns: TimeNs | None = None  # the timestamp for entries that are proposed now; None: they must wait
        self._raft = raft
        self._election_timeout_ns = election_timeout_ns

        # The peers.
        self._connected: set[NodeId] = set()
        self._readings: dict[NodeId, Reading] = {}
        self._requests: list[ClockRequest] = []  # the peers' requests that this node has yet to answer

        # The last verdict, and what it was based on.
        self._configuration = raft.configuration
        self._verdict = ClockVerdict.UNCHECKED
        self._is_settled = False  # enough voters were heard to date entries (steps 4 and 5)
        self._wall_ns = 0  # this node's wall clock at the last `update`
        self._own_ns: int | None = None  # the offset of this node's wall clock at the last verdict
        self._error_ns = 0  # how far this node's clock is ahead of the time that it uses
        self._checked_ns: int | None = None  # the offset of the time to use, from the last verdict that was settled

        # Times of the monotonic clock.
        self._valid_from_ns = 0  # a response is ignored if its request was sent before this time
        self._wait_until_ns = 0  # the end of the wait for more voters (step 5)
        self._ask_ns = 0  # when the next requests are due; 0: at the next `update`
        self._due_ns = 0  # when `update` must next judge the clocks and send messages; 0: at its next call

    def connected(self, peer: NodeId) -> None:
        self._connected.add(peer)
        self._ask_ns = self._due_ns = 0

    def disconnected(self, peer: NodeId) -> None:
        self._connected.discard(peer)
        self._due_ns = 0

    def elected(self, now_ns: int) -> None:
        """This node has become the leader."""
        self._wait_until_ns = now_ns + self._election_timeout_ns
        self._due_ns = 0
        if not self._is_settled or self._verdict is ClockVerdict.DISPUTED:
            self.time_ns = None
            self._ask_ns = 0

    def receive(self, message: ClockMessage, now_ns: int) -> None:
        self._due_ns = 0
        if isinstance(message, ClockRequest):
            self._requests.append(message)
            return
        wall_ns, asked_ns = message.wall_ns, message.asked_ns
        round_trip_ns_max = max(ROUND_TRIP_NS_MAX, 2 * self._election_timeout_ns)
        asked_ns_min = max(self._valid_from_ns, now_ns - round_trip_ns_max)
        if asked_ns_min <= asked_ns <= now_ns:
            # The peer read `wall_ns` between `asked_ns` and `now_ns`. The later it did, the smaller its offset is.
            self._readings[message.sender] = Reading(
                earliest_ns=wall_ns - now_ns, latest_ns=wall_ns - asked_ns, received_ns=now_ns
            )

    def update(self, wall_ns: int, now_ns: int) -> tuple[ClockMessage, ...]:
        """Set `time_ns` from this node's two clocks, and return the messages to send."""
        messages: tuple[ClockMessage, ...] = ()
        own_ns = wall_ns - now_ns
        self._wall_ns = wall_ns
        if self._own_ns is None or abs(own_ns - self._own_ns) >= JUMP_NS_MIN:
            self._drop_readings(now_ns)
        if now_ns >= self._due_ns or self._raft.configuration is not self._configuration:
            self._decide(own_ns, now_ns)
            messages = self._take_messages(now_ns)
        self.time_ns = TimeNs(wall_ns - self._error_ns) if self._is_settled else None
        return messages

    def status(self, log_time_ns: TimeNs) -> ClockStatus:
        """Return what operators see, as of the last turn. `log_time_ns` is the time of the last applied entry."""
        ahead_ns = log_time_ns - (self._wall_ns - self._error_ns)
        ahead_ms = ahead_ns // NS_PER_MS if ahead_ns >= LOG_AHEAD_NS_MIN else 0
        has_majority = self._verdict in (ClockVerdict.AGREES, ClockVerdict.WRONG)
        knows_time = has_majority or (self._raft.leads and self._is_settled)
        return ClockStatus(self._verdict, self._error_ns // NS_PER_MS, ahead_ms if knows_time else None)

    def checked_time_ns(self, now_ns: int) -> int:
        """Return the last time that was valid for entries, advanced by the monotonic clock, or 0 if there was none."""
        return 0 if self._checked_ns is None else self._checked_ns + now_ns

    def _drop_readings(self, now_ns: int) -> None:
        """Drop all readings and ask again, at startup or after the wall clock has jumped (step 6)."""
        self._readings.clear()
        self._valid_from_ns, self._wait_until_ns = now_ns, now_ns + self._election_timeout_ns
        self._ask_ns = self._due_ns = 0

    def _decide(self, own_ns: int, now_ns: int) -> None:
        """Update the verdict on this node's clock, and decide whether enough voters were heard.

        `own_ns` is the offset of this node's wall clock.
        """
        node_id, configuration = self._raft.node_id, self._raft.configuration
        voters = _voters(configuration)
        if voters == {node_id} and configuration is self._configuration and self._is_settled:
            # The verdict on the only voter cannot change. This shortcut speeds up an import of old payments, in which
            # the clock jumps before each entry.
            self._own_ns = self._checked_ns = own_ns
            return
        if voters - _voters(self._configuration):
            # The new voter's clock may complete a majority. Without it, entries would get the earliest clock's time.
            self._ask_ns = 0
            self._wait_until_ns = now_ns + self._election_timeout_ns
        self._readings = {
            peer: reading
            for peer, reading in self._readings.items()
            if peer in voters and now_ns - reading.received_ns < READING_NS_MAX
        }
        readings = self._readings | {node_id: Reading(own_ns, own_ns)}
        self._verdict, chosen_offset_ns = judge(configuration, node_id, readings)
        self._configuration = configuration
        self._own_ns = own_ns
        self._error_ns = own_ns - chosen_offset_ns
        heard = set(readings)
        # Step 5: if the clocks disagree, a voter that was not heard yet may break the tie.
        waits = self._verdict is ClockVerdict.DISPUTED and not heard >= voters and now_ns < self._wait_until_ns
        self._is_settled = has_quorum(configuration, heard) and not waits
        if self._is_settled:
            self._checked_ns = chosen_offset_ns

    def _take_messages(self, now_ns: int) -> tuple[ClockMessage, ...]:
        node_id, term = self._raft.node_id, self._raft.term
        messages: list[ClockMessage] = [
            ClockResponse(request.sender, node_id, term, request.asked_ns, max(self._wall_ns, 0))
            for request in self._requests
            if request.sender in self._connected
        ]
        self._requests.clear()
        if now_ns >= self._ask_ns:
            voters = sorted(_voters(self._configuration) & self._connected)
            messages += [ClockRequest(peer, node_id, term, now_ns) for peer in voters]
            self._ask_ns = now_ns + ASK_NS
        if self._raft.leads and not self._is_settled:
            self._ask_ns = min(self._ask_ns, now_ns + self._election_timeout_ns // ASKS_PER_ELECTION_TIMEOUT)
        self._due_ns = self._ask_ns
        return tuple(messages)


def _voters(configuration: Configuration) -> frozenset[NodeId]:
    return configuration.voters | configuration.voters_outgoing
