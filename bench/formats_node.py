"""The program of `bench.bare_node` with the real formats and the real ledger, called in a straight line:
`python -m bench.formats_node`.

What it takes beyond `bench.bare_node` is the price of the formats and of the bank: frames, checked requests, log
entries, Raft messages, the batches of the log, the ledger with its digest, and answers. What a node takes beyond this
program is the price of all that it does besides: elections, recovery, limits, fairness, monitoring. Like
`bench.bare_node` this program has none of them.

    python -m bench.formats_node PORT FILE [PORT OF A FOLLOWER ...]
"""

import gc
import os
import socket
import sys
import time
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Final

import trio

from bankd.core.ledger.commands import CreateAccount
from bankd.core.ledger.core import Ledger
from bankd.core.raft.messages import AppendRequest, AppendResponse, Entry, EntryType
from bankd.core.replica.core import GATHERED_ENTRIES_MAX
from bankd.core.versions import NEWEST_VERSIONS
from bankd.storage.log.records import SECTOR_BYTES, Place, encode_batch
from bankd.types import AccountId, LogIndex, NodeId, Term, TimeNs
from bankd.wire.client_codec import encode_submit_transfers
from bankd.wire.entries import decode_batch, encode_batch_head
from bankd.wire.frames import FRAME_BYTES_MAX, Frame, FrameDecoder, FrameKind, encode_frame
from bankd.wire.methods import Method
from bankd.wire.peers.raft_codec import decode_message, encode_message
from bankd.wire.requests import Write, decode_request
from bankd.wire.responses import encode_response
from bench.bare_node import FILE_BYTES, HOST, RECEIVE_BYTES, Connection

ACCOUNTS: Final = [AccountId(f"account-{number}") for number in range(50)]
OPENING_BALANCE: Final = 10**12
TERM: Final = Term(1)
OPENINGS: Final = LogIndex(1)  # the entry that opened the accounts, on every node
LEADER: Final = NodeId("leader")
FOLLOWER: Final = NodeId("follower")

Send = Callable[[bytes], object]
Call = tuple[Send, Frame, Write]  # with the way to answer it


class Log:
    """A file that is written batch by batch, and from its start again when it is full."""

    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        os.pwrite(self._file, bytes(FILE_BYTES), 0)  # so that a sync has no new blocks to record
        os.fsync(self._file)
        self._place = Place(nonce=1, sector=1, number=1, running_crc=0)

    def append(self, entry: Entry) -> None:
        place = self._place
        batch, running_crc = encode_batch(place, [(None, (entry,))])
        os.pwrite(self._file, batch, place.offset)
        os.fdatasync(self._file)
        sector = place.sector + len(batch) // SECTOR_BYTES
        self._place = Place(place.nonce, sector % (FILE_BYTES // SECTOR_BYTES - 1) or 1, place.number + 1, running_crc)


class FrameConnection(Connection):
    async def frames(self) -> AsyncIterator[Frame]:
        """Yield what arrives until the other side closes the connection."""
        decoder = FrameDecoder(FRAME_BYTES_MAX)
        while data := await self._receiving.recv(RECEIVE_BYTES):
            for frame in decoder.feed(data):
                yield frame


def open_ledger() -> Ledger:
    ledger = Ledger()
    ledger.apply(OPENINGS, TimeNs(1), [CreateAccount(account, OPENING_BALANCE) for account in ACCOUNTS])
    return ledger


def make_request(number: int) -> bytes:
    """A client's frame for one transfer."""
    source, target = ACCOUNTS[number % len(ACCOUNTS)], ACCOUNTS[(number + 1) % len(ACCOUNTS)]
    body = encode_submit_transfers([f"transfer-{number:027}"], [source], [target], [1])
    return encode_frame(FrameKind.REQUEST, Method.SUBMIT_TRANSFERS, number, body, deadline_ms=5000)


def decode_call(send: Send, frame: Frame) -> Call:
    request = decode_request(frame.method, frame.body)
    assert isinstance(request, Write), f"no transfer: {request}"
    return send, frame, request


async def serve_leader(log: Log, connection: FrameConnection) -> None:
    """What a follower does. As a real one, it gathers entries and applies them together."""
    ledger, backlog = open_ledger(), list[Entry]()
    async for frame in connection.frames():
        message = decode_message(frame.body, sender=LEADER, to=FOLLOWER)
        assert isinstance(message, AppendRequest), f"not from a leader: {message}"
        for entry in message.entries:
            log.append(entry)
            backlog.append(entry)
        answer = AppendResponse(LEADER, FOLLOWER, TERM, True, backlog[-1].index)
        connection.send(encode_frame(FrameKind.ITEM, Method.RAFT, 0, encode_message(answer)))
        if len(backlog) >= GATHERED_ENTRIES_MAX:
            for entry in backlog:
                batch = decode_batch(entry.body)
                ledger.apply(entry.index, batch.time_ns, batch.commands)
            backlog = backlog[:0]


class Leader:
    def __init__(self, log: Log, followers: list[FrameConnection]) -> None:
        self._log = log
        self._followers = followers
        self._ledger = open_ledger()
        self._index = OPENINGS
        self._waiting: dict[LogIndex, tuple[Sequence[Call], TimeNs]] = {}

    async def serve_client(self, connection: FrameConnection) -> None:
        async for frame in connection.frames():
            self.propose([decode_call(connection.send, frame)])

    def propose(self, calls: Sequence[Call]) -> None:
        """Make one entry of the calls, send it to the followers, and sync it."""
        time_ns, before = TimeNs(time.time_ns()), self._index
        self._index = index = LogIndex(before + 1)
        body = encode_batch_head(time_ns, NEWEST_VERSIONS.now) + b"".join([request.raw for _, _, request in calls])
        entry = Entry(index, TERM, EntryType.COMMANDS, body)
        self._waiting[index] = calls, time_ns
        append = AppendRequest(FOLLOWER, LEADER, TERM, before, TERM, before, (entry,))
        data = encode_frame(FrameKind.ITEM, Method.RAFT, 0, encode_message(append))
        for follower in self._followers:
            follower.send(data)
        self._log.append(entry)

    async def receive_acknowledgements(self, follower: FrameConnection) -> None:
        async for frame in follower.frames():
            message = decode_message(frame.body, sender=FOLLOWER, to=LEADER)
            assert isinstance(message, AppendResponse), f"not from a follower: {message}"
            if waiting := self._waiting.pop(message.match_index, None):  # the second follower finds it answered
                calls, time_ns = waiting
                commands = [request.command for _, _, request in calls]
                outcomes = self._ledger.apply(message.match_index, time_ns, commands)
                for (send, asked, request), outcome in zip(calls, outcomes, strict=True):
                    answer = encode_response(asked.method, request, outcome)
                    assert isinstance(answer, bytes), f"refused: {answer}"
                    send(encode_frame(FrameKind.RESPONSE, asked.method, asked.call_id, answer))


async def main(port: int, path: str, *ports: int) -> None:
    log = Log(path)
    followers = [FrameConnection(socket.create_connection((HOST, follower))) for follower in ports]
    leader = Leader(log, followers)
    serve = leader.serve_client if followers else partial(serve_leader, log)
    gc.freeze()  # as a node does
    with socket.create_server((HOST, port)) as listener:
        async with trio.open_nursery() as nursery:
            for follower in followers:
                nursery.start_soon(leader.receive_acknowledgements, follower)
            while True:
                await trio.lowlevel.wait_readable(listener)
                nursery.start_soon(serve, FrameConnection(listener.accept()[0]))


if __name__ == "__main__":
    trio.run(main, int(sys.argv[1]), sys.argv[2], *map(int, sys.argv[3:]))
