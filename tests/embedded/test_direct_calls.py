"""A call that is handed to the node as an object: it equals what the log decodes to, and keeps its deadline."""

from collections import Counter
from datetime import timedelta
from enum import StrEnum
from itertools import product
from math import inf
from random import Random
from types import SimpleNamespace

import attrs
import pytest

from bankd import open_bank
from bankd.client import NO_FLOOR, legs
from bankd.client.core.calls import transfer_row
from bankd.client.core.transactions import transaction_row
from bankd.client.drivers.clocks import real_monotonic
from bankd.core.ledger.core import Ledger
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.embedded.direct_calls import DirectCall, submit
from bankd.errors import InvalidArgument, Unavailable
from bankd.server.node.io.replies import Replies
from bankd.server.node.replica_driver.node import SHUTTING_DOWN
from bankd.types import LegKind
from bankd.wire.entries import decode_batch, encode_batch_head
from bankd.wire.requests import Write, decode_request
from bankd.wire.responses import encode_response
from tests.markers import marked


class Name(StrEnum):
    ANN = "ann"


def mostly(usual, rare):
    return [*usual * 10, *rare]


IDS = mostly([f"t{number}" for number in range(12)], ["", " ", "t1#1", "@t", "é", "x" * 110, "x" * 129, Name.ANN])
PAIRS = mostly(
    [("ann", "bob"), ("bob", "ann"), ("yen", "sen")],
    [("ann", "ann"), ("ann", "unknown"), ("@opening", "bob"), (" ann", "b b"), (Name.ANN, "bob"), ("", "bob")],
)
AMOUNTS = mostly([1, 7, 300], [0, -1, 2**63 - 1, 2**63])
CURRENCIES = mostly(["", "", "JPY"], ["USD", "jpy", "\n"])
TEXTS = mostly(["", "Tea"], ['"é€😀\\', "\0", "x" * 300, "\ud800", Name.ANN])
KINDS = mostly(["transfer", "transfer", "hold", "capture", "rest"], ["extend", "release"] * 3)
OPTIONS = {
    "transfer": [{}, {}, {"up_to": True}, {"force": True}, {"at_most": 0}, {"reverses": "t1"}, {"memo": "own"}],
    "hold": [{}, {"expires_in": timedelta(hours=1)}, {"expires_in": timedelta(days=7)}, {"expires_in": legs.NEVER}],
}
LABELS = mostly([None, None, {"order": "7", "a": Name.ANN}], [{"k": ""}, {"k": "\x1f"}])
OPENING = [
    legs.currency("JPY", exponent=0),
    legs.open("ann", floor=NO_FLOOR),
    legs.open("bob"),
    legs.open("yen", currency="JPY", floor=NO_FLOOR),
    legs.open("sen", currency="JPY"),
]


def draw_leg(choice):
    kind, pair, amount, currency = map(choice, (KINDS, PAIRS, AMOUNTS, CURRENCIES))
    if kind in ("transfer", "hold"):
        return getattr(legs, kind)(*pair, amount, currency=currency, **choice(OPTIONS[kind]))
    if kind in ("extend", "release"):
        return getattr(legs, kind)("held", amount, source=pair[0], target=pair[1], currency=currency)
    return legs.capture("held", None if kind == "rest" else amount, source=pair[0], target=pair[1], currency=currency)


def draw_call(choice):
    """Return the call of a single write, or None if the client would not make one."""
    tx_id, memo, reference = map(choice, (IDS, TEXTS, TEXTS))
    notes = choice([None, None, "2026-01-02"]), choice(LABELS)
    if choice([True, False]):
        texts = {"currency": choice(CURRENCIES), "reverses": choice(["", "", "t1"]), "reference": reference}
        return transfer_row(*choice(PAIRS), choice(AMOUNTS), tx_id, memo=memo, **texts).single_call()
    try:
        parts = [draw_leg(choice) for _ in range(choice([1, 1, 2, 3]))]
        return transaction_row(parts, tx_id, memo, reference, *notes).single_call()
    except InvalidArgument, ValueError:
        return None


def opened_ledger():
    ledger = Ledger()
    for index, (tx_id, parts) in enumerate({"open": OPENING, "held": [legs.hold("ann", "bob", 50)]}.items(), 1):
        row = transaction_row(parts, tx_id, "", "", None, None)
        assert row.read(*ledger.apply(index, index, [decode_request(row.method, row.body).command]))[0].ok
    return ledger


def described(result):
    return repr(attrs.asdict(result)), result.error and result.error.refusal


def compare_with_the_log(calls):
    """Apply the objects to one ledger, and their log entries to another. Yield each result."""
    live, restarted = opened_ledger(), opened_ledger()
    for call in filter(None, calls):
        if (command := call.direct_write.command()) is None:
            continue
        request, index = decode_request(call.method, call.body), live.applied_index + 1
        assert isinstance(request, Write)
        logged = decode_batch(encode_batch_head(index, CLUSTER_VERSION_NEWEST) + request.raw).commands
        assert [command] == list(logged)
        [outcome], [replayed] = live.apply(index, index, [command]), restarted.apply(index, index, logged)
        assert live.digest == restarted.digest
        response = encode_response(call.method, request, replayed)
        assert described(*call.result_of(outcome)) == described(*call.decode(response))
        yield from call.result_of(outcome)


@pytest.mark.parametrize("seeds", [4, *marked(pytest.mark.seeds, [200])])
def test_object_equals_what_the_log_decodes_to(seeds):
    endings = Counter()
    for random in map(Random, range(seeds)):
        calls = [draw_call(random.choice) for _ in range(20)]
        results = compare_with_the_log(calls + calls[:5])
        endings.update((type(result), result.ok, result.repeated) for result in results)
    assert len(endings) >= 6


@pytest.mark.parametrize(
    "change", [{"source": Name.ANN}, {"amount": True}, {"kind": "transfer"}, {"values": {"force": 1}}]
)
def test_leg_with_another_type_than_decoding_gives_travels_as_bytes(change):
    plain = legs.transfer("ann", "bob", 1)
    rows = [transaction_row([leg], "t", "", "", None, None) for leg in (plain, attrs.evolve(plain, **change))]
    assert [row.command() is None for row in rows] == [False, True]


def test_leg_with_one_account_travels_as_bytes():
    assert transaction_row([legs.open("ann", labels={"k": "v"})], "t", "", "", None, None).command() is None


@pytest.mark.slow
def test_node_decodes_no_direct_write_and_a_restart_gives_the_same_state(folder, monkeypatch):
    with open_bank(folder, timeout_s=60) as bank:
        bank.get_account("ann")  # The first call opens the connection.
        with monkeypatch.context() as patch:
            patch.delattr("bankd.server.node.tasks.session.decode_request")
            patch.setattr("bankd.client.drivers.sockets.INBOX_POLL_S", 60)
            bank.transfer("ann", "bob", 1, memo="Tea")
            bank.submit([legs.transfer("ann", "bob", 2), legs.hold("bob", "ann", 1)], reference="A-1")
        digest = bank.cluster.digest(0).digest
    with bank:
        assert bank.cluster.digest(0).digest == digest


def payment(tx_id, deadline_s):
    return DirectCall(transfer_row("ann", "bob", 1, tx_id).single_call(), deadline_s)


def test_call_whose_caller_has_given_up_is_not_run(folder, monkeypatch):
    now_s = real_monotonic()
    calls = {name: payment(name, now_s + left_s) for name, left_s in {"long ago": -9, "now": 0, "in time": 60}.items()}

    async def hand_in(node):
        with monkeypatch.context() as patch:
            patch.setattr("bankd.embedded.direct_calls.trio", SimpleNamespace(current_time=lambda: now_s))
            submit(node, calls.values())

    with open_bank(folder) as bank:
        bank._node.run_in_node(hand_in)
        assert calls["in time"].wait(60) is not None
        assert [row.tx_id for row in bank.iter_transfers("bob")] == ["in time"]
    assert calls["long ago"].wait(0) is calls["now"].wait(0) is None


@pytest.mark.parametrize("node", [None, SimpleNamespace(loop=SimpleNamespace(is_running=False))])
def test_call_for_a_node_that_has_ended_is_refused(node):
    submit(node, [call := payment("t", inf)])
    assert call.wait(0) is SHUTTING_DOWN


def test_bug_in_a_direct_call_ends_the_node(monkeypatch):
    with open_bank(":memory:") as bank:
        bank.create_account("ann")
        monkeypatch.setattr(DirectCall, "hand_in", lambda *_: 1 / 0)
        with pytest.raises(Unavailable, match="ZeroDivisionError"):
            bank.list_accounts()


@pytest.mark.slow
def test_a_page_of_rows_is_the_same_as_an_object_and_through_the_codec(tmp_path, age, monkeypatch):
    def all_pages(bank):
        for account, conditions in product([None, "ann", "yen"], [{}, {"newest_first": True}, {"reference": "r"}]):
            token = None
            while token != "":
                page = bank.list_transfers(account, kinds=list(LegKind), limit=4, page_token=token, **conditions)
                token = page.next_page_token
                yield (
                    attrs.evolve(page, age_ms=0),
                    [(attrs.asdict(row, recurse=False) | {"error": str(row.error)}) for row in page],
                )

    with open_bank(tmp_path) as bank:
        bank.submit(OPENING)
        texts = {"memo": "Thé", "reference": "r", "labels": {"job": "7"}, "value_date": "2026-01-02"}
        bank.submit([legs.transfer("ann", "bob", 9), legs.hold("ann", "bob", 50)], tx_id="both", **texts)
        bank.capture("both#2", 5, final=False)
        bank.release("both#2")
        bank.reverse("both#1", amount=2)
        bank.transfer("yen", "sen", 7, currency="JPY")
        bank.update_account("bob", state="no-debits", labels={"tier": "gold"})
        for source, target in [("bob", "ann"), ("ann", "unknown"), ("ann", "sen")]:
            bank.try_transfer(source, target, 1)
            bank.try_submit([legs.transfer("ann", "bob", 1), legs.transfer(source, target, 1)])
        bank.try_submit([legs.open("undone"), legs.transfer("undone", "ann", 1)])
        bank.cluster.snapshot()
        as_objects = [*all_pages(bank)]
        monkeypatch.setattr(DirectCall, "push_result", Replies.push_result)
        assert [*all_pages(bank)] == as_objects
    assert len(as_objects) > 20
