"""What a row of a bulk load costs the client: `python -m bench.features.bulk_loads`.

It runs on three nodes, and counts the CPU time of the calling process. With `--baseline`, the commands of another
checkout run against the same cluster, with files of their own.
"""

import argparse
import os
import resource
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from bankd.client import SyncBankClient, TransferRequest
from bench.harness import page, workloads
from bench.harness.table import markdown, with_spread

ROWS: Final = 50_000
ROUNDS: Final = 3

Figures = tuple[float, float]  # CPU time and wall time, in seconds


def processor_s() -> float:
    """Return the CPU time of this process and of its ended children.

    The nodes still run, so they do not count.
    """
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def measure(work: Callable[[], object]) -> Figures:
    began, began_wall = processor_s(), time.perf_counter()
    work()
    return processor_s() - began, time.perf_counter() - began_wall


def calls(bank: SyncBankClient, sources: list[str], targets: list[str]) -> dict[str, Figures]:
    amounts = [1] * len(sources)

    def many() -> None:
        assert all(one.ok for one in bank.transfer_many(list(map(TransferRequest, sources, targets, amounts))))

    def columns() -> None:
        assert set(bank.transfer_columns(sources, targets, amounts).statuses) == {"COMMITTED_OK"}

    return {
        "`transfer_many`, with its requests": measure(many),
        "`transfer_columns`, with `statuses`": measure(columns),
    }


def commands(checkout: Path, endpoints: str, file: Path, rows: int) -> dict[str, Figures]:
    """Open accounts that are named after `file`, and pay between them."""

    def bankctl(*words: str) -> None:
        command = [sys.executable, "-m", "bankctl", *words, str(file), "--endpoints", endpoints]
        environment = os.environ | {"PYTHONPATH": str(checkout)}
        subprocess.run(command, cwd=checkout, env=environment, capture_output=True, check=True)

    names = [f"{file.stem}-{row}" for row in range(rows)]
    file.write_text("account,initial_balance\n" + "".join(f"{name},10.00\n" for name in names))
    opening = measure(partial(bankctl, "account", "import"))
    file.write_text("from,to,amount\n" + "".join(f"{names[row - 1]},{names[row]},0.01\n" for row in range(rows)))
    return {"`bankctl account import`": opening, "`bankctl batch`": measure(partial(bankctl, "batch"))}


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.features.bulk_loads", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--rows", type=int, default=ROWS, help="of each load")
    parser.add_argument("--baseline", type=Path, help="the folder of another checkout")
    page.add_option(parser)
    options = parser.parse_args(argv)
    checkouts = {"": Path(__file__).parents[2]} | ({", baseline": options.baseline} if options.baseline else {})
    requests = [workloads.request(row) for row in range(options.rows)]
    rounds: list[dict[str, Figures]] = []
    with workloads.started_cluster() as cluster, cluster.client() as bank:
        for number in range(workloads.ACCOUNTS):
            bank.create_account(workloads.account(number), initial_balance=workloads.OPENING)
        for number in range(ROUNDS):
            rounds.append(calls(bank, [one.source for one in requests], [one.target for one in requests]))
            for place, (suffix, checkout) in enumerate(checkouts.items()):
                file = cluster.directory / f"load-{number}-{place}.csv"
                found = commands(checkout.resolve(), ",".join(cluster.endpoints), file, options.rows)
                rounds[-1] |= {name + suffix: figures for name, figures in found.items()}
    lines = [
        [
            name,
            with_spread([one[name][0] / options.rows * 1e9 for one in rounds]),
            with_spread([options.rows / one[name][1] for one in rounds]),
        ]
        for name in sorted(rounds[0])
    ]
    head = [f"{options.rows:,} rows", "client's CPU time, ns a row", "rows/s"]
    page.publish(options.page, "python -m bench.features.bulk_loads", markdown(head, lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
