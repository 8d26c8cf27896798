"""Real nodes for the tests of the web server."""

import sys
from contextlib import contextmanager

import pytest

from bankd.client import SyncBankClient
from bankd.local import LocalCluster
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests.wire.tls.certificates import Certificates, node

CALLERS = {
    "admin": 'role = "admin"',
    "reader": 'role = "reader"',
    "acme": 'role = "teller"\nprefixes = ["acme:"]\nread_prefixes = ["acme:"]\nid_prefixes = ["acme-"]',
}
TOKENS = {name: make_token(bytes([number]) * TOKEN_BYTES) for number, name in enumerate(CALLERS)}


# Runs the command behind it with a clock that begins at noon UTC. So no day or month ends between the payments of a
# fixture and the tests that read how much of a limit they have used.
AT_NOON = """
import runpy, sys, time
real_ns, day_ns = time.time_ns, 86_400 * 10**9
ahead_ns = day_ns // 2 - real_ns() % day_ns
time.time_ns = lambda: real_ns() + ahead_ns
del sys.argv[:3]  # "-c", and the interpreter of the command with its flag
runpy.run_path(sys.argv[0], run_name="__main__")
"""


@contextmanager
def running_node(folder, settings=None, query="", token=""):
    with LocalCluster(folder, nodes=1, name="main", settings=settings) as cluster:
        [process] = cluster.nodes.values()
        process.prefix = (sys.executable, "-P", "-c", AT_NOON)
        process.start()
        cluster.wait_answers(process)
        url = f"bank://{process.address}?timeout=30s{query}"
        with SyncBankClient.from_url(url, token=token) as bank:
            bank.list_currencies()
        yield url


@pytest.fixture(scope="session")
def open_url(tmp_path_factory):
    """A node that answers without a token, and accepts any token."""
    with running_node(tmp_path_factory.mktemp("open")) as url:
        yield url


@pytest.fixture(scope="session")
def secured_url(tmp_path_factory):
    with secured_node(tmp_path_factory.mktemp("secured")) as url:
        yield url


@contextmanager
def secured_node(folder, more_callers="", required=True):
    """A node that needs one of TOKENS. `more_callers` is added to its file of callers."""
    callers = [f'[{name}]\n{rights}\ntoken = "{hash_token(TOKENS[name])}"\n' for name, rights in CALLERS.items()]
    (folder / "tokens.toml").write_text("".join(callers) + more_callers)
    files = Certificates(folder).issue(node("n1"))
    settings = {
        "auth": f'tokens = "{folder / "tokens.toml"}"\nrequired = {str(required).lower()}',
        "tls": f'ca = "{files.ca}"\ncertificate = "{files.certificate}"\nkey = "{files.key}"',
    }
    with running_node(folder, settings, f"&ca={files.ca}", TOKENS["admin"]) as url:
        yield url
