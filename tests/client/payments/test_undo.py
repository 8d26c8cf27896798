"""`plan_undo` and `undo`. tests/bankctl/commands/test_undo.py has reruns, races and interruptions."""

from datetime import UTC, date, datetime, timedelta

import pytest

from bankd.client import NO_FLOOR, legs
from bankd.errors import OutcomeUnknown
from tests.client.payments.shop import THROUGH_HOLDS, TOTALS, run_job


def ids(payments):
    return [payment.tx_id for payment in payments]


@pytest.mark.parametrize("selection", [{"reference": "run-7"}, {"labels": {"job": "7"}}])
def test_holds_are_named_and_left_out_until_they_are_asked_for(age, bank, selection):
    run_job(bank)
    plan = bank.plan_undo(**selection)
    assert (ids(plan.payments), plan.totals) == (["order", "split", "lone"], {"": 125_00})
    assert ids(plan.left_out) == THROUGH_HOLDS
    assert len(bank.undo(plan).reversed) == 3
    assert bank.undo(plan).reversed == ()
    done = bank.undo(bank.plan_undo(**selection, holds=True, keep_dates=True))
    assert (ids(one.payment for one in done.reversed), done.refused) == (THROUGH_HOLDS, ())
    assert (bank.get_balance("ann").balance, bank.get_balance("ann").held) == (-7, 0)
    again = bank.plan_undo(**selection, holds=True)
    assert [(one.payment.tx_id, one.outcome) for one in again.reversals] == [
        (id_, "already reversed") for id_ in TOTALS
    ]
    assert again.refunds == bank.plan_undo(**selection).left_out == ()


def test_hold_that_is_captured_after_the_plan_is_refused_and_the_next_plan_refunds_it(bank):
    run_job(bank)
    plan = bank.plan_undo(reference="run-7", holds=True)
    bank.capture("open", tx_id="late")
    assert [(one.payment.tx_id, one.error.reason) for one in bank.undo(plan).refused] == [("open", "HOLD_NOT_OPEN")]
    assert ids(bank.plan_undo(reference="run-7", holds=True).payments) == ["late"]


def test_undo_reports_what_a_hold_still_had_and_names_the_capture_since_the_plan(bank):
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop")])
    bank.hold("ann", "shop", 100, tx_id="order", reference="job")
    plan = bank.plan_undo(reference="job", holds=True)
    bank.capture("order", 40, final=False, tx_id="parcel")
    done = bank.undo(plan)
    assert ([one.totals for one in done.reversed], ids(done.left_out)) == ([{"": 60}], ["parcel"])
    assert bank.undo(bank.plan_undo(reference="job", holds=True)).left_out == ()
    assert (bank.get_balance("ann").balance, bank.get_balance("ann").held) == (0, 0)


def test_hold_that_was_captured_after_the_period_is_named(bank):
    run_job(bank)
    plan = bank.plan_undo(reference="run-7", until=bank.get_payment("bill").time_ns, holds=True)
    assert (ids(plan.payments), ids(plan.left_out)) == (["open", "order", "split", "lone"], ["stay"])


@pytest.mark.bank(start=datetime(2030, 3, 15, tzinfo=UTC))
def test_reversals_can_keep_the_days_that_are_open(bank):
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("fees")])
    for day in "2030-01-31", "2030-02-01", None:
        bank.transfer("ann", "fees", 9_00, value_date=day, reference="fee")
    bank.close_period(date(2030, 1, 31))
    assert bank.plan_undo(reference="fee").other_months == ("2030-01", "2030-02")
    assert bank.plan_undo(reference="fee", value_date="2030-02-28").other_months == ("2030-01", "2030-03")
    plan = bank.plan_undo(reference="fee", keep_dates=True)
    assert plan.other_months == ("2030-01",)
    days = [bank.get_payment(one.tx_id).value_date for one in bank.undo(plan).reversed]
    assert days == [date(2030, 3, 15), date(2030, 2, 1), None]


def test_selection_that_is_empty_or_too_wide_is_refused(bank):
    for selection in {}, {"caller": "job"}, {"prefix": "a"}, {"labels": {}}, {"reference": "", "labels": {"job": "7"}}:
        with pytest.raises(ValueError, match=r"needs a selection|is empty"):
            bank.plan_undo(**selection)


@pytest.mark.bank(seed=1)
def test_undo_stops_at_a_lost_answer_and_the_same_plan_pays_back_the_rest(bank, faulty_bank, monkeypatch):
    monkeypatch.setattr("bankd.client.payments.undo.LEGS_MAX", 2)
    run_job(bank)
    plan, before = bank.plan_undo(reference="run-7"), bank.get_balance("ann").balance
    faulty_bank.faults.lose_answer()
    with pytest.raises(OutcomeUnknown):
        faulty_bank.undo(plan)
    assert bank.get_balance("ann").balance == before + TOTALS["order"]
    assert ids(one.payment for one in bank.undo(plan).reversed) == ["split", "lone"]
    assert bank.get_balance("ann").balance == before + plan.totals[""]


def test_capture_after_the_end_of_its_hold_is_named_until_it_is_refunded(bank):
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("gym"), legs.open("cafe")])
    bank.hold("ann", "gym", 40_00, tx_id="auth", reference="job")
    bank.clock.advance(timedelta(days=8))
    bank.capture("auth", 40_00, beyond_hold=True, tx_id="late")
    bank.submit([legs.capture("auth", 1, source="ann", target="cafe", beyond_hold=True)])
    until = bank.get_payment("late").time_ns
    assert ids(bank.plan_undo(reference="job").left_out) == ["late"]
    assert ids(bank.plan_undo(reference="job", holds=True, until=until).left_out) == ["late"]
    plan = bank.plan_undo(reference="job", holds=True)
    assert (ids(plan.payments), plan.left_out) == (["late"], ())
    bank.undo(plan)
    assert bank.plan_undo(reference="job").left_out == ()
    assert bank.plan_undo(reference="job", holds=True, until=until).left_out == ()


@pytest.mark.bank(start=datetime(2030, 3, 15, tzinfo=UTC))
def test_earlier_refund_names_its_months_and_does_not_select_a_new_charge_beside_it(bank):
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("fees")])
    bank.transfer("ann", "fees", 9_00, tx_id="fee", value_date="2030-01-31", reference="job")
    bank.submit([legs.transfer("fees", "ann", 2_00, reverses="fee"), legs.transfer("ann", "fees", 5_00)])
    plan = bank.plan_undo(reference="job", keep_dates=True)
    assert (len(plan.reversals), plan.totals, plan.other_months) == (1, {"": 7_00}, ("2030-01", "2030-03"))
