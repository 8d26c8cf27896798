"""Helpers that several test files use."""

import ssl
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import grpc
import pytest

from bankd.errors import Code, Refusal
from bankd.pb import ledger_pb2
from tests.server.gateway.harness.calls import DEADLINE_S
from tests.server.gateway.harness.threaded import GatewayThread


def ask(bank, method, **fields):
    return getattr(bank.ledger, method)(getattr(ledger_pb2, f"{method}Request")(**fields), timeout=DEADLINE_S)


OVERLOADED = Refusal(Code.RESOURCE_EXHAUSTED, "OVERLOADED", "no room", retryable=True, retry_after_ms=60_000)
NO_LEADER = Refusal(Code.UNAVAILABLE, "NO_LEADER", "no leader is known", retryable=True, retry_after_ms=60_000)


def get(secured, path, token="", **headers):
    """The status and the text of a page."""
    request = Request(f"https://{secured.http_address}{path}", headers={"authorization": f"Bearer {token}", **headers})
    try:
        with urlopen(request, timeout=DEADLINE_S, context=ssl.create_default_context(cafile=secured.ca)) as answer:
            return answer.status, answer.read().decode()
    except HTTPError as error:
        with error:
            return error.code, error.read().decode()


PATH = "/bank.v1.LedgerService/"


@pytest.fixture
def gateway(node):
    with GatewayThread((node.address,)) as gateway:
        yield gateway


@pytest.fixture
def channel(gateway):
    with grpc.insecure_channel(gateway.address) as channel:
        yield channel
