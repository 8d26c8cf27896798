"""Which parts of a node use its CPU time: `python -m bench.time_shares`.

Needs the right to trace processes, as root has it, and Go for the load generator of `bench.compare.grpc_load`.

The kernel counts its own share. Of the rest, py-spy looks 200 times a second which function holds the interpreter; a
function of a library counts for the part that called it.
"""

import argparse
import os
import sys
import tempfile
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import trio

from bankd.client import BankClient
from bankd.local import LocalCluster
from bench.compare.grpc_load import bank, services
from bench.compare.grpc_load.callers import Callers
from bench.compare.grpc_load.client import build
from bench.harness import page, workloads
from bench.harness.table import markdown

SAMPLES_PER_SECOND: Final = 200
CROWD: Final = 64
SETTLE_S: Final = 3.0  # New nodes prepare their next segments, which would be sampled, too.
KERNEL: Final = "the kernel: sockets, files, waiting"
PARTS: Final = {
    "trio/": "trio: tasks, deadlines",
    "bankd/server/http2/": "`http2`: HTTP/2",
    "bankd/server/gateway/": "`gateway`: gRPC methods",
    "bankd/server/grpc/": "`gateway`: gRPC methods",
    "bankd/server/node/grpc/": "`gateway`: gRPC methods",
    "bankd/client/": "`client`: calls to nodes",
    "bankd/server/node/": "`node`: connections, the loop",
    "bankd/server/turns/": "`node`: connections, the loop",
    "bankd/wire/": "`wire`: encoding, decoding",
    "bankd/core/replica/": "`core/replica`, `core/raft`",
    "bankd/core/raft/": "`core/replica`, `core/raft`",
    "bankd/core/ledger/": "`core/ledger`: the bank",
    "bankd/storage/": "`storage`: files",
}
REST: Final = "the rest"

Columns = dict[str, dict[str, float]]  # the shares by part, by the head of their column


def part_of(stack: str) -> str:
    """The part that the innermost known function belongs to. py-spy writes the outermost first."""
    for frame in reversed(stack.split(";")):
        file = frame.rpartition("(")[2]
        if "<attrs generated" in frame:  # names the class: bankd.core.raft.messages.Entry
            file = frame.replace(".", "/")
        for path, part in PARTS.items():
            if path in file:
                return part
    return REST


def shares(samples: Iterable[str], kernel: float) -> dict[str, float]:
    """By part, with the kernel's. A line of py-spy is a stack and how often it was seen."""
    seen = Counter[str]()
    for line in samples:
        stack, _, times = line.rpartition(" ")
        seen[part_of(stack)] += int(times)
    total = seen.total() or 1
    return {KERNEL: kernel} | {part: times / total * (1 - kernel) for part, times in seen.items()}


def kernel_share(before: Sequence[int], after: Sequence[int]) -> float:
    """Of ticks in user mode and in the kernel."""
    user, kernel = (new - old for old, new in zip(before, after, strict=True))
    return kernel / max(1, user + kernel)


def ticks(pid: int) -> tuple[int, int]:
    stat = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return int(stat[11]), int(stat[12])


async def watch(
    pids: Mapping[str, int], directory: Path, seconds: int, work: Callable[[], Awaitable[object]]
) -> Columns:
    """The shares of each process while the work is done."""
    py_spy = Path(sys.executable).with_name("py-spy")
    options = ["--gil", "--nonblocking", "--format=raw", f"--rate={SAMPLES_PER_SECOND}", f"--duration={seconds}"]
    before = {name: ticks(pid) for name, pid in pids.items()}
    async with trio.open_nursery() as nursery:
        for name, pid in pids.items():
            command = [py_spy, "record", *options, f"--output={directory / name}", f"--pid={pid}"]
            nursery.start_soon(partial(trio.run_process, command, capture_stdout=True, capture_stderr=True))
        await work()
    return {
        name: shares((directory / name).read_text().splitlines(), kernel_share(before[name], ticks(pid)))
        for name, pid in pids.items()
    }


async def watch_clients(cluster: LocalCluster, seconds: int, accounts: int) -> Columns:
    """A leader and a follower under each load of the Python client."""
    leader = await trio.to_thread.run_sync(cluster.wait_leader)
    follower = next(name for name in cluster.nodes if name != leader)
    nodes = {"leader": cluster.nodes[leader].pid, "follower": cluster.nodes[follower].pid}
    columns: Columns = {}
    async with BankClient(cluster.endpoints, timeout_s=workloads.CALL_S_MAX) as client:
        await workloads.open_accounts(client, accounts)
    await trio.sleep(SETTLE_S)
    async with workloads.separate_clients(cluster.endpoints, CROWD) as clients:
        loads: dict[str, Callable[..., Awaitable[object]]] = {
            "one caller": partial(workloads.transfers_of_each, clients[:1]),
            f"{CROWD} connections": partial(workloads.transfers_of_each, clients),
            "reads": partial(workloads.reads, clients[0], callers=CROWD),
            "batches": partial(workloads.batches, clients[0]),  # last: nodes write snapshots for a while afterwards
        }
        for name, load in loads.items():
            pids = {f"{role}, {name}": pid for role, pid in nodes.items()}
            work = partial(load, seconds=seconds + 1, accounts=accounts)
            columns |= await watch(pids, cluster.directory, seconds, work)
    return columns


async def watch_grpc(cluster: LocalCluster, callers: Callers, seconds: int) -> Columns:
    """The processes that serve the transfers of one gRPC caller, without and with a gateway."""
    leader = await trio.to_thread.run_sync(cluster.wait_leader)
    leader_pid = cluster.nodes[leader].pid
    ways = {
        cluster.grpc_addresses[leader]: {"leader that serves gRPC": leader_pid},
        cluster.gateway_address: {"gateway": cluster.gateway.pid, "leader behind the gateway": leader_pid},
    }
    columns: Columns = {}
    await trio.sleep(SETTLE_S)
    for address, pids in ways.items():
        call = partial(callers.transfer, address, callers=1, connections=1, seconds=seconds + 1, begin=lambda: None)
        columns |= await watch(pids, cluster.directory, seconds, partial(trio.to_thread.run_sync, call))
    return columns


def table(columns: Columns) -> str:
    """Without the parts that none of the processes ran."""
    parts = [KERNEL, *dict.fromkeys(PARTS.values()), REST]
    seen = [part for part in parts if any(part in found for found in columns.values())]
    lines = [[part, *(f"{found.get(part, 0):.0%}" for found in columns.values())] for part in seen]
    return markdown(["", *columns], lines)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.time_shares")
    parser.add_argument("--seconds", type=int, default=10, help="how long each load is watched (10)")
    parser.add_argument("--accounts", type=int, default=100_000, help="how many the Python client uses (100,000)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    with tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name:
        callers = Callers(build(Path(name)), services.Bank())
        with bank.running(Path(name, "bank"), callers=1) as cluster:
            of_grpc = trio.run(watch_grpc, cluster, callers, options.seconds)
    with workloads.started_cluster() as cluster:
        of_clients = trio.run(watch_clients, cluster, options.seconds, options.accounts)
    page.publish(options.page, "python -m bench.time_shares", f"{table(of_clients)}\n\n{table(of_grpc)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
