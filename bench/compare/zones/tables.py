"""Measure the two tables: loads beside PostgreSQL, and the latency of single calls in each layout."""

import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from bankd.client import Bounded, SyncBankClient
from bankd.local import LocalCluster
from bench.compare.peers import comparison
from bench.compare.peers.comparison import Comparison
from bench.compare.peers.system import System, SystemFailed
from bench.compare.zones.network import ONE_MACHINE, Layout, Network
from bench.harness import page
from bench.harness.table import markdown, with_spread
from bench.harness.workloads import CALL_S_MAX, account

COMMAND: Final = "python -m bench.compare.zones"
LEADER: Final = "n1"  # on the first host, as PostgreSQL's primary is
NEAR_MS: Final = 1
FAR_MS: Final = 40
SYNC_MS: Final = 1.5
CALLS_PER_ROUND: Final = 9

ZONES: Final = Layout("three zones", (NEAR_MS,) * 3, (NEAR_MS,) * 3, SYNC_MS)
REGIONS: Final = Layout("three regions, near leader", (NEAR_MS, FAR_MS, FAR_MS), (FAR_MS,) * 3, SYNC_MS)
LOAD_LAYOUTS: Final = (ONE_MACHINE, ZONES, REGIONS)
CALL_LAYOUTS: Final = (
    ZONES,
    Layout("two regions, near leader", (NEAR_MS, NEAR_MS, FAR_MS), (NEAR_MS, FAR_MS, FAR_MS), SYNC_MS),
    Layout("two regions, far leader", (FAR_MS, NEAR_MS, NEAR_MS), (FAR_MS, FAR_MS, NEAR_MS), SYNC_MS),
    REGIONS,
    Layout("three regions, far leader", (FAR_MS, NEAR_MS, FAR_MS), (FAR_MS,) * 3, SYNC_MS),
)
LOADS: Final = [row for row in comparison.ROWS if row.key in ("one-python-caller", "shared-client", "reads")]
CALLS: Final[Mapping[str, Callable[[SyncBankClient], object]]] = {
    "a transfer": lambda client: client.transfer(account(0), account(1), 1),
    "a linearizable balance": lambda client: client.get_balance(account(0)),
    "a `Bounded` balance": lambda client: client.get_balance(account(0), read=Bounded(max_age_ms=2000)),
}


def loads(network: Network, cluster: LocalCluster, systems: Mapping[str, System], rounds: int, seconds: int) -> str:
    """Each round visits every layout, so that a change in the machine's speed affects all of them."""
    comparisons = {layout: Comparison(list(systems)) for layout in LOAD_LAYOUTS}
    for round_number in range(rounds):
        print(f"round {round_number + 1} of {rounds}", file=sys.stderr)
        names = list(systems)[:: -1 if round_number % 2 else 1]
        for layout, figures in comparisons.items():
            figures.begin_round()
            with _arranged(network, cluster, layout):
                for row in LOADS:
                    for name in names:
                        figures.add(row, name, systems[name].works[row.key_of(name)](seconds))
    lines, titles = [], {row.title for row in LOADS}
    for layout, figures in comparisons.items():
        [(head, *rows)] = page.tables_of(figures.speed_table())
        lines += [[layout.name, title, *cells] for title, *cells in rows if title in titles]
    return markdown(["layout", *head], lines)


def calls(network: Network, cluster: LocalCluster, rounds: int) -> str:
    latencies_ms = defaultdict[tuple[Layout, str], list[float]](list)
    for _ in range(rounds):
        for layout in CALL_LAYOUTS:
            with _arranged(network, cluster, layout) as client:
                for name, call in CALLS.items():
                    latencies_ms[layout, name].append(_median_ms(call, client))
    lines = [[layout.name, *(with_spread(latencies_ms[layout, name]) for name in CALLS)] for layout in CALL_LAYOUTS]
    return markdown(["one caller, p50 (ms)", *CALLS], lines)


def _median_ms(call: Callable[[SyncBankClient], object], client: SyncBankClient) -> float:
    latencies_s = []
    for _ in range(CALLS_PER_ROUND):
        began = time.perf_counter()
        call(client)
        latencies_s.append(time.perf_counter() - began)
    return statistics.median(latencies_s) * 1e3


@contextmanager
def _arranged(network: Network, cluster: LocalCluster, layout: Layout) -> Iterator[SyncBankClient]:
    """Apply a layout, and yield a client of its leader. Raises SystemFailed if there was an election meanwhile."""
    with cluster.client(timeout_s=CALL_S_MAX) as client:
        client.cluster.transfer_leader(LEADER)
    network.apply(layout)
    with cluster.client(timeout_s=CALL_S_MAX) as client:
        term = client.cluster.node_status().term
        yield client
        status = client.cluster.node_status()
    if (status.leader_id, status.term) != (LEADER, term):
        raise SystemFailed(f"the leader changed in the layout '{layout.name}': measure again on a quiet machine")
