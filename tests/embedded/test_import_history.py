"""A new bank lives through the past, and its folder becomes a bank only at the end."""

import errno
import os
import shutil
from datetime import UTC, date, datetime, timedelta
from itertools import count

import pytest

from bankd import import_history, open_bank
from bankd.cli.main import main
from bankd.client import NEVER, NO_FLOOR, TransactionRequest, TransferRequest, legs
from bankd.errors import DataDirLocked, DataDirUnusable, DiskFailed, InsufficientFunds
from bankd.storage.data_dir import DataDir
from bankd.storage.files import disk
from bankd.types import LegKind

START = datetime(2023, 1, 1, tzinfo=UTC)
DAY = timedelta(days=1)


def ns(time):
    return int(time.timestamp()) * 10**9


def open_accounts(bank):
    bank.submit([legs.open("cards", floor=NO_FLOOR), legs.open("ann")], tx_id="open")


def import_one_payment(folder):
    with import_history(folder, start=START) as bank:
        open_accounts(bank)
        bank.clock.set(date(2023, 3, 5))
        assert not bank.transfer("cards", "ann", 80, tx_id="old", force=True).repeated


@pytest.fixture
def importing(tmp_path):
    with import_history(tmp_path, start=START) as bank:
        open_accounts(bank)
        yield bank


@pytest.mark.slow
def test_imported_bank_has_its_past_and_is_an_ordinary_folder(tmp_path):
    began = datetime.now(UTC)
    import_one_payment(tmp_path / "bank")
    assert main(["verify", str(tmp_path / "bank")]) == 0
    with open_bank(tmp_path / "bank", create=False, backup=tmp_path / "archive") as bank:
        assert [bank.get_balance_at("ann", at=date(2023, month, 1)).balance for month in (3, 4)] == [0, 80]
        again = bank.transfer("cards", "ann", 80, tx_id="old", force=True)
        assert (again.repeated, again.time) == (True, datetime(2023, 3, 5, tzinfo=UTC))
        [end] = bank.iter_transfers(labels={"import": "end"}, kinds=[LegKind.CHECK])
        assert end.memo == "The history from 2023-01-01 to 2023-03-05 was imported"
        assert began <= end.time <= bank.transfer("ann", "cards", 1).time


def test_entries_of_one_time_are_a_nanosecond_apart_and_that_lead_is_not_carried_forward(importing):
    times = []
    for days in (1, 1, 1, 2):
        importing.clock.set(START + days * DAY)
        times.append(importing.transfer("cards", "ann", 1).time_ns - ns(START + days * DAY))
    assert times == [0, 1, 2, 0]


@pytest.mark.parametrize("midnight", ["2023-04-01T00:00Z", "2023-04-01T00:00+05:45"])
def test_last_microsecond_of_a_day_has_room_for_a_million_entries(importing, midnight):
    midnight, room_ns = datetime.fromisoformat(midnight), []
    for _ in range(2):
        importing.clock.set(midnight - timedelta.resolution)
        room_ns.append(ns(midnight) - importing.transfer("cards", "ann", 1).time_ns)
    assert (room_ns, importing.clock.now) == ([1_000_000, 999_999], midnight - timedelta.resolution)
    importing.clock.set(midnight)
    assert importing.transfer("cards", "ann", 1).time == midnight


def test_import_whose_entries_have_left_their_day_makes_no_bank(tmp_path, monkeypatch):
    monkeypatch.setattr("bankd.embedded.importing.HEADROOM_NS", 2)

    def spill():
        with import_history(tmp_path, start=START) as bank:
            open_accounts(bank)
            for day, entries in ((1, 2), (2, 3)):
                bank.clock.set(START + day * DAY - timedelta.resolution)
                for _ in range(entries):
                    bank.transfer("cards", "ann", 1)
            with pytest.raises(ValueError, match="too many writes"):
                bank.clock.set(START + 3 * DAY)

    with pytest.raises(ValueError, match=r"too many writes have the time 2023-01-02 23:59:59\.999999"):
        spill()
    with pytest.raises(DataDirUnusable):
        open_bank(tmp_path)


def test_all_rules_apply(importing):
    with pytest.raises(InsufficientFunds):
        importing.transfer("ann", "cards", 1)


def test_each_hold_expires_at_its_own_time_also_after_the_last_entry(tmp_path):
    with import_history(tmp_path, start=START - DAY) as bank:
        open_accounts(bank)
        for day, expires_in in enumerate([100 * DAY, 7 * DAY, DAY, NEVER]):
            bank.clock.set(START + day * DAY)
            bank.submit_many([TransactionRequest([legs.hold("cards", "ann", 5, expires_in=expires_in)])])
        bank.clock.set(START + 50 * DAY)
        assert len(list(bank.iter_holds())) == 2
    with open_bank(tmp_path) as bank:
        expiries = [row.time_ns for row in bank.iter_transfers(kinds=[LegKind.EXPIRE])]
        assert expiries == [ns(START + days * DAY) for days in (3, 8, 100)]
        assert len(list(bank.iter_holds())) == 1


def test_hold_must_name_its_expiry_which_may_be_the_usual_one(importing):
    for place in (
        lambda **more: importing.hold("cards", "ann", 5, force=True, **more),
        lambda **more: importing.reserve(["ann", "cards"], "shop", 5, **more),
        lambda **more: importing.submit_many(iter([TransactionRequest([legs.hold("cards", "ann", 5, **more)])])),
    ):
        importing.create_account("shop", tx_id="shop")
        with pytest.raises(ValueError, match="needs expires_in"):
            place()
        place(expires_in=7 * DAY)
    assert len(list(importing.iter_holds())) == 3


def test_clock_refuses_wrong_times_and_stays(importing):
    for time, words in {
        START - DAY: r"2022-12-31 00:00:00\+00:00 is before 2023-01-01 00:00:00\+00:00 \(sort",
        date(2500, 1, 1): r"2500-01-01 .* is after the real time 2",
        date(1970, 1, 1): "1972 or later",
        START.replace(tzinfo=None): "no time zone",
        "1 Feb 2023": "is not a time",
        None: "must be a date",
    }.items():
        with pytest.raises((TypeError, ValueError), match=words):
            importing.clock.set(time)
    assert importing.clock.now == START


def test_clock_cannot_move_within_a_bulk_call(importing):
    def requests():
        for day in (1, 2):
            importing.clock.set(START + day * DAY)
            yield TransferRequest("cards", "ann", 1)

    with pytest.raises(ValueError, match="between calls"):
        importing.transfer_many(requests())
    assert importing.get_balance("ann").balance == 0


@pytest.mark.parametrize(
    "wrong", [{"where": ":memory:"}, {"where": "bank://127.0.0.1:1"}, {"start": date(2500, 1, 1)}, {"cluster": "a b"}]
)
def test_wrong_argument_makes_nothing(tmp_path, wrong):
    with pytest.raises(ValueError, match=r"folder|past|cluster"):
        import_history(**{"where": tmp_path / "bank", "start": START} | wrong).__enter__()
    assert os.listdir(tmp_path) == []


def test_folder_with_a_bank_or_other_files_is_left_alone(folder):
    for used, words in ((folder, "holds a bank already"), (folder.parent, "is not empty")):
        before = sorted(used.rglob("*"))
        with pytest.raises(DataDirUnusable, match=words):
            import_one_payment(used)
        assert sorted(used.rglob("*")) == before


def test_running_import_keeps_others_out(importing, tmp_path):
    with pytest.raises(DataDirLocked):
        import_one_payment(tmp_path)
    with pytest.raises(DataDirUnusable, match="an import is running"):
        open_bank(tmp_path, shared=True)


def check_refused_and_repeatable(folder):
    with pytest.raises(DataDirUnusable, match="import_history again"):
        open_bank(folder)
    with pytest.raises(DataDirUnusable, match="import_history again"):  # as for a server with a configuration file
        DataDir.open_or_create(folder, cluster="main", cluster_id=1, node_id="n1", new_directory_id=lambda: 1)
    import_one_payment(folder)
    with open_bank(folder) as bank:
        assert bank.get_balance("ann").balance == 80


@pytest.mark.slow
def test_import_that_fails_or_is_killed_leaves_no_bank_and_can_be_repeated(tmp_path):
    with pytest.raises(KeyboardInterrupt), import_history(tmp_path / "failed", start=START) as bank:  # noqa: PT012
        open_accounts(bank)
        bank.transfer("cards", "ann", 7)
        shutil.copytree(tmp_path / "failed", tmp_path / "killed")
        raise KeyboardInterrupt
    check_refused_and_repeatable(tmp_path / "failed")
    check_refused_and_repeatable(tmp_path / "killed")


@pytest.mark.slow
def test_import_can_be_repeated_whichever_of_its_last_renames_fails(tmp_path, monkeypatch):
    replace = os.replace
    for allowed in count():
        moves = count()

        def replace_some(source, target, allowed=allowed, moves=moves):
            if source.parent != target.parent and next(moves) == allowed:
                raise OSError(errno.EIO, "Input/output error")
            replace(source, target)

        monkeypatch.setattr(os, "replace", replace_some)
        try:
            import_one_payment(tmp_path / str(allowed))
            break
        except DiskFailed:
            check_refused_and_repeatable(tmp_path / str(allowed))
    assert allowed >= 3


def test_files_are_synced_only_at_the_end_and_before_the_folder_is_a_bank(tmp_path, monkeypatch):
    synced = set()

    def sync(descriptor):
        assert not (tmp_path / "META").exists()
        synced.add(os.fstat(descriptor).st_ino)

    monkeypatch.setattr(disk, "sync_data", sync)
    with import_history(tmp_path, start=START) as bank:
        open_accounts(bank)
        bank.cluster.snapshot()
        assert not synced
    assert [path.name for path in tmp_path.rglob("*") if path.is_file() and path.stat().st_ino not in synced] == [
        "LOCK"
    ]


@pytest.mark.slow
@pytest.mark.parametrize("leg", [legs.update("ann", state="closed"), legs.transfer("ann", "cards", 5, force=True)])
def test_end_is_recorded_also_on_an_account_that_is_closed_or_overdrawn(tmp_path, leg):
    with import_history(tmp_path, start=START) as bank, bank:
        open_accounts(bank)
        bank.submit([leg])
    with open_bank(tmp_path) as bank:
        assert [row.ok for row in bank.iter_transfers("ann", kinds=[LegKind.CHECK])] == [True]
