"""HAProxy, as deploy/haproxy configures it, before two gateways: callers never notice that one of them stops.

HAProxy also accepts the manual's variant of that file for nodes.
"""

import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from threading import Event

import grpc
import pytest

from bankd.errors import Exit
from bankd.pb import bank_pb2
from tests import ROOT
from tests.client.fake_server import FakeServer
from tests.project.pages import blocks
from tests.requirements import needs
from tests.server.gateway.harness.calls import DEADLINE_S, Bank
from tests.server.gateway.harness.process import GatewayProcess, free_address
from tests.server.gateway.harness.secured import tls_section
from tests.server.grpc.helpers import SERVING, watch
from tests.waiting import wait_until
from tests.wire.tls.certificates import Certificates, client, node
from tests.wire.tls.sessions import context

CONFIGURATION = ROOT / "deploy" / "haproxy" / "haproxy.cfg"
CALLERS = 8
TRANSFERS_BETWEEN = 200  # so many are done before a gateway stops, and after it has ended


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path)


@pytest.fixture
def bank_node(certificates):
    with FakeServer() as server:
        server.tls = context(certificates.issue(node("n1")), dials=False)
        server.bank.open_account("a", 10**9)
        server.bank.open_account("b", 0)
        yield server


def write_configuration(folder, text, files, replacements):
    """Write a configuration with our certificates and these replacements, and return its path."""
    (folder / "bank.pem").write_bytes(Path(files.certificate).read_bytes() + Path(files.key).read_bytes())
    paths = {"/etc/haproxy/bank.pem": str(folder / "bank.pem"), "/etc/haproxy/ca.pem": str(files.ca)}
    for written, ours in (paths | replacements).items():
        assert text.count(written) == 1, written
        text = text.replace(written, ours)
    (folder / "haproxy.cfg").write_text(text)
    return folder / "haproxy.cfg"


@contextmanager
def balanced(folder, certificates, bank_node):
    """HAProxy's address, and the two gateways."""
    program = needs("haproxy")
    address, *places = (free_address().replace("127.0.0.1", "localhost") for _ in range(5))
    files = certificates.issue(client("gateway"), hosts=["localhost"])
    with ExitStack() as stack:
        gateways = []
        for name, listen_tls, http in (("one", *places[:2]), ("two", *places[2:])):
            settings = f'listen_tls = "{listen_tls}"\nhttp = "{http}"\ndrain_delay = "3s"\n[tls]\n{tls_section(files)}'
            (folder / name).mkdir()
            gateways.append(stack.enter_context(GatewayProcess(folder / name, [bank_node.address], settings=settings)))
        for gateway in gateways:
            with gateway.channel() as channel:
                assert SERVING in watch(channel)
        adapted = {
            ":50050": address,
            " port 7402": "",
            "10.0.0.4:50052": f"{places[0]} port {places[1].split(':')[1]}",
            "10.0.0.5:50052": f"{places[2]} port {places[3].split(':')[1]}",
            "gateway1.example.com": "localhost",
            "gateway2.example.com": "localhost",
        }
        path = write_configuration(folder, CONFIGURATION.read_text(), files, adapted)
        running = subprocess.Popen([program, "-f", path])
        stack.callback(running.wait)
        stack.callback(running.kill)
        yield address, gateways


@pytest.mark.nightly
@pytest.mark.tools
def test_no_call_fails_while_a_gateway_stops(tmp_path, certificates, bank_node):
    numbers, enough = count(), Event()
    done = []

    def pay(bank):
        """Once for each number, with no second try."""
        while not enough.is_set():
            done.append(bank.transfer("a", "b", 1, f"t{next(numbers)}").status)

    credentials = grpc.ssl_channel_credentials(certificates.ca.read_bytes())
    with balanced(tmp_path, certificates, bank_node) as (address, [stopped, _]), ExitStack() as stack:
        channels = [
            stack.enter_context(grpc.secure_channel(address, credentials, [("grpc.use_local_subchannel_pool", 1)]))
            for _ in range(CALLERS)
        ]
        for channel in channels:
            grpc.channel_ready_future(channel).result(DEADLINE_S)
        with ThreadPoolExecutor(CALLERS) as threads:
            callers = [threads.submit(pay, Bank(channel)) for channel in channels]
            try:
                wait_for_transfers(done)
                stopped.signal(signal.SIGTERM)
                assert stopped.wait_exit() == Exit.OK
                wait_for_transfers(done)
            finally:
                enough.set()
            for caller in callers:
                caller.result()
    assert set(done) == {bank_pb2.COMMITTED_OK}


def wait_for_transfers(done):
    wanted = len(done) + TRANSFERS_BETWEEN
    wait_until(f"{wanted} transfers are done", lambda: len(done) >= wanted)


@pytest.mark.tools
def test_haproxy_accepts_the_server_line_of_the_manual_for_a_node(tmp_path, certificates):
    [line] = [block for block in blocks(ROOT / "docs/operate/deploy.md", "text") if block.split()[0] == "server"]
    text, replaced = re.subn(r"(?m)(^ +server .*\n){2}", line, CONFIGURATION.read_text())
    assert replaced == 1
    adapted = {":50050": "localhost:50050", "10.0.0.1": "localhost", "n1.example.com": "localhost"}
    path = write_configuration(tmp_path, text, certificates.issue(client("balancer"), hosts=["localhost"]), adapted)
    checked = subprocess.run([needs("haproxy"), "-c", "-f", path], capture_output=True, text=True)
    assert checked.returncode == 0, checked.stderr
