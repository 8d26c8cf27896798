"""Find the credit that ends soon among a million accounts: `python -m bench.scale.expiry`.

One node answers all reads, and each is compared with reading all accounts in the same run. So the ratios of the CPU
times also hold on a busy machine.
"""

import argparse
import gc
import os
import sys
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from random import Random
from typing import Final, NamedTuple

import attrs

from bankd.client import SyncBankClient, legs
from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import Leg, SubmitTransactions, Transaction
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import PAGE_RECORDS_MAX, ListAccounts
from bankd.core.ledger.reads.full_pages import rest_of
from bench.harness import page, workloads
from bench.harness.cpu import process_cpu_s, wait_until_idle
from bench.harness.table import markdown

COMMAND: Final = "python -m bench.scale.expiry"
BATCH: Final = 1000
CALL_S_MAX: Final = 600.0
SOON: Final = datetime(2100, 1, 1, tzinfo=UTC)
LATER: Final = SOON + timedelta(days=30)
SOON_LABELS: Final = {"ends": "soon"}


class Cost(NamedTuple):
    accounts: int
    clock_s: float
    cpu_s: float  # of the node and the client


def openings(count: int) -> list[list[Leg]]:
    """Return the accounts in batches. Each has an end: one in 1,000 by SOON, and one in 100 by LATER.

    Those that end soon are spread evenly over the ids and over the order of opening. They also have a label.
    """
    numbers = list(range(count))
    Random(1).shuffle(numbers)

    def opening(number: int) -> Leg:
        end = SOON if number % 1000 == 0 else LATER if number % 100 == 0 else LATER + timedelta(days=1 + number % 365)
        return legs.open(f"credit:{number:07}:grant", spend_until=end, labels=SOON_LABELS if end == SOON else None)

    return [[*map(opening, numbers[first : first + BATCH])] for first in range(0, count, BATCH)]


def cost_of(read: Callable[[], int], node_pid: int) -> Cost:
    def cpu_s() -> float:
        return process_cpu_s(node_pid) + process_cpu_s(os.getpid())

    began, before_s = time.perf_counter(), cpu_s()
    accounts = read()
    return Cost(accounts, time.perf_counter() - began, cpu_s() - before_s)


def measure_reads(batches: list[list[Leg]]) -> str:
    count = sum(map(len, batches))
    with workloads.started_cluster(nodes=1) as cluster, SyncBankClient(cluster.endpoints, timeout_s=CALL_S_MAX) as bank:
        [node] = cluster.nodes.values()
        for batch in batches:
            bank.submit(batch)
        wait_until_idle(node.pid)

        def listed(**conditions: object) -> int:
            return sum(1 for _ in bank.iter_accounts(**conditions))

        reads = {  # The first read also sorts the ids and builds the index, so it must come first.
            "those that end soon, the first list after a start": (partial(listed, expires_before=SOON), count // 1000),
            "those that end soon, again": (partial(listed, expires_before=SOON), count // 1000),
            "their sum": (lambda: bank.sum_balances(expires_before=SOON).sums[0].accounts, count // 1000),
            "those that end a month later": (partial(listed, expires_before=LATER), count // 100),
            "all": (listed, count),
        }
        costs = {title: cost_of(read, node.pid) for title, (read, _) in reads.items()}
    assert [cost.accounts for cost in costs.values()] == [expected for _, expected in reads.values()], costs
    whole = costs["all"]
    lines = [
        [title, f"{accounts:,}", *with_share(clock_s, whole.clock_s), *with_share(cpu_s, whole.cpu_s)]
        for title, (accounts, clock_s, cpu_s) in costs.items()
    ]
    return markdown([f"of {count:,} accounts", "found", "clock (s)", "of all", "CPU (s)", "of all"], lines)


def with_share(seconds: float, whole_s: float) -> tuple[str, str]:
    return f"{seconds:.3f}", f"{seconds / whole_s:.4f}"


def steps_ms(ledger: Ledger, query: ListAccounts) -> list[float]:
    """Read a page as a node does, and return the CPU time of each step. A payment waits for one step at most."""
    steps = []
    while query is not None:
        began = time.thread_time()
        if ledger.prepare(query):
            query = rest_of(query, ledger.read(query), ledger.applied_index)
        steps.append((time.thread_time() - began) * 1000)
    return sorted(steps)


def measure_steps(batches: list[list[Leg]]) -> str:
    ledger = Ledger()
    for index, batch in enumerate(batches, 1):
        ledger.apply(index, index, [SubmitTransactions([Transaction(f"t{index}", batch)])])
    steps_ms(ledger, ListAccounts())  # Both kinds of list need the sorted ids.
    gc.freeze()
    lines = []
    for caller, within in ("with the index", ()), ("a tenant, without it", ("credit:",)):
        by_label = ListAccounts(limit=PAGE_RECORDS_MAX, labels=pack_labels(SOON_LABELS), within=within)
        by_end = attrs.evolve(by_label, labels="", expires_before_ns=int(SOON.timestamp()) * 10**9)
        for condition, query in ("`expires_before`", by_end), ("`labels`", by_label):
            steps = steps_ms(ledger, query)
            figures = steps[len(steps) // 2], steps[-1], sum(steps)
            lines.append([f"{condition}, {caller}", *[f"{figure:.1f}" for figure in figures]])
    return markdown(["the first page, in the ledger", "median step (ms)", "longest step (ms)", "all steps (ms)"], lines)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--thousands", type=int, default=1000, help="of accounts (1,000)")
    batches = openings(parser.parse_args(argv).thousands * 1000)
    gc.freeze()  # Otherwise the client would pay for collections over these legs.
    print(measure_reads(batches), end="\n\n", flush=True)
    print(measure_steps(batches), page.stamp(), sep="\n\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
