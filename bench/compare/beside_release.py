"""This program beside a released one: `python -m bench.compare.beside_release`.

The released program comes from the project's git history. Each program has three nodes and its own client, in a worker
process that runs this module. The two get the same work in turn, and the first changes with each round.
The work is that of `make bench-peers`, except the real payments, which need a cluster with tokens.

A round of batches has as many rows as a history file, so each includes the same snapshots and files. Its CPU time
is counted until the nodes are idle again.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import Final, NamedTuple
from zipfile import ZipFile

import trio

import bankd
from bankd.client import BankClient
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.local import LocalCluster
from bench.harness import page, workloads
from bench.harness.callers import PROCESSES, WORKERS_S, run_processes
from bench.harness.cpu import CpuMeter, process_cpu_s
from bench.harness.table import markdown, number, with_spread

ROOT: Final = Path(__file__).resolve().parents[2]
RELEASE: Final = "f217bfaf"
FILE_ROWS: Final = 262_000  # the rows of a history file, rounded down to whole batches
CALLERS: Final = 64
SHORT_S: Final = 0.2
SHORT_ROUNDS: Final = 12  # short rounds for each round of batches; a single round's ratio can be off by half
IDLE_S: Final = 0.2
IDLE_SHARE_MAX: Final = 0.1  # the three nodes count as idle below this share of one CPU


class Load(NamedTuple):
    title: str
    of_release: str  # the work that each program gets
    of_this: str


BATCHES: Final = (
    Load("batches of 1,000, `transfer_many`", "many", "many"),
    Load("the same, here with `transfer_columns`", "many", "columns"),
    Load("`transfer_many` among 1,000 accounts", "many-1000", "many-1000"),
)
CALLS: Final = (
    Load("single blocking transfers, by their median time", "single", "single"),
    Load(f"transfers of {CALLERS} callers", "callers", "callers"),
    Load(f"transfers of {CALLERS} callers into one account", "hot", "hot"),
    Load(f"transfers of {CALLERS} connections", "connections", "connections"),
    Load(f"balance reads of {CALLERS} callers", "reads", "reads"),
    Load(f"checkouts of {CALLERS} callers", "checkouts", "checkouts"),
    Load(f"card payments of {CALLERS} callers", "cards", "cards"),
    Load(f"transfers of {CALLERS} callers, with a label", "callers-label", "callers-label"),
    Load(f"checkouts of {CALLERS} callers, with a label", "checkouts-label", "checkouts-label"),
)
LABELS: Final = (  # This program does both works.
    Load(f"transfers of {CALLERS} callers", "callers", "callers-label"),
    Load(f"checkouts of {CALLERS} callers", "checkouts", "checkouts-label"),
)
LONG: Final = (
    Load(f"transfers of {PROCESSES} processes", "processes", "processes"),
    Load(f"checkouts of {PROCESSES} processes", "processes-checkouts", "processes-checkouts"),
    Load("failovers, by their time", "failover", "failover"),
)
WORKS: Final = [load.of_this for load in (*BATCHES, *CALLS, *LONG)]

Figures = list[float]  # how many in a second, and the microseconds of one in the leader, a follower and the client
Worker = Callable[[str], Figures]


# In a worker


class Done(NamedTuple):
    count: int
    per_second: float
    client_s: float | None = None  # the CPU time of clients in other processes


def works_of(
    cluster: LocalCluster, clients: Sequence[BankClient], accounts: int, rows: int, workers_s: int
) -> Mapping[str, Callable[[], Awaitable[Done]]]:
    client = clients[0]

    async def batches(record: Callable[[BankClient, int, int], Awaitable[None]], among: int) -> Done:
        began = time.perf_counter()
        await record(client, rows, among)
        return Done(rows, rows / (time.perf_counter() - began))

    async def single() -> Done:
        work = partial(workloads.blocking_transfers, cluster, seconds=SHORT_S, accounts=accounts)
        rate = await trio.to_thread.run_sync(work)
        return Done(rate.done, 1 / rate.quantile_s(0.5))

    async def calls(work: Callable[..., Awaitable[workloads.Rate]]) -> Done:
        rate = await work(client, callers=CALLERS, seconds=SHORT_S, accounts=accounts)
        return Done(rate.done, rate.per_second)

    async def connections() -> Done:
        rate = await workloads.transfers_of_each(clients, seconds=SHORT_S, accounts=accounts)
        return Done(rate.done, rate.per_second)

    async def processes(work: str) -> Done:
        total = await trio.to_thread.run_sync(run_processes, work, accounts, workers_s, ",".join(cluster.endpoints))
        return Done(total.transfers, total.per_second, total.cpu_s)

    return {
        "many": partial(batches, workloads.record, accounts),
        "columns": partial(batches, workloads.record_columns, accounts),
        "many-1000": partial(batches, workloads.record, min(accounts, 1000)),
        "single": single,
        "callers": partial(calls, workloads.transfers),
        "callers-label": partial(calls, workloads.labelled_transfers),
        "hot": partial(calls, workloads.hot_transfers),
        "connections": connections,
        "reads": partial(calls, workloads.reads),
        "checkouts": partial(calls, workloads.checkouts),
        "checkouts-label": partial(calls, partial(workloads.checkouts, has_label=True)),
        "cards": partial(calls, partial(workloads.card_payments, paid=[])),
        "processes": partial(processes, "bank"),
        "processes-checkouts": partial(processes, "bank-checkouts"),
    }


async def serve(cluster: LocalCluster, accounts: int, rows: int, workers_s: int) -> None:
    """Do the work that each line of the standard input names, and print its figures."""
    async with BankClient(cluster.endpoints, timeout_s=workloads.CALL_S_MAX) as client:
        status = await client.cluster.node_status(endpoint=cluster.endpoints[0])
        assert status.cluster_version_max == CLUSTER_VERSION_NEWEST, "the nodes run another program than this worker"
        await workloads.open_accounts(client, accounts)
        await workloads.record(client, rows // 4, accounts)  # so that no snapshot is due at the end of a round
    async with workloads.separate_clients(cluster.endpoints, CALLERS) as clients:
        works = works_of(cluster, clients, accounts, rows, workers_s)
        await wait_idle(cluster)
        print(bankd.__file__, flush=True)
        while work := (await trio.to_thread.run_sync(sys.stdin.readline)).strip():
            if work == "failover":  # It has no CPU times: those of the killed leader end with it.
                figures = [1 / await workloads.failover_s(clients[0], cluster)]
                await wait_idle(cluster)
            else:
                figures = await measure(cluster, works[work])
            print(json.dumps(figures), flush=True)


async def measure(cluster: LocalCluster, work: Callable[[], Awaitable[Done]]) -> Figures:
    meter = CpuMeter.of_cluster(cluster, await trio.to_thread.run_sync(cluster.wait_leader))
    done = await work()
    await wait_idle(cluster)
    leader_us, follower_us, client_us = meter.each_us(done.count).values()
    if done.client_s is not None:
        client_us = done.client_s / done.count * 1e6
    return [done.per_second, leader_us, follower_us, client_us]


async def wait_idle(cluster: LocalCluster) -> None:
    def used_s() -> float:
        return sum(process_cpu_s(node.pid) for node in cluster.nodes.values())

    while True:
        before_s = used_s()
        await trio.sleep(IDLE_S)
        if used_s() - before_s < IDLE_SHARE_MAX * IDLE_S:
            return


# In the process that compares


@contextmanager
def started_worker(program: Path, arguments: Sequence[str]) -> Iterator[Worker]:
    """Run `python -m` with these arguments and the `bankd` in `program`. The workloads are always this checkout's."""
    command = [sys.executable, "-m", *arguments]
    # Without PYTHONSAFEPATH, the worker and its nodes would prefer a `bankd` in the current directory.
    environment = os.environ | {"PYTHONPATH": f"{program}{os.pathsep}{ROOT}", "PYTHONSAFEPATH": "1"}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as worker:
        assert worker.stdout is not None
        answers = worker.stdout

        def ask(work: str) -> Figures:
            print(work, file=worker.stdin, flush=True)
            figures: Figures = json.loads(answers.readline())
            return figures

        if (loaded := answers.readline().strip()) != str(program / "bankd" / "__init__.py"):
            raise RuntimeError(f"the worker for {program} has failed, or runs another program: {loaded!r}")
        yield ask


def unpack(commit: str, directory: Path) -> None:
    command = ["git", "-C", str(ROOT), "archive", "--format=zip", commit, "bankd", "bankctl"]
    ZipFile(BytesIO(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)).extractall(directory)


def compare(release: Worker, this: Worker, loads: Sequence[Load], rounds: int) -> list[list[str]]:
    """Return one line of the table for each load. Both programs do each, so their histories stay equally long."""
    found: dict[Load, tuple[list[Figures], list[Figures]]] = {load: ([], []) for load in loads}
    for round_ in range(rounds):
        for load, (old, new) in found.items():
            sides = [(release, load.of_release, old), (this, load.of_this, new)]
            for ask, work, figures in reversed(sides) if round_ % 2 else sides:
                figures.append(ask(work))
    return [line(load.title, old, new) for load, (old, new) in found.items()]


def line(title: str, old: Sequence[Figures], new: Sequence[Figures]) -> list[str]:
    (old_rate, *old_us), (new_rate, *new_us) = [map(statistics.median, zip(*one, strict=True)) for one in (old, new)]
    ratios = [ours[0] / theirs[0] for theirs, ours in zip(old, new, strict=True)]
    times = [f"{number(before)} to {number(now)}" for before, now in zip(old_us, new_us, strict=True)]
    cpu_ratios = [total_us(ours) / total_us(theirs) for theirs, ours in zip(old, new, strict=True) if times]
    rates = [number(old_rate), number(new_rate), with_spread(ratios)]
    return [title, *rates, *(times or ["", "", ""]), with_spread(cpu_ratios)]


def total_us(figures: Figures) -> float:
    _, leader_us, follower_us, client_us = figures
    return leader_us + 2 * follower_us + client_us


def table(old: str, new: str, lines: Sequence[Sequence[str]]) -> str:
    times = ["leader (us)", "follower (us)", "client (us)", "all CPU time, ratio"]
    return markdown(["", f"{old} (/s)", f"{new} (/s)", "times as fast", *times], lines)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.compare.beside_release",
        description="Compare the speed of this checkout with that of a release.",
    )
    parser.add_argument("--commit", default=RELEASE, help=f"of the program to compare with ({RELEASE})")
    parser.add_argument("--accounts", type=int, default=100_000, help="an even number (100,000)")
    parser.add_argument("--rows", type=int, default=FILE_ROWS, help=f"in a round of batches ({FILE_ROWS:,})")
    parser.add_argument(
        "--rounds", type=int, default=2, help=f"of long work (2); calls get {SHORT_ROUNDS} short rounds for each"
    )
    parser.add_argument("--worker-seconds", type=int, default=WORKERS_S, help=f"of a round of processes ({WORKERS_S})")
    parser.add_argument(
        "--only",
        nargs="+",
        choices=WORKS,
        default=WORKS,
        help=f"this work: many and columns are batches, single and callers are transfers of 1 and of {CALLERS} callers",
    )
    parser.add_argument("--worker", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args(argv)
    if options.rows < workloads.BATCH or options.rows % workloads.BATCH:
        parser.error(f"--rows must be a multiple of {workloads.BATCH}")
    if options.worker:
        with workloads.started_cluster() as cluster:
            trio.run(serve, cluster, options.accounts, options.rows, options.worker_seconds)
        return 0
    with tempfile.TemporaryDirectory(prefix="bank-release-") as name:
        unpack(options.commit, Path(name))
        sizes = f"--accounts={options.accounts}", f"--rows={options.rows}", f"--worker-seconds={options.worker_seconds}"
        start = partial(started_worker, arguments=["bench.compare.beside_release", "--worker", *sizes])
        batches, calls, long, labels = [
            [one for one in loads if one.of_this in options.only] for loads in (BATCHES, CALLS, LONG, LABELS)
        ]
        with start(Path(name)) as release, start(ROOT) as this:
            lines = compare(release, this, batches, options.rounds)
            lines += compare(release, this, calls, SHORT_ROUNDS * options.rounds)
            lines += compare(release, this, long, options.rounds)
            print(table(options.commit, "this program", lines), end="\n\n", flush=True)
            if labels:  # They come last, because they make only this program's history longer.
                lines = compare(this, this, labels, SHORT_ROUNDS * options.rounds)
                print(table("without a label", "with a label", lines), end="\n\n")
    print(page.stamp())
    return 0


if __name__ == "__main__":
    sys.exit(main())
