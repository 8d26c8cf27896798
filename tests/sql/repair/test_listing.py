"""A repair lists the orders whose handlers may have decided differently. test_twins.py shows that it misses none."""

from datetime import UTC, datetime, timedelta
from itertools import count
from unittest.mock import patch

import pytest
import time_machine

from bankd import legs
from bankd.sql import calls
from bankd.sql.core import reviews
from tests.sql.apps import METADATA, BlockingApp, balances_of, move, on, once
from tests.sql.repair.support import DAY, follow, lines, lost_by_database
from tests.sql.steps import killed_at

AGREE = "the database and the bank agree"
ONE_TO_CHECK = f"{AGREE}; check by hand: 1 order whose handlers may have decided differently before the restore"
REFUNDED = "its handler has seen a refund; refunded by order:1:refund; paid under its id: order:1:royalty"
SKIPPED = "it was recorded without its handler"


@pytest.fixture(autouse=True)
def _handlers(app, ledger):
    """Both handlers follow the guide. An order pays cy a royalty, and its refund takes that back."""

    def deliver(session, tx, data):
        if tx.legs[0].reversed < tx.legs[0].amount:
            app.note(session, tx.tx_id)
            app.add(session, move("bob", "cy", 3), tx_id=f"{tx.tx_id}:royalty")

    def take_back(session, tx, data):
        if app.execute(session, "DELETE FROM notes WHERE note = :value RETURNING note", tx.legs[0].reverses):
            app.add(session, calls.reverse_transaction(f"{tx.legs[0].reverses}:royalty"))

    for name, handler in {"order": deliver, "refund": take_back}.items():
        app.on("done", name, handler)
        app.outbox.on_lost(name)(lambda tx: None)
    ledger.transfer("ann", "bob", 50)


def order(app):
    app.pay("order:1", then="order")
    app.outbox.flush()


def refund(app):
    """The entry that takes the royalty back stays pending."""
    app.pay("order:1:refund", calls.reverse_transaction("order:1"), then="refund")


def listed(result):
    return {step.tx_id: step.detail for step in result.steps if step.action == "check"}


def test_refunded_order_is_listed_once_and_nothing_is_shipped(app, ledger):
    with lost_by_database(app):
        order(app), refund(app)
    assert str(result := app.outbox.repair()).splitlines() == [
        "adopt   order:1  with the handler 'order', which sees its later refund",
        "adopt   order:1:royalty",
        "adopt   order:1:refund  with the handler 'refund'",
        f"check   order:1  {REFUNDED}",
        "in all: 3 adopt, 1 check",
        ONE_TO_CHECK,
    ]
    assert (result.ok, app.notes(), balances_of(ledger)["cy"], str(app.outbox.repair())) == (True, [], 3, AGREE)


@on("blocking-sqlite", "async-asyncpg", "django-psycopg", "blocking-psycopg2")
def test_orders_with_payments_under_their_ids_come_first(app, ledger):
    app.outbox.on_lost("note")(lambda tx: None)
    with lost_by_database(app):
        app.pay("o_1", 1), app.pay("ö%", 1), app.pay("o:1", [*move("ann", "bob", 2), *move("ann", "bob", 2)])
        for tx_id in "o:1-fee", "o:1:part:a", "o:12", "o:1x", "O:1:fee", "ö%:fee", "öx:fee":
            app.pay(tx_id, 1, then=None)
        for tx_id in "o_1", "ö%", "o:1":
            app.pay(f"{tx_id}:undo", calls.reverse_transaction(tx_id), then=None)
    assert list(listed(app.outbox.repair()).items()) == [
        ("ö%", "its handler has seen a refund; refunded by ö%:undo; paid under its id: ö%:fee"),
        ("o:1", "its handler has seen a refund; refunded by o:1:undo; paid under its id: o:1-fee, o:1:part:a"),
        ("o_1", "its handler has seen a refund; refunded by o_1:undo"),
    ]


@once
def test_order_with_only_its_second_leg_refunded_is_listed_with_each_refund(app, ledger):
    app.outbox.on_lost("note")(lambda tx: None)
    with lost_by_database(app):
        second_leg = app.pay("cart", [*move("ann", "cy", 2), *move("ann", "bob", 5)]).legs[1]
    for tx_id in "back:1", "back:2":
        ledger.reverse(second_leg.tx_id, amount=1, tx_id=tx_id)
    assert listed(app.outbox.repair()) == {"cart": "its handler has seen a refund; refunded by back:1, back:2"}


@once
def test_each_line_names_all_causes_and_the_payments_made_before_the_next_order(app, ledger):
    with lost_by_database(app):
        order(app), app.pay("order:2", then="order"), app.outbox.flush()
    for tx_id in "order:1", "order:2":
        ledger.reverse(tx_id, amount=1, tx_id=f"{tx_id}:refund")
    app.pay("order:2", then="order"), app.promise("order:1", then="order")
    assert listed(app.outbox.repair()) == {
        "order:1": f"its handler has run after that of a later payment; {REFUNDED}",
        "order:2": REFUNDED.replace("order:1", "order:2"),
    }


@once
@pytest.mark.parametrize("story", ["not refunded", "handled before the backup", "has no handler"])
def test_order_whose_handler_has_the_same_input_is_not_listed(app, ledger, story):
    if story == "handled before the backup":
        order(app)
    app.outbox.on_lost(None)(lambda tx: None)
    with lost_by_database(app):
        app.pay("order:1", then=None) if story == "has no handler" else order(app)
        if story != "not refunded":
            ledger.reverse("order:1", amount=1)
    assert str(app.outbox.repair()).endswith(AGREE)
    assert app.query("SELECT name FROM bankd_checkpoints") == [("check:shop:",)]


@once
def test_order_is_listed_if_a_deploy_has_changed_its_follow_up(app, ledger):
    app.on(
        "done",
        "sale",
        lambda session, tx, data: app.add(session, move("bob", "cy", fee), tx_id="fee-of-sale", stable_id=True),
    )
    app.outbox.on_lost("sale")(lambda tx: None)
    with lost_by_database(app):
        fee = 1
        app.pay("sale", then="sale"), app.pay("other"), app.outbox.flush()
    fee = 2
    assert not app.outbox.repair().ok  # It stops between the order and its follow-up.
    app.outbox.on_lost("note")(lambda tx: None)
    [(order_id, detail)] = listed(app.outbox.repair()).items()
    assert (order_id, balances_of(ledger)["cy"]) == ("sale", 1)
    assert detail.startswith("its follow-up fee-of-sale was added again with other legs")


@once
@pytest.mark.parametrize("call", ["dismiss", "adopt"])
@pytest.mark.parametrize("has_entry", [False, True])
@pytest.mark.parametrize("has_room", [False, True])
def test_order_that_is_given_up_is_listed_before_it_is_refunded(app, ledger, call, has_entry, has_room):
    labels = {} if has_room else {f"l{number}": "x" for number in range(15)}
    app.outbox.on_lost(None)(lambda tx: None)
    with lost_by_database(app):
        assert ("bankd.then" in app.pay("order:1", then="order", labels=labels).labels) == has_room
        app.outbox.flush()
    if has_entry:  # `adopt` would run the handler of an entry with the same legs.
        app.promise("order:1", 10 if call == "dismiss" else 11, then="order", labels=labels)
    app.outbox.check()
    getattr(app.outbox, call)("order:1")
    assert (SKIPPED in listed(app.outbox.repair())["order:1"], app.notes()) == (True, [])


@once
def test_line_says_that_a_skipped_handler_has_run_since(app):
    app.outbox.on_lost(None)(lambda tx: None)
    with lost_by_database(app):
        order(app)
    app.outbox.adopt("order:1")
    assert listed(app.outbox.repair()) == {"order:1": f"{SKIPPED}; paid under its id: order:1:royalty"}
    app.outbox.adopt("order:1", then="order")
    assert listed(app.outbox.repair())["order:1"].startswith(f"{SKIPPED}, which has run since;")


@once
@pytest.mark.parametrize("recorder", ["retry", "second adopt"])
def test_order_that_gets_another_handler_is_listed_as_recorded_without_its_own(app, recorder):
    with lost_by_database(app):
        app.pay("order:1", then="order")
    if recorder == "retry":
        app.pay("order:1", then="note")
    else:  # Both calls note the same cause.
        app.outbox.adopt("order:1"), app.outbox.adopt("order:1", then="note")
    assert (listed(app.outbox.repair()), app.notes()) == ({"order:1": SKIPPED}, ["order:1"])


@once
def test_refund_and_capture_whose_handlers_run_late_name_their_orders(app):
    order(app), app.pay("hold", [legs.hold("ann", "bob", 5)])
    with lost_by_database(app):
        refund(app), app.pay("bill", calls.settle("hold", 5))
    app.pay("later")
    app.outbox.adopt("order:1:refund", then="refund"), app.outbox.adopt("bill", then="note")
    late = "its handler has run after that of a later payment"
    assert listed(app.outbox.repair()) == {
        "order:1:refund": f"{late}; it refunds order:1",
        "bill": f"{late}; it acts on a hold placed by hold",
    }


@once
@pytest.mark.parametrize("recorder", ["retry", "adopt", "repair", "begin"])
def test_lost_order_that_is_added_again_after_a_later_one_is_listed(app, recorder):
    with lost_by_database(app):
        app.pay("first"), app.pay("second")
    app.pay("second"), app.promise("first", key="k")
    if recorder == "adopt":
        app.query("UPDATE bankd_outbox SET added_ns = 1")  # `adopt` depends on no clock.
        app.outbox.adopt("first", then="note")
    elif recorder == "retry":
        app.outbox.send("first")
    elif recorder == "begin":
        with app.begin("k"):
            assert app.notes() == ["first", "second"]
    assert listed(app.outbox.repair()) == {"first": "its handler has run after that of a later payment"}


@once
def test_lost_order_is_listed_even_if_the_client_itself_had_to_retry(app, faulty_ledger):
    with lost_by_database(app):
        app.pay("first"), app.pay("second")
    app.pay("second"), app.promise("first")
    app.client.faults.kill_leader()
    assert not app.outbox.send("first").repeated
    assert listed(app.outbox.repair()) == {"first": "its handler has run after that of a later payment"}


@once
def test_handler_that_runs_late_after_an_everyday_failure_is_not_listed(app, ledger):
    ledger.clock.advance(datetime.now(UTC) - ledger.clock.now + DAY)
    app.promise("first")
    with patch.object(app, "note", side_effect=ZeroDivisionError):
        app.outbox.flush()
    app.pay("second"), app.outbox.flush()
    assert (str(app.outbox.repair()), app.notes()) == (AGREE, ["first", "second"])


@once
def test_dismissed_payment_that_the_bank_has_lost_leaves_no_review(app, restore):
    app.pay("a", 50)
    restore().transfer("ann", "cy", 100)
    assert not app.outbox.repair().ok
    app.outbox.dismiss("a")
    assert app.query("SELECT name FROM bankd_checkpoints WHERE name LIKE 'review%'") == []


@once
def test_dismissed_order_that_both_stores_have_lost_is_not_listed(app, restore):
    with lost_by_database(app):
        app.pay("a")
    app.outbox.check(), app.outbox.dismiss("a")
    restore()
    assert str(app.outbox.repair()) == AGREE


@once
def test_order_is_listed_for_a_cause_that_only_a_newer_release_knows(app):
    app.pay("a")
    app.query("""INSERT INTO bankd_checkpoints VALUES ('review:new:a', '{"order_id": "a", "listed_ns": 0}')""")
    assert listed(app.outbox.repair()) == {"a": "a newer release has noted the cause 'new'"}


@once
def test_dismissed_conflict_with_another_callers_payment_is_not_listed(app, ledger):
    ledger.transfer("ann", "bob", 1, tx_id="taken")
    app.promise("taken"), app.outbox.flush(), app.outbox.dismiss("taken")
    assert str(app.outbox.repair()) == AGREE


@once
def test_list_is_repeated_until_every_outbox_is_ok_and_a_dry_run_changes_nothing(app, tmp_path):
    other = app.enter_context(BlockingApp(app.url.set(database=str(tmp_path / "other.db")), beside=app))
    METADATA.create_all(other.observer)
    with lost_by_database(app), lost_by_database(other):
        order(app), refund(app), other.pay("x")
    first = app.outbox.repair(other.outbox)
    assert (first.ok, listed(first)) == (False, {"order:1": REFUNDED})
    other.outbox.on_lost("note")(lambda tx: None)
    assert listed(app.outbox.repair(other.outbox, dry_run=True)) == {"order:1": REFUNDED}
    assert str(app.outbox.repair(other.outbox)).endswith(ONE_TO_CHECK)


@once
@pytest.mark.parametrize("recorder", ["worker", "retry", "adopt"])
@pytest.mark.parametrize("is_refunded", [True, False])
def test_order_that_was_recorded_between_the_restore_and_the_repair_counts(app, recorder, is_refunded):
    if recorder == "worker":
        app.promise("order:1", then="order")
    with lost_by_database(app):
        order(app)
        if is_refunded:
            refund(app)
    if recorder == "adopt":
        app.outbox.adopt("order:1", then="order")
    elif recorder == "retry":
        order(app)
    app.outbox.flush()
    assert str(app.outbox.repair()).endswith(ONE_TO_CHECK if is_refunded else AGREE)


def test_from_start_repeats_the_list_until_prune_deletes_what_was_listed_long_ago(app):
    with lost_by_database(app):
        order(app), refund(app)
    app.outbox.adopt("order:1", then="order")
    app.outbox.prune(keep=timedelta(0))  # It keeps what no repair has listed.
    with time_machine.travel("2020-03-04 05:06 +0000"):
        assert listed(app.outbox.repair()) == {"order:1": REFUNDED}
        app.outbox.prune(keep=DAY)
    again = app.outbox.repair(from_start=True)
    assert listed(again) == {"order:1": REFUNDED.replace(";", " (listed before, on 2020-03-04 05:06 UTC);", 1)}
    app.outbox.prune(keep=DAY)
    assert app.query("SELECT name FROM bankd_checkpoints ORDER BY name") == [("caller:",), ("check:shop:",)]


@once
def test_list_is_returned_and_repeated_if_the_database_fails_at_the_end(app, caplog):
    with lost_by_database(app):
        order(app), refund(app)
    with patch.object(reviews, "_SET_LISTED", "UPDATE gone SET value = :value WHERE name = :name"):
        assert listed(app.outbox.repair()) == {"order:1": REFUNDED}
    assert "lists the same orders again" in caplog.text
    assert listed(app.outbox.repair()) == {"order:1": REFUNDED}


@once
def test_entry_stays_pending_if_the_database_fails_to_write_its_review(app):
    app.promise("order:1", then="order")
    with lost_by_database(app):
        order(app), refund(app)
    app.query("CREATE TRIGGER fail BEFORE INSERT ON bankd_checkpoints BEGIN SELECT RAISE(ABORT, 'disk full'); END")
    assert (app.outbox.flush(), app.states()) == (False, {"order:1": "pending"})
    app.query("DROP TRIGGER fail")
    assert listed(app.outbox.repair()) == {"order:1": REFUNDED}


@pytest.mark.nightly
@pytest.mark.seeds
@once
def test_order_is_listed_after_a_kill_at_any_point(app):
    with lost_by_database(app):
        order(app), refund(app)
    dump, finished = app.dump(), None
    for point in count():
        app.restore(dump)
        with killed_at(point):
            finished = app.outbox.repair()
        if finished is not None:
            break
        assert listed(app.outbox.repair()) == {"order:1": REFUNDED}, point
    assert point > 50


@pytest.mark.slow
@once
@pytest.mark.parametrize("call", ["adopt", "dismiss"])
@pytest.mark.parametrize(
    ("payment", "undo"),
    [(10, calls.reverse_transaction("bad")), ([legs.hold("ann", "bob", 10)], calls.settle("bad", 0))],
    ids=["refund", "release"],
)
def test_advised_refund_or_release_turns_no_other_order_into_a_question(app, ledger, caplog, call, payment, undo):
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    app.outbox.on_lost("broken")(lambda tx: None)
    if call == "dismiss":
        app.promise("bad", payment, then="broken")
    with lost_by_database(app):
        app.promise("bad", payment, then="broken")
        app.outbox.flush()
        order(app)
    caplog.clear()
    assert "refund it and release its holds without a handler or a key" in str(app.outbox.repair())
    assert ("ZeroDivisionError" in caplog.text, "dismiss(" in caplog.text) == (True, False)
    follow(app, f"{call}('bad')")
    app.pay("undo", undo, then=None)
    assert lines(app.outbox.repair()) == ["adopt order:1", "record order:1:royalty", "check bad"]
    assert (app.notes(), ledger.get_balance("ann").available) == (["order:1"], 40)
