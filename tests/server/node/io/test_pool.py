"""The rounds: who is closed because it takes nothing, says nothing, or takes the least when all take too little."""

import math
from contextlib import ExitStack, asynccontextmanager

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from bankd.server.node.io.pool import (
    BUFFERS_SHARES,
    CLIENT_IDLE_CHECKS_MAX,
    PAUSE_S_MAX,
    PAUSE_S_PER_CLIENT,
    STALLED_CHECKS_MAX,
    Connections,
    timeout_paused,
)
from bankd.server.node.io.sender import UNCOUNTED_BYTES, FrameSender
from bankd.server.process.descriptors import ConnectionLimits
from bankd.testing.in_process.network import WINDOW_BYTES, make_pair
from bankd.types import NodeId
from bankd.wire.frames import FRAME_BYTES_MAX, FrameDecoder, FrameKind, encode_frame
from bankd.wire.hello import PeerRole
from bankd.wire.methods import Method

UNIT = UNCOUNTED_BYTES  # smaller buffers are not counted
IDLE_CHECKS_MAX = 3
MESH_MAX = 2


@attrs.define(eq=False)
class FakeConnection:
    sender: FrameSender
    peer: NodeId | None = None
    in_mesh: bool = False
    heard: bool = True
    idle_checks: int = 0
    decoder: FrameDecoder = attrs.field(factory=lambda: FrameDecoder(FRAME_BYTES_MAX))
    has_rights: bool = True
    request_bytes: int = 0

    @property
    def is_client(self):
        return self.peer is None

    @property
    def is_busy(self):
        return self.sender.busy

    @property
    def role(self):
        return PeerRole.MESH if self.in_mesh else PeerRole.PEER if self.peer else PeerRole.CLIENT


async def never():
    await trio.sleep_forever()


@asynccontextmanager
async def connections_of(*peers, in_mesh=False):
    """Every peer takes what is sent, until the test has it `owe`."""
    connections = Connections(
        ConnectionLimits(8, 8, mesh=MESH_MAX), peer_idle_checks_max=IDLE_CHECKS_MAX, is_member="n2".__eq__
    )
    fakes = [FakeConnection(FrameSender(make_pair()[0], bytes_max=10**6), peer, in_mesh) for peer in peers]
    async with trio.open_nursery() as nursery:
        for fake in fakes:
            nursery.start_soon(fake.sender.run)
            connections.add(fake)
        yield connections, fakes
        nursery.cancel_scope.cancel()


async def owe(fake, size):
    """Have so many bytes wait for a connection that takes none."""
    fake.sender.transport._unread = WINDOW_BYTES
    fake.sender.push(bytes(size))
    fake.sender.flush()
    await wait_all_tasks_blocked()


def closed(fakes):
    return [fake.sender.closed for fake in fakes]


async def test_connection_that_does_not_read_is_closed_and_an_idle_one_is_not():  # N07
    async with connections_of(None, None) as (connections, fakes):
        await owe(fakes[0], 1)
        for _ in range(STALLED_CHECKS_MAX):
            assert closed(fakes) == [False, False]
            fakes[0].heard = True
            connections.close_dead()
        assert closed(fakes) == [True, False]


async def test_client_that_says_nothing_for_long_is_asked_to_connect_again_later():  # N09
    async with connections_of(None, None) as (connections, fakes):
        for _ in range(CLIENT_IDLE_CHECKS_MAX + 1):
            fakes[0].heard = True
            connections.close_dead()
        assert list(connections) == fakes
        connections.close_dead()
        assert list(connections) == fakes[:1]


def full_of(connections, *callers):
    """Fill all places for clients. A caller with an exclamation mark waits for an answer."""
    clients = [FakeConnection(FrameSender(make_pair()[0], bytes_max=10**6, caller=name[0])) for name in callers]
    for name, client in zip(callers, clients, strict=True):
        client.sender.expected_bytes = name.count("!")
        connections.add(client)
    return clients


@pytest.mark.parametrize(
    ("callers", "newcomer", "replaced"),
    [
        ("a a a a b b b c", "d", 0),  # the first idle one of the caller that has the most
        ("a! a! a! a! b b b! c", "d", 4),  # an idle one, if there is any
        ("a! a! a! a! a! a! a! b!", "b", 0),  # a busy one only of a caller that keeps others out
        ("a! a! a! a! b! b! b! b!", "b", None),
        ("a! a! a! a! b! b! b! b!", "a", None),
        ("a! a! a! a! b! b! b! b!", "c", 0),
    ],
)
async def test_which_client_is_closed_immediately_when_there_is_no_room(callers, newcomer, replaced):  # N09
    async with connections_of() as (connections, _):
        clients = full_of(connections, *callers.split())
        assert connections.make_room_for_client(newcomer) is (replaced is not None)
        left = set(connections)
        assert [number for number, client in enumerate(clients) if client not in left] == (
            [] if replaced is None else [replaced]
        )


async def test_flood_of_handshakes_from_one_host_keeps_no_other_host_out():  # N09
    async with connections_of() as (connections, _), trio.open_nursery() as nursery:
        scopes = []

        async def handshake(host):
            with connections.handshaking(1000, host) as scope:
                scopes.append(scope)
                await never()

        for host in ("member", *["flood"] * 20):
            nursery.start_soon(handshake, host)
            await wait_all_tasks_blocked()
        assert [scope.cancelled_caught for scope in scopes] == [False, *[True] * 13, *[False] * 7]
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("has_rights", [True, False])
async def test_only_a_client_with_rights_lets_the_node_wait_longer_for_handshakes(has_rights, autojump_clock):  # N09
    async with connections_of() as (connections, _):
        with ExitStack() as handshakes:
            for _ in range(8):
                handshakes.enter_context(connections.handshaking(1000, "host"))
            await connections.wait_room_for_handshake()
            connections.add(FakeConnection(FrameSender(make_pair()[0], bytes_max=10**6), has_rights=has_rights))
            await connections.wait_room_for_handshake()
    assert trio.current_time() == pytest.approx(PAUSE_S_MAX + has_rights * PAUSE_S_PER_CLIENT)


async def test_handshake_that_waits_for_this_node_is_not_replaced():
    async with connections_of() as (connections, _), trio.open_nursery() as nursery:
        scopes = []

        async def handshake():
            with connections.handshaking(1000, "host") as scope:
                scopes.append(scope)
                if len(scopes) != 3:
                    scope.deadline = math.inf
                await never()

        for _ in range(10):
            nursery.start_soon(handshake)
            await wait_all_tasks_blocked()
        assert [scope.cancelled_caught for scope in scopes] == [*[False] * 2, True, *[False] * 6, True]
        nursery.cancel_scope.cancel()


async def test_other_side_of_a_handshake_has_its_whole_time_however_long_this_node_takes(autojump_clock):
    with trio.move_on_after(5) as place:
        await trio.sleep(2)
        with timeout_paused(place):
            await trio.sleep(60)
        await trio.sleep(60)
    assert trio.current_time() == 65


async def test_silent_peer_is_closed_and_a_silent_client_is_not():  # N06
    async with connections_of(None, "n2", "n3") as (connections, fakes):
        for _ in range(IDLE_CHECKS_MAX + 1):
            assert closed(fakes) == [False, False, False]
            connections.close_dead()
            fakes[2].heard = True
        connections.close_dead()
        assert closed(fakes) == [False, True, False]


def begin_frame(fake, size, kind=FrameKind.REQUEST):
    """Let all but the last byte of a frame arrive."""
    fake.decoder.feed(encode_frame(kind, 1, 1, bytes(size))[:-1])
    fake.sender.on_growth()


async def test_connection_with_the_fullest_outbox_closes_as_soon_as_the_sum_passes_its_limit():  # N07
    async with connections_of(None, None, None, None) as (connections, fakes):
        connections.fit_memory(20 * UNIT // BUFFERS_SHARES)
        for fake, units in zip(fakes, [4, 12, 2], strict=False):
            await owe(fake, units * UNIT)
        assert closed(fakes) == [False] * 4
        await owe(fakes[3], 10 * UNIT)
        assert closed(fakes) == [False, True, False, False]


async def test_answers_that_the_kernel_takes_cost_no_connection():
    async with connections_of(None, None) as (connections, fakes):
        connections.fit_memory(3 * UNIT // BUFFERS_SHARES)
        for fake in fakes:
            fake.sender.push(bytes(2 * UNIT))
        assert closed(fakes) == [False, False]


async def test_unfinished_frames_count_like_unread_answers():  # N08
    """A client loses only its request. A member loses nothing, and a node that only says it is one its connection."""
    async with connections_of(None, "n2", "n9") as (connections, fakes):
        connections.fit_memory(10 * UNIT // BUFFERS_SHARES)
        for fake in fakes:
            begin_frame(fake, 11 * UNIT)
        assert closed(fakes) == [False, False, True]
        assert [fake.decoder.holds_large_frame for fake in fakes[:2]] == [False, True]


@pytest.mark.parametrize(("silent", "dropped"), [(None, 1), (2, 2)])
async def test_room_is_taken_from_a_silent_connection_or_else_from_the_caller_that_holds_most(silent, dropped):
    async with connections_of() as (connections, _):
        connections.fit_memory(20 * UNIT // BUFFERS_SHARES)
        clients = full_of(connections, "a", "a", "b")
        for number, units in enumerate([6, 7, 8]):
            clients[number].idle_checks = int(number == silent)
            begin_frame(clients[number], units * UNIT)
        assert [number for number, one in enumerate(clients) if not one.decoder.holds_large_frame] == [dropped]


async def test_client_without_rights_is_closed_for_unread_answers_and_for_a_large_frame_that_is_no_request():
    async with connections_of(None, None, None) as (_, fakes):
        for fake in fakes:
            fake.has_rights = False
        await owe(fakes[0], UNIT)
        await owe(fakes[1], UNIT + 1)
        begin_frame(fakes[2], 2 * UNIT, FrameKind.PING)
        assert closed(fakes) == [False, True, True]


async def test_clients_without_rights_give_way_first_and_replace_no_busy_client():  # N09
    async with connections_of() as (connections, _):
        clients = full_of(connections, *["a!", "a!", "a!", "a!", "a!", "x!", "y!", "y!"])
        for untrusted in clients[5:]:
            untrusted.has_rights = False
        connections.close_dead()
        for replaced in (6, 5, 7):
            assert not clients[replaced].sender.closed
            assert connections.make_room_for_client("a")
            assert clients[replaced].sender.closed
            full_of(connections, "a!")
        assert not connections.make_room_for_client("z", has_rights=False)


async def test_gossip_connection_beyond_the_limit_replaces_the_one_idle_the_longest():
    async with connections_of("n2", "n3", in_mesh=True) as (connections, fakes):
        for _ in range(2):  # the first reads from all, which are new
            fakes[0].heard = True
            connections.close_dead()
        newcomer = FakeConnection(FrameSender(make_pair()[0], bytes_max=10**6), "n4", in_mesh=True)
        connections.add(newcomer)
        assert closed([*fakes, newcomer]) == [False, True, False]
        assert list(connections) == [fakes[0], newcomer]


@attrs.define
class UsedKeys:
    """A TLS session that has carried much."""

    sent: bytes = b""
    needs_new_keys: bool = True
    worn_out: bool = False

    def send(self, data):
        self.sent += data
        return data


async def test_client_connects_again_long_before_its_keys_are_used_up():
    async with connections_of(None, NodeId("n2")) as (connections, fakes):
        client, peer = keys = [UsedKeys(), UsedKeys()]
        for fake, used in zip(fakes, keys, strict=True):
            fake.sender.tls = used
        connections.close_dead()
        assert client.sent == encode_frame(FrameKind.GOAWAY, Method.NONE, 0)
        assert peer.sent == b"", "it dials again by itself"
        assert closed(fakes) == [False, False]
        client.worn_out = peer.worn_out = True
        connections.close_dead()
        assert closed(fakes) == [True, True]
