"""What a Raft node reports about itself: for its driver, for the replica, and for operators.

A node uses the newest configuration in its log, committed or not. So different nodes *may use* the newest committed
configuration, or any later one.
"""

from bankd.core.raft.configurations import Addresses, ConfigurationCodec, ConfigurationEntry
from bankd.core.raft.messages import Configuration, Entry
from bankd.core.raft.progress import ProgressView
from bankd.core.raft.ready import Role
from bankd.core.raft.replication import Replication
from bankd.core.raft.state import State
from bankd.types import LogIndex, NodeId, Term


class RaftStatus:
    """The read-only part of `Raft`. It is a live view, whose values can change with every event."""

    __slots__ = ("_replication", "_state")

    def __init__(self, state: State, replication: Replication) -> None:
        self._state = state
        self._replication = replication

    @property
    def node_id(self) -> NodeId:
        return self._state.node_id

    @property
    def role(self) -> Role:
        return self._state.role

    @property
    def leads(self) -> bool:
        return self._state.leads

    @property
    def term(self) -> Term:
        return self._state.term

    @property
    def leader_id(self) -> NodeId | None:
        """The leader that this node knows, itself if it leads."""
        return self._state.leader_id

    @property
    def last_index(self) -> LogIndex:
        return self._state.log.last_index

    @property
    def commit_index(self) -> LogIndex:
        return self._state.log.commit_index

    @property
    def stable_index(self) -> LogIndex:
        """The last index that is durable on this node."""
        return self._state.log.stable_index

    @property
    def base_index(self) -> LogIndex:
        """The log in memory starts after this index. 0: it is complete."""
        return self._state.log.base_index

    def entries_after(self, index: LogIndex, bytes_max: int) -> tuple[Entry, ...]:
        """Return the entries after `index` that fit in `bytes_max`, and at least one if there is one."""
        assert index >= self.base_index, f"the log begins after {self.base_index}, and not after {index}"
        return self._state.log.slice(LogIndex(index + 1), bytes_max)[0]

    def is_disk_stalled(self, ticks: int) -> bool:
        """Whether the disk has had work for at least `ticks`, and has completed none of it."""
        return self._state.writes.is_stalled(self._state.now_tick, ticks)

    @property
    def is_refilling(self) -> bool:
        """Whether this node lost entries that it had acknowledged, and does not count in a quorum yet."""
        return self._state.refill is not None

    @property
    def applies_backlog(self) -> bool:
        """Whether so many committed entries wait to be applied that this node cannot lead (`set_applies_backlog`)."""
        return self._state.applies_backlog

    @property
    def configuration(self) -> Configuration:
        """The configuration that this node uses: the newest in its log. Joint while the voters change."""
        return self._state.configuration

    @property
    def configuration_index(self) -> LogIndex:
        """The index of the entry or snapshot that holds `configuration`. It may not be committed yet."""
        return self._state.configurations.newest.index

    @property
    def added_index(self) -> LogIndex:
        """For a voter, the index of a committed configuration that lists its present data directory. Otherwise 0.

        Suppose that this node lost its disk, and was added to the cluster again with a new directory. A peer may still
        know only the old directory, and learns from this index that the node was added again. A founding member, whose
        `joined_with` is None, always reports 0, because its directory may belong to a second cluster with the same id.
        """
        state = self._state
        if state.joined_with is None:
            return LogIndex(0)
        return state.configurations.added_index(state.node_id, state.joined_with)

    @property
    def leads_without_noop(self) -> bool:
        return self._state.options.leads_without_noop

    @property
    def configuration_codec(self) -> ConfigurationCodec:
        return self._state.configurations.codec

    @property
    def committed_version(self) -> int:
        """The cluster version of the newest configuration that is known to be committed (see `core.versions`)."""
        return self._committed_configuration.configuration.version

    @property
    def committed_configuration_index(self) -> LogIndex:
        """The index of the entry or snapshot that holds the newest committed configuration."""
        return self._committed_configuration.index

    @property
    def _committed_configuration(self) -> ConfigurationEntry:
        return self._state.configurations.possible(self._state.log.commit_index)[0]

    @property
    def addresses(self) -> Addresses:
        """The addresses of the members of `configuration`."""
        return self._state.addresses

    @property
    def possible_members(self) -> Addresses:
        """The address of every member of any configuration that some node may use, this node included.

        The driver keeps connections to all of them.
        """
        possible = self._state.configurations.possible(self._state.log.commit_index)
        return {name: address for entry in possible for name, address in entry.addresses.items()}

    @property
    def can_serve(self) -> bool:
        """Whether this node leads and has committed an entry of its term."""
        return self._replication.can_serve

    def is_spare(self, peer: NodeId) -> bool:
        """Whether this node leads, and its last commit reached a quorum without `peer`.

        The next commit will most likely not need that peer either.
        """
        return self._replication.is_spare(peer)

    @property
    def ticks_until_heartbeat(self) -> int:
        """The number of ticks, at least 1, until this leader sends heartbeats again."""
        return self._replication.ticks_until_heartbeat

    @property
    def progress(self) -> dict[NodeId, ProgressView]:
        """The leader's view of the other members; empty on other nodes."""
        return self._replication.progress_views()
