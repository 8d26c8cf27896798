"""Write snapshots: one of this node's own state chunk by chunk, or the file that a leader sends piece by piece.

Each call is one bounded piece of blocking work, so the caller can pace it, and the log does not wait. Memory holds one
chunk and its compressed form. Compressing and hashing let other threads run.

A receiver reports how much of a snapshot it has, and the sender continues from there (core/raft/snapshot_sender.py). So
a repeated piece is harmless, and a piece after a gap is ignored. The transfer also continues after a lost connection or
a change of leader, because equal content ids mean equal bytes. This works within one process only: a restarted node
begins at 0 (files/pending_file.py).

A snapshot that lists history files is received as one stream. The receiver skips the files that it already has.

No memory is allocated for a size that a peer merely claims, and nothing that a peer sent is used before `chunks` has
ended. `SnapshotStore.receive` first checks that the disk has room for the whole stream.
"""

from collections.abc import Callable, Iterator
from pathlib import Path

import attrs
import zstandard

from bankd.core.ledger.spilled import HistoryFile
from bankd.core.raft.messages import SnapshotRef
from bankd.storage.files.damage import damaged
from bankd.storage.files.pending_file import PendingFile
from bankd.storage.history.store import HistoryCopy, HistoryStore
from bankd.storage.snapshots.format import (
    HEADER_BYTES_MAX,
    ZSTD_LEVEL,
    ChunkCodec,
    SnapshotHeader,
    encode_footer,
    encode_header,
    own_bytes,
)
from bankd.storage.snapshots.reader import SnapshotReader

Publish = Callable[[PendingFile, SnapshotRef, SnapshotHeader], None]  # makes the snapshot durable under its name


class SnapshotWriter:
    """One snapshot being written; see `SnapshotStore.begin`. Only one thread may use it at a time.

    `add` and `seal` may raise DiskFull or DiskFailed; after that, call only `abandon`. After DiskFull the node
    continues without this snapshot.
    """

    def __init__(self, draft: PendingFile, header: SnapshotHeader, publish: Publish) -> None:
        encoded = encode_header(header)
        draft.append(encoded)
        self._header = header
        self._pending = draft
        self._publish = publish
        self._compressor = zstandard.ZstdCompressor(level=ZSTD_LEVEL)
        self._codec = ChunkCodec(encoded)

    def add(self, content: bytes) -> None:
        """Append one chunk of 1 to `CHUNK_BYTES_MAX` bytes. A reader gets it back as the same chunk."""
        self._pending.append(self._codec.encode_chunk(self._compressor, content))

    def seal(self) -> SnapshotRef:
        """Make the snapshot durable under its name, and delete older ones that are not kept.

        Call nothing afterwards.
        """
        footer = self._codec.footer()
        self._pending.append(encode_footer(footer))
        header = self._header
        size_bytes = footer.file_bytes + header.history_bytes
        snapshot = SnapshotRef(header.index, header.term, size_bytes, footer.content_id)
        self._publish(self._pending, snapshot, header)
        return snapshot

    def abandon(self) -> None:
        """Remove what was written. Does nothing once the snapshot is sealed or abandoned."""
        self._pending.abandon()


@attrs.define(eq=False)
class IncomingSnapshot:
    """One snapshot being received; see `SnapshotStore.receive`. Only one thread may use it at a time.

    After any of these errors, call only `abandon`:
    - DiskFull or DiskFailed, from `write` or `seal`. After DiskFull the node continues,
      and the transfer may start again.
    - SnapshotDamaged, from `write` or `chunks`. The node continues, and the transfer may start again.
    - DataDirForeign, from `chunks`. The node continues, but the same bytes would be refused again.
    """

    _pending: PendingFile
    snapshot: SnapshotRef
    _open_reader: Callable[[Path], SnapshotReader]
    _publish: Publish
    _history: "IncomingHistory"
    # The start of the stream, collected to decode the header; emptied when the snapshot's own file is complete.
    _first_bytes: bytes = b""
    _own_bytes: int | None = None  # the size of the snapshot's own file, once its header has arrived
    _verified: bool = False
    _header: SnapshotHeader | None = None
    content_bytes: int = 0  # the size of the rows before compression, once `chunks` has yielded the first chunk

    @property
    def is_open(self) -> bool:
        return self._pending.is_open

    @property
    def received_bytes(self) -> int:
        """How many bytes of the stream are here. The sender continues at this offset."""
        return self._pending.size + self._history.received_bytes

    @property
    def is_complete(self) -> bool:
        return self.received_bytes == self.snapshot.size_bytes

    def write(self, data: bytes, offset: int) -> int:
        """Store the part of `data` that is new and follows without a gap. Return `received_bytes`."""
        end = offset + len(data)
        if end > self.snapshot.size_bytes:
            raise damaged(self._pending.path, self.snapshot.size_bytes, f"the end of the snapshot, not {end} bytes")
        # `data` may span several files of the stream, and `_take` stores only the part for one of them.
        while offset <= self.received_bytes < end:
            self._take(data[self.received_bytes - offset :])
        return self.received_bytes

    @property
    def files(self) -> tuple[HistoryFile, ...]:
        """The history files that it needs, as far as they are known."""
        return self._history.files

    def _take(self, data: bytes) -> None:
        """Store the part of `data` that belongs to the current file of the stream.

        Until the header has arrived, all data belongs to the snapshot's own file. The header then gives the size of
        that file, and all data beyond that size belongs to the history files.
        """
        if self._own_bytes is None:
            self._first_bytes += data[: HEADER_BYTES_MAX - len(self._first_bytes)]
            self._own_bytes = own_bytes(self._first_bytes, self.snapshot.size_bytes)
        if self._own_bytes is None:  # The header is still incomplete.
            self._pending.append(data)
            return
        if self._pending.size < self._own_bytes:
            self._pending.append(data[: self._own_bytes - self._pending.size])
        else:
            self._history.take(data)
        # When the snapshot's own file is complete, read from its header which history files follow. Emptying
        # `_first_bytes` ensures that this runs only once.
        if self._pending.size == self._own_bytes and self._first_bytes:
            self._first_bytes = b""
            if not self.is_complete:
                reader = self._open_reader(self._pending.path)
                reader.close()
                self._history.begin(reader.header.files)

    @property
    def header(self) -> SnapshotHeader:
        """The snapshot's header. It is available once `chunks` has yielded the first chunk."""
        assert self._header is not None, "the header was not read yet"
        return self._header

    def chunks(self) -> Iterator[bytes]:
        """Read everything that was received, verifying it; `seal` may follow once the iteration has ended."""
        assert self.is_complete, f"{self.received_bytes} of {self.snapshot.size_bytes} bytes to verify"
        reader = self._open_reader(self._pending.path)
        try:
            if reader.ref != self.snapshot:
                raise damaged(self._pending.path, 0, f"{self.snapshot}, not {reader.ref}")
            self._header, self.content_bytes = reader.header, reader.content_bytes
            yield from reader.chunks()
        finally:
            reader.close()
        self._verified = True

    def seal(self) -> SnapshotRef:
        """Make the snapshot durable under its name, and delete older ones that are not kept.

        Call nothing afterwards.
        """
        assert self._verified, "sealed before it was verified"
        self._publish(self._pending, self.snapshot, self.header)
        return self.snapshot

    def abandon(self) -> None:
        """Remove what was received, except complete history files.

        Does nothing once the snapshot is sealed or abandoned.
        """
        self._history.abandon()
        self._pending.abandon()


class IncomingHistory:
    """The history files after a snapshot in its stream. Those that are here already are skipped."""

    def __init__(self, store: HistoryStore) -> None:
        self.files: tuple[HistoryFile, ...] = ()
        self._store = store
        self._number = 0  # the position of the current file in `files`
        self._complete_bytes = 0  # the total size of the files before it
        self._draft: HistoryCopy | None = None

    @property
    def received_bytes(self) -> int:
        return self._complete_bytes + (0 if self._draft is None else self._draft.size)

    def begin(self, files: tuple[HistoryFile, ...]) -> None:
        self.files = files
        self._skip_present_files()

    def take(self, data: bytes) -> None:
        """Store the part of `data` that belongs to the current file.

        Raises SnapshotDamaged if the complete file is not the one that the snapshot lists.
        """
        file = self.files[self._number]
        if self._draft is None:
            self._draft = HistoryCopy(self._store, file, "receiving")
        self._draft.append(data[: file.size_bytes - self._draft.size])
        if self._draft.size == file.size_bytes:
            self._draft.finish()
            self._draft = None
            self._end_file()
            self._skip_present_files()

    def _skip_present_files(self) -> None:
        while self._number < len(self.files) and self._store.has(self.files[self._number]):
            self._end_file()

    def _end_file(self) -> None:
        self._complete_bytes += self.files[self._number].size_bytes
        self._number += 1

    def abandon(self) -> None:
        if self._draft is not None:
            self._draft.abandon()
