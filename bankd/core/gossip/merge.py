"""Merge the claims of other members into the member table.

`merge_claims` says which of two claims about one node wins. But a claim that a member is dead, or that another node has
its name, may come from a member that was cut off, paused or wrong. So this node does not believe such a claim about a
member that is live here. It marks the member suspect and pings it with that claim. The member's ack refutes the claim;
without an ack it is dead after the usual timeout.

A node that is not in the table is pinged first, and added when it answers (`unconfirmed`).

A claim is *second-hand* if its sender is not the node that it is about. Suppose that such a claim is about n2.

If n2 is live here, and the claim says that
- n2 is alive: the claim is merged.
- n2 is dead: n2 becomes suspect, and is pinged.
- a new node has n2's name, with a higher incarnation: n2 becomes suspect, and is pinged. If n2 then dies, the new node
  is pinged.

If n2 is dead here, and the claim says that
- n2 is alive, with a higher incarnation: the claim is merged, and n2 is back.
- n2 is alive, with the same incarnation: n2 stays dead, but is pinged if the claim has newer data.
- n2 is dead: the claim is merged.
- a new node has n2's name, with a higher incarnation: the new node is pinged, and gets the name when it answers.

One false message could call a member dead with an incarnation that the member cannot exceed. So a second-hand claim
that would raise a member's incarnation above INCARNATION_FROM_OTHERS_MAX is not believed. If it calls the member live,
this node pings the member instead. Above that limit, even the member's own claim must be close to the known
incarnation.

When the halves of a network partition meet again, these rules bring back the live members of both within a few
messages, and no member dies because the other half believed so.
"""

import attrs

from bankd.core.gossip.local_member import INCARNATION_FROM_OTHERS_MAX, REFUTATIONS_MISSED_MAX, LocalMember
from bankd.core.gossip.member_table import MemberTable
from bankd.core.gossip.messages import INCARNATION_MAX, LIVE_STATES, Claim, MemberState, merge_claims
from bankd.core.gossip.ready import NameTaken
from bankd.core.gossip.state import Record, State
from bankd.core.gossip.suspicion import Suspicions
from bankd.core.gossip.unconfirmed import UnconfirmedMembers
from bankd.types import NodeId

_ALIVE = MemberState.ALIVE
_SUSPECT = MemberState.SUSPECT
_DEAD = MemberState.DEAD


class ClaimMerger:
    __slots__ = ("_local", "_state", "_suspicions", "_table", "_unconfirmed")

    def __init__(
        self,
        state: State,
        local: LocalMember,
        table: MemberTable,
        suspicions: Suspicions,
        unconfirmed: UnconfirmedMembers,
    ) -> None:
        self._state = state
        self._local = local
        self._table = table
        self._suspicions = suspicions
        self._unconfirmed = unconfirmed

    def merge(self, claim: Claim, *, from_itself: bool = False) -> None:
        """Merge a claim about any node. `from_itself`: the member sent it about itself."""
        record = self._state.members.get(claim.node_id)
        if record is None:
            self._merge_unknown(claim, from_itself)
        elif record is self._state.local:
            self._local.merge(claim)
        elif claim is not record.claim:
            self._merge_known(record, claim, from_itself)

    def merge_sender(self, claim: Claim) -> Record | None:
        """Merge what the sender of a message says about itself, and return its record.

        Return None if the sender has not joined, or if the table has another node under the sender's name.
        """
        self.merge(claim, from_itself=True)
        record = self._state.members.get(claim.node_id)
        if record is None:
            return None
        if record.claim.directory_id != claim.directory_id:
            self._report_conflict(record, claim)
            return None
        record.last_heard_ns = self._state.now_ns
        return record if claim.incarnation else None

    def suspect(self, record: Record) -> None:
        """Suspect a member that did not answer this node's probe, or confirm a suspicion of others."""
        claim, node_id = record.claim, self._state.node_id
        if claim.state is _ALIVE:
            self._table.update(record, attrs.evolve(claim, state=_SUSPECT, suspected_by=node_id))
        elif claim.state is _SUSPECT and self._suspicions.confirm(claim.node_id, node_id):
            self._state.broadcasts.add(attrs.evolve(claim, suspected_by=node_id))

    def expire_suspicions(self) -> None:
        """Send the final pings that are due, and mark the suspects dead that did not answer theirs."""
        to_ping, dead = self._suspicions.take_due(self._state.awake_ns)
        for suspect in to_ping:
            self._state.ping(self._state.members[suspect].claim)
        for suspect in dead:
            record = self._state.members[suspect]
            self._table.update(record, attrs.evolve(record.claim, state=_DEAD, suspected_by=NodeId("")))
            if record.successor is not None:  # Another node was waiting for this name.
                self.merge(record.successor)
                record.successor = None

    def _merge_unknown(self, claim: Claim, from_itself: bool) -> None:
        if not claim.incarnation or claim.state not in LIVE_STATES:
            return
        if not from_itself:
            self._unconfirmed.add(claim)
        elif claim.incarnation > INCARNATION_MAX:
            self._state.report_ignored("incarnation_made_up")
        else:
            self._table.add(claim)

    def _merge_known(self, record: Record, claim: Claim, from_itself: bool) -> None:
        """Merge a claim about a name that is in the table, by the rules in the module's docstring.

        Without the option `lifeguard`, this is plain SWIM, which believes at once that a member is dead.
        """
        known = record.claim
        # `believed_max` is the highest incarnation that is believed second-hand. A member raises its incarnation with
        # each refutation, and this node may have missed some. So its own claim may be REFUTATIONS_MISSED_MAX higher.
        believed_max = max(known.incarnation, INCARNATION_FROM_OTHERS_MAX)
        if claim.incarnation > believed_max + (REFUTATIONS_MISSED_MAX if from_itself else 0):
            if from_itself or claim.state not in LIVE_STATES:
                self._state.report_ignored("incarnation_made_up")
            else:  # Ping the member, whose answer has its real incarnation.
                self._unconfirmed.add(claim)
        elif claim.directory_id != known.directory_id and record.is_live:
            self._merge_successor(record, claim)
        elif claim.directory_id != known.directory_id and claim.state in LIVE_STATES and not from_itself:
            self._unconfirmed.add(claim)  # A new node is said to have taken over the name, so ping that node first.
        elif claim.state is _DEAD and record.is_live and self._state.options.lifeguard:
            self._merge_death(record, claim)
        elif claim.state is _SUSPECT and _is_same_suspicion(claim, known):
            # A suspicion times out sooner with each member that confirms it, so pass a new confirmation on.
            if self._suspicions.confirm(claim.node_id, claim.suspected_by):
                self._state.broadcasts.add(claim)
        elif (after := merge_claims(known, claim)) is not known:
            self._table.update(record, after)
            # The member stays dead here, although the claim calls it live. If it runs, a ping lets it refute its death.
            if after.state is _DEAD and claim.state in LIVE_STATES:
                self._state.ping(after)

    def _merge_death(self, record: Record, claim: Claim) -> None:
        """Handle a claim that a live member is dead: suspect the member, and ping it.

        If the member is already suspect at that incarnation, only shorten the suspicion to its minimum timeout.
        """
        if _is_same_suspicion(claim, record.claim):
            self._suspicions.confirm_fully(claim.node_id)
            return
        after = merge_claims(record.claim, attrs.evolve(claim, state=_SUSPECT, suspected_by=NodeId("")))
        if after is not record.claim:
            self._table.update(record, after, broadcast=False)
            self._state.ping(after)

    def _merge_successor(self, record: Record, claim: Claim) -> None:
        """Handle a claim about another node that has the name of a live member.

        A new node takes over a name only from a dead member, and then uses a higher incarnation than that member's. So
        a claim with a higher incarnation implies that the member is dead, and is treated like a claim of its death. The
        claim is kept in `successor`, and merged if the member does die.
        """
        if claim.state in LIVE_STATES and claim.incarnation > record.claim.incarnation:
            record.successor = claim
            self._merge_death(record, attrs.evolve(record.claim, state=_DEAD))

    def _report_conflict(self, record: Record, other: Claim) -> None:
        if record.is_live and record.rival_directory_id != other.directory_id:
            record.rival_directory_id = other.directory_id
            claim = record.claim
            event = NameTaken(claim.node_id, claim.directory_id, other.directory_id, other.address)
            self._state.events.append(event)


def _is_same_suspicion(claim: Claim, known: Claim) -> bool:
    return (
        known.state is _SUSPECT and claim.incarnation == known.incarnation and claim.directory_id == known.directory_id
    )
