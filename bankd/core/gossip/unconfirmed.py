"""Unconfirmed members: nodes that other members mention, and that have not answered this node yet.

The claims in one message can name a thousand nodes that do not exist. If they entered the member table, it would have
no room for real members, and probes would find a dead member late. So this node pings each node that it only hears
about, and adds it to the table when it answers.

This node also pings a known member if others report an implausibly high incarnation for it, because the report may be
true. For example, a false claim has given this node a wrong address for the member, and the member has raised its
incarnation to refute that claim.

**The number of pings** follows the answers, as a TCP sender's window does. This node sends a few in each probe period.
Each answer allows two more immediately, so a new node knows a large mesh after a few round trips. If a period had pings
and none was answered, the number per period halves, down to one. So a thousand false names cost little more than a
probe. A single answer restores the full number for the next period. The node that was mentioned last is pinged first.
"""

from typing import Final

from bankd.core.gossip.messages import MEMBERS_MAX, Claim, merge_claims
from bankd.core.gossip.state import State
from bankd.types import NodeId

PINGS_MAX: Final = 8  # in a period, without those that answers allow
PINGS_PER_ANSWER: Final = 2
TRIES_MAX: Final = 3  # because messages may be lost


class UnconfirmedMembers:
    """Pings each node once per period, up to TRIES_MAX times, and then forgets it until a member mentions it again.

    When the lack of answers has cut the rate to one ping per period, each node gets only one try.
    """

    __slots__ = ("_has_answer", "_pinged", "_pings_left", "_pings_per_period", "_queue", "_state")

    def __init__(self, state: State) -> None:
        self._state = state
        self._queue: dict[NodeId, Claim] = {}  # not pinged yet; the last one is next
        self._pinged: dict[NodeId, tuple[Claim, int]] = {}  # with the number of tries
        self._pings_per_period = PINGS_MAX
        self._pings_left = PINGS_MAX  # in this period
        self._has_answer = False  # in this period

    def __contains__(self, node_id: NodeId) -> bool:
        return node_id in self._queue or node_id in self._pinged

    def add(self, claim: Claim) -> None:
        """Queue a node that another member calls alive or suspect."""
        node_id = claim.node_id
        if node_id in self._pinged:
            return
        before = self._queue.pop(node_id, claim)
        if len(self._queue) >= MEMBERS_MAX:
            del self._queue[next(iter(self._queue))]  # the oldest
        self._queue[node_id] = merge_claims(before, claim)

    def confirm(self, node_id: NodeId) -> None:
        """Note that a message from this node has arrived."""
        if self._pinged.pop(node_id, None) is not None:
            self._has_answer = True
            self._pings_left += PINGS_PER_ANSWER

    def begin_period(self) -> None:
        """Adapt the rate to the last period's answers, repeat the unanswered pings, and then ping queued nodes.

        Repeated pings do not count against the rate.
        """
        if self._has_answer:
            self._pings_per_period = PINGS_MAX
        elif self._pinged:
            self._pings_per_period = max(self._pings_per_period // 2, 1)
        tries_max = TRIES_MAX if self._pings_per_period > 1 else 1
        self._pinged = {name: (claim, tries + 1) for name, (claim, tries) in self._pinged.items() if tries < tries_max}
        for claim, _ in self._pinged.values():
            self._state.ping(claim)
        self._pings_left = self._pings_per_period
        self._has_answer = False
        self.ping_next()

    def ping_next(self) -> None:
        """Ping as many queued nodes as this period still allows."""
        while self._pings_left and self._queue:
            node_id, claim = self._queue.popitem()
            if not self._is_known(claim):
                self._pings_left -= 1
                self._pinged[node_id] = (claim, 1)
                self._state.ping(claim)

    def clear(self) -> None:
        self._queue.clear()
        self._pinged.clear()

    def _is_known(self, claim: Claim) -> bool:
        record = self._state.members.get(claim.node_id)
        return record is not None and record.claim.incarnation >= claim.incarnation
