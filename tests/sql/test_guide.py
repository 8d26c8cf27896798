"""The programs of docs/guide/database.md run as they stand, also through the steps of docs/operate/outbox.md."""

import shutil
import subprocess
import sys

import pytest

from bankd import errors, open_bank
from bankd.sql import Pending
from tests import ROOT
from tests.project.manual.examples import python_of, run_checked
from tests.sql.manual import GUIDE, REPAIR, write_project

ORDERS = """
import pytest  # Libraries import it in production, too.
from contextlib import suppress
from unittest.mock import Mock, patch

import django
from django.core.management import call_command

django.setup()
call_command("migrate", run_syncdb=True, verbosity=0)

from bankd.errors import IdConflict, InsufficientFunds
from shop.ledger import Order, bank, buy, outbox, place_order

for order_id in "aabb":
    with suppress(InsufficientFunds):
        place_order(order_id, "ann", 60)
assert [buy(Mock(**{"user.username": "ann"}), order_id).status_code for order_id in "cd"] == [201, 402]
outbox.on_done("order_v2")(print)
with patch.object(outbox, "add", lambda *args, add=outbox.add, **kw: add(*args, **kw | {"then": "order_v2"})):
    assert buy(Mock(**{"user.username": "ann"}), "c").status_code == 201  # a retry across a deploy
with pytest.raises(IdConflict):
    place_order("c", "ann", 31)
print(*[order.state for order in Order.objects.order_by("id")], bank.get_balance("shop").balance)
"""
RESTORES = """
import shutil

import django
from django.core.management import call_command
from django.db import connection

django.setup()
call_command("migrate", run_syncdb=True, verbosity=0)

from bankd import open_bank
from shop import ledger

ledger.place_order("kept", "ann", 1)
connection.close()
shutil.copy("shop.db", "backup.db")
ledger.place_order("lost", "ann", 2)
connection.close()
shutil.copy("backup.db", "shop.db")
call_command("bankd_adopt", "order:lost", "--then", "order", "--data", '"lost"')
print(*ledger.Order.objects.order_by("id").values_list("id", "state"))
ledger.place_order("lost", "ann", 2)
ledger.mark_refused(None, "lost")  # as the retry of an earlier attempt would
with ledger.bank, open_bank("backup") as ledger.bank:
    call_command("bankd_resend")
    call_command("bankd_check")
    print(ledger.Order.objects.filter(state="paid").count(), ledger.bank.get_balance("shop").balance)
"""
TESTS = """
from django.test import TestCase

from shop.ledger import bank, place_order

class Orders(TestCase):
    def test_order_is_paid(self):
        name = type(self).__name__
        bank.create_account(name, initial_balance=100)
        bank.create_account("shop", tx_id="open:shop")
        place_order(name, name, 5)
        assert bank.get_balance(name).balance == 95

class MoreOrders(Orders):  # Django runs two classes in two processes.
    pass
"""
PYTEST = """
import django

django.setup()
from shop.ledger import bank

def test_bank_is_empty():
    assert list(bank.iter_accounts()) == []
"""


def test_repeated_sale_neither_pays_nor_takes_the_item_from_its_next_owner(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for code in (python_of(GUIDE), python_of(GUIDE).replace("# 70", "# 115")):
        names = {"__name__": __name__}
        try:
            run_checked(code, names, capsys)
        finally:
            names["bank"].close()
            names["engine"].dispose()


def test_game_has_each_paid_item_after_both_kinds_of_restore(tmp_path, monkeypatch, capsys):
    def state():
        with game["Session"]() as session:
            owners = {item.id: item.owner for item in session.query(game["Item"])}
        return owners, {account.account: account.balance for account in game["bank"].iter_accounts()}

    monkeypatch.chdir(tmp_path)
    before, sale, after = python_of(GUIDE).partition("with Session.begin() as session:")
    game = {"__name__": __name__}
    exec(before.replace("Outbox(bank,", "Outbox(lambda: bank,"), game)
    with game["bank"], open_bank(":memory:") as restored:
        shutil.copy("game.db", "backup.db")
        run_checked(sale + after, game, capsys)
        with game["Session"].begin() as session:
            fee = [game["legs"].transfer("ann", "shop", 1)]
            game["outbox"].add(session, fee, tx_id="trade:9f3c:fee", reference="sword")
        game["outbox"].flush()
        expected = state()
        assert expected[0] == {"sword": "bob"}

        game["engine"].dispose()
        shutil.copy("backup.db", "game.db")
        exec(REPAIR, game)
        assert (state(), game["outbox"].check().ok) == (expected, True)

        for account in expected[1]:
            restored.create_account(account, initial_balance=100)
        game["bank"] = restored
        with pytest.raises(Pending, match="call repair"):
            game["trade"]("9f3c", "bob", "sword", 50)
        exec(REPAIR, game)
        assert [step.action for step in game["result"].steps] == ["resend"] * 4
        assert game["trade"]("9f3c", "bob", "sword", 50).repeated
        assert (state(), game["outbox"].check().ok) == (expected, True)
    game["engine"].dispose()


@pytest.mark.slow
def test_repair_stops_at_a_handler_that_it_does_not_know_and_renewal_is_paid_once(tmp_path, monkeypatch):
    def renew():
        with pytest.raises(errors.InsufficientFunds):
            game["renew"]("7c9e", "cy", "2027-01", 1)
        game["bank"].transfer("bob", "cy", 20, tx_id="top-up")
        game["renew"]("7c9e", "cy", "2027-01", 2)

    monkeypatch.chdir(tmp_path)
    exec(python_of(GUIDE), game := {"__name__": __name__})
    with game["bank"] as bank:
        bank.create_account("cy")
        shutil.copy("game.db", "backup.db")
        renew()
        bank.transfer("ann", "bob", 1, tx_id="trade:gift", labels={"bankd.outbox": "game", "bankd.then": "gift"})
        game["engine"].dispose()
        shutil.copy("backup.db", "game.db")
        exec(REPAIR, game)
        assert "trade:gift  this process lacks the handler on_done('gift')" in str(game["result"])
        renew()
        assert (bank.get_balance("cy").balance, game["outbox"].check().only_in_bank) == (10, ("trade:gift",))
    game["engine"].dispose()


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.seeds
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("example", ["game", "shop", "flask", "fastapi", "credits"])
def test_repair_delivers_each_paid_order_of_an_example_after_random_restores(tmp_path, monkeypatch, example, seed):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    command = [sys.executable, "-m", "tests.sql.restoring", example, str(seed)]
    steps = subprocess.check_output(command, cwd=tmp_path, text=True, timeout=600).split()
    assert {"bank", "database", "both", "crash"} <= set(steps)


@pytest.fixture
def project(tmp_path, monkeypatch):
    write_project(tmp_path)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    monkeypatch.delenv("PYTEST_VERSION")


def create_bank(folder):
    with open_bank(folder) as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("shop")


@pytest.mark.tools
@pytest.mark.usefixtures("project")
def test_django_makes_migrations_before_a_bank_exists(tmp_path):
    subprocess.run([sys.executable, "-m", "django", "makemigrations", "shop"], cwd=tmp_path, check=True, timeout=300)
    assert ((tmp_path / "shop/migrations/0001_initial.py").exists(), (tmp_path / "bank").exists()) == (True, False)


@pytest.mark.slow
@pytest.mark.processes
@pytest.mark.usefixtures("project")
def test_django_shop_has_each_paid_order_after_both_kinds_of_restore(tmp_path):
    for name in "bank", "backup":
        create_bank(tmp_path / name)
    printed = subprocess.check_output([sys.executable, "-c", RESTORES], cwd=tmp_path, text=True, timeout=300)
    assert printed.splitlines() == [
        "adopted order:lost",
        "('kept', 'paid') ('lost', 'paid')",
        "payments resent: 2",
        "the database and the bank agree",
        "2 3",
    ]


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.usefixtures("project")
def test_repeated_orders_in_django_get_the_states_of_their_payments_and_tests_pay_nothing(tmp_path):
    create_bank(tmp_path / "bank")
    printed = subprocess.check_output([sys.executable, "-c", ORDERS], cwd=tmp_path, text=True, timeout=300)
    assert printed == "paid refused paid refused 90\n"
    (tmp_path / "test_shop.py").write_text(TESTS)
    for options in [], ["--parallel", "2"]:
        subprocess.run([sys.executable, "-m", "django", "test", *options], cwd=tmp_path, check=True, timeout=300)
    (tmp_path / "test_bank.py").write_text(PYTEST)
    subprocess.run([sys.executable, "-m", "pytest", "-q", "test_bank.py"], cwd=tmp_path, check=True, timeout=300)
    with open_bank(tmp_path / "bank") as bank:
        assert bank.get_balance("shop").balance == 90
