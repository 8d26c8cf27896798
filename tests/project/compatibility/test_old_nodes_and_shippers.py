"""The node and the shipper of release 0.12.0 work with today's."""

import pytest

from bankd.backup import Archive
from bankd.errors import BankReplaced
from bankd.local import LocalCluster
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.shipper.harness import ends, open_accounts, opened, pay
from tests.waiting import GIVE_UP_S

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
        opened(tmp_path / "outdated", archive)
    Archive(archive).restore(tmp_path / "restored")
    with opened(tmp_path / "restored", archive) as bank:
        assert bank.get_balance("bob").balance == 3
