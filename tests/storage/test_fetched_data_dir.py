"""Installing a copy that was fetched from the archive: a start finds the old bank or the new one, whatever happens."""

from contextlib import closing
from pathlib import Path

import attrs
import pytest

from bankd.errors import DiskFailed, DiskFull
from bankd.storage.fetched_data_dir import coming_identity, install_fetched
from bankd.storage.files.file_names import FETCHED, HISTORY, META, PEERS, REPLACED, SHIPPER, SNAPSHOTS
from bankd.storage.install_data_dir import create_data_dir
from bankd.storage.log.wal import Wal
from tests.markers import marked
from tests.storage.crashes import every_failure, every_interruption, every_power_loss
from tests.storage.histories import IDENTITY, append, entry, new_disk, open_data_dir, tiny, write_all

FOLDER = Path("bank")
RESTORED = attrs.evolve(IDENTITY, cluster_id=8, directory_id=2, id_given=True)
NOTE = f"{SHIPPER}-1234.position"
OLD_STARTS = 3
# The identities of the old bank and of the copy.
CASES = {"missing": (None, IDENTITY), "outdated": (IDENTITY, IDENTITY), "replaced by a restore": (IDENTITY, RESTORED)}
for_each_case = pytest.mark.parametrize("case", CASES)


def write_file(disk, path, content):
    with closing(disk.create(path)) as file:
        file.pwrite(content, 0)
        file.sync()
    disk.fsync_dir(path.parent)


def make_bank(disk, path, identity, mark, starts=1):
    """Make a data directory in which each file has this mark, in its name or in its content."""

    def fill(wal_dir, _snapshot_dir):
        disk.mkdir(wal_dir)
        Wal.create(disk, wal_dir, identity, tiny())
        for index in range(1, starts + 1):
            wal, _ = Wal.open(disk, wal_dir, identity, tiny())
            write_all(wal, [append(entry(index, body=mark))])
            wal.close()
        for directory in SNAPSHOTS, HISTORY:
            disk.mkdir(path / directory)
            write_file(disk, path / directory / mark.decode(), mark)
        write_file(disk, path / NOTE, mark)
        if mark == b"old":
            write_file(disk, path / PEERS, mark)
            write_file(disk, path / REPLACED, mark)

    create_data_dir(disk, path, identity, fill)


def with_old_bank(case, seed=7):
    disk = new_disk(seed)
    disk.mkdir(FOLDER)
    disk.fsync_dir(FOLDER.parent)
    if (identity := CASES[case][0]) is not None:
        make_bank(disk, FOLDER, identity, b"old", OLD_STARTS)
    return disk


def with_copy(case, seed=7):
    make_bank(disk := with_old_bank(case, seed), FOLDER / FETCHED, CASES[case][1], b"new")
    return disk


def open_folder(disk):
    return open_data_dir(FOLDER, disk, cluster_id=coming_identity(disk, FOLDER).cluster_id)


def install(disk):
    if META in disk.listdir(FOLDER):
        install_fetched(disk, FOLDER)
    else:
        open_folder(disk).close()


def start(disk, case):
    """Start a node, and return the mark of its bank. It must have all files of that bank, and none of the other."""
    with closing(open_folder(disk)) as data_dir:
        wal, recovered = Wal.open(disk, data_dir.wal_dir, data_dir.identity, tiny())
        wal.close()
    [mark] = {one.body for one in recovered.entries}
    is_old, names = mark == b"old", disk.listdir(FOLDER)
    assert data_dir.identity == CASES[case][not is_old]
    assert len(recovered.entries) == (OLD_STARTS if is_old else 1)
    assert recovered.starts.boots > (OLD_STARTS if CASES[case][0] else 0)
    assert disk.listdir(FOLDER / SNAPSHOTS) == disk.listdir(FOLDER / HISTORY) == [mark.decode()]
    assert disk.copy()[FOLDER / NOTE] == mark
    assert (PEERS in names, REPLACED in names) == (is_old, is_old)
    return mark.decode()


def marks_of(case):
    return {"new"} if case == "missing" else {"old", "new"}


@for_each_case
def test_installed_copy_is_durable_and_leaves_nothing_behind(case):
    install(disk := with_copy(case))
    disk.lose_power(lambda: False)
    assert start(disk, case) == "new"
    assert FETCHED not in disk.listdir(FOLDER)


def test_start_ignores_a_copy_that_was_left_beside_a_bank():
    assert start(with_copy("outdated"), "outdated") == "old"


def test_copy_that_is_incomplete_is_not_installed():
    disk = with_copy("outdated")
    disk.unlink(FOLDER / FETCHED / META)
    install(disk)
    assert start(disk, "outdated") == "old"


@pytest.mark.parametrize("case", ["outdated", *marked(pytest.mark.seeds, ["missing", "replaced by a restore"])])
def test_start_after_a_kill_at_any_step_finds_one_whole_bank(case):
    marks = []
    for stopped in every_interruption(lambda seed: with_copy(case, seed), install):
        (disk := stopped(0)).end_process()
        marks.append(start(disk, case))
    assert set(marks) == marks_of(case)
    assert marks == sorted(marks, reverse=True)  # One step decides.


@pytest.mark.seeds
@for_each_case
def test_start_after_a_power_loss_at_any_step_finds_one_whole_bank(case):
    marks = set()
    for stopped in every_interruption(lambda seed: with_copy(case, seed), install):
        marks.update(start(disk, case) for disk in every_power_loss(stopped))
    assert marks == marks_of(case)


@pytest.mark.seeds
@pytest.mark.nightly
@for_each_case
def test_power_loss_after_a_kill_and_a_start_does_not_bring_the_other_bank_back(case):
    for stopped in every_interruption(lambda seed: with_copy(case, seed), install):
        (disk := stopped(0)).end_process()
        mark = start(disk, case)
        disk.lose_power(lambda: False)
        assert start(disk, case) == mark


@pytest.mark.seeds
@pytest.mark.nightly
@for_each_case
def test_start_that_continues_a_killed_installation_may_lose_power_at_any_step(case):
    for first_stop in every_interruption(lambda seed: with_copy(case, seed), install):
        (killed := first_stop(0)).end_process()

        def after_kill(seed, killed=killed):
            (disk := new_disk(seed)).imitate(killed)
            return disk

        for stopped in every_interruption(after_kill, lambda disk: open_folder(disk).close()):
            for seed in range(3):
                (disk := stopped(seed)).lose_power()
                assert start(disk, case) in marks_of(case)


@for_each_case
@pytest.mark.parametrize("error", marked(pytest.mark.seeds, [DiskFailed("input/output error"), DiskFull("no space")]))
def test_start_after_a_failure_of_the_disk_at_any_step_finds_one_whole_bank(case, error):
    failed = every_failure(lambda seed: with_copy(case, seed), install, error)
    assert {start(disk, case) for disk in failed} == marks_of(case)
