"""The copy of term and vote: it is never older than an answer of the node, and shows that a log has lost a vote."""

import pytest

from bankd.core.raft.messages import HardState
from bankd.errors import LogDamaged
from bankd.storage.files.file_names import STATE
from bankd.storage.log.records import SECTOR_BYTES
from bankd.storage.log.segment import Owner
from bankd.storage.log.state_file import (
    STARTS_MAX,
    STATE_BYTES,
    NewStart,
    Slot,
    StateFound,
    encode_slot,
    inspect_state,
    read_state,
)
from bankd.storage.log.wal import Wal
from bankd.types import Starts
from tests.markers import BITS_APART
from tests.storage.crashes import every_interruption
from tests.storage.histories import (
    DIRECTORY,
    IDENTITY,
    append,
    entry,
    flips,
    new_disk,
    open_new,
    reopen,
    segments,
    tiny,
    vote,
    write_history,
)

STATE_PATH = DIRECTORY / STATE
MOST_STARTS = Starts(2**64 - 1, (2**64 - 1,) * STARTS_MAX)
VOTES = [
    vote(1, "n1"),
    append(entry(1)),
    vote(2),
    [*vote(2, "n3"), *append(entry(2, 2))],
    vote(5, "n2"),
]


def hard_state(batch):
    return next(state for state, _ in batch if state is not None)


def found(disk):
    return read_state(disk, DIRECTORY, IDENTITY)


def certain(disk):
    state = found(disk)
    assert state.doubt is None
    return state.newest.hard_state


def voted():
    disk = new_disk()
    write_history(disk, DIRECTORY, VOTES, tiny())
    return disk


def rank(state):
    return state.term, state.voted_for is not None


# A sound copy


@pytest.mark.parametrize(("seen", "counted"), [(0, [2, 3]), (1, [2, 3]), (2, [3, 4]), (40, [41, 42])])
def test_start_has_a_higher_number_than_any_that_a_peer_has_seen(seen, counted):
    disk = new_disk()
    write_history(disk, DIRECTORY, [], tiny())
    found = []
    for boots_seen in (seen, 0):
        wal, recovered = Wal.open(disk, DIRECTORY, IDENTITY, tiny(), start=NewStart(7, boots_seen))
        found.append(recovered.starts.boots)
        wal.close()
        disk.lose_power(lambda: False)
    assert found == counted


def test_latest_starts_are_remembered_by_their_nonces_and_one_that_is_refilling_forgets_those_before_it():
    disk = new_disk()
    write_history(disk, DIRECTORY, [], tiny())

    def remembered(nonce, *, refilling=False):
        wal, recovered = Wal.open(disk, DIRECTORY, IDENTITY, tiny(), start=NewStart(nonce, refilling=refilling))
        wal.close()
        disk.lose_power(lambda: False)
        return recovered.starts

    assert remembered(1000, refilling=True) == Starts(2, (1000,))
    for nonce in range(1001, 1030):
        starts = remembered(nonce)
        assert starts == Starts(nonce - 998, tuple(range(nonce, max(1000, nonce - STARTS_MAX + 1) - 1, -1)))
    assert remembered(2000, refilling=True) == Starts(32, (2000,))
    assert remembered(2001) == Starts(33, (2001, 2000))


@pytest.mark.parametrize("left", [None, b"", bytes(STATE_BYTES), b"\xff" * STATE_BYTES, b"not ours"])
def test_missing_or_unreadable_copy_is_written_again_from_a_sound_log(left):
    disk = voted()
    files = {path: content for path, content in disk.copy().items() if path != STATE_PATH}
    disk.restore(files if left is None else files | {STATE_PATH: left})
    assert found(disk).doubt is not None
    assert reopen(disk, DIRECTORY).hard_state == hard_state(VOTES[-1])
    disk.lose_power(lambda: False)
    assert certain(disk) == hard_state(VOTES[-1])


def test_log_cannot_be_made_where_one_was_opened_though_its_segments_are_gone():
    disk = voted()
    disk.restore({STATE_PATH: disk.copy()[STATE_PATH]})
    with pytest.raises(LogDamaged, match="never held a log"):
        Wal.create(disk, DIRECTORY, IDENTITY, tiny())


def test_ids_of_any_length_that_a_configuration_allows_fit():
    longest = "n" * 64
    slot = Slot(Owner(IDENTITY.cluster_id, longest, (2**64 - 1)), 0, MOST_STARTS, HardState(9, longest))
    data = encode_slot(slot)
    assert len(data) == SECTOR_BYTES
    assert inspect_state(data.ljust(STATE_BYTES, b"\0"), STATE_PATH).newest == slot


# A log that lost a vote


def test_older_log_is_refused_if_it_lacks_a_term_or_a_vote():
    """As if synced batches had turned into zeros."""
    disk = new_disk()
    wal = open_new(disk)
    older = []
    for batch in VOTES:
        older.append((certain(disk), segments(disk)))
        wal.write(batch)
        wal.sync()
    for state, files in older:
        assert rank(state) < rank(hard_state(VOTES[-1]))
        disk.restore(files | {STATE_PATH: disk.copy()[STATE_PATH]})
        before = disk.copy()
        with pytest.raises(LogDamaged, match="expected a log with term 5 and a vote for n2, as STATE has it, not"):
            reopen(disk, DIRECTORY)
        assert disk.copy() == before


def test_vote_for_another_in_the_same_term_is_refused():
    disk = voted()
    other = disk.copy()[STATE_PATH]
    disk = new_disk()
    write_history(disk, DIRECTORY, [*VOTES[:-1], vote(5, "n1")], tiny())
    disk.restore(disk.copy() | {STATE_PATH: other})
    with pytest.raises(LogDamaged, match="a vote for n2, as STATE has it, not one with term 5 and a vote for n1"):
        reopen(disk, DIRECTORY)


# Flipped bits


@pytest.mark.slow
def test_any_flipped_bit_leaves_the_newest_slot_or_a_doubt():
    """A flip in the newest slot loses that slot; one in the older slot has no effect."""
    data = voted().copy()[STATE_PATH]
    newest = inspect_state(data, STATE_PATH).newest
    for bit, flipped in enumerate(flips(data)):
        seen = inspect_state(flipped, STATE_PATH)
        if bit // 8 // SECTOR_BYTES == newest.sequence % 2:
            assert seen.newest != newest
            assert seen.doubt is not None
        else:
            assert seen == StateFound(newest, None)


@pytest.mark.slow
@pytest.mark.parametrize("apart", BITS_APART)
def test_damaged_copy_is_repaired_from_a_sound_log_and_starts_are_still_counted(apart):
    disk = voted()
    files = disk.copy()
    boots = reopen(disk, DIRECTORY).starts.boots
    for number, flipped in enumerate(flips(files[STATE_PATH])):
        if number % apart:
            continue
        disk.restore(files | {STATE_PATH: flipped})
        recovered = reopen(disk, DIRECTORY)
        assert recovered.hard_state == hard_state(VOTES[-1])
        assert recovered.starts.boots >= boots
        assert certain(disk) == hard_state(VOTES[-1])


def test_lost_write_is_in_doubt_from_the_next_one_on():
    """The disk reported a write that it never made."""
    disk = new_disk()
    wal = open_new(disk)
    first, written = disk.copy()[STATE_PATH], []
    for term in (1, 2, 3):
        wal.write(vote(term))
        wal.sync()
        written.append(disk.copy()[STATE_PATH])
    newest = inspect_state(written[2], STATE_PATH).newest
    older = slice(SECTOR_BYTES, None) if newest.sequence % 2 == 0 else slice(SECTOR_BYTES)
    lying = bytearray(written[2])
    lying[older] = first[older]
    seen = inspect_state(bytes(lying), STATE_PATH)
    assert seen.newest == newest
    assert seen.doubt is not None


# Crashes


@pytest.mark.parametrize("sequence", range(6))
def test_slot_torn_at_any_byte_from_either_end_leaves_the_other_one_beyond_doubt(sequence):
    def slot(sequence):
        return Slot(Owner.of(IDENTITY), sequence, Starts(3, (7, 6)), HardState((100 + sequence), "n1"))

    sectors = [bytes(SECTOR_BYTES)] * 2
    for written in range(sequence + 1):
        sectors[written % 2] = encode_slot(slot(written))
    new, number = encode_slot(slot(sequence + 1)), (sequence + 1) % 2
    for cut in range(SECTOR_BYTES + 1):
        for torn in (new[:cut] + sectors[number][cut:], sectors[number][:cut] + new[cut:]):
            left = [*sectors]
            left[number] = torn
            seen = inspect_state(b"".join(left), STATE_PATH)
            assert seen.newest in (slot(sequence), slot(sequence + 1))
            assert seen.newest == slot(sequence + (torn == new))
            assert seen.doubt is None


@pytest.mark.slow
@pytest.mark.parametrize("survives", [False, True])
def test_no_interruption_forgets_a_vote_that_was_answered_or_a_start_that_was_counted(survives):
    answered, counted = HardState(), 0

    def begin(seed):
        nonlocal answered, counted
        answered, counted = HardState(), 1
        disk = new_disk(seed)
        write_history(disk, DIRECTORY, [], tiny())
        return disk

    def vote_over_two_starts(disk):
        nonlocal answered, counted
        for batches in (VOTES[:3], VOTES[3:]):
            wal, recovered = Wal.open(disk, DIRECTORY, IDENTITY, tiny())
            counted = recovered.starts.boots
            for batch in batches:
                wal.write(batch)
                wal.sync()
                answered = next((state for state, _ in batch if state), answered)

    operations = 0
    for stopped in every_interruption(begin, vote_over_two_starts):
        disk = stopped(7)
        disk.lose_power(lambda: survives)
        recovered = reopen(disk, DIRECTORY)
        assert rank(recovered.hard_state) >= rank(answered)
        assert recovered.starts.boots > counted
        assert certain(disk) == recovered.hard_state
        operations += 1
    assert operations > 25
