import attrs
import pytest

from bankd.core.raft.messages import AppendRequest, Entry, EntryType, HeartbeatRequest
from bankd.core.raft.options import RaftOptions
from bankd.server.turns.spare_appends import (
    GATHER_NS,
    HELD_BYTES_MAX,
    HELD_ENTRIES_MAX,
    HOLD_NS_MAX,
    PAUSE_NS,
    SpareAppends,
)
from bankd.server.turns.ticks import NEVER_NS


def append(to, first, last=None, *, term=2, body=b"pay"):
    entries = tuple(Entry(index, term, EntryType.COMMANDS, body) for index in range(first, (last or first) + 1))
    return AppendRequest(to, "n1", term, first - 1, 2, (last or first) - 1, entries)


class Leader:
    """It has just sent entry 1 to n2 and n3, and n3 is spare."""

    def __init__(self):
        self.spare, self._sent = {"n3"}, []
        self.appends = SpareAppends(self.spare.__contains__, self._sent.extend, self._release_at)
        self._now_ns, self._releases_ns = 0, NEVER_NS
        assert self.send(append("n2", 1), append("n3", 1)) == [append("n2", 1), append("n3", 1)]

    def send(self, *messages):
        self.appends.send(messages, self._now_ns)
        return self.take()

    def _release_at(self, at_ns):
        self._releases_ns = at_ns

    def wait(self, duration_ns):
        self._now_ns += round(duration_ns)
        if self._now_ns >= self._releases_ns:
            self._releases_ns = NEVER_NS
            self.appends.release()

    def take(self):
        sent, self._sent[:] = [*self._sent], []
        return sent


@pytest.fixture
def leader():
    return Leader()


def test_a_spare_member_gets_appends_that_follow_closely_as_one(leader):
    for index in range(2, 9):
        leader.wait(GATHER_NS / 8)
        assert leader.send(append("n2", index), append("n3", index)) == [append("n2", index)]
    leader.wait(GATHER_NS / 8)
    assert leader.send(append("n2", 9), append("n3", 9)) == [append("n2", 9), append("n3", 2, 9)]
    leader.wait(100 * HOLD_NS_MAX)
    assert leader.take() == []


def test_joined_appends_follow_the_entry_that_the_first_one_followed(leader):
    leader.send(attrs.evolve(append("n3", 2), prev_term=1), append("n3", 3))
    leader.wait(2 * HOLD_NS_MAX)
    assert leader.take() == [attrs.evolve(append("n3", 2, 3), prev_term=1)]


def test_the_timer_sends_to_every_spare_member(leader):
    leader.spare.add("n2")
    assert leader.send(append("n2", 2), append("n3", 2)) == []
    leader.wait(2 * HOLD_NS_MAX)
    assert leader.take() == [append("n2", 2), append("n3", 2)]


def test_after_a_pause_nothing_is_held(leader):
    leader.wait(PAUSE_NS)
    assert leader.send(append("n3", 2)) == [append("n3", 2)]


@pytest.mark.parametrize(("commit_index", "left_ns"), [(1, HOLD_NS_MAX / 2), (2, HOLD_NS_MAX)])
def test_what_is_held_waits_longer_only_while_entries_are_committed_without_it(leader, commit_index, left_ns):
    leader.send(append("n3", 2))
    leader.wait(HOLD_NS_MAX / 2)
    assert leader.send(attrs.evolve(append("n3", 3), commit_index=commit_index)) == []
    leader.wait(left_ns - 1)
    assert leader.take() == []
    leader.wait(1)
    assert leader.take() == [attrs.evolve(append("n3", 2, 3), commit_index=commit_index)]


def test_appends_leave_before_raft_would_stop_sending(leader):
    last = 2 + HELD_ENTRIES_MAX
    assert leader.send(*[append("n3", index) for index in range(2, last + 1)]) == [append("n3", 2, last)]
    assert last < RaftOptions().inflight_messages_max


def test_a_member_that_is_needed_now_gets_all_that_was_held(leader):
    leader.send(append("n3", 2))
    leader.spare.clear()
    assert leader.send(append("n3", 3)) == [append("n3", 2, 3)]


@pytest.mark.parametrize(
    "other",
    [
        HeartbeatRequest("n3", "n1", 2, 1, 0),
        AppendRequest("n3", "n1", 2, 2, 2, 1),
        append("n3", 3, body=bytes(HELD_BYTES_MAX + 1)),
    ],
    ids=["a heartbeat", "a question", "a large append"],
)
def test_other_messages_do_not_wait_and_overtake_nothing(leader, other):
    leader.send(append("n3", 2))
    assert leader.send(other) == [append("n3", 2), other]


@pytest.mark.parametrize("other", [append("n3", 2), append("n3", 4), append("n3", 3, term=3)])
def test_an_append_that_does_not_continue_the_held_one_stays_a_message_of_its_own(leader, other):
    leader.send(append("n3", 2))
    assert leader.send(other) == [append("n3", 2)]
    leader.wait(2 * HOLD_NS_MAX)
    assert leader.take() == [other]


def test_many_small_appends_leave_when_they_are_large_together(leader):
    third = bytes(HELD_BYTES_MAX // 3)
    assert leader.send(*[append("n3", index, body=third) for index in (2, 3, 4)]) == []
    assert leader.send(append("n3", 5, body=third)) == [append("n3", 2, 5, body=third)]
