"""The store keeps the newest two snapshots, reports damaged ones, and removes unfinished ones;
also on failing disks.
"""

import pytest

from bankd.core.raft.messages import SnapshotRef
from bankd.errors import DiskFailed, DiskFull
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.random import Stream
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.pending_file import SYNC_BYTES
from bankd.storage.snapshots.format import CHUNK_BYTES_MAX
from bankd.storage.snapshots.store import SnapshotGone, SnapshotStore
from tests.storage.histories import LoggedDisk, flip, new_disk
from tests.storage.snapshots.samples import (
    CLUSTER,
    SNAP,
    content_of,
    disk_with,
    header_of,
    indexes,
    name_of,
    names,
    newest_index,
    open_store,
    save,
    stored,
)


def flip_middle(disk, index):
    path = SNAP / name_of(index)
    data = disk.copy()[path]
    disk.restore(disk.copy() | {path: flip(data, len(data) // 2 * 8)})


def test_log_may_be_deleted_only_as_far_as_two_snapshots_cover_it():
    store = open_store(new_disk())
    covered = [store.covered_index]
    for index in (5, 9, 12):
        save(store, index)
        covered.append(store.covered_index)
    store.mark_damaged(store.snapshots[0], "found so")
    assert [*covered, store.covered_index] == [0, 0, 5, 9, 0]


def test_snapshot_sealed_again_replaces_itself():
    disk = disk_with(5, 9)
    store = open_store(disk)
    save(store, 9)
    assert indexes(store) == [9, 5]
    assert newest_index(store) == 9


def test_files_of_others_are_left_alone():
    disk = disk_with(5, 9)
    disk.restore(disk.copy() | {SNAP / "README": b"hands off", SNAP / "backup.snap": b"mine"})
    store = open_store(disk)
    assert store.damaged == ()
    save(store, 12)
    assert names(disk) == [name_of(9), name_of(12), "README", "backup.snap"]


# Damage


def test_damaged_newest_is_reported_and_the_older_one_used():
    disk = disk_with(5, 9)
    flip_middle(disk, 9)
    before = disk.copy()
    store = open_store(disk)
    assert newest_index(store) == 5
    (bad,) = store.damaged
    assert bad.name == name_of(9)
    assert "expected chunk 3 with checksum" in bad.reason
    assert indexes(store) == [5]
    assert disk.copy() == before


def test_snapshot_under_the_name_of_another_is_damaged():
    disk = disk_with(5)
    disk.restore({SNAP / name_of(9): disk.copy()[SNAP / name_of(5)]})
    store = open_store(disk)
    assert f"expected snapshot {name_of(9)}, not {name_of(5)}" in store.damaged[0].reason


@pytest.fixture
def damaged():
    """A disk and its store, whose newer snapshot is damaged."""
    disk = disk_with(5, 9)
    flip_middle(disk, 9)
    store = open_store(disk)
    assert newest_index(store) == 5
    return disk, store


def test_damaged_snapshot_is_deleted_only_after_a_newer_one_is_sealed(damaged):
    disk, store = damaged
    save(store, 7)
    assert names(disk) == [name_of(5), name_of(7), name_of(9)]
    save(store, 12)
    assert names(disk) == [name_of(7), name_of(12)]
    assert store.damaged == ()


def test_damaged_snapshot_is_replaced_by_a_sound_one_of_the_same_index(damaged):
    _, store = damaged
    save(store, 9)
    assert (indexes(store), store.damaged) == ([9, 5], ())
    assert newest_index(store) == 9


def test_snapshot_that_changed_since_it_was_listed_does_not_open():
    disk = disk_with(5)
    store = open_store(disk)
    (ref,) = store.snapshots
    save(SnapshotStore.open(disk, SNAP, CLUSTER), 5, [b"other"])
    with pytest.raises(SnapshotDamaged, match=r"expected SnapshotRef\("):
        store.open_snapshot(ref)


def test_snapshot_that_was_deleted_since_it_was_listed_is_gone_and_no_failure_of_the_disk():
    disk = disk_with(5, 9)
    store = open_store(disk)
    oldest = store.snapshots[-1]
    save(store, 12)
    with pytest.raises(SnapshotGone):
        store.open_snapshot(oldest)


def test_snapshot_that_an_operator_deleted_counts_as_damaged():
    """The node continues, and takes a new one."""
    disk = disk_with(5)
    store = open_store(disk)
    disk.unlink(SNAP / name_of(5))
    with pytest.raises(SnapshotDamaged, match="expected a file that can be opened"):
        store.open_snapshot(store.snapshots[0])


def test_deleted_snapshot_stays_readable_for_an_open_reader():
    """So a transfer to a follower can finish."""
    disk = disk_with(5, 9)
    store = open_store(disk)
    reader = store.open_snapshot(store.snapshots[-1])
    save(store, 12)
    assert name_of(5) not in names(disk)
    assert list(reader.chunks()) == content_of(5)


# Failing disks


@pytest.mark.parametrize("error", [DiskFull("no room"), DiskFailed("the disk says no")])
def test_failure_of_any_operation_leaves_the_old_snapshots_and_lets_a_new_one_be_written(error):
    operation = 1
    while True:
        disk = disk_with(5, 9)
        store = open_store(disk)
        disk.fail_in(operation, error)
        try:
            writer = store.begin(header_of(12))
            try:
                for chunk in content_of(12):
                    writer.add(chunk)
                writer.seal()
            except DiskFailed:
                writer.abandon()
                raise
        except DiskFailed:
            pass
        else:
            break
        assert "writing.tmp" not in names(disk)
        assert newest_index(store) in (9, 12)
        save(store, 14)
        assert indexes(store)[0] == 14
        assert names(disk) == sorted(map(name_of, indexes(store)))
        operation += 1
    assert operation > 12


def test_no_sync_has_more_than_its_bound_to_write():
    disk = LoggedDisk()
    store = SnapshotStore.open(disk, SNAP, CLUSTER)
    incoming = store.receive(SnapshotRef(header_of(5).index, header_of(5).term, 10 * CHUNK_BYTES_MAX, b"i" * 16))
    piece = SYNC_BYTES // 4
    for _ in range(20):
        incoming.write(bytes(piece), incoming.received_bytes)
    assert disk.log.count("sync receiving.tmp") == 5


class NearlyFullDisk(SimDisk):
    """A disk that says that so much is free, and has more."""

    free = 0

    def free_bytes(self, path):
        return self.free


def test_a_snapshot_leaves_the_log_its_room_and_is_taken_once_there_is_more():  # D15
    disk, size_bytes = NearlyFullDisk(Stream(7, "disk")), len(stored(content_of(5)))
    disk.free = 1_000 + size_bytes
    disk.mkdir(SNAP)
    store = SnapshotStore.open(disk, SNAP, CLUSTER, reserve_bytes=1_001)
    incoming = SnapshotRef(9, 1, size_bytes, b"x" * 16)
    with pytest.raises(DiskFull, match=r"reserved for the log: .* bytes are free"):
        store.receive(incoming)
    assert names(disk) == []
    disk.free += 1
    assert store.receive(incoming).received_bytes == 0
    disk.free = 1_001
    with pytest.raises(DiskFull, match="and 1001 must stay free"):
        store.begin(header_of(5))
    assert names(disk) == ["receiving.tmp"]
    disk.free += size_bytes
    assert save(store, 5).index == 5
