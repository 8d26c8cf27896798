"""What systemd is told."""

import os
import socket

import pytest

from bankd.process.service_manager import STARTED, ServiceManager


@pytest.mark.parametrize("is_abstract", [False, True])
def test_state_goes_to_the_socket_that_systemd_names(tmp_path, is_abstract):
    name = f"@bank-{os.getpid()}" if is_abstract else str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(name.replace("@", "\0"))
        ServiceManager.from_environment({"NOTIFY_SOCKET": name}).notify(STARTED)
        assert systemd.recv(100) == b"READY=1"


def test_process_without_systemd_says_nothing(tmp_path):
    ServiceManager.from_environment({}).notify(STARTED)
    ServiceManager(str(tmp_path / "gone")).notify(STARTED)


def test_watchdog_may_be_for_another_process():
    ours, other = str(os.getpid()), "1"
    assert ServiceManager.from_environment({"WATCHDOG_USEC": "30000000", "WATCHDOG_PID": ours}).watchdog_s == 30
    assert ServiceManager.from_environment({"WATCHDOG_USEC": "30000000"}).watchdog_s == 30
    assert ServiceManager.from_environment({"WATCHDOG_USEC": "30000000", "WATCHDOG_PID": other}).watchdog_s is None
