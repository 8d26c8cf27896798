"""The page of an account waits for the quorum only once, and still shows every earlier write."""

import pytest

from bankd import SyncBankClient
from bankd.client.drivers.aio_driver import AioDriver
from bankd.types import LINEARIZABLE, AtLeast
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request
from tests.web.conftest import TOKENS
from tests.web.console.browsing import console, read
from tests.web.console.conftest import EVIL

pytestmark = [pytest.mark.slow, pytest.mark.processes]


def record_read_modes(monkeypatch):
    modes, run = [], AioDriver.run

    async def recording(driver, call, timeout_s):
        if call.method != Method.GET_NODE_STATUS:  # It reads no ledger, and a node answers it alone.
            modes.append(decode_request(call.method, call.body).mode)
        return await run(driver, call, timeout_s)

    monkeypatch.setattr(AioDriver, "run", recording)
    return modes


@pytest.mark.parametrize(
    ("caller", "path", "query"),
    [
        pytest.param("reader", "/account", {"id": "wallet:ann"}, id="plain"),
        pytest.param("reader", "/account", {"id": "wallet:ann", "words": "order"}, id="filter and chart by day"),
        pytest.param("acme", "/account", {"id": EVIL}, id="tenant with a hold"),
        pytest.param("reader", "/settings", {"id": "wallet:ann"}, id="settings"),
    ],
)
def test_only_the_first_read_is_linearizable_and_no_later_one_is_older(bank_url, monkeypatch, caller, path, query):
    with SyncBankClient.from_url(bank_url, token=TOKENS["admin"]) as bank:
        newest = bank.get_balance("fees").index
    with console(bank_url, caller) as web:
        modes = record_read_modes(monkeypatch)
        read(web, path, **query)
    first, *later = modes
    assert first == LINEARIZABLE
    assert {type(mode) for mode in later} == {AtLeast}
    assert min(mode.index for mode in later) >= newest
