"""The state that a shipper remembers about its archive. folder_notes.py persists it in the bank's folder.

These notes help to tell the real bank from an outdated copy.
"""

import attrs

from bankd.storage.archive.objects import Earlier, LogSummary, Owner, Point, Site
from bankd.storage.archive.timelines import Timeline
from bankd.storage.files.replaced_note import Replacement


@attrs.frozen
class RestoreNote:
    """Where each timeline ended when the bank was restored. The restored bank's log begins after `index`."""

    index: int
    ends: tuple[Earlier, ...]
    origins: tuple[int, ...] = ()  # when the timelines began; this identifies the archive even under another path
    is_of_last_moment: bool = False  # The restore asked for the latest state, and not for a point in time.
    start: Point | None = None  # the restored state, at `index`; None in an old note
    given_up: tuple[bytes, ...] = ()  # the last write of each head that the restore has discarded on purpose
    as_of_ns: int = 0  # the archive's newest time at the restore; 0 in an old note

    @property
    def last_write(self) -> bytes | None:
        """The `Point.last_write` of the restored state. The bank may have written since."""
        return None if self.start is None else self.start.last_write

    @property
    def source(self) -> int:
        """The newest timeline that ended with the restored writes, or 0."""
        return max((end.timeline for end in self.ends if end.last_write == self.last_write), default=0)

    def could_not_give(self, timeline: Timeline) -> bool:
        """Return whether a timeline has writes that this restore saw, and had to leave out for lack of a base.

        The timeline must still end with the same write as at the restore. A restore that discarded writes on purpose
        (`given_up`) never counts.
        """
        if timeline.has_had_base or self.given_up or timeline.end.last_write == self.last_write:
            return False
        return any((end.timeline, end.last_write) == (timeline.number, timeline.end.last_write) for end in self.ends)

    def accounts_for(self, head: Timeline, next_number: int, *, lacks_write: bool) -> bool:
        """Return whether the restore explains why the bank may differ from this head.

        The restore explains that in two cases:

        - The restore has discarded the head's writes on purpose.
        - The head has nothing new. Either it ends with the restored write, or this archive is an older copy of the
          archive that the restore read. There is one exception: a restore of the latest state should have brought the
          head's last write, so it does not explain why the bank provably lacks that write (`lacks_write`).

        `next_number` is the number that the archive's next timeline would get.
        """
        # The archive is an older copy if it lacks a timeline that the restore saw, or if this head was longer then.
        has_nothing_new = head.end.last_write == self.last_write or any(
            end.timeline >= next_number or (end.timeline == head.number and head.end.index < end.index)
            for end in self.ends
        )
        # An old note lacks `start` and `given_up`, so the ends of all timelines count as discarded.
        discarded = self.given_up if self.start is not None else [end.last_write for end in self.ends]
        is_given_up = head.end.last_write in discarded or (self.start is None and head.end.digest in discarded)
        return is_given_up or (has_nothing_new and not (lacks_write and self.is_of_last_moment))


@attrs.frozen
class Position:
    """The end of a timeline's log, as a shipper has left it."""

    timeline: int
    end: Point
    last_object: int  # the first log index in the last log object, which names that object; 0: there is none
    serial: int  # the sequence number of that object; 0: not known
    base: int  # the log index of the newest base; 0: there is none
    owner: Owner | None = None  # of the last log object

    @classmethod
    def at_end_of(cls, timeline: Timeline) -> "Position":
        serial, base = timeline.last_serial or 0, max(timeline.bases, default=0)
        return cls(timeline.number, timeline.end, timeline.last_object, serial, base, timeline.owner)

    @property
    def next_serial(self) -> int:
        """The serial number of the next log object, by which completeness.py finds missing ones.

        After an old object, which has none, it is the first index. That is larger than any earlier serial, so no number
        is used twice, which could hide a missing object.
        """
        return self.serial + 1 if self.serial else self.end.index + 1

    def after(self, summary: LogSummary) -> "Position":
        """Return the position after the next log object."""
        base = max(self.base, summary.base)
        return Position(self.timeline, summary.end, summary.before.index + 1, summary.serial, base, summary.owner)


@attrs.frozen
class Tenure:
    """What the processes of a folder remember of owning the archive."""

    id: int = 0  # of the folder's last `Owner`
    rank: int = 0  # of its owners, once one of them has paid since the program opened the folder
    site: Site | None = attrs.field(default=None, eq=False)  # of the folder; only in its file

    def rank_at(self, index: int) -> int:
        """Return the `Owner.rank` for a claim after this log index."""
        return self.rank or index + 1


@attrs.frozen
class Progress:
    """The active shipper's status, for the other processes that use the bank's folder."""

    covered: Point | None  # the newest state that a restore is known to give
    problem: str | None  # why the backup is behind or in conflict; None if it is healthy
    noted_ns: int  # when this report was made
    lost_ns: int = 0  # when the archive was last found to have lost what it had covered


class Notes:
    """Notes in memory, which subclasses may persist. No method raises, or waits for the store."""

    def __init__(self, site: Site) -> None:
        self.site = site  # the host and the folder where this shipper runs
        self.has_shipped = False
        self.restore_note: RestoreNote | None = None
        # The state that the bank was restored to. A `keep` after the time `restored_point.seen_ns` overrules it.
        self.restored_point: Point | None = None
        self._position: Position | None = None
        self._tenure = Tenure()

    def position(self) -> Position | None:
        """Return where the last shipper that shares these notes has left the archive."""
        return self._position

    def note_position(self, position: Position) -> None:
        self._position = position

    def tenure(self) -> Tenure:
        return self._tenure

    def note_tenure(self, tenure: Tenure) -> None:
        self._tenure = tenure

    def note_archive(self) -> None:
        """Note that the archive exists, and belongs to this bank. This may block."""
        self.has_shipped = True

    def find_restore(self, origins: tuple[int, ...]) -> None:
        """Set `restore_note` if the bank was restored from this archive under another path or URL. This may block.

        `origins` are the archive's `origin_times`, which identify it.
        """

    def has_backup_wait(self) -> bool:
        """Return whether the bank answers only with what its archive has. Only a folder can say so."""
        return False

    def has_shipped_elsewhere(self) -> bool:
        """Return whether the bank has shipped to another archive. This may block."""
        return False

    def has_no_early_answer(self) -> bool:
        """Return whether the bank has certainly told no client of a write that it has not shipped."""
        return False

    def is_running(self) -> bool:
        """Return whether the bank was already running when this shipper started. That is always true of a server."""
        return True

    def replacement(self) -> Replacement | None:
        """Return why this bank takes no writes, if that is noted."""
        return None

    def note_replacement(self, replacement: Replacement | None) -> None:
        """Note that the bank must take no writes, or lift that with None. Only a folder keeps this. It may block."""

    def missing_mount(self) -> str | None:
        """Return the mount point of the archive's disk if that is no longer mounted, or else None. This may block."""
        return None

    def progress(self) -> Progress | None:
        """Return the last report of the active shipper, which may be in another process."""
        return None

    def note_progress(self, progress: Progress) -> None:
        """Report to the other processes that share these notes."""

    def close(self) -> None:
        """Release what the notes keep open."""
