"""Resend old payments while every disk is cold, and measure how long others wait: `python -m bench.scale.old_ids`.

The nodes are real processes. Each read of a history file or of the index by id sleeps first, and none finds its bytes
in the page cache. Only for new refunds, which a node reads twice, does the cache keep what that job has read.
"""

import argparse
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Final

from bankd import NO_FLOOR, TransactionRequest, TransferRequest
from bankd.client import SyncBankClient, legs
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.local import LocalCluster
from bench.harness import page, workloads
from bench.harness.cpu import wait_until_idle
from bench.harness.table import markdown

COMMAND: Final = "python -m bench.scale.old_ids"
CALL_S_MAX: Final = 600.0
TILL_PAUSE_S: Final = 0.05
# It runs in front of the node's command line. The disk is cold once the file of the first argument exists. If that
# file has a text, a page is cached from its first read until the text changes.
ON_A_COLD_DISK: Final = """
import errno, os, pathlib, runpy, sys, time
cold, pread, preadv = pathlib.Path(sys.argv[1]), os.pread, os.preadv
cached = set()
def is_cold(descriptor):
    return cold.exists() and "/hist/" in os.readlink(f"/proc/self/fd/{descriptor}")
def slow_pread(descriptor, size, offset):
    if is_cold(descriptor):
        job, file = cold.read_text(), os.fstat(descriptor).st_ino
        pages = {(job, file, page) for page in range(offset >> 12, (offset + size + 4095) >> 12)}
        time.sleep(0.004 * (not pages <= cached))
        cached.update(pages if job else ())
    return pread(descriptor, size, offset)
def uncached_preadv(descriptor, *arguments):
    if is_cold(descriptor):
        raise OSError(errno.EAGAIN, "not in the page cache")
    return preadv(descriptor, *arguments)
os.pread, os.preadv, sys.argv = slow_pread, uncached_preadv, sys.argv[4:]
runpy.run_path(sys.argv[0], run_name="__main__")
"""


def sale(number: int) -> TransferRequest:
    return TransferRequest("cards", "shop", 1, tx_id=f"sale-{number:07}")


def jobs(cluster: LocalCluster, bank: SyncBankClient, count: int) -> dict[str, Callable[[], object]]:
    numbers = [number * 104_729 % FILE_ROWS for number in range(count)]
    old = list(map(sale, numbers))
    mixed = [row for number in numbers[: count // 2] for row in (sale(number), sale(2 * FILE_ROWS + number))]
    as_transactions = [TransactionRequest([legs.transfer("cards", "shop", 1)], tx_id=row.tx_id) for row in old]
    refunds = [TransferRequest("shop", "cards", 1, reverses=row.tx_id) for row in old]
    file = cluster.directory / "old.csv"
    file.write_text("from,to,amount,tx_id\n" + "".join(f"cards,shop,0.01,{row.tx_id}\n" for row in old))
    batch_flags = "--batch-id", "old", "--expect-total", f"{count / 100:.2f}", "--skip-paid-ids"
    return {
        "one call": partial(bank.transfer_many, old, batch_size=count),
        "`batch_size=100`": partial(bank.transfer_many, old, batch_size=100),
        "one call, half of it new": partial(bank.transfer_many, mixed, batch_size=count),
        "as transactions": partial(bank.submit_many, as_transactions),
        "`bankctl batch`": partial(bankctl, cluster, "batch", str(file), *batch_flags),
        "new refunds of half of them, `batch_size=100`": partial(bank.transfer_many, refunds[::2], batch_size=100),
        "new refunds of the others, one call": partial(bank.transfer_many, refunds[1::2], batch_size=count),
    }


def bankctl(cluster: LocalCluster, *words: str) -> None:
    flags = ["--endpoints", ",".join(cluster.endpoints), "--timeout", f"{CALL_S_MAX:.0f}s"]
    subprocess.run([sys.executable, "-m", "bankctl", *words, *flags], check=True, stdout=subprocess.DEVNULL)


def longest_wait_s(address: str, job: Future[object]) -> float:
    """Pay and read at one node until the job is done. Return the longest time that a payment and a read took."""
    longest_s = 0.0
    with SyncBankClient([address], timeout_s=CALL_S_MAX) as till:
        till._driver = till._driver.pinned_to(address)  # Otherwise the client would move to the leader.
        while not job.done():
            began = time.perf_counter()
            till.transfer("cards", "shop", 1)
            till.get_balance("shop")
            longest_s = max(longest_s, time.perf_counter() - began)
            time.sleep(TILL_PAUSE_S)
    return longest_s


def measure(nodes: int, count: int) -> list[list[str]]:
    def prepare(cluster: LocalCluster) -> None:
        for node in cluster.nodes.values():
            node.prefix = sys.executable, "-c", ON_A_COLD_DISK, str(cluster.directory / "cold")

    lines = []
    with workloads.started_cluster(prepare, nodes=nodes) as cluster, cluster.client(timeout_s=CALL_S_MAX) as bank:
        bank.create_account("cards", floor=NO_FLOOR)
        bank.create_account("shop")
        bank.transfer_many(map(sale, range(FILE_ROWS + 10_000)))
        for name, node in cluster.nodes.items():
            bankctl(cluster, "snapshot", "trigger", name)
            wait_until_idle(node.pid)
        for title, run in jobs(cluster, bank, count).items():
            (cluster.directory / "cold").write_text(title if "refunds" in title else "")
            with ThreadPoolExecutor(1 + nodes) as threads:
                began, job = time.perf_counter(), threads.submit(run)
                longest_s = max(threads.map(partial(longest_wait_s, job=job), cluster.endpoints))
            job.result()
            lines.append([title, str(nodes), f"{time.perf_counter() - began:.0f}", f"{longest_s:.2f}"])
    return lines


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--payments", type=int, default=5000, help="that are resent (5,000)")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3], help="of each cluster (1 3)")
    options = parser.parse_args(argv)
    lines = [line for nodes in options.nodes for line in measure(nodes, options.payments)]
    head = [f"{options.payments:,} old payments", "nodes", "the job (s)", "longest wait of others (s)"]
    print(markdown(head, lines), page.stamp(), sep="\n\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
