"""A running gateway for the tests of behaviour.

The node behind it has the real ledger, but no consensus and no disk.

One gateway process serves the whole session, so every test uses ids under its own `name`.
test_lost_nodes.py has real nodes behind it.
"""

from collections import defaultdict
from itertools import count
from threading import Event

import pytest

from tests.client.fake_server import FakeBank, FakeServer
from tests.server.gateway.harness.calls import DEADLINE_S, Bank
from tests.server.gateway.harness.process import GatewayProcess
from tests.server.gateway.harness.secured import run_secured

_NUMBERS = count(1)


@pytest.fixture(scope="package")
def gateway(tmp_path_factory):
    with FakeServer() as node, GatewayProcess(tmp_path_factory.mktemp("gateway"), (node.address,)) as process:
        yield process


@pytest.fixture(scope="package")
def secured(tmp_path_factory):
    """A gateway for callers with tokens, and a real node that requires them."""
    with run_secured(tmp_path_factory.mktemp("secured")) as secured:
        yield secured


@pytest.fixture(scope="package")
def channel(gateway):
    with gateway.channel() as channel:
        yield channel


@pytest.fixture(scope="package")
def bank(channel):
    return Bank(channel)


@pytest.fixture
def gateway_address(gateway, channel):
    """Where it listens; it does, for `channel` is connected."""
    return gateway.address


@pytest.fixture
def name():
    """An id that no other test uses, and a prefix for more."""
    return f"test-{next(_NUMBERS)}"


# For the tests that script a node


@pytest.fixture
def node():
    """A node with 100 on account "a" and nothing on "b"."""
    bank = FakeBank()
    bank.open_account("a", 100)
    bank.open_account("b", 0)
    with FakeServer(bank) as server:
        yield server


class Arrivals(list[tuple[int, bytes]]):
    """The `requests` of a fake node, with an event for the first of each method: no test polls."""

    def __init__(self, node):
        super().__init__()
        self._first: defaultdict[int, Event] = defaultdict(Event)
        node.requests = self

    def append(self, request):
        super().append(request)
        self._first[request[0]].set()

    def wait(self, method):
        assert self._first[method].wait(DEADLINE_S), f"no {method.name} arrived"


@pytest.fixture
def arrivals(node):
    return Arrivals(node)
