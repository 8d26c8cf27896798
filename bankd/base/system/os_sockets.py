"""Portable wrappers for the socket operations that differ between Linux, macOS and Windows."""

import errno
import os
import select
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

HAS_UNIX_SOCKETS: Final = sys.platform != "win32"
HAS_KERNEL_SELECTOR: Final = sys.platform != "win32"  # epoll or kqueue, whose descriptor an event loop can wait for
# With these options, a machine that has vanished is noticed after 90 seconds: 60 of silence, and three probes.
KEEPALIVE_OPTIONS: Final = {"TCP_KEEPIDLE": 60, "TCP_KEEPINTVL": 10, "TCP_KEEPCNT": 3}


def is_monkey_patched() -> bool:
    """Whether gevent or eventlet has replaced the calls with which trio waits."""
    if sys.platform == "win32":
        return select.select.__module__.startswith(("gevent", "eventlet"))
    return not (hasattr(select, "epoll") or hasattr(select, "kqueue"))


def socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets that send at once. On Windows they are TCP sockets on loopback."""
    pair = socket.socketpair()
    for end in pair:
        if end.family in (socket.AF_INET, socket.AF_INET6):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return pair


def allow_rebinding(listening: socket.socket) -> None:
    """Let a server listen again right after its restart.

    Windows allows that anyway. There SO_REUSEADDR would let two servers have one port at the same time.
    """
    if sys.platform != "win32":
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def enable_keepalive(tcp: socket.socket) -> None:
    """Let TCP end a connection whose other machine is gone, and so will never close it."""
    tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in KEEPALIVE_OPTIONS.items():
        if hasattr(socket, name):  # Otherwise the system's default applies.
            tcp.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def defer_accept(listening: socket.socket, seconds: int) -> None:
    """Let `accept` return a connection only when its first bytes have arrived, or after about `seconds`.

    Only Linux can do that. Elsewhere this does nothing.
    """
    if sys.platform == "linux":
        with suppress(OSError):  # A sandbox may lack the option.
            listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, seconds)


@contextmanager
def _borrowed(descriptor: int) -> Iterator[socket.socket]:
    """Wrap a descriptor in a temporary socket object, and leave the descriptor open afterwards."""
    if descriptor < 0:
        raise OSError(errno.EBADF, os.strerror(errno.EBADF))
    borrowed = socket.socket(fileno=descriptor)
    try:
        borrowed.setblocking(False)  # The program may have set a default timeout.
        yield borrowed
    finally:
        borrowed.detach()


def _receive(descriptor: int, bytes_max: int) -> bytes:
    with _borrowed(descriptor) as connection:
        return connection.recv(bytes_max)


def _send(descriptor: int, data: bytes) -> int:
    with _borrowed(descriptor) as connection:
        return connection.send(data)


# Read and write a non-blocking socket by its descriptor. On Windows a socket is not a file. Both raise OSError.
read_socket: Final[Callable[[int, int], bytes]] = _receive if sys.platform == "win32" else os.read
write_socket: Final[Callable[[int, bytes], int]] = _send if sys.platform == "win32" else os.write
