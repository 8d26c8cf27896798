"""A repair points out what a refunded order may have left behind, and its advice to refund holds up no other order."""

from datetime import UTC, datetime
from itertools import count
from unittest.mock import patch

import pytest

from bankd import legs
from bankd.sql import calls
from tests.sql.apps import METADATA, BlockingApp, balances_of, move, once
from tests.sql.repair.support import DAY, follow, lines, lost_by_database
from tests.sql.steps import killed_at

AGREE = "the database and the bank agree"
ADVICE = (
    "the order order:1 was refunded, so this payment may have to be taken back after the repair "
    "(first check in the payee's history whether it was already taken back in another way, such as by a transfer)"
)
ONE_TO_CHECK = f"{AGREE}; check by hand: 1 payment that may have to be taken back"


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


def pointed_out(result):
    return [step.tx_id for step in result.steps if ADVICE in step.detail]


def test_royalty_of_a_refunded_order_is_pointed_out_and_nothing_is_shipped(app, ledger):
    with lost_by_database(app):
        order(app), refund(app)
    assert str(result := app.outbox.repair()).splitlines() == [
        "adopt   order:1  with the handler 'order', which sees its later refund",
        "adopt   order:1:refund  with the handler 'refund'",
        f"adopt   order:1:royalty  {ADVICE}",
        "in all: 3 adopt",
        ONE_TO_CHECK,
    ]
    assert (result.ok, app.notes(), balances_of(ledger)["cy"]) == (True, [], 3)
    app.pay("back", calls.reverse_transaction("order:1:royalty"), then=None)
    assert (str(app.outbox.repair()), balances_of(ledger)) == (AGREE, {"ann": 50, "bob": 50, "cy": 0})


@once
def test_only_payments_under_the_orders_id_that_have_money_left_are_pointed_out(app, ledger):
    with lost_by_database(app):
        order(app)
        for tx_id in "order:1-fee", "order:1_tax", "order:1:part:a", "order:12", "order:12:fee", "order:1x":
            app.pay(tx_id, 2, then=None)
        for tx_id in "order:1/held", "order:1/released":
            app.pay(tx_id, [legs.hold("ann", "bob", 1)], then=None)
        app.pay("order:1:check", [legs.check("ann", balance_min=0)], then=None)
        ledger.transfer("ann", "bob", 1, tx_id="order:1:outside")
        ledger.release("order:1/released")
        ledger.reverse("order:1:part:a", amount=1)
        ledger.reverse("order:12")  # It has no handler that could have skipped.
        refund(app)
        app.outbox.flush()
    assert pointed_out(result := app.outbox.repair()) == [
        "order:1-fee",
        "order:1_tax",
        "order:1:part:a",
        "order:1/held",
    ]
    assert str(result).endswith(": 4 payments that may have to be taken back")


@once
def test_captured_hold_is_pointed_out_once_unless_its_capture_is_reversed(app, ledger):
    with lost_by_database(app):
        order(app)
        for hold, capture in {"order:1:a": "payout", "order:1:b": "reversed", "order:1:c": "order:1:paid"}.items():
            app.pay(hold, [legs.hold("ann", "bob", 1)], then=None)
            app.pay(capture, [legs.capture(hold, source="ann", target="bob")], then=None)
        ledger.reverse("reversed")
        refund(app)
    assert pointed_out(result := app.outbox.repair()) == ["order:1:royalty", "order:1:a", "order:1:paid"]
    assert f"order:1:a  its hold was captured by payout; {ADVICE}\n" in str(result)
    assert str(result).endswith(": 3 payments that may have to be taken back")


@once
@pytest.mark.parametrize(("refunded", "to_check"), [(10, ["order:1:share", "order:1:share:fee"]), (1, [])])
def test_follow_up_of_a_follow_up_is_pointed_out_with_it(app, ledger, refunded, to_check):
    def pay_share(session, tx, data):
        if tx.legs[0].reversed < tx.legs[0].amount:
            app.add(session, move("bob", "cy", 3), tx_id=f"{tx.tx_id}:share", then="share")

    def pay_fee(session, tx, data):
        app.add(session, move("bob", "cy", 1), tx_id=f"{tx.tx_id}:fee")

    for name, handler in {"sale": pay_share, "share": pay_fee}.items():
        app.on("done", name, handler)
        app.outbox.on_lost(name)(lambda tx: None)
    with lost_by_database(app):
        app.pay("order:1", 10, then="sale")
        app.outbox.flush()
        ledger.reverse("order:1", amount=refunded)
    assert pointed_out(app.outbox.repair()) == to_check


@once
@pytest.mark.parametrize("story", ["not refunded", "added again", "handled before the backup"])
def test_order_whose_handler_has_not_skipped_leaves_nothing_to_check(app, ledger, story):
    if story == "handled before the backup":
        order(app)
        ledger.clock.advance(datetime.now(UTC) - ledger.clock.now)  # The tip is later by the bank's clock, too.
    with lost_by_database(app):
        order(app)
        if story != "added again":
            app.pay("order:1:tip", 1, then=None)
        if story != "not refunded":
            ledger.reverse("order:1", amount=1)
    assert str(app.outbox.repair()).endswith(AGREE)


@once
@pytest.mark.parametrize("is_question_first", [False, True])
def test_last_run_points_out_what_an_earlier_run_has_recorded(app, is_question_first):
    app.promise("order:1", then="order")
    with lost_by_database(app):
        app.outbox.send("order:1")
        if not is_question_first:
            app.outbox.flush()
        app.pay("other")
        app.outbox.flush()
        refund(app)
    first = app.outbox.repair()
    assert (first.ok, pointed_out(first)) == (False, [] if is_question_first else ["order:1:royalty"])
    app.outbox.on_lost("note")(lambda tx: None)
    assert str(app.outbox.repair()).endswith(ONE_TO_CHECK)


@pytest.mark.slow
@once
def test_royalty_is_still_pointed_out_after_a_question_of_another_outbox(app, ledger, tmp_path):
    other = app.enter_context(BlockingApp(app.url.set(database=str(tmp_path / "other.db")), beside=app))
    METADATA.create_all(other.observer)
    with lost_by_database(app), lost_by_database(other):
        order(app), refund(app), other.pay("x")
    assert not app.outbox.repair(other.outbox).ok
    other.outbox.on_lost("note")(lambda tx: None)
    assert str(app.outbox.repair(other.outbox)).endswith(ONE_TO_CHECK)


@pytest.mark.slow
@once
def test_royalty_that_a_transfer_has_taken_back_gets_the_advice_to_check_first(app, ledger):
    with lost_by_database(app):
        order(app), ledger.reverse("order:1")
        app.pay("back", move("cy", "bob", 3), then=None)
    assert "first check in the payee's history" in str(app.outbox.repair())
    assert (
        [row.tx_id for row in ledger.iter_transfers(account="cy") if row.source == "cy"],
        balances_of(ledger)["cy"],
    ) == (["back"], 0)


@once
@pytest.mark.parametrize("is_refund_added", [False, True])
def test_royalty_of_a_dismissed_order_is_pointed_out_before_its_refund_is_paid(app, ledger, is_refund_added):
    app.outbox.on_lost(None)(lambda tx: None)
    app.promise("order:1", then="order")
    with lost_by_database(app):
        app.outbox.flush()
    with patch.object(app, "note", side_effect=ZeroDivisionError):
        follow(app, "dismiss('order:1')")
    if is_refund_added:
        app.promise("undo", calls.reverse_transaction("order:1"), then=None)
    *_, line, _, last = str(app.outbox.repair()).splitlines()
    assert line.startswith("adopt   order:1:royalty  the order order:1 was recorded without its handler, so if you")
    assert last == ONE_TO_CHECK


@pytest.mark.slow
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


def test_repair_from_the_start_lists_an_adopted_royalty_until_it_is_reversed(app, ledger):
    app.pay("order:0", then="order"), app.outbox.flush()
    ledger.reverse("order:0")  # Its royalty stays, too, but no restore has caused that.
    with lost_by_database(app):
        order(app), refund(app)
    app.outbox.repair()
    assert lines(app.outbox.repair()) == []
    again = app.outbox.repair(from_start=True)
    assert (pointed_out(again), str(again).endswith(ONE_TO_CHECK)) == (["order:1:royalty"], True)
    ledger.reverse("order:1:royalty")
    assert lines(app.outbox.repair(from_start=True)) == []


@pytest.mark.seeds
@once
def test_royalty_is_pointed_out_after_a_kill_at_any_point(app):
    with lost_by_database(app):
        order(app), refund(app)
    dump, finished = app.dump(), None
    for point in count():
        app.restore(dump)
        with killed_at(point):
            finished = app.outbox.repair()
        if finished is not None:
            break
        assert pointed_out(app.outbox.repair()) == ["order:1:royalty"], point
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
    assert lines(app.outbox.repair()) == ["adopt order:1", "record order:1:royalty"]
    assert (app.notes(), ledger.get_balance("ann").available) == (["order:1"], 40)


@pytest.mark.slow
@once
@pytest.mark.parametrize("story", ["paid", "reversed", "another payee", "only expired"])
@pytest.mark.parametrize("how", ["capture", "settle"])
def test_charge_after_the_expiry_of_a_follow_up_hold_is_pointed_out(app, ledger, how, story):
    """The hold reserves 5 for cy. Only a charge that belongs to that hold, and is still paid, needs a check."""
    hold = "order:1:share"
    with lost_by_database(app):
        order(app)
        ledger.reverse("order:1:royalty")
        app.pay(hold, [legs.hold("bob", "cy", 5, expires_in=DAY)], then=None)
        app.pay("other", [legs.hold("bob", "ann", 5, expires_in=DAY)], then=None)
        ledger.clock.advance(2 * DAY)
        is_own = story != "another payee"
        if how == "capture":  # The ledger does not validate the id of a hold that has ended.
            charge = [legs.capture(hold, 5, source="bob", target="cy" if is_own else "ann", beyond_hold=True)]
        else:
            charge = calls.settle(hold if is_own else "other", 5, beyond_hold=True)
        if story != "only expired":
            app.pay("payout", charge, then=None)
        if story == "reversed":
            ledger.reverse_transaction("payout")
        ledger.reverse("order:1")
    result = app.outbox.repair()
    assert (pointed_out(result), balances_of(ledger)["cy"]) == (([hold], 5) if story == "paid" else ([], 0))
    assert (f"{hold}  its hold was captured by payout" in str(result)) == (story == "paid")


@pytest.mark.slow
@once
@pytest.mark.parametrize(
    ("reverses", "share", "is_share_reversed", "to_check"),
    [
        pytest.param("deposit", 5, False, ["order:1:end", "order:1:end:tip"], id="returns a deposit and pays"),
        pytest.param("deposit", 5, True, ["order:1:end:tip"], id="its payment is reversed"),
        pytest.param("deposit", 0, False, [], id="only returns a deposit"),
        pytest.param("order:1", 5, False, [], id="refunds the order and keeps a fee"),
    ],
)
def test_follow_up_that_refunds_and_pays_is_pointed_out_unless_it_refunds_the_order(
    app, ledger, reverses, share, is_share_reversed, to_check
):
    app.on("done", "end", lambda session, tx, data: app.add(session, move("bob", "ann", 1), tx_id=f"{tx.tx_id}:tip"))
    app.outbox.on_lost("end")(lambda tx: None)
    ledger.transfer("ann", "bob", 10, tx_id="deposit")
    with lost_by_database(app):
        order(app)
        ledger.reverse("order:1:royalty")
        charge = move("ann", "cy", share) if share else []
        app.pay("order:1:end", [*move("bob", "ann", 10, reverses=reverses), *charge], then="end")
        app.outbox.flush()
        if is_share_reversed:
            ledger.reverse("order:1:end#2")
        if reverses == "deposit":
            ledger.reverse("order:1")
    assert pointed_out(app.outbox.repair()) == to_check
    assert balances_of(ledger)["cy"] == (0 if is_share_reversed else share)
