"""A damaged log is replaced completely, also after interruptions, by an empty one with the same term and vote."""

from pathlib import Path

import pytest

from bankd.core.raft.messages import HardState
from bankd.errors import DiskFailed, DiskFull, LogDamaged
from bankd.storage.files.file_names import REFILL
from bankd.storage.log.damaged_log import (
    REASON_CHARS_MAX,
    finish_setting_aside,
    is_set_aside,
    read_marker,
    remove_marker,
    set_log_aside,
)
from bankd.storage.log.records import SECTOR_BYTES
from bankd.storage.log.recovery import segment_names
from bankd.storage.log.wal import Wal
from tests.storage.crashes import every_failure, every_interruption, every_power_loss
from tests.storage.histories import (
    IDENTITY,
    append,
    entry,
    flips_and_cuts,
    new_disk,
    open_data_dir,
    tiny,
    vote,
    write_all,
)

DATA = Path("n1")
WAL, SNAP = DATA / "wal", DATA / "snap"
STATE, MARKER = WAL / "STATE", DATA / REFILL
SNAPSHOTS = ("00000000000000000002-00000000000000000001.snap", "00000000000000000004-00000000000000000001.snap")
VOTED = HardState(3, "n2")
REASON = "the log is damaged"


def damaged_disk(seed=7):
    """A directory with snapshots, and a log of several segments with a flipped bit in one."""
    disk = new_disk(seed)
    open_data_dir(DATA, disk).close()
    wal, _ = Wal.open(disk, WAL, IDENTITY, tiny())
    write_all(wal, [vote(3, "n2"), *(append(entry(index, 3, bytes(300))) for index in range(1, 8))])
    wal.close()
    names = segment_names(disk, WAL)
    assert len(names) > 2
    segment = WAL / names[1]
    damaged = bytearray(disk.copy()[segment])
    damaged[SECTOR_BYTES + 60] ^= 1
    disk.restore(disk.copy() | {segment: bytes(damaged)} | {SNAP / name: name.encode() for name in SNAPSHOTS})
    return disk


def aside(disk, *, void=False, reason=REASON, copied=False):
    return set_log_aside(disk, DATA, IDENTITY, tiny(first_nonce=0x7777), reason, state_is_void=void, copied=copied)


def start(disk, *, void=False):
    """What a node does at its start: continue after a crash, replace a damaged log, open the log."""
    open_data_dir(DATA, disk).close()
    found = read_marker(disk, DATA)
    if found is not None and not is_set_aside(disk, DATA, found):
        found = finish_setting_aside(disk, DATA, IDENTITY, tiny(first_nonce=0x8888), found)
    try:
        wal, recovered = Wal.open(disk, WAL, IDENTITY, tiny(first_nonce=0x9999))
    except LogDamaged:
        aside(disk, void=void)
        found = read_marker(disk, DATA)
        wal, recovered = Wal.open(disk, WAL, IDENTITY, tiny(first_nonce=0x9999))
    wal.close()
    return found, recovered


def evidence(disk):
    """The replaced files, by their former names."""
    files = disk.copy().items()
    return {path.with_suffix(""): content for path, content in files if path.suffix == ".damaged"}


def files_in(disk, suffix):
    return {path: content for path, content in disk.copy().items() if path.suffix == suffix}


def check_was_set_aside(disk, before, *, void):
    """Check a directory after its next start, and that power losses and further starts change nothing."""
    set_aside_files = files_in(before, ".wal") | (files_in(before, ".snap") if void else {})
    for _ in range(2):
        found, recovered = start(disk, void=void)
        assert (found.reason, found.state_is_void) == (REASON, void)
        assert (recovered.hard_state, recovered.entries, recovered.base_index) == (VOTED, (), 0)
        assert evidence(disk) == set_aside_files
        assert files_in(disk, ".snap") == ({} if void else files_in(before, ".snap"))
        disk.lose_power(lambda: False)


# What it does


@pytest.mark.parametrize("void", [False, True])
def test_log_is_set_aside_as_a_whole_and_the_snapshots_only_if_the_state_is_void(void):
    disk, before = damaged_disk(), damaged_disk()
    assert aside(disk, void=void) == VOTED
    check_was_set_aside(disk, before, void=void)


def test_older_copy_remains_one_if_its_log_is_damaged_again_before_it_is_refilled():
    """Its term and vote are as old as before, so it must not vote earlier."""
    disk = damaged_disk()
    aside(disk, copied=True)
    aside(disk)
    assert read_marker(disk, DATA).copied


def test_new_log_continues_the_segment_numbers_of_the_old_one():
    disk = damaged_disk()
    last = segment_names(disk, WAL)[-1]
    aside(disk)
    (first,) = segment_names(disk, WAL)
    assert int(first[:10]) == int(last[:10]) + 1
    wal, _ = Wal.open(disk, WAL, IDENTITY, tiny())
    entries = [entry(index, 4, bytes(300)) for index in range(1, 20)]
    write_all(wal, [vote(4, "n1"), *map(append, entries)])
    wal.prune(0)
    disk.lose_power(lambda: False)
    _, recovered = start(disk)
    assert recovered.entries == tuple(entries)
    assert recovered.hard_state == HardState(4, "n1")


def test_marker_stays_until_it_is_cleared_durably_and_what_was_set_aside_stays_longer():
    disk = damaged_disk()
    aside(disk)
    kept = evidence(disk)
    remove_marker(disk, DATA)
    disk.lose_power(lambda: False)
    found, recovered = start(disk)
    assert found is None
    assert recovered.hard_state == VOTED
    assert evidence(disk) == kept


def test_next_damage_replaces_what_an_earlier_one_set_aside():
    disk = damaged_disk()
    aside(disk, void=True)
    for _ in range(3):
        remove_marker(disk, DATA)
        (segment,) = segment_names(disk, WAL)
        damaged = disk.copy()[WAL / segment][:SECTOR_BYTES].ljust(2048, b"\xff")
        disk.restore(disk.copy() | {WAL / segment: damaged})
        assert aside(disk) == VOTED
        assert evidence(disk) == {WAL / segment: damaged}


@pytest.mark.parametrize("left", [{}, {WAL / "no-segment.wal": b"x"}])
def test_log_without_segments_is_replaced_by_an_empty_one(left):
    disk = damaged_disk()
    files = {path: content for path, content in disk.copy().items() if path.suffix != ".wal"}
    disk.restore(files | left)
    found, recovered = start(disk)
    assert found is not None
    assert (recovered.hard_state, recovered.entries) == (VOTED, ())
    assert (evidence(disk), left.items() <= disk.copy().items()) == ({}, True)


@pytest.mark.parametrize("reason", ["x" * 5000, "\N{EURO SIGN}" * 5000, "of a path that is not text: \udcff"])
def test_reason_of_any_kind_is_kept_as_far_as_it_goes(reason):
    disk = damaged_disk()
    aside(disk, reason=reason)
    found = read_marker(disk, DATA)
    assert found.reason == reason[:REASON_CHARS_MAX].replace("\udcff", "?")


# Refusals


@pytest.mark.parametrize("state", [None, b"", bytes(1024)], ids=["missing", "empty", "zeros"])
def test_without_a_certain_term_and_vote_nothing_is_changed(state):
    disk = damaged_disk()
    files = {path: content for path, content in disk.copy().items() if path != STATE}
    disk.restore(files if state is None else files | {STATE: state})
    before = disk.copy()
    with pytest.raises(LogDamaged) as refusal:
        aside(disk)
    assert disk.copy() == before
    for words in (
        REASON,
        "its term and vote",
        "must not start again as it is",
        "`bankd verify n1`",
        "while they are a majority",
    ):
        assert words in str(refusal.value)


# Interruptions


@pytest.mark.parametrize("void", [False, True])
@pytest.mark.seeds
def test_every_power_loss_at_every_operation_ends_in_the_same_result(void):
    interrupted = 0
    for stopped in every_interruption(damaged_disk, lambda disk: aside(disk, void=void)):
        for disk in every_power_loss(stopped):
            check_was_set_aside(disk, damaged_disk(), void=void)
            interrupted += 1
    assert interrupted > 200


@pytest.mark.slow
@pytest.mark.parametrize("error", [DiskFailed("the disk says no"), DiskFull("no room")])
def test_failure_of_any_operation_ends_in_the_same_result_at_the_next_start(error):
    failed = 0
    for disk in every_failure(damaged_disk, lambda disk: aside(disk, void=True), error):
        check_was_set_aside(disk, damaged_disk(), void=True)
        failed += 1
    assert failed > 15


@pytest.mark.nightly
@pytest.mark.seeds
def test_repair_interrupted_twice_at_every_operation_ends_in_the_same_result():
    for first in every_interruption(damaged_disk, lambda disk: aside(disk, void=True)):

        def half_done(seed, first=first):
            disk = first(seed)
            disk.lose_power()
            return disk

        for second in every_interruption(half_done, lambda disk: start(disk, void=True)):
            disk = second(3)
            disk.lose_power()
            check_was_set_aside(disk, damaged_disk(), void=True)


def test_snapshots_that_a_leader_sent_later_are_not_set_aside_with_the_void_state():
    disk = damaged_disk()
    aside(disk, void=True)
    sent = {SNAP / "00000000000000000009-00000000000000000003.snap": b"sent"}
    disk.restore(disk.copy() | sent)
    start(disk)
    assert files_in(disk, ".snap") == sent


# The marker


@pytest.mark.seeds
def test_damaged_marker_still_marks_the_directory():
    disk = damaged_disk()
    aside(disk)
    files = disk.copy()
    sound = files[MARKER]
    for damaged in flips_and_cuts(sound):
        disk.restore(files | {MARKER: damaged})
        found, recovered = start(disk)
        assert "REFILL is damaged" in found.reason
        assert found.state_is_void
        assert recovered.hard_state == VOTED
        assert files_in(disk, ".snap") == {}
        assert read_marker(disk, DATA) == found
