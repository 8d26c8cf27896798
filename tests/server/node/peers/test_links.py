"""One link and a peer spoken by hand over streams in memory: forwarded calls and signs of life."""

from errno import ECONNREFUSED, EHOSTUNREACH

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.errors import Code
from bankd.server.node.io.environment import system_environment
from bankd.server.node.io.receiver import Receiver
from bankd.server.node.io.sender import FrameSender
from bankd.server.node.peers.address_book import AddressBook
from bankd.server.node.peers.keepalive import UNANSWERED_PINGS_MAX
from bankd.server.node.peers.links import FORWARDING_BYTES_MAX, REDIAL_S, PeerLink
from bankd.server.turns.forwarding import CallCount
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.network import MemoryPoller, make_pair
from bankd.types import Start
from bankd.wire.frames import FLAG_HOPPED, FRAME_BYTES_MAX, Frame, FrameDecoder, FrameKind, encode_frame
from bankd.wire.hello import Hello, PeerRole, encode_hello
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from tests.server.node.peers.helpers import new_known_peers

PEER = "n2"
PING_INTERVAL_TICKS = 3
FORWARDED_MAX = 5
FAR_S = 1e6


def hello_of(node_id):
    return Hello(
        PeerRole.PEER,
        "test",
        1,
        node_id,
        7,
        leader_id=PEER,
        leader_address="n2:1",
        cluster_version_max=CLUSTER_VERSION_FLOOR,
    )


async def ignore_refusal(peer, address, refusal, ours):
    await trio.lowlevel.checkpoint()


class Peer:
    """The other end of the link, and a caller's connection on this side."""

    def __init__(self):
        self.gone = []
        self.refused = []
        self.dialled = []  # addresses
        self.answer = None  # of its machine to the next dials; None: it accepts them
        self._streams = []
        self._decoder = FrameDecoder(FRAME_BYTES_MAX)
        self.receiver = Receiver(MemoryPoller(), submit=None)
        self.forwarded = CallCount()
        self.book = AddressBook({PEER: "n2:1"}, new_known_peers())
        self.link = PeerLink(
            PEER,
            environment=attrs.evolve(system_environment(), connect=self._connect, random=Stream(1, "link")),
            book=self.book,
            receiver=self.receiver,
            hello=lambda: hello_of("n1"),
            hello_refused=ignore_refusal,
            connected=lambda theirs: None,
            unreachable=self.gone.append,
            refused=self.refused.append,
            forwarded_max=FORWARDED_MAX,
            forwarded=self.forwarded,
            ping_interval_ticks=PING_INTERVAL_TICKS,
            failures={},
        )
        ours, self._caller = make_pair()
        self.back = FrameSender(ours, bytes_max=10**9)
        self._answers = FrameDecoder(FRAME_BYTES_MAX)

    async def _connect(self, address):
        self.dialled.append(address)
        if self.answer is not None:
            await self.answer()
        ours, theirs = make_pair()
        self._streams.append(theirs)
        await theirs.send_all(encode_hello(hello_of("n2")))
        return ours

    @property
    def stream(self):
        return self._streams[-1]

    async def frames(self):
        """What the link sent since the last call; its Hello is one of them."""
        await wait_all_tasks_blocked()
        with trio.move_on_after(0.001):
            return self._decoder.feed(bytes(await self.stream.receive_some()))
        return []

    async def answers(self):
        """What the caller was answered since the last call."""
        await wait_all_tasks_blocked()
        with trio.move_on_after(0.001):
            return self._answers.feed(bytes(await self._caller.receive_some()))
        return []

    def forward(self, method=Method.TRANSFER, *, call_id=1, body=b"x"):
        frame = Frame(FrameKind.REQUEST, 0, method, 0, call_id, body)
        refusal = self.link.forward(frame, self.back, trio.current_time() + FAR_S)
        self.link.flush()
        return refusal

    def tick(self, times):
        for _ in range(times):
            self.link.tick(trio.current_time())
            self.link.flush()


@pytest.fixture
async def peer(nursery):
    peer = Peer()
    nursery.start_soon(peer.receiver.run)
    nursery.start_soon(peer.link.run)
    nursery.start_soon(peer.back.run)
    while not peer.link.connected:
        await wait_all_tasks_blocked()
    await peer.frames()
    return peer


async def test_answer_of_the_leader_comes_back_under_the_callers_id(autojump_clock, peer):
    assert peer.forward(call_id=77) is None
    (sent,) = await peer.frames()
    assert (sent.method, sent.body, sent.flags) == (Method.TRANSFER, b"x", FLAG_HOPPED)
    for _ in range(2):  # said twice, passed on once
        await peer.stream.send_all(encode_frame(FrameKind.RESPONSE, Method.TRANSFER, sent.call_id, b"done"))
    (answer,) = await peer.answers()
    assert (answer.kind, answer.call_id, answer.body) == (FrameKind.RESPONSE, 77, b"done")
    assert answer.flags == FLAG_HOPPED, "the client may want to look for the leader itself"
    assert peer.forwarded.waiting == 0


@pytest.mark.parametrize(
    ("method", "retryable"),
    [
        (Method.TRANSFER, True),
        (Method.CREATE_ACCOUNT, True),
        (Method.SUBMIT_TRANSFERS, True),
        (Method.TRANSFER_LEADERSHIP, False),
    ],
)
async def test_link_that_breaks_under_a_forwarded_call_answers_it_once_as_unknown(
    autojump_clock, peer, method, retryable
):
    assert peer.forward(method, call_id=77) is None
    await peer.frames()
    await peer.stream.aclose()
    (answer,) = await peer.answers()
    refusal = decode_refusal(answer.body)
    assert (answer.kind, answer.call_id) == (FrameKind.ERROR, 77)
    assert (refusal.code, refusal.reason, refusal.retryable) == (Code.UNKNOWN, "OUTCOME_UNKNOWN", retryable)
    assert peer.forwarded.waiting == 0
    assert peer.gone == [PEER]


async def test_call_whose_deadline_passes_is_answered_and_a_late_answer_dropped(autojump_clock, peer):
    assert peer.forward(call_id=77) is None
    (sent,) = await peer.frames()
    peer.link.tick(trio.current_time() + 2 * FAR_S)
    (answer,) = await peer.answers()
    assert (answer.call_id, decode_refusal(answer.body).reason) == (77, "OUTCOME_UNKNOWN")
    await peer.stream.send_all(encode_frame(FrameKind.RESPONSE, Method.TRANSFER, sent.call_id, b"done"))
    assert await peer.answers() == []


async def test_call_that_meets_no_connection_is_refused_and_never_answered_again(autojump_clock, peer):
    await peer.stream.aclose()
    await wait_all_tasks_blocked()
    refusal = peer.forward()
    assert (refusal.reason, refusal.leader_id) == ("NOT_LEADER", PEER)
    assert peer.forwarded.waiting == 0
    assert await peer.answers() == []


async def test_forwarding_beyond_its_share_is_refused_and_leaves_the_link_to_raft(autojump_clock, peer):
    refusal, forwarded = None, 0
    while refusal is None:
        frame = Frame(FrameKind.REQUEST, 0, Method.SUBMIT_TRANSFERS, 0, forwarded, bytes(3 * 1024 * 1024))
        # Not flushed: the peer does not read.
        refusal = peer.link.forward(frame, peer.back, trio.current_time() + FAR_S)
        forwarded += refusal is None
    assert (refusal.code, refusal.reason) == (Code.RESOURCE_EXHAUSTED, "OVERLOADED")
    assert refusal.retry_after_ms > 0
    assert forwarded == FORWARDING_BYTES_MAX // (3 * 1024 * 1024) + 1 < FORWARDED_MAX
    assert peer.forwarded.waiting == forwarded, "what was refused is not waited for"
    assert peer.link.connected
    peer.link.sender.push(encode_frame(FrameKind.ITEM, Method.RAFT, 0, bytes(FRAME_BYTES_MAX - 100)))
    await wait_all_tasks_blocked()
    assert peer.link.connected


async def test_link_dials_again_when_its_peer_leaves_pings_unanswered(autojump_clock, peer):  # N06
    peer.tick(PING_INTERVAL_TICKS * (UNANSWERED_PINGS_MAX + 1) - 1)
    await wait_all_tasks_blocked()
    assert peer.link.connected
    peer.tick(1)
    await wait_all_tasks_blocked()
    assert not peer.link.connected
    assert peer.gone == [PEER]


async def refuse():
    raise ConnectionRefusedError(ECONNREFUSED, "refused")


async def no_route():
    raise OSError(EHOSTUNREACH, "no route")


@pytest.mark.parametrize(
    ("answer", "is_reported"), [(refuse, True), (no_route, False), (trio.sleep_forever, False), (None, False)]
)
async def test_link_that_breaks_dials_at_once_and_reports_if_no_process_listens_any_more(
    autojump_clock, peer, answer, is_reported
):  # P01, P02, N12
    await trio.sleep(2)
    peer.answer = answer
    began_s = trio.current_time()
    await peer.stream.aclose()
    await wait_all_tasks_blocked()
    assert trio.current_time() == began_s
    assert peer.refused == ([PEER] if is_reported else [])
    assert peer.link.connected is (answer is None)


async def test_peer_that_has_started_again_is_dialled_without_the_rest_of_a_pause_but_only_once(autojump_clock, peer):
    peer.answer = refuse
    await peer.stream.aclose()
    await trio.sleep(5)
    peer.dialled.clear()
    for _ in range(3):
        peer.link.peer_dialled(Start(7, 2, 99))
        await wait_all_tasks_blocked()
    assert peer.dialled == ["n2:1"]


async def test_lost_peer_is_dialled_where_it_was_before_its_other_addresses(autojump_clock, peer):  # P01
    """The first refusal does not count while the last messages of the peer are unread, and another address may
    swallow packets.
    """
    peer.book.record_advertised(PEER, 7, "n2:2")
    await trio.sleep(2)
    peer.dialled.clear()
    peer.answer = refuse
    await peer.stream.aclose()
    await trio.sleep(REDIAL_S / 2)
    assert set(peer.dialled) == {"n2:1"}
    assert len(peer.refused) > 2
    await trio.sleep(2 * REDIAL_S)
    assert "n2:2" in peer.dialled, "the peer may have moved"


async def test_answers_swallowed_by_a_damaged_length_are_no_sign_of_life(autojump_clock, peer):  # N06, N08
    pong = encode_frame(FrameKind.PONG, Method.NONE, 0)
    damaged = bytes([*pong[:2], pong[2] ^ 1, *pong[3:]])  # says 64 KiB more than there are
    for _ in range(UNANSWERED_PINGS_MAX + 1):
        await peer.stream.send_all(damaged)
        await wait_all_tasks_blocked()
        peer.tick(PING_INTERVAL_TICKS)
    await wait_all_tasks_blocked()
    assert not peer.link.connected
    assert peer.gone == [PEER]


async def test_pause_of_this_node_is_no_silence_of_its_peer(autojump_clock, peer):  # P02
    peer.tick(PING_INTERVAL_TICKS)
    clock = trio.lowlevel.current_clock()
    clock.jump(3600)  # as if stopped, and continued
    peer.tick(PING_INTERVAL_TICKS)
    await wait_all_tasks_blocked()
    assert peer.link.connected
    pings = [frame for frame in await peer.frames() if frame.kind is FrameKind.PING]
    assert len(pings) == 2
    await peer.stream.send_all(encode_frame(FrameKind.PONG, Method.NONE, 0))
    await wait_all_tasks_blocked()
    peer.tick(PING_INTERVAL_TICKS * UNANSWERED_PINGS_MAX)
    await wait_all_tasks_blocked()
    assert peer.link.connected, "an answer starts the count again"
