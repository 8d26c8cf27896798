"""Programs with an embedded bank that fork, are killed, or run on other systems."""

import subprocess
import sys

import pytest

from bankd.embedded import open_bank
from bankd.errors import DataDirLocked
from bankd.local import free_ports
from bankd.storage.files.lock import OsLock
from tests.project.portability.systems import imitating, python

pytestmark = pytest.mark.processes

# One child tries everything and ends. Another one outlives its parent, which pays until it is killed.
FORKS_AND_PAYS = """
import asyncio, gc, itertools, os, sys
from bankd.embedded import open_bank, open_bank_async

folder, address = sys.argv[1:]
bank = open_bank(folder, listen=address)
bank.create_account("rich", initial_balance=10**9)
loop, in_memory = asyncio.new_event_loop(), open_bank_async(":memory:")
loop.run_until_complete(in_memory.open())
if not os.fork():
    read_async = lambda: asyncio.run(in_memory.list_accounts())
    for call in (bank.list_accounts, bank.__enter__, read_async, lambda: open_bank(folder)):
        try:
            call()
        except Exception as error:
            print(error.reason, "bankd serve" in str(error), flush=True)
    bank.close()
    gc.collect()
    with open_bank(":memory:") as own:
        print(own.create_account("child").account, flush=True)
    os._exit(0)
os.wait()
if not os.fork():
    print("waits", flush=True)
    sys.stdin.read()
    os._exit(0)
for number in itertools.count():
    bank.transfer("rich", "bob", 1, tx_id=f"t{number}")
    os.write(1, f"t{number}\\n".encode())
"""


@pytest.mark.faults
def test_children_are_told_to_serve_the_bank_and_keep_no_lock_and_kill_loses_nothing(folder):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    command = [sys.executable, "-W", "ignore", "-c", FORKS_AND_PAYS, folder, address]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as parent:
        try:
            said = [parent.stdout.readline().strip() for _ in range(5)]
            # The third bank is in memory, so it has no folder to serve.
            assert said == ["FORKED True", "FORKED True", "FORKED False", "DATA_DIR_LOCKED True", "child"]
            with pytest.raises(DataDirLocked, match=f"pid {parent.pid} .*bankd serve"):
                open_bank(folder)
            lines = []
            while len(lines) < 30 or "waits" not in lines:
                lines.append(parent.stdout.readline().strip())
                assert lines[-1], "the program has ended"
        finally:
            parent.kill()
        parent.wait()
        with open_bank(folder, listen=address) as bank:  # The second child still lives.
            recorded = {transfer.tx_id for transfer in bank.iter_transfers("bob")}
            assert bank.get_balance("bob").balance == len(recorded)
        parent.stdin.close()
        acknowledged = {*lines, *parent.stdout.read().split()} - {"waits"}
    assert acknowledged <= recorded
    assert len(recorded - acknowledged) <= 1


def test_closed_lock_is_free_although_a_child_still_has_a_copy(tmp_path):
    lock = OsLock(tmp_path)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=lock._descriptors):
        lock.close()
        OsLock(tmp_path).close()


LEAVES_IT_OPEN = """
import os, sys
from bankd.embedded import open_bank

bank = open_bank(sys.argv[1])
if not os.fork():
    sys.exit()
os.wait()
bank.transfer("ann", "bob", 1)
print(*sorted(sys.modules.keys() & {"anyio", "asyncio", "grpc", "h11", "opentelemetry", "prometheus_client"}), end="")
"""


@pytest.mark.faults
def test_program_that_leaves_its_bank_open_ends_quietly_and_has_loaded_no_more_than_a_node(folder):
    ran = python({}, "-W", "ignore::DeprecationWarning", "-c", LEAVES_IT_OPEN, folder)
    assert (ran.returncode, ran.stdout, ran.stderr) == (0, "", "")


OPENS = """
import sys
from bankd.embedded import open_bank
from bankd.errors import CannotEmbed

try:
    with open_bank(sys.argv[1]) as bank:
        print(bank.transfer("ann", "bob", 1).amount)
except CannotEmbed as error:
    print(error)
"""


@pytest.mark.tools
def test_bank_runs_on_macos_and_empties_the_cache_of_the_drive(folder, tmp_path):
    ran = python(imitating("darwin", with_trio=True) | {"FULL_SYNCS": str(tmp_path / "synced")}, "-c", OPENS, folder)
    assert (ran.stdout, ran.stderr) == ("1\n", "")
    assert ".wal\n" in (tmp_path / "synced").read_text()


@pytest.mark.tools
def test_windows_opens_urls_and_folders(folder):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with open_bank(folder, listen=address):
        assert python(imitating("win32"), "-c", OPENS, f"bank://{address}").stdout == "1\n"
    ran = python(imitating("win32", with_trio=True), "-c", OPENS, folder)
    assert (ran.stdout, ran.stderr) == ("1\n", "")


AS_UNDER_GEVENT = "import select; del select.epoll\n"  # eventlet removes it, too.


@pytest.mark.tools
def test_program_under_gevent_opens_urls_and_is_told_to_serve_a_folder(folder):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with open_bank(folder, listen=address):
        assert python({}, "-c", AS_UNDER_GEVENT + OPENS, f"bank://{address}").stdout == "1\n"
    assert "under gevent or eventlet" in python({}, "-c", AS_UNDER_GEVENT + OPENS, folder).stdout


@pytest.mark.tools
def test_fixture_says_that_it_cannot_run_under_gevent(tmp_path):
    test = tmp_path / "test_patched.py"
    test.write_text(AS_UNDER_GEVENT + "def test_bank(bank): pass")
    ran = python(
        {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}, "-m", "pytest", "-p", "bankd.testing.plugin", "--tb=short", test
    )
    assert "under gevent or eventlet" in ran.stdout


@pytest.mark.tools
def test_python_without_assertions_is_refused(folder):
    assert "without -O" in python({}, "-O", "-c", OPENS, folder).stdout


def test_lock_syncs_the_names_of_the_parents_that_it_makes(tmp_path, monkeypatch):
    synced = []
    monkeypatch.setattr("bankd.storage.files.lock.sync_directory", synced.append)
    OsLock(tmp_path / "new" / "deep" / "bank").close()
    assert synced == [tmp_path / "new", tmp_path]


EXITS_IN_A_TASK = """
import asyncio, sys
from bankd import open_bank_async

async def leave():
    sys.exit(3)

async def main():
    async with open_bank_async(sys.argv[1]):
        await asyncio.gather(leave(), asyncio.sleep(600))

asyncio.run(main())
"""


@pytest.mark.slow
def test_system_exit_in_a_task_of_asyncio_ends_the_process(folder):
    ran = subprocess.run([sys.executable, "-c", EXITS_IN_A_TASK, folder], capture_output=True, timeout=60, check=False)
    assert ran.returncode == 3
