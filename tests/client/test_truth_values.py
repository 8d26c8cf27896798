"""What `if result:` says about the result of a write, about one that was looked up, and about a page."""

import copy
import pickle

import attrs
import pytest

from bankd.client import (
    AccountRequest,
    AccountsPage,
    ChangesPage,
    HoldsPage,
    PaymentsPage,
    Rollback,
    TransactionRequest,
    TransferRequest,
    TransfersPage,
    legs,
)

WRITES = {
    "try_transfer": lambda bank, amount: bank.try_transfer("ann", "bob", amount, tx_id="t"),
    "with a date": lambda bank, amount: bank.try_transfer("ann", "bob", amount, tx_id="t", value_date="2026-01-01"),
    "transfer_many": lambda bank, amount: bank.transfer_many([TransferRequest("ann", "bob", amount, "t")])[0],
    "try_submit": lambda bank, amount: bank.try_submit(two_legs(amount), tx_id="t"),
    "another leg": lambda bank, amount: bank.try_submit(two_legs(amount), tx_id="t").legs[0],
    "submit_many": lambda bank, amount: bank.submit_many([TransactionRequest(two_legs(amount), "t")])[0],
    "transfer_columns": lambda bank, amount: bank.transfer_columns("ann", "bob", [amount], tx_ids=["t"]),
    "try_spend": lambda bank, amount: bank.try_spend(["ann"], "bob", amount, tx_id="t"),
    "try_waterfall": lambda bank, amount: bank.try_waterfall("ann", ["bob"], amount, tx_id="t"),
    "a hold": lambda bank, amount: bank.try_submit([legs.hold("ann", "bob", amount)], tx_id="t"),
}


def two_legs(amount):
    return [legs.transfer("ann", "bob", 1), legs.transfer("ann", "bob", amount)]


@pytest.fixture(autouse=True)
def accounts(bank):
    bank.create_accounts([AccountRequest("ann", 100), AccountRequest("bob")])


def with_copies(result):
    copies = [result, copy.copy(result), copy.deepcopy(result), pickle.loads(pickle.dumps(result))]
    return [*copies, attrs.evolve(result)] if attrs.has(type(result)) else copies


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_refusal_is_false_and_so_are_its_retry_and_its_copies(bank, write):
    assert not any(with_copies(write(bank, 101)))
    assert not any(with_copies(write(bank, 101)))


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_success_is_true_and_an_id_conflict_is_false(bank, write):
    assert all(with_copies(write(bank, 1)))
    assert not any(with_copies(write(bank, 2)))


@pytest.mark.slow
@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_lost_answer_is_false(faulty_bank, write):
    faulty_bank.faults.lose_answer()
    assert not any(with_copies(write(faulty_bank, 1)))


def test_refusal_without_its_error_is_false(bank):
    assert not attrs.evolve(bank.try_transfer("ann", "bob", 101), error=None)


def test_refusal_that_was_read_is_true(bank):
    written = bank.try_transfer("ann", "bob", 101, tx_id="t")
    bank.try_submit([legs.transfer("ann", "bob", 1), legs.hold("ann", "bob", 101)], tx_id="two")
    single, whole = bank.get_transaction("t"), bank.get_transaction("two")
    rows = [bank.get_transfer_status("t"), single, whole, *whole.legs, *bank.iter_transfers()]
    rows += [bank.list_changes(after=0).changes[-1].transfer, *bank.get_hold("two#2").rows]
    assert not any(row.ok for row in rows)
    assert all(all(with_copies(row)) for row in rows)
    assert bank.get_hold("two#2")
    assert rows[0] == written


def test_dry_run_is_false_if_a_write_would_fail_or_is_denied(bank):
    run = bank.dry_run([TransferRequest("ann", "bob", 1), AccountRequest("eve")])
    assert (bool(run), run.ok, bool(attrs.evolve(run, denied=True))) == (True, True, False)
    for request in (TransferRequest("ann", "bob", 101), TransactionRequest(two_legs(101)), AccountRequest("ann")):
        assert not any(with_copies(bank.dry_run([TransferRequest("ann", "bob", 1), request])))
    assert not bank.dry_run([TransferRequest("ann", "bob", 101)]).results[0]


def test_undo_is_false_if_a_reversal_is_refused(bank):
    bank.transfer("ann", "bob", 5, reference="job")
    bank.transfer("bob", "ann", 1)
    refused = bank.undo(bank.plan_undo(reference="job"))
    assert (bool(refused), refused.ok, bool(refused.reversals[0])) == (False, False, False)
    done = bank.undo(bank.plan_undo(reference="job", force=True))
    assert (bool(done), done.ok, bool(done.reversals[0])) == (True, True, True)


def test_undo_is_false_if_it_has_left_a_capture_out(bank):
    bank.hold("ann", "bob", 5, tx_id="order", reference="job")
    plan = bank.plan_undo(reference="job", holds=True)
    bank.capture("order", 2, final=False)
    assert not bank.undo(plan)


@pytest.mark.parametrize("items", ["accounts", "holds", "payments", "transfers", "changes"])
def test_page_is_false_until_it_has_an_item(bank, items):
    arguments = {"accounts": {"prefix": "eve"}, "changes": {"after": bank.get_balance("ann").index}}.get(items, {})
    assert not getattr(bank, f"list_{items}")(**arguments)
    bank.submit([legs.open("eve"), legs.transfer("ann", "eve", 1), legs.hold("ann", "eve", 1)])
    assert getattr(bank, f"list_{items}")(**arguments)


@pytest.mark.parametrize(
    "page",
    [
        AccountsPage((), more=True, index=1, age_ms=0),
        HoldsPage((), "next", index=1, age_ms=0),
        PaymentsPage((), "next", index=1, stopped_early=True),
        TransfersPage((), "next", index=1, age_ms=0, stopped_early=True),
        ChangesPage((), "1_0", more=True, index=1, age_ms=0),
        ChangesPage((), "1_0", more=False, index=1, age_ms=0, rollback=Rollback("1_0", may_have_missed=False)),
    ],
)
def test_empty_page_is_true_if_another_follows_or_it_has_a_rollback(page):
    assert page
