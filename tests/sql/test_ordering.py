"""A refund or a settlement waits for the entry that it names."""

from contextlib import suppress
from itertools import permutations, product

import pytest

from bankd import errors, legs
from bankd.sql import Pending, calls
from tests.markers import marked
from tests.sql.apps import balances_of, move, once, reason_of, reserve_from

HOLD = [legs.hold("ann", "bob", 30)]


def handled(app):
    """Register the handlers "log", and return the list of what they get."""
    outcomes = []
    app.on("done", "log", lambda session, tx, data: outcomes.append(tx.tx_id))
    app.on("refused", "log", lambda session, error, data: outcomes.append(error.reason))
    return outcomes


def begin(app):
    with app.begin("k"):
        pass


def test_cancelled_order_is_refunded_although_its_capture_is_queued_behind_the_refund(app, ledger):
    def capture(session, tx, data):
        app.add(session, [legs.capture("order", source="ann", target="bob")], tx_id="order:paid", then="log")

    outcomes = handled(app)
    app.on("done", "order", capture)
    app.promise("order", HOLD, then="order", key="k")
    app.promise("refund", calls.reverse_transaction("order:paid"), then="log", key="k")
    app.promise("order-again", 100, then="log", key="k")
    begin(app)
    assert (outcomes, balances_of(ledger)["bob"]) == (["order:paid", "refund", "order-again"], 100)


@once
@pytest.mark.parametrize("key", [None, "k"])
@pytest.mark.parametrize("start", ["a", "begin", *marked(pytest.mark.slow, ["named", "flush"])])
@pytest.mark.parametrize(
    ("named", "naming", "paid"),
    [
        (30, calls.reverse_transaction("named", amount=10, payer="ann"), 20),
        (reserve_from("an", "bob", 30), calls.settle("named", 20), 20),
        (HOLD, calls.settle("named", 40, beyond_hold=True), 40),
        (move("ann", "bob", 15) * 2, move("bob", "ann", 10, reverses="named#2"), 20),
        (HOLD, [legs.capture("named", 20, source="ann", target="bob")], 20),
        (HOLD, [legs.release("named", source="ann", target="bob")], 0),
    ],
    ids=["refund", "settle", "beyond hold", "reversing leg", "capture", "release"],
)
def test_named_entry_goes_first_whichever_call_sends_them(app, ledger, named, naming, paid, start, key):
    outcomes = handled(app)
    app.promise("a", naming, then="log", key="k")
    app.promise("named", named, then="log", key=key)
    {"flush": app.outbox.flush, "begin": lambda: begin(app)}.get(start, lambda: app.outbox.send(start))()
    assert app.outbox.send("a").ok
    assert (outcomes, balances_of(ledger)["bob"]) == (["named", "a"], paid)


@once
def test_refund_waits_for_the_handler_of_its_payment(app, ledger):
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    app.promise("sale", then="broken")
    app.promise("refund", calls.reverse_transaction("sale"))
    assert [reason_of(Pending, app.outbox.send, "refund") for _ in range(2)] == ["NOT_RECORDED"] * 2
    app.outbox.dismiss("sale")
    assert (app.outbox.send("refund").ok, balances_of(ledger)["ann"]) == (True, 100)


@pytest.mark.slow
@once
@pytest.mark.parametrize("key", [None, "k"])
def test_entries_that_name_each_other_or_themselves_are_refused_and_free_their_key(app, ledger, key):
    outcomes = handled(app)
    for tx_id, named in {"a": "b", "b": "c", "c": "a", "self": "self"}.items():
        app.promise(tx_id, calls.reverse_transaction(named), then="log", key=key)
    app.promise("last", then="log", key=key)
    assert app.outbox.flush(key)
    assert (len(outcomes), outcomes[0], outcomes[-1]) == (5, "TRANSFER_NOT_FOUND", "last")
    assert balances_of(ledger)["bob"] == 10


@pytest.mark.nightly
@once
@pytest.mark.seeds
def test_no_queue_lets_a_refund_overtake_and_the_other_entries_of_a_key_keep_their_order(app, ledger):
    """Every order of four entries, with two sets of keys, and with each entry as the one that a caller sends."""
    outcomes, empty = handled(app), app.dump()
    ledger.update_account("ann", floor=-10_000)
    key_sets = [(["k"],) * 4, (["j"], ["k"], [], ["j", "k"])]
    for number, (order, keys, start) in enumerate(product(permutations(range(4)), key_sets, range(4))):
        app.restore(empty)
        outcomes.clear()
        ids = sale, first, second, _ = [f"{name}{number}" for name in ("sale", "first", "second", "other")]
        payments = [2, *[calls.reverse_transaction(sale, amount=1)] * 2, 1]
        for place in order:
            app.promise(ids[place], payments[place], then="log", key=keys[place])
        with suppress(errors.TransferNotFound):
            app.outbox.send(ids[start])
        assert app.outbox.flush()
        assert sorted(outcomes) == sorted(ids), (order, keys, start)
        assert outcomes.index(sale) < min(outcomes.index(first), outcomes.index(second))
        if keys is key_sets[0]:
            assert [tx_id for tx_id in outcomes if tx_id != sale] == [ids[place] for place in order if place]


@pytest.mark.parametrize("start", ["send", "flush", "begin"])
def test_plain_refund_passes_a_failing_handler_whose_later_runs_see_it(app, ledger, start, caplog):
    def deliver(session, tx, data):
        seen.append([leg.reversed for leg in tx.legs])
        assert is_fixed

    seen, is_fixed = [], False
    app.on("done", "sale", deliver)
    app.promise("sale", move("ann", "bob", 27) + move("ann", "cy", 3), then="sale", key="item")
    app.promise("refund", calls.reverse_transaction("sale", account="bob"), then=None, key="k")
    app.promise("next", 90, key="k")
    {"send": lambda: app.outbox.send("next"), "flush": app.outbox.flush, "begin": lambda: begin(app)}[start]()
    assert app.states() == {"sale": "pending", "refund": "done", "next": "done"}
    assert "the handler of sale" in caplog.text
    is_fixed = True
    assert app.outbox.flush()
    assert (seen[0], seen[-1], balances_of(ledger)) == ([0, 0], [27, 0], {"ann": 7, "bob": 90, "cy": 3})
    assert app.outbox.check().ok


@once
def test_plain_refund_lets_a_sound_handler_run_first(app, ledger):
    app.on("done", "sale", lambda session, tx, data: app.note(session, str(balances_of(ledger)["bob"])))
    app.promise("sale", then="sale")
    app.pay("refund", move("bob", "ann", 10, reverses="sale"), then=None)
    assert (app.notes(), balances_of(ledger)["bob"]) == (["10"], 0)


@once
@pytest.mark.parametrize(
    ("sale", "later", "options"),
    [
        (10, calls.reverse_transaction("sale"), {"then": "note"}),
        (10, calls.reverse_transaction("sale"), {"then": None, "key": "k"}),
        (HOLD, calls.settle("sale", 20), {"then": None}),
    ],
    ids=["refund with a handler", "refund with the key", "settlement"],
)
def test_other_entries_wait_for_a_failing_handler_and_name_the_way_out(app, ledger, sale, later, options):
    runs = []
    app.on("done", "broken", lambda session, tx, data: runs.append(tx) or 1 / 0)
    app.promise("sale", sale, then="broken", key="k")
    with pytest.raises(Pending, match=r"'broken'.*dismiss\('sale'\)"):
        app.pay("later", later, **options)
    assert (len(runs), ledger.get_transaction("later")) == (1, None)
    app.outbox.dismiss("sale")
    assert app.outbox.send("later").ok


@once
def test_plain_refund_waits_for_an_unpaid_sale_behind_a_failing_handler(app, ledger):
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    app.promise("earlier", then="broken", key="k")
    app.promise("sale", key="k")
    assert reason_of(Pending, app.pay, "refund", calls.reverse_transaction("sale"), then=None) == "NOT_RECORDED"
    assert ledger.get_transaction("refund") is None


@once
def test_refund_that_has_passed_its_sale_is_sent_again_after_a_restore(app, ledger, restored):
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    app.promise("sale", then="broken")
    app.pay("refund", calls.reverse_transaction("sale", amount=4), then=None)
    app.client = restored
    app.outbox.resend()
    assert balances_of(restored) == {"ann": 94, "bob": 6, "cy": 0}


@once
def test_slow_first_sender_sees_the_refund_that_has_passed_it(app, ledger, monkeypatch):
    def deliver(session, tx, data):
        assert is_in_stock
        app.note(session, f"refunded {tx.legs[0].reversed}")

    def submit_slowly(*arguments, **options):
        nonlocal is_in_stock
        monkeypatch.undo()
        paid = type(app.client).try_submit(*arguments, **options)
        app.pay("refund", calls.reverse_transaction("sale"), then=None)
        is_in_stock = True
        return paid

    is_in_stock = False
    app.on("done", "sale", deliver)
    monkeypatch.setattr(type(app.client), "try_submit", submit_slowly)
    app.pay("sale", then="sale")
    assert app.notes() == ["refunded 10"]


@once
def test_payment_is_dismissed_although_a_refund_passes_it_meanwhile(app, ledger, monkeypatch):
    def refund_first(*arguments, **options):
        monkeypatch.undo()
        app.pay("refund", calls.reverse_transaction("sale"), then=None)
        return type(app.client).try_submit(*arguments, **options)

    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    assert reason_of(Pending, app.pay, "sale", then="broken") == "NOT_RECORDED"
    monkeypatch.setattr(type(app.client), "try_submit", refund_first)
    app.outbox.dismiss("sale")
    assert app.states() == {"sale": "done", "refund": "done"}
