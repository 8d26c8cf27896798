"""What one transfer costs while nothing else happens, beside the least that it can cost on trio:
`python -m bench.lone_transfers`.

The least is `bench.bare_node`, which does the same input and output and nothing else. Between them is
`bench.formats_node`, which has the formats and the ledger of a real node, and none of its other parts. All three do
their transfers in turn. A ratio of processor times hardly depends on what else the machine does.
"""

import argparse
import os
import socket
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import count as count_from
from pathlib import Path
from types import ModuleType
from typing import Final

from bankd.demo.local_cluster import LocalCluster, answers, free_ports
from bench import bare_node, formats_node, page
from bench.bare_node import HOST, REQUEST_BYTES
from bench.cpu import process_cpu_s, status_of
from bench.peers.system import Server
from bench.table import markdown, with_spread
from bench.workloads import CALL_S_MAX, OPENING, account, pair

ACCOUNTS: Final = 50
WARM_UP: Final = 200
ANSWER_BYTES_MAX: Final = 4096
SIDES: Final = ("bank-cluster", "formats and ledger alone", "the bare program")
SETTLE_S: Final = 3.0  # the nodes prepare their next segments


class Lone:
    """A cluster, the leader first, and a blocking call that is one transfer."""

    def __init__(self, pids: Sequence[int], transfer: Callable[[int], object]) -> None:
        self._pids = pids
        self._transfer = transfer

    def measure(self, count: int) -> dict[str, float]:
        """Of one transfer; times in microseconds."""
        before_s, sleeps_before, latencies_s = self._cpu_s(), self._sleeps(), []
        for number in range(count):
            began = time.perf_counter()
            self._transfer(number)
            latencies_s.append(time.perf_counter() - began)
        leader, *followers, client = (
            (after_s - one_s) / count * 1e6 for after_s, one_s in zip(self._cpu_s(), before_s, strict=True)
        )
        return {
            "CPU of the leader": leader,
            "CPU of a follower": statistics.mean(followers),
            "CPU of the client": client,
            "time until the answer, p50": statistics.median(latencies_s) * 1e6,
            "wake-ups of all three nodes (a count)": (self._sleeps() - sleeps_before) / count,
        }

    def _sleeps(self) -> int:
        """How often the event loops have waited so far: for a message, a timer or the disk."""
        return sum(status_of(pid, "voluntary_ctxt_switches") for pid in self._pids)

    def _cpu_s(self) -> list[float]:
        return [process_cpu_s(pid) for pid in (*self._pids, os.getpid())]


@contextmanager
def plain_nodes(program: ModuleType, directory: Path) -> Iterator[tuple[int, list[int]]]:
    """A leader and two followers of a program such as `bare_node`: the leader's port, and the process ids,
    the leader first.
    """
    leader, *followers = free_ports(3)
    with ExitStack() as stack:
        servers = []
        for port, connects_to in (*((follower, []) for follower in followers), (leader, followers)):
            arguments = [sys.executable, str(program.__file__), str(port), f"{port}.log", *map(str, connects_to)]
            servers.append(server := Server(f"plain-{port}", arguments, directory))
            stack.callback(server.kill)
            server.start()
            server.wait_until(partial(answers, f"{HOST}:{port}"))
        yield leader, [server.pid for server in reversed(servers)]


def connect(port: int) -> socket.socket:
    client = socket.create_connection((HOST, port))
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return client


@contextmanager
def plain_cluster(program: ModuleType, directory: Path, make_request: Callable[[int], bytes]) -> Iterator[Lone]:
    with plain_nodes(program, directory) as (port, pids), connect(port) as client:
        numbers = count_from(1)  # each transfer has an id of its own

        def transfer(_number: int) -> None:
            client.send(make_request(next(numbers)))
            client.recv(ANSWER_BYTES_MAX)

        yield Lone(pids, transfer)


@contextmanager
def cluster(directory: Path, on_transfer: Callable[[LocalCluster], None] | None = None) -> Iterator[Lone]:
    """`on_transfer` is called before each transfer; then the nodes have pages for monitoring."""
    settings = {"storage": 'min_free = "0B"'}
    with LocalCluster(directory, name="bench", settings=settings, dashboard=on_transfer is not None) as nodes:
        nodes.start()
        leader = nodes.wait_leader()
        with nodes.client(timeout_s=CALL_S_MAX) as client:
            for number in range(ACCOUNTS):
                client.create_account(account(number), initial_balance=OPENING)

            def transfer(number: int) -> None:
                if on_transfer is not None:
                    on_transfer(nodes)
                source, target = pair(number, ACCOUNTS)
                client.transfer(account(source), account(target), 1)

            yield Lone(
                [nodes.nodes[name].pid for name in sorted(nodes.nodes, key=lambda name: name != leader)], transfer
            )


def compare(rounds: int, transfers: int) -> str:
    """A table of all three: medians, the least and the most, and the ratios of each round to the bare program."""
    found: dict[str, list[tuple[float, ...]]] = {}
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name,
        ExitStack() as stack,
    ):
        sides = [
            stack.enter_context(cluster(Path(name))),
            stack.enter_context(plain_cluster(formats_node, Path(name), formats_node.make_request)),
            stack.enter_context(plain_cluster(bare_node, Path(name), lambda _number: bytes(REQUEST_BYTES))),
        ]
        for side in sides:
            side.measure(WARM_UP)
        time.sleep(SETTLE_S)
        for _ in range(rounds):
            figures = [side.measure(transfers) for side in sides]
            for what in figures[0]:
                found.setdefault(what, []).append(tuple([one[what] for one in figures]))
    return markdown(["us", *SIDES, *(f"{side}: ratio" for side in SIDES[:-1])], compared(found))


def compared(found: Mapping[str, Sequence[tuple[float, ...]]]) -> list[list[str]]:
    """A line for each figure: what each side took in the rounds, and the ratios of all but the last side to the
    last one.
    """
    lines = []
    for what, rounds in found.items():
        *sides, least = zip(*rounds, strict=True)
        ratios = [[value / of for value, of in zip(side, least, strict=True)] for side in sides]
        lines.append([what, *map(with_spread, (*sides, least, *ratios))])
    return lines


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.lone_transfers")
    parser.add_argument("--rounds", type=int, default=10, help="how often each is measured (10)")
    parser.add_argument("--transfers", type=int, default=300, help="of each in a round (300)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    page.publish(options.page, "python -m bench.lone_transfers", compare(options.rounds, options.transfers))
    return 0


if __name__ == "__main__":
    sys.exit(main())
