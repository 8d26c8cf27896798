"""Build the error for a connection that has failed. Its calls report that error if no retry succeeds.

The client's core (client.py) calls these functions. They return a `Refusal`, which is an error as plain data.

`folder` is None for a client on the network. The client of a shared folder has no network address to report. So its
errors name the process that hosts the node, and `explain_silence` says why that process does not respond.
"""

import attrs

from bankd.client.core.connection import Connection, ConnectionState
from bankd.client.toolkit.options import SharedFolder
from bankd.errors import Code, HandshakeRefused, ProtocolError, Refusal, TlsFailed

Rejection = ProtocolError | TlsFailed | HandshakeRefused


def rejected(connection: Connection, error: Rejection, folder: SharedFolder | None) -> Refusal:
    """Return the refusal for a connection that the client closes because of what arrived on it."""
    address = connection.address if folder is None else folder.host
    if isinstance(error, HandshakeRefused):
        return attrs.evolve(error.refusal, message=f"{address}: {error.refusal.message}")
    if isinstance(error, TlsFailed):  # Trying again does not help against a rejected certificate.
        return Refusal(Code.UNAVAILABLE, "TLS_FAILED", f"{address}: {error}")
    if connection.state is ConnectionState.OPENING:  # most likely the port of a gateway or of another program
        return _no_endpoint(address, f"no bankd node listens there: {error}")
    return _no_endpoint(address, f"broke the protocol: {error}")


def broken(connection: Connection, why: str, folder: SharedFolder | None) -> Refusal:
    """Return the refusal for a connection that has ended, or could not be made."""
    if connection.is_in_tls_handshake:
        why = f"{why}, and was sent TLS (does the node take only plain text?)"
    return _no_answer(connection, why, folder)


def silent(connection: Connection, folder: SharedFolder | None) -> Refusal:
    """Return the refusal for a connection that has shown no sign of life for too long."""
    who = "the DNS server" if connection.is_resolving else "the node"
    return _no_answer(connection, f"{who} did not answer", folder)


def _no_answer(connection: Connection, why: str, folder: SharedFolder | None) -> Refusal:
    return _no_endpoint(connection.address, why) if folder is None else folder.explain_silence()


def _no_endpoint(address: str, why: str) -> Refusal:
    return Refusal(Code.UNAVAILABLE, "NO_ENDPOINT", f"{address}: {why}", retryable=True)
