"""Embedded calls and an old bank's pages, beside a released program: `python -m bench.compare.calls_beside_release`.

Each program has a worker process, as in beside_release.py, and the two alternate in short rounds. The old bank is that
of old_bank/, served by one node over TCP. Its CPU times are those of the client and the node together.
"""

import argparse
import json
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import bankd
from bench.compare.beside_release import RELEASE, ROOT, Figures, Worker, started_worker, unpack
from bench.compare.bulk_calls import batch_works, file_works
from bench.compare.embedded_calls import CALLS, KINDS, Bank, Call, new_serials, time_calls
from bench.compare.old_bank import history, readers
from bench.compare.old_bank.__main__ import serving
from bench.compare.old_bank.bank import Bank as OldBank
from bench.harness import page
from bench.harness.cpu import process_cpu_s, wait_until_idle
from bench.harness.table import markdown, number, with_spread

MODULE: Final = "bench.compare.calls_beside_release"
SLOW_CALLS: Final = 25  # in a round, of calls that take milliseconds
PAUSE_S: Final = 0.003  # The node's thread has returned to its event loop by then.
BESIDE_READERS: Final = "beside readers"
# Each part has workers and a table of its own. The value says what its times are of.
PARTS: Final = {"embedded": "one call", "batches": "one payment", "file": "one payment", "pages": "one call"}

Works = dict[str, Callable[[], Any]]  # All but BESIDE_READERS return the elapsed time and the CPU time of a call.


def embedded_works(folder: Path, opened: ExitStack) -> Works:
    def work(callers: Sequence[Call], calls: int = CALLS) -> Callable[[], Figures]:
        return lambda: time_calls(callers, new_serials(calls))

    banks = {name: Bank(opened.enter_context(kind.open(folder / name))) for name, kind in KINDS.items()}
    works = {
        f"{name}: {method}": work([getattr(banks[name], method)])
        for name, kind in KINDS.items()
        for method in kind.methods
    }
    bank = banks["folder"]
    shipping = opened.enter_context(bankd.open_bank(folder / "shipping", backup=folder / "archive", backup_wait=False))
    shipped = Bank(shipping)

    def transfer_and_wait(serial: int) -> None:
        shipped.transfer(serial)
        shipping.backup.wait()

    return works | {
        "folder: transfer after a pause": partial(_time_with_pauses, bank.transfer),
        "folder: 2 threads": work([bank.transfer] * 2),
        "folder: 16 threads": work([bank.transfer] * 16, 2 * CALLS),
        "folder: batch of 1,000": work([bank.batch], 5),
        "with a backup: transfer and wait": work([transfer_and_wait], SLOW_CALLS),
    }


def old_bank_works(original: Path, folder: Path, opened: ExitStack) -> Works:
    copy = shutil.copytree(original, folder / "bank")
    address, pid = opened.enter_context(serving(copy))
    client = opened.enter_context(bankd.open_bank(f"bank://{address}", timeout_s=history.CALL_S_MAX))
    newest = partial(client.list_transfers, limit=20, newest_first=True)
    newest(history.HOT)
    one_round = opened.enter_context(readers.started(partial(OldBank, address)))
    wait_until_idle(pid)

    def measure(read: Callable[[str], object], accounts: Sequence[str], **options: Callable) -> Figures:
        history.warm(copy)
        return _time_each(lambda serial: read(accounts[serial % len(accounts)]), node_pids=[pid], **options)

    def beside_readers() -> dict[str, float]:
        history.warm(copy)
        return one_round()

    work = partial(partial, measure)
    return {
        "old bank: newest 20 of a hot account": work(newest, [history.HOT]),
        "old bank: newest 20 of a customer": work(newest, history.ORDINARY),
        "old bank: newest 20 of a dormant customer": work(newest, history.DORMANT),
        "old bank: 20 payments of a customer": work(partial(client.list_payments, limit=20), history.ORDINARY),
        "old bank: newest 20, files not cached": work(newest, history.ORDINARY, before=partial(_evict, copy / "hist")),
        BESIDE_READERS: beside_readers,
    }


def _time_each(call: Call, before: Callable[[], object] = tuple, node_pids: Sequence[int] = ()) -> Figures:
    """Return the mean times of some calls, without those of `before`."""
    elapsed_us = cpu_us = 0.0
    for serial in new_serials(SLOW_CALLS):
        before()
        nodes_before_s = sum(map(process_cpu_s, node_pids))
        call_us, client_us = time_calls([call], [serial])
        elapsed_us += call_us
        cpu_us += client_us + (sum(map(process_cpu_s, node_pids)) - nodes_before_s) * 1e6
    return [elapsed_us / SLOW_CALLS, cpu_us / SLOW_CALLS]


def _time_with_pauses(call: Call) -> Figures:
    """Return the times of a call. Its CPU time includes the pause, in which the node's thread goes to sleep."""
    cpu_before_s = time.process_time()
    elapsed_us, _ = _time_each(call, before=partial(time.sleep, PAUSE_S))
    return [elapsed_us, (time.process_time() - cpu_before_s) / SLOW_CALLS * 1e6]


def _evict(folder: Path) -> None:
    """Remove the files of a folder from the page cache."""
    for path in folder.iterdir():
        with suppress(FileNotFoundError), path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def serve(folder: Path, part: str, old_bank: Path, file_rows: int) -> None:
    """Do the work that each line of the standard input names, and print its figures. An empty line lists the names."""
    with ExitStack() as opened:
        works = {
            "embedded": partial(embedded_works, folder, opened),
            "batches": partial(batch_works, folder, opened),
            "file": partial(file_works, folder, file_rows),
            "pages": partial(old_bank_works, old_bank, folder, opened),
        }[part]()
        print(bankd.__file__, flush=True)
        for name in map(str.strip, sys.stdin):
            print(json.dumps(works[name]() if name else list(works)), flush=True)


def alternate(release: Worker, this: Worker, name: str, rounds: int) -> list[tuple[Any, Any]]:
    """Return the old and the new figures of each round. A first round warms both programs up."""
    figures: dict[Worker, list[Figures]] = {release: [], this: []}
    for round_ in range(rounds + 1):
        for worker in (this, release) if round_ % 2 else (release, this):
            figures[worker].append(worker(name))
    return list(zip(figures[release], figures[this], strict=True))[1:]


def cells(pairs: Sequence[tuple[Any, Any]], figure: int | str) -> list[str]:
    """Return the two medians of one figure, and its ratio round by round."""
    before, now = [median(pair[side][figure] for pair in pairs) for side in range(2)]
    return [f"{number(before)} to {number(now)}", with_spread([new[figure] / old[figure] for old, new in pairs])]


def tables(release: Worker, this: Worker, unit: str, rounds: int) -> Iterator[str]:
    found = {name: alternate(release, this, name, rounds) for name in this("")}
    beside = found.pop(BESIDE_READERS, None)
    lines = [[name, *cells(pairs, 0), *cells(pairs, 1)] for name, pairs in found.items()]
    yield markdown([unit, "elapsed (us)", "elapsed, ratio", "CPU (us)", "CPU, ratio"], lines)
    if beside:
        yield markdown(["", "medians", "ratio"], [[name, *cells(beside, name)] for name in beside[0][0]])


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=f"python -m {MODULE}")
    parser.add_argument("--commit", default=RELEASE, help=f"of the program to compare with ({RELEASE})")
    parser.add_argument("--rounds", type=int, default=9, help="how often each is measured (9)")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="measure only these parts")
    parser.add_argument("--file-rows", type=int, default=100_000, help="of the payment file (100,000)")
    parser.add_argument("--rows", type=int, default=1_070_000, help="of the old bank (1,070,000)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the old bank here, and reuse it")
    parser.add_argument("--worker", choices=PARTS, help=argparse.SUPPRESS)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as scratch:
        keep = Path(options.keep or scratch).resolve()
        if options.worker:
            serve(Path(scratch), options.worker, keep / str(options.rows) / "bank", options.file_rows)
            return 0
        unpack(options.commit, Path(scratch))
        if "pages" in options.only:
            history.build(keep / str(options.rows), options.rows)
        shared = f"--keep={keep}", f"--rows={options.rows}", f"--file-rows={options.file_rows}"
        for part in options.only:
            start = partial(started_worker, arguments=[MODULE, f"--worker={part}", *shared])
            with start(Path(scratch)) as release, start(ROOT) as this:
                for table in tables(release, this, PARTS[part], options.rounds):
                    print(table, end="\n\n", flush=True)
    print(page.stamp())
    return 0


if __name__ == "__main__":
    sys.exit(main())
