"""The time and memory of a month's turnover, and what other calls wait meanwhile: `python -m bench.scale.turnover`.

One node gets a generated history. It is the hardest case: all transfers are recorded in one month, and each has a value
date. For each report the node is started again. The baseline is the list of the present balances, which reads no
history. Meanwhile one caller reads a balance every few milliseconds.
"""

import argparse
import csv
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from tempfile import TemporaryFile
from typing import Final

from bankd.client import SyncBankClient
from bankd.local import LocalCluster
from bench.harness import page, workloads
from bench.harness.cpu import status_of
from bench.harness.generated import History, running_bank
from bench.harness.table import markdown, number
from bench.scale.trial_balance import READ_PAUSE_S, START_S_MAX

MONTH: Final = "2026-11"
END_NS: Final = int(datetime(2026, 12, 1, tzinfo=UTC).timestamp()) * 10**9
GROUPS: Final = {f"class {one}": [f"{workloads.account(one)}*"] for one in range(100)}
COMMANDS: Final = {  # each command, with the column of its output that must add up to 0
    "the present balances": ("account list --system", "balance"),
    "turnover by value date": (f"report turnover --month {MONTH}", "closing_balance"),
    "turnover by record time": (f"report turnover --month {MONTH} --by time", "closing_balance"),
    "trial balance by value date, mid-month": (f"account list --at {MONTH}-16 --by value-date", "balance"),
}

Report = Callable[[LocalCluster], Callable[[], None]]  # makes the report, and returns the check of its result


def command(line: str, column: str, history: History, cluster: LocalCluster) -> Callable[[], None]:
    with TemporaryFile("w+") as output:
        words = [sys.executable, "-m", "bankctl", "-q", "--endpoints", cluster.endpoints[0], *line.split(), "-o", "csv"]
        subprocess.run(words, stdout=output, check=True)
        output.seek(0)
        text = output.read()

    def check() -> None:
        balances = [Decimal(row[column]) for row in csv.DictReader(text.splitlines())]
        if len(balances) != history.accounts + 1 or sum(balances):
            raise RuntimeError(f"{line}: {len(balances)} balances add up to {sum(balances)}")

    return check


def daily_groups(history: History, cluster: LocalCluster) -> Callable[[], None]:
    with SyncBankClient(cluster.endpoints, timeout_s=START_S_MAX) as client:
        found = client.turnover(MONTH, groups=GROUPS, daily=True)

    def check() -> None:
        [total] = found.totals
        if total.count < history.transfers or any(sum(one.days.values()) != one.change for one in found.groups):
            raise RuntimeError(f"the days of the groups do not add up, or payments are missing: {total}")

    return check


def measure(cluster: LocalCluster, report: Report) -> list[float]:
    """Return the seconds of the report, the longest read in ms, and by how many MB the node grew at most."""
    [node] = cluster.nodes.values()
    node.kill()
    node.start()
    with SyncBankClient(cluster.endpoints, timeout_s=START_S_MAX) as client, ThreadPoolExecutor(1) as pool:
        client.get_balance(workloads.account(0))
        before_kib = most_kib = status_of(node.pid, "VmRSS")
        longest_s, began = 0.0, time.perf_counter()
        running = pool.submit(report, cluster)
        while not running.done():
            asked = time.perf_counter()
            client.get_balance(workloads.account(0))
            longest_s = max(longest_s, time.perf_counter() - asked)
            most_kib = max(most_kib, status_of(node.pid, "VmRSS"))
            time.sleep(READ_PAUSE_S)
        seconds = time.perf_counter() - began
    running.result()()
    return [seconds, longest_s * 1e3, (most_kib - before_kib) * 1024 / 1e6]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.scale.turnover", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--accounts", type=int, default=100_000, help="an even number (100,000)")
    parser.add_argument("--transfers", type=int, default=10_000_000, help="at least so many (10,000,000)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    history = History(options.transfers, options.accounts, days=29, amount_max=100, value_dates=True, end_ns=END_NS)
    reports: dict[str, Report] = {name: partial(command, *words, history) for name, words in COMMANDS.items()}
    reports["100 groups by day, in Python"] = partial(daily_groups, history)
    with running_bank(history) as cluster:
        found = {name: measure(cluster, report) for name, report in reports.items()}
    baseline_s = next(iter(found.values()))[0]
    lines = [
        [name, f"{seconds:.1f}", f"{seconds / baseline_s:.1f}", *map(number, others)]
        for name, (seconds, *others) in found.items()
    ]
    head = ["report", "time (s)", "ratio to the first row", "longest read (ms)", "node grew by (MB)"]
    size = f"{history.accounts:,} accounts, {history.transfers:,} transfers"
    page.publish(options.page, "python -m bench.scale.turnover", f"{markdown(head, lines)}\n\n{size}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
