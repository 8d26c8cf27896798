"""docs/operate/copies.md is played by real nodes, also with release 0.12.0 as the original of a copy."""

import shutil
import signal

import pytest

from bankd import open_bank
from bankd.errors import BankError, Exit
from bankd.local import LocalCluster
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.faults.processes.harness.pages import fits, outputs, section_of, typed
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0

PAGE = (ROOT / "docs/operate/copies.md").read_text()

pytestmark = [pytest.mark.processes, pytest.mark.tools]


@pytest.fixture(scope="module")
def production(tmp_path_factory, release_0_12_0):
    """A cluster in the middle of an upgrade: n1 runs this program, and n2 runs release 0.12.0."""
    with LocalCluster(tmp_path_factory.mktemp("production"), nodes=2, name="main") as cluster:
        cluster.nodes["n2"].prefix = release_0_12_0.prefix
        cluster.start()
        with cluster.client(timeout_s=60) as bank:
            bank.create_account("alice", initial_balance=100_00)
            bank.create_account("bob")
        yield cluster


def copy_node(production, staging, node_id):
    """Give a staging node a disk snapshot of its running original, and return its process."""
    production.nodes[node_id].send(signal.SIGSTOP)
    shutil.copytree(production.directory / node_id, staging.directory / node_id, ignore=shutil.ignore_patterns("*.tmp"))
    production.nodes[node_id].send(signal.SIGCONT)
    return staging.nodes[node_id]


def test_staging_bank_has_the_data_of_production_and_pays_apart_from_it(production, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for _, command, shown in typed(section_of(PAGE, "Make a staging bank")):
        program, *words = command.split()
        if program == "bankd":
            assert fits("\n".join(shown), TODAY.run("-m", "bankd", *words).stdout)
        else:
            ran = bankctl(*words, environ={"BANKCTL_ENDPOINTS": ",".join(production.endpoints)})
            assert ran.exit == Exit.OK, ran.err
    with open_bank("staging-bank") as staging, production.client() as bank:
        assert (staging.get_balance("bob").balance, bank.get_balance("bob").balance) == (30_00, 0)
    with (
        pytest.raises(BankError, match="means 'staging'"),
        open_bank(f"bank://{production.endpoints[0]}/staging") as bank,
    ):
        bank.transfer("alice", "bob", 1)


@pytest.mark.parametrize("keeps_addresses", [False, True])
def test_copy_exits_as_the_page_shows(production, tmp_path, keeps_addresses):
    addresses = production.endpoints if keeps_addresses else ()
    with LocalCluster(tmp_path, nodes=2, name="main", addresses=addresses) as staging:
        copy = copy_node(production, staging, "n2")
        copy.start()
        assert copy.wait(timeout_s=60) == Exit.UNHEALTHY
    [shown] = outputs(PAGE, "bankd serve n2.toml")
    assert fits(shown.strip().replace("10.0.0.2:7401", production.addresses["n2"]), copy.log_tail(1))
    assert (tmp_path / "n2/COPY").is_file()
