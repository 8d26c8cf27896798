"""What a repair does with the entries that handlers have added, once the operator has approved them."""

from unittest.mock import patch

import pytest

from bankd import errors, legs
from bankd.errors import Code, Refusal
from bankd.sql import Pending, calls
from bankd.sql.core.bank import Bank
from tests.sql.apps import balances_of, move, once, reason_of
from tests.sql.repair.support import DAY, EXPIRED, HOLD, PAIR, lines, lost_by_database

pytestmark = once


@pytest.fixture
def ask_about(app, ledger):
    """A function that loses the sale "a". Its handler adds a payment, and a repair asks about that."""

    def ask_about(payment, then=None):
        app.on("done", "sale", lambda session, tx, data: app.add(session, payment, tx_id="a:fee", then=then))
        app.outbox.on_lost("sale")(lambda tx: None)
        ledger.transfer("ann", "bob", 10, tx_id="a", labels={"bankd.outbox": "shop", "bankd.then": "sale"})
        [question] = app.outbox.repair().questions
        return question.detail

    return ask_about


def test_approval_outlasts_an_outage_and_a_failing_handler_is_asked_about(app, ask_about):
    tries = []
    app.on("done", "broken", lambda session, tx, data: tries.append(tx) or 1 / 0)
    ask_about(move("bob", "cy", 1), then="broken")
    with patch.object(Bank, "try_submit", side_effect=errors.Unavailable(Refusal(Code.UNAVAILABLE, "NO_LEADER", ""))):
        assert reason_of(Pending, app.outbox.repair, send_new=True) == "NO_LEADER"
    assert lines(app.outbox.repair(dry_run=True)) == ["send a:fee"]
    [step] = app.outbox.repair().steps
    assert (step.action, step.detail.startswith("it is still pending"), len(tries)) == ("ask", True, 1)


@pytest.mark.parametrize(
    ("fee", "detail", "follow_up"),
    [(1, "", "send a:fee:on_done"), (11, "it has ended with INSUFFICIENT_FUNDS", "ask a:fee:on_refused")],
)
def test_approval_covers_the_follow_up_of_a_payment_and_not_that_of_a_refusal(app, ask_about, fee, detail, follow_up):
    for outcome in "done", "refused":
        app.on(outcome, "next", lambda session, outcome, data: app.add(session, move("ann", "cy", 1)))
    ask_about(move("bob", "cy", fee), then="next")
    result = app.outbox.repair(send_new=True)
    assert (lines(result), result.steps[0].detail) == (["send a:fee", follow_up], detail)


def test_capture_of_an_expired_hold_is_announced_and_says_when_to_charge(app, ledger, ask_about):
    ledger.submit(HOLD, tx_id="h")
    ledger.clock.advance(2 * DAY)
    assert f"it will be refused, because {EXPIRED}" in ask_about([legs.capture("h", **PAIR)])
    for is_dry in True, False:
        assert f"{EXPIRED}; finish the repair; then" in str(app.outbox.repair(send_new=True, dry_run=is_dry))


def test_entry_that_was_cancelled_cannot_be_dismissed(app, ask_about):
    ask_about(move("bob", "cy", 1))
    app.outbox.cancel("a:fee")
    with pytest.raises(LookupError):
        app.outbox.dismiss("a:fee")


def test_refund_of_a_dismissed_payment_is_no_question_if_the_bank_has_that(app, ledger):
    ledger.transfer("ann", "bob", 10, tx_id="a", labels={"bankd.outbox": "shop"})
    app.outbox.check(), app.outbox.dismiss("a")
    app.promise("refund", calls.reverse_transaction("a"))
    app.promise("unsent")
    app.promise("its refund", calls.reverse_transaction("unsent"))
    assert lines(app.outbox.repair()) == ["leave refund", "leave unsent", "leave its refund", "check a"]


def test_process_without_the_handlers_can_dismiss_an_entry(app, ask_about):
    ask_about(move("bob", "cy", 1), then="note")
    app.new_outbox().dismiss("a:fee")
    assert (app.states()["a:fee"], app.notes()) == ("refused", [])


@pytest.mark.slow
def test_fee_beside_the_release_of_an_expired_hold_is_announced_and_counted(app, ledger, ask_about):
    ledger.submit(HOLD, tx_id="h")
    ledger.clock.advance(2 * DAY)
    assert f"it will be refused, because {EXPIRED}" in ask_about([legs.release("h", **PAIR), *move("ann", "cy", 7)])
    for is_dry in True, False:
        report = str(app.outbox.repair(send_new=True, dry_run=is_dry))
        assert f"{EXPIRED}; finish the repair; then" in report
        assert report.endswith("1 pending release or extension left out")


def test_follow_up_of_a_handler_that_adopt_runs_during_a_repair_waits_for_approval(app, ledger):
    app.on("done", "order", lambda session, tx, data: app.add(session, move("bob", "cy", 1)))
    with lost_by_database(app):
        app.pay("order", then="order")
    app.outbox.adopt("order")
    assert [question.tx_id for question in app.outbox.repair().questions] == ["order"]
    app.outbox.adopt("order", then="order")
    assert [question.tx_id for question in app.outbox.repair().questions] == ["order:on_done"]
    assert balances_of(ledger)["cy"] == 0
