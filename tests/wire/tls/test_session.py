"""TLS in memory: what two sides say to each other, and what they find wrong (tests/FAULTS.md, X01)."""

import ssl
from ssl import SSLContext, TLSVersion

import pytest

from bankd.errors import TlsFailed
from bankd.wire.frames import HELLO_BYTES_MAX
from bankd.wire.hello import Hello, PeerRole, encode_hello
from bankd.wire.tls.session import RECORD_BYTES_MAX, TlsSession, is_tls
from tests.wire.tls.certificates import Certificates, client, node
from tests.wire.tls.sessions import Pair, context

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp("certs"))


def pair_of(certificates):
    return Pair(certificates.credentials(node("n2")).dialing, certificates.credentials(node("n1")).accepting)


@pytest.mark.parametrize("piece", [1, 5, 1000, 1 << 20])
def test_both_sides_know_each_other_and_read_what_was_sent(certificates, piece):
    pair = pair_of(certificates)
    large = bytes(range(256)) * 300
    pair.acceptor.receive(pair.dialer.send(b"hello"))
    pair.run(piece)
    assert (pair.dialer.peer, pair.acceptor.peer) == (node("n1"), node("n2"))
    for data in (b"", b"one", large):
        pair.received[pair.acceptor] += pair.acceptor.receive(pair.dialer.send(data))
    assert pair.received[pair.acceptor] == b"helloone" + large
    assert len(large) > RECORD_BYTES_MAX


def test_nothing_is_said_to_a_dialled_side_before_it_is_known(certificates):
    pair = Pair(
        certificates.credentials(node("n2")).dialing, certificates.credentials(node("n1")).accepting, cluster="other"
    )
    first = pair.dialer.send(b"a secret")
    pair.acceptor.receive(first)
    pair.run()
    assert (
        pair.failures[pair.dialer] == "its certificate is for bankd://main/node/n1, and not for a node of cluster other"
    )
    assert pair.received[pair.acceptor] == b""


def test_client_needs_no_certificate(certificates):
    pair = Pair(context(certificates.issue(node("x")), dials=True), certificates.credentials(node("n1")).accepting)
    bare = Pair(_without_certificate(certificates), certificates.credentials(node("n1")).accepting)
    assert (pair.run().acceptor.peer, bare.run().acceptor.peer) == (node("x"), None)
    assert bare.acceptor.established


def _without_certificate(certificates):
    made = SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname = False
    made.load_verify_locations(certificates.ca)
    return made


def test_dialer_that_needs_a_certificate_learns_it_when_it_first_reads(certificates):
    files = certificates.issue(node("n1"))
    pair = Pair(_without_certificate(certificates), context(files, dials=False, required=True)).run()
    assert pair.dialer.established
    assert pair.failures == {
        pair.dialer: "it requires a client certificate",
        pair.acceptor: "it has no certificate",
    }


UNKNOWN_CA = "its certificate was signed by a CA that is not known here (both sides need the CA of the cluster)"
RENEW = " (make a new one: bankd cert ... --replace)"
FAULTS = {
    "expired": (
        "its certificate has expired" + RENEW,
        "it rejected our certificate, which has expired, or one of its CAs has" + RENEW,
    ),
    "not yet valid": (
        "its certificate is not valid yet (compare the clocks of both machines)",
        "it rejected our certificate: not valid yet, or damaged (compare the clocks of both machines)",
    ),
    "unknown CA": (UNKNOWN_CA, "it rejected our certificate: it does not know the CA that signed it"),
}


def faulty(fault, certificates, folder):
    match fault:
        case "expired":
            return certificates.issue(node("faulty"), days_ago=10, days=5)
        case "not yet valid":
            return certificates.issue(node("faulty"), days_ago=-2)
        case _:
            stranger = Certificates(folder, "other-ca").issue(node("faulty"))
            return type(stranger)(str(certificates.ca), stranger.certificate, stranger.key)


@pytest.mark.parametrize("dials", [True, False], ids=["of the dialer", "of the acceptor"])
@pytest.mark.parametrize("fault", FAULTS)
def test_both_sides_say_what_is_wrong_with_a_certificate(certificates, tmp_path, fault, dials):
    wrong, right = context(faulty(fault, certificates, tmp_path), dials=dials), certificates.credentials(node("n1"))
    pair = Pair(*((wrong, right.accepting) if dials else (right.dialing, wrong))).run()
    found, told = FAULTS[fault]
    assert pair.failures == {pair.dialer: told if dials else found, pair.acceptor: found if dials else told}


def test_certificate_of_a_client_makes_no_server(certificates):
    accepting = context(certificates.issue(client("web")), dials=False)
    pair = Pair(certificates.credentials(node("n1")).dialing, accepting).run()
    assert pair.failures[pair.dialer].startswith("its certificate is not made for this use")


def test_dialer_says_that_the_other_side_speaks_plain_text(certificates):
    dialer = TlsSession(certificates.credentials(node("n1")).dialing, dials=True)
    with pytest.raises(TlsFailed, match="it speaks plain text, not TLS"):
        dialer.receive(encode_hello(Hello(PeerRole.PEER)))


def test_older_tls_is_refused(certificates):
    old = _without_certificate(certificates)
    old.maximum_version = TLSVersion.TLSv1_2
    pair = Pair(old, certificates.credentials(node("n1")).accepting).run()
    assert pair.failures[pair.acceptor] == "it does not speak TLS 1.3"


def test_close_notify_ends_the_data(certificates):
    pair = pair_of(certificates).run()
    last = pair.dialer.send(b"last")
    pair.dialer.close()
    assert pair.acceptor.receive(last + pair.dialer.send()) == b"last"
    assert pair.acceptor.ended


def test_sending_on_a_broken_session_does_nothing(certificates):
    pair = pair_of(certificates).run()
    with pytest.raises(TlsFailed):
        pair.acceptor.receive(b"\x17\x03\x03\x00\x20" + bytes(32))
    pair.acceptor.send()  # tells the other side
    assert pair.acceptor.send(b"too late") == b""


def test_three_bytes_tell_tls_from_plain_text(certificates):
    assert is_tls(TlsSession(certificates.credentials(node("n1")).dialing, dials=True).send()[:3])
    assert not any(is_tls(size.to_bytes(4, "little")[:3]) for size in range(HELLO_BYTES_MAX + 1))


def test_large_message_passes_the_buffers_that_never_shrink_in_pieces(certificates, monkeypatch):
    fullest = []

    def noting(method):
        def note(session, *arguments):
            fullest.append(session._incoming.pending)
            result = method(session, *arguments)
            fullest.append(session._outgoing.pending)
            return result

        return note

    credentials, message = certificates.credentials(node("n1")), bytes(range(256)) * 4000
    pair = Pair(credentials.dialing, credentials.accepting).run()
    for name in ("_read", "_write"):
        monkeypatch.setattr(TlsSession, name, noting(getattr(TlsSession, name)))
    assert pair.acceptor.receive(pair.dialer.send(message)) == message
    assert RECORD_BYTES_MAX < max(fullest) < 2 * RECORD_BYTES_MAX
