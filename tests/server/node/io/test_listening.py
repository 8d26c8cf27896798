"""The addresses that people listen on are answered, on machines with IPv6 and without."""

import errno
import socket
import sys
from contextlib import AsyncExitStack, ExitStack

import pytest
import trio

from bankd.errors import AddressUnusable
from bankd.local import free_ports
from bankd.server.node.io.sockets import listen_tcp


def only_ipv4(family, kind, protocol):
    """As on a machine whose kernel has no IPv6."""
    if family == socket.AF_INET6:
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
    return socket.socket(family, kind, protocol)


def without_ipv6_addresses(family, kind, protocol):
    """As where IPv6 is switched off, so that ::1 is not an address of this machine."""
    if family == socket.AF_INET6:
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")
    return socket.socket(family, kind, protocol)


@pytest.mark.parametrize(
    ("host", "make_socket", "dialled"),
    [
        ("[::]", socket.socket, ["127.0.0.1", "::1"]),
        ("[::]", only_ipv4, ["127.0.0.1"]),
        ("0.0.0.0", socket.socket, ["127.0.0.1"]),
        ("localhost", socket.socket, ["127.0.0.1"]),
        ("localhost", only_ipv4, ["127.0.0.1"]),
        ("localhost", without_ipv6_addresses, ["127.0.0.1"]),
    ],
)
async def test_address_is_answered_wherever_it_reaches(host, make_socket, dialled):
    (port,) = free_ports(1)
    async with AsyncExitStack() as opened:
        for listener in await listen_tcp(f"{host}:{port}", make_socket):
            await opened.enter_async_context(listener)
        for address in dialled:
            await (await trio.open_tcp_stream(address, port)).aclose()


async def test_error_names_a_port_in_use_and_no_socket_stays_open():
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        for host in ("127.0.0.1", "localhost", "[::]"):
            with pytest.raises(AddressUnusable, match="is taken by another process"):
                await listen_tcp(f"{host}:{port}")
    for listener in await listen_tcp(f"localhost:{port}"):
        await listener.aclose()


@pytest.mark.parametrize("host", ["[::1]", "localhost"])
async def test_host_that_this_machine_has_no_address_of_is_refused_in_the_words_of_the_system(host):
    def nothing(family, kind, protocol):
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")

    with pytest.raises(AddressUnusable, match=r"cannot listen on .*:7401: cannot assign requested address"):
        await listen_tcp(f"{host}:7401", nothing)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux defers the accept")
async def test_many_connections_wait_in_the_backlog_and_silent_ones_take_no_turn():  # N09
    [port] = free_ports(1)
    [listener] = await listen_tcp(f"127.0.0.1:{port}")
    async with listener:
        with ExitStack() as opened:
            opened.enter_context(socket.create_connection(("127.0.0.1", port)))
            for _ in range(300):
                opened.enter_context(socket.create_connection(("127.0.0.1", port), timeout=10)).send(b"hello")
            async with await listener.accept() as first:
                with trio.fail_after(10):
                    assert await first.receive_some() == b"hello"
