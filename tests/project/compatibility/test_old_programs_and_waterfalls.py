"""Release 0.3.0, from git, against a node whose bank has waterfalls and caps."""

import pytest

from bankd.client import NO_FLOOR, AtMost, legs
from bankd.errors import Exit
from bankd.local import LocalCluster
from tests.project.compatibility.old_clients import bankctl
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_3_0 as release_0_3_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]

CLIENT = """
import sys
from bankd.client import SyncBankClient

with SyncBankClient(sys.argv[1], timeout_s=30) as bank:
    print([(leg.kind.value, leg.amount) for leg in bank.get_transaction("pay").legs])
    print(type(bank.get_transaction("much").error).__name__)
    print([leg.amount for leg in bank.reverse_transaction("pay").legs])
"""


def test_0_3_0_reads_and_reverses_a_waterfall_and_its_export_is_continued(tmp_path, release_0_3_0):
    with LocalCluster(tmp_path, nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster:
        cluster.start()
        with cluster.client(timeout_s=30.0) as bank:
            bank.submit([legs.open("ext", floor=NO_FLOOR), legs.open("fees", ceiling=5), legs.open("loan", ceiling=50)])
            bank.try_waterfall("ext", ["fees", "loan"], 99, tx_id="much")
            bank.waterfall("ext", [AtMost("loan", 0), "fees", "loan"], 9, tx_id="pay")
            bank.transfer("ext", "loan", 99, to_ceiling=True)
        assert bankctl(release_0_3_0, cluster, "export all.jsonl").returncode == Exit.OK
        ran = release_0_3_0.run("-c", CLIENT, cluster.endpoints[0])
        expected = ["[('empty', 0), ('transfer', 5), ('transfer', 4)]", "CeilingExceeded", "[4, 5]"]
        assert ran.stdout.splitlines() == expected, ran.stderr
        ran = bankctl(TODAY, cluster, "export all.jsonl")
        assert "3 changes added" in ran.stdout, ran.stderr
