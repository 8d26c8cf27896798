"""Nodes get a newer program one by one, go back to the old one, and raise the cluster version."""

import pytest
import trio

from bankd.client.core import cluster_calls
from bankd.core.versions import later_fields
from bankd.errors import BankError, JoinRefused, UnknownEntryVersion
from bankd.pb.bank_pb2 import TransferRequest
from bankd.server.node.replica_driver.view import node_status
from bankd.simulator.history.records import Moved, Opened, Refused
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S, address_of
from bankd.wire import schemas
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from tests.faults.in_process.steps import N1, N2, N3, N4, NEW, OLD, install
from tests.server.node.admission.protected import reason

pytestmark = pytest.mark.faults


@pytest.fixture
def memos_are_new(monkeypatch):
    """Pretend that the next cluster version adds the memo of a transfer."""
    fields = {"bank.v1.TransferRequest.memo": NEW, "bank.v1.SubmitTransfersRequest.memos": NEW}
    monkeypatch.setattr(schemas, "later_fields", lambda version: fields if version == OLD else later_fields(version))
    monkeypatch.setattr(schemas, "_OLDER_VERSIONS", range(1, NEW))
    monkeypatch.setitem(schemas._LATER_FIELDS, OLD, schemas._later_fields_by_number(OLD))


async def open_accounts(client):
    assert isinstance(await client.open("a", 1_000, timeout_s=10.0), Opened)
    assert isinstance(await client.open("b", timeout_s=10.0), Opened)


async def pay(client):
    assert isinstance(await client.move("a", "b", 1, timeout_s=10.0), Moved)


def transfer_with_memo(memo):
    request = TransferRequest(to={"id": "b"}, amount=1, client_tx_id={"id": "t"}, memo=memo, **{"from": {"id": "a"}})
    return Method.TRANSFER, request.SerializeToString()


def versions(cluster):
    return {node.replica.raft.committed_version for node in cluster.running()}


async def test_nodes_are_upgraded_and_taken_back_one_by_one_until_the_version_is_raised(cluster, client):
    await open_accounts(client)
    for name, reads in ((N1, NEW), (N2, NEW), (N1, OLD), (N1, NEW)):
        await install(cluster, reads, name)
        await pay(client)
    with pytest.raises(BankError) as refused:
        await client.bank.cluster.upgrade(timeout_s=5.0)
    assert refused.value.reason == "PROGRAM_TOO_OLD"
    assert N3 in refused.value.metadata["nodes"]
    await install(cluster, NEW, N3)
    assert versions(cluster) == {OLD}
    for _ in range(2):
        assert (await client.bank.cluster.upgrade(timeout_s=10.0)).version == NEW
    await pay(client)
    await cluster.wait_until(lambda: versions(cluster) == {NEW})


@pytest.mark.parametrize("dry_run", [False, True])
async def test_upgrade_is_refused_while_a_node_with_an_old_program_leads(cluster, client, monkeypatch, dry_run):
    monkeypatch.setattr(cluster_calls, "CLUSTER_VERSION_NEWEST", NEW)  # The client is of the next release.

    async def refusal():
        with pytest.raises(BankError) as refused:
            await client.bank.cluster.upgrade(dry_run=dry_run, timeout_s=10.0)
        return refused.value.reason, refused.value.metadata["nodes"]

    await open_accounts(client)
    await install(cluster, NEW, N1)
    await client.bank.cluster.transfer_leader(N2, timeout_s=10.0)
    assert await refusal() == ("PROGRAM_TOO_OLD", "n2,n3")
    await cluster.hosts[N1].shut_down()
    assert await refusal() == ("MEMBER_NOT_CONNECTED", "n1")


async def test_dry_run_of_an_upgrade_foresees_the_answer_of_the_leader_and_changes_nothing(cluster, client):
    await open_accounts(client)
    await install(cluster, NEW)
    assert (await client.bank.cluster.upgrade(dry_run=True, timeout_s=10.0)).version == NEW
    await cluster.hosts[cluster.followers()[0]].shut_down()
    await trio.sleep(ELECTION_TIMEOUT_S)
    for dry_run in (True, False):
        with pytest.raises(BankError, match="cannot be reached"):
            await client.bank.cluster.upgrade(dry_run=dry_run, timeout_s=10.0)
    assert versions(cluster) == {OLD}


@pytest.mark.parametrize("leads", [False, True])
async def test_node_that_goes_back_after_the_raise_is_refused_until_it_has_the_new_program_again(
    cluster, client, leads
):
    await open_accounts(client)
    await install(cluster, NEW)
    await client.bank.cluster.upgrade(timeout_s=10.0)
    name = await cluster.wait_leader() if leads else cluster.followers()[0]
    await install(cluster, OLD, name)
    await pay(client)
    others = [node for node in cluster.running() if node.identity.node_id != name]
    await cluster.wait_until(lambda: any(node.replica.leads for node in others))
    [leader] = [node for node in others if node.replica.leads]
    [member] = [member for member in node_status(leader).members if member.node_id == name]
    assert "start it with a newer bankd" in member.outside
    assert not member.connected
    await install(cluster, NEW, name)
    await cluster.wait_until(lambda: versions(cluster) == {NEW})


async def test_new_node_with_an_old_program_is_turned_away_after_the_raise(cluster, client):
    await open_accounts(client)
    await install(cluster, NEW)
    joined_before = await cluster.join(N4, N1, reads=OLD, may_fail=True)
    await client.bank.cluster.upgrade(timeout_s=10.0)
    with pytest.raises(BankError) as refused:
        await client.bank.cluster.add_node(N4, timeout_s=10.0)
    assert refused.value.reason == "PROGRAM_TOO_OLD"
    assert joined_before.running
    late = await cluster.join("n5", N1, reads=OLD, may_fail=True)
    await late.stopped.wait()
    assert isinstance(late.failure, JoinRefused)
    assert f"reads cluster versions up to {OLD}, and this cluster needs version {NEW}" in str(late.failure)


@pytest.mark.world(snapshot_every=4)
async def test_node_knows_the_version_again_from_its_snapshot_or_from_the_leader(cluster, client):
    """The newest snapshot is from before the raise at first, and from after it later."""
    await open_accounts(client)
    await install(cluster, NEW)
    await client.bank.cluster.upgrade(timeout_s=10.0)
    for _ in range(6):
        for name in cluster.node_ids:
            await cluster.hosts[name].kill()
        await cluster.start()
        await cluster.wait_until(lambda: versions(cluster) == {NEW})
        await pay(client)


async def test_node_that_starts_alone_says_that_the_version_was_raised(cluster, client):
    """Without a leader it does not know what is committed."""
    await open_accounts(client)
    await install(cluster, NEW)
    await client.bank.cluster.upgrade(timeout_s=10.0)
    for name in cluster.node_ids:
        await cluster.hosts[name].kill()
    await cluster.start(N1)
    assert (await client.bank.cluster.node_status(address_of(N1), timeout_s=10.0)).cluster_version == NEW


@pytest.mark.world(reads=NEW)
async def test_new_cluster_begins_with_the_newest_version(cluster, client):
    await cluster.wait_until(lambda: versions(cluster) == {NEW})
    await open_accounts(client)


@pytest.mark.world(reads=NEW)
async def test_old_and_new_programs_begin_a_cluster_together(cluster, client):
    """The first entry is the same on all nodes, so it cannot have the version."""
    for host in cluster.hosts.values():
        await host.kill()
        host.disk.wipe()
    cluster.hosts[N3].reads = OLD
    await cluster.start()
    await open_accounts(client)
    await trio.sleep(2 * ELECTION_TIMEOUT_S)
    assert versions(cluster) == {OLD}


async def test_call_that_the_leader_does_not_know_is_not_passed_on(cluster):
    [follower, _] = cluster.followers()
    await install(cluster, NEW, follower)
    leader = await cluster.wait_leader()
    answer = await (await cluster.dial(follower)).call(Method.UPGRADE_CLUSTER, b"")
    refusal = decode_refusal(answer.body)
    assert (refusal.reason, refusal.metadata["nodes"]) == ("PROGRAM_TOO_OLD", leader)


async def test_leader_with_an_old_program_stops_when_a_raise_is_committed(cluster, client):
    """It went back between the check and the commit."""
    await open_accounts(client)
    old, new = await cluster.wait_leader(), cluster.followers()
    await install(cluster, NEW, *new)
    await cluster.node(old).transfer_leadership(ELECTION_TIMEOUT_S, new[0])
    assert await cluster.wait_leader(other_than=old) == new[0]
    cluster.hosts[old].may_fail = True
    cluster.node(new[0]).replica.raft.raise_version(NEW)
    await cluster.node(new[0]).transfer_leadership(ELECTION_TIMEOUT_S, old)
    await cluster.hosts[old].stopped.wait()
    assert isinstance(cluster.hosts[old].failure, UnknownEntryVersion)
    await pay(client)
    cluster.hosts[old].reads = NEW
    await cluster.start(old)
    await cluster.wait_until(lambda: versions(cluster) == {NEW})


async def test_memo_is_refused_until_every_node_is_upgraded_and_the_version_is_raised(memos_are_new, cluster, client):
    """The refused id stays free. The memo is kept over a restart."""
    await open_accounts(client)

    async def pay_rent():
        return await client.move("a", "b", 1, tx_id="rent-3", memo="rent March", timeout_s=10.0)

    async def recorded():
        return await client.bank.get_transfer_status("rent-3", timeout_s=10.0)

    await install(cluster, NEW)
    assert await pay_rent() == Refused("CLUSTER_VERSION_TOO_LOW")
    assert await recorded() is None
    await client.bank.cluster.upgrade(timeout_s=10.0)
    assert isinstance(await pay_rent(), Moved)
    for name in cluster.node_ids:
        await cluster.hosts[name].kill()
    await cluster.start()
    assert (await recorded()).memo == "rent March"


async def test_follower_passes_no_new_field_to_a_leader_that_would_ignore_it(memos_are_new, cluster, client):
    await open_accounts(client)
    [follower, _] = cluster.followers()
    await install(cluster, NEW, follower)
    caller = await cluster.dial(follower)
    assert await reason(caller, *transfer_with_memo("rent")) == "CLUSTER_VERSION_TOO_LOW"


@pytest.mark.world(reads=NEW)
async def test_new_cluster_lets_a_write_with_a_new_field_retry_until_all_members_are_there(
    memos_are_new, cluster, client
):
    for host in cluster.hosts.values():
        await host.kill()
        host.disk.wipe()
    await cluster.start(N1, N2)
    caller = await cluster.dial(await cluster.wait_leader())
    assert await reason(caller, *transfer_with_memo("rent")) == "NO_LEADER"
    await cluster.start(N3)
    await cluster.wait_until(lambda: versions(cluster) == {NEW})
    await open_accounts(client)
    assert isinstance(await client.move("a", "b", 1, memo="rent", timeout_s=10.0), Moved)
