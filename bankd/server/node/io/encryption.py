"""Decide whether a node's connections are encrypted. One port takes TLS and plain text, as `tls.mode` allows.

| tls.mode | dials | accepts |
|---|---|---|
| no certificate | plain text | plain text |
| accept | plain text | both |
| dial | TLS | both |
| require | TLS | TLS |

To turn TLS on without downtime, a cluster goes through these modes in this order, one node after the other. No
connection falls back to plain text by itself.
"""

import logging
from collections.abc import Awaitable, Callable
from ssl import SSLContext
from typing import Final

import attrs
import trio

from bankd.base.config import Config
from bankd.base.text.address import is_loopback
from bankd.errors import CertificateUnusable, Code, HandshakeRefused, Refusal
from bankd.server.node.io.tls_stream import DoWork, TlsStream, check_certificate, do_now
from bankd.server.node.io.transport import Transport
from bankd.status import Shortage
from bankd.wire.frames import HELLO_BYTES_MAX, FrameKind, encode_frame
from bankd.wire.hello import Hello
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import encode_refusal
from bankd.wire.tls.chain import Certificate, ExpiryWarnings
from bankd.wire.tls.credentials import CertificateFiles, Credentials
from bankd.wire.tls.names import CertificateName, Holder
from bankd.wire.tls.session import HEAD_BYTES, TlsSession, is_tls, require_node

log = logging.getLogger("bankd.node.encryption")

TLS_REQUIRED: Final = Refusal(
    Code.FAILED_PRECONDITION, "TLS_REQUIRED", "this node accepts only TLS (connect with the CA of the cluster)"
)
TLS_NOT_SET_UP: Final = Refusal(
    Code.FAILED_PRECONDITION,
    "TLS_NOT_SET_UP",
    "this node speaks plain text, and was sent TLS (set up its [tls] section)",
)
_UNUSABLE: Final = Shortage(
    "certificates", "keeps its old certificate and CAs: the files of [tls] cannot be used", refuses_writes=False
)
_READ_HANGS: Final = attrs.evolve(_UNUSABLE, text="keeps its old certificate and CAs: a read of their files hangs")


@attrs.frozen
class AcceptedStream:
    """A connection that is ready for bankd's own handshake (the Hello). `received` was already read from it."""

    stream: Transport | TlsStream
    received: bytes


def load_credentials(config: Config) -> Credentials | None:
    """Return the certificate of this node, or None if it has none.

    Raises:
      CertificateUnusable: a file of [tls] cannot be used.
    """
    if not config.tls.certificate:
        return None
    files = CertificateFiles(config.tls.ca, config.tls.certificate, config.tls.key)
    return Credentials(files, CertificateName(config.cluster.name, Holder.NODE, config.node.id))


class Encryption:
    """Holds a node's certificates, and wraps its incoming and outgoing connections in TLS."""

    def __init__(self, config: Config, connect: Callable[[str], Awaitable[Transport | TlsStream]]) -> None:
        """Load the node's certificates. `connect` makes the plain connections. Raises CertificateUnusable."""
        self._credentials = load_credentials(config)
        self._dials_tls = config.tls.dials
        self._takes_plaintext = config.tls.takes_plaintext
        self.mode = (config.tls.mode or "require") if config.tls.certificate else "off"
        self.takes_remote_plaintext = self._takes_plaintext and not is_loopback(config.listen.address)
        self._connect = connect
        self._check_node = require_node(config.cluster.name)
        self._expiry_warnings = ExpiryWarnings(log)
        self.shortage: Shortage | None = None  # why the certificates in use may differ from their files

    def first_expiry(self) -> Certificate | None:
        """Return the certificate that expires first in the chain of this node, or None without a certificate."""
        return None if self._credentials is None else self._credentials.first_expiry

    @property
    def cas_fingerprint(self) -> str:
        return "" if self._credentials is None else self._credentials.cas_fingerprint

    def accepting_context(self) -> SSLContext | None:
        """Return the current context for connections that others open, or None without a certificate."""
        return None if self._credentials is None else self._credentials.accepting

    async def connect(self, address: str) -> Transport | TlsStream:
        """Connect to a node.

        Raises:
          TlsFailed: it is no node of this cluster, or does not accept this one.
          OSError: nothing answers there.
        """
        stream = await self._connect(address)
        if self._credentials is None or not self._dials_tls:
            return stream
        assert isinstance(stream, Transport), "a connection is encrypted once"
        try:
            session = TlsSession(self._credentials.dialing, dials=True, check_peer=self._check_node)
            encrypted = TlsStream(stream, session)
            await encrypted.do_handshake(do_now)
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return encrypted

    async def accept(self, stream: Transport, do: DoWork) -> AcceptedStream:
        """Read the first bytes of a connection, and encrypt it if they are TLS.

        `do` runs each CPU-heavy step of the TLS handshake, and may queue it behind other work first.

        Raises:
          TlsFailed: the other side's certificate is not accepted, or this node's.
          HandshakeRefused: it speaks TLS, and this node does not.
        """
        head = b""
        while len(head) < HEAD_BYTES:
            data = await stream.receive_some(HELLO_BYTES_MAX)
            if not data:
                return AcceptedStream(stream, head)
            head += data
        if not is_tls(head):
            return AcceptedStream(stream, head)
        if self._credentials is None:
            await stream.send_all(encode_frame(FrameKind.ERROR, Method.NONE, 0, encode_refusal(TLS_NOT_SET_UP)))
            raise HandshakeRefused(TLS_NOT_SET_UP)
        encrypted = TlsStream(stream, TlsSession(self._credentials.accepting, dials=False))
        return AcceptedStream(encrypted, await encrypted.do_handshake(do, head))

    def check_hello(self, stream: trio.abc.Stream, theirs: Hello) -> Refusal | None:
        """Return why the other side of an accepted connection is refused, or None if it is not."""
        if not self._takes_plaintext and not isinstance(stream, TlsStream):
            return TLS_REQUIRED
        return check_certificate(stream, theirs)

    def must_verify_again(self, session: TlsSession | None) -> bool:
        """Whether a connection must end, because the CA of the other side's certificate may have been removed."""
        return session is not None and self._credentials is not None and self._credentials.must_verify_again(session)

    def refresh(self) -> None:
        """Load the certificate again if its files have changed. This reads files, and so may block.

        Existing connections keep the old certificate.

        Raises:
          CertificateUnusable: the old certificate stays in use.
        """
        credentials = self._credentials
        if credentials is None:
            return
        before = credentials.accepting
        try:
            credentials.refresh()
            if credentials.accepting is not before:
                log.info("certificate_loaded name=%s", credentials.name)
            self.shortage = None
        except CertificateUnusable:
            self.shortage = _UNUSABLE
            raise
        finally:  # A renewal that fails must not end the warnings.
            self._expiry_warnings.check(credentials.first_expiry, credentials.name)

    def note_overdue(self) -> None:
        """Take note that `refresh` hangs."""
        self.shortage = _READ_HANGS
