"""The claim that this node makes about itself: how it joins, and when it raises its incarnation.

Only a member itself raises its incarnation. It does so when a claim of others would win against its own:

    others call it suspect or dead             it refutes that (SWIM, 4.2)
    others remember it from before a restart   a restarted node does not know its last incarnation,
                                               and learns it from them

**Joining.** A new process begins with incarnation 0, which no member adds to its table, and requests a table from a
seed. It joins if its name is free there, if the name belongs to its own data directory, or if the member of that name
is dead. It then takes an incarnation above all that the table has for its name. If another live node has the name, this
node stays outside, reports it and keeps asking. The name becomes free when that node is dead. So a second node with the
same name changes nothing for the first.

A dead member does not keep its name, because the mesh only says where nodes answer. Whether a node with an emptied data
directory may vote is decided by the handshake of the nodes that met it, and by the configuration in the log. If the
mesh refused such a node, the others could not find it even after an operator has replaced it.

Limits: two nodes that start with one name at the same time, each with a seed that does not know the other, both join.
Each member keeps the one that it heard of first while that one is alive, and reports the other. A process that passes
the handshake with the name and directory id of a member is taken for it. It can call that member dead until the member
starts again.
"""

from typing import Final

import attrs

from bankd.core.gossip.messages import LIVE_STATES, Claim, MemberState
from bankd.core.gossip.ready import NameTaken, Refuted, StateChanged
from bankd.core.gossip.state import State

# Incarnations are bounded, so that a made-up claim cannot be too high to refute. This is the highest one that a member
# accepts second-hand. It allows for one refutation a second for half a year.
INCARNATION_FROM_OTHERS_MAX: Final = 2**24
REFUTATIONS_MISSED_MAX: Final = 2**16  # refutations that a member may have missed: one a second for a day
# A restarted node learns its last incarnation from the others, and accepts up to this one. It then adds 1, which must
# not exceed what the others accept from it: the sum of the two limits above.
INCARNATION_AT_START_MAX: Final = INCARNATION_FROM_OTHERS_MAX + REFUTATIONS_MISSED_MAX - 1


class LocalMember:
    __slots__ = ("_incarnation_elsewhere", "_is_name_taken", "_plausible_incarnation_max", "_state", "has_joined")

    def __init__(self, state: State) -> None:
        self._state = state
        self._plausible_incarnation_max = INCARNATION_AT_START_MAX  # in the claims of others about this node
        self._is_name_taken = False  # by another live node, in the table that is being read
        # The incarnation with which this node last refuted a claim of its own directory id at another address, or 0.
        self._incarnation_elsewhere = 0
        self.has_joined = False

    @property
    def is_joining(self) -> bool:
        """Whether this node has not joined, and no other node has its name as far as it knows."""
        return not self.has_joined and self._state.local.rival_directory_id is None

    @property
    def is_leaving(self) -> bool:
        return self._state.local.claim.state is MemberState.LEFT

    def raise_heartbeat(self) -> None:
        local = self._state.local
        local.last_heard_ns = self._state.now_ns
        self.set_claim(local.claim)

    def set_claim(self, claim: Claim) -> None:
        """Replace this node's claim about itself, with a new heartbeat."""
        self._state.local.claim = attrs.evolve(claim, heartbeat=self._state.local.claim.heartbeat + 1)

    def leave(self) -> None:
        local = self._state.local
        if self.is_leaving:
            return
        claim = local.claim
        self._state.events.append(StateChanged(claim.node_id, claim.incarnation, claim.state, MemberState.LEFT))
        local.since_ns = self._state.now_ns
        self.set_claim(attrs.evolve(claim, state=MemberState.LEFT))

    def merge(self, claim: Claim) -> None:
        """Handle the claim of another member about this node, or about another node with its name.

        A claim about this node is refuted if it would win against this node's own claim. A claim with an implausibly
        high incarnation is ignored.
        """
        mine = self._state.local.claim
        if claim.incarnation > max(mine.incarnation, self._plausible_incarnation_max):
            self._state.report_ignored("incarnation_made_up")
        elif claim.directory_id != mine.directory_id:
            self._merge_other_node(claim)
        elif (claim.incarnation, claim.state, claim.heartbeat) > (mine.incarnation, mine.state, mine.heartbeat):
            if claim.address != mine.address:
                self._check_copied_directory(claim)
            self._refute(claim)
            # Two copies of one data directory refute each other without end, which would flood the log with events.
            has_running_copy = self._state.local.rival_directory_id == mine.directory_id
            if not has_running_copy:
                self._state.events.append(Refuted(claim.state, claim.incarnation + 1))
            if claim.state is not MemberState.ALIVE:
                self._state.awareness.adjust(+1)  # This node may be the slow one, so it lengthens its own timeouts.

    def handle_name_conflict(self, claim: Claim) -> None:
        """Report another node that sent a message under this node's name. `claim`: what that node says about itself."""
        if self.has_joined:
            self._report_conflict(claim, keeper=self._state.local.claim, other=claim)

    def finish_table(self) -> None:
        """Join, unless the table that was just merged has another live node with this name."""
        mine = self._state.local.claim
        if not self.has_joined and not self._is_name_taken:
            self.has_joined = True
            self._plausible_incarnation_max = INCARNATION_FROM_OTHERS_MAX
            self.set_claim(attrs.evolve(mine, incarnation=max(mine.incarnation, 1)))
        self._is_name_taken = False

    def _merge_other_node(self, claim: Claim) -> None:
        """Handle a claim about a node that has this node's name, but another data directory."""
        mine = self._state.local.claim
        if claim.state not in LIVE_STATES:
            if claim.incarnation >= mine.incarnation:
                self._refute(claim)
        elif not self.has_joined:
            self._is_name_taken = True
            self._report_conflict(claim, keeper=claim, other=mine)
        elif claim.incarnation > mine.incarnation:
            # The other node may have taken over the name because members called this one dead.
            # So join again: the next member table that arrives shows who has the name.
            self.has_joined = False

    def _check_copied_directory(self, claim: Claim) -> None:
        """Check for a copied data directory, because others know this node's directory id at another address.

        Usually the node has only moved, and the others remember its old address. This node then refutes the claim, and
        no process at the old address answers that. But if a later claim with another address has a higher incarnation
        than the refutation, another process is alive with a copy of this data directory.
        """
        if 0 < self._incarnation_elsewhere < claim.incarnation:
            self._report_conflict(claim, keeper=self._state.local.claim, other=claim)
        self._incarnation_elsewhere = claim.incarnation + 1  # The caller refutes the claim with this incarnation.

    def _refute(self, claim: Claim) -> None:
        self.set_claim(attrs.evolve(self._state.local.claim, incarnation=claim.incarnation + 1))

    def _report_conflict(self, rival: Claim, *, keeper: Claim, other: Claim) -> None:
        """Report once that `rival` uses this node's name. Of the two nodes, `keeper` keeps it and `other` does not."""
        local = self._state.local
        if local.rival_directory_id != rival.directory_id:
            local.rival_directory_id = rival.directory_id
            event = NameTaken(keeper.node_id, keeper.directory_id, other.directory_id, other.address)
            self._state.events.append(event)
