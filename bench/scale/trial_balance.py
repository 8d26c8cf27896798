"""The time of a trial balance, and what other calls wait meanwhile: `python -m bench.scale.trial_balance`.

One node gets a generated history of a year. For each moment it is started again, and `bankctl account list --at` writes
all balances as CSV. The time is that of the whole command. The baseline is the list of the present balances, which
reads no history. Meanwhile one caller reads a balance every few milliseconds.
"""

import argparse
import csv
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from decimal import Decimal
from tempfile import TemporaryFile
from typing import Final

from bankd.base.text.times import rfc3339
from bankd.client import SyncBankClient
from bankd.local import LocalCluster
from bench.harness import page, workloads
from bench.harness.cpu import process_cpu_s, status_of
from bench.harness.generated import History, running_bank
from bench.harness.table import markdown, number

DAYS: Final = 365
MOMENTS: Final = {"a month ago": 11 / 12, "the middle of the history": 1 / 2, "after the first month": 1 / 12}
READ_PAUSE_S: Final = 0.005
START_S_MAX: Final = 120.0


def used_s(node_pid: int) -> float:
    """Return the CPU time of the node, and of the commands that have ended."""
    return process_cpu_s(node_pid) + os.times().children_user + os.times().children_system


def measure(cluster: LocalCluster, history: History, flags: Sequence[str]) -> list[float]:
    """Return the seconds of the command, the CPU seconds, the longest read in ms, and the node's MB."""
    [node] = cluster.nodes.values()
    node.kill()
    node.start()
    command = [sys.executable, "-m", "bankctl", "-q", "--endpoints", cluster.endpoints[0], "account", "list"]
    with SyncBankClient(cluster.endpoints, timeout_s=START_S_MAX) as client, TemporaryFile("w+") as output:
        client.get_balance(workloads.account(0))
        longest_s, began = 0.0, time.perf_counter()
        before_s = used_s(node.pid)
        with subprocess.Popen([*command, *flags, "-o", "csv"], stdout=output) as run:
            while run.poll() is None:
                asked = time.perf_counter()
                client.get_balance(workloads.account(0))
                longest_s = max(longest_s, time.perf_counter() - asked)
                time.sleep(READ_PAUSE_S)
        seconds, processor_s = time.perf_counter() - began, used_s(node.pid) - before_s
        output.seek(0)
        balances = [Decimal(row["balance"]) for row in csv.DictReader(output)]
    if run.returncode or len(balances) != history.accounts + 1 or sum(balances):
        raise RuntimeError(f"exit code {run.returncode}: {len(balances)} balances add up to {sum(balances)}")
    return [seconds, processor_s, longest_s * 1e3, status_of(node.pid, "VmRSS") * 1024 / 1e6]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.scale.trial_balance", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--accounts", type=int, default=100_000, help="an even number (100,000)")
    parser.add_argument("--transfers", type=int, default=10_000_000, help="at least so many (10,000,000)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    history = History(options.transfers, options.accounts, days=DAYS, amount_max=100)
    cases = {"now, without `--at`": ["--system"]}
    for name, share in MOMENTS.items():
        cases[name] = ["--at", rfc3339(history.time_ns(int(share * history.transfers)))]
    with running_bank(history) as cluster:
        found = {name: measure(cluster, history, flags) for name, flags in cases.items()}
    baseline_s = next(iter(found.values()))[0]
    lines = [
        [name, f"{seconds:.1f}", f"{seconds / baseline_s:.1f}", *map(number, others)]
        for name, (seconds, *others) in found.items()
    ]
    size = f"{history.accounts:,} accounts, {history.transfers:,} transfers"
    head = [
        "balances",
        "command (s)",
        "ratio to the first row",
        "CPU (s)",
        "longest read (ms)",
        "node afterwards (MB)",
    ]
    page.publish(options.page, "python -m bench.scale.trial_balance", f"{markdown(head, lines)}\n\n{size}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
