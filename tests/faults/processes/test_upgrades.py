"""Three real nodes get another version one by one, and their clients notice nothing: docs/operate/upgrade.md,
typed as it stands.
"""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from datetime import date
from tempfile import TemporaryFile

import grpc
import pytest

from bankd.client import legs
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import AccountExpired, BankError, Exit
from bankd.local import LocalCluster
from bankd.simulator.history.records import Refused
from bankd.types import TransferStatus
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
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import early as early
from tests.project.compatibility.program import release_0_1_0 as release_0_1_0
from tests.project.compatibility.program import release_0_2_0 as release_0_2_0
from tests.server.gateway.harness.calls import Bank, refused, transfer_request
from tests.waiting import GIVE_UP_S, wait_for_line, wait_until

pytestmark = pytest.mark.processes

PAGE = (ROOT / "docs/operate/upgrade.md").read_text()
STORAGE = 'min_free = "0B"\nsegment_size = "64KiB"\nsnapshot_every = 10'

WITH_MEMO = "bankctl transfer acct0 acct1 1.00 --tx-id rent --memo 'rent March'"

# Written for 0.1.0. It pays until its input ends, in entries so large that nodes soon delete the beginning of the log.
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
def cluster(tmp_path, release_0_1_0):
    """Of the released version, and not started."""
    with LocalCluster(tmp_path / "cluster", name="main", settings={**SETTINGS, "storage": STORAGE}) as cluster:
        (cluster.directory / "data").symlink_to(".")  # the page has data/n1
        for node in cluster.nodes.values():
            node.prefix = release_0_1_0.prefix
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

    def __init__(self, cluster, release_0_1_0):
        self.cluster = cluster
        self._groups = []  # of processes, one for each command
        home = cluster.directory / "home"
        self._environ = {
            "PATH": f"{install(TODAY, home / 'bin')}:{os.environ['PATH']}",
            "HOME": str(home),
            "BANKCTL_ENDPOINTS": ",".join(cluster.endpoints),
        }
        install(release_0_1_0, home / "bank-old" / ".venv" / "bin")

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

    def follow(self, title, commands=slice(None), node="n1"):
        """Type the commands of a section of the page, for `node` where the page has n1.

        Each says what is printed there, where `...` stands for further lines.
        """
        section = re.search(rf"^## {title}\n(.*?)(?=^## |\Z)", PAGE, re.DOTALL | re.MULTILINE)[1]
        for _, command, expected in list(typed(section.replace("n1", node)))[commands]:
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
def operator(cluster, release_0_1_0):
    operator = Operator(cluster, release_0_1_0)
    yield operator
    operator.leave()


@pytest.mark.nightly
@pytest.mark.faults
def test_page_on_upgrades_can_be_followed_while_clients_of_both_versions_pay(cluster, operator, release_0_1_0):
    cluster.start()
    with cluster.client() as client:
        open_accounts(client)
        with paying(cluster, "old", release_0_1_0), paying(cluster, "new", TODAY):
            operator.follow("Prepare")
            for node in cluster.nodes:
                if node != "n1":
                    assert "n3 must run a newer bankd" in operator.type("bankctl cluster health")[0]
                operator.follow("Restart one node at a time", node=node)
            assert "the cluster version can be raised from 1" in operator.type("bankctl cluster health")[0]
            operator.follow("Roll back")
            check_digests(client, cluster.endpoints)
            said, _ = operator.type("bankctl cluster upgrade")
            assert re.match(r"error: PROGRAM_TOO_OLD: .*\bn1\b", said), said
            said, _ = operator.type(WITH_MEMO)
            assert re.match("error: (PROGRAM_TOO_OLD|CLUSTER_VERSION_TOO_LOW): ", said), said
            operator.follow("Restart one node at a time", slice(3))
            operator.type("bankctl cluster health --wait")
            operator.follow("Finalize")
            assert operator.type(WITH_MEMO)[1] == Exit.OK
            assert client.get_transfer_status("rent").memo == "rent March"
            check_digests(client, cluster.endpoints)
    for node in cluster.nodes.values():
        wait_for_line(node, " snapshot_received ")

    assert operator.type("bankctl snapshot trigger n1")[1] == Exit.OK
    operator.follow("Roll back", slice(2))
    said, code = operator.type("~/bank-old/.venv/bin/bankd serve n1.toml")
    assert code == Exit.UNHEALTHY
    assert re.search("^error: DATA_DIR_FOREIGN: .* a matching bankd$", said, re.MULTILINE), said


def test_page_has_what_is_said_of_an_old_node_after_the_raise():
    old = Hello(PeerRole.PEER, node_id="n3", software="bankd 0.1.0")
    refusal = check_program(Hello(PeerRole.PEER, cluster_version=CLUSTER_VERSION_NEWEST), old)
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
def test_cluster_is_upgraded_and_taken_back_without_a_call_that_fails_or_contradicts_another(cluster, release_0_1_0):
    with judged(cluster, seed=50, has_traders=False) as load:
        with paying(cluster, "old", release_0_1_0):
            for version in (TODAY, release_0_1_0):
                for node_id in cluster.nodes:
                    replace(cluster, node_id, version)
        # Watchers ask one node alone, so theirs fail while it is down.
        calls = [record for record in load.history.records if record.client < WATCHERS]
        assert [call for call in calls if call.result is None or isinstance(call.result, Refused)] == []


@pytest.mark.nightly
@pytest.mark.faults
def test_cluster_of_version_6_is_upgraded_under_load_and_can_go_back_until_the_raise(cluster, early):
    checkout = [legs.open("fees"), legs.transfer("acct0", "acct1", 97), legs.transfer("acct0", "fees", 3)]
    deposit = [legs.hold("acct0", "acct1", 50)]
    for node in cluster.nodes.values():
        node.prefix = early.prefix
    cluster.start()
    with cluster.client() as client:
        open_accounts(client)
        with paying(cluster, "old", early), paying(cluster, "new", TODAY):
            for version, node_ids in ((TODAY, list(cluster.nodes)), (early, [N1]), (TODAY, [N1])):
                for node_id in node_ids:
                    replace(cluster, node_id, version)
                    make_leader(client, node_id)
                    for tx_id, steps in (("order", checkout), ("deposit", deposit)):
                        with pytest.raises(BankError) as refusal:
                            client.submit(steps, tx_id=tx_id)
                        assert refusal.value.reason in ("PROGRAM_TOO_OLD", "CLUSTER_VERSION_TOO_LOW")
                check_digests(client, cluster.endpoints)
            assert client.cluster.upgrade().version == CLUSTER_VERSION_NEWEST
            assert not client.submit(checkout, tx_id="order").repeated
            assert not client.submit(deposit, tx_id="deposit").repeated
            replace(cluster, N1, TODAY)  # it gets the transaction and the hold in a snapshot
            check_digests(client, cluster.endpoints)
        assert client.get_balance("fees").balance == 3
        make_leader(client, N1)
        assert client.capture("deposit").amount == 50


@pytest.mark.nightly
@pytest.mark.faults
def test_cluster_of_0_2_0_decides_transactions_alike_during_its_upgrade_and_then_takes_chains(cluster, release_0_2_0):
    """Only the new program has a fast path for transactions, so the digests compare it with the released rules."""
    spending = {
        "ends": [legs.open("gift", spend_until=date(2020, 1, 1)), legs.transfer("acct0", "gift", 5)],
        "chain": legs.spend(["gift", "acct0"], "acct1", 3),
    }
    for node in cluster.nodes.values():
        node.prefix = release_0_2_0.prefix
    cluster.start()
    with cluster.client() as client:
        open_accounts(client)
        with paying(cluster, "old", release_0_2_0):
            for version, node_id in ((TODAY, N1), (release_0_2_0, N1), *[(TODAY, name) for name in cluster.nodes]):
                replace(cluster, node_id, version)
                make_leader(client, node_id)
                card = client.hold("acct0", "acct1", 5)
                client.submit([legs.capture(card, 4), legs.transfer("acct1", "acct0", 1, memo="fee")])
                for tx_id, steps in spending.items():
                    with pytest.raises(BankError) as refusal:
                        client.submit(steps, tx_id=tx_id)
                    assert refusal.value.reason in ("PROGRAM_TOO_OLD", "CLUSTER_VERSION_TOO_LOW")
                check_digests(client, cluster.endpoints)
            assert client.cluster.upgrade().version == CLUSTER_VERSION_NEWEST
            for tx_id, steps in spending.items():
                assert not client.submit(steps, tx_id=tx_id).repeated
            replace(cluster, N1, TODAY)  # It gets both in a snapshot.
            check_digests(client, cluster.endpoints)
        make_leader(client, N1)
        assert [leg.amount for leg in client.get_transaction("chain").legs] == [0, 3]
        with pytest.raises(AccountExpired):
            client.transfer("gift", "acct1", 1)


@pytest.mark.faults
@pytest.mark.parametrize("old", ["gateway", "node"])
def test_old_gateway_loses_a_memo_and_a_new_one_refuses_it_if_the_node_is_old(tmp_path, release_0_1_0, old):
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        (cluster.gateway if old == "gateway" else cluster.nodes[N1]).prefix = release_0_1_0.prefix
        cluster.start()
        cluster.start_gateway()
        with grpc.insecure_channel(cluster.gateway_address) as channel, cluster.client() as client:
            bank = Bank(channel)
            bank.create("a", 100)
            bank.create("b")
            assert bank.transfer("a", "b", 30, "without memo").status == TransferStatus.COMMITTED_OK
            request = transfer_request("a", "b", 30, "with memo")
            request.memo = "rent March"
            if old == "gateway":
                assert bank.bank.Transfer(request).status == TransferStatus.COMMITTED_OK
                assert client.get_transfer_status("with memo").memo == ""
            else:
                assert refused(lambda: bank.bank.Transfer(request)).reason == "PROGRAM_TOO_OLD"
                assert client.get_transfer_status("with memo") is None
