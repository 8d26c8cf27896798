"""What watches of quiet accounts add to the cost of other transfers: `python -m bench.features.quiet_watches`.

One node gets 20 transfers a second between two accounts, first without watches and then with them, at each kind of
port. The figure is the CPU time of the node, and of the gateway if the calls pass through it. A watch asks again
every 10 seconds, so each side is measured for that long.
"""

import argparse
import asyncio
import sys
import tempfile
from collections.abc import AsyncIterable, Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final
from uuid import uuid4

import grpc

from bankd.client import BankClient
from bankd.client.drivers.watch import WAIT_S
from bankd.local import LocalCluster
from bankd.pb import bank_pb2, bank_pb2_grpc, ledger_pb2, ledger_pb2_grpc
from bench.harness import page
from bench.harness.cpu import process_cpu_s
from bench.harness.table import markdown

PAUSE_S: Final = 0.05  # the pause between two transfers

Pay = Callable[[], Awaitable[object]]
Watch = Callable[[str], AsyncIterable[object]]


async def cost_ms(pay: Pay, pids: Sequence[int]) -> float:
    """Return the CPU time that these processes use for each transfer."""
    transfers = round(WAIT_S / PAUSE_S)
    before_s = sum(map(process_cpu_s, pids))
    for _ in range(transfers):
        await asyncio.gather(pay(), asyncio.sleep(PAUSE_S))
    return (sum(map(process_cpu_s, pids)) - before_s) / transfers * 1000


async def compare(pay: Pay, watch: Watch, accounts: Sequence[str], pids: Sequence[int]) -> list[str]:
    """Return the cells of one row. `watch` yields the pages of an account."""
    begun: set[str] = set()

    async def follow(account: str) -> None:
        async for _ in watch(account):
            begun.add(account)

    await pay()
    alone = await cost_ms(pay, pids)
    async with asyncio.TaskGroup() as group:
        watches = [group.create_task(follow(account)) for account in accounts]
        while len(begun) < len(accounts):  # noqa: ASYNC110
            await asyncio.sleep(PAUSE_S)
        watched = await cost_ms(pay, pids)
        for one in watches:
            one.cancel()
    await asyncio.sleep(WAIT_S)  # until the node has ended their calls
    return [f"{alone:.2f}", f"{watched:.2f}", f"{watched / alone:.1f}"]


async def compare_grpc(address: str, accounts: Sequence[str], pids: Sequence[int]) -> list[str]:
    async with grpc.aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        bank, ledger = bank_pb2_grpc.BankServiceStub(channel), ledger_pb2_grpc.LedgerServiceStub(channel)

        async def pay() -> None:
            fields = {"from": {"id": "a"}, "to": {"id": "b"}, "amount": 1, "client_tx_id": {"id": str(uuid4())}}
            await bank.Transfer(bank_pb2.TransferRequest(**fields))

        def watch(account: str) -> AsyncIterable[object]:
            return ledger.WatchChanges(ledger_pb2.ListChangesRequest(account={"id": account}))

        return await compare(pay, watch, accounts, pids)


async def measure(cluster: LocalCluster, watches: int) -> str:
    [node], [grpc_address] = cluster.nodes.values(), cluster.grpc_addresses.values()
    accounts = [f"quiet-{number}" for number in range(watches)]
    async with BankClient(cluster.endpoints) as bank:
        await asyncio.gather(*[bank.create_account(one, initial_balance=10**6) for one in ("a", "b", *accounts)])
        framed = await compare(partial(bank.transfer, "a", "b", 1), bank.watch_pages, accounts, [node.pid])
    rows = [["framed TCP", *framed], ["gRPC at the node", *await compare_grpc(grpc_address, accounts, [node.pid])]]
    cluster.start_gateway()
    pids = [node.pid, cluster.gateway.pid]
    rows.append(["gRPC at a gateway", *await compare_grpc(cluster.gateway_address, accounts, pids)])
    return markdown(["ms of CPU for a transfer", "no watch", f"{watches} watches", "ratio"], rows)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.features.quiet_watches")
    parser.add_argument("--watches", type=int, default=500, help="how many accounts are watched (500)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory() as folder, LocalCluster(Path(folder), nodes=1, grpc=True) as cluster:
        cluster.start()
        figures = asyncio.run(measure(cluster, options.watches))
    page.publish(options.page, "python -m bench.features.quiet_watches", figures)
    return 0


if __name__ == "__main__":
    sys.exit(main())
