"""The speed and the memory of an import with original times: `python -m bench.features.import_history`.

Each entry is one call with a time of its own. The baseline makes the same calls at an ordinary bank in a folder. Each
of the two runs in a new process, and its time includes the opening and the closing.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Final

from bankd import import_history, open_bank
from bankd.client import NO_FLOOR, SyncBankClient, legs
from bench.harness import page
from bench.harness.cpu import status_of
from bench.harness.table import markdown, number

COMMAND: Final = "python -m bench.features.import_history"
START: Final = datetime(2022, 1, 1, tzinfo=UTC)
SPAN: Final = timedelta(days=3 * 365)
WALLETS: Final = 999
TIMEOUT_S: Final = 120.0


def pay(bank: SyncBankClient, entries: int, set_clock: Callable[[datetime], None]) -> None:
    bank.submit([legs.open("cards", floor=NO_FLOOR), *(legs.open(f"wallet:{one}") for one in range(WALLETS))])
    step = SPAN / entries
    for entry in range(entries):
        set_clock(START + entry * step)
        bank.transfer("cards", f"wallet:{entry % WALLETS}", 1, tx_id=f"entry:{entry}")
    assert bank.get_balance("cards").balance == -entries


def measure(entries: int, is_import: bool) -> tuple[float, float, float]:
    """Return the seconds, the CPU seconds, and the peak memory of this process in MB."""
    with tempfile.TemporaryDirectory() as folder:
        began = time.perf_counter()
        if is_import:
            with import_history(folder, start=START, timeout_s=TIMEOUT_S) as importing:
                pay(importing, entries, importing.clock.set)
        else:
            with open_bank(folder, timeout_s=TIMEOUT_S) as bank:
                pay(bank, entries, lambda _: None)
        return time.perf_counter() - began, time.process_time(), status_of(os.getpid(), "VmHWM") * 1024 / 1e6


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND, description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--entries", type=int, default=1_000_000, help="how many (1,000,000)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    found, entries = {}, options.entries
    for name, is_import in (("single transfers", False), ("import", True)):
        with ProcessPoolExecutor(1) as process:
            found[name] = process.submit(measure, entries, is_import).result()
    baseline_s = found["single transfers"][0]
    lines = [
        [name, *map(number, (entries / seconds, seconds / baseline_s, processor_s / entries * 1e6, memory_mb))]
        for name, (seconds, processor_s, memory_mb) in found.items()
    ]
    table = markdown(["", "entries a second", "time, as a ratio", "CPU time (us)", "memory (MB)"], lines)
    page.publish(options.page, COMMAND, f"{table}\n\n{entries:,} entries.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
