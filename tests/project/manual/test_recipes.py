"""The recipes print what their comments say, and move money once wherever their program crashes."""

import re
import sqlite3
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from datetime import date, timedelta
from threading import Barrier
from types import SimpleNamespace

import pytest

from bankd.books import Chart, balance_sheet
from bankd.embedded import open_bank
from bankd.errors import InvalidReversal, OutcomeUnknown
from bankd.types import LegKind
from tests import ROOT
from tests.project.manual import killed_orders
from tests.project.manual.examples import python_of, run_checked

BEGINNING, *_PARTS = re.split(r"^## (.*)\n", (ROOT / "docs" / "recipes.md").read_text(), flags=re.MULTILINE)
RECIPES = dict(zip(_PARTS[::2], map(python_of, _PARTS[1::2]), strict=True))
SHOP = RECIPES["Your own database"].partition("print(")[0]  # up to its first order


class Crash(BaseException):
    """No recipe can catch it."""


class CrashingBank:
    """Ends the program after each write that the bank has not seen before, so that its first answer is never read."""

    def __init__(self, bank):
        self._bank = bank
        self.ids = set()

    def __getattr__(self, name):
        def call(*arguments, **options):
            write_id = options.get("tx_id") or options.get("request_id")
            assert write_id or name.startswith(("get_", "iter_", "statement")), f"{name} has no id"
            try:
                return getattr(self._bank, name)(*arguments, **options)
            finally:
                if write_id and write_id not in self.ids:
                    self.ids.add(write_id)
                    raise Crash

        return call


@pytest.fixture
def begin(tmp_path, monkeypatch):
    """Return a function that runs the beginning of the page in a new folder, and returns its names."""

    def begin():
        monkeypatch.chdir(tempfile.mkdtemp(dir=tmp_path))
        exec(python_of(BEGINNING), names := {})
        stack.callback(names["bank"].close)
        return names

    with ExitStack() as stack:
        connect = sqlite3.connect
        monkeypatch.setattr(sqlite3, "connect", lambda path: stack.enter_context(closing(connect(path))))
        yield begin


def money_in(bank):
    return {account.account: (account.balance, account.held) for account in bank.iter_accounts()}


@pytest.mark.parametrize("title", RECIPES)
def test_recipe_ends_with_the_same_money_if_it_crashes_after_every_write(title, begin, capsys):
    calm = begin()
    run_checked(RECIPES[title], calm, capsys)

    crashing = begin()
    bank = crashing["bank"]
    crashing["bank"] = CrashingBank(bank)
    for _ in range(20):
        with suppress(Crash):
            exec(RECIPES[title], crashing)
            break
    assert 2 < len(crashing["bank"].ids) < 20
    assert money_in(bank) == money_in(calm["bank"])


def orders_in(db):
    return dict(db.execute("SELECT id, state FROM orders"))


@pytest.mark.faults
@pytest.mark.processes
def test_order_and_payment_agree_after_a_kill_at_each_line(tmp_path, monkeypatch):
    subprocess.run([sys.executable, killed_orders.__file__], input=SHOP.encode(), cwd=tmp_path, check=True, timeout=120)
    left_by_kills = set()
    for folder in tmp_path.iterdir():
        monkeypatch.chdir(folder)
        with open_bank("bank") as bank, closing(sqlite3.connect("shop.db")) as db:
            state = orders_in(db).get("7")
            left_by_kills.add((state, bank.get_balance("sales").balance))
            exec(SHOP, names := {"bank": bank})
            with closing(names["db"]):
                expected = ({"7": "paid"}, 30_00) if state else ({}, 0)
                assert (orders_in(db), bank.get_balance("sales").balance) == expected
                assert names["place_order"]("7", "ann", 30_00) == "paid"
                assert bank.get_balance("sales").balance == 30_00
    assert left_by_kills == {(None, 0), ("open", 0), ("open", 30_00), ("paid", 30_00)}


@pytest.mark.parametrize("fault", ["lose_request", "lose_answer"])
def test_order_stays_open_while_its_outcome_is_unknown(fault, begin, faulty_bank):
    faulty_bank.create_account("ann", initial_balance=100_00)
    exec(SHOP, names := {**begin(), "bank": faulty_bank})
    getattr(faulty_bank.faults, fault)()
    with pytest.raises(OutcomeUnknown):
        names["place_order"]("7", "ann", 30_00)
    assert orders_in(names["db"]) == {"7": "open"}
    names["finish_orders"]()
    assert (orders_in(names["db"]), faulty_bank.get_balance("sales").balance) == ({"7": "paid"}, 30_00)


def test_order_that_cannot_be_paid_does_not_stay_open(begin):
    exec(RECIPES["Your own database"], names := begin())
    names["bank"].transfer("cards", "ann", 100_00)
    for order in ("8", "ann", 90_00), ("9", "ann", 0), ("10", "unknown", 1), ("x" * 200, "ann", 1), ("11", "", -1):
        assert names["place_order"](*order) == "refused"
    with pytest.raises(sqlite3.IntegrityError):
        names["place_order"]("12", "ann", 1.5)
    assert "open" not in orders_in(names["db"]).values()
    assert names["balances"]("sales") == [30_00]


@pytest.mark.parametrize("paid", [True, False])
def test_payout_that_has_ended_is_not_sent_again(paid, begin):
    exec(RECIPES["Payout that may fail"], names := begin())
    sent = []
    for _ in range(2):
        names["pay_out"](3, "ann", 1_00, lambda key, user, amount: sent.append(key) or paid)
    assert sent == ["payout:3"]
    assert money_in(names["bank"])["ann"] == (39_00 if paid else 40_00, 0)


def test_payout_stays_reserved_if_send_returns_nothing(begin):
    exec(RECIPES["Payout that may fail"], names := begin())
    names["pay_out"](3, "ann", 1_00, lambda key, user, amount: None)
    assert money_in(names["bank"])["ann"] == (40_00, 1_00)


def test_refund_of_the_rest_returns_what_rounded_shares_cannot(begin):
    exec(RECIPES["Split payment"], names := begin())
    names["check_out"](8, "ann", 100_00, {"shop": 90, "fees": 7, "tax": 3})
    for refund_id in ("a", "a", "b"):
        names["refund_part"](refund_id, 8, 33_33)
    assert names["balances"]("shop", "fees", "tax") == [30_00, 2_34, 1_00]
    with pytest.raises(InvalidReversal):
        names["refund_part"]("c", 8, 33_34)
    names["refund_rest"]("d", 8)
    assert names["balances"]("ann") == [100_00]


@pytest.mark.parametrize("authorised", [10_00, None])
def test_card_settles_once_for_more_than_was_authorised(authorised, begin):
    exec(RECIPES["Card"], names := begin())
    if authorised:
        names["authorise"]("p4", "ann", authorised)
    for _ in range(2):
        names["settle"]("p4", "ann", 12_00)
    assert money_in(names["bank"])["ann"] == (20_50, 0)


def day(number):
    return date(2027, 1, 1) + timedelta(days=number)


@pytest.fixture
def loans(begin):
    """The names of the recipe. On day 0, Ben has borrowed 1,000.00 as loan 8, for a fee of 20.00."""
    exec(RECIPES["Loan"], names := begin())
    names["bank"].create_account("ben")
    names["lend"]("8", "ben", 1000_00, 20_00, day(0))
    return SimpleNamespace(**names)


def test_twenty_concurrent_repayments_leave_no_refused_row(loans):
    together = Barrier(20, timeout=60)

    def accrue_and_repay(number):
        together.wait()
        loans.accrue("8", "ben", day(3))
        together.wait()
        loans.repay("8", "ben", number, 60_00, day(3))

    with ThreadPoolExecutor(20) as pool:
        list(pool.map(accrue_and_repay, range(20)))
    assert {row.ok for row in loans.bank.iter_transfers(kinds=list(LegKind))} == {True}
    assert loans.balances(*loans.debts("8"), "ben") == [0, 0, 0, 1000_00 + 20 * 60_00 - 1020_98]


def test_a_back_dated_write_off_refunds_no_interest_that_was_never_paid(loans):
    loans.accrue("8", "ben", day(35))
    loans.write_off("8", "ben", day(30))
    loans.accrue("8", "ben", day(36))
    assert loans.balances(*loans.debts("8"), "ben") == [0, 0, 0, 1000_00]


def test_interest_below_a_cent_a_day_adds_up_whichever_days_are_run(loans):
    loans.lend("9", "ben", 10_00, 0, day(0))
    for number, cents in (1, 0), (3, 0), (4, 1), (4, 1), (6, 1), (7, 2), (365, 1_20), (100, 1_20):
        loans.accrue("9", "ben", day(number))
        assert loans.balances("loan:9:interest") == [-cents]


@pytest.mark.parametrize("amount", [500_00, 2000_00])
def test_interest_follows_the_balances_by_value_date_after_a_back_dated_repayment(loans, amount):
    loans.accrue("8", "ben", day(10))
    loans.repay("8", "ben", "late", amount, day(2))
    for number in 10, 11, 12:
        loans.accrue("8", "ben", day(number))
    ends = [loans.bank.get_balance_at("loan:8:principal", time=day(one), by="value-date") for one in range(1, 13)]
    interest = -sum(end.balance for end in ends) * 12 // 36500
    assert loans.balances("loan:8:earned") == [interest]
    assert sum(loans.balances(*loans.debts("8"), "ben")) == amount - 20_00 - interest


def test_bounce_takes_back_a_spent_overpayment_and_interest_runs_as_if_nothing_was_paid(loans):
    loans.repay("8", "ben", "d2", 1100_00, day(1))
    loans.bank.transfer("ben", "cards", 1080_00)
    loans.accrue("8", "ben", day(5))
    loans.bounce("8", "d2", day(1))
    loans.accrue("8", "ben", day(365))
    assert loans.balances(*loans.debts("8"), "ben") == [-20_00, -120_00, -1000_00, -80_00]
    assert sum(row.amount for row in loans.bank.iter_transfers(labels={"loan": "8"}) if row.reverses) == 1100_00


def test_loan_that_is_written_off_earns_no_more_and_leaves_the_assets(loans):
    loans.write_off("8", "ben", day(365))
    loans.lend("9", "ben", 10_00, 1_00, day(365))
    loans.accrue("8", "ben", day(400))
    classes = {"Assets:Loans": ["loan:*:principal"], "Assets:Due": ["loan:*"], "Income": ["loan:*:earned"]}
    report = balance_sheet(loans.bank, Chart({**classes, "Liabilities": ["*"]}), until=day(401))
    amounts = {line.name: line.amount for line in report.lines}
    assert [amounts[name] for name in ("Assets:Loans", "Assets:Due", "Equity:Earnings")] == [10_00, 1_00, 149_58]
