"""What a caller of the gateway sees when nodes misbehave: exactly once, or a truthful error (K11, K13, M3)."""

from threading import Event

import grpc
import pytest

from bankd.pb import bank_pb2
from bankd.server.grpc import rpc_handlers
from bankd.server.grpc.errors import OUTCOME_UNKNOWN_MESSAGE
from bankd.wire.methods import Method
from tests.client.fake_server import WAITED_OUT_S, DropAfter, Hold, NeverAnswer, Refuse
from tests.server.gateway.harness.calls import DEADLINE_S, Bank, refused, transfer_request
from tests.server.gateway.harness.threaded import GatewayThread
from tests.server.gateway.helpers import NO_LEADER, OVERLOADED

# For calls that get no answer of the bank. The gateway gives them up by itself: with a deadline of the caller's, a busy
# machine could let that one come first.
NO_DEADLINE = None


@pytest.fixture
def bank(node, monkeypatch):
    monkeypatch.setattr(rpc_handlers, "TIMEOUT_S_DEFAULT", WAITED_OUT_S)
    with GatewayThread((node.address,)) as gateway, grpc.insecure_channel(gateway.address) as channel:
        yield Bank(channel)


def test_an_account_whose_first_answer_is_lost_is_created_all_the_same(node, bank):  # K8
    node.script(DropAfter())
    answer = bank.create("c", 5)
    assert (answer.success, answer.message, answer.repeated) == (True, "Account created", False)
    assert list(node.tx_id_counts.values()) == [2]
    again = bank.create("c", 5)
    assert (again.success, again.message) == (False, "Account already exists")


@pytest.mark.faults
def test_a_transfer_without_an_answer_in_time_has_an_unknown_outcome(node, bank):  # K11
    node.script(NeverAnswer(apply=True))
    refusal = refused(lambda: bank.transfer("a", "b", 60, "t1", timeout_s=NO_DEADLINE))
    assert refusal.code in (grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED)
    assert (refusal.reason, refusal.message) == ("OUTCOME_UNKNOWN", OUTCOME_UNKNOWN_MESSAGE)
    assert refusal.metadata == {"client_tx_id": "t1"}
    assert bank.status("t1").status == bank_pb2.COMMITTED_OK


@pytest.mark.faults
@pytest.mark.parametrize("request_id", [None, "r1"])
def test_an_opening_without_an_answer_in_time_names_the_callers_own_ids(  # K11, K8
    node, bank, request_id
):
    node.script(NeverAnswer(apply=True))
    refusal = refused(lambda: bank.create("c", 5, request_id=request_id, timeout_s=NO_DEADLINE))
    assert refusal.reason == "OUTCOME_UNKNOWN"
    assert refusal.metadata == ({"account": "c"} if request_id is None else {"account": "c", "request_id": "r1"})
    assert (refusal.retry_delay_ms is None) == (request_id is None)


@pytest.mark.faults
@pytest.mark.parametrize(
    ("refusal", "code"),
    [(NO_LEADER, grpc.StatusCode.UNAVAILABLE), (OVERLOADED, grpc.StatusCode.RESOURCE_EXHAUSTED)],
    ids=["no leader", "overloaded"],
)
# K11, K13.
def test_a_transfer_refused_until_the_deadline_was_not_done_and_may_be_sent_again(node, bank, refusal, code):
    node.script(Refuse(refusal))  # its delay is longer than the call may take, so no other try is under way at the end
    error = refused(lambda: bank.transfer("a", "b", 60, "t1", timeout_s=NO_DEADLINE))
    assert (error.code, error.reason, error.retry_delay_ms) == (code, refusal.reason, refusal.retry_after_ms)
    assert node.bank.ledger.transfer_count == 0


def test_transfers_of_many_callers_travel_together(node):
    release = Event()
    node.script(Hold(release), Hold(release))  # as many requests as a client has under way before it gathers
    requests = [transfer_request("a", "b", 1, f"t{number}") for number in range(100)]
    with GatewayThread((node.address,)) as gateway, grpc.insecure_channel(gateway.address) as channel:
        bank = Bank(channel)
        calls = [bank.bank.Transfer.future(request, timeout=DEADLINE_S) for request in requests]
        gateway.wait_calls(len(requests))
        release.set()
        assert {call.result().status for call in calls} == {bank_pb2.COMMITTED_OK}
        assert sum(node.batch_rows) == 100
        assert len(node.batch_rows) <= 3
        assert bank.balance("b").balance == 100


def test_a_cancelled_read_is_cancelled_on_the_node_too(node, bank, arrivals):
    node.script(NeverAnswer())
    request = bank_pb2.GetBalanceRequest(account=bank_pb2.AccountId(id="a"))
    call = bank.bank.GetBalance.future(request, timeout=DEADLINE_S)
    arrivals.wait(Method.GET_BALANCE)
    call.cancel()
    for _ in range(1000):  # the cancellation overtakes one of these calls
        bank.balance("b")
        if node.cancelled:
            break
    assert len(node.cancelled) == 1


def test_a_cancelled_transfer_takes_effect_at_most_once_and_its_id_tells(node, bank, arrivals):
    release = Event()
    node.script(Hold(release))
    call = bank.bank.Transfer.future(transfer_request("a", "b", 60, "t1"), timeout=DEADLINE_S)
    arrivals.wait(Method.SUBMIT_TRANSFERS)
    call.cancel()
    release.set()
    assert bank.status("t1").status == bank_pb2.COMMITTED_OK
    assert bank.transfer("a", "b", 60, "t1").status == bank_pb2.COMMITTED_OK
    assert bank.balance("b").balance == 60
