"""Load and hot-reload the TLS certificate for `gateway.listen_tls`, `listen.grpc_tls` and `gateway.http`.

gRPC clients compare the host name that they connect to with the names in the certificate, so it must have such names.
Any CA that the clients know may sign it, including a public one.

New connections get the present certificate. Existing connections are not interrupted when it changes.
"""

import logging
from contextlib import suppress
from ssl import (
    PROTOCOL_TLS_CLIENT,
    PROTOCOL_TLS_SERVER,
    VERIFY_X509_PARTIAL_CHAIN,
    SSLCertVerificationError,
    SSLContext,
    SSLError,
    TLSVersion,
)
from typing import Final

from bankd.errors import CertificateUnusable
from bankd.wire.tls.chain import Certificate, ExpiryWarnings, begin_handshake, find_first_expiry, load_known_cas
from bankd.wire.tls.credentials import load_key_pair, read_file
from bankd.wire.tls.failures import WRONG_USE, describe_failure
from bankd.wire.tls.names import name_in_certificate

HOST_NEEDED: Final = "make one for it: bankd cert {} --host HOST --replace"
GRPC: Final = ("h2",)  # the ALPN protocol that gRPC clients request (RFC 7301)

_log = logging.getLogger("bankd.gateway.certificate")


class ServerCertificate:
    """A certificate and its key, from PEM files. New connections use `context`.

    The file `certificate` may also hold the certificates of intermediate CAs, after the server's own. If it holds none,
    the server sends those from the file `ca`, as it does at a node's own port. `first_expiry` is the certificate of the
    chain that expires first.
    """

    context: SSLContext
    first_expiry: Certificate | None

    def __init__(
        self, certificate: str, key: str, ca: str = "", *, protocols: tuple[str, ...] = (), warns: bool = True
    ) -> None:
        """Load the certificate and its key.

        `protocols` are offered by ALPN. Only gRPC ports pass any, and their certificate must also pass
        `check_certificate`. `warns` enables the warnings before an expiry. Turn it off if another `ServerCertificate`
        already warns about the same files. Raises CertificateUnusable.
        """
        self._certificate = certificate
        self._key = key
        self._ca = ca
        self._protocols = protocols
        self._failure = ""  # why the last reload failed, if it did
        self._contents = (b"", b"", b"")  # the key, certificate and CA files as last loaded, to detect a change
        self._expiry_warnings = ExpiryWarnings(_log) if warns else None
        self._load()
        self._warn()

    def refresh(self) -> None:
        """Load the files again if they have changed. This may block.

        While the files cannot be used together, the previous certificate stays in use.
        """
        before = self.context
        try:
            self._load()
            self._failure = ""
        except CertificateUnusable as error:
            if str(error) != self._failure:
                self._failure = str(error)
                _log.warning("file_not_loaded what=certificates why=%r", self._failure)
        if self.context is not before:
            _log.info("certificate_loaded name=%s", self._certificate)
        self._warn()

    def _load(self) -> None:
        cas = b""
        with suppress(CertificateUnusable):  # The CA file is optional here, as in `load_known_cas`.
            cas = read_file(self._ca)
        contents = read_file(self._key), read_file(self._certificate), cas
        if contents != self._contents:
            context = SSLContext(PROTOCOL_TLS_SERVER)
            context.minimum_version = TLSVersion.TLSv1_3
            load_key_pair(context, self._certificate, self._key)
            load_known_cas(context, self._ca)
            if self._protocols:
                context.set_alpn_protocols(list(self._protocols))
                check_certificate(context, self._certificate, self._ca)
            first_expiry = find_first_expiry(context, self._ca)
            self.context, self.first_expiry, self._contents = context, first_expiry, contents
        elif self.first_expiry is not None and self.first_expiry.has_expired:
            # The files are unchanged, but the chain may have changed. If a CA's certificate has expired and the CA file
            # also has a renewed one for the same key, OpenSSL uses the renewed one from now on.
            self.first_expiry = find_first_expiry(self.context, self._ca)

    def _warn(self) -> None:
        if self._expiry_warnings is not None:
            self._expiry_warnings.check(self.first_expiry, self._certificate)


def check_certificate(accepting: SSLContext, certificate: str, ca: str) -> None:
    """Do a handshake as a client that trusts this certificate and the CAs. That finds every fault but an unknown CA.

    Raises:
      CertificateUnusable: the handshake fails, or the certificate names no host.
    """
    client_context = SSLContext(PROTOCOL_TLS_CLIENT)
    client_context.check_hostname = False
    client_context.verify_flags |= VERIFY_X509_PARTIAL_CHAIN
    client_context.load_verify_locations(certificate)
    load_known_cas(client_context, ca)
    client = begin_handshake(client_context, accepting)
    try:
        client.do_handshake()
    except SSLError as error:
        why = describe_failure(error, client).removeprefix("its certificate ")
        if isinstance(error, SSLCertVerificationError) and error.verify_code == WRONG_USE:
            why = f"is not made for a server ({HOST_NEEDED.format('client NAME')})"
        raise CertificateUnusable(f"{certificate} {why}") from None
    peer_certificate = client.getpeercert()
    assert peer_certificate, "it was verified"
    if not any(name[0] in ("DNS", "IP Address") for name in peer_certificate.get("subjectAltName", ())):
        owner = name_in_certificate(peer_certificate)
        remedy = HOST_NEEDED.format("client NAME" if owner is None else f"{owner.holder.value} {owner.name}")
        raise CertificateUnusable(f"{certificate} has no host name, and gRPC clients need one ({remedy})")
