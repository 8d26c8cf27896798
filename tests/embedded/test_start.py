"""What a new process imports to open a bank, and what happens when it imports the rest later."""

import os
import subprocess
import sys

import pytest

import bankd
from tests.embedded.helpers import free_address

PRELUDE = """
import atexit, os, signal, sys, threading
import bankd

signal.alarm(60)  # A deadlock ends the process.

def pay_large_batch(bank):
    bank.create_account("payer", initial_balance=1000)
    bank.create_account("payee")
    bank.transfer_columns(["payer"] * 200, ["payee"] * 200, [1] * 200)
    return bank.get_balance("payee").balance
"""

pytestmark = pytest.mark.skipif(not hasattr(os, "fork"), reason="the scripts need alarms and forks")


def run(script, *arguments):
    done = subprocess.run([sys.executable, "-c", PRELUDE + script, *arguments], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.split()


HEAVY = ["numpy", "grpc"]


@pytest.mark.slow
def test_small_bank_opens_and_pays_without_the_heavy_modules(tmp_path):
    with bankd.open_bank(tmp_path / "bank") as bank:
        bank.create_account("alice", initial_balance=100)
    script = """
with bankd.open_bank(sys.argv[1]) as bank:
    assert bank.get_balance("alice").balance == 100
    bank.create_account("bob")
    bank.transfer("alice", "bob", 1)
print(*sys.modules)
"""
    assert sorted(set(run(script, tmp_path / "bank")) & set(HEAVY)) == []


@pytest.mark.tools
def test_fork_waits_until_the_node_has_imported_numpy():
    script = """
has_begun, may_continue = threading.Event(), threading.Event()

class PauseInNumpy:
    def find_spec(self, name, path, target=None):
        if name == "numpy.version":
            has_begun.set()
            may_continue.wait()

sys.meta_path.insert(0, PauseInNumpy())
with bankd.open_bank(":memory:") as bank:
    os.register_at_fork(before=may_continue.set)  # The hook that was registered last runs first.
    payer = threading.Thread(target=pay_large_batch, args=[bank])
    payer.start()
    has_begun.wait()
    if not (child := os.fork()):
        signal.alarm(30)
        with bankd.open_bank(":memory:") as own:
            print(pay_large_batch(own), flush=True)
        os._exit(0)
    payer.join()
    print(os.wait()[1], bank.get_balance("payee").balance)
"""
    assert run("import warnings; warnings.filterwarnings('ignore', '.*use of fork')" + script) == ["200", "0", "200"]


@pytest.mark.tools
def test_numpy_can_be_imported_while_python_exits():
    script = """
bank = bankd.open_bank(":memory:")
bank.create_account("first")
atexit.register(lambda: print("numpy" in sys.modules, pay_large_batch(bank), "numpy" in sys.modules))
"""
    assert run(script) == ["False", "200", "True"]


@pytest.mark.tools
@pytest.mark.parametrize(
    "script",
    [
        """
with bankd.open_bank(":memory:", listen=sys.argv[1]):
    print("numpy" in sys.modules)
""",
        """
from bankd.embedded.node import configure
from bankd.server.node.serve import run

async def serve(*_):
    print("numpy" in sys.modules)

run(configure(None, None, {}, None, None), serve)
""",
    ],
    ids=["embedded", "bankd serve"],
)
def test_node_that_listens_imports_numpy_before_it_serves(script):
    assert run(script, free_address()) == ["True"]
