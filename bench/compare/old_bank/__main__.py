"""`python -m bench.compare.old_bank` asks a bank with a long history what applications ask, beside PostgreSQL.

One node and one PostgreSQL server have the same rows, in the page cache, and must give the same answers. A figure is
the CPU time of the client and the server together: the median over different accounts or payments.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from operator import methodcaller as ask
from pathlib import Path
from random import Random
from statistics import median
from typing import Final

from bankd.core.days import DAY_NS
from bankd.local import answers, free_ports
from bench.compare.old_bank import readers
from bench.compare.old_bank.bank import Bank
from bench.compare.old_bank.database import Database
from bench.compare.old_bank.history import DORMANT, HOT, NEW, ORDINARY, RARE, SHOPS, Facts, build, labels_of, warm
from bench.compare.peers import postgres
from bench.compare.peers.system import Server, SystemFailed
from bench.harness import page
from bench.harness.cpu import process_cpu_s, wait_until_idle
from bench.harness.table import markdown, number, with_spread

COMMAND: Final = "python -m bench.compare.old_bank"
EXAMPLES: Final = 40
QUESTION_S_MAX: Final = 1.0  # of CPU time in a round; then no further example is asked

Example = Callable[[Bank | Database], object]


def questions(facts: Facts) -> dict[str, list[Example]]:
    payments, orders, some = facts["payments"], facts["orders"], partial(Random(3).sample, ORDINARY, EXAMPLES)
    since, until = (facts["end_ns"] - days * DAY_NS for days in (70, 40))
    days = [until - back * DAY_NS for back in range(30)]
    return {
        "a balance": [ask("balance", one) for one in some()],
        "the newest 20 rows of a hot account": [ask("newest", HOT)] * EXAMPLES,
        "the newest 20 rows of a customer": [ask("newest", one) for one in some()],
        "the newest 20 rows of a rare customer": [ask("newest", one) for one in RARE],
        "the newest 20 rows of a dormant customer": [ask("newest", one) for one in DORMANT],
        "the newest 20 rows of a new customer": [ask("newest", one) for one in NEW],
        "a customer's statement of a month": [ask("statement", one, since, until) for one in some()],
        "a large shop's statement of a month": [ask("statement", one, since, until) for one in SHOPS[:5]],
        "a balance at a past time": [ask("balance_at", one, until) for one in some()],
        "a customer's balance by value date": [ask("by_value_date", one, until) for one in some()],
        "a hot account's balance by value date": [ask("by_value_date", HOT, day) for day in days],
        "a transfer by id": [ask("transfer", one["id"]) for one in payments],
        "a transaction by id": [ask("transaction", one["id"]) for one in orders],
        "rows by reference": [ask("by_reference", one["reference"]) for one in payments],
        "rows by label": [ask("by_label", one["label"]) for one in orders],
        "rows by amount": [ask("by_amount", 400_00 + 4 * more) for more in range(EXAMPLES)],
        "the newest 8 payments of a total": [ask("by_total", 30_00 + 100 * more) for more in range(EXAMPLES)],
        "the newest 8 refunded payments before a day": [ask("refunded", day) for day in days],
        "a month of all rows as CSV": [ask("export", day - 30 * DAY_NS, day) for day in days],
        "a customer's rows by text": [ask("newest", one, "tulips") for one in some()],
        "all rows by text": [ask("by_text", one["reference"][2:].lower()) for one in payments],
        "accounts by label": [ask("accounts_of", labels_of(one)["customer"]) for one in some()],
        "the sum of 10 accounts": [ask("total", one[:10]) for one in some()],
        "the sum of all customers": [ask("total", "user:")] * 9,
        "a trial balance": [ask("trial_balance", day) for day in days],
    }


def measure(folder: Path, rows: int, only: Sequence[str], rounds: int) -> str:
    """Raises SystemFailed if a server does not start, or two answers differ."""
    postgres.programs_of_postgres()  # This fails before the long build.
    facts = build(folder, rows)
    asked = {name: one for name, one in questions(facts).items() if any(word in name for word in only)}
    with tempfile.TemporaryDirectory(dir=folder) as scratch, postgres.alone(folder / "postgres") as of_database:
        copy = shutil.copytree(folder / "bank", Path(scratch, "bank"))  # The writer must not change the kept bank.
        openings_s = [_opening_s(copy) for _ in range(rounds)]
        with serving(copy) as (address, pid), closing(Bank(address)) as bank, closing(Database(of_database)) as peer:
            peer.load(folder, facts["end_ns"])
            bank.newest(HOT)
            wait_until_idle(pid)
            warm(copy)
            lines = [_compare(name, examples, bank, pid, peer, rounds) for name, examples in asked.items()]
            title = f"CPU time of a read, among {rows:,} rows"
            reads = markdown([title, "bank-cluster (ms)", "PostgreSQL (ms)", "times as long"], lines)
            warm(copy)
            ours = readers.measure(partial(Bank, address), rounds)
            theirs = readers.measure(partial(Database, of_database), rounds)
    lines = [[name, with_spread(ours[name]), with_spread(theirs[name])] for name in ours]
    lines.append(["a new process opens this bank, reads and exits (s)", with_spread(openings_s), ""])
    return f"{reads}\n\n{markdown(['', 'bank-cluster', 'PostgreSQL'], lines)}"


def _compare(
    name: str, examples: Sequence[Example], bank: Bank, node_pid: int, peer: Database, rounds: int
) -> list[str]:
    """Return a line of the table. Each round has examples of its own, because a node caches some answers."""
    print(name, file=sys.stderr, flush=True)
    ours_ms, theirs_ms = [], []
    for round_number in range(min(rounds, len(examples))):
        asked = examples[round_number:EXAMPLES:rounds]
        found, ours_s = _time(bank, node_pid, asked)
        _time(peer, peer.pid, asked)  # This fills its buffers.
        right, theirs_s = _time(peer, peer.pid, asked)
        if any(one != other for one, other in zip(found, right, strict=False)):
            raise SystemFailed(f"the answers differ: {name}")
        ours_ms.append(ours_s * 1e3)
        theirs_ms.append(theirs_s * 1e3)
    ratios = [ours / theirs for ours, theirs in zip(ours_ms, theirs_ms, strict=True)]
    return [name, number(median(ours_ms)), number(median(theirs_ms)), with_spread(ratios)]


def _time(system: Bank | Database, server_pid: int, examples: Sequence[Example]) -> tuple[list[object], float]:
    """Return the answers, and the median CPU time."""
    found, used_s = [], []
    for example in examples:
        before_s = _cpu_s(server_pid)
        found.append(example(system))
        used_s.append(_cpu_s(server_pid) - before_s)
        if sum(used_s) > QUESTION_S_MAX:
            break
    return found, median(used_s)


def _cpu_s(server_pid: int) -> float:
    """An export runs in a child process."""
    return time.process_time() + sum(os.times()[2:4]) + process_cpu_s(server_pid)


def _opening_s(folder: Path) -> float:
    program, began = f"import bankd, sys; bankd.open_bank(sys.argv[1]).get_balance({HOT!r})", time.monotonic()
    subprocess.run([sys.executable, "-c", program, folder], check=True)
    return time.monotonic() - began


@contextmanager
def serving(folder: Path) -> Iterator[tuple[str, int]]:
    """Run a node, and yield its address and its pid."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    command = [sys.executable, "-m", "bankd", "serve", folder, "--set", f"listen.address={address}"]
    node = Server("bankd", command, folder.parent)
    node.start()
    try:
        node.wait_until(partial(answers, address))
        yield address, node.pid
    finally:
        node.stop()


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--rows", type=int, default=1_000_000, help="how many rows the history has (1,000,000)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the data of both systems here, and reuse it")
    parser.add_argument("--only", nargs="+", default=[""], metavar="WORDS", help="only questions with these words")
    page.add_options(parser, rounds=2)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as scratch:
        Path(scratch).chmod(0o755)  # PostgreSQL may run as another user.
        folder = Path(options.keep or scratch, str(options.rows)).resolve()
        try:
            figures = measure(folder, options.rows, options.only, options.rounds)
        except SystemFailed as error:
            print(error, file=sys.stderr)
            return 1
    return page.publish(options.page, COMMAND, figures, options.rounds)


if __name__ == "__main__":
    sys.exit(main())
