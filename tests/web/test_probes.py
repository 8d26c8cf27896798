"""The probes need no token, and only readiness depends on the bank."""

from contextlib import ExitStack

import pytest
from starlette.testclient import TestClient

from bankd import open_bank
from bankd.web import create_app, probes
from tests.web.conftest import secured_node
from tests.web.everyone import READERS

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr(probes, "READY_S_MAX", 600)


def statuses(web):
    return web.get("/livez").status_code, web.get("/readyz").status_code


def test_server_is_ready_while_a_node_responds(tmp_path, monkeypatch):
    with (
        ExitStack() as node,
        TestClient(create_app(node.enter_context(secured_node(tmp_path))), "http://localhost") as web,
    ):
        assert statuses(web) == (200, 200)
        node.close()
        monkeypatch.setattr(probes, "READY_S_MAX", 0.1)
        assert statuses(web) == (200, 503)


def test_server_becomes_ready_when_its_folder_has_a_bank(tmp_path):
    with TestClient(create_app(tmp_path, **READERS), "http://localhost") as web:
        assert statuses(web) == (200, 503)
        assert str(tmp_path) not in web.get("/readyz").text
        open_bank(tmp_path).close()
        assert statuses(web) == (200, 200)
