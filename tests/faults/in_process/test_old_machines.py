"""Old machines boot again after a move. They do not pay beside the real bank, and they do not halt it.

BANKD_COPY_SEEDS=200 tries more seeds.
"""

import os

import pytest
import trio

from bankd.base.cluster_view import checks_of, view_of
from bankd.server.node.monitor.health import Health
from bankd.server.node.peers.copies import REFUSAL_S
from bankd.simulator.history.records import BalanceFound, Moved
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.faults import Faults
from bankd.testing.in_process.world import Settings
from tests.faults.in_process.harness.client import open_two, pays_through
from tests.faults.in_process.harness.world import World, run
from tests.markers import marked

SEEDS = range(int(os.environ.get("BANKD_COPY_SEEDS", "4")))
PAUSES_S = (0, 0.01, 0.3, 1.5)
MEETING_S = 5.0  # Within this time a link has tried all its addresses.


async def move(world, node_ids, *, down=()):
    """Move nodes in one maintenance window, and return their old machines, which are switched off."""
    await Faults(world).kill(*node_ids)
    old = [world.move_to("new", node_id) for node_id in node_ids]
    started = [node_id for node_id in node_ids if node_id not in down]
    await world.start(*started)
    await world.wait_until(lambda: all(world.node(node_id).has_caught_up for node_id in started))
    await trio.sleep(2)  # All meet, and write down which starts they have met.
    return old


async def boot(world, hosts, random):
    for host in random.shuffled(hosts):
        await host.kill()
        await world.start_host(host)
        await trio.sleep(random.pick(PAUSES_S))


async def real_bank_pays(world):
    async with world.client("n1") as client:
        return isinstance(await client.move("a", "b", 1, timeout_s=MEETING_S), Moved)


def run_history(seed, history, nodes=3):
    async def scenario(world):
        await world.start()
        await world.wait_leader()
        async with world.client() as client:
            await open_two(client)
        await trio.sleep(1)
        await history(world, Stream(seed, "history"))

    run(World(Settings(seed=seed, nodes=nodes)), scenario)


async def failed_checks(client):
    checks = checks_of(view_of(await client.bank.cluster.statuses()))
    return {check.name: check.detail for check in checks if not check.good}


async def test_old_machines_pause_and_health_fails_until_they_stop(cluster, client):
    await open_two(client)
    old = await move(cluster, ["n1", "n2"])
    for host in old:
        await cluster.start_host(host)
    await trio.sleep(2)
    assert [host.node.replica.raft.leader_id for host in old] == [None, None]
    assert "paused" in Health(old[0].config, old[0].node).why_not_ready()
    assert await real_bank_pays(cluster)
    problem = (await failed_checks(client))["n3"]
    for name in ("n1", "n2"):
        assert f"refuses a running copy of {name}, and accepts the one at new-{name}:1: stop {name}:1," in problem
    for host in old:
        await host.kill()
    await trio.sleep(REFUSAL_S + 2)
    assert await failed_checks(client) == {}


@pytest.mark.faults
async def test_paused_node_takes_part_again_when_its_copy_stops(cluster, client, faults):
    """The member has met the old machine first, so it refuses the moved node."""
    await open_two(client)
    await faults.kill("n1")
    old = cluster.move_to("new", "n1")
    faults.partition(["new-n1"], ["n3", old.name])
    await faults.kill("n2")
    await cluster.start_host(old)
    await cluster.wait_until(lambda: old.node.has_caught_up)
    faults.partition(["n2"], ["n3", old.name])
    await cluster.start("n1", "n2")
    await cluster.wait_until(lambda: cluster.node("n1").book.is_accepted)
    faults.heal()
    await cluster.wait_until(lambda: cluster.node("n1").copy_guard.is_paused)
    await old.kill()
    await cluster.wait_until(lambda: cluster.node("n1").has_caught_up and not cluster.node("n1").copy_guard.is_paused)


@pytest.mark.faults
def test_member_that_missed_the_move_raises_the_alarm_but_does_not_halt_the_real_bank():
    async def history(world, _random):
        faults = Faults(world)
        await faults.kill("n3")
        old = await move(world, ["n1", "n2"])
        faults.partition(["new-n1", "new-n2"], ["n3", *(host.name for host in old)])
        await world.start("n3")
        for host in old:
            await world.start_host(host)
        await world.wait_until(lambda: all(host.node.has_caught_up for host in old))
        faults.heal()
        await trio.sleep(MEETING_S)
        assert world.node("n3").copy_guard.alarms.keys() == {"n1", "n2"}
        assert not any(node.copy_guard.is_paused for node in world.running())
        assert await real_bank_pays(world)
        async with world.client("n1") as operator:
            assert "stop one of the two" in (await failed_checks(operator))["n3"]
        for host in [*old, world.hosts["n3"]]:
            await host.kill()
        await trio.sleep(REFUSAL_S)
        assert await real_bank_pays(world)

    run_history(1, history)


@pytest.mark.parametrize("seed", [SEEDS[0], *marked(pytest.mark.seeds, SEEDS[1:])])
def test_real_nodes_keep_their_logs_when_the_old_machines_of_a_member_that_missed_the_move_stop(seed):
    nodes = 5 if seed % 4 == 3 else 3

    async def history(world, random):
        faults, moved, missed = Faults(world), world.node_ids[: nodes // 2 + 1], world.node_ids[nodes // 2 + 1 :]
        await faults.kill(*missed)
        old = await move(world, moved)
        real_nodes = world.running()
        assert await real_bank_pays(world)
        faults.partition([world.hosts[node_id].name for node_id in moved], [*missed, *(host.name for host in old)])
        await boot(world, [*old, *(world.hosts[node_id] for node_id in missed)], random)
        await world.wait_until(lambda: all(host.node.has_caught_up for host in old))
        await trio.sleep(2)  # The members that missed the move meet every old machine.
        faults.heal()
        for host in random.shuffled(old):
            await trio.sleep(random.pick(PAUSES_S))
            await host.kill()
        await world.wait_until(lambda: all(node.copy_guard.alarms.keys() == set(missed) for node in real_nodes))
        assert [world.node(node_id) for node_id in moved] == real_nodes, "a real node has restarted"
        assert await real_bank_pays(world)
        async with world.client("n1") as operator:
            assert f"older copy: stop {missed[0]}:1," in (await failed_checks(operator))["n1"]
            assert await operator.balance("b") == BalanceFound(2)
        await faults.kill(*missed)
        await world.wait_until(lambda: not any(node.copy_guard.shortage for node in real_nodes), within_s=2 * REFUSAL_S)

    run_history(seed, history, nodes)


@pytest.mark.faults
async def test_pause_ends_by_itself_when_no_member_refuses(cluster, faults):
    old, _ = await move(cluster, ["n1", "n2"])
    await cluster.start_host(old)
    await cluster.wait_until(lambda: old.node.copy_guard.is_paused)
    faults.partition(old.name)
    await trio.sleep(REFUSAL_S + 2)
    assert not old.node.copy_guard.is_paused
    await old.kill()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [SEEDS[0], *[pytest.param(seed, marks=pytest.mark.seeds) for seed in SEEDS[1:]]])
def test_only_the_real_bank_commits_if_a_member_that_stayed_reaches_both(seed):
    nodes = 5 if seed % 4 == 3 else 3

    async def history(world, random):
        old = await move(world, world.node_ids[: nodes // 2 + 1])
        firewall = Faults(world)
        for _ in range(3):
            if random.chance(500_000):  # The old machines elect a leader of their own first.
                firewall.partition([host.name for host in old], [host.name for host in world.hosts.values()])
            await boot(world, old, random)
            await trio.sleep(random.pick([0, 3, REFUSAL_S + 3]))
            assert await real_bank_pays(world)
            firewall.heal()
            await trio.sleep(MEETING_S)
            committed = [host.node.replica.raft.commit_index for host in old]
            await pays_through(world, random.pick(old))  # The client may find its way to the real bank.
            assert not any(host.node.replica.raft.leader_id for host in old)
            assert [host.node.replica.raft.commit_index for host in old] == committed
            assert await real_bank_pays(world)

    run_history(seed, history, nodes)


@pytest.mark.seeds
@pytest.mark.parametrize("seed", SEEDS)
def test_real_bank_goes_on_if_all_have_moved_and_the_new_n3_is_down(seed):
    has_n3_started = seed % 2 == 0

    async def history(world, random):
        old = await move(world, world.node_ids, down=() if has_n3_started else ["n3"])
        await world.hosts["n3"].kill()
        firewall = Faults(world)
        if seed % 4 < 3:  # The old machines form their cluster first. Otherwise the old n3 may join the real one.
            firewall.partition([host.name for host in old], [host.name for host in world.hosts.values()])
        await boot(world, old, random)
        await trio.sleep(3)
        firewall.heal()
        for _ in range(3):
            await trio.sleep(MEETING_S)
            assert not any(node.copy_guard.is_paused for node in world.running())
            assert await real_bank_pays(world)

    run_history(seed, history)


@pytest.mark.seeds
@pytest.mark.parametrize("seed", SEEDS)
def test_restarts_and_moves_without_a_running_copy_raise_no_alarm(seed):
    async def history(world, random):
        for step in range(8):
            node_ids = random.shuffled(world.node_ids)[: random.pick([1, 1, 2, 3])]
            await Faults(world).kill(*node_ids)
            if random.chance(400_000):
                world.move_to(f"pod{step}", node_ids[0])
            for node_id in node_ids:
                await trio.sleep(random.pick(PAUSES_S))
                await world.start(node_id)
            await trio.sleep(random.pick(PAUSES_S))
            assert [node.copy_guard.shortage for node in world.running()] == [None] * len(world.node_ids)

    run_history(seed, history)
