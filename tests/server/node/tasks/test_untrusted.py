"""Callers without rights get small frames and little time, and buffers follow the memory (tests/FAULTS.md,
N08, N09).
"""

from contextlib import suppress

import pytest
import trio

from bankd.server.auth.roles import Role
from bankd.server.node.io.pool import BUFFERS_SHARES, PAUSE_S_MAX, UNTRUSTED_CHECKS_MAX, UNTRUSTED_LEAVE_CHECKS
from bankd.server.process.memory import SHARE_BYTES_DEFAULT, SHARE_BYTES_MAX, SHARE_BYTES_MIN, Memory, share_bytes
from bankd.wire.client_codec import encode_submit_transfers
from bankd.wire.frames import REQUEST_BYTES_MAX, SMALL_FRAME_BYTES_MAX, FrameKind, encode_frame
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.tls.session import SESSION_BYTES_MAX
from tests.faults.in_process.harness.world import run_world
from tests.server.node.admission.protected import (
    TOKENS,
    certificates,  # noqa: F401
    connect,
    pay,  # noqa: F401
    protect,
    reason,
    tokens,  # noqa: F401
)
from tests.server.node.tasks.helpers import ended, served

SMALL_MEMORY = Memory(used_bytes=50 << 20, left_bytes=200 << 20)  # it has the smallest shares
UNTRUSTED_MAX = SHARE_BYTES_MIN // SESSION_BYTES_MAX
LARGEST = encode_frame(FrameKind.REQUEST, Method.SUBMIT_TRANSFERS, 1, bytes(REQUEST_BYTES_MAX))


@pytest.fixture
def run(certificates, tokens):  # noqa: F811
    """Run a scenario on a small node that requires TLS and tokens. It gets the world, and a function that connects."""

    def run(scenario):
        async def start(world):
            protect(world, certificates, tokens)
            world.hosts["n1"].memory = SMALL_MEMORY
            await world.start()
            await world.wait_leader()
            await scenario(world, lambda token="": connect(world, certificates, "n1", token))

        run_world(start)

    return run


def held_bytes(world):
    """The beginnings of frames that the node n1 keeps."""
    connections = world.node("n1").connections
    return sum(connection.decoder.pending_bytes for connection in connections)


@pytest.mark.parametrize(
    ("memory", "share"),
    [(0, SHARE_BYTES_DEFAULT), (1, SHARE_BYTES_MIN), (512 << 20, 16 << 20), (1 << 40, SHARE_BYTES_MAX)],
)
def test_share_follows_the_memory_between_two_limits(memory, share):
    assert share_bytes(memory) == share


@pytest.mark.clusters
def test_large_request_without_rights_takes_no_memory_and_is_refused_with_its_reason(run):
    async def scenario(world, dial):
        untrusted, admin = await dial(), await dial(TOKENS[Role.ADMIN])
        await untrusted.stream.send_all(LARGEST[:-1])
        await world.pause()
        assert held_bytes(world) < SMALL_FRAME_BYTES_MAX
        await untrusted.stream.send_all(LARGEST[-1:])
        assert decode_refusal((await untrusted.receive()).body).reason == "UNAUTHENTICATED"
        assert await reason(untrusted, Method.GET_NODE_STATUS) == "UNAUTHENTICATED"
        assert await reason(admin, Method.SUBMIT_TRANSFERS, pay_much()) == ""

    run(scenario)


async def drip(caller, seconds):
    """Send a request at four bytes a second. Return the kinds of the frames that came, and whether the node closed."""
    kinds = []
    try:
        for byte in LARGEST[: 4 * seconds]:
            await caller.stream.send_all(bytes((byte,)))
            with trio.move_on_after(0.25):
                while True:
                    kinds.append((await caller.receive()).kind)
    except trio.EndOfChannel, trio.BrokenResourceError:
        return set(kinds), True
    return set(kinds), False


@pytest.mark.clusters
def test_request_that_drips_in_gets_no_sign_of_life_and_no_more_time_without_rights(run):
    """The node's pings are for large requests on slow links. They would keep a client on a useless connection."""

    async def scenario(world, dial):
        seconds = UNTRUSTED_CHECKS_MAX + UNTRUSTED_LEAVE_CHECKS + 2
        assert await drip(await dial(), seconds) == ({FrameKind.GOAWAY}, True)
        kinds, _ = await drip(await dial(TOKENS[Role.ADMIN]), seconds)
        assert FrameKind.PING not in kinds

    run(scenario)


def pay_much():
    rows = 1000
    return encode_submit_transfers([f"{row:0100}" for row in range(rows)], ["a"] * rows, ["b"] * rows, [1] * rows)


@pytest.mark.clusters
def test_large_requests_beyond_the_memory_are_refused_alone_and_may_be_sent_again(run):
    async def scenario(world, dial):
        callers = [await dial(TOKENS[Role.ADMIN]) for _ in range(6)]
        for caller in callers:
            await caller.stream.send_all(LARGEST[:-1])
            await world.pause()
            assert held_bytes(world) <= BUFFERS_SHARES * SHARE_BYTES_MIN
        refusals = []
        for caller in callers:
            await caller.stream.send_all(LARGEST[-1:])
            refusals.append(decode_refusal((await caller.receive()).body))
            assert await served(caller)
        assert [refusal.retryable for refusal in refusals if refusal.reason == "OVERLOADED"] == [True] * 2

    run(scenario)


@pytest.mark.clusters
def test_client_without_rights_is_asked_to_leave_and_then_closed_however_much_it_says(run):
    async def scenario(world, dial):
        untrusted, reader, kinds = await dial(), await dial(TOKENS[Role.READER]), []
        with trio.fail_after(UNTRUSTED_CHECKS_MAX + UNTRUSTED_LEAVE_CHECKS + 2):
            with suppress(trio.EndOfChannel, trio.BrokenResourceError):
                while True:
                    await untrusted.stream.send_all(encode_frame(FrameKind.PING, Method.NONE, 0))
                    kinds.append((await untrusted.receive()).kind)
                    await trio.sleep(0.5)
        assert kinds.index(FrameKind.GOAWAY) < len(kinds) - 1, "it is still answered for a while"
        assert await served(reader)

    run(scenario)


@pytest.mark.faults
def test_memory_limits_handshakes_and_clients_without_rights(run):
    async def scenario(world, dial):
        reader = await dial(TOKENS[Role.READER])
        for open_one in (dial, lambda: world.connect("n1")):
            callers = [await open_one() for _ in range(UNTRUSTED_MAX + 2)]
            await trio.sleep(PAUSE_S_MAX + 1)  # The node first waits for the handshakes to finish.
            assert [await ended(caller) for caller in callers] == [True] * 2 + [False] * UNTRUSTED_MAX
        assert await served(reader)
        assert await served(await dial(TOKENS[Role.READER]))

    run(scenario)
