"""A payment between two clusters, beside one within a cluster: `python -m bench.features.several_clusters`.

Six nodes, Temporal's development server and this process share the machine. This process has the callers and the
worker. The steps are also measured alone, because their cost is what the clusters bear wherever Temporal runs.
"""

import argparse
import asyncio
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from temporalio.client import Client

from bankd.client import BankClient
from bankd.local import LocalCluster
from bankd.temporal import Clusters, Payment, Payments, reconcile
from bankd.temporal.steps import run_step, settle
from bench.harness import page
from bench.harness.cpu import process_cpu_s
from bench.harness.table import Table, markdown, number
from examples.several_clusters import PREFIXES, TemporalServer, servers

CALLERS: Final = 64
ONE_BY_ONE_MAX: Final = 100
TIMEOUT_S: Final = 600.0
WITHIN: Final = "within a cluster"
UNGROUPED: Final = "without groups"
OUTAGE_RATE: Final = 100  # payments a second
PROGRAMS: Final = 32  # Each has its own `Payments` and one call at a time, as the processes of a web server do.
ROUND_TRIP_S: Final = 0.15
DISTANT: Final = f"{PROGRAMS} programs and a distant cluster"

Pay = Callable[[], Awaitable[object]]


async def measure(pay: Pay, count: int, pids: Mapping[str, Sequence[int]]) -> dict[tuple[str, str], float]:
    """Make some payments one by one, and then `count` from many callers. Keys are names and units."""
    latencies_ms = []
    for _ in range(min(count // 4, ONE_BY_ONE_MAX)):
        began = time.perf_counter()
        await pay()
        latencies_ms.append((time.perf_counter() - began) * 1e3)
    numbers = iter(range(count))

    async def call() -> None:
        for _ in numbers:
            await pay()

    def cpu_s() -> dict[str, float]:
        return {name: sum(map(process_cpu_s, some)) for name, some in pids.items()}

    before_s, began = cpu_s(), time.perf_counter()
    await asyncio.gather(*(call() for _ in range(CALLERS)))
    return {
        ("one caller, p50", "ms"): statistics.median(latencies_ms),
        ("one caller, p90", "ms"): sorted(latencies_ms)[len(latencies_ms) * 9 // 10],
        (f"{CALLERS} callers", "/s"): count / (time.perf_counter() - began),
        **{(f"CPU time of {name}", "us"): (s - before_s[name]) / count * 1e6 for name, s in cpu_s().items()},
    }


class DistantBank:
    """A client whose calls take as long as those to another continent."""

    def __init__(self, bank: BankClient) -> None:
        self._bank = bank

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._bank, name)

        async def delayed(*arguments: object, **options: object) -> object:
            await asyncio.sleep(ROUND_TRIP_S)
            return await method(*arguments, **options)

        return method if name.startswith("iter_") else delayed


async def measure_distant(
    table: Table, address: str, clusters: Clusters, pay: Callable[[Payments], Awaitable[None]], count: int
) -> None:
    """Add the rates with and without groups, if the worker is far from the paying cluster."""
    new_payments = partial(Payments, await Client.connect(address), task_queue="distant")
    banks = {**clusters.banks, "eu": cast("BankClient", DistantBank(clusters.banks["eu"]))}
    worker = asyncio.create_task(new_payments(Clusters(banks, PREFIXES)).run_worker())
    await pay(new_payments(clusters))

    async def rate(*, grouped: bool) -> float:
        numbers, began = iter(range(count)), time.perf_counter()

        async def call(program: Payments) -> None:
            for _ in numbers:
                await pay(program)

        await asyncio.gather(*(call(new_payments(clusters, grouped=grouped)) for _ in range(PROGRAMS)))
        return count / (time.perf_counter() - began)

    baseline = await rate(grouped=False)
    table.add(f"{UNGROUPED}: {DISTANT}", "/s", baseline)
    table.add(f"in groups: {DISTANT}", "/s", await rate(grouped=True), UNGROUPED, baseline)
    worker.cancel()
    await asyncio.wait([worker])


async def measure_outage(cluster: LocalCluster, outage_s: int, new_caller: Callable[[], Pay]) -> float:
    """Return how long after the restart of a cluster all payments of its outage were paid.

    Halfway through the outage, a second caller starts and takes half of the load. The load goes on until the end.
    """
    callers, calls = [new_caller()], list[asyncio.Future[object]]()
    await callers[0]()

    async def keep_paying() -> None:
        began = time.monotonic()
        while True:
            while len(calls) < (time.monotonic() - began) * OUTAGE_RATE:  # A busy event loop must not lower the load.
                calls.append(asyncio.ensure_future(callers[len(calls) % len(callers)]()))
            await asyncio.sleep(1 / OUTAGE_RATE)

    load = asyncio.create_task(keep_paying())
    for node in cluster.nodes.values():
        node.kill()
    await asyncio.sleep(outage_s / 2)
    callers.append(new_caller())
    await asyncio.sleep(outage_s / 2)
    restarted = time.monotonic()
    await asyncio.to_thread(cluster.start)
    await asyncio.gather(*calls)
    caught_up_s = time.monotonic() - restarted
    load.cancel()
    await asyncio.gather(*calls)
    return caught_up_s


def summary(table: Table) -> str:
    """Return the medians that the guide shows."""
    lines = []
    for side in WITHIN, "in groups", UNGROUPED:
        rows = table.rows[f"{side}: {CALLERS} callers"], table.rows[f"{side}: one caller, p50"]
        lines.append([side, *(number(statistics.median(row.values)) for row in rows)])
    return markdown(["payments", f"a second, with {CALLERS} callers", "ms, for one caller"], lines)


async def compare(
    server: TemporalServer, local: Mapping[str, LocalCluster], rounds: int, count: int, outage_s: int
) -> str:
    eu, us = (BankClient(cluster.endpoints, timeout_s=TIMEOUT_S) for cluster in local.values())
    async with eu, us:
        for bank in (eu, us):
            await bank.add_currency("EUR", exponent=2, default=True)
        await eu.create_account("eu:ann", initial_balance=10**12)
        await eu.create_account("eu:eve")
        await us.create_account("us:bob")
        clusters = Clusters({"eu": eu, "us": us}, PREFIXES)
        await clusters.open_settlement_accounts("EUR")
        temporal = await Client.connect(server.address)
        payments = Payments(temporal, clusters)
        worker = asyncio.create_task(payments.run_worker())

        crossed = 0

        async def pay(caller: Payments, target: str = "us:bob") -> None:
            nonlocal crossed
            crossed += target == "us:bob"
            await caller.pay("eu:ann", target, 1, tx_id=eu.make_tx_id(), currency="EUR", timeout_s=TIMEOUT_S)

        async def steps_alone() -> None:
            nonlocal crossed
            crossed += 1
            payment = Payment(eu.make_tx_id(), "eu:ann", "us:bob", 1, "EUR", "eu", "us")
            assert "error" not in await settle(lambda step: run_step(clusters, step, payment))

        def new_grouped_caller() -> Pay:
            """It has its own `Clusters`, so it knows as little as a new program."""
            return partial(pay, Payments(temporal, Clusters(clusters.banks, PREFIXES), grouped=True))

        await pay(payments)
        nodes = {"all nodes": [node.pid for cluster in local.values() for node in cluster.nodes.values()]}
        others = {"Temporal": [server.process.pid], "callers and worker": [os.getpid()]}
        table = Table()
        for _ in range(rounds):
            sides = {
                WITHIN: await measure(partial(pay, payments, "eu:eve"), 40 * count, nodes),
                "the steps alone": await measure(steps_alone, 8 * count, nodes),
                "in groups": await measure(new_grouped_caller(), 16 * count, others),
                UNGROUPED: await measure(partial(pay, payments), count, others),
            }
            for side, figures in sides.items():
                versus = UNGROUPED if side == "in groups" else WITHIN
                for (name, unit), value in figures.items():
                    baseline = None if side == WITHIN else sides[versus].get((name, unit))
                    table.add(f"{side}: {name}", unit, value, versus, baseline)
            await measure_distant(table, server.address, clusters, pay, count)
        if outage_s:
            caught_up_s = await measure_outage(local["us"], outage_s, new_grouped_caller)
            table.add(f"in groups: all paid after an outage of {outage_s} s", "s", caught_up_s)
        report = await reconcile(clusters)
        assert [settlement.balances for settlement in report.settlements] == [(crossed, -crossed)]
        worker.cancel()
        await asyncio.wait([worker])
    return f"{table.text()}\n\n{summary(table)}"


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.features.several_clusters")
    parser.add_argument("--rounds", type=int, default=3, help="how often each is measured (3)")
    parser.add_argument("--payments", type=int, default=200, help="without groups in a round, at least 4 (200)")
    parser.add_argument("--outage", type=int, default=60, help="seconds that a cluster is down, 0 to 120 (60)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    if options.rounds < 1 or options.payments < 4:
        parser.error("--rounds must be at least 1, and --payments at least 4")
    if not 0 <= options.outage <= 120:
        parser.error("--outage must be 0 to 120")
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name,
        servers(Path(name)) as (server, local),
    ):
        figures = asyncio.run(compare(server, local, options.rounds, options.payments, options.outage))
    page.publish(options.page, "python -m bench.features.several_clusters", figures)
    return 0


if __name__ == "__main__":
    sys.exit(main())
