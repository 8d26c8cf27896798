"""Load and check the certificate, key and CAs of one process, and reload them when their files change.

A new certificate is used for new connections. Existing connections keep the old one.

To check the files, the process does a handshake with itself. So it finds a wrong key, an expired certificate or a
missing CA at its start, with the same errors that a peer would report.
"""

from collections.abc import Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from ssl import (
    CERT_NONE,
    CERT_OPTIONAL,
    CERT_REQUIRED,
    PROTOCOL_TLS_CLIENT,
    PROTOCOL_TLS_SERVER,
    VERIFY_X509_PARTIAL_CHAIN,
    SSLContext,
    SSLError,
    TLSVersion,
)
from typing import Final
from weakref import WeakSet

import attrs

from bankd.base.system.file_errors import explain
from bankd.base.system.signal_errors import raise_if_from_signal_handler
from bankd.errors import CertificateUnusable, TlsFailed
from bankd.wire.tls.chain import Certificate, find_first_expiry, load_known_cas
from bankd.wire.tls.names import CertificateName
from bankd.wire.tls.session import TlsSession, require_node

FILE_BYTES_MAX: Final = 1024 * 1024  # some hundred CAs


@attrs.frozen
class CertificateFiles:
    """Paths of PEM files. `ca` may hold several CAs. A client needs no certificate of its own."""

    ca: str
    certificate: str = ""
    key: str = ""


class Credentials:
    """The TLS certificates and keys of a process.

    `dialing` is the context for outgoing connections, and `accepting` that for incoming ones. `name` is the identity in
    this process's certificate, or None if it has no certificate.
    """

    name: CertificateName | None
    first_expiry: Certificate | None = None  # the first to expire in a node's chain; None for a client
    dialing: SSLContext
    accepting: SSLContext

    def __init__(self, files: CertificateFiles, owner: CertificateName | None = None) -> None:
        """Load the files. `owner` is the node that the certificate must name, or None for a client.

        Raises:
          CertificateUnusable: the message names the file and the cause.
        """
        self._files = files
        self._owner = owner
        self._contents: Mapping[str, bytes] = {}
        self._cas: set[bytes] = set()
        self._trusted_contexts = WeakSet[SSLContext]()  # those that were made since a CA was last removed
        self.refresh()

    def refresh(self) -> None:
        """Load the files again if one has changed; then the contexts are new ones. It reads files, and so may block.

        Raises:
          CertificateUnusable: the old certificate stays in use. While the files are replaced one by one,
            they do not match: call this again.
        """
        contents = {path: read_file(path) for path in attrs.astuple(self._files) if path}
        if contents == self._contents:
            if self.first_expiry is not None and self.first_expiry.has_expired:
                # The expired certificate may be that of a CA, and the file of CAs may also hold a renewed one with the
                # same key. OpenSSL builds the chain with the renewed certificate from now on, so look again.
                self.first_expiry = find_first_expiry(self.accepting, self._files.ca)
            return
        dialing, accepting = self._context(PROTOCOL_TLS_CLIENT), self._context(PROTOCOL_TLS_SERVER)
        name = self._check(dialing, accepting) if self._files.certificate else None
        first_expiry = None if self._owner is None else find_first_expiry(accepting, self._files.ca)
        cas = set(dialing.get_ca_certs(binary_form=True))
        kept = self._trusted_contexts if self._cas <= cas else ()
        # Replace the set as a whole, because another thread reads it.
        self._trusted_contexts, self._cas = WeakSet([*kept, dialing, accepting]), cas
        self.name = name
        self.first_expiry = first_expiry
        self._contents = contents
        self.dialing, self.accepting = dialing, accepting

    @property
    def cas_fingerprint(self) -> str:
        """A short hash of the trusted CAs. Their order in the file does not change it."""
        return sha256(b"".join(sorted(self._cas))).hexdigest()[:12]

    def must_verify_again(self, session: TlsSession) -> bool:
        """Whether the other side has shown a certificate, and a CA has been removed since then."""
        return session.peer is not None and session.context not in self._trusted_contexts

    def dial(self, cluster: str = "") -> TlsSession:
        """Start a session with a node, of any cluster if none is given. Loads changed files first."""
        with suppress(CertificateUnusable):
            self.refresh()
        return TlsSession(self.dialing, dials=True, check_peer=require_node(cluster))

    def _context(self, protocol: int) -> SSLContext:
        context = SSLContext(protocol)
        context.minimum_version = TLSVersion.TLSv1_3
        # Trust the cluster's CA even if it is an intermediate one, so that its root need not be trusted.
        context.verify_flags |= VERIFY_X509_PARTIAL_CHAIN
        if protocol == PROTOCOL_TLS_CLIENT:
            context.check_hostname = False  # nodes have names of their own (names.py)
        else:
            context.verify_mode = CERT_OPTIONAL  # a client may have a token instead
            context.num_tickets = 0  # a resumed session skips the check of the certificate, which may have expired
        files = self._files
        try:
            context.load_verify_locations(files.ca)
        except (OSError, ValueError) as error:
            raise_if_from_signal_handler(error)
            raise CertificateUnusable(f"{files.ca} holds no certificate of a CA (a PEM file is needed)") from None
        if files.certificate:
            load_key_pair(context, files.certificate, files.key)
        return context

    def _check(self, dialing: SSLContext, accepting: SSLContext) -> CertificateName:
        """Do a handshake with ourselves, and return the name in our certificate."""
        path, owner = self._files.certificate, self._owner
        # A client's certificate may come from another CA than those of the nodes, and only a node knows which CAs it
        # accepts. So let this self-test trust the certificate's own file.
        if owner is None:
            load_known_cas(accepting, path)
        try:
            acceptor = _do_handshake(dialing, accepting, verifies_acceptor=owner is not None)
        except TlsFailed as error:
            raise CertificateUnusable(f"{path} {str(error).removeprefix('its certificate ')}") from None
        name = acceptor.peer
        if name is None:
            raise CertificateUnusable(f"{path} has no name such as bankd://CLUSTER/client/NAME (bankd cert makes one)")
        if owner not in (None, name):
            raise CertificateUnusable(f"{path} is for {name}, and not for {owner} (copy the files of this node)")
        return name


def _do_handshake(dialing: SSLContext, accepting: SSLContext, *, verifies_acceptor: bool) -> TlsSession:
    """Run a handshake in memory, and return the accepting session. Raises TlsFailed.

    `verifies_acceptor` must be false for a client certificate, which is not valid for the server side.
    """
    modes = dialing.verify_mode, accepting.verify_mode
    dialing.verify_mode = CERT_REQUIRED if verifies_acceptor else CERT_NONE
    accepting.verify_mode = CERT_REQUIRED
    acceptor, dialer = TlsSession(accepting, dials=False), TlsSession(dialing, dials=True)
    dialing.verify_mode, accepting.verify_mode = modes  # a session keeps the mode that it began with
    while not acceptor.established:
        acceptor.receive(dialer.send())
        dialer.receive(acceptor.send())
    return acceptor


def load_key_pair(context: SSLContext, certificate: str, key: str) -> None:
    """Load a certificate and its key into a context. Raises CertificateUnusable."""
    try:
        context.load_cert_chain(certificate, key, password=_no_password)
    except (OSError, ValueError) as error:
        raise_if_from_signal_handler(error)
        raise CertificateUnusable(_why_unusable(certificate, key, error)) from None


def read_file(path: str) -> bytes:
    """Read a certificate or a key. Raises CertificateUnusable."""
    try:
        with Path(path).open("rb") as file:
            return file.read(FILE_BYTES_MAX)
    except OSError as error:
        raise_if_from_signal_handler(error)
        why = f"cannot be read: {explain(error, 'copy it here, or make it with bankd cert')}"
        raise CertificateUnusable(f"{path} {why}") from None


def _no_password() -> str:
    """Refuse an encrypted key. Without this callback, OpenSSL would prompt for the password on the terminal."""
    raise ValueError("the key has a password")


def _why_unusable(certificate: str, key: str, error: Exception) -> str:
    reason = error.reason if isinstance(error, SSLError) else str(error)
    if reason == "KEY_VALUES_MISMATCH":
        return f"{key} is not the key of {certificate} (copy both from where bankd cert made them)"
    if "password" in str(reason):
        return f"{key} has a password (store the key without one, readable only for this process)"
    return f"{certificate} and {key} are no certificate and its key (two PEM files are needed)"
