"""Restores of a real bank and of the database."""

from contextlib import suppress
from datetime import timedelta
from itertools import count

import pytest

from bankd import errors, legs
from bankd.sql import Findings, Pending, calls
from bankd.sql.core import requests
from bankd.sql.sqlalchemy import Outbox
from tests.sql.apps import (
    METADATA,
    BlockingApp,
    assert_differs,
    assert_mirrored,
    balances_of,
    move,
    on_each_adapter,
    once,
    pay_unrecorded,
    reserve_from,
    spend_from,
)
from tests.sql.steps import killed_at, overtaken

pytestmark = pytest.mark.usefixtures("no_mirror_repair")


def assert_stopped(app, tx_id):
    with pytest.raises(Pending) as caught:
        app.outbox.send(tx_id)
    assert caught.value.reason == "BANK_BEHIND"


@on_each_adapter
def test_restored_bank_stops_the_senders_and_resend_brings_every_balance_back_twice(app, site):
    mirror = app.mirror(transfers=True)
    app.pay("kept")
    backups = [site.backup()]
    with suppress(errors.InsufficientFunds):
        app.pay("refused", move("bob", "cy", 20))
    app.pay("reserve", reserve_from("an", "bob", 50))
    app.pay("settle", calls.settle("reserve", 20))
    pay_unrecorded(app, site.bank, {"z-unrecorded": move("ann", "cy", 5)})
    app.pay("spent", move("cy", "bob", 5))
    lost = ("reserve", "settle", "spent")
    for new in ("new1", "new2"):
        mirror.catch_up()
        assert not app.outbox.check().only_in_sql
        balances, notes = balances_of(site.bank), app.notes()
        site.restore(backups.pop())
        backups.append(site.backup())
        app.promise(new, 1)
        assert_stopped(app, new)
        assert_stopped(app, "spent")
        assert app.outbox.check().only_in_sql == lost
        assert [app.outbox.resend(), app.outbox.resend()] == [len(lost), 0]
        assert (balances_of(site.bank), app.notes()) == (balances, notes)
        assert app.outbox.flush()
        assert app.outbox.check() == Findings()
        mirror.catch_up()
        assert_mirrored(app, site.bank)
        lost = ("reserve", "settle", "z-unrecorded", "spent", new)


@once
def test_resend_finds_the_order_within_a_log_entry(app, site):
    backup = site.backup()
    circle = {"e": move("ann", "bob"), "d": move("bob", "cy"), "c": move("cy", "ann")}
    pay_unrecorded(app, site.bank, circle | {"b": move("ann", "bob", 30), "a": move("ann", "cy", up_to=True)})
    app.promise("never-sent", 1)
    for tx_id in "abce":
        app.outbox.send(tx_id)
    app.mirror().catch_up()
    site.restore(backup)
    app.mirror().catch_up()
    assert app.balances() == {"ann": 100, "bob": 0, "cy": 0}
    assert app.outbox.resend() == 4
    assert balances_of(site.bank) == {"ann": 0, "bob": 30, "cy": 70}
    assert site.bank.get_transaction("never-sent") is None


@pytest.mark.slow
@once
def test_resend_may_die_at_every_step_and_meet_a_second_restore(app, site):
    backups = [site.backup(), site.backup()]
    for number in range(12):
        app.pay(f"t{number}", [legs.open(f"a{number}"), *move(f"a{number - 1}" if number else "ann", f"a{number}")])
    site.restore(backups.pop())
    app.promise("new", move("a11", "bob"))
    for step in count():
        with killed_at(step):
            app.outbox.resend()
            break
        if site.bank.get_transaction("t11") is None:
            assert_stopped(app, "new")
        if backups and site.bank.get_transaction("t3") is not None:
            site.restore(backups.pop())
    assert app.outbox.send("new").ok
    assert (backups, len(app.notes()), app.outbox.check()) == ([], 13, Findings())


@pytest.mark.slow
@once
def test_resend_names_the_first_payment_that_it_cannot_make_and_uses_up_no_id(app, site):
    backup = site.backup()
    app.pay("pruned", 1)
    app.outbox.prune(keep=timedelta(0))
    site.bank.transfer("ann", "cy", 20)  # The outbox does not know this one.
    app.pay("unfunded", move("cy", "bob", 5))
    app.pay("sweep", move("cy", "bob", up_to=True))
    site.restore(backup)
    assert_differs(app, "pruned", "prune has erased its legs")
    app.outbox.dismiss("pruned")
    assert_differs(app, "unfunded", "cy had 0")
    site.bank.transfer("ann", "cy", 6)
    assert_differs(app, "sweep", r"amounts \[1\], and first had \[15\]")
    site.bank.transfer("ann", "cy", 14)
    assert (app.outbox.resend(), balances_of(site.bank)["bob"], app.outbox.check().ok) == (1, 20, True)
    with pytest.raises(errors.BankError, match="has dismissed pruned"):
        app.pay("pruned", 1)


@once
def test_resend_to_the_wrong_bank_is_repaired_by_one_to_the_right_bank(app, site, tmp_path):
    app.pay("pruned")
    app.outbox.prune(keep=timedelta(0))
    app.pay("whole")
    right = site.backup()
    site.restore(tmp_path / "empty")
    assert_differs(app, "pruned", "prune")
    site.restore(right)
    app.outbox.resend()
    assert (balances_of(site.bank)["bob"], app.outbox.check().ok) == (20, True)


@pytest.mark.slow
@once
def test_check_finds_a_payment_of_the_old_bank_that_was_recorded_late(app, site):
    def restore_and_go_on():
        site.restore(backup)
        app.pay("newer")

    app.pay("kept")
    backup = site.backup()
    with overtaken(app, requests, "submit", restore_and_go_on, after=True):
        app.pay("late")
    assert app.outbox.check() == Findings(only_in_sql=("late",))
    assert (app.outbox.resend(), balances_of(site.bank)["bob"]) == (1, 30)


@pytest.mark.slow
@once
def test_payment_that_both_restores_have_lost_is_no_finding(app, site):
    dump = app.dump()
    app.pay("a")
    backup = site.backup()
    app.pay("b")
    app.restore(dump)
    assert app.outbox.check() == Findings(only_in_bank=("a", "b"))
    site.restore(backup)
    assert app.outbox.check() == Findings(only_in_bank=("a",))


@pytest.mark.slow
@on_each_adapter
def test_check_lists_exactly_what_a_restored_database_lacks_twice(app, age, ledger):
    spend = spend_from("a", "bob", 1)
    app.pay("kept")
    assert app.outbox.check().ok
    app.promise("pending")
    app.promise("cancelled")
    dump = app.dump()
    app.outbox.cancel("cancelled")
    app.promise("refused", 1000)
    app.promise("spend", spend)
    app.promise("open#1", [legs.open("amy"), legs.open("abe")])
    ledger.transfer("ann", "bob", 1, labels={"bankd.outbox": "another"})
    assert app.outbox.flush()
    assert app.outbox.check().ok
    balances = balances_of(ledger)
    for _ in range(2):
        app.restore(dump)
        assert app.outbox.flush()
        assert app.outbox.check() == app.outbox.check() == Findings(only_in_bank=("spend", "open#1"))
        assert app.pay("spend", spend).repeated  # although the prefix has more accounts by now
        app.outbox.dismiss("open#1")
        assert app.outbox.check().ok
        assert (app.notes(), balances_of(ledger)) == (["CANCELLED", "kept", "pending", "spend"], balances)


@pytest.mark.slow
@once
def test_resend_takes_the_older_of_two_lost_generations_first(app, site):
    oldest = site.backup()
    app.pay("z", move("ann", "bob"))
    site.restore(site.backup())
    app.pay("a", move("bob", "cy"))
    site.restore(oldest)
    assert (app.outbox.resend(), balances_of(site.bank)["cy"]) == (2, 100)


@once
def test_two_outboxes_keep_their_order_after_one_has_tried_alone_and_after_a_second_restore(app, site, tmp_path):
    with BlockingApp(app.url.set(database=str(tmp_path / "game.db"))) as game:
        METADATA.create_all(game.observer)
        game.outbox = Outbox(lambda: app.client, game.sessions, name="game")
        backups = [site.backup(), site.backup()]
        game.pay("1", move("ann", "bob"), then=None)
        app.pay("2", move("bob", "cy"))
        game.pay("3", move("cy", "ann"), then=None)
        site.bank.create_account("dan")
        app.pay("4", move("ann", "dan"))
        site.restore(backups.pop())
        assert_differs(app, "2", "bob had 0")
        with pytest.raises(errors.BankError, match="4 cannot be resent"):
            app.outbox.resend(game.outbox)
        site.restore(backups.pop())
        site.bank.create_account("dan")
        assert (app.outbox.resend(game.outbox), balances_of(site.bank)["dan"]) == (4, 100)
