"""The state that a shipper remembers about its archive. folder_notes.py persists it in the bank's folder."""

import attrs

from bankd.storage.archive.objects import Earlier, Point, Site
from bankd.storage.archive.timelines import Timeline
from bankd.storage.files.replaced_note import Replacement


@attrs.frozen
class RestoreNote:
    """Where each timeline ended when the bank was restored. The restored bank's log begins after `index`."""

    index: int
    ends: tuple[Earlier, ...]
    origins: tuple[int, ...] = ()  # the `origin_times` of the archive
    is_of_last_moment: bool = False
    start: Point | None = None  # the restored state, at `index`; None: version 0.6 or an earlier one wrote the note
    given_up: tuple[bytes, ...] = ()  # the last write of each head that the restore has discarded on purpose
    as_of_ns: int = 0  # the `newest_time_ns` of the archive; 0: version 0.6 or an earlier one wrote the note

    @property
    def last_write(self) -> bytes | None:
        """The `Point.last_write` of the restored state. The bank may have written since."""
        return None if self.start is None else self.start.last_write

    @property
    def source(self) -> int:
        """The newest timeline that ended with the restored writes, or 0."""
        return max((then.timeline for then in self.ends if then.last_write == self.last_write), default=0)

    def could_not_give(self, timeline: Timeline) -> bool:
        """Return whether a timeline has writes that this restore saw, and had to leave out for lack of a base."""
        if timeline.has_had_base or self.given_up or timeline.end.last_write == self.last_write:
            return False
        return any((then.timeline, then.last_write) == (timeline.number, timeline.end.last_write) for then in self.ends)

    def accounts_for(self, head: Timeline, next_number: int, *, lacks_write: bool) -> bool:
        """Return whether the restore explains any difference between the bank and this head.

        It does if the restore has discarded the head's writes on purpose, or if the head has nothing new: it ends with
        the restored write, or the archive is an older copy of the one that was restored from. The second reason does
        not count if the latest state was restored, and the bank provably lacks the head's last write (`lacks_write`).

        `next_number` is the number that the archive's next timeline would get.
        """
        is_older = head.end.last_write == self.last_write or any(
            then.timeline >= next_number or (then.timeline == head.number and head.end.index < then.index)
            for then in self.ends
        )
        known = self.given_up if self.start is not None else [then.last_write for then in self.ends]
        is_given_up = head.end.last_write in known or (self.start is None and head.end.digest in known)
        return is_given_up or (is_older and not (lacks_write and self.is_of_last_moment))


@attrs.frozen
class Position:
    """The end of a timeline's log, as a shipper has left it."""

    timeline: int
    end: Point
    last_object: int
    serial: int
    base: int


@attrs.frozen
class Progress:
    covered: Point | None  # the newest state that a restore is known to give
    problem: str | None
    noted_ns: int
    lost_ns: int = 0  # when the archive was last found to have lost what it had covered


class Notes:
    """Notes in memory, which subclasses may persist. No method raises, or waits for the store."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.has_shipped = False
        self.restore: RestoreNote | None = None
        # The state that the bank was restored to. The restore may discard writes that were archived up to its
        # `seen_ns`.
        self.restored: Point | None = None
        self._position: Position | None = None

    def position(self) -> Position | None:
        """Return where the last shipper that shares these notes has left the archive."""
        return self._position

    def note_position(self, position: Position) -> None:
        self._position = position

    def note_archive(self) -> None:
        """Note that the archive exists, and belongs to this bank. This may block."""
        self.has_shipped = True

    def find_restore(self, origins: tuple[int, ...]) -> None:
        """Set `restore` if the bank was restored from this archive under another path or URL. This may block.

        `origins` are the archive's `origin_times`, which identify it.
        """

    def is_running(self) -> bool:
        """Return whether the bank was already running when this shipper started. That is always true of a server."""
        return True

    def replacement(self) -> Replacement | None:
        """Return why this bank takes no writes, if that is noted."""
        return None

    def note_replacement(self, replacement: Replacement | None) -> None:
        """Note that the bank must take no writes, or lift that with None. Only a folder keeps this. It may block."""

    def missing_mount(self) -> str | None:
        """Return the mount point that the archive was below, if nothing is mounted there now. This may block."""
        return None

    def progress(self) -> Progress | None:
        """Return the last report of the active shipper, which may be in another process."""
        return None

    def note_progress(self, progress: Progress) -> None:
        """Report to the other processes that share these notes."""

    def close(self) -> None:
        """Release what the notes keep open."""
