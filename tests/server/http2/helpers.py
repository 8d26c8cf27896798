"""Helpers that several test files use."""

from contextlib import asynccontextmanager
from math import inf

import trio

from bankd.errors import Code
from bankd.server.http2.frames import PREFACE, SETTINGS, encode_frame
from bankd.server.http2.server import GrpcServer


def status_of(client, number=1):
    fields = client.answers[number].fields
    return Code(int(fields["grpc-status"])), fields.get("grpc-message", "")


HOST = "127.0.0.1"
GREETING = PREFACE + encode_frame(SETTINGS, 0, 0)


@asynccontextmanager
async def serving(client, *, age_s_max=inf, connections_max=10, **options):
    """A server, and a connection to it."""
    made = GrpcServer(client.service, connections_max=connections_max, age_s_max=age_s_max, **options)
    made.port = made.listen(f"{HOST}:0", "gateway.listen")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(made.run)
        async with await trio.open_tcp_stream(HOST, made.port) as stream:
            yield made, stream
        nursery.cancel_scope.cancel()


async def read_until(stream, client, condition):
    """Let the client take in what comes."""
    while not condition():
        data = await stream.receive_some()
        assert data, f"the server has closed the connection: {client.frames}"
        client.receive(data)
