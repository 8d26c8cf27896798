"""When a node that has started says that it can serve."""

from unittest import TestCase

import attrs
import pytest
import trio

from bankd.server.node.monitor.health import Health
from bankd.server.node.replica_driver.view import node_status
from bankd.server.node.tasks.readiness import CONNECT_S, LEADER_S_MAX, report_readiness
from tests.server.node.scenarios import in_world


@attrs.define
class Systemd:
    told: list[str] = attrs.field(factory=list)

    def notify(self, state):
        self.told.append(state)


@pytest.mark.slow
@in_world()
async def test_restarted_node_is_ready_when_it_has_applied_what_was_committed(world):
    await world.start()
    await world.wait_leader()
    restarted = world.followers()[0]
    async with world.client() as user:
        for number in range(50):
            await user.bank.create_account(f"a{number}")
    committed = world.node(restarted).replica.raft.commit_index
    await world.crash(restarted)
    await world.start(restarted)
    node = world.node(restarted)
    health, why = Health(world.hosts[restarted].config, node), []
    while not node.has_caught_up:
        last = health.why_not_ready()
        assert last
        assert node_status(world.node(restarted)).catches_up is (node.replica.raft.leader_id is not None)
        why += [last] if last not in why else []
        await trio.sleep(0.001)
    assert node.replica.ledger.applied_index >= committed
    assert health.why_not_ready() == ""
    assert why[-1] == "the node is still applying its log"


@pytest.mark.slow
@in_world()
async def test_node_names_the_voters_that_it_waits_for_until_it_has_a_quorum(world):
    with TestCase().assertLogs("bankd.node.readiness", "WARNING") as logged:
        await world.start("n1")
        await trio.sleep(CONNECT_S + 1)
        await world.start("n2")
        await trio.sleep(CONNECT_S + 1)
    [line] = logged.output
    assert "waits_for_quorum node=n1 missing=n2,n3 why='the bank serves once 2 of its 3 voters" in line


@pytest.mark.slow
@in_world()
async def test_systemd_does_not_wait_for_nodes_that_are_started_after_this_one(world):
    await world.start("n1")
    systemd, node = Systemd(), world.node("n1")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(report_readiness, node, systemd)
        await trio.sleep(LEADER_S_MAX - 1)
        assert systemd.told == []
        await trio.sleep(2)
        assert systemd.told == ["READY=1"]
        assert not node.has_caught_up
        await world.start("n2", "n3")
    assert node.has_caught_up
    assert systemd.told == ["READY=1"]
