"""`run` and `flush` pay neighbouring entries without handlers in one request, with all the checks of a single entry."""

import logging
import threading
from itertools import count, groupby
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest
import sqlalchemy as sa

from bankd import NO_FLOOR, errors, legs
from bankd.sql import calls
from bankd.sql.core import groups, marks, resending, worker
from bankd.sql.core.bank import Bank
from bankd.sql.core.outbox_tables import Entries
from tests.sql.apps import assert_differs, balances_of, logged, move, on, once, reason_of, spend_from
from tests.sql.repair.support import history, tenant_of_cluster
from tests.sql.steps import killed_at, overtaken, raise_killed

ALL_DONE = dict.fromkeys("abc", "done")


def promise(app, payments, **options):
    """Commit entries without handlers. A string stands for its letters as ids, each of which moves 1 to bob."""
    if isinstance(payments, str):
        payments = dict.fromkeys(payments, move("ann", "bob", 1))
    with app.transaction() as session:
        for tx_id, payment in payments.items():
            app.add(session, payment, tx_id=tx_id, **options)


def circle(stem=""):
    """Return payments of which each needs the money of the one before. Together they move nothing."""
    return {f"{stem}a": move("ann", "bob"), f"{stem}b": move("bob", "cy"), f"{stem}c": move("cy", "ann")}


def log_entries(bank):
    """Return the ids of the outbox's transactions as one word for each log entry."""
    rows = [row for row in history(bank) if "bankd.outbox" in row.labels]
    ids = ([row.tx_id.partition("#")[0] for row in same] for _, same in groupby(rows, lambda row: row.index))
    return " ".join("".join(dict.fromkeys(same)) for same in ids)


def die_after_paying_a_group(app):
    with overtaken(app, Bank, "submit_many", raise_killed, after=True), killed_at(None):
        app.outbox.flush()


def test_group_is_paid_in_order_and_its_refusals_and_conflicts_end_as_they_do_alone(app, ledger, caplog):
    ledger.transfer("ann", "bob", 1, tx_id="x")
    ledger.transfer("bob", "ann", 1)
    promise(app, {"r": move("bob", "cy"), "x": move("ann", "cy"), **circle()})
    assert app.outbox.flush()
    assert (app.states(), log_entries(ledger)) == ({"r": "refused", "x": "conflict", **ALL_DONE}, "rabc")
    assert [line.split(":")[0] for line in (*logged(caplog, logging.WARNING), *logged(caplog, logging.ERROR))] == [
        "r has ended with INSUFFICIENT_FUNDS",
        "x has ended with ID_CONFLICT",
    ]


@once
@pytest.mark.parametrize(
    ("options", "payment", "expected"),
    [
        ({"key": "other"}, move("ann", "bob", 1), "abcde"),
        ({"key": "k"}, move("ann", "bob", 1), "ab cde"),
        ({"then": "note"}, move("ann", "bob", 1), "ab c de"),
        ({}, calls.reverse_transaction("a"), "ab c de"),
        ({}, spend_from("an", "bob", 1), "ab c de"),
        ({}, move("bob", "ann", 1, reverses="e"), "ab e c d"),
        ({}, move("ann", "bob", 1) * 3, "abc de"),
        ({}, move("ann", "bob", 1) * 6, "ab c de"),
    ],
)
def test_what_ends_a_group(app, ledger, monkeypatch, options, payment, expected):
    monkeypatch.setattr(groups, "GROUP_LEGS_MAX", 5)
    promise(app, "a", key="k")
    promise(app, "b")
    promise(app, {"c": payment}, **options)
    promise(app, "de")
    assert app.outbox.flush()
    assert (log_entries(ledger), app.query("SELECT * FROM bankd_queue")) == (expected, [])


@once
@pytest.mark.parametrize(
    "change",
    [
        f"INSERT INTO bankd_checkpoints (name, value) VALUES ('repair:b', '{marks.Mark.ASKED}')",
        "UPDATE bankd_outbox SET handler = 'unknown' WHERE tx_id = 'b'",
        "UPDATE bankd_outbox SET format = 99 WHERE tx_id = 'b'",
        "UPDATE bankd_outbox SET request = replace(request, 'shop', 'other') WHERE tx_id = 'b'",
    ],
)
@pytest.mark.parametrize("is_late", [False, True])
def test_group_leaves_out_an_entry_that_may_not_be_sent(app, ledger, change, is_late):
    promise(app, "abc")
    with overtaken(app, Entries, "sendable_between" if is_late else "pending_after", lambda: app.query(change)):
        assert not app.outbox.flush()
    assert (app.states(), ledger.get_transaction("b")) == (ALL_DONE | {"b": "pending"}, None)


@once
def test_entry_that_has_changed_is_not_overtaken_by_one_that_needs_its_money(app, ledger):
    promise(app, circle())
    change = "UPDATE bankd_outbox SET request = request || ' ' WHERE tx_id = 'b'"
    with overtaken(app, Entries, "sendable_between", lambda: app.query(change)):
        assert app.outbox.flush()
    assert app.states() == ALL_DONE


@once
def test_group_does_not_overtake_an_entry_of_its_key_that_was_committed_late(app, ledger):
    promise(app, "k", key="k")
    promise(app, "a")
    promise(app, "b", key="k")
    pending_after = Entries.pending_after
    with patch.object(Entries, "pending_after", lambda entries, after: pending_after(entries, max(after, 1))):
        assert app.outbox.flush()
    assert log_entries(ledger) == "a k b"


@once
@pytest.mark.parametrize(("rival", "state"), [("cancel", "refused"), ("send", "done")])
def test_another_process_ends_an_entry_of_a_group_that_is_on_its_way(app, ledger, rival, state):
    promise(app, "abc")
    with overtaken(app, Bank, "submit_many", lambda: getattr(app.outbox, rival)("b")):
        assert app.outbox.flush()
    assert (app.states(), balances_of(ledger)["bob"]) == (ALL_DONE | {"b": state}, 2 + (state == "done"))


@once
def test_restored_bank_gets_no_group_until_it_has_the_lost_one_again(app, ledger, restored):
    promise(app, circle())
    assert app.outbox.flush()
    app.client = restored
    promise(app, "de")
    assert (app.outbox.flush(), log_entries(restored)) == (False, "")
    assert (app.outbox.resend(), app.outbox.flush(), log_entries(restored)) == (3, True, "abc de")


@once
def test_group_without_an_answer_is_paid_once(app, faulty_ledger):
    promise(app, circle())
    app.client.faults.lose_request(times=2)  # that of the group, and that of its first entry
    assert (app.outbox.flush(), set(app.states().values())) == (False, {"pending"})
    app.client.faults.lose_answer()
    assert (app.outbox.flush(), app.states(), log_entries(faulty_ledger)) == (True, ALL_DONE, "abc")


@once
def test_run_stops_between_groups_and_leaves_new_entries_to_their_process(app, ledger, monkeypatch):
    monkeypatch.setattr(groups, "GROUP_LEGS_MAX", 3)
    promise(app, "abcdefg")
    app.query("UPDATE bankd_outbox SET added_ns = 1 WHERE tx_id <> 'b'")
    monkeypatch.setattr(worker, "HEAD_START_NS", 10**15)
    stop = threading.Event()
    with overtaken(app, Bank, "submit_many", stop.set):
        app.outbox.run(stop=stop)
    done = [tx_id for tx_id, state in app.states().items() if state == "done"]
    assert (log_entries(ledger), done) == ("a cde", [*"acde"])


@once
def test_run_sends_a_group_to_an_embedded_bank(app, restored, monkeypatch):
    monkeypatch.setattr(worker, "HEAD_START_NS", 0)
    app.client = restored
    promise(app, "ab")
    waits = []
    app.outbox.run(stop=SimpleNamespace(is_set=waits.__len__, wait=waits.append))
    assert log_entries(restored) == "ab"


@once
@pytest.mark.parametrize("is_in_reach", [True, False])
def test_resend_finds_an_unrecorded_group_in_a_backlog_or_sends_nothing(
    app, ledger, restored, monkeypatch, is_in_reach
):
    assert min(resending.UNRECORDED_MAX, resending.BATCH_LEGS) >= groups.GROUP_LEGS_MAX * 2
    monkeypatch.setattr(groups, "GROUP_LEGS_MAX", 6)
    monkeypatch.setattr(resending, "UNRECORDED_MAX", 12 if is_in_reach else 5)
    monkeypatch.setattr(resending, "ORDERS_MAX", 2)  # Random orders do not find a group of the real size either.
    promise(app, "abcdefghijkl")
    for _ in range(2):  # The second worker pays the same group, and no further one.
        die_after_paying_a_group(app)
    assert app.pay("sweep", move("bob", "cy", up_to=True)).legs[0].amount == 6
    app.client = restored
    if is_in_reach:
        assert (app.outbox.resend(), log_entries(restored)) == (1, "a b c d e f sweep")
    else:
        assert_differs(app, "sweep", "first had")
        assert log_entries(restored) == ""


@once
@pytest.mark.parametrize("older", ["unpaid", "sweep"])
def test_resend_finds_an_unrecorded_group_behind_an_older_entry(app, ledger, restored, monkeypatch, older):
    monkeypatch.setattr(groups, "GROUP_LEGS_MAX", 6)
    monkeypatch.setattr(resending, "ORDERS_MAX", 2)
    sweep = move("bob", "cy", up_to=True)
    app.promise(older, sweep if older == "sweep" else move("ann", "bob", 50))
    app.query("UPDATE bankd_outbox SET handler = 'unknown'")
    promise(app, "abcdefghijkl")
    die_after_paying_a_group(app)
    app.query("UPDATE bankd_outbox SET handler = 'note' WHERE tx_id = 'sweep'")
    assert (app.outbox.send("sweep") if older == "sweep" else app.pay("sweep", sweep)).legs[0].amount == 6
    app.client = restored
    assert (app.outbox.resend(), log_entries(restored)) == (1, "a b c d e f sweep")


@once
def test_resend_tries_a_pending_entry_with_a_lost_group_in_the_order_of_its_entries(app, ledger, restored):
    random, names = Random(1), ["ann", "bob", "cy"]
    for bank in ledger, restored:
        bank.create_account("outside", initial_balance=100)
    moves = [move(*random.sample(names, 2), random.randint(10, 120), up_to=random.random() < 0.3) for _ in range(20)]
    promise(app, {f"t{number}": one for number, one in enumerate(moves)})
    app.on("done", "fails", Mock(side_effect=RuntimeError))
    app.promise("top-up", move("outside", "ann", 100), then="fails")
    with pytest.raises(errors.BankError):
        app.outbox.send("top-up")
    app.outbox.flush()
    app.client = restored
    app.outbox.resend()
    assert balances_of(restored) == balances_of(ledger)


@once
def test_resend_leaves_out_the_entries_of_an_unrecorded_group_that_the_lost_bank_has_refused(app, ledger, restored):
    for bank in ledger, restored:
        bank.submit([legs.open("gym"), legs.open("owner"), legs.open("cards", floor=NO_FLOOR)])
    promise(app, {"x": move("bob", "gym", 30), "a": move("ann", "gym", 30), "b": move("ann", "gym", 30)})
    die_after_paying_a_group(app)
    for tx_id, payment in {
        "top-up": ("cards", "bob", 40),
        "payout": ("gym", "owner", 60),
        "buy": ("bob", "cy", 40),
    }.items():
        app.pay(tx_id, move(*payment))
    app.client = restored
    assert (app.outbox.resend(), app.outbox.flush(), app.states()["x"]) == (3, True, "refused")
    assert balances_of(restored) == balances_of(ledger)


@once
def test_resend_keeps_an_entry_of_an_unrecorded_group_if_a_later_payment_needs_another_one(app, ledger, restored):
    for bank in ledger, restored:
        bank.submit([legs.open("gym"), legs.open("owner"), *move("ann", "bob", 30)])
    promise(app, {"a": move("bob", "gym", 30), "b": move("ann", "gym", 30)})
    die_after_paying_a_group(app)
    promise(app, {"c": move("ann", "gym", 30)})
    app.pay("payout", move("gym", "owner", 60))
    app.on("done", "fails", Mock(side_effect=RuntimeError))
    app.promise("top-up", move("ann", "bob", 10), then="fails")
    with pytest.raises(errors.BankError):
        app.outbox.send("top-up")
    app.pay("buy", move("bob", "owner", 10))
    app.client = restored
    assert (app.outbox.resend(), balances_of(restored)) == (2, balances_of(ledger))


@once
def test_resend_sends_no_pending_entry_that_its_dry_run_has_refused(app, ledger, restored):
    for bank in ledger, restored:
        bank.create_account("owner")
    steps = {"a": ("ann", "cy", 30), "b": ("cy", "bob", 10), "c": ("bob", "cy", 10), "d": ("cy", "bob", 30)}
    promise(app, {tx_id: move(*step) for tx_id, step in steps.items()})
    die_after_paying_a_group(app)
    promise(app, {"unsent": move("bob", "ann", 30)})
    app.pay("out", move("bob", "owner", 30))
    app.client = restored
    assert (app.outbox.resend(), balances_of(restored)) == (1, balances_of(ledger))


@once
def test_resend_uses_up_no_id_if_another_client_disturbs_its_search(app, ledger, restored):
    promise(app, {"a": move("ann", "bob", 100), "z": move("cy", "ann", 1)})
    die_after_paying_a_group(app)
    app.pay("out", move("bob", "cy", 100))
    app.client, shorten = restored, resending._without_unneeded_pending

    async def shorten_while_ann_lacks_money(dry_run, order):
        restored.transfer("ann", "cy", 1)
        shorter = await shorten(dry_run, order)
        restored.transfer("cy", "ann", 1)
        return shorter

    disturbed = patch.object(resending, "_without_unneeded_pending", shorten_while_ann_lacks_money)
    with disturbed, pytest.raises(errors.BankError, match="out cannot be resent"):
        app.outbox.resend()
    assert (app.outbox.resend(), restored.get_transaction("out").ok) == (1, True)


@once
def test_refusal_is_explained_and_recorded_with_the_payments_of_its_group(app, ledger, monkeypatch):
    ledger.update_account("cy", state="no-credits")
    promise(app, {"r": move("ann", "cy"), "a": move("ann", "bob")})
    monkeypatch.setattr(worker, "try_to_finish", None)
    assert (app.outbox.flush(), app.states()) == (True, {"r": "refused", "a": "done"})
    with pytest.raises(errors.AccountFrozen, match="cy allowed no credits"):
        app.outbox.send("r")


@pytest.mark.nightly
def test_crash_at_any_point_of_a_group_loses_nothing(app, ledger):
    for step in count():
        promise(app, circle(f"{step}:"))
        has_survived = False
        with killed_at(step):
            has_survived = app.outbox.flush()
        assert app.outbox.flush()
        assert (set(app.states().values()), len([*ledger.iter_transfers()])) == ({"done"}, 3 * (step + 1))
        if has_survived:
            break


@pytest.mark.nightly
@once
def test_payment_without_its_currency_is_refused_alone(app, ledger):
    ledger.submit([legs.currency("PTS", exponent=0), *(legs.open(name, currency="PTS") for name in ("p", "q"))])
    promise(app, {"a": move("ann", "bob"), "x": move("p", "q"), "b": move("bob", "cy")})
    assert (app.outbox.flush(), app.states()) == (True, {"a": "done", "x": "refused", "b": "done"})
    assert reason_of(errors.TransferRefused, app.outbox.send, "x") == "CURRENCY_MISMATCH"


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.faults
@once
def test_entry_that_a_tenant_may_not_send_stops_no_other(app, tmp_path, caplog):
    with tenant_of_cluster(tmp_path, ["eu:"]) as (_, admin, app.client):
        for name in "eu:ann", "eu:bob", "us:cy":
            admin.create_account(name, initial_balance=5)
        own = move("eu:ann", "eu:bob", 1)
        promise(app, {"t-a": own, "t-b": move("us:cy", "eu:bob", 1), "t-c": own})
        assert (app.outbox.flush(), app.states()) == (False, {"t-a": "done", "t-b": "pending", "t-c": "done"})
    assert [line.partition(" is pending")[0] for line in logged(caplog, logging.ERROR)] == ["PERMISSION_DENIED: t-b"]


@pytest.mark.nightly
@on("blocking-psycopg2", "django-psycopg")
def test_locked_row_stops_no_other_entry_of_its_group(app, ledger, monkeypatch):
    monkeypatch.setattr(worker, "HEAD_START_NS", 0)
    promise(app, "abc")
    waits = []
    with app.observer.begin() as connection:
        connection.execute(sa.text("SELECT * FROM bankd_outbox WHERE tx_id = 'b' FOR UPDATE"))
        app.outbox.run(stop=SimpleNamespace(is_set=waits.__len__, wait=waits.append))
    assert (app.states(), log_entries(ledger)) == (ALL_DONE | {"b": "pending"}, "abc")
    assert (app.outbox.flush(), app.states()) == (True, ALL_DONE)


@pytest.mark.nightly
@on("blocking-sqlite", "blocking-psycopg2", "django-psycopg")
def test_racing_workers_pay_a_backlog_of_several_batches_once_and_in_order(app, site):
    payments = {tx_id: payment for number in range(350) for tx_id, payment in circle(f"{number}:").items()}
    promise(app, payments)
    assert app.race(*[app.outbox.flush] * 3) == [True] * 3
    assert [(row.tx_id, row.ok) for row in site.bank.iter_transfers()] == [(tx_id, True) for tx_id in payments]
    assert (set(app.states().values()), app.outbox.check().ok) == ({"done"}, True)
