"""Holds and velocity limits through gRPC: expiry, and extensions.

tests/contract/contract_cases.py has each outcome, and the rights.
"""

from contextlib import ExitStack
from threading import Event

import grpc
import pytest

from bankd.pb import bank_pb2
from tests.client.fake_server import Hold
from tests.server.gateway.harness.calls import DEADLINE_S, Bank
from tests.server.gateway.harness.node_thread import NodeThread
from tests.server.gateway.harness.process import free_address
from tests.server.gateway.harness.threaded import GatewayThread
from tests.server.gateway.helpers import PATH, ask
from tests.server.gateway.helpers import channel as channel
from tests.server.gateway.helpers import gateway as gateway
from tests.server.node.grpc.bundles import LIMITED, outcome, pay, step


@pytest.fixture
def real_node(tmp_path):
    node = NodeThread(tmp_path, "n1", {"n1": free_address()})
    yield node
    node.stop()


def send(bank, tx_id, *legs):
    return ask(bank, "SubmitTransactions", transactions=[{"tx_id": tx_id, "legs": legs}]).outcomes[0]


def open_doors(stack, node):
    """Return a client of the node's own port, and one of a gateway."""
    gateway = stack.enter_context(GatewayThread((node.address,)))
    return [Bank(stack.enter_context(grpc.insecure_channel(one))) for one in (node.grpc_address, gateway.address)]


@pytest.mark.slow
def test_watch_gets_the_expiry_on_an_idle_node_only_if_it_asks_for_it(real_node):  # K35, K40
    real_node.start()
    with ExitStack() as stack:
        doors = open_doors(stack, real_node)
        doors[0].create("a", 100)
        doors[0].create("b")
        expiries = [bank.watch(account="b", kinds=["expire"]) for bank in doors]
        payments = [bank.watch(account="b") for bank in doors]
        for watch in (*expiries, *payments):
            stack.callback(watch.cancel)
            assert not next(watch).changes
        send(doors[0], "stay", step("hold", amount=30, expires_in_ms=1))
        for bank, watch in zip(doors, expiries, strict=True):
            [row] = [change.transfer for change in next(watch).changes]
            assert (row.kind, row.client_tx_id, row.hold, row.amount, row.released) == ("expire", "", "stay", 0, 30)
            hold = ask(bank, "GetHold", hold="stay").hold
            assert (hold.state, hold.held, hold.expired) == ("expired", 0, 30)
        doors[0].transfer("a", "b", 100, "paid")
        assert [[one.transfer.client_tx_id for one in next(watch).changes] for watch in payments] == [["paid"]] * 2


def test_transfers_that_a_gateway_gathers_each_get_their_own_limit(node, gateway, channel):  # K43
    channel.unary_unary(PATH + "SubmitTransactions")(LIMITED)
    node.requests.clear()
    node.script(Hold(release := Event()), Hold(release))
    call, futures = channel.unary_unary("/bank.v1.BankService/Transfer"), []
    for number, (amount, source, target) in enumerate([(1, "a", "b")] * 3 + [(6, "out", "b"), (1, "a", "in")]):
        futures.append(call.future(pay(f"t{number}", amount, source, target), timeout=DEADLINE_S))
        gateway.wait_calls(2 + number)
    release.set()
    assert [outcome(future.result()).exceeded.limit.direction for future in futures] == ["", "", "", "out", "in"]
    assert len(node.requests) <= 3


def test_extensions_are_sent_although_the_request_does_not_ask_for_them(node, channel):  # K64
    bank = Bank(channel)
    send(bank, "hold", step("hold", amount=30))
    assert send(bank, "more", step("extend", hold="hold", amount=1)).status == bank_pb2.COMMITTED_OK
    assert [row.kind for row in ask(bank, "GetHold", hold="hold").rows] == ["hold", "extend"]
    assert [row.kind for row in ask(bank, "GetTransaction", tx_id="more").rows] == ["extend"]
