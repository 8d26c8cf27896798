"""What a Parquet export costs, against the export to CSV: `python -m bench.features.parquet_export`.

Three nodes have a generated history of one year, with a reference and a caller in each row. Each export is a whole
command, its start included. The one to CSV takes only the newest transfers, because all of them would take too long.
Then one caller sends transfers to the leader, in turns with and without an export from a follower. On a small
machine the export also takes a CPU from the nodes, so it runs once more with the lowest priority.
"""

import argparse
import json
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import attrs
import duckdb

from bankd.client import SyncBankClient
from bankd.values.times import to_datetime
from bench.harness import page, workloads
from bench.harness.cpu import process_cpu_s, status_of
from bench.harness.generated import History, running_bank
from bench.harness.table import markdown, number

CSV_ROWS: Final = 200_000  # at most
ROUNDS: Final = 2  # rounds of each kind
SAMPLE_S: Final = 0.02


@attrs.frozen
class Run:
    rows: int
    seconds: float
    cpu_s: float
    peaks_kib: Sequence[int]  # the peak memory so far, sampled at regular intervals
    size_bytes: int

    def cells(self, baseline: "Run") -> list[str]:
        ratio = (self.rows / self.seconds) / (baseline.rows / baseline.seconds)
        peaks = [self.peaks_kib[len(self.peaks_kib) // 4] / 1024, self.peaks_kib[-1] / 1024]
        figures = [self.seconds, self.rows / self.seconds, ratio, self.cpu_s / self.rows * 1e6, *peaks]
        return [f"{self.rows:,}", *map(number, [*figures, self.size_bytes / self.rows])]


def _pause() -> None:
    time.sleep(SAMPLE_S)


def export(target: Path, flags: Sequence[str], meanwhile: Callable[[], object] = _pause, nice: int = 0) -> Run:
    """Export to a new file or folder, and call `meanwhile` again and again until that is done."""
    shutil.rmtree(target, ignore_errors=True)
    began, peaks, cpu_s = time.perf_counter(), list[int](), 0.0
    command = ["nice", "-n", str(nice), sys.executable, "-m", "bankctl", "export", str(target), "-o", "json", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        sample_at = began
        while process.poll() is None:
            if time.perf_counter() >= sample_at:
                sample_at += SAMPLE_S
                with suppress(OSError):  # It has just ended.
                    cpu_s = process_cpu_s(process.pid)
                    peaks += filter(None, [status_of(process.pid, "VmHWM")])
            meanwhile()
        seconds, output = time.perf_counter() - began, process.communicate()[0]
    if process.returncode:
        raise RuntimeError(f"{' '.join(command)} failed")
    size_bytes = sum(path.stat().st_size for path in [target, *target.rglob("*")] if path.is_file())
    return Run(int(json.loads(output)["added"]), seconds, cpu_s, peaks, size_bytes)


def check_balances(folder: Path) -> None:
    """Raise RuntimeError unless the rows give every account its balance."""
    paid = f"FROM '{folder}/history/*/*.parquet' WHERE ok"
    differing = duckdb.sql(
        f"""SELECT account FROM (SELECT target AS account, amount {paid} UNION ALL SELECT source, -amount {paid}
        UNION ALL SELECT account, -balance FROM '{folder}/accounts.parquet') GROUP BY account HAVING sum(amount) <> 0"""
    ).fetchall()
    if differing:
        raise RuntimeError(f"the rows of {len(differing)} accounts do not give their balances")


def latencies(bank: SyncBankClient, accounts: int, folder: Path, flags: Sequence[str]) -> list[list[str]]:
    """Return a line for the transfers without an export, and two for those beside one."""
    rows, without, beside, beside_nice = count(), list[float](), list[float](), list[float]()

    def transfer(took: list[float]) -> None:
        began = time.perf_counter()
        bank.transfer(*map(workloads.account, workloads.pair(next(rows), accounts)), 1)
        took.append(time.perf_counter() - began)

    for _ in range(ROUNDS):
        export(folder, flags, partial(transfer, beside_nice), nice=19)
        seconds = export(folder, flags, partial(transfer, beside)).seconds
        ends = time.perf_counter() + min(seconds, 5.0)
        while time.perf_counter() < ends:
            transfer(without)
    check_balances(folder)
    rates = [workloads.Rate(len(took), sum(took), sorted(took)) for took in (without, beside, beside_nice)]
    lines = []
    for name, rate in zip(
        ("without an export", "beside an export", "beside one with `nice -n 19`"), rates, strict=True
    ):
        p50, p99 = rate.quantile_s(0.5), rate.quantile_s(0.99)
        lines.append([name, f"{rate.done:,}", *map(number, [p50 * 1e3, p99 * 1e3, p99 / rates[0].quantile_s(0.99)])])
    return lines


def main(argv: Sequence[str] | None = None) -> int:
    description = (__doc__ or "").partition("\n")[0]
    parser = argparse.ArgumentParser(prog="python -m bench.features.parquet_export", description=description)
    parser.add_argument("--transfers", type=int, default=5_000_000, help="at least so many (default: %(default)s)")
    parser.add_argument("--accounts", type=int, default=100_000, help="an even number (default: %(default)s)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    history = History(options.transfers, options.accounts, days=365, references=True, callers=4, amount_max=100)
    with running_bank(history, nodes=3) as cluster, cluster.client() as bank:
        folder, endpoints = cluster.directory / "books", ["--endpoints", ",".join(cluster.endpoints)]
        since = to_datetime(history.time_ns(history.transfers - min(history.transfers // 25, CSV_ROWS))).isoformat()
        [backup] = (cluster.directory / "backup" / "snap").iterdir()
        parquet = ["--format", "parquet"]
        runs = {
            "CSV": export(cluster.directory / "books.csv", [*endpoints, "--since", since]),
            "Parquet": export(folder, [*parquet, *endpoints]),
            "Parquet, from a backup": export(folder, [*parquet, "--backup", str(backup)]),
        }
        transfers = latencies(bank, options.accounts, folder, [*parquet, *endpoints])
    head = ["export", "rows", "s", "rows/s", "rate, as a ratio", "CPU µs/row", "MB after a quarter", "MB at most"]
    tables = [
        markdown([*head, "bytes/row"], [[name, *run.cells(runs["CSV"])] for name, run in runs.items()]),
        markdown(["one caller at the leader", "transfers", "p50 ms", "p99 ms", "p99, as a ratio"], transfers),
    ]
    page.publish(options.page, "python -m bench.features.parquet_export", "\n\n".join(tables))
    return 0


if __name__ == "__main__":
    sys.exit(main())
