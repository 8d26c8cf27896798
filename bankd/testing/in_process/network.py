"""The network of a simulated cluster (`World`). It models latency, bandwidth, and the failures of TCP.

A *wire* is a connection with two `End`s. A `Path` is one direction between two hosts. All wires between these hosts
share the path, and faults are set on it.

Wires behave like TCP:
- Bytes arrive in order. A `blocked` path delays them until it is repaired, and reports no error. New connections
  wait, too, until the connecting side gives up.
- A sender waits once its peer has WINDOW_BYTES of unread data.
- Data from or to a host with a `SlowLink` arrives in segments, behind what any wire has sent over that link before.
- The kernel accepts connections and receives data for a stopped process.
- The kernel closes the connections of a process that ends. After a power loss, peers are not told. Once the machine is
  back, it answers their data with a reset.
"""

from collections import Counter, deque
from collections.abc import Callable
from errno import ECONNREFUSED
from zlib import crc32

import trio
from trio.lowlevel import ParkingLot, checkpoint

from bankd.server.node.io.transport import Receive, Transport
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.timers import Timers
from bankd.testing.in_process.trace import Trace

WINDOW_BYTES = 64 * 1024
SEGMENT_BYTES = 8 * 1024  # larger than real packets, which keeps the number of events down
BACKLOG = 128
LATENCY_S_MAX = 0.002  # the limit of a path's base delay; a single chunk takes up to three times the base delay

# Control packets. They travel in order with the data, so an item in flight is either bytes or one of these strings.
_FIN = "fin"
_RESET = "reset"


class Bottleneck:
    """One direction of a slow link, with a first-in, first-out queue."""

    def __init__(self, bits_per_s: float) -> None:
        self.carried_bytes = 0
        self._bits_per_s = bits_per_s
        self._free_at = 0.0

    def carry(self, size: int) -> float:
        """Queue `size` bytes, and return the time when the last of them has passed."""
        self.carried_bytes += size
        self._free_at = max(self._free_at, trio.current_time()) + 8 * size / self._bits_per_s
        return self._free_at


class SlowLink:
    """The link between a host and all others. Each direction has this bandwidth."""

    def __init__(self, bits_per_s: float) -> None:
        self.outgoing, self.incoming = Bottleneck(bits_per_s), Bottleneck(bits_per_s)


class Path:
    """One direction from host to host."""

    def __init__(self, name: str, stream: Stream, latency_s_max: float) -> None:
        self.name = name
        self.added_s = 0.0  # extra latency from a fault
        self.blocked = 0  # the number of partitions that block this path
        self.stalled = 0  # the number of stalls, which allow new connections but hold back all data
        self.cut_after: int | None = None  # the connection breaks after this many more bytes
        self.flip_after: int | None = None  # a bit is flipped after this many more bytes
        self.opened = ParkingLot()  # connection attempts that wait for a partition to end
        self._stream = stream
        self._delay_us = int(stream.between(0, 1_000_000) * latency_s_max)  # the base delay, drawn once

    @property
    def holds_data_back(self) -> bool:
        return self.blocked > 0 or self.stalled > 0

    def delay_s(self) -> float:
        """Return a random delay for one chunk of data."""
        if not self._delay_us:
            return self.added_s
        return self.added_s + (self._delay_us + self._stream.below(2 * self._delay_us)) / 1e6


class End(Transport):
    """One end of a wire, held by one process. One task may send and one receive at a time."""

    peer: "End"

    def __init__(self, network: "Network", process: Process, path: Path) -> None:
        self.process = process
        self.path = path  # the path of the data that this end sends
        self.gone = False  # Its machine has lost power.
        self._network = network
        self._arrived = bytearray()
        self._ended = False  # No more data will arrive.
        self._broken = False  # The connection was reset.
        self._closed = False  # This end's own process has closed it.
        self._in_flight: deque[tuple[float, bytes | str]] = deque()  # sent items, each with its arrival time
        self._last_due = 0.0  # the arrival time of the last item sent, which later items must not overtake
        self._unread = 0  # bytes sent and not yet read by the peer
        self._reader = ParkingLot()  # where the receiving task waits for data
        self._writer = ParkingLot()  # where the sending task waits for room in the window
        self._sending = False
        self.poller: MemoryPoller | None = None  # the poller that watches this end

    # Methods that the program calls

    def receive_now(self, bytes_max: int) -> bytes | None:
        """Read without blocking. Return None if nothing has arrived, and b"" at the end of the stream."""
        if not self.is_ready:
            return None
        self._check_open()
        return self._consume(bytes_max)

    def send_now(self, data: bytes) -> int:
        """Send without blocking, and return how many bytes fitted into the send window."""
        if self._closed or self._broken:
            return 0
        size = min(len(data), max(WINDOW_BYTES - self._unread, 0))
        if size:
            self._unread += size
            self._dispatch(bytes(data[:size]))
        return size

    @property
    def is_ready(self) -> bool:
        """Whether a read would return immediately."""
        return not self._closed and (bool(self._arrived) or self._ended or self._broken)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send all of `data`. If the call is cancelled, a part may have been sent."""
        if self._sending:
            raise trio.BusyResourceError("two tasks send at the same time")
        self._sending = True
        try:
            await checkpoint()
            rest = memoryview(data)
            while self._check_open() and rest:
                room = WINDOW_BYTES - self._unread
                if room > 0:
                    self._unread += min(room, len(rest))
                    self._dispatch(bytes(rest[:room]))
                    rest = rest[room:]
                else:
                    await self._writer.park()
        finally:
            self._sending = False

    async def wait_send_all_might_not_block(self) -> None:
        await checkpoint()
        while self._check_open() and self._unread >= WINDOW_BYTES:
            await self._writer.park()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        if self._arrived or self._ended:
            await checkpoint()
        while self._check_open() and not self._arrived:
            if self._ended:
                return b""
            await self._reader.park()
        return self._consume(len(self._arrived) if max_bytes is None else max_bytes)

    def _consume(self, size: int) -> bytes:
        data = bytes(self._arrived[:size])
        del self._arrived[:size]
        self.peer._credit(len(data))
        return data

    async def aclose(self) -> None:
        self.close()
        await checkpoint()

    def close(self) -> None:
        """Close this end as the kernel does: with a FIN if all received data was read, and otherwise with a reset."""
        if not self._closed:
            self._closed = True
            self._dispatch(_RESET if self._arrived else _FIN)
            self._wake()

    def break_off(self) -> None:
        """Reset this end, and discard the data that it has not read."""
        self._broken = True
        self._arrived.clear()
        self._wake()

    def end_after_buffered_data(self) -> None:
        """End the connection, but let this end read the data that has arrived."""
        self._ended = True

    def _check_open(self) -> bool:
        """Raise if this end is closed or reset. Otherwise return True, for use in a condition."""
        if self._closed:
            raise trio.ClosedResourceError("this end was closed")
        if self._broken:
            raise trio.BrokenResourceError("connection reset")
        return True

    def _credit(self, size: int) -> None:
        """Reopen the send window by `size` bytes, which the peer has read."""
        self._unread -= size
        self._writer.unpark_all()

    def _wake(self) -> None:
        self._reader.unpark_all()
        self._writer.unpark_all()
        if self.poller is not None:
            self.poller.wake()

    # Delivery

    def _dispatch(self, item: bytes | str) -> None:
        """Send data or a control packet to the peer. Only data takes up the bandwidth of a slow link."""
        bottlenecks = self._network.bottlenecks(self.process.name, self.peer.process.name)
        if isinstance(item, str) or not bottlenecks:
            self._schedule(item, trio.current_time())
            return
        for start in range(0, len(item), SEGMENT_BYTES):
            segment = item[start : start + SEGMENT_BYTES]
            sent_at = max(bottleneck.carry(len(segment)) for bottleneck in bottlenecks)
            self._schedule(segment, sent_at)

    def _schedule(self, item: bytes | str, sent_at: float) -> None:
        due = max(sent_at + self.path.delay_s(), self._last_due)
        self._last_due = due
        self._in_flight.append((due, item))
        self._network.timers.after(due - trio.current_time(), self.deliver_due)

    def deliver_due(self) -> None:
        """Deliver what has arrived by now, unless the path holds it back."""
        now = trio.current_time()
        while self._in_flight and self._in_flight[0][0] <= now and not self.path.holds_data_back:
            _, item = self._in_flight.popleft()
            self._deliver(item)

    def release(self) -> None:
        """Send the data that was held back again, now that the path is open."""
        if self._in_flight:
            delay_s = self.path.delay_s()
            resend_due = trio.current_time() + delay_s
            self._in_flight = deque((max(due, resend_due), item) for due, item in self._in_flight)
            self._last_due = self._in_flight[-1][0]
            self._network.timers.after(delay_s, self.deliver_due)

    def _deliver(self, item: bytes | str) -> None:
        peer = self.peer
        if peer.gone:
            if self._network.is_on(peer.process.name):
                peer._dispatch(_RESET)
            return
        if isinstance(item, bytes):
            self._deliver_bytes(peer, item)
        elif item is _FIN:
            peer._ended = True
        else:
            peer.break_off()
        peer._wake()

    def _deliver_bytes(self, peer: "End", piece: bytes) -> None:
        piece, survives = self._apply_byte_faults(piece)
        self._network.trace.note(self.path.name, len(piece), crc32(piece))
        if peer._closed:
            peer._dispatch(_RESET)  # the kernel's answer to bytes for a closed socket
        else:
            peer._arrived += piece
        if not survives:
            self.break_off()
            peer.end_after_buffered_data()

    def _apply_byte_faults(self, piece: bytes) -> tuple[bytes, bool]:
        """Apply the path's `flip_after` and `cut_after`. Return the bytes to deliver, and whether the wire survives."""
        path = self.path
        size = len(piece)
        if path.flip_after is not None:
            if path.flip_after < size:
                harmed = bytearray(piece)
                harmed[path.flip_after] ^= 0x10
                piece = bytes(harmed)
                path.flip_after = None
            else:
                path.flip_after -= size
        if path.cut_after is not None:
            if path.cut_after < size:
                piece = piece[: path.cut_after]
                path.cut_after = None
                return piece, False
            path.cut_after -= size
        return piece, True


class MemoryPoller:
    """Lets a process wait for many simulated connections at once, as epoll does."""

    def __init__(self) -> None:
        self._added: dict[End, Receive] = {}
        self._urgent: set[End] = set()
        self._lot = ParkingLot()

    def add(self, end: Transport, receive: Receive, *, is_urgent: bool) -> None:
        assert isinstance(end, End)
        assert end not in self._added
        self._added[end] = receive
        if is_urgent:
            self._urgent.add(end)
        end.poller = self
        self.wake()

    def remove(self, end: Transport) -> None:
        assert isinstance(end, End)
        del self._added[end]
        self._urgent.discard(end)
        end.poller = None

    def wake(self) -> None:
        self._lot.unpark_all()

    async def wait(self) -> None:
        await checkpoint()
        while not self.ready():
            await self._lot.park()

    async def wait_urgent(self) -> None:
        await checkpoint()
        while not any(end.is_ready for end in self._urgent):
            await self._lot.park()

    def ready(self) -> list[Receive]:
        return [receive for end, receive in self._added.items() if end.is_ready]

    def close(self) -> None:
        assert not self._added, "connections outlived their node"


class Listener(trio.abc.Listener[Transport]):
    """A listening socket. `Network.connect` queues new connections here."""

    def __init__(self, network: "Network", process: Process, address: str) -> None:
        self.process = process
        self._network = network
        self._address = address
        self._send, self._receive = trio.open_memory_channel[End](BACKLOG)

    def enqueue(self, end: End) -> None:
        self._send.send_nowait(end)

    async def accept(self) -> Transport:
        try:
            return await self._receive.receive()
        except trio.ClosedResourceError:
            raise trio.ClosedResourceError("the listener is closed") from None

    async def aclose(self) -> None:
        self._network.forget(self._address, self)
        self._receive.close()
        await checkpoint()


class Network:
    """Hosts by name, their addresses, and the wires between them."""

    def __init__(self, timers: Timers, trace: Trace, seed: int, latency_s_max: float) -> None:
        self.timers = timers
        self.trace = trace
        self.listeners: dict[str, Listener] = {}
        self.dials = Counter[str]()  # the number of connection attempts on each path
        self.slow_links: dict[str, SlowLink] = {}  # by host; the other hosts have unlimited bandwidth
        self._seed = seed
        self._latency_s_max = latency_s_max
        self._paths: dict[tuple[str, str], Path] = {}
        self._ends: dict[End, None] = {}  # a set with a deterministic order
        self._refusing: set[str] = set()  # the hosts that `cut` has disconnected
        self._walls: set[frozenset[str]] = set()  # the pairs of hosts that `wall_off` has separated
        self._powered_off: set[str] = set()

    def path(self, sender: str, receiver: str) -> Path:
        """The direction from one host to another."""
        if (sender, receiver) not in self._paths:
            name = f"{sender}>{receiver}"
            stream = Stream(self._seed, f"path {name}")
            self._paths[sender, receiver] = Path(name, stream, self._latency_s_max)
        return self._paths[sender, receiver]

    def bottlenecks(self, sender: str, receiver: str) -> list[Bottleneck]:
        """Return the slow links on the way from one host to another."""
        bottlenecks = []
        if sender in self.slow_links:
            bottlenecks.append(self.slow_links[sender].outgoing)
        if receiver in self.slow_links:
            bottlenecks.append(self.slow_links[receiver].incoming)
        return bottlenecks

    def is_on(self, host: str) -> bool:
        return host not in self._powered_off

    def dials_by(self, host: str) -> int:
        """Return how many connection attempts this host has made."""
        return sum(count for path, count in self.dials.items() if path.startswith(f"{host}>"))

    async def listen(self, address: str, *, process: Process) -> list[trio.abc.Listener[Transport]]:
        await checkpoint()
        self.listeners[address] = Listener(self, process, address)
        return [self.listeners[address]]

    async def connect(self, address: str, *, process: Process) -> End:
        """Connect to an address. The call blocks while the host is unreachable, and forever if it is off.

        Raises:
          ConnectionRefusedError: no process listens there.
        """
        host = peer_host(address)
        outbound = self.path(process.name, host)
        inbound = self.path(host, process.name)
        self.dials[outbound.name] += 1
        await _travel(outbound)
        if host in self._powered_off:
            await trio.sleep_forever()
        await _travel(inbound)
        listener = self.listeners.get(address)
        if listener is None or self._is_refused(process.name, host):
            raise ConnectionRefusedError(ECONNREFUSED, f"no process listens on {address}")
        ours, theirs = End(self, process, outbound), End(self, listener.process, inbound)
        ours.peer, theirs.peer = theirs, ours
        try:
            listener.enqueue(theirs)
        except trio.WouldBlock:
            raise ConnectionRefusedError(f"too many connections wait at {address}") from None
        self._ends |= {ours: None, theirs: None}
        return ours

    def forget(self, address: str, listener: Listener) -> None:
        """Remove a listener that was closed."""
        if self.listeners.get(address) is listener:
            del self.listeners[address]

    def wall_off(self, one: str, other: str) -> None:
        """Refuse new connections between these two hosts, as a firewall does."""
        self._walls.add(frozenset({one, other}))

    def tear_down_wall(self, one: str, other: str) -> None:
        self._walls.discard(frozenset({one, other}))

    # Faults

    def reset(self, *hosts: str) -> None:
        """Break every wire between two hosts, or of one host."""
        for end in self._ends_where(lambda end: set(hosts) <= {end.process.name, end.peer.process.name}):
            end.break_off()

    def cut(self, host: str) -> None:
        """Break every wire of a host, and refuse new ones until `heal`."""
        self._refusing.add(host)
        self.reset(host)

    def heal(self, host: str) -> None:
        self._refusing.discard(host)

    def release(self, *paths: Path) -> None:
        """Deliver what these paths held back."""
        for path in paths:
            if not path.blocked:
                path.opened.unpark_all()
        for end in self._ends_where(lambda end: end.path in paths):
            end.release()

    # Processes

    def process_died(self, process: Process) -> None:
        """Close the connections and listeners of a dead process, as the kernel does."""
        self._close_listeners(process)
        for end in self._ends_where(lambda end: end.process is process):
            end.close()

    def power_lost(self, process: Process) -> None:
        """Turn off the machine of this process. Its peers see no connection close."""
        self._powered_off.add(process.name)
        self._close_listeners(process)
        for end in self._ends_where(lambda end: end.process is process):
            end.gone = True

    def power_back(self, host: str) -> None:
        self._powered_off.discard(host)

    def _is_refused(self, one: str, other: str) -> bool:
        return bool({one, other} & self._refusing) or {one, other} in self._walls

    def _close_listeners(self, process: Process) -> None:
        self.listeners = {address: one for address, one in self.listeners.items() if one.process is not process}

    def _ends_where(self, predicate: Callable[[End], bool]) -> list[End]:
        """Return the ends that match `predicate`. This also forgets the wires that both sides have closed."""
        self._ends = {end: None for end in self._ends if not (end._closed and end.peer._closed)}
        return [end for end in self._ends if predicate(end)]


def make_pair() -> list[End]:
    """Return the two ends of a wire without latency, for use outside a world."""
    network = Network(Timers(), Trace(), seed=1, latency_s_max=0.0)
    ends = [End(network, Process(name), network.path(name, name)) for name in ("ours", "theirs")]
    for end, peer in zip(ends, reversed(ends), strict=True):
        end.peer = peer
    return ends


def peer_host(address: str) -> str:
    return address.partition(":")[0]


async def _travel(path: Path) -> None:
    """Wait until the first packet of a connection has passed along this path."""
    while path.blocked:
        await path.opened.park()
    await trio.sleep(path.delay_s())
