"""Look up the addresses of a host in a thread: getaddrinfo blocks while the DNS server is silent, and cannot be cancelled."""

import encodings.idna  # noqa: F401 - getaddrinfo imports it at first use: a fork at that moment leaves the child a locked import
from contextlib import suppress
from socket import AI_NUMERICHOST, SOCK_STREAM, gaierror, getaddrinfo, socket, socketpair
from threading import Thread
from typing import Any

from bankd.client.options import split_address

SocketAddress = tuple[int, tuple[Any, ...]]  # an address family, and what a socket of it connects to


class NameLookup:
    """The addresses of a host that are still to be tried: immediately for an IP address, else when the thread has ended.

    `error` says why there is none. While the thread runs there is a `signal`, which becomes readable when it ends; the driver then
    closes it.

    A look-up outlives the try that began it: a slow DNS server delays a connection, and does not prevent it.
    """

    def __init__(self, address: str) -> None:
        self.addresses: list[SocketAddress] = []
        self.error: Exception = OSError("the name has no address")
        self.signal: socket | None = None
        host, port = split_address(address)
        try:
            self.addresses = _addresses(host, port, AI_NUMERICHOST)
        except gaierror:
            self.signal, theirs = socketpair()
            self.signal.setblocking(False)
            Thread(target=self._look_up, args=(host, port, theirs), daemon=True).start()
        except ValueError as error:
            self.error = error

    @property
    def is_used_up(self) -> bool:
        """Whether nothing is left to try, nor to wait for."""
        return self.signal is None and not self.addresses

    def close_signal(self) -> None:
        if self.signal is not None:
            self.signal.close()
            self.signal = None

    def _look_up(self, host: str, port: int, done: socket) -> None:
        try:
            self.addresses = _addresses(host, port)
        except (OSError, ValueError) as error:  # ValueError: no name can be spelled so
            self.error = error
        with done, suppress(OSError):  # the client may be closed
            done.send(b".")  # closing would not be seen while a child of a fork holds a copy


def look_up(lookups: dict[str, NameLookup], address: str) -> NameLookup:
    """The look-up of this address among those of a client, or a new one."""
    lookup = lookups.get(address)
    if lookup is None or lookup.is_used_up:
        lookup = lookups[address] = NameLookup(address)
    return lookup


def _addresses(host: str, port: int, flags: int = 0) -> list[SocketAddress]:
    return [(family, address) for family, _, _, _, address in getaddrinfo(host, port, type=SOCK_STREAM, flags=flags)]
