"""What callers wait if the nodes are far apart: `python -m bench.compare.slow_network`.

The nodes reach each other through proxies that delay all bytes. The callers are next to the leader, and pause for a
random time between calls. So they do not fall into step, and a call often arrives while an entry awaits its quorum.
"""

import argparse
import statistics
import tempfile
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from random import Random
from typing import Final

import trio

from bankd.client import BankClient
from bankd.local import LocalCluster, free_ports
from bench.harness import workloads
from bench.harness.table import markdown, number

HOST: Final = "127.0.0.1"
CALLERS: Final = 16
PAUSE_S_MAX: Final = 0.05


async def relay(source: trio.SocketStream, target: trio.SocketStream, delay_s: float) -> None:
    sender, receiver = trio.open_memory_channel[tuple[float, bytes | bytearray]](inf)

    async def read() -> None:
        with sender, suppress(trio.BrokenResourceError):
            async for data in source:
                sender.send_nowait((trio.current_time() + delay_s, data))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        with suppress(trio.BrokenResourceError):
            async for due_s, data in receiver:
                await trio.sleep_until(due_s)
                await target.send_all(data)
            await target.send_eof()


async def proxy(port: int, delay_s: float, caller: trio.SocketStream) -> None:
    with suppress(OSError):  # The node has not started yet.
        async with await trio.open_tcp_stream(HOST, port) as node, trio.open_nursery() as nursery:
            nursery.start_soon(relay, caller, node, delay_s)
            nursery.start_soon(relay, node, caller, delay_s)


async def waits_ms(leader: str, seconds: float) -> list[float]:
    waits, random = list[float](), Random(1)

    async def call(caller: int) -> None:
        while True:
            await trio.sleep(random.uniform(0, PAUSE_S_MAX))
            began = trio.current_time()
            await clients[caller].transfer(workloads.account(0), workloads.account(1), 1)
            waits.append((trio.current_time() - began) * 1e3)

    async with BankClient([leader]) as client:
        await workloads.open_accounts(client, 2)
    async with workloads.separate_clients([leader], CALLERS) as clients:
        with trio.move_on_after(seconds):
            await workloads.for_each(range(CALLERS), call)
    return waits


async def measure(delay_ms: float, seconds: float) -> list[str]:
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-") as name,
        LocalCluster(Path(name), settings={"storage": 'min_free = "0B"'}) as cluster,
    ):
        ports = dict(zip(cluster.nodes, free_ports(len(cluster.nodes)), strict=True))
        async with trio.open_nursery() as nursery:
            for node_id, address in cluster.addresses.items():  # A proxy takes over the address of each node.
                path, listen = cluster.nodes[node_id].config_path, f'address = "{HOST}:{ports[node_id]}"\nadvertise = '
                path.write_text(path.read_text().replace("address = ", listen))
                handler = partial(proxy, ports[node_id], delay_ms / 1e3)
                await nursery.start(partial(trio.serve_tcp, handler, int(address.partition(":")[2]), host=HOST))
            await trio.to_thread.run_sync(cluster.start)
            leader = await trio.to_thread.run_sync(cluster.wait_leader)
            percentiles = statistics.quantiles(await waits_ms(f"{HOST}:{ports[leader]}", seconds), n=100)
            nursery.cancel_scope.cancel()
    return [f"{delay_ms:g} ms", number(percentiles[49]), number(percentiles[89])]


def main() -> None:
    parser = argparse.ArgumentParser(description="What callers wait if the nodes are far apart.")
    parser.add_argument("--delays", type=float, nargs="+", default=[1, 20], metavar="MS", help="each way (1 20)")
    parser.add_argument("--seconds", type=float, default=4, help="for each delay (4)")
    options = parser.parse_args()
    lines = [trio.run(measure, delay_ms, options.seconds) for delay_ms in options.delays]
    print(markdown(["delay each way", "wait, p50 (ms)", "wait, p90 (ms)"], lines))


if __name__ == "__main__":
    main()
