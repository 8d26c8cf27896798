"""A folder on a file system that cannot hold Unix sockets."""

import errno
import os
import socket
from types import SimpleNamespace

import pytest

from bankd.cli.main import main
from bankd.embedded import folder_socket
from bankd.errors import DataDirLocked, Exit
from bankd.web import serve
from tests.embedded.helpers import free_address, share
from tests.embedded.waiting import ONE_ATTEMPT_S


@pytest.fixture
def no_sockets(monkeypatch):
    class Unbindable(socket.socket):
        def bind(self, address):
            raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))

    monkeypatch.setattr(folder_socket, "socket", SimpleNamespace(**{**vars(socket), "socket": Unbindable}))


def test_second_process_is_told_why_it_cannot_reach_the_host(folder, no_sockets):
    with share(folder) as host:
        assert host.get_balance("ann").balance == 100
        with pytest.raises(DataDirLocked, match="cannot hold a Unix socket") as raised:
            share(folder, timeout_s=ONE_ATTEMPT_S)
    assert "shared=True" not in str(raised.value)


def test_web_server_does_not_start(folder, no_sockets, monkeypatch, capsys):
    monkeypatch.setattr(serve, "serve", lambda *_, **__: None)
    assert main(["web", str(folder), "--listen", free_address()]) == Exit.UNHEALTHY
    assert "cannot hold a Unix socket" in capsys.readouterr().err


def test_probe_of_an_ordinary_folder_leaves_nothing(tmp_path):
    assert folder_socket.why_no_socket(tmp_path) is None
    assert os.listdir(tmp_path) == []
