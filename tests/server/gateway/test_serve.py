"""The gateway as a process: start, orderly end, and what a killed one leaves behind."""

import signal
from socket import create_connection
from threading import Event
from time import monotonic

import grpc
import pytest

from bankd.errors import Exit
from bankd.pb import bank_pb2
from bankd.wire.methods import Method
from tests.client.fake_server import FakeServer, Hold, NeverAnswer
from tests.server.gateway.harness.calls import DEADLINE_S, Bank, transfer_request, unpack
from tests.server.gateway.harness.process import GatewayProcess
from tests.server.gateway.harness.secured import tls_section
from tests.server.grpc.helpers import NOT_SERVING, watch
from tests.waiting import whole_log
from tests.wire.tls.certificates import Certificates, client
from tests.wire.tls.certificates import node as named_node
from tests.wire.tls.sessions import context

# More steps than requests come: health probes take some of them, so every request gets the same treatment.
PLENTY = 1000
LONG_DRAIN = '[limits]\ndrain_timeout = "5m"'
SHORT_DRAIN = '[limits]\ndrain_timeout = "200ms"'


def start_transfer(channel, arrivals):
    """A transfer of 60 under way, received by the node; its own deadline is beyond every wait of a test."""
    call = Bank(channel).bank.Transfer.future(transfer_request("a", "b", 60, "t1"), timeout=100 * DEADLINE_S)
    arrivals.wait(Method.SUBMIT_TRANSFERS)
    return call


def begin_to_drain(gateway, channel, number=signal.SIGTERM):
    """Send the signal, and wait until the gateway has ended the watches of its health."""
    states = watch(channel)
    next(states)
    gateway.signal(number)
    assert [NOT_SERVING, *states][-1] == NOT_SERVING


def wait_until_closed(address):
    """Wait until the port is closed: gRPC closes it a moment after it was told to."""
    host, port = address.split(":")
    give_up_at = monotonic() + DEADLINE_S
    while True:
        try:
            create_connection((host, int(port))).close()
        except ConnectionRefusedError:
            return
        except ConnectionResetError:
            pass  # it was in the queue when the port closed
        assert monotonic() < give_up_at, f"{address} still accepts connections"


@pytest.mark.faults
def test_a_terminated_gateway_takes_no_new_calls_finishes_what_is_under_way_and_exits_0(tmp_path, node, arrivals):
    release = Event()
    node.script(*[Hold(release)] * PLENTY)
    with GatewayProcess(tmp_path, (node.address,), settings=LONG_DRAIN) as gateway, gateway.channel() as channel:
        call = start_transfer(channel, arrivals)
        begin_to_drain(gateway, channel)
        wait_until_closed(gateway.address)
        # Otherwise it shares the connection of `channel`, which may not have heard of the end yet.
        own = [("grpc.use_local_subchannel_pool", 1)]
        with grpc.insecure_channel(gateway.address, own) as late, pytest.raises(grpc.RpcError) as caught:
            Bank(late).transfer("a", "b", 1, "t2")
        # CANCELLED: the kernel had taken the connection in before the port was closed, and gRPC ends it by itself.
        assert caught.value.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)
        release.set()
        assert call.result(DEADLINE_S).status == bank_pb2.COMMITTED_OK
        assert gateway.wait_exit() == Exit.OK
    assert node.tx_id_counts["t2"] == 0


@pytest.mark.faults
@pytest.mark.parametrize(("drain", "signals"), [(SHORT_DRAIN, 1), (LONG_DRAIN, 2)], ids=["time", "second signal"])
def test_a_call_that_outlasts_the_drain_gets_a_truthful_answer(tmp_path, node, arrivals, drain, signals):
    """The drain ends after its time, or immediately with a second signal."""
    node.script(*[NeverAnswer()] * PLENTY)
    with GatewayProcess(tmp_path, (node.address,), settings=drain) as gateway, gateway.channel() as channel:
        call = start_transfer(channel, arrivals)
        begin_to_drain(gateway, channel, signal.SIGINT)
        if signals == 2:
            gateway.signal(signal.SIGINT)
        assert unpack(call.exception(DEADLINE_S)).reason == "OUTCOME_UNKNOWN"
        assert gateway.wait_exit() == Exit.OK


@pytest.mark.faults
def test_a_transfer_of_a_killed_gateway_is_learned_through_the_next_one(  # X04
    tmp_path, node, arrivals
):
    node.script(*[NeverAnswer(apply=True)] * PLENTY)
    with GatewayProcess(tmp_path, (node.address,)) as first, first.channel() as channel:
        call = start_transfer(channel, arrivals)
        first.signal(signal.SIGKILL)
        assert call.exception(DEADLINE_S) is not None
    with FakeServer(node.bank) as healthy, GatewayProcess(tmp_path, (healthy.address,)) as second:
        assert_paid_once(second)


def assert_paid_once(gateway):
    """The transfer of `start_transfer`, sent again, has its first outcome and no further effect."""
    with gateway.channel() as channel:
        bank = Bank(channel)
        assert bank.transfer("a", "b", 60, "t1").status == bank_pb2.COMMITTED_OK
        assert (bank.balance("a").balance, bank.balance("b").balance) == (40, 60)


@pytest.mark.tools
def test_a_taken_port_is_one_line_and_its_exit_code(tmp_path, gateway, bank):
    with GatewayProcess(tmp_path, (gateway.address,), address=gateway.address) as second:
        assert second.wait_exit() == Exit.UNAVAILABLE
    assert whole_log(second).splitlines() == [
        f"error: ADDRESS_UNUSABLE: cannot listen on {gateway.address}: Address already in use "
        "(set gateway.listen to a free address)"
    ]


@pytest.mark.tools
def test_gateway_speaks_tls_with_the_nodes_and_lends_its_own_certificate_to_no_caller(  # X03
    tmp_path,
):
    certificates = Certificates(tmp_path)
    with FakeServer() as node:
        node.tls = context(certificates.issue(named_node("n1")), dials=False)
        node.bank.open_account("a", 1000)
        node.bank.open_account("b", 0)
        settings = f"[tls]\n{tls_section(certificates.issue(client('gateway')))}"
        with GatewayProcess(tmp_path, (node.address,), settings=settings) as gateway, gateway.channel() as channel:
            answer = Bank(channel).bank.Transfer(transfer_request("a", "b", 60, "t1"), timeout=DEADLINE_S)
    assert answer.status == bank_pb2.COMMITTED_OK
    assert set(node.callers) == {None}
