"""Transfers and accounts as frames of pandas and Polars."""

from datetime import UTC, date, datetime

import pandas as pd
import polars as pl
import pytest

from bankd.client import NO_FLOOR, to_pandas, to_polars

pytestmark = pytest.mark.slow

LARGE = 2**53 + 1  # no float has this value
DAY = date(2026, 11, 30)


@pytest.fixture(autouse=True)
def payments(bank):
    bank.create_account("ext", floor=NO_FLOOR)
    bank.create_account("ann", labels={"city": "Zürich"})
    bank.transfer("ext", "ann", LARGE, value_date=DAY)
    bank.transfer("ext", "ann", 2)
    bank.try_transfer("ann", "nobody", 5)


@pytest.mark.parametrize("to_frame", [to_pandas, to_polars])
def test_amounts_are_exact_numbers_even_beside_missing_ones(bank, to_frame):
    history, accounts = to_frame(bank.iter_transfers()), to_frame(bank.iter_accounts())
    assert history["amount"].sum() == LARGE + 7
    assert list(history["ok"]) == [True, True, False]
    assert list(history["reason"]) == ["OK", "OK", "INVALID_ACCOUNT"]
    assert int(accounts["available"].sum()) == LARGE + 2
    assert (accounts["floor"].sum(), accounts["ceiling"].sum()) == (0, 0)
    assert accounts["labels"][0] == '{"city": "Zürich"}'
    assert list(to_frame(bank.trial_balance().accounts)["balance"]) == [0, LARGE + 2, -LARGE - 2]


def test_times_keep_their_nanoseconds_and_value_dates_their_day(bank):
    rows = list(bank.iter_transfers())
    in_pandas, in_polars, exact = to_pandas(rows), to_polars(rows), [row.time_ns for row in rows]
    assert [time.value for time in in_pandas["time"]] == in_polars["time"].cast(pl.Int64).to_list() == exact
    assert (in_pandas["time"] >= datetime(2026, 1, 1, tzinfo=UTC)).all()
    assert in_polars["time"].dtype == pl.Datetime("ns", "UTC")
    assert in_pandas["value_date"].tolist() == [pd.Timestamp(DAY), pd.NaT, pd.NaT]
    assert in_polars["value_date"].to_list() == [DAY, None, None]


@pytest.mark.parametrize("to_frame", [to_pandas, to_polars])
def test_accounts_show_when_their_credit_ends(bank, to_frame):
    end = datetime(2020, 1, 1, tzinfo=UTC)
    bank.update_account("ann", spend_until=end)
    accounts = to_frame(bank.iter_accounts())
    assert (accounts["spend_until"][0], list(accounts["expired"])) == (end, [True, False])
    assert pd.isna(accounts["spend_until"][1])


@pytest.mark.parametrize("to_frame", [to_pandas, to_polars])
def test_frame_without_rows_has_the_same_types(bank, to_frame):
    empty = to_frame([])
    for full in (to_frame(bank.iter_transfers()), to_frame(bank.iter_accounts())):
        assert [empty[name].dtype for name in full.columns] == list(full.dtypes)


def test_a_page_gives_the_frame_of_its_rows(bank):
    page = bank.list_transfers()
    assert to_pandas(page).equals(to_pandas(page.transfers))


def test_other_rows_are_refused(bank):
    with pytest.raises(TypeError, match="row 1 is a Balance"):
        to_polars([bank.get_account("ann"), bank.get_balance("ann")])
