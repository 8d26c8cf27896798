"""Nodes find each other by gossip, notice who is gone, and say so to links, clients and operators."""

import attrs
import pytest
import trio

from bankd.core.gossip.messages import Ack, Claim, GossipMessage, MemberRole, MemberState, PingRequest
from bankd.core.gossip.options import SECOND
from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.errors import HandshakeRefused, JoinRefused
from bankd.server.node.replica_driver.loop import monotonic_ns
from bankd.server.node.replica_driver.view import mesh_status, node_status
from bankd.simulator.history.records import Opened
from bankd.testing.in_process.world import CLUSTER, ELECTION_TIMEOUT_S
from bankd.types import LINEARIZABLE, ClusterId, DirectoryId, NodeId, Stale
from bankd.wire import client_codec as codec
from bankd.wire.frames import FrameKind, encode_frame
from bankd.wire.hello import Endpoint, Hello, PeerRole
from bankd.wire.methods import Method
from bankd.wire.peers.gossip_codec import encode_gossip_message
from bankd.wire.refusal_codec import decode_refusal

N4 = NodeId("n4")
NOTICED_S = 30.0  # far more than the mesh needs
AT_ONCE_S = 2.0


def state_at(node, member):
    known = node.mesh.members.get(NodeId(member))
    return None if known is None else known.claim.state


async def wait_held(cluster, member, state, *, within_s=NOTICED_S):
    """Until all nodes that run, except the member itself, hold it to be in this state."""
    await cluster.wait_until(
        lambda: all(state_at(node, member) is state for node in cluster.running() if node.identity.node_id != member),
        within_s=within_s,
    )


@pytest.mark.faults
async def test_node_that_died_is_noticed_and_noticed_when_it_is_back(cluster, faults):  # G01, G02
    """A member that a node has not met since its own start is shown as unseen."""
    dead, restarted = cluster.followers()
    await faults.kill(dead)
    await wait_held(cluster, dead, MemberState.DEAD)
    status = node_status(cluster.node(cluster.leaders()[0]))
    assert [member.mesh_state for member in status.members if member.node_id == dead] == ["dead"]
    await faults.kill(restarted)
    await cluster.start(restarted)
    await cluster.wait_until(lambda: len(cluster.node(restarted).mesh.members) == 2, within_s=NOTICED_S)
    shown = {member.node_id: (member.state, member.role) for member in mesh_status(cluster.node(restarted)).members}
    assert shown == dict.fromkeys(cluster.node_ids, ("alive", "voter")) | {dead: ("unseen", "voter")}
    await cluster.start(dead)
    await wait_held(cluster, dead, MemberState.ALIVE)


@pytest.mark.slow
async def test_node_that_ends_in_order_says_so(cluster):
    gone = cluster.followers()[0]
    await cluster.hosts[gone].shut_down()
    await wait_held(cluster, gone, MemberState.LEFT, within_s=AT_ONCE_S)


@pytest.mark.faults
@pytest.mark.parametrize("stop", ["freeze", "keep_busy"])
async def test_node_that_was_stopped_for_a_moment_suspects_no_other(cluster, faults, stop):  # P05, G03
    slow = cluster.followers()[0]
    for _ in range(2):
        getattr(faults, stop)(slow)
        await trio.sleep(2.0)
        await faults.thaw()
        for _ in range(50):
            await trio.sleep(0.05)
            states = {state_at(node, other) for node in cluster.running() for other in cluster.node_ids}
            assert not states & {MemberState.DEAD, MemberState.LEFT}


@pytest.mark.faults
async def test_member_that_is_asked_to_ask_answers_in_time_when_no_node_answered_it(cluster, faults):
    """Otherwise the one that asked would take itself for the slow one."""
    dead, helper = cluster.followers()
    await faults.kill(dead)
    asker = await cluster.dial(helper, hello_of(cluster))
    claims = (claim("n4", 4), cluster.node(helper).mesh.members[dead].claim)
    overdue_ns = 0
    for sequence in range(5):
        await asker.stream.send_all(message(cluster, *claims, body=PingRequest(sequence, dead)))
        for _ in range(30):
            await trio.sleep(0.01)
            overdue_ns = max(overdue_ns, monotonic_ns() - cluster.node(helper).mesh.due_ns)
    assert overdue_ns < 0.02 * SECOND


async def move(cluster, moved, address=None):
    """Have a node listen on another port of its host, of which only its own configuration tells;
    return when it is found.
    """
    host = cluster.hosts[moved]
    await host.shut_down()
    address = address or f"{moved}:2"
    bootstrap = {**host.config.cluster.bootstrap, moved: address}
    host.config = attrs.evolve(
        host.config,
        listen=attrs.evolve(host.config.listen, address=address, advertise=address),
        cluster=attrs.evolve(host.config.cluster, bootstrap=bootstrap),
    )
    await cluster.start(moved)

    def is_found_by(node):
        return node.links[moved].connected and Endpoint(moved, address) in node.hello().endpoints

    others = [node for node in cluster.running() if node.identity.node_id != moved]
    await cluster.wait_until(lambda: all(map(is_found_by, others)))


@pytest.mark.faults
async def test_client_that_stayed_with_one_node_survives_its_end_though_all_others_have_moved(cluster, faults):
    leader = await cluster.wait_leader()
    client = cluster.make_client(leader)
    async with client:
        assert isinstance(await client.open("a"), Opened)
        for moved in cluster.followers():
            await move(cluster, moved)
        await trio.sleep(AT_ONCE_S)
        assert cluster.leaders() == [leader]
        assert cluster.network.dials_by("c1") == 1
        cluster.lost.add(leader)
        await faults.lose_power(leader)
        assert isinstance(await client.open("b", timeout_s=10.0), Opened)


# Joining


@pytest.mark.faults
async def test_node_joins_by_one_seed_and_waits_to_be_added(cluster):
    """Clients that know only this node are told where the members are."""
    seed = cluster.followers()[0]
    host = await cluster.join("n4", seed)
    assert host.node.identity.cluster_id == cluster.node(seed).identity.cluster_id
    await wait_held(cluster, "n4", MemberState.ALIVE, within_s=AT_ONCE_S)
    await cluster.wait_until(lambda: len(host.node.mesh.members) == 4, within_s=AT_ONCE_S)
    assert cluster.node(seed).mesh.members[N4].claim.role is MemberRole.OBSERVER
    await trio.sleep(3 * ELECTION_TIMEOUT_S)
    status = node_status(host.node)
    assert (status.role, status.term, status.last_index) == ("observer", 0, 0)
    assert [member.node_id for member in status.members] == list(cluster.node_ids)
    async with cluster.client(N4) as client:
        assert isinstance(await client.open("a", 100), Opened)
    caller = await cluster.dial(N4)
    for mode, reason in ((LINEARIZABLE, "NO_LEADER"), (Stale(), "NO_STATE")):
        frame = await caller.call(Method.GET_BALANCE, codec.encode_get_balance("a", mode))
        assert decode_refusal(frame.body).reason == reason


@pytest.mark.faults
async def test_node_that_joined_starts_again_without_a_seed_and_says_that_it_finds_none(cluster, faults, caplog):
    host = await cluster.join("n4", cluster.node_ids[0])
    identity = host.node.identity
    await host.kill()
    faults.partition("n4", cluster.node_ids)
    await cluster.start_host(host)
    assert host.node.identity == identity
    unreachable = "mesh_unreachable address=n1:1 why="
    await cluster.wait_until(lambda: any(line.startswith(unreachable) for line in caplog.messages), within_s=NOTICED_S)
    faults.heal()
    await wait_held(cluster, "n4", MemberState.ALIVE)


@pytest.mark.faults
async def test_node_that_finds_no_seed_waits_for_one_and_may_be_ended(cluster, faults):
    faults.partition("n4", cluster.node_ids)
    with trio.move_on_after(5.0):
        await cluster.join("n4", *cluster.node_ids)
    host = cluster.joiners[N4]
    assert (host.running, host.down) == (False, False)
    await host.shut_down()
    assert host.failure is None


@pytest.mark.faults
# G04, D09.
async def test_node_with_the_name_of_another_is_refused_with_a_reason_and_creates_no_data_directory(cluster, faults):
    await cluster.join("n4", cluster.node_ids[0])
    await wait_held(cluster, "n4", MemberState.ALIVE, within_s=AT_ONCE_S)
    member = cluster.followers()[0]
    await faults.kill(member)
    await wait_held(cluster, member, MemberState.DEAD)
    for name, reason in (
        ("n4", "another node 'n4' is alive, at n4:1"),
        (member, "has another data directory than it had"),
    ):
        second = await cluster.join(name, cluster.leaders()[0], may_fail=True)
        assert isinstance(second.failure, JoinRefused)
        assert reason in str(second.failure)
        assert not any(path.name == "META" for path in second.disk.copy())


# Messages that are not believed


def hello_of(world, name="n4", directory_id=4):
    cluster_id = world.running()[0].identity.cluster_id
    return Hello(
        PeerRole.MESH,
        CLUSTER,
        cluster_id,
        NodeId(name),
        DirectoryId(directory_id),
        cluster_version_max=CLUSTER_VERSION_FLOOR,
    )


def message(world, *claims, cluster_id=None, body=Ack(1)):  # noqa: B008 (frozen)
    known_id = world.running()[0].identity.cluster_id
    told = GossipMessage(known_id if cluster_id is None else ClusterId(cluster_id), claims[0].node_id, claims, body)
    return encode_frame(FrameKind.ITEM, Method.MESH, 0, encode_gossip_message(told))


def claim(name, directory_id, state=MemberState.ALIVE, incarnation=1):
    return Claim(NodeId(name), DirectoryId(directory_id), incarnation, f"{name}:1", state, MemberRole.OBSERVER)


@pytest.mark.slow
async def test_false_gossip_message_is_ignored_and_closes_its_connection(cluster):  # G04
    """One in the name of another node, and one that says nothing."""
    reader, slandered = cluster.node_ids[:2]
    false = claim(slandered, cluster.node(slandered).identity.directory_id, MemberState.LEFT, incarnation=99)
    for frame in (message(cluster, false), encode_frame(FrameKind.ITEM, Method.MESH, 0, b"\xff" * 100)):
        caller = await cluster.dial(reader, hello_of(cluster))
        await caller.stream.send_all(frame)
        with trio.fail_after(AT_ONCE_S), pytest.raises(trio.EndOfChannel):
            await caller.receive()
        assert state_at(cluster.node(reader), slandered) is MemberState.ALIVE


@pytest.mark.slow
async def test_gossip_messages_of_another_cluster_or_an_earlier_data_directory_change_nothing(cluster):  # N10, G04
    reader = cluster.node_ids[0]
    await cluster.join("n4", reader)
    await wait_held(cluster, "n4", MemberState.ALIVE, within_s=AT_ONCE_S)
    before = cluster.node(reader).mesh.members[N4].claim
    with pytest.raises(HandshakeRefused):
        await cluster.dial(reader, hello_of(cluster, directory_id=before.directory_id - 1))
    caller = await cluster.dial(reader, hello_of(cluster, "n5"))
    await caller.stream.send_all(message(cluster, claim("n5", 4), cluster_id=7))
    await caller.stream.send_all(message(cluster, claim("n5", 4), claim("n4", before.directory_id - 1)))
    await trio.sleep(0.1)
    assert cluster.node(reader).mesh.members[N4].claim.directory_id == before.directory_id


@pytest.mark.faults
@pytest.mark.parametrize("spelling", ["n3:1", "alias:1"])
async def test_node_at_the_address_of_a_member_that_is_down_keeps_its_links(cluster, caplog, spelling):
    await cluster.hosts["n3"].kill()
    await move(cluster, "n2", spelling)
    cluster.network.listeners[cluster.hosts["n3"].config.listen.address] = cluster.network.listeners[spelling]
    await trio.sleep(5)
    with caplog.at_level("INFO", "bankd.node.links"):
        caplog.clear()
        await trio.sleep(5)
    assert "peer_connected" not in caplog.text
    assert {cluster.node(name).replica.raft.leader_id for name in ("n1", "n2")} in ({"n1"}, {"n2"})
    await move(cluster, "n2")
    await cluster.start("n3")


@pytest.mark.faults
async def test_members_that_have_all_moved_find_each_other_after_a_power_failure(cluster, faults):
    """Each file has only the new address of its own node."""
    for moved in cluster.node_ids:
        await move(cluster, moved)
        await trio.sleep(1)
    await faults.lose_power(*cluster.node_ids)
    await cluster.start("n1", "n2")
    await cluster.wait_leader()
    await cluster.wait_until(lambda: "n2" in cluster.node("n1").mesh.members)
    await cluster.start("n3")
