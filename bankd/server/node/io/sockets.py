"""Open a node's TCP sockets: listen on its configured address, and connect to other nodes."""

import errno
import socket
from collections.abc import Callable, Iterable
from typing import Any, Final

import trio

from bankd.base.system.os_sockets import allow_rebinding, defer_accept, enable_keepalive
from bankd.base.text.address import split_address
from bankd.errors import AddressUnusable
from bankd.server.node.io.error_text import os_error_text
from bankd.server.node.io.transport import TcpListener, TcpTransport, Transport

# After a failover all clients connect at once. A client that finds the backlog full loses a second or more, until TCP
# sends its SYN again. Linux caps the backlog at net.core.somaxconn, whose default is this number.
LISTEN_BACKLOG: Final = 4096
# For about this long, a connection that has sent nothing stays in the kernel. So it takes no place among the handshakes
# (pool.py), whether it belongs to a flood, or to a busy process that opens many connections.
SILENT_S: Final = 3

MakeSocket = Callable[[int, int, int], socket.socket]
AddressInfo = tuple[Any, ...]  # an item of what socket.getaddrinfo returns

# The errors for an address that this machine lacks. For example, "localhost" resolves to ::1 even without IPv6.
ABSENT: Final = frozenset({errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL})


async def listen_tcp(address: str, make_socket: MakeSocket = socket.socket) -> list[trio.abc.Listener[Transport]]:
    """Listen on "host:port". TCP keepalive ends the connections of machines that are gone.

    "[::]" means every interface, for IPv4 as well, even on a machine without IPv6.

    Raises:
      AddressUnusable: the port is taken, not allowed, or the host is not this machine's.
    """
    host, port = split_address(address)
    try:
        try:
            sockets = _listening(await _resolve(host, port), make_socket)
        except OSError as error:
            if host != "::" or error.errno != errno.EAFNOSUPPORT:
                raise
            sockets = _listening(await _resolve("0.0.0.0", port), make_socket)
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise AddressUnusable(
                f"{address} is taken by another process (choose another [listen] address, or stop that process)"
            ) from None
        raise AddressUnusable(
            f"cannot listen on {address}: {os_error_text(error)} (correct [listen] address)"
        ) from None
    return [TcpListener(trio.SocketListener(trio.socket.from_stdlib_socket(listening))) for listening in sockets]


async def connect_tcp(address: str) -> TcpTransport:
    """Connect to "host:port", with TCP_NODELAY set.

    Raises:
      OSError: nothing answers there, or the address is invalid. Addresses from gossip were never checked.
    """
    try:
        return TcpTransport(await trio.open_tcp_stream(*split_address(address)))
    except ValueError as error:
        raise OSError(f"{address!r} is not an address that can be dialled: {error}") from None


def is_refused(error: OSError) -> bool:
    """Whether the dialled machine runs but no process listens there: each of its IP addresses refused."""
    # If trio has tried several IP addresses, the cause is a group with one error for each.
    group = error.__cause__
    errors = group.exceptions if isinstance(group, ExceptionGroup) else (error,)
    numbers = {cause.errno for cause in errors if isinstance(cause, OSError)} - ABSENT
    return numbers == {errno.ECONNREFUSED}


async def _resolve(host: str, port: int) -> list[AddressInfo]:
    return list(await trio.socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE))


def _listening(addresses: Iterable[AddressInfo], make_socket: MakeSocket) -> list[socket.socket]:
    """Return a listening socket for each of the addresses that this machine has.

    Raises:
      OSError: it has none of them, or one cannot be used. No socket stays open.
    """
    sockets: list[socket.socket] = []
    absent: OSError | None = None
    for family, kind, protocol, _, address in addresses:
        try:
            sockets.append(_listen_at(make_socket(family, kind, protocol), address))
        except OSError as error:
            if error.errno not in ABSENT:
                for opened in sockets:
                    opened.close()
                raise
            absent = absent or error
    if not sockets and absent is not None:
        raise absent
    return sockets


def _listen_at(listening: socket.socket, address: Any) -> socket.socket:
    try:
        allow_rebinding(listening)
        if listening.family == socket.AF_INET6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)  # whatever net.ipv6.bindv6only says
        enable_keepalive(listening)  # Accepted sockets inherit it.
        defer_accept(listening, SILENT_S)
        listening.bind(address)
        listening.listen(LISTEN_BACKLOG)
    except BaseException:
        listening.close()
        raise
    return listening
