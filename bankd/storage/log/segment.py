"""Name, create and check segments, the files that make up the log.

A segment is named `<sequence>-<first index>.wal`. Both numbers are decimal and count from 1. It is filled with zeros to
its capacity and synced under a temporary name before its header goes in, so that fdatasync later has
no metadata to write, and so that a sector which is still zero was never written.

    header (one sector)   magic · u32 version · u64 cluster id · u64 directory id · u64 sequence · u64 first index
                          · u64 first batch · u64 nonce · u64 capacity · u32 running CRC so far
                          · u16 length of node id · node id · zeros · u32 CRC32C of all that

The magic is "BANKWAL" and a newline, the version is 2, and all numbers are little-endian. The nonce is random. It is in
every batch of this segment, and is never sent anywhere. The capacity says how far the zeros reach.

The first index is the log's next index at the time the segment was created. The segment may still hold lower indexes,
because a new leader's entries can replace a suffix that began in an earlier segment.

Invariant: a file whose name ends in .wal has a durable header. It appears by one rename, and no batch (one write of
records, see records.py) is written before the directory is synced, except for the hard state that a new log may begin
with.

Filling 64 MiB with zeros takes a tenth of a second and more, too long for a commit to wait. So the next segment is
preallocated, in steps. A file left over by an earlier run is used again, but every byte is written again,
so no stale batch can ever be read.
"""

import struct
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import attrs
from fastcrc.crc32 import iscsi as crc32c

from bankd.core.raft.messages import HardState
from bankd.errors import LogDamaged
from bankd.storage.files.disk import Disk, DiskFile
from bankd.storage.files.file_names import LOG_SEGMENT
from bankd.storage.files.framed_file import require_format
from bankd.storage.files.identity import Identity
from bankd.storage.log.records import SECTOR_BYTES, BatchPosition, encode_batch
from bankd.types import ClusterId, DirectoryId, LogIndex, NodeId

VERSION: Final = 2  # version 1 had batches with a trailer instead of edges, and was never released

MAGIC: Final = b"BANKWAL\n"
_HEADER: Final = struct.Struct("<8sIQQQQQQQIH")
_CRC: Final = struct.Struct("<I")


@attrs.frozen
class Owner:
    """The node that a segment belongs to, according to its header."""

    cluster_id: ClusterId
    node_id: NodeId
    directory_id: DirectoryId

    @classmethod
    def of(cls, identity: Identity) -> "Owner":
        return cls(identity.cluster_id, identity.node_id, identity.directory_id)

    def __str__(self) -> str:
        return f"node {self.node_id} (directory id {self.directory_id:016x}) of cluster {self.cluster_id:016x}"


class HeaderDamaged(Exception):
    """Raised by `parse_header` for bytes that are not a segment header. The message says what was expected."""


@attrs.frozen
class SegmentHeader:
    sequence: int
    first_index: LogIndex
    first_batch: int  # the number of its first batch; batches are numbered through all segments
    nonce: int  # random; every batch of the segment carries it, and it is never sent anywhere
    capacity: int  # bytes filled with zeros before use; a single oversized batch may go beyond them
    running_crc: int  # of the log before this segment

    @property
    def name(self) -> str:
        return f"{self.sequence:010}-{self.first_index:020}.wal"


def damaged(path: Path, offset: int, expected: str) -> LogDamaged:
    """Make an error that names the file, the offset, and what was expected there."""
    return LogDamaged(f"{path} at byte {offset}: expected {expected}")


def sequence_in(name: str) -> int | None:
    """Return the sequence number in a segment's name, or None if it is not the name of a segment."""
    match = LOG_SEGMENT.fullmatch(name)
    return None if match is None else int(match[1])


def first_index_of(name: str) -> LogIndex:
    """Return the log's next index when the segment of that name was begun."""
    match = LOG_SEGMENT.fullmatch(name)
    assert match is not None, f"{name} is not a segment"
    return LogIndex(int(match[2]))


def encode_header(header: SegmentHeader, identity: Identity) -> bytes:
    node_id = identity.node_id.encode()
    fixed = _HEADER.pack(
        MAGIC,
        VERSION,
        identity.cluster_id,
        identity.directory_id,
        header.sequence,
        header.first_index,
        header.first_batch,
        header.nonce,
        header.capacity,
        header.running_crc,
        len(node_id),
    )
    covered = (fixed + node_id).ljust(SECTOR_BYTES - _CRC.size, b"\0")
    assert len(covered) == SECTOR_BYTES - _CRC.size, f"node id of {len(node_id)} bytes"
    return covered + _CRC.pack(crc32c(covered))


def header_crc(sector: bytes) -> int:
    """Return the CRC that ends a header's sector: the segment's batches continue it."""
    (crc,) = _CRC.unpack_from(sector, SECTOR_BYTES - _CRC.size)
    return int(crc)


def parse_header(data: bytes, path: Path) -> tuple[SegmentHeader, Owner]:
    """Decode the header in the first sector of `data`, without checking which node it belongs to.

    Raises:
      HeaderDamaged: it is broken.
      DataDirForeign: a newer program wrote it.
    """
    sector = data[:SECTOR_BYTES]
    if len(sector) < SECTOR_BYTES:
        raise HeaderDamaged(f"a segment header of {SECTOR_BYTES} bytes, not {len(sector)}")
    crc = crc32c(sector[: -_CRC.size])
    if header_crc(sector) != crc:
        raise HeaderDamaged(f"a segment header with a right checksum, {crc:08x}, not {header_crc(sector):08x}")
    magic, version, cluster_id, directory_id, *fields, node_id_length = _HEADER.unpack_from(sector)
    if magic != MAGIC:
        raise HeaderDamaged(f"a segment of this program, not {magic!r}")
    require_format(path, version, VERSION)
    try:
        node_id = NodeId(sector[_HEADER.size : _HEADER.size + node_id_length].decode())
    except UnicodeDecodeError:
        raise HeaderDamaged("a segment header with a node id in UTF-8") from None
    return SegmentHeader(*fields), Owner(ClusterId(cluster_id), node_id, DirectoryId(directory_id))


def cut_short(header: SegmentHeader, size: int) -> str | None:
    """Describe what was expected if a segment is smaller than its capacity. Otherwise return None."""
    if size >= header.capacity:
        return None
    return f"{header.capacity} bytes in this file, not {size}: it was cut after it was written"


def write_zeros(file: DiskFile, start: int, end: int) -> None:
    """Write zeros from byte `start` to byte `end`, durably."""
    file.pwrite(bytes(end - start), start)
    file.sync()


def begin(
    disk: Disk, prepared: Path, header: SegmentHeader, identity: Identity, hard_state: HardState | None = None
) -> tuple[DiskFile, int]:
    """Durably turn a preallocated file of zeros into the segment that `header` describes.

    The first segment of a log may be given a `hard_state`. It becomes the first batch, and is durable before the file
    has its name. Return the open segment, and the CRC that its first batch continues.
    """
    sector = encode_header(header, identity)
    batch = b""
    if hard_state is not None:
        position = BatchPosition(header.nonce, 1, header.first_batch, header_crc(sector))
        batch = bytes(encode_batch(position, [(hard_state, ())])[0])
    path = prepared.parent / header.name
    with closing(disk.open(prepared)) as file:
        file.pwrite(sector + batch, 0)
        file.sync()
    disk.rename(prepared, path)
    disk.fsync_dir(path.parent)
    return disk.open(path), header_crc(sector)


class PreallocatedSegment:
    """A file of zeros at a fixed path, which will become the next segment.

    Invariant: `ready` becomes true only after all zeros are durable, and false only after the file was renamed. `fill`
    does nothing while `ready` is true, so it never writes into a file that is becoming a segment.
    """

    def __init__(self, disk: Disk, path: Path, capacity: int) -> None:
        self._disk = disk
        self.path = path
        self.capacity = capacity  # bytes
        self.ready = False
        self.size_bytes = 0  # the file's size; a file left by an earlier run counts only once it is filled again

    def fill(self, step_bytes: Callable[[], int], least_free_bytes: int = 0) -> Iterator[None]:
        """Fill the file with zeros, yielding after each `step_bytes()`.

        If the iteration is abandoned, the file is not ready.

        This does nothing if the file is ready. If less than `least_free_bytes` are free, it empties the file instead.
        It may raise DiskFailed or DiskFull.
        """
        if self.ready:
            return
        with closing(self._disk.create(self.path)) as file:
            if least_free_bytes and self._disk.free_bytes(self.path.parent) < least_free_bytes:
                file.truncate(0)  # an earlier run may have left some of it
                self.size_bytes = 0
                return
            file.truncate(self.capacity)
            self.size_bytes = self.capacity
            start = 0
            while start < self.capacity:
                end = min(start + step_bytes(), self.capacity)
                write_zeros(file, start, end)
                start = end
                yield
        self.ready = True

    def renamed(self) -> None:
        """Record that the file was renamed and is a segment now, so that the next `fill` creates a new one."""
        assert self.ready, "used a spare that was not prepared"
        self.ready = False
        self.size_bytes = 0
