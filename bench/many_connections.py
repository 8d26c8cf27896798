"""What a transfer costs with 64 connections, beside what its formats and the ledger cost:
`python -m bench.many_connections`.

The second is `bench.gathering_node`, with a client that encodes a request and does not read the answer.
Both do their transfers in turn.
"""

import argparse
import selectors
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import count
from typing import Final

import trio

from bankd.client import BankClient
from bankd.demo.local_cluster import LocalCluster
from bench import formats_node, gathering_node, page, workloads
from bench.cpu import CpuMeter, anonymous_bytes, process_cpu_s
from bench.lone_transfers import ACCOUNTS, ANSWER_BYTES_MAX, SETTLE_S, SIDES, compared, connect, plain_nodes
from bench.table import markdown, number

CONNECTIONS: Final = 64
IDLE_CONNECTIONS: Final = 200  # each takes three of the files that this process may have open
IDLE_S: Final = 10.0

Figures = dict[str, float]  # microseconds of one transfer


def figures_of(meter: CpuMeter, done: int, seconds: float) -> Figures:
    cpu_us = {f"CPU of {name}": each_us for name, each_us in meter.each_us(done).items()}
    return cpu_us | {"time from one answer to the next": seconds / done * 1e6}


async def measure_nodes(cluster: LocalCluster, seconds: float) -> Figures:
    leader = await trio.to_thread.run_sync(cluster.wait_leader)
    async with workloads.separate_clients(cluster.endpoints, CONNECTIONS) as clients:
        meter = CpuMeter.of_cluster(cluster, leader)
        rate = await workloads.transfers_of_each(clients, seconds=seconds, accounts=ACCOUNTS)
        return figures_of(meter, rate.done, rate.seconds)


def measure_plain_nodes(port: int, pids: Sequence[int], requests: Iterator[bytes], seconds: float) -> Figures:
    """Each connection sends its next request when the answer to its last one arrives."""
    with ExitStack() as stack, selectors.DefaultSelector() as waiting:
        connections = [stack.enter_context(connect(port)) for _ in range(CONNECTIONS)]
        meter, done, began = CpuMeter(pids[0], pids[1:]), 0, time.perf_counter()
        for connection in connections:
            waiting.register(connection, selectors.EVENT_READ, connection)
            connection.send(next(requests))
        while waiting.get_map():
            ready = waiting.select(workloads.CALL_S_MAX)
            assert ready, "the leader does not answer"
            for key, _ in ready:
                answer = key.data.recv(ANSWER_BYTES_MAX)
                assert answer, "the leader has ended"
                done += 1
                if time.perf_counter() < began + seconds:
                    key.data.send(next(requests))
                else:
                    waiting.unregister(key.data)
        return figures_of(meter, done, time.perf_counter() - began)


async def measure_idle(cluster: LocalCluster) -> str:
    """A table of what the leader takes without clients, and with many that have made one call and then none."""
    leader = await trio.to_thread.run_sync(cluster.wait_leader)
    pid, lines = cluster.nodes[leader].pid, []
    for connections in (0, IDLE_CONNECTIONS):
        async with workloads.separate_clients([cluster.addresses[leader]], connections):
            before_s = process_cpu_s(pid)
            await trio.sleep(IDLE_S)
            cpu_ms = (process_cpu_s(pid) - before_s) / IDLE_S * 1e3
            lines.append([str(connections), number(cpu_ms), number(anonymous_bytes(pid) / 1e6)])
    return markdown(["idle connections", "CPU of the leader (ms a second)", "its anonymous memory (MB)"], lines)


async def open_accounts(cluster: LocalCluster) -> None:
    async with BankClient(cluster.endpoints) as client:
        await workloads.open_accounts(client, ACCOUNTS)


def compare(rounds: int, seconds: float) -> str:
    """A table of both: medians, the least and the most, and the ratios of each round. Then that of idle connections."""
    found: dict[str, list[tuple[float, ...]]] = {}
    requests = map(formats_node.make_request, count(1))
    with workloads.started_cluster() as cluster, plain_nodes(gathering_node, cluster.directory) as (port, pids):
        trio.run(open_accounts, cluster)
        time.sleep(SETTLE_S)
        idle = trio.run(measure_idle, cluster)
        for _ in range(rounds):
            ours = trio.run(measure_nodes, cluster, seconds)
            for what, least in measure_plain_nodes(port, pids, requests, seconds).items():
                found.setdefault(what, []).append((ours[what], least))
    return markdown(["us", *SIDES[:2], "ratio"], compared(found)) + f"\n\n{idle}"


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.many_connections")
    parser.add_argument("--rounds", type=int, default=5, help="how often each is measured (5)")
    parser.add_argument("--seconds", type=float, default=1.5, help="how long each is measured in a round (1.5)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    page.publish(options.page, "python -m bench.many_connections", compare(options.rounds, options.seconds))
    return 0


if __name__ == "__main__":
    sys.exit(main())
