"""Deploys and repairs, on banks in memory. A restored bank is a new one that has made only the first payments."""

import hashlib
import logging
from contextlib import ExitStack, nullcontext, suppress
from types import SimpleNamespace
from unittest.mock import patch
from uuid import uuid4

import pytest
import sqlalchemy as sa

from bankd import NEVER, AtMost, errors, legs, open_bank
from bankd.client import SyncBankClient
from bankd.errors import Code, Refusal
from bankd.sql import Findings, Pending, calls
from bankd.sql.core import requests, resending, worker
from bankd.sql.sqlalchemy import Mirror, Outbox
from tests.sql.apps import (
    METADATA,
    BlockingApp,
    balances_of,
    logged,
    move,
    on,
    once,
    open_accounts,
    pay_unrecorded,
    reason_of,
    reserve_from,
    spend_from,
)
from tests.waiting import wait_until


@once
def test_entry_waits_for_every_handler_that_add_knew(app, ledger):
    old = app.new_outbox()
    old.on_done("note")(lambda session, tx, data: None)
    app.promise("a", 1000)
    with pytest.raises(Pending, match=r"on_refused\('note'\).*retired"):
        old.send("a")
    assert ledger.get_transaction("a") is None
    old.on_refused("note")(lambda session, error, data: None)
    assert old.flush()


@once
def test_outbox_never_sends_or_resends_the_entries_of_another_name(app, ledger, restored):
    other = Outbox(lambda: app.client, app.sessions, name="other")
    app.promise("a", then=None)
    assert (reason_of(errors.BankError, other.send, "a"), reason_of(errors.BankError, other.cancel, "a")) == (
        "OTHER_OUTBOX",
        "OTHER_OUTBOX",
    )
    assert (other.flush(), ledger.get_transaction("a")) == (False, None)
    app.outbox.send("a")
    app.client = restored
    assert (reason_of(errors.BankError, other.resend), restored.get_transaction("a")) == ("OTHER_OUTBOX", None)


@once
def test_refusal_is_logged_as_an_error_only_if_no_handler_or_caller_gets_it_in_time(app, ledger, caplog, monkeypatch):
    app.promise("asked", 1000, then=None)
    reason_of(errors.BankError, app.outbox.send, "asked")
    app.promise("begun", 1000, then=None, key="k")
    with app.begin("k"):
        pass
    app.promise("ahead", 1000, then=None, key="k")
    app.pay("behind", key="k")
    app.promise("handled", 1000)
    app.promise("flushed", 1000, then=None)
    app.promise("conflict")
    ledger.transfer("ann", "cy", 1, tx_id="conflict")
    app.outbox.flush()
    assert app.outbox.flush()
    assert [line.split()[0] for line in logged(caplog, logging.ERROR)] == ["conflict"]
    assert [line.split()[0] for line in logged(caplog, logging.WARNING)] == ["begun", "ahead", "handled", "flushed"]
    reason_of(errors.InsufficientFunds, app.outbox.send, "begun")
    monkeypatch.setattr(worker, "FETCH_NS", 0)
    dump, waits = app.dump(), []
    one_step = SimpleNamespace(is_set=lambda: waits, wait=waits.append)
    for report in app.outbox.flush, lambda: app.outbox.run(stop=one_step):
        caplog.clear()
        report()
        assert [line.split()[0] for line in logged(caplog, logging.ERROR) if "no handler" in line] == [
            "ahead",
            "flushed",
        ]
        caplog.clear()
        assert (app.outbox.flush(), caplog.records) == (True, [])
        app.restore(dump)


@once
@pytest.mark.parametrize("call", [calls.reverse_transaction("sale"), spend_from("an", "cy", 5)])
def test_cancelled_call_stays_cancelled_in_a_restored_database(app, ledger, call):
    app.pay("sale")
    app.promise("call", call)
    dump = app.dump()
    assert app.outbox.cancel("call")
    app.restore(dump)
    assert (reason_of(errors.BankError, app.outbox.send, "call"), balances_of(ledger)["ann"]) == ("CANCELLED", 90)


@pytest.mark.parametrize("order", [list, reversed])
def test_adopt_runs_each_handler_once_and_pays_no_follow_up_twice(app, ledger, order):
    def sell(session, tx, data):
        app.note(session, data)
        app.add(session, move("bob", "cy", 4), then="note")

    app.on("done", "sale", sell)
    dump = app.dump()
    app.pay("a", then="sale", data="sword")
    app.outbox.flush()
    app.restore(dump)
    forgotten = app.outbox.check().only_in_bank
    assert forgotten == ("a", "a:on_done")
    for tx_id in [*order(forgotten)] * 2:
        assert app.outbox.adopt(tx_id, then="sale" if tx_id == "a" else "note", data="sword").ok
    assert (app.outbox.flush(), app.outbox.check(), app.notes()) == (True, Findings(), ["a:on_done", "sword"])
    assert balances_of(ledger) == {"ann": 90, "bob": 6, "cy": 4}
    assert not app.promise("a")
    assert reason_of(errors.BankError, app.promise, "a", 11) == "ID_CONFLICT"


def repair_sales(app, dump):
    """Restore the database, and repair it as the manual says. A sale's id is the name of its handler."""
    app.restore(dump)
    for attempt in suppress(Pending), nullcontext():
        with attempt:
            for tx_id in app.outbox.check().only_in_bank:
                app.outbox.adopt(tx_id, then=None if ":" in tx_id else tx_id)
    app.outbox.flush()


@pytest.mark.slow
@once
@pytest.mark.parametrize("fee", [1, 1000])  # The bank refuses the second.
@pytest.mark.parametrize("is_in_backup", [False, True])
@pytest.mark.parametrize("is_follow_up_first", [False, True])
@pytest.mark.parametrize("fails_once", [None, "first", "fee", "second"])
def test_repair_runs_the_handlers_of_follow_ups_in_their_first_order(
    app, ledger, fee, is_in_backup, is_follow_up_first, fails_once
):
    handled, failing = [], []

    def step(name, then):
        def handler(session, outcome, data):
            if name in failing:
                raise TimeoutError(failing.pop())
            handled.append(name)
            if then:
                app.add(session, move("bob", "cy", fee), then=then, key="item")

        for outcome in "done", "refused":
            app.on(outcome, name, handler)

    for name, then in {"first": "fee", "fee": "tax", "tax": None, "second": None}.items():
        step(name, then)
    dump = app.dump()
    app.promise("first", then="first", key="item")
    dump = app.dump() if is_in_backup else dump
    with app.begin("item") if is_follow_up_first else app.transaction() as session:
        app.add(session, move("ann", "bob", 10), tx_id="second", stable_id=True, then="second", key="item")
    with app.begin("item"):
        pass
    order = ["first", "fee", "tax", "second"] if is_follow_up_first else ["first", "second", "fee", "tax"]
    assert handled == order
    handled.clear()
    failing.append(fails_once)
    repair_sales(app, dump)
    app.outbox.flush("item")
    app.outbox.flush()
    assert (handled, app.outbox.check()) == (order, Findings())


@once
def test_repair_reports_a_follow_up_that_loses_its_handler_to_a_changed_fee(app, ledger, caplog):
    app.on("done", "sale", lambda session, tx, data: app.add(session, move("bob", "cy", fee), then="note"))
    dump, fee = app.dump(), 4
    app.pay("sale", then="sale")
    app.outbox.flush()
    fee = 5
    repair_sales(app, dump)
    [error] = logged(caplog, logging.ERROR)
    assert error.startswith("sale:on_done is adopted without its handler 'note'")
    app.outbox.adopt("sale:on_done", then="note")
    assert (app.notes(), balances_of(ledger)["cy"]) == (["sale:on_done"], 4)


@pytest.mark.slow
@once
@pytest.mark.parametrize("wrong", [{"payment": 11}, {"then": None}, {"then": "broken"}])
@pytest.mark.parametrize("is_sent", [False, True])
def test_adopt_works_after_a_wrong_add_and_its_payment_can_be_resent(app, ledger, restored, wrong, is_sent):
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    dump = app.dump()
    app.pay("a", memo="hi")
    app.restore(dump)
    app.promise("a", memo="hi", key="k", **wrong)
    if is_sent:
        app.outbox.flush()
    app.outbox.adopt("a", then="note")
    assert (app.notes(), app.outbox.check(), app.query("SELECT * FROM bankd_queue")) == (["a"], Findings(), [])
    app.client = restored
    assert (app.outbox.resend(), balances_of(restored), app.notes()) == (1, balances_of(ledger), ["a"])


@once
@pytest.mark.parametrize(("given", "delivered"), [("right", "right"), (None, "added")])
def test_adopt_delivers_the_data_that_it_is_given_or_says_that_it_is_too_late(app, ledger, given, delivered):
    app.on("done", "sale", lambda session, tx, data: app.note(session, data))
    ledger.submit(move("ann", "bob", 10), tx_id="a", labels={"bankd.outbox": "shop"})
    app.promise("a", then="sale", data="added", key="k")
    for _ in range(2):
        assert app.outbox.adopt("a", then="sale", data=given).ok
    assert reason_of(errors.IdConflict, app.outbox.adopt, "a", then="sale", data="late") == "ID_CONFLICT"
    assert (app.notes(), app.query("SELECT * FROM bankd_queue"), balances_of(ledger)["bob"]) == ([delivered], [], 10)


@once
def test_adopt_refuses_what_is_not_its_open_payment(app, ledger):
    dump = app.dump()
    app.pay("dismissed")
    app.restore(dump)
    app.outbox.check()
    app.outbox.dismiss("dismissed")
    ledger.transfer("ann", "bob", 1, tx_id="foreign")
    ledger.try_submit(move("cy", "bob", 1), tx_id="refused", labels={"bankd.outbox": "shop"})
    for tx_id in ("dismissed", "foreign", "refused", "absent"):
        with pytest.raises(LookupError, match=tx_id):
            app.outbox.adopt(tx_id, then="note")
    assert app.notes() == []


@once
def test_handler_leaves_out_one_id(app, ledger):
    def pay_on(session, tx, data):
        app.add(session, move("bob", "cy", 1))
        with pytest.raises(ValueError, match=r"tx\.tx_id"):
            app.add(session, move("bob", "cy", 1))
        app.add(session, move("bob", "cy", 1), tx_id=f"fee:{tx.tx_id[:100]}", stable_id=data)

    app.on("done", "pay", pay_on)
    app.pay("a", then="pay", data=False)
    app.pay("x" * 128, then="pay", data=True)
    assert (app.outbox.flush(), balances_of(ledger)["cy"]) == (True, 4)
    with pytest.raises(TypeError, match="needs a tx_id"):
        app.promise(None)
    with pytest.raises(TypeError, match=r"str\(value\)"):
        app.promise("b", data=uuid4())


@once
def test_dismiss_frees_a_paid_entry_whose_handler_cannot_succeed(app, ledger):
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    app.promise("a", then="broken", key="k")
    with pytest.raises(LookupError, match="call cancel"):
        app.outbox.dismiss("a")
    assert reason_of(errors.BankError, app.outbox.send, "a") == "NOT_RECORDED"
    app.outbox.dismiss("a")
    for then in "broken", "note", None:
        with pytest.raises(LookupError, match="was dismissed"):
            app.outbox.adopt("a", then=then)
    app.pay("b", key="k")
    assert (app.outbox.send("a").ok, app.outbox.check(), balances_of(ledger)["bob"]) == (True, Findings(), 20)


@once
def test_dismiss_records_only_what_the_bank_has_paid_as_the_entry_says(app, ledger, restored):
    app.promise("call", spend_from("an", "bob", 5), key="k")
    dump = app.dump()
    app.outbox.send("call")
    app.restore(dump)
    app.promise("refused", 1000)
    app.promise("other-legs", 11)
    for tx_id, amount in {"refused": 1000, "other-legs": 1}.items():
        ledger.try_submit(move("ann", "bob", amount), tx_id=tx_id, labels={"bankd.outbox": "shop"})
    for tx_id in "call", "other-legs":
        app.outbox.dismiss(tx_id)
    for tx_id in "call", "refused", "absent":
        with pytest.raises(LookupError):
            app.outbox.dismiss(tx_id)
    assert (app.states(), app.notes()) == ({"call": "done", "refused": "pending", "other-legs": "dismissed"}, [])
    app.client = restored
    assert (app.outbox.resend(), balances_of(restored)["bob"]) == (1, 5)


@once
@pytest.mark.parametrize("labels", [{}, {"bankd.outbox": "shop"}])
@pytest.mark.parametrize("call", [calls.reverse_transaction("sale"), spend_from("an", "bob", 5)])
def test_dismiss_does_not_take_another_payment_for_that_of_a_call(app, ledger, call, labels):
    app.pay("sale")
    ledger.transfer("ann", "cy", 7, tx_id="a", labels=labels)
    app.promise("a", call, key="k")
    app.outbox.dismiss("a")
    assert reason_of(errors.IdConflict, app.outbox.send, "a") == "ID_CONFLICT"
    assert (app.states()["a"], app.query("SELECT * FROM bankd_queue")) == ("dismissed", [])
    assert balances_of(ledger) == {"ann": 83, "bob": 10, "cy": 7}


@once
def test_adopt_lets_a_pending_entry_keep_its_handler_and_runs_no_second_one(app, ledger):
    app.on("done", "other", lambda session, tx, data: app.note(session, "other"))
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    app.promise("broken", then="broken")
    pay_unrecorded(app, ledger, {"a": move("ann", "bob", 1) * 2})
    assert reason_of(errors.IdConflict, app.outbox.adopt, "a", then="other") == "ID_CONFLICT"
    assert app.outbox.adopt("a").ok
    with pytest.raises(LookupError, match="only a leg: adopt a"):
        app.outbox.adopt("a#1")
    reason_of(Pending, app.outbox.send, "broken")
    assert reason_of(Pending, app.outbox.adopt, "broken") == "NOT_RECORDED"
    assert (app.notes(), app.states()["broken"]) == (["a"], "pending")


@once
def test_handler_that_runs_again_adds_its_adopted_call_without_a_conflict(app, ledger):
    refund = calls.reverse_transaction("a", amount=4)
    app.on("done", "sale", lambda session, tx, data: app.note(session, str(app.add(session, refund))))
    dump = app.dump()
    app.pay("a", then="sale")
    app.outbox.flush()
    app.restore(dump)
    app.outbox.adopt("a:on_done")
    app.outbox.adopt("a", then="sale")
    assert (app.notes(), app.outbox.flush(), balances_of(ledger)["bob"]) == (["False"], True, 6)


@once
@pytest.mark.parametrize(
    ("payment", "other"),
    [
        (calls.reverse_transaction("sale", amount=2), calls.reverse_transaction("sale", amount=1)),
        (calls.reverse_transaction("sale"), calls.reverse_transaction("missing")),
        (spend_from("a", "bob", 5), spend_from("a", "cy", 5)),
        (reserve_from("a", "bob", 5), spend_from("a", "bob", 5)),
        (calls.settle("job", 7), calls.settle("job", 8)),
        (calls.settle("job", 15, beyond_hold=True), calls.settle("job", 16, beyond_hold=True)),
        ([legs.release("job", source="ann", target="bob")], move("ann", "bob", 1)),
        (legs.waterfall("ann", [AtMost("bob", 2), "cy"], 5), move("ann", "bob", 5)),
    ],
)
def test_retry_of_an_adopted_entry_gets_its_outcome_and_only_another_call_is_a_conflict(app, ledger, payment, other):
    ledger.reserve(["ann"], "bob", 10, tx_id="job")
    ledger.transfer("ann", "bob", 3, tx_id="sale")
    dump = app.dump()
    first = app.pay("a", payment, memo="hi")
    ledger.create_account("amy", initial_balance=50)
    app.restore(dump)
    app.outbox.adopt("a", then="note")
    rows = [*ledger.iter_transfers()]
    assert not app.promise("a", payment, memo="hi")
    assert app.outbox.send("a") == first
    assert reason_of(errors.IdConflict, app.promise, "a", other, memo="hi") == "ID_CONFLICT"
    assert (app.notes(), [*ledger.iter_transfers()]) == (["a"], rows)


def test_retry_of_an_adopted_call_is_pending_while_the_bank_cannot_compare_it(app, ledger):
    call, dump = spend_from("an", "bob", 5), app.dump()
    app.pay("a", call)
    app.restore(dump)
    app.outbox.adopt("a")
    assert not app.promise("a", call)
    app.query("UPDATE bankd_outbox SET bank_ns = 1")  # as if another bank had paid it
    assert reason_of(Pending, app.promise, "a", call) == "BANK_BEHIND"


@once
@pytest.mark.parametrize(
    "call",
    [
        spend_from("dee", "bob", 5),
        calls.reverse_transaction("later"),
        calls.settle("later", 1),
        calls.reverse_transaction("x" * 128),
    ],
    ids=["spend", "refund", "settle", "long error"],
)
def test_call_that_was_refused_without_legs_stays_refused_in_a_restored_database(app, ledger, call):
    app.promise("a", call)
    dump = app.dump()
    with pytest.raises(errors.BankError) as first:
        app.outbox.send("a")
    ledger.create_account("dee", initial_balance=5)
    ledger.transfer("ann", "bob", 5, tx_id="later")
    app.restore(dump)
    balances = balances_of(ledger)
    with pytest.raises(type(first.value)) as again:
        app.outbox.send("a")
    assert again.value.refusal == first.value.refusal
    assert (app.notes(), balances_of(ledger), app.outbox.check()) == ([first.value.reason], balances, Findings())


@once
def test_error_that_is_too_long_for_a_tombstone_keeps_its_class_and_its_figures(app, ledger):
    metadata = {"needed": "5", "source": "é" * 200}
    error = errors.InsufficientFunds(Refusal(Code.FAILED_PRECONDITION, "NO", "x" + "é" * 200, metadata=metadata))
    app.promise("a", spend_from("an", "bob", 5))
    dump = app.dump()
    with patch.object(requests, "plan", side_effect=error), pytest.raises(errors.InsufficientFunds) as first:
        app.outbox.send("a")
    app.restore(dump)
    with pytest.raises(errors.InsufficientFunds) as again:
        app.outbox.send("a")
    assert (first.value.metadata, again.value.metadata) == (metadata, {"needed": "5"})


@once
def test_lone_resend_names_the_joint_one_and_a_loan_repairs_what_it_has_spoiled(app, ledger, restored, tmp_path):
    with BlockingApp(app.url.set(database=str(tmp_path / "game.db"))) as game:
        METADATA.create_all(game.observer)
        game.outbox = Outbox(lambda: app.client, game.sessions, name="game")
        game.pay("1", move("ann", "bob"), then=None)
        game.pay("2", move("bob", "ann"), then=None)
        app.pay("3", move("ann", "cy"))
        game.pay("4", move("cy", "bob"), then=None)
        app.pay("5", move("bob", "cy"))
        app.client = restored
        with pytest.raises(errors.BankError, match=r"5 cannot be resent.*outbox\.resend\(other\)"):
            app.outbox.resend()
        with pytest.raises(errors.BankError, match=r"1 cannot be resent.*one outbox alone.*transfer the missing"):
            app.outbox.resend(game.outbox)
        restored.create_account("lender", initial_balance=100)
        restored.transfer("lender", "ann", 100)
        assert app.outbox.resend(game.outbox) == 4
        restored.transfer("ann", "lender", 100)
        assert balances_of(restored) == {**balances_of(ledger), "lender": 100}


@once
@pytest.mark.parametrize(
    "call",
    [
        reserve_from("a", "bob", 5, expires_in=NEVER),
        calls.settle("job", 0),
        calls.settle("job", 7),
        calls.settle("job", 15, beyond_hold=True),
        calls.reverse_transaction("sale"),
    ],
)
def test_call_that_a_restored_database_sends_again_repeats_its_first_legs(app, ledger, call):
    ledger.reserve(["ann"], "bob", 10, tx_id="job")
    ledger.transfer("ann", "bob", 3, tx_id="sale")
    app.promise("a", call)
    dump = app.dump()
    first = app.outbox.send("a")
    ledger.create_account("amy", initial_balance=50)
    app.restore(dump)
    again = app.outbox.send("a")
    assert (again, again.repeated, app.notes()) == (first, True, ["a"])
    assert all(leg.expires_at is None for leg in first.legs if leg.kind == "hold")


@once
@pytest.mark.parametrize(("size", "is_hashed"), [(100, False), (101, True)])
def test_id_that_a_handler_leaves_out_names_the_outcome_and_hashes_a_long_stem(app, ledger, size, is_hashed):
    app.on("refused", "retry", lambda session, error, data: app.add(session, move("ann", "bob", 1)))
    reason_of(errors.InsufficientFunds, app.pay, tx_id := "x" * size, 1000, then="retry")
    stem = hashlib.sha256(tx_id.encode()).hexdigest()[:32] if is_hashed else tx_id
    assert [*app.states()] == [tx_id, f"{stem}:on_refused"]


@once
def test_check_from_the_start_finds_what_lies_before_its_checkpoint(app, ledger):
    app.pay("a")
    app.pay("b")
    assert app.outbox.check().ok
    app.query("DELETE FROM bankd_outbox WHERE tx_id = 'a'")
    assert (app.outbox.check().ok, app.outbox.check(from_start=True).only_in_bank) == (True, ("a",))


@once
def test_two_outboxes_resend_in_batches_and_in_the_order_of_the_log(app, ledger, restored, tmp_path, monkeypatch):
    monkeypatch.setattr(resending, "BATCH_LEGS", 4)
    with BlockingApp(app.url.set(database=str(tmp_path / "game.db"))) as game, open_bank(":memory:") as again:
        METADATA.create_all(game.observer)
        game.outbox = Outbox(lambda: app.client, game.sessions, name="game")
        for number in range(4):
            app.pay(f"there{number}", move("ann", "bob", 100), then=None)
            game.pay(f"back{number}", move("bob", "ann", 100), then=None)
        order = [row.tx_id for row in ledger.iter_transfers()]
        open_accounts(again)
        for app.client in (restored, again):
            with patch.object(type(again), "submit_many", autospec=True, side_effect=type(again).submit_many) as sent:
                assert (app.outbox.resend(game.outbox), sent.call_count) == (8, 2)
            assert [row.tx_id for row in app.client.iter_transfers()] == order
        with pytest.raises(ValueError, match="same client"):
            app.outbox.resend(Outbox(ledger, game.sessions, name="game"))


@once
def test_outbox_and_mirror_use_only_the_public_methods_of_the_client(app, ledger):
    class Wrapper(SyncBankClient):
        """It has no driver of its own, so a read that bypasses these methods fails."""

        def __init__(self):
            for name in dir(SyncBankClient):
                if not name.startswith("_") and callable(getattr(SyncBankClient, name)):
                    setattr(self, name, getattr(app.client, name))

    outbox = Outbox(Wrapper(), app.sessions, name="shop")
    for tx_id, call in {
        "reserved": reserve_from("an", "bob", 2),
        "charged": calls.settle("reserved", 3, beyond_hold=True, force=True),
        "refunded": calls.reverse_transaction("charged", amount=1),
    }.items():
        with app.sessions.begin() as session:
            outbox.add(session, call, tx_id=tx_id)
        outbox.send(tx_id)
    Mirror(Wrapper(), app.sessions).catch_up()
    assert app.query("SELECT balance FROM bankd_balances WHERE account = 'bob'") == [(2,)]


@once
def test_outbox_cannot_pay_if_the_public_methods_of_the_client_are_mocked(app, ledger):
    app.promise("legs")
    app.promise("call", spend_from("an", "bob", 1))
    kind = type(app.client)
    with ExitStack() as mocks:
        for name in dir(kind):
            if not name.startswith("_") and callable(getattr(kind, name)):
                mocks.enter_context(patch.object(kind, name, side_effect=NotImplementedError))
        for tx_id in ("legs", "call"):
            with pytest.raises(NotImplementedError):
                app.outbox.send(tx_id)
    assert balances_of(ledger)["bob"] == 0


@on("blocking-psycopg2", "async-asyncpg", "django-psycopg")
def test_locked_row_delays_only_its_own_entry(app, ledger, caplog):
    app.query("INSERT INTO notes VALUES ('open')")
    app.on("done", "mark", lambda session, tx, data: app.execute(session, "UPDATE notes SET note = 'paid'"))
    app.promise("locked", then="mark")
    app.promise("free")
    with app.observer.connect() as forgotten:
        forgotten.execute(sa.text("SELECT * FROM notes FOR UPDATE"))
        with app.running(app.outbox):
            try:
                wait_until("the other is done", lambda: "free" in app.notes() and "locked is pending" in caplog.text)
            finally:
                forgotten.rollback()
            wait_until("the first is done", lambda: "paid" in app.notes())


@once
def test_run_logs_a_handler_that_hangs(app, ledger, monkeypatch, caplog):
    monkeypatch.setattr(worker, "WATCH_S", 0.02)
    monkeypatch.setattr(worker, "HEAD_START_NS", 0)
    app.on("done", "hang", lambda session, tx, data: wait_until("it is logged", lambda: "finishing a " in caplog.text))
    app.promise("a", then="hang")
    with app.running(app.outbox):
        wait_until("it is logged", lambda: "stuck: it has been finishing a " in caplog.text)


@once
@pytest.mark.parametrize("has_lost_payment", [False, True])
def test_lost_refusals_and_cancellations_are_not_paid_after_a_later_restore_of_the_database(
    app, ledger, restored, has_lost_payment
):
    payments = {"cancelled": 30, "cancelled call": spend_from("an", "bob", 5), "refused": move("cy", "bob", 5)}
    for tx_id, payment in {**payments, "refused call": spend_from("c", "bob", 5)}.items():
        app.promise(tx_id, payment)
    dump = app.dump()
    assert all([app.outbox.cancel("cancelled"), app.outbox.cancel("cancelled call"), app.outbox.flush()])
    if has_lost_payment:
        app.pay("ordered again", 30, then=None)
    app.query("UPDATE bankd_outbox SET ended_ns = 1 WHERE state = 'refused'")  # No clock of the application counts.
    app.client = restored
    assert [app.outbox.resend(), app.outbox.resend()] == [int(has_lost_payment), 0]
    restored.transfer("ann", "cy", 10)
    app.restore(dump)
    assert app.outbox.flush()
    assert app.notes() == ["CANCELLED", "CANCELLED", "INSUFFICIENT_FUNDS", "INSUFFICIENT_FUNDS"]
    assert balances_of(restored)["bob"] == (30 if has_lost_payment else 0)
