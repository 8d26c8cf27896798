"""The memory for a million open holds, and their expiry when all are due at once: `python -m bench.scale.many_holds`.

Three nodes get the holds in batches. Each hold has the lifetime that ends at one moment, which is fixed beforehand. A
follower is restarted from a snapshot. When the moment comes, callers make transfers and linearizable reads until no
hold is left. Last, the history must show that each hold expired once, and none early.
"""

import argparse
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from functools import partial
from typing import Final
from uuid import uuid4

import attrs
import trio

from bankd.client import BankClient, TransactionRequest, legs
from bankd.local import LocalCluster
from bankd.types import HOLDS_MAX, LegKind
from bench.harness import page, workloads
from bench.harness.cpu import status_of
from bench.harness.table import markdown, number
from bench.harness.workloads import BATCH, Rate, account, for_each, pair
from bench.scale.full_load import elections

AMOUNT: Final = 25_00
SENDERS: Final = 2  # a batch that waits behind many others would be due that much later
CALLERS: Final = 4  # this many callers make transfers, and as many make reads
ROUND_S: Final = 0.5
CALL_S_MAX: Final = 120.0
# The time until the holds are due, unless an option says otherwise. Placing them and the restart must fit into it.
PREPARATION_S: Final = 20.0
PREPARATION_PER_HOLD_S: Final = 300e-6

Figures = dict[str, float]


class Failed(Exception):
    """The run has no valid figures."""


@attrs.define
class Run:
    """One measurement, on a cluster that is up and empty."""

    cluster: LocalCluster
    holds: int
    accounts: int
    due_in_s: float
    random_ids: bool = False
    _expiries_ns: dict[str, int] = attrs.field(init=False, factory=dict)  # by the id of the hold
    _before_mb: dict[str, float] = attrs.field(init=False, factory=dict)  # by node
    _elections: int = attrs.field(init=False, default=0)  # the elections in the logs when they were last read

    async def measure(self) -> Figures:
        """Run the measurement. Raises Failed if its figures would not be valid."""
        async with BankClient(self.cluster.endpoints, timeout_s=CALL_S_MAX) as client:
            await workloads.open_accounts(client, self.accounts)
            self._new_elections()  # a start may take several
            self._before_mb = {name: megabytes(node.pid, "VmRSS") for name, node in self.cluster.nodes.items()}
            figures = {"memory of a node before (MB)": max(self._before_mb.values())}
            for phase in (self._place, self._restart, self._expire, self._check):
                figures |= await phase(client)
        return figures

    async def _place(self, client: BankClient) -> Figures:
        began, due = time.perf_counter(), time.time() + self.due_in_s

        async def send(first: int) -> None:
            if (lifetime_ms := int((due - time.time()) * 1e3)) <= 0:
                raise Failed(f"only {first:,} holds were placed before they were due (give a larger --due-in)")
            requests = [self._request(own, lifetime_ms) for own in range(first, min(first + BATCH, self.holds))]
            for done in await client.submit_many(requests, batch_size=BATCH):
                if done.error is not None:
                    raise done.error
                self._expiries_ns[done.tx_id] = done.time_ns + lifetime_ms * 1_000_000

        await for_each(range(0, self.holds, BATCH), send, SENDERS)
        placed_s = time.perf_counter() - began
        for address in self.cluster.endpoints:
            await client.cluster.snapshot(address)
        return {
            "holds placed (/s)": self.holds / placed_s,
            "more memory with the holds (MB)": self._more_mb("VmRSS"),
            "at most, with snapshots (MB)": self._more_mb("VmHWM"),
        }

    def _request(self, own: int, lifetime_ms: int) -> TransactionRequest:
        source, target = map(account, pair(own, self.accounts))
        leg = legs.hold(source, target, AMOUNT, expires_in=timedelta(milliseconds=lifetime_ms))
        return TransactionRequest([leg], str(uuid4()) if self.random_ids else None)

    async def _restart(self, client: BankClient) -> Figures:
        leader = await trio.to_thread.run_sync(self.cluster.wait_leader)
        node = next(node for name, node in self.cluster.nodes.items() if name != leader)
        index = (await client.get_balance(account(0))).index
        node.kill()
        began = time.perf_counter()
        node.start()
        with trio.fail_after(workloads.RESTART_S_MAX):
            while not await workloads.has_applied(client, node.address, index):
                pass
        return {
            "a follower restarts from a snapshot (s)": time.perf_counter() - began,
            "more memory than before, after that (MB)": self._more_mb("VmRSS", node.name),
            "at most, during the restart (MB)": self._more_mb("VmHWM", node.name),
        }

    async def _expire(self, client: BankClient) -> Figures:
        due_s = sorted(expiry_ns / 1e9 for expiry_ns in self._expiries_ns.values())
        if (left_s := due_s[0] - time.time()) < ROUND_S:
            raise Failed("the holds were due before the restart had ended (give a larger --due-in)")
        print(f"the holds are due in {left_s:.0f} s", file=sys.stderr)
        longest_s = {"transfer": 0.0, "linearizable read": 0.0}

        async def call(name: str, work: Callable[..., Awaitable[Rate]], own: BankClient) -> None:
            while not ended.is_set():
                rate = await work(own, callers=CALLERS, seconds=ROUND_S, accounts=self.accounts)
                longest_s[name] = max(longest_s[name], rate.latencies_s[-1])

        ended, earlier = trio.Event(), self._new_elections()
        async with workloads.separate_clients(self.cluster.endpoints, 2) as (writer, reader):
            await trio.sleep(max(due_s[0] - ROUND_S - time.time(), 0))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(call, "transfer", workloads.transfers, writer)
                nursery.start_soon(call, "linearizable read", workloads.reads, reader)
                while (found := await client.list_holds(limit=1)).holds or found.next_after:  # noqa: ASYNC110
                    await trio.sleep(ROUND_S / 5)
                ended.set()
        return {
            "from the first hold that is due to the last (s)": due_s[-1] - due_s[0],
            "from the first that is due until none is left (s)": time.time() - due_s[0],
            **{f"longest {name} meanwhile (ms)": wait_s * 1e3 for name, wait_s in longest_s.items()},
            "elections meanwhile": self._new_elections(),
            "elections while holds were placed and saved": earlier,
            "more memory at most, in the whole run (MB)": self._more_mb("VmHWM"),
        }

    async def _check(self, client: BankClient) -> Figures:
        expired = 0
        async for row in client.iter_transfers(kinds=[LegKind.EXPIRE]):
            expiry_ns = self._expiries_ns.pop(row.hold, None)
            if expiry_ns is None or row.time_ns < expiry_ns or row.released != AMOUNT:
                raise Failed(f"a hold expired twice, early, or with another amount: {row}")
            expired += 1
        if self._expiries_ns:
            raise Failed(f"{len(self._expiries_ns):,} holds have no expiry in the history")
        sums = await client.sum_balances()
        if any(one.held or one.incoming for one in sums.sums):
            raise Failed(f"money is still held: {sums}")
        index = sums.index
        if len({(await client.cluster.digest(index, endpoint=one)).digest for one in self.cluster.endpoints}) > 1:
            raise Failed(f"the nodes have different states at index {index}")
        return {"holds that expired exactly once": expired}

    def _new_elections(self) -> int:
        """Return the number of elections since the last call."""
        before, self._elections = self._elections, len(elections(self.cluster))
        return self._elections - before

    def _more_mb(self, field: str, *names: str) -> float:
        """Return how far a memory figure has grown since before the holds, on the node where it grew most."""
        nodes = [node for node in self.cluster.nodes.values() if node.name in names or not names]
        return max(megabytes(node.pid, field) - self._before_mb[node.name] for node in nodes)


def megabytes(pid: int, field: str) -> float:
    return status_of(pid, field) * 1024 / 1e6


def count(least: int, most: int, text: str) -> int:
    if not least <= int(text) <= most:
        raise argparse.ArgumentTypeError(f"must be {least:,} to {most:,}")
    return int(text)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.scale.many_holds", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--holds", type=partial(count, 1, HOLDS_MAX), default=HOLDS_MAX, help="how many (1,000,000)")
    parser.add_argument("--due-in", type=float, metavar="SECONDS", help="from the first hold on (320 for a million)")
    parser.add_argument("--random-ids", action="store_true", help="UUIDv4s, in place of the client's UUIDv7s")
    page.add_option(parser)
    options = parser.parse_args(argv)
    accounts = max(options.holds // 20, 1) * 2
    due_in_s = options.due_in or PREPARATION_S + PREPARATION_PER_HOLD_S * options.holds
    with workloads.started_cluster() as cluster:
        figures = trio.run(Run(cluster, options.holds, accounts, due_in_s, options.random_ids).measure)
    lines = [[name, f"{value:,}" if isinstance(value, int) else number(value)] for name, value in figures.items()]
    head = ["", "measured"]
    size = f"{options.holds:,} holds among {accounts:,} accounts."
    page.publish(options.page, "python -m bench.scale.many_holds", f"{markdown(head, lines)}\n\n{size}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
