"""A shutdown that hangs ends `bankd serve`, with the line and the exit code of the error that has caused it."""

import os
import signal
import subprocess
import sys

import pytest

from bankd import open_bank
from bankd.core.ledger.core import Ledger
from bankd.errors import Exit
from bankd.local import free_ports
from tests.waiting import GIVE_UP_S

# One task of a real node fails, and another one then does not end.
SERVER = """
import os, sys, threading, time, trio
from bankd.__main__ import main
from bankd.errors import DiskFull, MustRestart
from bankd.server.node.tasks import run
from bankd.server.process import exit_deadline, stderr_stream

exit_deadline.SHUTDOWN_S_MAX, exit_deadline.REPORT_S_MAX = {limits}
stderr_stream.LAST_LINES_S_MAX = {last_lines_s}

async def fail(node):
    await trio.sleep(0)
    {failure}

async def hang(node):
    try:
        await trio.sleep_forever()
    finally:
        with trio.CancelScope(shield=True):
            {hang}

run.watch_clock, run._refresh_age = fail, hang
sys.exit(main())
"""
IDLE = "threading.Thread.start = None; await trio.sleep_forever()"
BLOCKED = "threading.Thread.start = None; time.sleep(3600)"
HOLDS_THE_GIL = "import ctypes; ctypes.PyDLL(None).sleep(3600)"


@pytest.fixture
def serve(tmp_path):
    open_bank(tmp_path / "bank", create=True).close()

    def serve(failure, hang, *, limits=(1, 600), last_lines_s=GIVE_UP_S, stderr=subprocess.PIPE):
        program = SERVER.format(failure=failure, hang=hang, limits=limits, last_lines_s=last_lines_s)
        address = f"listen.address=127.0.0.1:{free_ports(1)[0]}"
        command = [sys.executable, "-c", program, "serve", tmp_path / "bank", "--set", address]
        return subprocess.run(command, stderr=stderr, text=True, timeout=GIVE_UP_S, check=False)

    return serve


@pytest.mark.faults
@pytest.mark.gate(cases=None)
@pytest.mark.parametrize(
    ("failure", "hang", "code", "line"),
    [
        ("raise MemoryError", IDLE, Exit.UNHEALTHY, "error: OUT_OF_MEMORY: "),
        ("raise DiskFull('no room')", BLOCKED, Exit.UNHEALTHY, "error: DISK_FULL: no room"),
        ("assert False, 'term fell'", IDLE, Exit.INTERNAL, "error: INTERNAL: AssertionError: term fell"),
        ("os.kill(os.getpid(), 15)", BLOCKED, Exit.UNHEALTHY, "error: NODE_FAILED: the shutdown hangs"),
    ],
    ids=["idle loop", "blocked loop", "bug", "after the drain"],
)
def test_server_exits_and_says_why(serve, failure, hang, code, line):
    ended = serve(failure, hang)
    assert ended.returncode == code
    assert "shutdown_hangs" in ended.stderr
    assert ended.stderr.splitlines()[-1].startswith(line)


@pytest.mark.faults
def test_server_exits_although_its_stderr_is_not_read(serve):
    reader, writer = os.pipe()
    with open(reader, "rb"), open(writer, "wb") as unread:
        ended = serve(
            "print('x' * 500_000, file=sys.stderr); raise MemoryError", BLOCKED, last_lines_s=0.1, stderr=unread
        )
    assert ended.returncode == Exit.UNHEALTHY


@pytest.mark.faults
def test_kernel_ends_a_server_in_which_no_thread_can_run(serve):
    assert serve("raise MemoryError", HOLDS_THE_GIL, limits=(2, 1)).returncode == -signal.SIGALRM


@pytest.mark.faults
def test_restart_within_the_process_lifts_the_deadline(serve):
    restart_once = """if not hasattr(run, 'has_restarted'):
        run.has_restarted = True
        raise MustRestart('planted')
    import signal
    print('alarm in', signal.alarm(0), file=sys.stderr)
    await trio.sleep(exit_deadline.SHUTDOWN_S_MAX + 0.5)
    exit_deadline.SHUTDOWN_S_MAX = 600
    os.kill(os.getpid(), 15)"""
    ended = serve(restart_once, "pass", limits=(3, 600))
    assert (ended.returncode, "alarm in 0\n" in ended.stderr) == (Exit.OK, True)


def test_failure_of_an_embedded_bank_sets_no_deadline(monkeypatch):
    def apply(*arguments):
        raise MemoryError

    alarms = []
    monkeypatch.setattr(signal, "alarm", alarms.append)
    with open_bank(":memory:") as bank:
        bank.create_account("ann")
        monkeypatch.setattr(Ledger, "apply", apply)
        assert not bank.try_transfer("ann", "bob", 1)
    assert alarms == []
