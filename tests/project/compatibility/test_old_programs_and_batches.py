"""`--batch-id` continues a run of release 0.8.0, and works at the nodes of earlier releases."""

import subprocess
import sys

import pytest

from bankd.client import NO_FLOOR, legs
from bankd.errors import Exit
from bankd.local import LocalCluster
from tests.bankctl.commands.club import LIST, ONCE, PAYEES, got
from tests.bankctl.harness import bankctl
from tests.project.compatibility.program import early as early
from tests.project.compatibility.program import release_0_2_0 as release_0_2_0
from tests.project.compatibility.program import release_0_8_0 as release_0_8_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]


def send(cluster, file, *flags):
    return bankctl("batch", "-", "--format", "csv", "--endpoints", cluster.endpoints[0], *flags, stdin=file.encode())


def test_batch_id_continues_a_run_of_0_8_0_and_refuses_its_edited_file(release_0_8_0, tmp_path):
    file = LIST + "club,hall,0.01\n" * 5000
    (tmp_path / "pay.csv").write_text(file)
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.start()
        old = ["-m", "bankctl", "batch", tmp_path / "pay.csv", "--run", "Nov 26", "--endpoints", cluster.endpoints[0]]
        with cluster.client(timeout_s=60) as bank:
            bank.submit([legs.open("club", floor=NO_FLOOR), *map(legs.open, PAYEES)])
            with subprocess.Popen([*release_0_8_0.prefix, sys.executable, *old], stdout=subprocess.PIPE) as sender:
                sender.stdout.readline()  # A full pipe stops it midway.
                sender.kill()
            assert 420_00 < got(bank)[1] < 470_00
            assert "BATCH_ID_USED" in send(cluster, file.replace("35.00", "53.00"), "--batch-id", "Nov 26").err
            assert send(cluster, file, "--batch-id", "Nov 26").exit is Exit.OK
            assert "5003 already paid" in release_0_8_0.run(*old).stderr
            assert got(bank) == [180_00, 470_00, 35_00]


@pytest.mark.parametrize("release", ["early", "release_0_2_0"])
def test_node_of_0_2_0_records_a_list_and_an_earlier_one_is_named(request, release, tmp_path):
    with LocalCluster(tmp_path, nodes=1) as cluster:
        [node] = cluster.nodes.values()
        node.prefix = request.getfixturevalue(release).prefix
        cluster.start()
        with cluster.client(timeout_s=60) as bank:
            for name in ("club", *PAYEES):
                bank.create_account(name, initial_balance=2000_00 if name == "club" else 0)
            ran = send(cluster, LIST, "--batch-id", "nov")
            if release == "early":
                assert ("needs cluster version 7" in ran.err, sum(got(bank))) == (True, 0)
            else:
                edited = send(cluster, LIST.replace("35.00", "53.00"), "--batch-id", "nov")
                assert (ran.exit, edited.exit, got(bank)) == (Exit.OK, Exit.ID_CONFLICT, ONCE)
