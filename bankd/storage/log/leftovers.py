"""Diagnose a log whose segments are each intact but do not form one sequence, for the startup error message.

This happens when a data directory is copied over an earlier copy: segments of the earlier copy remain among the new
ones. The files do not show which of the two logs the operator wants, so no segment is ignored or deleted.
"""

from pathlib import Path

from bankd.errors import NodeError
from bankd.storage.files.disk import Disk
from bankd.storage.log.recovery import LogReader, SegmentEnd, open_segment, segment_names


def segments_before_break(disk: Disk, directory: Path) -> list[str]:
    """Return the segments before the first discontinuity, or [] if there is none or a segment is damaged."""
    ends: list[SegmentEnd] = []
    try:
        for name in segment_names(disk, directory):
            # A new reader for each segment checks that segment alone, whichever node it belongs to.
            reader = LogReader(None)
            with open_segment(disk, directory / name) as data:
                reader.read_segment(directory / name, data, is_last=True)
            assert reader.end is not None, "damage was not raised"
            if ends and not _continues(ends[-1], reader.end):
                return [end.path.name for end in ends]
            ends.append(reader.end)
    except NodeError:
        pass
    return []


def _continues(earlier: SegmentEnd, later: SegmentEnd) -> bool:
    """Whether `earlier` was closed properly, and `later` begins with the batch number and checksum that come next."""
    assert later.header is not None, "damage was not raised"
    reached = earlier.position.number, earlier.position.running_crc
    return earlier.is_sealed and reached == (later.header.first_batch, later.header.running_crc)
