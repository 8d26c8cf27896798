"""Who gets in, who has to make room, and what a burst of connections does to those inside."""

import attrs
import pytest
import trio

from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import HandshakeRefused
from bankd.server.node.io.pool import CHECK_INTERVAL_S, PAUSE_S_MAX
from bankd.server.node.io.replies import CONGESTED_BYTES
from bankd.server.node.tasks.acceptor import HANDSHAKE_S, UNLISTED_PEERS_MAX
from bankd.server.process.descriptors import connection_limits
from bankd.server.process.logging_setup import LINES_PER_SECOND_MAX, TEXT_CHARS_MAX
from bankd.testing.in_process.world import CLUSTER, ELECTION_TIMEOUT_S
from bankd.types import LogIndex
from bankd.wire import client_codec as codec
from bankd.wire.call_table import ANSWER_BYTES
from bankd.wire.frames import FrameKind, encode_frame
from bankd.wire.hello import Hello, PeerRole, encode_hello
from bankd.wire.methods import Method
from bankd.wire.operator_calls import GetDigest
from tests.faults.in_process.harness.world import NODES, run_world
from tests.server.node.scenarios import in_world
from tests.server.node.tasks.helpers import ended, served

OPEN_FILES_MAX = 128
ROOM = connection_limits(OPEN_FILES_MAX, peers=len(NODES) - 1)
CALLS_MAX = CONGESTED_BYTES // ANSWER_BYTES + 100  # more than a connection may have in progress
N1, N2 = NODES[:2]
FAR = codec.encode_request(GetDigest(LogIndex(10**6)))  # a digest at this index waits for its answer


async def connect_silently(world, node_id, count):
    return [await world.connect(node_id) for _ in range(count)]


def peer_hello(world, node_id):
    theirs = world.node(node_id).identity
    newest = CLUSTER_VERSION_NEWEST
    return Hello(PeerRole.PEER, CLUSTER, theirs.cluster_id, node_id, theirs.directory_id, cluster_version_max=newest)


@in_world()
async def test_silent_connections_beyond_their_bound_close_the_oldest_of_them(world):  # N09
    for host in world.hosts.values():
        host.open_files_max = OPEN_FILES_MAX
    await world.start("n1")
    silent = await connect_silently(world, N1, ROOM.handshaking)
    await world.pause()
    assert not any([await ended(caller) for caller in silent])
    silent += await connect_silently(world, N1, 3)
    await trio.sleep(
        PAUSE_S_MAX + CHECK_INTERVAL_S
    )  # The node first waits for them to finish, but not for HANDSHAKE_S.
    assert [await ended(caller) for caller in silent] == [True] * 3 + [False] * ROOM.handshaking


@in_world()
async def test_more_clients_than_places_for_handshakes_connect_at_once_and_none_is_dropped(world):  # N09
    """Each takes a while to send its Hello. Together they take longer than a flood may pause the node."""
    for host in world.hosts.values():
        host.open_files_max = 400
    await world.start("n1")
    room = connection_limits(400, peers=len(NODES) - 1)

    async def greet(caller, delay_s):
        await trio.sleep(delay_s)
        await caller.stream.send_all(encode_hello(Hello(PeerRole.CLIENT, CLUSTER)))
        assert (await caller.receive()).kind is FrameKind.HELLO

    async with trio.open_nursery() as nursery:
        for number in range(2 * room.handshaking):
            nursery.start_soon(greet, await world.connect(N1), 1.5 if number < room.handshaking else 3.0)


@in_world()
async def test_lasting_flood_delays_a_client_only_at_first(world):  # N09
    for host in world.hosts.values():
        host.open_files_max = OPEN_FILES_MAX
    await world.start("n1")
    for limit_s in (PAUSE_S_MAX + 0.5, *[0.5] * 5):
        await connect_silently(world, N1, 3 * ROOM.handshaking)
        with trio.fail_after(limit_s):
            await world.dial(N1)
        await trio.sleep(CHECK_INTERVAL_S)


@in_world()
async def test_hello_that_trickles_in_is_cut_off_like_one_that_never_comes(world):  # N09
    """Each byte comes long before the connection counts as silent."""
    await world.start("n1")
    slow = await world.connect(N1)
    for byte in encode_hello(Hello(PeerRole.CLIENT, CLUSTER)):
        await slow.stream.send_all(bytes((byte,)))
        await trio.sleep(HANDSHAKE_S / 10)
        if await ended(slow):
            return
    raise AssertionError("it was heard to its end")


@pytest.mark.clusters
@in_world()
async def test_client_and_peers_get_in_through_a_flood_of_silent_connections(world):  # N09
    for host in world.hosts.values():
        host.open_files_max = OPEN_FILES_MAX
    await world.start()
    leader = await world.wait_leader()
    follower = world.followers()[0]
    for node_id in (leader, follower):
        await connect_silently(world, node_id, 50)
    world.network.cut(follower)
    await world.pause()
    await connect_silently(world, leader, 50)
    world.network.heal(follower)
    await connect_silently(world, follower, 50)
    await trio.sleep(3 * ELECTION_TIMEOUT_S)
    assert world.node(leader).links[follower].connected
    assert world.node(follower).links[leader].connected
    assert await served(await world.dial(leader))


@in_world()
async def test_idle_client_is_closed_for_a_new_one_and_one_that_waits_for_an_answer_is_not(world):  # N09
    for host in world.hosts.values():
        host.open_files_max = OPEN_FILES_MAX
    await world.start("n1")
    busy = [await world.dial(N1) for _ in range(ROOM.clients - 1)]
    for caller in busy:
        await caller.send(Method.GET_DIGEST, FAR)
    idle = await world.dial(N1)
    await world.pause()
    newcomer = await world.dial(N1)
    assert (await idle.receive()).kind is FrameKind.GOAWAY
    assert await ended(idle)
    await newcomer.send(Method.GET_DIGEST, FAR)
    await world.pause()
    with pytest.raises(HandshakeRefused) as refused:
        await world.dial(N1)
    assert refused.value.refusal.reason == "TOO_MANY_CONNECTIONS"
    assert refused.value.refusal.retry_after_ms > 0
    assert not any([await ended(caller) for caller in busy])


@pytest.mark.slow
@in_world()
async def test_peers_get_in_while_busy_clients_fill_the_node(world):  # N09
    for host in world.hosts.values():
        host.open_files_max = OPEN_FILES_MAX
    await world.start("n1")
    for _ in range(ROOM.clients):
        await (await world.dial(N1)).send(Method.GET_DIGEST, FAR)
    await world.pause()
    await world.start("n2")
    await world.wait_leader()


@pytest.mark.slow
@in_world()
async def test_connections_of_nodes_that_say_they_were_added_are_bounded(world):  # B1
    """In plain text anyone can say so."""
    await world.start()
    leader = await world.wait_leader()
    view = world.node(leader).hello()
    newcomers = [
        attrs.evolve(view, node_id=f"new{number}", configuration_index=view.configuration_index + 1)
        for number in range(UNLISTED_PEERS_MAX + 1)
    ]
    for hello in newcomers[:-1]:
        assert not await ended(await world.dial(leader, hello))
    with pytest.raises(HandshakeRefused) as refused:
        await world.dial(leader, newcomers[-1])
    assert refused.value.refusal.reason == "TOO_MANY_CONNECTIONS"
    await world.dial(leader, newcomers[0])  # in place of its own connection
    follower = world.followers()[0]
    await world.hosts[follower].shut_down()
    await world.start(follower)
    await world.wait_until(lambda: world.node(follower).links[leader].connected)


@pytest.mark.slow
@in_world()
async def test_peer_that_falls_silent_loses_its_connection_and_one_that_pings_keeps_it(world):  # N06
    await world.start("n1", "n2")
    hello = peer_hello(world, N2)
    await world.crash(N2)
    caller = await world.dial(N1, hello)
    for _ in range(20):
        await caller.stream.send_all(encode_frame(FrameKind.PING, Method.NONE, 0))
        assert (await caller.receive()).kind is FrameKind.PONG
        await trio.sleep(ELECTION_TIMEOUT_S / 2)
    with trio.fail_after(4 * ELECTION_TIMEOUT_S), pytest.raises(trio.EndOfChannel):
        await caller.receive()


@in_world()
async def test_peer_that_sends_a_trace_without_being_asked_ends_its_connection_and_not_the_node(world):
    await world.start("n1", "n2")
    hello = peer_hello(world, N2)
    await world.crash(N2)
    caller = await world.dial(N1, hello)
    world.node(N1).receiver.fair_queue.post("another", lambda: None)  # so the frame waits in the fair queue
    await caller.stream.send_all(encode_frame(FrameKind.TRACE, Method.NONE, 1))
    await trio.sleep(0.1)
    assert await ended(caller)
    assert await served(await world.dial(N1))


@pytest.mark.slow
def test_hello_can_neither_forge_a_line_in_the_log_nor_fill_it(caplog):
    async def scenario(world):
        await world.start("n1")
        forged = Hello(PeerRole.PEER, "other\nERROR disk_failed", node_id="n2\nERROR disk_failed" + "x" * 2000)
        caplog.clear()
        for _ in range(10 * LINES_PER_SECOND_MAX):
            with pytest.raises(HandshakeRefused):
                await world.dial(N1, forged)

    run_world(scenario)
    lines = [message for message in caplog.messages if message.startswith("handshake_refused")]
    assert 0 < len(lines) <= LINES_PER_SECOND_MAX
    assert not any("\n" in line or len(line) > 3 * TEXT_CHARS_MAX for line in lines)
