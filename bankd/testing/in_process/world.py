"""A "world" is a cluster and its clients in one event loop, with simulated time, network, disks and randomness.

Everything else is the real code: `serve`, `BankClient`, and all that they use. The clock jumps whenever all tasks
sleep, so waiting takes no real time. The same seed gives the same run.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager

import attrs
import trio

from bankd.base.config import Config
from bankd.base.config.settings import (
    ClusterSection,
    LimitsSection,
    ListenSection,
    NodeSection,
    RaftSection,
    StorageSection,
)
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.server.node.replica_driver.node import Node
from bankd.simulator.world.plans.plan import DiskOdds
from bankd.testing.in_process.host import Host
from bankd.testing.in_process.network import LATENCY_S_MAX, Network
from bankd.testing.in_process.timers import Timers
from bankd.testing.in_process.trace import Trace
from bankd.types import NodeId

CLUSTER = "test"  # the cluster's name
SEGMENT_BYTES = 64 * 1024
NEVER = 1_000_000_000  # a number of log entries that no test reaches
HEARTBEAT_S = 0.1
ELECTION_TIMEOUT_S = 1.0
PATIENCE_S = 10 * ELECTION_TIMEOUT_S  # the default timeout; guarantee V1 says that commits resume within this time

LIMITS = LimitsSection(max_in_flight=1000, drain_timeout_s=5.0)
AT_ONCE = DiskOdds(write_ns_max=0, sync_ns_max=0)  # a disk without latency


@attrs.frozen
class Settings:
    """The parameters of a world.

    `clock_rates` says how fast each node's monotonic clock runs; the default is 1.0. `reads` is the newest cluster
    version that the nodes' release supports.
    """

    seed: int = 0
    nodes: int = 3
    latency_s_max: float = LATENCY_S_MAX
    disk: DiskOdds = attrs.field(factory=DiskOdds)  # the random behaviour of the disks, such as their latency
    limits: LimitsSection = LIMITS
    clock_rates: Mapping[NodeId, float] = attrs.field(factory=dict)
    snapshot_every: int = NEVER  # log entries
    reads: int = CLUSTER_VERSION_NEWEST
    history_file_rows: int = FILE_ROWS
    segment_bytes: int = SEGMENT_BYTES


class World:
    """A simulated cluster. `hosts` has its machines by node id. A world may be created before `trio.run`."""

    _nursery: trio.Nursery  # set by `open`

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.trace = Trace()
        self.timers = Timers()
        self.network = Network(self.timers, self.trace, settings.seed, settings.latency_s_max)
        self.node_ids = tuple(NodeId(f"n{number}") for number in range(1, settings.nodes + 1))
        self.hosts = {
            node_id: Host(config_of(node_id, settings), self.network, settings.seed, settings.disk)
            for node_id in self.node_ids
        }
        for host in self.hosts.values():
            host.reads = settings.reads
            host.history_file_rows = settings.history_file_rows
        self.joiners: dict[NodeId, Host] = {}  # nodes that were added later; the tests' checks ignore them
        self.lost: set[NodeId] = set()  # nodes that are never started again

    # Nodes

    async def start(self, *node_ids: NodeId) -> None:
        """Start these nodes, or all of them; return when they serve or have ended.

        This does not wait for joining nodes, because they may need the other nodes first.
        """
        for node_id in node_ids or self.node_ids:
            host = self.hosts[NodeId(node_id)]
            if host.config.cluster.join:
                self._nursery.start_soon(host.start, self._nursery)
            else:
                await self.start_host(host)

    async def start_host(self, host: Host) -> None:
        """Start a host, which need not be a member, and wait until its node serves or has ended."""
        await host.start(self._nursery)

    async def crash(self, node_id: NodeId) -> None:
        """Kill a node, as SIGKILL does."""
        await self.hosts[node_id].kill()

    def node(self, node_id: NodeId) -> Node:
        node = self.hosts[node_id].node
        assert node is not None, f"{node_id} does not run"
        return node

    def running(self) -> list[Node]:
        return [host.node for host in self.hosts.values() if host.node is not None]

    def leaders(self) -> list[NodeId]:
        return [node.identity.node_id for node in self.running() if node.replica.leads]

    def followers(self) -> list[NodeId]:
        return [node_id for node_id in self.node_ids if node_id not in self.leaders()]

    async def wait_leader(self, *, other_than: NodeId | None = None) -> NodeId:
        """Wait until a node leads and serves."""
        with trio.fail_after(PATIENCE_S):
            while True:
                for node_id in self.leaders():
                    if node_id != other_than and self.node(node_id).replica.raft.can_serve:
                        return node_id
                await self.pause()

    async def wait_until(self, condition: Callable[[], object], *, within_s: float = PATIENCE_S) -> None:
        """Poll until `condition` returns true. Raises trio.TooSlowError after `within_s`."""
        with trio.fail_after(within_s):
            while not condition():
                await self.pause()

    async def pause(self) -> None:
        """Let a moment of the world's time pass."""
        await trio.sleep(0.01)

    # The run

    @asynccontextmanager
    async def open(self) -> AsyncIterator[None]:
        """Run the world for the length of the block. At its end, cancel everything that is still running."""
        async with trio.open_nursery() as self._nursery:
            self._nursery.start_soon(self.timers.run)
            try:
                yield
            finally:
                for host in (*self.hosts.values(), *self.joiners.values()):
                    host.tear_down()
                self._nursery.cancel_scope.cancel()


def address_of(node_id: NodeId) -> str:
    return f"{node_id}:1"


def config_of(node_id: NodeId, settings: Settings) -> Config:
    """Return a node's configuration. A fast clock is simulated by a shorter heartbeat and election timeout."""
    names = [NodeId(f"n{number}") for number in range(1, settings.nodes + 1)]
    rate = settings.clock_rates.get(node_id, 1.0)
    return Config(
        node=NodeSection(id=node_id, data_dir=f"/{node_id}"),
        cluster=ClusterSection(name=CLUSTER, bootstrap={name: address_of(name) for name in names}),
        listen=ListenSection(address=address_of(node_id), advertise=address_of(node_id)),
        raft=RaftSection(heartbeat_s=HEARTBEAT_S / rate, election_timeout_s=ELECTION_TIMEOUT_S / rate),
        storage=StorageSection(
            segment_size_bytes=settings.segment_bytes, snapshot_every=settings.snapshot_every, min_free_bytes=2**20
        ),
        limits=settings.limits,
    )
