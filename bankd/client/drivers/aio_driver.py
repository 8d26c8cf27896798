"""Make the calls of an async client with the tasks, streams and timers of an event loop.

This driver does the I/O for the core (core/client.py), on trio or asyncio.

Each connection has one task that owns it and one that writes. One more task handles all timers of the client, and is
the parent of the others. These tasks mostly sleep, because an answer wakes only its caller (loop_adapters.py). A call
needs no task, timeout scope or queue of its own: its caller waits for one event.

Rules
- Every task reports to the core what happened, and then calls `flush` to do what the core asks for.
- Each connection has one writer. A cancelled send may have left half a frame, so a connection whose send did not finish
  is closed.
- All decisions about calls are left to the core.
"""

from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import repeat
from math import inf
from os import getpid
from socket import AF_INET, AF_INET6
from types import TracebackType
from typing import Any, Final, Self

import anyio
from anyio.abc import ByteStream, SocketStream, TaskGroup, UNIXSocketStream

from bankd.client.core.batches import USUAL_PACE, Batch, BatchRow, Pace, result_of, send_batches
from bankd.client.core.call_errors import describe
from bankd.client.core.client import ClientCore
from bankd.client.core.connection import Connection
from bankd.client.core.connector import OpenConnection
from bankd.client.core.ids import IdSource
from bankd.client.core.pending import AnyPending, ClientCall, Pending
from bankd.client.drivers.environment import SYSTEM, Environment, connect_tcp, connect_to_first
from bankd.client.drivers.loop_adapters import Event, Loop, Transport, running_loop
from bankd.client.drivers.name_lookup import NameLookup, look_up
from bankd.client.retry import RetryPolicy
from bankd.client.toolkit.options import ONE_TRY, ClientOptions, split_address
from bankd.errors import Unavailable

Together = Callable[[Callable[[], None]], None]  # see `AioDriver.__init__`

# The size of one write. A connection counts as dead if it cannot finish two such writes in connection.SILENCE_S_MAX.
SEND_BYTES_MAX: Final = 16 * 1024

# Once this many reads are queued, they are sent before the other callers have run. Otherwise client and node
# would alternate and never work at the same time. For writes, core/coalescer.py decides when to send.
EARLY_READS: Final = 16

FROZEN_TICK_S: Final = 0.01  # the polling interval for timers while a test has frozen the loop's clock
ALERT_S_MAX: Final = 0.2  # the time limit for sending a TLS alert before a connection is closed

_FAILED: Final = "the client has failed (this is a fault of bank-cluster or of the given environment: please report it)"
_BROKEN: Final = (OSError, anyio.BrokenResourceError, anyio.ClosedResourceError, anyio.EndOfStream)

# In a forked child, this list keeps the parent's tasks from being garbage collected. A collected task would close its
# socket by a descriptor number that the child may have reused. It would also remove that socket from the selector,
# which child and parent share.
_inherited: Final[list[object]] = []


class _Channel:
    """The state that the tasks of one connection share."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.scope = anyio.CancelScope()
        self.transport: Transport | None = None  # once connected
        self.idle_writer: Event | None = None  # the event that an idle writer task waits for; otherwise None
        self.unsent_bytes = b""  # the unsent rest of a direct write; the writer task sends it next
        self.is_sending = False  # other bytes must wait, or they would end up inside a frame


class AioDriver:
    """The driver owns the client's tasks. These belong to the event loop, so any task may open, call and close."""

    def __init__(
        self, options: ClientOptions, environment: Environment = SYSTEM, *, together: Together | None = None
    ) -> None:
        """Make a driver that is not open yet.

        `together` is for a proxy such as the gateway, which submits many calls and then calls `flush`. The driver calls
        `together(wake)` in place of `wake()`, the function that wakes the finished callers. So the proxy can forward
        all their responses in one batch.
        """
        self._together = together
        self._options = options
        self._environment = environment
        ids = IdSource(environment.random_bytes, environment.clock_ns, options.id_prefix)
        self.make_id, self.make_ids = ids.make, ids.make_many
        self._core = ClientCore(options, random_bytes=environment.random_bytes)
        self._channels: dict[Connection, _Channel] = {}
        self._lookups: dict[str, NameLookup] = {}  # by address; a retry continues with the untried IP addresses
        self._watches: _SharedDriver | None = None
        self._loop: Loop | None = None
        self._process = 0  # the id of the process that opened it
        self._scope: anyio.CancelScope | None = None  # around the tasks
        self._task_group: TaskGroup | None = None
        self._main_task: object = None  # the task of `_run_tasks`; asyncio forgets a task without a reference
        self._ended: anyio.Event | None = None
        self._fault: Exception | None = None  # an unexpected exception that has ended the tasks
        self._timer_changed: Event | None = None
        self._timer_at = inf  # when the timer task wakes next

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def open(self) -> None:
        """Start the tasks. No connection is made before the first call.

        A driver can be opened again after it was closed, and in a forked child.

        This is shielded, so a cancellation takes effect at the caller's next checkpoint. asyncio's own `task.cancel()`
        passes through the shield: it is raised here, and leaves the driver closed.

        Raises:
          RuntimeError: the driver is open already.
        """
        if self._is_open:
            raise RuntimeError(
                "the client is open already: open it once, and share it between the tasks of its event loop"
            )
        if self._process not in (0, getpid()):  # It was opened before a fork, and this is the child.
            _inherited.append((self._loop, self._main_task, self._task_group, self._channels, self._watches))
        self._core = ClientCore(self._options, random_bytes=self._environment.random_bytes)
        self._channels = {}
        self._lookups = {}
        self._watches = None  # It may belong to another event loop.
        self._fault = None
        # Timeouts must expire even while a test freezes time. But a custom environment may simulate the loop's clock,
        # so that clock is used as it is.
        loop = self._loop = running_loop().in_real_time() if self._environment is SYSTEM else running_loop()
        self._process = getpid()
        scope = self._scope = anyio.CancelScope()
        started, self._ended = anyio.Event(), anyio.Event()
        self._main_task = loop.spawn(partial(self._run_tasks, loop, scope, started, self._ended))
        try:
            with anyio.CancelScope(shield=True):
                await started.wait()
        except BaseException:  # `async with` does not call `close` if `open` fails.
            await self.close()
            raise

    async def close(self) -> None:
        """End every waiting call, and wait for the tasks, which end immediately.

        This does nothing if the driver is closed already, or was opened by a parent process.

        It is shielded from cancellation, so that it does not replace an exception that is leaving `async with`.
        asyncio's own `task.cancel()` ends only the wait, and the tasks still end.
        """
        if self._is_open:
            self._checked_loop()
            assert self._scope is not None and self._ended is not None, "it is open"  # noqa: PT018
            self._core.close()
            self.flush()
            self._scope.cancel()
            with anyio.CancelScope(shield=True):
                await self._ended.wait()
        if self._fault is not None:
            raise RuntimeError(_FAILED) from self._fault

    @property
    def _is_open(self) -> bool:
        return self._ended is not None and not self._ended.is_set() and self._process == getpid()

    def pinned_to(self, address: str, retry: RetryPolicy = ONE_TRY, *, any_bank: bool = False) -> "AioDriver":
        """Return a driver that speaks only to the node at `address`. It is not open yet."""
        return AioDriver(self._options.pinned_to(address, retry, any_bank=any_bank), self._environment)

    def for_watch(self) -> "_SharedDriver":
        self._checked_loop()
        self._watches = self._watches or _SharedDriver(self._options.for_watches(), self._environment)
        return self._watches

    def known_addresses(self) -> tuple[str, ...]:
        return self._core.known_addresses

    @property
    def current_address(self) -> str:
        """The address of the node that gets new calls, or "" while there is none."""
        return self._core.current_address

    @property
    def has_calls_in_flight(self) -> bool:
        """Whether a call waits for its answer."""
        return self._core.has_calls_in_flight

    # Calls

    def now(self) -> float:
        return self._checked_loop().now()

    async def sleep(self, seconds: float) -> None:
        await self._checked_loop().sleep(seconds)

    async def run[T](self, call: ClientCall[T], timeout_s: float) -> T:
        """Make one call and wait for its result."""
        pending = self.submit(call, timeout_s)
        if not call.write:
            self._send_early(EARLY_READS)
        await self.wait(pending)
        return pending.take()

    async def run_row[T](self, row: BatchRow[T], timeout_s: float) -> T:
        """Send one transfer or transaction together with those of other callers."""
        self.submit_row(row, timeout_s)
        if self._core.has_many_rows:
            self._send_early(0)  # however few calls are queued
        await self.wait(row)
        return result_of(row)

    async def run_batches[T](self, batches: Iterable[Batch[T]], timeout_s: float, pace: Pace = USUAL_PACE) -> list[T]:
        return await send_batches(self, batches, repeat(timeout_s), pace)

    async def run_all[T](self, functions: Sequence[Callable[[], Coroutine[Any, Any, T]]]) -> list[T]:
        results: dict[int, T] = {}

        async def run(number: int) -> None:
            results[number] = await functions[number]()

        async with anyio.create_task_group() as tasks:
            for number in range(len(functions)):
                tasks.start_soon(run, number)
        return [results[number] for number in range(len(functions))]

    def submit[T](self, call: ClientCall[T], timeout_s: float) -> Pending[T]:
        """Start a call. `flush` sends it."""
        now = self.now()
        return self._core.submit(call, now + timeout_s, now)

    def submit_row[T](self, row: BatchRow[T], timeout_s: float) -> None:
        """Start a transfer or a transaction that may share a request with others. `flush` sends it."""
        now = self.now()
        row.deadline = now + timeout_s
        self._core.submit_row(row, now)

    async def wait[T](self, pending: Pending[T]) -> None:
        """Wait until the call is done. If cancelled, the call is forgotten, but what was sent may still take effect."""
        if pending.done:  # it never began, because the client is closed or the time was over
            return
        assert self._loop is not None, "it was submitted"
        event = pending.event = self._loop.new_event()
        self.flush()
        try:
            await event.wait()
        except BaseException:
            self.cancel([pending])
            raise

    def cancel[T](self, pendings: Iterable[Pending[T]]) -> None:
        now = anyio.current_time() if self._loop is None else self._loop.now()  # its loop may be ending
        for pending in pendings:
            pending.event = None
            self._core.cancel(pending, now)
        self.flush()

    def _checked_loop(self) -> Loop:
        """Return the loop that the client was opened in. It must be the caller's, or the caller could not be woken."""
        loop = self._loop
        if loop is None:
            raise RuntimeError("the client is not open in this event loop: use it inside `async with`")
        if not loop.is_current():
            if self._process != getpid():
                if self._options.local_node is not None:
                    # An embedded node stays in the parent, so the advice below would not help. Let it raise its error.
                    self._options.local_node.check()
                raise RuntimeError(
                    "the client was opened before this process was forked: open it here with `async with`"
                )
            raise RuntimeError("the client was opened in another event loop: make one client for each event loop")
        if self._fault is not None:
            raise RuntimeError(_FAILED) from self._fault
        return loop

    # Doing what the core asks for

    def flush(self) -> None:
        """Wake callers, open and close connections, send, and set the timer.

        This is reentrant, because a proxy may cancel calls and flush again when its callers are woken.
        """
        core = self._core
        if core.finished:
            self._wake_finished()
        for action in core.take_actions():
            if isinstance(action, OpenConnection):
                self._start(action.connection)
            elif action.connection in self._channels:
                self._end(self._channels.pop(action.connection))
        for channel in list(self._channels.values()):
            if channel.idle_writer is not None and core.has_output(channel.connection):
                self._send(channel)
        if core.wake_at < self._timer_at and self._timer_changed is not None:
            self._timer_changed.set()

    def _wake_finished(self) -> None:
        finished, self._core.finished = self._core.finished, []
        if self._together is None:
            _wake(finished)
        else:
            self._together(partial(_wake, finished))

    def _start(self, connection: Connection) -> None:
        assert self._task_group is not None and self._loop is not None, "only calls of an open client need connections"  # noqa: PT018
        channel = self._channels[connection] = _Channel(connection)
        self._task_group.start_soon(self._loop.ki_protected(self._connect), channel, self._loop)

    def _end(self, channel: _Channel) -> None:
        """Close a connection. If it has a TLS alert to send, the writer first completes what it is sending."""
        if channel.is_sending and channel.connection.has_alert:
            channel.scope.deadline = anyio.current_time() + ALERT_S_MAX
        else:
            channel.scope.cancel()

    def _send(self, channel: _Channel) -> None:
        """Write at once for a single caller or a proxy. Otherwise wake the writer task, so that calls are batched."""
        assert channel.transport is not None, "the writer is idle, so there is a transport"
        if channel.connection.is_idle and channel.transport.has_unread():
            # The socket is readable although no answer is expected, so the node has probably closed the connection.
            # Let the reader find out before anything is sent. It calls `flush` again.
            return
        if self._core.has_single_caller or self._together is not None:
            self._write_now(channel)
            if channel.unsent_bytes:
                self._wake_writer(channel)
            if self._core.finished:  # The core found invalid transfers, and failed them instead of sending them.
                self._wake_finished()  # This comes last, because a proxy's callback may send on this connection.
        else:
            self._wake_writer(channel)

    def _send_early(self, calls_min: int) -> None:
        """Write now if at least `calls_min` calls are queued, and the writer task was woken but has not run yet."""
        for channel in self._channels.values():
            is_woken = channel.idle_writer is None and not (channel.is_sending or channel.unsent_bytes)
            if is_woken and channel.transport is not None and channel.connection.unsent_calls >= calls_min:
                self._write_now(channel)

    def _write_now(self, channel: _Channel) -> None:
        assert self._loop is not None and channel.transport is not None, "the connection stands"  # noqa: PT018
        data = self._core.bytes_to_send(channel.connection, self._loop.now())
        sent_count = channel.transport.send_now(data)
        channel.unsent_bytes = data[sent_count:]

    def _wake_writer(self, channel: _Channel) -> None:
        writer, channel.idle_writer = channel.idle_writer, None
        assert writer is not None, "only an idle writer is woken"
        writer.set()

    # Tasks

    async def _run_tasks(self, loop: Loop, scope: anyio.CancelScope, started: anyio.Event, ended: anyio.Event) -> None:
        """Run the timers, as the parent of all other tasks, until the client is closed or the event loop ends."""
        try:
            with scope:
                async with anyio.create_task_group() as self._task_group:
                    started.set()
                    await self._run_timers(loop)
        except Exception as error:  # a bug: the next caller gets it
            self._options.token.clear_frames(error)  # The traceback must not reveal the token.
            self._fault = error
        finally:
            if not self._core.closed and self._fault is None:
                self._loop = None  # the event loop ends, and the client was not closed
            self._core.close()
            self._wake_finished()
            self._channels.clear()
            for lookup in self._lookups.values():
                lookup.close_wakeup_socket()
            ended.set()

    async def _run_timers(self, loop: Loop) -> None:
        while True:
            self._timer_changed = loop.new_event()
            self._timer_at = self._core.wake_at
            if loop.is_frozen() and self._timer_at < inf:
                await loop.sleep(FROZEN_TICK_S)
            else:
                with anyio.CancelScope(deadline=self._timer_at):
                    await self._timer_changed.wait()
            if loop.now() >= self._core.wake_at:
                self._core.handle_timers(loop.now())
                self.flush()

    async def _connect(self, channel: _Channel, loop: Loop) -> None:
        """Open a connection, and serve it until it ends."""
        connection = channel.connection
        with channel.scope:
            try:
                stream = await self._open_stream(connection, loop)
            except Unavailable as error:
                self._core.turned_away(connection, error.refusal, loop.now())
            except (OSError, ValueError) as error:
                self._core.disconnected(connection, describe(error), loop.now())
            else:
                try:
                    channel.transport = loop.new_transport(stream)
                    self._core.connected(connection)
                    await self._read_and_write(channel, channel.transport, loop)
                finally:
                    await self._send_alert(channel, channel.transport)
                    await anyio.aclose_forcefully(stream)
        self.flush()

    async def _send_alert(self, channel: _Channel, transport: Transport | None) -> None:
        """Send the TLS alert that tells the other side why the connection ends, if there is one."""
        if transport is not None and channel.connection.has_alert and not channel.is_sending:
            data = channel.unsent_bytes + channel.connection.take_output(anyio.current_time())
            with anyio.move_on_after(ALERT_S_MAX, shield=True), suppress(*_BROKEN):
                await transport.send(data)

    async def _open_stream(self, connection: Connection, loop: Loop) -> ByteStream:
        local_node = self._options.local_node
        if local_node is not None and connection.address == local_node.address:
            local = local_node.connect()
            is_tcp = local.family in (AF_INET, AF_INET6)  # as a pair of sockets is on Windows
            return await (SocketStream if is_tcp else UNIXSocketStream).from_socket(local)
        if self._environment.connect is not connect_tcp:  # A custom `connect` resolves the host name itself.
            return await self._environment.connect(*split_address(connection.address))
        lookup = look_up(self._lookups, connection)
        # A thread resolves the name. This socket becomes readable when it has ended.
        if lookup.wakeup_socket is not None:
            connection.is_resolving = True
            await loop.wait_readable(lookup.wakeup_socket)
            lookup.close_wakeup_socket()
            connection.resolved(loop.now())
        return await connect_to_first(lookup, connection)

    async def _read_and_write(self, channel: _Channel, transport: Transport, loop: Loop) -> None:
        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(loop.ki_protected(self._write), channel, transport, loop)
                await transport.receive(partial(self._received, channel.connection, loop))
        except* _BROKEN as broken:
            error = broken.exceptions[0]
            why = "closed the connection" if isinstance(error, anyio.EndOfStream) else describe(error)
            self._core.disconnected(channel.connection, why, loop.now())

    def _received(self, connection: Connection, loop: Loop, data: bytes) -> None:
        self._core.received(connection, data, loop.now())
        self.flush()

    async def _write(self, channel: _Channel, transport: Transport, loop: Loop) -> None:
        while True:
            data, channel.unsent_bytes = channel.unsent_bytes, b""
            data = data or self._core.bytes_to_send(channel.connection, loop.now())
            channel.is_sending = True
            for start in range(0, len(data), SEND_BYTES_MAX):
                await transport.send(data[start : start + SEND_BYTES_MAX])
                if start:  # the first part may only have filled a buffer, so it is no sign of life
                    channel.connection.progressed(loop.now())
            channel.is_sending = False
            if channel.connection.has_alert:  # `_end` has left the connection open for this send to complete.
                channel.scope.cancel()
            if not data:
                writer = channel.idle_writer = loop.new_event()
                self.flush()  # `bytes_to_send` may have failed invalid transfers, or moved the next timer.
                await writer.wait()


class _SharedDriver:
    """The driver of a client's watches, each of which enters this context. It is open from the first to the last."""

    def __init__(self, options: ClientOptions, environment: Environment) -> None:
        self._new_driver = partial(AioDriver, options, environment)
        self._driver: AioDriver
        self._watches = 0
        self._opening = anyio.Lock()

    async def __aenter__(self) -> AioDriver:
        async with self._opening:
            if not self._watches:
                self._driver = self._new_driver()  # The previous one may still be closing.
                await self._driver.open()
            self._watches += 1
        return self._driver

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._watches -= 1
        if not self._watches:
            await self._driver.close()


def _wake(finished: Iterable[AnyPending]) -> None:
    for pending in finished:
        event, pending.event = pending.event, None  # a gateway's event refers to the call, which would be a cycle
        if event is not None:
            event.set()
