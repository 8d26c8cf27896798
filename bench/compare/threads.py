"""Threads that make transfers at the same time. `embedded.py` has their rows."""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Final, NamedTuple

from bench.harness.workloads import account, pair

ACCOUNTS: Final = 50

Transfer = Callable[[str, str, int], object]


class Load(NamedTuple):
    transfers_per_s: float
    longest_wait_ms: float


def transfer_until(transfer: Transfer, first: int, end_s: float) -> list[float]:
    """Make one transfer after the other until `time.monotonic` shows `end_s`. Return the seconds of each."""
    waits_s: list[float] = []
    numbers = count(first)
    while (began_s := time.monotonic()) < end_s or not waits_s:
        source, target = map(account, pair(next(numbers), ACCOUNTS))
        transfer(source, target, 1)
        waits_s.append(time.monotonic() - began_s)
    return waits_s


def measure_threads(callers: Sequence[Transfer], seconds: float) -> Load:
    """Give each caller a thread, and let all of them make transfers for so many seconds."""
    began_s = time.monotonic()
    with ThreadPoolExecutor(len(callers)) as threads:
        running = [threads.submit(transfer_until, one, first, began_s + seconds) for first, one in enumerate(callers)]
    waits_s = [wait_s for thread in running for wait_s in thread.result()]
    return Load(len(waits_s) / (time.monotonic() - began_s), max(waits_s) * 1e3)
