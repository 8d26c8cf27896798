"""The handlers' own promises: which calls there are, how many may wait together,
and what a bug in one of them costs.
"""

import logging

import pytest

from bankd.errors import Code
from bankd.pb import bank_pb2, ledger_pb2
from bankd.server.grpc.rpc_handlers import SERVICES, RpcHandlers
from bankd.server.http2.calls import Host
from bankd.wire.methods import Method


class FakeBank:
    """Answers when a test says so. A request that begins with "bug" meets one."""

    def __init__(self):
        self.answers = []
        self.forgotten = 0

    def begin(self, method, body, timeout_s, answer, token, host, not_owner):
        if body.startswith(b"bug"):
            raise ZeroDivisionError
        self.answers.append(answer)
        return self.forget

    def forget(self):
        self.forgotten += 1

    def answer_all(self):
        answers, self.answers = self.answers, []
        for answer in answers:
            answer(b"done")


class FakeCall:
    """One that a client made, and what it got: a message, or a status."""

    def __init__(self, token="", *, is_remote_plaintext=False):
        self.fields = {b"authorization": f"Bearer {token}".encode()} if token else {}
        self.is_remote_plaintext = is_remote_plaintext
        self.not_owner = None
        self.host = Host("127.0.0.1")
        self.timeout_s = None
        self.on_cancel = None
        self.got = None

    def answer(self, message):
        self.got = message

    def fail(self, status):
        self.got = status


@pytest.fixture
def bank():
    return FakeBank()


def make(handlers, method, body=b"", **caller):
    call = FakeCall(**caller)
    handlers.handle(method, call, body)
    return call


def test_every_call_of_both_services_is_served():
    published = [
        (service.full_name, method.name)
        for file in (bank_pb2.DESCRIPTOR, ledger_pb2.DESCRIPTOR)
        for service in file.services_by_name.values()
        for method in service.methods
        if not method.server_streaming  # test_change_streams.py
    ]
    assert [(service, method) for service, methods in SERVICES.items() for method in methods] == published
    assert len({method for methods in SERVICES.values() for method in methods.values()}) == len(published)


@pytest.mark.parametrize(
    ("first", "other"), [(Method.TRANSFER, Method.GET_BALANCE), (Method.GET_BALANCE, Method.TRANSFER)]
)
def test_a_call_beyond_the_bound_is_refused_and_finds_room_later(bank, first, other):  # K13, B1
    """Waiting writes take no place from reads, and waiting reads none from writes."""
    handlers = RpcHandlers(bank, in_flight_max=2)
    waiting = [make(handlers, method) for method in (first, first, other)]
    beyond = make(handlers, first).got
    assert beyond.code is Code.RESOURCE_EXHAUSTED
    assert b"OVERLOADED" in beyond.details
    assert b"RetryInfo" in beyond.details
    bank.answer_all()
    assert [call.got for call in waiting] == [b"done"] * 3
    assert make(handlers, first).got is None


def test_call_that_its_client_cancels_gives_its_place_back_once(bank):
    handlers = RpcHandlers(bank, in_flight_max=1)
    call = make(handlers, Method.TRANSFER)
    call.on_cancel()
    assert (bank.forgotten, handlers.waiting) == (1, {"writes": 0, "reads": 0})
    bank.answer_all()
    assert (call.got, handlers.waiting["writes"]) == (None, 0)


def test_one_caller_leaves_places_for_others(bank):
    handlers = RpcHandlers(bank, in_flight_max=9)
    waiting = [make(handlers, Method.TRANSFER, token="busy") for _ in range(8)]
    beyond = make(handlers, Method.TRANSFER, token="busy")
    waiting.append(make(handlers, Method.TRANSFER, token="other"))
    bank.answer_all()
    assert b"OVERLOADED" in beyond.got.details
    assert [call.got for call in waiting] == [b"done"] * 9


@pytest.mark.slow
def test_requests_that_wait_hold_a_bounded_number_of_bytes(bank):  # B1
    handlers = RpcHandlers(bank, in_flight_max=100, held_bytes_max=4)
    make(handlers, Method.SUBMIT_TRANSFERS, b"xxxxx")
    assert b"OVERLOADED" in make(handlers, Method.SUBMIT_TRANSFERS, b"x").got.details
    bank.answer_all()
    assert make(handlers, Method.SUBMIT_TRANSFERS, b"x").got is None


@pytest.mark.slow
def test_token_that_others_could_read_on_its_way_is_refused(bank):
    handlers = RpcHandlers(bank, in_flight_max=1)
    refused = make(handlers, Method.TRANSFER, token="bank_secret", is_remote_plaintext=True).got
    assert refused.code is Code.UNAUTHENTICATED
    assert "replace it" in refused.message
    assert make(handlers, Method.TRANSFER, token="bank_secret").got is None


@pytest.mark.slow
def test_bug_costs_its_own_call_and_is_logged_with_its_stack(bank, caplog):
    handlers = RpcHandlers(bank, in_flight_max=1)
    with caplog.at_level(logging.ERROR, "bankd.gateway"):
        answer = make(handlers, Method.TRANSFER, b"bug").got
    assert (answer.code, handlers.waiting["writes"]) == (Code.INTERNAL, 0)
    assert "ZeroDivisionError" in caplog.text
    assert "gateway" not in answer.message, "a node has the same handlers"


def test_only_a_call_for_changes_counts_as_a_watch(bank):
    handlers = RpcHandlers(bank, in_flight_max=10)
    assert [make(handlers, method).is_watch for method in (Method.LIST_CHANGES, Method.TRANSFER)] == [True, False]
