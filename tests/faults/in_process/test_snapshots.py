"""Snapshots that are taken on request, and sent over connections that break."""

import re
from base64 import b64encode

import pytest

from bankd.server.node.tasks.progress import steps_of
from bankd.server.process.memory import Memory
from bankd.simulator.history.records import BalanceFound, Moved
from bankd.simulator.world.random import Stream
from bankd.storage.replica.manager import SENT_BYTES
from bankd.storage.replica.start import open_disk
from bankd.testing.in_process.world import address_of
from tests.faults.in_process.harness.client import open_two

SNAPSHOT_EVERY = 4
ENTRIES = 4 * SNAPSHOT_EVERY
ROWS = 1000
NAME_BYTES = 96  # as text that zstd finds nothing in: 128, the most that an id may have

pytestmark = pytest.mark.world(snapshot_every=SNAPSHOT_EVERY)


@pytest.mark.faults
async def test_a_snapshot_taken_right_after_an_election_holds_the_last_acknowledged_write(cluster, faults, client):
    """The other nodes have that write, and do not know yet that it is committed."""
    await open_two(client, 10)
    assert isinstance(await client.move("a", "b", 7), Moved)
    leader = await cluster.wait_leader()
    admin, endpoint = client.bank.cluster, address_of(cluster.followers()[0])
    await faults.kill(leader)
    assert (await admin.snapshot(endpoint, at_least=0)).index < client.seen_index
    assert (await admin.snapshot(endpoint)).index >= client.seen_index


async def grow(cluster, client):
    """Make the state so large that a snapshot of it takes several messages.

    The names of accounts that were never opened are kept for ever, with the transfers that named them.
    """
    await open_two(client)
    stream = Stream(cluster.settings.seed, "names")
    for _ in range(ENTRIES):
        names = [
            b64encode(b"".join(stream.u64().to_bytes(8, "little") for _ in range(NAME_BYTES // 8))).decode()
            for _ in range(ROWS)
        ]
        assert isinstance(await client.move_many([("a", name, 1) for name in names]), Moved)
    assert isinstance(await client.move("a", "b", 7), Moved)
    await cluster.wait_until(lambda: not any(node.replica.snapshots.in_progress_index for node in cluster.running()))
    assert cluster.node(await cluster.wait_leader()).replica.snapshots.newest.size_bytes > 2 * SENT_BYTES


async def watch_rejoin(cluster, node_id):
    """Until a node has what all others have: every amount of a snapshot's bytes that it had meanwhile, in order."""
    seen = [0]
    wanted = max(node.replica.raft.commit_index for node in cluster.running() if node.identity.node_id != node_id)

    def has_rejoined():
        node = cluster.node(node_id)
        incoming = node.snapshot_manager._store._receiving
        received = incoming.received_bytes if incoming is not None and incoming.is_open else 0
        if received != seen[-1]:
            seen.append(received)
        return node.replica.ledger.applied_index >= wanted

    await cluster.wait_until(has_rejoined)
    return seen[:-1] if seen[-1] == 0 else seen


@pytest.mark.faults
async def test_snapshot_continues_at_the_same_offset_when_its_connection_is_cut(cluster, faults, client):  # R16
    leader, away = await cluster.wait_leader(), cluster.followers()[0]
    await faults.kill(away)
    await grow(cluster, client)
    faults.cut(leader, away, after_bytes=SENT_BYTES + SENT_BYTES // 2)
    dials = cluster.network.dials[f"{leader}>{away}"]
    await cluster.start(away)
    seen = await watch_rejoin(cluster, away)
    assert cluster.network.dials[f"{leader}>{away}"] > dials + 1, "nothing was cut"
    assert seen == sorted(seen), "it began again"
    assert SENT_BYTES in seen
    assert await client.balance("b") == BalanceFound(7)


@pytest.mark.faults
async def test_how_far_a_long_step_is_can_be_told(cluster, faults, client):
    leader, away = await cluster.wait_leader(), cluster.followers()[0]
    await faults.kill(away)
    await grow(cluster, client)
    seen: dict[str, list[int]] = {}

    def report(what, done, total):
        assert 0 <= done <= total
        seen.setdefault(what, []).append(done)

    await cluster.start(away)
    cluster.node(away).snapshot_manager._report = report
    wanted = cluster.node(leader).replica.raft.commit_index

    def has_rejoined():
        for step in steps_of(cluster.node(leader)):
            report(*step)
        return cluster.node(away).replica.ledger.applied_index >= wanted

    await cluster.wait_until(has_rejoined)
    await faults.kill(away)
    host = cluster.hosts[away]
    open_disk(host.config, host.disk, lambda: 1, report=report).close()
    told = {re.sub(r"\d+", "N", what, count=1) for what in seen}
    assert told == {
        "bytes of a snapshot sent to nN",
        "bytes of snapshot N received",
        "rows of snapshot N read",
        "files of the log read",
    }


@pytest.mark.faults
@pytest.mark.parametrize(("left_bytes", "boots"), [(2**29, 2), (2**28 + 1000, 3)])
async def test_follower_without_memory_for_two_states_restarts_with_the_newer_one(
    cluster, faults, client, left_bytes, boots
):
    away = cluster.followers()[0] if await cluster.wait_leader() else ""
    await faults.kill(away)
    await open_two(client, 100)
    for _ in range(ENTRIES):
        assert isinstance(await client.move("a", "b", 1), Moved)
    cluster.hosts[away].memory = Memory(used_bytes=2**30 - left_bytes, left_bytes=left_bytes)
    await cluster.start(away)
    await watch_rejoin(cluster, away)
    assert cluster.node(away).starts.boots == boots
    assert cluster.node(away).replica.raft.base_index > 0, "it got no snapshot"
    assert await client.balance("b") == BalanceFound(ENTRIES)
