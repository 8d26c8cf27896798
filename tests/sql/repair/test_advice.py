"""The question about a lost payment names its cause, the fix, and only the expired holds that matter."""

import pytest

from bankd import legs
from bankd.sql import calls
from bankd.sql.core.bank import Bank
from tests.sql.apps import balances_of, move, once, pay_unrecorded
from tests.sql.repair.support import DAY, EXPIRED, HOLD, PAIR, follow
from tests.sql.steps import overtaken

pytestmark = once

CHECK = [legs.check("ann", available_max=20)]
EXTENSION = legs.extend("h", 15, **PAIR)
SPENT = move("ann", "cy", 95, force=True)


@pytest.mark.parametrize(
    ("payment", "days", "meanwhile", "words", "names_hold"),
    [
        (CHECK, 2, [], "(fix the cause, and call repair again", True),
        (move("ann", "cy", 10), 2, SPENT, "(repeat the lost writes that no outbox has made", False),
        ([legs.capture("h", 50, **PAIR)], 2, SPENT, "otherwise lend the payer what is missing", True),
        ([legs.capture("h", 50, **PAIR)], 2, [legs.update("bob", ceiling=1)], "(raise the ceiling", True),
        ([legs.capture("h", 50, **PAIR)], 0, [legs.release("h", **PAIR)], "it would end differently now", False),
        ([EXTENSION, *CHECK], 0, [legs.release("h", **PAIR)], "its extension meets a hold that has", False),
        ([EXTENSION], 0, move("ann", "cy", 10), "it would end differently now", False),
    ],
    ids=["check", "spent", "spent hold", "ceiling", "released", "released before its extension", "spent extension"],
)
def test_question_fits_the_refusal(app, ledger, restore, payment, days, meanwhile, words, names_hold):
    ledger.submit(HOLD, tx_id="h")
    app.pay("a", payment)
    bank = restore(days, HOLD)
    if meanwhile:
        bank.submit(meanwhile)
    [question] = app.outbox.repair().questions
    assert words in question.detail
    assert question.detail.count(EXPIRED) == names_hold


def test_id_that_another_payment_has_taken_is_not_advised_to_be_paid_in_full(app, restore):
    app.pay("a")
    restore().transfer("ann", "bob", 4, tx_id="a")
    assert "first amounts [10], pay only what is missing" in str(app.outbox.repair())


def test_refusal_of_a_needed_pending_entry_is_not_advised_to_be_dismissed(app, ledger, restore):
    pay_unrecorded(app, ledger, {"p": move("ann", "bob", 10)})
    app.pay("a", move("bob", "cy", 10))
    bank = restore()
    with overtaken(app, Bank, "submit_many", lambda: bank.transfer("ann", "cy", 95)):
        [question] = app.outbox.repair().questions
    assert question.detail.startswith("a lost payment needs the money of this pending entry")
    assert (question.tx_id, "dismiss" in question.detail) == ("p", False)


def test_at_most_ten_expired_holds_are_named(app, ledger):
    for count in 10, 11:
        ledger.submit([legs.hold("ann", "bob", 1, expires_in=DAY)] * count, tx_id=f"h{count}")
        app.promise(f"bill{count}", calls.settle(f"h{count}", count))
    ledger.clock.advance(2 * DAY)
    details = [step.detail for step in app.outbox.repair().steps]
    assert [(text.count("has expired"), "so have others" in text) for text in details] == [(10, False), (10, True)]


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["handler fails", "overtaken", "handler has not run"])
@pytest.mark.parametrize("fee", [0, 2])
def test_only_a_payment_that_has_charged_gets_the_advice_to_refund_it(app, ledger, cause, fee):
    app.on("done", "refund", lambda session, tx, data: 1 / 0)
    app.outbox.on_lost("refund")(lambda tx: None)
    ledger.transfer("ann", "bob", 10, tx_id="order")
    refund = [*move("bob", "ann", 10, reverses="order"), *(move("ann", "cy", fee) if fee else [])]
    ledger.submit(refund, tx_id="back", labels={"bankd.outbox": "shop", "bankd.then": "refund"})
    if cause == "overtaken":
        app.pay("later", 1)
    elif cause == "handler has not run":
        app.pay("back", refund, then=None)
    [question] = app.outbox.repair().questions
    assert ("refund it" in question.detail) == bool(fee)
    if cause != "handler has not run":
        follow(app, "adopt('back')")
    if fee:
        ledger.reverse("back#2")
    else:
        assert "call dismiss('back')" in question.detail
        app.outbox.dismiss("back")
    assert (app.outbox.repair().ok, balances_of(ledger)["cy"]) == (True, 0)
