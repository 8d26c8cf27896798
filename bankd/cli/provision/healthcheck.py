"""Check the health of the local process that a configuration file describes, for example in a container.

If the process serves HTTP pages, the check asks /livez. Otherwise it connects as a client would, and any answer means
that the process is serving.
"""

from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from socket import create_connection
from ssl import CERT_NONE, PROTOCOL_TLS_CLIENT, SSLContext
from typing import Final

from bankd.base.config import Config, Role
from bankd.base.text.address import is_unspecified, split_address
from bankd.wire.hello import Hello, PeerRole, encode_hello

TIMEOUT_S: Final = 5.0
# The client's connection preface, with an empty SETTINGS frame (RFC 9113, 3.4). A gRPC server responds to it.
HTTP2_GREETING: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])

Answer = tuple[bool, str]  # whether the process is healthy, and a message for the user


def check_health(config: Config, role: Role) -> Answer:
    """Probe the node or the gateway once, for `bankd healthcheck`."""
    is_gateway = role is Role.GATEWAY
    with_tls = bool(config.tls.certificate)
    http_address = config.gateway.http if is_gateway else config.listen.http
    if is_gateway:
        address, greeting = config.gateway.listen or config.gateway.listen_tls, HTTP2_GREETING
    else:
        address, greeting = config.listen.address, encode_hello(Hello(PeerRole.CLIENT, config.cluster.name))
    try:
        if http_address:
            return _get_livez(http_address, with_tls=with_tls)
        # `gateway.listen` is a plaintext port, even if the gateway has a certificate.
        is_plaintext_port = is_gateway and bool(config.gateway.listen)
        return _probe_port(address, greeting, with_tls=with_tls and not is_plaintext_port)
    except (OSError, HTTPException) as error:
        return False, f"{http_address or address} does not answer: {error}"


def _get_livez(address: str, *, with_tls: bool) -> Answer:
    """Request /livez. Return whether the process is healthy, and the text of the page."""
    host, port = _local_address(address)
    connection = (
        HTTPSConnection(host, port, timeout=TIMEOUT_S, context=_unverified_tls_context())
        if with_tls
        else HTTPConnection(host, port, timeout=TIMEOUT_S)
    )
    with closing(connection):
        connection.request("GET", "/livez")
        response = connection.getresponse()
        return response.status == 200, response.read().decode().rstrip("\n")


def _probe_port(address: str, greeting: bytes, *, with_tls: bool) -> Answer:
    """Connect as a client to a process that serves no HTTP. Return whether it answers, and a message for the user."""
    with create_connection(_local_address(address), TIMEOUT_S) as connection:
        if with_tls:
            _unverified_tls_context().wrap_socket(connection).close()  # A completed handshake counts as a response.
            return True, f"{address} answers"
        connection.sendall(greeting)
        responded = bool(connection.recv(1))
    return responded, f"{address} answers" if responded else f"{address} closes connections without an answer"


def _local_address(address: str) -> tuple[str, int]:
    """Return the host and port at which this machine reaches a process that listens on `address`."""
    host, port = split_address(address)
    if is_unspecified(address):
        host = "::1" if ":" in host else "127.0.0.1"
    return host, port


def _unverified_tls_context() -> SSLContext:
    """Make a context that accepts any certificate. That is safe because the process is local and is sent no secret."""
    context = SSLContext(PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = CERT_NONE
    context.set_alpn_protocols(["h2"])
    return context
