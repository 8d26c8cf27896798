"""What stops every way to pay or to record an entry: a restored bank, another outbox, and a failure of a store."""

import logging
from datetime import timedelta
from unittest.mock import patch

import attrs
import pytest
import sqlalchemy as sa

from bankd import errors, legs
from bankd.errors import Code, Refusal
from bankd.sql import Pending, calls
from bankd.sql.core.outbox_tables import Entries
from bankd.sql.sqlalchemy import Outbox
from bankd.types import HoldState
from tests.sql.apps import balances_of, logged, move, once, reason_of, spend_from

pytestmark = once

LABELS = {"bankd.outbox": "shop"}


def begin(outbox, tx_id):
    with outbox.begin("k"):
        pytest.fail("the block must not run")


@pytest.mark.parametrize("call", [Outbox.send, Outbox.cancel, Outbox.dismiss, Outbox.adopt, begin])
def test_no_call_pays_or_records_an_entry_in_a_restored_bank(app, ledger, restored, call):
    app.pay("lost")
    app.promise("new", key="k")
    if call in (Outbox.dismiss, Outbox.adopt):  # They work only on what is paid.
        restored.submit(move("ann", "bob", 10), tx_id="new", labels=LABELS)
    app.client, rows = restored, [*restored.iter_transfers()]
    assert reason_of(errors.BankError, call, app.outbox, "new") == "BANK_BEHIND"
    assert (app.states(), [*restored.iter_transfers()]) == ({"lost": "done", "new": "pending"}, rows)


def test_bank_is_behind_although_another_client_has_paid_the_last_id_again(app, ledger, restored):
    app.pay("lost")
    app.pay("last")
    restored.submit(move("ann", "bob", 10), tx_id="last", labels=LABELS)
    app.client = restored
    assert (reason_of(Pending, app.pay, "new"), restored.get_transaction("new")) == ("BANK_BEHIND", None)


@pytest.mark.parametrize("column", ["bank_index", "bank_ns"])
def test_last_payment_must_be_in_the_log_entry_that_was_recorded(app, ledger, column):
    app.pay("last")
    app.query(f"UPDATE bankd_outbox SET {column} = {column} + 1")
    assert (reason_of(Pending, app.pay, "new"), ledger.get_transaction("new")) == ("BANK_BEHIND", None)


def test_nothing_is_adopted_from_a_restored_bank(app, ledger, restored):
    app.pay("lost")
    restored.submit(move("ann", "bob", 10), tx_id="forgotten", labels=LABELS)
    app.client = restored
    assert reason_of(Pending, app.outbox.adopt, "forgotten", then="note") == "BANK_BEHIND"
    assert app.notes() == ["lost"]


def test_sender_pays_into_the_bank_in_which_it_has_found_the_last_payment(app, ledger, restored):
    app.pay("last")
    app.promise("new", then=None)
    clients = iter([ledger, restored])
    assert Outbox(lambda: next(clients), app.sessions, name="shop").send("new").ok
    assert restored.get_transaction("new") is None


@pytest.mark.parametrize("call", [Outbox.send, Outbox.cancel, Outbox.dismiss, begin])
def test_no_call_pays_or_records_the_entry_of_another_outbox(app, ledger, call):
    app.promise("a", then=None, key="k")
    if call is Outbox.dismiss:
        ledger.submit(move("ann", "bob", 10), tx_id="a", labels=LABELS)
    rows = [*ledger.iter_transfers()]
    assert reason_of(errors.BankError, call, Outbox(ledger, app.sessions, name="other"), "a") == "OTHER_OUTBOX"
    assert (app.states(), [*ledger.iter_transfers()]) == ({"a": "pending"}, rows)


@pytest.mark.parametrize(
    ("kind", "reason", "code", "tries"),
    [
        (errors.NotAllowed, "PERMISSION_DENIED", Code.PERMISSION_DENIED, 2),
        (errors.NotAllowed, "UNAUTHENTICATED", Code.UNAUTHENTICATED, 1),
        (errors.Unavailable, "NO_LEADER", Code.UNAVAILABLE, 1),
        (errors.BankError, "BANK_BEHIND", Code.FAILED_PRECONDITION, 1),
        (errors.BankError, "CLIENT_CLOSED", Code.FAILED_PRECONDITION, 1),
    ],
)
def test_error_of_a_call_is_no_refusal_and_ends_a_flush_if_all_would_meet_it(
    app, ledger, caplog, kind, reason, code, tries
):
    app.promise("a")
    app.promise("b")
    undecided = attrs.evolve(ledger.try_submit(move("cy", "bob", 1)), error=kind(Refusal(code, reason, "for a test")))
    with patch.object(type(ledger), "try_submit", return_value=undecided) as submit:
        assert not app.outbox.flush()
    assert (submit.call_count, app.states(), app.notes()) == (tries, {"a": "pending", "b": "pending"}, [])
    assert [(record.getMessage().split(":")[0], record.exc_info) for record in caplog.records] == [
        (reason, None)
    ] * tries


@pytest.mark.parametrize(
    ("step", "states"), [("set_request", ["pending", "done"]), ("read_send_context", ["pending"] * 2)]
)
def test_locked_row_stops_only_its_entry_and_another_failure_of_the_database_all(app, ledger, caplog, step, states):
    app.promise("call", spend_from("an", "bob", 1))
    app.promise("legs")
    with patch.object(Entries, step, side_effect=sa.exc.OperationalError("", (), OSError())):
        assert not app.outbox.flush()
    assert ([*app.states().values()], ledger.get_transaction("call")) == (states, None)
    assert [line.split(":")[0] for line in logged(caplog, logging.ERROR)] == ["DATABASE_FAILED"]


def test_charge_waits_while_its_reservation_is_due(app, ledger):
    ledger.reserve(["ann"], "bob", 5, tx_id="job", expires_in=timedelta(hours=1))
    due = attrs.evolve(ledger.get_hold("job"), state=HoldState.DUE)
    with patch.object(type(ledger), "get_hold", return_value=due):
        assert reason_of(Pending, app.pay, "a", calls.settle("job", 7, beyond_hold=True)) == "HOLD_DUE"
    assert (app.outbox.flush(), balances_of(ledger)["bob"]) == (True, 7)


def test_call_of_a_newer_release_stays_pending(app, ledger):
    app.promise("a", spend_from("an", "bob", 1))
    app.query("UPDATE bankd_outbox SET request = replace(request, 'spend', 'new_call')")
    assert (reason_of(Pending, app.outbox.send, "a"), app.notes()) == ("ENTRY_TOO_NEW", [])


@pytest.mark.parametrize("name", ["NewRefusal", "Refusal", "TRY_LATER"])
def test_refusal_that_a_newer_release_has_recorded_stays_a_refusal(app, ledger, name):
    reason_of(errors.InsufficientFunds, app.pay, "a", 1000)
    app.query(f"UPDATE bankd_outbox SET outcome = replace(outcome, 'InsufficientFunds', '{name}')")
    assert reason_of(errors.TransferRefused, app.outbox.send, "a") == "INSUFFICIENT_FUNDS"


@pytest.mark.parametrize(
    ("payment", "own", "is_cancelled"),
    [
        (move("ann", "bob", 1), "bob", True),
        (move("ann", "bob", 1), "cy", False),
        (spend_from("an", "bob", 1), "an", True),
        (calls.reverse_transaction("sale"), "cy", True),
        (calls.settle("sale", 1), "cy", True),
        (calls.settle("missing", 1), "bob", True),
    ],
)
def test_tenant_cancels_through_an_account_that_is_near_the_entry(app, ledger, payment, own, is_cancelled):
    def as_tenant(client, steps, **options):
        if (steps[0].source or steps[0].target) != own:
            raise errors.NotAllowed(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "not your account"))
        return try_submit(client, steps, **options)

    ledger.submit(move("ann", "cy", 1), tx_id="sale")
    app.pay("last")
    app.promise("a", payment)
    try_submit = type(ledger).try_submit
    with patch.object(type(ledger), "try_submit", as_tenant):
        if is_cancelled:
            assert app.outbox.cancel("a")
        else:
            assert reason_of(Pending, app.outbox.cancel, "a") == "PERMISSION_DENIED"
    assert (app.states()["a"] == "refused", ledger.get_transaction("a") is not None) == (is_cancelled, is_cancelled)


@pytest.mark.parametrize(("code", "state"), [(Code.PERMISSION_DENIED, "refused"), (Code.UNAUTHENTICATED, "pending")])
def test_refused_call_ends_with_an_unused_id_only_if_no_retry_could_use_it_up(app, ledger, code, state):
    app.promise("a", calls.settle("missing", 1))
    with patch.object(type(ledger), "try_submit", side_effect=errors.NotAllowed(Refusal(code, code.name, "no"))):
        app.outbox.flush()
    assert app.states() == {"a": state}


def test_refused_or_cancelled_call_ends_although_its_tombstone_cannot_be_read(app, ledger):
    for tx_id in "ab":
        app.promise(tx_id, calls.settle("missing", 1))
    with patch.object(type(ledger), "get_transaction", return_value=None):
        assert (app.outbox.cancel("a"), app.outbox.flush()) == (True, True)
    assert app.notes() == ["CANCELLED", "HOLD_NOT_FOUND"]


def test_wrong_arguments_are_refused_and_store_nothing(app, ledger):
    app.on("refused", "only-refused", print)
    for kind, message, call in [
        (ValueError, "sets the label", lambda: app.promise("a", labels={"bankd.outbox": "other"})),
        (TypeError, "must be a Session", lambda: app.add(app.observer, [legs.open("dee")], tx_id="a")),
        (TypeError, "must be a Prefix", lambda: calls.spend(["ann"], "bob", 1)),
        (TypeError, "AtMost", lambda: calls.reserve({"ann": 1}, "bob", 1)),
        (errors.InvalidArgument, "amount", lambda: app.promise("a", calls.reverse_transaction("b", amount=0))),
        (ValueError, "no on_done handler", lambda: app.outbox.adopt("a", then="only-refused")),
        (TypeError, "takes other outboxes", lambda: app.outbox.resend("game")),
        (ValueError, "different names", lambda: app.outbox.resend(app.new_outbox())),
        (TypeError, "must be a timedelta", lambda: app.outbox.prune(keep=90)),
        (ValueError, "not be negative", lambda: app.outbox.prune(keep=timedelta(days=-1))),
        (errors.InvalidArgument, "prefix must be", lambda: app.outbox.check(prefix="\0")),
        (errors.InvalidArgument, "prefix must be", lambda: app.outbox.run(prefix="\0")),
    ]:
        with pytest.raises(kind, match=message):
            call()
    assert app.states() == {}
    assert app.promise("a", spend_from("b", "a", 1), key=list(map(str, range(100))), data="x" * 65_534)
