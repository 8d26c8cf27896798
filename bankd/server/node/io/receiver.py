"""Receive from all connections of a node in one task.

The task waits for all connections at once, reads what has arrived on each, and submits all of it to the replica's main
loop together. So the calls of many connections share one turn of that loop, one log entry and one write, and the
answers on each connection leave in one send. Single writes may even share one request (tasks/bundles.py).

Other nodes are read immediately. So are clients, until a time slice of a few milliseconds is used up. The remaining
clients queue to be read round-robin (fair_queue.py). Meanwhile their data waits in the kernel, which slows them down.

While a leader gathers writes for its next entry, reads from clients are *deferred*: clients do not wake this task, and
are read when a follower's answer does, or after DEFERRED_S_MAX. Handling calls back to back costs far less CPU time
than waking for each with cold caches.

If the other side breaks the protocol, only its connection ends: the error is raised in the task that owns it.
"""

from collections.abc import Callable, Hashable
from functools import partial
from typing import Final, Protocol

import trio

from bankd.core.replica.events import Event, ReplicaCall
from bankd.errors import ProtocolError, TlsFailed
from bankd.server.node.io.fair_queue import FairQueue, QueuedCall
from bankd.server.node.io.sender import FrameSender
from bankd.server.node.io.transport import Poller
from bankd.wire.frames import HEADER_BYTES, Frame, FrameDecoder

CLIENT_BYTES: Final = 16 * 1024  # the size of one read from a client: enough small calls for one turn
NODE_BYTES: Final = 64 * 1024
LARGE_FRAME_BYTES: Final = 256 * 1024  # of one read in the middle of a large frame
DEFERRED_S_MAX: Final = 0.005  # the longest time that a client stays unread if no follower responds

Take = Callable[[list[Frame]], None]


class Outbox(Protocol):
    """Buffers outgoing data, such as the responses on one connection, until it is flushed."""

    def flush(self) -> None: ...


class Bundle(Protocol):
    """Small calls that were collected to enter the node as one request, which `admit` does."""

    def admit(self) -> None: ...


class Receiver:
    """The connections of one node, and what they have received since the last `submit`."""

    def __init__(self, poller: Poller, submit: Callable[[list[Event], list[ReplicaCall]], None]) -> None:
        """Start without any connection. `submit` passes messages and calls to the loop."""
        self.poller = poller
        self.fair_queue = FairQueue(self.submit)
        self.messages: list[Event] = []  # from peers
        self.calls: list[ReplicaCall] = []
        self.unsent: dict[Outbox, None] = {}  # outboxes that the next `submit` flushes
        self.bundles: dict[Hashable, Bundle] = {}  # calls that the next `submit` admits together (tasks/bundles.py)
        self.bundled_bytes = 0  # the size of their requests
        self._submit = submit
        self._defers_clients = False
        self._deferred_wait = trio.CancelScope()

    async def run(self) -> None:
        """Receive until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.fair_queue.run)
            while True:
                if self._defers_clients:
                    with trio.move_on_after(DEFERRED_S_MAX) as self._deferred_wait:
                        await self.poller.wait_urgent()  # only for the connections of other nodes
                else:
                    await self.poller.wait()
                self.fair_queue.begin()
                for receive in self.poller.ready():
                    receive()
                self.submit()

    def defer_clients(self, is_deferred: bool) -> None:
        """Set whether client sockets are kept from waking the receiver. Turning this off wakes it at once."""
        self._defers_clients = is_deferred
        if not is_deferred:
            self._deferred_wait.cancel()

    def admit_bundles(self) -> None:
        """Admit the bundles that have been collected so far."""
        bundles, self.bundles = self.bundles, {}
        self.bundled_bytes = 0
        for bundle in bundles.values():
            bundle.admit()

    def submit(self) -> None:
        """Submit what was received to the loop, and flush the outboxes in `unsent`."""
        if self.bundles:
            self.admit_bundles()
        if self.messages or self.calls:
            messages, self.messages = self.messages, []
            calls, self.calls = self.calls, []
            self._submit(messages, calls)
        while self.unsent:
            self.unsent.popitem()[0].flush()


class Reader:
    """Receives from one connection. While it is paused, the other side can only fill the kernel's buffers."""

    def __init__(
        self, receiver: Receiver, sender: FrameSender, decoder: FrameDecoder, *, is_client: bool = False
    ) -> None:
        self.paused = True
        self.ended = False  # the other side has closed the connection
        self._receiver = receiver
        self._sender = sender
        self._decoder = decoder
        self._is_client = is_client
        self._bytes_min = CLIENT_BYTES if is_client else NODE_BYTES
        self._is_read_queued = False  # it waits in the fair queue to be read
        self._take: Take = _drop
        self._error: Exception | None = None

    async def run(self, take: Take) -> None:
        """Run the connection until one side ends it: send its frames, and call `take` with the frames of each read.

        `take` gets an empty list if only a part of a frame has arrived.

        Raises:
          ProtocolError, TlsFailed: the other side broke the protocol.
          OSError, trio.BrokenResourceError: the connection broke.
        """
        self._take = take
        self.resume()
        try:
            with self._sender.scope:
                await self._sender.run()
        finally:
            self.pause()
            self._take = _drop  # otherwise what the connection holds would wait for the garbage collector
        if self._error is not None:
            raise self._error

    @property
    def is_waiting(self) -> bool:
        """Whether the reader is paused, or has unread data that waits in the fair queue."""
        return self.paused or self._is_read_queued

    def pause(self) -> None:
        if not self.paused:
            self.paused = True
            self._receiver.poller.remove(self._sender.transport)

    def resume(self) -> None:
        if self.paused and not self._sender.closed:
            receive = self._receive_fairly if self._is_client else self._receive_now
            # This may fail: the system limits how many descriptors can be watched.
            self._receiver.poller.add(self._sender.transport, receive, is_urgent=not self._is_client)
            self.paused = False

    def post(self, work: QueuedCall) -> None:
        """Put `work` into the fair queue. It is dropped if the connection ends first. `run` raises its errors."""
        self._receiver.fair_queue.post(self._sender.caller, partial(self._run_guarded, work))

    def _receive_now(self) -> None:
        self._run_guarded(self._receive)

    def _receive_fairly(self) -> None:
        """Read now, or queue one read. The poller reports the connection in every pass until it is read."""
        if self._is_read_queued:
            return
        was_read = self._receiver.fair_queue.do_now(self._receive_now)
        if not was_read:
            self._is_read_queued = True
            self.post(self._receive_queued)

    def _receive_queued(self) -> None:
        self._is_read_queued = False
        self._receive()

    def _run_guarded(self, work: QueuedCall) -> None:
        """Run `work` unless the connection is closed. On a connection error, close it, so that `run` raises."""
        if self._sender.closed:
            return
        try:
            work()
        except (ProtocolError, TlsFailed, OSError, trio.BrokenResourceError) as error:
            self._error = error
            self._sender.close()

    def _receive(self) -> None:
        sender, decoder = self._sender, self._decoder
        size = self._bytes_min
        if decoder.missing_bytes > size:
            size = min(decoder.missing_bytes, LARGE_FRAME_BYTES)
        data = sender.transport.receive_now(size)
        if data is None:
            return
        received = data if sender.tls is None else sender.tls.receive(data)
        if received:
            self._take(decoder.feed(received))
            # Between two frames, the decoder misses exactly one header. If it is in the middle of a frame instead, or
            # has just read a large one, its buffer may have changed in size. `on_growth` then counts this connection's
            # buffers again towards the limit for all connections (buffers.py).
            if decoder.missing_bytes != HEADER_BYTES or size > self._bytes_min:
                sender.on_growth()
        if not data or (sender.tls is not None and sender.tls.ended):
            self.ended = True
            sender.close()


def _drop(frames: list[Frame]) -> None:
    """Ignore the frames of a connection that has not begun, or has ended."""
