"""What stands in for the calls that a system lacks, in this process."""

import errno
import os
import resource
import select
import selectors
import threading
from io import BytesIO, StringIO
from types import SimpleNamespace

import pytest

from bankctl import cli
from bankctl.printing.output import Host
from bankd.base.system import os_files
from bankd.base.system.os_process import raise_open_files_max
from bankd.base.text.address import split_address
from bankd.client import SyncBankClient
from bankd.client.drivers.environment import connect_tcp
from bankd.client.drivers.loop_adapters import Transport
from bankd.client.toolkit.blocking import in_threads
from bankd.server.process.selector import READ, WRITE, PortableSelector
from tests.client.fake_server import FakeServer


@pytest.mark.parametrize(("number", "falls_back"), [(errno.ENOTSUP, True), (errno.EINVAL, True), (errno.EIO, False)])
def test_fsync_replaces_a_full_sync_that_is_not_supported_and_never_one_that_failed(monkeypatch, number, falls_back):
    def fail(descriptor, command):
        raise OSError(number, os.strerror(number))

    synced = []
    monkeypatch.setattr(os_files, "_F_FULLFSYNC", 51)
    monkeypatch.setattr(os_files, "fcntl", SimpleNamespace(fcntl=fail))
    monkeypatch.setattr(os, "fsync", synced.append)
    if falls_back:
        os_files.sync_file(7)
    else:
        with pytest.raises(OSError, match="Input/output error"):
            os_files.sync_file(7)
    assert synced == ([7] if falls_back else [])


def test_client_works_if_poll_is_removed_after_its_import(monkeypatch):
    with FakeServer() as server:
        server.bank.open_account("a", 1000)
        monkeypatch.delattr(select, "poll")
        with SyncBankClient(server.address) as client:
            assert client.get_account("a").balance == 1000


async def test_connection_that_was_closed_under_the_client_counts_as_ended_without_poll(monkeypatch):
    with FakeServer() as server:
        stream = await connect_tcp(*split_address(server.address))
        monkeypatch.delattr(select, "poll")
        transport = Transport(stream)
        await stream.aclose()
        assert transport.has_unread()


def test_reader_that_leaves_bankctl_on_windows_is_no_error(monkeypatch):
    class ClosedPipe(StringIO):
        def write(self, text):
            raise OSError(errno.EINVAL, "Invalid argument")

    monkeypatch.setattr(cli, "sys", SimpleNamespace(platform="win32"))
    host = Host(BytesIO(), ClosedPipe(), StringIO(), {})
    with pytest.raises(BrokenPipeError):
        cli.run(["version"], host)
    assert host.stderr.getvalue() == ""


def test_socket_that_kqueue_reports_twice_is_reported_once_with_both_events(monkeypatch):
    key = SimpleNamespace(fd=7)
    reports = [(key, selectors.EVENT_READ), (key, selectors.EVENT_WRITE)]
    kqueue = SimpleNamespace(fileno=None, close=None, select=lambda timeout_s: reports)
    monkeypatch.setattr(selectors, "DefaultSelector", lambda: kqueue)
    assert PortableSelector().poll(0, 1) == [(7, READ | WRITE)]


def test_limit_of_open_files_rises_where_the_system_allows_less_than_it_reports(monkeypatch):
    def setrlimit(_kind, limits):
        if limits[0] > 10_240:
            raise ValueError("current limit exceeds maximum limit")

    monkeypatch.setattr(resource, "getrlimit", lambda _kind: (256, resource.RLIM_INFINITY))
    monkeypatch.setattr(resource, "setrlimit", setrlimit)
    assert raise_open_files_max() == 10_240


def test_client_takes_the_locks_and_threads_that_were_patched_in_after_its_import(monkeypatch):
    made = []
    for name in ("RLock", "Thread"):
        real = getattr(threading, name)
        monkeypatch.setattr(threading, name, lambda name=name, real=real, **given: made.append(name) or real(**given))
    SyncBankClient().close()
    assert in_threads(abs, [-1]) == [1]
    assert set(made) == {"RLock", "Thread"}
