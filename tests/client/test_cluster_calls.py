"""Calls of operators: which node gets them, what is known of members, and snapshots."""

import attrs
import pytest

from bankd.client import RetryPolicy, SyncBankClient
from bankd.client.core.cluster_calls import check_members, check_programs
from bankd.core.replica import refusals
from bankd.errors import BankError, DeadlineExceeded, OutcomeUnknown, SnapshotNotFound, Unavailable
from bankd.status import MemberStatus, NodeStatus
from bankd.types import LINEARIZABLE, LogIndex, TimeNs
from bankd.wire.methods import Method
from bankd.wire.operator_calls import ReadSnapshot, TriggerSnapshot
from bankd.wire.requests import decode_request
from tests.client.every_client import every_client
from tests.client.fake_server import (
    CLUSTER_ID,
    WAITED_OUT_S,
    Answer,
    DropAfter,
    DropBefore,
    FakeBank,
    FakeServer,
    Garbage,
    Hang,
    Refuse,
)
from tests.client.snapshots import snapshot_of

pytestmark = pytest.mark.slow


@every_client
async def test_call_reaches_the_node_that_it_names(connect):
    bank = FakeBank(leader_id="n1")
    with FakeServer(bank, node_id="n1") as one, FakeServer(bank, node_id="n2") as two:
        async with connect([one.address, two.address]) as client:
            assert (await client.cluster.node_status()).node_id == "n1"
            assert (await client.cluster.node_status(two.address)).node_id == "n2"
            assert (await client.cluster.digest(0, endpoint=two.address)).imbalance == 0
            assert (await client.cluster.transfer_leader("n2")).leader_id == "n2"


@pytest.mark.parametrize(
    ("programs", "second", "reason"),
    [
        ({"n1": 3, "n2": 2}, {"connected": True}, "PROGRAM_TOO_OLD"),
        ({"n1": 2}, {"connected": True}, "MEMBER_NOT_CONNECTED"),
        ({"n1": 3, "n2": 3}, {"connected": False}, "MEMBER_NOT_CONNECTED"),
        ({"n1": 3, "n2": 3}, {"connected": True, "change": "leaving"}, "CHANGE_IN_PROGRESS"),
    ],
)
def test_check_before_an_upgrade_names_the_member_that_is_in_the_way(client, programs, second, reason):
    members = MemberStatus("n1", "", voter=True), MemberStatus("n2", "", voter=True, **second)
    status = attrs.evolve(client.cluster.node_status(), members=members, cluster_version=2)
    statuses = [attrs.evolve(status, node_id=node, cluster_version_max=reads) for node, reads in programs.items()]
    with pytest.raises(BankError) as refused:
        check_members(statuses, check_programs(statuses))
    assert (refused.value.reason, refused.value.metadata["nodes"]) == (reason, "n2")


# Statuses


@pytest.mark.faults
@every_client
async def test_statuses_include_members_that_do_not_answer(connect):
    bank = FakeBank()
    dead = FakeServer(bank, node_id="n2")
    dead.stop()
    with FakeServer(bank, node_id="n1") as alive, FakeServer(bank, node_id="n3") as stopped:
        stopped.script(Hang())
        async with connect(alive.address) as client:
            statuses = dict(await client.cluster.statuses(timeout_s=2 * WAITED_OUT_S))
    assert list(statuses) == [alive.address, dead.address, stopped.address]
    assert isinstance(statuses[alive.address], NodeStatus)
    assert isinstance(statuses[dead.address], Unavailable)
    assert "refused" in str(statuses[dead.address])
    assert isinstance(statuses[stopped.address], Unavailable | DeadlineExceeded)  # silent for long enough, or too long


@every_client
async def test_statuses_ask_all_endpoints_if_the_first_node_knows_no_leader(connect):
    cluster = FakeBank(leader_id="n2")
    with (
        FakeServer(FakeBank(leader_id=""), node_id="n1") as leaderless,
        FakeServer(cluster, node_id="n2") as leader,
        FakeServer(cluster, node_id="n3") as unnamed,
    ):
        leader.names_leader = False  # Otherwise the client would prefer that node.
        async with connect([leaderless.address, leader.address]) as client:
            answers = await client.cluster.statuses()
    assert [address for address, _ in answers] == [leaderless.address, leader.address, unnamed.address]
    assert all(isinstance(answer, NodeStatus) for _, answer in answers)


@every_client
async def test_member_with_a_published_port_is_listed_with_the_endpoint_that_answers(connect):
    bank = FakeBank()
    with FakeServer(bank, node_id="n1") as published, FakeServer(bank, node_id="n2") as other:
        inside, dead = FakeServer(), FakeServer()
        for refusing in (inside, dead):
            refusing.stop()
        bank.addresses |= {"n1": inside.address, "n3": dead.address}
        async with connect(published.address) as client:
            answers = await client.cluster.statuses()
    assert [address for address, _ in answers] == [published.address, other.address, dead.address]
    assert [isinstance(answer, NodeStatus) for _, answer in answers] == [True, True, False]


# Snapshots


class Parts(list):
    """What a snapshot is written to: the async client awaits each write, and the blocking one does not."""

    def write(self, data):
        self.append(data)
        return self

    def __await__(self):
        return iter(())


async def taken_in_parts(server, client):
    """A snapshot that takes six requests to read."""
    taken = await client.cluster.snapshot(server.address)
    server.part_bytes_max = -(-taken.size_bytes // 6)
    return taken


@every_client
async def test_snapshot_is_taken_once_where_nothing_is_new(client, server):
    taken = await client.cluster.snapshot(server.address)
    assert (taken.index, taken.taken_ms, (await client.cluster.node_status()).snapshot_index) == (2, 15, 2)
    assert await client.cluster.snapshot() == server.snapshots[0].taken
    await client.transfer("a", "b", 1)
    assert (await client.cluster.snapshot()).index == 3


@pytest.mark.faults
@every_client
async def test_snapshot_covers_what_a_quorum_says_was_acknowledged_unless_an_index_is_given(client, server):
    await client.cluster.snapshot(server.address)
    await client.cluster.snapshot(server.address, at_least=1)
    read, *triggers = [decode_request(method, body) for method, body in server.requests]
    assert read.mode == LINEARIZABLE
    assert triggers == [TriggerSnapshot(LogIndex(2)), TriggerSnapshot(LogIndex(1))]
    server.bank.leader_id = ""
    with pytest.raises(BankError, match="no leader is known"):
        await client.cluster.snapshot(server.address, timeout_s=WAITED_OUT_S)
    assert (await client.cluster.snapshot(server.address, at_least=0)).index == 2


@every_client
async def test_snapshot_is_read_in_parts_over_one_connection(client, server):
    taken = await taken_in_parts(server, client)
    before, parts = server.connections, Parts()
    await client.cluster.fetch_snapshot(taken, parts.write, endpoint=server.address)
    assert (len(parts), b"".join(parts)) == (6, server.snapshots[0].data)
    assert server.connections == before + 1


@every_client
@pytest.mark.parametrize("step", [DropBefore(), DropAfter(), Garbage(), Refuse()])
async def test_reading_continues_at_the_same_part_after_a_fault(client, server, step):
    taken, parts = await taken_in_parts(server, client), Parts()
    server.script(Answer(), Answer(), step)
    await client.cluster.fetch_snapshot(taken, parts.write, endpoint=server.address)
    assert b"".join(parts) == server.snapshots[0].data
    asked = [decode_request(method, body) for method, body in server.requests if method == Method.READ_SNAPSHOT]
    parts_asked_for = [
        request.offset // server.part_bytes_max for request in asked if isinstance(request, ReadSnapshot)
    ]
    assert parts_asked_for == [0, 1, 2, 2, 3, 4, 5]


@every_client
async def test_parts_of_two_snapshots_are_not_mixed(client, server):
    class Replacing(Parts):
        def write(self, data):
            server.snapshots = [snapshot_of(server.bank.ledger, CLUSTER_ID, time_ns=TimeNs(1))]
            return super().write(data)

    taken, parts = await taken_in_parts(server, client), Replacing()
    with pytest.raises(SnapshotNotFound):
        await client.cluster.fetch_snapshot(taken, parts.write, endpoint=server.address)
    assert len(parts) == 1
    server.snapshots = []
    with pytest.raises(SnapshotNotFound, match="holds no snapshot of index 2"):
        await client.cluster.fetch_snapshot(taken, parts.write, endpoint=server.address)


@pytest.mark.parametrize("step", [DropBefore(), Refuse(refusals.upgrade_in_progress(12))], ids=["lost", "waits"])
def test_upgrade_that_a_leader_may_have_begun_is_under_way(server, step, monkeypatch):
    take_request = server._request

    def script_upgrade(connection, frame, output):
        if frame.method == Method.UPGRADE_CLUSTER:
            server.script(step)
        take_request(connection, frame, output)

    monkeypatch.setattr(server, "_request", script_upgrade)
    with SyncBankClient(server.address, retry=RetryPolicy(tries_max=1)) as bank, pytest.raises(OutcomeUnknown) as ended:
        bank.cluster.upgrade()
    assert ended.value.reason == "CHANGE_UNDER_WAY"
