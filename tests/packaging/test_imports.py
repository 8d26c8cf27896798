"""Programs that only use the client, and `bankctl`, need neither grpcio nor numpy: they take long to load, and are not
there for every platform.
"""

import subprocess
import sys

import pytest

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


@pytest.mark.parametrize(
    ("package", "libraries"),
    [("bankd.client", ("grpc", "numpy")), ("bankctl", ("grpc", "numpy"))],
)
def test_client_and_bankctl_work_without_what_others_need(package, libraries):
    done = subprocess.run([sys.executable, "-c", SCRIPT, package, *libraries], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert len(done.stdout.splitlines()) >= 9


@pytest.mark.parametrize("module", ["bankd.snapshot.files", "bankd.gateway.serve"])
def test_bankctl_verifies_backups_and_a_gateway_runs_without_numpy(module):
    """Nodes, which serve gRPC too, need it."""
    script = f"import sys; sys.modules['numpy'] = None; import {module}"
    subprocess.run([sys.executable, "-c", script], check=True)


@pytest.mark.parametrize(
    ("program", "threads"),
    [("import bankd.node.serve", "7"), ("from bankd.__main__ import main; sys.argv[1:] = ['version']; main()", "1")],
    ids=["a program that imports it", "bankd itself"],
)
def test_only_the_process_of_bankd_tells_numpy_to_start_no_threads(monkeypatch, program, threads):
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "7")
    script = f"import os, sys; {program}; print(os.environ['OPENBLAS_NUM_THREADS'])"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == threads
