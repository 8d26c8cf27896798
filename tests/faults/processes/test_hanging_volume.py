"""Nothing that guards the bank waits for the data volume, and the bank goes on while one volume hangs (V2)."""

import os
import subprocess
import sys
import tomllib
from contextlib import contextmanager, suppress
from datetime import timedelta
from urllib.request import urlopen

import grpc
import pytest

from bankctl.cluster.security_checks import security_checks
from bankd.base.cluster_view import checks_of, view_of
from bankd.client import NO_FLOOR, SyncBankClient, TransferRequest
from bankd.errors import BankError, Exit, NotAllowed
from bankd.local import LocalCluster
from bankd.pb.bank_pb2_grpc import BankServiceStub
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.server.auth.roles import PAGES
from bankd.server.node.admission.access import READ_S_MAX
from bankd.types import Stale
from tests.faults.processes.harness.clusters import N1, N2, N3, SETTINGS, edit, encrypt, make_leader
from tests.faults.processes.harness.mock_system import CALLS, FILE_ROWS, calls_in_loop, on_mock_system
from tests.server.gateway.harness.calls import transfer_request
from tests.waiting import GIVE_UP_S, SHORT_S, wait_for_line, wait_until, whole_log

pytestmark = [pytest.mark.processes, pytest.mark.faults]

HANGS = (*CALLS, "statvfs pread", " ".join(CALLS))
ADMIN, *TILLS = (make_token(bytes([number]) * TOKEN_BYTES) for number in range(1 + len(HANGS)))


class SecuredCluster(LocalCluster):
    """Nodes with tokens, each with its own file. Its client is an admin."""

    def __init__(self, directory, *, is_backed_up=False, **options):
        self.archive = directory / "archive"
        settings = {**SETTINGS, "auth": 'tokens = "TOKENS"'}
        if is_backed_up:
            settings["cluster"] = f'backed_up = "{self.archive}"'
        super().__init__(directory, settings=settings, **options)
        for node_id, node in self.nodes.items():
            edit(node, "TOKENS", str(self.tokens_of(node_id)))
        self.list_tills(TILLS)
        encrypt(self)
        for node in self.nodes.values():
            edit(node, 'mode = "dial"', 'mode = "require"')
        self._ca = tomllib.loads(self.nodes[N1].config_path.read_text())["tls"]["ca"]
        self.controls = {node_id: on_mock_system(self, node_id) for node_id in self.nodes}
        self.sales = 0

    def tokens_of(self, node_id):
        return self.directory / f"{node_id}-tokens.toml"

    def list_tills(self, tills):
        callers = (f'[c{n}]\nrole = "admin"\ntoken = "{hash_token(one)}"\n' for n, one in enumerate([ADMIN, *tills]))
        text = "".join(callers)
        for node_id in self.nodes:
            (self.directory / "draft").write_text(text)
            (self.directory / "draft").replace(self.tokens_of(node_id))

    def client(self, *node_ids, token=ADMIN, timeout_s=GIVE_UP_S):
        endpoints = [self.addresses[node_id] for node_id in node_ids or self.nodes]
        return SyncBankClient(endpoints, cluster=self.name, ca=self._ca, token=token, timeout_s=timeout_s)

    def _statuses(self):
        with self.client(timeout_s=2) as bank:
            return [status for _, status in bank.cluster.statuses() if not isinstance(status, BankError)]

    def failed_checks(self):
        with self.client(timeout_s=5) as bank:
            view = view_of(bank.cluster.statuses())
        return {check.name: check.detail for check in (*checks_of(view), *security_checks(view)) if not check.good}

    def begin(self):
        self.start()
        for folder in self.controls.values():
            (folder / "observe").touch()
        bank = self.client()
        bank.create_account("cards", floor=NO_FLOOR)
        bank.create_account("shop")
        return bank

    @contextmanager
    def shipping(self):
        token_file = self.directory / "admin.token"
        token_file.touch(0o600)
        token_file.write_text(ADMIN)
        connect = (
            "--endpoints",
            ",".join(self.endpoints),
            "--ca",
            self._ca,
            "--token-file",
            token_file,
        )
        with subprocess.Popen([sys.executable, "-m", "bankctl", "backup", "run", self.archive, *connect]) as shipper:
            try:
                yield
            finally:
                shipper.kill()

    def pay(self, bank, rows):
        sales = [TransferRequest("cards", "shop", 1, f"sale-{self.sales + row}") for row in range(rows)]
        self.sales += rows
        assert all(result.ok for result in bank.transfer_many(sales))

    def try_snapshot(self, node_id, timeout_s=SHORT_S):
        with self.client(node_id) as bank, suppress(BankError):
            bank.cluster.snapshot(self.addresses[node_id], timeout_s=timeout_s)

    def refuses(self, node_id, token):
        with self.client(node_id, token=token, timeout_s=SHORT_S) as till:
            try:
                till.get_balance("shop", read=Stale())
            except BankError as error:
                return isinstance(error, NotAllowed)
        return False


@pytest.mark.nightly
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_bank_goes_on_and_revokes_a_token_whichever_call_to_a_volume_hangs(tmp_path, role):
    with SecuredCluster(tmp_path, is_backed_up=True) as cluster, cluster.begin() as bank, cluster.shipping():
        controls = cluster.controls[N1]
        for number, calls in enumerate(HANGS):
            cluster.pay(bank, 3 * FILE_ROWS)
            cluster.try_snapshot(N1, GIVE_UP_S)
            make_leader(bank, N1 if role == "leader" else N2)
            assert not cluster.refuses(N1, TILLS[number])
            position = bank.list_changes("shop").position

            def work_until_a_call_hangs(number=number):
                bank.transfer("cards", "shop", 1, tx_id=f"sale-{number}")  # This is in a file by now.
                cluster.pay(bank, 1)
                cluster.try_snapshot(N1)
                return (controls / "hung").exists()

            (controls / "hang").write_text(calls)
            wait_until(f"{calls} hangs", work_until_a_call_hangs)
            cluster.list_tills(TILLS[number + 1 :])
            wait_until(f"a revocation works while {calls} hangs", lambda n=number: cluster.refuses(N1, TILLS[n]))
            cluster.pay(bank, 1)
            assert bank.get_balance("shop").balance == cluster.sales, calls
            assert bank.list_changes("shop", after=position).changes, calls
            bank.backup.wait(timeout_s=GIVE_UP_S)
            with cluster.client(N1) as reader:
                assert reader.get_balance("shop", read=Stale()).balance > 0, calls
            (controls / "hang").write_text("")
            wait_until("the cluster is healthy", lambda: not cluster.failed_checks())
            (controls / "hung").unlink()
        assert calls_in_loop(cluster.controls.values()) == set()


def test_event_loop_opens_no_file_for_any_kind_of_client(tmp_path):
    with LocalCluster(tmp_path, settings=SETTINGS, dashboard=True, grpc=True) as cluster:
        controls = [on_mock_system(cluster, node_id) for node_id in cluster.nodes]
        cluster.start()
        for folder in controls:
            (folder / "observe").touch()
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            bank.create_account("cards", floor=NO_FLOOR)
            bank.create_account("shop")
            bank.transfer_many([TransferRequest("cards", "shop", 1, f"sale-{row}") for row in range(200)])
            bank.hold("cards", "shop", 1, expires_in=timedelta(days=1))
            for node_id, address in cluster.addresses.items():
                make_leader(bank, node_id)
                bank.cluster.snapshot(address)
                assert bank.list_transfers("shop").transfers
                for page in PAGES:
                    with urlopen(f"http://{cluster.http_addresses[node_id]}{page}", timeout=GIVE_UP_S) as response:
                        assert response.read(1)
                with grpc.insecure_channel(cluster.grpc_addresses[node_id]) as channel:
                    stub = BankServiceStub(channel)
                    stub.Transfer(transfer_request("cards", "shop", 1, node_id), timeout=GIVE_UP_S)
                    with pytest.raises(grpc.RpcError):
                        stub.Transfer(transfer_request("cards", "shop", 0, "invalid"), timeout=GIVE_UP_S)
            bank.cluster.remove_node(N1)
        assert calls_in_loop(controls[1:]) == set()


def test_only_node_reloads_its_tokens_while_a_write_blocks_its_event_loop(tmp_path):
    with SecuredCluster(tmp_path, nodes=1) as cluster, cluster.begin() as bank:
        controls = cluster.controls[N1]
        (controls / "hang").write_text(" ".join(CALLS))
        bank.try_transfer("cards", "shop", 1, timeout_s=SHORT_S)
        cluster.list_tills([])
        wait_for_line(cluster.nodes[N1], "callers_loaded.*count=1\\b")
        (controls / "hang").write_text("")
        assert cluster.refuses(N1, TILLS[0])


def make_reads_hang(path):
    """Replace a file by a pipe that no process writes to."""
    os.mkfifo(path.with_name("pipe"))
    path.with_name("pipe").replace(path)


@pytest.mark.nightly
def test_node_refuses_callers_only_if_the_read_of_its_tokens_hangs(tmp_path):
    with SecuredCluster(tmp_path) as cluster, cluster.begin() as bank:
        make_leader(bank, N1)
        make_reads_hang(cluster.tokens_of(N1))
        make_reads_hang(next(tmp_path.glob(f"*{N2}*.key")))
        wait_for_line(cluster.nodes[N1], "file_not_loaded.*what=callers.*has not finished")
        wait_for_line(cluster.nodes[N2], "file_not_loaded.*what=certificate.*has not finished")
        wait_until("the leader hands over", lambda: cluster.leader() in (N2, N3))
        assert f"a read of auth.tokens has hung for {READ_S_MAX} s" in cluster.failed_checks()[N1]
        assert cluster.failed_checks()["certs"].startswith(f"{N2} could not load the files of [tls]")
        with cluster.client(N1) as reader:
            assert reader.get_balance("shop", read=Stale()).balance == 0
        with cluster.client(N1, N2) as payer:
            cluster.pay(payer, 1)
        cluster.list_tills([])
        wait_until("a certificate that hangs delays no revocation", lambda: cluster.refuses(N2, TILLS[0]))
        for node in cluster.nodes.values():
            assert node.terminate() == Exit.OK


def test_node_that_gets_no_thread_names_the_limits(cluster):
    controls = on_mock_system(cluster, N1)
    node = cluster.nodes[N1]
    cluster.start()
    (controls / "no-threads").touch()
    assert node.wait(GIVE_UP_S) == Exit.UNHEALTHY
    assert whole_log(node).splitlines()[-1].startswith("error: SYSTEM_REFUSED: the system gave this process no further")
