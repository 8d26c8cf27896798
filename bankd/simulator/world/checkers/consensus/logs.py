"""Check that logs match, that a leader only appends, and that no committed entry is replaced (S4).

Two logs match if the same term at an index implies equal entries up to there. The checker remembers every entry that a
node ever wrote by its index and term, with the term before it. A node that writes the same index and term must write
the same bytes after the same term. By induction the logs are then equal up to there (paper 5.3, log matching), so whole
logs never need to be compared. A log that begins after a snapshot must begin in the committed log.

A node may replace a committed entry if it had not yet reached the term of the leader that committed it. Such a node did
not count towards the commit, and may still follow an older leader for a moment.

R1: the first entry of a term is a no-op. Otherwise a leader does not know what is committed (paper 8).

"Paper" is the Raft paper, and the ids refer to docs/reference/guarantees.md. A `Persist` is one write to the log. If it
has a `base`, the log restarts after that snapshot. `node.leads` is the term that the node leads, or 0.
"""

import attrs

from bankd.core.raft.messages import Entry, EntryType, SnapshotRef
from bankd.core.raft.ready import Persist
from bankd.simulator.world.checkers.log_records import CommittedLog, name
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.types import LogIndex, Term


class Logs:
    def __init__(self, committed_log: CommittedLog) -> None:
        self._committed_log = committed_log
        self._entries: dict[tuple[LogIndex, Term], tuple[Entry, Term]] = {}  # with the term of the entry before

    def written(self, node: NodeRecord, persist: Persist, term_before_write: Term) -> None:
        """A node writes entries to its log. `term_before_write` is its term before this write."""
        if persist.base is not None:
            self._check_base(node, persist.base)
            node.log.begin_after(persist.base.index)
        if persist.entries:
            self._check_entries(node, persist.entries, term_before_write)
            node.log.write(attrs.evolve(persist, base=None))

    def recovered(self, node: NodeRecord) -> None:
        """Check the log of a node that starts. `written` has seen all but entry 1, which a node writes at bootstrap."""
        for entry in node.log.between(LogIndex(0), LogIndex(1)):
            self._check_match(node, entry, Term(0))

    def _check_base(self, node: NodeRecord, base: SnapshotRef) -> None:
        if base.index <= node.commit_index:
            text = f"begins a new log after {base.index}, and {node.commit_index} is committed here"
            raise node.violation("S4", text)
        if not self._committed_log.has(base.index, base.term):
            raise node.violation("S4", f"begins a new log after {base.index}@{base.term}, which is not committed")

    def _check_entries(self, node: NodeRecord, entries: tuple[Entry, ...], term_before_write: Term) -> None:
        log, first = node.log, entries[0].index
        if first <= log.last_index:
            self._check_overwrite(node, entries[0], term_before_write)
        elif first != log.last_index + 1:
            raise node.violation("S4", f"writes entry {first} to a log that ends at {log.last_index}")
        previous_term = log.term_at(LogIndex(first - 1))
        for index, entry in enumerate(entries, first):
            if entry.index != index or entry.term < previous_term or entry.term > node.state.term:
                raise node.violation("S4", f"writes {name(entry)} at {index}, after term {previous_term}")
            self._check_match(node, entry, previous_term)
            previous_term = entry.term

    def _check_overwrite(self, node: NodeRecord, entry: Entry, term_before_write: Term) -> None:
        if entry.index <= node.commit_index:
            raise node.violation("S4", f"rewrites entry {entry.index}, and {node.commit_index} is committed here")
        replaced = node.log.term_at(entry.index)
        # `committed_in` has the term in which each entry was committed. It is a list that begins with entry 1.
        if (
            self._committed_log.has(entry.index, replaced)
            and term_before_write >= self._committed_log.committed_in[entry.index - 1]
        ):
            raise node.violation("S4", f"rewrites {entry.index}@{replaced}, which is committed elsewhere")
        if node.leads and node.log.last_term == node.leads:
            raise node.violation("S4", f"leads term {node.leads} and rewrites entry {entry.index}")
        # Within one term, only a conflict may truncate the log. An entry with the same term is no conflict (paper 5.3).
        if term_before_write == node.state.term and replaced == entry.term:
            raise node.violation("S4", f"cuts its log at {name(entry)}, to write that very entry again")

    def _check_match(self, node: NodeRecord, entry: Entry, previous_term: Term) -> None:
        known, known_previous = self._entries.setdefault((entry.index, entry.term), (entry, previous_term))
        if known_previous != previous_term:
            text = f"{name(entry)} follows term {previous_term} here and term {known_previous} elsewhere"
            raise node.violation("S4", text)
        if known is entry:  # This is the first entry that was seen with this index and term.
            if entry.term != previous_term and entry.type is not EntryType.NOOP and entry.index > 1:
                raise node.violation("R1", f"{name(entry)} opens a term and is not a no-op")
        elif known.body != entry.body or known.type is not entry.type:
            raise node.violation("S4", f"{name(entry)} is not the entry of that name elsewhere")
