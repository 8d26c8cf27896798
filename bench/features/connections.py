"""How long many clients need to connect at once, as after a failover: `python -m bench.features.connections`.

Each client is new, makes one transfer, and stays connected until all have paid. The baseline is the same number of
clients that come gradually. All clients run in this process.
"""

import argparse
import asyncio
import resource
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Final
from uuid import uuid4

import grpc

from bankd.client import BankClient
from bankd.local import LocalCluster, free_ports
from bankd.pb import bank_pb2, bank_pb2_grpc
from bench.features.tls import certificates_of, encrypt
from bench.harness import page, workloads
from bench.harness.table import markdown, with_spread

COMMAND: Final = "python -m bench.features.connections"
GRADUALLY: Final = 25  # how many clients connect at the same time in the baseline
CALL_S_MAX: Final = 120.0
SOURCE, TARGET = workloads.account(0), workloads.account(1)

Pay = Callable[[], Awaitable[object]]
# Makes a client that has not connected yet, and returns its payment. The stack closes the client.
NewClient = Callable[[AsyncExitStack], Awaitable[Pay]]


async def framed_client(endpoints: Sequence[str], ca: Path | None, opened: AsyncExitStack) -> Pay:
    client = await opened.enter_async_context(BankClient(endpoints, timeout_s=CALL_S_MAX, ca=ca))
    return partial(client.transfer, SOURCE, TARGET, 1)


async def grpc_client(address: str, ca: bytes | None, opened: AsyncExitStack) -> Pay:
    options = [("grpc.use_local_subchannel_pool", 1)]  # Otherwise all channels would share one connection.
    if ca is None:
        channel = grpc.aio.insecure_channel(address, options)
    else:
        channel = grpc.aio.secure_channel(address, grpc.ssl_channel_credentials(ca), options)
    stub = bank_pb2_grpc.BankServiceStub(await opened.enter_async_context(channel))
    request = bank_pb2.TransferRequest(to={"id": TARGET}, amount=1, client_tx_id={"id": uuid4().hex})
    getattr(request, "from").id = SOURCE
    return partial(stub.Transfer, request, timeout=CALL_S_MAX, wait_for_ready=True)


async def connect_s(new_client: NewClient, clients: int, at_a_time: int) -> float:
    """Return how long it takes until all clients have paid, if `at_a_time` of them connect at the same time."""
    async with AsyncExitStack() as opened:
        payments = iter([await new_client(opened) for _ in range(clients)])

        async def pay_in_turn() -> None:
            for pay in payments:
                await pay()

        began = time.perf_counter()
        await asyncio.gather(*(pay_in_turn() for _ in range(at_a_time)))
        return time.perf_counter() - began


async def cells(new_client: NewClient, clients: int, rounds: int) -> list[str]:
    """Return both times, and their ratio. Each way goes first in every second round."""
    gradually, at_once = list[float](), list[float]()
    ways = [(GRADUALLY, gradually), (clients, at_once)]
    for round_number in range(rounds):
        for at_a_time, times_s in reversed(ways) if round_number % 2 else ways:
            times_s.append(await connect_s(new_client, clients, at_a_time))
    ratios = [time_s / baseline_s for time_s, baseline_s in zip(at_once, gradually, strict=True)]
    return [with_spread(gradually), with_spread(at_once), with_spread(ratios)]


def add_tls_ports(addresses: dict[str, str], cluster: LocalCluster) -> None:
    """Let every node speak TLS in both protocols, and record its address for gRPC with TLS."""
    encrypt(cluster)
    for name, node in cluster.nodes.items():
        addresses[name] = f"127.0.0.1:{free_ports(1)[0]}"
        config = node.config_path.read_text()
        node.config_path.write_text(config.replace("[listen]\n", f'[listen]\ngrpc_tls = "{addresses[name]}"\n'))


async def measure(cluster: LocalCluster, grpc_tls_addresses: dict[str, str], clients: int, rounds: int) -> str:
    leader, ca = cluster.wait_leader(), certificates_of(cluster) / "ca.pem"
    kinds: dict[str, NewClient] = {
        "framed": partial(framed_client, cluster.endpoints, None),
        "framed with TLS": partial(framed_client, cluster.endpoints, ca),
        "gRPC": partial(grpc_client, cluster.grpc_addresses[leader], None),
        "gRPC with TLS": partial(grpc_client, grpc_tls_addresses[leader], ca.read_bytes()),
    }
    lines = [[name, *await cells(new_client, clients, rounds)] for name, new_client in kinds.items()]
    return markdown([f"{clients:,} clients connect and pay", "gradually (s)", "at once (s)", "times as long"], lines)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--clients", type=int, default=1000, help="how many clients connect (1000)")
    page.add_options(parser, rounds=5)
    options = parser.parse_args(argv)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # A new client connects to all three nodes.
    grpc_tls_addresses: dict[str, str] = {}
    with workloads.started_cluster(partial(add_tls_ports, grpc_tls_addresses), grpc=True) as cluster:
        with cluster.client() as bank:
            bank.create_account(SOURCE, initial_balance=workloads.OPENING)
            bank.create_account(TARGET)
        table = asyncio.run(measure(cluster, grpc_tls_addresses, options.clients, options.rounds))
    return page.publish(options.page, COMMAND, table, options.rounds)


if __name__ == "__main__":
    sys.exit(main())
