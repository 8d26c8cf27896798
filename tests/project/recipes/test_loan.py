"""The recipe "Loan": the customer owes what a lender with a calendar would compute, whenever the events are booked."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import partial
from threading import Barrier

import pytest
from hypothesis import strategies as st

from bankd import open_bank
from bankd.books import Chart, balance_sheet
from bankd.errors import InvalidReversal, TransferNotFound, TransferRefused
from bankd.types import LegKind
from tests.markers import for_all
from tests.project.recipes.history import History, for_seeds
from tests.project.recipes.page import REFUSED, START, copied, deliveries, event, several

pytestmark = pytest.mark.slow

LENT, FEE = 1000_00, 20_00
END = 100  # a day after all events
DAYS = st.integers(0, END - 10)


def day(number):
    return START + timedelta(days=number)


@contextmanager
def lender(bank=None):
    """On day 0, Ben has borrowed LENT as loan 8."""
    with copied("Loan", bank) as loans:
        loans.bank.create_account("ben")
        loans.retried(1, loans.lend, "8", "ben", LENT, FEE, day(0))
        if bank is None:
            loans.bank.clock.set(day(END))
        yield loans


@pytest.fixture
def loans():
    with lender() as recipe:
        yield recipe


def owed(loans):
    return -sum(loans.balances(*loans.debts("8")))


def interest_of(payments, end):
    """Return the interest before the day `end`. Each payment is a day and an amount, and pays the charges first."""
    principal, charges_paid, cent_days = LENT, 0, 0
    for today in range(end):
        paid = sum(amount for when, amount in payments if when == today)
        for_charges = min(paid, FEE + cent_days * 12 // 36500 - charges_paid)
        charges_paid += for_charges
        principal = max(principal - (paid - for_charges), 0)
        cent_days += principal
    return cent_days * 12 // 36500


def debt_after(payments, end):
    return LENT + FEE + interest_of(payments, end) - sum(amount for _, amount in payments)


@st.composite
def histories(draw, amount_max):
    """Draw repayments, the bounces of some of them, daily runs, closings of the books, and freezes of the customer."""
    repayments = event("repay", DAYS, st.integers(1, amount_max))
    states = event("state", st.sampled_from(["frozen", "open"]))
    events = draw(several(repayments, event("accrue", DAYS), event("close", DAYS), states))
    return events + [("bounce", id_) for id_, one in enumerate(events) if one[0] == "repay" and draw(st.booleans())]


def honoured(events):
    """Return the day and the amount of each repayment that does not bounce."""
    return [one[1:] for id_, one in enumerate(events) if one[0] == "repay" and ("bounce", id_) not in events]


def deliver(loans, delivered):
    for event_id, one, lost in delivered:
        match one:
            case "repay", when, amount:
                assert loans.attempt(lost, loans.repay, "8", "ben", event_id, amount, day(when)) != REFUSED
            case ("accrue" | "write_off") as kind, when:
                assert loans.attempt(lost, getattr(loans, kind), "8", "ben", day(when)) != REFUSED
            case "close", when:
                loans.bank.close_period(day(when))
            case "state", state:
                loans.bank.update_account("ben", state=state)
            case "bounce", debit_id:
                with suppress(TransferNotFound):
                    loans.attempt(lost, loans.bounce, "8", debit_id)
    for _, one, _ in delivered:  # The sender repeats a bounce that came too early.
        if one[0] == "bounce":
            loans.bounce("8", one[1])


@for_all(histories(80_00), st.data())
def test_debt_does_not_depend_on_when_the_events_are_booked(events, data):
    with lender() as loans:
        deliver(loans, data.draw(deliveries(st.just(events), writes_max=4)))
        loans.accrue("8", "ben", day(END))
        assert (owed(loans), loans.balances("ben", "unclaimed")) == (debt_after(honoured(events), END), [LENT, 0])


@for_all(histories(80_00), DAYS, st.data())
def test_loan_that_is_paid_in_full_owes_nothing(events, last_day, data):
    events = [one for one in events if one[0] != "bounce"]
    last_day = max([last_day, *[when for when, _ in honoured(events)]])
    events.append(("repay", last_day, debt_after(honoured(events), last_day)))
    with lender() as loans:
        deliver(loans, data.draw(deliveries(st.just(events), writes_max=4)))
        loans.accrue("8", "ben", day(1000))
        assert loans.balances(*loans.debts("8"), "ben") == [0, 0, 0, LENT]


@for_all(histories(80_00), DAYS, st.data())
def test_interest_stops_at_a_write_off_and_later_money_is_a_recovery(events, last_day, data):
    with lender() as loans:
        deliver(loans, data.draw(deliveries(st.just([*events, ("write_off", last_day)]), writes_max=4)))
        loans.write_off("8", "ben", day(END))  # A bounce may have brought a debt back.
        assert loans.balances(*loans.claims("8"), "ben") == [0, 0, 0, -debt_after(honoured(events), last_day), LENT]


@for_all(histories(1500_00), st.data())
def test_overpayments_reach_the_customer_and_only_the_rest_stops_interest(events, data):
    with lender() as loans:
        deliver(loans, data.draw(deliveries(st.just(events), writes_max=4)))
        loans.accrue("8", "ben", day(END))
        passed_on = {
            int(row.tx_id.split(":")[1]): row.amount
            for row in loans.bank.iter_transfers("cards")
            if row.ok and row.target in ("ben", "unclaimed")
        }
        kept = [(*one[:2], one[2] - passed_on[id_]) if id_ in passed_on else one for id_, one in enumerate(events)]
        interest, paid = interest_of(honoured(kept), END), sum(amount for _, amount in honoured(events))
        assert loans.balances("loan:8:earned", "cards") == [interest, -100_00 - paid]
        assert sum(loans.balances("ben", "unclaimed")) == paid - FEE - interest + owed(loans)


def test_payment_in_full_that_is_booked_ten_days_late_leaves_no_cent(loans):
    loans.accrue("8", "ben", day(41))
    loans.repay("8", "ben", "last", 1030_19, day(31))
    for number in 42, 365:
        loans.accrue("8", "ben", day(number))
        assert loans.balances(*loans.debts("8"), "ben") == [0, 0, 0, LENT]


@pytest.mark.parametrize("paid_on", [45, 50])
def test_payment_in_full_just_after_a_bounce_leaves_no_cent(loans, paid_on):
    loans.repay("8", "ben", "first", 500_00, day(0))
    loans.accrue("8", "ben", day(50))
    loans.bounce("8", "first")
    loans.repay("8", "ben", "last", debt_after([], paid_on), day(paid_on))
    loans.accrue("8", "ben", day(365))
    assert loans.balances(*loans.debts("8"), "ben") == [0, 0, 0, LENT]


@pytest.mark.parametrize("last_closed_day", [5, 40])
@pytest.mark.parametrize("settings", [{"state": "frozen"}, {"state": "closed"}, {"ceiling": 0}])
def test_overpayment_that_the_customer_cannot_take_pays_the_loan_and_can_bounce(loans, settings, last_closed_day):
    loans.bank.transfer("ben", "cards", LENT)
    loans.bank.update_account("ben", **settings)
    loans.bank.close_period(day(last_closed_day))
    for lost in *range(12), None:
        loans.attempt(lost, loans.repay, "8", "ben", "d1", 1100_00, day(30))
    assert (owed(loans), loans.balances("unclaimed")) == (0, [1100_00 - 1029_86])
    loans.bounce("8", "d1")
    assert (owed(loans), loans.balances("unclaimed")) == (1029_86, [0])


def test_money_that_pays_a_later_fee_does_not_lower_the_interest(loans):
    for _ in range(2):
        loans.charge_fee("8", "reminder", 30_00, day(10))
    loans.bank.transfer("loan:8:fees", "fees", 50_00)  # by hand, without a value date
    loans.repay("8", "ben", "d1", FEE + 80_00 + interest_of([], END), day(END))
    loans.accrue("8", "ben", day(365))
    assert loans.balances("loan:8:principal", "loan:8:earned") == [-LENT, 120_00]


def test_repayment_that_comes_or_is_dated_before_the_loan_counts_from_its_first_day(loans):
    with pytest.raises(LookupError):
        loans.repay("9", "ben", "d1", LENT, day(4))
    loans.lend("9", "ben", LENT, 0, day(5))
    loans.repay("9", "ben", "d1", LENT, day(4))
    loans.accrue("9", "ben", day(365))
    assert loans.balances(*loans.debts("9")) == [0, 0, 0]


@pytest.mark.parametrize("other_day", [10, 20, 30])
def test_interest_is_charged_once_if_another_worker_accrues_between_read_and_write(loans, other_day):
    def submit_after_the_other(*arguments, **options):
        del loans.lossy.submit
        loans.accrue("8", "ben", day(other_day))
        return loans.bank.submit(*arguments, **options)

    loans.lossy.submit = submit_after_the_other
    loans.accrue("8", "ben", day(20))
    assert owed(loans) == debt_after([], max(20, other_day))


def run_after_a_refusal(loans, work):
    def submit(*arguments, **options):
        try:
            return loans.bank.submit(*arguments, **options)
        except TransferRefused:
            del loans.lossy.submit
            work()
            raise

    loans.lossy.submit = submit


def test_interest_is_charged_once_if_another_worker_accrues_after_a_closed_month_has_refused(loans):
    loans.bank.close_period("2027-01")
    run_after_a_refusal(loans, lambda: loans.accrue("8", "ben", day(20)))
    loans.accrue("8", "ben", day(20))
    assert owed(loans) == debt_after([], 20)


def test_interest_is_returned_once_if_another_worker_accrues_after_a_frozen_account_has_refused(loans):
    loans.accrue("8", "ben", day(30))
    loans.repay("8", "ben", "d1", 1100_00, day(20))
    loans.bank.update_account("ben", state="frozen")
    run_after_a_refusal(loans, lambda: loans.accrue("8", "ben", day(31)))
    loans.accrue("8", "ben", day(31))
    assert loans.balances("unclaimed") == [debt_after([], 30) - debt_after([], 20)]


def test_repayments_and_bounces_of_a_closed_month_are_booked_once(loans):
    loans.repay("8", "ben", "before", 100_00, day(30))
    loans.bank.close_period("2027-01")
    for _ in range(2):
        loans.repay("8", "ben", "after", 50_00, day(30))
        loans.bounce("8", "before")
    assert owed(loans) == 1029_86 - 50_00
    loans.bounce("8", "after")
    assert owed(loans) == 1029_86


@pytest.mark.parametrize("recovered", [[], [(40, 100_00)]])
def test_interest_runs_again_after_a_write_off_is_reversed(loans, recovered):
    loans.write_off("8", "ben", day(30))
    for when, amount in recovered:
        loans.repay("8", "ben", "d1", amount, day(when))
    [lost] = loans.balances("loan:8:lost")
    loans.bank.reverse_transaction(f"write-off:{day(30)}:8", amount=-lost if recovered else None)
    loans.write_off("8", "ben", day(30))  # a late repeat
    loans.accrue("8", "ben", day(365))
    assert owed(loans) == debt_after(recovered, 365)


def test_recipe_starts_in_a_bank_that_has_an_account_for_fees_already():
    with open_bank(":memory:") as bank:
        bank.create_account("fees")
        with lender(bank) as loans:
            assert loans.balances("fees") == [FEE]


def test_twenty_concurrent_repayments_leave_no_refused_row():
    together = Barrier(20, timeout=60)

    def repay(number):
        together.wait()
        loans.repay("8", "ben", number, 60_00, day(3))

    with open_bank(":memory:") as bank, lender(bank) as loans, ThreadPoolExecutor(20) as pool:
        list(pool.map(repay, range(20)))
        assert {row.ok for row in bank.iter_transfers(kinds=list(LegKind))} == {True}
        assert loans.balances(*loans.debts("8"), "ben") == [0, 0, 0, LENT + 20 * 60_00 - 1020_98]


def test_interest_below_a_cent_a_day_adds_up_whichever_days_are_run(loans):
    loans.lend("9", "ben", 10_00, 0, day(0))
    for number, cents in (1, 0), (3, 0), (4, 1), (4, 1), (6, 1), (7, 2), (365, 1_20), (100, 1_20):
        loans.accrue("9", "ben", day(number))
        assert loans.balances("loan:9:interest") == [-cents]


def test_bounce_takes_back_a_spent_overpayment_and_interest_runs_as_if_nothing_was_paid(loans):
    loans.repay("8", "ben", "d2", 1100_00, day(0))
    loans.bank.transfer("ben", "cards", 1080_00)
    loans.accrue("8", "ben", day(5))
    loans.bounce("8", "d2")
    loans.accrue("8", "ben", day(365))
    assert loans.balances(*loans.debts("8"), "ben") == [-20_00, -120_00, -1000_00, -80_00]
    assert sum(row.amount for row in loans.bank.iter_transfers(labels={"loan": "8"}) if row.reverses) == 1100_00


def test_loan_that_is_written_off_earns_no_more_and_leaves_the_assets(loans):
    loans.write_off("8", "ben", day(365))
    loans.lend("9", "ben", 10_00, 1_00, day(365))
    loans.accrue("8", "ben", day(400))
    assets = {"Assets:Loans": ["loan:*:principal"], "Assets:Due": ["loan:*"]}
    chart = Chart({**assets, "Income": ["loan:*:earned"], "Expenses": ["loan:*:lost"], "Liabilities": ["*"]})
    amounts = {line.name: line.amount for line in balance_sheet(loans.bank, chart, until=day(401)).lines}
    assert [amounts[name] for name in (*assets, "Equity:Earnings")] == [10_00, 1_00, -LENT - FEE]


@for_seeds
def test_borrower_owes_what_a_lender_with_a_calendar_computes(seed):
    def bounce(debit_id):
        while True:
            with suppress(InvalidReversal):  # Its repayment is under way, and only a refused try is recorded.
                return loans.bounce("8", debit_id)

    with lender() as loans:
        history = History(loans.bank, seed)
        when = partial(history.dice.randint, 0, END - 10)
        payments = [(when(), history.dice.randint(1, 80_00)) for _ in range(3)]
        calls = [partial(loans.repay, "8", "ben", n, amount, day(on)) for n, (on, amount) in enumerate(payments)]
        calls += [partial(bounce, 0), partial(loans.accrue, "8", "ben", day(when()))]
        calls.append(partial(loans.bank.close_period, day(when()), tx_id="close"))
        assert all(history.run(calls))
        loans.accrue("8", "ben", day(END))
        assert (owed(loans), loans.balances("ben", "unclaimed")) == (debt_after(payments[1:], END), [LENT, 0])


def test_a_cancelled_loan_owes_nothing(loans):
    loans.accrue("8", "ben", day(3))
    loans.bank.reverse_transaction("lend:8")
    loans.accrue("8", "ben", day(30))
    assert (owed(loans), loans.balances("ben", "loan:8:earned")) == (0, [0, 0])


def test_an_accrual_that_was_undone_counts_as_never_charged(loans):
    loans.accrue("8", "ben", day(90))  # a wrong day
    loans.bank.reverse_transaction("accrue:0:8")
    loans.repay("8", "ben", "d1", 100_00, day(30))
    assert owed(loans) == debt_after([(30, 100_00)], 30)
