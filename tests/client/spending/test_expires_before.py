"""`expires_before` selects the accounts whose credit ends by a time."""

from datetime import UTC, date, datetime, timedelta

import pytest

from bankd.client import NEVER, NO_FLOOR, account_operations
from bankd.errors import InvalidArgument
from bankd.testing import open_memory_bank
from tests.client.spending.helpers import grant

FEBRUARY = datetime(2026, 2, 1, tzinfo=UTC)
FEBRUARY_NS = 1_769_904_000 * 10**9


@pytest.fixture
def bank():
    """It is January."""
    with open_memory_bank() as bank:
        bank.create_account("ext", floor=NO_FLOOR)
        grant(bank, "ann:closed", 1, spend_until=FEBRUARY)
        bank.close_account("ann:closed", sweep_to="ext")
        grant(bank, "ann:old", 2, spend_until=date(2025, 1, 1))
        grant(bank, "ann:paid", 4)
        grant(bank, "ann:spring", 8, spend_until=date(2026, 3, 1))
        grant(bank, "ann:winter", 16, spend_until=FEBRUARY)
        grant(bank, "bob:winter", 32, spend_until=FEBRUARY, labels={"tier": "gold"})
        yield bank


def balances(bank, **conditions):
    found = [one.balance for one in bank.iter_accounts(**conditions)]
    assert [one.balance for one in bank.list_accounts(**conditions)] == found
    assert sum(one.balance for one in bank.sum_balances(**conditions).sums) == sum(found)
    return found


@pytest.mark.parametrize(
    ("before", "conditions", "expected"),
    [
        *[(time, {}, [2, 16, 32]) for time in (FEBRUARY, FEBRUARY.date(), FEBRUARY_NS, "2026-02-01T01:00+01:00")],
        (FEBRUARY_NS - 1, {}, [2]),
        (date(2024, 1, 1), {}, []),
        (date.max, {"system": True}, [2, 8, 16, 32]),
        (FEBRUARY, {"prefix": "ann:"}, [2, 16]),
        (FEBRUARY, {"labels": {"tier": "gold"}}, [32]),
    ],
)
def test_it_selects_the_open_accounts_that_end_at_that_time_or_earlier(bank, before, conditions, expected):
    assert balances(bank, expires_before=before, **conditions) == expected


def test_every_page_is_filtered(bank, monkeypatch):
    first = bank.list_accounts(expires_before=FEBRUARY, limit=1)
    rest = bank.list_accounts(expires_before=FEBRUARY, limit=2, page_token=first.next_page_token)
    assert ([one.balance for one in (*first, *rest)], rest.more) == ([2, 16, 32], False)
    monkeypatch.setattr(account_operations, "PAGE_RECORDS_MAX", 1)
    assert balances(bank, expires_before=FEBRUARY) == [2, 16, 32]


def test_a_past_moment_has_its_balances_and_the_present_settings_select(bank):
    index, then = bank.list_accounts().index, bank.clock.now + timedelta(hours=1)
    bank.clock.advance(timedelta(days=1))
    bank.transfer("ann:paid", "ext", 3)
    bank.update_account("ann:paid", spend_until=FEBRUARY)
    bank.update_account("ann:winter", spend_until=NEVER)
    bank.close_account("bob:winter", sweep_to="ext")
    grant(bank, "eve:new", 64, spend_until=FEBRUARY)
    for moment in {"at": then}, {"at_index": index}:
        assert balances(bank, expires_before=FEBRUARY, **moment) == [2, 4]


@pytest.mark.parametrize(
    ("before", "error"),
    [
        *[(early, InvalidArgument) for early in (0, 7, date(1970, 1, 1), date.min)],
        *[(unclear, ValueError) for unclear in (1_769_904_000, datetime(2026, 2, 1), "", -1)],
        *[(no_time, TypeError) for no_time in (NEVER, timedelta(days=7), False)],
    ],
)
def test_what_is_no_time_from_1971_on_is_refused(bank, before, error):
    for read in bank.list_accounts, bank.sum_balances:
        with pytest.raises(error, match=r"expires_before|is not a time"):
            read(expires_before=before)
