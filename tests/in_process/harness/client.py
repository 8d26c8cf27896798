"""The surroundings of the product's own client in a world."""

import trio
from anyio import BrokenResourceError, ClosedResourceError, EndOfStream
from anyio.abc import ByteStream

from bankd.client.drivers.environment import Environment
from bankd.simulator.history.records import Opened
from bankd.simulator.world.random import Stream
from bankd.types import TransferStatus
from tests.in_process.harness.host import EPOCH_NS

CLUSTER = "test"
OK = bytes([TransferStatus.COMMITTED_OK])  # the statuses of one transfer


class WireStream(ByteStream):
    """An end of a wire as the client's driver wants it."""

    def __init__(self, end):
        self._end = end

    async def receive(self, max_bytes=65536):
        try:
            data = await self._end.receive_some(max_bytes)
        except trio.BrokenResourceError as error:
            raise BrokenResourceError from error
        except trio.ClosedResourceError as error:
            raise ClosedResourceError from error
        if not data:
            raise EndOfStream
        return data

    async def send(self, item):
        try:
            await self._end.send_all(item)
        except trio.BrokenResourceError as error:
            raise BrokenResourceError from error
        except trio.ClosedResourceError as error:
            raise ClosedResourceError from error

    async def send_eof(self):
        raise NotImplementedError("the client never half-closes")

    async def aclose(self):
        await self._end.aclose()


def client_environment(network, process, seed):
    stream = Stream(seed, f"client {process.name}")

    async def connect(host, port):
        return WireStream(await network.connect(f"{host}:{port}", process=process))

    def random_bytes(count):
        return b"".join(stream.u64().to_bytes(8, "little") for _ in range(-(-count // 8)))[:count]

    return Environment(connect, random_bytes, lambda: EPOCH_NS + int(trio.current_time() * 1e9))


async def open_two(client, balance=10_000):
    """Accounts a, which has money, and b."""
    assert isinstance(await client.open("a", balance), Opened)
    assert isinstance(await client.open("b"), Opened)
