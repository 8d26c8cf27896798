"""A repair points out a follow-up of an order that was given up, whichever clock is ahead."""

from datetime import UTC, datetime

from tests.sql.apps import balances_of, move, once
from tests.sql.repair.support import DAY, lost_by_database

pytestmark = once


def test_advice_is_added_to_the_step_of_a_follow_up_with_a_handler(app, ledger):
    ledger.clock.advance(datetime.now(UTC) - ledger.clock.now + DAY)
    app.on("done", "order", lambda session, tx, data: None)
    app.outbox.on_lost("note")(lambda tx: None)
    with lost_by_database(app):
        app.pay("order", then="order"), app.pay("order:fee")
    assert "taken back" not in str(app.outbox.repair())
    app.outbox.adopt("order")
    step = app.outbox.repair().steps[0]
    assert step.detail.startswith("with the handler 'note'; the order order was recorded without its handler, so")


def test_follow_up_of_a_handler_that_adopt_runs_during_a_repair_waits_for_approval(app, ledger):
    app.on("done", "order", lambda session, tx, data: app.add(session, move("bob", "cy", 1)))
    with lost_by_database(app):
        app.pay("order", then="order")
    app.outbox.adopt("order")
    assert [question.tx_id for question in app.outbox.repair().questions] == ["order"]
    app.outbox.adopt("order", then="order")
    assert [question.tx_id for question in app.outbox.repair().questions] == ["order:on_done"]
    assert balances_of(ledger)["cy"] == 0
