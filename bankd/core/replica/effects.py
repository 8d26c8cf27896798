"""What a replica asks its driver to do, as plain values.

The replica does no I/O. `Replica.ready()` returns `Effects`, and the driver carries them out and reports back with the
events of events.py.

`send_now` and `persists` can be carried out in any order, or at the same time. Messages that must wait for a write are
in that write (`Persist.then_send`). A call's `reply_to`, the driver's handle for the caller, comes back exactly once,
with the final answer. Snapshots are written and read in the background; nothing here waits for them.
"""

from collections.abc import Callable
from typing import NamedTuple

import attrs

from bankd.core.ledger.commands import Outcome
from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.queries import Answer
from bankd.core.ledger.spilled import Wanted
from bankd.core.raft.ready import ChunkReceived, ChunkWanted, Persist, RaftEvent
from bankd.core.replica import refusals
from bankd.core.replica.comparison import DigestsDiffer, Diverged
from bankd.core.replica.events import PeerMessage, ReplyTo
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import Refusal
from bankd.status import ClusterVersion, DigestReport, LeadershipMoved, MembershipReport, SnapshotTaken
from bankd.types import LogIndex, Term, TimeNs
from bankd.values.classes import value_class


@value_class
class ReadDone:
    """An answer, the index of the state it comes from, and the maximum age of that state (0 if linearizable)."""

    answer: Answer
    index: LogIndex
    age_ms: int = 0


Result = (
    Outcome | ReadDone | DigestReport | LeadershipMoved | MembershipReport | ClusterVersion | SnapshotTaken | Refusal
)
ReplicaEvent = RaftEvent | DigestsDiffer  # for logs
AnswerCall = Callable[[ReplyTo, Result], None]  # answers a call


class Reply(NamedTuple):  # one per call on the hot path, hence a plain tuple
    reply_to: ReplyTo
    result: Result


def redact_state(reply: Reply) -> Reply:
    """Return the reply if it does not depend on this node's state, else a refusal in its place.

    A replica uses this once it knows that its state is wrong. A write is then committed, but its computed outcome
    cannot be trusted, so the client is told "outcome unknown".
    """
    match reply.result:
        case Refusal() | LeadershipMoved() | MembershipReport() | ClusterVersion():
            return reply
        case ReadDone() | DigestReport() | SnapshotTaken():
            return Reply(reply.reply_to, refusals.quarantined())
        case _:
            return Reply(reply.reply_to, refusals.outcome_unknown(None))


@attrs.frozen(eq=False)
class SnapshotDue:
    """Write the state after the entry at `index` to a snapshot, in the background.

    The driver answers with `SnapshotSealed` once the snapshot is durable, or with `SnapshotFailed`; until then there is
    no other `SnapshotDue`.
    """

    index: LogIndex
    term: Term
    time_ns: TimeNs
    commands_bytes: int  # the total size of the commands up to `index`
    configuration: bytes  # the body of the newest CONFIG entry up to `index`
    state: FrozenState
    version: int = CLUSTER_VERSION_FIRST  # the cluster version of that configuration, which decides the format


@value_class
class Effects:
    send_now: tuple[PeerMessage, ...] = ()  # messages that need not wait for the disk
    persists: tuple[Persist, ...] = ()  # writes to the Raft log; report them with `Persisted`
    replies: tuple[Reply, ...] = ()
    events: tuple[ReplicaEvent, ...] = ()
    snapshot_due: SnapshotDue | None = None
    chunks_wanted: tuple[ChunkWanted, ...] = ()  # to read; answer each with a `ChunkRead`
    chunks_received: tuple[ChunkReceived, ...] = ()  # to store in order, then `ChunkWritten`
    more: bool = False  # more work is waiting: call ready() again soon, without an event
    diverged: Diverged | None = None  # set once: stop this replica, and fetch the state from another node
    wanted: tuple[Wanted, ...] = ()  # to read from history files; answer each with a `HistoryRead`


NO_EFFECTS = Effects()
