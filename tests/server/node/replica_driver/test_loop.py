"""A turn that fails, in whatever task and on whatever way, ends the node in the loop's task."""

import pytest
from trio.testing import wait_all_tasks_blocked

from bankd.core.replica.events import TICKED, Calls, DigestCall, Persisted, WriteCall
from bankd.errors import DiskFailed
from bankd.server.node.replica_driver.loop import SYNC_S_MAX_ALONE, SYNC_S_MAX_BUSY, ReplicaLoop, monotonic_ns
from tests.core.replica.group import ELECTION_TICKS, Group, create, raw_of

CALL = Calls((DigestCall("caller", 0, deadline_ns=2**62),))  # answered in the very turn that takes it
TICKS = 3 * ELECTION_TICKS  # of a cluster of one, to lead and to write


class Nowhere:
    """Takes effects and drops them; `breaks_on` is the name of the one that fails."""

    def __init__(self, breaks_on=""):
        self.breaks_on = breaks_on
        self.replies = []
        self.sends = 0
        self.needs_every_tick = False

    def watch(self, events, effects):
        assert self.breaks_on != "durable" or not isinstance(events[0], Persisted), "planted"

    def send(self, messages):
        self.sends += 1
        assert self.breaks_on != "send", "planted"

    def reply(self, replies):
        self.replies += replies

    def observe(self, events):
        assert self.breaks_on != "observe", "planted"

    def keep(self, effects):
        assert self.breaks_on != "keep", "planted"


class Quick:
    """Everything is durable immediately: on the spot, or by a call-back as if from the thread."""

    def __init__(self, on_durable, on_failed, *, on_the_spot, fails):
        self._on_durable = on_durable
        self._on_failed = on_failed
        self._on_the_spot = on_the_spot
        self._fails = fails
        self.waits_s_max = []

    def commit_now(self, persist, wait_s_max):
        self.waits_s_max.append(wait_s_max)
        if not self._on_the_spot:
            return None
        if self._fails:
            raise DiskFailed("planted")
        return 0.0

    def submit(self, persist):
        if self._fails:
            self._on_failed(DiskFailed("planted"))
        else:
            self._on_durable(persist.write_seq, 0.0)

    def complete(self, write_seq):
        self._on_durable(write_seq, 0.0)

    def close(self): ...


def make(outside, *, on_the_spot=True, fails=False, watch=None):
    name = "n1"
    loop = ReplicaLoop(Group([name]).replicas[name], outside, wall_ns=lambda: 1, quiet_ticks_max=10, watch=watch)
    committers = []

    def commit(on_durable, on_failed):
        committers.append(Quick(on_durable, on_failed, on_the_spot=on_the_spot, fails=fails))
        return committers[0]

    loop.disk.start(commit)
    return loop, committers[0]


@pytest.mark.parametrize(
    ("outside", "on_the_spot", "fails", "error"),
    [
        (Nowhere("observe"), True, False, AssertionError),
        (Nowhere(), True, True, DiskFailed),
        (Nowhere(), False, True, DiskFailed),
        (Nowhere("durable"), True, False, AssertionError),
        (Nowhere("durable"), False, False, AssertionError),
    ],
    ids=["in a turn", "in an inline sync", "on the thread", "after an inline sync", "on the way back from the thread"],
)
async def test_failure_is_raised_by_the_loop_and_not_in_the_task_that_posted(outside, on_the_spot, fails, error):
    loop, _ = make(outside, on_the_spot=on_the_spot, fails=fails, watch=outside.watch)
    for _ in range(TICKS):
        loop.post_now([TICKED])
        await wait_all_tasks_blocked()  # what came from the thread
    loop.post_now([CALL])
    assert outside.replies == [], "it went on after its failure"
    with pytest.raises(error):
        await loop.run()


async def test_single_node_answers_one_write_without_its_task():
    outside = Nowhere()
    loop, _ = make(outside)
    for _ in range(TICKS):
        loop.post_now([TICKED])
    loop.post_now([Calls([WriteCall("a", create("a"), raw_of(create("a")), deadline_ns=2**62)])])
    assert [(reply_to, result.success) for reply_to, result in outside.replies] == [("a", True)]


async def test_loop_waits_longer_for_a_sync_while_no_other_call_waits():
    loop, committer = make(Nowhere())
    for _ in range(TICKS):
        loop.post_now([TICKED])
    writes = [WriteCall(name, create(name), raw_of(create(name)), deadline_ns=2**62) for name in ("a", "b", "c")]
    loop.post_now([Calls(writes[:1])])
    assert committer.waits_s_max[-1] == SYNC_S_MAX_ALONE
    loop.post_now([Calls(writes[1:])])
    assert committer.waits_s_max[-1] == SYNC_S_MAX_BUSY


async def test_calls_that_are_answered_count_when_a_sync_is_chosen():
    outside = Nowhere()
    loop, committer = make(outside)
    for _ in range(TICKS):
        loop.post_now([TICKED])
    loop.post_now([CALL, Calls([WriteCall("a", create("a"), raw_of(create("a")), deadline_ns=2**62)])])
    assert committer.waits_s_max[-1] == SYNC_S_MAX_BUSY


async def test_write_that_completes_after_the_failure_lets_nothing_leave():
    outside = Nowhere("observe")
    loop, committer = make(outside)
    for _ in range(TICKS):
        loop.post_now([TICKED])
    before = outside.sends
    committer.complete(1000)
    await wait_all_tasks_blocked()
    assert outside.sends == before


async def test_node_sleeps_until_the_tick_that_is_due(autojump_clock):
    loop, _ = make(Nowhere())
    ticks = loop.turns.ticks
    ticks.start(monotonic_ns(), 0.05)
    ticks.take(ticks.next_ns)
    ticks.set_timer(4)
    assert await loop.wait_tick() < 0.001
    assert ticks.take(monotonic_ns()) == 4


async def test_node_wakes_for_each_tick_although_an_event_counts_it_first(mock_clock, nursery):
    loop, _ = make(Nowhere())
    ticks = loop.turns.ticks
    ticks.start(monotonic_ns(), 0.05)
    late_s = []

    async def wake():
        while True:
            late_s.append(await loop.wait_tick())

    nursery.start_soon(wake)
    for _ in range(3):
        await wait_all_tasks_blocked()
        mock_clock.jump(0.06)  # Another task runs in this time.
        ticks.take(monotonic_ns())
        ticks.set_timer(1)
    await wait_all_tasks_blocked()
    assert len(late_s) == 3
    assert min(late_s) > 0
