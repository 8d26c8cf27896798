"""Measure how long the pages of the console take in a large bank.

    python -m bench.features.console FOLDER

The first run fills FOLDER with a bank of a million transfers, most of them legs of split payments. The pages are
those of payments from all over its history. Some searches find nothing, so they use all the time that they have.
"""

import argparse
import statistics
import subprocess
import sys
import time
from pathlib import Path
from random import Random
from urllib.parse import quote
from urllib.request import urlopen

from bankd.client import NO_FLOOR, TransactionRequest, Transfer, legs
from bankd.embedded import open_bank
from bankd.local import answers, free_ports

ADDRESSES = (
    "",
    "payments",
    "payments?show=refunded",
    "payments?show=expired",
    "payments?words=no+such+words",
    "payments?amount=49.90",
    "search?q=49.90",
    "search?q={tx_id}",
    "account?id={source}",
    "account?id={source}&amount=49.90",
    "account?id={target}&span=month",
    "account?id={target}&show=refused",
    "transaction?id={tx_id}",
    "statement?id=shop:1",
    "accounts",
    "totals",
    "turnover",
    "balance-sheet",
    "income-statement",
)
CHART = """[accounts]
"Assets:Cards" = ["cards"]
"Income:Fees" = ["fees"]
"Liabilities:Customers" = ["*"]
"""
PAGES = 10  # of each address, after the first
SLOW_S = 300
WALLETS = [f"wallet:{number}" for number in range(10_000)]
SHOPS = [f"shop:{number}" for number in range(100)]
ORDERS = 250_000  # Each has a top-up and three legs.
AT_ONCE = 1000


def make_bank(folder: str) -> None:
    random, accounts = Random(1), [*WALLETS, *SHOPS, "fees", "tax"]
    with open_bank(folder, timeout_s=SLOW_S) as bank:
        bank.create_account("cards", floor=NO_FLOOR)
        for first in range(0, len(accounts), AT_ONCE):
            bank.submit([legs.open(account) for account in accounts[first : first + AT_ONCE]])
        for first in range(0, ORDERS, AT_ONCE):
            requests = [request for number in range(first, first + AT_ONCE) for request in order(number, random)]
            assert all(done.ok for done in bank.submit_many(requests))
            bank.reverse_transaction(f"order-{first}", tx_id=f"refund-{first}")


def order(number: int, random: Random) -> list[TransactionRequest]:
    wallet, price = random.choice(WALLETS), random.randrange(5_00, 200_00)
    shares = {random.choice(SHOPS): price - 2_00, "fees": 50, "tax": 1_50}
    parts = [legs.transfer(wallet, target, share) for target, share in shares.items()]
    return [
        TransactionRequest([legs.transfer("cards", wallet, 200_00)], f"top-up-{number}", "Top-up"),
        TransactionRequest(parts, f"order-{number}", "An order", f"INV-{number}"),
    ]


def sample(folder: str, count: int) -> list[Transfer]:
    with open_bank(folder, shared=True, timeout_s=SLOW_S) as bank:
        first, last = (next(bank.iter_transfers(newest_first=end)).time_ns for end in (False, True))
        times = [first + (last - first) * number // count for number in range(count)]
        return [bank.list_transfers(limit=5 + number, since=since).transfers[-1] for number, since in enumerate(times)]


def page_s(url: str, row: Transfer) -> float:
    names = {name: quote(getattr(row, name)) for name in ("tx_id", "source", "target")}
    started = time.perf_counter()
    with urlopen(url.format(**names), timeout=SLOW_S) as answer:
        assert b'id="failure"' not in answer.read(), f"{answer.url} has an error"
    return time.perf_counter() - started


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.features.console", description=__doc__)
    parser.add_argument("folder")
    folder, host = parser.parse_args().folder, f"127.0.0.1:{free_ports(1)[0]}"
    if not Path(folder).exists():
        make_bank(folder)
    (chart := Path(folder, "chart.toml")).write_text(CHART)
    with subprocess.Popen([sys.executable, "-m", "bankd", "web", folder, "--listen", host, "--chart", chart]) as server:
        try:
            while server.poll() is None and not answers(host):
                time.sleep(0.1)
            rows = sample(folder, 1 + PAGES)
            for address in ADDRESSES:
                first_s, *others = [page_s(f"http://{host}/{address}", row) for row in rows]
                median_s, slowest_s = statistics.median(others), max(others)
                print(f"/{address}: first {first_s:.2f} s, median {median_s:.2f} s, slowest {slowest_s:.2f} s")
        finally:
            server.terminate()


if __name__ == "__main__":
    main()
