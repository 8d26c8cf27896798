"""Reading a log whose first segments were deleted, and one that begins after a snapshot."""

import pytest

from bankd.errors import LogDamaged
from bankd.storage.log.recovery import segment_names
from bankd.storage.log.segment import first_index_of
from bankd.storage.log.wal import Wal
from tests.storage.histories import (
    DIRECTORY,
    IDENTITY,
    append,
    entry,
    new_disk,
    recovered_state,
    reopen,
    states,
    tiny,
    vote,
    write_history,
)

LENGTH = 60


def long_log():
    """One vote, long ago, and entries over many segments."""
    return [vote(3, "n2"), *(append(entry(index, 3, bytes(400))) for index in range(1, LENGTH + 1))]


def written(history):
    disk = new_disk()
    write_history(disk, DIRECTORY, history, tiny())
    return disk


def prune(disk, covered):
    wal, _ = Wal.open(disk, DIRECTORY, IDENTITY, tiny(), covered)
    deleted = wal.prune(covered)
    wal.close()
    return deleted


@pytest.mark.parametrize("covered", range(0, LENGTH + 1, 3))
def test_nothing_after_the_snapshot_is_deleted(covered):
    disk = written(long_log())
    prune(disk, covered)
    recovered = reopen(disk, DIRECTORY, covered=covered)
    assert recovered.base_index <= covered
    assert recovered_state(recovered) == states(long_log())[-1].compacted(recovered.base_index)


def test_last_two_segments_are_never_deleted():
    disk = written(long_log())
    prune(disk, LENGTH)
    assert len(segment_names(disk, DIRECTORY)) == 2
    assert prune(disk, LENGTH) == 0


def test_entries_that_replaced_some_of_a_deleted_segment_read_back():
    """The replaced ones stood in front of the first segment that is left."""
    history = [*(append(entry(index, 1, bytes(400))) for index in range(1, 31))]
    history += [append(entry(index, 2, bytes(400))) for index in range(20, 41)]
    disk = written(history)
    first_indexes = [first_index_of(name) for name in segment_names(disk, DIRECTORY)]
    turn = next(place for place, index in enumerate(first_indexes) if index > first_indexes[place + 1])
    for name in segment_names(disk, DIRECTORY)[:turn]:
        disk.unlink(DIRECTORY / name)
    recovered = reopen(disk, DIRECTORY, covered=19)
    assert recovered_state(recovered) == states(history)[-1].compacted(19)


def test_segments_missing_in_front_that_no_snapshot_covers_are_damage():
    # D07
    disk = written(long_log())
    for name in segment_names(disk, DIRECTORY)[:2]:
        disk.unlink(DIRECTORY / name)
    with pytest.raises(LogDamaged, match="a log that continues after index 1, not after"):
        reopen(disk, DIRECTORY, covered=1)
