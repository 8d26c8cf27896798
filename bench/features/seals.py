"""The speed and the memory of a seal: `python -m bench.features.seals`.

One node gets a generated history in which each transfer has a reference and a caller. The time and the memory are those
of the whole command. The baseline is an export to Parquet, which reads the same blocks and leaves the rows to Arrow.
"""

import argparse
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bench.harness import page
from bench.harness.cpu import status_of
from bench.harness.generated import History, running_bank
from bench.harness.table import markdown, number

POLL_S: Final = 0.02


def measure(endpoint: str, words: Sequence[str | Path]) -> tuple[float, float]:
    """Run a command of bankctl, and return its seconds and the most memory that it had, in MB."""
    began, memory_kib = time.perf_counter(), 0
    command = [sys.executable, "-m", "bankctl", "-q", "--endpoints", endpoint, *words]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as run:
        while run.poll() is None:  # `ru_maxrss` would include the memory of this process, from before the exec
            memory_kib = max(memory_kib, status_of(run.pid, "VmHWM"))
            time.sleep(POLL_S)
    if run.returncode:
        raise RuntimeError(f"bankctl {words[0]} failed")
    return time.perf_counter() - began, memory_kib * 1024 / 1e6


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.features.seals", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--transfers", type=int, default=2_000_000, help="at least so many (2,000,000)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    history = History(options.transfers, references=True, callers=10, amount_max=10_000)
    with running_bank(history) as cluster:
        seal, folder = cluster.directory / "bank.seal", cluster.directory / "parquet"
        commands: dict[str, list[str | Path]] = {
            "export --format parquet": ["export", folder, "--format", "parquet"],
            "seal create": ["seal", "create", seal],
            "seal check": ["seal", "check", seal],
        }
        found = {name: measure(cluster.endpoints[0], words) for name, words in commands.items()}
    baseline_s, _ = next(iter(found.values()))
    lines = [
        [f"`{name}`", *map(number, (history.transfers / seconds, seconds / baseline_s, memory_mb))]
        for name, (seconds, memory_mb) in found.items()
    ]
    table = markdown(["bankctl", "rows a second", "time, as a ratio to the export", "memory (MB)"], lines)
    size = f"{history.accounts:,} accounts, {history.transfers:,} transfers"
    page.publish(options.page, "python -m bench.features.seals", f"{table}\n\n{size}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
