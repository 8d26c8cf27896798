"""Compare a node and a gateway with etcd, for callers that speak gRPC: `python -m bench.compare.grpc_load`.

Three durable nodes of each are up on this machine, and one gateway. Callers are connected to the node that leads, to
the gateway, or to etcd's leader. In each round each of them does the same work, one right after the other. So does a
bare handler, which answers each call at once. Rounds are many and short, because the speed of a virtual machine changes
from second to second.
Two more tables show what gRPC alone costs in Python: servers that answer each call at once.
"""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from math import ceil
from pathlib import Path
from statistics import median
from typing import Final

import attrs

from bankd.local import free_ports
from bench.compare.grpc_load import bank, bare, client, services
from bench.compare.grpc_load.callers import Callers
from bench.compare.peers import etcd
from bench.harness import page
from bench.harness.cpu import process_cpu_s
from bench.harness.table import markdown, number, with_spread

MANY: Final = 64
NODE: Final = "bank-cluster's leader"
GATEWAY: Final = "its gateway"
BARE: Final = "a bare handler"
ETCD: Final = "etcd"

Processes = Mapping[str, Sequence[int]]  # their ids, by what they are


@attrs.frozen
class Work:
    name: str
    callers: int
    connections: int
    reads: bool = False

    @property
    def unit(self) -> str:
        return "ms" if self.callers == 1 else "/s"

    def goal(self, of_bare_handler: float) -> int:
        """How many times as fast as etcd this project aims to be, where a bare handler is so many times as fast."""
        return 2 if self.callers > 1 and of_bare_handler > 2 else 1


WORKS: Final = (
    Work("transfer, one caller, p50", 1, 1),
    Work("transfers, 64 callers that share a connection", MANY, 1),
    Work("transfers, 64 callers with a connection each", MANY, MANY),
    Work("linearizable read, one caller, p50", 1, 1, reads=True),
    Work("linearizable reads, 64 callers with a connection each", MANY, MANY, reads=True),
)


# etcd reads faster while it has written next to nothing.
FIRST_READS: Final = attrs.evolve(WORKS[-1], name="these reads before any transfer was made")


@attrs.frozen
class System:
    callers: Callers
    address: Callable[[], str]
    processes: Processes

    def do(self, work: Work, seconds: float) -> tuple[float, dict[str, float]]:
        """The figure of its row, and the microseconds of CPU time that a call takes, by process."""
        run = self.callers.read if work.reads else self.callers.transfer
        calls, before_s = run(self.address(), work.callers, work.connections, seconds, self._cpu_s)
        used_s = {name: now_s - before_s[name] for name, now_s in self._cpu_s().items()}
        each_us = {name: used / len(calls.calls_ms) * 1e6 for name, used in {"client": calls.cpu_s, **used_s}.items()}
        return calls.quantile_ms(0.5) if work.callers == 1 else calls.per_second, each_us

    def _cpu_s(self) -> dict[str, float]:
        return {name: sum(map(process_cpu_s, pids)) for name, pids in self.processes.items()}


class Figures:
    """Of all rounds, by work and system."""

    def __init__(self, systems: Mapping[str, System], works: Sequence[Work]) -> None:
        self._systems, self._works = systems, works
        self._values: defaultdict[tuple[Work, str], list[float]] = defaultdict(list)
        self._each_us: defaultdict[tuple[Work, str], list[dict[str, float]]] = defaultdict(list)

    def measure(self, works: Sequence[Work], rounds: int, seconds: float) -> None:
        for round_number in range(rounds):
            print(f"round {round_number + 1} of {rounds}", file=sys.stderr, flush=True)
            for work in works:
                for name in list(self._systems)[:: -1 if round_number % 2 else 1]:  # what changes over time changes all
                    value, each_us = self._systems[name].do(work, seconds)
                    self._values[work, name].append(value)
                    self._each_us[work, name].append(each_us)

    def speed_table(self) -> str:
        """With the ratios of the others to the last system in each round."""
        lines = []
        for work in self._works:
            *others, last = values = [self._values[work, name] for name in self._systems]
            ratios = [with_spread(_ratios(work, one, last)) for one in others]
            lines.append([f"{work.name} ({work.unit})", *map(with_spread, values), *ratios])
        *names, last_name = self._systems
        return markdown(["", *self._systems, *(f"{name}: times as fast as {last_name}" for name in names)], lines)

    def goals_table(self) -> str:
        """How far node and gateway are from the goals."""
        names, lines = (NODE, GATEWAY), []
        for work in self._works:
            goal = work.goal(self._times_etcd(work, BARE))
            shares = [self._times_etcd(work, name) / goal for name in names]
            met = " and ".join(name for name, share in zip(names, shares, strict=True) if share >= 1) or "neither"
            lines.append([work.name, f"{goal} x {ETCD}", *map(number, shares), met])
        return markdown(["", "goal, in speed", *(f"{name}: reached / goal" for name in names), "met by"], lines)

    def _times_etcd(self, work: Work, name: str) -> float:
        return median(_ratios(work, self._values[work, name], self._values[work, ETCD]))

    def cpu_table(self) -> str:
        lines = [[work.name, *(self._cpu(work, name) for name in self._systems)] for work in self._works]
        return markdown(["CPU time of a call, us", *self._systems], lines)

    def _cpu(self, work: Work, name: str) -> str:
        rounds = self._each_us[work, name]
        return " + ".join(f"{process} {number(median([each[process] for each in rounds]))}" for process in rounds[0])


def _ratios(work: Work, first: Sequence[float], last: Sequence[float]) -> list[float]:
    return [one / other if work.unit == "/s" else other / one for one, other in zip(first, last, strict=True)]


@contextmanager
def our_systems(directory: Path, program: Path) -> Iterator[dict[str, System]]:
    with bank.running(directory, MANY) as cluster:
        callers = Callers(program, services.Bank())  # the same for both: no id is used twice
        nodes = {"nodes": [node.pid for node in cluster.nodes.values()]}
        yield {
            NODE: System(callers, lambda: cluster.grpc_addresses[cluster.wait_leader()], nodes),
            GATEWAY: System(callers, lambda: cluster.gateway_address, {"gateway": [cluster.gateway.pid], **nodes}),
        }


@contextmanager
def bare_servers(program: Path) -> Iterator[dict[str, System]]:
    with ExitStack() as stack:
        systems = {}
        for kind, port in zip(bare.KINDS, free_ports(len(bare.KINDS)), strict=True):
            pids = [stack.enter_context(bare_process(kind, port)) for _ in range(bare.KINDS[kind].processes)]
            address = partial(str, f"127.0.0.1:{port}")
            systems[kind] = System(Callers(program, services.Bank()), address, {"server": pids})
        yield systems


@contextmanager
def bare_process(kind: str, port: int) -> Iterator[int]:
    """The id of a process that listens. That the port answers would not show it: another process may share the port."""
    command = [sys.executable, "-m", "bench.compare.grpc_load.bare", kind, str(port)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            listening = process.stdout.readline()
            assert listening, f"{kind} has ended"
            yield process.pid
        finally:
            process.kill()


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.compare.grpc_load", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--rounds", type=int, default=21, help="how often everything is measured (21)")
    parser.add_argument("--seconds", type=float, default=0.6, help="about how long each system does each work (0.6)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    for end_signal in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(end_signal, signal.default_int_handler)  # as after Ctrl-C, so that no server is left
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name,
        ExitStack() as stack,
    ):
        directory = Path(name)
        program = client.build(directory)
        peer = stack.enter_context(etcd.running(directory / "etcd"))
        ours = stack.enter_context(our_systems(directory / "bank", program))
        servers = stack.enter_context(bare_servers(program))
        systems = {**ours, BARE: servers[bare.OURS], ETCD: System(peer.callers, peer.leader, {"nodes": peer.pids})}
        figures = Figures(systems, (*WORKS, FIRST_READS))
        figures.measure([FIRST_READS], options.rounds, options.seconds)
        figures.measure(WORKS, options.rounds, options.seconds)
        bare_figures = Figures(servers, WORKS[:3])
        bare_figures.measure(WORKS[:3], ceil(options.rounds / 4), options.seconds)
    tables = [figures.speed_table(), figures.goals_table(), figures.cpu_table()]
    tables += [bare_figures.speed_table(), bare_figures.cpu_table()]
    page.publish(options.page, "python -m bench.compare.grpc_load", "\n\n".join(tables))
    return 0


if __name__ == "__main__":
    sys.exit(main())
