"""Persist a shipper's notes in the bank's folder, so that they survive a restart and other processes can read them.

notes.py documents the methods, and storage/files/shipper_files.py lists the files.

The files about one archive share a name, and differ in their suffix. `.archive` holds an `ArchiveNote`. The others
are only hints: they are overwritten in place and rarely synced, and a reader ignores one whose checksum is
wrong. A note that cannot be written is dropped, because a full disk is no reason to stop the backup.
"""

import os
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

import attrs

from bankd.base.system.mounts import mount_above
from bankd.base.system.os_files import pwrite, sync_file
from bankd.core.ledger.digest import EMPTY_DIGEST
from bankd.errors import ArchiveDamaged, FileUnusable
from bankd.shipper.notes import Notes, Position, Progress, RestoreNote, Tenure
from bankd.storage.archive import objects
from bankd.storage.archive.objects import Point, Site
from bankd.storage.files import awaited_archive
from bankd.storage.files import shipper_files as files
from bankd.storage.files.file_names import RESTORE_TIME
from bankd.storage.files.framed_file import framed_bytes
from bankd.storage.files.replaced_note import Replacement, read_replacement, write_replacement


@attrs.frozen
class ArchiveNote:
    """The content of the `.archive` file: what a folder knows about one archive."""

    location: str  # the archive's path or URL
    has_shipped: bool = False
    mount: bytes = b""  # the mount point above a local archive, to detect that its disk is missing; otherwise empty
    restore: RestoreNote | None = None  # set if the folder was restored from this archive


class ProcessNotes(Notes):
    """The notes of a shipper that reaches its bank over the network, and so has no folder."""

    def __init__(self, location: str, folder: Path | str = "") -> None:
        super().__init__(Site(_printable(socket.gethostname()), _printable(str(folder))))
        self._location = location
        self._mount = b""

    def note_archive(self) -> None:
        super().note_archive()
        self._mount = os.fsencode(mount_above(Path(self._location))) if _is_folder(self._location) else b""

    def missing_mount(self) -> str | None:
        mount = Path(os.fsdecode(self._mount))
        return str(mount) if self._mount and mount_above(mount) != mount else None


class FolderNotes(ProcessNotes):
    """A shipper's notes on an archive, kept in the bank's folder.

    `location` is the archive's path or URL. `backup_wait` says that this process waits for that archive.
    `host_start` returns the number of the node's start that this process has last reached, or 0. No file is made before
    the first note.
    """

    def __init__(
        self,
        location: str,
        folder: Path,
        *,
        backup_wait: bool = False,
        host_start: Callable[[], int] = lambda: 0,
    ) -> None:
        super().__init__(location, folder)
        self._host_start = host_start
        self._backup_wait = backup_wait
        self.lock_path = folder / files.lock_name(location)
        self.run_path = self.lock_path.with_suffix(".run")
        self._folder = folder
        self._stem = self._find_stem()
        # The hint files stay open. If another folder is moved to this path, our hints must not be written into it.
        self._hints: dict[str, BinaryIO] = {}
        # A restore leaves the note RESTORE_TIME. If it is damaged, assume the time 0, so that any `keep` overrules it.
        if os.path.lexists(folder / RESTORE_TIME):
            self.restored_point = _read_note(Point, folder / RESTORE_TIME) or Point(0, EMPTY_DIGEST)
        self._note = self._read(ArchiveNote, ".archive")
        if self._note is None:  # An old folder has no note, but only the lock file.
            self.has_shipped = os.path.exists(self.lock_path)
        else:
            self.has_shipped = self._note.has_shipped
            self._mount = self._note.mount
            self.restore_note = self._note.restore

    def _find_stem(self) -> Path:
        """Return the path of the note files without their suffix.

        That is normally `lock_path`. But an old folder names the files after the archive's path with its symbolic links
        resolved. Resolving them could hang on the archive's disk, so this finds such files by the location in them.
        """
        stems = [stem for stem, note in self._archive_notes().items() if note.location == _printable(self._location)]
        return stems[0] if stems and self.lock_path not in stems else self.lock_path

    def _archive_notes(self) -> dict[Path, ArchiveNote]:
        notes = {
            path.with_suffix(""): _read_note(ArchiveNote, path)
            for path in files.shipper_files(self._folder)
            if path.suffix == ".archive"
        }
        return {stem: note for stem, note in notes.items() if note is not None}

    @property
    def has_certainly_shipped(self) -> bool:
        """Whether a note confirms that the bank has shipped to this archive.

        `has_shipped` is less certain, because it also trusts a lock file without a note. A folder without notes has
        that lock file even if the archive has refused the bank.
        """
        return self._note is not None and self._note.has_shipped

    def note_opening(self) -> None:
        """Write the first note, which says that the bank has not shipped yet.

        Call this before creating the lock file, because a lock file without a note means that the bank has shipped.
        """
        self._note = self._read(ArchiveNote, ".archive")
        if self._note is None and not self.has_shipped:
            with suppress(FileUnusable, OSError):
                self._save()

    def note_archive(self) -> None:
        super().note_archive()
        with suppress(FileUnusable, OSError):
            self._save()

    def note_restore(self, restore: RestoreNote) -> None:
        """Record that the folder was restored from this archive. Raises FileUnusable."""
        super().note_archive()
        self.restore_note = restore
        self._save()

    def note_fetch(self, position: Position) -> None:
        """Record durably that the folder was fetched from this archive. Raises FileUnusable."""
        super().note_archive()
        self._save()
        files.replace_shipper_file(self._stem.with_suffix(".position"), objects.encode(position))

    def find_restore(self, origins: tuple[int, ...]) -> None:
        """Search the folder's notes on all archives for a restore, unless `restore_note` is already set.

        The bank may have been restored from this archive under another path or URL. `origins`, the times at which the
        archive's timelines began, identify it under any name.
        """
        if self.restore_note is not None:
            return
        name_in_0_5 = files.lock_name(os.path.realpath(self._location)) if _is_folder(self._location) else None
        for stem, note in self._archive_notes().items():
            restore = note.restore
            if restore is None:
                continue
            is_from_this_archive = stem.name == name_in_0_5 or set(origins) & set(restore.origins)
            if is_from_this_archive:
                self.restore_note = restore
            elif restore.is_of_last_moment and restore.start:
                # The bank was restored to the latest state of another archive, whose note has the exact last write.
                # That archive may be an old copy of this one, so any `keep` after that state overrules the restore.
                self.restored_point = attrs.evolve(restore.start, seen_ns=restore.start.time_ns)

    def has_backup_wait(self) -> bool:
        return self._backup_wait

    def has_shipped_elsewhere(self) -> bool:
        # A restore sets `has_shipped`, too. But a restored bank may get an archive of its own, as a staging bank does.
        return any(
            note.has_shipped
            and (note.restore is None or any(stem.with_suffix(suffix).exists() for suffix in (".position", ".served")))
            for stem, note in self._archive_notes().items()
            if stem != self._stem
        )

    def has_no_early_answer(self) -> bool:
        if files.read_served(self.lock_path) is not None:  # A shipper on the network does not note what it has stored.
            return False
        # Only the number of the present start is proof. A start that ignores the marker leaves it as it was.
        return 0 < awaited_archive.read_clean_start(self.lock_path) == self._host_start()

    def is_running(self) -> bool:
        return files.is_locked(self.run_path)

    def replacement(self) -> Replacement | None:
        return read_replacement(self._folder)

    def note_replacement(self, replacement: Replacement | None) -> None:
        with suppress(FileUnusable, OSError):
            write_replacement(self._folder, replacement)

    def _save(self) -> None:
        note = ArchiveNote(_printable(self._location), self.has_shipped, self._mount, self.restore_note)
        if note != self._note:
            files.replace_shipper_file(self._stem.with_suffix(".archive"), objects.encode(note))
            self._note = note

    def position(self) -> Position | None:
        return self._read(Position, ".position") or super().position()

    def note_position(self, position: Position) -> None:
        before = self._position or self.position()
        super().note_position(position)
        # Sync when the bank joins a timeline (a branch of the archive's history). Otherwise a power loss could
        # bring back the note with the old timeline. If an operator has replaced the old timeline with `backup keep`,
        # this bank would then be refused as a replaced copy, although it is the real one.
        self._write_hint(".position", position, must_sync=before is None or before.timeline != position.timeline)

    def tenure(self) -> Tenure:
        noted = self._read(Tenure, ".tenure")
        return noted if noted is not None and noted.site == self.site else super().tenure()  # It may have been copied.

    def note_tenure(self, tenure: Tenure) -> None:
        if tenure != self.tenure():
            self._write_hint(".tenure", attrs.evolve(tenure, site=self.site))
        super().note_tenure(tenure)

    def progress(self) -> Progress | None:
        # Try twice, because a concurrent write can tear a read.
        return self._read(Progress, ".progress") or self._read(Progress, ".progress")

    def note_progress(self, progress: Progress) -> None:
        # Write nothing if the bank has no note and has never shipped, so that a failed first attempt leaves no file.
        if self._note is not None or self.has_shipped:
            problem = progress.problem and _printable(progress.problem)
            self._write_hint(".progress", attrs.evolve(progress, problem=problem))

    def close(self) -> None:
        while self._hints:
            self._hints.popitem()[1].close()

    def _read[Framed: attrs.AttrsInstance](self, kind: type[Framed], suffix: str) -> Framed | None:
        return _read_note(kind, self._stem.with_suffix(suffix))

    def _write_hint(self, suffix: str, hint: Position | Progress | Tenure, *, must_sync: bool = False) -> None:
        with suppress(OSError):
            if suffix not in self._hints:
                self._hints[suffix] = files.open_shipper_file(self._stem.with_suffix(suffix), os.O_RDWR)
            pwrite(self._hints[suffix].fileno(), objects.encode(hint), 0)
            if must_sync:
                sync_file(self._hints[suffix].fileno())


def _read_note[Framed: attrs.AttrsInstance](kind: type[Framed], path: Path) -> Framed | None:
    with suppress(OSError, ArchiveDamaged), open(path, "rb") as file:
        data = file.read(min(os.fstat(file.fileno()).st_size, files.NOTE_BYTES_MAX))
        return objects.decode(kind, path.name, data[: framed_bytes(data)])
    return None


def _is_folder(location: str) -> bool:
    """Return whether the archive is a local directory, and not a URL."""
    return os.path.isabs(location)


def _printable(text: str) -> str:
    """Escape the bytes of a path that are not UTF-8, which protobuf refuses."""
    return text.encode("utf-8", "backslashreplace").decode()
