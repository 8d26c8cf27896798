"""Send random transfers from many concurrent callers, measure them, and check afterwards that the bank is right.

Each caller sends its next transfer when it has the answer to the last one (a closed loop).

Every acknowledged transfer changes the expected balances. `verify` first sends each transfer with an unknown outcome
again under its id, so that it is recorded either way. Then it compares all balances, and looks up a sample of the
acknowledged transfers (CHECKED_MAX): each must be recorded, and sending it again must give the first answer.
"""

import signal
from collections import Counter
from collections.abc import Callable
from itertools import count
from random import Random
from time import perf_counter
from typing import Final

import attrs
import trio

from bankctl.session.command_context import PAGE_ROWS
from bankd.client import BankClient, Transfer, TransferRequest
from bankd.client.toolkit.tasks import for_each
from bankd.types import TransferStatus

INITIAL_BALANCE: Final = 1_000_000_00  # minor units; far more than random transfers take away
AMOUNT_MAX: Final = 100
CHECKED_MAX: Final = 10_000
SETTLE_S: Final = 30.0  # the timeout for resolving one unknown outcome; long enough for several failovers


class Latencies:
    """Holds millions of latencies, in microseconds, in a few kilobytes.

    A value keeps its 8 highest bits, so percentiles are at most 0.8 % too low.
    """

    def __init__(self) -> None:
        self.max_us = 0
        self._counts: Counter[int] = Counter()

    def add(self, us: int) -> None:
        shift = max(0, us.bit_length() - 8)
        self._counts[us >> shift << shift] += 1
        self.max_us = max(self.max_us, us)

    def merge(self, other: "Latencies") -> None:
        self._counts.update(other._counts)
        self.max_us = max(self.max_us, other.max_us)

    def percentile_us(self, percent: float) -> int:
        """The latency that `percent` of all did not exceed; 0 if there are none."""
        left = self._counts.total() * percent / 100.0
        for us in sorted(self._counts):
            left -= self._counts[us]
            if left <= 0:
                return us
        return 0


@attrs.frozen
class Plan:
    """The settings of one benchmark run, which needs at least two accounts.

    `name` is new for every run, and so are its accounts and ids.
    """

    name: str
    accounts: int
    concurrency: int
    batch: int  # transfers per call
    duration_s: float
    id_prefix: str = ""

    @property
    def prefix(self) -> str:
        return f"bench-{self.name}-"


@attrs.frozen
class Interval:
    """The figures of one reporting interval.

    `ops` counts acknowledged transfers. It and `latencies` cover the interval. `errors` and `ops_total` count from the
    start of the run.
    """

    elapsed_s: float  # since the start
    length_s: float
    errors: int
    ops: int
    ops_total: int
    latencies: Latencies  # of calls: with batches, a call is many transfers


@attrs.frozen
class Verdict:
    """The result of checking the ledger after a run."""

    changed: int  # the sum of all balances, minus the expected sum
    lost: int  # sampled transfers that were acknowledged, but are not recorded as committed
    doubled: int  # sampled transfers whose retry did not return the log index of the original
    wrong: int  # accounts with a wrong balance

    @property
    def passed(self) -> bool:
        return not (self.lost or self.doubled or self.wrong)  # `changed` needs no test: it implies a wrong balance


class Load:
    """One run: `open_accounts`, `run`, and perhaps `verify`, in this order."""

    def __init__(self, client: BankClient, plan: Plan) -> None:
        self.interrupted = False
        self._client = client
        self._plan = plan
        self._expected = {f"{plan.prefix}{number:06}": INITIAL_BALANCE for number in range(plan.accounts)}
        self._accounts = list(self._expected)
        self._random = Random(plan.name)
        self._id_start = plan.id_prefix + plan.prefix
        self._ids = count()
        self._unsettled: list[TransferRequest] = []  # the transfers whose outcome is unknown
        self._sample: dict[int, TransferRequest] = {}  # a uniform sample of the acknowledged transfers
        self._ops = 0
        self._errors = 0
        self._latencies = Latencies()  # since the last interval was reported

    async def open_accounts(self) -> None:
        """Open the accounts of the run. Raises BankError if an account could not be opened."""

        async def open_one(account: str) -> None:
            await self._client.create_account(account, initial_balance=INITIAL_BALANCE)

        await for_each(self._accounts, open_one)

    async def run(self, report: Callable[[Interval], None]) -> Interval:
        """Send until the time is up, or until SIGINT (`interrupted`). Report every second, and return the totals."""
        started_at = trio.current_time()
        reported = Latencies()
        async with trio.open_nursery() as nursery:
            await nursery.start(self._stop_on_interrupt, nursery.cancel_scope)  # before the first call
            nursery.start_soon(self._report_every_second, started_at, reported, report)
            async with trio.open_nursery() as callers:
                for _ in range(self._plan.concurrency):
                    callers.start_soon(self._call, perf_counter() + self._plan.duration_s)
            nursery.cancel_scope.cancel()
        reported.merge(self._latencies)
        elapsed_s = trio.current_time() - started_at
        return Interval(
            elapsed_s, length_s=elapsed_s, errors=self._errors, ops=self._ops, ops_total=self._ops, latencies=reported
        )

    async def _stop_on_interrupt(self, scope: trio.CancelScope, *, task_status: trio.TaskStatus[None]) -> None:
        with trio.open_signal_receiver(signal.SIGINT) as signals:
            task_status.started()
            async for _ in signals:
                self.interrupted = True
                scope.cancel()

    async def _report_every_second(
        self, started_at: float, reported: Latencies, report: Callable[[Interval], None]
    ) -> None:
        ops_reported, reported_at = 0, started_at
        for second in count(1):
            await trio.sleep_until(started_at + second)
            latencies, self._latencies = self._latencies, Latencies()
            now = trio.current_time()
            interval = Interval(
                elapsed_s=now - started_at,
                length_s=now - reported_at,
                errors=self._errors,
                ops=self._ops - ops_reported,
                ops_total=self._ops,
                latencies=latencies,
            )
            report(interval)
            reported.merge(latencies)
            ops_reported, reported_at = self._ops, now

    async def _call(self, until: float) -> None:
        """Act as one caller: send one request after another until the deadline."""
        while (asked_at := perf_counter()) < until:
            requests = [self._random_transfer() for _ in range(self._plan.batch)]
            if len(requests) == 1:
                done = [await self._transfer(requests[0])]
            else:
                done = await self._client.transfer_many(requests, batch_size=len(requests))
            self._latencies.add(int((perf_counter() - asked_at) * 1_000_000))
            for request, transfer in zip(requests, done, strict=True):
                self._record(request, transfer)

    def _random_transfer(self) -> TransferRequest:
        source, target = self._random.sample(self._accounts, 2)
        tx_id = f"{self._id_start}{next(self._ids)}"
        return TransferRequest(source, target, self._random.randint(1, AMOUNT_MAX), tx_id)

    def _record(self, request: TransferRequest, transfer: Transfer) -> None:
        if transfer.error is None:
            self._move(request)
            # Reservoir sampling: each acknowledged transfer is equally likely to stay in the sample.
            slot = self._ops if self._ops < CHECKED_MAX else self._random.randrange(self._ops + 1)
            if slot < CHECKED_MAX:
                self._sample[slot] = request
            self._ops += 1
            return
        self._errors += 1
        if transfer.status is TransferStatus.UNKNOWN:
            self._unsettled.append(request)

    def _move(self, request: TransferRequest) -> None:
        """Apply a committed transfer to the expected balances."""
        self._expected[request.source] -= request.amount
        self._expected[request.target] += request.amount

    async def _transfer(self, request: TransferRequest, timeout_s: float | None = None) -> Transfer:
        return await self._client.try_transfer(
            request.source, request.target, request.amount, tx_id=request.tx_id, timeout_s=timeout_s
        )

    async def verify(self) -> Verdict:
        """Check that no transfer was lost or paid twice.

        Raises BankError if an outcome could not be settled, or the cluster does not answer.
        """
        await for_each(self._unsettled, self._settle)
        lost: list[TransferRequest] = []
        doubled: list[TransferRequest] = []

        async def check(request: TransferRequest) -> None:
            recorded = await self._client.get_transfer_status(request.tx_id or "")
            if recorded is None or recorded.status is not TransferStatus.COMMITTED_OK:
                lost.append(request)
            elif (await self._transfer(request)).index != recorded.index:
                doubled.append(request)

        await for_each(self._sample.values(), check)
        balances = await self._balances()
        wrong = sum(balances.get(account) != balance for account, balance in self._expected.items())
        changed = sum(balances.values()) - sum(self._expected.values())
        return Verdict(changed=changed, lost=len(lost), doubled=len(doubled), wrong=wrong)

    async def _settle(self, request: TransferRequest) -> None:
        """Resolve an unknown outcome by sending the transfer again under the same id."""
        transfer = await self._transfer(request, SETTLE_S)
        if transfer.status is TransferStatus.UNKNOWN and transfer.error is not None:
            raise transfer.error
        if transfer.error is None:
            self._move(request)

    async def _balances(self) -> dict[str, int]:
        """Return the balances of this run's accounts."""
        balances: dict[str, int] = {}
        after = self._plan.prefix
        while len(balances) < self._plan.accounts:
            limit = min(PAGE_ROWS, self._plan.accounts - len(balances))
            page = await self._client.list_accounts(page_token=after, limit=limit)
            if not page.accounts:
                break
            balances |= {account.account: account.balance for account in page.accounts}
            after = page.accounts[-1].account
        return balances
