"""The demo as people start it: real processes, and none left behind."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from urllib.request import urlopen

import pytest

from bankd.client import SyncBankClient
from tests.waiting import is_running, wait_until

GIVE_UP_S = 120  # only against a test that hangs forever

pytestmark = pytest.mark.processes


@contextmanager
def demo(*flags):
    command = [sys.executable, "-u", "-m", "bankd", "demo", "--no-gateway", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                process.send_signal(signal.SIGINT)


def read_until(process, pattern):
    """Everything said up to the first line that matches."""
    assert process.stdout is not None
    said = ""
    for line in process.stdout:
        said += line
        if re.search(pattern, line):
            return said
    raise AssertionError(f"the demo ended without {pattern!r}:\n{said}")


def runs(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


START_A_NODE = """
import sys
from pathlib import Path
from bankd.local import LocalCluster
node = LocalCluster(Path(sys.argv[1]), nodes=1).nodes["n1"]
node.start()
print(node.pid, flush=True)
input()
"""


@pytest.mark.tools
def test_nodes_end_when_the_process_that_started_them_is_killed(tmp_path):
    command = [sys.executable, "-c", START_A_NODE, tmp_path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as parent:
        node = int(parent.stdout.readline())
        assert is_running(node)
        parent.kill()
    wait_until("the node has ended", lambda: not is_running(node))


@pytest.mark.tools
def test_tour_finds_every_balance_right_and_leaves_nothing_behind():
    with demo("--tour") as process:
        said, _ = process.communicate(timeout=GIVE_UP_S)
    assert process.returncode == 0, said
    for claim in (
        r"^  every balance is right and the sum of all accounts is 0, in each currency$",
        r"^A split payment, all or nothing: erin -> shop 87.00, erin -> fees 3.00, erin -> tax 10.00$",
        r"^  refused at its leg 3, so no leg took effect: erin still has 20.00$",
        r"^An exchange, .*: erin -> ext 20.00, ext:yen -> erin:yen 3260 JPY$",
        r"^A card payment begins with a hold of 50.00: erin has 50.00, and 0.00 of it is available$",
        r"^  the rest is released: 8.00 is available$",
        r"^  each of \d{3} acknowledged transfers is recorded, once, at its log index$",
        r"^  the digest of the state at that index is the same on all nodes: [0-9a-f]{32}$",
        r"^Everything is stopped\.",
    ):
        assert re.search(claim, said, re.MULTILINE), said
    pids = [int(pid) for pid in re.findall(r"pid (\d+)", said)]
    directory = re.findall(r"\(files: (.+)\)", said)[0]
    assert len(pids) == 3
    assert [pid for pid in pids if runs(pid)] == []
    assert not Path(directory).exists()


@pytest.mark.nightly
@pytest.mark.tools
def test_kept_cluster_continues_and_a_killed_node_is_reported(tmp_path):
    with demo("--keep", str(tmp_path)) as process:
        invitation = read_until(process, "^Ctrl-C here")
        endpoints = re.findall(r"BANKCTL_ENDPOINTS=(\S+)", invitation)[0]
        # A saved context would add its CA, and the audit would fail while the restarted node is still starting.
        assert re.search(r"export BANKCTL_CONTEXT=default\n.*cluster health --wait\n[^\n]*audit", invitation, re.DOTALL)
        with SyncBankClient(endpoints, cluster="demo", timeout_s=30.0) as bank:
            bank.transfer("alice", "bob", 25_00)
        (pages,) = re.findall(r"^Dashboard, on each node: (.+)$", invitation, re.MULTILINE)
        for page in pages.split():
            with urlopen(page) as response:
                assert b"<title>bank-cluster</title>" in response.read()
        pid, name = re.findall(r"kill -9 (\d+) +# (n\d), the leader", invitation)[0]
        os.kill(int(pid), signal.SIGKILL)
        read_until(process, rf"^{name} ended \(to bring it back, .*bankd serve {tmp_path}/{name}.toml\)$")
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=GIVE_UP_S)
    assert process.returncode == 0

    with demo("--keep", str(tmp_path)) as process:
        again = read_until(process, "^Ctrl-C here")
        process.send_signal(signal.SIGTERM)
        process.communicate(timeout=GIVE_UP_S)
    assert process.returncode == 0
    assert "Accounts: alice 975.00, bob 525.00, carol 250.00, dave 0.00" in again


@pytest.mark.nightly
@pytest.mark.tools
def test_kept_cluster_of_another_size_is_refused_in_words(tmp_path):
    with demo("--keep", str(tmp_path), "--nodes", "1") as process:
        read_until(process, "^Ctrl-C here")
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=GIVE_UP_S)
    with demo("--keep", str(tmp_path), "--nodes", "2") as process:
        said, _ = process.communicate(timeout=GIVE_UP_S)
    assert process.returncode == 8
    assert said.startswith(f"error: DEMO_FAILED: {tmp_path} holds a cluster of another size (use --nodes 1, ")
