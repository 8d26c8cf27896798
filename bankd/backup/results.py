"""What the methods of an `Archive` return. Times are nanoseconds since 1970 UTC, and can be passed as `until`."""

import attrs

from bankd.base.text.times import rfc3339
from bankd.values.json_result import Json, attributes_json, fields_json, json_result


@json_result
@attrs.frozen
class TimelineInfo:
    """One history of the bank without a gap. Each moment from `since_ns` to `until_ns` can be restored."""

    number: int
    state: str  # current, superseded, fork, replaced, or no base
    reason: str | None  # why it began: first, gap, restart, restore, fork or damage
    host: str | None  # on which its shipper ran last; None if that is not known
    folder: str | None  # of its bank on that host; None for a server
    since_ns: int | None  # This and the next two are None without a base.
    until_ns: int | None
    first_index: int | None
    last_index: int
    bases: int  # how many snapshots it has
    digest: str  # after the last index, in hex
    shipped_at_ns: int | None  # The timeline has every write that was acknowledged before this time.

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)


@json_result
@attrs.frozen
class Contents:
    """The timelines of an archive, the oldest first."""

    timelines: tuple[TimelineInfo, ...]
    warnings: tuple[str, ...]

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)


@json_result
@attrs.frozen
class Checked:
    """The verdict of a check. It is true if the check has passed."""

    faults: tuple[str, ...]  # Each says what is wrong, and what to do.
    warnings: tuple[str, ...]
    timeline: int | None = None  # This and the next three describe the newest moment, if that is known.
    index: int | None = None
    until_ns: int | None = None
    age_s: float | None = None  # Writes that were acknowledged longer ago than this are in the archive.

    @property
    def ok(self) -> bool:
        """Whether there is no fault."""
        return not self.faults

    def __bool__(self) -> bool:
        return self.ok

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, with `ok`."""
        return fields_json(self) | attributes_json(self, "ok")


@json_result
@attrs.frozen
class Restored:
    """The moment that a restore or an extract has reached."""

    timeline: int
    index: int
    time_ns: int  # of the last write
    digest: str  # in hex
    warnings: tuple[str, ...]

    def __str__(self) -> str:
        return f"timeline {self.timeline}, index {self.index}, last write at {rfc3339(self.time_ns)}"

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)


@json_result
@attrs.frozen
class Pruned:
    """How many objects a prune has deleted, or would delete."""

    bases: int
    log_objects: int
    warnings: tuple[str, ...]

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)
