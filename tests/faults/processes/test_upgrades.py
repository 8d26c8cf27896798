"""Three real nodes go from release 0.12.0 to this version and back, one by one, and their clients notice nothing.

One test types the commands of docs/operate/upgrade.md as they stand. Others begin with the stored data of an older
cluster version, which this program raises to 12. tests/faults/in_process/test_upgrades.py tests the raise beyond 12.
"""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress
from tempfile import TemporaryFile

import pytest

from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.local import LocalCluster, is_free
from bankd.simulator.history.records import Refused
from bankd.testing.in_process.world import CLUSTER
from bankd.wire.hello import Hello, PeerRole, check_program
from tests import ROOT
from tests.faults.processes.harness.clusters import (
    N1,
    SETTINGS,
    first_index_kept,
    judged,
    make_leader,
    open_accounts,
    status_of,
)
from tests.faults.processes.harness.load import WATCHERS
from tests.faults.processes.harness.pages import missing, typed
from tests.faults.processes.harness.verdict import check_digests
from tests.faults.processes.installing import install
from tests.project.compatibility.archives import unpack_files
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.project.compatibility.write_data import DATA, shown
from tests.waiting import GIVE_UP_S, wait_for_line, wait_until

pytestmark = pytest.mark.processes

PAGE = (ROOT / "docs/operate/upgrade.md").read_text()
STORAGE = 'min_free = "0B"\nsegment_size = "64KiB"\nsnapshot_every = 10'

# Written for 0.12.0. It pays until its input ends, in entries so large that nodes soon delete the beginning of the log.
PROGRAM = """
import select, sys
from bankd.client import SyncBankClient, TransferRequest

name, endpoints = sys.argv[1:]
with SyncBankClient(endpoints, timeout_s=10.0) as bank:
    bank.create_account(name, initial_balance=10**9)
    bank.create_account(name + " is paid")
    paid = 0
    while not select.select([sys.stdin], [], [], 0.1)[0]:
        bank.transfer(name, name + " is paid", 1)
        ids = [f"{name} {paid} {row} ".ljust(100, "x") for row in range(100)]
        for answer in bank.transfer_many([TransferRequest(name, name + " is paid", 1, tx_id) for tx_id in ids]):
            assert answer.status.name == "COMMITTED_OK", answer
        paid += 101
        assert bank.get_balance(name + " is paid").balance == paid
print(paid)
"""


@contextmanager
def paying(cluster, name, version):
    """The program pays with the client of this version until the block ends. A failed call ends it."""
    command = [*version.prefix, sys.executable, "-c", PROGRAM, name, ",".join(cluster.endpoints)]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, text=True, **pipes) as process:
        yield
        paid, errors = process.communicate()
    assert process.returncode == 0, errors
    assert int(paid) > 1000


@pytest.fixture
def cluster(tmp_path, release_0_12_0):
    """Of the released version, and not started."""
    with LocalCluster(tmp_path / "cluster", name="main", settings={**SETTINGS, "storage": STORAGE}) as cluster:
        (cluster.directory / "data").symlink_to(".")  # the page has data/n1
        for node in cluster.nodes.values():
            node.prefix = release_0_12_0.prefix
        yield cluster


def wait_log_begins_behind(cluster, node_id, last_index):
    """Wait until the others have deleted what a node misses, so that it must get a snapshot."""
    others = [other for other in cluster.nodes if other != node_id]
    wait_until(
        f"the logs of {others} begin behind {last_index}",
        lambda: all(first_index_kept(cluster, other) > last_index + 1 for other in others),
    )


class Operator:
    """Types commands into a shell where the configurations are.

    The new programs are on the PATH, the old ones in their folder.
    """

    def __init__(self, cluster, release_0_12_0):
        self.cluster = cluster
        self._groups = []  # of processes, one for each command
        home = cluster.directory / "home"
        self._environ = {
            "PATH": f"{install(TODAY, home / 'bin')}:{os.environ['PATH']}",
            "HOME": str(home),
            "BANKCTL_ENDPOINTS": ",".join(cluster.endpoints),
        }
        install(release_0_12_0, home / "bank-old" / ".venv" / "bin")

    def type(self, command):
        """Return what it prints, and its exit code."""
        with TemporaryFile("w+") as output:
            shell = subprocess.Popen(
                ["bash", "-c", command],
                cwd=self.cluster.directory, env=self._environ, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                start_new_session=True,
            )  # fmt: skip
            self._groups.append(shell.pid)
            code = shell.wait(2 * GIVE_UP_S)
            output.seek(0)
            return output.read(), code

    def follow(self, title, node="n1"):
        """Type the commands of a section of the page, for `node` where the page has n1.

        Each says what is printed there, where `...` stands for further lines.
        """
        section = re.search(rf"^## {title}\n(.*?)(?=^## |\Z)", PAGE, re.DOTALL | re.MULTILINE)[1]
        for _, command, expected in typed(section.replace("n1", node)):
            if "bankd serve" in command:
                node_id = re.search(r"n\d", command)[0]
                wait_log_begins_behind(self.cluster, node_id, self._last_index)
            elif command.startswith("kill"):
                self._last_index = status_of(self.cluster, re.search(r"n\d", command)[0]).last_index
            said, code = self.type(command)
            assert code == 0, f"{command} ended with {code}:\n{said}"
            assert not missing(expected, said), f"{command} said:\n{said}"

    def leave(self):
        for group in self._groups:
            with suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)


@pytest.fixture
def operator(cluster, release_0_12_0):
    operator = Operator(cluster, release_0_12_0)
    yield operator
    operator.leave()


@pytest.mark.nightly
@pytest.mark.faults
def test_page_on_upgrades_can_be_followed_while_clients_of_both_versions_pay(cluster, operator, release_0_12_0):
    cluster.start()
    with cluster.client() as client:
        open_accounts(client)
        with paying(cluster, "old", release_0_12_0), paying(cluster, "new", TODAY):
            operator.follow("Prepare")
            for node in cluster.nodes:
                operator.follow("Restart one node at a time", node=node)
            operator.follow("Roll back")
            check_digests(client, cluster.endpoints)
            operator.follow("Restart one node at a time")
            operator.follow("Finalize")
            check_digests(client, cluster.endpoints)
    for node in cluster.nodes.values():
        wait_for_line(node, " snapshot_received ")


def test_page_has_what_is_said_of_an_old_node_after_the_raise():
    old = Hello(PeerRole.PEER, node_id="n3", software="bankd 0.12.0", cluster_version_max=12)
    refusal = check_program(Hello(PeerRole.PEER, cluster_version=13), old)
    assert f'"{refusal.message.rpartition(": ")[2]}"' in PAGE


def replace(cluster, node_id, version):
    """Stop a node in order, and start another version in its place, which then has everything."""
    node, last_index = cluster.nodes[node_id], status_of(cluster, node_id).last_index
    assert node.terminate() == 0
    wait_log_begins_behind(cluster, node_id, last_index)
    node.prefix = version.prefix
    node.start()
    cluster.wait_ready(node_id)


@pytest.mark.faults
def test_cluster_is_upgraded_and_taken_back_without_a_call_that_fails_or_contradicts_another(cluster, release_0_12_0):
    with judged(cluster, seed=50) as load:
        with paying(cluster, "old", release_0_12_0), cluster.client() as client:
            for version in (TODAY, release_0_12_0):
                for node_id in cluster.nodes:
                    replace(cluster, node_id, version)
                    make_leader(client, node_id)  # Each program leads followers of the other one.
                    check_digests(client, cluster.endpoints)
        # Watchers ask one node alone, so theirs fail while it is down.
        calls = [record for record in load.history.records if record.client < WATCHERS]
        assert [call for call in calls if call.result is None or isinstance(call.result, Refused)] == []


# The ports of n1 to n4 in the stored logs, by cluster version. n4 was a member only for a moment.
STORED_PORTS = {1: (26849, 26850, 26851, 26853), 9: (22270, 22271, 22272, 22274), 11: (13426, 13427, 13428, 13430)}


@contextmanager
def stored_cluster(directory, version):
    """Yield a cluster that has the stored data and addresses of this version, and is not started."""
    unpack_files(DATA / f"version-{version}.tar.xz", directory)
    wait_until("no other test uses the stored ports", lambda: all(map(is_free, STORED_PORTS[version])))
    *ports, port_of_n4 = STORED_PORTS[version]
    addresses, settings = [f"127.0.0.1:{port}" for port in ports], SETTINGS | {"storage": STORAGE}
    with (
        socket.create_server(("127.0.0.1", port_of_n4)),  # Otherwise a node could dial another test's process there.
        LocalCluster(directory, name=CLUSTER, addresses=addresses, settings=settings) as cluster,
    ):
        yield cluster


def cluster_versions(cluster):
    return {status and status.cluster_version for status in (status_of(cluster, node_id) for node_id in cluster.nodes)}


def check_stored_data_and_pay(cluster, client, version):
    expected = json.loads((DATA / f"version-{version}.json").read_text())
    assert {tx_id: shown(client.get_transfer_status(tx_id)) for tx_id in expected["transfers"]} == expected["transfers"]
    hold = client.hold("alice", "bob", 5)
    client.extend_hold(hold, 2)  # It needs version 12.
    client.capture(hold)
    assert client.get_balance("bob").balance == expected["accounts"]["bob"][0] + 7
    check_digests(client, cluster.endpoints)


@pytest.mark.faults
@pytest.mark.gate(cases=None)
@pytest.mark.parametrize("version", [1, 11])
def test_stored_cluster_starts_with_new_nodes_is_raised_by_itself_and_pays(tmp_path, version):
    with stored_cluster(tmp_path, version) as cluster, cluster.client(timeout_s=GIVE_UP_S) as client:
        cluster.start()
        wait_until("all nodes have the raise", lambda: cluster_versions(cluster) == {CLUSTER_VERSION_FLOOR})
        open_accounts(client)
        check_stored_data_and_pay(cluster, client, version)


@pytest.mark.nightly
@pytest.mark.faults
def test_0_12_0_below_version_12_is_raised_by_the_first_new_leader_and_can_still_roll_back(tmp_path, release_0_12_0):
    with stored_cluster(tmp_path, 9) as cluster, cluster.client(timeout_s=GIVE_UP_S) as client:
        for node in cluster.nodes.values():
            node.prefix = release_0_12_0.prefix
        cluster.start()
        open_accounts(client)
        with paying(cluster, "old", release_0_12_0), paying(cluster, "new", TODAY):
            assert cluster_versions(cluster) == {9}
            replace(cluster, N1, TODAY)
            make_leader(client, N1)
            wait_until("all nodes have the raise", lambda: cluster_versions(cluster) == {CLUSTER_VERSION_FLOOR})
            replace(cluster, N1, release_0_12_0)
            make_leader(client, N1)
        check_stored_data_and_pay(cluster, client, 9)
