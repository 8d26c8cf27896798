"""Read a snapshot file: its header, its content chunk by chunk, its raw bytes for a peer.

Opening reads both ends of the file, so that a file which was cut, or continues after its footer, does not open. The
rest is verified by reading it all; no length is believed before it was compared with what a chunk and the
file can hold. A place that the disk cannot read is damage like any other: the file was whole when it was sealed, and
reading puts nothing in doubt that was written since.

A reader keeps its file readable when the store deletes it.

Since format 6 a snapshot lists history files. In a backup they follow in the same file; in a data directory, or a folder of backups, each is a file
of its own. `open_history` finds both.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from itertools import accumulate
from pathlib import Path
from typing import Final

import zstandard

from bankd.core.ledger.filed import HistoryFile
from bankd.core.raft.messages import SnapshotRef
from bankd.errors import DiskFailed
from bankd.storage.files.damage import damaged
from bankd.storage.files.disk import Disk, DiskFile
from bankd.storage.snapshots.format import (
    CHUNK_BYTES_MAX,
    CHUNK_HEADER_BYTES,
    FOOTER_BYTES,
    HEADER_BYTES_MAX,
    ChunkCodec,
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
    """A part of an open file, as a file that can only be read."""

    def __init__(self, file: DiskFile, begin: int, size_bytes: int) -> None:
        self._file = file
        self._begin = begin
        self._size_bytes = size_bytes

    def pread(self, size: int, offset: int) -> bytes:
        return self._file.pread(max(0, min(size, self._size_bytes - offset)), self._begin + offset)

    def size(self) -> int:
        return max(0, min(self._size_bytes, self._file.size() - self._begin))

    def read_ahead(self, size: int, offset: int) -> None:
        """It is read in order."""

    def pwrite(self, data: bytes | bytearray, offset: int) -> None:
        raise AssertionError("a part of a file is only read")

    def sync(self) -> None:
        raise AssertionError("a part of a file is only read")

    def truncate(self, size: int) -> None:
        raise AssertionError("a part of a file is only read")

    def close(self) -> None:
        """The whole file stays open."""


class SnapshotReader:
    """One open snapshot. Owned by one thread at a time."""

    def __init__(
        self, path: Path, file: DiskFile, cluster_id: ClusterId | None, open_history: OpenHistory | None = None
    ) -> None:
        """Take over an open file; see `open`. `cluster_id` None: any cluster's."""
        self.path = path
        self._file = file
        self._open_history = open_history
        size = file.size()
        self.header, self._encoded_header = decode_header(self.pread(HEADER_BYTES_MAX, 0), path, cluster_id)
        self.is_stream = bool(self.header.files) and self._holds_history(size)
        self._size = size - self.header.history_bytes if self.is_stream else size
        self._end = self._size - FOOTER_BYTES  # of the chunks
        self._footer = decode_footer(self.pread(FOOTER_BYTES, max(self._end, 0)), path, self._size)

    def _holds_history(self, size: int) -> bool:
        """Whether the history files follow in this file. If not, it ends with the snapshot's footer."""
        return not ends_with_footer(self.pread(FOOTER_BYTES, max(size - FOOTER_BYTES, 0)))

    @classmethod
    def open(cls, disk: Disk, path: Path, cluster_id: ClusterId) -> "SnapshotReader":
        """Open a snapshot whose header and footer are sound. What is between them is not yet verified.

        Raises:
          SnapshotDamaged: they are not.
          DataDirForeign: another cluster or a newer program wrote it.
          DiskFailed: it cannot be opened.
        """
        file = disk.open(path)
        try:
            return cls(path, file, cluster_id)
        except BaseException:
            file.close()
            raise

    @property
    def ref(self) -> SnapshotRef:
        """What the snapshot is known by among nodes."""
        size_bytes = self._size + self.header.history_bytes
        return SnapshotRef(self.header.index, self.header.term, size_bytes, self._footer.content_id)

    @property
    def own_bytes(self) -> int:
        """The size without history files."""
        return self._size

    @property
    def content_bytes(self) -> int:
        """How much all chunks hold, before compression."""
        return self._footer.content_bytes

    @property
    def chunk_count(self) -> int:
        """How many `chunks` gives."""
        return self._footer.chunks

    def chunks(self) -> Iterator[bytes]:
        """Give the chunks as they were added, each verified. All of them count only once the iteration has ended:
        the last step verifies that none is missing.

        Raises SnapshotDamaged.
        """
        tally = ChunkCodec(self._encoded_header)
        decompressor = zstandard.ZstdDecompressor()
        while tally.size < self._end:
            offset = tally.size
            try:
                content = tally.decode_chunk(decompressor, self._stored_chunk(offset))
            except ValueError as error:
                raise damaged(self.path, offset, str(error)) from error
            yield content
        if tally.footer() != self._footer:
            raise damaged(self.path, self._end, "the footer of the chunks before it")

    def pread(self, size: int, offset: int) -> bytes:
        """Return up to `size` raw bytes of the file, not verified; fewer only at its end.

        Raises SnapshotDamaged: the disk cannot read them.
        """
        try:
            return self._file.pread(size, offset)
        except DiskFailed as error:
            raise damaged(self.path, offset, f"to be readable ({error})") from error

    def history_at(self, offset: int) -> int | None:
        """Return the place in the header of the history file that has this byte of the stream; None: it is the snapshot's own, or behind the end."""
        begins = self._history_begins
        return bisect_right(begins, offset) - 1 if begins[0] <= offset < begins[-1] else None

    @property
    def _history_begins(self) -> list[int]:
        """Where each history file begins in the stream, and where the last one ends."""
        return list(accumulate((file.size_bytes for file in self.header.files), initial=self._size))

    def open_history(self, file: HistoryFile) -> DiskFile:
        """Open a history file that the header lists. Raises SnapshotDamaged: there is none."""
        if self.is_stream:
            begin = self._history_begins[self.header.files.index(file)]
            part = FilePart(self._file, begin, file.size_bytes)
            if part.size() != file.size_bytes:
                raise damaged(self.path, begin, f"{file.size_bytes} bytes of history")
            return part
        if self._open_history is None:
            raise damaged(self.path, self._size, f"{len(self.header.files)} history files after it")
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
