"""The memory for a million accounts, and how long sums over them hold a node up: `python -m bench.scale.many_accounts`.

For each kind of account, one node opens them all, and is then restarted from a snapshot. Last, one caller reads
balances, first alone and then while another one asks for sum after sum. The longest wait for a balance shows how long
the node did nothing else, as a heartbeat would have to wait.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

import trio

from bankd.client import BankClient, TransactionRequest, legs
from bankd.local import LocalCluster
from bench.harness import page, workloads
from bench.harness.cpu import status_of
from bench.harness.table import markdown, number
from bench.harness.workloads import for_each

TIERS: Final = ("gold", "silver", "bronze")
CHUNK: Final = 1000  # accounts in one request
MEASURED_S: Final = 5.0
CALL_S_MAX: Final = 120.0

Open = Callable[[BankClient, int], Awaitable[None]]


def with_settings(second_label: Callable[[int], dict[str, str]]) -> Open:
    async def open_accounts(client: BankClient, accounts: int) -> None:
        async def send(first: int) -> None:
            requests = []
            for own in range(first, min(first + CHUNK, accounts)):
                labels = {"tier": TIERS[own % len(TIERS)], **second_label(own)}
                leg = legs.open(workloads.account(own), currency="EUR", floor=-500_00, labels=labels)
                requests.append(TransactionRequest([leg]))
            assert all(result.ok for result in await client.submit_many(requests)), "an account was not opened"

        await client.add_currency("EUR", exponent=2)
        await for_each(range(0, accounts, CHUNK), send, 2)

    return open_accounts


KINDS: Final[dict[str, tuple[str, Open]]] = {
    "plain": ("plain", workloads.open_accounts),
    "shared": ("a currency, a floor, two labels", with_settings(lambda own: {"region": f"r{own % 100}"})),
    "unique": ("the same, one label differs for each", with_settings(lambda own: {"customer": str(own)})),
}


async def longest_wait_ms(client: BankClient) -> float:
    rate = await workloads.reads(client, callers=1, seconds=MEASURED_S)
    return rate.latencies_s[-1] * 1e3


async def measure(cluster: LocalCluster, open_accounts: Open, accounts: int) -> list[float]:
    """Return the cells of one row."""
    [node] = cluster.nodes.values()
    async with BankClient(cluster.endpoints, timeout_s=CALL_S_MAX) as client:
        await open_accounts(client, accounts)
        await client.cluster.snapshot(cluster.endpoints[0])
        peak_mb = status_of(node.pid, "VmHWM") * 1024 / 1e6
        node.kill()
        node.start()
        await client.get_balance(workloads.account(0))
        restarted_mb = status_of(node.pid, "VmRSS") * 1024 / 1e6
        alone_ms, sums_s = await longest_wait_ms(client), list[float]()

        async def sum_again_and_again() -> None:
            while True:
                began = time.perf_counter()
                await client.sum_balances(prefix="acct", labels={"tier": "gold"})
                sums_s.append(time.perf_counter() - began)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(sum_again_and_again)
            beside_ms = await longest_wait_ms(client)
            nursery.cancel_scope.cancel()
    return [peak_mb, restarted_mb, min(sums_s) * 1e3, alone_ms, beside_ms]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.scale.many_accounts", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--accounts", type=int, default=1_000_000, help="how many, at least 1,000 (1,000,000)")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS), help="of accounts (all)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    lines = []
    for name, open_accounts in map(KINDS.__getitem__, options.kinds):
        with (
            tempfile.TemporaryDirectory(prefix="bank-bench-") as folder,
            LocalCluster(Path(folder), nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster,
        ):
            cluster.start()
            lines.append([name, *map(number, trio.run(measure, cluster, open_accounts, options.accounts))])
    memory = ["peak while opening them (MB)", "after a restart (MB)"]
    head = [
        f"{options.accounts:,} accounts",
        *memory,
        "a sum (ms)",
        "longest read (ms)",
        "longest read during sums (ms)",
    ]
    page.publish(options.page, "python -m bench.scale.many_accounts", markdown(head, lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
