"""The tests of an application, which test_install.py runs outside the checkout. The first one must stay first."""

import sys
from contextlib import asynccontextmanager
from datetime import timedelta
from importlib.machinery import SourceFileLoader

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient


def test_plugin_has_loaded_nothing_and_leaves_imports_alone():
    loaded = {name for name in sys.modules if name.startswith("bankd.")}
    assert loaded == {"bankd.testing", "bankd.testing.plugin", "bankd.values"}
    import bankd.errors

    assert isinstance(bankd.errors.__loader__, SourceFileLoader)


@pytest.fixture
def accounts(bank):
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")


async def expire_a_hold(bank):
    await bank.hold("ann", "bob", 30, expires_in=timedelta(days=1))
    assert (await bank.get_balance("ann")).held == 30
    await bank.clock.advance(timedelta(days=1))
    assert (await bank.get_balance("ann")).held == 0


@pytest.mark.asyncio
async def test_under_pytest_asyncio(async_bank, accounts):
    await expire_a_hold(async_bank)


@pytest.mark.trio
async def test_under_pytest_trio(async_bank, accounts):
    await expire_a_hold(async_bank)


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"])
async def test_under_anyio(async_bank, accounts, anyio_backend):
    await expire_a_hold(async_bank)


def test_fastapi_in_its_own_thread_meets_a_fault(async_faulty_bank, bank, accounts):
    from bankd.errors import OutcomeUnknown

    @asynccontextmanager
    async def lifespan(_):
        async with async_faulty_bank:
            yield

    app = FastAPI(lifespan=lifespan)

    @app.post("/pay")
    async def pay():
        try:
            await async_faulty_bank.transfer("ann", "bob", 30, tx_id="order-1")
        except OutcomeUnknown:
            return "unknown"
        return "paid"

    async_faulty_bank.faults.lose_answer()
    with TestClient(app) as client:
        assert [client.post("/pay").json() for _ in range(2)] == ["unknown", "paid"]
    assert bank.get_balance("bob").balance == 30


class TestOwnFixture:
    @pytest.fixture
    def bank(self):
        return "the application's own"

    def test_it_wins(self, bank):
        assert bank == "the application's own"
