"""Find, open and verify the history files that belong to a snapshot file, such as a backup.

The files are either appended to the snapshot in the same file, or stored next to it, or in the data directory's
`hist/`. Nothing is written, so a backup may be on a read-only medium. `bankctl` uses this module too, so it does not
import numpy.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

import attrs

from bankd.core.ledger.frozen import FrozenState
from bankd.core.ledger.spilled import HistoryFile, RowKind, Spilled
from bankd.core.ledger.state.blocks import StateInvalid
from bankd.errors import FileUnusable
from bankd.storage.files.damage import SnapshotDamaged, damaged, pread_or_damaged
from bankd.storage.files.disk import DiskFile
from bankd.storage.files.file_names import HISTORY
from bankd.storage.files.packed import HEAD_BYTES, refuse_packed
from bankd.storage.history.format import file_name
from bankd.storage.history.reader import HistoryReader
from bankd.storage.replica.row_check import RowCheck, rows_in_memory
from bankd.storage.snapshots.reader import FilePart, SnapshotReader

OpenFile = Callable[[Path], DiskFile]  # for reading; raises FileUnusable


def find_history(open_file: OpenFile, snapshot: Path, file: HistoryFile) -> DiskFile:
    """Open a history file that a snapshot lists, and does not contain.

    Raises:
      SnapshotDamaged: it is not there, or has another length.
      FileUnusable: this user may not read it, or it is compressed or encrypted.
    """
    name = file_name(file)
    next_to_snapshot = snapshot.with_name(name)
    in_data_dir = snapshot.parent.parent / HISTORY / name
    path = next((path for path in (next_to_snapshot, in_data_dir) if path.exists()), None)
    if path is None:
        # If the file is there with a suffix such as .gz, tell the user to unpack it.
        for packed in filter(Path.is_file, snapshot.parent.glob(f"{name}.*")):
            with closing(open_file(packed)) as opened:
                refuse_packed(packed, pread_or_damaged(opened, packed, HEAD_BYTES, 0))
        # The arguments of `damaged` are a file, an offset in it, and what was expected there.
        raise damaged(snapshot, 0, f"the history file {name} next to it")
    try:
        history_file = open_file(path)
    except FileUnusable as error:
        if isinstance(error.__cause__, PermissionError):  # The backup may well be sound.
            raise
        raise damaged(path, 0, f"to be readable ({error})") from error
    if (size_bytes := history_file.size()) != file.size_bytes:
        history_file.close()
        raise damaged(path, 0, f"{file.size_bytes} bytes, not {size_bytes}")
    return history_file


class AnyIds:
    """A stand-in for the id index, for a ledger that applies no entries. It reports that any id may exist."""

    def in_doubt(self, ids: Sequence[str]) -> Sequence[str]:
        return ids


@attrs.frozen
class BackupFile:
    """A read-only file of a backup. An I/O error is reported as damage, because nothing can repair the file."""

    _path: Path
    _file: DiskFile | FilePart

    def pread(self, size: int, offset: int) -> bytes:
        return pread_or_damaged(self._file, self._path, size, offset)

    def size(self) -> int:
        return self._file.size()


@attrs.define(eq=False)
class BackupHistory:
    """The history files of one open snapshot."""

    _snapshot: SnapshotReader
    _readers: dict[HistoryFile, HistoryReader] = attrs.field(factory=dict)
    _opened: list[DiskFile | FilePart] = attrs.field(factory=list)

    def reader(self, file: HistoryFile) -> HistoryReader:
        """Open a file, or return the reader of one that is open. Raises SnapshotDamaged."""
        if file not in self._readers:
            of_requests = " of requests" if file.kind is RowKind.REQUESTS else ""
            # This path is only a label for error messages.
            path = self._snapshot.path.with_name(f"{self._snapshot.path.name}, history file {file.number}{of_requests}")
            opened = self._snapshot.open_history(file)
            self._opened.append(opened)
            self._readers[file] = HistoryReader(path, BackupFile(path, opened))
        return self._readers[file]

    def spilled(self) -> Spilled | None:
        """Describe the rows that the snapshot keeps in history files, if any. The result has no real id index.

        Raises SnapshotDamaged if there is a gap between two files.
        """
        files = self._snapshot.header.files
        ends = dict.fromkeys(RowKind, 0)  # for each kind, the row at which the next file must begin
        for file in files:
            reader = self.reader(file)
            if reader.first_row != ends[file.kind]:
                raise damaged(reader.path, 0, f"rows from {ends[file.kind]} on, not {reader.first_row}")
            ends[file.kind] = reader.end_row
        if not files:
            return None
        transfers, requests = ends[RowKind.TRANSFERS], ends[RowKind.REQUESTS]
        return Spilled(rows=transfers, files=files, ids=AnyIds(), requests=requests, request_ids=AnyIds())

    def check(self, state: FrozenState, watch: Callable[[int], object]) -> Counter[str]:
        """Read and check all rows (`row_check`). Return how many are neither transfers nor captures, by kind.

        `watch` is called with the size of each file that has been checked.

        Raises SnapshotDamaged: the rows are wrong, or a file is not the one that the snapshot lists.
        """
        rows = RowCheck(state)
        try:
            for file in self._snapshot.header.files:
                self._check_file(file, rows)
                watch(file.size_bytes)
            for entries, block in rows_in_memory(state):
                rows.add(entries, block)
            rows.finish()
        except StateInvalid as expected:
            raise SnapshotDamaged(f"{self._snapshot.path}: expected {expected}", str(expected)) from None
        return rows.other_rows

    def _check_file(self, file: HistoryFile, rows: RowCheck) -> None:
        reader = self.reader(file)
        # `content_id` hashes the file in steps, and yields the hash last.
        if list(reader.content_id())[-1] != file.content_id:
            raise damaged(reader.path, 0, f"the content {file.content_id.hex()}")
        if file.kind is RowKind.REQUESTS:
            reader.check_requests()
            return
        for block in reader.blocks():
            rows.add_spilled(block)

    def close(self) -> None:
        for file in self._opened:
            file.close()
