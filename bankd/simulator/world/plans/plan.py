"""A plan describes one run as data: the nodes and their traits, and the times of all faults and calls.

`draw.plan` draws a plan from a seed, `text` reads one from a text, and `cluster` carries it out. What a plan leaves
open, such as which message is lost or how long a sync takes, is drawn during the run, from random streams that are
named after the seed and the purpose. So a plan with one fault less is otherwise the same run. Shrinking depends on
this.

Times are nanoseconds of simulated time, which begins at 0. Odds are parts per million. A link is one direction between
two nodes.
"""

from collections.abc import Mapping
from typing import Any, Final

import attrs

from bankd.core.ledger.commands import Transaction
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.simulator.history.records import Balance, Open, OutcomeOf
from bankd.types import LINEARIZABLE, AccountId, AtLeast, Bounded, LogIndex, NodeId, ReadMode, Stale, TxId

# The newest cluster version of each of the two releases in a run (`core.versions`). The *old* release is this program.
# The *new* release is a pretend next one, whose version has the same formats under a new number.
OLD_VERSION: Final = CLUSTER_VERSION_NEWEST
NEW_VERSION: Final = CLUSTER_VERSION_NEWEST + 1

Link = tuple[NodeId, NodeId]  # A link is named by its sender and its receiver.
# These disk operations can be made to fail.
DISK_OPERATIONS: Final = ("pwrite", "sync", "rename", "fsync_dir", "truncate", "create", "unlink")


@attrs.frozen
class NetworkOdds:
    """Each link draws its own odds once in a run, within these limits: a loss up to `loss_ppm_max`, and so on."""

    delay_ns_min: int = 100_000
    delay_ns_max: int = 5_000_000  # This limits a link's typical delay. Single messages take up to ten times as long.
    loss_ppm_max: int = 0
    duplicate_ppm_max: int = 0
    reorder_ppm_max: int = 0  # Later messages may overtake this share of the messages. The rest keep their order.
    encoded: bool = False  # Messages are encoded and decoded, as on a real connection.


@attrs.frozen
class DiskOdds:
    write_ns_max: int = 100_000
    sync_ns_max: int = 2_000_000
    slow_sync_ppm: int = 0  # This share of the syncs takes up to a hundred times as long.


@attrs.frozen
class NodeTraits:
    """The clocks and the event loop of one node."""

    drift_ppm: int = 0  # The monotonic clock is this much too fast, or too slow if this is negative.
    wall_offset_ns: int = 0
    turn_ns: int = 0  # The event loop waits this long after an event, to handle several events together.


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

    entry_bytes_max: int = 1 << 20  # This limits the calls that share an entry. A larger call has an entry of its own.
    append_bytes_max: int = 1 << 20
    inflight_messages_max: int = 64
    inflight_bytes_max: int = 16 << 20
    uncommitted_bytes_max: int = 64 << 20
    reads_waiting_max: int = 1_024
    snapshot_chunk_bytes: int = 512 << 10  # One message carries this much of a snapshot's file.
    history_file_rows: int = FILE_ROWS  # A history file has this many transfers.
    snapshot_rows: int = FILE_ROWS  # A snapshot is due after this many transfers. Any number is allowed.
    near_read_rounds_max: int = 1  # This many read index rounds may overlap even if the latency to the quorum is low.


# Faults


@attrs.frozen
class LastingFault:
    """A fault that begins at `at_ns`, and lasts for `for_ns`."""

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
    """An operator keeps asking the leader for something that concerns `node`, for `for_ns`. It may be refused."""

    node: NodeId


@attrs.frozen
class Partition(LinkFault):
    """Messages on these links are lost. The links make the partition symmetric, one-way or partial."""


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

    With `power`, the machine loses power, so any part of what was not synced may be lost. Otherwise the files stay as
    they were written. If `operations` is n, the process ends in the middle of its n-th disk operation after `at_ns`. If
    it is 0, the process ends at `at_ns`.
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

    operation: str  # This is one of DISK_OPERATIONS.


@attrs.frozen
class Rot(NodeFault):
    """The process is killed, and a durable bit flips before it starts again."""


@attrs.frozen
class OlderCopy(NodeFault):
    """The process is killed, and starts again with its data directory as it was at `taken_ns`."""

    taken_ns: int


@attrs.frozen
class Wipe(NodeFault):
    """The process is killed, and starts again with an empty data directory.

    With `joins`, a founder (one of the first members) no longer bootstraps the cluster when it starts. From then on it
    starts as a node that joins, as it does under `bankd recover`.
    """

    joins: bool = False


@attrs.frozen
class Upgrade(NodeFault):
    """The process ends, and the new release starts after `for_ns`."""


@attrs.frozen
class Downgrade(NodeFault):
    """The process ends, and the old release starts after `for_ns`.

    If the cluster version has been raised, the node can no longer take part.
    """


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
    """An operator asks the leader once to transfer its leadership to `node`."""


@attrs.frozen
class AddNode(OperatorRequest):
    """Add `node` as a voter, or as a `learner`. A learner that is added again becomes a voter."""

    learner: bool = False


@attrs.frozen
class RemoveNode(OperatorRequest):
    """Remove `node` from the cluster."""


@attrs.frozen
class ReplaceNode(OperatorRequest):
    """Replace `node` with `by` in one step."""

    by: NodeId


MemberChange = AddNode | RemoveNode | ReplaceNode
Fault = (
    Partition | Clog | Storm | Crash | Freeze | LeadershipTransfer | ClockJump | SlowDisk | HungDisk | FullDisk
    | FailingDisk | Rot | OlderCopy | Wipe | Upgrade | Downgrade | RaiseVersion | AddNode | RemoveNode | ReplaceNode
)  # fmt: skip


# Calls of clients


def _unless_empty(texts: tuple[str, ...]) -> tuple[str, ...]:
    return texts if any(texts) else ()


@attrs.frozen
class Move:
    """A batch of transfers with their texts.

    A column of texts is empty if no row has such a text. Otherwise it has "" for each row without one.
    """

    tx_ids: tuple[TxId, ...]
    sources: tuple[AccountId, ...]
    targets: tuple[AccountId, ...]
    amounts: tuple[int, ...]
    memos: tuple[str, ...] = attrs.field(default=(), converter=_unless_empty)
    references: tuple[str, ...] = attrs.field(default=(), converter=_unless_empty)
    reverses: tuple[str, ...] = attrs.field(default=(), converter=_unless_empty)
    currencies: tuple[str, ...] = attrs.field(default=(), converter=_unless_empty)
    caller: str = ""  # The node has authenticated the client under this name.

    @property
    def texts(self) -> dict[str, tuple[str, ...]]:
        """The columns of texts, by the name of one value."""
        return {
            "memo": self.memos,
            "reference": self.references,
            "reverses": self.reverses,
            "currency": self.currencies,
        }


@attrs.frozen
class Submit:
    """Transactions, and what the node adds to them: the caller's name, and the accounts that it does not manage.

    The accounts that the caller does not manage are `unforced`: a leg's `force` does not skip their rules.
    """

    transactions: tuple[Transaction, ...] = attrs.field(hash=False)
    caller: str = ""
    unforced: frozenset[AccountId] = frozenset()


@attrs.frozen
class Ask:
    """A query other than for a balance or a transfer's outcome. Recorded client histories leave it out.

    `question` is the kind of query, such as "holds". `transaction_text.QUESTIONS` lists the `values` of each kind.
    """

    question: str
    mode: ReadMode
    values: Mapping[str, Any] = attrs.field(factory=dict, hash=False)


# These are the read modes, by their words in a plan. "at_least" asks for the highest index that the client knows.
# A bounded read may be a few heartbeats old, a limit that nodes can usually meet, but not always.
READ_MODES: Final[Mapping[str, ReadMode]] = {
    "linearizable": LINEARIZABLE,
    "stale": Stale(),
    "bounded": Bounded(max_age_ms=500),
    "at_least": AtLeast(LogIndex(0)),
}

Request = Open | Move | Submit | Balance | OutcomeOf | Ask


@attrs.frozen
class Operation:
    """One call. A client makes its calls one by one, in this order, and none before its `at_ns`."""

    at_ns: int
    client: int
    request: Request


@attrs.frozen
class Plan:
    """One run.

    Until `safety_ns` there are faults. Then everything is repaired, and the cluster must make progress (V1 in
    docs/reference/guarantees.md).

    `joining` nodes are not members at first: they start with an empty log and wait to be added. `upgraded` nodes run
    the new release from the beginning. The other nodes run the old release (see OLD_VERSION).
    """

    seed: int
    nodes: tuple[NodeId, ...]
    clients: int
    safety_ns: int
    product: ProductOptions = ProductOptions()
    limits: Limits = Limits()
    network: NetworkOdds = NetworkOdds()
    disk: DiskOdds = DiskOdds()
    traits: tuple[NodeTraits, ...] = ()  # This is empty, or has an item for each node.
    faults: tuple[Fault, ...] = ()
    operations: tuple[Operation, ...] = ()
    stays_down: frozenset[NodeId] = frozenset()  # This minority is not repaired.
    joining: frozenset[NodeId] = frozenset()
    upgraded: frozenset[NodeId] = frozenset()
    idle_ns: int = 0  # After the last call, the cluster runs this much longer. Holds must expire meanwhile (K40).

    def version_of(self, node: NodeId) -> int:
        """Return the newest cluster version that a node reads at the beginning."""
        return NEW_VERSION if node in self.upgraded else OLD_VERSION

    def traits_of(self, node: NodeId) -> NodeTraits:
        return self.traits[self.nodes.index(node)] if self.traits else NodeTraits()

    @property
    def founders(self) -> tuple[NodeId, ...]:
        """The first members."""
        return tuple(node for node in self.nodes if node not in self.joining)

    @property
    def members_change(self) -> bool:
        return bool(self.joining) or any(isinstance(fault, MemberChange) for fault in self.faults)

    @property
    def is_upgraded(self) -> bool:
        """Whether the new release ever runs."""
        return bool(self.upgraded) or any(isinstance(fault, Upgrade) for fault in self.faults)

    @property
    def raises_version(self) -> bool:
        """Whether an operator wants the cluster version to be raised."""
        return any(isinstance(fault, RaiseVersion) for fault in self.faults)
