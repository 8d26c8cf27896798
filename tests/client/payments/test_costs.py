"""A question about today reads no more in an old bank than in a young one."""

import pytest

from bankd.client import NO_FLOOR, TransactionRequest, legs
from bankd.client.payments import node_reads
from bankd.client.payments.node_reads import NodeReads
from bankd.testing import open_memory_bank
from tests.client.payments.shop import JOB


def bill(bank, name, count):
    """Place holds with the texts of the job, and capture them. Return the time of the first."""
    ids = [f"{name}-{number}" for number in range(count)]
    holds = bank.submit_many([TransactionRequest([legs.hold("ann", "shop", 5)], tx_id, **JOB) for tx_id in ids])
    bank.submit_many([TransactionRequest([legs.capture(tx_id, source="ann", target="shop")]) for tx_id in ids])
    return holds[0].time_ns


@pytest.fixture
def size_read(monkeypatch):
    """A function that returns the size of the responses for a question, and checks the number of its payments."""
    sizes, run = [], NodeReads.run

    async def measuring(node, call):
        response = await run(node, call)
        sizes.append(len(repr(response)))
        return response

    def measure(question, count):
        sizes.clear()
        assert len(question().payments) == count
        return sum(sizes)

    monkeypatch.setattr(NodeReads, "run", measuring)
    return measure


@pytest.mark.slow
def test_ten_times_the_history_adds_nothing_to_a_question_about_today(size_read):
    def costs(older):
        with open_memory_bank() as bank:
            bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop")])
            bank.hold("ann", "shop", 9, tx_id="oldest", **JOB)
            bill(bank, "old", older)
            today = bill(bank, "new", 2)
            bank.capture("oldest", 1, final=False)
            bank.hold("ann", "shop", 9)
            return [
                size_read(lambda: bank.list_payments(text="spring", since=today), 3),
                size_read(lambda: bank.list_payments(labels={"job": "7"}, since=today), 3),
                size_read(lambda: bank.plan_undo(reference="run-7", since=today, holds=True), 2),  # not "oldest"
                size_read(lambda: bank.list_payments(state="held"), 2),
                size_read(lambda: bank.list_payments("ann", state="held"), 2),
                size_read(lambda: bank.list_payments(prefix="an", state="held", text="spring"), 1),
            ]

    assert costs(200) == pytest.approx(costs(20), rel=0.1)


def test_rare_reference_does_not_read_a_long_period(bank, size_read):
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("ben", floor=NO_FLOOR), legs.open("shop")])
    since = bank.capture(bank.hold("ben", "shop", 9, reference="rare")).time_ns
    short = size_read(lambda: bank.list_payments(reference="rare", since=since), 1)
    bill(bank, "other", 50)
    assert size_read(lambda: bank.list_payments(reference="rare", since=since), 1) == pytest.approx(short, rel=0.1)


def test_late_captures_of_a_busy_source_are_found_through_the_target(bank, size_read, monkeypatch):
    monkeypatch.setattr(node_reads, "PAGE_RECORDS_MAX", 5)
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop"), legs.open("cafe")])
    bank.capture(hold := bank.hold("ann", "cafe", 9, reference="rare"))
    bill(bank, "first", 10)
    bank.capture(hold, 2, beyond_hold=True, tx_id="excess")
    short = size_read(lambda: bank.list_payments(reference="rare"), 2)
    bill(bank, "second", 100)
    assert size_read(lambda: bank.list_payments(reference="rare"), 2) == pytest.approx(short, rel=0.1)


@pytest.mark.parametrize("account", [None, "ann"])
def test_period_does_not_read_the_captures_between_an_old_hold_and_itself(bank, size_read, monkeypatch, account):
    monkeypatch.setattr(node_reads, "PAGE_RECORDS_MAX", 5)
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop"), legs.open("fees")])
    bank.release(hold := bank.hold("ann", "shop", 9, reference="rare"))

    def cost(name, count):
        bill(bank, name, count)
        late = bank.submit(
            [legs.capture(hold, 8, beyond_hold=True), legs.transfer("shop", "fees", 1)], tx_id=f"{name:.3}-late"
        )
        since = bank.reverse(late.legs[0 if account else 1].tx_id).time_ns
        return size_read(lambda: bank.list_payments(account, reference="rare", since=since), 1)

    assert cost("few", 10) == pytest.approx(cost("many", 100), rel=0.1)
