"""Where the other nodes are, and which data directory belongs to each node id.

Two sources have a member's address: the configuration (from the log, corrected by this node's configuration file) and the member
itself, by gossip. Either may be wrong from here: a member moves, or a tunnel leads elsewhere. So links try each address in turn.
The one where the member answered last comes first, and is the one that other nodes and clients get.

The configuration also holds the data directory's id of each member that was added later. For the first members, the first
connection decides.
"""

from collections.abc import Collection, Mapping

import attrs

from bankd.errors import Refusal
from bankd.node.peers.data_loss import KnownPeers
from bankd.types import DirectoryId, NodeId, Start
from bankd.wire.hello import Hello, check_hello, check_program, check_unlisted_peer


@attrs.define
class AddressBook:
    """`addresses` holds every member of the configuration, this node included; `unlisted_peers` holds
    connected peers that it does not contain, because they were added in a newer configuration.

    `known_peers` remembers, over restarts too, the data directory that was first met under each name, and how often it was
    started. A voter that lost its disk, or a part of what was on it, has forgotten votes and acknowledgements: let in under
    its old name, it could help to elect a leader without a committed entry (tests/FAULTS.md, D09, D10).
    """

    addresses: dict[NodeId, str]
    known_peers: KnownPeers
    unlisted_peers: dict[NodeId, str] = attrs.field(factory=dict, init=False)
    _directory_ids: Mapping[NodeId, DirectoryId] = attrs.field(
        factory=dict, init=False
    )  # as the configuration has them
    _configured: Mapping[NodeId, str] = attrs.field(factory=dict, init=False)  # addresses, as it had them
    _candidates: dict[NodeId, tuple[str, ...]] = attrs.field(factory=dict, init=False)  # of those with more than one

    def address_of(self, node_id: str | None) -> str:
        """The most likely address of a member, as host:port. Empty for None and for nodes that are not members."""
        return self.addresses_of(NodeId(node_id))[0] if node_id in self.addresses else ""

    def addresses_of(self, peer: NodeId) -> tuple[str, ...]:
        """Up to three addresses of a member or an unlisted peer, the most likely one first."""
        return self._candidates.get(peer) or (self.addresses.get(peer) or self.unlisted_peers.get(peer, ""),)

    def known_start(self, member: NodeId) -> Start | None:
        """The last known start of a member; None for other nodes, and for members that never connected.

        For a member that was added later, the data directory in the configuration counts, whichever connected under its id before.
        """
        if member not in self.addresses:
            return None
        met, directory_id = self.known_peers.last_start(member), self._directory_ids.get(member)
        if directory_id is None or (met is not None and met.directory_id == directory_id):
            return met
        return Start(directory_id)

    def known_directory_ids(self) -> dict[NodeId, DirectoryId]:
        """The data directory of each member that is known."""
        starts = {member: self.known_start(member) for member in self.addresses}
        return {member: start.directory_id for member, start in starts.items() if start is not None}

    def check_hello(self, ours: Hello, theirs: Hello) -> Refusal | None:
        """Return None if a node may connect, or stay connected, as a peer, and the refusal otherwise."""
        refusal = check_hello(ours, theirs, known=self.known_start(theirs.node_id))
        if refusal is None and theirs.node_id not in self.addresses:
            refusal = check_unlisted_peer(ours, theirs, self._directory_ids.get(theirs.node_id))
        return refusal or check_program(ours, theirs)

    def check_dialled(self, peer: NodeId, ours: Hello, theirs: Hello) -> Refusal | None:
        """Return None if the node that was dialled is this peer, and may stay connected. Its start is then recorded."""
        refusal = check_hello(ours, theirs, expected_node_id=peer, known=self.known_start(peer))
        refusal = refusal or check_program(ours, theirs)
        if refusal is None:
            self.known_peers.record_start(peer, theirs.start)
        return refusal

    def keep_unlisted_peers(self, connected: Collection[NodeId]) -> None:
        """Forget the unlisted peers that are not connected, or that have become members."""
        for peer in list(self.unlisted_peers):
            if peer not in connected or peer in self.addresses:
                del self.unlisted_peers[peer]

    def set_members(
        self, configured: Mapping[NodeId, str], directory_ids: Mapping[NodeId, DirectoryId]
    ) -> list[NodeId]:
        """Hold these members, with the addresses and directory ids of the configuration; return those that are new here."""
        for member, address in configured.items():
            if address == self._configured.get(member):
                continue
            if (
                member in self.addresses and member not in self._configured
            ):  # this node's file knew it, and maybe better
                self._candidates[member] = tuple(dict.fromkeys((self.addresses[member], address)))
            else:
                self.addresses[member] = address
                self._candidates.pop(member, None)
        for gone in self.addresses.keys() - configured.keys():
            del self.addresses[gone]
            self._candidates.pop(gone, None)
        new = sorted(configured.keys() - self._configured.keys())
        self._configured, self._directory_ids = configured, directory_ids
        return new

    def record_reached(self, peer: NodeId, address: str) -> None:
        """The peer answered at this address."""
        if peer in self.addresses:
            self._candidates[peer] = tuple(dict.fromkeys((address, *self.addresses_of(peer))))

    def record_advertised(self, member: NodeId, directory_id: DirectoryId, address: str) -> None:
        """Gossip says that a member has this address: try it after the one where the member answered last."""
        known = self.known_start(member)
        if member in self.addresses and (known is None or known.directory_id == directory_id):
            self._candidates[member] = tuple(dict.fromkeys((self.address_of(member), address, self.addresses[member])))

    def with_address(self, refusal: Refusal) -> Refusal:
        """The refusal with the address of the leader that it names."""
        if not refusal.leader_id:
            return refusal
        return attrs.evolve(refusal, leader_address=self.address_of(refusal.leader_id))
