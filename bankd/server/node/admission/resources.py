"""Decide how a node degrades when it runs low on disk space, memory or client connections. This module does no I/O.

Every write permanently uses space on every member. A member that ran out would crash, and could not restart. If half of
the voters did, even reads would fail. So there are three limits on what is free (K13 in docs/reference/rules.md):

    low       the node warns
    short     a leader refuses writes if it is short, or if it could commit them only with members that are short
    used up   a follower stores no more writes, and lags

If the other members have more room, the cluster keeps taking writes. "Used up" then keeps a follower from running out.
That limit lies below "short", so that writes that are under way when the refusals begin can still be stored. The room
below it is for the node's next start, for membership changes, and for elections.

A new leader serves reads only after it has committed an entry, and its quorum may need a follower that is used up. So
such a follower catches up once with each new leader (core/raft/follower.py). It stops when its free room falls below
CATCH_UP_SHARE of the "used up" limit, because it needs that much for its next start.

A node stores a snapshot, its own or a leader's, only if half of storage.min_free stays free (storage/replica/start.py).
So a follower that needs the leader's snapshot to catch up waits until it has room for the snapshot and for that half.

tasks/resource_watch.py measures the resources and applies these decisions. The members tell each other by gossip that
they are short.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

import attrs

from bankd.base.text.units import byte_size
from bankd.core.raft.messages import Configuration
from bankd.core.raft.quorum import has_quorum
from bankd.core.replica import refusals
from bankd.errors import Refusal
from bankd.server.process.memory import Memory
from bankd.status import Shortage
from bankd.storage.files.file_names import HISTORY
from bankd.storage.replica.manager import Fit, StateSize
from bankd.storage.replica.start import LOG_SHARE
from bankd.types import NodeId

# The next four are multiples of `Resource.min_bytes`, below which a node is short.
DISK_LOW: Final = 2.0
DISK_USED_UP: Final = 0.25
MEMORY_LOW: Final = 1.5  # half of the memory is used
MEMORY_USED_UP: Final = 0.75  # a quarter of the memory is left
# A share of the "used up" limit. It comes to a fifth of storage.min_free for the disk, and a fifth of all memory.
CATCH_UP_SHARE: Final = 0.8
HYSTERESIS: Final = 1.1  # A shortage ends only at this multiple of its limit, so that it does not flap.
# The total memory divided by this is the "short" limit. That much must stay free, because the next start was measured
# to use 1.2 times the memory of the running node.
MEMORY_LEFT_SHARE: Final = 3
INODES_LOW: Final = 200  # the node warns when its volume can take fewer new files
CLIENTS_LOW_SHARE: Final = 8  # the node warns when less than an eighth of its client slots is free

# The memory of one ledger row, such as a transfer, besides what its content takes in a snapshot.
ROW_BYTES: Final = 200
PROGRAM_BYTES: Final = 80 << 20  # the memory of a node without any data

REFUSALS: Final[Mapping[str, Callable[[Iterable[NodeId]], Refusal]]] = {
    "disk": refusals.disk_full,
    "memory": refusals.out_of_memory,
}


@attrs.define
class Resource:
    """Disk space or memory, with its three limits: low, short and used up."""

    name: str  # a key of REFUSALS
    place: str  # for messages: the words after the free amount, such as "left on its disk"
    short_limit_name: str  # for messages
    used_up_limit_name: str  # for messages
    low: float  # the "low" limit, as a multiple of `min_bytes`
    used_up: float  # the "used up" limit, as a multiple of `min_bytes`
    left_bytes: int = 0  # as of the last update
    min_bytes: int = 0  # the "short" limit; for memory, 0 until it has been measured
    is_low: bool = False
    is_short: bool = False
    is_used_up: bool = False

    def update(self, left_bytes: int, min_bytes: int) -> bool:
        """Record a measurement. Return whether the node crossed a limit, in either direction."""
        before = self.is_low, self.is_short, self.is_used_up
        self.left_bytes, self.min_bytes = left_bytes, min_bytes
        self.is_used_up = self._is_below(self.used_up, self.is_used_up)
        self.is_short = self._is_below(1.0, self.is_short)
        self.is_low = self._is_below(self.low, self.is_low)
        return before != (self.is_low, self.is_short, self.is_used_up)

    def _is_below(self, limit: float, was_below: bool) -> bool:
        return self.left_bytes < limit * self.min_bytes * (HYSTERESIS if was_below else 1)

    @property
    def text(self) -> str:
        """The state of this resource as a message without a subject, such as "has 1.0 GiB left on its disk, ..."."""
        has = f"has {byte_size(self.left_bytes)} {self.place}"
        if self.is_used_up:
            return f"{has}, less than {self.used_up_limit_name}: it stores no more writes"
        if self.is_short:
            return f"{has}, less than {self.short_limit_name}: while it leads, writes are refused"
        if self.is_low:
            return f"{has}; below {byte_size(self.min_bytes)} writes are refused"
        return f"{has}, which is enough"


class Resources:
    """The disk space and the memory of one node."""

    def __init__(self, min_free_bytes: int) -> None:
        self._min_free_bytes = min_free_bytes
        self.free_inodes: int | None = None  # None if they are not counted
        self.disk = Resource(
            "disk",
            place="left on its disk",
            short_limit_name="",
            used_up_limit_name="",
            low=DISK_LOW,
            used_up=DISK_USED_UP,
        )
        self._set_disk_limit(history_bytes=0)  # This also sets `short_limit_name` and `used_up_limit_name`.
        self.memory = Resource(
            "memory",
            place="of memory left",
            short_limit_name="a third of what it can get",
            used_up_limit_name="a quarter of what it can get",
            low=MEMORY_LOW,
            used_up=MEMORY_USED_UP,
        )

    @property
    def short_of(self) -> str:
        """The name of the resource that this node is short of, or "" if it has room for writes."""
        return next((resource.name for resource in (self.disk, self.memory) if resource.is_short), "")

    @property
    def takes_writes(self) -> bool:
        """Whether this node stores writes while another one leads."""
        return not (self.disk.is_used_up or self.memory.is_used_up)

    @property
    def catches_up(self) -> bool:
        """Whether this node has room to store what a new leader needs, even if it stores no other writes."""
        resources = (self.disk, self.memory)
        return all(one.left_bytes >= CATCH_UP_SHARE * one.used_up * one.min_bytes for one in resources)

    def fit(self, size: StateSize) -> Fit:
        """Return whether a snapshot fits into memory beside the current state, or only instead of it.

        Long texts are compressed in memory, too, but less well. A wrong BESIDE would exhaust the memory, and a wrong
        NOWHERE would keep the node from catching up. So the first assumes no compression, and the second all of it.

        The reserve for the next start, which is the "used up" limit, must stay free. As long as the memory has not been
        measured, every snapshot fits beside the state.
        """
        memory = self.memory
        rows_bytes = size.rows * ROW_BYTES
        reserve_bytes = int(memory.used_up * memory.min_bytes)
        if not memory.min_bytes or rows_bytes + size.content_bytes <= memory.left_bytes - reserve_bytes:
            return Fit.BESIDE
        total_bytes = memory.min_bytes * MEMORY_LEFT_SHARE
        least_bytes = PROGRAM_BYTES + rows_bytes + size.compressed_bytes
        return Fit.INSTEAD if least_bytes <= total_bytes - reserve_bytes else Fit.NOWHERE

    @property
    def shortages(self) -> tuple[Shortage, ...]:
        resources = (self.disk, self.memory)
        low = [Shortage(one.name, one.text, one.is_short) for one in resources if one.is_low]
        return tuple(filter(None, [*low, self.inodes_shortage]))

    @property
    def inodes_shortage(self) -> Shortage | None:
        """A warning only: a file system that reports a wrong count must not stop a bank."""
        if self.free_inodes is None or self.free_inodes >= INODES_LOW:
            return None
        text = f"has {self.free_inodes} inodes left on its disk, and exits when it cannot create a file (see `df -i`)"
        return Shortage("inodes", text, refuses_writes=False)

    def update_disk(self, free_bytes: int, history_bytes: int = 0) -> bool:
        """Record the free disk space. Like `update_memory`, return whether a limit was crossed, in either direction.

        `history_bytes` is the size of the next history file, which moves old transfers from memory to disk. While that
        file does not fit, further transfers would only fill the memory.
        """
        self._set_disk_limit(history_bytes)
        return self.disk.update(free_bytes, self.disk.min_bytes)

    def _set_disk_limit(self, history_bytes: int) -> None:
        """Set the "short" limit: storage.min_free, or more if the next history file and the log's reserve need more."""
        disk = self.disk
        kept_free_for_log = int(self._min_free_bytes * LOG_SHARE)
        for_history = history_bytes + kept_free_for_log
        disk.min_bytes = max(self._min_free_bytes, for_history)
        disk.short_limit_name = (
            "storage.min_free" if for_history <= self._min_free_bytes else "what its next history file needs"
        )
        disk.used_up_limit_name = f"a quarter of {disk.short_limit_name}"

    def update_memory(self, memory: Memory) -> bool:
        return self.memory.update(memory.left_bytes, memory.total_bytes // MEMORY_LEFT_SHARE)


def spare_bytes(memory: Memory) -> int:
    """Return how much more memory a node can use before it is low, or 0."""
    low_bytes = MEMORY_LOW * memory.total_bytes / MEMORY_LEFT_SHARE
    return max(memory.left_bytes - int(low_bytes), 0)


def refusal_of_writes(
    leader_id: NodeId, configuration: Configuration, connected: Collection[NodeId], short_of: Mapping[NodeId, str]
) -> Refusal | None:
    """Return the refusal with which the leader answers writes, or None if it takes them.

    The leader refuses if it is short itself. It also refuses if some voters are short, and the connected members that
    are not short form no quorum. `short_of` has, for each node that is short, the name of the resource.
    """
    if leader_id in short_of:
        nodes = [leader_id]
    elif has_quorum(configuration, {leader_id, *connected} - short_of.keys()):
        return None
    else:
        nodes = sorted((configuration.voters | configuration.voters_outgoing) & short_of.keys())
    if not nodes:
        return None  # there is no quorum for another reason
    name = short_of[nodes[0]]  # A refusal is about one resource, so take that of the first node.
    return REFUSALS[name](node_id for node_id in nodes if short_of[node_id] == name)


def clients_shortage(clients: int, clients_max: int) -> Shortage | None:
    """Warn when nearly as many clients are connected as the node can take."""
    if clients_max - clients >= clients_max / CLIENTS_LOW_SHARE:
        return None
    text = (
        f"has {clients} clients, and takes at most {clients_max}: then a new one is refused, unless another one is idle"
    )
    return Shortage("connections", text, refuses_writes=False)


def history_shortage(names: Sequence[str], *, refuses_writes: bool) -> Shortage | None:
    """Name a history file that the node cannot read. `refuses_writes` says that the next entry needs it."""
    if not names:
        return None
    others = f", nor {len(names) - 1} others" if len(names) > 1 else ""
    needed = ": it applies no more writes, and refuses new ones while it leads" if refuses_writes else ""
    return Shortage("history", f"cannot read {HISTORY}/{names[0]}{others}{needed}", refuses_writes)
