"""A cluster is healthy only if another node may be restarted: every voter stores what the others commit."""

from contextlib import aclosing

import attrs
import pytest
import trio

from bankd.base.cluster_view import checks_of, view_of
from bankd.client.core import calls
from bankd.client.toolkit.options import ONE_TRY
from bankd.core.raft.messages import AppendRequest
from bankd.errors import Unavailable
from bankd.server.node.monitor.health import Health
from bankd.server.node.peers.members import Members
from bankd.server.node.replica_driver.stalls import READ_HANGS, STALL_S, Stalls
from bankd.server.process.memory import Memory
from bankd.status import NodeStatus
from bankd.types import LINEARIZABLE, AtLeast, Bounded, Stale
from tests.faults.in_process.harness.client import open_two

pytestmark = pytest.mark.faults


async def failed_checks(client, **changes):
    """Return the failed checks of `cluster health` by name. `changes` are applied to the status of each node."""
    answers = [(address, attrs.evolve(status, **changes)) for address, status in await client.bank.cluster.statuses()]
    return {check.name: check.detail for check in checks_of(view_of(answers)) if not check.good}


def not_ready(cluster):
    reasons = {node_id: Health(host.config, host.node).why_not_ready() for node_id, host in cluster.hosts.items()}
    return {node_id: reason for node_id, reason in reasons.items() if reason}


@pytest.mark.parametrize("role", ["follower", "leader"])
async def test_node_whose_disk_hangs_is_unhealthy_until_it_stores_again(cluster, client, faults, caplog, role):
    victim = cluster.followers()[0] if role == "follower" else await cluster.wait_leader()
    faults.hang_disk(victim)
    await client.open("a", timeout_s=10)
    await trio.sleep(2 * STALL_S)
    why = "has stopped storing: its disk has not finished a write for 5 s"
    assert await failed_checks(client) == {victim: why}
    assert not_ready(cluster) == {victim: f"the node {why}"}
    assert caplog.text.count("log_stalled") == 1
    assert list(await failed_checks(client, shortages=())) == [victim], "the leader also notices an old release"
    await faults.release_disk()
    await trio.sleep(2)
    assert (await failed_checks(client), not_ready(cluster)) == ({}, {})


async def test_voter_that_gets_only_heartbeats_is_unhealthy(cluster, client, monkeypatch):
    victim, send = cluster.followers()[0], Members.send

    def lose_appends(members, messages):
        send(members, [sent for sent in messages if sent.to != victim or not isinstance(sent, AppendRequest)])

    with monkeypatch.context() as patch:
        patch.setattr(Members, "send", lose_appends)
        await open_two(client)
        await trio.sleep(3 * STALL_S)
        assert await failed_checks(client) == {victim: "has not stored writes that were committed 5 s ago"}
        assert list(not_ready(cluster)) == [victim]


async def test_follower_that_is_always_a_little_behind_stays_healthy(cluster, client, faults):
    await open_two(client)
    leader, slow = await cluster.wait_leader(), cluster.followers()[0]
    faults.slow_disk(slow, by_s=0.3)
    for _ in range(4 * STALL_S):
        await client.move("a", "b", 1)
        assert cluster.node(slow).replica.raft.stable_index < cluster.node(leader).replica.raft.commit_index
        assert (await failed_checks(client), not_ready(cluster)) == ({}, {})
        await trio.sleep(0.5)


async def test_new_leader_does_not_blame_a_follower_that_has_yet_to_acknowledge(cluster, client, faults):
    successor, slow = cluster.followers()
    await trio.sleep(2 * STALL_S)
    faults.slow_disk(slow, by_s=0.3)
    await client.bank.cluster.transfer_leader(successor)
    assert cluster.node(successor).replica.raft.progress[slow].match_index == 0
    assert slow not in await failed_checks(client)


async def balance_at(client, node_id, mode=LINEARIZABLE):
    """Return the balance of b on exactly this node, after one try."""
    async with client.bank._driver.pinned_to(f"{node_id}:1", ONE_TRY) as driver:
        return (await driver.run(calls.get_balance("b", mode), 30)).balance


async def add_learner(cluster, client):
    await cluster.join("n4", cluster.node_ids[0])
    [learner] = (await client.bank.cluster.add_node("n4", learner=True, timeout_s=30)).learners
    cluster.took_in(learner)
    await cluster.wait_until(lambda: cluster.node(learner).replica.ledger.account_count == 2)
    return learner


@pytest.mark.gate(cases=None)
@pytest.mark.parametrize("role", ["follower", "learner"])
async def test_node_whose_disk_hangs_refuses_only_the_reads_whose_index_it_lacks(cluster, client, faults, role):
    await open_two(client)
    old_index = client.seen_index
    victim = cluster.followers()[0] if role == "follower" else await add_learner(cluster, client)
    faults.hang_disk(victim)
    await client.move("a", "b", 1)  # The node has this entry in its memory.
    await trio.sleep(2)
    await client.move("a", "b", 1)
    for mode, within_s in (
        (LINEARIZABLE, STALL_S),
        (LINEARIZABLE, 0.5),
        (AtLeast(client.seen_index), 0.5),
        (Bounded(9), 0.5),
    ):
        with trio.fail_after(within_s), pytest.raises(Unavailable, match="its disk hangs") as refused:
            await balance_at(client, victim, mode)
        assert refused.value.retryable
    assert [await balance_at(client, victim, mode) for mode in (Stale(), AtLeast(old_index))] == [1, 1]
    await faults.release_disk()
    assert await balance_at(client, victim) == 2


async def test_node_that_only_lags_answers_late(cluster, client, monkeypatch):
    await open_two(client)
    victim, send, lags_until_s = cluster.followers()[0], Members.send, trio.current_time() + 3 * STALL_S

    def delay_appends(members, messages):
        lags = trio.current_time() < lags_until_s
        send(
            members, [sent for sent in messages if not (lags and sent.to == victim and isinstance(sent, AppendRequest))]
        )

    monkeypatch.setattr(Members, "send", delay_appends)
    await client.move("a", "b", 1)
    await cluster.wait_until(lambda: victim in not_ready(cluster))
    assert await balance_at(client, victim) == 1


async def slow_disks(client):
    """Return for each node whose line in `cluster health` names a slow disk whether its check passes."""
    checks = checks_of(view_of(await client.bank.cluster.statuses()))
    return {check.name: check.good for check in checks if "has a slow disk" in check.detail}


async def test_health_warns_of_a_disk_while_its_last_syncs_were_slow(cluster, client, faults):
    await open_two(client)
    victim = cluster.followers()[0]
    for sync_s, expected in (2, {}), (2, {victim: True}), (0, {victim: True}), (0, {}):
        await trio.sleep(0.5)
        faults.slow_syncs(victim, by_s=sync_s)
        await client.move("a", "b", 1)
        await trio.sleep(2.5)
        assert await slow_disks(client) == expected


async def test_health_names_the_slow_disks_of_a_cluster_without_a_leader(cluster, client, faults):
    for node_id in cluster.node_ids:
        faults.slow_syncs(node_id, by_s=2)
    await client.open("a")
    await trio.sleep(10)
    await cluster.wait_until(lambda: not cluster.leaders())
    assert tuple(await slow_disks(client)) == cluster.node_ids


async def test_watch_with_at_least_leaves_a_node_whose_disk_hangs(cluster, client, faults):
    await open_two(client)
    async with aclosing(client.bank.watch_pages("b", read=AtLeast(1))) as pages:
        await anext(pages)
        faults.hang_disk(await cluster.wait_leader())
        await client.open("c", timeout_s=10)
        await trio.sleep(STALL_S + 1)
        await client.move("a", "b", 1)
        with trio.fail_after(STALL_S):
            assert (await anext(pages)).changes


async def test_node_whose_disk_hangs_refuses_a_call_that_waits_for_a_snapshot(cluster, client, faults):
    await open_two(client)
    victim = cluster.followers()[0]
    faults.slow_syncs(victim, by_s=2 * STALL_S)
    await client.move("a", "b", 1)
    with trio.fail_after(STALL_S + 1), pytest.raises(Unavailable, match="its disk hangs"):
        await client.bank.cluster.snapshot(f"{victim}:1", timeout_s=60)


async def test_health_shows_a_far_survivor_that_answers_only_the_first_call_in_time(cluster, client, faults):
    await faults.kill("n1", "n2")
    await cluster.wait_until(lambda: cluster.node("n3").replica.raft.leader_id is None)
    await client.bank.cluster.statuses()
    faults.delay(["n3"], ["c1"], by_s=0.55)  # A new connection then needs 1.1 s for its handshake and a call.
    answers = dict(await client.bank.cluster.statuses(timeout_s=2))
    assert [address for address, answer in answers.items() if isinstance(answer, NodeStatus)] == ["n3:1"]


@pytest.mark.gate(cases=None)
@pytest.mark.parametrize("stalled", [0, 1])
@pytest.mark.parametrize("cause", ["shutdown", "transfer-leader", "remove-node"])
async def test_leader_that_chooses_its_successor_avoids_a_stalled_node(cluster, client, monkeypatch, cause, stalled):
    await open_two(client)
    leader, followers = await cluster.wait_leader(), cluster.followers()
    stalls, sound = cluster.node(followers[stalled]).stalls, followers[1 - stalled]
    term = cluster.node(leader).replica.raft.term
    with monkeypatch.context() as patch:
        patch.setattr(Stalls, "hung_read", property(lambda own: READ_HANGS if own is stalls else None))
        await trio.sleep(STALL_S)
        if cause == "shutdown":
            await cluster.hosts[leader].shut_down()
        elif cause == "transfer-leader":
            await client.bank.cluster.transfer_leader()
        else:
            cluster.let_go(leader)
            await client.bank.cluster.remove_node(leader, timeout_s=30)
        await cluster.wait_until(lambda: cluster.node(sound).replica.leads)
        assert cluster.node(sound).replica.raft.term == term + 1, "the stalled node has led in between"


async def test_leader_hands_over_and_limits_its_memory_while_the_question_for_free_space_hangs(cluster, monkeypatch):
    async def hang(path):
        await trio.sleep_forever()

    leader = await cluster.wait_leader()
    host = cluster.hosts[leader]
    await host.shut_down()
    monkeypatch.setattr(host, "_read_free_bytes", hang)
    await cluster.start(leader)
    await trio.sleep(STALL_S)
    await cluster.node(await cluster.wait_leader()).transfer_leadership(STALL_S, leader)
    assert host.node.replica.leads
    with monkeypatch.context() as patch:
        patch.setattr(host, "memory", Memory(used_bytes=2**32, left_bytes=2**20))
        await cluster.wait_until(lambda: not host.node.replica.leads)
