"""Send the frames of one connection. `FrameSender` is the only writer of its stream, as trio requires.

Any task may `push`, which never waits. Frames gather until a flush joins them into one *chunk*. The flush writes it
straight to the socket when the kernel has room, which is nearly always. Only what does not fit is left to the sender's
task, `run`, and so has to wait for trio's scheduler. That task sends a chunk in *pieces* of PIECE_BYTES.

Data that the other side does not read piles up here. Four limits bound it (tests/FAULTS.md, N07):
- The connection's reader takes no more requests while the sender is `congested`. That counts what waits to be sent, and
  the answers that are expected for earlier requests.
- `Connections.close_dead` closes a connection that reads nothing for several seconds.
- Beyond `bytes_max` the connection is closed immediately.
- Beyond UNCOUNTED_BYTES the data counts towards the limit for all connections together (buffers.py).

On an encrypted connection, frames are encrypted when they leave, in the order in which they leave.

Invariant: bytes reach the stream in the order of the pushes. Nothing overtakes a send in progress.
"""

from collections.abc import Callable
from typing import Final

import trio

from bankd.errors import Refusal
from bankd.server.node.io.replies import Replies
from bankd.server.node.io.tls_stream import TlsStream
from bankd.server.node.io.transport import Transport
from bankd.wire.frames import FLAG_HOPPED, RESPONSE, Frame, FrameKind, encode_frame
from bankd.wire.refusal_codec import encode_refusal

# A connection counts as stalled if the other side reads less than one piece between two `count_stalled_checks`.
PIECE_BYTES: Final = 64 * 1024
UNCOUNTED_BYTES: Final = 16 * 1024  # smaller buffers are not counted, which keeps most pushes cheap
_ABORT_SUCCEEDED: Final = trio.lowlevel.Abort.SUCCEEDED


class AutoResetEvent:
    """An event that one task waits for again and again.

    Setting it twice wakes the task once, and an event that is set before the wait is not lost.

    It exists for speed, since every call under load and every send buffer that fills up goes through such an event.
    A new `trio.Event` for each wait takes 7% more processor time, and trio-util's `AsyncBool` twice as much.
    """

    def __init__(self) -> None:
        self._set = False
        self._sleeper: trio.lowlevel.Task | None = None

    def set(self) -> None:
        """Wake the waiting task, or let the next wait return at once. It never blocks, and is not thread-safe."""
        self._set = True
        if self._sleeper is not None:
            trio.lowlevel.reschedule(self._sleeper)
            self._sleeper = None

    async def wait(self) -> None:
        """Sleep until `set` was called since the last return, and clear it.

        This is always a checkpoint.

        Cancellation: nothing is lost. The next wait returns immediately if `set` was called in between.
        """
        if self._set:
            self._set = False
            try:
                await trio.lowlevel.checkpoint()
            except trio.Cancelled:
                self._set = True
                raise
            return
        assert self._sleeper is None, "one waiter only"
        self._sleeper = trio.lowlevel.current_task()

        def abort(_raise_cancel: object) -> trio.lowlevel.Abort:
            self._sleeper = None
            return _ABORT_SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)
        self._set = False


def no_limit() -> None:
    """The `on_growth` of a connection whose buffers are not counted."""


class FrameSender(Replies):
    """The outgoing buffer of one connection. The inherited `_bytes` counts what the kernel has not accepted yet."""

    def __init__(self, stream: Transport | TlsStream, *, bytes_max: int, caller: str = "") -> None:
        super().__init__(caller)
        self.scope = trio.CancelScope()  # cancelling it closes the connection
        self.tls = stream.session if isinstance(stream, TlsStream) else None
        self.transport = stream.transport if isinstance(stream, TlsStream) else stream
        self.on_growth: Callable[[], None] = no_limit  # called when a buffer has grown beyond UNCOUNTED_BYTES
        self._bytes_max = bytes_max
        self._uncounted_bytes = min(bytes_max, UNCOUNTED_BYTES)
        self._sent_bytes = 0  # how much of its current chunk the task has sent
        self._frames: list[bytes] = []
        self._left_over = b""  # the rest of a chunk that a flush could not write; it is sent before `_frames`
        self._wake = AutoResetEvent()
        self._sending = False  # the task is in the middle of a chunk
        self._finishing = False  # close the connection once everything is sent
        self._uncongested = AutoResetEvent()
        self._uncongested_wanted = False  # a task waits in `wait_uncongested`
        self._made_progress = False  # the other side has read a piece from the task since the last check
        self._stalled_checks = 0

    @property
    def pending_bytes(self) -> int:
        """The bytes that are queued and that the kernel has not taken yet."""
        return self._bytes

    @property
    def held_bytes(self) -> int:
        """The memory that the frames take. The sent part of a chunk is freed only when all of the chunk is sent."""
        return self._bytes + self._sent_bytes

    def push(self, frame: bytes) -> bool:
        """Queue one frame for the next flush.

        Return False if the connection is closed, or closes now because too much is queued.
        """
        if self.closed:
            return False
        self._frames.append(frame)
        self._bytes += len(frame)
        return self._bytes <= self._uncounted_bytes or self._enforce_limits()

    def push_response(self, method: int, call_id: int, body: bytes) -> None:
        self.push(encode_frame(RESPONSE, method, call_id, body))

    def push_refusal(self, method: int, call_id: int, refusal: Refusal) -> None:
        self.push(encode_frame(FrameKind.ERROR, method, call_id, encode_refusal(refusal)))

    def push_forwarded(self, method: int, call_id: int, answer: Frame) -> None:
        """Queue the leader's answer, with a flag that tells the client that it may look for the leader itself."""
        self.push(encode_frame(answer.kind, method, call_id, answer.body, flags=answer.flags | FLAG_HOPPED))

    def flush(self) -> None:
        """Send what is queued, now or as soon as the kernel has room. Never waits."""
        if self._frames and not self._left_over and not self._sending and not self.closed:
            chunk = self._take_chunk()
            written = self.transport.send_now(chunk)
            self._bytes -= written
            if written < len(chunk):
                self._left_over = chunk[written:]
                self._wake.set()
        if self._uncongested_wanted:
            self._signal_uncongested()

    async def wait_uncongested(self) -> None:
        """Sleep while `congested`. Only one task may wait. Cancellation: nothing is lost."""
        self._uncongested_wanted = True
        try:
            while self.congested:
                await self._uncongested.wait()
        finally:
            self._uncongested_wanted = False

    def count_stalled_checks(self) -> int:
        """Return for how many checks in a row the other side has read none of its data. Called once a second."""
        stalled = self._sending and not self._made_progress
        self._made_progress = False
        self._stalled_checks = self._stalled_checks + 1 if stalled else 0
        return self._stalled_checks

    def close(self) -> None:
        """Close the connection immediately: what is queued is lost."""
        self.closed = True
        self._frames.clear()
        self._left_over = b""
        self.scope.cancel()

    def finish(self) -> None:
        """Send what is queued, then end the connection."""
        self._finishing = True
        self._wake.set()

    async def run(self) -> None:
        """Send what flushes left over, until closed or finished.

        Raises:
          trio.BrokenResourceError: the other side is gone.

        Cancellation: half a frame may have been sent, so the sender is marked as closed.
        """
        try:
            while True:
                while self._left_over or self._frames:
                    chunk = self._left_over or self._take_chunk()
                    self._left_over = b""
                    await self._send(memoryview(chunk))
                    del chunk  # otherwise it stays in memory until the next one
                if self._finishing:
                    return
                await self._wake.wait()
        finally:
            self.closed = True
            self.scope.cancel()

    async def _send(self, chunk: memoryview) -> None:
        self._sending = True
        for start in range(0, len(chunk), PIECE_BYTES):
            piece = chunk[start : start + PIECE_BYTES]
            await self.transport.send_all(piece)
            self._bytes -= len(piece)
            self._sent_bytes += len(piece)
            self._made_progress = True
            self._signal_uncongested()
        self._sending, self._sent_bytes = False, 0

    def _take_chunk(self) -> bytes:
        """Remove all frames, and return them as one chunk, encrypted if the connection uses TLS."""
        chunk = b"".join(self._frames)  # `join` does not copy a single frame
        self._frames = []
        if self.tls is None:
            return chunk
        encrypted = self.tls.send(chunk)
        self._bytes += len(encrypted) - len(chunk)
        return encrypted

    def _enforce_limits(self) -> bool:
        """Close the connection if it exceeds its limit even after a flush, or else call `on_growth`.

        Return whether the connection is still open.
        """
        if self._bytes > self._bytes_max:
            self.flush()
        if self._bytes > self._bytes_max:
            self.close()
        else:
            self.on_growth()
        return not self.closed

    def _signal_uncongested(self) -> None:
        if self._uncongested_wanted and not self.congested:
            self._uncongested.set()
