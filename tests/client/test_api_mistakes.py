"""The Python API says what a result means, and answers a wrong argument in words."""

import json
import pickle
import subprocess
import sys
from datetime import date

import pytest

import bankd
from bankd import embedded, errors
from bankd.client import BankClient, TransferRequest, legs
from bankd.testing import open_memory_bank


@pytest.fixture(scope="module")
def bank():
    with open_memory_bank() as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob")
        yield bank


def test_everything_that_is_missing_is_not_found(bank):
    for call in (bank.get_account, bank.reverse, bank.release):
        with pytest.raises(errors.NotFound):
            call("nothing")
    assert issubclass(errors.SnapshotNotFound, errors.NotFound)


@pytest.mark.parametrize("by", ["time", "value-date"])
def test_reports_say_when_a_transfer_counts(bank, by):
    for report in (bank.statement("ann", "2026-01", by=by), bank.trial_balance(at=date(2026, 2, 1), by=by)):
        assert (report.by, report.to_dict()["by"]) == (by, by)


def test_requests_with_value_dates_and_labels_are_recorded_as_transfer_records_them(bank):
    notes = {"value_date": date(2026, 1, 5), "labels": {"order": "7"}, "memo": "rent"}
    requests = [TransferRequest("ann", "bob", 1, "plain"), TransferRequest("ann", "bob", 2, "dated", **notes)]
    requests.append(TransferRequest("ann", "bob", 999, "refused", value_date="2026-01-06"))
    foreseen = bank.dry_run(requests).results
    done = bank.transfer_many(requests)
    assert [one.ok for one in done] == [one.ok for one in foreseen] == [True, True, False]
    assert done == [bank.get_transfer_status(one.tx_id) for one in requests]
    assert bank.transfer("ann", "bob", 2, tx_id="dated", **notes).repeated
    assert bank.transfer("ann", "bob", 1, tx_id="plain").repeated
    assert json.loads(json.dumps(requests[1].to_dict()))["value_date"] == "2026-01-05"
    assert pickle.loads(pickle.dumps(requests)) == requests


def test_invalid_label_names_its_row_and_nothing_is_sent(bank):
    requests = [TransferRequest("ann", "bob", 1, "first"), TransferRequest("ann", "bob", 1, labels={"": "x"})]
    with pytest.raises(errors.InvalidArgument, match="row 1: "):
        bank.transfer_many(requests, batch_size=1)
    assert bank.get_transfer_status("first") is None


def test_wrong_arguments_are_refused_in_the_words_of_the_api(bank):
    with pytest.raises(TypeError, match=r"^iter_transfers has no argument 'limit' .*call list_transfers"):
        next(bank.iter_transfers(limit=1))
    for client in (bank, BankClient("127.0.0.1:1")):
        with pytest.raises(TypeError, match=r"^turnover\(\) got an unexpected keyword"):
            client.turnover(account="ann")


def test_package_offers_open_bank_and_loads_nothing_until_then():
    assert (bankd.open_bank, bankd.open_bank_async) == (embedded.open_bank, embedded.open_bank_async)
    assert not hasattr(bankd, "open_banks")
    program = "import sys; before = set(sys.modules); import bankd; print(*sorted(set(sys.modules) - before))"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "bankd bankd.values\n"


def test_a_bank_in_memory_without_with_says_so():
    with pytest.raises(AttributeError, match="has no 'transfer': open the bank with `with`"):
        open_memory_bank().transfer("ann", "bob", 1)


@pytest.mark.parametrize(
    "select",
    [
        lambda bank, prefix: bank.list_accounts(prefix=prefix),
        lambda bank, prefix: [*bank.iter_accounts(prefix=prefix)],
        lambda bank, prefix: bank.sum_balances(prefix=prefix),
        lambda bank, prefix: bank.trial_balance(prefix=prefix),
        lambda bank, prefix: bank.trial_balance(prefix=prefix, at=date(2200, 1, 1), by="value-date"),
        lambda bank, prefix: bank.turnover(prefix=prefix, since=date(2020, 1, 1)),
        lambda bank, prefix: bank.list_transfers(prefix=prefix),
        lambda bank, prefix: bank.list_payments(prefix=prefix),
        lambda bank, prefix: [*bank.iter_payments(prefix=prefix)],
        lambda bank, prefix: bank.plan_undo(prefix=prefix, reference="stars"),
    ],
)
def test_a_prefix_with_a_star_gets_one_hint_if_it_selects_nothing(bank, caplog, select):
    bank.submit(
        [legs.open("5*:hotel"), legs.open("4*:inn", floor=-1), legs.transfer("4*:inn", "5*:hotel", 1)],
        tx_id="stars",
        reference="stars",
    )
    for prefix in ("5*", "nobody", "an*"):
        select(bank, prefix)
    assert caplog.messages == [
        "the prefix 'an*' selects nothing: unlike a pattern of a chart, a prefix takes no * (write 'an')"
    ]
