"""Set a damaged log aside, and create an empty one for a leader to refill.

A node that has lost data still starts, and keeps its identity, its term and its vote. The marker file REFILL says that
it must not count towards a quorum, and why, until a leader has sent it everything that it may ever have acknowledged.
The state is *void* if the snapshots cannot be trusted either.

    REFILL   a framed protobuf `Refill` (files/framed_file.py, proto/storage.proto)

    1. Read term and vote from their copy (state_file.py). If they are in doubt, change nothing.
    2. Delete the files that were set aside after earlier damage.
    3. Write REFILL durably. It names the number of the new log's first segment.
    4. Durably add the suffix `.damaged` to all segments, and to the snapshots if the state is void.
    5. Create the new log atomically, with that term and vote in it.

After a crash before step 3, the next start finds the damage again. After a later crash, `finish_setting_aside` does the
rest. The steps before 5 are safe to repeat, and none is repeated once the new log's first segment exists (opening the
log makes its name durable). The new log continues the old one's segment numbers, so segments of the two are never
confused, and no file that was set aside is overwritten.

Invariants:
- A directory without REFILL holds everything that its node acknowledged, as far as the node knows.
- No step deletes, empties or changes the files that are being set aside.

A damaged marker still counts as a marker. The reason is then unknown, and the state is assumed to be void.

Limits: the files that are set aside take the space of at most one log and two snapshots. They are kept until the next
damage, and may be removed by hand at any time. A crash between steps 2 and 3 loses only the files from earlier damage.
But if a crash comes between steps 4 and 5, and the marker is damaged too, all steps run again. Step 2 then deletes the
files that were just set aside.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final

import attrs

from bankd.base.text.shell import shell_command
from bankd.core.raft.messages import HardState
from bankd.errors import DataDirForeign, DiskFailed, LogDamaged
from bankd.pb import storage_pb2
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import DAMAGED_SUFFIX, LOG_SEGMENT, REFILL, SNAPSHOT, SNAPSHOTS, WAL
from bankd.storage.files.framed_file import framed, read_framed, read_if_there, replace_file, require_format
from bankd.storage.files.identity import Identity
from bankd.storage.log.recovery import LogReader, open_segment, segment_names
from bankd.storage.log.segment import sequence_in
from bankd.storage.log.state_file import read_state
from bankd.storage.log.wal import WalOptions, create_log
from bankd.types import LogIndex, Term

FORMAT_VERSION: Final = 1
REASON_CHARS_MAX: Final = 500  # enough for an error message with its paths
REFILL_BYTES_MAX: Final = 4096  # enough for the longest reason in any script, and the other fields
NO_ENTRY_NEEDED: Final = LogIndex(2**64)  # beyond every index, so that a reader keeps no entry in memory
UNKNOWN_REASON: Final = f"not known, because {REFILL} is damaged"


@attrs.frozen
class RefillMarker:
    """The content of REFILL: why the node must be refilled.

    `first_sequence` is the number of the new log's first segment, or 0 if unknown. `copied` means that the directory is
    an older copy, so its term and vote are intact but may be outdated.
    """

    reason: str
    state_is_void: bool
    first_sequence: int
    copied: bool = False

    @property
    def is_damaged(self) -> bool:
        """Whether the marker file itself could not be decoded."""
        return not self.first_sequence

    def has_new_log(self, last_sequence: int) -> bool:
        """Whether the new log exists, given the number of the last segment in the directory."""
        return not self.is_damaged and last_sequence >= self.first_sequence


def read_marker(disk: Disk, directory: Path) -> RefillMarker | None:
    """Read the marker of a data directory. Return None if there is none.

    Raises:
      DataDirForeign: a newer program wrote it.
      DiskFailed.
    """
    data = read_if_there(disk, directory / REFILL, REFILL_BYTES_MAX)
    return None if data is None else decode_marker(data, directory / REFILL)


def set_log_aside(
    disk: Disk,
    directory: Path,
    identity: Identity,
    options: WalOptions,
    reason: str,
    *,
    state_is_void: bool,
    copied: bool = False,
) -> HardState:
    """Write the marker, set the log aside, and create a new log. Return the term and vote that it begins with.

    The log must not be open. `reason` is shown to the operator. With `state_is_void`, the snapshots are set aside too.

    Raises:
      LogDamaged: term and vote are in doubt. Nothing was changed.
      DataDirForeign: a file belongs to another node, or a newer program wrote it.
      DiskFailed, DiskFull: if the marker was written, `finish_setting_aside` can resume.
    """
    hard_state = _certain_hard_state(disk, directory, identity, reason)
    _delete_earlier(disk, directory)
    # An earlier refill may be unfinished, and its marker may say that this directory is an older copy. Keep that flag,
    # because the term and vote may still be outdated.
    earlier = read_marker(disk, directory)
    copied = copied or (earlier is not None and earlier.copied)
    first_sequence = _last_sequence(disk, directory) + 1
    refill = RefillMarker(_legible(reason), state_is_void, first_sequence, copied)
    replace_file(disk, directory / REFILL, encode_marker(refill))
    _finish(disk, directory, identity, options, refill, hard_state)
    return hard_state


def is_set_aside(disk: Disk, directory: Path, refill: RefillMarker) -> bool:
    """Whether the marked log has been replaced. If not, call `finish_setting_aside`. This may raise DiskFailed."""
    return refill.has_new_log(_last_sequence(disk, directory))


def finish_setting_aside(
    disk: Disk, directory: Path, identity: Identity, options: WalOptions, refill: RefillMarker
) -> RefillMarker | None:
    """Resume an interrupted `set_log_aside`, and return the resulting marker.

    Call this at each start that finds a marker for which `is_set_aside` is false, after opening the data directory and
    before opening its log and snapshots. Raises the same errors as `set_log_aside`.
    """
    if refill.is_damaged:  # The number of the new log's first segment is lost, so begin again at step 1.
        is_void = refill.state_is_void
        copied = refill.copied
        set_log_aside(disk, directory, identity, options, refill.reason, state_is_void=is_void, copied=copied)
        return read_marker(disk, directory)
    hard_state = _certain_hard_state(disk, directory, identity, refill.reason)
    _finish(disk, directory, identity, options, refill, hard_state)
    return refill


def remove_marker(disk: Disk, directory: Path) -> None:
    """Remove the marker, durably: the node has been refilled. What was set aside stays.

    Raises DiskFailed.
    """
    disk.unlink(directory / REFILL)
    disk.fsync_dir(directory)


def find_end_of_log_set_aside(disk: Disk, directory: Path) -> tuple[Term, LogIndex]:
    """Return term and index of the last entry before any damage in the log that was set aside, or zeros."""
    log = LogReader(None, first_needed=NO_ENTRY_NEEDED)
    with suppress(LogDamaged, DataDirForeign, DiskFailed):
        names = [name for name in disk.listdir(directory / WAL) if _was_set_aside(name)]
        for name in names:
            path = directory / WAL / name
            with open_segment(disk, path) as data:
                log.read_segment(path.with_suffix(""), data, is_last=name == names[-1])
    return (log.last_term, LogIndex(log.next_index - 1)) if log.entries_read else (Term(0), LogIndex(0))


def encode_marker(refill: RefillMarker) -> bytes:
    message = storage_pb2.Refill(
        format_version=FORMAT_VERSION,
        reason=refill.reason,
        state_is_void=refill.state_is_void,
        first_sequence=refill.first_sequence,
        copied=refill.copied,
    )
    return framed(message.SerializeToString())


def decode_marker(data: bytes, path: Path) -> RefillMarker:
    """Decode a marker. If it is damaged, assume the worst: the state is void, and the directory is an older copy.

    Raises DataDirForeign: a newer program wrote it.
    """
    message = storage_pb2.Refill()
    damage = read_framed(data, message)  # This fills `message`.
    if damage is not None:
        return RefillMarker(UNKNOWN_REASON, state_is_void=True, first_sequence=0, copied=True)
    require_format(path, message.format_version, FORMAT_VERSION)
    return RefillMarker(message.reason, message.state_is_void, message.first_sequence, message.copied)


def marker_damage(data: bytes) -> str | None:
    """Describe what was expected if a marker is damaged. Otherwise return None."""
    return read_framed(data, storage_pb2.Refill())


def _legible(reason: str) -> str:
    """Shorten a reason, and replace bytes of a path that are not text by question marks."""
    return reason[:REASON_CHARS_MAX].encode(errors="replace").decode()


def _certain_hard_state(disk: Disk, directory: Path, identity: Identity, reason: str) -> HardState:
    """Return the term and vote from their second copy. Raises LogDamaged if that copy may be outdated."""
    state = read_state(disk, directory / WAL, identity)
    if state.newest is None or state.doubt is not None:
        raise LogDamaged(
            f"this node lost a part of what it wrote ({reason}), and its term and vote with it: expected "
            f"{state.doubt}; it must not start again as it is, for it could vote twice in one term; everything is left "
            f"in place, look at it with `{shell_command('bankd verify', directory)}`. "
            "The others continue without this node while they are a majority"
        )
    return state.newest.hard_state


def _last_sequence(disk: Disk, directory: Path) -> int:
    """Return the number of the last segment, or 0 if there is none."""
    return max((sequence_in(name) or 0 for name in segment_names(disk, directory / WAL)), default=0)


def _finish(
    disk: Disk, directory: Path, identity: Identity, options: WalOptions, refill: RefillMarker, hard_state: HardState
) -> None:
    """Rename the old files, and create the new log (steps 4 and 5)."""
    if refill.state_is_void and SNAPSHOTS in disk.listdir(directory):
        snapshots = directory / SNAPSHOTS
        names = [name for name in disk.listdir(snapshots) if SNAPSHOT.fullmatch(name)]
        _rename_all(disk, snapshots, names)
    _rename_all(disk, directory / WAL, segment_names(disk, directory / WAL))
    create_log(disk, directory / WAL, identity, options, sequence=refill.first_sequence, hard_state=hard_state)


def _rename_all(disk: Disk, directory: Path, names: list[str]) -> None:
    for name in names:
        disk.rename(directory / name, directory / (name + DAMAGED_SUFFIX))
    disk.fsync_dir(directory)


def _was_set_aside(name: str) -> bool:
    before = name.removesuffix(DAMAGED_SUFFIX)
    return before != name and bool(LOG_SEGMENT.fullmatch(before) or SNAPSHOT.fullmatch(before))


def _delete_earlier(disk: Disk, directory: Path) -> None:
    """Delete the files that were set aside after earlier damage (step 2)."""
    for folder in (directory / WAL, directory / SNAPSHOTS):
        if folder.name not in disk.listdir(directory):
            continue
        earlier = [name for name in disk.listdir(folder) if _was_set_aside(name)]
        for name in earlier:
            disk.unlink(folder / name)
        if earlier:
            disk.fsync_dir(folder)
