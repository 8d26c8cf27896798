"""Programs that only use the client, and `bankctl`, need neither grpcio nor numpy: they take long to load, and are not
there for every platform.
"""

import json
import os
import signal
import subprocess
import sys

import pytest

from tests import ROOT
from tests.client.fake_server import FakeServer
from tests.project.compatibility.archives import unpack_archive
from tests.server.gateway.harness.calls import DEADLINE_S, Bank, transfer_request
from tests.server.gateway.harness.process import GatewayProcess, free_address

BACKUP = ROOT / "tests/project/compatibility/backups/version-6.snap"  # it has history files

SCRIPT = """
import importlib, pkgutil, sys
for library in sys.argv[2:]:
    sys.modules[library] = None  # importing it fails
package = importlib.import_module(sys.argv[1])
for module in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
        print(module.name)
"""


@pytest.mark.tools
@pytest.mark.parametrize(
    ("package", "libraries"),
    [("bankd.client", ("grpc", "numpy")), ("bankctl", ("grpc", "numpy"))],
)
def test_client_and_bankctl_work_without_what_others_need(package, libraries):
    done = subprocess.run([sys.executable, "-c", SCRIPT, package, *libraries], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert len(done.stdout.splitlines()) >= 9


@pytest.mark.tools
def test_bankctl_verifies_backups_and_a_gateway_runs_without_numpy(tmp_path, monkeypatch):
    """Both do their real work here, since a function may import a module only when it is called."""
    (tmp_path / "numpy.py").write_text("raise ImportError('numpy is not installed')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)

    command = [sys.executable, "-m", "bankctl", "snapshot", "show", BACKUP, "-o", "json"]
    shown = subprocess.run(command, capture_output=True, text=True)
    assert shown.returncode == 0, shown.stderr
    assert json.loads(shown.stdout)["transfers"] == "60"

    unpack_archive(tmp_path / "archive")
    checked = subprocess.run([*command[:3], "backup", "check", tmp_path / "archive"], capture_output=True, text=True)
    assert checked.returncode == 0, checked.stderr

    with FakeServer() as node:
        node.bank.open_account("a", 100)
        node.bank.open_account("b", 0)
        with GatewayProcess(tmp_path, [node.address], settings=f'http = "{free_address()}"') as gateway:
            with gateway.channel() as channel:
                Bank(channel).bank.Transfer(transfer_request("a", "b", 60, "t1"), timeout=DEADLINE_S)
            gateway.signal(signal.SIGTERM)
            assert gateway.wait_exit() == 0, gateway.stderr
        assert node.tx_id_counts == {"t1": 1}


@pytest.mark.tools
@pytest.mark.parametrize(
    ("program", "threads"),
    [
        ("import bankd.server.node.serve", "7"),
        ("from bankd.__main__ import main; sys.argv[1:] = ['version']; main()", "1"),
    ],
    ids=["a program that imports it", "bankd itself"],
)
def test_only_the_process_of_bankd_tells_numpy_to_start_no_threads(monkeypatch, program, threads):
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "7")
    script = f"import os, sys; {program}; print(os.environ['OPENBLAS_NUM_THREADS'])"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == threads
