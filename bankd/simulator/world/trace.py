"""Describe what happens in a run, and compute a digest of it.

   time (s)  world n1    n2    clients
   0.812340        n1->n2 append@4 after 1@4: 2@4, commit 1
   0.815020              n2 writes #3: 2@4
   0.902117                    c1.7 move t17 a1 a2 500

A note is indented to the column of its node (`raft_text` explains the words). Each column keeps its own last notes, so
a busy node does not displace those of a quiet one. Heartbeats are not shown, because they would fill the page. The
digest covers all notes, and a few numbers from each iteration of a node's event loop. Equal plans give equal digests,
in every process.
"""

from collections import deque
from collections.abc import Collection, Sequence
from hashlib import blake2b
from typing import Final

import attrs

from bankd.core.ledger.spilled import PageWanted, RowsWanted
from bankd.core.raft.messages import HeartbeatRequest, HeartbeatResponse
from bankd.core.replica.clocks import ClockMessage
from bankd.core.replica.comparison import DigestNotice
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects, Result
from bankd.core.replica.events import Event, PeerMessage, SnapshotFailed, SnapshotReceived, SnapshotSealed
from bankd.core.replica.read_ahead import ReadAhead
from bankd.errors import NodeError, Refusal
from bankd.simulator.world.checkers import Violation
from bankd.simulator.world.context import StartupState
from bankd.simulator.world.disk import Flip
from bankd.simulator.world.plans.plan import Request
from bankd.simulator.world.plans.text import fault_text, request_words
from bankd.simulator.world.raft_text import show_event, show_message, show_persist
from bankd.types import NodeId

WORLD: Final = "world"  # This column has what happens to no single node.
CLIENTS: Final = "clients"
COLUMN_WIDTH: Final = 6
COLUMNS_MAX: Final = 12  # Further columns are not indented any deeper.

Note = tuple[int, int, str, str]  # A note has a number, a time in nanoseconds, a column and a text.


class Trace:
    def __init__(self, columns: Sequence[str], notes_kept: int = 40) -> None:
        """Each column keeps its last `notes_kept` notes."""
        self._notes: dict[str, deque[Note]] = {column: deque(maxlen=notes_kept) for column in (WORLD, *columns)}
        self._count = 0
        self._hash = blake2b(digest_size=8)

    def note(self, now_ns: int, column: str, words: str) -> None:
        self._count += 1
        self._notes[column].append((self._count, now_ns, column, words))
        self.count(now_ns, column, words)

    def fault_began(self, now_ns: int, fault: attrs.AttrsInstance) -> None:
        self.note(now_ns, WORLD, fault_text(fault))

    def count(self, *values: object) -> None:
        """Add these values to the digest."""
        self._hash.update(f"{values}\n".encode())

    @property
    def digest(self) -> str:
        return self._hash.hexdigest()

    def lines(self, among: Collection[str] | None = None) -> list[str]:
        """Return the last notes of the world and of these columns, or of all columns. The oldest comes first."""
        columns = [column for column in self._notes if among is None or column in among or column == WORLD]
        indents = {column: " " * COLUMN_WIDTH * min(position, COLUMNS_MAX) for position, column in enumerate(columns)}
        notes = sorted(note for column in columns for note in self._notes[column])
        head = "   time (s)  " + "".join(column.ljust(COLUMN_WIDTH) for column in columns).rstrip()
        return [head, *(f"{at_ns / 1e9:11.6f}  {indents[column]}{words}" for _, at_ns, column, words in notes)]

    def report(self, violation: Violation, step: int) -> str:
        """Return a report that says what was violated, where and when, followed by the last notes."""
        where = f" on {violation.node}" if violation.node else ""
        head = f"{violation.invariant} violated{where} at {violation.at_ns / 1e9:.6f} s, step {step}: {violation.text}"
        return "\n".join([head, "", *self.lines(self._concerned(violation))])

    def _concerned(self, violation: Violation) -> Collection[str] | None:
        """Return the columns to show in the report of this violation, or None for all columns."""
        return None


class ReplicaTrace(Trace):
    """Watches a cluster of replicas (`context.Watcher`)."""

    def __init__(self, nodes: Sequence[str], notes_kept: int = 40) -> None:
        super().__init__((*nodes, CLIENTS), notes_kept)

    def process_started(self, now_ns: int, node: NodeId, replica: Replica, found: StartupState) -> None:
        recovered, state = found.recovered, found.recovered.hard_state
        restored = "" if found.restored is None else f"from snapshot {found.restored.index}, "
        log = f"log {recovered.base_index or ''}..{recovered.last_index}"
        self.note(now_ns, node, f"{node} starts {restored}{log}, term {state.term} vote {state.voted_for or 'none'}")

    def turned(self, now_ns: int, node: NodeId, replica: Replica, events: Sequence[Event], effects: Effects) -> None:
        """Describe one iteration of a node's event loop. A snapshot is "sealed" once it is complete and durable."""
        raft = replica.raft
        self.count(now_ns, node, len(events), raft.term, raft.commit_index, len(effects.send_now))
        for handled in events:
            if isinstance(handled, SnapshotSealed | SnapshotReceived):
                did = "sealed" if isinstance(handled, SnapshotSealed) else "received"
                size = f"{handled.snapshot.size_bytes} bytes"
                self.note(now_ns, node, f"{node} {did} snapshot {handled.snapshot.index}: {size}")
            elif isinstance(handled, SnapshotFailed):
                self.note(now_ns, node, f"{node} gave up its snapshot: {handled.reason}")
        if effects.snapshot_due is not None:
            self.note(now_ns, node, f"{node} begins snapshot {effects.snapshot_due.index}")
        for wanted in effects.wanted:
            if isinstance(wanted, RowsWanted):
                words = " ".join((*wanted.ids, *wanted.request_ids))
            else:
                words = f"from row {wanted.begin}" if isinstance(wanted, PageWanted) else "past balances"
            self.note(now_ns, node, f"{node} reads history files: {words}")
        for event in effects.events:
            self.note(now_ns, node, show_event(node, event))
        for persist in effects.persists:
            for words in show_persist(node, persist):
                self.note(now_ns, node, words)
        for message in effects.send_now:
            self._sent(now_ns, node, message)

    def _sent(self, now_ns: int, node: NodeId, message: PeerMessage) -> None:
        if isinstance(message, DigestNotice):
            self.note(now_ns, node, f"{node}->{message.to} digest of {message.index}")
        elif isinstance(message, ReadAhead):
            self.note(now_ns, node, f"{node}->{message.to} read {len(message.ids)} ids ahead")
        elif not isinstance(message, HeartbeatRequest | HeartbeatResponse | ClockMessage):
            self.note(now_ns, node, show_message(message))

    def durable(self, now_ns: int, node: NodeId, write_seq: int) -> None:
        self.note(now_ns, node, f"{node} has #{write_seq} on disk")

    def process_ended(self, now_ns: int, node: NodeId, why: str) -> None:
        self.note(now_ns, node, f"{node} ends: {why}")

    def start_refused(self, now_ns: int, node: NodeId, error: NodeError) -> None:
        self.note(now_ns, node, f"{node} does not start: {error.reason}")

    def called(self, now_ns: int, client: int, operation: int, request: Request) -> None:
        self.note(now_ns, CLIENTS, " ".join([f"c{client}.{operation}", *request_words(request)]))

    def answered(self, now_ns: int, client: int, operation: int, result: Result | None) -> None:
        answer = "no answer" if result is None else result.reason if isinstance(result, Refusal) else str(result)
        self.note(now_ns, CLIENTS, f"c{client}.{operation} gets {answer}")

    def bit_flipped(self, now_ns: int, node: NodeId, flip: Flip) -> None:
        self.note(now_ns, node, f"{node} rots: {flip}")

    def repaired(self, now_ns: int) -> None:
        self.note(now_ns, WORLD, "everything is repaired")
