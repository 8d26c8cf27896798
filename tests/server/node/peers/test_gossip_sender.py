"""Messages on their way to addresses where the other side is spoken by hand, over streams in memory."""

from contextlib import suppress

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from bankd.core.gossip.messages import (
    INCARNATION_MAX,
    LABELS_MAX,
    MEMBERS_MAX,
    Ack,
    Claim,
    Envelope,
    GossipMessage,
    MemberRole,
    MemberState,
)
from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.server.node.io.environment import system_environment
from bankd.server.node.io.receiver import Receiver
from bankd.server.node.peers.gossip_sender import MESSAGES_WAITING_MAX, PONG_TIMEOUT_S, GossipSender
from bankd.testing.in_process.network import MemoryPoller, make_pair
from bankd.wire.frames import FRAME_BYTES_MAX, FrameDecoder, FrameKind, encode_frame
from bankd.wire.hello import Hello, PeerRole, encode_hello
from bankd.wire.methods import Method
from bankd.wire.peers.gossip_codec import decode_gossip_message
from bankd.wire.peers.raft_codec import COUNTER_MAX
from tests.server.node.peers.helpers import new_known_peers

CLUSTER_ID = 1
LINES_MAX = 2
KEPT_S = 10.0
ME = Claim("n1", 1, 1, "n1:1", MemberState.ALIVE, MemberRole.VOTER)


def hello_of(name, role=PeerRole.PEER):
    return Hello(role, "test", CLUSTER_ID, name, 1, cluster_version_max=CLUSTER_VERSION_FLOOR)


class Neighbours:
    """The node at an address has the name of its host; `away` ones refuse, and `mute` ones never greet."""

    def __init__(self):
        self.away = set()
        self.mute = set()
        self.dialled = []
        self._streams = {}
        self._decoders = {}
        self.receiver = Receiver(MemoryPoller(), submit=None)
        self.gossip_sender = GossipSender(
            environment=attrs.evolve(system_environment(), connect=self._connect),
            receiver=self.receiver,
            known=new_known_peers().last_start,
            hello=lambda: hello_of("n1", PeerRole.MESH),
            hello_refused=lambda refusal, ours: None,
            is_waiting=lambda: False,
            connections_max=LINES_MAX,
            kept_s=KEPT_S,
        )

    async def _connect(self, address):
        self.dialled.append(address)
        if address in self.away:
            raise ConnectionRefusedError(address)
        ours, theirs = make_pair()
        self._streams[address], self._decoders[address] = theirs, FrameDecoder(FRAME_BYTES_MAX)
        if address not in self.mute:
            await theirs.send_all(encode_hello(hello_of(address.partition(":")[0])))
        return ours

    def send(self, address, sequence, to=None, claims=(ME,)):
        message = GossipMessage(CLUSTER_ID, ME.node_id, claims, Ack(sequence))
        self.gossip_sender.send(Envelope(address, None if to is None else to, message))

    async def received(self, address):
        """The numbers of the messages that came since the last look; a ping among them is answered."""
        await wait_all_tasks_blocked()
        numbers = []
        with trio.move_on_after(0.001):
            async for frame in self._frames(address):
                if frame.kind is FrameKind.PING:
                    with suppress(trio.BrokenResourceError):  # it had nothing more to send, and has left
                        await self._streams[address].send_all(encode_frame(FrameKind.PONG, Method.NONE, 0))
                elif frame.kind is FrameKind.ITEM:
                    message = decode_gossip_message(frame.body)
                    numbers.append(message.body.sequence)
        return numbers

    async def _frames(self, address):
        """Until the connection ends."""
        with suppress(trio.BrokenResourceError):
            while data := await self._streams[address].receive_some():
                for frame in self._decoders[address].feed(data):
                    yield frame

    async def is_closed(self, address):
        with trio.move_on_after(0.001):
            async for _ in self._frames(address):
                pass
            return True
        return False


@pytest.fixture
async def neighbours(nursery):
    neighbours = Neighbours()
    nursery.start_soon(neighbours.receiver.run)
    neighbours.gossip_sender.begin(nursery)
    return neighbours


async def test_messages_to_one_address_share_a_connection(autojump_clock, neighbours):
    neighbours.send("n2:1", 1)
    neighbours.send("n2:1", 2)
    assert await neighbours.received("n2:1") == [1, 2]
    neighbours.send("n2:1", 3)
    assert await neighbours.received("n2:1") == [3]
    assert neighbours.dialled == ["n2:1"]


async def test_message_for_another_node_than_the_one_that_answers_is_dropped(autojump_clock, neighbours):
    neighbours.send("n2:1", 1, to="n3")
    neighbours.send("n2:1", 2, to="n2")
    assert await neighbours.received("n2:1") == [2]
    neighbours.send("n2:1", 3, to="n3")
    neighbours.send("n2:1", 4)
    assert await neighbours.received("n2:1") == [4]


async def test_messages_that_wait_for_a_handshake_are_bounded_and_so_is_the_wait(autojump_clock, neighbours):  # B1
    neighbours.mute.add("n2:1")
    for number in range(10 * MESSAGES_WAITING_MAX):
        neighbours.send("n2:1", number)
    await wait_all_tasks_blocked()
    (line,) = neighbours.gossip_sender._connections.values()
    assert len(line._waiting) == MESSAGES_WAITING_MAX
    await trio.sleep(PONG_TIMEOUT_S)
    assert await neighbours.is_closed("n2:1")


def largest_claim(number):
    labels = tuple((f"{place:02}" + "k" * 62, "v" * 64) for place in range(LABELS_MAX))
    name, address, state = f"{number:064}", f"{'h' * 253}:65535", MemberState.SUSPECT
    counters = COUNTER_MAX, COUNTER_MAX
    return Claim(
        name, 2**64 - 1, INCARNATION_MAX, address, state, ME.role, *counters, bytes(16), "v" * 64, labels, name
    )


@pytest.mark.clusters
async def test_largest_message_is_sent_and_a_second_one_is_dropped(autojump_clock, neighbours):  # B1
    table = (ME, *map(largest_claim, range(MEMBERS_MAX - 1)))
    for number in (1, 2):
        neighbours.send("n2:1", number, claims=table)
    assert await neighbours.received("n2:1") == [1]
    neighbours.send("n2:1", 3, claims=table)
    assert await neighbours.received("n2:1") == [3]


async def test_connection_beyond_the_limit_replaces_the_one_unused_the_longest(autojump_clock, neighbours):  # B1
    for address in ("n2:1", "n3:1", "n2:1", "n4:1"):
        neighbours.send(address, 1)
        await wait_all_tasks_blocked()
    assert [await neighbours.is_closed(address) for address in ("n2:1", "n3:1", "n4:1")] == [False, True, False]


async def test_connection_that_owes_a_sign_of_life_for_too_long_is_given_up(autojump_clock, neighbours):  # N06
    neighbours.send("n2:1", 1)
    neighbours.send("n3:1", 1)
    await wait_all_tasks_blocked()
    await neighbours.received("n2:1")  # and answers
    await trio.sleep(1.1 * PONG_TIMEOUT_S)
    neighbours.gossip_sender.close_idle()
    assert [await neighbours.is_closed(address) for address in ("n2:1", "n3:1")] == [False, True]
    neighbours.send("n3:1", 2)
    assert await neighbours.received("n3:1") == [2]


async def test_last_messages_are_sent_even_if_the_handshake_is_still_under_way(autojump_clock, neighbours):
    neighbours.send("n2:1", 1)
    neighbours.gossip_sender.finish()
    neighbours.send("n3:1", 1)
    assert await neighbours.received("n2:1") == [1]
    assert neighbours.dialled == ["n2:1"], "no new one is made for a message that comes later"
    assert await neighbours.is_closed("n2:1")
