"""How a repair sends lost payments: for a tenant, beside another client, and around pending captures."""

from datetime import timedelta
from unittest.mock import patch

from bankd import errors, legs
from bankd.errors import Code, Refusal
from bankd.sql import Pending
from bankd.sql.core.bank import Bank
from bankd.sql.core.repair import replaying
from tests.sql.apps import balances_of, move, once, pay_unrecorded, reason_of
from tests.sql.repair.support import DAY, HOLD, PAIR, history, lines
from tests.sql.steps import overtaken

pytestmark = once


def test_tenant_first_tries_each_payment_to_another_account_under_a_spare_id(app, restore):
    app.pay("h", HOLD)
    app.pay("own", move("ann", "cy", 1))
    app.pay("captured", [legs.hold("ann", "bob", 10), legs.capture("captured#1", **PAIR)])
    app.pay("next", 9)
    bank = restore(2)
    assert app.outbox.repair(prefixes=["ann", "cy"]).ok
    tried = {row.tx_id.partition(":try:")[0] for row in history(bank) if not row.ok}
    assert (tried, balances_of(bank)) == ({"h", "captured", "next"}, {"ann": 80, "bob": 19, "cy": 1})


def test_limit_that_the_dry_run_of_a_tenant_misses_uses_up_no_id(app, restore):
    app.pay("a", 60), app.pay("b")
    bank = restore()
    bank.transfer("ann", "bob", 60, tx_id="a", labels={"bankd.outbox": "shop", "bankd.then": "note"})  # before a crash
    with overtaken(app, Bank, "dry_run", lambda: bank.update_account("bob", ceiling=65), after=True):
        assert lines(app.outbox.repair(prefixes=["ann"])) == ["resend a", "ask b"]
    assert (app.states(), bank.get_transaction("b")) == ({"a": "done", "b": "lost"}, None)
    bank.update_account("bob", ceiling=70)
    with patch.object(replaying, "LEGS_MAX", 1):
        assert "too many legs to be tried" in str(app.outbox.repair(prefixes=["ann"]))


def test_write_of_another_client_after_the_dry_run_is_asked_about_in_every_run(app, restore):
    app.pay("a", 1), app.pay("b")
    bank = restore()
    with overtaken(app, Bank, "submit_many", lambda: bank.transfer("ann", "cy", 95)):
        first = app.outbox.repair()
    assert lines(first) == ["resend a", "ask b"]
    for result in first, app.outbox.repair():
        assert result.questions[0].detail.startswith("the bank has decided this id in another way")


def test_hold_that_another_client_releases_meanwhile_is_no_question(app, restore):
    app.pay("h", HOLD)
    bank, submit_many = restore(2), Bank.submit_many

    async def release_between(client, requests):
        placed = await submit_many(client, requests[:1])
        bank.release("h")
        return placed + await submit_many(client, requests[1:])

    with patch.object(Bank, "submit_many", release_between):
        assert lines(app.outbox.repair()) == ["resend h"]


def test_missing_permission_is_a_question_and_a_wrong_token_an_error(app, restore):
    app.pay("a")
    restore()
    denials = [
        errors.NotAllowed(Refusal(code, code.name, "no")) for code in (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED)
    ]
    with patch.object(Bank, "dry_run", side_effect=denials):
        assert "a client that has this permission" in str(app.outbox.repair())
        assert reason_of(errors.NotAllowed, app.outbox.repair) == "UNAUTHENTICATED"


def test_pruned_payment_is_recorded_again_if_the_bank_has_it(app, restore):
    app.pay("a")
    app.outbox.prune(keep=timedelta(0))
    restore().transfer("ann", "bob", 10, tx_id="a")
    assert (lines(app.outbox.repair()), app.states()) == (["resend a"], {"a": "done"})


def test_refund_of_one_leg_proves_that_a_pending_capture_was_paid(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.on("done", "broken", lambda session, tx, data: 1 / 0)
    bill = [legs.capture("h", 50, final=False, **PAIR), legs.release("h", **PAIR), *move("ann", "cy", 5)]
    reason_of(Pending, app.pay, "bill", bill, then="broken")
    app.pay("refund", move("cy", "ann", 5, reverses="bill#3"), then=None)
    bank = restore(2, HOLD)
    assert lines(app.outbox.repair()) == ["send bill", "resend refund", "ask bill"]
    assert balances_of(bank) == {"ann": 50, "bob": 50, "cy": 0}
    assert reason_of(Pending, app.outbox.send, "bill") == "IN_QUESTION"
    assert reason_of(errors.HoldNotOpen, bank.settle, "h", 7, beyond_hold=True, tx_id="excess") == "HOLD_NOT_OPEN"


def test_question_names_only_the_unsent_capture_that_could_have_brought_the_money(app, ledger, restore):
    kept = [legs.open("dee"), *[legs.hold("ann", target, 9, expires_in=DAY) for target in ("dee", "bob", "bob")]]
    ledger.submit(kept, tx_id="h")
    app.promise("far", [legs.capture("h#2", 9, source="ann", target="dee")])
    app.promise("decided", [legs.capture("h#3", 9, **PAIR)])
    pay_unrecorded(app, ledger, {"near": [legs.capture("h#4", 9, **PAIR)]})
    app.pay("payout", move("bob", "cy", 9))
    (bank := restore(2, kept)).submit([legs.check("ann", balance_min=0)], tx_id="decided")
    assert "may have paid the pending near before it, but the hold h#4 has expired" in str(app.outbox.repair())
    bank.update_account("bob", state="frozen")
    assert "may have paid" not in str(app.outbox.repair())


def test_each_stage_reports_its_progress(app, ledger, restore):
    app.pay("a", then=None), app.pay("b", then=None)
    app.on("done", "sale", lambda session, tx, data: app.add(session, move("bob", "cy", 1)))
    app.outbox.on_lost("sale")(lambda tx: None)
    restore().transfer("ann", "bob", 1, tx_id="c", labels={"bankd.outbox": "shop", "bankd.then": "sale"})
    reports = []
    for _ in range(2):
        app.outbox.repair(send_new=True, report=lambda *report: reports.append(report))
    assert reports == [
        ("comparing the stores", 0, 1),
        ("comparing the stores", 1, 1),
        ("reading the lost payments", 1, 2),
        ("reading the lost payments", 2, 2),
        ("resending", 2, 2),
        ("recording", 1, 1),
        ("comparing the stores", 0, 1),
        ("sending", 1, 1),
    ]


def test_plan_that_ends_early_does_not_say_to_wait_for_a_question(app, restore):
    app.pay("a")
    restore()
    with patch.multiple(replaying, REPEATS_MIN=0, REPEATS_EACH_MAX=1):
        assert app.outbox.repair(dry_run=True).ok
    with patch.multiple(replaying, REPEATS_MIN=0, REPEATS_EACH_MAX=0):
        assert "takes long (call repair without dry_run" in str(app.outbox.repair(dry_run=True))


def test_payment_after_a_release_gets_a_later_log_entry(app, ledger, restore):
    app.pay("h", HOLD)
    ledger.clock.advance(2 * DAY)
    app.pay("after", 100)
    bank = restore(3)
    assert app.outbox.repair().ok
    assert bank.get_hold("h").rows[-1].index < bank.get_transaction("after").index


def test_other_amounts_may_come_from_a_pending_capture_that_no_payment_refunds(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    pay_unrecorded(app, ledger, {"bill": [legs.capture("h", **PAIR)]})
    app.pay("payout", move("bob", "cy", up_to=True))
    restore(2, HOLD)
    assert "and first had [80]; the lost bank may have paid the pending bill" in str(app.outbox.repair())


def test_hold_may_expire_during_the_repair_and_only_the_real_run_repeats_a_refusal(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.pay("bill", [legs.capture("h", **PAIR)])
    reason_of(errors.InsufficientFunds, app.pay, "refused", 1000)
    bank = restore(0, HOLD)
    assert (app.outbox.repair(dry_run=True).ok, bank.get_transaction("refused")) == (True, None)
    with overtaken(app, Bank, "get_hold", lambda: bank.clock.advance(2 * DAY), after=True):
        assert (lines(app.outbox.repair()), balances_of(bank)["bob"]) == (["resend bill"], 80)
    assert not bank.get_transaction("refused").ok
