"""Compare bank-cluster with PostgreSQL and etcd: `make bench-peers` or `python -m bench.compare.peers`.

Three durable nodes of each are up on this machine. In each round each does the same work, one right after the other.
"""

import argparse
import os
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from bench.compare.peers import bank, etcd, goals, postgres
from bench.compare.peers.comparison import OURS, ROWS, Comparison, Row
from bench.compare.peers.system import System, SystemFailed
from bench.harness import page
from bench.harness.callers import WORKERS_S

ACCOUNTS: Final = 100_000
SYSTEMS: Final[Mapping[str, Callable[[Path, int], AbstractContextManager[System]]]] = {
    OURS: bank.running,
    "PostgreSQL": postgres.running,
    "etcd": etcd.running,
}


def compare(
    comparison: Comparison,
    systems: dict[str, System],
    rows: Sequence[Row],
    rounds: int,
    seconds: int,
    workers_s: int = WORKERS_S,
) -> None:
    """A system that fails is left out from then on."""
    for round_number in range(rounds):
        tell(f"round {round_number + 1} of {rounds}")
        comparison.begin_round()
        for row in rows:
            for name in list(systems)[:: -1 if round_number % 2 else 1]:  # what changes over time changes all
                if work := systems[name].works.get(row.key):
                    with leaving_out(name, systems):
                        comparison.add(row, name, work(workers_s if row.has_workers else seconds))


def record(systems: dict[str, System], transfers: int) -> None:
    """Let each system that takes batches record so many transfers."""
    for name, system in list(systems.items()):
        if "history" in system.works:
            tell(f"{name} records {transfers:,} transfers")
            with leaving_out(name, systems):
                system.record(transfers)


@contextmanager
def leaving_out(name: str, systems: dict[str, System]) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # whatever a peer or its driver raises, the others go on
        tell(f"{name} is left out: {error if isinstance(error, SystemFailed) else repr(error)}")
        systems.pop(name, None)


def tell(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def named(known: Sequence[str], words: str) -> list[str]:
    """What an option names, with commas, in our order."""
    names = words.split(",")
    if unknown := set(names) - set(known):
        raise argparse.ArgumentTypeError(f"{', '.join(sorted(unknown))}: not one of {', '.join(known)}")
    return [name for name in known if name in names]


def end(_number: int, _frame: object) -> None:
    """End as after Ctrl-C, so that no server is left."""
    signal.raise_signal(signal.SIGINT)


@contextmanager
def running(names: Sequence[str], accounts: int) -> Iterator[dict[str, System]]:
    """Start these systems, and stop them at the end. One that does not start is left out."""
    signal.signal(signal.SIGTERM, end)
    signal.signal(signal.SIGHUP, end)
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name,
        ExitStack() as stack,
    ):
        Path(name).chmod(0o711)  # PostgreSQL has its folder inside, and another user
        systems: dict[str, System] = {}
        for system in names:
            tell(f"starting {system}")
            with leaving_out(system, systems):
                systems[system] = stack.enter_context(SYSTEMS[system](Path(name) / system, accounts))
            stack.callback(signal.signal, signal.SIGINT, signal.SIG_IGN)  # a second Ctrl-C would leave servers
        yield systems


def main(argv: Sequence[str] | None = None) -> int:
    keys, names = [row.key for row in ROWS if not row.needs_history], list(SYSTEMS)
    parser = argparse.ArgumentParser(
        prog="python -m bench.compare.peers", description=__doc__.partition("\n")[0] if __doc__ else ""
    )
    parser.add_argument("--rows", type=partial(named, keys), default=keys, help=f"some of {','.join(keys)}")
    parser.add_argument("--systems", type=partial(named, names), default=names, help=f"some of {','.join(names)}")
    parser.add_argument("--rounds", type=int, default=5, help="how often everything is measured (5)")
    parser.add_argument("--seconds", type=int, default=2, help="how long each system does each work in a round (2)")
    parser.add_argument(
        "--worker-seconds", type=int, default=WORKERS_S, help=f"the same for worker processes ({WORKERS_S})"
    )
    parser.add_argument("--accounts", type=int, default=ACCOUNTS, help="how many there are (100,000)")
    parser.add_argument(
        "--history",
        type=float,
        default=0,
        metavar="MILLIONS",
        help="then record so many transfers, and measure batches again",
    )
    page.add_option(parser)
    options = parser.parse_args(argv)
    with running(options.systems, options.accounts) as systems:
        comparison = Comparison(list(systems))
        described = [f"- {name}: {system.description}" for name, system in systems.items()]
        rows = [row for row in ROWS if row.key in options.rows]
        compare(comparison, systems, rows, options.rounds, options.seconds, options.worker_seconds)
        if options.history:
            record(systems, int(options.history * 1_000_000))
            compare(comparison, systems, [row for row in ROWS if row.needs_history], options.rounds, options.seconds)
    text = "\n\n".join([comparison.speed_table(), comparison.cpu_table(), "\n".join(described)])
    page.publish(options.page, "make bench-peers", text)
    cpus = len(os.sched_getaffinity(0))
    print("", goals.goals_table(comparison), goals.allowance_table(comparison, cpus), sep="\n\n")
    return 0


if __name__ == "__main__":
    code = 130  # as after Ctrl-C
    try:
        code = main()
    except* KeyboardInterrupt:  # trio raises it in a group
        pass
    sys.exit(code)
