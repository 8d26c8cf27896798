"""Grouped payments between three banks in memory, through a real Temporal server."""

import asyncio
import dataclasses
import itertools
import shlex
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import timedelta
from functools import partial

import pytest
from temporalio.client import Client, Interceptor, OutboundInterceptor, WorkflowFailureError
from temporalio.common import RetryPolicy
from temporalio.exceptions import ApplicationError
from temporalio.testing import ActivityEnvironment

from bankd.embedded import open_bank_async
from bankd.errors import (
    BankError,
    Code,
    IdConflict,
    InvalidArgument,
    OutcomeUnknown,
    Overloaded,
    Refusal,
    TransferRefused,
    Unavailable,
)
from bankd.temporal import Clusters, Payment, Payments, group_worker, groups, reconcile
from bankd.temporal.group_worker import GroupActivities
from bankd.temporal.steps import run_step
from tests.temporal.banks import PAYMENT, Watched, on_asyncio, two_banks
from tests.temporal.processes import GIVE_UP_S, failed_steps, wait_for

pytestmark = [pytest.mark.tools, pytest.mark.processes, pytest.mark.xdist_group("temporal")]

NAMES = ("eu", "us", "jp")
OPENING = 10_000


class Starts(Interceptor):
    """Notes the workflows that a client has started."""

    def __init__(self):
        self.ids = []

    def intercept_client(self, next):
        class Noting(OutboundInterceptor):
            async def start_workflow(_, input):
                handle = await next.start_workflow(input)
                self.ids.append(input.id)
                return handle

        return Noting(next)


class World:
    """Each bank has the account `NAME:a`. All calls of the banks in `down` fail."""

    def __init__(self, temporal, starts, banks, queue):
        self.temporal, self.started, self.banks, self.queue = temporal, starts.ids, banks, queue
        self.down, self.workers = set(), []
        self.clusters = self.new_clusters()
        self.caller = self.new_caller()

    def new_clusters(self):
        watched = {name: Watched(bank, partial(self._before, name)) for name, bank in self.banks.items()}
        return Clusters(watched, {f"{name}:": name for name in NAMES})

    def new_caller(self, grouped=True):
        return Payments(self.temporal, self.new_clusters(), task_queue=self.queue, grouped=grouped)

    async def _before(self, cluster, *_):
        if cluster in self.down:
            raise Unavailable(Refusal(Code.UNAVAILABLE, "NO_LEADER", f"{cluster} is down", retryable=True))

    def start_worker(self, resume_every_s=float("inf"), **options):
        worker = self.new_caller(grouped=False).run_worker(resume_every_s=resume_every_s, **options)
        self.workers.append(asyncio.create_task(worker))

    def pay(self, tx_id, source="eu:a", target="us:a", amount=1, *, by=None, **others):
        others = {"currency": "EUR", "timeout_s": GIVE_UP_S} | others
        return asyncio.create_task((by or self.caller).pay(source, target, amount, tx_id=str(tx_id), **others))

    async def cut_off_us(self):
        """Make one payment first, so that the caller and the worker know the route."""
        await self.pay("first")
        self.down.add("us")

    async def wait_unknown(self, words, tx_id, **others):
        """Return the workflow that a payment waits for, once its OutcomeUnknown has these words."""

        async def ask():
            with pytest.raises(OutcomeUnknown) as unknown:
                await self.pay(tx_id, timeout_s=0.1, **others)
            return words in str(unknown.value) and unknown.value.metadata["workflow_id"]

        return self.temporal.get_workflow_handle(await wait_for(ask))

    async def wait_stuck(self, tx_id):
        """Return the group of a payment, once that repeats its steps."""
        handle = await self.wait_unknown("bankd.group/", tx_id)

        async def has_failed():
            return handle.id in self.started and await failed_steps(handle)

        await wait_for(has_failed)
        return handle

    async def gains(self):
        """Return what each account has gained, once no payment is under way. The banks must reconcile all the time."""

        async def is_quiet():
            report = await reconcile(self.clusters)
            assert report.ok, report
            return not report.under_way

        await wait_for(is_quiet)
        return [(await self.banks[name].get_balance(f"{name}:a")).balance - OPENING for name in NAMES]


@pytest.fixture
def world(server, request, monkeypatch):
    monkeypatch.setattr(group_worker, "RETRY", RetryPolicy(maximum_interval=timedelta(seconds=1)))
    monkeypatch.setattr(group_worker, "OUTAGE_PAUSE_S", 0.1)

    @asynccontextmanager
    async def open_world():
        async with AsyncExitStack() as stack:
            banks = {name: await stack.enter_async_context(open_bank_async(":memory:")) for name in NAMES}
            for name, bank in banks.items():
                await bank.add_currency("EUR", exponent=2, default=True)
                await bank.create_account(f"{name}:a", initial_balance=OPENING)
            temporal = await Client.connect(server.address, interceptors=[starts := Starts()])
            world = World(temporal, starts, banks, request.node.name)
            await world.clusters.open_settlement_accounts("EUR")
            try:
                yield world
            finally:
                for worker in world.workers:
                    worker.cancel()
                    await asyncio.wait([worker])

    return open_world


@pytest.mark.nightly
@on_asyncio
async def test_concurrent_payments_share_workflows_and_get_their_own_outcomes(world):
    async with world() as world:
        world.start_worker()
        calls = [
            world.pay("typo", target="us:typo"),
            world.pay("large", amount=2 * OPENING),
            *map(world.pay, range(148)),
        ]
        typo, large, *paid = await asyncio.gather(*calls, return_exceptions=True)
        assert (typo.reason, large.reason) == ("INVALID_ACCOUNT", "INSUFFICIENT_FUNDS")
        assert [(one.tx_id, one.repeated) for one in paid] == [(str(number), False) for number in range(148)]
        assert sum(name.startswith("bankd.group/eu/us/") for name in world.started) == 2
        again = await world.pay(7)
        assert (again, again.repeated, await world.gains()) == (paid[7], True, [-148, 148, 0])


@on_asyncio
async def test_one_id_in_two_groups_and_in_both_modes_is_paid_once(world):
    async with world() as world:
        callers = world.caller, world.caller, world.new_caller(), world.new_caller(grouped=False)
        same = [world.pay("same", by=caller) for caller in callers]
        rivals = [world.pay("rival", amount=10 + number, by=caller) for number, caller in enumerate(callers)]
        world.start_worker()
        assert len({paid.index for paid in await asyncio.gather(*same)}) == 1
        [won] = [
            one for one in await asyncio.gather(*rivals, return_exceptions=True) if not isinstance(one, IdConflict)
        ]
        assert await world.gains() == [-1 - won.amount, 1 + won.amount, 0]


@on_asyncio
async def test_stuck_payment_holds_up_no_other_and_can_be_found(world, monkeypatch):
    monkeypatch.setattr(group_worker, "CONFLICT_ATTEMPTS_MAX", 1000)
    async with world() as world:
        with pytest.raises(TransferRefused):
            await world.banks["us"].transfer("us:a", "us:typo", 1, tx_id="stuck#credit-eu")
        world.start_worker(max_cached_workflows=0)  # So the worker replays each history.
        stuck = world.pay("stuck")
        await asyncio.gather(*map(world.pay, range(20)))
        rest = await world.wait_unknown("+1", "stuck")
        [step] = await wait_for(lambda: failed_steps(rest))
        assert "stuck#credit-eu" in step.last_failure.message
        assert [one.payment.tx_id for one in (await reconcile(world.clusters)).under_way] == ["stuck"]
        await world.pay("later")
        assert stuck.cancel()
        await world.banks["eu"].release("stuck")
        await rest.result()
        assert await world.gains() == [-21, 21, 0]


@on_asyncio
async def test_retries_of_a_stuck_payment_leave_one_workflow_which_a_release_ends(world, monkeypatch):
    monkeypatch.setattr(group_worker, "CONFLICT_ATTEMPTS_MAX", 2)
    async with world() as world:
        await world.banks["us"].try_transfer("us:a", "us:typo", 1, tx_id="stuck#credit-eu")
        retries = [await world.wait_unknown("bankd.group/", "stuck", by=world.new_caller()) for _ in range(3)]

        async def have_started():
            return all(group.id in world.started for group in retries)

        await wait_for(have_started)
        world.start_worker()
        for group in retries:
            with pytest.raises(WorkflowFailureError):
                await group.result()
        [own] = {name for name in world.started if name.startswith("eu/stuck/")}
        await world.banks["eu"].release("stuck")
        assert (await world.temporal.get_workflow_handle(own).result())["error"]["reason"] == "HOLD_NOT_OPEN"
        assert await world.gains() == [0, 0, 0]


@on_asyncio
async def test_advice_quotes_the_id_of_a_user_for_a_shell(world):
    async with world() as world:
        with pytest.raises(OutcomeUnknown) as unknown:
            await world.pay("ann's $50", by=world.new_caller(grouped=False), timeout_s=0.01)
    word = unknown.value.refusal.message.partition(" -w ")[2].removesuffix(")")
    assert (word[0], shlex.split(word)) == ("'", [unknown.value.metadata["workflow_id"]])


@on_asyncio
async def test_many_small_groups_run_together():
    all_have_begun = asyncio.Barrier(32)

    async def before(name, *_):
        if name == "submit":
            await all_have_begun.wait()

    async with two_banks() as banks:
        activities = GroupActivities(banks.through(us=Watched(banks.us, before)).clusters, None)
        small = [[PAYMENT.to_dict() | {"tx_id": str(number), "amount": "1"}] for number in range(32)]
        await asyncio.gather(*(ActivityEnvironment().run(activities.try_group, group, GIVE_UP_S) for group in small))
        assert await banks.money() == (68, 0, 132)


@pytest.mark.nightly
@on_asyncio
async def test_outage_adds_no_events_and_few_holds_and_spares_other_clusters(world):
    async with world() as world:
        world.start_worker()
        await world.cut_off_us()
        early = await world.wait_stuck("early")
        length, newcomer = (await early.describe()).history_length, world.new_caller()
        [step] = await failed_steps(early)
        calls = [world.pay(number, by=newcomer) for number in range(300)]
        routes = {one + other: (f"{one}:a", f"{other}:a") for one, other in itertools.permutations(NAMES, 2)}
        around = {tx_id: world.pay(tx_id, *accounts) for tx_id, accounts in routes.items()}
        await asyncio.gather(around["eujp"], around["jpeu"])

        async def has_tried_again():
            return any(one.attempt > step.attempt + 2 for one in await failed_steps(early))

        await wait_for(has_tried_again)
        assert (await early.describe()).history_length == length
        assert (await world.banks["eu"].get_balance("eu:a")).held < 100
        world.down.clear()
        assert not any(paid.repeated for paid in await asyncio.gather(*calls, *around.values()))
        assert await world.gains() == [-302, 302, 0]
        assert len(world.started) < 30


@on_asyncio
async def test_few_holds_of_a_waiting_group_get_their_own_workflow(world, monkeypatch):
    may_resume, has_resumed, resume = asyncio.Event(), asyncio.Event(), Payments._resume

    async def resume_late(self, name, activities):
        if name == "eu":
            await may_resume.wait()
            await resume(self, name, activities)
            has_resumed.set()

    monkeypatch.setattr(Payments, "_resume", resume_late)
    async with world() as world:
        for number in range(20):
            await run_step(world.clusters, "hold", Payment(str(number), "eu:a", "us:a", 1, "EUR", "eu", "us"))
        world.start_worker()
        await world.cut_off_us()
        calls = list(map(world.pay, range(20)))
        await world.wait_stuck(0)
        may_resume.set()
        await has_resumed.wait()
        assert sum(name.startswith("eu/") for name in world.started) == 5
        world.down.clear()
        await asyncio.gather(*calls)
        assert await world.gains() == [-21, 21, 0]


@on_asyncio
async def test_oldest_group_runs_next_unless_it_has_given_up(monkeypatch):
    monkeypatch.setattr(group_worker, "PAYMENTS_AT_ONCE", 1)
    is_up = asyncio.Event()
    async with two_banks() as banks:
        activities = GroupActivities(banks.through(us=Watched(banks.us, lambda *_: is_up.wait())).clusters, None)

        async def try_group(age_s, timeout_s=GIVE_UP_S):
            temporal = ActivityEnvironment()
            scheduled = temporal.info.scheduled_time - timedelta(seconds=age_s)
            temporal.info = dataclasses.replace(temporal.info, scheduled_time=scheduled)
            group = [PAYMENT.to_dict() | {"tx_id": str(age_s), "amount": "1"}]
            [outcome] = await temporal.run(activities.try_group, group, timeout_s)
            return int(outcome["index"]), age_s

        tries = asyncio.gather(*map(try_group, [0, 1, 3, 2]))
        with pytest.raises(ApplicationError, match="busy"):
            await asyncio.create_task(try_group(4, timeout_s=0.01))
        is_up.set()
        assert [age_s for _, age_s in sorted(await tries)] == [0, 3, 2, 1]


@pytest.mark.parametrize("ending", ["cancel", "terminate"])
@on_asyncio
async def test_group_that_is_ended_halfway_is_paid_for_its_callers(world, ending):
    async with world() as world:
        world.start_worker()
        await world.cut_off_us()
        calls = list(map(world.pay, range(5)))
        await getattr(await world.wait_stuck(0), ending)()
        world.down.clear()
        assert not any(paid.repeated for paid in await asyncio.gather(*calls))
        assert await world.gains() == [-6, 6, 0]


@on_asyncio
async def test_worker_finishes_the_holds_of_a_terminated_group_without_a_caller(world):
    async with world() as world:
        world.start_worker(resume_every_s=0.5)
        await world.cut_off_us()
        await (await world.wait_stuck("orphan")).terminate()
        world.down.clear()
        assert await world.gains() == [-2, 2, 0]


@on_asyncio
async def test_call_says_that_no_worker_takes_it_and_only_so_many_wait(world, monkeypatch):
    monkeypatch.setattr(groups, "WAITING_MAX", 1)
    monkeypatch.setattr(groups, "OWN_CHECK_S", GIVE_UP_S)
    async with world() as world:
        await world.wait_unknown("no worker takes groups", "waits")
        waits = world.pay("waits")
        with pytest.raises(Overloaded, match="wait already"):
            await world.pay("refused")
        world.start_worker()
        await waits
        await world.pay("refused", amount=5)
        assert await world.gains() == [-6, 6, 0]


@on_asyncio
async def test_id_that_was_called_unused_is_not_paid_after_the_set_up(world):
    async with world() as world:
        in_yen = {"source": "eu:yen", "target": "us:yen", "currency": "JPY"}
        for name, bank in world.banks.items():
            await bank.add_currency("JPY", exponent=0)
            await bank.create_account(f"{name}:yen", currency="JPY", floor=-9)
        world.down.add("eu")
        await world.wait_unknown("has not sent it", "p", **in_yen)
        world.down.clear()
        world.start_worker()
        for caller in world.new_caller(), world.new_caller(grouped=False), world.caller:
            with pytest.raises(InvalidArgument, match="open_settlement_accounts"):
                await world.pay("p", by=caller, **in_yen)
        assert not any(name.startswith("bankd.group/") for name in world.started)
        await world.clusters.open_settlement_accounts("JPY")
        await world.pay("p", amount=2, **in_yen)
        assert world.started[-1].startswith("bankd.group/")
        assert ((await world.banks["us"].get_balance("us:yen")).balance, await world.gains()) == (2, [0, 0, 0])


@on_asyncio
async def test_changed_hold_also_fails_a_workflow_of_its_own(world):
    async with world() as world:
        for step in "hold", "credit":
            await run_step(world.clusters, step, Payment("changed", "eu:a", "us:a", 1, "EUR", "eu", "us"))
        await world.banks["eu"].release("changed")
        world.start_worker()
        with pytest.raises(BankError, match="its target was paid"):
            await world.pay("changed")
        [own] = {name for name in world.started if name.startswith("eu/changed/")}
        with pytest.raises(WorkflowFailureError):
            await world.temporal.get_workflow_handle(own).result()
