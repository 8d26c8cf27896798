"""Check the checksums and the ordering in all segments of a write-ahead log, without applying its entries.

The rules are those of a starting node (storage/log/recovery.py). Two things are different:

- the check continues after damage, at the next valid batch. Properties that depend on the whole preceding log (indexes,
  terms, where the next segment must begin) are checked up to the first damage only;
- the zeros after a seal (the record that closes a segment) are checked as well. No node reads them, but they were zeros
  when they were written.

If the first segments were deleted, the log begins where the first remaining segment says, after `base_index`. verify.py
checks whether a snapshot reaches that index.

Flipped bits go unnoticed in files that no start reads: `spare.tmp` and `short.tmp` (overwritten before use),
`META.tmp`, the pid in `LOCK`. A bit flipped in the zeros after the last batch is found, and looks like the rest of an
unfinished write: cutting it off loses nothing.
"""

from collections.abc import Sequence
from pathlib import Path

from bankd.base.terminal.terminal import Progress
from bankd.core.raft.messages import Entry
from bankd.recovery.files import Unreadable, read_file
from bankd.recovery.findings import DAMAGED, UNREADABLE, FileLine, Finding
from bankd.storage.files.file_names import WAL
from bankd.storage.log.records import shown
from bankd.storage.log.recovery import LogReader
from bankd.storage.log.scan import Sound, is_zero
from bankd.storage.log.segment import Owner
from bankd.types import LogIndex


class LogCheck(LogReader):
    """Reads a whole log, and notes damage instead of raising it.

    `stops` says why a node would refuse to start with this log: a segment is unreadable, or has another owner. It is
    set only if no damage was found before that segment.
    `locations` maps each log index to its file and the offset of its batch.

    `LogReader` calls the hooks `read_batch`, `damaged` and `foreign`. From it come `is_readable` (no damage so far),
    `end` (where the last segment ended), `torn` (an unfinished write) and `unused` (a segment that was never begun).
    """

    def __init__(self, owner: Owner | None) -> None:
        super().__init__(owner)
        self.files: list[FileLine] = []
        self.notes: list[Finding] = []
        self.damages: list[Finding] = []
        self.stops: str | None = None
        self.locations: dict[LogIndex, tuple[str, int]] = {}
        self._batches = 0  # of the present segment
        self._indexes: list[LogIndex] = []  # of its entries

    def run(self, paths: Sequence[Path], progress: Progress) -> None:
        """Check the segments at `paths`, which are in the order of their names.

        Raises:
          FileUnusable: a segment cannot be read for lack of permission.
          DataDirForeign: a newer release wrote a segment.
        """
        for path in paths:
            try:
                data = read_file(path)
            except Unreadable as unreadable:
                self.check_name(path)
                self._note_refusal_to_start(f"the disk cannot read {WAL}/{path.name}")
                self.damaged(path, unreadable.offset, unreadable.expected)
                self.files.append(FileLine(path.name, path.stat().st_size, UNREADABLE))
                self.end = None
            else:
                self._check_segment(path, data, is_last=path == paths[-1])
                progress.advance(len(data), "checked")
        if not paths:
            self.is_readable = False
            self.damages.append(Finding(f"{WAL}/", None, "expected at least one segment: a log was begun here"))
        elif self.end is not None and self.end.is_sealed:
            self.damaged(paths[-1], None, "a segment after this one, which is sealed")

    def read_batch(self, path: Path, scanned: Sound) -> None:
        self._batches += 1
        indexes = [record.index for record in scanned.batch.records if isinstance(record, Entry)]
        self._indexes += indexes
        if self.is_readable:
            self.locations.update(dict.fromkeys(indexes, (f"{WAL}/{path.name}", scanned.position.offset)))
        super().read_batch(path, scanned)

    def damaged(self, path: Path, offset: int | None, expected: str) -> None:
        self.is_readable = False
        self.damages.append(Finding(f"{WAL}/{path.name}", offset, f"expected {expected}"))

    def foreign(self, path: Path, owner: Owner) -> None:
        self._note_refusal_to_start(f"{WAL}/{path.name} belongs to {owner}")
        self.damaged(path, 0, f"a segment of {self.owner}, not of {owner}")

    def _note_refusal_to_start(self, why: str) -> None:
        if self.is_readable:
            self.stops = why

    def _check_segment(self, path: Path, data: bytes, *, is_last: bool) -> None:
        damages_before = len(self.damages)
        torn_before = self.torn
        self._batches, self._indexes = 0, []
        self.read_segment(path, data, is_last=is_last)
        state = "open"
        if self.unused == path:
            state = "unused"
            self._note(path, None, "a roll made this segment and was interrupted; the next start removes it")
        elif self.end is not None and self.end.is_sealed:
            state = "sealed"
            self._check_after_seal(path, data, self.end.position.offset)
        if self.torn is not None and self.torn is not torn_before:
            self._note(path, self.torn.offset, f"an unfinished write ({self.torn.reason}); the next start cuts it off")
        if len(self.damages) > damages_before:
            state = DAMAGED
        indexes = (min(self._indexes), max(self._indexes)) if self._indexes else None
        self.files.append(FileLine(path.name, len(data), state, self._batches, indexes))

    def _check_after_seal(self, path: Path, data: bytes, offset: int) -> None:
        if not is_zero(data, offset):
            first_nonzero = len(data) - len(data[offset:].lstrip(b"\0"))
            expected = f"zeros after the seal, not {shown(data, first_nonzero)}"
            self.damages.append(Finding(f"{WAL}/{path.name}", first_nonzero, f"expected {expected}"))

    def _note(self, path: Path, offset: int | None, message: str) -> None:
        self.notes.append(Finding(f"{WAL}/{path.name}", offset, message))
