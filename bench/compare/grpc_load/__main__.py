"""Compare a node with a gateway, for callers that speak gRPC: `python -m bench.compare.grpc_load`.

Three durable nodes and one gateway are up on this machine. The callers are connected to the leader and to the gateway
in turn. Rounds are many and short, because the speed of a virtual machine changes from second to second.
"""

import argparse
import sys
from collections.abc import Sequence
from typing import Final, NamedTuple

from bankd.local import LocalCluster
from bench.compare.grpc_load import client, services
from bench.compare.grpc_load.callers import Callers
from bench.harness import page, workloads
from bench.harness.cpu import process_cpu_s
from bench.harness.table import markdown, with_spread

COMMAND: Final = "python -m bench.compare.grpc_load"
MANY: Final = 64


class Work(NamedTuple):
    title: str
    callers: int  # Each has a connection of its own.
    reads: bool = False


WORKS: Final = (
    Work("a transfer of one caller, p50 (ms)", 1),
    Work("transfers of 64 connections (/s)", MANY),
    Work("linearizable reads of 64 connections (/s)", MANY, reads=True),
)


class Measured(NamedTuple):
    value: float  # in the unit of its work
    nodes_s: float  # the CPU time of one call, in all nodes


def measure(cluster: LocalCluster, callers: Callers, address: str, work: Work, seconds: float) -> Measured:
    def nodes_cpu_s() -> float:
        return sum(process_cpu_s(node.pid) for node in cluster.nodes.values())

    run = callers.read if work.reads else callers.transfer
    calls, before_s = run(address, work.callers, work.callers, seconds, nodes_cpu_s)
    value = calls.quantile_ms(0.5) if work.callers == 1 else calls.per_second
    return Measured(value, (nodes_cpu_s() - before_s) / len(calls.calls_ms))


def line(cluster: LocalCluster, callers: Callers, work: Work, rounds: int, seconds: float) -> list[str]:
    at_leader, at_gateway = list[Measured](), list[Measured]()
    sides = [(cluster.grpc_addresses[cluster.wait_leader()], at_leader), (cluster.gateway_address, at_gateway)]
    for round_number in range(rounds):
        for address, found in reversed(sides) if round_number % 2 else sides:
            found.append(measure(cluster, callers, address, work, seconds))
    values = [[one.value for one in found] for found in (at_leader, at_gateway)]
    cpu_ratios = [gateway.nodes_s / leader.nodes_s for leader, gateway in zip(at_leader, at_gateway, strict=True)]
    return [work.title, *map(with_spread, values), with_spread(cpu_ratios)]


def open_accounts(cluster: LocalCluster) -> None:
    with cluster.client() as bank:
        for caller in range(MANY):
            for side in "ab":
                bank.create_account(services.account(caller, side), initial_balance=services.OPENING)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--seconds", type=float, default=0.6, help="about how long each work takes in a round (0.6)")
    page.add_options(parser, rounds=7)
    options = parser.parse_args(argv)
    with workloads.started_cluster(grpc=True) as cluster:
        cluster.start_gateway()
        open_accounts(cluster)
        callers = Callers(client.build(cluster.directory), services.Bank())
        lines = [line(cluster, callers, work, options.rounds, options.seconds) for work in WORKS]
    head = ["", "at the leader", "at a gateway", "the nodes' CPU time behind a gateway, as a ratio"]
    return page.publish(options.page, COMMAND, markdown(head, lines), options.rounds)


if __name__ == "__main__":
    sys.exit(main())
