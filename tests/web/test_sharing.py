"""What callers share: the places for long requests, and the chart of accounts."""

from contextlib import AsyncExitStack, suppress

import pytest
import trio
from starlette.requests import ClientDisconnect
from trio.testing import wait_all_tasks_blocked

from bankd import legs
from bankd.books import Chart
from bankd.client import BankClient
from bankd.errors import Overloaded
from bankd.web.charts import visible_chart
from bankd.web.places import Places, while_connected
from tests.web.conftest import TOKENS, secured_node


async def test_each_caller_leaves_places_for_the_next_one():
    places = Places("polls", 8)
    for _ in range(2):
        got = ""
        async with AsyncExitStack() as held:
            for caller in sorted("abcde" * 8):
                with suppress(Overloaded):
                    await held.enter_async_context(places.take(caller))
                    got += caller
        assert got == "aaaabbcd"


async def test_a_request_that_waits_gets_the_place_of_one_whose_caller_has_gone(nursery):
    places, served = Places("polls", 2), []
    connection, messages = trio.open_memory_channel(0)

    async def poll(name):
        with suppress(ClientDisconnect):
            async with places.take("ann", wait=True), while_connected(messages.receive):
                served.append(name)
                await trio.sleep_forever()

    for name in "123":
        nursery.start_soon(poll, name)
        await wait_all_tasks_blocked()
    for kind, count in (("http.request", 1), ("http.disconnect", 2)):
        await connection.send({"type": kind})
        await wait_all_tasks_blocked()
        assert len(served) == count


@pytest.mark.slow
async def test_a_tenant_sees_only_the_classes_of_its_accounts(secured_url):
    chart = Chart({"Assets:Acme": ["acme:chart*"], "Assets:Globex": ["globex:*"], "Income:Unused": ["acme:unused"]})
    async with BankClient.from_url(secured_url, token=TOKENS["admin"]) as bank:
        for account in ("acme:chart", "globex:chart"):
            await bank.create_account(account)
    for caller, classes in (("reader", list(chart.classes)), ("acme", ["Assets:Acme"])):
        async with BankClient.from_url(secured_url, token=TOKENS[caller]) as bank:
            assert list((await visible_chart(bank, chart)).classes) == classes


@pytest.mark.slow
def test_a_tenant_with_two_named_currencies_sees_the_classes_of_both(tmp_path):
    chart = Chart({"Assets:Dollars": ["acme:USD"], "Assets:Francs": ["acme:CHF"], "Assets:Globex": ["globex:*"]})

    async def classes_of_tenant(url):
        async with BankClient.from_url(url, token=TOKENS["admin"]) as bank:
            for code in ("USD", "CHF"):
                await bank.add_currency(code, exponent=2)
                await bank.submit([legs.open(f"acme:{code}", currency=code)])
        async with BankClient.from_url(url, token=TOKENS["acme"]) as bank:
            return list((await visible_chart(bank, chart)).classes)

    with secured_node(tmp_path) as url:
        assert trio.run(classes_of_tenant, url) == ["Assets:Dollars", "Assets:Francs"]
