"""What metrics cost a transfer: `python -m bench.metrics`.

Two clusters do single transfers in turn, on a quiet machine: what metrics cost is for each second, so fewer transfers
have a larger share of it. The nodes of one have `listen.http`, and all are asked for /metrics every 5 seconds, three
times as often as by the configuration in `deploy/`. The last row is the processor time that one such question takes of
a node, at any load.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final
from urllib.request import urlopen

from bankd.demo.local_cluster import LocalCluster
from bankd.types import NodeId
from bench import page
from bench.cpu import process_cpu_s
from bench.lone_transfers import SETTLE_S, WARM_UP, cluster, compared
from bench.table import markdown, with_spread

SCRAPE_INTERVAL_S: Final = 5.0
NODES_ONLY: Final = ("CPU of the leader", "CPU of a follower")


class Scraper:
    """Asks for the metrics of every node when they are due, in the time in which this cluster does transfers."""

    def __init__(self) -> None:
        self.is_on = False
        self.each_us: list[float] = []
        self._left_s = 0.0
        self._last_s = time.monotonic()

    def __call__(self, nodes: LocalCluster) -> None:
        now_s = time.monotonic()
        self._left_s -= min(now_s - self._last_s, SCRAPE_INTERVAL_S / 10)  # the other cluster had its turn
        self._last_s = now_s
        if self.is_on and self._left_s <= 0:
            self._left_s += SCRAPE_INTERVAL_S
            self.each_us += [scrape_us(nodes, name) for name in nodes.http_addresses]


def scrape_us(nodes: LocalCluster, name: NodeId) -> float:
    """Read the metrics of a node. Return its processor time for that, with what it does anyway in this moment."""
    pid = nodes.nodes[name].pid
    before_s = process_cpu_s(pid)
    with urlopen(f"http://{nodes.http_addresses[name]}/metrics") as answer:
        answer.read()
    return (process_cpu_s(pid) - before_s) * 1e6


def compare(rounds: int, transfers: int) -> str:
    """A table of both: medians, the least and the most, and the ratios of each round."""
    found: dict[str, list[tuple[float, float]]] = {what: [] for what in NODES_ONLY}
    scraper = Scraper()
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name,
        ExitStack() as stack,
    ):
        without = stack.enter_context(cluster(Path(name, "without")))
        watched = stack.enter_context(cluster(Path(name, "with"), scraper))
        for lone in (without, watched):
            lone.measure(WARM_UP)
        time.sleep(SETTLE_S)
        scraper.is_on = True
        for _ in range(rounds):
            least, ours = without.measure(transfers), watched.measure(transfers)
            for what in NODES_ONLY:
                found[what].append((ours[what], least[what]))
    scrape = ["one scrape of a node", with_spread(scraper.each_us), "", ""]
    return markdown(["us", "with metrics", "without", "ratio"], [*compared(found), scrape])


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.metrics")
    parser.add_argument("--rounds", type=int, default=10, help="how often both are measured (10)")
    parser.add_argument("--transfers", type=int, default=2000, help="of each in a round (2000)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    page.publish(options.page, "python -m bench.metrics", compare(options.rounds, options.transfers))
    return 0


if __name__ == "__main__":
    sys.exit(main())
