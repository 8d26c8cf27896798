"""Set a damaged log aside, and create an empty one for a leader to refill.

A node that lost something it once wrote keeps its identity and its term and vote, and starts. The file REFILL says that it
must not be counted, and why, until a leader has brought it past everything that it may ever have acknowledged.

    REFILL   a framed protobuf `Refill` (framed_file.py, proto/storage.proto)

    1. term and vote are read from the copy (state_file.py); if they are in doubt, everything stays as it is
    2. what an earlier damage set aside is deleted
    3. REFILL is written, durably: it names the number of the segment that the new log will begin with
    4. the snapshots, if the state is void, and all segments get the suffix `.damaged`, durably
    5. the new log appears, in one step, with that term and vote in it

A crash before 3 leaves the damage to be found again. From there on `finish_setting_aside` does what is left: everything before 5 may
be done twice, and once the new log's first segment is there nothing is (opening the log makes its name durable). The new
log continues the numbers of the old one, so that a segment is never taken for one of the other log, and none of what is
set aside is overwritten.

Invariants:
- A directory without REFILL holds everything that its node acknowledged, as far as the node knows.
- No step deletes, empties or changes what is being set aside.

A marker that is damaged itself still marks: the reason is unknown then, and the state is taken to be void.

Limits: what is set aside takes the room of one log and two snapshots at most. It is kept until the next damage, and may
be removed by hand at any time. A crash before 3 may cost what an earlier damage set aside, not what this one does;
a marker that is damaged before 5 costs that too.
"""

from pathlib import Path
from typing import Final

import attrs

from bankd.core.raft.messages import HardState
from bankd.errors import LogDamaged
from bankd.pb import storage_pb2
from bankd.storage.files.disk import Disk
from bankd.storage.files.file_names import DAMAGED_SUFFIX, REFILL, SNAPSHOT_SUFFIXES, SNAPSHOTS, WAL
from bankd.storage.files.framed_file import framed, read_framed, read_if_there, replace_file, require_format
from bankd.storage.files.identity import Identity
from bankd.storage.log.recovery import segment_names
from bankd.storage.log.segment import sequence_in
from bankd.storage.log.state_file import read_state
from bankd.storage.log.wal import WalOptions, create_log

FORMAT_VERSION: Final = 1
REASON_CHARS_MAX: Final = 500  # an error's text with its paths
REFILL_BYTES_MAX: Final = 4096  # a reason of that length in any script, and the rest
UNKNOWN_REASON: Final = f"not known, because {REFILL} is damaged"


@attrs.frozen
class RefillMarker:
    """Why a node is to be refilled. `first_sequence`: of the new log's segments; 0: not known. `copied`: the directory is an
    older copy, so that term and vote, though sound, may be old."""

    reason: str
    state_is_void: bool
    first_sequence: int
    copied: bool = False

    @property
    def is_damaged(self) -> bool:
        return not self.first_sequence

    def has_new_log(self, last_sequence: int) -> bool:
        """Whether the new log exists, if this is the number of the last segment in the directory."""
        return not self.is_damaged and last_sequence >= self.first_sequence


def read_marker(disk: Disk, directory: Path) -> RefillMarker | None:
    """Return what REFILL in a data directory says; None: there is none.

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
    """Mark a data directory, set its log aside, and begin a new one with the term and vote that are returned.

    The log must not be open. `reason` is for people. `state_is_void`: the snapshots go as well.

    Raises:
      LogDamaged: term and vote are not certain; nothing was changed.
      DataDirForeign: a file is another node's, or a newer program's.
      DiskFailed, DiskFull: `finish_setting_aside` continues, if a marker is there.
    """
    hard_state = _certain_hard_state(disk, directory, identity, reason)
    _delete_earlier(disk, directory)
    earlier = read_marker(disk, directory)  # of a refill that has not ended: term and vote are still as old
    copied = copied or (earlier is not None and earlier.copied)
    refill = RefillMarker(_legible(reason), state_is_void, _last_sequence(disk, directory) + 1, copied)
    replace_file(disk, directory / REFILL, encode_marker(refill))
    _finish(disk, directory, identity, options, refill, hard_state)
    return hard_state


def is_set_aside(disk: Disk, directory: Path, refill: RefillMarker) -> bool:
    """Whether the log that a marker speaks of was replaced. If not, `finish_setting_aside` does it. Raises DiskFailed."""
    return refill.has_new_log(_last_sequence(disk, directory))


def finish_setting_aside(
    disk: Disk, directory: Path, identity: Identity, options: WalOptions, refill: RefillMarker
) -> RefillMarker | None:
    """Do what a crash left undone of `set_log_aside`, by what `read_marker` has read, and return the marker as it is then.

    To be called at each start that finds a marker and not `is_set_aside`, when the data directory is open, and its log and
    snapshots are not yet. Raises as `set_log_aside` does.
    """
    if refill.is_damaged:
        is_void, copied = refill.state_is_void, refill.copied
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
    """Return what the marker's bytes say. A marker that cannot be read still marks the log as damaged.

    Raises DataDirForeign: a newer program wrote them.
    """
    found = storage_pb2.Refill()
    if read_framed(data, found) is not None:
        return RefillMarker(UNKNOWN_REASON, state_is_void=True, first_sequence=0, copied=True)
    require_format(path, found.format_version, FORMAT_VERSION)
    return RefillMarker(found.reason, found.state_is_void, found.first_sequence, found.copied)


def marker_damage(data: bytes) -> str | None:
    """Return what was expected of a damaged marker, None of a sound one."""
    return read_framed(data, storage_pb2.Refill())


def _legible(reason: str) -> str:
    """Shorten a reason, and replace bytes of a path that are not text by question marks."""
    return reason[:REASON_CHARS_MAX].encode(errors="replace").decode()


def _certain_hard_state(disk: Disk, directory: Path, identity: Identity, reason: str) -> HardState:
    found = read_state(disk, directory / WAL, identity)
    if found.newest is None or found.doubt is not None:
        raise LogDamaged(
            f"this node lost a part of what it wrote ({reason}), and its term and vote with it: expected {found.doubt}; "
            "it must not start again as it is, for it could vote twice in one term; everything is left in place, look "
            f"at it with `bankd verify {directory}`. The others continue without this node while they are a majority"
        )
    return found.newest.hard_state


def _last_sequence(disk: Disk, directory: Path) -> int:
    """The number of the last segment; 0: there is none."""
    return max((sequence_in(name) or 0 for name in segment_names(disk, directory / WAL)), default=0)


def _finish(
    disk: Disk, directory: Path, identity: Identity, options: WalOptions, refill: RefillMarker, hard_state: HardState
) -> None:
    if refill.state_is_void and SNAPSHOTS in disk.listdir(directory):
        snapshots = directory / SNAPSHOTS
        names = [name for name in disk.listdir(snapshots) if name.endswith(SNAPSHOT_SUFFIXES)]
        _rename_all(disk, snapshots, names)
    _rename_all(disk, directory / WAL, segment_names(disk, directory / WAL))
    create_log(disk, directory / WAL, identity, options, sequence=refill.first_sequence, hard_state=hard_state)


def _rename_all(disk: Disk, directory: Path, names: list[str]) -> None:
    for name in names:
        disk.rename(directory / name, directory / (name + DAMAGED_SUFFIX))
    disk.fsync_dir(directory)


def _delete_earlier(disk: Disk, directory: Path) -> None:
    for below in (directory / WAL, directory / SNAPSHOTS):
        if below.name not in disk.listdir(directory):
            continue
        earlier = [name for name in disk.listdir(below) if name.endswith(DAMAGED_SUFFIX)]
        for name in earlier:
            disk.unlink(below / name)
        if earlier:
            disk.fsync_dir(below)
