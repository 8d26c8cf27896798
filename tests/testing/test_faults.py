"""The fixtures `faulty_bank` and `async_faulty_bank`: what each fault does to a call, and to the money."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from math import inf

import pytest

from bankd.client import TransferRequest, legs
from bankd.errors import BankError, DeadlineExceeded, OutcomeUnknown, Overloaded, Unavailable
from bankd.testing.clients import SyncFaultyBank
from bankd.testing.cluster import START, Cluster
from bankd.testing.faults import FaultPlan
from tests.markers import marked

pytestmark = pytest.mark.bank(seed=1)


@pytest.fixture(autouse=True)
def accounts(bank):
    open_accounts(bank)


def open_accounts(bank):
    bank.create_account("ann", initial_balance=1000)
    bank.create_account("bob")


def paid(bank):
    return bank.get_balance("bob").balance


@pytest.mark.faults
@pytest.mark.parametrize(
    ("fault", "error", "moved"),
    [
        ("lose_answer", OutcomeUnknown, 7),
        ("lose_request", OutcomeUnknown, 0),
        ("lose_quorum", Unavailable, 0),
        ("overload", Overloaded, 0),
    ],
)
def test_named_fault_hits_the_next_write_and_the_same_id_then_pays_once(faulty_bank, fault, error, moved):
    getattr(faulty_bank.faults, fault)()
    assert paid(faulty_bank) == 0
    with pytest.raises(error):
        faulty_bank.transfer("ann", "bob", 7, tx_id="t")
    faulty_bank.clock.advance(timedelta(seconds=1))  # A request that was only late would arrive now.
    assert paid(faulty_bank) == moved
    faulty_bank.transfer("ann", "bob", 7, tx_id="t")
    assert paid(faulty_bank) == 7
    assert faulty_bank.faults.log == [f"call 2: {fault}, {error.__name__}"]


@pytest.mark.slow
def test_write_survives_the_death_of_the_leader_that_committed_it(faulty_bank):
    term = faulty_bank.cluster.node_status().term
    before = faulty_bank.transfer("ann", "bob", 1)
    faulty_bank.faults.kill_leader()
    assert faulty_bank.transfer("ann", "bob", 7).index == before.index + 1  # A new leader's first entry is empty.
    assert paid(faulty_bank) == 8
    assert faulty_bank.cluster.node_status().term > term


@pytest.mark.faults
def test_faults_come_in_order_and_hit_every_kind_of_write(faulty_bank):
    faulty_bank.faults.lose_answer(after=1, times=3)
    faulty_bank.faults.lose_request()
    faulty_bank.transfer("ann", "bob", 1)
    for write in (
        lambda: faulty_bank.create_account("cy"),
        lambda: faulty_bank.submit([legs.transfer("ann", "bob", 2)]),
        lambda: faulty_bank.hold("ann", "bob", 4, expires_in=timedelta(days=1)),
    ):
        with pytest.raises(OutcomeUnknown):
            write()
    [row] = faulty_bank.transfer_many([TransferRequest("ann", "bob", 8)])
    assert isinstance(row.error, OutcomeUnknown)
    assert (paid(faulty_bank), faulty_bank.get_balance("bob").incoming) == (3, 4)


@pytest.mark.slow
def test_reads_are_hit_if_asked_for_but_never_those_of_the_plain_bank(faulty_bank, bank):
    faulty_bank.faults.overload(reads=True)
    faulty_bank.faults.lose_answer(reads=True)
    assert paid(bank) == 0
    for error in (Overloaded, DeadlineExceeded):
        with pytest.raises(error):
            faulty_bank.get_balance("bob", timeout_s=0.5)


@pytest.mark.faults
def test_fault_ends_by_itself_if_the_call_has_no_timeout(faulty_bank):
    faulty_bank.faults.lose_answer()
    faulty_bank.transfer("ann", "bob", 7, timeout_s=inf)
    assert paid(faulty_bank) == 7


@pytest.mark.slow
def test_lost_answer_hits_only_one_of_concurrent_calls(async_faulty_bank, bank):
    async def pay_thrice():
        calls = (async_faulty_bank.transfer("ann", "bob", 1, timeout_s=0.5) for _ in range(3))
        return await asyncio.gather(*calls, return_exceptions=True)

    async_faulty_bank.faults.lose_answer(after=1)
    assert [isinstance(one, OutcomeUnknown) for one in asyncio.run(pay_thrice())] == [False, True, False]
    assert paid(bank) == 3


@pytest.mark.slow
def test_cluster_recovers_when_a_call_is_cancelled_during_its_fault(async_faulty_bank, bank):
    async def give_up():
        task = asyncio.create_task(async_faulty_bank.transfer("ann", "bob", 1))
        for _ in range(5):
            await asyncio.sleep(0)
        assert task.cancel()

    async_faulty_bank.faults.lose_quorum()
    asyncio.run(give_up())
    bank.transfer("ann", "bob", 2)
    assert paid(bank) == 2


@pytest.mark.slow
def test_fault_that_cannot_happen_is_refused(faulty_bank):
    for arguments in ({"times": 0}, {"after": -1}, {"times": 1.5}):
        with pytest.raises((ValueError, TypeError), match=r"times|after"):
            faulty_bank.faults.overload(**arguments)


def run_of(seed, payments):
    """Pay with three tries each under drawn faults, and return all that the program saw."""
    cluster = Cluster(nodes=3, start=START, seed=seed)
    try:
        cluster.stepper.run(cluster.start)
        bank = SyncFaultyBank(cluster, FaultPlan(cluster))
        open_accounts(bank)
        results = []
        with bank.faults.at_random():
            for _ in range(payments):
                tx_id = bank.make_tx_id()
                for _ in range(3):
                    with suppress(BankError):
                        results.append(bank.transfer("ann", "bob", 1, tx_id=tx_id))
                        break
        assert paid(bank) == len(results) == payments
        return results, bank.faults.log, cluster.world.trace.digest
    finally:
        cluster.stepper.close()


@pytest.mark.faults
@pytest.mark.parametrize(("seed", "payments"), [(1, 2), pytest.param(2, 10, marks=pytest.mark.seeds)])
def test_same_seed_gives_the_same_run_down_to_the_bytes(seed, payments):
    first = run_of(seed, payments)
    assert first[1]
    assert first == run_of(seed, payments)


@pytest.mark.parametrize("seed", marked(pytest.mark.seeds, range(3, 6)))
def test_three_tries_with_one_id_pay_exactly_once_under_drawn_faults(seed):
    _, log, _ = run_of(seed, 15)
    assert len(log) > 3
