"""The node and the shipper of release 0.12.0 work with today's."""

from contextlib import suppress

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.errors import TRY_LATER, BankReplaced, NoBackup
from bankd.local import LocalCluster
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.shipper.harness import ends, open_accounts, opened, pay, python, restored_ids
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = [pytest.mark.processes, pytest.mark.tools]


@pytest.mark.parametrize("is_node_old", [True, False], ids=["node of 0.12.0", "node of today"])
def test_shippers_of_both_releases_continue_one_timeline(is_node_old, release_0_12_0, tmp_path, monkeypatch):
    monkeypatch.setattr("bankd.embedded.backup.OPEN_S", GIVE_UP_S)
    archive = str(tmp_path / "archive")

    def ship(program):
        result = program.run("-m", "bankctl", "backup", "run", archive, "--once", "--endpoints", cluster.endpoints[0])
        assert result.returncode == 0, result.stderr

    with LocalCluster(tmp_path / "cluster", nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster:
        [node] = cluster.nodes.values()
        node.prefix = (release_0_12_0 if is_node_old else TODAY).prefix
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            open_accounts(bank)
            for number, program in enumerate([TODAY, release_0_12_0, TODAY]):
                if number == 2:
                    Archive(archive).restore(tmp_path / "outdated")
                index = pay(bank, f"pay-{number}")
                pay(bank, f"pay-{number}")
                ship(program)
                assert ends(archive) == [index + 1]
    with pytest.raises(BankReplaced, match="has written since this folder was restored"):
        opened(tmp_path / "outdated", archive, backup_wait=False)
    with pytest.raises(BankReplaced, match="bankd restore"):
        opened(tmp_path / "outdated", archive)
    Archive(archive).restore(tmp_path / "restored")
    with opened(tmp_path / "restored", archive) as bank:
        assert bank.get_balance("bob").balance == 3


@pytest.mark.nightly
def test_clients_can_wait_during_the_upgrade_and_the_rollback_of_backed_up(release_0_12_0, tmp_path):
    archive = str(tmp_path / "archive")

    def run_node(program, backed_up):
        node.prefix = (*program.prefix, f"BANKD_CLUSTER__BACKED_UP={backed_up}")
        if node.popen is not None:
            node.terminate()
        cluster.start()

    def shipping(program, location):
        words = ["-m", "bankctl", "backup", "run", location, "--interval=1h", "--endpoints", cluster.endpoints[0]]
        environment = dict(word.split("=", 1) for word in program.prefix[1:])
        return python(tmp_path / "shipper.log", *words, environment=environment)

    def is_shipped():
        with suppress(NoBackup, *TRY_LATER):  # Today's single node refuses calls until its shipper has reached it.
            return bank.backup.wait() is None

    def pay_and_wait():
        wait_until("a shipper confirms", is_shipped)
        index = pay(bank)
        bank.backup.wait()
        assert ends(archive)[-1] >= index

    with LocalCluster(tmp_path / "cluster", nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster:
        [node] = cluster.nodes.values()
        run_node(release_0_12_0, "true")
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            open_accounts(bank)
            with shipping(release_0_12_0, archive):
                pay_and_wait()
                run_node(TODAY, archive)
                pay_and_wait()
            with shipping(release_0_12_0, tmp_path / "spare"), pytest.raises(NoBackup, match="what its backup has"):
                bank.backup.wait()
            with shipping(TODAY, archive):
                pay_and_wait()
                run_node(release_0_12_0, "true")
                pay_and_wait()


@pytest.mark.nightly
def test_archive_in_which_0_12_0_went_back_to_an_older_file_opens_and_restores(release_0_12_0, tmp_path):
    archive, pays = str(tmp_path / "archive"), "bankd.open_bank(sys.argv[1], backup='archive', timeout_s=60)"
    program = f"import bankd, sys\nwith {pays} as bank: bank.transfer('ann', 'bob', 1, tx_id=sys.argv[2])"
    with open_bank(tmp_path / "old") as bank:
        open_accounts(bank)
    release_0_12_0.output("-c", program, "old", "kept", cwd=tmp_path)
    Archive(archive).extract(tmp_path / "nightly.snap")
    release_0_12_0.output("-c", program, "old", "given-up", cwd=tmp_path)
    release_0_12_0.output("-m", "bankd", "restore", "nightly.snap", "new", cwd=tmp_path)
    assert "gives up the writes" in release_0_12_0.run("-c", program, "new", "after", cwd=tmp_path).stderr
    with opened(tmp_path / "new", archive) as bank:
        pay(bank, "today")
    assert Archive(archive).check(replay=True).ok
    assert set(restored_ids(archive, tmp_path)) == {"kept", "after", "today"}
