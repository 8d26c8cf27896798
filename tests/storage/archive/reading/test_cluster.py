"""Three nodes are restored from an archive, and give sound backups although their history files are damaged."""

from contextlib import contextmanager
from pathlib import Path

import pytest

from bankctl.session.command_context import CommandContext
from bankd.errors import Exit
from bankd.local import LocalCluster
from bankd.shipper.nodes import Nodes
from tests.bankctl.harness import bankctl
from tests.storage.archive.reading.archives import bankd, flipped
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.clusters

BACKUPS = {
    "snapshot save {}": "snapshot show {}",
    "snapshot save {} --node n2": "snapshot show {}",
    "snapshot save --to-dir {}": "snapshot show {state}",
    "backup run {} --once": "backup check {} --replay",
}


@contextmanager
def flipped_files(cluster, numbers):
    """Flip a bit in the history file with this number on each node."""
    paths = [sorted((cluster.directory / node / "hist").glob("*.rows"))[number] for node, number in numbers.items()]
    sound = {path: path.read_bytes() for path in paths}
    for path, data in sound.items():
        path.write_bytes(flipped(data, len(data) // 2))
    yield
    for path, data in sound.items():
        path.write_bytes(data)


def run_out_of_time_before_another_node_is_asked(monkeypatch):
    fetch = Nodes.history_file

    def nothing_left(context):
        raise context.out_of_time()

    def fetch_late(*arguments):
        monkeypatch.setattr(CommandContext, "left_s", nothing_left)
        fetch(*arguments)
        pytest.fail("a file was fetched after the timeout")

    monkeypatch.setattr(Nodes, "history_file", fetch_late)


def test_three_nodes_begin_from_one_file_and_stand_in_for_each_others_history_files(
    archive, moments, tmp_path, monkeypatch
):
    with LocalCluster(tmp_path / "cluster") as cluster:
        assert "bankctl backup extract" in archive.restore(cluster.nodes["n1"].config_path).err
        archive.run("extract bank.snap")
        restored = [bankd(f"restore bank.snap {node.config_path} -o json").json for node in cluster.nodes.values()]
        assert {(one["cluster_id"], one["digest"]) for one in restored} == {
            (restored[0]["cluster_id"], moments[-1].digest)
        }
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            bank.transfer("ann", "bob", 1)
        environ = {"BANKCTL_ENDPOINTS": ",".join(cluster.endpoints)}
        assert archive.run("run --once", environ=environ).exit is Exit.OK
        assert archive.states() == {1: "superseded", 2: "current"}

        for number, (save, check) in enumerate(BACKUPS.items()):
            name = f"backup-{number}"
            with flipped_files(cluster, {"n1": 0, "n2": 1, "n3": 2}):
                ran = bankctl(*save.format(name).split(), environ=environ)
            assert (ran.exit, "starting again" in ran.err) == (Exit.OK, False), ran.err
            state = next(Path(name).glob("*.state"), None)
            assert bankctl(*check.format(name, state=state).split()).exit is Exit.OK

        with flipped_files(cluster, {"n1": 3, "n2": 3, "n3": 3}):
            ran = bankctl("snapshot", "save", "lost.snap", environ=environ)
        assert ("error: SNAPSHOT_DAMAGED" in ran.err, Path("lost.snap").exists()) == (True, False)

        run_out_of_time_before_another_node_is_asked(monkeypatch)
        with flipped_files(cluster, {"n2": 1}):
            ran = bankctl("snapshot", "save", "late.snap", "--node=n2", "--timeout=5m", environ=environ)
        assert (ran.exit, Path("late.snap").exists()) == (Exit.UNAVAILABLE, False), ran.err
