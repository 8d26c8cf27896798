"""The least that nodes on trio must do for a transfer that is on two disks before it is answered:
`python -m bench.bare_node`.

It has no accounts, no elections and no recovery. The leader gives each request a number, sends it to its followers,
writes and syncs it, and answers when the first follower has done the same. `bench.lone_transfers` compares the real
node with it.

    python -m bench.bare_node PORT FILE [PORT OF A FOLLOWER ...]
"""

import os
import socket
import sys
from functools import partial
from itertools import count
from typing import Final

import trio

HOST: Final = "127.0.0.1"
REQUEST_BYTES: Final = 90  # as many as a transfer takes
NUMBER_BYTES: Final = 8  # an answer, and an acknowledgement
ENTRY_BYTES: Final = NUMBER_BYTES + REQUEST_BYTES
RECEIVE_BYTES: Final = 65_536
FILE_BYTES: Final = 64 << 20
BLOCK_BYTES: Final = 4096


class Log:
    """A file that is written block by block, and from its start again when it is full."""

    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        os.pwrite(self._file, bytes(FILE_BYTES), 0)  # so that a sync has no new blocks to record
        os.fsync(self._file)
        self._offset = 0

    def append(self, entry: bytes) -> None:
        os.pwrite(self._file, entry, self._offset)
        os.fdatasync(self._file)
        self._offset = (self._offset + BLOCK_BYTES) % FILE_BYTES


class Connection:
    """Receives as ordinary trio programs do. `send` does not wait: so little always fits into the kernel's buffer."""

    def __init__(self, connection: socket.socket) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._receiving = trio.socket.from_stdlib_socket(connection)
        self._received = b""
        self.send = connection.send

    async def receive(self, size: int) -> bytes:
        """The next `size` bytes, or none if the other side has closed the connection."""
        while len(self._received) < size:
            if not (piece := await self._receiving.recv(RECEIVE_BYTES)):
                return b""
            self._received += piece
        data, self._received = self._received[:size], self._received[size:]
        return data


async def serve_leader(log: Log, connection: Connection) -> None:
    """What a follower does."""
    while entry := await connection.receive(ENTRY_BYTES):
        log.append(entry)
        connection.send(entry[:NUMBER_BYTES])


class Leader:
    def __init__(self, log: Log, followers: list[Connection]) -> None:
        self._log = log
        self._followers = followers
        self._numbers = count(1)
        self._waiting: dict[bytes, Connection] = {}  # by the number of the request

    async def serve_client(self, connection: Connection) -> None:
        while request := await connection.receive(REQUEST_BYTES):
            number = next(self._numbers).to_bytes(NUMBER_BYTES, "big")
            self._waiting[number] = connection
            for follower in self._followers:
                follower.send(number + request)
            self._log.append(number + request)

    async def receive_acknowledgements(self, follower: Connection) -> None:
        while number := await follower.receive(NUMBER_BYTES):
            if client := self._waiting.pop(number, None):  # the second follower finds it answered
                client.send(number)


async def main(port: int, path: str, *ports: int) -> None:
    log = Log(path)
    followers = [Connection(socket.create_connection((HOST, follower))) for follower in ports]
    leader = Leader(log, followers)
    serve = leader.serve_client if followers else partial(serve_leader, log)
    with socket.create_server((HOST, port)) as listener:
        async with trio.open_nursery() as nursery:
            for follower in followers:
                nursery.start_soon(leader.receive_acknowledgements, follower)
            while True:
                await trio.lowlevel.wait_readable(listener)
                nursery.start_soon(serve, Connection(listener.accept()[0]))


if __name__ == "__main__":
    trio.run(main, int(sys.argv[1]), sys.argv[2], *map(int, sys.argv[3:]))
