"""What the tasks of one node share: its identity, its loop, its links, and the way of calls in and out.

`Node` is the one owner. The loop hands it effects (it is the loop's `EffectHandler`), connections hand it calls.

Invariant: `calls_under_way` is the number of calls that were handed to the loop and not answered yet;
the loop answers each exactly once.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, assert_never

import attrs
import trio

from bankd.auth.limits import Places, Rates
from bankd.config.settings import LimitsSection
from bankd.core.gossip.core import Mesh
from bankd.core.ledger.queries import ListChanges
from bankd.core.raft.messages import AppendRequest, Entry
from bankd.core.raft.ready import (
    AcknowledgedEntriesLost,
    ConfigurationChanged,
    LeadershipTransferAborted,
    LogTruncated,
    MessageIgnored,
    Refilled,
    Removed,
    RoleChanged,
)
from bankd.core.replica import refusals
from bankd.core.replica.comparison import DigestsDiffer
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import Effects, ReadDone, ReplicaEvent, Reply, Result
from bankd.core.replica.events import (
    Call,
    Calls,
    Event,
    PeerConnected,
    PeerEnded,
    PeerMessage,
    PeerUnreachable,
    ReadCall,
    RefillMarkerRemoved,
    SnapshotReceived,
    TransferLeadershipCall,
)
from bankd.errors import Code, NodeRemoved, Refusal
from bankd.node.admission.access import Access
from bankd.node.admission.supplies import Supplies
from bankd.node.driver.calls import InternalCall, PendingCall
from bankd.node.driver.change_waits import NS_PER_MS, ChangeWait, ChangeWaits
from bankd.node.driver.counters import Counters
from bankd.node.driver.loop import ReplicaLoop, monotonic_ns
from bankd.node.driver.spare_appends import SpareAppends
from bankd.node.driver.timeline import Timeline
from bankd.node.driver.view import NodeView
from bankd.node.io.environment import Environment
from bankd.node.io.receiver import Receiver
from bankd.node.io.sender import FrameSender
from bankd.node.peers.address_book import AddressBook
from bankd.node.peers.data_loss import end_refill
from bankd.node.peers.forwarding import CallCount
from bankd.node.peers.links import PeerLink
from bankd.node.peers.members import Members
from bankd.process.heap import freeze_live_objects
from bankd.process.logging_setup import RateLimitedLog
from bankd.snapshot.indexing import Indexer
from bankd.snapshot.jobs import JobQueue, SnapshotEvent
from bankd.snapshot.manager import SnapshotManager
from bankd.status import MeshStatus, NodeStatus, SnapshotPart
from bankd.storage.data_dir import DataDir
from bankd.storage.log.damaged_log import RefillMarker
from bankd.storage.log.wal import Wal
from bankd.storage.snapshots.store import SnapshotStore
from bankd.tracing.setup import is_on
from bankd.types import LogIndex, NodeId, Starts
from bankd.wire.frames import ITEM, RESPONSE, FrameKind, encode_frame
from bankd.wire.hello import Feature, Hello
from bankd.wire.methods import RAFT, WRITES
from bankd.wire.raft_codec import encode_message
from bankd.wire.refusal_codec import encode_refusal
from bankd.wire.requests import Read, ReadSnapshot
from bankd.wire.responses import encode_response

if TYPE_CHECKING:
    from bankd.tracing.node import ConnectionSpans, NodeSpans  # OpenTelemetry is loaded only while tracing is on

log = logging.getLogger("bankd.node.node")

_LEVELS: Final = {
    SnapshotEvent.TAKEN: logging.INFO,
    SnapshotEvent.GIVEN_UP: logging.WARNING,
    SnapshotEvent.HISTORY_DAMAGED: logging.ERROR,
    SnapshotEvent.HISTORY_UNREADABLE: logging.ERROR,
    SnapshotEvent.INDEX_DAMAGED: logging.ERROR,
    SnapshotEvent.INDEX_NOT_TIDIED: logging.WARNING,
    SnapshotEvent.DAMAGED: logging.ERROR,
    SnapshotEvent.RECEIVED: logging.INFO,
}

SHUTTING_DOWN: Final = Refusal(
    Code.UNAVAILABLE, "SHUTTING_DOWN", "this node is shutting down; nothing was written", retryable=True
)


class Node:
    access: Access  # of clients; the acceptor sets it

    def __init__(
        self,
        *,
        data_dir: DataDir,
        starts: Starts,
        replica: Replica,
        mesh: Mesh,
        store: SnapshotStore,
        indexer: Indexer,
        wal: Wal,
        remove_refill_marker: Callable[[], None],
        refill: RefillMarker | None,
        min_free_bytes: int,
        book: AddressBook,
        environment: Environment,
        limits: LimitsSection,
        ping_interval_ticks: int,
    ) -> None:
        self.identity = identity = data_dir.identity
        self.data_dir = data_dir
        self.replica = replica
        self.mesh = mesh
        self.book = book
        self.receiver = Receiver(environment.poller(), self.submit)
        self._write_places, self._read_places = Places(limits.max_in_flight), Places(limits.max_in_flight)
        self.rates = Rates(limits.max_rate)
        self._change_waits = ChangeWaits()
        self.loop = ReplicaLoop(replica, self, wall_ns=environment.wall_ns)
        self.spans = _make_spans(identity.node_id)  # None while tracing is off
        if self.spans is not None:
            self.loop.watch = self.spans.log.watch
        self.wal = wal  # the committer writes it
        self.snapshot_manager = SnapshotManager(
            store,
            identity.cluster_id,
            wal.prune,
            self._snapshot_step_done,
            self._log_snapshot_event,
            file_rows=environment.history_file_rows,
            indexer=indexer,
        )
        self.refill = refill  # why this node does not vote; None once it does
        self.refill_jobs = JobQueue(jobs_max=1)  # removes the marker from the disk
        self._remove_refill_marker = remove_refill_marker
        self.view = NodeView(self, starts)
        self.counters = Counters()
        self.timeline = Timeline(identity.node_id, replica.raft.configuration, environment.wall_ns)
        self.calls_under_way = 0
        self.has_caught_up = False  # with what was committed when this node found a leader (readiness.py)
        self._quiet_ticks_max = ping_interval_ticks
        self._links_ticked = 0  # ticks that the links know of
        self.draining = False  # new calls are refused
        self.more_metrics: Callable[[], Iterable[Any]] = tuple  # of what else runs in this process
        self.drained = trio.Event()  # set when the node drains and no call waits for an answer
        self._forwarded = CallCount()
        failures: dict[NodeId, RateLimitedLog] = {}
        self.members = Members(
            identity.directory_id,
            replica.raft,
            mesh,
            book,
            lambda peer: PeerLink(
                peer,
                environment=environment,
                book=book,
                receiver=self.receiver,
                hello=self.view.hello,
                is_new_single_node=lambda: replica.is_new_single_node,
                connected=self._connected,
                unreachable=self._unreachable,
                refused=self._refused,
                forwarded_max=limits.max_in_flight,
                forwarded=self._forwarded,
                ping_interval_ticks=ping_interval_ticks,
                failures=failures,
            ),
        )
        self.links = self.members.links
        self.spare_appends = SpareAppends(replica.raft.is_spare, self._send_now)
        book.known_peers.ended = self._ended
        self.supplies = Supplies(min_free_bytes)
        self.snapshot_manager.fit = self.supplies.fit
        self._ignored = RateLimitedLog(log, trio.current_time)
        self._not_received = RateLimitedLog(log, trio.current_time, lines_max=1)

    # Calls in

    def places_for(self, method: int) -> Places:
        """The places of calls that this node answers itself. Writes take none from reads (K13)."""
        return self._write_places if method in WRITES else self._read_places

    def spans_of_connection(self) -> "ConnectionSpans | None":
        return None if self.spans is None else self.spans.of_connection()

    def submit(self, messages: list[Event], calls: Sequence[Call]) -> None:
        """Submit messages of peers, calls, or both to the loop, which keeps `messages`."""
        if calls:
            self.calls_under_way += len(calls)
            messages.append(Calls(calls))
        self.loop.post_now(messages)

    def wait_for_change(self, call: PendingCall, asked: Read, deadline_ns: int) -> ReadCall | None:
        """Answer a call when there is a change for it. Return the read that must be submitted for it now, if any."""
        assert isinstance(asked.query, ListChanges), f"{asked} cannot wait"
        now_ns = monotonic_ns()
        until_ns = min(now_ns + asked.wait_ms * NS_PER_MS, deadline_ns)
        wait = ChangeWait(call, asked.query, asked.mode, until_ns, deadline_ns)
        return self._change_waits.begin(wait, self.replica.ledger, now_ns)

    def tick(self) -> None:
        """A tick is due (ticks.py): do what depends on the time."""
        if due := self._take_waits():
            self.submit([], due)
        ticks, now_s = self.loop.ticks.count - self._links_ticked, trio.current_time()
        self._links_ticked += ticks
        for link in self.links.values():
            link.tick(now_s, ticks)
        self.loop.post_now(())
        for link in self.links.values():
            link.flush()  # most pings have left together with heartbeats
        if self.draining and not self.waiting_calls:
            self.drained.set()

    def _take_waits(self) -> list[ReadCall]:
        """Remove and return the calls that have waited long enough for a change."""
        if self.draining:
            return self._change_waits.take_all()
        has_leader = self.replica.raft.leader_id is not None
        return self._change_waits.take_due(self.replica.ledger, has_leader, monotonic_ns())

    @property
    def ticks_until_due(self) -> int:
        """The number of ticks until one does more than count, if nothing else happens before."""
        if self.draining or self.forwarded_calls or self._change_waits.count:
            return 1
        replica = self.replica
        return min(
            replica.raft.ticks_until_heartbeat if replica.leads else replica.ticks_until_due, self._quiet_ticks_max
        )

    def read_snapshot(self, call: PendingCall, asked: ReadSnapshot) -> None:
        """Answer with a part of a snapshot's file, when it is read."""

        def answer(result: SnapshotPart | Refusal) -> None:
            self.calls_under_way -= 1
            self.answer(call, result)
            call.sender.flush()

        self.calls_under_way += 1
        if not self.snapshot_manager.read(asked, answer):
            answer(refusals.overloaded())

    async def transfer_leadership(self, patience_s: float, target: NodeId | None = None) -> None:
        """Try to make another node the leader, the one that has come furthest if none is named; return when that is
        decided, at the latest after `patience_s`."""
        call = InternalCall()
        self.submit([], (TransferLeadershipCall(call, target, monotonic_ns() + int(patience_s * 1e9)),))
        with trio.move_on_after(patience_s):
            await call.wait_answered()

    # Effects out: the loop's `EffectHandler`

    def send(self, messages: Sequence[PeerMessage]) -> None:
        self.spare_appends.send(messages)

    def _send_now(self, messages: Sequence[PeerMessage]) -> None:
        reached: dict[FrameSender, None] = {}
        entries: Sequence[Entry] = ()
        for message in messages:
            link = self.links.get(message.to)
            if link is None or (sender := link.sender) is None:
                continue  # Raft counts on losses
            # A leader sends the same entries to followers that are at the same index, in messages that differ in nothing else.
            if not (entries and isinstance(message, AppendRequest) and message.entries is entries):
                frame = encode_frame(ITEM, RAFT, 0, encode_message(message))
                entries = message.entries if isinstance(message, AppendRequest) else ()
            sender.push(frame)
            reached[sender] = None
        for sender in reached:
            sender.flush()

    def reply(self, replies: Sequence[Reply]) -> None:
        self.calls_under_way -= len(replies)
        reached: dict[FrameSender, None] = {}
        for call, result in replies:
            if isinstance(call, PendingCall):
                self.answer(call, result)
                reached[call.sender] = None
            elif isinstance(call, ChangeWait):
                if not self._change_waits.hold(call, result, monotonic_ns()):
                    self.answer(call.call, result)
                    reached[call.call.sender] = None
            else:
                assert isinstance(call, InternalCall), f"an answer for {call!r}"
                call.answer(result)
        for sender in reached:
            sender.flush()

    def answer(self, call: PendingCall, result: Result | NodeStatus | MeshStatus | SnapshotPart) -> None:
        """Put one answer into its connection's outbox, for the next flush."""
        is_write = call.method in WRITES
        call.sender.end_expected_answer(call.answer_bytes, is_write)
        self.places_for(call.method).give_back(call.sender.caller)
        if is_write:
            call.sender.writes_stall &= isinstance(result, Refusal)
        body: bytes | Refusal
        if call.rights is not None and (denied := call.check_rights()) is not None:
            body = attrs.evolve(denied, leader_id=self.replica.raft.leader_id or "")
        elif isinstance(result, Refusal):
            body = result
        elif isinstance(result, ReadDone):
            answer, index, age_ms = result.answer, result.index, result.age_ms
            body = encode_response(call.method, call.request, answer, index=index, age_ms=age_ms)
        else:
            body = encode_response(call.method, call.request, result)
        if call.note is not None:
            call.note(body if isinstance(body, Refusal) else result)
        if isinstance(body, Refusal):
            self.refuse(call.sender, call.call_id, call.method, body)
        else:
            self.counters.answered[call.method] += 1
            call.sender.push_answer(RESPONSE, call.method, call.call_id, body)

    def refuse(self, sender: FrameSender, call_id: int, method: int, refusal: Refusal) -> None:
        self.counters.count_refusal(method, refusal.reason)
        body = encode_refusal(self.book.with_address(refusal))
        sender.push_answer(FrameKind.ERROR, method, call_id, body)

    def observe(self, events: Sequence[ReplicaEvent]) -> None:
        node_id = self.identity.node_id
        for event in events:
            self.timeline.add_replica_event(event)
            match event:
                case RoleChanged():
                    self.counters.count_role_change(event)
                    log.info(
                        "role_changed node=%s role=%s term=%d leader=%s last_index=%d why=%s",
                        node_id, event.role.name.lower(), event.term, event.leader_id, event.last_index, event.reason,
                    )  # fmt: skip
                case LogTruncated():
                    log.warning("log_truncated node=%s from_index=%d", node_id, event.from_index)
                case LeadershipTransferAborted():
                    log.warning("transfer_aborted node=%s target=%s", node_id, event.target)
                case MessageIgnored():
                    self._ignored.warning("message_ignored node=%s peer=%s why=%s", node_id, event.sender, event.reason)
                case DigestsDiffer():
                    self.counters.digest_differences += 1
                    nodes = ",".join(event.nodes)
                    log.error("digests_differ node=%s index=%d others=%s", node_id, event.index, nodes)
                case AcknowledgedEntriesLost():
                    log.error("log_forgotten node=%s leader=%s index=%d", node_id, event.leader_id, event.index)
                case ConfigurationChanged(index=index, configuration=now):
                    members = [",".join(sorted(some)) for some in (now.voters, now.voters_outgoing, now.learners)]
                    log.info("configuration_changed node=%s index=%d voters=%s outgoing=%s learners=%s version=%d",
                        node_id, index, *members, now.version)  # fmt: skip
                    self.members.configuration_changed()
                case Removed():
                    raise NodeRemoved(event.sender, str(event.index))
                case Refilled():
                    log.info("refilled node=%s index=%d", node_id, event.index)
                    self.refill_jobs.put(partial(end_refill, self._remove_refill_marker, self._refill_complete))
                case _:
                    assert_never(event)

    def keep(self, effects: Effects) -> None:
        if effects.snapshot_due is not None:
            self.counters.snapshot_began_s = trio.current_time()
        self.snapshot_manager.handle_effects(effects)

    def _snapshot_step_done(self, event: Event) -> None:
        """The snapshot manager has finished a step: report it to the replica."""
        if isinstance(event, SnapshotReceived):
            freeze_live_objects()
        self.loop.post(event)

    def _refill_complete(self, event: RefillMarkerRemoved) -> None:
        """The refill is complete. Peers accepted this node, an older copy, whatever its start. Reconnect, so that they check it: another
        process may run with a later start."""
        copied, self.refill = self.copied, None
        if copied:
            for link in self.links.values():
                link.reconnect()
        self.loop.post(event)

    def _log_snapshot_event(self, happening: SnapshotEvent, index: LogIndex, words: str) -> None:
        if happening in (SnapshotEvent.TAKEN, SnapshotEvent.GIVEN_UP):
            self.counters.snapshot_ended(trio.current_time(), taken=happening is SnapshotEvent.TAKEN)
        if happening is SnapshotEvent.NOT_RECEIVED:  # as often as a leader asks
            self._not_received.warning("%s index=%d what=%r", happening.value, index, words)
        else:
            at = f"index={index} " if index else ""  # damage of a history file belongs to none
            log.log(_LEVELS[happening], "%s %swhat=%r", happening.value, at, words)

    def _connected(self, theirs: Hello) -> None:
        self.members.record_version(theirs)
        tells_clock = bool(theirs.features & Feature.CLOCK)
        self.loop.post(PeerConnected(theirs.node_id, theirs.cluster_version_max, tells_clock))

    def _unreachable(self, peer: NodeId) -> None:
        self.loop.post(PeerUnreachable(peer))

    def _refused(self, peer: NodeId) -> None:
        """No process listens where a peer was. While it is still connected to this node, a firewall refuses, or its last messages are unread."""
        if peer not in self.members.dialled_by:
            self._ended(peer)

    def _ended(self, peer: NodeId) -> None:
        self.loop.post(PeerEnded(peer))

    # Views

    @property
    def copied(self) -> bool:
        """Whether this node is refilled because its data directory is an older copy."""
        return self.refill is not None and self.refill.copied

    @property
    def cluster_version(self) -> int:
        """The cluster version by this node's log, or by its peers: they know better while the log is behind."""
        return max(self.replica.raft.configuration.version, self.members.cluster_version)

    @property
    def leader_link(self) -> PeerLink | None:
        """The link to the leader; None when this node leads or knows of none."""
        leader_id = self.replica.raft.leader_id
        return self.links.get(leader_id) if leader_id is not None else None

    @property
    def waiting_calls(self) -> int:
        """Calls without an answer, including those forwarded to the leader."""
        return self.calls_under_way + self.forwarded_calls

    @property
    def forwarded_calls(self) -> int:
        return self._forwarded.waiting


def _make_spans(node_id: NodeId) -> "NodeSpans | None":
    if not is_on():
        return None
    from bankd.tracing.node import NodeSpans

    return NodeSpans(node_id)
