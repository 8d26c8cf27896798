"""An application with an embedded bank under the real uWSGI: it either serves, or fails at once and names the flag."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

import pytest

from tests.embedded.helpers import host_of, share
from tests.embedded.waiting import wait_until
from tests.requirements import lacks, needs

pytestmark = [pytest.mark.processes, pytest.mark.tools]

PLUGIN = f"python{sys.version_info.major}{sys.version_info.minor}"

APPLICATION = """
import os
from bankd.embedded import open_bank

bank = open_bank("bank", shared=True, create=False, timeout_s=30)

def application(environ, respond):
    bank.transfer("ann", "bob", 1)
    respond("200 OK", [])
    return [str(os.getpid()).encode()]
"""


@contextmanager
def uwsgi(directory, flags):
    """Yield the first process and its port. Requests wait in the backlog of the socket until a worker accepts them."""
    program = needs("uwsgi", package="uwsgi-core")
    if not os.path.exists(f"/usr/lib/uwsgi/plugins/{PLUGIN}_plugin.so"):
        lacks(f"uWSGI has no plugin {PLUGIN} (on Debian: apt-get install uwsgi-plugin-python3)")
    (directory / "shop.py").write_text(APPLICATION)
    with socket.create_server(("127.0.0.1", 0)) as listening, open(directory / "log", "w") as log:
        command = [program, "--plugin", PLUGIN, "--home", sys.prefix, "--module", "shop", "--need-app"]
        command += ["--http-socket", f"fd://{listening.fileno()}", *flags.split()]
        options = {"stdin": subprocess.DEVNULL, "stderr": log, "pass_fds": [listening.fileno()]}
        with subprocess.Popen(command, cwd=directory, start_new_session=True, **options) as first:
            try:
                yield first, listening.getsockname()[1]
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(first.pid, signal.SIGKILL)


def pay(port):
    """Return the pid of the worker that has paid."""
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("POST", "/")
        response = connection.getresponse()
        assert response.status == 200
        return int(response.read())


@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ("--processes 2 --enable-threads --set py-call-uwsgi-fork-hooks=Off", "--lazy-apps"),
        ("--master --processes 2", "--lazy-apps --enable-threads"),
        ("--master --processes 2 --py-call-uwsgi-fork-hooks", "--lazy-apps --enable-threads"),
        ("--master --processes 2 --lazy-apps --shared-import bankd.embedded.shared", "--enable-threads"),
    ],
)
def test_application_whose_workers_would_hang_does_not_load(flags, advice, folder):
    log = folder.parent / "log"
    with uwsgi(folder.parent, flags):
        wait_until(lambda: "CannotEmbed" in log.read_text() and f"(start uWSGI with {advice}" in log.read_text())
    assert host_of(folder) == os.getpid()  # No process has taken the lock since the bank was made.


@pytest.mark.parametrize("flag", ["--lazy-apps", "--py-call-uwsgi-fork-hooks"])
def test_worker_that_replaces_a_killed_one_serves(flag, folder):
    with uwsgi(folder.parent, f"--master --forkbomb-delay 0 --enable-threads {flag}") as (_, port):
        killed = pay(port)
        os.kill(killed, signal.SIGKILL)
        wait_until(lambda: not os.path.exists(f"/proc/{killed}"))
        assert pay(port) != killed
        with share(folder) as bank:
            assert bank.get_balance("bob").balance == 2


def test_single_process_serves_without_any_flag(folder):
    with uwsgi(folder.parent, "") as (first, port):
        assert pay(port) == first.pid
