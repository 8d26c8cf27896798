"""What the dashboard is told, in whole clusters. tests/faults/processes/test_dashboard.py has the page itself."""

import json
from contextlib import aclosing
from itertools import pairwise

import attrs
import h11
import pytest
import trio

from bankd.base.cluster_view import view_of
from bankd.server.node.monitor.dashboard import FILES, LAG_ENTRIES_MAX, SAMPLE_S, Dashboard, cluster_object
from bankd.server.node.monitor.health import Health
from bankd.server.node.replica_driver.timeline import EventKind
from bankd.server.node.replica_driver.view import mesh_status, node_status
from tests.server.node.monitor.visiting import show_pages, visit
from tests.server.node.scenarios import in_world


class Follower:
    """Reads the events of one node. `samples` and `events` are all that came so far."""

    def __init__(self, asker):
        self._asker = asker
        self._text = ""
        self.samples = []
        self.events = []

    @classmethod
    async def of(cls, world, node_id):
        asker = await visit(world, node_id)
        await asker.send(h11.Request(method="GET", target="/events", headers=[("host", node_id)]))
        await asker.send(h11.EndOfMessage())
        assert (await asker.receive()).status_code == 200
        return cls(asker)

    async def next(self):
        """The cluster, by the next event."""
        while "\n\n" not in self._text:
            self._text += bytes((await self._asker.receive()).data).decode()
        message, _, self._text = self._text.partition("\n\n")
        told = json.loads(message.removeprefix("data: "))
        self.samples += told["samples"]
        self.events += told["events"]
        return told["cluster"]


@in_world()
async def test_files_of_the_dashboard_need_nothing_from_outside(world):
    show_pages(world)
    await world.start()
    asker = await visit(world, "n1")
    for path in FILES:
        answer = await asker.get(path)
        assert answer.status == 200
        assert answer.headers["content-security-policy"].startswith("default-src 'none'; script-src 'self'; ")
        assert "https://" not in answer.body
        assert "innerHTML" not in answer.body


@pytest.mark.slow
@in_world()
async def test_dashboard_of_a_follower_has_the_state_of_every_node(world):
    show_pages(world)
    await world.start()
    leader = await world.wait_leader()
    watched, other = world.followers()
    follower = await Follower.of(world, watched)
    await trio.sleep(5)
    while (cluster := await follower.next())["leader"] is None:
        pass
    assert [view["node"] for view in cluster["views"]] == ["n1", "n2", "n3"]
    assert (cluster["node"], cluster["leader"], cluster["voters_up"]) == (watched, leader, 3)

    await world.crash(leader)
    while (cluster := await follower.next())["leader"] in (None, leader):
        pass
    (problem,) = [check for check in cluster["checks"] if not check["ok"]]
    assert (problem["check"], cluster["healthy"]) == (leader, False)
    assert problem["detail"].endswith(f"{watched} got no answer from it")
    assert [view["node"] for view in cluster["views"]] == sorted([watched, other])
    kinds = [kind for _, kind, _ in follower.events]
    assert [kind for kind in kinds if kind.startswith("leader")][-2:] == ["leaderless", "leader"]


@pytest.mark.clusters
@in_world()
async def test_dashboard_remembers_what_happened_before_it_was_opened(world):
    show_pages(world)
    await world.start()
    leader = await world.wait_leader()
    async with world.client() as user:
        await user.bank.create_account("a", initial_balance=1000)
        await user.bank.create_account("b")
        for _ in range(100):
            await user.bank.transfer("a", "b", 1)
            await trio.sleep(0.3)
    follower = await Follower.of(world, world.followers()[0])
    await follower.next()
    assert len(follower.samples) >= 30 / SAMPLE_S - 1
    times_ms = [time_ms for time_ms, *_ in follower.samples]
    assert all(later - earlier >= SAMPLE_S * 1000 for earlier, later in pairwise(times_ms))
    _, by, rate, median_us, p99_us = follower.samples[-2]
    assert by == leader
    assert 2.5 < rate < 4
    assert 1 <= median_us <= p99_us
    known = len(follower.samples)
    await follower.next()
    assert len(follower.samples) <= known + 1, "only what is new is sent again"


@pytest.mark.clusters
@in_world()
async def test_dashboard_continues_when_the_clock_is_set_back(world):
    """As after the start of a machine whose own clock is ahead."""
    await world.start()
    began_s, ahead_s = 10**9, 3600
    node = world.node("n1")
    node.timeline._wall_ns = wall_ns = lambda: int((began_s + ahead_s + trio.current_time()) * 1e9)
    dashboard = Dashboard(Health(world.hosts["n1"].config, node), wall_ns)
    async with trio.open_nursery() as nursery, aclosing(dashboard.stream_events()) as told:
        nursery.start_soon(dashboard.run)
        before = json.loads((await anext(told)).removeprefix(b"data: "))
        ahead_s = 0
        await trio.sleep(2 * SAMPLE_S)
        node.timeline.add(EventKind.NOTE, "later")
        after = json.loads((await anext(told)).removeprefix(b"data: "))
        nursery.cancel_scope.cancel()
    assert after["samples"][-1][0] < before["samples"][-1][0]
    assert [text for _, _, text in after["events"]][-1] == "later"


@pytest.mark.slow
@in_world()
async def test_dashboard_warns_of_a_follower_that_lags(world):
    await world.start()
    await world.wait_leader()
    await trio.sleep(3)
    (leading,) = (node for node in world.running() if node.replica.leads)
    status = node_status(leading)
    late = attrs.evolve(status, last_index=status.last_index + LAG_ENTRIES_MAX + 1)
    for told, warned in ((status, 0), (late, 2)):
        shown = cluster_object("n1", view_of([("", told)]), mesh_status(leading), None)
        assert sum("has not stored the last" in check["detail"] for check in shown["checks"]) == warned
