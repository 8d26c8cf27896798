"""A file under a batch id is paid once, although its sender and the leader are killed."""

import subprocess
import sys

import pytest

from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.errors import Exit
from bankd.local import LocalCluster
from tests.bankctl.commands.club import LIST, ONCE, PAYEES, got
from tests.bankctl.harness import bankctl

pytestmark = [pytest.mark.processes, pytest.mark.faults]


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "cluster") as cluster:
        cluster.start()
        with cluster.client(timeout_s=60) as bank:
            bank.submit([legs.open("club", floor=NO_FLOOR), *map(legs.open, PAYEES)])
        yield cluster


def words(cluster, file):
    flags = f"--batch-id nov --expect-total any --endpoints {','.join(cluster.endpoints)} --timeout 120s"
    return ["batch", str(file), *flags.split()]


@pytest.mark.parametrize("call", ["dry_run", "submit", "transfer_many"])
def test_leader_dies_before_the_dry_run_the_record_or_the_rows(cluster, tmp_path, monkeypatch, call):
    real, leader = getattr(SyncBankClient, call), cluster.nodes[cluster.wait_leader()]

    def after_a_failover(*arguments, **options):
        if leader.running:
            leader.kill()
        return real(*arguments, **options)

    monkeypatch.setattr(SyncBankClient, call, after_a_failover)
    (file := tmp_path / "pay.csv").write_text(LIST)
    assert (bankctl(*words(cluster, file)).exit, leader.running) == (Exit.OK, False)
    file.write_text(LIST.replace("35.00", "53.00"))
    assert bankctl(*words(cluster, file)).exit is Exit.ID_CONFLICT
    with cluster.client(timeout_s=60) as bank:
        assert got(bank) == ONCE


@pytest.mark.nightly
def test_killed_sender_goes_on_with_a_new_leader_and_two_senders_race(cluster, tmp_path):
    def start(file):
        return subprocess.Popen([sys.executable, "-m", "bankctl", *words(cluster, file)], stdout=subprocess.PIPE)

    files = [tmp_path / "coach.csv", tmp_path / "hall.csv"]
    for file in files:
        file.write_text("from,to,amount\n" + f"club,{file.stem},0.01\n" * 5000)
    with start(files[0]) as one, start(files[1]) as other:
        began = [bool(sender.stdout.readline()) for sender in (one, other)]  # A full pipe stops the winner midway.
        one.kill()
        other.kill()
    assert sorted(began) == [False, True]
    with cluster.client(timeout_s=60) as bank:
        assert 0 < sum(got(bank)) < 5000
    cluster.nodes[cluster.wait_leader()].kill()
    codes = [bankctl(*words(cluster, file)).exit for file in files]
    assert codes == [Exit.OK if has_begun else Exit.ID_CONFLICT for has_begun in began]
    with cluster.client(timeout_s=60) as bank:
        assert got(bank) == [5000 * began[0], 5000 * began[1], 0]
