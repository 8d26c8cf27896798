"""Each entry is paid once and handled once, whichever sender dies or is overtaken, and whatever the bank suffers."""

import threading
from contextlib import suppress
from functools import partial
from itertools import count

import pytest

from bankd import Prefix, errors, legs
from bankd.sql import Pending, calls
from bankd.sql.core import requests, tombstones
from bankd.sql.core.bank import Bank
from bankd.sql.core.sender import Sender
from tests.sql.apps import balances_of, on, on_each_adapter, once, spend_from
from tests.sql.steps import killed_at, overtaken, raise_killed
from tests.waiting import GIVE_UP_S, wait_until


def test_sender_may_die_at_every_step(app, ledger):
    for step in count():
        app.promise(f"t{step:02}", spend_from("an", "bob", 1), key="k")
        with killed_at(step):
            app.outbox.send(f"t{step:02}")
            break
        assert app.outbox.flush()
    assert step >= 12
    assert (app.notes(), balances_of(ledger)["bob"]) == ([f"t{number:02}" for number in range(step + 1)], step + 1)


def test_sender_that_is_overtaken_after_the_payment_runs_no_handler(app, ledger):
    app.promise("a")
    with overtaken(app, requests, "submit", app.outbox.flush, after=True):
        assert app.outbox.send("a").ok
    assert (app.notes(), balances_of(ledger)["bob"]) == (["a"], 10)


def test_only_the_first_legs_of_a_call_are_sent(app, ledger):
    def store_other_legs_and_die():
        ledger.create_account("amy", initial_balance=1)
        with killed_at(None), overtaken(app, requests, "submit", raise_killed):
            app.outbox.flush()

    app.promise("a", spend_from("a", "bob", 10))
    with overtaken(app, requests, "plan", store_other_legs_and_die, after=True):
        assert [leg.amount for leg in app.outbox.send("a").legs] == [1, 9]


@once
@pytest.mark.parametrize("has_money", [False, True])
def test_sender_that_refuses_a_call_takes_the_outcome_of_a_faster_one(app, ledger, has_money):
    def reach_the_bank_and_die():
        if has_money:
            ledger.create_account("dee", initial_balance=5)
        with killed_at(None), overtaken(app, requests, "submit", raise_killed, after=True):
            app.outbox.flush()

    app.promise("a", spend_from("dee", "bob", 5))
    with overtaken(app, tombstones, "submit", reach_the_bank_and_die), suppress(errors.InvalidArgument):
        app.outbox.send("a")
    assert (app.notes(), balances_of(ledger)["bob"]) == ((["a"], 5) if has_money else (["NO_SOURCES"], 0))


@once
def test_call_whose_prefix_is_no_account_id_ends_and_frees_its_key(app, ledger):
    app.promise("a", calls.spend(Prefix("@dee:"), "bob", 5), key="k")
    app.promise("b", key="k")
    assert app.outbox.send("b").ok
    assert (app.states(), ledger.get_transaction("a").ok) == ({"a": "refused", "b": "done"}, False)


def test_cancel_stops_a_sender_on_its_way_even_if_it_dies_before_it_records(app, ledger):
    def cancel_and_die():
        with killed_at(None), overtaken(app, requests, "submit", raise_killed, after=True):
            app.outbox.cancel("a")

    app.promise("a")
    with overtaken(app, requests, "submit", cancel_and_die), pytest.raises(errors.TransferRefused, match="cancelled"):
        app.outbox.send("a")
    assert (app.notes(), balances_of(ledger)["bob"], app.outbox.check().ok) == (["CANCELLED"], 0, True)


@once
@pytest.mark.parametrize("rival", ["check", "adopt"])
def test_adopt_that_is_overtaken_runs_its_handler_once(app, ledger, rival):
    rivals = {
        "check": lambda: app.outbox.check(prefix="cy", from_start=True),
        "adopt": lambda: app.outbox.adopt("a", then="note"),
    }
    ledger.transfer("ann", "bob", 1, tx_id="a", labels={"bankd.outbox": "shop"})
    with overtaken(app, Sender, "record", rivals[rival]):
        assert app.outbox.adopt("a", then="note").ok
    assert (app.notes(), app.states()) == (["a"], {"a": "done"})


@once
def test_check_that_is_overtaken_lists_each_payment_once(app, ledger):
    for tx_id in "ab":
        ledger.transfer("ann", "bob", 1, tx_id=tx_id, labels={"bankd.outbox": "shop"})
        with overtaken(app, Bank, "list_transfers", app.outbox.check):
            findings = app.outbox.check()
    assert findings.only_in_bank == ("a", "b")


@pytest.mark.seeds
def test_racing_buyers_each_pay_the_present_owner_and_checks_raise_no_alarm(app, ledger):
    def buy(buyer, keys):
        for number in range(5):
            with app.begin(*keys) as session:
                [(owner,)] = app.execute(session, "SELECT note FROM notes")
                new = f"{buyer}{number}"
                payment = [legs.open(new), legs.transfer("ann", owner, 1)]
                app.add(session, payment, tx_id=new, then="deliver")
            app.outbox.send(new)
            assert app.outbox.check().ok

    app.query("INSERT INTO notes VALUES ('bob')")
    app.on(
        "done", "deliver", lambda session, tx, data: app.execute(session, "UPDATE notes SET note = :value", tx.tx_id)
    )
    app.race(*[partial(buy, *buyer) for buyer in {"p": "xy", "q": "yx", "r": "x", "s": "zx"}.items()])
    unpaid = {account: balance for account, balance in balances_of(ledger).items() if balance != 1}
    assert unpaid == {"ann": 80, "cy": 0, app.notes()[0]: 0}


@on("blocking-psycopg")
def test_handler_adds_to_its_key_while_begin_waits_for_it(app, ledger):
    def handler(session, tx, data):
        is_handling.set()
        wait_until("begin waits", lambda: app.query("SELECT 1 FROM pg_locks WHERE NOT granted"))
        app.add(session, [legs.transfer("ann", "bob", 1)], tx_id="b", stable_id=True, then="note", key="k")

    def begin():
        assert is_handling.wait(GIVE_UP_S)
        with app.begin("k"):
            assert app.notes() == ["b"]

    is_handling = threading.Event()
    app.on("done", "chain", handler)
    app.race(partial(app.pay, "a", then="chain", key="k"), begin)


@once
def test_entry_whose_answer_was_lost_is_finished_later_and_pays_once(app, faulty_ledger):
    app.client.faults.lose_answer()
    with pytest.raises(Pending):
        app.pay("a", 1)
    assert (app.notes(), balances_of(faulty_ledger)["bob"]) == ([], 1)
    assert app.outbox.flush()
    assert (app.notes(), balances_of(faulty_ledger)["bob"]) == (["a"], 1)


@pytest.mark.clusters
@on_each_adapter
def test_every_failure_of_the_bank_leaves_the_entry_pending_and_a_retry_pays_once(app, faulty_ledger):
    faults, names = app.client.faults, ["lose_answer", "lose_quorum", "lose_request", "overload"]
    for name in names:
        getattr(faults, name)()
        with pytest.raises(Pending) as caught:
            app.pay(name, 1)
        assert (caught.value.tx_id, app.notes()) == (name, [])
    faults.kill_leader()
    assert app.outbox.flush()
    with faults.at_random():
        for number in range(3):
            with suppress(Pending):
                app.pay(f"r{number}", 1, key="k")
    assert app.outbox.flush()
    assert (app.notes(), balances_of(faulty_ledger)["bob"]) == ([*names, "r0", "r1", "r2"], 7)
