import attrs
import pytest
import trio

from bankd.core.raft.messages import AppendRequest, Entry, EntryType, HeartbeatRequest
from bankd.node.driver.spare_appends import GATHER_S, HELD_BYTES_MAX, HOLD_S_MAX, SpareAppends


def append(to, first, last=None, *, term=2, body=b"pay"):
    entries = tuple(Entry(index, term, EntryType.COMMANDS, body) for index in range(first, (last or first) + 1))
    return AppendRequest(to, "n1", term, first - 1, 2, (last or first) - 1, entries)


class Leader:
    """It has just sent entry 1 to n2 and n3, and n3 is spare."""

    def __init__(self):
        self.spare, self._sent = {"n3"}, []
        self.appends = SpareAppends(self.spare.__contains__, self._sent.extend)
        assert self.send(append("n2", 1), append("n3", 1)) == [append("n2", 1), append("n3", 1)]

    def send(self, *messages):
        self.appends.send(messages)
        return self.take()

    def take(self):
        sent, self._sent[:] = [*self._sent], []
        return sent


@pytest.fixture
async def leader(nursery):
    leader = Leader()
    nursery.start_soon(leader.appends.run)
    return leader


async def test_a_spare_member_gets_appends_that_follow_closely_as_one(leader, autojump_clock):
    for index in (2, 3):
        await trio.sleep(0.4 * GATHER_S)
        assert leader.send(append("n2", index), append("n3", index)) == [append("n2", index)]
    await trio.sleep(0.4 * GATHER_S)
    assert leader.send(append("n2", 4), append("n3", 4)) == [append("n2", 4), append("n3", 2, 4)]
    await trio.sleep(1)
    assert leader.take() == []


async def test_joined_appends_follow_the_entry_that_the_first_one_followed(leader, autojump_clock):
    leader.send(attrs.evolve(append("n3", 2), prev_term=1), append("n3", 3))
    await trio.sleep(2 * HOLD_S_MAX)
    assert leader.take() == [attrs.evolve(append("n3", 2, 3), prev_term=1)]


async def test_the_timer_sends_to_every_spare_member(leader, autojump_clock):
    leader.spare.add("n2")
    assert leader.send(append("n2", 2), append("n3", 2)) == []
    await trio.sleep(2 * HOLD_S_MAX)
    assert leader.take() == [append("n2", 2), append("n3", 2)]


async def test_after_a_pause_nothing_is_held(leader, autojump_clock):
    await trio.sleep(GATHER_S)
    assert leader.send(append("n3", 2)) == [append("n3", 2)]


async def test_what_is_held_leaves_in_time_without_a_further_append(leader, autojump_clock):
    for first in (2, 5):
        assert leader.send(append("n3", first)) == []
        await trio.sleep(0.5 * GATHER_S)
        assert leader.send(append("n3", first + 1)) == []
        await trio.sleep(1.01 * HOLD_S_MAX - 0.5 * GATHER_S)
        assert leader.take() == [append("n3", first, first + 1)]
        assert leader.send(append("n3", first + 2)) == [append("n3", first + 2)]


async def test_a_member_that_is_needed_now_gets_all_that_was_held(leader, autojump_clock):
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
async def test_other_messages_do_not_wait_and_overtake_nothing(leader, autojump_clock, other):
    leader.send(append("n3", 2))
    assert leader.send(other) == [append("n3", 2), other]


@pytest.mark.parametrize("other", [append("n3", 2), append("n3", 4), append("n3", 3, term=3)])
async def test_an_append_that_does_not_continue_the_held_one_stays_a_message_of_its_own(leader, autojump_clock, other):
    leader.send(append("n3", 2))
    assert leader.send(other) == [append("n3", 2)]
    await trio.sleep(2 * HOLD_S_MAX)
    assert leader.take() == [other]


async def test_many_small_appends_leave_when_they_are_large_together(leader, autojump_clock):
    third = bytes(HELD_BYTES_MAX // 3)
    assert leader.send(*[append("n3", index, body=third) for index in (2, 3, 4)]) == []
    assert leader.send(append("n3", 5, body=third)) == [append("n3", 2, 5, body=third)]
