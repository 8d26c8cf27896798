"""Velocity limits, by example (K43, K44, M10)."""

from datetime import UTC, datetime, timedelta, timezone

import attrs
import pytest

from bankd.core.velocity import are_limits, pack_limits, period_end_ns, unpack_limits
from bankd.types import BALANCE_MAX
from bankd.values.velocity_limits import Limit, LimitUse
from tests.core.ledger.bank import restored
from tests.core.ledger.legs import capture, check, hold, open_, pay, release, submit, update
from tests.core.ledger.timed_bank import DAY, MS, TimedBank, moment, town

DAILY = Limit("out", "day", amount=50, count=3)
FIRST = ("x#1", "ann", "shop")  # the hold in the first leg
MIDNIGHT = moment("2026-11-26T00:00")


def limit(account, *limits):
    return update(account, velocity=pack_limits(limits))


def used(bank, account="ann"):
    return [(use.amount, use.count) for use in bank.account(account).velocity]


@pytest.fixture
def bank():
    bank = town()
    assert bank.run(limit("ann", DAILY)) == "OK"
    return bank


@pytest.mark.parametrize("offset_minutes", [-720, 0, 330, 840])
def test_periods_end_when_the_calendar_says(offset_minutes):
    zone = timezone(timedelta(minutes=offset_minutes))
    for year in (1970, 2000, 2027, 2028, 2100):
        for hours in range(0, 366 * 24, 151):
            now = datetime(year, 1, 1, tzinfo=UTC) + timedelta(hours=hours)
            day = now.astimezone(zone).replace(hour=0, minute=0)
            next_month = (day.replace(day=1) + timedelta(31)).replace(day=1)
            ends = {"day": day + timedelta(1), "week": day + timedelta(7 - day.weekday()), "month": next_month}
            for period, end in ends.items():
                one, end_ns = Limit("out", period, 1, None, offset_minutes), int(end.timestamp()) * 10**9
                assert period_end_ns(one, int(now.timestamp()) * 10**9) == end_ns == period_end_ns(one, end_ns - 1)


@pytest.mark.parametrize(
    "limits",
    [
        [Limit("out", "day")],
        [Limit("out", "daily", 1)],
        [Limit("out,day,0,1,;in", "day", 1)],
        [Limit("out", "day", -1)],
        [Limit("out", "day", count=BALANCE_MAX + 1)],
        [Limit("out", "day", 1, utc_offset_minutes=841)],
        [Limit("out", "day", 1), Limit("out", "day", count=1, utc_offset_minutes=60)],
        [Limit(direction, period, 1) for direction in ("in", "out") for period in ("day", "week", "month")][:5],
    ],
)
def test_invalid_limits_make_no_valid_text(limits):
    assert not are_limits(pack_limits(limits))


def test_text_of_limits_does_not_depend_on_their_order():
    limits = (Limit("in", "week", count=0), Limit("out", "day", 0, None, -720))
    assert are_limits(pack_limits(limits[::-1]))
    assert (unpack_limits(pack_limits(limits[::-1])), unpack_limits(pack_limits([]))) == (limits, ())


def test_refusal_names_the_limit_what_is_used_and_when_it_starts_again_and_so_does_its_retry(bank):
    done = bank.submit(("a", "ann", "shop", 30), ("b", "ann", "shop", 21), ("c", "ann", "shop", 20))
    assert {row: detail.exceeded for row, detail in done.details.items()} == {1: LimitUse(DAILY, 30, 1, MIDNIGHT)}
    refused = submit(bank, "d", check("ann", balance_min=0), hold("ann", "shop", 1))
    assert (refused.reason.name, refused.leg, refused.exceeded) == (
        "VELOCITY_EXCEEDED",
        2,
        LimitUse(DAILY, 50, 2, MIDNIGHT),
    )
    bank = TimedBank(restored(bank.ledger.freeze().blocks()), MIDNIGHT - 1)
    assert bank.run(pay("ann", "shop", 1)) == "VELOCITY_EXCEEDED"
    assert bank.transfer("e", "ann", "shop", 1).details[0].exceeded == refused.exceeded
    bank.wait(1)
    assert bank.account("ann").velocity == (LimitUse(DAILY, 0, 0, MIDNIGHT + DAY),)
    assert bank.transfer("b", "ann", "shop", 21).details[0] == attrs.evolve(done.details[1], repeated=True)
    assert bank.run(pay("ann", "shop", 50)) == "OK"


@pytest.mark.parametrize(
    ("legs", "reason", "use"),
    [
        ([pay("ann", "shop", 1)] * 3, "OK", (3, 3)),
        ([pay("ann", "shop", 1)] * 4, "VELOCITY_EXCEEDED", (0, 0)),
        ([pay("ann", "shop", 101)], "INSUFFICIENT_FUNDS", (0, 0)),
        ([pay("ann", "shop", 40), pay("shop", "ann", 40)], "OK", (40, 1)),
        ([pay("ann", "shop", 40), pay("shop", "ann", 40, reverses="x#1")], "OK", (40, 1)),
        ([pay("ext", "ann", 90), pay("ann", "ext", 90, reverses="x#1")], "OK", (0, 0)),
        ([pay("ann", "shop", 90, force=True)], "OK", (0, 0)),
        ([pay("ann", "shop", 90, up_to=True), pay("ann", "shop", 9, up_to=True)], "OK", (50, 1)),
        ([*[pay("ann", "shop", 1)] * 3, hold("ann", "shop", 9, up_to=True)], "OK", (3, 3)),
        ([hold("ann", "shop", 50), capture(*FIRST)], "OK", (50, 1)),
        ([hold("ann", "shop", 50), capture(*FIRST, 20)], "OK", (20, 1)),
        ([hold("ann", "shop", 50), release(*FIRST, 20)], "OK", (30, 1)),
        ([hold("ann", "shop", 50), release(*FIRST)], "OK", (0, 0)),
        ([hold("ann", "shop", 9), capture(*FIRST, 2, keep_open=True), release(*FIRST)], "OK", (2, 1)),
        ([hold("ann", "shop", 9, force=True), pay("ann", "shop", 20), release(*FIRST)], "OK", (20, 1)),
        ([pay("ann", "shop", 40), limit("ann", Limit("out", "day", 60)), pay("ann", "shop", 20)], "OK", (60, 2)),
        ([pay("ann", "shop", 40), limit("ann", Limit("out", "week", 60))], "OK", (0, 0)),
        ([hold("ann", "shop", 9), limit("ann"), limit("ann", DAILY), release(*FIRST)], "OK", (0, 0)),
        ([limit("shop", Limit("in", "month", 5)), pay("ann", "shop", 6)], "VELOCITY_EXCEEDED", (0, 0)),
        ([limit("ann"), pay("ann", "shop", 101)], "INSUFFICIENT_FUNDS", (0, 0)),
    ],
)  # fmt: skip
def test_what_a_limit_counts(bank, legs, reason, use):
    assert (submit(bank, "x", *legs).reason.name, used(bank)) == (reason, [use])


def test_force_counts_in_the_limits_of_an_account_that_the_caller_does_not_manage(bank):
    assert bank.run(pay("ann", "shop", 51, force=True), unforced=["ann"]) == "VELOCITY_EXCEEDED"


def test_expiry_gives_back_in_the_same_period_only(bank):
    submit(bank, "short", hold("ann", "shop", 10, expires_in_ms=1))
    submit(bank, "stay", hold("ann", "shop", 30))
    bank.wait(MS)
    assert used(bank) == [(30, 1)]
    bank.wait(7 * DAY - 2 * MS)
    bank.run(pay("ann", "shop", 40))
    bank.wait(MS)
    assert (bank.hold("stay")[0], used(bank)) == ("expired", [(40, 1)])


def test_limit_on_what_comes_in_counts_plain_batches_and_goes_with_a_refused_opening():
    bank = town()
    monthly = {"velocity": pack_limits([Limit("in", "month", count=1)])}
    assert bank.run(open_("new", **monthly), check("ann", balance_max=0)) == "CHECK_FAILED"
    assert bank.run(open_("free"), open_("new", **monthly)) == "OK"
    done = bank.submit(*[(f"{target}{number}", "ann", target, 1) for target in ("free", "new") for number in (1, 2)])
    assert (list(done.details), used(bank, "new"), used(bank, "free")) == ([3], [(1, 1)], [])


def test_count_of_money_stops_at_64_bits():
    bank = town()
    there, back = pay("ext", "shop", BALANCE_MAX), pay("shop", "ext", BALANCE_MAX)
    assert bank.run(limit("ext", Limit("out", "day", count=9)), there, back) == "OK"
    assert bank.run(pay("ext", "shop", 1)) == "LIMIT_EXCEEDED"


def test_digest_covers_what_limits_have_counted(bank):
    other = TimedBank(restored(bank.ledger.freeze().blocks()))
    usages = other.ledger._accounts.usages
    usages[1] = (usages[1][0]._replace(amount=1),)
    for one in (bank, other):
        one.transfer("x", "ann", "shop", 1)
    assert bank.ledger.digest != other.ledger.digest
