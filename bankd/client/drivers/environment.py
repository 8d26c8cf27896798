"""Give the async client its connections, its randomness and its wall clock.

A program keeps the default, `SYSTEM`, or supplies its own way to connect. Tests supply streams in memory.
"""

from collections.abc import Awaitable, Callable
from math import inf
from os import urandom
from socket import IPPROTO_TCP, TCP_NODELAY
from time import time_ns
from typing import Final

import anyio
import attrs
from anyio.abc import ByteStream, SocketAttribute

from bankd.client.core.connection import Connection
from bankd.client.drivers.name_lookup import NameLookup

ADDRESS_S_MAX: Final = 0.25  # the connect timeout for each IP address of a host but the last (RFC 8305, section 8)


@attrs.frozen
class Environment:
    """The functions through which the async client reaches the outside world.

    `connect(host, port)` returns a stream, or raises OSError. The client limits how long it takes. `random_bytes(n)`
    returns n unpredictable bytes. `clock_ns()` returns the nanoseconds since 1970 UTC, from which ids are made.
    """

    connect: Callable[[str, int], Awaitable[ByteStream]]
    random_bytes: Callable[[int], bytes]
    clock_ns: Callable[[], int]


async def connect_tcp(host: str, port: int) -> ByteStream:
    """Open a TCP connection that sends small frames immediately. Raises OSError."""
    stream = await anyio.connect_tcp(host, port)
    stream.extra(SocketAttribute.raw_socket).setsockopt(IPPROTO_TCP, TCP_NODELAY, 1)
    return stream


async def connect_to_first(lookup: NameLookup, connection: Connection) -> ByteStream:
    """Try the host's IP addresses in order, and return the first stream that connects.

    The untried addresses stay in `lookup` for the next connection. Raises OSError or ValueError.
    """
    while lookup.addresses:
        _family, (host, port, *ipv6_fields) = lookup.take_address(connection)
        scope_id = ipv6_fields[1] if ipv6_fields else 0
        if scope_id:
            host = f"{host}%{scope_id}"  # an IPv6 address that is valid on one interface only
        with anyio.move_on_after(ADDRESS_S_MAX if lookup.addresses else inf):
            try:
                return await connect_tcp(host, port)
            except OSError as error:
                lookup.error = error
    raise lookup.error


SYSTEM: Final = Environment(connect_tcp, urandom, time_ns)
