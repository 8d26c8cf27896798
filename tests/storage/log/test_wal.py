"""Appending, reopening and rolling: everything that was written reads back, from any number of segments."""

from itertools import islice

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.random import Stream
from bankd.storage.files.disk import OsDisk
from bankd.storage.log import recovery
from bankd.storage.log.recovery import read_log
from bankd.storage.log.wal import Wal
from tests.storage.histories import (
    DIRECTORY,
    IDENTITY,
    LoggedDisk,
    State,
    append,
    entry,
    long_history,
    new_disk,
    open_new,
    recovered_state,
    reopen,
    segments,
    states,
    tiny,
    vote,
    write_all,
    write_history,
)

FIRST_SEGMENT = "0000000001-00000000000000000001.wal"


def test_history_over_several_segments_reads_back(tmp_path):
    history = long_history()
    write_history(OsDisk(), tmp_path, history, tiny())
    assert len(list(tmp_path.glob("*.wal"))) > 2
    assert recovered_state(reopen(OsDisk(), tmp_path)) == states(history)[-1]


@pytest.mark.parametrize("window_bytes", [1, 511, 700, 1024])
def test_log_reads_back_wherever_a_read_of_a_segment_ends(monkeypatch, window_bytes):
    monkeypatch.setattr(recovery, "WINDOW_BYTES", window_bytes)
    disk, history = new_disk(), long_history()
    write_history(disk, DIRECTORY, history, tiny())
    assert recovered_state(reopen(disk, DIRECTORY)) == states(history)[-1]


@pytest.mark.parametrize("first_needed", [1, 3, 4, 5])
def test_entries_that_are_not_needed_are_dropped_while_the_log_is_read(first_needed):
    disk = new_disk()
    write_history(disk, DIRECTORY, [append(entry(index)) for index in (1, 2, 3, 4, 5, 2, 3, 4, 5)], tiny())
    read = read_log(disk, DIRECTORY, IDENTITY, 5, first_needed=first_needed).recovered
    assert (read.base_index, read.entries) == (first_needed - 1, reopen(disk, DIRECTORY).entries[first_needed - 1 :])


def test_batch_larger_than_any_segment_is_kept_whole():
    disk = new_disk()
    history = [append(entry(1)), append(entry(2, body=b"y" * 50_000)), append(entry(3))]
    write_history(disk, DIRECTORY, history, tiny())
    assert recovered_state(reopen(disk, DIRECTORY)) == states(history)[-1]


def test_segment_never_outgrows_its_zeros_except_for_a_batch_that_fits_none():
    disk = new_disk()
    write_history(disk, DIRECTORY, [append(entry(index)) for index in range(1, 30)], tiny())
    assert {len(content) for path, content in disk.copy().items() if path.suffix == ".wal"} == {2048}


def test_roll_takes_the_spare_when_there_is_one():
    disk = new_disk()
    wal = open_new(disk)
    for _ in wal.preallocate_next():
        pass
    for index in range(1, 5):
        wal.write(append(entry(index)))
        wal.sync()
    sizes = [len(content) for content in segments(disk).values()]
    assert (wal.sequence, sizes) == (2, [2048, 4096])
    assert len(reopen(disk, DIRECTORY).entries) == 4


def test_segment_ends_after_so_many_batches_as_a_start_can_read_soon_but_never_for_a_short_one(monkeypatch):
    monkeypatch.setattr("bankd.storage.log.wal.SEGMENT_BATCHES_MAX", 2)
    disk = new_disk()
    wal, sequences = open_new(disk, options=tiny(segment_bytes=8192)), []
    for index in range(1, 10):
        if index in (1, 4, 9):
            list(wal.preallocate_next())
        wal.write(append(entry(index)))
        wal.sync()
        sequences.append(wal.sequence)
    assert sequences == [1, 1, 2, 2, 3, 3, 3, 3, 4]
    assert len(reopen(disk, DIRECTORY).entries) == 9


def test_leftover_spare_full_of_old_batches_is_never_read_as_log():
    """The worst leftover is a copy of the segment in use: its batches were valid there."""
    disk = new_disk()
    history = [append(entry(index)) for index in range(1, 3)]
    write_history(disk, DIRECTORY, history, tiny())
    (segment,) = segments(disk).values()
    leftover = disk.create(DIRECTORY / "spare.tmp")
    leftover.pwrite(segment * 3, 0)

    wal, _ = Wal.open(disk, DIRECTORY, IDENTITY, tiny())
    for _ in wal.preallocate_next():
        pass
    history += [append(entry(index, 2)) for index in range(3, 6)]
    write_all(wal, history[2:])
    assert wal.sequence == 2
    assert recovered_state(reopen(disk, DIRECTORY)) == states(history)[-1]


def test_log_on_a_nearly_full_disk_continues_in_short_segments_until_there_is_room(monkeypatch):
    disk = new_disk()
    wal = open_new(disk)
    disk.create(DIRECTORY / "spare.tmp").pwrite(bytes(4096), 0)  # left by an earlier run
    monkeypatch.setattr(disk, "free_bytes", lambda _path: 2 * 4096 - 1)
    for index in range(1, 9):
        list(wal.preallocate_next())
        wal.write(append(entry(index)))
        wal.sync()
    assert {len(content) for content in segments(disk).values()} == {2048}
    assert disk.copy()[DIRECTORY / "spare.tmp"] == b""
    monkeypatch.setattr(disk, "free_bytes", lambda _path: 2 * 4096)
    list(wal.preallocate_next())
    assert wal.has_preallocated


@pytest.mark.parametrize(("bytes_written", "steps"), [(0, 8), (100_000, 6), (5_000_000, 1)])
def test_spare_is_filled_faster_when_the_log_is_written_faster(bytes_written, steps):
    disk = new_disk()
    options = tiny(segment_bytes=1 << 20)
    wal = open_new(disk, options=options)
    if bytes_written:
        wal.write(append(entry(1, body=b"x" * bytes_written)))
        wal.sync()
    assert len(list(wal.preallocate_next())) == steps


class FillingDisk(SimDisk):
    """A disk on which another thread fills the next segment, some steps between every two operations of the log."""

    filling = iter(())
    steps_at_once = 0
    begin_at = 0

    def operate(self, operation, path, *, takes_room=False):
        super().operate(operation, path, takes_room=takes_room)
        if self.operations > self.begin_at:
            steps, self.steps_at_once = self.steps_at_once, 0  # the filling's own operations pass through
            for _ in islice(self.filling, steps):
                pass
            self.steps_at_once = steps


@pytest.mark.seeds
@pytest.mark.parametrize("steps_at_once", [1, 100])
def test_filling_at_any_moment_never_touches_a_segment_in_use(steps_at_once):
    """The filling thread runs at the same time as everything else, a roll included, and its requests may come late
    or twice.
    """
    for begin_after in range(60):
        disk = FillingDisk(Stream(7, "disk"))
        wal = open_new(disk)
        for _ in wal.preallocate_next():
            pass
        disk.filling, disk.steps_at_once, disk.begin_at = (
            wal.preallocate_next(),
            steps_at_once,
            disk.operations + begin_after,
        )
        for index in range(1, 20):
            wal.write(append(entry(index)))
            wal.sync()
        disk.steps_at_once = 0
        assert len(reopen(disk, DIRECTORY).entries) == 19


def test_write_costs_one_pwrite_and_sync_one_fdatasync():
    disk = LoggedDisk()
    wal = open_new(disk)
    disk.log.clear()
    wal.write([*append(entry(1), entry(2)), *append(entry(3))])
    wal.sync()
    wal.sync()  # nothing written since
    assert disk.log == [f"pwrite {FIRST_SEGMENT}", f"sync {FIRST_SEGMENT}"]


def test_only_a_new_term_or_vote_costs_a_second_sync_after_that_of_the_log():
    disk = LoggedDisk()
    wal = open_new(disk)
    disk.log.clear()
    for _ in range(2):  # the second time changes nothing
        wal.write([*vote(1, "n1"), *append(entry(1))])
        wal.sync()
    of_the_log = [f"pwrite {FIRST_SEGMENT}", f"sync {FIRST_SEGMENT}"]
    assert disk.log == [*of_the_log, "pwrite STATE", "sync STATE", *of_the_log]


def room_taken(disk):
    return sum(map(len, disk.copy().values()))


def test_size_is_what_the_files_take_through_rolls_growth_pruning_and_restarts():
    disk = new_disk()
    wal = open_new(disk)
    bodies = [bytes(300), bytes(300), bytes(9000), bytes(300), bytes(2500), bytes(300), bytes(300)]
    for index, body in enumerate(bodies, start=1):
        wal.write(append(entry(index, 1, body)))
        wal.sync()
        if index % 2:
            list(wal.preallocate_next())
        assert wal.size_bytes == room_taken(disk)
    assert wal.prune(len(bodies))
    assert wal.size_bytes == room_taken(disk)
    wal.close()
    wal, _ = Wal.open(disk, DIRECTORY, IDENTITY, tiny(), len(bodies))
    list(wal.preallocate_next())
    assert wal.size_bytes == room_taken(disk)


@st.composite
def histories(draw):
    """Random batches that a Raft node could write: terms rise, suffixes are replaced by later terms."""
    history = []
    term, length = 1, 0
    for _ in range(draw(st.integers(1, 12))):
        batch = []
        if new_term := draw(st.booleans()):
            term += 1
            batch += vote(term, draw(st.sampled_from([None, "n1", "n2"])))
        first = draw(st.integers(1, length + 1)) if new_term else length + 1
        bodies = draw(st.lists(st.binary(max_size=20) | st.integers(0, 1400).map(bytes), max_size=4))
        if bodies:
            length = first + len(bodies) - 1
            batch += append(*(entry(first + offset, term, body) for offset, body in enumerate(bodies)))
        if batch:
            history.append(batch)
    return history


@pytest.mark.seeds
@settings(deadline=None, max_examples=60)
@given(history=histories(), cuts=st.sets(st.integers(0, 12)), spare=st.booleans())
def test_any_history_reads_back_over_any_restarts(history, cuts, spare):
    disk = new_disk()
    wal = open_new(disk)
    filled_after = 0
    for position, batch in enumerate(history):
        if position in cuts:
            wal, recovered = Wal.open(disk, DIRECTORY, IDENTITY, tiny())
            assert recovered_state(recovered) == states(history[:position])[-1]
            filled_after = 0
        if spare and filled_after < wal.sequence:
            filled_after = wal.sequence
            for _ in wal.preallocate_next():
                pass
        wal.write(batch)
        wal.sync()
    assert recovered_state(reopen(disk, DIRECTORY)) == (states(history)[-1] if history else State())
