"""What Temporal does with the workflow of a payment: it is repeated, cancelled, terminated and forgotten."""

import asyncio
import signal
import subprocess
import sys
from contextlib import asynccontextmanager, suppress

import attrs
import pytest
from temporalio.client import Client, WorkflowExecutionStatus

from bankd.client import NO_FLOOR, Limit
from bankd.errors import BankError, Code, IdConflict, OutcomeUnknown, Refusal, Unavailable, VelocityExceeded
from bankd.temporal import Payments
from examples.several_clusters import TemporalServer, servers
from tests import ROOT
from tests.project.manual.examples import python_of, run_checked
from tests.temporal.banks import PAYMENT, Watched, on_asyncio, two_banks
from tests.temporal.processes import GIVE_UP_S, failed_steps, needs_temporal, wait_for

pytestmark = [pytest.mark.tools, pytest.mark.processes, pytest.mark.xdist_group("temporal")]

PAGE = (ROOT / "docs/recipes/several-clusters.md").read_text()
PAID = (70, 0, 130)
EXAMPLE_OUTPUT = """\
order-1: eu:ann pays 10.00 to eu:eve: paid
order-2: eu:ann pays 10.00 to us:bob: paid
order-2: eu:ann pays 10.00 to us:bob: it was paid before
order-3: eu:ann pays 10.00 to us:typo: refused with INVALID_ACCOUNT
  cluster eu: eu:ann 80.00, eu:eve 10.00, settlement:us:EUR 10.00
  cluster us: settlement:eu:EUR -10.00, us:bob 10.00
  the settlement accounts cancel out; under way: nothing
All nodes of cluster us are killed.
order-4 waits, and eu:ann has 10.00 on hold.
The nodes start again.
order-4: eu:ann pays 10.00 to us:bob: paid
  cluster eu: eu:ann 70.00, eu:eve 10.00, settlement:us:EUR 20.00
  cluster us: settlement:eu:EUR -20.00, us:bob 20.00
  the settlement accounts cancel out; under way: nothing
"""


class World:
    """Two banks in memory, one payment between them, and a switch that makes the writes of one step fail."""

    def __init__(self, temporal, banks, name):
        self.temporal, self.banks, self.failing = temporal, banks, None
        watched = banks.through(eu=Watched(banks.eu, self._before), us=Watched(banks.us, self._before))
        self.payments = Payments(temporal, watched.clusters, task_queue=name)
        self.payment = attrs.evolve(PAYMENT, tx_id=name)
        self.handle = temporal.get_workflow_handle(self.payments._workflow_id(self.payment))
        self._workers = []

    async def _before(self, name, *arguments):
        if name == "submit" and arguments[0][0].kind.value == self.failing:
            raise Unavailable(Refusal(Code.UNAVAILABLE, "NO_LEADER", "stalled", retryable=True))

    def start_worker(self, **options):
        self._workers.append(asyncio.create_task(self.payments.run_worker(**options)))

    async def stop_workers(self):
        for worker in self._workers:
            worker.cancel()
            with suppress(asyncio.CancelledError):
                await worker

    async def pay(self, **other):
        fields = attrs.asdict(self.payment) | {"timeout_s": GIVE_UP_S} | other
        return await self.payments.pay(**{name: value for name, value in fields.items() if "cluster" not in name})

    async def stall(self, kind):
        """Start the payment without a caller that waits, and return when its step with this kind of leg has failed."""
        self.failing = kind
        await self.payments._start(self.payment)
        await wait_for(self.stalled_steps)

    async def stalled_steps(self):
        return [one for one in await failed_steps(self.handle) if one.last_failure.message == "stalled"]

    async def is_paid(self):
        return await self.banks.money() == PAID


@pytest.fixture
def world(server, request):
    @asynccontextmanager
    async def open_world():
        async with two_banks() as banks:
            world = World(await Client.connect(server.address), banks, request.node.name[-100:])
            try:
                yield world
            finally:
                await world.stop_workers()

    return open_world


@on_asyncio
async def test_payment_has_the_results_and_errors_of_a_transfer(world):
    async with world() as world:
        world.start_worker()
        first, again = await world.pay(), await world.pay()
        assert (first == again, first.repeated, again.repeated, await world.is_paid()) == (True, False, True, True)
        capture = await world.banks.eu.get_transfer_status(f"{first.tx_id}#capture-1")
        assert (first.ok, first.target, first.index, first.time_ns) == (True, "us:bob", capture.index, capture.time_ns)

        await world.banks.eu.update_account("eu:ann", floor=NO_FLOOR)
        await world.pay(tx_id="large", amount=2**62 + 1)
        assert (await world.banks.money())[2] == 2**62 + 131

        await world.banks.us.update_account("us:bob", velocity=[Limit("in", "month", amount=5)])
        with pytest.raises(VelocityExceeded) as refused:
            await world.pay(tx_id="limited")
        assert (refused.value.exceeded.limit.amount, refused.value.metadata["client_tx_id"]) == (5, "limited")
        assert (await world.banks.eu.get_hold("limited")).state.value == "released"


@on_asyncio
async def test_other_amount_under_the_id_of_a_running_payment_is_a_conflict(world):
    async with world() as world:
        world.start_worker()
        await world.stall("transfer")
        with pytest.raises(IdConflict) as conflict:
            await world.pay(amount=31)
        assert conflict.value.differs == ("amount",)


@on_asyncio
async def test_payment_does_not_join_an_equal_one_of_another_task_queue(world):
    async with world() as world, two_banks() as others:
        theirs = Payments(world.temporal, others.clusters, task_queue="other banks")
        await theirs._start(world.payment)
        world.start_worker()
        their_worker = asyncio.create_task(theirs.run_worker())
        try:
            await world.pay()
        finally:
            their_worker.cancel()
            await asyncio.wait([their_worker])
        assert await world.is_paid()


@on_asyncio
async def test_repeated_step_adds_nothing_to_the_history(world):
    async def third_attempt():
        return [one for one in await world.stalled_steps() if one.attempt >= 3]

    async with world() as world:
        world.start_worker()
        await world.stall("transfer")
        length = (await world.handle.describe()).history_length
        [step] = await wait_for(third_attempt)
        assert step.activity_id == "credit"
        assert (await world.handle.describe()).history_length == length


@on_asyncio
async def test_workflow_that_is_cancelled_before_it_has_a_worker_finishes(world):
    async with world() as world:
        with pytest.raises(OutcomeUnknown, match="is a worker running") as unknown:
            await world.pay(timeout_s=0.01)
        assert unknown.value.code is Code.UNKNOWN
        handle = await world.payments._start(world.payment)
        await handle.cancel()
        world.start_worker()
        await handle.result()
        assert await world.is_paid()


@pytest.mark.parametrize("kind", ["transfer", "capture"])
@on_asyncio
async def test_workflow_that_is_cancelled_halfway_finishes(world, kind):
    async with world() as world:
        world.start_worker(max_cached_workflows=0)  # So the worker replays the history for each step.
        await world.stall(kind)
        await world.handle.cancel()
        world.failing = None
        await world.handle.result()
        assert await world.is_paid()


@on_asyncio
async def test_caller_starts_a_terminated_workflow_again(world):
    async def has_new_run():
        return (await world.handle.describe()).run_id != run_id

    async with world() as world:
        world.start_worker(resume_every_s=float("inf"))
        await world.stall("capture")
        start, joined = world.payments._start, asyncio.Event()

        async def start_and_tell(payment):
            handle = await start(payment)
            joined.set()
            return handle

        world.payments._start = start_and_tell
        caller, run_id = asyncio.create_task(world.pay()), (await world.handle.describe()).run_id
        await joined.wait()
        await world.handle.terminate()
        await wait_for(has_new_run)
        world.failing = None
        assert not (await caller).repeated
        assert await world.is_paid()


@pytest.mark.parametrize("kind", ["transfer", "capture"])
@on_asyncio
async def test_worker_starts_a_terminated_workflow_again(world, kind):
    async with world() as world:
        world.start_worker(resume_every_s=0.2)
        await world.stall(kind)
        await world.handle.terminate()
        await wait_for(lambda: is_running(world.handle))
        world.failing = None
        await world.handle.result()
        assert await world.is_paid()


async def is_running(handle):
    return (await handle.describe()).status is WorkflowExecutionStatus.RUNNING


@on_asyncio
async def test_payments_that_temporal_does_not_know_end_once(world):
    async with world() as world:
        await world.banks.steps("hold", "credit", payment=world.payment)
        finished = attrs.evolve(world.payment, tx_id="finished", amount=5)
        await world.banks.pay(finished)
        world.start_worker()
        assert (await world.pay(tx_id="finished", amount=5)).repeated
        await wait_for(lambda: has_no_holds(world.banks.eu))
        assert await world.banks.money() == (65, 0, 135)


async def has_no_holds(bank):
    return not (await bank.list_holds()).holds


@on_asyncio
async def test_workflow_fails_if_its_hold_was_released_after_the_credit(world):
    async with world() as world:
        await world.banks.steps("hold", "credit", payment=world.payment)
        await world.banks.eu.release(world.payment.tx_id)
        world.start_worker()
        with pytest.raises(BankError, match="its target was paid, but 30 of its hold was released") as raised:
            await world.pay()
        assert raised.value.reason == "HOLD_CHANGED"
        assert (await world.handle.describe()).status is WorkflowExecutionStatus.FAILED


@pytest.mark.nightly
def test_python_of_the_page_prints_what_its_comments_say(tmp_path, capsys):
    needs_temporal()
    with servers(tmp_path, nodes=1) as (temporal, local):
        code = python_of(PAGE)
        addresses = {"eu1:7401": local["eu"].endpoints[0], "us1:7401": local["us"].endpoints[0]}
        for shown, real in (addresses | {"temporal:7233": temporal.address}).items():
            assert shown in code
            code = code.replace(shown, real)
        run_checked(code, {}, capsys)


@pytest.mark.nightly
def test_example_pays_once_and_outlasts_a_killed_cluster():
    needs_temporal()
    assert "python -m examples.several_clusters\n" in PAGE
    command = [sys.executable, "-m", "examples.several_clusters"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=2 * GIVE_UP_S)
    assert done.returncode == 0, done.stderr
    ours = [line for line in done.stdout.splitlines(True) if "TMPRL1104" not in line]  # The SDK warns of slow machines.
    assert "".join(ours) == EXAMPLE_OUTPUT


def test_signal_during_the_start_of_temporal_ends_it(tmp_path, monkeypatch):
    def interrupted_start(server):
        started.append(subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE))
        server.process = started[0]
        raise KeyboardInterrupt

    started = []
    monkeypatch.setattr("examples.several_clusters.NAMES", ())
    monkeypatch.setattr(TemporalServer, "start", interrupted_start)
    with pytest.raises(KeyboardInterrupt), servers(tmp_path):
        pass
    with started[0] as process:
        assert process.returncode == -signal.SIGKILL
