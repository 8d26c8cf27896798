"""Snapshot files: everything that was added reads back, and every damage is found.

The damage tests know no exception: every byte of the file is covered by a checksum and by the content id.
"""

import attrs
import pytest
import zstandard
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import DataDirForeign, DiskFailed
from bankd.simulator.world.disk import SimDisk, SimFile
from bankd.simulator.world.random import Stream
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import OsDisk
from bankd.storage.snapshots.format import (
    CHUNK_BYTES_MAX,
    FOOTER_BYTES,
    ChunkCodec,
    Footer,
    encode_footer,
    encode_header,
)
from bankd.storage.snapshots.reader import SnapshotReader
from bankd.storage.snapshots.store import SnapshotStore
from tests.storage.histories import flip, flips_and_cuts, new_disk
from tests.storage.snapshots.samples import CLUSTER, SNAP, content_of, header_of, name_of, read_file, save, stored


def reading(data):
    """Return the content of a snapshot file with these bytes."""
    disk = new_disk()
    disk.restore({SNAP / name_of(5): data})
    return read_file(disk, SNAP / name_of(5))


def chunk_places(data):
    """Return where the chunks of a sound file stand."""
    at = len(encode_header(header_of(5)))
    places = []
    while at < len(data) - FOOTER_BYTES:
        end = at + 8 + int.from_bytes(data[at : at + 4], "little")
        places.append(slice(at, end))
        at = end
    return places


# What was written


@pytest.mark.slow
@settings(deadline=None, max_examples=40)
@given(content=st.lists(st.binary(min_size=1, max_size=3000), max_size=6), configuration=st.binary(max_size=300))
def test_any_chunks_are_read_back_as_they_were_added(content, configuration):
    disk = new_disk()
    store = SnapshotStore.open(disk, SNAP, CLUSTER)
    header = header_of(5, configuration=configuration)
    writer = store.begin(header)
    for chunk in content:
        writer.add(chunk)
    ref = writer.seal()
    reader = SnapshotReader.open(disk, SNAP / name_of(5), CLUSTER)
    assert list(reader.chunks()) == content
    assert (reader.header, reader.ref, reader.content_bytes) == (header, ref, sum(map(len, content)))
    assert ref.size_bytes == len(disk.copy()[reader.path]) == len(reader.pread(1 << 20, 0))


def test_bytes_of_header_and_footer_are_those_of_version_2():
    """Files outlive programs, and go to nodes of other versions."""
    assert encode_header(header_of(5)).hex() == (
        "42414e4b534e500a" "02000000" "54000000"  # magic, version, bytes of the header
        "0700000000000000" "0500000000000000" "0200000000000000" "8813000000000000"  # cluster, index, term, time
        "f401000000000000"  # bytes of commands
        "05000000000000000000000000000000" "6e31206e32206e33" "4c6325d7"  # digest, configuration, CRC
    )  # fmt: skip
    assert encode_footer(Footer(3, 1000, 700, bytes(range(16)))).hex() == (
        # Magic, chunks, content, file bytes.
        "534e4150454e440a" "0300000000000000" "e803000000000000" "bc02000000000000"
        "000102030405060708090a0b0c0d0e0f" "3e3b8c18"  # content id, CRC
    )  # fmt: skip


def test_chunk_of_the_largest_size_is_read_back_from_a_real_disk(tmp_path):
    store = SnapshotStore.open(OsDisk(), tmp_path / "snap", CLUSTER)
    content = [bytes(range(256)) * (CHUNK_BYTES_MAX // 256), b"end"]
    ref = save(store, 5, content)
    path = tmp_path / "snap" / name_of(5)
    assert read_file(OsDisk(), path) == content
    assert [entry.name for entry in path.parent.iterdir()] == [path.name]
    assert path.stat().st_size == ref.size_bytes
    assert path.stat().st_mode & 0o777 == 0o600


def test_equal_contents_give_equal_files():
    """Whatever disk, and whatever was compressed before: another leader may continue a transfer."""
    disk = new_disk(seed=99)
    store = SnapshotStore.open(disk, SNAP, CLUSTER)
    save(store, 4, [b"other " * 50])
    save(store, 5, content_of(5))
    assert disk.copy()[SNAP / name_of(5)] == stored(content_of(5))


# Damage

SMALL = [b"abc" * 9, b"d" * 40, b"ef"]


def refused(data):
    with pytest.raises(SnapshotDamaged, match=r"snap.* at byte \d+: expected") as caught:
        reading(data)
    return str(caught.value)


@pytest.mark.seeds
def test_any_flipped_bit_and_any_cut_is_found():
    data = stored(SMALL)
    for damaged in flips_and_cuts(data):
        refused(damaged)


def test_anything_after_the_end_is_found():
    data = stored(SMALL)
    for garbage in (b"\0", b"x", bytes(512), data[-FOOTER_BYTES:], data[chunk_places(data)[-1].start :], data):
        assert "footer" in refused(data + garbage)


def test_swapped_repeated_and_missing_chunks_are_found():
    data = stored([b"same size 1", b"same size 2", b"same size 3"])
    places = chunk_places(data)
    first, second, third = (data[place] for place in places)
    assert len(first) == len(second) == len(third)
    head, tail = data[: places[0].start], data[places[-1].stop :]
    assert reading(head + first + second + third + tail)
    for chunks in (
        [second, first, third],
        [first, third, second],
        [first, second, second],
        [first, first, third],
        [first, second],
        [first, second, third, third],
        [],
    ):
        refused(head + b"".join(chunks) + tail)


def crafted(chunk, header=None):
    """Return a file with right checksums everywhere and one chunk whose stored bytes are these."""
    header = encode_header(header_of(5)) if header is None else header
    tally = ChunkCodec(header)

    class _As:
        def compress(self, content):
            return chunk

    encoded = tally.encode_chunk(_As(), b"content")
    return header + encoded + encode_footer(tally.footer())


def claiming(content_bytes):
    """Return the beginning of a frame that promises so much."""
    frame = zstandard.ZstdCompressor().compressobj(size=content_bytes)
    return frame.compress(b"content") + frame.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK)


FRAME = zstandard.ZstdCompressor().compress(b"content")
NO_CHUNKS = {
    "no frame": (b"no frame at all", "one zstd frame"),
    "nothing": (b"", "one zstd frame"),
    "a frame that is cut": (FRAME[:-1], "one zstd frame"),
    "a frame and a byte": (FRAME + b"x", "one zstd frame"),
    "two frames": (FRAME * 2, "one zstd frame"),
    "a frame that hides its size": (zstandard.ZstdCompressor(write_content_size=False).compress(b"content"), "not -1"),
    "a frame of nothing": (zstandard.ZstdCompressor().compress(b""), "not 0"),
    "a promise that is not kept": (claiming(1000), "one zstd frame"),
    "a byte too much": (zstandard.ZstdCompressor().compress(bytes(CHUNK_BYTES_MAX + 1)), f"not {CHUNK_BYTES_MAX + 1}"),
    "a gigabyte": (claiming(1 << 30), f"not {1 << 30}"),
    "another length": (zstandard.ZstdCompressor().compress(b"short"), "the footer of the chunks before it"),
}


@pytest.mark.parametrize(("chunk", "expected"), NO_CHUNKS.values(), ids=NO_CHUNKS)
def test_chunk_that_a_peer_sealed_but_that_is_no_chunk_is_refused(chunk, expected):
    assert expected in refused(crafted(chunk))


def test_crafted_file_is_taken_when_its_chunk_is_one():
    assert reading(crafted(FRAME)) == [b"content"]


class WatchedFile(SimFile):
    """A file whose disk counts what is asked of it, and may be unable to read."""

    def pread(self, size, offset):
        self._disk.most_bytes = max(self._disk.most_bytes, size)
        if offset >= self._disk.readable_bytes:
            raise DiskFailed(f"{self.path}: pread failed: Input/output error")
        return super().pread(size, offset)


class WatchedDisk(SimDisk):
    def __init__(self, data):
        super().__init__(Stream(7, "disk"))
        self.most_bytes = 0  # read in one call
        self.readable_bytes = 1 << 40
        self.restore({SNAP / name_of(5): data})

    def open(self, path):
        return WatchedFile(self, path, super().open(path)._inode)


def test_no_length_is_read_or_allocated_before_it_is_checked():
    """A flipped bit in a length must not cost gigabytes."""
    data, most_bytes = stored(SMALL), 0
    lengths = [12, *(place.start for place in chunk_places(data))]
    for at in lengths:
        for bit in range(32):
            disk = WatchedDisk(flip(data, 8 * at + bit))
            with pytest.raises(SnapshotDamaged):
                read_file(disk, SNAP / name_of(5))
            most_bytes = max(most_bytes, disk.most_bytes)
    assert 0 < most_bytes <= CHUNK_BYTES_MAX * 1.01


def test_place_that_the_disk_cannot_read_is_damage():
    data = stored(SMALL)
    for readable_bytes in (0, 1, chunk_places(data)[1].start, len(data) - FOOTER_BYTES):
        disk = WatchedDisk(data)
        disk.readable_bytes = readable_bytes
        with pytest.raises(SnapshotDamaged, match=r"expected to be readable .*Input/output error"):
            read_file(disk, SNAP / name_of(5))


# Owner and version


def test_snapshot_of_another_cluster_is_foreign():
    header = encode_header(header_of(5, cluster_id=8))
    with pytest.raises(DataDirForeign, match=r"belongs to cluster 0000000000000008, this is 0000000000000007"):
        reading(crafted(FRAME, header))


def test_snapshot_of_a_newer_format_is_foreign():
    newer = encode_header(attrs.evolve(header_of(5), cluster_version=CLUSTER_VERSION_NEWEST + 1))
    known = CLUSTER_VERSION_NEWEST + 1
    words = f"has format {known + 1}, this program knows formats up to {known}: start a newer bankd"
    with pytest.raises(DataDirForeign, match=words):
        reading(crafted(FRAME, newer))


def test_snapshot_of_cluster_version_2_is_read_by_programs_of_that_version_alone():
    disk = new_disk()
    header = attrs.evolve(header_of(5), cluster_version=2)
    assert encode_header(header)[8] == 3, "programs of version 1 refuse every other format than 2"
    SnapshotStore.open(disk, SNAP, CLUSTER).begin(header).seal()
    [ref] = SnapshotStore.open(disk, SNAP, CLUSTER).snapshots
    assert ref.index == 5
    with pytest.raises(DataDirForeign, match="has format 3, this program knows formats up to 2"):
        SnapshotStore.open(disk, SNAP, CLUSTER, version_max=1)
