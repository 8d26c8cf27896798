"""Pay between two clusters on this machine: `python -m examples.several_clusters` (docs/recipes/several-clusters.md).

It starts two clusters of three nodes, Temporal's development server and a worker, and removes them all at its end.
"""

import asyncio
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from temporalio.client import Client

from bankd import BankClient
from bankd.errors import TransferRefused
from bankd.local import POLL_S, START_S_MAX, ClusterFailed, LocalCluster, free_ports
from bankd.money import to_text
from bankd.temporal import Clusters, Payments, reconcile

NAMES = ("eu", "us")
PREFIXES = {"eu:": "eu", "us:": "us"}
TIMEOUT_S = 120.0


class TemporalServer:
    """Temporal's development server on the loopback interface. Its database is a file, which survives a kill."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        [self._port] = free_ports(1)
        self.address = f"127.0.0.1:{self._port}"

    def start(self) -> None:
        """Start it, and wait until it prints its address. Its port may accept a connection before it is ready."""
        log_path = self._folder / "temporal.log"
        command = ["temporal", "server", "start-dev", "--headless", "--ip", "127.0.0.1", "--port", str(self._port)]
        command += ["--db-filename", str(self._folder / "temporal.db")]
        command += ["--sqlite-pragma", "journal_mode=WAL", "--sqlite-pragma", "synchronous=NORMAL"]
        command += ["--dynamic-config-value", "frontend.enableServerVersionCheck=false"]  # It would call its makers.
        with log_path.open("wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        deadline = time.monotonic() + START_S_MAX
        while b"Server:" not in log_path.read_bytes():
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.kill()
                raise ClusterFailed(f"Temporal did not start:\n{log_path.read_text()[-2000:]}")
            time.sleep(POLL_S)

    def kill(self) -> None:
        if hasattr(self, "process"):
            self.process.kill()
            self.process.wait()


@contextmanager
def servers(
    folder: Path, nodes: int = 3, settings: Mapping[str, str] | None = None
) -> Iterator[tuple[TemporalServer, dict[str, LocalCluster]]]:
    """Run Temporal and both clusters."""
    with ExitStack() as stack:
        local = {name: LocalCluster(folder / name, name=name, nodes=nodes, settings=settings) for name in NAMES}
        for cluster in local.values():
            stack.enter_context(cluster).start()
        temporal = TemporalServer(folder)
        stack.callback(temporal.kill)  # before the start, which a signal may interrupt
        temporal.start()
        yield temporal, local


async def show(clusters: Clusters) -> None:
    for name, bank in clusters.banks.items():
        balances = [f"{one.account} {to_text(one.balance)}" async for one in bank.iter_accounts()]
        print(f"  cluster {name}: {', '.join(balances)}")
    report = await reconcile(clusters)
    under_way = ", ".join(f"{one.payment.tx_id} (next step: {one.step})" for one in report.under_way)
    print(f"  the settlement accounts {'cancel out' if report.ok else 'DIFFER'}; under way: {under_way or 'nothing'}")


async def tour(address: str, local: Mapping[str, LocalCluster]) -> None:
    eu, us = (BankClient(local[name].endpoints, cluster=name, timeout_s=TIMEOUT_S) for name in NAMES)
    async with eu, us:
        for bank in (eu, us):
            await bank.add_currency("EUR", exponent=2, default=True)
        await eu.create_account("eu:ann", initial_balance=100_00)
        await eu.create_account("eu:eve")
        await us.create_account("us:bob")
        clusters = Clusters({"eu": eu, "us": us}, PREFIXES)
        await clusters.open_settlement_accounts("EUR")
        payments = Payments(await Client.connect(address), clusters, grouped=True)
        worker = asyncio.create_task(payments.run_worker())

        async def pay(target: str, tx_id: str) -> None:
            try:
                paid = await payments.pay("eu:ann", target, 10_00, tx_id=tx_id, currency="EUR", timeout_s=TIMEOUT_S)
                outcome = "it was paid before" if paid.repeated else "paid"
            except TransferRefused as refused:
                outcome = f"refused with {refused.reason}"
            print(f"{tx_id}: eu:ann pays 10.00 to {target}: {outcome}")

        try:
            await pay("eu:eve", "order-1")
            await pay("us:bob", "order-2")
            await pay("us:bob", "order-2")
            await pay("us:typo", "order-3")
            await show(clusters)

            print("All nodes of cluster us are killed.")
            for node in local["us"].nodes.values():
                node.kill()
            now = await eu.list_changes()
            waiting = asyncio.create_task(pay("us:bob", "order-4"))
            while not len(await eu.list_changes(after=now.position, kinds=["hold"], wait_s=10)):
                pass
            print(f"order-4 waits, and eu:ann has {to_text((await eu.get_balance('eu:ann')).held)} on hold.")
            print("The nodes start again.")
            await asyncio.to_thread(local["us"].start)
            await waiting
            await show(clusters)
        finally:
            worker.cancel()
            with suppress(asyncio.CancelledError):
                await worker


def main() -> None:
    if shutil.which("temporal") is None:
        sys.exit("error: TEMPORAL_MISSING: the program temporal is not on the PATH (install the Temporal CLI)")
    for number in (signal.SIGTERM, signal.SIGHUP):  # Temporal and the files would outlive this process otherwise.
        signal.signal(number, signal.default_int_handler)
    print("Starting two clusters and Temporal ...", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="bank-example-") as folder, servers(Path(folder)) as (temporal, local):
        asyncio.run(tour(temporal.address, local))


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
