"""What a run does to a cluster, as data: its nodes, what they are like, and the times of all faults and calls.

`draw_plan` draws a plan from a seed, `plan_text` reads one from a text, and `cluster` carries it out. What a plan leaves
open, such as which message is lost or how long a sync takes, is drawn during the run, from random streams that are named
after the seed and the purpose. So a plan with one fault less is otherwise the same run. Shrinking depends on this.

Times are nanoseconds of simulated time, which begins at 0. Odds are parts per million. A link is one direction between
two nodes.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from bankd.core.ledger.filed import FILE_ROWS
from bankd.simulator.history import records
from bankd.simulator.history.records import Balance, Open, OutcomeOf
from bankd.types import LINEARIZABLE, AtLeast, Bounded, LogIndex, NodeId, ReadMode, Stale

Link = tuple[NodeId, NodeId]  # sender, receiver
DISK_OPERATIONS: Final = ("pwrite", "sync", "rename", "fsync_dir", "truncate", "create", "unlink")  # that can fail


@attrs.frozen
class NetworkOdds:
    """The limits for what is drawn for each link once in a run: a loss between 0 and `loss_ppm_max`, and so on."""

    delay_ns_min: int = 100_000
    delay_ns_max: int = 5_000_000  # of the link's typical delay; single messages take up to ten times as long
    loss_ppm_max: int = 0
    duplicate_ppm_max: int = 0
    reorder_ppm_max: int = 0  # of messages that others may overtake; the rest of a link's messages keep their order
    encoded: bool = False  # messages are encoded and decoded, as on a real connection


@attrs.frozen
class DiskOdds:
    write_ns_max: int = 100_000
    sync_ns_max: int = 2_000_000
    slow_sync_ppm: int = 0  # of syncs take up to a hundred times as long


@attrs.frozen
class NodeTraits:
    """The clocks and the event loop of one node."""

    drift_ppm: int = 0  # how much too fast the monotonic clock is (negative: too slow)
    wall_offset_ns: int = 0
    turn_ns: int = 0  # how long an event waits for others, which then join its turn; 0: it does not wait


@attrs.frozen
class ProductOptions:
    """What an operator can configure."""

    heartbeat_ns: int = 100_000_000
    election_timeout_ns: int = 1_000_000_000
    segment_bytes: int = 64 * 1024
    waiting_calls_max: int = 1_000
    snapshot_every: int = 100_000
    snapshot_every_bytes: int = 64 << 20


@attrs.frozen
class Limits:
    """Limits of the product that no operator can configure (core/raft/options.py)."""

    entry_bytes_max: int = 1 << 20  # of calls that share an entry; a larger call has an entry of its own
    append_bytes_max: int = 1 << 20
    inflight_messages_max: int = 64
    inflight_bytes_max: int = 16 << 20
    uncommitted_bytes_max: int = 64 << 20
    reads_waiting_max: int = 1_024
    snapshot_chunk_bytes: int = 512 << 10  # of a snapshot's file in one message
    history_file_rows: int = FILE_ROWS  # transfers in a history file
    snapshot_rows: int = FILE_ROWS  # after which a snapshot is due; any number


# Faults


@attrs.frozen
class LastingFault:
    at_ns: int
    for_ns: int


@attrs.frozen
class LinkFault(LastingFault):
    links: tuple[Link, ...]


@attrs.frozen
class NodeFault(LastingFault):
    node: NodeId


@attrs.frozen
class OperatorRequest(LastingFault):
    """An operator asks the leader for something that concerns `node`, again and again for `for_ns`. It may be refused."""

    node: NodeId


@attrs.frozen
class Partition(LinkFault):
    """Messages on these links are lost. The links decide whether it is a symmetric, a one-way or a partial partition."""


@attrs.frozen
class Clog(LinkFault):
    """Messages on these links wait, and arrive together at the end."""


@attrs.frozen
class Storm(LinkFault):
    """Messages on these links are lost, duplicated and delayed far more often than usual, and keep no order.

    In a gossip cluster the links are not listed: a storm concerns all of them.
    """

    loss_ppm: int
    duplicate_ppm: int
    delay_ns_max: int


@attrs.frozen
class Crash(NodeFault):
    """The process is killed, and started again after `for_ns`.

    `power`: the machine loses power, so any part of what was not synced may be lost. Otherwise files stay as written.
    `operations`: the process ends in the middle of its n-th disk operation after `at_ns`; 0: at `at_ns`.
    """

    power: bool
    operations: int = 0


@attrs.frozen
class Freeze(NodeFault):
    """The process is suspended and does not notice. Messages to it wait, as many as fit into the buffers."""


@attrs.frozen
class SlowDisk(NodeFault):
    """Every disk operation takes `added_ns` longer."""

    added_ns: int


@attrs.frozen
class HungDisk(NodeFault):
    """No disk operation completes before the fault ends."""


@attrs.frozen
class FullDisk(NodeFault):
    """Operations that need space fail with ENOSPC. The node hears in time that space is low only if `noticed`."""

    noticed: bool


@attrs.frozen
class FailingDisk(NodeFault):
    """The next operation of this kind fails with EIO, and ends the process. It is started again after `for_ns`."""

    operation: str  # one of DISK_OPERATIONS


@attrs.frozen
class Rot(NodeFault):
    """The process is killed, and a durable bit flips before it starts again."""


@attrs.frozen
class OlderCopy(NodeFault):
    """The process is killed, and starts again with its data directory as it was at `taken_ns`."""

    taken_ns: int


@attrs.frozen
class Wipe(NodeFault):
    """The process is killed, and starts again with an empty data directory."""


@attrs.frozen
class Upgrade(NodeFault):
    """The process ends, and the new program starts after `for_ns`."""


@attrs.frozen
class Downgrade(NodeFault):
    """The process ends, and the old program starts after `for_ns`. It is of no use if the cluster version was raised."""


@attrs.frozen
class RaiseVersion(LastingFault):
    """An operator asks the leader to raise the cluster version, again and again for `for_ns`. It may be refused."""


@attrs.frozen
class ClockJump:
    """The wall clock is changed."""

    at_ns: int
    node: NodeId
    by_ns: int


@attrs.frozen
class LeadershipTransfer(OperatorRequest):
    """The leader is to make `node` the leader. It is asked once."""


@attrs.frozen
class AddNode(OperatorRequest):
    """`node` is to become a voter, or a `learner`. A learner that is added again becomes a voter."""

    learner: bool = False


@attrs.frozen
class RemoveNode(OperatorRequest):
    """`node` is to leave the cluster."""


@attrs.frozen
class ReplaceNode(OperatorRequest):
    """`by` is to replace `node` in one step."""

    by: NodeId


MemberChange = AddNode | RemoveNode | ReplaceNode
Fault = (
    Partition | Clog | Storm | Crash | Freeze | LeadershipTransfer | ClockJump | SlowDisk | HungDisk | FullDisk | FailingDisk
    | Rot | OlderCopy | Wipe | Upgrade | Downgrade | RaiseVersion | AddNode | RemoveNode | ReplaceNode
)  # fmt: skip


# Calls of clients


def _unless_empty(texts: tuple[str, ...]) -> tuple[str, ...]:
    return texts if any(texts) else ()


@attrs.frozen
class Move(records.Move):
    """Each column of texts is empty if no row has one, and has "" for a row without one. Histories do not have them."""

    memos: tuple[str, ...] = attrs.field(default=(), converter=_unless_empty)
    references: tuple[str, ...] = attrs.field(default=(), converter=_unless_empty)
    reverses: tuple[str, ...] = attrs.field(default=(), converter=_unless_empty)


# The modes of reads by their words. "at_least" means the highest index that the client knows when it calls. A bounded read may be as
# old as a few heartbeats, so that nodes can mostly keep that, but not always.
READ_MODES: Final[Mapping[str, ReadMode]] = {
    "linearizable": LINEARIZABLE,
    "stale": Stale(),
    "bounded": Bounded(max_age_ms=500),
    "at_least": AtLeast(LogIndex(0)),
}

Request = Open | Move | Balance | OutcomeOf


@attrs.frozen
class Operation:
    """One call. A client makes its calls one by one, in this order, and none before its `at_ns`."""

    at_ns: int
    client: int
    request: Request


@attrs.frozen
class Plan:
    """One run. Until `safety_ns` there are faults. Then everything is repaired, and the cluster must make progress (V1).

    `joining` nodes are not members at first: they start with an empty log and wait to be added. `upgraded` nodes run the new
    program from the beginning, the others the old one, which reads only the first cluster version (`core.versions`).
    """

    seed: int
    nodes: tuple[NodeId, ...]
    clients: int
    safety_ns: int
    product: ProductOptions = ProductOptions()
    limits: Limits = Limits()
    network: NetworkOdds = NetworkOdds()
    disk: DiskOdds = DiskOdds()
    traits: tuple[NodeTraits, ...] = ()  # one for each node, or none
    faults: tuple[Fault, ...] = ()
    operations: tuple[Operation, ...] = ()
    stays_down: frozenset[NodeId] = frozenset()  # a minority that is not repaired
    joining: frozenset[NodeId] = frozenset()
    upgraded: frozenset[NodeId] = frozenset()

    @property
    def founders(self) -> tuple[NodeId, ...]:
        """The first members."""
        return tuple(node for node in self.nodes if node not in self.joining)

    @property
    def members_change(self) -> bool:
        return bool(self.joining) or any(isinstance(fault, MemberChange) for fault in self.faults)

    @property
    def is_upgraded(self) -> bool:
        """Whether the new program ever runs."""
        return bool(self.upgraded) or any(isinstance(fault, Upgrade) for fault in self.faults)

    @property
    def raises_version(self) -> bool:
        """Whether an operator wants the cluster version to be raised."""
        return any(isinstance(fault, RaiseVersion) for fault in self.faults)
