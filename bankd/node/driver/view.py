"""What a node reports: its Hello when a connection opens, its status, and the members that it knows by gossip."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import attrs
import trio

from bankd import __version__
from bankd.core.gossip.messages import LIVE_STATES, MemberRole
from bankd.core.gossip.ready import Member
from bankd.core.raft.messages import Configuration
from bankd.core.raft.ready import Role
from bankd.node.admission.supplies import clients_shortage, history_shortage
from bankd.node.driver.loop import monotonic_ns
from bankd.status import MemberStatus, MeshMember, MeshStatus, NodeStatus, SecurityStatus, Shortage
from bankd.types import DirectoryId, LogIndex, NodeId, Starts
from bankd.wire.hello import Endpoint, Feature, Hello, PeerRole, features_of

if TYPE_CHECKING:
    from bankd.node.driver.node import Node

IMBALANCE_INTERVAL_S: Final = 1.0  # adding up a million accounts takes 5 ms: too much for each status call
IMBALANCE_INTERVAL_S_PER_ACCOUNT: Final = 5e-6  # a thousand times as long as it takes
NS_PER_US: Final = 1_000
NS_PER_MS: Final = 1_000_000
REMOVED: Final = "removed"  # the role in the mesh of a node that is no longer in the configuration
UNSEEN: Final = "unseen"
ENDPOINTS_MAX: Final = 9  # in a Hello, which has a bound of its own


@attrs.define
class NodeView:
    """Reads `node` when it is asked, and changes nothing there."""

    _node: "Node"
    starts: Starts
    security: Callable[[], SecurityStatus | None] = attrs.field(
        default=lambda: None, init=False
    )  # the acceptor sets it
    clients: Callable[[], tuple[int, int]] = attrs.field(
        default=lambda: (0, 1), init=False
    )  # how many are connected, and may be; the acceptor sets it
    _began_s: float = attrs.field(factory=trio.current_time, init=False)
    _imbalance: int = attrs.field(default=0, init=False)
    _imbalance_index: LogIndex | None = attrs.field(default=None, init=False)
    _imbalance_due_s: float = attrs.field(default=0.0, init=False)

    def hello(self) -> Hello:
        """How this node introduces itself, to peers and to clients alike."""
        node, identity = self._node, self._node.identity
        raft, versions = node.replica.raft, node.replica.versions
        return Hello(
            role=PeerRole.PEER,
            cluster=identity.cluster,
            cluster_id=identity.cluster_id,
            node_id=identity.node_id,
            directory_id=identity.directory_id,
            boots=self.starts.boots,
            nonces=self.starts.nonces,
            refilling=raft.is_refilling,
            copied=node.copied and raft.is_refilling,
            software=f"bankd {__version__}",
            leader_id=raft.leader_id or NodeId(""),
            leader_address=node.book.address_of(raft.leader_id),
            configuration_index=raft.configuration_index,
            endpoints=self.endpoints(),
            features=features_of(versions.newest) | (0 if node.spans is None else Feature.TRACE),
            cluster_version_max=versions.newest,
            cluster_version=raft.committed_version,
        )

    def endpoints(self) -> tuple[Endpoint, ...]:
        """Where a client may turn to."""
        return tuple(Endpoint(node_id, address) for node_id, address in self._serving()[:ENDPOINTS_MAX])

    def status(self) -> NodeStatus:
        """All as of now, but the imbalance may be that of a second ago, or of 5 seconds for each million accounts."""
        node, identity, replica = self._node, self._node.identity, self._node.replica
        raft, ledger, snapshots = replica.raft, replica.ledger, replica.snapshots
        newest = snapshots.newest
        commit_p50_us, commit_p99_us = node.loop.commits.quantiles_us(monotonic_ns(), 0.5, 0.99)
        return NodeStatus(
            cluster=identity.cluster,
            cluster_id=identity.cluster_id,
            node_id=identity.node_id,
            incarnation=identity.directory_id,
            role=self._role(),
            term=raft.term,
            leader_id=raft.leader_id,
            last_index=raft.last_index,
            commit_index=raft.commit_index,
            applied_index=ledger.applied_index,
            digest=ledger.digest,
            imbalance=self._recent_imbalance(),
            accounts=ledger.account_count,
            transfers=ledger.transfer_count,
            version=__version__,
            uptime_ms=self._uptime_ms(),
            fsync_p99_us=node.loop.disk.fsync_p99_us(),
            waiting_calls=node.waiting_calls,
            refilling="" if node.refill is None else node.refill.reason,
            snapshot_index=LogIndex(0) if newest is None else newest.index,
            snapshot_size_bytes=0 if newest is None else newest.size_bytes,
            snapshot_under_way=snapshots.in_progress_index is not None,
            log_base_index=raft.base_index,
            log_bytes=node.wal.size_bytes,
            snapshot_bytes=node.snapshot_manager.sealed_bytes,
            disk_free_bytes=node.supplies.disk.left_bytes,
            disk_nearly_full=node.supplies.disk.is_short,
            data_dir=node.data_dir.path_text,
            data_dir_is_new=node.data_dir.is_new,
            members=self._cluster_members(),
            # Committed or not: a node that has just started does not know yet what is committed, and would seem able to go back.
            cluster_version=raft.configuration.version,
            cluster_version_max=replica.versions.newest,
            security=self.security(),
            shortages=self._shortages(),
            catches_up=raft.leader_id is not None and not node.has_caught_up,
            commit_p50_us=commit_p50_us,
            commit_p99_us=commit_p99_us,
            clock=replica.clock_status,
        )

    def members(self) -> MeshStatus:
        node, now_ns = self._node, monotonic_ns()
        configuration = node.replica.raft.configuration
        known = {name: _mesh_member(member, now_ns, configuration) for name, member in node.mesh.members.items()}
        unseen = {name: self._unseen(name) for name in configuration.members - known.keys()}
        return MeshStatus(node.identity.node_id, tuple(member for _, member in sorted((known | unseen).items())))

    def _unseen(self, node_id: NodeId) -> MeshMember:
        """A member of which this process has received nothing."""
        return MeshMember(
            node_id=node_id,
            address=self._node.book.address_of(node_id),
            state=UNSEEN,
            role=role_in(self._node.replica.raft.configuration, node_id).name.lower(),
            identity=DirectoryId(0),
            incarnation=0,
            since_ms=self._uptime_ms(),
            last_heard_ms=self._uptime_ms(),
        )

    def _shortages(self) -> tuple[Shortage, ...]:
        node = self._node
        others = (
            clients_shortage(*self.clients()),
            history_shortage(list(node.snapshot_manager.history.unusable), refuses_writes=node.replica.is_stuck),
        )
        return (*node.supplies.shortages, *filter(None, others))

    def _uptime_ms(self) -> int:
        return int((trio.current_time() - self._began_s) * 1000)

    def _cluster_members(self) -> tuple[MemberStatus, ...]:
        if addresses := self._node.book.addresses:
            return tuple(self._member_status(node_id) for node_id in sorted(addresses))
        return tuple(
            MemberStatus(node_id, address, voter=True, mesh_state=self._mesh_state(node_id))
            for node_id, address in self._serving()
        )

    def _mesh_state(self, node_id: NodeId) -> str:
        known = self._node.mesh.members.get(node_id)
        return "" if known is None else known.claim.state.name.lower()

    def _role(self) -> str:
        raft = self._node.replica.raft
        role, place = raft.role, role_in(raft.configuration, raft.node_id)
        return (role if role is not Role.FOLLOWER or place is MemberRole.VOTER else place).name.lower()

    def _serving(self) -> list[tuple[NodeId, str]]:
        """The members, those who vote first. A node that waits to be added has them from the mesh."""
        book = self._node.book
        if book.addresses:
            voters = self._node.replica.raft.configuration.voters
            members = sorted(book.addresses, key=lambda node_id: (node_id not in voters, node_id))
            return [(node_id, book.address_of(node_id)) for node_id in members]
        claims = [member.claim for _, member in sorted(self._node.mesh.members.items())]
        return [
            (claim.node_id, claim.address)
            for claim in claims
            if claim.role is MemberRole.VOTER and claim.state in LIVE_STATES
        ]

    def _recent_imbalance(self) -> int:
        ledger, now_s = self._node.replica.ledger, trio.current_time()
        index = ledger.applied_index
        known = self._imbalance_index
        if known is None or (known != index and now_s >= self._imbalance_due_s):
            self._imbalance, self._imbalance_index = ledger.imbalance(), index
            interval_s = max(IMBALANCE_INTERVAL_S, IMBALANCE_INTERVAL_S_PER_ACCOUNT * ledger.account_count)
            self._imbalance_due_s = now_s + interval_s
        return self._imbalance

    def _member_status(self, node_id: NodeId) -> MemberStatus:
        node = self._node
        raft, link = node.replica.raft, node.links.get(node_id)
        voter = role_in(raft.configuration, node_id) is MemberRole.VOTER
        progress = raft.progress.get(node_id) if node.replica.leads else None
        match_index = progress.match_index if progress is not None else LogIndex(0)
        refilling = raft.is_refilling if link is None else progress is not None and progress.refilling
        heard_s = None if link is None else link.last_heard_s
        return MemberStatus(
            node_id=node_id,
            address=node.book.address_of(node_id),
            voter=voter,
            match_index=match_index,
            rtt_us=0 if link is None else link.rtt_us,
            last_heard_ms=0 if heard_s is None else int((trio.current_time() - heard_s) * 1000),
            connected=link is None or link.connected,
            refilling=refilling,
            outside="" if link is None else link.refusal_reason,
            mesh_state=self._mesh_state(node_id),
            identity=self._directory_id_of(node_id),
            change=change_of(raft.configuration, node_id),
        )

    def _directory_id_of(self, node_id: NodeId) -> DirectoryId:
        identity = self._node.identity
        if node_id == identity.node_id:
            return identity.directory_id
        known = self._node.book.known_start(node_id)
        return DirectoryId(0) if known is None else known.directory_id


def change_of(now: Configuration, node_id: NodeId) -> str:
    """What an unfinished change does to a node's vote."""
    if not now.voters_outgoing or (node_id in now.voters) == (node_id in now.voters_outgoing):
        return ""
    return "arriving" if node_id in now.voters else "leaving"


def role_in(configuration: Configuration, node_id: NodeId) -> MemberRole:
    if node_id in configuration.voters or node_id in configuration.voters_outgoing:
        return MemberRole.VOTER
    return MemberRole.LEARNER if node_id in configuration.learners else MemberRole.OBSERVER


def _mesh_member(member: Member, now_ns: int, configuration: Configuration) -> MeshMember:
    claim = member.claim
    is_removed = configuration.is_former_member(claim.node_id, claim.directory_id)
    role = role_in(configuration, claim.node_id) if claim.role is MemberRole.LEARNER_ONLY else claim.role
    return MeshMember(
        node_id=claim.node_id,
        address=claim.address,
        state=claim.state.name.lower(),
        role=REMOVED if is_removed else role.name.lower(),
        identity=claim.directory_id,
        incarnation=claim.incarnation,
        since_ms=(now_ns - member.since_ns) // NS_PER_MS,
        last_heard_ms=(now_ns - member.last_heard_ns) // NS_PER_MS,
        rtt_us=0 if member.rtt_ns is None else member.rtt_ns // NS_PER_US,
        applied_index=claim.applied_index,
        digest=claim.digest,
        version=claim.version,
        labels=claim.labels,
    )
