"""`bankctl backup run` beside a real node."""

import shutil
import signal
from urllib.request import urlopen

import pytest

from bankd.cli.main import main
from bankd.client import SyncBankClient
from bankd.client.toolkit.reads import read_log
from bankd.errors import Exit
from bankd.local import LocalCluster, free_ports
from bankd.server.auth.callers import hash_token
from tests.bankctl.harness import bankctl
from tests.faults.processes.harness.clusters import N1, SETTINGS
from tests.faults.processes.harness.disks import small_disk
from tests.requirements import needs_root
from tests.shipper.harness import ends, open_accounts, pay, shipping, wait_shipped
from tests.waiting import GIVE_UP_S, wait_for_line, wait_until, whole_log

pytestmark = [pytest.mark.processes, pytest.mark.tools]


@pytest.fixture
def cluster(tmp_path):
    callers = [
        f'[{role}]\nrole = "{role}"\ntoken = "{hash_token(f"bank_{role}")}"\n' for role in ("reader", "operator")
    ]
    (tmp_path / "tokens.toml").write_text("".join(callers))
    settings = {**SETTINGS, "auth": f'tokens = "{tmp_path}/tokens.toml"\nrequired = false'}
    with LocalCluster(tmp_path / "cluster", nodes=1, settings=settings) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def bank(cluster):
    with cluster.client(timeout_s=GIVE_UP_S) as bank:
        open_accounts(bank)
        yield bank


def run(cluster, archive, *flags, role="operator"):
    environ = {"BANKCTL_ENDPOINTS": cluster.endpoints[0], "BANKCTL_TOKEN": f"bank_{role}"}
    return bankctl("backup", "run", archive, *flags, environ=environ)


def test_once_catches_up_and_mistakes_end_the_command(cluster, on_s3):
    assert "nothing to ship" in run(cluster, on_s3, "--once").out
    with cluster.client() as bank:
        open_accounts(bank)
        for added in (1, 0), (0, 1):
            index, shipped = pay(bank), run(cluster, on_s3, "--once", "-o", "json").json
            assert [int(shipped[key]) for key in ("index", "bases", "log_objects")] == [index, *added]
    assert run(cluster, on_s3, role="reader").exit == Exit.NOT_ALLOWED
    assert "NoSuchBucket" in run(cluster, "s3://acne/bank").err
    assert "0.1 to 3600 seconds" in run(cluster, on_s3, "--interval=1ms").err
    assert "choose another address" in run(cluster, on_s3, "--metrics", cluster.endpoints[0]).err
    cluster.stop()
    assert run(cluster, on_s3, "--once", "--timeout=200ms").exit == Exit.UNAVAILABLE


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, -signal.SIGTERM), (signal.SIGINT, Exit.OK)])
def test_a_signal_ships_what_the_interval_held_back(cluster, bank, in_folder, number, code):
    with shipping(cluster, in_folder, "--interval=1h") as shipper:
        wait_shipped(in_folder, 1)
        wait_shipped(in_folder, first := pay(bank))
        last = pay(bank)
        assert ends(in_folder) == [first]
        shipper.send(number)
        assert shipper.wait() == code
    assert ends(in_folder) == [last]
    assert f"index {last}" in whole_log(shipper)


@pytest.mark.nightly
def test_an_outage_of_the_cluster_is_logged_with_its_end(cluster, bank, in_folder):
    node = cluster.nodes[N1]
    with shipping(cluster, in_folder) as shipper:
        wait_shipped(in_folder, pay(bank))
        node.send(signal.SIGSTOP)
        try:
            wait_for_line(shipper, "warning: the backup is falling behind")
        finally:
            node.send(signal.SIGCONT)
        wait_for_line(shipper, "works again")


def test_the_reads_of_one_connection_are_audited_once(cluster):
    for _ in range(2):
        with SyncBankClient(cluster.endpoints, token="bank_operator") as bank:
            for after in range(3):
                read_log(bank, after, GIVE_UP_S)
    cluster.stop()
    assert whole_log(cluster.nodes[N1]).count("read_log") == 2


def test_a_full_disk_shows_in_the_metrics_and_leaves_no_gap(cluster, bank, tmp_path):
    def metric(name):
        with urlopen(f"http://{address}/metrics") as page:
            lines = page.read().decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"bank_backup_{name} "))

    needs_root()
    address, archive = f"127.0.0.1:{free_ports(1)[0]}", str(tmp_path / "disk" / "archive")
    with small_disk(tmp_path / "disk", "1m") as disk, shipping(cluster, archive, "--metrics", address):
        wait_shipped(archive, 1)
        wait_until("CURRENT is written", lambda: metric("index"))
        disk.fill()
        index = pay(bank)
        wait_until("a put fails", lambda: metric('failures_total{work="ship"}') and metric("buffer_bytes"))
        assert metric("index") < index
        assert metric("age_seconds") < metric("age_seconds")
        disk.free()
        wait_until("it has caught up", lambda: metric("index") == index)
        assert ends(archive) == [index]


def test_a_shipper_ends_when_it_meets_the_restored_cluster(cluster, bank, in_folder):
    node = cluster.nodes[N1]
    with shipping(cluster, in_folder) as shipper:
        wait_shipped(in_folder, pay(bank))
        node.kill()
        shutil.rmtree(cluster.directory / N1)
        assert main(["restore", in_folder, str(node.config_path)]) == Exit.OK
        cluster.start()
        wait_for_line(shipper, "error: WRONG_CLUSTER")
        assert shipper.wait() != Exit.OK
    assert run(cluster, in_folder, "--once").exit == Exit.OK
    timelines = bankctl("backup", "list", in_folder, "-o", "json").json["timelines"]
    assert [(one["reason"], one["state"]) for one in timelines] == [("first", "superseded"), ("restore", "current")]
