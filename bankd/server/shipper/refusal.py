"""Decide whether a folder may open with its archive.

The rule: a folder does not open if the bank has gone on elsewhere. Either the archive has writes that the folder lacks,
or a restore or `backup keep` has replaced the folder (`Standing.replacement`).

A false refusal stops the real bank, so only proof counts. Indexes prove nothing, because each start of a node adds an
entry to its log. Digests do, because only a write changes them.
"""

from typing import Final

import attrs

from bankd.base.text.times import rfc3339
from bankd.server.shipper.notes import RestoreNote
from bankd.server.shipper.standing import Relation, Standing
from bankd.storage.archive.objects import UNKNOWN_DIGEST
from bankd.storage.archive.timelines import Timeline, heads
from bankd.storage.files.replaced_note import Replacement

_RESTORE_AGAIN: Final = "stop it, restore into a new folder, and send there what only this folder has paid"


def refusal(standing: Standing, restore: RestoreNote | None) -> Replacement | None:
    """Return why the folder must not open, or None if it may."""
    if (replacement := standing.replacement()) is not None:
        return replacement
    sides = heads(standing.timelines)
    # In a fork, the real bank lacks the writes of its copy. So all writes of one side are enough.
    if not sides or not all(_lacks_writes(standing, side, restore) for side in sides):
        return None
    other = sides[-1]
    where = f"the bank on {other.site or 'an unknown host'}"
    extent = f"timeline {other.number}, up to {rfc3339(other.end.time_ns)}"
    if other.generation < standing.generation:
        why = f"{where} has written since this folder was restored, in {extent}"
        return attrs.evolve(standing.replaced_by(other.number, why), advice=_RESTORE_AGAIN)
    return standing.replaced_by(other.number, f"{where} has writes that this folder lacks, in {extent}")


def is_lifted(note: Replacement, standing: Standing, restore: RestoreNote | None) -> bool:
    """Return whether a person has decided for this folder since the note. An empty or older archive does not say so."""
    choice = standing.marks.choice
    has_decided = choice.time_ns > note.as_of_ns or note.timeline in choice.dropped
    return has_decided and refusal(standing, restore) is None


def _lacks_writes(standing: Standing, timeline: Timeline, restore: RestoreNote | None) -> bool:
    """Return whether the timeline is proven to have a write that the bank lacks."""
    end, left_at = timeline.end, standing.left_at
    if end.digest == UNKNOWN_DIGEST or standing.has_all_writes(timeline):
        return False
    if timeline.generation < standing.generation:
        # A person who names a moment or a file gives up the later writes.
        return restore is not None and restore.is_of_last_moment and _has_grown(timeline, restore)
    if standing.relations[timeline.number] is Relation.DIFFERS:
        return True
    # The bank has forgotten its digest at that index. But if it has not written since it last shipped, another has.
    if left_at is None or left_at.end.digest != standing.digest:
        return False
    is_later_timeline = left_at.timeline < timeline.number and left_at.end.seen_ns < end.seen_ns
    return is_later_timeline or left_at.end.index < end.index


def _has_grown(timeline: Timeline, restore: RestoreNote) -> bool:
    """Return whether the timeline has writes from after the restore. An older copy of the archive has none."""
    end = timeline.end
    return not any(
        end.digest == then.digest or (then.timeline == timeline.number and end.index <= then.index)
        for then in restore.ends
    )
