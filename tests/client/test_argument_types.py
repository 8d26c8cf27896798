"""What programs pass as ids, amounts and times: the calls accept it, and so does a type checker."""

import subprocess
import sys
from datetime import UTC, date, datetime

import pytest

from tests import ROOT

# A line that ends with "wrong" must fail the type check, and all others must pass it and run.
PROGRAM = """\
from datetime import date
from uuid import uuid4

import numpy as np

from bankd.client import AccountRequest, TransactionRequest, TransferRequest, legs
from bankd.client import SyncBankClient


def use(bank: SyncBankClient) -> None:
    ann, bob, order, amount, day = uuid4(), uuid4(), uuid4(), np.int64(5), date(2100, 1, 1)
    bank.create_accounts([AccountRequest(ann, amount * 100, uuid4())])
    bank.create_account(bob, tx_id=uuid4(), ceiling=amount * 100, labels={"owner": ann})
    bank.transfer(ann, bob, amount, tx_id=order, reference=order)
    bank.reverse(order, amount, tx_id=uuid4())
    rows = [TransferRequest(ann, bob, amount, uuid4())]
    assert bank.transfer_many(rows)[0].amount == sum(row.amount for row in rows)
    assert bank.submit_many([TransactionRequest([legs.check(ann, balance_min=amount)], uuid4())])[0].ok
    bank.hold(ann, bob, amount, tx_id=(hold := uuid4()))
    assert [one.id for one in bank.iter_holds(ann)] == [str(hold)]
    bank.capture(hold, amount)
    assert len(list(bank.iter_transfers(ann, reference=order, until=day))) == 1
    assert bank.get_balance_at(bob, at=day).account == str(bob)
    assert bank.statement(bob, since=date(2000, 1, 1)).closing_balance == 10


def misuse(bank: SyncBankClient) -> None:
    bank.transfer("ann", "bob", 1.5)  # wrong
    bank.transfer("ann", "bob", 1, tx_id=7)  # wrong
    TransferRequest("ann", "bob", "1")  # wrong
    from bankd import Missing  # wrong
    from bankd.client import InsufficientFunds  # wrong
    from bankd.temporal import Paymnets  # wrong
    from bankd.testing import open_nothing  # wrong
    from bankd.temporal import Payments
"""


def test_uuids_integers_of_numpy_and_dates_are_accepted(bank):
    exec(PROGRAM, program := {})
    program["use"](bank)


@pytest.mark.nightly
@pytest.mark.tools
def test_annotations_allow_what_the_calls_accept(tmp_path):
    (program := tmp_path / "program.py").write_text(PROGRAM)
    root = ROOT
    ran = subprocess.run([sys.executable, "-m", "mypy", program], capture_output=True, text=True, cwd=root, check=False)
    failed = [int(line.split(":")[1]) for line in ran.stdout.splitlines() if ": error: " in line]
    assert failed == [number for number, line in enumerate(PROGRAM.splitlines(), 1) if line.endswith("wrong")]


@pytest.mark.bank(start=date(2026, 11, 30))
def test_date_means_the_start_of_its_day_in_utc(bank):
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")
    bank.clock.set(datetime(2026, 11, 30, 23, 59, 59, tzinfo=UTC))
    bank.transfer("ann", "bob", 1)
    bank.clock.set(day := date(2026, 12, 1))
    bank.transfer("ann", "bob", 2)
    assert [row.amount for row in bank.iter_transfers(until=day)] == [1]
    assert [row.amount for row in bank.iter_transfers(since=day)] == [2]
    assert bank.get_balance_at("bob", at=day).balance == 1
    assert [account.balance for account in bank.iter_accounts(at=day)] == [99, 1]
    assert bank.sum_balances(prefix="bob", at=day).sums[0].balance == 1
    assert bank.trial_balance(prefix="bob", at=day).sums[0].balance == 1
