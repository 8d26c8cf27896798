"""The recipes print what their comments say, and move money once wherever their program crashes."""

import re
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing, suppress

import pytest

from bankd.embedded import open_bank
from bankd.errors import InvalidReversal, OutcomeUnknown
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
            assert write_id or name.startswith(("get_", "iter_")), f"{name} has no id"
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


def test_instalment_without_funds_is_collected_on_a_later_day(begin):
    exec(RECIPES["Loan"], names := begin())
    bank, last = names["bank"], {"debt": 500_00, "repayment": 500_00}
    bank.transfer("ann", "cards", 500_00)
    assert names["collect"]("loan:1", "ann", "2027-03-01", **last) == "try tomorrow"
    bank.transfer("cards", "ann", 500_00)
    assert names["collect"]("loan:1", "ann", "2027-03-02", **last) == "paid"
    assert names["balances"]("loan:1", "interest") == [0, 15_00]
