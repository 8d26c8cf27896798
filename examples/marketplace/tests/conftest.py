"""The application on a bank in memory. The fixtures `async_bank` and `async_faulty_bank` come with bank-cluster."""

from contextlib import contextmanager
from itertools import count

import pytest
from fastapi.testclient import TestClient

from ..api import create_app
from ..reports import Reports


class Shop:
    """Calls the API. Each request gets a new key, unless the test names one."""

    def __init__(self, http):
        self.http = http
        self._keys = (f"key-{number}" for number in count())

    def post(self, path, key=None, **body):
        return self.http.post(path, json=body, headers={"Idempotency-Key": key or next(self._keys)})

    def get(self, path):
        return self.http.get(path).raise_for_status().json()

    def buy(self, price, key=None, currency="EUR", path="/orders"):
        return self.post(path, key, buyer="ann", seller="bob", currency=currency, price=price)

    def authorise(self, price, key):
        return self.buy(price, key, path="/authorisations")

    def balances(self, currency="EUR"):
        return [self.get(f"/users/{user}/{currency}")["balance"] for user in ("ann", "bob")]


@contextmanager
def open_shop(bank, reports):
    """Start the application with the buyer ann, who has 200.00 EUR, and the seller bob."""
    with TestClient(create_app(bank, reports)) as http:
        shop = Shop(http)
        shop.post("/users", name="ann").raise_for_status()
        shop.post("/users", name="bob").raise_for_status()
        shop.post("/top-ups", user="ann", currency="EUR", amount="200.00").raise_for_status()
        yield shop


@pytest.fixture
def reports(async_bank, tmp_path):
    return Reports(async_bank, str(tmp_path / "reports.db"))


@pytest.fixture
def shop(async_bank, reports):
    with open_shop(async_bank, reports) as shop:
        yield shop


@pytest.fixture
def faulty_shop(async_faulty_bank, reports):
    with open_shop(async_faulty_bank, reports) as shop:
        yield shop
