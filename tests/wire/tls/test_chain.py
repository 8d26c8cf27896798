"""Warnings, metrics, messages and readiness go by the certificate that expires first in a chain, and name it."""

import ssl
from pathlib import Path

import attrs
import pytest
import trio

from bankd.base.config import Config
from bankd.base.config.settings import ClusterSection, NodeSection, TlsSection
from bankd.errors import CertificateUnusable
from bankd.server.gateway.pages import gateway_pages
from bankd.server.gateway.probe import probe_until_cancelled
from bankd.server.grpc.certificate import GRPC, ServerCertificate
from bankd.server.grpc.health import HealthService
from bankd.server.grpc.rpc_handlers import RpcHandlers
from bankd.server.monitoring.pages import Request
from bankd.server.node.io.encryption import Encryption
from bankd.wire.tls.chain import begin_handshake
from bankd.wire.tls.credentials import CertificateFiles, Credentials
from tests.wire.tls.certificates import Certificates, client, node
from tests.wire.tls.chains import LAYOUTS, Chain
from tests.wire.tls.sessions import Pair, context, let_days_pass

pytestmark = pytest.mark.slow

MID_HAS_EXPIRED = "depends on the CA 'CN=mid,O=Acme', which has expired (renew or replace that CA)"


def of_node(files):
    return Credentials(files, node("n1"))


def of_gateway(files):
    return ServerCertificate(files.certificate, files.key, files.ca, protocols=GRPC)


@pytest.mark.seeds
@pytest.mark.parametrize("load", [of_node, of_gateway])
@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("first", ["n1", "mid", "root"])
def test_first_expiry_is_found_wherever_the_files_have_that_certificate(tmp_path, load, layout, first):
    chain = Chain(tmp_path, **{first: 5})
    found = load(chain.write(*LAYOUTS[layout])).first_expiry
    expected = first if first in " ".join(LAYOUTS[layout]) else "n1"
    assert (found.subject, found.is_ca) == (f"CN={expected},O=Acme", expected != "n1")
    assert found.expires_s == chain.issued[expected].certificate.not_valid_after_utc.timestamp()


def test_chain_of_a_gateway_counts_also_if_another_ca_than_that_of_the_nodes_signed_it(tmp_path):
    files = attrs.evolve(Chain(tmp_path, mid=5).write(), ca=str(Certificates(tmp_path, "nodes").ca))
    assert of_gateway(files).first_expiry.subject == "CN=mid,O=Acme"


def test_ca_is_named_if_it_expires_together_with_the_certificate(tmp_path):
    assert of_node(Chain(tmp_path, mid=5, n1=5).write()).first_expiry.subject == "CN=mid,O=Acme"


def test_old_ca_of_the_same_name_that_did_not_sign_the_certificate_does_not_count(tmp_path):
    old, new = Certificates(tmp_path, "old", days=5), Certificates(tmp_path)
    new.ca.write_bytes(old.ca.read_bytes() + new.ca.read_bytes())
    assert of_node(new.issue(node("n1"))).first_expiry.subject == "CN=n1"


@pytest.mark.parametrize("load", [of_node, of_gateway])
def test_chain_is_built_again_after_an_expiry_because_the_ca_may_have_a_newer_certificate(tmp_path, load):
    loaded = load(Chain(tmp_path).write())
    loaded.first_expiry = attrs.evolve(loaded.first_expiry, subject="CN=former root", expires_s=1.0)
    loaded.refresh()
    assert loaded.first_expiry.subject == "CN=n1,O=Acme"


def test_node_warns_of_its_ca_every_day_also_while_new_files_cannot_be_loaded(tmp_path, monkeypatch, caplog):
    files = Chain(tmp_path, mid=5).write()
    tls = TlsSection(files.certificate, files.key, files.ca)
    encryption = Encryption(Config(NodeSection("n1"), ClusterSection("main"), tls=tls), connect=None)
    encryption.refresh()
    encryption.refresh()
    Path(files.key).unlink()
    let_days_pass(monkeypatch, 1)
    with pytest.raises(CertificateUnusable):
        encryption.refresh()
    assert caplog.messages == [
        f"certificate_expires days={days} name=bankd://main/node/n1 ca='CN=mid,O=Acme'" for days in (4, 3)
    ]


@pytest.mark.parametrize("load", [of_node, of_gateway])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_start_names_the_ca_that_has_expired(tmp_path, load, layout):
    files = Chain(tmp_path, mid=-1).write(*LAYOUTS[layout])
    with pytest.raises(CertificateUnusable) as caught:
        load(files)
    assert str(caught.value) == f"{files.certificate} {MID_HAS_EXPIRED}"


def test_start_names_the_ca_that_is_not_valid_yet(tmp_path):
    chain = Chain(tmp_path)
    chain.issued["mid"] = chain.sign("mid", "root", 800, key=chain.issued["mid"].key, begins_in_days=2)
    with pytest.raises(CertificateUnusable, match="depends on the CA 'CN=mid,O=Acme', which is not valid yet"):
        of_node(chain.write())


def test_client_names_the_ca_of_a_node_that_has_expired(tmp_path):
    files = Chain(tmp_path, mid=-1).write()
    pair = Pair(Credentials(CertificateFiles(files.ca)).dialing, context(files, dials=False)).run()
    assert pair.failures[pair.dialer] == f"its certificate {MID_HAS_EXPIRED}"


@pytest.mark.parametrize("accepting", [lambda files: of_node(files).accepting, lambda files: of_gateway(files).context])
def test_every_port_sends_the_intermediate_ca_that_only_the_file_of_cas_has(tmp_path, accepting):
    chain = Chain(tmp_path)
    dialing = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    dialing.check_hostname = False
    dialing.load_verify_locations(chain.join("root.pem", "root"))
    dialer = begin_handshake(dialing, accepting(chain.write("n1", "root mid")))
    dialer.do_handshake()
    assert ("DNS", "localhost") in dialer.getpeercert()["subjectAltName"]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_client_connects_with_the_cas_of_the_node(tmp_path, layout):
    files = Chain(tmp_path).write(*LAYOUTS[layout])
    pair = Pair(Credentials(CertificateFiles(files.ca)).dialing, of_node(files).accepting).run()
    assert (pair.dialer.peer, pair.acceptor.established) == (node("n1"), True)


def test_client_need_not_know_the_ca_that_signed_its_own_certificate(tmp_path):
    chain, of_clients = Chain(tmp_path), Certificates(tmp_path, "clients")
    files = chain.write()
    with open(files.ca, "ab") as cas:
        cas.write(of_clients.ca.read_bytes())
    web = Credentials(attrs.evolve(of_clients.issue(client("web")), ca=chain.join("root.pem", "root")))
    assert Pair(web.dialing, of_node(files).accepting).run().acceptor.peer == client("web")


async def test_gateway_shows_the_expiry_of_its_ca_and_is_not_ready_after_it(tmp_path, monkeypatch, autojump_clock):
    class Leader:
        async def run(self, call, timeout_s):
            """It answers every read."""

    certificate, health = of_gateway(Chain(tmp_path, mid=5).write()), HealthService(())
    pages = gateway_pages(RpcHandlers(None, in_flight_max=1), health, certificate)
    metrics = b"".join(pages["/metrics"](Request("/metrics")).body).decode()
    shown = dict(line.rsplit(" ", 1) for line in metrics.splitlines() if line.startswith("bank_certificate"))
    assert float(shown.pop("bank_certificate_expiry_timestamp_seconds")) == certificate.first_expiry.expires_s
    assert list(shown) == ['bank_certificate_expiry_info{kind="ca",subject="CN=mid,O=Acme"}']
    for days, answer in ((4, b"ok\n"), (6, b"the certificate of the CA 'CN=mid,O=Acme' has expired\n")):
        let_days_pass(monkeypatch, days)
        with trio.move_on_after(1):
            await probe_until_cancelled(Leader(), health, certificate)
        assert (pages["/readyz"](Request("/readyz")).body, health.is_serving) == (answer, days == 4)
