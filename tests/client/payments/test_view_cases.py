"""What the layers above a list take from a line, and from a capture that came after the end of its hold."""

from datetime import timedelta

import pytest

from bankd import books
from bankd.client import NO_FLOOR, TransferRequest, legs
from bankd.sql import calls


@pytest.fixture
def shop(bank):
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in ("ann", "shop", "fees")])
    return bank


def test_calls_that_take_only_an_id_refuse_a_line(shop):
    shop.submit([legs.transfer("ann", "shop", 100), legs.transfer("ann", "fees", 3)])
    [line] = shop.list_payments("fees")
    with pytest.raises(TypeError, match="not Payment"):
        calls.reverse_transaction(line)
    with pytest.raises(TypeError, match="not Payment"):
        shop.submit([legs.transfer("fees", "ann", 3, reverses=line)])


def test_reconcile_finds_a_late_capture_by_the_reference_of_its_hold(shop):
    hold = shop.hold("ann", "shop", 80, reference="ORDER-1")
    shop.clock.advance(timedelta(days=8))
    late = shop.capture(hold, 80, beyond_hold=True, tx_id="excess")
    assert books.reconcile(shop, "shop", [("ORDER-1", 80)], f"{late.time:%Y-%m}").open == ()


def test_undo_takes_the_fee_beside_a_late_capture_that_was_refunded(shop):
    hold = shop.hold("ann", "shop", 100, reference="job")
    shop.clock.advance(timedelta(days=8))
    shop.submit([legs.capture(hold, 100, beyond_hold=True), legs.transfer("shop", "fees", 3)], tx_id="late")
    shop.reverse("late#1")
    assert [one.tx_id for one in shop.plan_undo(reference="job").left_out] == ["late"]
    shop.undo(shop.plan_undo(reference="job", holds=True))
    assert {account.balance for account in shop.iter_accounts()} == {0}


def test_search_for_refunds_finds_one_beside_a_charge(shop):
    shop.transfer("ann", "shop", 9, tx_id="old")
    shop.submit([legs.transfer("shop", "ann", 9, reverses="old"), legs.transfer("ann", "fees", 5)], tx_id="swap")
    found = {name: [one.tx_id for one in shop.iter_payments(name, state="refund")] for name in (None, "ann", "fees")}
    assert found == {None: ["swap"], "ann": ["swap"], "fees": []}


def test_each_row_of_a_generator_keeps_the_labels_that_it_was_yielded_with(shop):
    def rows():
        labels = {}
        for number in "123":
            labels["row"] = number
            yield TransferRequest("ann", "shop", 1, labels=labels)

    assert [shop.get_transaction(one.tx_id).labels["row"] for one in shop.transfer_many(rows())] == ["1", "2", "3"]
