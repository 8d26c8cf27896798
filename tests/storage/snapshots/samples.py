"""Save snapshots on a simulated disk, and read them back."""

from pathlib import Path

from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.snapshots.format import SnapshotHeader, file_name
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.storage.snapshots.store import SnapshotStore
from tests.storage.histories import new_disk

CLUSTER = 7
SNAP = Path("snap")  # on a SimDisk
CONTENT = [b"accounts " * 20, b"x", bytes(range(256)), b"transfers " * 30]


def header_of(index, *, cluster_id=CLUSTER, configuration=b"n1 n2 n3"):
    digest = index.to_bytes(16, "little")
    return SnapshotHeader(cluster_id, index, 2, (index * 1000), index * 100, digest, configuration)


def content_of(index):
    return [*CONTENT, b"state %d" % index]


def name_of(index):
    return file_name(index, 2)


def save(store, index, content=None):
    writer = store.begin(header_of(index))
    for chunk in content_of(index) if content is None else content:
        writer.add(chunk)
    return writer.seal()


def read_file(disk, path):
    reader = SnapshotReader.open(disk, path, CLUSTER)
    try:
        return list(reader.chunks())
    finally:
        reader.close()


def stored(content, index=5):
    """Return the bytes of a snapshot file with that content."""
    disk = new_disk()
    save(SnapshotStore.open(disk, SNAP, CLUSTER), index, content)
    return disk.copy()[SNAP / name_of(index)]


def open_store(disk):
    return SnapshotStore.open(disk, SNAP, CLUSTER)


def disk_with(*indexes):
    """Return a disk with these snapshots, all of them kept."""
    disk = new_disk()
    disk.restore({SNAP / name_of(index): stored(content_of(index), index) for index in indexes})
    return disk


def names(disk):
    return disk.listdir(SNAP)


def indexes(store):
    return [snapshot.index for snapshot in store.snapshots]


def open_newest(store):
    """Open the newest snapshot that verifies as a whole, and mark those before it that do not."""
    for snapshot in store.snapshots:
        try:
            reader = store.open_snapshot(snapshot)
            for _ in reader.chunks():
                pass
        except SnapshotDamaged as error:
            store.mark_damaged(snapshot, str(error))
        else:
            return reader
    return None


def newest_index(store):
    reader = open_newest(store)
    if reader is None:
        return None
    assert list(reader.chunks()) == content_of(reader.header.index)
    reader.close()
    return reader.header.index
