"""What TLS costs: `python -m bench --tls`. Two clusters do the same work in turns, one of them with TLS everywhere.

Their disks have a fixed speed (`bench.harness.disks`), so the difference is the CPU's work. A ratio of 1.2 means
that a transfer takes 1.2 times as long as in plain text. The CPU time of the nodes and the client hardly depends
on what else the machine does.
"""

import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack, redirect_stdout
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import trio

from bankd.cli.main import main as bankd
from bankd.client import BankClient
from bankd.local import LocalCluster
from bench.harness import disks, workloads
from bench.harness.callers import Total, run_processes
from bench.harness.cpu import process_cpu_s
from bench.harness.table import Table
from bench.harness.workloads import Rate

WARM_UP_S: Final = 1.0
CONNECTIONS: Final = 64


@attrs.frozen
class Side:
    """One of the clusters, with the clients that use it. `ca` is for the one with TLS."""

    cluster: LocalCluster
    clients: Sequence[BankClient]
    ca: Path | None

    async def shared(self, work: Callable[..., Awaitable[Rate]], seconds: float, **options: int) -> Total:
        """Through one client."""
        return await self._by_this_process(partial(work, self.clients[0], seconds=seconds, **options))

    async def connections(self, seconds: float) -> Total:
        return await self._by_this_process(partial(workloads.transfers_of_each, self.clients, seconds=seconds))

    async def processes(self, seconds: float) -> Total:
        address = [",".join(self.cluster.endpoints), *([str(self.ca)] if self.ca else [])]
        return await trio.to_thread.run_sync(run_processes, "bank", workloads.ACCOUNTS, seconds, *address)

    def nodes_cpu_s(self) -> float:
        return sum(process_cpu_s(node.pid) for node in self.cluster.nodes.values())

    async def _by_this_process(self, work: Callable[[], Awaitable[Rate]]) -> Total:
        cpu_s = time.process_time()
        rate = await work()
        return Total(rate.done, rate.per_second, time.process_time() - cpu_s)


WORKLOADS: Final[dict[str, Callable[[Side, float], Awaitable[Total]]]] = {
    "1 caller": partial(Side.shared, work=workloads.transfers, callers=1),
    "64 callers": partial(Side.shared, work=workloads.transfers, callers=64),
    "64 connections": Side.connections,
    "16 processes": Side.processes,
    "batches of 1,000": partial(Side.shared, work=workloads.batches),
}


def measure(rounds: int, seconds: float) -> Table:
    with ExitStack() as stack:
        plain = stack.enter_context(disks.fixed_speed_cluster())
        encrypted = stack.enter_context(disks.fixed_speed_cluster(encrypt))
        return trio.run(_measure, plain, encrypted, rounds, seconds)


def encrypt(cluster: LocalCluster) -> None:
    """Give every node a certificate. It takes plain text, too: the cluster's own client has none."""
    certs = certificates_of(cluster)
    with redirect_stdout(sys.stderr):
        bankd(["cert", "ca", cluster.name, "--dir", str(certs)])
        bankd(["cert", "node", *cluster.nodes, "--dir", str(certs)])
    for name, node in cluster.nodes.items():
        with node.config_path.open("a") as config:
            config.write(f'\n[tls]\nmode = "dial"\ncertificate = "{certs}/{name}.pem"\nkey = "{certs}/{name}.key"\n')
            config.write(f'ca = "{certs}/ca.pem"\n')


def certificates_of(cluster: LocalCluster) -> Path:
    return cluster.directory / "certs"


async def _measure(plain: LocalCluster, encrypted: LocalCluster, rounds: int, seconds: float) -> Table:
    table = Table()
    async with AsyncExitStack() as stack:
        sides = []
        for cluster, ca in ((plain, None), (encrypted, certificates_of(encrypted) / "ca.pem")):
            client = await stack.enter_async_context(
                BankClient(cluster.endpoints, timeout_s=workloads.CALL_S_MAX, ca=ca)
            )
            await workloads.open_accounts(client)
            await workloads.transfers(client, callers=64, seconds=WARM_UP_S)
            clients = await stack.enter_async_context(workloads.separate_clients(cluster.endpoints, CONNECTIONS, ca))
            sides.append(Side(cluster, clients, ca))
        for number in range(rounds):
            in_turns = sides[:: 1 if number % 2 else -1]  # what changes over time changes both
            for name, work in WORKLOADS.items():
                costs = {side.ca: await _cost_us(side, partial(work, side, seconds=seconds)) for side in in_turns}
                for what, without, with_tls in zip(("time", "CPU"), *(costs[side.ca] for side in sides), strict=True):
                    table.add(f"{what}, {name}", "us", without)
                    table.add(f"{what}, {name}, TLS", "us", with_tls, "plain text", without)
    return table


async def _cost_us(side: Side, work: Callable[[], Awaitable[Total]]) -> tuple[float, float]:
    """Time, and CPU time of nodes and clients, of one transfer."""
    nodes_s = side.nodes_cpu_s()
    total = await work()
    return 1e6 / total.per_second, 1e6 * (side.nodes_cpu_s() - nodes_s + total.cpu_s) / total.transfers
