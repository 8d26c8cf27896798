"""Group commit: waiting writes share a sync, and are acknowledged in order once they are durable; a failure ends it."""

import threading
from queue import SimpleQueue

import pytest

from bankd.core.raft.messages import HardState
from bankd.core.raft.ready import Persist
from bankd.errors import DiskFailed
from bankd.storage.log.group_commit import GROUP_WRITES_MAX, MEAN_OVER, NOW_BYTES_MAX, GroupCommit
from bankd.storage.log.wal import Wal
from tests.storage.histories import DIRECTORY, IDENTITY, LoggedDisk, entry, reopen, tiny, write_history

WAIT_S = 120  # a bound for a broken test, not a measure
WAITED_S_MAX = 0.001  # for an immediate commit
FAST_S = WAITED_S_MAX / 10
SLOW_S = WAITED_S_MAX * MEAN_OVER  # one such sync lifts the mean over the bound


class SteppedDisk(LoggedDisk):
    """A disk whose log syncs can be held: each announces itself, then waits to be let through.

    Its clock, `now`, stands still but for `sync_s` seconds in every sync of the log.
    """

    def __init__(self):
        super().__init__()
        self.held = False
        self.now = 0.0
        self.sync_s = FAST_S
        self.failing = ("", "")  # operation, end of the file's name
        self.failure = DiskFailed("the disk says no")
        self.syncs_begun = SimpleQueue()
        self._let_through = threading.Semaphore(0)

    def operate(self, operation, path, *, takes_room=False):
        if self.held and operation == "sync" and path.suffix == ".wal":
            self.syncs_begun.put(path.name)
            assert self._let_through.acquire(timeout=WAIT_S)
        if operation == "sync" and path.suffix == ".wal":
            self.now += self.sync_s
        if operation == self.failing[0] and path.name.endswith(self.failing[1]):
            raise self.failure
        super().operate(operation, path, takes_room=takes_room)

    def let_through(self, syncs):
        self._let_through.release(syncs)


class Node:
    """A log under group commit, and what was reported about it."""

    def __init__(self, disk, options=None):
        self.disk = disk
        options = options or tiny()
        write_history(disk, DIRECTORY, [], options)
        self.wal, _ = Wal.open(disk, DIRECTORY, IDENTITY, options)
        self.durable = SimpleQueue()
        self.failed = SimpleQueue()
        self.durations = []
        self.commit = GroupCommit(
            self.wal, on_durable=self._on_durable, on_failed=self.failed.put, clock=lambda: disk.now
        )

    def _on_durable(self, write_seq, duration_s):
        self.durations.append(duration_s)
        self.disk.log.append(f"durable {write_seq}")
        self.durable.put(write_seq)

    def submit(self, write_seq, *entries, hard_state=None):
        self.commit.submit(Persist(write_seq, hard_state, entries, ()))

    def commit_now(self, write_seq, *entries, wait_s_max=WAITED_S_MAX):
        return self.commit.commit_now(Persist(write_seq, None, entries, ()), wait_s_max)

    def write_until_fast(self, first=1):
        """Submit entries, one after the other, until an immediate commit is granted. Returns the next one's index."""
        index = first
        while self.commit_now(0) is None:  # an empty write is granted like any other, and leaves no trace
            self.submit(index, entry(index))
            assert self.durable.get(timeout=WAIT_S) == index
            index += 1
        return index

    def wait_idle(self):
        """Wait until the thread, on a fast disk, is done with the write that it reported last."""
        while self.commit_now(0) is None:
            threading.Event().wait(0.001)

    def wal_log(self):
        """Return what happened to the log, without file names and without the spares."""
        happened = (line.split() for line in self.disk.log)
        return [words[0] if words[0] != "durable" else " ".join(words) for words in happened if "tmp" not in words[1]]


@pytest.fixture
def node():
    disk = SteppedDisk()
    node = Node(disk)
    disk.log.clear()
    yield node
    disk.held = False
    disk.let_through(1000)
    node.commit.close()


def test_write_is_reported_only_after_its_sync(node):
    node.disk.held = True
    node.submit(1, entry(1))
    node.disk.syncs_begun.get(timeout=WAIT_S)
    assert node.durable.empty()
    node.disk.let_through(1)
    assert node.durable.get(timeout=WAIT_S) == 1
    assert node.wal_log() == ["pwrite", "sync", "durable 1"]
    assert node.durations[0] > 0


def test_writes_that_wait_for_a_sync_share_the_next_one(node):
    node.disk.held = True
    node.submit(1, entry(1))
    node.disk.syncs_begun.get(timeout=WAIT_S)
    for index in range(2, 6):
        node.submit(index, entry(index))
    node.disk.let_through(2)
    assert [node.durable.get(timeout=WAIT_S), node.durable.get(timeout=WAIT_S)] == [1, 5]
    assert node.wal_log() == ["pwrite", "sync", "durable 1", "pwrite", "sync", "durable 5"]


def test_one_group_is_bounded(node):
    node.disk.held = True
    node.submit(1, entry(1))
    node.disk.syncs_begun.get(timeout=WAIT_S)
    for write_seq in range(2, GROUP_WRITES_MAX + 3):
        node.submit(write_seq, hard_state=HardState(1))
    node.disk.held = False
    node.disk.let_through(1)
    assert [node.durable.get(timeout=WAIT_S) for _ in range(3)] == [1, GROUP_WRITES_MAX + 1, GROUP_WRITES_MAX + 2]


def test_empty_writes_complete_in_order_and_cost_no_sync(node):
    node.submit(1, entry(1))
    assert node.durable.get(timeout=WAIT_S) == 1
    node.submit(2)
    assert node.durable.get(timeout=WAIT_S) == 2
    node.disk.held = True
    node.submit(3, entry(2))
    node.disk.syncs_begun.get(timeout=WAIT_S)
    node.submit(4)
    assert node.durable.empty()
    node.disk.let_through(1)
    assert [node.durable.get(timeout=WAIT_S), node.durable.get(timeout=WAIT_S)] == [3, 4]
    assert node.wal_log() == ["pwrite", "sync", "durable 1", "durable 2", "pwrite", "sync", "durable 3", "durable 4"]
    assert node.durations[1] == node.durations[3] == 0.0


def test_close_finishes_what_was_submitted():
    disk = SteppedDisk()
    node = Node(disk)
    for index in range(1, 200):
        node.submit(index, entry(index, body=bytes([index]) * 900))
    node.commit.close()
    assert node.failed.empty()
    assert node.wal_log()[-1] == "durable 199"
    disk.lose_power(lambda: False)
    assert len(reopen(disk, DIRECTORY).entries) == 199


@pytest.mark.parametrize("failing", ["pwrite", "sync"])
def test_failure_is_reported_once_and_nothing_after_it_is_written_or_reported(failing):
    disk = SteppedDisk()
    node = Node(disk)
    node.submit(1, entry(1))
    assert node.durable.get(timeout=WAIT_S) == 1
    disk.failing = (failing, ".wal")
    node.submit(2, entry(2))
    assert node.failed.get(timeout=WAIT_S) is disk.failure
    disk.failing = ("", "")
    disk.log.clear()
    node.submit(3, entry(3))
    node.commit.close()
    assert (node.failed.empty(), node.durable.empty(), node.wal_log()) == (True, True, [])
    assert len(reopen(disk, DIRECTORY).entries) in (1, 2)


def test_failure_to_prepare_a_segment_is_reported_too():
    disk = SteppedDisk()
    disk.failing = ("create", "spare.tmp")
    node = Node(disk)
    node.submit(1, entry(1))
    assert node.failed.get(timeout=WAIT_S) is disk.failure
    node.submit(2, entry(2))
    node.commit.close()
    assert node.wal_log()[-3:] == ["pwrite", "sync", "durable 1"]


def test_bug_on_the_thread_is_reported():
    disk = SteppedDisk()
    node = Node(disk)
    node.submit(1, entry(7))  # no such place in the log
    assert isinstance(node.failed.get(timeout=WAIT_S), AssertionError)
    node.commit.close()


def test_next_segment_is_prepared_ahead_and_again_after_each_roll(node):
    for index in range(1, 12):
        node.submit(index, entry(index))
        assert node.durable.get(timeout=WAIT_S) == index
        while not node.wal.has_preallocated:
            threading.Event().wait(0.001)
    node.commit.close()
    made = [line for line in node.disk.log if line.startswith("create")]
    assert made == ["create spare.tmp"] * node.wal.sequence


# Immediate commits

ROOMY = tiny(segment_bytes=1 << 20, short_segment_bytes=1 << 20)  # holds a whole test


@pytest.fixture
def fast_node():
    """A node with room in its segment, whose disk has not been measured yet."""
    node = Node(SteppedDisk(), ROOMY)
    yield node
    node.disk.held = False
    node.disk.let_through(1000)
    node.commit.close()


def entries_after_power_loss(node):
    node.disk.lose_power(lambda: False)
    return [found.index for found in reopen(node.disk, DIRECTORY).entries]


def test_write_committed_immediately_is_durable_on_return_and_not_reported_again(fast_node):
    index = fast_node.write_until_fast()
    fast_node.disk.log.clear()
    assert fast_node.commit_now(index, entry(index)) == pytest.approx(FAST_S)
    assert fast_node.wal_log() == ["pwrite", "sync"]
    assert fast_node.durable.empty()
    assert entries_after_power_loss(fast_node) == list(range(1, index + 1))


def test_writes_committed_immediately_and_by_the_thread_follow_each_other_in_the_log(fast_node):
    index = fast_node.write_until_fast()
    for now in (index, index + 2, index + 4):
        assert fast_node.commit_now(now, entry(now)) is not None
        fast_node.submit(now + 1, entry(now + 1))
        assert fast_node.durable.get(timeout=WAIT_S) == now + 1
        fast_node.wait_idle()
    assert entries_after_power_loss(fast_node) == list(range(1, index + 6))


def test_nothing_is_committed_immediately_while_a_write_is_in_progress(fast_node):
    index = fast_node.write_until_fast()
    fast_node.disk.held = True
    fast_node.submit(index, entry(index))
    fast_node.disk.syncs_begun.get(timeout=WAIT_S)
    fast_node.disk.log.clear()
    assert fast_node.commit_now(index + 1, entry(index + 1)) is None
    assert fast_node.commit_now(index + 1) is None  # an empty one neither: it would overtake
    assert fast_node.wal_log() == []


def test_large_write_is_left_to_the_thread(fast_node):
    index = fast_node.write_until_fast()
    fast_node.disk.log.clear()
    assert fast_node.commit_now(index, entry(index, body=bytes(NOW_BYTES_MAX))) is None
    assert fast_node.wal_log() == []
    assert fast_node.commit_now(index, entry(index, body=bytes(NOW_BYTES_MAX // 2))) is not None


def test_write_that_needs_a_new_segment_is_left_to_the_thread_which_prepares_the_next(node):
    index = node.write_until_fast()
    sequence = node.wal.sequence
    while node.wal.sequence == sequence and node.commit_now(index, entry(index)) is not None:
        index += 1
    assert node.wal.sequence == sequence
    node.submit(index, entry(index))
    assert node.durable.get(timeout=WAIT_S) == index
    assert node.wal.sequence == sequence + 1
    while not node.wal.has_preallocated:
        threading.Event().wait(0.001)


def test_disk_that_turns_slow_sends_the_next_writes_to_the_thread_until_it_is_fast_again(fast_node):
    index = fast_node.write_until_fast()
    fast_node.disk.sync_s = SLOW_S
    assert fast_node.commit_now(index, entry(index)) == pytest.approx(SLOW_S)
    assert fast_node.commit_now(index + 1, entry(index + 1)) is None
    fast_node.disk.sync_s = FAST_S
    assert fast_node.write_until_fast(index + 1) > index + 2


def test_caller_that_can_wait_longer_is_granted_an_immediate_commit_on_a_slower_disk(fast_node):
    index = fast_node.write_until_fast()
    fast_node.disk.sync_s = SLOW_S
    fast_node.commit_now(index, entry(index))
    assert fast_node.commit_now(index + 1, entry(index + 1)) is None
    assert fast_node.commit_now(index + 1, entry(index + 1), wait_s_max=2 * WAITED_S_MAX) == pytest.approx(SLOW_S)


@pytest.mark.parametrize("failing", ["pwrite", "sync"])
def test_failure_of_an_immediate_commit_is_raised_and_reported_once_and_ends_all_writing(failing):
    disk = SteppedDisk()
    node = Node(disk, ROOMY)
    index = node.write_until_fast()
    disk.failing = (failing, ".wal")
    with pytest.raises(DiskFailed) as caught:
        node.commit_now(index, entry(index))
    assert node.failed.get(timeout=WAIT_S) is caught.value is disk.failure
    disk.failing = ("", "")
    disk.log.clear()
    assert node.commit_now(index + 1, entry(index + 1)) is None
    node.submit(index + 1, entry(index + 1))
    node.commit.close()
    assert (node.failed.empty(), node.durable.empty(), node.wal_log()) == (True, True, [])
