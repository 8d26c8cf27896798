"""Check that the cluster version never decreases, and rises only if all members support it (S5, `core.versions`).

A run mixes an old and a new release of bankd. A node's `version_max` is the highest cluster version that its release
can read. The codes of the rules, such as S5 and K14, are in docs/reference/guarantees.md and docs/reference/rules.md.

- A leader writes each command under the version of the newest configuration in its log, and never below the floor. If
  it runs the old release, it writes at most that release's version.
- A leader raises the version above the floor only if it knows from its connections that every other member supports
  the new version. All its other configurations keep the version.
- A node does not connect to a peer whose release cannot read the version that the node knows to be committed.
- A snapshot has the version of its index.

A node stops at an entry if and only if its release cannot read that entry's version (K14). That may happen only after a
downgrade. A member that has always run the old release keeps the version from being raised, so it never meets such an
entry.
"""

from collections.abc import Collection, Sequence

from bankd.core.raft.messages import Entry, EntryType
from bankd.core.replica.core import Replica
from bankd.core.replica.events import Event, PeerConnected, PeerUnreachable
from bankd.core.versions import CLUSTER_VERSION_FIRST, CLUSTER_VERSION_FLOOR
from bankd.errors import UnknownEntryVersion
from bankd.simulator.world.checkers.log_records import configuration_in
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord, Violation
from bankd.simulator.world.plans.plan import NEW_VERSION, OLD_VERSION, Downgrade, Fault, Plan, Upgrade
from bankd.types import LogIndex, NodeId


class Versions:
    """The checker. The simulator calls the method for each event, which raises a Violation if a rule is broken."""

    def __init__(self, plan: Plan, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self._raises_version = plan.raises_version and not plan.stays_down
        self._highest_written = CLUSTER_VERSION_FIRST  # the highest version of any entry, including configurations
        self._ran_new_release = set(plan.upgraded)
        self._reported: dict[NodeId, dict[NodeId, int]] = {}  # by node: the version that each connected peer reads
        for node in plan.nodes:
            cluster.nodes[node].version_max = plan.version_of(node)

    # Releases

    def fault_began(self, fault: Fault) -> None:
        if isinstance(fault, Upgrade | Downgrade):
            is_new = isinstance(fault, Upgrade)
            self._cluster.nodes[fault.node].version_max = NEW_VERSION if is_new else OLD_VERSION

    def process_started(self, node: NodeRecord, replica: Replica) -> None:
        node.version_max = replica.versions.newest
        self._reported[node.name] = {}
        if node.version_max > OLD_VERSION:
            self._ran_new_release.add(node.name)

    def process_ended(self, node: NodeRecord, why: str) -> None:
        """If a node has stopped at an unreadable entry, check that it has been downgraded below a written version."""
        if why != UnknownEntryVersion.reason:
            return
        if node.version_max >= self._highest_written:
            raise node.violation("K14", f"ends at an entry, and reads cluster version {node.version_max}, the highest")
        if node.name not in self._ran_new_release:
            raise node.violation(
                "S5", f"is to apply an entry of cluster version {self._highest_written}, and never read it"
            )

    # The steps of a running node

    def stepped(self, node: NodeRecord, events: Sequence[Event]) -> None:
        """Check the connections among the events that a node has handled, and note which version each peer reads."""
        reported = self._reported[node.name]
        for event in events:
            if type(event) is PeerUnreachable:
                reported.pop(event.peer, None)
            elif type(event) is PeerConnected:
                reported[event.peer] = event.version_max
                version = node.log.version_at(node.commit_index)
                if event.version_max < version:
                    text = (
                        f"connects with {event.peer}, which reads {event.version_max}, under cluster version {version}"
                    )
                    raise node.violation("S5", text)

    def appended(self, node: NodeRecord) -> None:
        """Check the versions of the configurations that a leader has just appended."""
        before, *others = node.log.configurations_since(node.configuration_index)
        for after in others:
            [entry] = node.log.between(LogIndex(after.index - 1), after.index)
            written = configuration_in(entry.body).version
            version = before.members.version
            if written < version:
                raise node.violation("S5", f"writes cluster version {written} at {entry.index}, after {version}")
            if written > version:
                old_configuration, new_configuration = before.members, after.members
                self._check_raise(node, written, old_configuration.members | new_configuration.members)
            self._highest_written = max(self._highest_written, written)
            before = after

    def _check_raise(self, node: NodeRecord, version: int, members: Collection[NodeId]) -> None:
        reported = self._reported[node.name]
        others = sorted(set(members) - {node.name})
        if old := [peer for peer in others if reported.get(peer, CLUSTER_VERSION_FLOOR) < version]:
            raise node.violation(
                "S5", f"raises the cluster version to {version}, and no connection shows that {old} read it"
            )

    def applied(self, node: NodeRecord, before: LogIndex) -> None:
        """Check that a node's release can read the entries after `before`, which the node has just applied."""
        if node.version_max < self._highest_written:
            for entry in self._cluster.committed_log[before : node.applied_index]:
                # The second byte of a command entry is its cluster version.
                if entry.type is EntryType.COMMANDS and entry.body[1] > node.version_max:
                    text = (
                        f"applies entry {entry.index} of cluster version {entry.body[1]}, and reads {node.version_max}"
                    )
                    raise node.violation("K14", text)

    def proposed(self, node: NodeRecord, entries: Sequence[Entry]) -> None:
        """Check that a leader's new entries have the right version."""
        for entry in entries:
            written = entry.body[1]  # the entry's cluster version
            version = min(node.log.version_at(entry.index), node.version_max)
            if written != version:
                text = f"writes entry {entry.index} under cluster version {written}, which is {version} there"
                raise node.violation("S5", text)
            self._highest_written = max(self._highest_written, written)
            if written < CLUSTER_VERSION_FLOOR:
                raise node.violation(
                    "S5", f"writes entry {entry.index} under cluster version {written}, below the floor"
                )

    # The end

    def finish(self, healthy: Collection[NodeId]) -> None:
        """Check that the version is the newest, if the plan has an operator raise it after the faults have ended.

        That can be expected only if no membership change is in progress, and all members are `healthy`: they run and
        have lost nothing.
        """
        newest = self._cluster.committed_log.newest.members
        is_possible = self._raises_version and newest.members <= set(healthy) and not newest.voters_outgoing
        if is_possible and newest.version < NEW_VERSION:
            raise Violation(
                "V1", f"the cluster version is {newest.version} at the end, and every member reads the newest"
            )
