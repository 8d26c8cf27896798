"""The record of a batch is no payment anywhere, and it still counts in history files and in closed books."""

import csv
from datetime import UTC, datetime, timedelta

import pytest

from bankd import NO_FLOOR, import_history, legs, open_bank
from bankd.client import PaymentState
from bankd.errors import Exit
from tests.bankctl.commands.club import LIST, ONCE, PAYEES, got
from tests.bankctl.harness import bankctl
from tests.web.console.browsing import console, read
from tests.web.everyone import READERS

pytestmark = [pytest.mark.processes, pytest.mark.slow]

RECORD = "batch-id:nov"


@pytest.fixture
def folder(age, tmp_path):
    with import_history(tmp_path / "bank", start=datetime.now(UTC) - timedelta(days=3)) as bank:
        bank.submit([legs.open("club", floor=NO_FLOOR), *map(legs.open, PAYEES)])
    return tmp_path / "bank"


@pytest.fixture
def bank(folder):
    with open_bank(folder, shared=True) as bank:
        assert send(folder, LIST).exit is Exit.OK
        yield bank


def send(folder, file):
    line = "batch - --format csv --batch-id nov --expect-total any"
    return bankctl("--data", str(folder), *line.split(), stdin=file.encode())


@pytest.mark.parametrize("state", ["frozen", "closed"])
def test_record_outlives_its_account_and_the_memory(bank, folder, age, state):
    bank.submit([legs.open("sponsor", floor=NO_FLOOR), legs.transfer("sponsor", "club", sum(ONCE))])
    bank.update_account("club", state=state)
    bank.submit([legs.close_period(datetime.now(UTC).date() - timedelta(days=2))])
    for number in range(20):
        bank.submit([legs.open(f"later-{number}")])
    assert any(folder.glob("hist/*.rows")) == (age == "old")
    assert send(folder, LIST.replace("35.00", "53.00")).exit is Exit.ID_CONFLICT
    assert (send(folder, LIST).out.count("already paid"), got(bank)) == (3, ONCE)


def test_record_is_no_payment_in_the_library(bank):
    for selection in ({}, {"account": "club"}, {"prefix": "club"}):
        assert sorted(abs(line.amount) for line in bank.iter_payments(**selection)) == sorted(ONCE)
    for state in set(PaymentState) - {PaymentState.COMMITTED}:  # That state lists the writes that pay nothing.
        assert RECORD not in [line.tx_id for line in bank.iter_payments(state=state)]
    assert [row.amount for row in bank.iter_transfers()] == ONCE


def test_record_is_in_no_listing_and_on_no_page(bank, folder, tmp_path):
    month = f"--month {bank.get_transaction(RECORD).time.astimezone(UTC):%Y-%m}"
    for line in ("history", "history club", f"statement club {month}", f"report turnover {month}"):
        ran = bankctl("--data", str(folder), *line.split())
        assert (ran.exit, "420.00" in ran.out, RECORD in ran.out, "payment list" in ran.out) == (0, True, False, False)
    bankctl("--data", str(folder), "export", str(tmp_path / "all.csv"))
    with (tmp_path / "all.csv").open() as file:
        assert [row["change"] for row in csv.DictReader(file) if row["from"] == "club"] == ["transfer"] * 3
    with console(folder, **READERS) as web:
        for path, query in (("/", {}), ("/payments", {}), ("/account", {"id": "club"}), ("/statement", {"id": "club"})):
            text = read(web, path, **query)
            assert ("420.00" in text, RECORD in text, "payment list" in text) == (True, False, False), path
        assert "payment list" not in read(web, "/settings", id="club")
