"""The client and bankctl on Windows, and a node on macOS, as far as Linux can imitate these systems."""

import json
import os
import socket

import pytest

from bankd.local import LocalCluster
from tests.project.compatibility.archives import unpack_archive
from tests.project.portability.systems import imitating, python
from tests.waiting import whole_log

pytestmark = [pytest.mark.processes, pytest.mark.tools]

CLIENTS = """
import sys, anyio
from bankd.client import BankClient, SyncBankClient
from bankd.errors import BankError

down, up = sys.argv[1:]

async def pay():
    async with BankClient([down, up]) as bank:
        return (await bank.transfer("a", "b", 1)).error

with SyncBankClient([down, up]) as bank:
    print(bank.transfer("a", "b", 1).error)
print(anyio.run(pay, backend="asyncio"), anyio.run(pay, backend="trio"))
try:
    SyncBankClient(down, timeout_s=0.2).get_balance("a")
except BankError as error:
    print(error)
"""


def on_windows(*words, **environ):
    ran = python(imitating("win32") | environ, "-m", "bankctl", *words)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


@pytest.fixture(scope="module")
def mac(tmp_path_factory):
    """A node on macOS, with the accounts a and b."""
    with LocalCluster(tmp_path_factory.mktemp("mac"), nodes=1, grpc=True) as cluster:
        environ = imitating("darwin", with_trio=True) | {"FULL_SYNCS": cluster.directory / "synced"}
        cluster.nodes["n1"].prefix = ("env", *(f"{name}={value}" for name, value in environ.items()))
        cluster.start()
        with cluster.client() as bank:
            bank.create_account("a", initial_balance=100)
            bank.create_account("b")
        yield cluster
        assert cluster.nodes["n1"].terminate() == 0
        assert "Traceback" not in whole_log(cluster.nodes["n1"])


def test_node_on_macos_empties_the_cache_of_the_drive_before_it_answers(mac):
    synced = mac.directory / "synced"
    before = synced.read_text().splitlines()
    with mac.client() as bank:
        bank.transfer("a", "b", 1)
    assert str(mac.directory / "n1" / "wal") in before
    assert any(name.endswith(".wal") for name in synced.read_text().splitlines()[len(before) :])


def test_every_client_on_windows_passes_a_node_that_is_down_and_pays(mac):
    with socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{down.getsockname()[1]}"
        ran = python(imitating("win32", with_trio=True), "-c", CLIENTS, address, *mac.endpoints)
    assert ran.stdout.split()[:3] == ["None"] * 3, ran.stderr
    assert f"{address}: connection refused" in ran.stdout


def test_every_module_of_bankctl_can_be_imported_on_windows():
    program = (
        "import bankctl, pkgutil\nfor m in pkgutil.walk_packages(bankctl.__path__, 'bankctl.'): __import__(m.name)"
    )
    assert python(imitating("win32", with_trio=True), "-c", program).stderr == ""


def test_bankctl_on_windows_saves_a_context_a_backup_and_an_export(mac, tmp_path):
    home = {"USERPROFILE": str(tmp_path)}
    on_windows("context", "add", "mac", "--endpoints", *mac.endpoints, **home)
    (tmp_path / ".config" / "bankctl" / "contexts.json").chmod(0o666)  # Windows reports this mode for every file.
    saved = on_windows("snapshot", "save", tmp_path / "bank.snap", "--context", "mac", "-o", "json", **home)
    assert (json.loads(saved)["sound"], json.loads(saved)["accounts"]) == (True, "2")
    on_windows("export", tmp_path / "all.csv", "--context", "mac", **home)
    assert len((tmp_path / "all.csv").read_text().splitlines()) >= 3
    assert sorted(os.listdir(tmp_path)) == [".config", "all.csv", "bank.snap"]


def test_bankctl_on_windows_extracts_a_backup_from_an_archive(tmp_path):
    moments = unpack_archive(tmp_path / "archive")
    extracted = on_windows("backup", "extract", tmp_path / "archive", tmp_path / "bank.snap", "-o", "json")
    assert json.loads(extracted)["digest"] == moments[-1].digest


def test_offline_commands_can_be_imported_on_macos():
    program = "from bankd.recovery import force_new_cluster, inspect, recover, restore, verify"
    assert python(imitating("darwin", with_trio=True), "-c", program).stderr == ""


def test_node_on_windows_says_what_it_needs():
    ran = python(imitating("win32"), "-m", "bankd", "serve", "bankd.toml")
    assert (ran.returncode, ran.stderr.count("\n")) == (2, 1)
    assert "bankd serve needs Linux or macOS" in ran.stderr
