"""Measure the bank beside PostgreSQL across simulated zones and regions. It needs root and a C compiler."""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from bench.compare.peers import bank, postgres
from bench.compare.peers.comparison import OURS
from bench.compare.peers.system import ACCOUNTS, SystemFailed, servers_directory
from bench.compare.zones import tables
from bench.compare.zones.network import simulated
from bench.harness import page


def measure(directory: Path, accounts: int, rounds: int, seconds: int) -> str:
    with (
        simulated(directory) as network,
        postgres.running(directory / "postgres", accounts, network.servers) as theirs,
        bank.with_accounts(directory / "bank", accounts, network.servers) as cluster,
    ):
        systems = {OURS: bank.Bank(cluster, accounts), "PostgreSQL": theirs}
        loads = tables.loads(network, cluster, systems, rounds, seconds)
        return f"{loads}\n\n{tables.calls(network, cluster, rounds)}"


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=tables.COMMAND, description=__doc__)
    parser.add_argument("--seconds", type=int, default=2, help="how long each system does each work in a round (2)")
    parser.add_argument("--accounts", type=int, default=ACCOUNTS, help="how many there are (100,000)")
    page.add_options(parser, rounds=3)
    options = parser.parse_args(argv)
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")
    try:
        with servers_directory() as directory:
            figures = measure(directory, options.accounts, options.rounds, options.seconds)
    except SystemFailed as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return page.publish(options.page, tables.COMMAND, figures, options.rounds)


if __name__ == "__main__":
    sys.exit(main())
