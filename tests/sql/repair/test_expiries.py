"""What becomes of holds in a repair. Each table has a hold for each row, and one repair deals with them all."""

from contextlib import nullcontext
from datetime import timedelta
from unittest.mock import patch

import attrs
import pytest

from bankd import errors, legs
from bankd.client import TransactionRequest
from bankd.errors import Code, Refusal
from bankd.sql import calls
from bankd.sql.core.bank import Bank
from bankd.sql.core.repair import replaying
from tests.sql.apps import balances_of, move, once, spend_from
from tests.sql.repair.support import DAY, EXPIRED, HOLD, PAIR, history, lines, pay_with, repaired

pytestmark = once


def hold(**options):
    return legs.hold("ann", "bob", 8, **{"expires_in": DAY, **options})


def on_hold(make, *amount, **options):
    return lambda hold_id: make(hold_id, *amount, **options, **PAIR)


def test_lost_hold_is_released_unless_it_had_ended_or_would_be_open_today(app, ledger, restore):
    table = [  # the hold, what a later payment has done with it, and how it ends
        (hold(), on_hold(legs.extend, 1), "released"),
        (hold(), on_hold(legs.extend, expires_in=90 * DAY), "open"),
        (hold(), on_hold(legs.extend, expires_in=legs.NEVER), "open"),
        (hold(), on_hold(legs.capture, 1), "captured"),
        (legs.hold("ann", "bob", 8), on_hold(legs.release, 1), "open"),
        (hold(), on_hold(legs.release, 8), "released"),
    ]
    app.pay("h", [placed for placed, _, _ in table])
    app.pay("later", [change(f"h#{number}") for number, (_, change, _) in enumerate(table, 1)])
    assert repaired(app, bank := restore(2)) == ["resend h", "resend later", "release h#1"]
    assert [bank.get_hold(f"h#{number}").state for number in range(1, 7)] == [state for _, _, state in table]


def test_expired_hold_takes_a_late_charge_unless_a_lost_payment_had_ended_it(app, ledger, restore):
    part = on_hold(legs.capture, 4, final=False)
    table = [  # two changes of a hold of 8, and whether they end it
        (part, part, True),
        (part, on_hold(legs.capture, 3, final=False), False),
        (part, on_hold(legs.capture), True),
        (part, on_hold(legs.capture, 1, beyond_hold=True), True),
        (part, on_hold(legs.release), True),
        (part, on_hold(legs.release, 3), False),
        (on_hold(legs.extend, 1), on_hold(legs.capture, 8, final=False), False),
        (on_hold(legs.extend, expires_in=1.5 * DAY), on_hold(legs.release, 8), True),
    ]
    reservations = [TransactionRequest([hold()], f"h{number}") for number in range(1, len(table) + 1)]
    ledger.submit_many(reservations)
    ledger.create_account("new")
    app.pay("first", [row[0](f"h{number}") for number, row in enumerate(table, 1)])
    app.pay("gift", move("ann", "new", 1))
    app.pay("second", [row[1](f"h{number}") for number, row in enumerate(table, 1)])
    bank = restore()
    bank.submit_many(reservations)
    bank.clock.advance(2 * DAY)
    assert lines(app.outbox.repair()) == ["resend first", "ask gift", "wait second"]
    bank.create_account("new")
    assert [step.detail for step in app.outbox.repair().steps] == ["", "its hold has expired"]
    assert balances_of(bank) == balances_of(ledger)
    for number, (_, _, is_ended) in enumerate(table, 1):
        with pytest.raises(errors.HoldNotOpen) if is_ended else nullcontext():
            bank.settle(f"h{number}", 1, beyond_hold=True, tx_id=f"excess-{number}")


def test_release_follows_after_a_crash_unless_the_bank_lacks_the_hold(app, ledger, restore):
    app.pay("h", HOLD)
    first = restore(2)
    with patch.object(replaying.resending, "BATCH_LEGS", 1), pytest.raises(ZeroDivisionError):
        app.outbox.repair(report=lambda stage, done, total: stage == "resending" and 1 / 0)
    assert (lines(app.outbox.repair()), first.get_balance("ann").held) == (["release h"], 0)
    app.outbox.prune(keep=timedelta(0))
    restore(3)
    app.outbox.repair()
    app.outbox.dismiss("h")
    assert lines(app.outbox.repair()) == []


def test_hold_is_released_once_although_two_outboxes_repair(app, restore, game):
    pay_with(game, "h", HOLD)
    restore(2)
    assert lines(app.outbox.repair(game, dry_run=True)) == ["resend h", "release h"]


def test_tenant_stands_in_for_a_release_with_checks_of_its_own_account(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.pay("free", [legs.release("h", **PAIR)])
    bank = restore(2, HOLD)
    assert app.outbox.repair(prefixes=["bob"]).ok
    assert [(row.kind, row.source) for row in history(bank)[-2:]] == [("check", "bob")] * 2


def test_only_a_pending_entry_that_needs_its_expired_hold_for_money_is_pointed_out(app, ledger):
    ledger.submit(HOLD, tx_id="h")
    table = {
        "capture": ([legs.capture("h", 5, **PAIR)], True),
        "late capture": ([legs.capture("h", 5, beyond_hold=True, **PAIR)], False),
        "release": ([legs.release("h", **PAIR)], False),
        "settlement": (calls.settle("h", 5), True),
        "late settlement": (calls.settle("h", 5, beyond_hold=True), False),
        "settlement of nothing": (calls.settle("h", 0), False),
        "settlement of no hold": (calls.settle("typo", 5), False),
        "capture of no hold": ([legs.capture("typo", 5, **PAIR)], False),
        "spending": (spend_from("an", "bob", 1), False),
    }
    for tx_id, (payment, _) in table.items():
        app.promise(tx_id, payment, labels={"hold": "a", "reservation": "b"})
    ledger.clock.advance(2 * DAY)
    pointed_out = {step.tx_id: EXPIRED in step.detail for step in app.outbox.repair().steps}
    assert pointed_out == {tx_id: expected for tx_id, (_, expected) in table.items()}


def test_payment_stays_lost_until_the_end_of_its_hold_is_noted(app, ledger, restore):
    async def deny_the_note(client, requests):
        if requests[0].tx_id == "bill":
            return await submit_many(client, requests)
        denial = errors.NotAllowed(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "no"))
        return [attrs.evolve(placed, error=denial)]

    placed, submit_many = ledger.submit(HOLD, tx_id="h"), Bank.submit_many
    app.pay("bill", [legs.capture("h", **PAIR)])
    restore(2, HOLD)
    with patch.object(Bank, "submit_many", deny_the_note):
        assert (lines(app.outbox.repair()), app.states()) == (["ask bill"], {"bill": "lost"})


def test_capture_that_was_resent_before_a_crash_keeps_its_legs_after_the_expiry(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    paid = app.pay("part", part := [legs.capture("h", 10, final=False, **PAIR)])
    (bank := restore(0, HOLD)).submit(part, tx_id="part", labels=paid.labels)
    bank.clock.advance(2 * DAY)
    assert (lines(app.outbox.repair()), balances_of(bank)["bob"]) == (["resend part"], 10)


def test_lost_extension_decides_which_hold_a_question_names(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.pay("longer", [legs.extend("h", expires_in=3 * DAY, **PAIR)])
    ledger.clock.advance(2 * DAY)
    app.pay("sweep", move("ann", "cy", up_to=True))
    restore(5, HOLD)
    assert EXPIRED in str(app.outbox.repair(dry_run=True))
