"""Seeded histories that copy, move, restore, pause, crash and start the nodes of a cluster, in any order.

- The real cluster is never refused, whether it has copies or not. A real node that exits with an error fails the world.
- A copy that can reach its running original exits, and never starts again. Only copies that have formed a cluster of
  their own may keep running.
- No payment of a tester reaches the real cluster, and no acknowledged payment is lost (harness/verdict.py).

The histories leave out what the guarantees call undetectable: a copy first reaches the real cluster only while its
original responds. Until then a firewall stops the copy, but not its clients.

BANKD_COPY_SEEDS=200 tries more seeds.
"""

import os

import pytest
import trio

from bankd.errors import NodeCopied
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.world import PATIENCE_S, Settings
from tests.faults.in_process.harness.client import open_two, pays_through
from tests.faults.in_process.harness.verdict import judge
from tests.faults.in_process.harness.world import NODES, World, run

SEEDS = range(int(os.environ.get("BANKD_COPY_SEEDS", "4")))
STEPS = 12
PAUSES_S = (0, 0, 0.01, 0.3, 1.5)
MEETING_S = 5.0  # Within this time a link has tried all its addresses.


class History:
    """The steps of one history. Each step takes a node's id, and does nothing if it does not apply."""

    def __init__(self, world):
        self.world = world
        self.random = Stream(world.settings.seed, "history")
        self.faults, self.firewall = Faults(world), Faults(world)
        self.copies = {}  # the staging machine of each node
        self.marked = set()  # the staging machines that have exited as copies
        self.stopped_disks = {}  # the files of each node at one of its stops
        self.moves = 0

    async def run(self, *, has_copies):
        kinds = [self.pay, self.start, self.start, self.crash, self.pause, self.move, self.move_all, self.restore]
        steps = [self.random.pick(kinds) for _ in range(STEPS)]
        if has_copies:
            further = self.random.pick([self.start_copy, self.start_all_copies, self.open_firewall])
            steps = [*self.random.shuffled([*steps, self.start_copy, self.meet, further]), self.open_firewall]
        for step in steps:
            node_id = self.random.pick(NODES)
            print(f"{trio.current_time():.2f} s: {step.__name__} {node_id}")
            await step(node_id)
            await trio.sleep(self.random.pick(PAUSES_S))
        await self.settle()
        await judge(self.world, self.faults)

    # The real cluster

    async def pay(self, node_id):
        async with self.world.client(node_id) as client:
            await client.move("a", "b", 1, timeout_s=1.0)

    async def start(self, node_id):
        await self.world.hosts[node_id].process.resume()
        await self.world.start_host(self.world.hosts[node_id])

    async def crash(self, node_id):
        host = self.world.hosts[node_id]
        if not host.down:
            await self.random.pick([host.kill, host.lose_power])()
            self.stopped_disks.setdefault(node_id, host.disk.copy())

    async def pause(self, node_id):
        self.world.hosts[node_id].process.stop()

    async def move(self, node_id):
        """The old machine crashes, or hangs forever."""
        await self.random.pick([self.crash, self.pause])(node_id)
        self.moves += 1
        self.world.move_to(f"site{self.moves}", node_id)
        self.close_firewall()

    async def move_all(self, _):
        if self.random.chance(300_000):  # Most histories keep some address that the copies know.
            for node_id in NODES:
                await self.move(node_id)

    async def restore(self, node_id):
        """Put an older copy of the stopped node back while all others run, as the manual allows.

        The node must find a member by its file or its log, because its gossip is refused until it refills.
        """
        if node_id in self.stopped_disks and (self.world.settings.nodes > 1 or self.can_find_original(node_id)):
            await self.settle()
            await self.crash(node_id)
            self.world.hosts[node_id].disk.restore(self.stopped_disks.pop(node_id))
            await self.settle()

    async def settle(self):
        """Start all real nodes, and wait until all vote and are connected to the present starts of the others."""
        for node_id in NODES:
            await self.start(node_id)
        await self.world.wait_until(lambda: all(map(self.is_settled, NODES)), within_s=3 * PATIENCE_S)
        await trio.sleep(0.3)  # They write down which starts they have met.

    def is_settled(self, node_id):
        node = self.world.node(node_id)
        links = [self.world.node(peer).links.get(node_id) for peer in NODES if peer != node_id]
        is_reached = all(link and link.connected and link.peer_hello.start == node.hello().start for link in links)
        return is_reached and node.has_caught_up and node.refill is None

    # The copies

    async def start_copy(self, node_id, *, finds_original=False):
        """Start or restart a copy, and pay through it. A new one is of the present disk, or of an older one."""
        if node_id not in self.copies:
            files = self.random.pick([None, self.stopped_disks.get(node_id)])
            self.copies[node_id] = self.world.copy_to("staging", node_id, files)
        copy = self.copies[node_id]
        await copy.kill()
        await self.world.start_host(copy)
        if copy in self.marked or finds_original:
            assert isinstance(copy.failure, NodeCopied), "a copy that has met its original has started"
        elif copy.running:
            await pays_through(self.world, copy)

    async def start_all_copies(self, _):
        for node_id in NODES:
            await self.start_copy(node_id)

    async def meet(self, node_id):
        """Start a copy while the firewall is open."""
        await self.settle()
        self.firewall.heal()
        await self.start_copy(node_id, finds_original=self.can_find_original(node_id))
        await self.open_firewall(node_id)

    async def open_firewall(self, _):
        await self.settle()
        real_nodes = self.world.running()
        self.firewall.heal()
        await trio.sleep(MEETING_S)
        for node_id, copy in self.copies.items():
            if copy.down:
                assert isinstance(copy.failure, NodeCopied), copy.failure
                self.marked.add(copy)
            else:
                assert copy.node.book.is_accepted or not self.can_find_original(node_id), "it waits to take over"
                assert all(endpoint.address.startswith("staging") for endpoint in copy.node.hello().endpoints)
        assert self.world.running() == real_nodes, "a copy has pushed a real node out"
        self.close_firewall()

    def can_find_original(self, node_id):
        """Return whether another member is still at the address that the log of the copy has."""
        return any(self.world.hosts[peer].name == peer for peer in NODES if peer != node_id)

    def close_firewall(self):
        real_machines = [host.name for host in self.world.hosts.values()]
        self.firewall.partition([f"staging-{node_id}" for node_id in NODES], real_machines)


@pytest.mark.seeds
@pytest.mark.parametrize("seed", SEEDS)
def test_real_cluster_is_never_refused_and_no_copy_pays_in_it(seed):
    async def scenario(world):
        await world.start()
        await world.wait_leader()
        await world.grow(*NODES[world.settings.nodes :])
        async with world.client() as client:
            await open_two(client)
        history = History(world)
        await history.settle()
        history.close_firewall()
        await history.run(has_copies=seed % 5 != 0)

    run(World(Settings(seed=seed, nodes=1 if seed % 2 else 3)), scenario)
