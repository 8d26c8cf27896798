"""Copies of a data directory that run beside their original, and moves that look just like them.

The verdict at the end of each test also checks that the real cluster has no payment of a tester.
"""

from pathlib import Path

import attrs
import pytest
import trio

from bankd.base.cluster_view import problem_of, view_of
from bankd.errors import NodeCopied
from bankd.simulator.history.records import BalanceFound, Moved
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S
from tests.faults.in_process.harness.client import client_of, open_two, pays_through

LONG_S = 5 * ELECTION_TIMEOUT_S


async def copy_of(cluster, original):
    """What is in the directory of a node, which is stopped for that."""
    host = cluster.hosts[original]
    await host.shut_down()
    files = host.disk.copy()
    await cluster.start(original)
    await trio.sleep(ELECTION_TIMEOUT_S)
    return files


async def start_all(cluster, hosts):
    for host in hosts:
        await cluster.start_host(host)


def original_named_by(host):
    """Return the address that a machine's node has named when it exited as a copy, or None if it has not."""
    return host.failure.address if isinstance(host.failure, NodeCopied) else None


async def test_copy_that_runs_beside_its_original_changes_nothing(cluster, client, faults):
    await open_two(client)
    copy = cluster.copy_to("staging", "n2", await copy_of(cluster, "n2"))
    original = cluster.node("n2")
    await cluster.start_host(copy)
    assert original_named_by(copy) == "n2:1"
    await faults.kill("n3")
    assert isinstance(await client.move("a", "b", 1), Moved), "the original counts"
    assert cluster.node("n2") is original, "it has not restarted"


async def test_copy_stays_out_while_its_original_is_down_until_the_marker_is_deleted(cluster, faults):
    copy = cluster.copy_to("staging", "n2")
    await cluster.start_host(copy)
    await copy.lose_power()
    await faults.kill("n2")
    await cluster.start_host(copy)
    assert original_named_by(copy) == "n2:1"
    assert "delete /n2/COPY" in str(copy.failure)
    copy.disk.unlink(Path("/n2/COPY"))
    copy.config = attrs.evolve(copy.config, cluster=attrs.evolve(copy.config.cluster, join=("n1:1",)))
    await cluster.start_host(copy)
    await cluster.wait_until(lambda: copy.node.has_caught_up)
    await copy.kill()


@pytest.mark.slow
async def test_copy_that_cannot_write_its_marker_exits_and_warns(cluster, faults, caplog):
    copy = cluster.copy_to("staging", "n2")
    faults.partition(copy.name)
    await cluster.start_host(copy)
    copy.disk.fail_next("rename")
    faults.heal()
    await cluster.wait_until(lambda: original_named_by(copy))
    assert "COPY" not in str(copy.failure)
    assert "copy_not_marked" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("is_marked", [True, pytest.param(False, marks=pytest.mark.world(nodes=1))])
async def test_copy_that_advertises_its_original_does_not_start(cluster, is_marked):
    copy, config = cluster.copy_to("staging", "n1"), cluster.hosts["n1"].config
    copy.config = attrs.evolve(config, listen=attrs.evolve(config.listen, address="staging-n1:1"))
    await cluster.start_host(copy)
    assert original_named_by(copy) == "n1:1"
    assert (Path("/n1/COPY") in copy.disk.copy()) == is_marked


@pytest.mark.world(nodes=1)
@pytest.mark.parametrize("is_of_running_node", [True, False])
async def test_copy_behind_a_firewall_names_no_original_and_exits_when_it_opens(
    cluster, client, faults, is_of_running_node
):
    await open_two(client)
    await cluster.grow("n2", "n3")
    copy = cluster.copy_to("staging", "n2", None if is_of_running_node else await copy_of(cluster, "n2"))
    faults.partition(copy.name)
    await cluster.start_host(copy)
    assert not await pays_through(cluster, copy)
    async with client_of(cluster, copy) as bank:
        view = view_of(await bank.cluster.statuses())
        assert [member.address for member in (await bank.cluster.members()).members] == ["", "staging-n2:1", ""]
    assert [node.address for node in view.nodes] == ["", "staging-n2:1", ""]
    assert "has moved, and has not reached it" in problem_of(view.nodes[0])
    faults.heal()
    await cluster.wait_until(lambda: original_named_by(copy) == "n2:1")


@pytest.mark.faults
@pytest.mark.world(nodes=1)
async def test_single_node_at_a_new_address_grows_without_naming_its_old_one(cluster, client, faults):
    await open_two(client)
    original = cluster.move_to("new", "n1")
    await cluster.start("n1")
    await cluster.grow("n2")
    assert await pays_through(cluster, original), "the two are separate banks"
    await faults.kill("n1", "n2")
    await cluster.start_host(cluster.hosts["n2"])
    assert cluster.node("n2").hello().address_of("n1") == "new-n1:1"


@pytest.mark.faults
@pytest.mark.world(nodes=1)
async def test_second_cluster_that_has_met_the_first_does_not_join_it(cluster, client, faults, caplog):
    await open_two(client)
    await cluster.grow("n2", "n3")
    await trio.sleep(ELECTION_TIMEOUT_S)
    await faults.kill(*cluster.node_ids)
    staging = [cluster.copy_to("staging", node_id) for node_id in cluster.node_ids]
    await start_all(cluster, staging)
    await trio.sleep(LONG_S)
    await cluster.start()
    await trio.sleep(LONG_S)
    assert await pays_through(cluster, staging[0])
    await staging[1].kill()  # The others now look for n2 at the address in their logs, too.
    await cluster.wait_until(lambda: "node_runs_twice node=n1 other=n1:1" in caplog.text)
    start = cluster.node("n1").hello().start
    await faults.kill("n1")
    await trio.sleep(LONG_S)
    assert cluster.node("n2").book.known_start("n1") == start, "the copy has not taken the place of its original"
    await cluster.start_host(staging[1])
    assert original_named_by(staging[1]) == "n2:1"


@pytest.mark.faults
@pytest.mark.parametrize("old_machines", [1, pytest.param(2, marks=pytest.mark.world(nodes=5))])
async def test_moved_node_restarts_beside_a_minority_of_the_old_machines(cluster, faults, old_machines):
    await faults.kill(*cluster.node_ids)
    old = [cluster.move_to("new", node_id) for node_id in cluster.node_ids]
    await start_all(cluster, old[:old_machines])
    await trio.sleep(ELECTION_TIMEOUT_S)
    await cluster.start("n1")
    await trio.sleep(LONG_S)
    assert cluster.hosts["n1"].running
    await cluster.start()
    await cluster.wait_leader()


@pytest.mark.slow
async def test_node_moves_at_once_after_a_loss_of_power(cluster, faults):
    await faults.lose_power("n2")
    cluster.move_to("new", "n2")
    await cluster.start("n2")
    assert cluster.node("n1").links["n2"].connected, "the old connection is still open"
    await cluster.wait_until(lambda: cluster.node("n2").has_caught_up)


@pytest.mark.faults
async def test_frozen_machine_that_wakes_up_is_told_where_its_successor_is(cluster, faults):
    old = cluster.move_to("new", "n2")
    old.process.stop()
    await cluster.start("n2")
    await trio.sleep(2 * LONG_S)
    await old.process.resume()
    await cluster.wait_until(lambda: "runs as node 'n2' at new-n2:1" in old.node.links["n1"].refusal_reason)
    assert cluster.node("n1").book.address_of("n2") == "new-n2:1"


@pytest.mark.slow
async def test_what_a_copy_has_acknowledged_is_not_forgotten_with_it(cluster, client, faults):
    await open_two(client)
    leader, (original, other) = await cluster.wait_leader(), cluster.followers()
    copy = cluster.copy_to("staging", original, await copy_of(cluster, original))
    copy.config = attrs.evolve(copy.config, cluster=attrs.evolve(copy.config.cluster, join=(f"{leader}:1",)))
    await faults.kill(original)
    await cluster.start_host(copy)
    await trio.sleep(2 * LONG_S)
    await faults.kill(other)
    assert isinstance(await client.move("a", "b", 42, timeout_s=LONG_S), Moved), "the copy passes for a move"
    await copy.kill()
    await faults.kill(leader)
    await cluster.start(original, other)
    await trio.sleep(LONG_S)
    assert cluster.leaders() == [], "neither has what was acknowledged"
    await cluster.start(leader)
    await cluster.wait_leader()
    assert await client.balance("b") == BalanceFound(42)


@pytest.mark.faults
async def test_copy_that_was_refilled_is_accepted_or_refused_by_its_start(cluster, client, faults):
    """While it was refilled, others may have met a process of its name that went on from what the copy lacks."""
    await open_two(client)
    leader, (copied, other) = await cluster.wait_leader(), cluster.followers()
    files = await copy_of(cluster, copied)
    await faults.kill(copied, other)
    cluster.hosts[copied].disk.restore(files)
    await cluster.start(copied)
    known_peers = cluster.node(leader).book.known_peers
    await cluster.wait_until(lambda: cluster.node(copied).copied)
    await trio.sleep(ELECTION_TIMEOUT_S)
    start = known_peers.last_start(copied)
    assert start is not None
    known_peers.record_start(copied, attrs.evolve(start, boots=start.boots + 5, nonce=7))
    await cluster.start(other)
    await cluster.wait_until(lambda: "from an older copy" in cluster.node(copied).links[leader].refusal_reason)
    await faults.kill(copied)  # it has believed that once, and a new process does so again
    await cluster.start(copied)
    await cluster.wait_until(lambda: cluster.node(copied).starts.boots > start.boots + 5)
    await cluster.wait_until(lambda: not cluster.node(copied).replica.raft.is_refilling)
