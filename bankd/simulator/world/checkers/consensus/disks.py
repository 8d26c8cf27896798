"""Check that after a crash the disk has every durable write, and a prefix of the writes in progress (D1).

The term on a disk never decreases. A restarting node may find one of a few states: the durable one, the durable one
with the first write in progress, with the first two, and so on. The start of the log may be missing up to the node's
`covered_index`, because both of its newest snapshots include those entries. If the log does not reach the snapshot that
the node starts from, the node begins a new log after the snapshot. That happens after a crash between installing a
snapshot and writing the log.

If an injected fault replaces a data directory, the checker accepts its content, and other checkers test the
consequences. A flipped bit is different: the node must detect the damage, and continue without the damaged file. If the
log is damaged, the node begins an empty log and reports that it needs a refill. The node must still have its durable
term and vote. `refills` checks what a node may do during a refill.

D2: a process that has ended does nothing more, and never reports a write that its disk had not confirmed. The simulator
itself ends a process whose disk fails. So only tests of real processes can check that a node exits in that case.

See docs/reference/guarantees.md for codes such as D1 and S2.
"""

from collections.abc import Iterator

from bankd.core.raft.messages import HardState, SnapshotRef
from bankd.core.raft.ready import Persist
from bankd.simulator.world.checkers.consensus.elections import Elections
from bankd.simulator.world.checkers.consensus.logs import Logs
from bankd.simulator.world.checkers.consensus.refills import Refills
from bankd.simulator.world.checkers.consensus.sent_messages import SentMessages
from bankd.simulator.world.checkers.log_records import Log, name
from bankd.simulator.world.checkers.records import ClusterRecord, DiskContent, NodeRecord
from bankd.simulator.world.context import StartupState
from bankd.storage.log.recovery import Recovered
from bankd.types import LogIndex, Term


class Disks:
    def __init__(
        self, cluster: ClusterRecord, logs: Logs, elections: Elections, messages: SentMessages, refills: Refills
    ) -> None:
        self._cluster = cluster
        self._refills = refills
        self._logs = logs
        self._elections = elections
        self._messages = messages

    # Writes

    def written(self, node: NodeRecord, persist: Persist) -> None:
        """Record a write that a node has begun. Check that it lowers no term, and changes no vote within a term."""
        state, before = persist.hard_state, node.state
        if state is not None:
            if state.term < before.term:
                raise node.violation("S2", f"its term falls from {before.term} to {state.term}")
            if state.term == before.term and before.voted_for not in (None, state.voted_for):
                text = f"voted for {before.voted_for} in term {state.term}, and now for {state.voted_for}"
                raise node.violation("S2", text)
            node.state = state
        self._logs.written(node, persist, before.term)
        node.writes.append(persist)

    def durable(self, node: NodeRecord, write_seq: int) -> bool:
        """Record that all writes up to this number are durable, and check the messages that waited for them.

        Return whether the node began a new log.
        """
        if not node.running:
            raise node.violation("D2", f"write {write_seq} completes for a process that has ended")
        has_new_log = False
        while node.writes and node.writes[0].write_seq <= write_seq:
            persist = node.writes.popleft()
            node.durable.write(persist)
            has_new_log |= persist.base is not None
            if persist.hard_state is not None:
                node.durable_state = persist.hard_state
                self._elections.voted(node, persist.hard_state)
            for message in persist.then_send:
                self._messages.sent(node, message)
        return has_new_log

    # Starts

    def process_started(self, node: NodeRecord, found: StartupState, before: DiskContent) -> None:
        """Check the state that a process started with, and record it as durable.

        `found` is what the process has read from its disk. `before` is what was durable until then.
        """
        recovered = found.recovered
        had_nothing_to_lose = node.durable_state.term == 0
        is_whole = had_nothing_to_lose or _is_prefix(node, found)  # No durable write is missing.
        has_new_log = found.refilling and _is_new_log(node, found)
        # A node may lack durable writes only if it knows that and refills, or if a fault replaced its directory.
        may_have_lost_writes = has_new_log or self._cluster.is_replaced(node)
        if not is_whole and not may_have_lost_writes:
            raise node.violation("D1", _what_is_wrong(node, recovered))
        self._refills.process_started(node, found, before, is_whole=is_whole)
        if has_new_log:
            node.covered_index = recovered.base_index
        node.log = node.durable.replaced(recovered.base_index, recovered.entries)
        node.durable = node.log.copy()
        node.state = node.durable_state = recovered.hard_state
        node.writes.clear()
        self._logs.recovered(node)
        self._elections.voted(node, recovered.hard_state)


def _is_prefix(node: NodeRecord, found: StartupState) -> bool:
    """Whether the disk has the durable state with the first few writes in progress applied to it."""
    recovered = found.recovered
    for log, state in _candidates(node, found.restored):
        is_same = (state, log.last_index) == (recovered.hard_state, recovered.last_index)
        is_covered = recovered.base_index <= max(log.base_index, node.covered_index)
        if is_same and is_covered and tuple(log.between(recovered.base_index, log.last_index)) == recovered.entries:
            return True
    return False


def _candidates(node: NodeRecord, restored: SnapshotRef | None) -> Iterator[tuple[Log, HardState]]:
    """Yield the logs and hard states that a start may find.

    If a log does not reach the restored snapshot, the node begins a new log after that snapshot.
    """
    log, state = node.durable.copy(), node.durable_state
    for write in [None, *node.writes]:  # None stands for the durable state alone.
        if write is not None:
            log.write(write)
            state = write.hard_state or state
        if restored is None or log.has(restored.index, restored.term):
            yield log, state
        else:
            yield log.replaced(restored.index, ()), _raised_to_term(state, restored.term)


def _is_new_log(node: NodeRecord, found: StartupState) -> bool:
    """Whether the node has begun an empty log after its restored snapshot, if any, and has kept its term and vote.

    The term and vote must be the durable ones, or those of a write in progress. The snapshot may raise the term.
    """
    recovered = found.recovered
    base = SnapshotRef(LogIndex(0), Term(0), 0, b"") if found.restored is None else found.restored
    written = [node.durable_state, *(write.hard_state for write in node.writes if write.hard_state is not None)]
    states = [_raised_to_term(state, base.term) for state in written]
    return (recovered.base_index, recovered.entries) == (base.index, ()) and recovered.hard_state in states


def _what_is_wrong(node: NodeRecord, recovered: Recovered) -> str:
    """Describe the first difference between the recovered state and the durable one, for a violation of D1."""
    if _rank(recovered.hard_state) < _rank(node.durable_state):
        return f"forgot {node.durable_state}, which was durable, and has {recovered.hard_state}"
    base, covered = recovered.base_index, max(node.durable.base_index, node.covered_index)
    if base > covered and base not in [snapshot.index for snapshot in node.snapshots]:
        return f"has a log that begins after {base}, and two snapshots cover {covered} entries of it"
    # A write in progress may have replaced the durable entries from its first index on. Compare only the earlier ones.
    untouched_ends = [LogIndex(write.entries[0].index - 1) for write in node.writes if write.entries]
    for entry in node.durable.between(base, min(untouched_ends, default=node.durable.last_index)):
        if entry.index > recovered.last_index:
            return f"lost {name(entry)}, which was durable; its log ends at {recovered.last_index}"
        if recovered.entry_at(entry.index) != entry:
            return f"has {name(recovered.entry_at(entry.index))} where {name(entry)} was durable"
    end = f"a log to {recovered.last_index} and {recovered.hard_state}"
    return f"has {end}: no prefix of what was written amounts to that"


def _raised_to_term(state: HardState, term: Term) -> HardState:
    """Return the hard state of a new log that begins after a snapshot of this term."""
    return state if state.term >= term else HardState(term)


def _rank(state: HardState) -> tuple[int, bool]:
    """Return a sort key for hard states: by term, and within a term a vote comes after no vote."""
    return state.term, state.voted_for is not None
