"""`backup_wait` and a cluster's `wait`, with release 0.11.0 on the other side."""

import subprocess
import sys
from contextlib import contextmanager

import pytest

from bankd.backup import Archive
from bankd.embedded import backup
from bankd.errors import BankError, BankReplaced, NoBackup
from bankd.local import LocalCluster
from tests.project.compatibility.program import COMMIT_0_11_0, unpack
from tests.project.compatibility.program import release_0_5_0 as release_0_5_0
from tests.shipper.harness import ends, open_accounts, opened, pay, restored_ids
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.tools

# It makes a call for each line, and so hosts the folder unless another process does.
OLD_WORKER = """
import sys
from bankd import open_bank
with open_bank(sys.argv[1], backup=sys.argv[2], backup_interval_s=3600, shared=True, timeout_s=60) as bank:
    for line in sys.stdin:
        print(bank.transfer("ann", "bob", 1).index, flush=True)
"""
PAY_WITHOUT_BACKUP = """
import sys
from bankd import open_bank
with open_bank(sys.argv[1]) as bank:
    bank.transfer("ann", "bob", 1)
"""


@pytest.fixture(scope="module")
def release_0_11_0(tmp_path_factory):
    return unpack(tmp_path_factory.mktemp("release-0.11.0"), COMMIT_0_11_0)


@pytest.fixture
def folder(tmp_path):
    with opened(tmp_path / "bank", tmp_path / "archive") as bank:
        open_accounts(bank)
    return tmp_path / "bank"


@pytest.fixture
def archive(tmp_path):
    return str(tmp_path / "archive")


@contextmanager
def old_worker(program, folder, archive):
    """Yield a function that makes the worker pay, and returns the index."""
    command = [*program.prefix, sys.executable, "-c", OLD_WORKER, folder, archive]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as worker:
        yield lambda: print(file=worker.stdin, flush=True) or int(worker.stdout.readline())


def test_old_host_gives_no_answer_to_a_process_that_waits(release_0_11_0, folder, archive, monkeypatch):
    monkeypatch.setattr(backup, "OPEN_S", 0.2)
    with old_worker(release_0_11_0, folder, archive) as pay_in_old:
        pay_in_old()
        with pytest.raises(BankError, match=r"bankd 0\.11\.0") as raised:
            opened(folder, archive, shared=True, backup_wait=True)
        assert raised.value.reason == "PROGRAM_TOO_OLD"


def test_old_process_that_ships_and_later_hosts_causes_no_early_answer(release_0_11_0, folder, archive):
    with opened(folder, None, shared=True) as host, old_worker(release_0_11_0, folder, archive) as pay_in_old:
        pay_in_old()  # The old worker has the shipper's lock, and confirms nothing.
        with opened(folder, archive, shared=True, backup_wait=True) as bank:
            assert pay(bank) <= ends(archive)[0]
            assert pay_in_old() <= ends(archive)[0]
            shipper = bank._backup._shipping.shipper
            with shipper._lock:  # Otherwise the shipper's next call could take the folder over.
                host.close()
                pay_in_old()
            with pytest.raises(BankError) as raised:
                pay(bank)
            assert raised.value.reason == "PROGRAM_TOO_OLD"


def test_write_of_an_old_release_keeps_a_replaced_folder_for_a_person(release_0_11_0, folder, archive, tmp_path):
    opened(folder, archive, backup_wait=True).close()
    release_0_11_0.run("-c", PAY_WITHOUT_BACKUP, folder, check=True)
    Archive(archive).restore(tmp_path / "new")
    opened(tmp_path / "new", archive, backup_wait=True).close()
    with pytest.raises(BankReplaced) as raised:
        opened(folder, archive, backup_wait=True)
    assert not raised.value.can_restore


def test_write_of_an_old_host_that_still_runs_keeps_a_replaced_folder_too(release_0_11_0, folder, archive, tmp_path):
    opened(folder, archive, backup_wait=True).close()
    Archive(archive).restore(tmp_path / "new")
    with old_worker(release_0_11_0, folder, tmp_path / "another archive") as pay_in_old:
        pay_in_old()
        opened(tmp_path / "new", archive, backup_wait=True).close()
        with pytest.raises(BankReplaced) as raised:
            opened(folder, archive, shared=True)
    assert not raised.value.can_restore


@pytest.mark.parametrize("release", ["release_0_11_0", pytest.param("release_0_5_0", marks=pytest.mark.nightly)])
def test_old_release_restores_checks_and_continues_an_archive_with_seals(release, request, folder, archive, tmp_path):
    old = request.getfixturevalue(release)
    for name in "first", "second":
        Archive(archive).restore(tmp_path / name)
        with opened(tmp_path / name, archive, backup_wait=True) as bank:
            pay(bank, name)
    old.run("-m", "bankctl", "backup", "check", archive, "--replay", check=True)
    old.run("-m", "bankd", "restore", archive, tmp_path / "sealed", "--timeline", "2", check=True)
    old.run("-m", "bankd", "restore", archive, tmp_path / "newest", check=True)
    old.run("-c", OLD_WORKER, tmp_path / "newest", archive, input="\n", check=True)
    with opened(tmp_path / "sealed", None) as bank:
        assert bank.get_balance("bob").balance == 1
    assert restored_ids(archive, tmp_path)[:-1] == ["first", "second"]
    assert Archive(archive).check(replay=True).ok


def test_old_node_has_no_backup_to_wait_for(release_0_11_0, tmp_path):
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        for node in cluster.nodes.values():
            node.prefix = release_0_11_0.prefix
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank, pytest.raises(NoBackup, match=r"cluster\.backed_up"):
            bank.backup.wait()
