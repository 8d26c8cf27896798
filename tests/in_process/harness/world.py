"""A cluster of whole nodes, and its clients, in one event loop: time, wires, disks and chance are simulated.

Everything between is the product's own code: `serve`, `BankClient`, and all that they use. Time jumps when
every task sleeps, so a minute of the cluster's life costs what its work costs. A run is a function of its seed.
"""

import gc
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager

import attrs
import trio
from trio.testing import MockClock

from bankd.client import BankClient
from bankd.client.options import IN_FLIGHT_MAX
from bankd.client.retry import RetryPolicy
from bankd.config import Config
from bankd.config.settings import (
    ClusterSection,
    LimitsSection,
    ListenSection,
    NodeSection,
    RaftSection,
    StorageSection,
)
from bankd.core.ledger.filed import FILE_ROWS
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.simulator.world.plans.plan import DiskOdds
from bankd.types import NodeId
from bankd.wire.hello import Hello, PeerRole, decode_hello, encode_hello
from tests.in_process.harness.caller import Caller
from tests.in_process.harness.client import CLUSTER, client_environment
from tests.in_process.harness.host import Host
from tests.in_process.harness.network import LATENCY_S_MAX, Network, peer_host
from tests.in_process.harness.scheduler import Process, Scheduler
from tests.in_process.harness.timers import Timers
from tests.in_process.harness.trace import Trace
from tests.recorded_client import History, RecordedClient

NODES = tuple(NodeId(f"n{number}") for number in (1, 2, 3))
SEGMENT_BYTES = 64 * 1024
NEVER = 1_000_000_000
HEARTBEAT_S = 0.1
ELECTION_TIMEOUT_S = 1.0
PATIENCE_S = 10 * ELECTION_TIMEOUT_S  # V1

LIMITS = LimitsSection(max_in_flight=1000, drain_timeout_s=5.0)
PATIENT = RetryPolicy()  # tries until the call's time is over
AT_ONCE = DiskOdds(write_ns_max=0, sync_ns_max=0)


@attrs.frozen
class Settings:
    """What a world is like.

    `clock_rates`: how fast the nodes' monotonic clocks run, 1.0 where none is given. `reads`: the newest cluster
    version that the nodes' programs read.
    """

    seed: int = 0
    nodes: int = 3
    latency_s_max: float = LATENCY_S_MAX
    disk: DiskOdds = attrs.field(factory=DiskOdds)
    limits: LimitsSection = LIMITS
    clock_rates: Mapping[NodeId, float] = attrs.field(factory=dict)
    snapshot_every: int = NEVER  # log entries
    reads: int = CLUSTER_VERSION_NEWEST
    history_file_rows: int = FILE_ROWS


class World:
    """`hosts` by node id. It may be made before the run in which it lives."""

    def __init__(self, settings):
        self.settings = settings
        self.trace = Trace()
        self.timers = Timers()
        self.network = Network(self.timers, self.trace, settings.seed, settings.latency_s_max)
        self.history = History()
        self.node_ids = tuple(NodeId(f"n{number}") for number in range(1, settings.nodes + 1))
        self.hosts = {
            node_id: Host(config_of(node_id, settings), self.network, settings.seed, settings.disk)
            for node_id in self.node_ids
        }
        for host in self.hosts.values():
            host.reads = settings.reads
            host.history_file_rows = settings.history_file_rows
        self.joiners = {}  # nodes that the cluster did not begin with, and that no judge looks at
        self.lost = set()  # nodes that nothing brings back: the rest must do without
        self.clients = []
        self._outsider = Process("outside")
        self._nursery = None

    # Nodes

    async def start(self, *node_ids):
        """Start these nodes, or all of them; return when they serve or have ended.

        Those that join are not waited for: they may have to wait for the others.
        """
        for node_id in node_ids or self.node_ids:
            host = self.hosts[NodeId(node_id)]
            if host.config.cluster.join:
                self._nursery.start_soon(host.start, self._nursery)
            else:
                await self.start_host(host)

    async def start_host(self, host):
        """Start the process of one that may be no member; return when it serves or has ended."""
        await host.start(self._nursery)

    async def join(self, node_id, *seeds, role="voter", **changes):
        """Start a node that no bootstrap names; return when it serves or has ended. `changes` are of its `Host`."""
        name = NodeId(node_id)
        cluster = ClusterSection(name=CLUSTER, join=tuple(map(address_of, seeds)))
        config = config_of(name, self.settings)
        config = attrs.evolve(config, cluster=cluster, node=attrs.evolve(config.node, role=role))
        seed = self.settings.seed + 1 + len(self.joiners)  # or it would draw what its namesake drew
        self.joiners[name] = host = Host(config, self.network, seed, self.settings.disk)
        for attribute, value in changes.items():
            setattr(host, attribute, value)
        await self.start_host(host)
        return host

    async def start_double(self, original, files):
        """Start another process of that name, with these files, on a machine of its own;
        return when it serves or has ended.
        """
        address, config = f"copy-of-{original}:1", self.hosts[original].config
        listen = attrs.evolve(config.listen, address=address, advertise=address)
        cluster = attrs.evolve(config.cluster, bootstrap={**config.cluster.bootstrap, original: address})
        config = attrs.evolve(config, listen=listen, cluster=cluster)
        double = Host(config, self.network, self.settings.seed + 1, self.settings.disk)
        double.disk.restore(files)
        double.may_fail = True
        self.joiners[NodeId(peer_host(address))] = double
        await self.start_host(double)
        return double

    def took_in(self, *node_ids):
        """These joined and are members now: they are checked like all others."""
        for node_id in node_ids:
            self.hosts[node_id] = self.joiners.pop(node_id)
        self.node_ids = tuple(sorted(self.hosts))

    def let_go(self, node_id):
        """This one is no member any more: nothing is expected of it."""
        self.joiners[node_id] = host = self.hosts.pop(node_id)
        self.node_ids = tuple(sorted(self.hosts))
        host.may_fail = True
        return host

    async def crash(self, node_id):
        """End a node without notice."""
        await self.hosts[node_id].kill()

    def node(self, node_id):
        node = self.hosts[node_id].node
        assert node is not None, f"{node_id} does not run"
        return node

    def running(self):
        return [host.node for host in self.hosts.values() if host.node is not None]

    def leaders(self):
        return [node.identity.node_id for node in self.running() if node.replica.leads]

    def followers(self):
        return [node_id for node_id in self.node_ids if node_id not in self.leaders()]

    async def wait_leader(self, *, other_than=None):
        """Wait until a node leads and serves."""
        with trio.fail_after(PATIENCE_S):
            while True:
                for node_id in self.leaders():
                    if node_id != other_than and self.node(node_id).replica.raft.can_serve:
                        return node_id
                await self.pause()

    async def wait_until(self, holds, *, within_s=PATIENCE_S):
        """Wait for something that causes no event."""
        with trio.fail_after(within_s):
            while not holds():
                await self.pause()

    async def pause(self):
        """Let a moment of the world's time pass."""
        await trio.sleep(0.01)

    # Clients

    async def dial(self, node_id, hello=None):
        """Connect and greet as a client that speaks raw frames."""
        caller = await self.connect(node_id)
        await caller.stream.send_all(encode_hello(hello or Hello(role=PeerRole.CLIENT, cluster=CLUSTER)))
        caller.hello = decode_hello(await caller.receive())
        return caller

    async def connect(self, node_id):
        """Connect and say nothing."""
        return Caller(await self.network.connect(address_of(node_id), process=self._outsider))

    def make_client(self, *endpoints, retry=PATIENT, max_in_flight=IN_FLIGHT_MAX):
        """A client of the product that knows these nodes, or all; its calls make history.

        To be opened by the caller.
        """
        hosts = {**self.hosts, **self.joiners}
        addresses = [hosts[node_id].config.listen.address for node_id in endpoints or self.node_ids]
        number = len(self.clients) + 1
        bank = BankClient(
            addresses,
            cluster=CLUSTER,
            timeout_s=4.0,
            retry=retry,
            max_in_flight=max_in_flight,
            environment=client_environment(self.network, Process(f"c{number}"), self.settings.seed),
        )
        client = RecordedClient(number, bank, self.history)
        self.clients.append(client)
        return client

    @asynccontextmanager
    async def client(self, *endpoints):
        """The same, open."""
        client = self.make_client(*endpoints)
        async with client:
            yield client

    @asynccontextmanager
    async def clients_open(self):
        """All that were made so far."""
        async with AsyncExitStack() as opened:
            for client in self.clients:
                await opened.enter_async_context(client)
            yield

    # The run

    @asynccontextmanager
    async def open(self):
        """Let things happen; whatever still runs at the end is ended with it."""
        async with trio.open_nursery() as self._nursery:
            self._nursery.start_soon(self.timers.run)
            try:
                async with self.clients_open():
                    yield
            finally:
                for host in (*self.hosts.values(), *self.joiners.values()):
                    host.clear_away()
                self._nursery.cancel_scope.cancel()


def address_of(node_id):
    return f"{node_id}:1"


def config_of(node_id, settings):
    """A clock that runs fast by a tenth ticks every 45 ms, and so counts shorter heartbeats and timeouts."""
    names = [NodeId(f"n{number}") for number in range(1, settings.nodes + 1)]
    rate = settings.clock_rates.get(node_id, 1.0)
    return Config(
        node=NodeSection(id=node_id, data_dir=f"/{node_id}"),
        cluster=ClusterSection(name=CLUSTER, bootstrap={name: address_of(name) for name in names}),
        listen=ListenSection(address=address_of(node_id), advertise=address_of(node_id)),
        raft=RaftSection(heartbeat_s=HEARTBEAT_S / rate, election_timeout_s=ELECTION_TIMEOUT_S / rate),
        storage=StorageSection(
            segment_size_bytes=SEGMENT_BYTES, snapshot_every=settings.snapshot_every, min_free_bytes=2**20
        ),
        limits=settings.limits,
    )


Scenario = Callable[[World], Awaitable[None]]


def run(world, scenario):
    """Run a scenario in a world that has not been used."""

    async def main():
        async with world.open():
            await scenario(world)

    try:
        with Scheduler(world.settings.seed).installed():
            trio.run(main, clock=MockClock(autojump_threshold=0))
    except BaseExceptionGroup as group:
        raise _only(group) from None
    finally:
        gc.unfreeze()  # what a node freezes would outlive its world


def run_world(scenario, *, max_in_flight=1000, drain_timeout_s=5.0):
    """Run a scenario in a world of three nodes where nothing but waiting takes time."""
    limits = LimitsSection(max_in_flight=max_in_flight, drain_timeout_s=drain_timeout_s)
    run(World(Settings(latency_s_max=0.0, disk=AT_ONCE, limits=limits)), scenario)


def _only(error):
    """The one exception in nested groups of one."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
