"""Compare bank-cluster with PostgreSQL and etcd: `make bench-peers` or `python -m bench.compare.peers`.

Three durable nodes of each are up on this machine. In each round each does the same work, one right after the other.
"""

import argparse
import signal
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from bench.compare.peers import bank, etcd, postgres
from bench.compare.peers.comparison import COMMAND, OURS, ROWS, Comparison, Row
from bench.compare.peers.system import ACCOUNTS, System, SystemFailed, servers_directory
from bench.harness import page
from bench.harness.callers import WORKERS_S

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


@contextmanager
def running(names: Sequence[str], accounts: int) -> Iterator[dict[str, System]]:
    """Start these systems, and stop them at the end. One that does not start is left out."""
    with servers_directory() as directory, ExitStack() as stack:
        systems: dict[str, System] = {}
        for system in names:
            tell(f"starting {system}")
            with leaving_out(system, systems):
                systems[system] = stack.enter_context(SYSTEMS[system](directory / system, accounts))
            stack.callback(signal.signal, signal.SIGINT, signal.SIG_IGN)  # a second Ctrl-C would leave servers
        yield systems


def parse(argv: Sequence[str] | None) -> argparse.Namespace:
    keys, names = [row.key for row in ROWS], list(SYSTEMS)
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__.partition("\n")[0] if __doc__ else "")
    parser.add_argument("--rows", type=partial(named, keys), default=keys, help=f"some of {','.join(keys)}")
    parser.add_argument("--systems", type=partial(named, names), default=names, help=f"some of {','.join(names)}")
    parser.add_argument("--seconds", type=int, default=2, help="how long each system does each work in a round (2)")
    parser.add_argument(
        "--worker-seconds", type=int, default=WORKERS_S, help=f"the same for worker processes ({WORKERS_S})"
    )
    parser.add_argument("--accounts", type=int, default=ACCOUNTS, help="how many there are (100,000)")
    page.add_options(parser, rounds=9)
    options = parser.parse_args(argv)
    if options.page:
        if (options.rows, options.systems) != (keys, names):
            parser.error("--page measures the manual's rows on all systems, so it takes neither --rows nor --systems")
        options.rows = [row.key for row in ROWS if row.in_manual]
    return options


def main(argv: Sequence[str] | None = None) -> int:
    options = parse(argv)
    rows = [row for row in ROWS if row.key in options.rows]
    with running(options.systems, options.accounts) as systems:
        if options.page and len(systems) < len(SYSTEMS):
            return page.refuse("a system did not start: see above")
        comparison = Comparison(list(systems))
        described = "\n".join(f"- {name}: {system.description}" for name, system in systems.items())
        compare(comparison, systems, rows, options.rounds, options.seconds, options.worker_seconds)
    print(comparison.cpu_table(), end="\n\n")
    figures = f"{comparison.speed_table()}\n\n{described}"
    if options.page and len(systems) < len(SYSTEMS):
        print(figures)
        return page.refuse("a system has failed: see above")
    return page.publish(options.page, COMMAND, figures, options.rounds)


if __name__ == "__main__":
    code = 130  # as after Ctrl-C
    try:
        code = main()
    except* KeyboardInterrupt:  # trio raises it in a group
        pass
    sys.exit(code)
