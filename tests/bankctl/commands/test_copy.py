"""A copy of a bank keeps the days and the force of its payments on request, and warns otherwise."""

from datetime import UTC, date, datetime
from pathlib import Path

import pytest

from bankd import import_history, open_bank
from bankd.client import NEVER, NO_FLOOR, legs
from bankd.errors import Exit
from tests.bankctl.harness import bankctl


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    with import_history(folder := tmp_path_factory.mktemp("old"), start=date(2025, 1, 1)) as bank:
        bank.submit([legs.open("cards", floor=NO_FLOOR), legs.open("ann"), legs.open("shop")])
        bank.clock.set(datetime(2025, 3, 31, 23, 30, tzinfo=UTC))
        bank.transfer("cards", "ann", 10, tx_id="top-up")
        bank.transfer("cards", "ann", 10, tx_id="dated", value_date="2025-02-02")
        bank.clock.set(date(2025, 5, 5))
        bank.capture(bank.hold("ann", "shop", 50, force=True, expires_in=NEVER), tx_id="hotel")
        bank.submit([legs.transfer("cards", "ann", 1), legs.transfer("ann", "shop", 9, force=True)], tx_id="fee")
    return str(folder)


def new(*words):
    return bankctl("--data", "new", *words)


@pytest.fixture(params=["csv", "jsonl", "parquet"])
def files(request, old, tmp_path, monkeypatch):
    """The files of payments. The bank `new` has its accounts."""
    monkeypatch.chdir(tmp_path)
    Path("new").mkdir()
    name = f"all.{request.param}"
    if request.param != "parquet":
        assert bankctl("--data", old, "export", name).exit is new("account", "import", name).exit is Exit.OK
        return [name]
    assert bankctl("--data", old, "export", "all", "--format", "parquet").exit is Exit.OK
    assert new("account", "import", "all/accounts.parquet", "--ignore", "balance").exit is Exit.OK
    return sorted(map(str, Path("all/history").rglob("*.parquet")))


@pytest.mark.slow
def test_copy_warns_of_what_it_loses_and_keeps_it_on_request(files):
    said = "".join(new("batch", export, "--dry-run").err for export in files)
    assert "old payments will be booked with today's date, such as top-up of 2025-03-31" in said
    assert "forced payments, such as hotel in line" in said
    for export in files * 2:
        ran = new("batch", export, "--keep-dates", "--timezone", "Europe/Zurich", "--keep-forced")
        assert (ran.exit, "--keep" in ran.err) == (Exit.OK, False)
    with open_bank("new") as bank:
        assert bank.get_balance("ann").balance == -38
        assert [(row.tx_id, str(row.value_date), row.force) for row in bank.iter_transfers("ann")] == [
            ("top-up", "2025-04-01", False),
            ("dated", "2025-02-02", False),
            ("hotel", "2025-05-05", True),
            ("fee#1", "2025-05-05", False),
            ("fee#2", "2025-05-05", True),
        ]


@pytest.mark.slow
@pytest.mark.parametrize("files", ["csv"], indirect=True)
def test_day_is_not_guessed_from_a_time_that_has_lost_its_zone(files):
    [export] = files
    Path(export).write_text(Path(export).read_text().replace("T23:30:00.000000000Z", " 23:30"))
    assert "'2025-03-31 23:30' is not a time with its zone" in new("batch", export, "--keep-dates").err
    assert "top-up" not in new("history").out
