"""The program of `bench.formats_node` for many connections: `python -m bench.gathering_node`.

As in a real node, one task waits for all clients through one epoll object, and requests that arrive together share one
log entry and one sync. `bench.many_connections` compares the real node with it.

    python -m bench.gathering_node PORT FILE [PORT OF A FOLLOWER ...]
"""

import gc
import select
import socket
import sys

import trio

from bankd.process.heap import tune_heap
from bankd.wire.frames import FRAME_BYTES_MAX, FrameDecoder
from bench import formats_node
from bench.bare_node import HOST, RECEIVE_BYTES
from bench.formats_node import Call, FrameConnection, Leader, Log, decode_call


class Clients:
    """All connections to a listening socket."""

    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self._connections: dict[int, tuple[socket.socket, FrameDecoder]] = {}  # by file descriptor
        self._epoll = select.epoll()
        self._epoll.register(listener, select.EPOLLIN)

    async def wait_calls(self) -> list[Call]:
        """What has arrived on all connections; nothing if a client only connected or left."""
        await trio.lowlevel.wait_readable(self._epoll)
        calls = []
        for descriptor, _ in self._epoll.poll(0):
            if descriptor in self._connections:
                calls += self._receive(descriptor)
            else:
                self._accept()
        return calls

    def _accept(self) -> None:
        connection, _ = self._listener.accept()
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._connections[connection.fileno()] = connection, FrameDecoder(FRAME_BYTES_MAX)
        self._epoll.register(connection, select.EPOLLIN)

    def _receive(self, descriptor: int) -> list[Call]:
        connection, decoder = self._connections[descriptor]
        if data := connection.recv(RECEIVE_BYTES):
            return [decode_call(connection.send, frame) for frame in decoder.feed(data)]
        del self._connections[descriptor]
        connection.close()  # which also takes it out of the epoll object
        return []


async def lead(port: int, path: str, *ports: int) -> None:
    followers = [FrameConnection(socket.create_connection((HOST, follower))) for follower in ports]
    leader = Leader(Log(path), followers)
    gc.freeze()  # as a node does
    with socket.create_server((HOST, port)) as listener:
        clients = Clients(listener)
        async with trio.open_nursery() as nursery:
            for follower in followers:
                nursery.start_soon(leader.receive_acknowledgements, follower)
            while True:
                if calls := await clients.wait_calls():
                    leader.propose(calls)


if __name__ == "__main__":
    tune_heap()
    trio.run(lead if sys.argv[3:] else formats_node.main, int(sys.argv[1]), sys.argv[2], *map(int, sys.argv[3:]))
