"""The data directory: its owner, its lock, and what a start refuses."""

import subprocess
import sys

import pytest

from bankd.errors import DataDirForeign, DataDirLocked, DataDirUnusable, DiskFull, LogDamaged
from bankd.pb import entry_pb2
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.framed_file import framed
from bankd.storage.log.wal import Wal
from tests import ROOT
from tests.storage.histories import DIRECTORY, append, entry, flips_and_cuts, new_disk, open_data_dir, tiny

SOURCE_ROOT = ROOT


def file_tree(root):
    """Return a directory's content as a value, without LOCK: its pid changes."""
    paths = (path for path in sorted(root.rglob("*")) if path.is_file() and path.name != "LOCK")
    return {str(path.relative_to(root)): path.read_bytes() for path in paths}


def test_new_directory_is_private_and_keeps_its_identity(tmp_path):
    path = tmp_path / "deep" / "n1"
    first = open_data_dir(path)
    first.close()
    second = open_data_dir(path, directory_id=2)
    second.close()

    assert second.identity == first.identity
    assert second.identity.directory_id == 0xABCDEF
    assert path.stat().st_mode & 0o777 == 0o700
    assert (path / "META").stat().st_mode & 0o777 == 0o600


@pytest.mark.tools
def test_directory_in_use_by_another_process_is_refused_by_pid(tmp_path):
    open_data_dir(tmp_path).close()
    holder = subprocess.Popen(
        [
            sys.executable,
            "-c",
            "import sys; from tests.storage.histories import open_data_dir; from pathlib import Path\n"
            "held = open_data_dir(Path(sys.argv[1])); print('held', flush=True); sys.stdin.read()",
            str(tmp_path),
        ],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        cwd=SOURCE_ROOT,
    )
    assert holder.stdin is not None
    with holder, holder.stdin, holder.stdout:
        assert holder.stdout.readline() == b"held\n"
        with pytest.raises(DataDirLocked, match=f"pid {holder.pid}"):
            open_data_dir(tmp_path)
    open_data_dir(tmp_path).close()


@pytest.mark.parametrize(
    ("changed", "named"),
    [
        (("n2", "main", 7), "belongs to node n1 .* this is n2"),
        (("n1", "other", 7), "cluster main .* of other"),
        (("n1", "main", 8), r"\(0000000000000007\).*\(0000000000000008\)"),
    ],
)
def test_directory_of_another_node_or_cluster_is_refused_by_name(tmp_path, changed, named):
    open_data_dir(tmp_path).close()
    before = file_tree(tmp_path)
    node_id, cluster, cluster_id = changed
    with pytest.raises(DataDirForeign, match=named):
        open_data_dir(tmp_path, node_id=node_id, cluster=cluster, cluster_id=cluster_id)
    assert file_tree(tmp_path) == before
    open_data_dir(tmp_path).close()  # the refusal gave the lock back


def test_directory_of_a_newer_format_is_refused(tmp_path):
    body = entry_pb2.Meta(format_version=3, cluster="main", cluster_id=7, node_id="n1").SerializeToString()
    (tmp_path / "META").write_bytes(framed(body))
    with pytest.raises(DataDirForeign, match="format 3, this program knows 2"):
        open_data_dir(tmp_path)


@pytest.mark.slow
def test_damaged_meta_is_refused_and_not_changed(tmp_path):
    open_data_dir(tmp_path).close()
    meta = tmp_path / "META"
    sound = meta.read_bytes()
    for damaged in flips_and_cuts(sound):
        meta.write_bytes(damaged)
        with pytest.raises(DataDirUnusable, match="META is damaged"):
            open_data_dir(tmp_path)
        assert meta.read_bytes() == damaged


def test_log_without_meta_is_refused_and_not_changed(tmp_path):
    opened = open_data_dir(tmp_path)
    wal, _ = Wal.open(OsDisk(), opened.wal_dir, opened.identity, tiny())
    wal.write(append(entry(1)))
    wal.close()
    opened.close()
    (tmp_path / "META").unlink()
    before = file_tree(tmp_path)
    with pytest.raises(LogDamaged, match="no META"):
        open_data_dir(tmp_path)
    assert file_tree(tmp_path) == before


def test_snapshots_without_meta_and_log_are_refused_and_not_changed(tmp_path):
    """Their node acknowledged more than they hold."""
    (tmp_path / "snap").mkdir()
    (tmp_path / "snap" / "00000000000000000007-00000000000000000001.snap").write_bytes(b"rows")
    before = file_tree(tmp_path)
    with pytest.raises(DataDirUnusable, match="holds snapshots, but no META"):
        open_data_dir(tmp_path)
    assert file_tree(tmp_path) == before


def test_path_that_is_no_directory_is_refused(tmp_path):
    (tmp_path / "file").write_text("")
    for path in (tmp_path / "file", tmp_path / "file" / "below"):
        with pytest.raises(DataDirUnusable, match="cannot be used"):
            open_data_dir(path)


def test_full_disk_makes_the_directory_unusable_and_gives_the_lock_back():
    disk = new_disk()
    disk.fail_next("pwrite", DiskFull("no room"))
    with pytest.raises(DataDirUnusable, match="no room"):
        open_data_dir(DIRECTORY, disk=disk)
    open_data_dir(DIRECTORY, disk=disk).close()
