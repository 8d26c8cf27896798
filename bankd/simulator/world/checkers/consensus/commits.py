"""Check that all nodes commit the same sequence of entries, here called the committed log (S4, S1).

The committed log only grows, a quorum has each entry on disk, and every leader has the whole committed log.

The committed log grows when a leader's commit index passes its end. The checker then counts which nodes have the last
new entry on disk. They must be a quorum in one of the configurations that the leader had in this turn of its event
loop, and the entry must be of the term that the node leads (Raft paper 5.4.2, figure 8). All other nodes may commit
only entries that are in the committed log.

Committed entries must stay on the disks of a majority, in logs or covered by durable snapshots. The majority is that of
the newest committed configuration. During a change it is a majority of the new voters or, if the change is abandoned,
of the old ones.

The first entry is committed from the start.

S1 says that no acknowledged write is lost, and S4 that no committed entry is rewritten (docs/reference/guarantees.md).
"""

from bisect import bisect_left

from bankd.core.raft.messages import Entry
from bankd.simulator.world.checkers.log_records import is_quorum, name
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord, Violation
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.types import LogIndex, NodeId


class Commits:
    def __init__(self, cluster: ClusterRecord, bank: Bank) -> None:
        self._cluster = cluster
        self._bank = bank
        self._committed_log = cluster.committed_log
        self.seen_ns: list[int] = []  # when each entry was first seen as committed

    def advanced(self, node: NodeRecord, commit_index: LogIndex) -> None:
        """A node's commit index changed."""
        before = node.commit_index
        log = node.log
        committed_log = self._committed_log
        if commit_index < before:
            raise node.violation("S4", f"its commit index falls from {before} to {commit_index}")
        if commit_index > log.last_index:
            raise node.violation("S4", f"commits {commit_index} and has a log that ends at {log.last_index}")
        for logged, committed in zip(
            log.between(before, commit_index), committed_log[before:commit_index], strict=False
        ):
            if logged.term != committed.term:
                raise node.violation("S4", f"commits {name(logged)}, and {name(committed)} was committed")
        if commit_index > len(committed_log):
            self._grow(node, commit_index)
        node.commit_index = commit_index

    def elected(self, node: NodeRecord) -> None:
        """A leader must have every entry that was committed in an earlier term (paper 5.4, leader completeness)."""
        # `node.leads` is the leader's term, so `end` counts the entries that were committed in earlier terms.
        end = bisect_left(self._committed_log.committed_in, node.leads)
        last = self._committed_log[end - 1]
        if end and not node.log.has(last.index, last.term):
            raise node.violation("S4", f"leads term {node.leads} without {name(last)}, which is committed")

    def check_kept(self) -> None:
        """Check that the committed entries are still on the disks of a majority.

        Data that the simulation has destroyed on purpose counts as still present.
        """
        members = self._cluster.members
        kept = max(self._kept_by(voters) for voters in (members.voters, members.voters_outgoing) if voters)
        if kept < len(self._committed_log):
            lost = name(self._committed_log[kept])
            raise Violation("S1", f"{lost} is committed, and neither logs nor snapshots of a majority hold it any more")

    def _kept_by(self, voters: frozenset[NodeId]) -> int:
        """Return the index up to which a majority of these voters holds the committed log."""
        cluster = self._cluster
        # `counted` lists the disks of a voter, including those that the simulation has destroyed. `reach` is the index
        # up to which one disk holds the committed log. Each voter counts with its best disk. If three voters reach 5, 7
        # and 9, a majority holds the committed log up to 7, the lower median.
        reached = sorted(max(map(cluster.reach, cluster.nodes[voter].counted), default=0) for voter in voters)
        return reached[(len(reached) - 1) // 2]

    def _grow(self, node: NodeRecord, commit_index: LogIndex) -> None:
        entries = node.log.between(LogIndex(len(self._committed_log)), commit_index)
        last = entries[-1]
        if commit_index > 1:  # The first entry needs no quorum.
            self._check_quorum(node, last)
        for entry in entries:
            self._committed_log.append(entry)
            self.seen_ns.append(self._cluster.now_ns)
            self._committed_log.committed_in.append(last.term)
            self._bank.apply(entry)

    def _check_quorum(self, node: NodeRecord, last: Entry) -> None:
        if last.term != node.led:  # `led` is the last term that this process led, or 0.
            why = f" by counting, and leads term {node.led}" if node.led else ", which no leader has committed"
            raise node.violation("S4", f"commits {name(last)}{why}")
        holders = self._cluster.holders(last)
        configurations_of_turn = node.log.configurations_since(node.configuration_index)
        if not any(is_quorum(configuration.members, holders) for configuration in configurations_of_turn):
            raise node.violation("S1", f"commits {name(last)}, which is durable on {holders or 'no node'} alone")
