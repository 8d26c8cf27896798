"""The programs of docs/guide/database.md run as they stand."""

import subprocess
import sys

import pytest

from bankd import open_bank
from tests import ROOT
from tests.project.manual.examples import python_of, run_checked

GUIDE, DJANGO_GUIDE = (ROOT / "docs/guide/database.md").read_text().split("\n## Django\n")
GUIDE += (ROOT / "docs/reference/outbox.md").read_text()
DATABASES = 'DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}'
MODELS = """
from django.db import models

class Order(models.Model):
    id = models.TextField(primary_key=True)
    state = models.TextField()
"""
ORDERS = """
from contextlib import suppress
from unittest.mock import Mock

import django
from django.core.management import call_command

django.setup()
call_command("migrate", run_syncdb=True, verbosity=0)

from bankd.errors import InsufficientFunds
from shop.ledger import Order, bank, buy, place_order

for order_id in "aabb":
    with suppress(InsufficientFunds):
        place_order(order_id, "ann", 60)
assert [buy(Mock(**{"user.username": "ann"}), order_id).status_code for order_id in "cd"] == [201, 402]
print(*[order.state for order in Order.objects.order_by("id")], bank.get_balance("shop").balance)
"""
TESTS = """
from django.test import TestCase

from shop.ledger import bank, place_order

class Orders(TestCase):
    def test_order_is_paid(self):
        bank.create_account("ann", initial_balance=100)
        bank.create_account("shop")
        place_order("test", "ann", 5)
        assert bank.get_balance("shop").balance == 5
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


@pytest.mark.processes
def test_repeated_orders_in_django_get_the_states_of_their_payments(tmp_path, monkeypatch):
    settings, ledger = map(python_of, DJANGO_GUIDE.split("`shop.ledger`"))
    (tmp_path / "shop").mkdir()
    (tmp_path / "settings.py").write_text(settings + DATABASES)
    (tmp_path / "shop/__init__.py").touch()
    (tmp_path / "shop/models.py").write_text(MODELS)
    (tmp_path / "shop/ledger.py").write_text(ledger)
    with open_bank(tmp_path / "bank") as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("shop")
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    printed = subprocess.check_output([sys.executable, "-c", ORDERS], cwd=tmp_path, text=True, timeout=300)
    assert printed == "paid refused paid refused 90\n"
    (tmp_path / "test_shop.py").write_text(TESTS)
    subprocess.run([sys.executable, "-m", "django", "test"], cwd=tmp_path, check=True, timeout=300)
    with open_bank(tmp_path / "bank") as bank:
        assert bank.get_balance("shop").balance == 90
