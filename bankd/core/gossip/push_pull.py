"""Push/pull: two members exchange their whole tables (anti-entropy). This finds what no broadcast reached.

A member's table has one claim for each node that it knows. `PushPull` messages come in three forms:

    table request    PushPull without members, reply wanted            from a node that joins, to a seed
    table            all members that the sender knows, reply wanted   the answer to a request; also at intervals
    missing claims   no reply wanted                                   the answer to a table

The bytes of an exchange grow with the mesh, so exchanges become rarer in a large one. If many members join at the same
time, as when the halves of a network partition meet, broadcasts miss some of them. A member then exchanges tables as
soon as its own table has grown.
"""

from typing import Final

from bankd.core.gossip.local_member import LocalMember
from bankd.core.gossip.merge import ClaimMerger
from bankd.core.gossip.messages import LIVE_STATES, Claim, PushPull, merge_claims
from bankd.core.gossip.state import State

SMALL_MESH: Final = 32  # members; in a larger mesh exchanges become rarer in proportion
GROWTH_MIN: Final = 8  # A mesh that has grown by a quarter, and by at least this many members, causes an exchange.
# A process that has not joined answers no table request for this long: it does not know yet which names are taken.
SILENT_PERIODS: Final = 3

TABLE_REQUEST: Final = PushPull((), reply_wanted=True)


class PushPulls:
    __slots__ = ("_answers_from_ns", "_local", "_merger", "_periods_left", "_size_at_exchange", "_state")

    def __init__(self, state: State, merger: ClaimMerger, local: LocalMember) -> None:
        self._state = state
        self._merger = merger
        self._local = local
        self._answers_from_ns = state.now_ns + SILENT_PERIODS * state.options.period_ns
        self._periods_left = state.random.below(state.options.exchange_periods)  # jitter between members
        self._size_at_exchange = 0  # the number of live members at the last exchange

    def begin_period(self) -> None:
        """Exchange tables with a random member when it is time."""
        self._periods_left -= 1
        live_count = self._state.live_count
        has_grown = live_count - self._size_at_exchange >= max(GROWTH_MIN, self._size_at_exchange // 4)
        if self._periods_left >= 0 and not has_grown:
            return
        self._size_at_exchange = live_count
        self._periods_left = self._state.options.exchange_periods * max(live_count, SMALL_MESH) // SMALL_MESH
        if live_count:
            self.send_table(self._state.take_random(self._state.live_others()).claim)

    def send_table(self, to: Claim) -> None:
        """Send all that this node knows, and ask for what it lacks."""
        self._state.send(to, PushPull(self._table(), reply_wanted=True))

    def handle(self, sender: Claim, push_pull: PushPull) -> None:
        is_table_request = push_pull.reply_wanted and not push_pull.members
        if not is_table_request:
            for claim in push_pull.members:
                self._merger.merge(claim)
            self._local.finish_table()  # This node joins now, unless it has joined already or its name is taken.
        if not push_pull.reply_wanted:
            return
        if push_pull.members:
            self._state.send(sender, PushPull(self._missing_in(push_pull.members), reply_wanted=False))
        elif self._local.has_joined or self._state.now_ns >= self._answers_from_ns:
            self.send_table(sender)

    def _table(self) -> tuple[Claim, ...]:
        """This node, the other live members, and those that died or left recently."""
        state = self._state
        recent_ns = state.now_ns - state.options.dead_memory_ns // 2
        return tuple(
            record.claim
            for record in state.members.values()
            if record.claim.state in LIVE_STATES or record.since_ns > recent_ns
        )

    def _missing_in(self, theirs: tuple[Claim, ...]) -> tuple[Claim, ...]:
        """Return this node's claims that would add something to the table `theirs`."""
        known = {claim.node_id: claim for claim in theirs}
        return tuple(claim for claim in self._table() if _is_newer(claim, known.get(claim.node_id)))


def _is_newer(claim: Claim, known: Claim | None) -> bool:
    return known is None or merge_claims(known, claim) is not known
