"""Holds and velocity limits through gRPC: cluster versions, expiry, and what a gateway sends to which node.

tests/contract/contract_cases.py has each outcome, and the rights.
"""

from contextlib import ExitStack
from threading import Event

import grpc
import pytest

from bankd.core.versions import HOLDS_SINCE
from bankd.pb import bank_pb2
from tests.client.fake_server import Hold
from tests.server.gateway.harness.calls import DEADLINE_S, Bank, refused
from tests.server.gateway.harness.node_thread import NodeThread
from tests.server.gateway.harness.process import free_address
from tests.server.gateway.harness.threaded import GatewayThread
from tests.server.gateway.helpers import PATH, ask
from tests.server.gateway.helpers import channel as channel
from tests.server.gateway.helpers import gateway as gateway
from tests.server.node.grpc.bundles import LIMITED, OUT_A_DAY, move, outcome, outcomes, pay, step, submit

NEW_LEGS = {
    "hold": step("hold", amount=30),
    "capture": step("capture", hold="hold", amount=10, keep_open=True),
    "release": step("release", hold="hold", rest=True),
    "open": {"open": {"account": "new", "velocity": {"limits": [OUT_A_DAY]}}},
    "update": {"update": {"account": "new", "velocity": {}}},
}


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
def test_new_legs_need_cluster_version_8_and_keep_their_ids_until_then(real_node):  # K19
    real_node.start(cluster_version_max=HOLDS_SINCE - 1)
    with grpc.insecure_channel(real_node.grpc_address) as channel:
        old = Bank(channel)
        old.create("a", 100)
        old.create("b")
    real_node.stop()
    real_node.start()
    with ExitStack() as stack:
        doors = open_doors(stack, real_node)
        for bank in doors:
            for tx_id, leg in NEW_LEGS.items():
                refusal = refused(lambda bank=bank, tx_id=tx_id, leg=leg: send(bank, tx_id, move(), leg))
                assert (refusal.code, refusal.reason) == (
                    grpc.StatusCode.FAILED_PRECONDITION,
                    "CLUSTER_VERSION_TOO_LOW",
                )
                assert refusal.metadata == {
                    "field": "velocity" if tx_id in ("open", "update") else tx_id,
                    "version": "8",
                }
            assert not ask(bank, "ListHolds").holds
            assert refused(lambda bank=bank: ask(bank, "GetHold", hold="hold")).reason == "HOLD_NOT_FOUND"
        with real_node.client() as client:
            client.cluster.upgrade()
        for bank, repeated in zip(doors, (False, True), strict=True):
            done = [send(bank, tx_id, leg) for tx_id, leg in NEW_LEGS.items()]
            assert {(one.status, one.repeated) for one in done} == {(bank_pb2.COMMITTED_OK, repeated)}
            assert bank.balance("a").available == 90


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


def test_gateway_gathers_no_new_leg_with_the_calls_that_an_older_cluster_can_do(node, gateway, channel):
    node.accepts = HOLDS_SINCE - 1
    node.script(Hold(release := Event()), Hold(release))
    call, futures = channel.unary_unary(PATH + "SubmitTransactions"), []
    for number, leg in enumerate([move(), move(), move(), NEW_LEGS["hold"], move()]):
        futures.append(call.future(submit(f"t{number}", leg), timeout=DEADLINE_S))
        gateway.wait_calls(1 + number)
    release.set()
    assert refused(futures.pop(3).result).reason == "CLUSTER_VERSION_TOO_LOW"
    assert [outcomes(future.result()).outcomes[0].status for future in futures] == [bank_pb2.COMMITTED_OK] * 4
    assert len(node.requests) <= 4
