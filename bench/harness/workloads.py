"""The figures of the whole path: what callers of one client see from a real three-node cluster.

Every function runs one workload once, against a cluster that is up, through the public client.
"""

import os
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import attrs
import trio

from bankd.client import BankClient, TransferRequest, legs
from bankd.errors import DeadlineExceeded, Unavailable
from bankd.local import LocalCluster

try:
    from bankd.client.toolkit.tasks import for_each
except ModuleNotFoundError:  # The comparisons with a release also run this module with the packages of 0.12.0.
    from bankctl.session.tasks import for_each

ACCOUNTS: Final = 1000
BATCH: Final = 1000
BATCH_CALLERS: Final = 8  # enough to keep both cores busy: some on their way, some at the disk, some being answered
OPENING: Final = 10**12
CARD_AMOUNT: Final = 100
CARD_FEE: Final = 3
CALL_S_MAX: Final = 30.0
RESTART_S_MAX: Final = 120.0
POLL_S: Final = 0.05

_numbers = count()


@attrs.frozen
class Rate:
    """What the callers did. `latencies_s` is sorted; `done` counts transfers or reads, not calls."""

    done: int
    seconds: float
    latencies_s: Sequence[float]

    @property
    def per_second(self) -> float:
        return self.done / self.seconds

    def quantile_s(self, share: float) -> float:
        return self.latencies_s[min(int(len(self.latencies_s) * share), len(self.latencies_s) - 1)]


def account(number: int) -> str:
    return f"acct{number}"


def pair(number: int, accounts: int = ACCOUNTS) -> tuple[int, int]:
    """Two accounts, different ones. Following numbers give accounts that are far apart; `accounts` is even."""
    source = number * 7919 % accounts
    return source, (source * 7 + 1) % accounts


def order_label(number: int) -> dict[str, str]:
    return {"order": str(number)}


def request(number: int, accounts: int = ACCOUNTS) -> TransferRequest:
    source, target = pair(number, accounts)
    return TransferRequest(account(source), account(target), 1)


async def open_accounts(client: BankClient, accounts: int = ACCOUNTS) -> None:
    async def create(number: int) -> None:
        await client.create_account(account(number), initial_balance=OPENING)

    await for_each(range(accounts), create)


async def run_callers(calls: Sequence[Callable[[int], Awaitable[int]]], *, seconds: float) -> Rate:
    """Repeat each of the calls for so long, all at the same time. They get numbers and return how much they did."""
    latencies: list[float] = []
    done = 0
    began = time.perf_counter()
    ends = began + seconds

    async def repeat(call: Callable[[int], Awaitable[int]]) -> None:
        nonlocal done
        while (start := time.perf_counter()) < ends:
            did = await call(next(_numbers))
            done += did  # not in one line: that would read `done` before the wait
            latencies.append(time.perf_counter() - start)

    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(repeat, call)
    return Rate(done, time.perf_counter() - began, sorted(latencies))


async def transfers(client: BankClient, *, callers: int, seconds: float, accounts: int = ACCOUNTS) -> Rate:
    """One transfer a call. All callers share the client."""
    return await run_callers([partial(_transfer, client, accounts)] * callers, seconds=seconds)


async def labelled_transfers(client: BankClient, *, callers: int, seconds: float, accounts: int = ACCOUNTS) -> Rate:
    """The same, with an order number as a label."""

    async def call(number: int) -> int:
        source, target = pair(number, accounts)
        await client.transfer(account(source), account(target), 1, labels=order_label(number))
        return 1

    return await run_callers([call] * callers, seconds=seconds)


async def hot_transfers(client: BankClient, *, callers: int, seconds: float, accounts: int = ACCOUNTS) -> Rate:
    """One transfer a call, and all of them credit the last account."""

    async def call(number: int) -> int:
        await client.transfer(account(pair(number, accounts - 2)[0]), account(accounts - 1), 1)
        return 1

    return await run_callers([call] * callers, seconds=seconds)


async def checkouts(
    client: BankClient, *, callers: int, seconds: float, accounts: int = ACCOUNTS, has_label: bool = False
) -> Rate:
    """One transaction a call: a buyer pays a seller, a fee and a tax. The last two accounts get all fees and taxes."""
    fees, tax = account(accounts - 2), account(accounts - 1)

    async def call(number: int) -> int:
        buyer, seller = map(account, pair(number, accounts - 2))
        parts = [legs.transfer(buyer, seller, 78), legs.transfer(buyer, fees, 3), legs.transfer(buyer, tax, 19)]
        await (client.submit(parts, labels=order_label(number)) if has_label else client.submit(parts))
        return 1

    return await run_callers([call] * callers, seconds=seconds)


async def card_payments(
    client: BankClient, paid: list[tuple[int, int]], *, callers: int, seconds: float, accounts: int = ACCOUNTS
) -> Rate:
    """A hold, and then one transaction in which the merchant captures it and pays a fee to the last account.

    `paid` gets the buyer and the merchant of each payment.
    """
    fees = account(accounts - 1)

    async def call(number: int) -> int:
        numbers = pair(number, accounts - 2)
        buyer, merchant = map(account, numbers)
        hold = await client.hold(buyer, merchant, CARD_AMOUNT)
        await client.submit([legs.capture(hold), legs.transfer(merchant, fees, CARD_FEE)])
        paid.append(numbers)
        return 1

    return await run_callers([call] * callers, seconds=seconds)


@contextmanager
def started_cluster(
    prepare: Callable[[LocalCluster], None] | None = None, *, nodes: int = 3, grpc: bool = False
) -> Iterator[LocalCluster]:
    """Start nodes with fsync, in a new folder.

    The variable BENCH_DIR says where that folder is made. `prepare` runs before their first start.
    """
    settings = {"storage": 'min_free = "0B"'}
    with (
        tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name,
        LocalCluster(Path(name), nodes=nodes, name="bench", settings=settings, grpc=grpc) as cluster,
    ):
        if prepare is not None:
            prepare(cluster)
        cluster.start()
        yield cluster


@asynccontextmanager
async def separate_clients(
    endpoints: Sequence[str], count: int, ca: Path | None = None
) -> AsyncIterator[list[BankClient]]:
    """Clients that are connected, each with a connection of its own, as in as many processes."""
    async with AsyncExitStack() as stack:
        clients = [BankClient(endpoints, timeout_s=CALL_S_MAX, ca=ca) for _ in range(count)]
        for client in clients:
            await stack.enter_async_context(client)
            await client.get_balance(account(0))
        yield clients


async def transfers_of_each(clients: Sequence[BankClient], *, seconds: float, accounts: int = ACCOUNTS) -> Rate:
    """One transfer a call, and one caller for each client."""
    return await run_callers([partial(_transfer, client, accounts) for client in clients], seconds=seconds)


async def _transfer(client: BankClient, accounts: int, number: int) -> int:
    source, target = pair(number, accounts)
    await client.transfer(account(source), account(target), 1)
    return 1


def blocking_transfers(cluster: LocalCluster, *, seconds: float, accounts: int = ACCOUNTS) -> Rate:
    """One transfer a call, one call at a time, through the blocking client."""
    latencies: list[float] = []
    with cluster.client() as client:
        client.transfer(account(0), account(1), 1)
        began = time.perf_counter()
        while (start := time.perf_counter()) < began + seconds:
            source, target = pair(next(_numbers), accounts)
            client.transfer(account(source), account(target), 1)
            latencies.append(time.perf_counter() - start)
    return Rate(len(latencies), time.perf_counter() - began, sorted(latencies))


async def batches(client: BankClient, *, seconds: float, accounts: int = ACCOUNTS) -> Rate:
    """A thousand transfers a call, a few calls in progress."""

    async def call(number: int) -> int:
        rows = [request(number * BATCH + row, accounts) for row in range(BATCH)]
        results = await client.transfer_many(rows, batch_size=BATCH)
        assert all(result.error is None for result in results), "a transfer of a batch was refused"
        return len(results)

    return await run_callers([call] * BATCH_CALLERS, seconds=seconds)


async def reads(client: BankClient, *, callers: int, seconds: float, accounts: int = ACCOUNTS) -> Rate:
    """One linearizable balance a call."""

    async def call(number: int) -> int:
        await client.get_balance(account(pair(number, accounts)[0]))
        return 1

    return await run_callers([call] * callers, seconds=seconds)


async def failover_s(client: BankClient, cluster: LocalCluster) -> float:
    """Kill the leader with SIGKILL under one caller; seconds until the next acknowledged transfer.

    Restarts it, and waits until it serves what the others do.
    """
    leader = await trio.to_thread.run_sync(cluster.wait_leader)
    await client.transfer(account(0), account(1), 1)
    cluster.nodes[leader].kill()
    began = time.perf_counter()
    await client.transfer(account(0), account(1), 1, timeout_s=60)
    passed = time.perf_counter() - began
    cluster.nodes[leader].start()
    await trio.to_thread.run_sync(cluster.wait_answers, cluster.nodes[leader])
    index = (await client.get_balance(account(0))).index
    with trio.fail_after(RESTART_S_MAX):
        while not await has_applied(client, cluster.addresses[leader], index):
            pass
    return passed


async def has_applied(client: BankClient, address: str, index: int) -> bool:
    """Wait for it. A node that has just started may not answer at first."""
    try:
        await client.cluster.digest(index, endpoint=address, timeout_s=CALL_S_MAX)
    except Unavailable, DeadlineExceeded:
        await trio.sleep(POLL_S)
        return False
    return True


async def record(client: BankClient, transfers: int, accounts: int = ACCOUNTS) -> None:
    """Make so many transfers, in batches."""

    async def send(first: int) -> None:
        rows = [request(row, accounts) for row in range(first, first + BATCH)]
        results = await client.transfer_many(rows, batch_size=BATCH)
        assert all(result.error is None for result in results), "a transfer of a batch was refused"

    await for_each(range(0, transfers, BATCH), send, BATCH_CALLERS)


async def record_columns(client: BankClient, transfers: int, accounts: int = ACCOUNTS) -> None:
    """Make the same transfers as `record`, from columns."""

    async def send(first: int) -> None:
        sources, targets = zip(*[pair(row, accounts) for row in range(first, first + BATCH)], strict=True)
        columns = list(map(account, sources)), list(map(account, targets)), [1] * BATCH
        results = await client.transfer_columns(*columns, batch_size=BATCH)
        assert results.ok, "a transfer of a batch was refused"

    await for_each(range(0, transfers, BATCH), send, BATCH_CALLERS)
