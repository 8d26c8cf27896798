"""Read a snapshot file: its header, its content chunk by chunk, or its raw bytes for a peer.

Opening reads both ends of the file, so it fails if the file was truncated or continues after its footer. The rest is
verified only when it is read. Every length is checked against the limits of a chunk and of the file before it is used.
A read error counts as damage to the file and not as a failure of the disk: the file was complete when it got its name,
and a failed read casts no doubt on anything written since.

The text that is passed to `damaged`, directly or through a ValueError, says what was expected at that offset.

A reader can still read its file after the store has deleted it.

Since format 6 a snapshot lists history files. A backup file holds the snapshot's whole stream. In a data directory or a
folder of backups, the snapshot and each history file are separate files. `open_history` handles both cases.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from itertools import accumulate
from pathlib import Path
from typing import Final

import zstandard

from bankd.core.ledger.spilled import HistoryFile
from bankd.core.raft.messages import SnapshotRef
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.storage.files.damage import damaged, pread_or_damaged
from bankd.storage.files.disk import BytesFile, Disk, DiskFile
from bankd.storage.snapshots.format import (
    CHUNK_BYTES_MAX,
    CHUNK_HEADER_BYTES,
    FOOTER_BYTES,
    HEADER_BYTES_MAX,
    ChunkCodec,
    SnapshotHeader,
    decode_footer,
    decode_header,
    ends_with_footer,
    stored_bytes,
    stored_bytes_max,
)
from bankd.types import ClusterId

_STORED_BYTES_MAX: Final = stored_bytes_max(CHUNK_BYTES_MAX)

OpenHistory = Callable[[HistoryFile], DiskFile]  # raises SnapshotDamaged


class FilePart:
    """A read-only view of a part of an open file."""

    def __init__(self, file: DiskFile | BytesFile, begin: int, size_bytes: int) -> None:
        self._file = file
        self._begin = begin
        self._size_bytes = size_bytes

    def pread(self, size: int, offset: int) -> bytes:
        return self._file.pread(max(0, min(size, self._size_bytes - offset)), self._begin + offset)

    def size(self) -> int:
        return max(0, min(self._size_bytes, self._file.size() - self._begin))

    def close(self) -> None:
        """Do nothing: the underlying file stays open."""


class SnapshotReader:
    """One open snapshot. Only one thread may use it at a time."""

    def __init__(
        self,
        path: Path,
        file: DiskFile | BytesFile,
        cluster_id: ClusterId | None,
        open_history: OpenHistory | None = None,
        *,
        version_max: int = CLUSTER_VERSION_NEWEST,
    ) -> None:
        """Take over an open file; see `open`. With `cluster_id` None, a snapshot of any cluster is accepted."""
        self.path = path
        self._file = file
        self._open_history = open_history
        size = file.size()
        self.header, self._encoded_header = decode_header(
            self.pread(HEADER_BYTES_MAX, 0), path, cluster_id, version_max
        )
        self.is_stream = bool(self.header.files) and self._holds_history(size)
        self.own_bytes = size - self.header.history_bytes if self.is_stream else size  # without its history files
        self._end = self.own_bytes - FOOTER_BYTES  # where the chunks end and the footer begins
        self._footer = decode_footer(self.pread(FOOTER_BYTES, max(self._end, 0)), path, self.own_bytes)

    def _holds_history(self, size: int) -> bool:
        """Whether the history files follow in this file. If not, it ends with the snapshot's footer."""
        return not ends_with_footer(self.pread(FOOTER_BYTES, max(size - FOOTER_BYTES, 0)))

    @classmethod
    def open(
        cls, disk: Disk, path: Path, cluster_id: ClusterId, version_max: int = CLUSTER_VERSION_NEWEST
    ) -> "SnapshotReader":
        """Open a snapshot, and verify its header and footer. The chunks between them are not verified yet.

        Raises:
          SnapshotDamaged: the header or the footer is damaged.
          DataDirForeign: another cluster or a newer program wrote it.
          DiskFailed: it cannot be opened.
        """
        file = disk.open(path)
        try:
            return cls(path, file, cluster_id, version_max=version_max)
        except BaseException:
            file.close()
            raise

    @property
    def ref(self) -> SnapshotRef:
        """The reference by which nodes identify this snapshot."""
        size_bytes = self.own_bytes + self.header.history_bytes
        return SnapshotRef(self.header.index, self.header.term, size_bytes, self._footer.content_id)

    @property
    def content_bytes(self) -> int:
        """The total size of all chunks before compression."""
        return self._footer.content_bytes

    @property
    def chunk_count(self) -> int:
        """The number of chunks that `chunks` yields."""
        return self._footer.chunks

    def chunks(self) -> Iterator[bytes]:
        """Yield the chunks in the order in which they were added, verifying each. Raises SnapshotDamaged.

        Do not rely on them before the iteration has ended, because only its last step verifies that none is missing.
        """
        codec = ChunkCodec(self._encoded_header)
        decompressor = zstandard.ZstdDecompressor()
        while codec.size < self._end:
            offset = codec.size
            try:
                content = codec.decode_chunk(decompressor, self._stored_chunk(offset))
            except ValueError as error:
                raise damaged(self.path, offset, str(error)) from error
            yield content
        if codec.footer() != self._footer:
            raise damaged(self.path, self._end, "the footer of the chunks before it")

    def pread(self, size: int, offset: int) -> bytes:
        """Return up to `size` raw bytes of the file, not verified; fewer only at its end.

        Raises SnapshotDamaged: the disk cannot read them.
        """
        return pread_or_damaged(self._file, self.path, size, offset)

    def history_at(self, offset: int) -> int | None:
        """Return the position, in the header's list, of the history file that holds this byte of the stream.

        Return None if the byte is in the snapshot's own file, or beyond the end.
        """
        begins = self._history_begins
        return bisect_right(begins, offset) - 1 if begins[0] <= offset < begins[-1] else None

    @property
    def _history_begins(self) -> list[int]:
        """Where each history file begins in the stream, and where the last one ends."""
        return list(accumulate((file.size_bytes for file in self.header.files), initial=self.own_bytes))

    def open_history(self, file: HistoryFile) -> DiskFile | FilePart:
        """Open a history file that the header lists. Raises SnapshotDamaged if it is missing."""
        if self.is_stream:
            begin = self._history_begins[self.header.files.index(file)]
            part = FilePart(self._file, begin, file.size_bytes)
            if part.size() != file.size_bytes:
                raise damaged(self.path, begin, f"{file.size_bytes} bytes of history")
            return part
        if self._open_history is None:
            raise damaged(self.path, self.own_bytes, f"{len(self.header.files)} history files after it")
        return self._open_history(file)

    def close(self) -> None:
        self._file.close()

    def _stored_chunk(self, offset: int) -> bytes:
        left = self._end - offset - CHUNK_HEADER_BYTES
        header = self.pread(CHUNK_HEADER_BYTES, offset)
        if left < 0 or len(header) < CHUNK_HEADER_BYTES:
            raise ValueError("the header of a chunk, not the end of the file")
        size = stored_bytes(header)
        if size > min(left, _STORED_BYTES_MAX):
            raise ValueError(f"a chunk of at most {min(left, _STORED_BYTES_MAX)} bytes, not {size}")
        return self.pread(CHUNK_HEADER_BYTES + size, offset)


def check_bytes(name: str, data: bytes) -> SnapshotHeader:
    """Verify all checksums of a snapshot in memory, and return its header. Raises as `SnapshotReader.open` does."""
    reader = SnapshotReader(Path(name), BytesFile(data), None)
    for _ in reader.chunks():
        pass
    return reader.header
