"""A repair resends lost payments whose holds have expired since, and asks where it would have to guess."""

import re
from contextlib import nullcontext
from itertools import count
from unittest.mock import patch

import pytest

from bankd import Limit, errors, legs
from bankd.sql import Pending, calls
from bankd.sql.core.repair import replaying
from bankd.testing import open_memory_bank
from tests.markers import marked
from tests.sql.apps import balances_of, move, once, open_accounts, pay_unrecorded
from tests.sql.repair.support import (
    DAY,
    EXPIRED,
    HOLD,
    PAIR,
    follow,
    lines,
    lost_by_database,
    pay_with,
    repaired,
    spend_around_an_expiry,
)
from tests.sql.steps import killed_at

pytestmark = once


def test_hold_is_released_where_it_had_expired_also_after_a_second_restore(app, ledger, restore):
    spend_around_an_expiry(app, ledger)
    for days in 5, 6:
        steps = repaired(app, bank := restore(days))
        assert steps == ["resend h", "resend longer", "resend before", "release h", "resend after"]
        assert (balances_of(bank), repaired(app, bank)) == ({"ann": 0, "bob": 0, "cy": 100}, [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("later", "held"),
    [
        (legs.check("ann", balance_min=0), 0),
        (legs.extend("h", 5, **PAIR), 0),
        (legs.extend("h", expires_in=9 * DAY, **PAIR), 80),
        (legs.extend("h", expires_in=legs.NEVER, **PAIR), 80),
        (legs.capture("h", 5, final=False, **PAIR), 0),
        (legs.release("h", 80, **PAIR), 0),
    ],
)
def test_lost_hold_stays_open_only_if_it_would_be_open_today(app, restore, later, held):
    app.pay("h", HOLD)
    app.pay("later", [later])
    repaired(app, bank := restore(2))
    assert (bank.get_balance("ann").held, app.outbox.check().ok) == (held, True)


def repair_after_the_expiry(app, ledger, holds, limits_of_cy=()):
    """Restore a backup that has only the payment "h", and repair the bank three days later."""
    open_accounts(first := app.enter_context(open_memory_bank()))
    first.submit(holds, tx_id="h", labels=ledger.get_transaction("h").labels)
    first.clock.advance(3 * DAY)
    if limits_of_cy:
        first.update_account("cy", velocity=limits_of_cy)
    app.client = first
    return app.outbox.repair()


def test_hold_is_released_after_its_resent_payments_if_an_older_backup_lacks_it(app, ledger, restore):
    app.pay("h", HOLD)
    app.pay("longer", [legs.extend("h", expires_in=2 * DAY, **PAIR)])
    app.pay("part", [legs.capture("h", 10, final=False, **PAIR)])
    assert repair_after_the_expiry(app, ledger, HOLD).ok
    bank = restore(6)
    assert repaired(app, bank) == ["resend h", "resend longer", "resend part", "release h"]


@pytest.mark.parametrize("beyond_hold", [pytest.param(False, marks=pytest.mark.slow), True])
@pytest.mark.parametrize("spending", [move("ann", "cy", 90), move("ann", "cy", up_to=True)], ids=["exact", "up_to"])
def test_release_comes_between_payments_that_were_resent_together(app, ledger, restore, beyond_hold, spending):
    app.pay("h", HOLD)
    app.pay("part", [legs.capture("h", 10, final=False, beyond_hold=beyond_hold, **PAIR)])
    ledger.clock.advance(2 * DAY)
    app.pay("spend", spending)
    assert repair_after_the_expiry(app, ledger, HOLD).ok
    for days in 6, 9:
        assert repaired(app, bank := restore(days)) == ["resend h", "resend part", "release h", "resend spend"]
        assert (balances_of(bank), bank.get_balance("ann").held) == (balances_of(ledger), 0)


def test_payments_keep_their_order_around_a_release_and_an_emptied_hold_needs_none(app, ledger, restore):
    app.pay("h", holds := [legs.hold("ann", "bob", 40, expires_in=DAY)] * 2)
    app.pay("part", [legs.capture("h#1", 10, final=False, **PAIR), legs.capture("h#2", 40, final=False, **PAIR)])
    ledger.clock.advance(2 * DAY)
    app.pay("large", move("ann", "cy", 45))
    app.pay("small", move("ann", "cy", 5))
    assert repair_after_the_expiry(app, ledger, holds).ok
    steps = repaired(app, bank := restore(6))
    assert steps == ["resend h", "resend part", "release h#1", "resend large", "resend small"]
    assert (balances_of(bank), bank.get_balance("ann").held) == (balances_of(ledger), 0)


def test_late_pending_capture_does_not_take_the_place_of_a_release(app, ledger, restore):
    app.pay("h", HOLD)
    app.pay("part", [legs.capture("h", 10, final=False, **PAIR)])
    ledger.clock.advance(2 * DAY)
    app.pay("spend", move("ann", "cy", 80))
    assert repair_after_the_expiry(app, ledger, HOLD).ok
    app.promise("late", [legs.capture("h", 5, **PAIR)])
    bank = restore(6)
    assert lines(app.outbox.repair())[:4] == ["resend h", "resend part", "release h", "resend spend"]
    assert (balances_of(bank), bank.get_transaction("late")) == (balances_of(ledger), None)


@pytest.mark.parametrize("twist", ["", *marked(pytest.mark.slow, ["another pending entry", "much later"])])
def test_pending_capture_goes_before_a_release_if_a_later_payment_needs_it(app, ledger, restore, twist):
    app.pay("h", HOLD)
    app.pay("part", [legs.capture("h", 10, final=False, **PAIR)])
    pay_unrecorded(app, ledger, {"p": [legs.capture("h", 5, **PAIR)]})
    app.pay("spend", move("ann", "cy", 80))
    if twist == "another pending entry":
        pay_unrecorded(app, ledger, {"q": move("cy", "bob", 3)})
    if twist == "much later":
        app.enter_context(patch.object(replaying.resending, "BATCH_LEGS", 5))
        for number in range(15):
            app.pay(f"other-{number}", [legs.check("cy", balance_min=0)])
    app.pay("next", move("bob", "cy", ledger.get_balance("bob").balance))
    assert lines(repair_after_the_expiry(app, ledger, HOLD))[-1] == "ask next"
    bank = restore(6)
    assert (app.outbox.repair().ok, balances_of(bank)) == (True, balances_of(ledger))


@pytest.mark.slow
def test_order_of_records_is_no_proof_that_a_pending_capture_was_paid(app, ledger, restore):
    app.pay("h", HOLD)
    app.pay("part", [legs.capture("h", 10, final=False, **PAIR)])
    pay_unrecorded(app, ledger, {"free": [legs.release("h", 30, **PAIR)], "racing": move("ann", "cy", 40)})
    for tx_id in "racing", "free":
        app.outbox.send(tx_id)
    ledger.clock.advance(2 * DAY)
    app.pay("spend", move("ann", "cy", 40))
    assert repair_after_the_expiry(app, ledger, HOLD).ok
    app.promise("late", [legs.capture("h", 5, **PAIR)])
    bank = restore(6)
    assert "leave late" in lines(app.outbox.repair())
    assert balances_of(bank) == balances_of(ledger)


def test_spending_before_the_expiry_is_no_proof_that_a_pending_capture_was_paid(app, ledger, restore):
    app.pay("h", HOLD)
    app.pay("part", part := [legs.capture("h", 10, final=False, **PAIR)])
    app.pay("stop", move("ann", "cy", 6))
    app.promise("late", [legs.capture("h", 5, **PAIR)])
    ledger.submit([legs.release("h", 50, **PAIR)])
    pay_unrecorded(app, ledger, {"more": part, "spend": move("ann", "cy", 60)})
    for tx_id in "more", "spend":
        app.outbox.send(tx_id)
    first = repair_after_the_expiry(app, ledger, HOLD, [Limit("in", "day", amount=5)])
    assert lines(first)[:2] == ["resend part", "ask stop"]
    bank = restore(6)
    assert "leave late" in lines(app.outbox.repair())
    assert balances_of(bank) == balances_of(ledger)


def test_settlement_of_holds_that_have_expired_keeps_its_id_for_the_refund(app, ledger, restore):
    ledger.submit(holds := [legs.hold("ann", "bob", 40, expires_in=DAY)] * 2, tx_id="h")
    app.pay("longer", [legs.extend("h#1", expires_in=9 * DAY, **PAIR)])
    app.pay("paid", calls.settle("h", 30))
    app.promise("refund", calls.reverse_transaction("paid", amount=5))
    bank, dump = restore(2, holds), app.dump()
    for _ in range(2):  # The second run stands for one after a crash.
        app.restore(dump)
        assert repaired(app, bank) == ["resend longer", "resend paid", "leave refund"]
    assert (app.outbox.flush(), balances_of(bank)["bob"]) == (True, 25)
    assert app.pay("paid", calls.settle("h", 30)).repeated


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "paid", "is_ended"),
    [
        (calls.settle("h", 30), 30, True),
        (calls.settle("h", 0), 0, True),
        (calls.settle("h", 85, beyond_hold=True), 85, True),
        ([legs.capture("h", 30, final=False, **PAIR)], 30, False),
        ([legs.capture("h", 80, final=False, **PAIR)], 80, True),
        ([legs.capture("h", 30, beyond_hold=True, **PAIR)], 30, True),
        ([legs.release("h", 80, **PAIR)], 0, True),
    ],
)
def test_hold_that_a_lost_payment_had_ended_is_not_charged_again(app, ledger, restore, first, paid, is_ended):
    ledger.submit(HOLD, tx_id="h")
    app.pay("first", first)
    for days in 2, 3:
        bank = restore(days, HOLD)
        assert repaired(app, bank) == ["resend first"]
        with pytest.raises(errors.HoldNotOpen) if is_ended else nullcontext():
            bank.settle("h", 7, beyond_hold=True, tx_id="excess")
        assert balances_of(bank)["bob"] == paid + (0 if is_ended else 7)


def test_pending_capture_of_an_expired_hold_is_named_and_not_paid_on_a_guess(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    pay_unrecorded(app, ledger, {"bill": [legs.capture("h", 80, **PAIR)]})
    app.pay("payout", move("bob", "cy", 70))
    bank = restore(2, HOLD)
    assert ("may have paid the pending bill" in str(app.outbox.repair()), balances_of(bank)["ann"]) == (True, 100)
    assert EXPIRED in str(app.outbox.repair())
    loan = bank.transfer("ann", "bob", 80)  # The rest follows the manual.
    assert lines(app.outbox.repair()) == ["resend payout", "leave bill"]
    bank.reverse(loan, force=True)
    app.outbox.flush()
    app.pay("bill-2", calls.settle("h", 80, beyond_hold=True))
    assert balances_of(bank) == balances_of(ledger)


def test_pending_capture_of_an_open_hold_is_sent_for_a_lost_payment(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    pay_unrecorded(app, ledger, {"bill": [legs.capture("h", 80, **PAIR)]})
    app.pay("payout", move("bob", "cy", 70))
    bank = restore(0, HOLD)
    assert lines(app.outbox.repair()) == ["send bill", "resend payout", "record bill", "check bill"]
    assert balances_of(bank) == balances_of(ledger)


def refund_pending_capture(app, ledger, amount, final=True):
    """The handler of the capture fails until the refund is paid."""
    ledger.submit(HOLD, tx_id="h")
    divisors = [0]
    app.on("done", "flaky", lambda session, tx, data: 1 / divisors[-1])
    with pytest.raises(Pending):
        app.pay("bill", [legs.capture("h", amount, final=final, **PAIR)], then="flaky")
    app.pay("refund", calls.reverse_transaction("bill", amount=70), then=None)
    divisors.append(1)


@pytest.mark.parametrize(("amount", "final", "is_ended"), [(80, True, True), (80, False, True), (75, False, False)])
def test_pending_capture_that_was_refunded_does_without_its_expired_hold(app, ledger, restore, amount, final, is_ended):
    refund_pending_capture(app, ledger, amount, final)
    bank = restore(2, HOLD)
    assert lines(app.outbox.repair()) == ["send bill", "resend refund", "record bill", "check bill"]
    assert balances_of(bank) == {"ann": 170 - amount, "bob": amount - 70, "cy": 0}
    with pytest.raises(errors.HoldNotOpen) if is_ended else nullcontext():
        bank.settle("h", 7, beyond_hold=True, tx_id="excess")


@pytest.mark.slow
@pytest.mark.parametrize(("days", "is_ended"), [(0, True), (2, False)])
def test_capture_beyond_a_hold_empties_it_only_before_its_expiry(app, ledger, restore, days, is_ended):
    refund_pending_capture(app, ledger, 75, final=False)
    ledger.clock.advance(days * DAY)
    pay_with(app.outbox, "more", [legs.capture("h", 10, final=False, beyond_hold=True, **PAIR)])
    for later in 3, 4:
        bank = restore(later, HOLD)
        assert app.outbox.repair().ok
    for one in ledger, bank:
        with pytest.raises(errors.HoldNotOpen) if is_ended else nullcontext():
            one.settle("h", 7, beyond_hold=True, tx_id="excess")


@pytest.mark.nightly
@pytest.mark.seeds
def test_refunded_pending_capture_ends_its_hold_after_a_kill_at_any_point(app, ledger):
    refund_pending_capture(app, ledger, 80)
    dump, finished = app.dump(), None
    for point in count():
        with open_memory_bank() as app.client:
            open_accounts(app.client)
            app.client.submit(HOLD, tx_id="h")
            app.client.clock.advance(2 * DAY)
            app.restore(dump)
            with killed_at(point):
                finished = app.outbox.repair()
            app.outbox.flush()
            assert (app.outbox.repair().ok, balances_of(app.client)) == (True, balances_of(ledger))
            with pytest.raises(errors.HoldNotOpen):
                app.client.settle("h", 7, beyond_hold=True, tx_id="excess")
        if finished:
            break
    assert point > 30


def test_refund_of_a_pending_capture_without_an_amount_gets_an_answer_that_works(app, ledger, restore):
    refund_pending_capture(app, ledger, None)
    bank = restore(2, HOLD)
    assert "in full with a new id, refund the first amounts [70]" in (said := str(app.outbox.repair()))
    assert EXPIRED in said
    follow(app, "dismiss('refund')")
    assert (lines(app.outbox.repair()), app.outbox.flush()) == (["leave bill"], True)
    bank.reverse_transaction(bank.settle("h", 80, beyond_hold=True, tx_id="excess"), amount=70)
    assert balances_of(bank) == balances_of(ledger)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "captured", "is_ended"),
    [(legs.extend("h", 10, **PAIR), 80, False), (legs.capture("h", 30, final=False, **PAIR), 50, True)],
)
def test_second_run_knows_what_the_first_has_resent_for_a_hold(app, ledger, restore, first, captured, is_ended):
    ledger.submit(HOLD, tx_id="h")
    ledger.create_account("new")
    app.pay("first", [first])
    app.pay("gift", move("ann", "new", 1))
    app.pay("last", [legs.capture("h", captured, final=False, **PAIR)])
    bank = restore(2, HOLD)
    assert repaired(app, bank) == ["resend first", "ask gift", "wait last"]
    bank.create_account("new")
    assert repaired(app, bank) == ["resend gift", "resend last"]
    with pytest.raises(errors.HoldNotOpen) if is_ended else nullcontext():
        bank.settle("h", 7, beyond_hold=True, tx_id="excess")
    assert balances_of(bank)["bob"] == (80 if is_ended else 87)


@pytest.mark.slow
def test_question_names_an_expired_hold_and_an_expired_credit(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.pay("debt", move("ann", "cy", 90, force=True))
    app.pay("bill", [legs.capture("h", 50, **PAIR)])
    app.pay("spent", move("cy", "bob", 5))
    bank = restore(2, HOLD)
    assert EXPIRED in (said := str(app.outbox.repair()))
    assert "lend the payer" in said
    bank.transfer("cy", "ann", 40)
    bank.update_account("cy", spend_until=bank.clock.now - DAY)
    assert "move the account's spend_until" in str(app.outbox.repair())


def test_repeated_expiry_allows_a_late_charge_and_hides_no_missing_handler(app, ledger, restore):
    dump = app.dump()
    app.pay("h", HOLD)
    app.restore(dump)
    app.pay("h", HOLD, then=None)
    bank = restore(2)
    assert lines(app.outbox.repair()) == ["resend h", "release h", "ask h", "check h"]
    app.pay("late", calls.settle("h", 30, beyond_hold=True))
    assert balances_of(bank)["bob"] == 30


@pytest.mark.parametrize("fee", [[legs.capture("h", 9, **PAIR)], calls.settle("h", 9)])
def test_pending_capture_of_an_expired_hold_is_noted(app, restore, fee):
    app.pay("h", HOLD)
    app.promise("fee", fee)
    app.promise("other")
    restore(2)
    assert str(app.outbox.repair(dry_run=True)).endswith("; check by hand: 1 pending capture left out")
    *_, capture, _, last = str(result := app.outbox.repair()).splitlines()
    assert (result.ok, capture.startswith("leave   fee"), EXPIRED in capture) == (True, True, True)
    assert last == "the database and the bank agree; check by hand: 1 pending capture left out"


def test_questions_about_overlapping_reservations_name_the_holds_to_replace_and_to_release(app, ledger, restore):
    first = [
        *move("ann", "cy", 30),
        legs.hold("cy", "bob", 30, expires_in=DAY),
        legs.hold("ann", "bob", 40, expires_in=DAY),
        legs.capture("h#3", 5, final=False, **PAIR),
        legs.hold("ann", "bob", 1, expires_in=DAY / 4),  # It has expired in the lost bank, too.
        legs.hold("bob", "ann", 2, expires_in=DAY),  # It is no hold of a source.
    ]
    ledger.submit(first, tx_id="h")
    ledger.clock.advance(DAY / 2)
    app.pay("second", [legs.hold(source, "bob", 20, up_to=True, expires_in=DAY) for source in ("cy", "ann")])
    app.pay("bill", [legs.capture("h#2", source="cy", target="bob"), legs.capture("h#3", **PAIR)])
    bank = restore(2, first)
    of_cy = "the hold h#2 has expired (30 from cy to bob)"
    of_ann = "the hold h#3 has expired (40 from ann to bob, with 35 left)"
    assert f"; {of_ann}, {of_cy} (" in str(app.outbox.repair())
    bank.submit([legs.hold("cy", "bob", 30)], tx_id="replacement")
    assert f"; {of_cy}, {of_ann} (if you have replaced an expired hold, release" in str(app.outbox.repair())
    bank.release("replacement")
    assert (app.outbox.repair().ok, balances_of(bank)) == (True, {"ann": 30, "bob": 70, "cy": 0})


@pytest.mark.slow
def test_advice_for_a_capture_that_is_left_out_charges_and_delivers_once(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.promise("bill", [legs.capture("h", 50, **PAIR)])
    bank = restore(2, HOLD)
    assert "to the outbox, with beyond_hold, a new id, and the same then, data" in str(app.outbox.repair())
    app.outbox.flush()
    app.pay("again", [legs.capture("h", 50, beyond_hold=True, **PAIR)])
    assert (lines(app.outbox.repair()), balances_of(bank)["bob"], app.notes().count("again")) == ([], 50, 1)


@pytest.mark.parametrize(
    ("change", "left"),
    [
        (legs.release("h#1", **PAIR), 0),
        (legs.capture("h#1", 10, **PAIR), 0),
        (legs.capture("h#1", 10, final=False, **PAIR), 20),
        (legs.release("h#1", amount=5, **PAIR), 25),
        (legs.extend("h#1", amount=5, **PAIR), 35),
    ],
)
def test_question_names_what_the_holds_reserved_after_the_resent_payments(app, ledger, restore, change, left):
    holds = [legs.hold("ann", "bob", amount, expires_in=DAY) for amount in (30, 40)]
    ledger.submit(holds, tx_id="h")
    app.pay("change", [change], then=None)
    app.pay("sweep", [legs.transfer("ann", "cy", 100, up_to=True)])
    app.pay("later", [legs.release("h#2", **PAIR)], then=None)
    bank = restore(2, holds)
    for is_dry in True, False, False:  # The last run knows the change only from the stores.
        [question] = app.outbox.repair(dry_run=is_dry).questions
        named = dict(re.findall(r"the hold (\S+) has expired \((.*?)\)", question.detail))
        first = {"h#1": f"30 from ann to bob, with {left} left"} if left else {}
        assert named == {**first, "h#2": "40 from ann to bob"}
    bank.hold("ann", "bob", left + 40)
    assert (app.outbox.repair().ok, balances_of(bank)) == (True, balances_of(ledger))


@pytest.mark.parametrize("lost", ["nothing", "the part", "the hold and the part"])
def test_capture_of_the_rest_that_is_left_out_names_what_the_hold_had_left(app, ledger, restore, lost):
    is_hold_lost = lost == "the hold and the part"
    if is_hold_lost:
        app.pay("h", HOLD)
    else:
        ledger.submit(HOLD, tx_id="h")
    app.pay("part", [legs.capture("h", 30, final=False, **PAIR)])
    app.promise("rest", [legs.capture("h", **PAIR)])
    if lost == "nothing":
        ledger.clock.advance(2 * DAY)
    else:
        restore(2, () if is_hold_lost else HOLD)
    for is_dry in not is_hold_lost, False, False:  # A dry run names no amount of a lost hold.
        assert "(80 from ann to bob, with 50 left)" in str(app.outbox.repair(dry_run=is_dry))


@pytest.mark.slow
@pytest.mark.parametrize("capture", [[legs.capture("h", 50, **PAIR)], calls.settle("h", 50)])
@pytest.mark.parametrize("hold", ["open", "released", "expired"])
def test_new_capture_of_a_handler_is_counted_if_its_hold_has_expired(app, ledger, capture, hold):
    app.on("done", "book", lambda session, tx, data: app.add(session, capture, tx_id="h:bill"))
    app.outbox.on_lost("book")(lambda tx: None)
    with lost_by_database(app):
        app.pay("h", HOLD, then="book")
    if is_expired := hold == "expired":
        ledger.clock.advance(2 * DAY)
    elif hold == "released":
        ledger.release("h")
    [question] = app.outbox.repair().questions
    assert (EXPIRED in question.detail) == is_expired
    for is_dry in True, False:
        result = app.outbox.repair(send_new=True, dry_run=is_dry)
        assert (lines(result), str(result).endswith("1 pending capture left out")) == (["send h:bill"], is_expired)
    assert balances_of(ledger)["bob"] == (50 if hold == "open" else 0)


@pytest.mark.slow
def test_advice_for_a_capture_that_is_left_out_also_pays_its_fee_and_its_refund(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    fee = legs.transfer("bob", "cy", 10)
    app.promise("bill", [legs.capture("h", 50, **PAIR), fee])
    app.promise("refund", [legs.transfer("bob", "ann", 20, reverses="bill#1")])
    bank = restore(2, HOLD)
    advice = str(app.outbox.repair())
    app.outbox.flush()
    assert balances_of(bank) == {"ann": 100, "bob": 0, "cy": 0}
    assert "keep the entry's other legs, reference and labels" in advice
    app.pay("again", [legs.capture("h", 50, beyond_hold=True, **PAIR), fee])
    assert "repeat its refused refunds for the new id" in advice
    app.pay("refund again", [legs.transfer("bob", "ann", 20, reverses="again#1")])
    assert balances_of(bank) == {"ann": 70, "bob": 20, "cy": 10}


def test_amounts_that_an_expired_hold_has_changed_return_with_a_new_hold(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.pay("rest", [legs.transfer("ann", "cy", 50, up_to=True)])
    bank = restore(2, HOLD)
    assert "replace an expired hold" in str(app.outbox.repair())
    bank.submit(HOLD)
    assert (repaired(app, bank), balances_of(bank)["cy"]) == (["resend rest"], 20)


def test_extension_that_should_still_reserve_money_is_asked_about(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.pay("longer", [legs.extend("h", expires_in=9 * DAY, **PAIR)])
    assert repaired(app, restore(2, HOLD)) == ["ask longer"]
    assert EXPIRED in str(app.outbox.repair())


def test_capture_of_a_hold_that_a_person_has_released_is_asked_about(app, ledger, restore):
    ledger.submit(HOLD, tx_id="h")
    app.pay("paid", [legs.capture("h", **PAIR)])
    (bank := restore(0, HOLD)).release("h")
    assert (repaired(app, bank), balances_of(bank)["bob"]) == (["ask paid"], 0)


@pytest.mark.slow
@pytest.mark.parametrize("leg", [legs.release("h", **PAIR), legs.extend("h", 5, **PAIR)], ids=["release", "extend"])
@pytest.mark.parametrize("story", ["expired", "lost and expired", "open", "no fee"])
def test_pending_fee_beside_a_release_or_extension_of_an_expired_hold_is_counted(app, ledger, restore, leg, story):
    if story == "lost and expired":
        app.pay("h", HOLD)
    fee = move("ann", "cy", 7)
    app.promise("cancel", [leg, legs.check("ann", balance_min=0)] if story == "no fee" else [leg, *fee])
    bank = restore(0 if story == "open" else 2, () if story == "lost and expired" else HOLD)
    is_left_out = story.endswith("expired")
    for is_dry in True, False:
        result = app.outbox.repair(dry_run=is_dry)
        assert str(result).endswith("; check by hand: 1 pending release or extension left out") == is_left_out
    assert (result.ok, lines(result)[-1], EXPIRED in str(result)) == (True, "leave cancel", is_left_out)
    assert "add a capture" not in str(result)  # That would charge ann for an order that she has cancelled.
    app.outbox.flush()
    assert balances_of(bank)["cy"] == (7 if story == "open" else 0)
    if is_left_out:
        assert "add the entry's other legs to the outbox, with a new id" in str(result)
        app.pay("cancel:again", fee)
        assert balances_of(bank) == {"ann": 93, "bob": 0, "cy": 7}
