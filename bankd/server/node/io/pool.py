"""Keep track of accepted connections, and close some when there are too many.

Each kind has a limit of its own (bankd/server/process/descriptors.py), so that no kind takes the room of another:
- Connections that have not sent their handshake message (Hello): a new one replaces the oldest from the host that has
  the most. A Hello takes one round trip, so the oldest is the least likely to send one. Connections whose TLS handshake
  is queued on this node are never evicted (`timeout_paused`). If all older ones are queued, the new one is closed.
- Clients: a new one replaces an idle one of the caller that has the most (bankd/server/auth/limits.py). If none is
  idle, it replaces a busy one of a caller that has at least two more connections than the new client's caller. If
  there is no such caller, the new client is refused.
- Watchers, which are clients whose only calls are long polls that wait for a change: they may use every free place.
  But while they have more than WATCHERS_SHARE of all places, a new client replaces one of them, and no other client.
- Unauthenticated ("untrusted") clients, which have no rights: each gives way to any new client, and is asked to leave
  after UNTRUSTED_CHECKS_MAX seconds.
- Peers: each has one connection, and a new one replaces the old one. Peers that are in no configuration known here have
  a limit (tasks/acceptor.py).
- Nodes that send gossip (the role MESH): each has one connection. Beyond the limit, a new one replaces the one that has
  been idle the longest.

After a failover all clients connect at once. If their handshakes replaced each other, few would finish, and the others
would come again. So the node pauses accepting while the handshakes are near their limit, and new connections wait in
the listen backlog. In a flood that would keep real clients waiting behind the flood. So the pauses have a budget of
time, which only clients with rights refill quickly. Once it is used up, the node accepts and replaces as above.

Once a second, `close_dead` closes connections that do not read what is sent to them, peers that have stopped sending
pings, and connections that have been idle for long.

A client counts for the caller that its token or certificate names, or else for the host that it connects from.

Three limits scale with the node's memory (`fit_memory`): the buffered bytes of all connections (buffers.py), the number
of handshakes, and the number of untrusted clients.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Set
from contextlib import contextmanager
from functools import partial
from typing import Final, Protocol

import trio

from bankd.errors import Code, Refusal
from bankd.server.node.io.buffers import Buffered, Buffers
from bankd.server.node.io.sender import FrameSender, no_limit
from bankd.server.process.descriptors import ConnectionLimits
from bankd.server.process.memory import SHARE_BYTES_DEFAULT
from bankd.types import NodeId
from bankd.wire.frames import FrameKind, encode_frame
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import encode_refusal
from bankd.wire.tls.session import SESSION_BYTES_MAX, TlsSession

CHECK_INTERVAL_S: Final = 1.0  # the interval between calls of `close_dead`
STALLED_CHECKS_MAX: Final = 10  # a connection that reads nothing of its pending data for this many checks is closed
MESH_IDLE_CHECKS_MAX: Final = 60  # the other node dials again when it has a message
CLIENT_IDLE_CHECKS_MAX: Final = 600  # then an idle client is closed; it reconnects for its next call
LINGER_S: Final = 1.0  # how long a dismissed client has to read what was sent to it
UNTRUSTED_CHECKS_MAX: Final = 10  # after this many checks, a client without rights is asked to reconnect
UNTRUSTED_LEAVE_CHECKS: Final = 2  # further checks, to answer the calls that it sent before it was asked
# The buffers may take this many times the `share_bytes` of `fit_memory`. Handshakes may take one such share, and
# untrusted clients another.
BUFFERS_SHARES: Final = 2
WATCHERS_SHARE: Final = 3 / 4  # of the places for clients, which watchers keep at a full node
# Accepting pauses at this part of the limit of handshakes. The rest is for those accepted but not yet registered.
HANDSHAKES_NEARLY_FULL: Final = 3 / 4
PAUSE_S_MAX: Final = 2.0  # the budget for these pauses, and so the longest time that a flood delays a new connection
PAUSE_S_PER_CHECK: Final = 0.1  # refills the budget, so a lasting flood pauses accepting for a tenth of the time
PAUSE_S_PER_CLIENT: Final = 0.02  # refills it for each client with rights; several times what a TLS handshake takes

TOO_MANY_WATCHERS: Final = Refusal(
    Code.RESOURCE_EXHAUSTED,
    "TOO_MANY_CONNECTIONS",
    "too many clients wait for changes at this node (let the watches of each process share one client)",
    retryable=True,
    retry_after_ms=500,
)


class AcceptedConnection(Buffered, Protocol):
    """A connection after its handshake. Its reader sets `heard` when something arrives."""

    peer: NodeId | None  # None for a client
    hello: Hello | None  # only a peer of Raft has one
    heard: bool

    @property
    def is_busy(self) -> bool: ...  # whether a call has no answer yet

    @property
    def role(self) -> PeerRole: ...


class Connections:
    def __init__(
        self,
        limits: ConnectionLimits,
        *,
        peer_idle_checks_max: int,
        is_member: Callable[[NodeId], bool] = lambda _: False,
    ) -> None:
        """Start without connections.

        A Raft peer is closed if it sends nothing for more than `peer_idle_checks_max` checks. If `is_member` is true
        for a peer, its Raft connection is exempt from the shared buffer limit, so that no flood closes it.
        """
        self._limits = limits
        self._is_member = is_member
        self._buffers = Buffers(0)
        self.fit_memory(SHARE_BYTES_DEFAULT)
        self._idle_checks_max = {
            PeerRole.CLIENT: CLIENT_IDLE_CHECKS_MAX,
            PeerRole.PEER: peer_idle_checks_max,
            PeerRole.MESH: MESH_IDLE_CHECKS_MAX,
        }
        self._handshaking: dict[trio.CancelScope, str] = {}  # from which host; the oldest first
        self._handshake_ended = trio.lowlevel.ParkingLot()
        self._pause_budget_s = PAUSE_S_MAX
        self._clients: dict[AcceptedConnection, None] = {}
        self._untrusted: dict[AcceptedConnection, int] = {}  # clients without rights, and for how many checks
        self._nodes: dict[PeerRole, dict[NodeId, AcceptedConnection]] = {PeerRole.PEER: {}, PeerRole.MESH: {}}

    def __iter__(self) -> Iterator[AcceptedConnection]:
        """All connections after their handshake."""
        for nodes in self._nodes.values():
            yield from list(nodes.values())
        yield from list(self._clients)

    @property
    def clients(self) -> tuple[int, int]:
        """How many clients are connected, and how many may be."""
        return len(self._clients), self._limits.clients

    def fit_memory(self, share_bytes: int) -> None:
        """Scale the limits to the node's memory, of which `share_bytes` is a fixed fraction (process/memory.py)."""
        self._buffers.bytes_max = BUFFERS_SHARES * share_bytes
        self._untrusted_max = max(share_bytes // SESSION_BYTES_MAX, 1)

    @property
    def _handshakes_max(self) -> int:
        return min(self._limits.handshaking, self._untrusted_max)

    async def wait_room_for_handshake(self) -> None:
        """Wait until the handshakes are well below their limit, or the budget for such pauses is used up."""
        while len(self._handshaking) >= HANDSHAKES_NEARLY_FULL * self._handshakes_max and self._pause_budget_s > 0:
            began_s = trio.current_time()
            with trio.move_on_after(self._pause_budget_s) as timeout:
                await self._handshake_ended.park()
            self._pause_budget_s = max(self._pause_budget_s - (trio.current_time() - began_s), 0.0)
            if timeout.cancelled_caught:
                return

    def _refill_pause_budget(self, seconds: float) -> None:
        self._pause_budget_s = min(self._pause_budget_s + seconds, PAUSE_S_MAX)

    @contextmanager
    def handshaking(self, timeout_s: float, host: str) -> Iterator[trio.CancelScope]:
        """Register a handshake. The scope is cancelled after `timeout_s`, or earlier to make room for newer ones."""
        with trio.CancelScope(deadline=trio.current_time() + timeout_s) as scope:
            self._handshaking[scope] = host
            if len(self._handshaking) > self._handshakes_max:
                self._evict_handshake()
            try:
                yield scope
            finally:
                self._handshaking.pop(scope, None)
                self._handshake_ended.unpark_all()

    def _evict_handshake(self) -> None:
        """Cancel the oldest handshake of the host that has the most. Those in `timeout_paused` are exempt."""
        evictable = {scope: host for scope, host in self._handshaking.items() if scope.deadline < math.inf}
        [(busiest_host, _)] = Counter(evictable.values()).most_common(1)
        oldest = next(scope for scope, host in evictable.items() if host == busiest_host)
        del self._handshaking[oldest]
        oldest.cancel()

    def make_room_for_client(self, caller: str, *, has_rights: bool = True) -> bool:
        """Return whether one more client of this caller fits, after closing another one if necessary."""
        is_full = len(self._clients) >= self._limits.clients
        exceeds_untrusted_max = not has_rights and len(self._untrusted) >= self._untrusted_max
        if self._untrusted and (is_full or exceeds_untrusted_max):
            self._close_oldest_untrusted()
            return True
        if not is_full:
            return True
        counts = Counter(client.sender.caller for client in self._clients)
        watchers = [client for client in self._clients if client.sender.only_waits]
        if has_rights and len(watchers) > WATCHERS_SHARE * self._limits.clients:
            self._turn_away_watcher(watchers, counts)
            return True
        # Prefer a client without a call in progress, then one of the caller with the most, then the longest idle.
        replaced = max(
            self._clients,
            key=lambda client: (not client.is_busy, counts[client.sender.caller], client.idle_checks),
        )
        # Evict a busy client only if the new caller is authenticated, and has at least two connections fewer.
        if replaced.is_busy and (not has_rights or counts[replaced.sender.caller] <= counts[caller] + 1):
            return False
        self._dismiss(replaced)
        return True

    def _turn_away_watcher(self, watchers: list[AcceptedConnection], counts: Counter[str]) -> None:
        """Close a watcher of the caller with the most connections: of those with the fewest polls, the newest.

        Taking the newest leaves most watchers undisturbed. The others take turns in the last places, and each gets its
        changes before it waits again.

        The watcher gets an error for its whole connection, so it tries another node, or comes back after a pause. After
        a GOAWAY it would connect again at once, and replace the next watcher.
        """
        watcher = max(
            reversed(watchers), key=lambda client: (counts[client.sender.caller], -len(client.sender.waiting_polls))
        )
        watcher.sender.push(encode_frame(FrameKind.ERROR, Method.NONE, 0, encode_refusal(TOO_MANY_WATCHERS)))
        self._finish(watcher)

    def _close_oldest_untrusted(self) -> None:
        """Close the oldest client without rights of the host that has the most, at once: its memory is needed."""
        [(busiest_host, _)] = Counter(client.sender.caller for client in self._untrusted).most_common(1)
        oldest = next(client for client in self._untrusted if client.sender.caller == busiest_host)
        send_goaway(oldest.sender)
        oldest.sender.close()
        self._unlist(oldest)

    def _dismiss(self, client: AcceptedConnection) -> None:
        """Ask a client to connect again for its next call, and end the connection."""
        send_goaway(client.sender)
        self._finish(client)

    def _finish(self, client: AcceptedConnection) -> None:
        """Free a client's place, and end its connection once it has read what is queued."""
        client.sender.finish()
        client.sender.scope.deadline = trio.current_time() + LINGER_S
        self._unlist(client)

    def _unlist(self, connection: AcceptedConnection) -> None:
        self._clients.pop(connection, None)
        self._untrusted.pop(connection, None)

    def _count_buffers(self, connection: AcceptedConnection) -> None:
        peer = connection.peer
        if peer is None or connection.role is PeerRole.MESH or not self._is_member(peer):
            self._buffers.count(connection)
        else:
            self._buffers.forget(connection)  # it may have become a member since

    def add(self, connection: AcceptedConnection) -> None:
        connection.sender.on_growth = partial(self._count_buffers, connection)
        if connection.peer is None:
            self._clients[connection] = None
            if connection.has_rights:
                self._refill_pause_budget(PAUSE_S_PER_CLIENT)
            else:
                self._untrusted[connection] = 0
            return
        nodes = self._nodes[connection.role]
        replaced = nodes.pop(connection.peer, None)
        if replaced is None and connection.role is PeerRole.MESH and len(nodes) >= self._limits.mesh:
            replaced = nodes.pop(max(nodes, key=lambda name: nodes[name].idle_checks))
        nodes[connection.peer] = connection
        if replaced is not None:
            replaced.sender.close()

    @property
    def peers(self) -> Set[NodeId]:
        """Nodes that are connected as peers."""
        return self._nodes[PeerRole.PEER].keys()

    def remove(self, connection: AcceptedConnection) -> None:
        """Forget a connection that has ended."""
        self._unlist(connection)
        self._buffers.forget(connection)
        connection.sender.on_growth = no_limit  # the callback refers to the connection, which would be a cycle
        if connection.peer is not None and self._nodes[connection.role].get(connection.peer) is connection:
            del self._nodes[connection.role][connection.peer]

    def close_dead(self) -> None:
        """Close connections that were idle too long or do not read. Called once a second."""
        for connection in self:
            connection.idle_checks = 0 if connection.heard else connection.idle_checks + 1
            connection.heard = False
            is_idle = connection.idle_checks > self._idle_checks_max[connection.role]
            if connection.sender.count_stalled_checks() >= STALLED_CHECKS_MAX:
                connection.sender.close()
            elif is_idle and connection.role is PeerRole.CLIENT:
                self._dismiss(connection)
            elif is_idle:
                connection.sender.close()
            elif (tls := connection.sender.tls) is not None and tls.needs_new_keys:
                _renew_tls_keys(connection, tls)
        self._check_untrusted()
        self._refill_pause_budget(PAUSE_S_PER_CHECK)

    def _check_untrusted(self) -> None:
        """Ask clients to leave that have long had no rights. Rights may come and go while a client is connected."""
        before = self._untrusted
        self._untrusted = {client: before.get(client, 0) + 1 for client in self._clients if not client.has_rights}
        for client, checks in list(self._untrusted.items()):
            if checks == UNTRUSTED_CHECKS_MAX:
                send_goaway(client.sender)
            elif checks >= UNTRUSTED_CHECKS_MAX + UNTRUSTED_LEAVE_CHECKS:
                self._dismiss(client)


@contextmanager
def timeout_paused(handshake_scope: trio.CancelScope) -> Iterator[None]:
    """Stop the timeout of a handshake during the block, in which this node does its own part.

    All clients may connect at the same moment. If those that wait for this node were closed, they would only come
    again.
    """
    left_s = handshake_scope.deadline - trio.current_time()
    handshake_scope.deadline = math.inf
    try:
        yield
    finally:
        handshake_scope.deadline = trio.current_time() + left_s


def _renew_tls_keys(connection: AcceptedConnection, tls: TlsSession) -> None:
    """Make a client reconnect, because its TLS keys have carried much data. Nodes do so by themselves (links.py)."""
    if tls.worn_out:
        connection.sender.close()
    elif connection.role is PeerRole.CLIENT:
        send_goaway(connection.sender)


def send_goaway(sender: FrameSender) -> None:
    """Ask the other side to send its new requests elsewhere."""
    sender.push(encode_frame(FrameKind.GOAWAY, Method.NONE, 0))
    sender.flush()
