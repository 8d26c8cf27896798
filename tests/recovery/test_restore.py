"""`bankd restore` makes a new cluster with the old one's state, the same on every node.

After an interruption, no node starts with a part of it.
"""

import json
import shutil
from itertools import count
from pathlib import Path

import attrs
import pytest

from bankd.backup.new_cluster import restore
from bankd.cli.main import main
from bankd.core.ledger.commands import SubmitTransfers
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import ChangePosition, ListChanges
from bankd.core.raft.messages import Configuration, HardState
from bankd.errors import ConfigInvalid, DataDirLocked, DataDirUnusable, DiskFailed, DiskFull
from bankd.recovery.verify import verify
from bankd.simulator.world.disk import PowerLost
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.identity import Identity, encode_meta, restored_cluster_id
from bankd.storage.log.recovery import Recovered
from bankd.storage.log.wal import Wal
from bankd.storage.replica.files import open_snapshot, read_state
from bankd.storage.replica.start import cluster_id_of
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import NodeId, Starts
from bankd.wire.entries import decode_configuration
from tests.recovery.configs import BASE_INDEX, MEMBERS, config_file, config_of
from tests.recovery.damage import NEWER, content, flip
from tests.recovery.directories import (
    compacted,
    final_entries,
    ledger_after,
    long_history,
    make,
    raised,
    small_history,
    take_snapshot,
    tiny,
)
from tests.storage.crashes import every_failure, every_interruption, every_power_loss
from tests.storage.histories import new_disk, open_data_dir

NEW = f"{BASE_INDEX:020}-{3:020}.snap"  # the snapshot that a restored node has


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    """What a node with the history of these tests wrote after the entry at index 6."""
    directory = tmp_path_factory.mktemp("backup")
    return Path(shutil.copy(compacted(directory / "n1") / "snap" / NEWER, directory / "backup"))


def restored_on(disk, backup, config):
    """Segments of these tests are small, and nonces are predictable."""
    drawn = count(0x1111)
    reader = open_snapshot(backup)
    try:
        small = attrs.evolve(config, storage=attrs.evolve(config.storage, segment_size_bytes=2048))
        return restore(reader, small, disk, lambda: next(drawn))
    finally:
        reader.close()


@attrs.frozen
class Found:
    """What a node that starts finds."""

    identity: Identity
    header: SnapshotHeader
    ledger: Ledger
    recovered: Recovered


def opened(disk, path, *, name="main"):
    """Open a data directory, the newest snapshot and the log, in the order of a node."""
    data_dir = open_data_dir(
        path, disk, cluster=name, cluster_id=cluster_id_of(name, list(MEMBERS)), directory_id=5, options=tiny()
    )
    try:
        store = SnapshotStore.open(disk, data_dir.snapshot_dir, data_dir.identity.cluster_id)
        assert store.snapshots, "there is no snapshot"
        reader = store.open_snapshot(store.snapshots[0])
        ledger = read_state(reader).ledger
        reader.close()
        wal, recovered = Wal.open(disk, data_dir.wal_dir, data_dir.identity, tiny(), reader.header.index)
        wal.close()
        return Found(data_dir.identity, reader.header, ledger, recovered)
    finally:
        data_dir.close()


# The new cluster


def test_node_that_is_to_join_is_no_member_of_a_new_cluster(tmp_path, backup):
    config = config_of(tmp_path)
    cluster = attrs.evolve(config.cluster, bootstrap={}, join=("127.0.0.1:7401",))
    with pytest.raises(ConfigInvalid, match=r"n1 is not in cluster\.bootstrap"):
        restored_on(OsDisk(), backup, attrs.evolve(config, cluster=cluster))
    assert not (tmp_path / "data").exists()


def test_state_is_that_of_the_backup_and_the_log_begins_after_all_entries_of_the_old_cluster(tmp_path, backup):
    restored = restored_on(OsDisk(), backup, config_of(tmp_path))
    found = opened(OsDisk(), tmp_path / "data" / "n1")
    before = ledger_after(final_entries(long_history()), 6)
    head, *rows = before.freeze().blocks()
    assert list(found.ledger.freeze().blocks()) == [attrs.evolve(head, applied_index=BASE_INDEX), *rows]
    assert (found.header.index, found.header.term, found.header.digest) == (BASE_INDEX, 3, before.digest)
    assert attrs.evolve(found.recovered, starts=Starts()) == Recovered(HardState(3), (), None, found.header.index)
    assert found.identity == restored.identity
    assert verify(tmp_path / "data" / "n1").is_sound


def test_watch_with_a_position_of_the_old_cluster_misses_no_change_of_the_new_one(tmp_path, backup):
    restored_on(OsDisk(), backup, config_of(tmp_path))
    ledger = opened(OsDisk(), tmp_path / "data" / "n1").ledger
    ledger.apply(BASE_INDEX + 1, 0, [SubmitTransfers(("new",), ("alice",), ("bob",), (1,))])
    mark = ledger_after(final_entries(long_history()), 6).read(ListChanges()).mark
    for position in (ChangePosition(7, 0), ChangePosition(8, 1), ChangePosition(5_000_000, 3)):
        [change] = ledger.read(ListChanges(position, mark=mark)).changes
        assert change.record.tx_id == "new"


def test_members_are_those_of_the_configuration(tmp_path, backup):
    restored_on(OsDisk(), backup, config_of(tmp_path))
    configuration, addresses = decode_configuration(opened(OsDisk(), tmp_path / "data" / "n1").header.configuration)
    assert configuration == Configuration(voters=frozenset(map(NodeId, MEMBERS)))
    assert addresses == MEMBERS


def test_new_cluster_has_the_cluster_version_of_the_backup(tmp_path):
    history = [*small_history(), [(None, [raised(7, 3)])]]
    backup = take_snapshot(make(tmp_path / "n1", history), history, 7)
    restored_on(OsDisk(), backup, config_of(tmp_path))
    configuration, _ = decode_configuration(opened(OsDisk(), tmp_path / "data" / "n1").header.configuration)
    assert configuration.version == 2


def test_every_node_gets_the_same_cluster_and_the_same_snapshot(tmp_path, backup):
    for node in MEMBERS:
        assert main(["restore", str(backup), str(config_file(tmp_path, node))]) == 0
    snapshots = [(tmp_path / "data" / node / "snap" / NEW).read_bytes() for node in MEMBERS]
    assert len(set(snapshots)) == 1
    reports = [verify(tmp_path / "data" / node) for node in MEMBERS]
    identities = [report.identity for report in reports if report.identity is not None]
    assert len({identity.cluster_id for identity in identities}) == 1
    assert len({identity.directory_id for identity in identities}) == 3


def test_ids_of_ordinary_clusters_and_of_restored_ones_never_change():
    """Data directories hold them."""
    members = list(MEMBERS)
    ordinary = cluster_id_of("main", members)
    assert f"{ordinary:016x}" == "f0f6fc28fc4523fb"
    assert f"{cluster_id_of('main', members, b'a' * 16):016x}" == "11ad6085b737599f"
    assert restored_cluster_id(ordinary, b"") == ordinary
    assert (
        encode_meta(Identity("main", ordinary, "n1", 1))[8:].hex()
        == "080112046d61696e19fb2345fc28fcf6f022026e31290100000000000000"
    )


# Refusals


def test_directory_that_is_not_empty_is_left_as_it_is(tmp_path, backup, capsys):
    file = config_file(tmp_path)
    node = make(tmp_path / "data" / "n1", long_history())
    for path in (node, restored_then(tmp_path, backup), tmp_path / "notes"):
        path.mkdir(exist_ok=True)
        (path / "notes.txt").write_text("mine")
        before = {name: data[0] for name, data in content(path).items() if name.name != "LOCK"}
        assert main(["restore", str(backup), str(file), "--set", f"node.data_dir={path}"]) == 8
        out, err = capsys.readouterr()
        assert out == ""
        assert err.startswith(f"error: DATA_DIR_UNUSABLE: the data directory {path} is not empty (it holds ")
        assert {name: data[0] for name, data in content(path).items() if name.name != "LOCK"} == before


def restored_then(tmp_path, backup):
    restored_on(OsDisk(), backup, config_of(tmp_path, data="before"))
    return tmp_path / "before" / "n1"


def test_directory_in_use_is_refused(tmp_path, backup):
    lock = OsDisk().lock(tmp_path / "data" / "n1")
    with pytest.raises(DataDirLocked):
        restored_on(OsDisk(), backup, config_of(tmp_path))
    lock.close()
    restored_on(OsDisk(), backup, config_of(tmp_path))


def test_damaged_backup_leaves_no_trace(tmp_path, backup):
    copy = Path(shutil.copy(backup, tmp_path / "copy"))
    config = config_of(tmp_path)
    for bit in range(0, copy.stat().st_size * 8, 97):
        flip(copy, bit)
        with pytest.raises(SnapshotDamaged):
            restored_on(OsDisk(), copy, config)
        flip(copy, bit)
    assert not (tmp_path / "data").exists()


def test_for_a_folder_of_backups_the_newest_one_is_named(tmp_path, backup, capsys):
    folder = tmp_path / "backups"
    folder.mkdir()
    *_, newest = [shutil.copy(backup, folder / name) for name in (f"{9:020}-{1:020}.snap", f"{10:020}-{1:020}.state")]
    for words in (["verify", str(folder)], ["restore", str(folder), str(config_file(tmp_path))]):
        assert main(words) == 2
        assert capsys.readouterr().err.endswith(f" (name one of them; the newest is {newest})\n")


def test_wrong_arguments_are_refused_in_one_line(tmp_path, backup, capsys):
    file = str(config_file(tmp_path))
    damaged = Path(shutil.copy(backup, tmp_path / "damaged.snap"))
    flip(damaged, 2400)
    for words, code, line in (
        ([str(tmp_path / "none"), file], 2,
         f"FILE_UNUSABLE: {tmp_path / 'none'} cannot be read: No such file or directory (check the path)"),
        ([str(tmp_path), file], 2, f"FILE_UNUSABLE: {tmp_path} is not a file (check the path)"),
        ([str(damaged), file], 8, f"SNAPSHOT_DAMAGED: {damaged} at byte 264: expected chunk 3 with checksum "),
        ([str(backup), str(tmp_path / "no.toml")], 8, f"CONFIG_INVALID: {tmp_path / 'no.toml'}: cannot be read"),
    ):  # fmt: skip
        assert main(["restore", *words]) == code
        out, err = capsys.readouterr()
        assert (out, err.count("\n")) == ("", 1)
        assert err.startswith(f"error: {line}")
        assert (words[0] == str(damaged)) == err.endswith(" (nothing was made; restore from another backup)\n")


# Interruptions


DIRECTORY = Path("n1")  # on a SimDisk


def sim_config(directory):
    config = config_of(directory)
    return attrs.evolve(config, node=attrs.evolve(config.node, data_dir=str(DIRECTORY)))


def starts(disk):
    """Return whether the directory is complete. If not, check that no node starts with it, or that it is empty."""
    names = [path.relative_to(DIRECTORY) for path in disk.copy()]
    if Path("META") in names:
        found = opened(disk, DIRECTORY)
        assert found.ledger.digest == ledger_after(final_entries(long_history()), 6).digest
        assert attrs.evolve(found.recovered, starts=Starts()) == Recovered(HardState(3), (), None, found.header.index)
        return True
    if Path("META.restoring") in names:
        with pytest.raises(DataDirUnusable, match="a restore into the data directory n1 was interrupted: run the same"):
            opened(disk, DIRECTORY)
        disk.end_process()
    else:
        assert set(names) <= {Path("LOCK")}
    return False


@pytest.mark.seeds
def test_power_lost_at_every_operation_leaves_all_of_it_or_nothing_that_starts(tmp_path, backup):
    config = sim_config(tmp_path)
    whole, losses = 0, 0
    for stopped in every_interruption(new_disk, lambda disk: restored_on(disk, backup, config)):
        for disk in every_power_loss(stopped):
            losses += 1
            if starts(disk):
                whole += 1
                continue
            restored_on(disk, backup, config)
            disk.lose_power(lambda: False)
            assert starts(disk), "the repeated restore is not durable"
    assert losses > 300
    assert whole > 0


@pytest.mark.seeds
@pytest.mark.parametrize("failure", [DiskFailed("EIO"), DiskFull("ENOSPC")], ids=["failed", "full"])
def test_disk_that_fails_at_any_operation_leaves_what_can_be_repeated(tmp_path, backup, failure):
    config = sim_config(tmp_path)
    for disk in every_failure(new_disk, lambda disk: restored_on(disk, backup, config), failure):
        if DIRECTORY / "META" not in disk.copy():
            restored_on(disk, backup, config)
        assert starts(disk)


def test_another_backup_may_follow_an_interrupted_one(tmp_path, backup):
    config = sim_config(tmp_path)
    older = compacted(tmp_path / "old") / "snap" / "00000000000000000004-00000000000000000001.snap"
    disk = new_disk()
    disk.crash_in(20)
    with pytest.raises(PowerLost):
        restored_on(disk, older, config)
    disk.end_process()
    restored_on(disk, backup, config)
    assert starts(disk)


def test_verify_reports_an_interrupted_restore(tmp_path, backup, capsys):
    path = tmp_path / "n1"
    path.mkdir()
    (path / "META.restoring").write_bytes(b"")
    assert main(["verify", str(path)]) == 8
    assert capsys.readouterr().err == (
        f"error: DATA_DIR_UNUSABLE: a restore into {path} was interrupted: run the same `bankd restore` again\n"
    )


# Output


def test_output_names_the_new_cluster_and_the_next_step(tmp_path, backup, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["restore", str(backup), str(config_file(tmp_path)), "--set", "node.data_dir=data/n1"]) == 0
    digest = ledger_after(final_entries(long_history()), 6).digest.hex()
    shown = verify(Path("data/n1")).identity
    assert capsys.readouterr().out.splitlines() == [
        f"{tmp_path}/data/n1: node n1 of cluster main, restored from {backup}",
        f"cluster  {shown.cluster_id:016x}, a new one: nodes of cluster 7f3a9c2055d1e804 refuse it",
        "members  n1 n2 n3",
        "ledger   2 accounts, 3 transfers, as after index 6",
        f"digest   {digest}",
        "log      begins after index 1000000000000, so watches of the old cluster can continue where they were",
        "next     run it on n2, n3, each with its own configuration, then start each with `bankd serve CONFIG`",
    ]


def test_json_is_a_promise(tmp_path, backup, capsys):
    assert main(["restore", str(backup), str(config_file(tmp_path, "n2")), "-o", "json"]) == 0
    shown = json.loads(capsys.readouterr().out)
    assert len(shown.pop("cluster_id")) == 16
    assert len(shown.pop("restored_from")) == 32
    assert shown == {
        "file": str(backup), "data_dir": str(tmp_path / "data" / "n2"), "cluster": "main", "node_id": "n2",
        "members": MEMBERS, "backup_cluster_id": "7f3a9c2055d1e804", "index": "6", "term": "3",
        "log_begins_after": "1000000000000",
        "digest": ledger_after(final_entries(long_history()), 6).digest.hex(), "accounts": "2", "transfers": "3",
    }  # fmt: skip
