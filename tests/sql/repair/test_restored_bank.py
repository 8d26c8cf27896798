"""A repair sends the payments that the bank has lost, and stops before the first that would end differently."""

from contextlib import suppress
from datetime import timedelta
from itertools import count
from unittest.mock import patch

import pytest

from bankd import Limit, errors, legs
from bankd.sql import Pending, calls
from bankd.sql.core.bank import Bank
from bankd.sql.core.repair import replaying
from bankd.testing import open_faulty_bank, open_memory_bank
from tests.sql.apps import balances_of, move, once, open_accounts, pay_unrecorded, reason_of
from tests.sql.repair.support import (
    DAY,
    HOLD,
    PAIR,
    follow,
    history,
    lines,
    pay_with,
    repaired,
    spend_around_an_expiry,
    tenant_of_cluster,
)
from tests.sql.steps import killed_at, overtaken

pytestmark = once


def test_repair_stops_before_a_limit_and_uses_up_no_id(app, restore):
    for tx_id, target in {"a": "bob", "b": "cy", "c": "bob"}.items():
        app.pay(tx_id, move("ann", target, 10))
    app.promise("d")
    (bank := restore()).update_account("cy", velocity=[Limit("in", "day", amount=5)])
    assert repaired(app, bank) == ["resend a", "ask b", "wait c"]
    assert (bool(result := app.outbox.repair()), "raise the limit with update_account" in str(result)) == (False, True)
    assert reason_of(Pending, app.outbox.send, "d") == "BANK_BEHIND"
    assert [bank.get_transaction(tx_id) for tx_id in "bcd"] == [None] * 3
    bank.update_account("cy", velocity=[])
    assert repaired(app, bank) == ["resend b", "resend c", "leave d"]
    assert (balances_of(bank), app.notes()) == ({"ann": 70, "bob": 20, "cy": 10}, ["a", "b", "c"])


def test_log_entry_finds_its_order_and_the_pending_entry_that_it_needs(app, ledger, restore):
    app.pay("first", 1)
    pay_unrecorded(app, ledger, {"p": move("ann", "bob", 99), "b": move("bob", "cy"), "a": move("cy", "ann")})
    for tx_id in "ab":
        app.outbox.send(tx_id)
    bank = restore()
    plan = ["resend first", "send p", "resend b", "resend a"]
    assert lines(app.outbox.repair(dry_run=True)) == plan
    assert lines(app.outbox.repair()) == [*plan, "record p", "check p"]  # Its handler runs after those of "a" and "b".
    assert (balances_of(bank), app.notes()) == (balances_of(ledger), ["a", "b", "first", "p"])


def test_cancellation_stays_and_refund_of_a_dismissed_payment_is_asked_about(app, restore):
    app.pay("a")
    app.outbox.prune(keep=timedelta(0))
    app.promise("no")
    app.outbox.cancel("no")
    app.promise("refund", calls.reverse_transaction("a"))
    assert repaired(app, bank := restore()) == ["ask a"]
    follow(app, "dismiss('a')")
    assert (repaired(app, bank), app.outbox.flush()) == (["ask refund"], False)
    follow(app, "dismiss('refund')")
    assert (repaired(app, bank), bank.get_transaction("no").ok) == ([], False)


def test_two_outboxes_repair_together_after_one_has_begun_alone(app, ledger, restore, game):
    app.pay("a", 100)
    pay_with(game, "b", move("bob", "cy"))
    app.pay("c", move("cy", "ann"))
    assert repaired(app, bank := restore()) == ["resend a", "ask c"]
    assert (repaired(app, bank, game), balances_of(bank)) == (["resend b", "resend c"], balances_of(ledger))


@pytest.mark.slow
def test_hold_that_two_outboxes_had_emptied_ends_after_one_has_begun_alone(app, ledger, restore, game):
    ledger.submit(HOLD, tx_id="h")
    app.pay("early", [legs.capture("h", 10, final=False, **PAIR)])
    pay_with(game, "a", move("ann", "cy", 5))
    app.pay("b", move("cy", "ann", 5))
    app.pay("c", [legs.capture("h", 20, final=False, **PAIR)])
    pay_with(game, "d", [legs.capture("h", 20, final=False, **PAIR)])
    app.pay("e", [legs.capture("h", 30, final=False, **PAIR)])
    bank = restore(2, HOLD)
    assert (app.outbox.repair().ok, app.outbox.repair(game).ok) == (False, True)
    with pytest.raises(errors.HoldNotOpen):
        bank.settle("h", 7, beyond_hold=True, tx_id="excess")


@pytest.mark.nightly
@pytest.mark.seeds
def test_repair_that_is_killed_at_any_point_ends_the_same(app, ledger, restore):
    spend_around_an_expiry(app, ledger)
    dump, finished = app.dump(), None
    for point in count():
        with open_memory_bank() as app.client:
            open_accounts(app.client)
            app.client.clock.advance(5 * DAY)
            app.restore(dump)
            with killed_at(point):
                finished = app.outbox.repair()
            assert (app.outbox.repair().ok, app.outbox.check().ok) == (True, True)
            assert [row.amount for row in app.client.iter_transfers()] == [20, 80]
        if finished:
            break
    assert point > 30


@pytest.mark.slow
@pytest.mark.parametrize("after", [False, True])
@pytest.mark.parametrize("step", ["get_hold", "dry_run", "submit_many"])
def test_second_repair_may_overtake_the_first(app, ledger, restore, step, after):
    spend_around_an_expiry(app, ledger)
    bank = restore(5)
    with overtaken(app, Bank, step, app.outbox.repair, after=after):
        assert app.outbox.repair().ok
    assert ([row.amount for row in bank.iter_transfers()], app.outbox.check().ok) == ([20, 80], True)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["kill_leader", "lose_answer"])
def test_repair_goes_on_after_a_fault_of_the_cluster(app, ledger, fault):
    spend_around_an_expiry(app, ledger)
    with open_faulty_bank(seed=1) as app.client:
        open_accounts(app.client)
        getattr(app.client.faults, fault)()
        with suppress(*errors.TRY_LATER):
            app.outbox.repair()
        assert (app.outbox.repair().ok, balances_of(app.client)) == (True, balances_of(ledger))


@pytest.mark.slow
def test_work_grows_with_the_payments_and_a_long_search_ends_the_plan(app, ledger, restore, monkeypatch):
    def tried(**options):
        with patch.object(Bank, "dry_run", autospec=True, side_effect=Bank.dry_run) as dry_run:
            result = app.outbox.repair(**options)
        return result.ok, sum(len(call.args[1]) for call in dry_run.call_args_list) / 80

    monkeypatch.setattr(replaying, "REPEATS_MIN", 0)
    monkeypatch.setattr(replaying.resending, "BATCH_LEGS", 4)
    for number in range(40):
        pay_unrecorded(app, ledger, {f"b{number}": move("ann", "bob"), f"a{number}": move("bob", "ann")})
        app.outbox.flush()
    restore()
    (is_plan_whole, planned), (is_ok, sent) = tried(dry_run=True), tried()
    assert (is_plan_whole, planned <= 10, is_ok, sent <= 4) == (False, True, True, True)


@pytest.mark.tools
@pytest.mark.processes
def test_tenant_uses_up_no_id_at_a_hidden_limit_and_is_told_of_a_missing_permission(app, ledger, tmp_path):
    app.pay("t-a", [legs.hold("ann", "bob", 10), legs.capture("t-a#1", **PAIR)])
    app.pay("t-b")
    with tenant_of_cluster(tmp_path, ["ann"]) as (_, admin, app.client):
        open_accounts(admin)
        admin.update_account("bob", ceiling=15)
        assert reason_of(errors.NotAllowed, app.outbox.repair) == "PERMISSION_DENIED"
        assert lines(app.outbox.repair(prefixes=["ann"])) == ["resend t-a", "ask t-b"]
        admin.update_account("bob", ceiling=20)
        assert (repaired(app, admin, prefixes=["ann"]), balances_of(admin)["bob"]) == (["resend t-b"], 20)
        assert {row.tx_id.split(":")[1] for row in history(admin) if not row.ok} == {"try"}
        app.query("UPDATE bankd_outbox SET state = 'lost', request = replace(request, 'ann', 'cy')")
        assert "a client that has this permission" in str(app.outbox.repair(prefixes=["ann"]))


@pytest.mark.clusters
@pytest.mark.processes
@pytest.mark.parametrize("sent", [1, 2, 3])
def test_tenants_repair_that_is_killed_within_a_batch_pays_each_once(app, ledger, tmp_path, sent):
    for tx_id, amount in {"t-a": 50, "t-b": 30, "t-c": 20}.items():  # all that ann has, so that a second try fails
        app.pay(tx_id, amount)
    submit_many, left = Bank.submit_many, iter(range(sent - 1))

    async def send_and_die(bank, requests):
        results = await submit_many(bank, requests)
        if next(left, None) is None:
            raise SystemExit
        return results

    with tenant_of_cluster(tmp_path, ["ann"]) as (_, admin, app.client):
        open_accounts(admin)
        with patch.object(Bank, "submit_many", send_and_die), pytest.raises(SystemExit):
            app.outbox.repair(prefixes=["ann"])
        assert len([row for row in admin.iter_transfers() if row.ok]) == sent
        assert lines(app.outbox.repair(prefixes=["ann"])) == ["resend t-a", "resend t-b", "resend t-c"]
        assert [row.amount for row in admin.iter_transfers() if row.ok] == [50, 30, 20]
