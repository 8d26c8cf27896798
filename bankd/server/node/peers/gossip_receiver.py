"""Receive the gossip messages of one other node, on one connection.

The handshake has identified that node, so a message that names another sender closes the connection. The only answers
on this connection are pongs. Answers to gossip messages travel on a connection of `GossipSender`.
"""

from collections.abc import Callable

from bankd.core.gossip.messages import GossipMessage
from bankd.errors import ProtocolError
from bankd.server.node.io.receiver import Reader, Receiver
from bankd.server.node.io.sender import FrameSender
from bankd.types import NodeId
from bankd.wire.frames import Frame, FrameDecoder, FrameKind, encode_frame
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import Method
from bankd.wire.peers.gossip_codec import decode_gossip_message


class GossipReceiver:
    """An accepted gossip connection. `take` is called with each message.

    The public attributes implement `AcceptedConnection` (io/pool.py), through which the node limits buffers and closes
    idle connections. MESH is the protocol's name for gossip.
    """

    role = PeerRole.MESH
    is_client = False
    has_rights = True
    request_bytes = 0
    hello: Hello | None = None

    def __init__(
        self,
        receiver: Receiver,
        sender: FrameSender,
        decoder: FrameDecoder,
        peer: NodeId,
        take: Callable[[GossipMessage], None],
    ) -> None:
        self.sender = sender
        self.decoder = decoder
        self.peer: NodeId | None = peer
        self.heard = True  # whether data has arrived since the pool's last check
        self.idle_checks = 0  # consecutive checks without data
        self._reader = Reader(receiver, sender, decoder)
        self._handle_message = take

    @property
    def is_busy(self) -> bool:
        return self.sender.busy

    async def run(self) -> None:
        """Receive messages until one side ends the connection.

        Raises:
          ProtocolError: the other side broke the protocol, or sent a message in the name of another node.
        """
        await self._reader.run(self._take_frames)

    def _take_frames(self, frames: list[Frame]) -> None:
        self.heard = True
        for frame in frames:
            self._handle_frame(frame)
        self.sender.flush()

    def _handle_frame(self, frame: Frame) -> None:
        match frame.kind:
            case FrameKind.ITEM if frame.method == Method.MESH:
                message = decode_gossip_message(frame.body)
                if message.sender != self.peer:
                    raise ProtocolError(f"node {self.peer!r} sent a gossip message of {message.sender!r}")
                self._handle_message(message)
            case FrameKind.PING:
                self.sender.push(encode_frame(FrameKind.PONG, Method.NONE, frame.call_id, frame.body))
            case FrameKind.GOAWAY:
                pass
            case _:
                raise ProtocolError(f"an unexpected {frame.kind.name} frame among gossip messages")
