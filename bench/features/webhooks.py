"""How fast a webhook sends a backlog: `python -m bench.features.webhooks`.

The baseline is a bare loop that posts the same bodies with the same HTTP client. It reads no bank, signs nothing and
saves nothing. The receiver is another process that answers at once, so the sender's own time counts in full.
"""

import argparse
import asyncio
import multiprocessing
import re
import socket
import sys
import time
from collections.abc import Callable, Sequence
from datetime import timedelta
from multiprocessing.connection import Connection
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import httpx2
import trio

from bankd import TransactionRequest, legs
from bankd.client import BankClient, Leg
from bankd.errors import WebhookStopped
from bankd.local import LocalCluster
from bankd.webhooks import Webhook
from bankd.webhooks.receiver import new_client
from bench.harness import page, workloads
from bench.harness.table import markdown, with_spread

COMMAND: Final = "python -m bench.features.webhooks"
END: Final = b'"account":"end-'  # The receiver answers this event with 410, which ends the run.
PAYMENT: Final = [legs.transfer("ann", "shop", 100)]
CHECKOUT: Final = [*PAYMENT, legs.transfer("shop", "fees", 3), legs.transfer("shop", "tax", 19)]
SHORT_HOLD: Final = [legs.hold("ann", "shop", 100, expires_in=timedelta(milliseconds=1))]
# the name of each row, its transactions, the type of its events, and how many requests are under way
ROWS: Final = (
    ("payments", PAYMENT, "payment.succeeded", 1),
    ("checkouts of three legs", CHECKOUT, "payment.succeeded", 1),
    ("expiries", SHORT_HOLD, "hold.expired", 1),
    ("payments, 16 at a time", PAYMENT, "payment.succeeded", 16),
)


def receive(listener: socket.socket, parent: Connection) -> None:
    """Accept each event. After the last one, pass all bodies to the parent."""
    bodies: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while head := await reader.readuntil(b"\r\n\r\n"):
                size = re.search(rb"(?i)content-length: (\d+)", head)
                body = await reader.readexactly(int(size[1]) if size else 0)
                writer.write(b"HTTP/1.1 %d X\r\ncontent-length: 0\r\n\r\n" % (410 if END in body else 200))
                if b"webhook-id" in head:
                    bodies.append(body)
                    if END in body:
                        parent.send(bodies)
                        bodies.clear()
        except asyncio.IncompleteReadError, OSError:
            writer.close()

    async def forever() -> None:
        await (await asyncio.start_server(serve, sock=listener)).serve_forever()

    asyncio.run(forever())


def make_backlog(cluster: LocalCluster, name: str, transaction: Sequence[Leg], events: int) -> str:
    """Record the transactions, and return the position before them."""
    with cluster.client(timeout_s=60) as bank:
        start = bank.list_changes().position
        requests = [TransactionRequest(transaction, memo="Coat", labels={"order": str(n)}) for n in range(events)]
        for first in range(0, events, 100):
            assert all(bank.submit_many(requests[first : first + 100]))
        while bank.list_holds():
            time.sleep(0.1)
        bank.create_account(f"end-{name}")
    return start


async def time_webhook(cluster: LocalCluster, url: str, start: str, event_type: str, concurrency: int) -> float:
    with TemporaryDirectory(dir=cluster.directory) as folder:
        async with BankClient(cluster.endpoints) as bank:
            webhook = Webhook(Path(folder, "bench.webhook"))
            await webhook.add(bank, url, start=start, types=[event_type, "account.opened"])
            began_s = time.perf_counter()
            try:
                await webhook.run(bank, concurrency=concurrency)
            except WebhookStopped:
                return time.perf_counter() - began_s


async def time_bare_loop(url: str, bodies: Sequence[bytes], concurrency: int) -> float:
    remaining = iter(bodies)

    async def post() -> None:
        for body in remaining:
            await client.post(url, content=body, headers={"content-type": "application/json"})

    began_s = time.perf_counter()
    async with new_client(httpx2.URL(url), concurrency) as client, trio.open_nursery() as nursery:
        for _ in range(concurrency):
            nursery.start_soon(post)
    return time.perf_counter() - began_s


def measure(cluster: LocalCluster, url: str, bodies_sent: Callable[[], list[bytes]], events: int, rounds: int) -> str:
    lines = []
    for name, transaction, event_type, concurrency in ROWS:
        start = make_backlog(cluster, name, transaction, events)
        bare, ours = [], []
        for _ in range(rounds):
            seconds = trio.run(time_webhook, cluster, url, start, event_type, concurrency)
            bodies = bodies_sent()
            assert len(bodies) > events - concurrency, f"only {len(bodies)} events have arrived"
            ours.append(len(bodies) / seconds)
            bare.append(len(bodies) / trio.run(time_bare_loop, url, bodies, concurrency))
        ratios = [one / other for one, other in zip(ours, bare, strict=True)]
        lines.append([name, *map(with_spread, (bare, ours, ratios))])
    return markdown([f"a backlog of {events:,}", "bare loop (1/s)", "webhook (1/s)", "times as fast"], lines)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog=COMMAND)
    parser.add_argument("--events", type=int, default=5000, help="the size of each backlog (5000)")
    page.add_options(parser, rounds=5)
    options = parser.parse_args(argv)
    ours, theirs = multiprocessing.Pipe()
    with socket.create_server(("127.0.0.1", 0)) as listener, workloads.started_cluster() as cluster:
        multiprocessing.Process(target=receive, args=(listener, theirs), daemon=True).start()
        with cluster.client() as bank:
            for account in "ann", "shop", "fees", "tax":
                bank.create_account(account, initial_balance=workloads.OPENING)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/"
        table = measure(cluster, url, ours.recv, options.events, options.rounds)
    return page.publish(options.page, COMMAND, table, options.rounds)


if __name__ == "__main__":
    sys.exit(main())
