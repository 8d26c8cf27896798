"""Single spends and waterfalls beside a single transfer, among a million accounts: `python -m bench.features.spending`.

Every customer has three accounts, and some customers have money in them. One caller makes a transfer, a spend from a
list, a spend with a prefix and a waterfall in turn, each for the next of these customers. A spend empties the first two
accounts, and takes the rest from the third, so all three legs move money. The first account has a `spend_until`. A
waterfall fills the first two accounts up to their ceilings, and pays the rest to the third.

The same calls then go to a small bank in memory, which shows the CPU time of the client and the ledger.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from itertools import cycle
from pathlib import Path
from random import Random
from statistics import median
from typing import Final

from bankd.client import NO_FLOOR, Prefix, SyncBankClient, TransactionRequest, legs
from bankd.local import LocalCluster
from bankd.testing import open_memory_bank
from bench.harness import page
from bench.harness.table import markdown, number

GRANTS: Final = ("a-welcome", "b-bonus", "c-paid")
CUSTOMERS_PER_REQUEST: Final = 300
GRANTED: Final = 10_00  # to each account of a customer who will pay
PRICE: Final = 25_00
CALL_S_MAX: Final = 120.0
CALLS_EACH: Final = 1000
ACCOUNTS_MIN: Final = 12_000  # so that each call has a customer of its own


def prefix_of(customer: int) -> str:
    """Return an id that looks random. A node finds accounts faster if it has opened them in the order of their ids."""
    return f"credit:{customer * 2_654_435_761 % 2**32:08x}:"


def accounts_of(customer: int) -> list[str]:
    return [prefix_of(customer) + grant for grant in GRANTS]


CALLS: Final[dict[str, Callable[[SyncBankClient, int], object]]] = {
    "transfer": lambda bank, customer: bank.transfer(accounts_of(customer)[-1], "revenue", GRANTED),
    "spend from a list of three": lambda bank, customer: bank.spend(accounts_of(customer), "revenue", PRICE),
    "spend with a prefix of three": lambda bank, customer: bank.spend(Prefix(prefix_of(customer)), "revenue", PRICE),
    "waterfall to three": lambda bank, customer: bank.waterfall("grants", accounts_of(customer), PRICE),
}


def open_accounts(bank: SyncBankClient, customers: int) -> None:
    bank.submit([legs.open("grants", floor=NO_FLOOR), legs.open("revenue")])
    ends = (datetime.now(UTC) + timedelta(days=30), None, None)
    for first in range(0, customers, CUSTOMERS_PER_REQUEST):
        some = range(first, min(first + CUSTOMERS_PER_REQUEST, customers))
        pairs = [pair for customer in some for pair in zip(accounts_of(customer), ends, strict=True)]
        bank.submit([legs.open(account, ceiling=2 * GRANTED, spend_until=end) for account, end in pairs])


def grant(bank: SyncBankClient, payers: Sequence[int]) -> None:
    grants = [[legs.transfer("grants", account, GRANTED) for account in accounts_of(payer)] for payer in payers]
    assert all(done.ok for done in bank.submit_many(map(TransactionRequest, grants))), "a grant was refused"


def measure(bank: SyncBankClient, payers: Sequence[int], clock: Callable[[], float]) -> dict[str, list[float]]:
    """Return the sorted times of each kind of call, in milliseconds."""
    times_ms: dict[str, list[float]] = {name: [] for name in CALLS}
    for payer, (name, call) in zip(payers, cycle(CALLS.items())):
        began = clock()
        call(bank, payer)
        times_ms[name].append((clock() - began) * 1e3)
    return {name: sorted(times) for name, times in times_ms.items()}


def measure_in_memory() -> dict[str, float]:
    """Return the median CPU time of each kind of call, in milliseconds."""
    payers = range(CALLS_EACH * len(CALLS))
    with open_memory_bank() as bank:
        open_accounts(bank, len(payers))
        grant(bank, payers)
        return {name: median(times) for name, times in measure(bank, payers, time.process_time).items()}


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.features.spending", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--accounts", type=int, default=1_000_000, help="how many, at least 12,000 (1,000,000)")
    parser.add_argument("--nodes", type=int, default=3, help="how many (3)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    if options.accounts < ACCOUNTS_MIN:
        parser.error(f"--accounts must be at least {ACCOUNTS_MIN}")
    customers = -(-options.accounts // len(GRANTS))
    payers = Random(1).sample(range(customers), CALLS_EACH * len(CALLS))
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-") as folder,
        LocalCluster(Path(folder), nodes=options.nodes, settings={"storage": 'min_free = "0B"'}) as cluster,
    ):
        cluster.start()
        with SyncBankClient(cluster.endpoints, timeout_s=CALL_S_MAX) as bank:
            open_accounts(bank, customers)
            grant(bank, payers)
            for endpoint in cluster.endpoints:  # so that no node is still writing files during the measurement
                bank.cluster.snapshot(endpoint)
            times_ms = measure(bank, payers, time.perf_counter)
    cpu_ms = measure_in_memory()
    ratios = {name: median(times) / median(times_ms["transfer"]) for name, times in times_ms.items()}
    lines = [
        [name, *map(number, (median(times), times[len(times) * 99 // 100], times[-1], ratios[name], cpu_ms[name]))]
        for name, times in times_ms.items()
    ]
    head = [f"{options.accounts:,} accounts", "p50 (ms)", "p99 (ms)", "slowest (ms)", "times a transfer, p50"]
    head.append("CPU time in memory, p50 (ms)")
    page.publish(options.page, "python -m bench.features.spending", markdown(head, lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
