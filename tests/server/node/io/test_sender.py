"""The one writer of a connection: order, bounds, and what happens to a connection that is not read."""

from contextlib import asynccontextmanager

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from bankd.server.node.io.replies import CONGESTED_BYTES
from bankd.server.node.io.sender import AutoResetEvent, FrameSender
from bankd.server.node.io.tls_stream import TlsStream, do_now
from bankd.server.node.io.transport import TcpTransport
from bankd.wire.tls.session import TlsSession
from tests.wire.tls.certificates import Certificates, node


@asynccontextmanager
async def socket_pair():
    ours, theirs = (TcpTransport(trio.SocketStream(one)) for one in trio.socket.socketpair())
    async with ours, theirs:
        yield ours, theirs


async def test_flushed_frames_arrive_without_a_step_of_the_task():
    async with socket_pair() as (ours, theirs):
        sender = FrameSender(ours, bytes_max=1000)
        assert sender.push(b"one ")
        assert sender.push(b"two")
        sender.flush()
        assert await theirs.receive_some(100) == b"one two"


@asynccontextmanager
async def encrypted_pair(certificates):
    """The handshake is done."""
    async with socket_pair() as (ours, theirs):
        accepting = TlsSession(certificates.credentials(node("n1")).accepting, dials=False)
        dialing = TlsSession(certificates.credentials(node("n2")).dialing, dials=True)
        pair = [TlsStream(ours, accepting), TlsStream(theirs, dialing)]
        async with trio.open_nursery() as nursery:
            for stream in pair:
                nursery.start_soon(stream.do_handshake, do_now)
            await wait_all_tasks_blocked()
            # The end of the handshake, which otherwise leaves with the first data.
            await theirs.send_all(dialing.send())
        yield pair


@pytest.mark.slow
@pytest.mark.parametrize("encrypted", [False, True])
async def test_order_survives_a_kernel_that_takes_only_part(encrypted, tmp_path):
    async with encrypted_pair(Certificates(tmp_path)) if encrypted else socket_pair() as (ours, theirs):
        frames = [bytes([number]) * 40_000 for number in range(100)]
        sender = FrameSender(ours, bytes_max=10**8)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.run)
            for frame in frames:
                sender.push(frame)
                sender.flush()
            await wait_all_tasks_blocked()
            assert sender.pending_bytes > 0, "the kernel must have refused some, or this test tests nothing"
            received = bytearray()
            while len(received) < 100 * 40_000:
                received += await theirs.receive_some(1 << 16)
            sender.finish()
        assert bytes(received) == b"".join(frames)
        assert sender.pending_bytes == 0


@pytest.mark.parametrize("encrypted", [False, True])
async def test_connection_that_is_not_read_is_given_up_at_its_bound(encrypted, tmp_path):  # N07
    async with encrypted_pair(Certificates(tmp_path)) if encrypted else socket_pair() as (ours, _theirs):
        sender = FrameSender(ours, bytes_max=1_000_000)
        with sender.scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(sender.run)
                pushed = 0
                while sender.push(bytes(10_000)):
                    pushed += 10_000
                    sender.flush()
                    assert pushed < 10_000_000, "the connection was not given up"
        assert sender.scope.cancelled_caught
        assert sender.closed
        assert not sender.push(b"late")
        assert sender.pending_bytes <= 1_000_000 + 10_000


async def test_congested_connection_accepts_requests_again_once_it_is_read():
    async with socket_pair() as (ours, theirs):
        sender = FrameSender(ours, bytes_max=10**8)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.run)
            while not sender.congested:
                sender.push(bytes(100_000))
                sender.flush()
            with trio.move_on_after(0) as scope:
                await sender.wait_uncongested()
            assert scope.cancelled_caught
            nursery.start_soon(sender.wait_uncongested)
            await wait_all_tasks_blocked()
            received = 0
            while sender.congested:
                received += len(await theirs.receive_some(1 << 16))
            assert received > 0
            nursery.cancel_scope.cancel()


async def test_expected_answers_congest_a_connection_until_they_are_sent():
    async with socket_pair() as (ours, _theirs):
        sender = FrameSender(ours, bytes_max=10**8)
        sender.expected_bytes = CONGESTED_BYTES + 1
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.wait_uncongested)
            await wait_all_tasks_blocked()
            assert nursery.child_tasks
            sender.expected_bytes -= 1
            sender.push(b"an answer")
            sender.flush()


async def test_checks_at_which_nothing_was_read_are_counted_until_a_piece_is_read():  # N07
    async with socket_pair() as (ours, theirs):
        sender = FrameSender(ours, bytes_max=10**8)
        assert [sender.count_stalled_checks() for _ in range(3)] == [0, 0, 0], "nothing waits, so the peer is not slow"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.run)
            sender.push(bytes(10**7))
            sender.flush()
            await wait_all_tasks_blocked()
            assert [sender.count_stalled_checks() for _ in range(3)] == [1, 2, 3]
            for _ in range(20):
                await theirs.receive_some(1 << 16)
                await wait_all_tasks_blocked()
            assert sender.count_stalled_checks() == 0
            nursery.cancel_scope.cancel()


async def test_broken_stream_ends_the_task_and_marks_the_connection():
    async with socket_pair() as (ours, theirs):
        await theirs.aclose()
        sender = FrameSender(ours, bytes_max=1000)
        sender.push(b"x")
        sender.flush()
        sender.push(b"y")
        sender.flush()
        with pytest.raises(trio.BrokenResourceError):
            await sender.run()
        assert sender.closed


async def test_event_set_before_the_wait_is_not_lost_and_two_wake_the_task_once():
    wake = AutoResetEvent()
    wake.set()
    wake.set()
    await wake.wait()
    with trio.move_on_after(0) as scope:
        await wake.wait()
    assert scope.cancelled_caught


async def test_event_stays_set_if_the_wait_is_cancelled(autojump_clock):
    wake = AutoResetEvent()
    wake.set()
    with trio.move_on_after(0) as first:
        await wake.wait()
    with trio.move_on_after(1) as second:
        await wake.wait()
    assert (first.cancelled_caught, second.cancelled_caught) == (True, False)
