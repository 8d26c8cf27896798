"""Connect the real client to the simulated network of a `World` (world.py).

The client's driver uses anyio streams, and the simulated connections raise trio's exceptions, so this translates them.
"""

import trio
from anyio import BrokenResourceError, ClosedResourceError, EndOfStream
from anyio.abc import ByteStream

from bankd.client.drivers.environment import Environment
from bankd.simulator.world.random import Stream
from bankd.testing.in_process.host import EPOCH_NS
from bankd.testing.in_process.network import End, Network
from bankd.testing.in_process.scheduler import Process


class WireStream(ByteStream):
    """Adapts one end of a simulated connection to the stream interface of the client's driver."""

    def __init__(self, end: End) -> None:
        self._end = end

    async def receive(self, max_bytes: int = 65536) -> bytes:
        try:
            data = await self._end.receive_some(max_bytes)
        except trio.BrokenResourceError as error:
            raise BrokenResourceError from error
        except trio.ClosedResourceError as error:
            raise ClosedResourceError from error
        if not data:
            raise EndOfStream
        return data

    async def send(self, item: bytes) -> None:
        try:
            await self._end.send_all(item)
        except trio.BrokenResourceError as error:
            raise BrokenResourceError from error
        except trio.ClosedResourceError as error:
            raise ClosedResourceError from error

    async def send_eof(self) -> None:
        raise NotImplementedError("the client never half-closes")

    async def aclose(self) -> None:
        await self._end.aclose()


def client_environment(network: Network, process: Process, seed: int) -> Environment:
    """Return the connect function, the seeded randomness and the wall clock for a client that runs in `process`."""
    stream = Stream(seed, f"client {process.name}")

    async def connect(host: str, port: int) -> WireStream:
        return WireStream(await network.connect(f"{host}:{port}", process=process))

    def random_bytes(count: int) -> bytes:
        # Draw 8 bytes at a time. `-(-count // 8)` divides and rounds up.
        return b"".join(stream.u64().to_bytes(8, "little") for _ in range(-(-count // 8)))[:count]

    return Environment(connect, random_bytes, lambda: EPOCH_NS + int(trio.current_time() * 1e9))
