"""Measure what processes that read pages do to one writer, and what a reader who scans does to the others."""

import multiprocessing
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from multiprocessing.queues import Queue
from random import Random
from statistics import median
from typing import Final

from bench.compare.old_bank.bank import Bank
from bench.compare.old_bank.database import Database
from bench.compare.old_bank.history import ACTIVE, CALL_S_MAX, HOT

READERS: Final = 8
PAGE_EVERY_S: Final = 0.1
ROUND_S: Final = 2

Connect = Callable[[], Bank | Database]


def measure(connect: Connect, rounds: int) -> dict[str, list[float]]:
    """Return each figure of each round."""
    with started(connect) as one_round:
        figures = [one_round() for _ in range(rounds)]
    return {name: [one[name] for one in figures] for name in figures[0]}


@contextmanager
def started(connect: Connect) -> Iterator[Callable[[], dict[str, float]]]:
    """Start the readers, and yield a function that measures one round."""
    context = multiprocessing.get_context("spawn")
    orders, done = context.Queue(), context.Queue()
    readers = [context.Process(target=_read, args=(connect, orders, done, one), daemon=True) for one in range(READERS)]

    def run(scanning: list[bool]) -> tuple[float, float]:
        """Write beside these readers. Return the rate of writes, and the median time of a page."""
        ends_at, writes = time.monotonic() + ROUND_S, 0
        for scans in scanning:
            orders.put((ends_at, scans))
        while time.monotonic() < ends_at:
            system.pay(HOT, ACTIVE[-1 - writes % 1000])
            writes += 1
        pages_s = [page_s for _ in scanning for page_s in done.get(timeout=CALL_S_MAX)]
        return writes / ROUND_S, median(pages_s or [0])

    def one_round() -> dict[str, float]:
        alone, _ = run([])
        beside, page_s = run([False] * READERS)
        _, beside_scan_s = run([True] + [False] * (READERS - 1))
        return {
            "transfers of one writer, without readers (/s)": alone,
            "share of that rate left while others read 80 pages a second": beside / alone,
            "latency of these pages, p50 (ms)": page_s * 1e3,
            "slowdown of these pages during a text search (factor)": beside_scan_s / page_s,
        }

    for reader in readers:
        reader.start()
    for _ in readers:
        done.get(timeout=CALL_S_MAX)
    with closing(connect()) as system:
        yield one_round
    for _ in readers:
        orders.put(None)
    for reader in readers:
        reader.join()


def _read(connect: Connect, orders: Queue, done: Queue, seed: int) -> None:
    """Carry out each order, and report how long each page took."""
    random = Random(seed)
    with closing(connect()) as system:
        system.newest(HOT)
        done.put([])
        for ends_at, scans in iter(orders.get, None):
            pages_s = []
            time.sleep(random.random() * PAGE_EVERY_S)
            while (began := time.monotonic()) < ends_at:
                if scans:
                    system.by_text("tulips")
                else:
                    system.newest(ACTIVE[random.randrange(1000, 10_000)])
                    pages_s.append(time.monotonic() - began)
                    time.sleep(max(0, PAGE_EVERY_S - pages_s[-1]))
            done.put(pages_s)
