"""Closing a period, and what it refuses (K45, K46)."""

from datetime import date, timedelta

import attrs
import pytest

from bankd.core.days import ended_everywhere_ns
from bankd.core.ledger.commands import Closing, Leg, SubmitTransactions
from bankd.core.ledger.leg_validation import validate_transaction
from bankd.core.ledger.queries import GetAccount, ListClosedPeriods, NotFound
from bankd.core.ledger.state.blocks import StateInvalid
from bankd.core.velocity import pack_limits
from bankd.types import LegKind, Reason
from bankd.values.velocity_limits import Limit
from bankd.wire.transactions import decode_transactions_done
from tests.core.ledger.bank import restored
from tests.core.ledger.dry_runs import dry_run
from tests.core.ledger.legs import (
    capture,
    check,
    close_period,
    currency,
    hold,
    open_,
    pay,
    release,
    submit,
    transaction,
    update,
)
from tests.core.ledger.timed_bank import TimedBank, moment, town

OCTOBER = "2026-10-31"


def closed_days(bank):
    return [closing.last_day for closing in bank.ledger.read(ListClosedPeriods()).closings]


def test_day_has_ended_everywhere_at_noon_of_the_next_day():
    for day in [date(1970, 1, 1) + timedelta(days) for days in range(0, 200_000, 29)]:
        assert ended_everywhere_ns(str(day)) == moment(f"{day + timedelta(1)}T12:00")


@pytest.mark.parametrize(("early_ns", "reason", "days"), [(1, "PERIOD_NOT_OVER", []), (0, "OK", ["2026-11-30"])])
def test_day_is_closed_only_once_it_has_ended_in_the_last_time_zone(early_ns, reason, days):
    bank = town()
    bank.time_ns = moment("2026-12-01T12:00") - early_ns
    assert (bank.run(close_period("2026-11-30")), closed_days(bank)) == (reason, days)


def test_closing_only_moves_forward():
    bank = town()
    days = ["2026-09-30", OCTOBER, OCTOBER, "2026-08-31"]
    assert [bank.run(close_period(day)) for day in days] == ["OK"] * 4
    closings = bank.ledger.read(ListClosedPeriods()).closings
    assert closings == (Closing("2026-09-30", 3, bank.time_ns), Closing(OCTOBER, 4, bank.time_ns))


@pytest.mark.parametrize(
    "leg",
    [
        pay("ann", "shop", 5),
        pay("ann", "shop", 500, force=True),
        pay("ann", "shop", 500, up_to=True),
        pay("shop", "ann", 10, reverses="rent"),
        hold("ann", "shop", 5),
        capture("stay", "ann", "shop"),
        release("stay", "ann", "shop"),
        open_("eve"),
        update("ann", state="frozen"),
        check("ann", balance_min=0),
        currency("JPY", 0),
        close_period("2026-11-10"),
    ],
    ids=lambda leg: "-".join([leg.kind, *leg.values]),
)
def test_leg_on_a_closed_day_changes_nothing_and_one_on_the_next_day_takes_effect(leg):
    bank = town()
    bank.run(update("ann", velocity=pack_limits([Limit("out", "day", count=9)])), close_period(OCTOBER))
    submit(bank, "rent", pay("ann", "shop", 10))
    submit(bank, "stay", hold("ann", "shop", 20))

    def state():
        eve, ledger = bank.ledger.read(GetAccount("eve")), bank.ledger
        return bank.account("ann"), bank.account("shop"), bank.hold("stay"), eve, ledger.currencies, closed_days(bank)

    before = state()
    assert isinstance(before[3], NotFound)
    assert [bank.run(leg, value_date=day) for day in (OCTOBER, "0001-01-01")] == ["PERIOD_CLOSED"] * 2
    assert state() == before
    assert restored(bank.ledger.freeze().blocks()).digest == bank.ledger.digest
    assert bank.run(leg, value_date="2026-11-01") == "OK"


def test_every_other_cause_comes_first():
    bank = town()
    bank.run(close_period(OCTOBER))
    legs = [pay("ann", "eve", 1), pay("ann", "shop", 101)]
    assert [bank.run(leg, value_date=OCTOBER) for leg in legs] == ["INVALID_ACCOUNT", "INSUFFICIENT_FUNDS"]


def test_legs_before_the_closing_may_be_dated_back_and_those_after_it_may_not():
    bank, late = town(), pay("ann", "shop", 1, value_date=OCTOBER)
    refused = submit(bank, "after", close_period(OCTOBER), late)
    assert (refused.reason, refused.leg, closed_days(bank)) == (Reason.PERIOD_CLOSED, 2, [])
    assert (bank.run(late, close_period(OCTOBER), value_date=OCTOBER), closed_days(bank)) == ("OK", [OCTOBER])


def test_retry_gets_its_first_outcome_after_the_closing():
    bank = town()
    first = submit(bank, "late", pay("ann", "shop", 1), value_date=OCTOBER)
    submit(bank, "closing", close_period(OCTOBER))
    assert submit(bank, "late", pay("ann", "shop", 1), value_date=OCTOBER) == attrs.evolve(first, repeated=True)
    assert submit(bank, "closing", close_period("2026-11-01")).differs == ("last_day",)


@pytest.mark.parametrize(
    ("leg", "reason"),
    [
        (Leg(LegKind.CLOSE_PERIOD), "LEG_INVALID"),
        (close_period("1969-12-31"), "LEG_INVALID"),
        (close_period("2026-11"), "LAST_DAY_INVALID"),
        (close_period("2026-02-29"), "LAST_DAY_INVALID"),
        (attrs.evolve(close_period(OCTOBER), source="ann"), "LEG_INVALID"),
        (update("ann", floor=0, last_day=OCTOBER), "LEG_INVALID"),
    ],
)
def test_closing_without_a_valid_day_is_invalid(leg, reason):
    assert validate_transaction(transaction("t", leg)).reason == reason


def test_restored_ledger_keeps_its_periods_closed():
    bank = town()
    bank.run(close_period("2026-09-30"), close_period(OCTOBER))
    copy = TimedBank(restored(bank.ledger.freeze().blocks()))
    assert closed_days(copy) == ["2026-09-30", OCTOBER]
    assert copy.run(pay("ann", "shop", 1), value_date=OCTOBER) == "PERIOD_CLOSED"


@pytest.mark.parametrize(
    ("change", "fault"),
    [
        ({"last_day": "2026-10-32"}, "malformed day"),
        ({"last_day": "2026-09-30"}, "periods out of order"),
        ({"last_day": "2026-11-25"}, "closed early"),
        ({"index": 99}, "log indexes out of order"),
    ],
)
def test_state_with_an_impossible_closing_is_refused(change, fault):
    bank = town()
    bank.run(close_period("2026-09-30"), close_period(OCTOBER))
    head = bank.ledger.freeze().head
    with pytest.raises(StateInvalid, match=fault):
        restored([attrs.evolve(head, closings=(head.closings[0], attrs.evolve(head.closings[1], **change)))])


def test_dry_run_knows_the_periods_that_were_closed_at_its_index_and_those_that_it_closes():
    bank = town()
    bank.run(close_period(OCTOBER))

    def reasons(*legs, **options):
        commands = [SubmitTransactions([transaction(f"dry {at}", leg)]) for at, leg in enumerate(legs)]
        bodies = dry_run(bank.ledger, commands, **options).results
        return [decode_transactions_done(body, 1).outcomes[0].reason.name for body in bodies]

    october, november = [pay("ann", "shop", 1, value_date=day) for day in (OCTOBER, "2026-11-05")]
    assert reasons(october, november, close_period("2026-11-05"), november) == [
        "PERIOD_CLOSED",
        "OK",
        "OK",
        "PERIOD_CLOSED",
    ]
    assert reasons(october, at_index=2) == ["OK"]
    assert closed_days(bank) == [OCTOBER]
