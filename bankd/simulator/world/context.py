"""The state that the components of a simulated cluster share, and the interface of the watchers that observe a run."""

from collections.abc import Callable, Sequence
from typing import Protocol

import attrs

from bankd.core.raft.messages import SnapshotRef
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects, Result
from bankd.core.replica.events import Event
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.errors import NodeError
from bankd.simulator.world.clocks import EventQueue
from bankd.simulator.world.disk import Flip, SimDisk
from bankd.simulator.world.network import Network
from bankd.simulator.world.plans.plan import Fault, Request
from bankd.storage.files.file_names import HISTORY
from bankd.storage.log.recovery import Recovered, segment_names
from bankd.storage.log.segment import first_index_of
from bankd.storage.replica.start import Opened
from bankd.types import DirectoryId, LogIndex, NodeId


@attrs.frozen
class StartupState:
    """What a process found on its disk. `snapshots` has those that are not known to be damaged, the newest first."""

    recovered: Recovered  # This has the log, the term and the vote.
    snapshots: tuple[SnapshotRef, ...] = ()
    restored: SnapshotRef | None = None  # The process begins with the state in this snapshot.
    segments: tuple[LogIndex, ...] = ()  # These are the first indexes of the log's files.
    refilling: bool = False  # The node knows that it lost data, and counts for no quorum until a leader refills it.
    copied: bool = False  # The node is refilling because its directory may be an older copy.
    directory_id: DirectoryId = DirectoryId(0)
    restored_version: int = CLUSTER_VERSION_FIRST  # The restored snapshot has the format of this version.
    read_history_file: Callable[[str], bytes | None] = lambda name: None  # It returns the durable content.


def startup_state_of(opened: Opened, disk: SimDisk) -> StartupState:
    restored = opened.restored
    return StartupState(
        recovered=opened.recovered,
        snapshots=opened.store.snapshots,
        restored=None if restored is None else restored.snapshot,
        segments=tuple(first_index_of(name) for name in segment_names(disk, opened.data_dir.wal_dir)),
        refilling=opened.refill is not None,
        copied=opened.copied,
        directory_id=opened.identity.directory_id,
        restored_version=CLUSTER_VERSION_FIRST if restored is None else restored.state.header.cluster_version,
        read_history_file=lambda name: disk.durable_content(opened.data_dir.path / HISTORY / name),
    )


class Watcher(Protocol):
    """Observes every event of a run, in order. `checkers.Checkers` and `trace.ReplicaTrace` are watchers.

    `turned` reports one iteration of a node's event loop: the events that the replica handled, and the effects that it
    asks for. `durable` reports that the node's log writes up to `write_seq` are synced. `operation` numbers a client's
    attempt, and its `result` is None if the outcome is unknown. `repaired` reports that the phase with faults is over.
    """

    def process_started(self, now_ns: int, node: NodeId, replica: Replica, found: StartupState) -> None: ...
    def turned(
        self, now_ns: int, node: NodeId, replica: Replica, events: Sequence[Event], effects: Effects
    ) -> None: ...
    def durable(self, now_ns: int, node: NodeId, write_seq: int) -> None: ...
    def process_ended(self, now_ns: int, node: NodeId, why: str) -> None: ...
    def start_refused(self, now_ns: int, node: NodeId, error: NodeError) -> None: ...
    def called(self, now_ns: int, client: int, operation: int, request: Request) -> None: ...
    def answered(self, now_ns: int, client: int, operation: int, result: Result | None) -> None: ...
    def fault_began(self, now_ns: int, fault: Fault) -> None: ...
    def bit_flipped(self, now_ns: int, node: NodeId, flip: Flip) -> None: ...
    def repaired(self, now_ns: int) -> None: ...


@attrs.define(eq=False)
class Context:
    queue: EventQueue
    network: Network
    watchers: tuple[Watcher, ...] = ()
    elections: int = 0  # This counts the elections that a leader won.
    calls: int = 0  # This counts the attempts of all clients.
    acknowledged: int = 0  # This counts the attempts that got an answer other than a refusal.
    cluster_version: int = CLUSTER_VERSION_FIRST  # This is the highest version in any log, committed or not.
