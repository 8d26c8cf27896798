"""Simulate the network between nodes: track which of them are connected, and lose and delay their messages.

Each direction of each pair is a link of its own (`links`). Several faults may concern a link at the same time, so the
network counts them.

- A partition loses messages that are in transit, too.
- A link holds `IN_TRANSIT_MAX` messages, as a connection holds a number of bytes. The others are lost, and the sender's
  replica hears once that the peer is unreachable, as when a connection breaks.
- A process that starts connects with all others that run, and they with it. Both check each other's handshake message
  (`Hello`), as real nodes do (`peers`). If one refuses the other, it says so, and no message passes between them.
- Where members change, nodes also open and close connections as real nodes do (`check_connections`).
- A message to one data directory never reaches another directory with the same node id.

Limits: nodes connect even while a partition separates them. The size of a message does not matter. `client` simulates
the links of clients.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, Protocol

import attrs

from bankd.core.replica.effects import Result
from bankd.core.replica.events import PeerMessage
from bankd.errors import Refusal
from bankd.simulator.world.clocks import EventQueue
from bankd.simulator.world.links import Path, drawn_delay_ns
from bankd.simulator.world.peers import Peers
from bankd.simulator.world.plans.plan import Link as LinkName
from bankd.simulator.world.plans.plan import NetworkOdds, Storm
from bankd.simulator.world.random import Stream
from bankd.types import DirectoryId, NodeId
from bankd.wire.hello import Hello
from bankd.wire.methods import Method
from bankd.wire.peers.raft_codec import decode_message, encode_message

IN_TRANSIT_MAX: Final = 1_000

Action = Callable[..., None]


@attrs.frozen(eq=False)
class ClientCall:
    """A client's call on its way to a node, and from there to the leader."""

    method: Method
    body: bytes
    timeout_ns: int
    # The repr of a function has a memory address, which would differ from run to run.
    answer: Callable[[Result], None] = attrs.field(repr=False)
    forwarded: bool = False
    origin: bytes = b""  # This is the encoded Origin that the node adds when it has checked the caller's rights.
    is_joinable: bool = False  # The node may join this request with others (`bundles`).
    is_bundle: bool = False  # A node has joined it.
    is_pipelined: bool = False  # It must not overtake earlier writes. All clients count as one connection.


class Endpoint(Protocol):
    """A machine, as the network sees it."""

    @property
    def peers(self) -> Peers: ...
    def receive(self, message: PeerMessage) -> None: ...
    def receive_refusal(self, by: NodeId, refusal: Refusal, ours: Hello) -> None: ...
    def take_call(self, call: ClientCall) -> None: ...
    def check_peer(self, peer: NodeId) -> None: ...
    def lose_peer(self, peer: NodeId) -> None: ...


def typical_delay_ns(odds: NetworkOdds, stream: Stream) -> int:
    return stream.between(odds.delay_ns_min, max(odds.delay_ns_min, odds.delay_ns_max))


@attrs.define(eq=False)
class Link:
    """One direction between two nodes."""

    sender: NodeId
    receiver: NodeId
    path: Path  # This decides the delay, loss and duplication of each message.
    cuts: int = 0  # This counts the active partitions, which drop all messages.
    refused: bool = False  # One of the two nodes has refused or closed the connection.
    accepted: Hello | None = None  # The receiver accepted the connection with this Hello of the sender.
    answered: Hello | None = None  # This Hello of the receiver tells the sender which versions it reads.
    directories: tuple[DirectoryId, DirectoryId] | None = None  # The sender's and the receiver's data directory.
    clogs: int = 0  # This counts the active clogs, which hold messages back until they end.
    storms: list[Storm] = attrs.field(factory=list)  # A storm adds loss, duplication and delay. The latest applies.
    held: list[tuple[Action, tuple[object, ...]]] = attrs.field(factory=list)  # A clog holds these messages back.
    in_progress: int = 0  # This counts the messages in transit.
    overflowed: bool = False  # The sender has been told that the link is full.

    @property
    def closed(self) -> bool:
        return self.cuts > 0 or self.refused

    def close(self) -> None:
        self.refused = True
        self.accepted = self.answered = None


class Network:
    def __init__(self, nodes: Sequence[NodeId], odds: NetworkOdds, seed: int, queue: EventQueue) -> None:
        self._queue = queue
        self._encoded = odds.encoded  # If true, each message goes through the real encoder and decoder.
        self._endpoints: dict[NodeId, Endpoint] = {}
        self._running: dict[NodeId, None] = {}  # The nodes are in the order of their starts.
        self._without_power: set[NodeId] = set()  # These machines have had no power since their processes ended.
        self._links = {
            sender: {receiver: _make_link(sender, receiver, odds, seed) for receiver in nodes if receiver != sender}
            for sender in nodes
        }

    def attach(self, node: NodeId, endpoint: Endpoint) -> None:
        self._endpoints[node] = endpoint

    # Connections

    def connect_all(self, node: NodeId) -> None:
        """Connect a process that has just started with all others that run, in both directions."""
        self._running[node] = None
        self._without_power.discard(node)
        directory_id = self._endpoints[node].peers.hello().directory_id
        for other in self._links[node]:
            incoming = self._links[other][node]
            if other in self._running:
                self._connect(node, other)
                self._connect(other, node)
            elif incoming.directories is not None and incoming.directories[1] != directory_id:
                # The node has a new data directory. Drop what the stopped peer has sent to the old one.
                incoming.refused = True

    def disconnect(self, node: NodeId, *, power: bool = False) -> None:
        """Break the connections of a process that has ended, and tell its peers. With `power`, its machine is off."""
        del self._running[node]
        if power:
            self._without_power.add(node)
        for other in self._links[node]:
            self.carry(node, other, self._endpoints[other].lose_peer, node)

    def members_changed(self, node: NodeId) -> None:
        """Close and open the connections of a node that has a new configuration."""
        self._close_unwanted(node)
        self._dial(node)

    def check_connections(self) -> None:
        """All nodes close connections that they would not accept now, and dial the peers that they miss."""
        for node in list(self._running):
            self._close_unwanted(node)
            connected = [
                peer for peer in self._running if peer != node and self._links[peer][node].accepted is not None
            ]
            self._endpoints[node].peers.update(connected)
        for node in list(self._running):
            self._dial(node)

    def acceptor_hello(self, dialer: NodeId, acceptor: NodeId) -> Hello | None:
        """Return the Hello with which the acceptor answered the dialer, or None if there is no connection."""
        return self._links[dialer][acceptor].answered if acceptor in self._running else None

    def refuses(self, dialer: NodeId, acceptor: NodeId) -> bool:
        """Whether the acceptor's machine can be reached, and no process listens there."""
        is_cut = self._links[dialer][acceptor].cuts or self._links[acceptor][dialer].cuts
        return acceptor not in self._running and acceptor not in self._without_power and not is_cut

    def _connect(self, dialer: NodeId, acceptor: NodeId) -> None:
        """Open a link if both accept each other, and tell the dialer if that has changed anything."""
        was_open = self._links[dialer][acceptor].answered is not None
        self._shake_hands(dialer, acceptor)
        if was_open or self._links[dialer][acceptor].answered is not None:
            self._endpoints[dialer].check_peer(acceptor)

    def _shake_hands(self, dialer: NodeId, acceptor: NodeId) -> None:
        """Let both nodes check each other's Hello. If the acceptor refuses, the dialer is told why."""
        link = self._links[dialer][acceptor]
        dialer_peers = self._endpoints[dialer].peers
        acceptor_peers = self._endpoints[acceptor].peers
        link.close()
        if not dialer_peers.wants(acceptor):
            return
        hello, answer = dialer_peers.hello(), acceptor_peers.hello()
        refusal = acceptor_peers.check_dialer(hello)
        if refusal is not None:
            self._endpoints[dialer].receive_refusal(acceptor, refusal, hello)
        elif dialer_peers.check_acceptor(answer) is None:
            directories = hello.directory_id, answer.directory_id
            if link.directories not in (None, directories):
                link = self._replace(link)  # One end has a new data directory.
            link.refused = False
            link.accepted = hello
            link.answered = answer
            link.directories = directories

    def _replace(self, old: Link) -> Link:
        """Replace a link by a new one with the same faults. Messages that are in transit on the old one are lost."""
        path = attrs.evolve(old.path, last_arrival_ns=0)
        new = attrs.evolve(old, path=path, held=[], in_progress=0, overflowed=False)
        self._links[old.sender][old.receiver] = new
        return new

    def _close_unwanted(self, node: NodeId) -> None:
        """Close the links to peers that the node no longer wants or finds too old, and from peers that it now refuses.

        The sender on a closed link is told with `lose_peer`, unless it no longer wanted the link.
        """
        peers = self._endpoints[node].peers
        for other, link in self._links[node].items():
            incoming = self._links[other][node]
            if link.accepted is not None and not peers.wants(other):
                link.close()
            elif link.answered is not None and peers.is_too_old(link.answered):
                link.close()
                self._queue.after(0, self._endpoints[node].lose_peer, other)
            if incoming.accepted is not None and not peers.keeps(other, incoming.accepted):
                incoming.close()
                self._queue.after(0, self._endpoints[other].lose_peer, node)

    def _dial(self, node: NodeId) -> None:
        for other, link in self._links[node].items():
            is_cut = link.cuts or self._links[other][node].cuts
            is_missing = other in self._running and link.accepted is None and not is_cut
            if is_missing and self._endpoints[node].peers.wants(other):
                self._connect(node, other)

    # Messages

    def send(self, message: PeerMessage) -> None:
        """Send a message from its sender to its receiver. Messages to unknown nodes are lost."""
        link = self._links[message.sender].get(message.to)
        if link is None or link.closed:
            return
        action: Action = self._endpoints[message.to].receive
        arguments: tuple[object, ...] = (message,)
        if self._encoded:
            action, arguments = self._receive_encoded, (link, encode_message(message))
        for arrival_ns in link.path.arrivals_ns(self._queue.now_ns, link.storms[-1] if link.storms else None):
            self._launch(link, arrival_ns, action, arguments)

    def carry(self, sender: NodeId, receiver: NodeId, action: Action, *arguments: object) -> None:
        """Send a message that calls `action` at the other end of a link. It may be lost, but is never duplicated."""
        link = self._links[sender][receiver]
        path = link.path
        loss_ppm = link.storms[-1].loss_ppm if link.storms else path.loss_ppm
        if not link.closed and not path.stream.chance(loss_ppm):
            arrival_ns = self._queue.now_ns + drawn_delay_ns(path.typical_ns, path.stream)
            self._launch(link, arrival_ns, action, arguments)

    def forward(self, sender: NodeId, receiver: NodeId, call: ClientCall) -> None:
        """Pass a client's call on to another node."""
        self.carry(sender, receiver, self._endpoints[receiver].take_call, call)

    def _receive_encoded(self, link: Link, body: bytes) -> None:
        self._endpoints[link.receiver].receive(decode_message(body, sender=link.sender, to=link.receiver))

    def _launch(self, link: Link, arrival_ns: int, action: Action, arguments: tuple[object, ...]) -> None:
        if link.in_progress >= IN_TRANSIT_MAX:
            if not link.overflowed:
                link.overflowed = True
                self._queue.after(0, self._endpoints[link.sender].lose_peer, link.receiver)
            return
        link.in_progress += 1
        self._queue.at(arrival_ns, self._arrive, link, action, arguments)

    def _arrive(self, link: Link, action: Action, arguments: tuple[object, ...]) -> None:
        if link.clogs and not link.closed:
            link.held.append((action, arguments))
            return
        link.in_progress -= 1
        link.overflowed = False
        if not link.closed:
            action(*arguments)

    # Faults

    def cut(self, links: Sequence[LinkName]) -> None:
        for link in self._named(links):
            link.cuts += 1

    def mend(self, links: Sequence[LinkName]) -> None:
        for link in self._named(links):
            link.cuts -= 1

    def clog(self, links: Sequence[LinkName]) -> None:
        for link in self._named(links):
            link.clogs += 1

    def unclog(self, links: Sequence[LinkName]) -> None:
        """End a clog, and deliver all messages that it held at the same time."""
        for link in self._named(links):
            link.clogs -= 1
            if not link.clogs:
                held, link.held = link.held, []
                for action, arguments in held:
                    self._queue.at(self._queue.now_ns, self._arrive, link, action, arguments)

    def begin_storm(self, storm: Storm) -> None:
        for link in self._named(storm.links):
            link.storms.append(storm)

    def end_storm(self, storm: Storm) -> None:
        for link in self._named(storm.links):
            link.storms.remove(storm)

    def calm(self) -> None:
        """Lose, duplicate and reorder nothing from now on, except by faults."""
        for links in self._links.values():
            for link in links.values():
                link.path.calm()

    def _named(self, links: Sequence[LinkName]) -> Iterator[Link]:
        return (self._links[sender][receiver] for sender, receiver in links)


def _make_link(sender: NodeId, receiver: NodeId, odds: NetworkOdds, seed: int) -> Link:
    stream = Stream(seed, f"link {sender}>{receiver}")
    path = Path(
        stream,
        typical_ns=typical_delay_ns(odds, stream),
        loss_ppm=stream.between(0, odds.loss_ppm_max),
        duplicate_ppm=stream.between(0, odds.duplicate_ppm_max),
        reorder_ppm=stream.between(0, odds.reorder_ppm_max),
    )
    return Link(sender, receiver, path)
