"""The running balance has the currency of its account, even in a row that names another currency or none."""

import csv

import pytest

from bankd.client import SyncBankClient, legs
from bankd.errors import Code, Exit, Refusal, Unavailable
from tests.bankctl.commands.sent_files import bank as bank
from tests.bankctl.commands.sent_files import unnamed_bank as unnamed_bank

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _rows(bank):
    bank.transfer("yen", "kai", 5000, currency="JPY")
    bank.transfer("club", "ann", 50_00)
    for name in "kai", "ann":
        bank.submit([legs.update(name, floor=-1)])
    for currency in "JPY", "":
        assert not bank.try_transfer("ann", "kai", 5, currency=currency).ok


@pytest.mark.parametrize("command", ["history", "watch --after {opened} --limit 4"])
@pytest.mark.parametrize(("account", "balance"), [("kai", "5000 JPY"), ("ann", "50.00 EUR")])
def test_balance_has_the_currency_of_the_account_and_the_amount_that_of_the_row(ask, bank, command, account, balance):
    command = command.format(opened=bank.get_account("kai").created_index)
    line = f"{command} {account} --kind transfer,update"
    assert ([balance in row for row in ask(line).lines], "0.05 EUR" in ask(line).out) == ([True] * 4, True)
    assert [row["balance"] for row in csv.DictReader(ask(f"{line} -o csv").lines)] == [balance.split()[0]] * 4


def test_watch_outlasts_an_outage_during_the_lookup_of_the_currency(ask, bank, monkeypatch):
    def get_balance(*_, **__):
        monkeypatch.setattr(SyncBankClient, "get_balance", works)
        raise Unavailable(Refusal(Code.UNAVAILABLE, "NO_NODE", "all are down", retryable=True))

    opened, works = bank.get_account("kai").created_index, SyncBankClient.get_balance
    monkeypatch.setattr(SyncBankClient, "get_balance", get_balance)
    ran = ask(f"watch --after {opened} --limit 4 kai --kind transfer,update")
    assert (ran.exit, ["5000 JPY" in row for row in ran.lines]) == (Exit.OK, [True] * 4)
    assert "all are down (trying again)" in ran.err


@pytest.mark.parametrize(("written", "expected"), [(",5000,", Exit.OK), (",50.00,", Exit.USAGE)])
def test_export_that_ends_with_such_a_row_is_continued_if_its_decimals_are_right(ask, tmp_path, written, expected):
    file = tmp_path / "kai.csv"
    ask(f"export {file} --account kai")
    *lines, last = file.read_text().splitlines(keepends=True)
    assert ",5000," in last
    file.write_text("".join([*lines, last.replace(",5000,", written)]))
    ran = ask(f"export {file} --account kai")
    assert (ran.exit, bool(ran.err)) == (expected, expected is not Exit.OK)
