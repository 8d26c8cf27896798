"""Disks are lost, and an operator types what docs/operate/lost-disks.md says. The page shows what that prints."""

import os
import re
import shutil
import subprocess
import sys
from contextlib import suppress

import pytest

from bankd.client import SyncBankClient
from bankd.errors import Exit
from bankd.local import LocalCluster
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.base.terminal.terminals import left_on_screen
from tests.faults.processes.harness.clusters import N1, N2, N3, SETTINGS, edit, encrypt, make_leader, start_missing
from tests.faults.processes.harness.pages import fits, outputs, section_of
from tests.faults.processes.harness.pages import typed as commands_of
from tests.recovery.configs import config_file
from tests.recovery.directories import compacted
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = pytest.mark.processes

PAGE = (ROOT / "docs/operate/lost-disks.md").read_text()
BACKUPS = (ROOT / "docs/operate/backup.md").read_text()
RESTORES = (ROOT / "docs/operate/restore.md").read_text()
OLD_ID = "7f3a9c2055d1e804"  # of the cluster on the page


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "data", name="main", settings=SETTINGS) as cluster:
        cluster.start()
        with cluster.client() as client:
            client.create_account("alice", initial_balance=100)
            client.create_account("bob")
            client.transfer("alice", "bob", 30, tx_id="t1")
        yield cluster


def typed(directory, answer, *words):
    """Run a command on a terminal, and answer what it asks; return its exit code and what is on the screen in the end,
    but for what comes and goes.
    """
    screen, line = os.openpty()
    command = [sys.executable, "-m", "bankd", *words]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "COLUMNS": "400"}  # Temporary paths have any length.
    with subprocess.Popen(command, stdin=line, stdout=line, stderr=line, cwd=directory, env=environment) as process:
        os.close(line)
        shown = b""
        with suppress(OSError):  # EIO: the other side is closed
            while part := os.read(screen, 65536):
                shown += part
                if shown.endswith(b" to continue: "):
                    os.write(screen, f"{answer}\n".encode())
    os.close(screen)
    text = left_on_screen(shown.decode())
    text = text.replace(f"{directory}/data", "/var/lib/bankd")  # as on the page
    return process.returncode, re.sub(r"^n\d (is a learner now|was removed).*\n", "", text, flags=re.MULTILINE)


def lose(cluster, *nodes):
    for node in nodes:
        cluster.nodes[node].kill()
        shutil.rmtree(cluster.directory / node)


def states_of_n3(client, cluster):
    meshes = [client.cluster.members(cluster.nodes[node].address) for node in (N1, N2)]
    return {member.state for mesh in meshes for member in mesh.members if member.node_id == N3}


def without_figures(text):
    return re.sub(r"\b[0-9a-f]{16,}\b|\d+(\.\d+)?", "0", text)


@pytest.mark.faults
def test_pages_show_what_snapshots_and_a_restore_print(cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    config_file(tmp_path)
    full_disk = section_of((ROOT / "docs/operate/troubleshooting.md").read_text(), "A full disk")
    commands = [*commands_of(full_disk), *commands_of(section_of(BACKUPS, "Save a backup in a file"))]
    assert len(commands) == 4
    for _, command, [shown] in commands:
        ran = bankctl(
            *command.split()[1:],
            environ={"BANKCTL_ENDPOINTS": ",".join(cluster.endpoints), "NO_COLOR": "1"},
            terminal=True,
        )
        assert without_figures(ran.out) == without_figures(f"{shown}\n")
    _, printed = typed(tmp_path, "", "restore", "backup.snap", "n1.toml", "--set", "node.data_dir=new/n1")
    [shown] = outputs(RESTORES, "bankd restore backup.snap")
    assert fits(without_figures(shown), without_figures(printed)), printed


@pytest.mark.faults
def test_lost_disk_is_replaced_by_one_command(cluster):
    lose(cluster, N3)
    # While gossip takes the old n3 for alive, the new one may log `name_taken`, which the page does not show.
    with cluster.client() as client:
        wait_until("n1 and n2 take n3 for dead", lambda: states_of_n3(client, cluster) <= {"dead", "unseen"})
    code, shown = typed(cluster.directory.parent, "n3", "recover", "data/n3.toml", "--set", "node.data_dir=data/n3")
    with cluster.client() as client:
        status = client.cluster.node_status()
    assert code == Exit.OK, shown
    shown = shown.replace(f"{status.cluster_id:016x}", OLD_ID).replace(f"leader {status.leader_id}", "leader n1")
    assert fits(*outputs(PAGE, "bankd recover"), shown), shown
    start_missing(cluster)
    cluster.nodes[N1].kill()
    with cluster.client() as client:
        assert client.get_balance("bob").balance == 30


@pytest.mark.nightly
@pytest.mark.faults
def test_lost_disk_is_replaced_where_nodes_require_tls_and_tokens(tmp_path):
    token, token_file, callers = make_token(bytes(TOKEN_BYTES)), tmp_path / "ann.token", tmp_path / "tokens.toml"
    token_file.write_text(f"{token}\n")
    callers.write_text(f'[ann]\nrole = "admin"\ntoken = "{hash_token(token)}"\n')
    with LocalCluster(
        tmp_path / "data", name="main", settings={**SETTINGS, "auth": f'tokens = "{callers}"'}
    ) as cluster:
        encrypt(cluster)
        files = {}
        for name, process in cluster.nodes.items():
            edit(process, 'mode = "dial"', 'mode = "require"')
            files[name] = str(process.config_path)
            process.start()
        ca = tmp_path / "data" / "ca.pem"
        with SyncBankClient(cluster.endpoints, ca=ca, token=token, timeout_s=GIVE_UP_S) as client:
            client.create_account("alice", initial_balance=100)
        lose(cluster, N3)
        code, shown = typed(tmp_path, "n3", "recover", files[N3])
        assert (code, "give --token-file" in shown) == (Exit.UNAVAILABLE, True), shown
        code, shown = typed(tmp_path, "n3", "recover", files[N3], "--token-file", str(token_file))
        assert (code, "n3 votes" in shown) == (Exit.OK, True), shown
        cluster.nodes[N1].terminate()
        _, shown = typed(tmp_path, "main", "force-new-cluster", files[N1])
        assert "the cluster still has a majority: n1 and n2" in shown


@pytest.mark.nightly
@pytest.mark.faults
def test_lost_majority_is_given_up_for_what_a_survivor_has(cluster):
    files = {node: str(process.config_path) for node, process in cluster.nodes.items()}
    with cluster.client() as client:
        make_leader(client, N1)  # a survivor that followed might lack what the two others agreed upon
    lose(cluster, N2, N3)
    code, shown = typed(cluster.directory, "", "recover", files[N3])
    assert (code, "run bankd force-new-cluster CONFIG there" in shown) == (Exit.UNAVAILABLE, True), shown
    cluster.nodes[N1].terminate()
    assert typed(cluster.directory, "main", "force-new-cluster", files[N1])[0] == Exit.OK
    cluster.nodes[N1].start()
    cluster.wait_leader()
    for node in (N2, N3):
        code, shown = typed(cluster.directory, node, "recover", files[node])
        assert code == Exit.OK, shown
        cluster.nodes[node].start()
    cluster.nodes[N1].kill()
    with SyncBankClient([cluster.addresses[N2], cluster.addresses[N3]], timeout_s=10.0) as client:
        assert client.transfer("alice", "bob", 30, tx_id="t1").index < client.get_balance("bob").index
        assert client.get_balance("bob").balance == 30, "it was recorded, and is not done again"


@pytest.mark.tools
def test_page_shows_what_a_survivor_says(tmp_path):
    compacted(tmp_path / "data" / "n1")
    config_file(tmp_path)
    words = ("force-new-cluster", "n1.toml", "--set", "node.data_dir=data/n1")
    for flags, on_page in zip((["--dry-run"], []), outputs(PAGE, "bankd force-new-cluster"), strict=True):
        code, shown = typed(tmp_path, "main", *words, *flags)
        assert code == Exit.OK, shown
        assert fits(on_page, shown), shown
