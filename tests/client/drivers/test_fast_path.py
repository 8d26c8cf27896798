"""On its fast path the blocking client skips the core, and hands a call over when anything but its answer comes.

The caller does not notice.
"""

import signal
from contextlib import contextmanager
from functools import partial
from socket import socket
from threading import Event

import pytest

from bankd.client import RetryPolicy, SyncBankClient, legs
from bankd.client.core import client as core_module
from bankd.client.core import connection
from bankd.client.core.client import ClientCore
from bankd.client.drivers import sockets
from bankd.client.drivers.poller import Poller, SelectPoller
from bankd.errors import BankError, Code, CurrencyMismatch, OutcomeUnknown, Refusal, Unavailable
from tests.client.fake_server import (
    Answer,
    DropAfter,
    DropBefore,
    FakeBank,
    FakeServer,
    Garbage,
    Hang,
    Hold,
    NeverAnswer,
    Refuse,
)
from tests.markers import marked
from tests.wire.tls.certificates import Certificates, node
from tests.wire.tls.sessions import context

pytestmark = pytest.mark.slow

BUSY = Refusal(Code.RESOURCE_EXHAUSTED, "TOO_MANY_CALLS", "busy", retryable=True, retry_after_ms=1)
BROKEN = Refusal(Code.INTERNAL, "BROKEN", "a bug")

NOTES = {"memo": "m", "value_date": "2026-11-30", "labels": {"order": "7"}}
CALLS = {
    "transfer": lambda client: client.transfer("a", "b", 7, tx_id="t"),
    "refused transfer": lambda client: client.transfer("a", "b", 5000, tx_id="t"),
    "unknown account": lambda client: client.transfer("a", "nobody", 7, tx_id="t"),
    "invalid transfer": lambda client: client.transfer("a", "a", 7, tx_id="t"),
    "transfer without an exception": lambda client: client.try_transfer("a", "b", 5000, tx_id="t"),
    "transfer in other letters": lambda client: client.transfer("a", "ü", 7, tx_id="t"),
    "transaction": lambda client: client.submit([legs.transfer("a", "b", 7)] * 2, tx_id="t", reference="r"),
    "transfer with notes": lambda client: client.transfer("a", "b", 7, tx_id="t", **NOTES),
    "transaction with notes": lambda client: client.submit([legs.transfer("a", "b", 7)] * 2, tx_id="t", **NOTES),
    "invalid label": lambda client: client.transfer("a", "b", 7, tx_id="t", labels={"k": ""}),
    "balance": lambda client: client.get_balance("a"),
    "balance of no account": lambda client: client.get_balance("nobody"),
    "status": lambda client: client.get_transfer_status("t"),
    "new account": lambda client: client.create_account("c", tx_id="r"),
}
STEPS = [Answer(), Refuse(), Refuse(BUSY), Refuse(BROKEN), DropBefore(), DropAfter(), Garbage()]


@pytest.fixture(scope="module", params=["plain text", *marked(pytest.mark.seeds, ["TLS"])])
def standing_connection(request, tmp_path_factory):
    if request.param == "plain text":
        return partial(connect, None, None)
    certificates = Certificates(tmp_path_factory.mktemp("certificates"))
    return partial(connect, context(certificates.issue(node("n1")), dials=False), certificates.ca)


@contextmanager
def connect(tls, ca):
    """A client whose last call took the fast path, and its server."""
    bank = FakeBank()
    bank.open_account("a", 1000)
    for account in ("b", "ü"):
        bank.open_account(account, 0)
    with FakeServer(bank) as server, SyncBankClient(server.address, ca=ca) as client:
        server.tls = tls
        for _ in range(2):
            client.get_balance("a")
        yield client, server


def result_of(call, client):
    try:
        return call(client)
    except BankError as error:
        return type(error), error.refusal


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
@pytest.mark.parametrize("step", STEPS, ids=repr)
def test_answer_does_not_depend_on_the_way(standing_connection, call, step, monkeypatch):
    seen = []
    for is_fast in (True, False):
        if not is_fast:
            monkeypatch.setattr(ClientCore, "idle_connection", lambda _core, _call: None)
        with standing_connection() as (client, server):
            server.script(step)
            result = result_of(call, client)
            again = result_of(call, client)
            seen.append(
                (repr(result).replace(server.address, "n1"), repr(again), server.tx_id_counts, server.connections)
            )
    assert seen[0] == seen[1]


def test_fast_path_needs_no_core(standing_connection, monkeypatch):
    with standing_connection() as (client, _server), monkeypatch.context() as patch:
        patch.delattr(ClientCore, "received")
        assert client.transfer("a", "b", 7).amount == 7
        assert client.transfer("a", "b", 7, reference="r", memo="für").memo == "für"
        assert client.submit([legs.transfer("a", "b", 7)] * 2, reference="r").legs[1].reference == "r"
        assert client.transfer("a", "b", 7, **NOTES).labels == {"order": "7"}


def test_transfer_with_notes_names_its_currency(standing_connection):
    with standing_connection() as (client, _server), pytest.raises(CurrencyMismatch):
        client.transfer("a", "b", 7, currency="JPY", **NOTES)


def test_call_without_an_answer_is_unknown_at_its_deadline(standing_connection):
    with standing_connection() as (client, server):
        server.script(NeverAnswer(apply=True))
        with pytest.raises(OutcomeUnknown):
            client.transfer("a", "b", 7, tx_id="t", timeout_s=0.05)
        assert client.get_transfer_status("t").amount == 7
        assert server.connections == 1


def test_fast_write_leaves_a_silent_node(standing_connection, monkeypatch):
    for module in (connection, core_module, sockets):
        monkeypatch.setattr(module, "PING_AFTER_S", 0.02)
    with standing_connection() as (client, server):
        monkeypatch.setattr(connection, "SILENCE_S_MAX", 0.5)
        server.script(Hang())
        assert client.transfer("a", "b", 7, tx_id="t", timeout_s=60).ok
        assert server.tx_id_counts["t"] >= 2
        assert client.get_balance("b").balance == 7


@pytest.mark.parametrize("poller", [Poller, SelectPoller])
def test_connection_that_ended_after_a_fast_call_costs_the_next_one_no_try(server, poller, monkeypatch):
    monkeypatch.setattr(sockets, "new_poller", poller)
    with SyncBankClient(server.address, retry=RetryPolicy(tries_max=1)) as client:
        for _ in range(2):
            client.get_balance("a")
        server.drop_connections()
        server.wait_unused()
        assert client.transfer("a", "b", 7).ok


def test_node_that_another_thread_has_found_silent_gets_no_fast_call(standing_connection):
    with standing_connection() as (client, server):
        client._options.outages.silences[server.address] = 1
        assert client.transfer("a", "b", 7).ok
        assert server.connections == 2


def test_call_after_a_fast_one_ends_the_outage_that_another_thread_has_found(standing_connection):
    with standing_connection() as (client, _server):
        client._options.outages.begin("no leader")
        client.transfer("a", "b", 7)
        assert not client._options.outages.is_ongoing


def test_closed_client_sends_nothing_after_a_fast_call(standing_connection):
    with standing_connection() as (client, server):
        client.close()
        with pytest.raises(Unavailable, match="closed"):
            client.transfer("a", "b", 7)
        assert not server.tx_id_counts


@contextmanager
def during_the_wait(monkeypatch, work):
    """Do `work` once in a signal handler, while a call waits for its answer."""

    def wait(poller, seconds):
        if seconds and not waited:
            waited.append(seconds)
            signal.setitimer(signal.ITIMER_REAL, 0.01)
        return original(poller, seconds)

    original, waited = Poller.wait, []
    before = signal.signal(signal.SIGALRM, lambda _number, _frame: work())
    try:
        with monkeypatch.context() as patch:
            patch.setattr(Poller, "wait", wait)
            yield
    finally:
        signal.signal(signal.SIGALRM, before)
    assert waited


def test_signal_handler_may_pay_while_a_call_waits(standing_connection, monkeypatch):
    with standing_connection() as (client, server):
        paid, release = [], Event()

        def pay():
            paid.append(client.transfer("a", "b", 1))
            release.set()

        server.script(Hold(release))
        with during_the_wait(monkeypatch, pay):
            assert client.transfer("a", "b", 7).amount == 7
        assert [transfer.amount for transfer in paid] == [1]
        assert client.get_balance("b").balance == 8
        assert server.connections == 2, "the handler has a connection of its own"


def test_signal_handler_may_close_the_client_while_a_call_waits(standing_connection, monkeypatch):
    with standing_connection() as (client, server):
        server.script(Hold(Event()))
        with during_the_wait(monkeypatch, client.close), pytest.raises(OutcomeUnknown, match="closed"):
            client.transfer("a", "b", 7)


class FullSocket(socket):
    """Takes ten bytes at a time."""

    def send(self, data):
        return super().send(data[:10])


def test_full_socket_gets_the_whole_request(standing_connection, monkeypatch):
    monkeypatch.setattr(sockets, "socket", FullSocket)
    with standing_connection() as (client, server):
        assert client.transfer("a", "b", 7).amount == 7
        assert client.get_balance("b").balance == 7
        assert server.connections == 1


def test_call_waits_for_the_rest_of_a_frame_that_a_full_socket_did_not_take(standing_connection, monkeypatch):
    monkeypatch.setattr(sockets, "socket", FullSocket)
    with standing_connection() as (client, server):
        server.script(NeverAnswer())
        with pytest.raises(OutcomeUnknown):
            client.transfer("a", "b", 7, timeout_s=0.05)  # then it is cancelled, which takes more than ten bytes
        wait = Poller.wait
        with monkeypatch.context() as patch:
            patch.setattr(Poller, "wait", lambda poller, seconds: seconds > 0 and wait(poller, seconds))  # still full
            assert client.transfer("a", "b", 3).amount == 3
        assert server.connections == 1


def test_refusal_of_a_payment_in_a_signal_handler_is_not_that_of_the_interrupted_one(standing_connection, monkeypatch):
    with standing_connection() as (client, server):
        server.script(Hold(Event()))
        with during_the_wait(monkeypatch, lambda: client.transfer("a", "b", 10**9)), pytest.raises(OutcomeUnknown):
            client.transfer("a", "b", 7, tx_id="t", timeout_s=5)


def test_exception_of_a_signal_handler_reaches_the_program(standing_connection, monkeypatch):
    def stop():
        raise RuntimeError("stop")

    with standing_connection() as (client, server):
        server.script(Hold(Event()))
        with during_the_wait(monkeypatch, stop), pytest.raises(RuntimeError, match="stop"):
            client.transfer("a", "b", 7, timeout_s=5)


class DamagingSocket(socket):
    """Changes the last byte of the next read that brings data, when told to."""

    is_damaging = False

    def recv(self, size):
        data = super().recv(size)
        if data and DamagingSocket.is_damaging:
            DamagingSocket.is_damaging = False
            return data[:-1] + bytes([data[-1] ^ 1])
        return data


def test_damaged_answer_has_the_same_effect_with_and_without_the_core(standing_connection, monkeypatch):
    monkeypatch.setattr(sockets, "socket", DamagingSocket)
    seen = []
    for is_fast in (True, False):
        if not is_fast:
            monkeypatch.setattr(ClientCore, "idle_connection", lambda _core, _call: None)
        with standing_connection() as (client, server):
            DamagingSocket.is_damaging = True
            result = result_of(CALLS["transfer"], client)
            seen.append((repr(result).replace(server.address, "n1"), server.tx_id_counts, server.connections))
    assert seen[0] == seen[1]
    if server.tls is None:
        assert (result.ok, server.tx_id_counts) == (True, {"t": 2})
    else:  # a failure of TLS is not retried
        assert (result[0], server.tx_id_counts) == (OutcomeUnknown, {"t": 1})
