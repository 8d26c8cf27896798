"""Two sides of a TLS session in memory."""

import ssl
import time
from ssl import SSLContext, TLSVersion
from types import SimpleNamespace

from bankd.errors import TlsFailed
from bankd.wire.tls import chain as chain_module
from bankd.wire.tls.chain import SECONDS_PER_DAY
from bankd.wire.tls.session import TlsSession, require_node
from tests.wire.tls.certificates import CLUSTER


def let_days_pass(monkeypatch, days):
    """OpenSSL keeps the real time."""
    monkeypatch.setattr(chain_module, "time", SimpleNamespace(time=lambda: time.time() + days * SECONDS_PER_DAY))


def context(files, *, dials, required=False):
    """Without the check of one's own files, so that they may be wrong."""
    made = SSLContext(ssl.PROTOCOL_TLS_CLIENT if dials else ssl.PROTOCOL_TLS_SERVER)
    made.minimum_version, made.check_hostname = TLSVersion.TLSv1_3, False
    made.verify_mode = ssl.CERT_REQUIRED if dials or required else ssl.CERT_OPTIONAL
    made.load_verify_locations(files.ca)
    if files.certificate:
        made.load_cert_chain(files.certificate, files.key)
    return made


class Pair:
    """A dialer and an acceptor, and what each has received."""

    def __init__(self, dialing, accepting, *, cluster=CLUSTER):
        self.dialer = TlsSession(dialing, dials=True, check_peer=require_node(cluster))
        self.acceptor = TlsSession(accepting, dials=False)
        self.received = {self.dialer: b"", self.acceptor: b""}
        self.failures = {self.dialer: None, self.acceptor: None}

    def run(self, piece=1 << 20):
        """Move bytes, in pieces, until neither side has more to say."""
        while self.dialer.has_output or self.acceptor.has_output:
            self._move(self.dialer, self.acceptor, piece)
            self._move(self.acceptor, self.dialer, piece)
        return self

    def _move(self, source, target, piece):
        data = source.send()
        for start in range(0, len(data), piece):
            if self.failures[target] is None:
                try:
                    self.received[target] += target.receive(data[start : start + piece])
                except TlsFailed as failed:
                    self.failures[target] = str(failed)
