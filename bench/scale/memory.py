"""The memory of a node with a million transfers, accounts or holds: `python -m bench.scale.memory`.

For each figure, a new node is filled, takes a snapshot, is killed, and starts again from that snapshot.
"""

import argparse
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio

from bankd.client import NO_FLOOR, BankClient, TransactionRequest, legs
from bankd.client.toolkit.tasks import for_each
from bankd.local import LocalCluster
from bench.harness import page, workloads
from bench.harness.cpu import status_of
from bench.harness.table import markdown, with_spread
from bench.harness.workloads import BATCH, account, pair

COMMAND: Final = "python -m bench.scale.memory"
TIERS: Final = ("gold", "silver", "bronze")
ROWS_PER_ACCOUNT: Final = 10  # of transfers or holds
SENDERS: Final = 2  # The client prepares one batch while the node decides the other.
CALL_S_MAX: Final = 300.0

Fill = Callable[[BankClient, int], Awaitable[None]]


async def make_transfers(client: BankClient, count: int) -> None:
    accounts = await _open_payers(client, count)

    async def send(first: int) -> None:
        rows = range(first, first + BATCH)
        sources, targets = zip(*[map(account, pair(row, accounts)) for row in rows], strict=True)
        memos, references = [f"Your order {row}, thank you" for row in rows], [f"order-{row}" for row in rows]
        done = await client.transfer_columns(sources, targets, 1, memos=memos, references=references)
        assert done.ok, "a transfer was refused"

    await for_each(range(0, count, BATCH), send, SENDERS)


async def open_accounts(client: BankClient, count: int) -> None:
    async def send(first: int) -> None:
        labels = {own: {"tier": TIERS[own % len(TIERS)], "customer": str(own)} for own in range(first, first + BATCH)}
        await client.submit(
            [legs.open(account(own), currency="EUR", floor=-500_00, labels=labels[own]) for own in labels]
        )

    await client.add_currency("EUR", exponent=2)
    await for_each(range(0, count, BATCH), send, SENDERS)


async def place_holds(client: BankClient, count: int) -> None:
    accounts = await _open_payers(client, count)

    async def send(first: int) -> None:
        pairs = [map(account, pair(row, accounts)) for row in range(first, first + BATCH)]
        requests = [TransactionRequest([legs.hold(source, target, 25_00)]) for source, target in pairs]
        assert all(done.ok for done in await client.submit_many(requests)), "a hold was refused"

    await for_each(range(0, count, BATCH), send, SENDERS)


async def _open_payers(client: BankClient, rows: int) -> int:
    """Open the accounts for so many rows, and return their number."""
    accounts = range(rows // ROWS_PER_ACCOUNT)
    for first in accounts[::BATCH]:
        await client.submit([legs.open(account(own), floor=NO_FLOOR) for own in accounts[first : first + BATCH]])
    return len(accounts)


async def measure(cluster: LocalCluster, fill: Fill, count: int) -> tuple[float, float, float]:
    """Return the peak memory, the memory after the restart, and the seconds of the restart."""
    [node] = cluster.nodes.values()
    async with BankClient(cluster.endpoints, timeout_s=CALL_S_MAX) as client:
        await fill(client, count)
        await client.cluster.snapshot(node.address)
        peak_mb = _megabytes(node.pid, "VmHWM")
        node.kill()
        began = time.perf_counter()
        node.start()
        await client.get_balance(account(0))
        restart_s = time.perf_counter() - began
    return max(peak_mb, _megabytes(node.pid, "VmHWM")), _megabytes(node.pid, "VmRSS"), restart_s


def _megabytes(pid: int, field: str) -> float:
    return status_of(pid, field) * 1024 / 1e6


def line(title: str, fill: Fill, count: int, rounds: int) -> list[str]:
    figures = []
    for _ in range(rounds):
        print(title, file=sys.stderr, flush=True)
        with workloads.started_cluster(nodes=1) as cluster:
            figures.append(trio.run(measure, cluster, fill, count))
    return [title, *map(with_spread, zip(*figures, strict=True))]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--thousands", type=int, default=1000, help="of transfers, of accounts and of holds (1,000)")
    page.add_options(parser, rounds=2)
    options = parser.parse_args(argv)
    count = options.thousands * 1000
    among = f"among {count // ROWS_PER_ACCOUNT:,} accounts"
    fills = {
        f"{count:,} transfers with a memo and a reference, {among}": make_transfers,
        f"{count:,} accounts with a currency, a floor and two labels": open_accounts,
        f"{count:,} open holds, {among}": place_holds,
    }
    lines = [line(title, fill, count, options.rounds) for title, fill in fills.items()]
    table = markdown(["a node with", "peak memory (MB)", "after a restart (MB)", "restart (s)"], lines)
    return page.publish(options.page, COMMAND, table, options.rounds)


if __name__ == "__main__":
    sys.exit(main())
