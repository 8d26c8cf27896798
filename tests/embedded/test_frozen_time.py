"""Banks and clients in a test that freezes time."""

import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import anyio
import freezegun
import pytest
import time_machine

from bankd.client import SyncBankClient
from bankd.client.aio import BankClient
from bankd.embedded import open_bank, open_bank_async
from bankd.errors import CannotEmbed, DeadlineExceeded, OutcomeUnknown
from bankd.testing import open_faulty_bank
from tests.client.fake_server import FakeServer, NeverAnswer, Refuse

MAY = datetime(2020, 5, 1, tzinfo=UTC)


@contextmanager
def with_freezegun(time):
    with freezegun.freeze_time(time, ignore=["_pytest", "pyarrow", "pandas", "polars"]) as frozen:
        yield frozen.tick


@contextmanager
def with_time_machine(time):
    with time_machine.travel(time, tick=False) as traveller:
        yield traveller.shift


@pytest.fixture(params=[with_freezegun, with_time_machine])
def frozen(request):
    """A context manager that freezes time, and gives a function that advances it."""
    return request.param


@pytest.fixture
def server():
    with FakeServer() as server:
        server.bank.open_account("a", 7)
        yield server


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
def test_bank_works_and_follows_the_frozen_time_of_day(frozen, tmp_path, shared):
    with frozen(MAY) as advance, open_bank(tmp_path, shared=shared) as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob")
        assert bank.transfer("ann", "bob", 1).time == MAY
        bank.hold("ann", "bob", 30, expires_in=timedelta(days=1))
        advance(timedelta(days=2))
        bank.transfer("ann", "bob", 1)
        assert bank.get_balance("ann").available == 98


@pytest.mark.slow
def test_time_before_1970_works_and_one_after_2554_is_refused():
    with with_freezegun(MAY.replace(year=1960)), open_bank(":memory:") as bank:
        bank.create_account("ann", initial_balance=1)
        bank.create_account("bob")
        assert bank.transfer("ann", "bob", 1).time.year == 1970
    with with_freezegun(MAY.replace(year=9999)), pytest.raises(CannotEmbed, match="the clock shows"):
        open_bank(":memory:")


@pytest.mark.slow
def test_open_bank_lasts_through_a_freeze(frozen):
    with open_bank(":memory:") as bank:
        bank.create_account("before")
        with frozen(MAY):
            bank.create_account("during")
        bank.create_account("after")
        assert len(bank.list_accounts().accounts) == 3


@pytest.mark.slow
def test_blocking_client_tries_again_and_times_out(frozen, server):
    with frozen(MAY), SyncBankClient(server.address) as client:
        server.script(Refuse(), Refuse())
        assert client.get_balance("a").balance == 7
        server.script(NeverAnswer())
        with pytest.raises(DeadlineExceeded):
            client.get_balance("a", timeout_s=0.05)


@pytest.mark.faults
@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_async_client_tries_again_and_times_out_during_and_after_a_freeze(frozen, server, backend):
    async def use(client):
        server.script(Refuse(), Refuse())
        assert (await client.get_balance("a")).balance == 7
        server.script(NeverAnswer())
        with pytest.raises(DeadlineExceeded):
            await client.get_balance("a", timeout_s=0.1)

    async def main():
        async with BankClient(server.address) as earlier:
            await earlier.get_balance("a")
            with frozen(MAY):
                await use(earlier)
                async with BankClient(server.address) as later, open_bank_async(":memory:") as bank:
                    await use(later)
                    await bank.create_account("ann")
            await use(earlier)

    anyio.run(main, backend=backend)


@pytest.mark.slow
def test_bank_of_a_test_keeps_its_own_clock(frozen):
    with frozen(MAY), open_faulty_bank() as bank:
        bank.faults.lose_answer()
        with pytest.raises(OutcomeUnknown):
            bank.create_account("ann")
        assert bank.clock.now.year == 2026


IMPORTS_WHILE_FROZEN = """
import freezegun
with freezegun.freeze_time("2020-05-01"):
    from bankd.embedded import open_bank
    bank = open_bank(":memory:")
    bank.create_account("ann", initial_balance=2)
    bank.create_account("bob")
    print(bank.transfer("ann", "bob", 1).time.year)
print(bank.transfer("ann", "bob", 1).time.year > 2020)
"""


@pytest.mark.tools
def test_package_may_be_imported_while_time_is_frozen():
    ran = subprocess.run([sys.executable, "-c", IMPORTS_WHILE_FROZEN], capture_output=True, text=True, timeout=120)
    assert (ran.stdout, ran.stderr) == ("2020\nTrue\n", "")
