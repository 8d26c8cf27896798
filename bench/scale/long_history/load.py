"""Load one cluster, and see how long its nodes take to come back."""

import signal
import time
import uuid
from collections.abc import Awaitable, Callable
from typing import Final

import attrs
import trio

from bankd.client import BankClient
from bankd.client.toolkit.tasks import for_each
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.core.replica.snapshot_policy import ENTRY_ROWS, SNAPSHOT_ROWS
from bankd.local import LocalCluster
from bankd.status import NodeStatus
from bankd.types import NodeId
from bench.harness import workloads
from bench.harness.cpu import anonymous_bytes

ACCOUNTS: Final = 100_000
CALLERS: Final = 64
SHORT_OF_FILE: Final = 100  # transfers; each load ends so many before the next snapshot is due
MEMORY_EVERY_S: Final = 0.1
JOIN_S_MAX: Final = 1800.0
NEW_NODE: Final = NodeId("n4")


@attrs.define(eq=False)
class Bank:
    """A cluster that runs, and its client.

    `memory_max`: the most anonymous memory that a node was seen with, in bytes.
    """

    cluster: LocalCluster
    client: BankClient
    memory_max: int = 0

    async def watch_memory(self) -> None:
        while True:
            running = [node.pid for node in self.cluster.nodes.values() if node.running]
            self.memory_max = max([self.memory_max, *map(anonymous_bytes, running)])
            await trio.sleep(MEMORY_EVERY_S)

    def send(self, number: signal.Signals) -> None:
        for node in self.cluster.nodes.values():
            node.send(number)

    async def status(self) -> NodeStatus:
        """The leader's."""
        leader = await trio.to_thread.run_sync(self.cluster.wait_leader)
        return await self.client.cluster.node_status(self.cluster.addresses[leader])

    async def go_to_end_of_file(self) -> None:
        """Stop where a start has the most to read and to apply again. So does every later load of whole files."""
        await self.batches(-((await self.status()).transfers + SHORT_OF_FILE) % FILE_ROWS)

    async def batches(self, rows: int, *, random_ids: bool = False) -> workloads.Rate:
        async def send(first: int) -> None:
            batch = [workloads.request(row, ACCOUNTS) for row in range(first, min(first + workloads.BATCH, rows))]
            if random_ids:
                batch = [attrs.evolve(one, tx_id=str(uuid.uuid4())) for one in batch]
            await self.client.transfer_many(batch, batch_size=workloads.BATCH)

        return await _timed(range(0, rows, workloads.BATCH), send, workloads.BATCH_CALLERS)

    async def singles(self, rows: int, *, callers: int = CALLERS) -> workloads.Rate:
        async def send(row: int) -> None:
            await self.client.transfer(*map(workloads.account, workloads.pair(row, ACCOUNTS)), 1)

        return await _timed(range(rows), send, callers)

    async def single_transfers(self) -> None:
        """One for each log entry, until the log is as long as it gets, and a snapshot is nearly due."""
        entries = SNAPSHOT_ROWS // ENTRY_ROWS
        missing = -((await self.status()).applied_index + SHORT_OF_FILE) % entries
        await self.singles(3 * entries + missing, callers=1)

    async def restart_s(self) -> float:
        """Kill a follower, and start it. Return when it has applied everything and answers."""
        status = await self.status()
        name = next(name for name in self.cluster.nodes if name != status.node_id)
        self.cluster.nodes[name].kill()
        began = time.perf_counter()
        self.cluster.nodes[name].start()
        await self._wait_applied(name, status.applied_index)
        return time.perf_counter() - began

    async def join_s(self) -> float:
        index, began = (await self.status()).applied_index, time.perf_counter()
        await trio.to_thread.run_sync(self.cluster.join, NEW_NODE)
        await self.client.cluster.add_node(NEW_NODE, timeout_s=JOIN_S_MAX)
        await self._wait_applied(NEW_NODE, index)
        return time.perf_counter() - began

    async def _wait_applied(self, name: NodeId, index: int) -> None:
        with trio.fail_after(JOIN_S_MAX):
            while not await workloads.has_applied(self.client, self.cluster.addresses[name], index):
                pass


async def _timed(firsts: range, send: Callable[[int], Awaitable[None]], callers: int) -> workloads.Rate:
    """`firsts`: the first row of each call."""
    latencies, began = list[float](), time.perf_counter()

    async def call(first: int) -> None:
        start = time.perf_counter()
        await send(first)
        latencies.append(time.perf_counter() - start)

    await for_each(firsts, call, callers)
    return workloads.Rate(firsts.stop, time.perf_counter() - began, sorted(latencies))
