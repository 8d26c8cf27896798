"""`bank.backup.wait` in the client of a real cluster, beside `bankctl backup run`."""

import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import anyio
import pytest

from bankd.backup import Archive
from bankd.client import BankClient, SyncBankClient
from bankd.client.toolkit.reads import NodeReader, confirm_backup
from bankd.errors import ArchiveForked, BackupBehind, BankReplaced, NoBackup, NotAllowed, Unavailable
from bankd.local import LocalCluster
from bankd.server.auth.callers import hash_token
from bankd.values.backup_tickets import ConfirmBackup
from tests.bankctl.harness import bankctl
from tests.faults.processes.harness.clusters import SETTINGS
from tests.shipper.harness import ends, open_accounts, pay, run, shipping, wait_shipped
from tests.waiting import GIVE_UP_S, wait_for_error, wait_until, whole_log

pytestmark = [pytest.mark.processes, pytest.mark.tools]

RIGHTS = {
    "operator": "",
    "admin": "",
    "teller": 'accounts = ["ann"]\n',
    "manager": 'prefixes = ["ann"]\nread_prefixes = ["ann"]\nid_prefixes = ["ann"]\n',  # a tenant
}


def backed_up(archive):
    return {**SETTINGS, "cluster": f"backed_up = '{archive}'"}


def test_wait_returns_with_the_write_in_the_archive_also_across_a_change_of_the_leader(tmp_path, in_folder):
    with LocalCluster(tmp_path / "cluster", settings=backed_up(in_folder)) as cluster, ThreadPoolExecutor(1) as caller:
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            open_accounts(bank)
            wait_for_error(BackupBehind, "no shipper", bank.backup.wait)
            index = pay(bank)
            wait = caller.submit(bank.backup.wait)
            bank.cluster.transfer_leader()
            with shipping(cluster, in_folder, "--interval=1h"):
                wait.result()
                assert ends(in_folder)[-1] >= index

                index = pay(bank)
                cluster.nodes[cluster.wait_leader()].kill()
                bank.backup.wait()
                assert ends(in_folder)[-1] >= index

                async def pay_and_wait():
                    async with BankClient(cluster.endpoints, timeout_s=GIVE_UP_S) as client:
                        paid = await client.transfer("ann", "bob", 1)
                        await client.backup.wait()
                        return paid.index

                assert anyio.run(pay_and_wait) <= ends(in_folder)[-1]
        with pytest.raises(Unavailable, match="closed"):
            bank.backup.wait()


@pytest.mark.nightly
def test_wait_fails_while_two_archives_have_the_same_name(tmp_path, monkeypatch):
    name = "/proc/self/cwd/archive"  # Each shipper finds another folder there, as on two machines.
    with LocalCluster(tmp_path / "cluster", nodes=2, settings=backed_up(name)) as cluster:
        cluster.start()

        def shipping_in(machine, log):
            (tmp_path / machine).mkdir(exist_ok=True)
            monkeypatch.chdir(tmp_path / machine)
            return shipping(cluster, name, name=log)

        with cluster.client(timeout_s=GIVE_UP_S) as bank, shipping_in("real", "first"):
            open_accounts(bank)
            with shipping_in("real", "second"):
                wait_until(
                    "the second one ships", lambda: "shipping to" in (cluster.directory / "second.log").read_text()
                )
                bank.backup.wait()
            (tmp_path / "other").mkdir()  # A shipper would refuse an empty place with this name.
            begin = "backup", "run", str(tmp_path / "other/archive"), "--once"
            assert bankctl("--endpoints", ",".join(cluster.endpoints), *begin).exit == 0
            with shipping_in("other", "spare"):
                wait_shipped(str(tmp_path / "other/archive"), pay(bank))
                wait_until("wait fails", lambda: "two shippers write to different archives" in error_of_wait(bank))
            bank.backup.wait()


def error_of_wait(bank):
    try:
        bank.backup.wait(timeout_s=2)
    except BackupBehind as error:
        return str(error)
    return ""


def test_only_a_shipper_of_the_named_archive_confirms(tmp_path, in_folder):
    spare = str(tmp_path / "spare")
    with LocalCluster(tmp_path / "cluster", nodes=2, settings=backed_up(f"{in_folder}/")) as cluster:
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank, shipping(cluster, spare, name="spare"):
            open_accounts(bank)
            wait_shipped(spare, pay(bank))
            assert error_of_wait(bank)  # The spare shipper has had the time to confirm.
            error = wait_for_error(BackupBehind, r"no shipper of the archive in cluster\.backed_up", bank.backup.wait)
            assert str(tmp_path) not in str(error)  # A tenant may be the caller.
            with shipping(cluster, in_folder, "--interval=1h"):
                for _ in range(10):
                    index = pay(bank)
                    bank.backup.wait()
                    assert ends(in_folder)[-1] >= index
                wait_shipped(spare, index)
        cluster.stop()
        for node in cluster.nodes.values():
            assert "confirm_backup" not in whole_log(node)  # The spare one asks twice a second.
        assert "takes no payments" not in (cluster.directory / "spare.log").read_text()


@pytest.mark.nightly
def test_shipper_takes_no_empty_volume_for_the_named_archive_even_at_a_leader_that_never_saw_it(tmp_path, in_folder):
    with LocalCluster(tmp_path / "cluster", settings=backed_up(in_folder)) as cluster:
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank, shipping(cluster, in_folder):
            open_accounts(bank)
            bank.backup.wait()
        Path(in_folder).rename(tmp_path / "unmounted")
        Path(in_folder).mkdir()
        cluster.stop()
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            witnesses = {note.parent.name for note in cluster.directory.rglob("SHIPPER-*")}
            leader = max(cluster.nodes, key=lambda node_id: node_id not in witnesses)
            bank.cluster.transfer_leader(leader)
            at_leader = "--endpoints", dict(zip(cluster.nodes, cluster.endpoints, strict=True))[leader]
            refused = bankctl(*at_leader, "backup", "run", in_folder, "--once")
            assert ("begins no new one" in refused.err, list(Path(in_folder).iterdir())) == (True, [])
            assert bankctl(*at_leader, "backup", "run", str(tmp_path / "spare"), "--once").exit == 0
            [command] = re.findall("`bankctl (.*?)`", refused.err)
            assert bankctl(*at_leader, *shlex.split(command)).exit == 0
            with shipping(cluster, in_folder, name="later"):
                index = pay(bank)
                bank.backup.wait()
                assert ends(in_folder)[-1] >= index


@pytest.mark.nightly
def test_running_shipper_confirms_nothing_until_the_volume_of_the_named_archive_is_back(tmp_path, in_folder):
    with LocalCluster(tmp_path / "cluster", nodes=2, settings=backed_up(in_folder)) as cluster:
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank, shipping(cluster, in_folder, name="running"):
            open_accounts(bank)
            bank.backup.wait()
            away = Path(in_folder).rename(tmp_path / "unmounted")
            index = pay(bank)
            assert error_of_wait(bank)
            log = cluster.directory / "running.log"
            wait_until("the shipper says why", lambda: "begins no new one" in log.read_text())
            away.rename(in_folder)
            bank.backup.wait()
            assert ends(in_folder)[-1] >= index


@pytest.mark.nightly
def test_many_waiters_leave_their_client_room_for_payments_and_all_return(tmp_path, in_folder):
    with (
        LocalCluster(tmp_path / "cluster", nodes=2, settings=backed_up(in_folder)) as cluster,
        ThreadPoolExecutor(40) as callers,
    ):
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            open_accounts(bank)
            waits = [callers.submit(bank.backup.wait) for _ in range(40)]
            with pytest.raises(BackupBehind, match="not known to be in the backup"):
                bank.backup.wait(timeout_s=0.5)
            bank.transfer("ann", "bob", 1, timeout_s=10)
            assert not any(wait.done() for wait in waits)

            def pay_and_wait(_):
                index = pay(bank)
                bank.backup.wait()
                return index <= ends(in_folder)[-1]

            with shipping(cluster, in_folder, "--interval=1h"):
                assert [wait.result() for wait in waits] == [None] * 40
                assert all(callers.map(pay_and_wait, range(200)))


def test_without_the_setting_there_is_no_backup_even_while_the_cluster_is_down(tmp_path, in_folder):
    with LocalCluster(tmp_path / "cluster", nodes=1, settings=SETTINGS) as cluster:
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank, shipping(cluster, in_folder):
            with pytest.raises(NoBackup, match=r"cluster\.backed_up to its archive"):
                bank.backup.wait()
            cluster.stop()
            with pytest.raises(NoBackup):
                bank.backup.wait(timeout_s=0.2)


@pytest.mark.nightly
def test_every_writer_may_wait_at_any_node_and_only_an_operator_may_confirm(tmp_path, in_folder):
    callers = [f'[{one}]\nrole = "{one}"\ntoken = "{hash_token(f"bank_{one}")}"\n{RIGHTS[one]}' for one in RIGHTS]
    (tmp_path / "tokens.toml").write_text("".join(callers))
    settings = {**backed_up(in_folder), "auth": f'tokens = "{tmp_path}/tokens.toml"\nrequired = false'}
    with LocalCluster(tmp_path / "cluster", settings=settings) as cluster:
        cluster.start()
        with shipping(cluster, in_folder, "--interval=1h", environment={"BANKCTL_TOKEN": "bank_operator"}):
            with cluster.client(timeout_s=GIVE_UP_S) as bank:
                open_accounts(bank)
            for role in "teller", "manager":
                with SyncBankClient(cluster.endpoints, token=f"bank_{role}", timeout_s=GIVE_UP_S) as bank:
                    with pytest.raises(NotAllowed):
                        confirm_backup(bank, ConfirmBackup(confirmed=1), GIVE_UP_S)
                    for number, endpoint in enumerate(cluster.endpoints):
                        index = pay(bank, f"ann-{role}-{number}")
                        bank.backup._server = NodeReader(bank, endpoint)._driver  # Followers forward the call.
                        bank.backup.wait()
                        bank.backup._server.close()
                        assert ends(in_folder)[-1] >= index
        cluster.stop()
        logged = [line for node in cluster.nodes.values() for line in whole_log(node).splitlines()]
        confirmations = [line for line in logged if "confirm_backup" in line]
        assert confirmations
        assert all("PERMISSION_DENIED" in line for line in confirmations)


@pytest.mark.nightly
def test_wait_names_a_restored_bank_that_has_taken_over_and_then_the_fork(tmp_path, in_folder, patience):
    with LocalCluster(tmp_path / "cluster", nodes=2, settings=backed_up(in_folder)) as cluster:
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank, shipping(cluster, in_folder):
            open_accounts(bank)
            bank.backup.wait()
            Archive(in_folder).restore(tmp_path / "restored")
            run(tmp_path / "restored", in_folder)
            with pytest.raises(BankReplaced) as raised:
                bank.backup.wait()
            assert str(tmp_path) not in str(raised.value)  # A tenant may be the caller.
            pay(bank)
            with pytest.raises(ArchiveForked):
                bank.backup.wait()
