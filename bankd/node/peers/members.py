"""Keep links to the members of the configuration, and decide which other nodes may connect as peers.

Members are added and removed by the log alone (core/replica/membership_changes.py). A new configuration has these effects here:

- Links: this node keeps one to each node that may be a member, from the moment its addition is in the log until it certainly
  is not a member any more.
- Unlisted peers: a peer that no configuration known here contains was added since, and may be the leader. This node links back to
  it. A node that waits to be added hears from its first leader this way, and so does a member that was down for long.
- Refused peers: a peer whose Hello would now be refused is closed, dials again, and learns why. So a removed node learns of its
  removal (`NodeRemoved`). The leader stays connected until it has transferred its leadership.
- Old programs: a node whose program does not support the cluster version is refused, member or not. So every node that connects says
  what it reads, and one that would be refused is not added.
- Replaced nodes: when another data directory comes under an old node id, the connection of the former one closes immediately, so that
  its messages cannot be taken for those of the new one.

Limits: a node that led a minority while it was removed, and had started a change of its own, has a configuration that looks newer.
The others accept it as an unlisted peer. It cannot win an election, and does not learn that it was removed.
"""

from collections.abc import Callable, Iterable, Set
from typing import Final

import attrs
import trio

from bankd.core.gossip.core import Mesh
from bankd.core.gossip.messages import LIVE_STATES, MemberRole
from bankd.core.raft.core import Raft
from bankd.core.replica import refusals
from bankd.core.replica.events import ChangeCall, ReplyTo
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import Refusal
from bankd.node.peers.address_book import AddressBook
from bankd.node.peers.links import PeerLink
from bankd.status import Newcomer
from bankd.types import DirectoryId, NodeId
from bankd.wire.hello import Hello
from bankd.wire.requests import ChangeMembers

VERSIONS_MAX: Final = 1_000  # nodes whose programs are remembered


class Members:
    """`links` is a live view: by peer, those that this node keeps."""

    def __init__(
        self,
        directory_id: DirectoryId,
        raft: Raft,
        mesh: Mesh,
        book: AddressBook,
        make_link: Callable[[NodeId], PeerLink],
    ) -> None:
        self.links: dict[NodeId, PeerLink] = {}
        self.close_refused_peers: Callable[[], None] = lambda: None  # the acceptor sets both
        self.dialled_by: Set[NodeId] = frozenset()  # a live view of the peers that are connected to this node
        self._directory_id = directory_id
        self._raft = raft
        self._mesh = mesh
        self._book = book
        self._make_link = make_link
        self._versions: dict[
            NodeId, int
        ] = {}  # the newest cluster version that each node reads, the last heard one last
        self.cluster_version = CLUSTER_VERSION_FIRST  # the highest one that another node knows to be committed
        self._scopes: dict[NodeId, trio.CancelScope] = {}
        self._nursery: trio.Nursery | None = None
        self.update_links()

    async def run(self) -> None:
        """Keep the links up until cancelled."""
        try:
            async with trio.open_nursery() as self._nursery:
                for peer in self.links:
                    self._start(peer)
                await trio.sleep_forever()
        finally:
            self._nursery = None  # the loop continues for a moment, and may see another configuration

    def configuration_changed(self) -> None:
        """Another configuration is in force."""
        self.update_links()
        self.close_refused_peers()

    def update_links(self) -> None:
        """Keep exactly the links to nodes that may be members now, and to unlisted peers."""
        raft, book = self._raft, self._book
        for new in book.set_members(raft.possible_members, dict(raft.configuration.directory_ids)):
            if (heard := self._mesh.members.get(new)) is not None:
                book.record_advertised(new, heard.claim.directory_id, heard.claim.address)
        wanted = {*book.addresses, *book.unlisted_peers} - {raft.node_id}
        for peer in sorted(wanted - self.links.keys()):
            self.links[peer] = self._make_link(peer)
            self._start(peer)
        for peer in sorted(self.links.keys() - wanted):
            del self.links[peer]
            if (scope := self._scopes.pop(peer, None)) is not None:
                scope.cancel()

    def _start(self, peer: NodeId) -> None:
        if self._nursery is not None:
            self._scopes[peer] = scope = trio.CancelScope()
            self._nursery.start_soon(self._keep, self.links[peer], scope)

    async def _keep(self, link: PeerLink, scope: trio.CancelScope) -> None:
        with scope:
            await link.run()

    # Peers that connect

    def peer_accepted(self, theirs: Hello) -> None:
        """A peer has connected, and its Hello was accepted."""
        book = self._book
        book.known_peers.record_start(theirs.node_id, theirs.start)
        if theirs.node_id not in book.addresses and (address := self._address_in(theirs)):
            book.unlisted_peers[theirs.node_id] = address
            self.update_links()
        if (link := self.links.get(theirs.node_id)) is not None:
            link.peer_dialled(theirs.start)

    def record_version(self, theirs: Hello) -> None:
        """Remember what a node reads, in case it is to be added, and which version the cluster has."""
        self.cluster_version = max(self.cluster_version, theirs.cluster_version)
        self._versions.pop(theirs.node_id, None)
        self._versions[theirs.node_id] = theirs.cluster_version_max
        if len(self._versions) > VERSIONS_MAX:
            del self._versions[next(iter(self._versions))]

    def _address_in(self, theirs: Hello) -> str:
        """The address of an unlisted peer by its Hello, or else by gossip. Empty if neither has it."""
        told = {theirs.leader_id: theirs.leader_address, **{one.node_id: one.address for one in theirs.endpoints}}
        heard = self._mesh.members.get(theirs.node_id)
        return told.get(theirs.node_id) or ("" if heard is None else heard.claim.address)

    def keep_unlisted_peers(self, peers: Iterable[NodeId]) -> None:
        """Forget the unlisted peers that are not among `peers`, the connected ones, and update the links."""
        self._book.keep_unlisted_peers(set(peers))
        self.update_links()

    # Changes

    def make_change_call(self, reply_to: ReplyTo, asked: ChangeMembers, deadline_ns: int) -> ChangeCall | Refusal:
        """Complete an operator's request with what this node knows: addresses of new nodes, ids of all data directories, and which
        new nodes only learn. Those are added as learners, and cannot replace a voter."""
        add = tuple(map(self._newcomer, asked.add))
        if asked.remove and (learners := [one.node_id for one in add if one.is_learner]):
            return refusals.only_learns(learners[0])
        return ChangeCall(
            reply_to=reply_to,
            add=add,
            remove=asked.remove,
            is_dry=asked.is_dry,
            directory_ids={**self._book.known_directory_ids(), self._raft.node_id: self._directory_id},
            deadline_ns=deadline_ns,
        )

    def _newcomer(self, named: Newcomer) -> Newcomer:
        heard = self._mesh.members.get(named.node_id)
        if heard is None or heard.claim.state not in LIVE_STATES:
            return named
        claim = heard.claim
        return attrs.evolve(
            named,
            address=named.address or claim.address,
            is_learner=named.is_learner or claim.role is MemberRole.LEARNER_ONLY,
            identity=claim.directory_id,
            cluster_version_max=self._versions.get(named.node_id, 0),
        )
