"""`bankd force-new-cluster`: one survivor's data in a new cluster; an interruption leaves the old directory or the
new one.
"""

import subprocess
from contextlib import closing
from itertools import count, islice
from pathlib import Path

import attrs
import pytest

from bankd import legs, open_bank
from bankd.base.config import Config
from bankd.base.terminal.terminal import NotConfirmed
from bankd.cli.main import main
from bankd.core.raft.messages import Configuration, Entry, EntryType
from bankd.errors import (
    DataDirUnusable,
    DiskFailed,
    DiskFull,
    FileUnusable,
    LogDamaged,
    MustRefill,
)
from bankd.recovery.force_new_cluster import Survivor, SurvivorUnusable, check_survivor, create_cluster, run
from bankd.recovery.verify import verify
from bankd.storage.files.disk import OsDisk
from bankd.storage.install_data_dir import finish_replacement
from bankd.storage.log.damaged_log import set_log_aside
from bankd.storage.log.wal import Wal
from bankd.storage.peer_starts import PeerStarts
from bankd.storage.replica.files import read_state
from bankd.storage.replica.start import open_disk
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import Start
from bankd.wire.entries import decode_configuration, encode_configuration
from tests import ROOT
from tests.client.fake_server import FakeBank, FakeServer
from tests.recovery.configs import BASE_INDEX, config_of
from tests.recovery.damage import flip
from tests.recovery.directories import (
    CLUSTER_ID,
    compacted,
    final_entries,
    installed,
    ledger_after,
    long_history,
    make,
    noop,
    raised,
    small_history,
    tiny,
    vote,
)
from tests.storage.crashes import every_failure, every_interruption, every_power_loss
from tests.storage.histories import new_disk, open_data_dir

N1 = "n1"


def survivor_config(directory):
    """Of the node whose data is in data/n1; segments are small."""
    config = config_of(directory)
    return attrs.evolve(config, storage=attrs.evolve(config.storage, segment_size_bytes=64 * 1024, min_free_bytes=0))


@pytest.fixture
def config(tmp_path):
    compacted(tmp_path / "data" / "n1")
    return survivor_config(tmp_path)


def state_after(index):
    return ledger_after(final_entries(long_history()), index).digest


def files_in(path):
    """Without LOCK, which changes."""
    files = [file for file in path.rglob("*") if file.is_file() and file.name != "LOCK"]
    return {file.relative_to(path): file.read_bytes() for file in files}


# The new cluster


def test_new_cluster_has_everything_that_the_survivor_had_and_one_voter(config):
    assert run(config, give_up="main", dry_run=False) == 0
    numbers = count(1)
    opened = open_disk(config, OsDisk(), lambda: next(numbers))
    opened.close()
    assert opened.restored.state.ledger.digest == state_after(8), "also what was not yet in a snapshot"
    assert decode_configuration(opened.configuration)[0] == Configuration(voters=frozenset({N1}))
    assert opened.identity.cluster_id != CLUSTER_ID
    assert opened.recovered.last_index == BASE_INDEX


@pytest.mark.slow
def test_new_cluster_keeps_the_cluster_version(tmp_path):
    make(tmp_path / "data" / "n1", [*small_history(), [(None, [raised(7, 3)])]])
    config = survivor_config(tmp_path)
    assert run(config, give_up="main", dry_run=False) == 0
    opened = open_disk(config, OsDisk(), lambda: 5)
    opened.close()
    assert decode_configuration(opened.configuration)[0].version == 2


@pytest.mark.slow
def test_the_old_directory_is_kept_whole(config):
    path = Path(config.node.data_dir)
    before = files_in(path)
    run(config, give_up="main", dry_run=False)
    former = path / f"former-{CLUSTER_ID:016x}"
    assert files_in(former) == before
    assert verify(former).is_sound
    assert sorted(entry.name for entry in path.iterdir()) == ["LOCK", "META", "PEERS", former.name, "snap", "wal"]
    assert verify(path).is_sound


@pytest.mark.faults
def test_two_survivors_never_begin_the_same_cluster(tmp_path):
    ids = set()
    for place in ("one", "other"):
        compacted(tmp_path / place / "data" / "n1")
        config = survivor_config(tmp_path / place)
        run(config, give_up="main", dry_run=False)
        identity = verify(Path(config.node.data_dir)).identity
        ids.add(identity.cluster_id)
    assert len(ids) == 2


@pytest.mark.faults
def test_old_copy_that_knows_too_few_voters_advises_recover_before_a_restore(config):
    run(config, give_up="main", dry_run=False)
    with pytest.raises(LogDamaged, match=r"if other nodes have a leader, .* `bankd recover`. Otherwise .* restore"):
        open_disk(config, OsDisk(), lambda: 1, MustRefill("it is an older copy", state_is_void=True))


@pytest.mark.faults
def test_damaged_node_without_others_refuses_to_start(config):
    run(config, give_up="main", dry_run=False)
    path, numbers = Path(config.node.data_dir), count(1)
    flip(next((path / "snap").iterdir()), 8 * 100)
    with pytest.raises(LogDamaged, match="n1 is the only voter, so no leader can refill it"):
        open_disk(config, OsDisk(), lambda: next(numbers))
    PeerStarts(OsDisk(), path).note({name: Start(1, 1, 1) for name in ("n2", "n3")})
    opened = open_disk(config, OsDisk(), lambda: next(numbers))
    opened.close()
    assert opened.refill is not None, "the others that have joined since have all of it"


def test_snapshot_that_the_log_had_not_followed_counts(tmp_path):
    installed(tmp_path / "data" / "n1", with_base=False)
    survivor = check_survivor(survivor_config(tmp_path))
    assert (survivor.last_index, survivor.last_term, survivor.ledger.digest) == (6, 3, state_after(6))


# Refusals


def refused(config, kind, words):
    path = Path(config.node.data_dir)
    before = files_in(path)
    with pytest.raises(kind, match=words):
        run(config, give_up=None, dry_run=False)
    assert files_in(path) == before


@pytest.mark.tools
def test_nothing_is_done_without_confirmation(config, capsys):
    refused(config, NotConfirmed, "add --give-up main")
    assert "may be lost    all writes acknowledged after entry 8" in capsys.readouterr().out
    assert run(config, give_up=None, dry_run=True) == 0
    assert (
        main(["force-new-cluster", "--give-up", "other", str(Path(config.node.data_dir).parents[1] / "n1.toml")]) == 2
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("last_write", "words"), [(6, ""), (8, "lacks the write that .* has in entry 8"), (9, "ends at entry 8, and .* 9")]
)
def test_survivor_that_lacks_the_last_write_of_its_archive_is_refused(tmp_path, config, last_write, words):
    archive = str(tmp_path / "archive")
    with open_bank(tmp_path / "others", backup=archive) as bank:
        bank.submit([legs.open("ann", floor=-100), legs.open("bob")])
        while bank.transfer("ann", "bob", 1).index < last_write:
            pass
    config = attrs.evolve(config, cluster=attrs.evolve(config.cluster, backed_up=archive))
    if words:
        refused(config, SurvivorUnusable, words)
    else:
        assert run(config, give_up="main", dry_run=False) == 0


def test_directory_that_is_not_whole_is_refused(config):
    path = Path(config.node.data_dir)
    segment = min((path / "wal").glob("*.wal"))
    flip(segment, 600 * 8)
    refused(config, SurvivorUnusable, "is damaged or incomplete: wal/.*use another survivor, or a backup")


def set_aside(path):
    """Do what a node does when it believes that it is an older copy."""
    with closing(open_data_dir(path, cluster_id=CLUSTER_ID)) as opened:
        set_log_aside(OsDisk(), path, opened.identity, tiny(), "n3 says so", state_is_void=False, copied=True)


def test_refusal_names_the_log_that_was_set_aside_and_the_manual_brings_it_back(config):
    path = Path(config.node.data_dir)
    set_aside(path)
    refused(config, SurvivorUnusable, r"wal/\*.damaged is a log that was set aside.* to entry 8 of term 3: before")
    section = (ROOT / "docs/operate/lost-disks.md").read_text().partition("### A log that was set aside")[2]
    commands = section.partition("```sh\n")[2].partition("```")[0]
    subprocess.run(["sh", "-ec", commands.replace("/var/lib/bankd/n1", str(path))], check=True)
    survivor = check_survivor(config)
    assert (survivor.ledger.digest, survivor.set_aside) == (state_after(8), "")


@pytest.mark.parametrize(
    ("last_index", "last_term", "is_named"), [(7, 3, True), (7, 9, True), (9, 2, True), (8, 3, False), (9, 4, False)]
)
def test_log_that_was_set_aside_is_named_if_it_has_a_later_entry_or_term(tmp_path, last_index, last_term, is_named):
    entries = final_entries(small_history())[:1] + [noop(index, last_term) for index in range(2, last_index + 1)]
    path = make(tmp_path / "data" / "n1", [[(vote(last_term), entries)]])
    for segment in make(tmp_path / "earlier", long_history()).glob("wal/*.wal"):
        segment.rename(path / "wal" / f"{segment.name}.damaged")
    assert ("to entry 8 of term 3" in check_survivor(survivor_config(tmp_path)).set_aside) is is_named


def test_damaged_log_that_was_set_aside_counts_up_to_its_damage(config):
    path = Path(config.node.data_dir)
    set_aside(path)
    flip(max(path.glob("wal/*.damaged")), 8)
    refused(config, SurvivorUnusable, "use another survivor")


def test_directory_that_is_not_there_is_not_made(tmp_path):
    with pytest.raises(FileUnusable):
        run(survivor_config(tmp_path), give_up="main", dry_run=False)
    assert not (tmp_path / "data").exists()


def with_members(path, *voters, address="127.0.0.1:1"):
    names = list(voters)
    body = encode_configuration(Configuration(frozenset(names)), dict.fromkeys(names, address))
    make(path, [*small_history(), [(None, [Entry(7, 3, EntryType.CONFIG, body)])]])


def test_node_that_was_removed_is_no_survivor(tmp_path):
    with_members(tmp_path / "data" / "n1", "n2", "n3")
    refused(survivor_config(tmp_path), SurvivorUnusable, "n1 was removed from its cluster")


def test_node_that_was_never_added_is_no_survivor(tmp_path):
    make(tmp_path / "data" / "n1", [])
    refused(survivor_config(tmp_path), SurvivorUnusable, "n1 was never added")


def test_only_voter_needs_no_force(tmp_path):
    with_members(tmp_path / "data" / "n1", "n1")
    refused(survivor_config(tmp_path), SurvivorUnusable, "start it with `bankd serve`")


@pytest.mark.parametrize("setting", ["bootstrap", "join"])
def test_member_that_has_moved_is_asked_at_its_configured_address(tmp_path, setting):
    with FakeServer(FakeBank(), node_id="n2", cluster_id=CLUSTER_ID) as other:
        with_members(tmp_path / "data" / "n1", "n1", "n2", "n3")
        config, values = survivor_config(tmp_path), {"bootstrap": {"n2": other.address}, "join": (other.address,)}
        config = attrs.evolve(config, cluster=attrs.evolve(config.cluster, **{setting: values[setting]}))
        refused(config, SurvivorUnusable, "the cluster still has a majority: n1 and n2")


def test_member_that_has_moved_is_asked_where_it_answered_last(tmp_path):
    with FakeServer(FakeBank(), node_id="n2", cluster_id=CLUSTER_ID) as other:
        with_members(tmp_path / "data" / "n1", "n1", "n2", "n3")
        PeerStarts(OsDisk(), tmp_path / "data" / "n1").note({"n2": Start(1, 1, 1)}, {"n2": other.address})
        refused(survivor_config(tmp_path), SurvivorUnusable, "the cluster still has a majority: n1 and n2")


def test_others_are_a_majority_unless_they_are_to_be_refilled_themselves(tmp_path):
    with FakeServer(FakeBank(), node_id="n2", cluster_id=CLUSTER_ID) as other:
        with_members(tmp_path / "data" / "n1", "n1", "n2", "n3", address=other.address)
        refused(
            survivor_config(tmp_path), SurvivorUnusable, "the cluster still has a majority: n1 and n2, which answer"
        )
        other.refilling = "its log was damaged"
        assert run(survivor_config(tmp_path), give_up=None, dry_run=True) == 0


# Interruptions


DIRECTORY = Path("n1")  # on a SimDisk


@attrs.frozen(eq=False)
class Case:
    """A survivor whose directory is on a simulated disk; `files` are what is in it."""

    survivor: Survivor
    config: Config
    files: dict[Path, bytes]

    def disk(self, seed=7):
        disk = new_disk(seed)
        disk.restore({DIRECTORY / name: data for name, data in self.files.items()})
        return disk

    def begin(self, disk):
        """As the command does it."""
        numbers = count(100)
        lock = disk.lock(DIRECTORY)
        finish_replacement(disk, DIRECTORY)
        create_cluster(self.survivor, self.config, disk, lambda: next(numbers))
        lock.close()

    def is_new(self, disk):
        """Open the directory as a node does: it must be the old one, as it was, or the new one,
        with the old one next to it.
        """
        data_dir = open_data_dir(DIRECTORY, disk, cluster_id=CLUSTER_ID, directory_id=5, options=tiny())
        is_new = data_dir.identity != self.survivor.identity
        former = DIRECTORY / f"former-{CLUSTER_ID:016x}"
        kept = {
            path.relative_to(former if is_new else DIRECTORY): data
            for path, data in disk.copy().items()
            if path.is_relative_to(former) == is_new
        }
        if not is_new:
            kept.pop(Path("LOCK"), None)
        assert kept == self.files
        if is_new:
            store = SnapshotStore.open(disk, data_dir.snapshot_dir, data_dir.identity.cluster_id)
            reader = store.open_snapshot(store.snapshots[0])
            assert read_state(reader).ledger.digest == self.survivor.ledger.digest
            _, recovered = Wal.open(disk, data_dir.wal_dir, data_dir.identity, tiny(), reader.header.index)
            assert (recovered.last_index, recovered.hard_state.term) == (BASE_INDEX, 3)
        assert "next" not in disk.listdir(DIRECTORY)
        return is_new


@pytest.fixture
def case(config):
    path = Path(config.node.data_dir)
    on_disk = attrs.evolve(config, node=attrs.evolve(config.node, data_dir=str(DIRECTORY)))
    return Case(check_survivor(config), on_disk, files_in(path))


@pytest.mark.nightly
@pytest.mark.seeds
def test_power_lost_at_every_operation_leaves_the_old_directory_or_the_new_one(case):
    found = []
    for stopped in every_interruption(case.disk, case.begin):
        for disk in every_power_loss(stopped):
            found.append(case.is_new(disk))
            disk.lose_power(lambda: False)
            assert case.is_new(disk) == found[-1], "what a start has found is durable"
    assert 0 < sum(found) < len(found)


@pytest.mark.nightly
@pytest.mark.seeds
def test_process_killed_while_it_completes_what_was_interrupted(case):
    for stopped in every_interruption(case.disk, case.begin):

        def begin(seed, stopped=stopped):
            disk = stopped(seed)
            disk.end_process()
            return disk

        for again in islice(every_interruption(begin, case.is_new), 0, None, 2):
            disk = again(7)
            disk.lose_power()
            case.is_new(disk)


@pytest.mark.slow
def test_dry_run_leaves_to_the_next_start_what_was_interrupted(case, config):
    halfway = (stopped(7).copy() for stopped in every_interruption(case.disk, case.begin))
    files = next(files for files in halfway if DIRECTORY / "next" / "META" in files)
    path = Path(config.node.data_dir)
    for name, data in files.items():
        place = path / name.relative_to(DIRECTORY)
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_bytes(data)
    before = files_in(path)
    with pytest.raises(DataDirUnusable, match="the next `bankd serve` finishes it"):
        run(config, give_up=None, dry_run=True)
    assert files_in(path) == before


@pytest.mark.seeds
@pytest.mark.parametrize("failure", [DiskFailed("EIO"), DiskFull("ENOSPC")], ids=["failed", "full"])
def test_disk_that_fails_at_any_operation_leaves_one_of_the_two(case, failure):
    outcomes = [case.is_new(disk) for disk in every_failure(case.disk, case.begin, failure)]
    assert len(outcomes) > 60
