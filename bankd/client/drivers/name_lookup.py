"""Look up the addresses of a host in a thread, because getaddrinfo can block for long and cannot be cancelled."""

# getaddrinfo would import this at its first use. A child forked during that import would inherit the held import lock.
import encodings.idna  # noqa: F401
from contextlib import suppress
from socket import AI_NUMERICHOST, SOCK_STREAM, gaierror, getaddrinfo, socket, socketpair
from threading import Thread
from typing import Any

from bankd.base.system.inherited import close_in_children
from bankd.base.system.signal_errors import raise_if_from_signal_handler
from bankd.client.core.connection import Connection
from bankd.client.toolkit.options import split_address

SocketAddress = tuple[int, tuple[Any, ...]]  # an address family, and what a socket of it connects to


class NameLookup:
    """The addresses of a host that have not been tried yet.

    An IP address is available immediately. A name is looked up in a thread, and `wakeup_socket` becomes readable when
    the thread ends. The driver, which does the client's I/O, then closes that socket. If there is no address, `error`
    says why.

    If the connection attempt times out meanwhile, the look-up goes on, and the next attempt uses its result. So a slow
    DNS server delays a connection but does not prevent it.
    """

    def __init__(self, address: str) -> None:
        self.addresses: list[SocketAddress] = []
        self.error: Exception = OSError("the name has no address")
        self.wakeup_socket: socket | None = None
        self.has_tried_address = False  # set by `take_address`
        host, port = split_address(address)
        try:
            self.addresses = _addresses(host, port, AI_NUMERICHOST)
        except gaierror:  # The host is a name, and not an IP address.
            self.wakeup_socket, thread_end = map(close_in_children, socketpair())
            self.wakeup_socket.setblocking(False)
            Thread(target=self._look_up, args=(host, port, thread_end), daemon=True).start()
        except ValueError as error:
            raise_if_from_signal_handler(error)
            self.error = error

    @property
    def is_used_up(self) -> bool:
        """Whether no address is left to try, and none will come."""
        return self.wakeup_socket is None and not self.addresses

    def take_address(self, connection: Connection) -> SocketAddress:
        """Return the next address for this connection to try."""
        self.has_tried_address = True
        connection.has_more_addresses = len(self.addresses) > 1
        return self.addresses.pop(0)

    def close_wakeup_socket(self) -> None:
        if self.wakeup_socket is not None:
            self.wakeup_socket.close()
            self.wakeup_socket = None

    def _look_up(self, host: str, port: int, done: socket) -> None:
        try:
            self.addresses = _addresses(host, port)
        except (OSError, ValueError) as error:  # ValueError means that it is not a valid host name
            self.error = error
        with done, suppress(OSError):  # the client may be closed
            # Closing the socket is not enough to wake the driver, because a forked child may hold a copy of it.
            done.send(b".")


def look_up(lookups: dict[str, NameLookup], connection: Connection) -> NameLookup:
    """Return the look-up for a new connection, from the driver's cache `lookups` or a new one.

    While attempts fail, `connection.resumes_lookup` is set, and the remaining addresses are tried. After a successful
    handshake the name is resolved again for the next connection, since its addresses may change.
    """
    lookup = lookups.get(connection.address)
    if lookup is None or lookup.is_used_up or (lookup.has_tried_address and not connection.resumes_lookup):
        lookup = lookups[connection.address] = NameLookup(connection.address)
    return lookup


def _addresses(host: str, port: int, flags: int = 0) -> list[SocketAddress]:
    return [(family, address) for family, _, _, _, address in getaddrinfo(host, port, type=SOCK_STREAM, flags=flags)]
