"""`plan_undo` and `undo`. tests/bankctl/commands/test_undo.py has the command, and its interruptions."""

from datetime import UTC, date, datetime, timedelta

import attrs
import pytest

from bankd.client import NO_FLOOR, TransactionRequest, legs
from bankd.client.payments import node_reads, undo
from bankd.client.payments.row_cache import RowCache
from bankd.errors import InvalidArgument, NotAllowed, OutcomeUnknown
from bankd.types import HOLD_PARTS_MAX
from tests.client.payments.shop import THROUGH_HOLDS, TOTALS, run_job


def ids(payments):
    return [payment.tx_id for payment in payments]


def outcomes(plan_or_result):
    return {one.payment.tx_id: one.outcome for one in plan_or_result.reversals}


@pytest.fixture
def payroll(bank):
    """The job has paid 10 to each of two people, who cannot go into debt."""
    bank.submit([legs.open("firm", floor=NO_FLOOR), legs.open("ann"), legs.open("ben")])
    for name in "ann", "ben":
        bank.transfer("firm", name, 10, tx_id=name, reference="job", labels={"run": "7"})
    return bank


@pytest.mark.slow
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


@pytest.mark.slow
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
    for selection in (
        {},
        {"caller": "job"},
        {"since": 1},
        {"prefix": "a"},
        {"labels": {}},
        {"reference": "", "labels": {"job": "7"}},
    ):
        with pytest.raises(ValueError, match=r"needs a selection|is empty"):
            bank.plan_undo(**selection)
    assert bank.plan_undo(caller="job", since=1).reversals == ()


@pytest.mark.slow
@pytest.mark.bank(seed=1)
def test_undo_stops_at_a_lost_answer_and_the_same_plan_pays_back_the_rest(bank, faulty_bank, monkeypatch):
    monkeypatch.setattr(undo, "LEGS_MAX", 2)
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
    bank.submit([legs.capture("auth", 1, source="ann", target="cafe", beyond_hold=True)], tx_id="other")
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


def test_payee_that_has_spent_the_money_stops_no_other_and_leaves_no_refused_row(payroll):
    payroll.transfer("ben", "firm", 1)
    done = payroll.undo(payroll.plan_undo(reference="job", memo="Paid twice"))
    assert outcomes(done) == {"ben": "refused", "ann": "reversed"}
    assert all(row.ok for row in payroll.iter_transfers())
    back = payroll.get_transaction(done.reversed[0].tx_id)
    assert (back.memo, back.legs[0].reference, back.labels) == ("Paid twice", "job", {"run": "7"})
    forced = payroll.undo(payroll.plan_undo(reference="job", force=True))
    assert outcomes(forced) == {"ben": "reversed", "ann": "already reversed"}
    assert ([one.totals for one in forced.reversals], payroll.get_balance("ben").balance) == ([{"": 10}] * 2, -1)


MEANWHILE = {  # between a plan and its undo
    "the payee spends": lambda bank: bank.transfer("ben", "ann", 1),
    "a part is refunded": lambda bank: bank.reverse("ben", 1),
    "another run pays": lambda bank: bank.undo(bank.plan_undo(reference="job")),
    "a run with another memo pays": lambda bank: bank.undo(bank.plan_undo(reference="job", memo="Other")),
}


@pytest.mark.parametrize(
    ("meanwhile", "first", "is_recorded", "second"),
    [
        ("the payee spends", "refused", True, "reversed"),
        ("a part is refunded", "refused", True, "reversed"),
        ("another run pays", "already reversed", True, "already reversed"),
        ("a run with another memo pays", "refused", False, "already reversed"),
    ],
)
def test_two_runs_pay_back_exactly_once_whatever_happens_after_the_plan(payroll, meanwhile, first, is_recorded, second):
    plan = payroll.plan_undo(reference="job")
    MEANWHILE[meanwhile](payroll)
    reversal = payroll.undo(plan).reversals[0]
    assert (reversal.outcome, bool(reversal.tx_id)) == (first, is_recorded)
    assert outcomes(payroll.undo(payroll.plan_undo(reference="job", force=True)))["ben"] == second
    assert payroll.get_balance("firm").balance == 0


def test_run_that_another_overtakes_before_its_dry_run_plans_nothing(payroll):
    def overtake(step, done, total):
        if step == "dry run":
            MEANWHILE["another run pays"](payroll)

    plan = payroll.plan_undo(reference="job", on_progress=overtake)
    assert [*outcomes(plan).values()] == ["already reversed"] * 2


def test_payment_with_legs_that_the_caller_does_not_see_is_not_paid_back_in_part(payroll, monkeypatch):
    def without_ben(cache, rows):
        keep(cache, [row for row in rows if row.target != "ben"])

    payroll.submit([legs.transfer("firm", name, 1) for name in ("ann", "ben")], reference="both")
    keep = RowCache._keep
    monkeypatch.setattr(RowCache, "_keep", without_ben)
    [refused] = payroll.plan_undo(reference="both").refused
    assert "do not see all its legs" in str(refused.error)


@pytest.mark.slow
@pytest.mark.parametrize("captures", [None, HOLD_PARTS_MAX], ids=["it reserved nothing", "it is full"])
def test_capture_beyond_a_hold_that_takes_none_is_undone(payroll, captures):
    payroll.submit([legs.open("poor")])
    source = "firm" if captures else "poor"
    payroll.submit([legs.hold(source, "ann", 1000, up_to=True)], tx_id="tab", reference="tab")
    accounts = {"source": source, "target": "ann", "final": False}
    if captures:
        payroll.submit([legs.capture("tab", 1, **accounts)] * captures)
    payroll.submit([legs.capture("tab", 5, beyond_hold=True, force=True, **accounts)], tx_id="late")
    assert "late" in ids(payroll.plan_undo(reference="tab", holds=True).payments)


def test_time_limit_covers_the_whole_call_and_without_one_each_request_has_a_minute(payroll, monkeypatch):
    def noting(function):
        def call(*arguments, timeout_s, **options):
            limits_s.append(timeout_s)
            return function(*arguments, timeout_s=timeout_s, **options)

        return call

    for owner, name in (undo.DryRunOperations, "dry_run"), (undo.TransactionOperations, "submit_many"):
        monkeypatch.setattr(owner, name, noting(getattr(owner, name)))
    limits_s = []
    payroll.plan_undo(reference="job", timeout_s=5000)
    payroll.undo(payroll.plan_undo(reference="job"))
    assert limits_s == [pytest.approx(4500, abs=500), None, 60]


def test_next_plan_passes_over_an_id_whose_reversal_was_refused(payroll):
    plan = payroll.plan_undo(reference="job")
    payroll.transfer("ben", "firm", 1)
    [refused] = payroll.undo(plan).refused
    payroll.transfer("firm", "ben", 1)
    [again] = payroll.undo(payroll.plan_undo(reference="job")).reversed
    assert (refused.tx_id[-2:], again.tx_id) == ("-1", refused.tx_id[:-1] + "2")


def test_plan_selects_neither_refusals_nor_refunds_and_names_the_refunds_of_others(payroll):
    payroll.transfer("firm", "ann", 5, tx_id="good")
    payroll.reverse("good", tx_id="other-back", reference="job")
    payroll.reverse("ann", 1, tx_id="own-back", reference="job")
    payroll.try_submit([legs.transfer("ben", "ann", 99)], reference="job")
    payroll.release(payroll.hold("firm", "ann", 3, tx_id="ended", reference="job"))
    plan = payroll.plan_undo(reference="job")
    assert (ids(plan.payments), plan.totals, ids(plan.refunds)) == (["ben", "ann"], {"": 19}, ["other-back"])
    assert payroll.plan_undo(reference="job", keep_dates=True).other_months == ()
    assert outcomes(payroll.plan_undo(reference="job", holds=True)) == {"ended": "already reversed", **outcomes(plan)}


def test_hold_beside_a_payment_is_released_only_with_holds_and_counts_in_no_month(payroll):
    steps = [legs.transfer("firm", "ann", 4), legs.hold("firm", "ben", 6)]
    payroll.submit(steps, tx_id="both", reference="mixed")
    plan = payroll.plan_undo(reference="mixed")
    assert ([leg.tx_id for leg, _ in plan.reversals[0].parts], ids(plan.left_out)) == (["both#1"], ["both"])
    payroll.undo(plan)
    plan = payroll.plan_undo(reference="mixed", holds=True, value_date="2001-01-01")
    assert ([leg.tx_id for leg, _ in plan.reversals[0].parts], plan.other_months) == (["both#2"], ())


def test_captures_of_one_log_entry_are_reversed_in_the_opposite_of_the_ledgers_order(payroll, monkeypatch):
    monkeypatch.setattr(node_reads, "PAGE_RECORDS_MAX", 2)
    holds = [payroll.hold("firm", "ann", 1, reference="cards") for _ in range(3)]
    payroll.submit_many([TransactionRequest([legs.capture(holds[number])], f"c{number}") for number in (1, 2, 0)])
    assert ids(payroll.plan_undo(reference="cards", holds=True).payments) == ["c0", "c2", "c1"]


def test_limit_of_legs_counts_charges_refunds_and_holds_apart(payroll, monkeypatch):
    monkeypatch.setattr(undo, "LEGS_SELECTED_MAX", 2)
    for name in "ann", "ben":
        payroll.reverse(name, 1, reference="job")
        payroll.hold("firm", name, 1, reference="job")
    assert len(payroll.plan_undo(reference="job").payments) == 2
    payroll.transfer("firm", "ann", 1, reference="job")
    with pytest.raises(InvalidArgument, match="more than 2 legs"):
        payroll.plan_undo(reference="job")


def test_nothing_is_sent_for_a_denied_plan_or_for_what_is_no_plan(payroll):
    plan = payroll.plan_undo(reference="job")
    with pytest.raises(NotAllowed):
        payroll.undo(attrs.evolve(plan, denied=True))
    with pytest.raises(TypeError, match="result of plan_undo"):
        payroll.undo(plan.reversals)
    assert payroll.get_balance("firm").balance == -20


def test_progress_is_reported_for_each_step_and_around_each_request(payroll, monkeypatch):
    monkeypatch.setattr(undo, "LEGS_MAX", 1)
    steps, sent, index = [], [], payroll.get_payment("ben").index
    plan = payroll.plan_undo(reference="job", on_progress=lambda *step: steps.append(step))
    payroll.undo(plan, on_progress=lambda *counts: sent.append(counts))
    assert [*dict.fromkeys(steps)] == [("search", 1, index), ("dry run", 0, 2), ("dry run", 2, 2)]
    assert sent == [(0, 1), (1, 0), (1, 1), (2, 0)]
