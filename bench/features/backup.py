"""What a continuous backup costs, and how long a restore takes: `python -m bench.features.backup`.

The archive is in a MinIO on this machine, which takes its share of the CPUs; `--folder` uses a folder instead.
Runs with and without the shipper take turns, and the median of their ratios counts.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Final

import numpy as np
import trio

from bankd.client import BankClient
from bankd.embedded import open_bank
from bankd.errors import ArchiveUnusable
from bankd.local import LocalCluster
from bankd.storage.archive import objects
from bankd.storage.archive.location import open_catalog
from bankd.storage.archive.timelines import Timeline
from bankd.storage.replica.jobs import run_steps
from bench.harness import page, workloads
from bench.harness.cpu import process_cpu_s, status_of
from bench.harness.s3 import running_minio
from bench.harness.table import markdown, number, with_spread

ROUND_S: Final = 3.0
CALL_ROWS: Final = 100_000
RESTORED_TRANSFERS: Final = 10_000_000

Lines = list[list[str]]


def timelines_of(archive: str) -> list[Timeline]:
    with suppress(ArchiveUnusable), open_catalog(archive) as catalog:
        return run_steps(catalog.survey())[0]
    return []


def stored_bytes(archive: str, folder: str) -> int:
    with open_catalog(archive) as catalog:
        return sum(len(catalog.store.get(f"{folder}/{name}")) for name in catalog.store.listing(folder))


@contextmanager
def shipping(cluster: LocalCluster, archive: str) -> Iterator[int]:
    """Run a shipper, and yield its pid once it has caught up."""
    began_ns = time.time_ns()
    command = [sys.executable, "-m", "bankctl", "-q", "--endpoints", ",".join(cluster.endpoints), "backup", "run"]
    with subprocess.Popen([*command, archive], stdout=subprocess.DEVNULL) as shipper:
        try:
            while not any(one.current and one.end.seen_ns > began_ns for one in timelines_of(archive)):
                assert shipper.poll() is None, "the shipper has ended"
                time.sleep(0.1)
            yield shipper.pid
        finally:
            shipper.terminate()


def under_load(cluster: LocalCluster, load: Callable[..., object], **arguments: object) -> workloads.Rate:
    async def run() -> workloads.Rate:
        async with BankClient(cluster.endpoints, timeout_s=workloads.CALL_S_MAX) as client:
            return await load(client, **arguments)

    return trio.run(run)


def ratios(rate: Callable[[int, bool], float], rounds: int) -> list[float]:
    found = []
    for round_ in range(rounds):
        rates = {ships: rate(round_, ships) for ships in ((True, False) if round_ % 2 else (False, True))}
        found.append(rates[True] / rates[False])
    return found


def embedded(folder: Path, store: str, rounds: int) -> Lines:
    log_bytes = []

    def rate(round_: int, ships: bool) -> float:
        archive = f"{store}/embedded-{round_}"
        with open_bank(folder / f"bank-{round_}-{ships}", backup=archive if ships else None) as bank:
            bank.create_account("ann", initial_balance=workloads.OPENING)
            bank.create_account("bob")
            time.sleep(0.5)  # The first base is stored meanwhile.
            done, ends = 0, time.perf_counter() + ROUND_S
            while time.perf_counter() < ends:
                bank.transfer("ann", "bob", 1)
                done += 1
        if ships:
            log_bytes.append(stored_bytes(archive, f"{objects.folder_of(1)}/log") / done)
        return done

    return [
        ["single embedded transfers: ratio of the rates with and without a backup", with_spread(ratios(rate, rounds))],
        ["single embedded transfers: bytes of log for each", number(statistics.median(log_bytes))],
    ]


def callers(store: str, rounds: int) -> Lines:
    def rate(round_: int, ships: bool) -> float:
        with shipping(cluster, f"{store}/callers-{round_}") if ships else nullcontext():
            return under_load(cluster, workloads.transfers, callers=64, seconds=ROUND_S).per_second

    with workloads.started_cluster() as cluster:
        under_load(cluster, workloads.open_accounts)
        return [
            [
                "64 callers on three nodes: ratio of the rates with and without a backup",
                with_spread(ratios(rate, rounds)),
            ]
        ]


def load_columns(cluster: LocalCluster, seconds: float, transfers_min: int) -> int:
    """Send random transfers in the fastest way, at least for so long and so many. Return their number."""
    random, done, ends = np.random.default_rng(1), 0, time.perf_counter() + seconds
    names = np.array([workloads.account(one) for one in range(workloads.ACCOUNTS)], dtype=object)
    with cluster.client(timeout_s=workloads.CALL_S_MAX) as client:
        while time.perf_counter() < ends or done < transfers_min:
            sources = random.integers(len(names), size=CALL_ROWS)
            targets = (sources + random.integers(1, len(names), size=CALL_ROWS)) % len(names)
            amounts = random.integers(1, 10_000, size=CALL_ROWS)
            client.transfer_columns(names[sources].tolist(), names[targets].tolist(), amounts.tolist())
            done += CALL_ROWS
    return done


def batches(folder: Path, store: str, seconds: float) -> Lines:
    """Write at full speed in two halves, to see what grows with the history. Then restore the bank."""
    archive, done, memory_mb, cpu_us = f"{store}/batches", 0, [], []
    with workloads.started_cluster() as cluster:
        under_load(cluster, workloads.open_accounts)
        with shipping(cluster, archive) as pid:
            for _ in range(2):
                cpu_s, half = process_cpu_s(pid), load_columns(cluster, seconds / 2, RESTORED_TRANSFERS // 2)
                done += half
                memory_mb.append(status_of(pid, "VmHWM") * 1024 / 1e6)
                cpu_us.append((process_cpu_s(pid) - cpu_s) / half * 1e6)
        with cluster.client() as client:
            digest = client.cluster.digest(0).digest.hex()
    timelines, first = timelines_of(archive), objects.folder_of(1)
    assert timelines[-1].end.digest.hex() == digest, "the archive lacks the last writes"
    sizes = [stored_bytes(archive, name) / done for name in (f"{first}/log", f"{first}/base", objects.FILES)]
    return [
        [f"batches at full speed for at least {seconds:g} s: transfers", f"{done:,}"],
        ["gaps in the archive", str(len(timelines) - 1)],
        ["bases stored", str(sum(len(one.bases) for one in timelines))],
        ["bytes of log for a transfer", number(sizes[0])],
        ["bytes of bases for a transfer", number(sizes[1])],
        ["bytes of history files for a transfer", number(sizes[2])],
        ["the shipper's peak memory halfway (MB)", number(memory_mb[0])],
        ["the shipper's peak memory at the end (MB)", number(memory_mb[1])],
        ["the shipper's CPU time for a transfer in the first half (µs)", number(cpu_us[0])],
        ["the shipper's CPU time for a transfer in the second half (µs)", number(cpu_us[1])],
        restore(archive, timelines[-1], folder / "restored"),
    ]


def restore(archive: str, timeline: Timeline, folder: Path) -> list[str]:
    """Restore the first moment that has RESTORED_TRANSFERS, or else the last one."""
    with open_catalog(archive) as catalog:
        firsts = run_steps(catalog.log_objects(timeline.number, timeline.bases[0]))
        ends = (run_steps(catalog.summary(timeline.number, first)).end for first in firsts)
        moment = next((end for end in ends if end.rows >= RESTORED_TRANSFERS), timeline.end)
    command = [sys.executable, "-m", "bankd", "restore", archive, folder, "--index", str(moment.index), "-o", "json"]
    began = time.perf_counter()
    restored = json.loads(subprocess.check_output(command))
    assert restored["digest"] == moment.digest.hex(), "the restored bank is not the one that was lost"
    return [f"`bankd restore` of {int(restored['transfers']):,} transfers (s)", number(time.perf_counter() - began)]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.features.backup", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--rounds", type=int, default=11, help="pairs of runs with and without the shipper (11)")
    parser.add_argument("--seconds", type=float, default=120, help="of batches at full speed (120)")
    parser.add_argument("--folder", action="store_true", help="keep the archive in a folder")
    page.add_option(parser)
    options = parser.parse_args(argv)
    with ExitStack() as stack:
        folder = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")))
        )
        store = str(folder) if options.folder else "s3://acme"
        if not options.folder:
            os.environ.update(stack.enter_context(running_minio(folder / "minio")))
        lines = embedded(folder, store, options.rounds) + callers(store, options.rounds)
        lines += batches(folder, store, options.seconds)
    page.publish(options.page, "python -m bench.features.backup", markdown(["continuous backup", "measured"], lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
