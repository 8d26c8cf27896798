"""`bankd.backup.Archive`, the quick check, and the repair of what it finds."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import attrs
import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.errors import ArchiveDamaged, DataDirUnusable, Exit, FileUnusable, MomentNotFound
from bankd.storage.archive import objects
from bankd.storage.archive.folder_store import FolderStore
from bankd.storage.archive.store import cold
from tests.storage.archive.reading.archives import objects_in

pytestmark = pytest.mark.slow

REPAIR = "run --data old --once --new-base"


@pytest.fixture
def library(archive):
    return Archive(Path(str(archive)))


@pytest.fixture
def cold_names(monkeypatch):
    """The objects with these names behave as those in Glacier do."""
    names, get, listing = set(), FolderStore.get, FolderStore.listing

    def get_unless_cold(store, name, bytes_max=None):
        if name in names:
            raise cold(name)
        return get(store, name, bytes_max)

    def listing_with_classes(store, folder, after="", until=""):
        return {name: f"{folder}/{name}" in names for name in listing(store, folder, after)}

    monkeypatch.setattr(FolderStore, "get", get_unless_cold)
    monkeypatch.setattr(FolderStore, "listing", listing_with_classes)
    return names


def test_a_program_checks_restores_and_prunes(library, moments):
    assert library.check()
    assert not library.check(max_age=timedelta(minutes=2))
    assert library.extract("b.snap", index=moments[2].log_index).digest == moments[2].digest
    assert library.restore("drill", until=moments[4].time_ns).digest == moments[4].digest
    with open_bank("drill", create=False) as bank:
        paid = {row.tx_id for row in bank.iter_transfers()}
        assert paid & {"pay-0-0", "late-0"} == {"pay-0-0"}
    assert library.prune(keep=timedelta(minutes=1)).bases == 2
    assert [timeline.bases for timeline in library.list().timelines] == [1]


@pytest.mark.parametrize(
    ("call", "error", "words"),
    [
        (lambda one: one.prune(keep=30), TypeError, "timedelta"),
        (lambda one: one.prune(keep=timedelta(days=-30)), ValueError, "longer than 0"),
        (lambda one: one.drop(1), ValueError, "only backup"),
        (lambda one: one.keep(2), ValueError, "no timeline 2"),
        (lambda one: one.restore("new", until=datetime(2025, 1, 5, 14)), ValueError, "time zone"),
        (lambda one: one.restore("new", until=datetime.now(UTC), index=9), ValueError, "leave one out"),
        (lambda one: one.restore("new", index=0), MomentNotFound, "index 0"),
        (lambda one: one.restore("archive"), DataDirUnusable, "not empty"),
        (lambda one: one.extract("archive/BANK"), FileUnusable, "exists"),
    ],
)
def test_a_wrong_call_changes_nothing(library, call, error, words):
    before = objects_in(Path())
    with pytest.raises(error, match=words):
        call(library)
    assert objects_in(Path()) == before


@pytest.mark.parametrize(("name", "is_folder"), [("shop.example", True), ("n1.toml", False), ("n1.tmol", False)])
def test_a_name_with_a_dot_is_a_folder_unless_it_ends_like_a_configuration(archive, name, is_folder):
    assert (archive.restore(name).exit is Exit.OK) == Path(name).is_dir() == is_folder


@pytest.mark.parametrize("without_serial", [(), range(9), (3, 4)], ids=str)
def test_the_quick_check_finds_each_hole_also_in_the_log_of_version_0_4(archive, library, without_serial):
    store, log, serial = archive.store, archive.log(), 0
    for name in *archive.bases()[1:], objects.current_name(1):
        store.delete(name)
    for place, name in enumerate(log):
        summary, entries = objects.decode_log(name, store.get(name))
        serial = 0 if place in without_serial else serial + 1 if serial else entries[0].index
        columns = zip(*((one.term, one.type, one.body) for one in entries), strict=True)
        store.replace(name, objects.encode_log(attrs.evolve(summary, serial=serial), *columns))
    store.replace(objects.current_name(1), objects.encode(objects.Current(summary.end, entries[0].index, 0)))
    assert library.check()
    for name in log:
        data = store.get(name)
        store.delete(name)
        assert "--new-base" in library.check().faults[0]
        store.replace(name, data)


def test_the_quick_check_finds_each_cold_object_that_the_newest_moment_needs(archive, library, cold_names):
    for name in archive.rows()[0], archive.bases()[-1], *archive.log()[-3:]:
        cold_names.add(name)
        assert f"{name} is in a cold storage class" in library.check().faults[0]
        cold_names.clear()


def test_other_cold_objects_do_not_stop_the_restore(archive, library, cold_names, moments):
    cold_names.update([objects.BANK, objects.origin_name(1), *archive.bases()[:-1], *archive.log()[:-3]])
    assert library.restore("new").digest == moments[-1].digest


@pytest.mark.faults
def test_a_repair_replaces_rotten_objects_and_outlasts_a_lost_origin(archive, library, old_bank, moments):
    for name in objects.BANK, archive.rows()[0], archive.log()[-2]:
        archive.spoil(name, "changed")
    with pytest.raises(ArchiveDamaged, match="--new-base"):
        library.restore("new")
    assert archive.run(REPAIR).exit is Exit.OK
    checked = library.check(replay=True)
    assert (checked.faults, len(checked.warnings)) == ((), 1)
    archive.store.delete(objects.origin_name(2))
    assert not library.check()
    assert archive.run(REPAIR).exit is Exit.OK
    assert library.check()
    assert library.restore("new").digest == moments[-1].digest


@pytest.mark.faults
def test_another_bank_cannot_take_an_archive_over_by_repairing_it(archive):
    archive.spoil(objects.BANK, "changed")
    with open_bank("old") as other:
        other.create_account("eve")
    before = objects_in(Path("archive"))
    assert "ARCHIVE_FOREIGN" in archive.run(REPAIR).err
    assert (objects_in(Path("archive")), list(Path("old").glob("SHIPPER-*"))) == (before, [])
