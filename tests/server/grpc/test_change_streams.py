"""WatchChanges: every change once, in order, and as fast as the caller takes them."""

import grpc
import pytest

from bankd.errors import Code, Refusal
from bankd.pb import ledger_pb2
from bankd.server.grpc.change_streams import PATH, ChangeStreams
from bankd.server.http2.frames import WINDOW_BYTES_DEFAULT, ErrorCode, encode_reset, encode_window_update
from bankd.types import (
    ID_BYTES_MAX,
    LABELS_BYTES_MAX,
    LABELS_MAX,
    MEMO_BYTES_MAX,
    REFERENCE_BYTES_MAX,
    VELOCITY_LIMITS_MAX,
)
from bankd.wire.methods import Method
from tests.server.gateway.harness.calls import change_request, unpack
from tests.server.http2.http2_client import Client

pytestmark = pytest.mark.slow


def names(page):
    return [change.opened.account.id or change.transfer.client_tx_id for change in page.changes]


def test_a_watch_shows_what_was_there_and_what_comes(bank, name):
    bank.create(name, 100)
    bank.create(f"{name}-2")
    watch = bank.watch(account=name, after="0")
    page = next(watch)
    assert names(page) == [name]
    bank.transfer(name, f"{name}-2", 30, f"{name}-t1")
    page = next(watch)
    assert names(page) == [f"{name}-t1"]
    assert page.changes[0].transfer.balance == 70
    bank.transfer(name, f"{name}-2", 10, f"{name}-t2")
    assert names(next(watch)) == [f"{name}-t2"]
    watch.cancel()
    assert names(bank.changes(account=name, after=page.position)) == [f"{name}-t2"]


def test_a_watch_without_a_position_begins_now_and_says_where_that_is(bank, name):
    bank.create(name)
    watch = bank.watch(account=name)
    page = next(watch)
    assert names(page) == []
    bank.create(f"{name}-2", 5)
    bank.transfer(f"{name}-2", name, 5, f"{name}-t")
    assert names(next(watch)) == [f"{name}-t"]
    watch.cancel()
    assert names(bank.changes(account=name, after=page.position)) == [f"{name}-t"]


def test_a_watch_that_asks_for_suffixes_has_them_on_every_page(bank, name):
    bank.create(name, 100)
    bank.create(f"{name}-2")
    watch = bank.watch(account=name, after=bank.changes(with_suffix=True).position, with_suffix=True)
    pages = [next(watch)]
    for number in range(2):
        bank.transfer(name, f"{name}-2", 1, f"{name}-t{number}")
        pages.append(next(watch))
    watch.cancel()
    assert [names(page) for page in pages] == [[], [f"{name}-t0"], [f"{name}-t1"]]
    assert all(page.position[-15:].isalpha() for page in pages)


def test_a_watch_goes_on_after_a_position_whose_suffix_came_in_its_own_field(bank, name):
    bank.create(name, 100)
    after, suffix = bank.changes(with_suffix=True).position.split("-")
    watch = bank.watch(after=after, after_suffix=suffix, with_suffix=True)
    next(watch)
    bank.create(f"{name}-2")
    assert names(next(watch)) == [f"{name}-2"]
    watch.cancel()


@pytest.mark.parametrize(
    ("request_fields", "code", "reason"),
    [
        ({"after": "1.5"}, "INVALID_ARGUMENT", "POSITION_INVALID"),
        ({"after": "99999999"}, "OUT_OF_RANGE", "POSITION_UNKNOWN"),
        ({"after": "1-" + "b" * 15}, "OUT_OF_RANGE", "POSITION_UNKNOWN"),
        ({"account": "nobody"}, "NOT_FOUND", "ACCOUNT_NOT_FOUND"),
        ({"account": "@opening"}, "INVALID_ARGUMENT", "SYSTEM_ACCOUNT"),
        ({"limit": 1001}, "INVALID_ARGUMENT", "LIMIT_OUT_OF_RANGE"),
    ],
)
def test_a_watch_that_cannot_begin_says_why(bank, name, request_fields, code, reason):
    bank.create(name)
    for call in (lambda: next(bank.watch(**request_fields)), lambda: bank.changes(**request_fields)):
        with pytest.raises(grpc.RpcError) as caught:
            call()
        error = unpack(caught.value)
        assert (error.code.name, error.reason) == (code, reason)


class FakeBank:
    """Answers when a test says so."""

    def __init__(self):
        self.waiting = []
        self.asked = []

    def begin(self, method, body, timeout_s, answer, token, host, not_owner):
        assert method is Method.LIST_CHANGES
        self.asked.append(ledger_pb2.ListChangesRequest.FromString(body))
        self.waiting.append(answer)
        return lambda: self.waiting.remove(answer)

    def answer(self, position, size=0):
        changes = [{"position": position, "transfer": {"memo": "x" * size}}] if size else []
        page = ledger_pb2.ListChangesResponse(changes=changes, position=position)
        self.waiting.pop()(page.SerializeToString())


@pytest.fixture
def watched():
    """One watch of a caller that reads nothing."""
    bank, client = FakeBank(), Client()
    streams = ChangeStreams(bank, lambda: None, streams_max=2)
    client.service.methods = {path.encode(): method for path, method in streams.methods().items()}
    client.send(client.call(1, PATH, change_request(after="7").SerializeToString()))
    return bank, client


def test_the_next_page_is_asked_for_when_the_caller_has_taken_the_last_one(watched):
    """A slow caller costs the nodes nothing."""
    bank, client = watched
    bank.answer("8", 10)
    assert len(bank.waiting) == 1
    bank.answer("9", WINDOW_BYTES_DEFAULT)
    assert not bank.waiting, "the caller has not taken the page"
    client.send(encode_window_update(1, 10_000), encode_window_update(0, 10_000))
    assert [request.after for request in bank.asked] == ["7", "8", "9"]


def test_the_largest_page_ends_no_stream():
    """A call whose client has not taken UNSENT_BYTES_MAX fails, and would fail again at the same place."""
    bank, client = FakeBank(), Client()
    streams = ChangeStreams(bank, lambda: None, streams_max=2)
    client.service.methods = {path.encode(): method for path, method in streams.methods().items()}
    client.send(client.call(1, PATH, change_request(after="7", limit=1000).SerializeToString()))
    id_, numbers = "x" * ID_BYTES_MAX, dict.fromkeys(("amount", "index", "balance", "available"), 2**63 - 1)
    texts = {"memo": "x" * MEMO_BYTES_MAX, "reference": "x" * REFERENCE_BYTES_MAX, "reverses": id_}
    transfer = ledger_pb2.Transfer(client_tx_id=id_, source=id_, target=id_, missing=[id_] * 2, **texts, **numbers)
    labels = {f"{number:02}": "x" * (LABELS_BYTES_MAX // LABELS_MAX - 2) for number in range(LABELS_MAX)}
    update = {"kind": "update", "state": "no-credits", "floor": -1, "ceiling": -1, "account_labels": labels}
    transfer.MergeFrom(ledger_pb2.Transfer(labels=labels, caller="x" * 64, value_date="2026-11-30", **update))
    limit = {"direction": "out", "period": "month", "amount": 2**63 - 1, "count": 2**63 - 1, "utc_offset_minutes": 840}
    transfer.MergeFrom(ledger_pb2.Transfer(velocity={"limits": [limit] * VELOCITY_LIMITS_MAX}))
    transfer.target = transfer.reverses = ""  # an update has the most labels, but only one account
    largest = ledger_pb2.Change(position="9" * 53, transfer=transfer)
    page = ledger_pb2.ListChangesResponse(changes=[largest] * bank.asked[0].limit, position="9")
    bank.waiting.pop()(page.SerializeToString())
    client.take()
    assert not client.answers[1].ended


def test_a_wait_without_a_change_sends_nothing_and_goes_on_from_there(watched):
    bank, client = watched
    bank.answer("8", 10)
    client.take()
    sent = len(client.answers[1].data)
    bank.answer("12")
    bank.answer("15")
    client.take()
    assert bank.asked[-1].after == "15"
    assert len(client.answers[1].data) == sent


def test_a_connection_with_only_a_watch_may_give_way_to_others(watched):
    _bank, client = watched
    assert client.server.only_watches


def test_a_watch_that_its_caller_leaves_ends_the_call_to_the_node(watched):
    bank, client = watched
    client.send(encode_reset(1, ErrorCode.NO_ERROR))
    assert not bank.waiting


def test_a_watch_ends_with_the_error_of_the_nodes(watched):
    bank, client = watched
    bank.waiting.pop()(Refusal(Code.UNAVAILABLE, "NO_LEADER", "no leader", retryable=True))
    client.take()
    assert client.answers[1].fields["grpc-status"] == str(int(Code.UNAVAILABLE))
    assert not bank.waiting
