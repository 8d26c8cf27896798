"""A payment names its handler, and `check` lists a payment whose handler has not run."""

import logging
from datetime import timedelta

import pytest

from bankd import errors, legs
from bankd.sql import Findings, calls
from tests.sql.apps import balances_of, logged, move, once, reason_of

LISTED = Findings(unhandled=("a",))
OF_0_8_0 = {"bankd.outbox": "shop"}
HOLD = [legs.hold("ann", "bob", 10, expires_in=timedelta(hours=1))]


def adopt_without_handler(app, payment=10):
    dump = app.dump()
    app.pay("a", payment)
    app.restore(dump)
    app.outbox.adopt("a")


@once
def test_only_a_payment_with_an_on_done_handler_names_it(app, ledger):
    app.on("refused", "only-refused", print)
    app.on("done", "pass-on", lambda session, tx, data: app.add(session, move("bob", "cy", 1), labels=tx.labels))
    paid = [app.pay(f"{then}", then=then) for then in (None, "only-refused", "pass-on")]
    paid += [app.outbox.send("pass-on:on_done"), app.pay("refund", calls.reverse_transaction("None"))]
    assert [tx.labels.get("bankd.then") for tx in paid] == [None, None, "pass-on", None, "note"]


def test_payment_that_is_adopted_without_its_handler_is_listed_until_that_has_run(app, ledger):
    adopt_without_handler(app)
    assert not app.promise("a")  # A retry does not run the handler.
    app.outbox.prune(keep=timedelta(0))
    assert [app.outbox.check(), app.outbox.check(from_start=True), app.outbox.check().ok] == [LISTED, LISTED, False]
    app.outbox.adopt("a", then="note")
    assert (app.outbox.check(), app.notes(), balances_of(ledger)["bob"]) == (Findings(), ["a"], 10)
    assert app.query("SELECT name FROM bankd_checkpoints ORDER BY name") == [("check:shop:",), ("review:skipped:a",)]


@once
def test_payment_is_listed_also_if_the_check_has_read_it_before_it_was_adopted(app, ledger):
    dump = app.dump()
    app.pay("a")
    app.pay("later", then=None)
    app.restore(dump)
    for tx_id in app.outbox.check().only_in_bank:
        app.outbox.adopt(tx_id)
    assert (app.outbox.check(), str(app.outbox.check())) == (LISTED, "1 unhandled (a)")


@once
@pytest.mark.parametrize(
    ("payment", "act", "is_resolved"),
    [
        (10, lambda bank: bank.reverse("a", amount=1), True),
        (move("ann", "bob", 5) * 2, lambda bank: bank.reverse("a#2"), True),
        (10, lambda bank: bank.transfer("bob", "ann", 10), False),
        (HOLD, lambda bank: bank.release("a"), True),
        (HOLD * 2, lambda bank: bank.release("a#2", 1), True),
        (HOLD, lambda bank: bank.capture("a", 4), False),
        (HOLD, lambda bank: bank.reverse(bank.capture("a").tx_id, amount=1), True),
        (HOLD, lambda bank: bank.clock.advance(timedelta(hours=2)), False),
    ],
    ids=["refund", "refunded leg", "gift", "release", "released part", "capture", "refunded capture", "expiry"],
)
def test_any_refund_or_release_resolves_an_unhandled_payment(app, ledger, payment, act, is_resolved):
    adopt_without_handler(app, payment)
    assert app.outbox.check() == LISTED
    act(ledger)
    assert (app.outbox.check(), app.notes()) == (Findings() if is_resolved else LISTED, [])


def test_dismissed_payment_stays_paid_and_is_never_listed_or_handled(app, ledger):
    adopt_without_handler(app)
    app.outbox.dismiss("a")
    assert (app.outbox.check(), app.outbox.check(from_start=True)) == (Findings(), Findings())
    with pytest.raises(LookupError, match="was dismissed"):
        app.outbox.adopt("a", then="note")
    assert (app.outbox.send("a").ok, app.notes()) == (True, [])
    app.pay("handled")
    with pytest.raises(LookupError, match="not unhandled"):
        app.outbox.dismiss("handled")


@once
def test_another_handler_does_not_stand_for_the_named_one(app, ledger):
    app.on("done", "wrong", lambda session, tx, data: None)
    adopt_without_handler(app)
    app.outbox.adopt("a", then="wrong")
    assert app.outbox.check() == LISTED
    app.outbox.dismiss("a")
    assert app.outbox.check().ok


@once
def test_retry_without_the_handler_is_listed_also_after_a_resend(app, ledger, restored):
    dump = app.dump()
    app.pay("a")
    app.restore(dump)
    assert (app.pay("a", then=None).repeated, app.outbox.check()) == (True, LISTED)
    app.client = restored
    assert app.outbox.check() == Findings(only_in_sql=("a",))
    assert (app.outbox.resend(), app.outbox.check()) == (1, LISTED)


@once
@pytest.mark.parametrize("is_adopted", [False, True])
@pytest.mark.parametrize("is_call", [False, True])
def test_retry_of_a_payment_that_names_no_handler_is_no_conflict(app, ledger, is_call, is_adopted):
    ledger.transfer("ann", "bob", 20, tx_id="sale")
    ledger.reverse_transaction("sale", amount=5, tx_id="a", labels=OF_0_8_0)
    payment = calls.reverse_transaction("sale", amount=5) if is_call else move("bob", "ann", 5, reverses="sale")
    if is_adopted:
        app.outbox.adopt("a", then="note")
    assert app.pay("a", payment).repeated
    assert (app.notes(), app.outbox.check(), balances_of(ledger)["bob"]) == (["a"], Findings(), 15)


@once
def test_retry_of_a_refusal_that_names_no_handler_is_that_refusal_and_other_legs_are_a_conflict(app, ledger):
    for tx_id in "same", "other":
        ledger.try_submit(move("ann", "bob", 1000), tx_id=tx_id, labels=OF_0_8_0)
    assert reason_of(errors.BankError, app.pay, "same", 1000) == "INSUFFICIENT_FUNDS"
    assert reason_of(errors.BankError, app.pay, "other", 10) == "ID_CONFLICT"


@once
@pytest.mark.parametrize("labels", [{f"k{number}": "v" for number in range(15)}, {"k": "v" * 482}], ids=["16", "bytes"])
def test_payment_whose_labels_are_full_is_paid_without_the_name_and_warns_once(app, ledger, labels, caplog):
    assert [app.pay(tx_id, labels=labels).labels for tx_id in "ab"] == [labels | OF_0_8_0] * 2
    [warning] = logged(caplog, logging.WARNING)
    assert ("no room to name its handler 'note'" in warning, app.notes()) == (True, ["a", "b"])


@pytest.mark.slow
@once
def test_undo_and_late_charge_do_not_inherit_the_handler_and_its_label_displaces_no_other(app, ledger):
    app.pay("a", reference="wrong")
    ledger.undo(ledger.plan_undo(reference="wrong"))
    assert [row.labels for row in ledger.iter_transfers() if row.reverses] == [{}]
    labels = {f"k{number}": "v" for number in range(14)}
    for tx_id in "direct", "entry":
        app.pay(tx_id, HOLD, labels=labels)
    ledger.clock.advance(timedelta(hours=2))
    assert ledger.settle("direct", 5, beyond_hold=True, tx_id="excess").labels == labels
    charged = app.pay("charge", calls.settle("entry", 5, beyond_hold=True), labels={"own": "v"})
    assert charged.labels == {**labels, "own": "v", **OF_0_8_0}


@once
@pytest.mark.parametrize(("count", "state"), [(13, "partly refunded"), (14, "paid")])
def test_label_of_a_refund_leaves_the_handler_its_room_and_is_no_conflict_after_a_restore(app, ledger, count, state):
    app.pay("lunch", move("ann", "bob", 20) + move("bob", "cy", 6))
    refund, dump = calls.reverse_transaction("lunch", amount=6, payer="bob", legs=["lunch#2"]), app.dump()
    for _ in range(2):
        app.restore(dump)
        assert app.pay("r", refund, labels={f"k{n}": "v" for n in range(count)}).labels["bankd.then"] == "note"
    assert (ledger.get_payment("lunch").state, balances_of(ledger)["bob"]) == (state, 20)
