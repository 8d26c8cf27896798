"""The member table: what this node knows about each other member.

The table has one `Record` per member, with the latest claim about it. Each change of another member goes through this
module, which updates the live count, suspicions, events and broadcasts.

`merge` decides what changes, and why. The table keeps dead members for a time, so that old messages do not revive them.
"""

from bankd.core.gossip.messages import LIVE_STATES, MEMBERS_MAX, Claim, MemberState
from bankd.core.gossip.ready import AddressChanged, MemberForgotten, MemberJoined, StateChanged
from bankd.core.gossip.state import Record, State
from bankd.core.gossip.suspicion import Suspicions


class MemberTable:
    __slots__ = ("_forget_due_ns", "_state", "_suspicions")

    def __init__(self, state: State, suspicions: Suspicions) -> None:
        self._state = state
        self._suspicions = suspicions
        self._forget_due_ns = 0  # No dead member expires before this time.

    def add(self, claim: Claim) -> None:
        """Add a live member."""
        state = self._state
        if len(state.members) >= MEMBERS_MAX and not self._make_room():
            state.report_ignored("mesh_full")
            return
        record = Record(claim, state.now_ns, state.now_ns)
        state.members[claim.node_id] = record
        self._count_live(record)
        self._begin_suspicion(record)
        state.events.append(MemberJoined(claim))
        state.broadcasts.add(claim)

    def update(self, record: Record, after: Claim, *, broadcast: bool = True) -> None:
        """Replace the claim about a member, and broadcast it if others need it immediately."""
        state, before = self._state, record.claim
        record.claim = after
        if (after.directory_id, after.incarnation, after.state) != (
            before.directory_id,
            before.incarnation,
            before.state,
        ):
            self._change_state(record, before)
        elif not _needs_broadcast(after, before):
            return
        if after.address != before.address:
            state.events.append(AddressChanged(after.node_id, before.address, after.address))
        if broadcast:
            state.broadcasts.add(after)

    def forget_expired(self) -> None:
        """Remove members that were dead, or had left, for `dead_memory_ns`."""
        state, memory_ns = self._state, self._state.options.dead_memory_ns
        if state.now_ns < self._forget_due_ns:
            return
        self._forget_due_ns = state.now_ns + memory_ns  # a member that dies from now on expires later
        for record in self._not_live_others():
            due_ns = record.since_ns + memory_ns
            if due_ns > state.now_ns:
                self._forget_due_ns = min(self._forget_due_ns, due_ns)
            else:
                self._remove(record)

    def forget_all(self) -> list[str]:
        """Remove all other members. Return the addresses of the live ones."""
        state = self._state
        others = state.live_others()
        state.members.clear()
        state.members[state.node_id] = state.local
        state.live_count = 0
        state.broadcasts.clear()
        self._suspicions.clear()
        return [record.claim.address for record in others]

    def _change_state(self, record: Record, before: Claim) -> None:
        state, after = self._state, record.claim
        was_live = before.state in LIVE_STATES
        # A node with another data directory has the name now.
        is_other_node = after.directory_id != before.directory_id
        self._suspicions.end(after.node_id)
        if after.state is not before.state:
            record.since_ns = state.now_ns
        if was_live and not record.is_live:
            state.live_count -= 1
        elif record.is_live and not was_live:
            self._count_live(record)
        self._begin_suspicion(record)
        if record.is_live and is_other_node:
            record.rtt_ns = record.rival_directory_id = None
            state.events.append(MemberJoined(after))
        elif after.state is not before.state:
            event = StateChanged(after.node_id, after.incarnation, before.state, after.state, after.suspected_by)
            state.events.append(event)

    def _count_live(self, record: Record) -> None:
        self._state.live_count += 1
        self._state.new_members.append(record.claim.node_id)

    def _begin_suspicion(self, record: Record) -> None:
        claim, state = record.claim, self._state
        if claim.state is MemberState.SUSPECT:
            self._suspicions.begin(claim.node_id, claim.suspected_by, state.live_count, state.awake_ns)

    def _not_live_others(self) -> list[Record]:
        state = self._state
        return [record for record in state.members.values() if not record.is_live and record is not state.local]

    def _make_room(self) -> bool:
        """Remove the half of the dead members that has been dead longest. Return False if no member is dead.

        It removes half in one step because each call looks at the whole table.
        """
        if len(self._state.members) == self._state.live_count + 1:  # `live_count` excludes this node.
            return False
        others = sorted(self._not_live_others(), key=lambda record: record.since_ns)
        for record in others[: (len(others) + 1) // 2]:
            self._remove(record)
        return True

    def _remove(self, record: Record) -> None:
        node_id = record.claim.node_id
        del self._state.members[node_id]
        self._state.broadcasts.remove(node_id)
        self._state.events.append(MemberForgotten(node_id))


def _needs_broadcast(after: Claim, before: Claim) -> bool:
    """Whether others need this change immediately.

    The applied index and digest travel with the member's own messages.
    """
    return (
        after.address != before.address
        or after.role is not before.role
        or after.labels != before.labels
        or after.version != before.version
    )
