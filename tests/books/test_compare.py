"""An income statement is compared with as many calendar months, or else as many days."""

from datetime import UTC, date, datetime, timedelta

import pytest

from bankd.books import Chart, balance_sheet, income_statement
from bankd.client import NO_FLOOR, legs

pytestmark = pytest.mark.slow

CHART = Chart({"Assets:Bank": ["ext"], "Income:Fees": ["fees"]})
SANTIAGO = "America/Santiago"  # 8 September 2024 began at 01:00.
ASUNCION = "America/Asuncion"  # 1 October 2023 began at 01:00.
DAY = timedelta(days=1)


@pytest.mark.parametrize(
    ("since", "until", "zone", "earlier"),
    [
        pytest.param("2024-04-06", "2025-04-06", "Europe/London", "2023-04-06", id="year after one with a leap day"),
        pytest.param("2025-03-16", "2025-04-16", "UTC", "2025-02-16", id="month from the 16th"),
        pytest.param("2025-03-30", "2025-04-30", "UTC", "2025-02-28", id="month before is too short"),
        pytest.param("2025-01-31", "2025-02-28", "UTC", "2024-12-31", id="month ends in a short one"),
        pytest.param("2025-02-28", "2025-03-31", "UTC", "2025-01-31", id="month begins in a short one"),
        pytest.param("2025-03-16", "2025-04-15", "UTC", "2025-02-14", id="30 days that are no month"),
        pytest.param("2024-09-08", "2024-09-15", SANTIAGO, "2024-09-01", id="week begins without midnight"),
        pytest.param("2024-09-01", "2024-09-08", SANTIAGO, "2024-08-25", id="week ends without midnight"),
        pytest.param("2024-09-15", "2024-09-22", SANTIAGO, "2024-09-08", id="week before begins without midnight"),
    ],
)
def test_period_before_is_counted_in_the_calendar(bank, since, until, zone, earlier):
    since, until, earlier = map(date.fromisoformat, (since, until, earlier))
    bank.submit([legs.open("ext", floor=NO_FLOOR), legs.open("fees")])
    for amount, day in [(1, earlier - DAY), (2, earlier), (4, since - DAY), (8, since)]:
        bank.transfer("ext", "fees", amount, value_date=day)
    report = income_statement(bank, CHART, since=since, until=until, timezone=zone, compare=True)
    assert (report.total("Income"), report.total("Income", previous=True)) == (8, 6)
    assert report.headings == (f"{since} to {until - DAY}", f"{earlier} to {since - DAY}")


def test_month_that_begins_without_midnight_is_named_as_a_month(bank):
    asked = {"timezone": ASUNCION, "compare": True}
    assert income_statement(bank, CHART, "2023-10", **asked).headings == ("2023-10", "2023-09")
    assert balance_sheet(bank, CHART, "2023-10", **asked).headings == ("2023-10-31", "2023-09-30")


@pytest.mark.parametrize(
    ("until", "earlier"),
    [(datetime(2025, 4, 16, 9), "2025-02-16 09:00+00:00"), (datetime(2025, 3, 16, 12), "2025-03-16 06:00+00:00")],
)
def test_period_by_time_keeps_its_time_of_day_or_its_length(bank, until, earlier):
    since = datetime(2025, 3, 16, 9, tzinfo=UTC)
    report = income_statement(bank, CHART, since=since, until=until.replace(tzinfo=UTC), by="time", compare=True)
    assert report.headings[1] == f"{earlier} to 2025-03-16 09:00+00:00"
