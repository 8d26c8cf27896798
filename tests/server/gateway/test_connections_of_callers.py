"""Callers with tokens never share anything, and made-up tokens disturb none of them (tests/FAULTS.md, X03)."""

from functools import partial
from threading import Event

import grpc
import pytest
import trio

from bankd.client.toolkit.options import ClientOptions
from bankd.pb import bank_pb2
from bankd.server.gateway import connections
from bankd.server.gateway.connections import REFUSALS_MAX, CallerConnections
from bankd.server.gateway.probe import find_failure
from bankd.server.http2.rights import Standing
from bankd.types import LINEARIZABLE
from bankd.wire import client_codec as codec
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request
from tests.client.fake_server import Hold
from tests.server.gateway.harness.calls import DEADLINE_S, refused, transfer_request
from tests.server.gateway.harness.threaded import GatewayThread

TRANSFERS_EACH = 20
BALANCE = codec.encode_get_balance("a", LINEARIZABLE)


class Callers:
    """Calls with any token over one channel."""

    def __init__(self, address):
        self.channel = grpc.insecure_channel(address)
        self._transfer = self.channel.unary_unary("/bank.v1.BankService/Transfer")
        self._balance = self.channel.unary_unary("/bank.v1.BankService/GetBalance")

    def begin_transfer(self, token, tx_id):
        request = transfer_request("a", "b", 1, tx_id).SerializeToString()
        return self._transfer.future(request, timeout=DEADLINE_S, metadata=metadata(token))

    def balance(self, token):
        return self._balance(BALANCE, timeout=DEADLINE_S, metadata=metadata(token))


def metadata(token):
    return [("authorization", f"Bearer {token}")] if token else []


@pytest.fixture
def gateway(node):
    with GatewayThread((node.address,)) as gateway:
        yield gateway


@pytest.fixture
def callers(gateway):
    callers = Callers(gateway.address)
    with callers.channel:
        yield callers


def test_two_tokens_never_share_a_request_or_a_connection(node, gateway, callers):
    """Nor does a caller without a token share one with them."""
    tokens = ("alice", "bob", "")
    for token in tokens:
        callers.balance(token)
    release = Event()
    node.script(*[Hold(release)] * 2 * len(tokens))  # so many are sent before transfers are gathered
    answers = [
        callers.begin_transfer(token, f"{token}-{number}") for number in range(TRANSFERS_EACH) for token in tokens
    ]
    gateway.wait_calls(len(tokens) + len(answers))
    release.set()
    for answer in answers:
        assert bank_pb2.TransferResponse.FromString(answer.result()).status == bank_pb2.COMMITTED_OK
    assert set(node.tokens) == {b"", b"alice", b"bob"}  # a busy machine may make a client connect twice
    transfers = [body for method, body in node.requests if method == Method.SUBMIT_TRANSFERS]
    batches = [decode_request(Method.SUBMIT_TRANSFERS, body).command.tx_ids for body in transfers]
    assert max(map(len, batches)) > 1, "no transfers were gathered"
    assert [batch for batch in batches if len({tx_id.partition("-")[0] for tx_id in batch}) > 1] == []


@pytest.mark.seeds
def test_many_callers_may_arrive_at_once(node, callers):
    """As after a restart of the gateway."""
    tokens = [f"caller-{number}" for number in range(100)]
    answers = [callers.begin_transfer(token, token) for token in tokens]
    assert all(answer.result() for answer in answers)
    assert set(node.tokens) == {token.encode() for token in tokens}


@pytest.mark.seeds
def test_flood_of_made_up_tokens_leaves_known_callers_alone(node, callers):
    node.valid_tokens = {b"good"}
    callers.balance("good")
    errors = [refused(lambda token=f"made-up-{number}": callers.balance(token)) for number in range(2 * REFUSALS_MAX)]
    assert [error.reason for error in errors] == ["UNAUTHENTICATED"] * REFUSALS_MAX + ["OVERLOADED"] * REFUSALS_MAX
    assert errors[-1].retry_delay_ms
    tried = len(node.tokens)
    assert refused(lambda: callers.balance("made-up-0")).reason == "UNAUTHENTICATED"
    callers.balance("good")
    assert len(node.tokens) == tried
    node.drop_connections()
    callers.balance("good")


@pytest.mark.parametrize("limit", ["IDLE_S_MAX", "CONNECTIONS_KEPT"])
def test_unused_connection_is_closed_and_made_again_when_it_is_needed(node, monkeypatch, limit):
    monkeypatch.setattr(connections, "CHECK_INTERVAL_S", 0.0)
    node.valid_tokens = {b"good"}

    async def scenario():
        async with CallerConnections(ClientOptions(node.address)) as made, trio.open_nursery() as tasks:
            ask = partial(made.ask, Method.GET_BALANCE, BALANCE, DEADLINE_S, "good")
            assert isinstance(await ask(), bytes)
            monkeypatch.setattr(connections, limit, 0)
            tasks.start_soon(made.close_unused)
            await trio.to_thread.run_sync(node.wait_unused)
            tasks.cancel_scope.cancel()
        async with CallerConnections(ClientOptions(node.address)) as made:
            assert isinstance(await made.ask(Method.GET_BALANCE, BALANCE, DEADLINE_S, "good"), bytes)

    trio.run(scenario)
    assert node.tokens[:2] == [b"good"] * 2


def test_call_that_begins_while_unused_connections_are_being_closed_is_answered(node, monkeypatch):
    monkeypatch.setattr(connections, "CHECK_INTERVAL_S", 0.0)
    monkeypatch.setattr(connections, "IDLE_S_MAX", 0.0)
    close = connections.AioDriver.close

    async def scenario():
        send, answers = trio.open_memory_channel(1)
        closed = []

        async def close_and_call(client):
            await close(client)
            closed.append(client)
            if len(closed) == 1:
                monkeypatch.setattr(connections, "IDLE_S_MAX", 60.0)
                made.begin(Method.GET_BALANCE, BALANCE, DEADLINE_S, send.send_nowait, "second")
                made.flush()

        async with CallerConnections(ClientOptions(node.address)) as made, trio.open_nursery() as tasks:
            for token in ("first", "second"):
                await made.ask(Method.GET_BALANCE, BALANCE, DEADLINE_S, token)
            monkeypatch.setattr(connections.AioDriver, "close", close_and_call)
            tasks.start_soon(made.close_unused)
            answer = await answers.receive()
            tasks.cancel_scope.cancel()
        return answer

    assert isinstance(trio.run(scenario), bytes)


def test_call_with_a_new_token_is_told_that_the_gateway_shuts_down(node):
    answers = []

    async def scenario():
        async with CallerConnections(ClientOptions(node.address)) as made:
            pass
        made.begin(Method.GET_BALANCE, BALANCE, DEADLINE_S, answers.append, "new")

    trio.run(scenario)
    assert [answer.reason for answer in answers] == ["SHUTTING_DOWN"]


def test_token_is_not_passed_on_in_plain_text_to_another_machine():
    assert not CallerConnections(ClientOptions("10.0.0.1:7401")).sends_tokens


def test_standing_of_a_token_is_what_a_node_says_about_it_before_any_call(node):
    node.valid_tokens = {b"good"}

    async def scenario():
        async with CallerConnections(ClientOptions(node.address)) as made:
            standings = lambda: [made.find_standing(token) for token in ("good", "bad")]  # noqa: E731
            assert standings() == [Standing.UNDECIDED] * 2
            with trio.fail_after(DEADLINE_S):
                while Standing.UNDECIDED in standings():
                    await trio.lowlevel.checkpoint()
            assert standings() == [Standing.HAS_RIGHTS, Standing.REFUSED]
            await find_failure(made.without_token, made.note_token_needed)
            assert made.find_standing("") is Standing.REFUSED
            node.valid_tokens = None
            await find_failure(made.without_token, made.note_token_needed)
            assert made.find_standing("") is Standing.HAS_RIGHTS

    trio.run(scenario)


def test_new_caller_stays_with_the_bank_that_another_caller_has_used(node, callers):
    node.bank_number = 5
    callers.balance("alice")
    node.bank_number = 6
    for token in "bob", "":
        with pytest.raises(grpc.RpcError, match="two banks are called"):
            callers.begin_transfer(token, "toll").result()
    assert not node.tx_id_counts
