"""Ctrl-C may come at any moment of a call of the blocking client.

It ends that call, and the client goes on working, in other threads, too.
"""

from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest

from bankd.client import SyncBankClient, TransferRequest, legs
from bankd.client.core import connection
from bankd.client.core.client import ClientCore
from tests.client.drivers.interrupts import call_interrupted
from tests.client.fake_server import FakeBank, FakeServer

CALLS = {
    "balance": lambda client: client.get_balance("a"),
    "transfer": lambda client: client.transfer("a", "b", 1),
    "transaction": lambda client: client.submit([legs.transfer("a", "b", 1), legs.transfer("b", "a", 1)]),
    "transfers": lambda client: client.transfer_many([TransferRequest("a", "b", 1)] * 2),
}


@pytest.mark.seeds
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")  # if the interrupt comes before its first step
@pytest.mark.parametrize(  # After two calls, the connection has answered one on the fast path.
    ("call", "calls_before"),
    [("balance", 0), ("balance", 1), ("transfers", 0), ("transfers", 2), ("transfer", 2), ("transaction", 2)],
)
def test_client_works_after_an_interrupt_at_any_moment(call, calls_before, monkeypatch):
    bank = FakeBank()
    bank.open_account("a", 10_000)
    bank.open_account("b", 0)
    monkeypatch.setattr(connection, "CONNECT_S_MAX", 1000)  # otherwise a connection that is never made is only a delay
    with FakeServer(bank) as server, ThreadPoolExecutor(1) as other_thread:
        for moment in count(1):
            with SyncBankClient(server.address) as client:
                for _ in range(calls_before):
                    client.get_balance("a")
                if not call_interrupted(CALLS[call], client, moment):
                    break
                again = other_thread.submit(client.get_balance, "a", timeout_s=5)
                assert again.result().account == "a", moment
                with monkeypatch.context() as patch:
                    patch.delattr(ClientCore, "received")  # the fast path needs no core
                    assert client.get_balance("a").account == "a", moment
    assert moment > 20
