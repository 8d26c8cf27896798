"""What a sender does if another process, or its own client, has been there before it."""

from unittest.mock import patch

import pytest

from bankd import errors
from bankd.sql import Pending, calls
from bankd.sql.core.bank import Bank
from bankd.sql.core.outbox_tables import Entries
from tests.sql.apps import move, once, reason_of

pytestmark = once


def test_handler_sees_a_refund_although_the_response_does_not_say_that_it_is_repeated(app, ledger):
    app.on("done", "look", lambda session, tx, data: app.note(session, f"{tx.legs[0].reversed} refunded"))
    app.promise("a", then="look")
    first = ledger.submit(move("ann", "bob", 10), tx_id="a", labels={"bankd.outbox": "shop", "bankd.then": "look"})
    ledger.reverse("a", 3)
    app.pay("later", then=None)
    with patch.object(Bank, "try_submit", return_value=first):
        app.outbox.send("a")
    assert app.notes() == ["3 refunded"]


def test_refund_does_not_pass_a_sale_that_has_failed_before_it_was_paid(app, ledger):
    app.promise("sale")
    app.promise("refund", calls.reverse_transaction("sale"), then=None)
    assert reason_of(Pending, app.new_outbox().send, "refund") == "HANDLER_UNKNOWN"
    assert app.states() == {"sale": "pending", "refund": "pending"}


def test_call_without_legs_is_dismissed_as_a_conflict_if_its_id_is_paid(app, ledger):
    app.promise("a", calls.settle("missing", 1))
    ledger.transfer("ann", "bob", 1, tx_id="a")
    app.outbox.dismiss("a")
    assert (app.states(), reason_of(errors.IdConflict, app.outbox.send, "a")) == ({"a": "dismissed"}, "ID_CONFLICT")


def test_send_gives_its_own_outcome_if_the_entry_ahead_has_just_ended(app, ledger):
    """Under READ COMMITTED, a sender can read the queue before that commit, and the entry after it."""

    async def read_and_dequeue(entries, session, tx_id):
        if tx_id == "ahead":
            app.execute(session, "DELETE FROM bankd_queue WHERE entry = 1")
        return await read_send_context(entries, session, tx_id)

    app.pay("ahead", key="k")
    app.promise("own", key="k")
    app.query("INSERT INTO bankd_queue VALUES (1, 'k')")
    read_send_context = Entries.read_send_context
    with patch.object(Entries, "read_send_context", read_and_dequeue):
        assert (app.outbox.send("own").tx_id, app.notes()) == ("own", ["ahead", "own"])


def test_entry_of_release_0_6_0_needs_only_one_handler_of_its_name(app, ledger):
    app.on("refused", "warn", print)
    app.promise("a", then="warn")
    app.query("UPDATE bankd_outbox SET outcome = ''")
    assert reason_of(Pending, app.new_outbox().send, "a") == "HANDLER_UNKNOWN"
    assert app.outbox.send("a").ok


def test_conflict_names_its_id(app, ledger):
    app.promise("a")
    with pytest.raises(errors.IdConflict) as caught:
        app.promise("a", 11)
    assert caught.value.metadata["client_tx_id"] == "a"


@pytest.mark.parametrize("was_paid", [False, True])
def test_conflict_says_if_nothing_was_paid_under_the_id(app, ledger, was_paid):
    ledger.try_transfer("ann", "bob", 1 if was_paid else 10**9, tx_id="renewal:1")
    app.promise("renewal:1")
    with pytest.raises(errors.IdConflict) as caught:
        app.outbox.send("renewal:1")
    assert ("nothing was paid under this id" in str(caught.value)) is not was_paid
