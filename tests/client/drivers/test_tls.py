"""Clients that speak TLS, in each of the three ways, with a server that uses the ssl module's own sockets
(tests/FAULTS.md, X01).
"""

import subprocess
import sys
from contextlib import suppress
from functools import partial

import anyio
import anyio.lowlevel
import pytest

from bankd.client import BankClient, RetryPolicy, SyncBankClient, TransferRequest
from bankd.errors import BankError, Code, Refusal, TlsFailed
from bankd.wire.tls.session import TlsSession
from tests.wire.tls.certificates import Certificates, client, node
from tests.wire.tls.sessions import context

pytestmark = pytest.mark.slow

WAYS = ["blocking", "trio", "asyncio"]


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path)


@pytest.fixture
def server(server, certificates):
    server.tls = context(certificates.issue(node("n1")), dials=False)
    return server


def pay(way, address, rows=1, **arguments):
    """Move 1 from a to b, `rows` times, and return b's balance."""
    transfers = [TransferRequest("a", "b", 1)] * rows
    if way == "blocking":
        with SyncBankClient(address, **arguments) as bank:
            bank.get_balance("a")  # raises what a batch returns
            bank.transfer_many(transfers)
            return bank.get_balance("b")

    async def main():
        async with BankClient(address, **arguments) as bank:
            await bank.get_balance("a")
            await bank.transfer_many(transfers)
            return await bank.get_balance("b")

    return anyio.run(main, backend=way)


@pytest.mark.parametrize("way", WAYS)
def test_every_client_speaks_tls_and_says_who_it_is(way, server, certificates):
    files = certificates.issue(client("web"))
    assert pay(way, server.address, ca=files.ca, certificate=files.certificate, key=files.key).balance == 1
    assert pay(way, server.address, ca=certificates.ca).balance == 2
    assert server.callers == [client("web"), None]


@pytest.mark.parametrize("way", WAYS)
def test_large_batches_pass(way, server, certificates):
    assert pay(way, server.address, rows=900, ca=certificates.ca).balance == 900


def wrong(fault, server, certificates, folder):
    """Arguments for a client that does not get on with the server."""
    match fault:
        case "unknown CA":
            return {"ca": Certificates(folder, "other").ca}
        case "expired":
            server.tls = context(certificates.issue(node("n1"), days_ago=9, days=3), dials=False)
        case "no certificate":
            server.tls = context(certificates.issue(node("n1")), dials=False, required=True)
        case "other cluster":
            return {"ca": certificates.ca, "cluster": "other"}
        case "other node":
            server.tls = context(certificates.issue(node("n2")), dials=False)
    return {"ca": certificates.ca}


FAULTS = {
    "unknown CA": "its certificate was signed by a CA that is not known here (both sides need the CA of the cluster)",
    "expired": "its certificate has expired (make a new one: bankd cert ... --replace)",
    "no certificate": "it requires a client certificate",
    "other cluster": "its certificate is for bankd://main/node/n1, and not for a node of cluster other",
    "other node": "node 'n1' of cluster 'main' needs a certificate for that name, and has the one of bankd://main/node/n2",
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("fault", FAULTS)
def test_error_names_what_is_wrong_without_a_retry(way, fault, server, certificates, tmp_path):
    arguments = wrong(fault, server, certificates, tmp_path)
    with pytest.raises(BankError) as caught:
        pay(way, server.address, timeout_s=60.0, **arguments)
    assert str(caught.value) == f"{server.address}: {FAULTS[fault]}"
    assert not caught.value.retryable
    assert server.requests == []


def test_node_that_takes_only_plain_text_is_named(server, certificates):
    server.tls = None  # as one of version 0.1, it closes the connection
    with pytest.raises(BankError, match=r"was sent TLS \(does the node take only plain text\?\)"):
        pay("blocking", server.address, ca=certificates.ca, retry=RetryPolicy(tries_max=1))


def test_client_without_tls_shows_the_refusal_of_the_node(server):
    server.tls = None
    server.hello_refusal = Refusal(Code.FAILED_PRECONDITION, "TLS_REQUIRED", "this node accepts only TLS")
    with pytest.raises(BankError, match="this node accepts only TLS"):
        pay("blocking", server.address)


@pytest.mark.parametrize("way", ["trio", "asyncio"])
def test_node_learns_why_a_client_closes_the_connection(way, certificates, tmp_path):
    """The alert leaves although the program ends immediately, with either event loop."""
    accepting = context(certificates.issue(node("n1")), dials=False)
    said = []

    async def serve(stream):
        session = TlsSession(accepting, dials=False)
        with suppress(anyio.EndOfStream, anyio.BrokenResourceError):
            async with stream:
                while True:
                    try:
                        session.receive(await stream.receive())
                    except TlsFailed as failed:
                        said.append(str(failed))
                    await stream.send(session.send())

    async def main():
        async with (
            await anyio.create_tcp_listener(local_host="127.0.0.1") as listener,
            anyio.create_task_group() as tasks,
        ):
            tasks.start_soon(listener.serve, serve)
            port = listener.extra(anyio.abc.SocketAttribute.local_port)
            with pytest.raises(BankError, match="a CA that is not known here"):
                async with BankClient(f"127.0.0.1:{port}", ca=Certificates(tmp_path, "other").ca) as bank:
                    await bank.get_balance("a")
            with anyio.fail_after(20):
                while not said:
                    await anyio.lowlevel.checkpoint()
            tasks.cancel_scope.cancel()

    anyio.run(main, backend=way)
    assert said == ["it rejected our certificate: it does not know the CA that signed it"]


def test_new_certificate_is_used_for_the_next_connection(server, certificates):
    files = certificates.issue(client("web"))
    with SyncBankClient(server.address, ca=files.ca, certificate=files.certificate, key=files.key) as bank:
        bank.get_balance("a")
        renamed = certificates.issue(client("shop"))
        for old, new in ((files.certificate, renamed.certificate), (files.key, renamed.key)):
            with open(old, "wb") as target, open(new, "rb") as source:
                target.write(source.read())
        server.drop_connections()
        bank.get_balance("a")
    assert server.callers == [client("web"), client("shop")]


UNUSABLE = [
    ({"certificate": "web.pem", "key": "web.key"}, "a certificate needs the CA of the cluster, too: give ca"),
    ({"ca": "ca.pem", "certificate": "web.pem"}, "certificate and key belong together: give both, or none"),
    ({"ca": "none.pem"}, r"none\.pem cannot be read: No such file or directory"),
]


@pytest.mark.parametrize(("arguments", "words"), UNUSABLE)
def test_files_that_cannot_be_used_are_refused_before_anything_is_sent(arguments, words):
    for make in (SyncBankClient, BankClient, partial(SyncBankClient.from_url, "bank://127.0.0.1:1/main")):
        with pytest.raises(ValueError, match=words):
            make(**arguments)


@pytest.mark.parametrize("way", WAYS)
def test_token_is_sent_in_the_handshake_and_never_in_plain_text_to_another_machine(way, server, certificates):
    pay(way, server.address, ca=certificates.ca, token="bank_secret")
    assert server.tokens == [b"bank_secret"]
    for make in (SyncBankClient, BankClient):
        with pytest.raises(ValueError, match="a token is sent only with TLS, or to this machine"):
            make("10.0.0.1:7401", token="bank_secret")


def test_url_may_name_the_files(server, certificates):
    files = certificates.issue(client("web"))
    url = f"bank://{server.address}/main?ca={files.ca}&certificate={files.certificate}&key={files.key}"
    with SyncBankClient.from_url(url) as bank:
        bank.get_balance("a")
    assert server.callers == [client("web")]


@pytest.mark.tools
def test_program_without_tls_never_loads_openssl():
    program = "import sys; from bankd.client import SyncBankClient; SyncBankClient(); sys.exit('ssl' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
