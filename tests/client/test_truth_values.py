"""A result is always true. That of a write which is not ok warns, since `if bank.try_transfer(...)` looks right.

Any warning that a test does not expect is an error.
"""

import pickle

import pytest

from bankd.client import AccountRequest, TransactionRequest, TransferRequest, legs

WRITES = {
    "try_transfer": lambda bank, amount: bank.try_transfer("ann", "bob", amount, tx_id="t"),
    "with a date": lambda bank, amount: bank.try_transfer("ann", "bob", amount, tx_id="t", value_date="2026-01-01"),
    "transfer_many": lambda bank, amount: bank.transfer_many([TransferRequest("ann", "bob", amount, "t")])[0],
    "try_submit": lambda bank, amount: bank.try_submit(two_legs(amount), tx_id="t"),
    "another leg": lambda bank, amount: bank.try_submit(two_legs(amount), tx_id="t").legs[0],
    "submit_many": lambda bank, amount: bank.submit_many([TransactionRequest(two_legs(amount), "t")])[0],
    "transfer_columns": lambda bank, amount: bank.transfer_columns("ann", "bob", [amount], tx_ids=["t"]),
}


def two_legs(amount):
    return [legs.transfer("ann", "bob", 1), legs.transfer("ann", "bob", amount)]


@pytest.fixture(autouse=True)
def accounts(bank):
    bank.create_accounts([AccountRequest("ann", 100), AccountRequest("bob")])


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_refusal_is_true_and_warns_at_the_line_that_tests_it(bank, write):
    for refused in (write(bank, 101), write(bank, 101), pickle.loads(pickle.dumps(write(bank, 101)))):
        with pytest.warns(RuntimeWarning, match=r"not ok.*test `\.ok` instead") as warned:
            assert refused
        assert [one.filename for one in warned] == [__file__]


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_success_is_silent_and_an_id_conflict_warns(bank, write):
    assert write(bank, 1)
    with pytest.warns(RuntimeWarning, match="not ok"):
        assert write(bank, 2)


@pytest.mark.slow
def test_lost_answer_warns(faulty_bank):
    faulty_bank.faults.lose_answer()
    with pytest.warns(RuntimeWarning, match="OUTCOME_UNKNOWN"):
        assert faulty_bank.try_transfer("ann", "bob", 1)


def test_refusal_that_was_read_never_warns(bank):
    written = bank.try_transfer("ann", "bob", 101, tx_id="t")
    whole = bank.get_transaction("t")
    rows = [bank.get_transfer_status("t"), whole, *whole.legs, *bank.iter_transfers()]
    rows.append(bank.list_changes(after=0).changes[-1].transfer)
    assert [(bool(row), row.ok) for row in rows] == [(True, False)] * 5
    assert rows[0] == written


def test_dry_run_warns_if_a_write_would_fail(bank):
    assert bank.dry_run([TransferRequest("ann", "bob", 1), AccountRequest("eve")])
    for request in (TransferRequest("ann", "bob", 101), AccountRequest("ann")):
        with pytest.warns(RuntimeWarning, match="would fail"):
            assert bank.dry_run([request])
