"""What TLS costs: `python -m bench.features.tls`. Two clusters do the same work in turn, one with TLS everywhere."""

import argparse
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, redirect_stdout
from pathlib import Path
from typing import Final, NamedTuple

import trio

from bankd.cli.main import main as bankd
from bankd.client import BankClient
from bankd.local import LocalCluster
from bench.harness import page, workloads
from bench.harness.cpu import process_cpu_s
from bench.harness.table import markdown, with_spread

COMMAND: Final = "python -m bench.features.tls"
WARM_UP_S: Final = 1.0
CALLERS: Final = 64

Work = Callable[[Sequence[BankClient], float], Awaitable[workloads.Rate]]  # It gets the seconds that it may take.

WORKS: Final[dict[str, Work]] = {
    "one caller": lambda clients, seconds: workloads.transfers(clients[0], callers=1, seconds=seconds),
    "64 callers that share a client": lambda clients, seconds: workloads.transfers(
        clients[0], callers=CALLERS, seconds=seconds
    ),
    "64 connections": lambda clients, seconds: workloads.transfers_of_each(clients, seconds=seconds),
}


class Side(NamedTuple):
    """One of the clusters, and its clients."""

    cluster: LocalCluster
    clients: Sequence[BankClient]

    async def cost_s(self, work: Work, seconds: float) -> tuple[float, float]:
        """Return the elapsed time of one transfer, and its CPU time in the nodes and the clients."""
        before_s = self._cpu_s()
        rate = await work(self.clients, seconds)
        return 1 / rate.per_second, (self._cpu_s() - before_s) / rate.done

    def _cpu_s(self) -> float:
        return time.process_time() + sum(process_cpu_s(node.pid) for node in self.cluster.nodes.values())


def encrypt(cluster: LocalCluster) -> None:
    """Give every node a certificate. It takes plain text, too: the cluster's own client has none."""
    certs = certificates_of(cluster)
    with redirect_stdout(sys.stderr):
        bankd(["cert", "ca", cluster.name, "--dir", str(certs)])
        bankd(["cert", "node", *cluster.nodes, "--host", "127.0.0.1", "--dir", str(certs)])
    for name, node in cluster.nodes.items():
        with node.config_path.open("a") as config:
            config.write(f'\n[tls]\nmode = "dial"\ncertificate = "{certs}/{name}.pem"\nkey = "{certs}/{name}.key"\n')
            config.write(f'ca = "{certs}/ca.pem"\n')


def certificates_of(cluster: LocalCluster) -> Path:
    return cluster.directory / "certs"


async def connect(cluster: LocalCluster, ca: Path | None, opened: AsyncExitStack) -> Side:
    async with BankClient(cluster.endpoints, timeout_s=workloads.CALL_S_MAX, ca=ca) as client:
        await workloads.open_accounts(client)
        await workloads.transfers(client, callers=CALLERS, seconds=WARM_UP_S)
    return Side(cluster, await opened.enter_async_context(workloads.separate_clients(cluster.endpoints, CALLERS, ca)))


async def ratios(plain: Side, encrypted: Side, work: Work, rounds: int, seconds: float) -> list[str]:
    """Return the cells for the elapsed time and for the CPU time. Each side goes first in every second round."""
    found = []
    for round_number in range(rounds):
        order = -1 if round_number % 2 else 1
        without, with_tls = [await side.cost_s(work, seconds) for side in (plain, encrypted)[::order]][::order]
        found.append([cost / baseline for cost, baseline in zip(with_tls, without, strict=True)])
    return [with_spread(column) for column in zip(*found, strict=True)]


async def measure(plain: LocalCluster, encrypted: LocalCluster, rounds: int, seconds: float) -> str:
    async with AsyncExitStack() as opened:
        without = await connect(plain, None, opened)
        with_tls = await connect(encrypted, certificates_of(encrypted) / "ca.pem", opened)
        lines = [[name, *await ratios(without, with_tls, work, rounds, seconds)] for name, work in WORKS.items()]
    return markdown(["a transfer with TLS, as a ratio to plain text", "time", "CPU time"], lines)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--seconds", type=float, default=0.5, help="of each cluster and each work in a round (0.5)")
    page.add_options(parser, rounds=9)
    options = parser.parse_args(argv)
    with workloads.started_cluster() as plain, workloads.started_cluster(encrypt) as encrypted:
        table = trio.run(measure, plain, encrypted, options.rounds, options.seconds)
    return page.publish(options.page, COMMAND, table, options.rounds)


if __name__ == "__main__":
    sys.exit(main())
