"""A snapshot with history files goes as one stream to followers and into backups.

Who has some of the files gets only the others.
"""

from contextlib import suppress
from functools import partial
from itertools import pairwise
from random import Random

import pytest

from bankd.backup.new_cluster import restore
from bankd.core.ledger.queries import ChangePosition, GetTransfer, ListChanges, ListTransfers
from bankd.core.ledger.spilled import RowsWanted
from bankd.core.raft.ready import ChunkWanted
from bankd.core.replica.effects import Effects, SnapshotDue
from bankd.core.replica.events import ChunkRead, HistoryRead, SnapshotReceived
from bankd.core.versions import CLUSTER_VERSION_NEWEST as NEWEST
from bankd.errors import DataDirForeign, DiskFailed, Exit
from bankd.recovery.force_new_cluster import check_survivor, create_cluster
from bankd.recovery.inspect import run_snapshots
from bankd.recovery.verify import verify
from bankd.shipper.nodes import fetch_history_file
from bankd.storage.files.disk import OsDisk
from bankd.storage.history.reader import HistoryUnreadable
from bankd.storage.replica import files, history_reads
from bankd.storage.replica.backup_folder import BackupFolder
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.jobs import SnapshotEvent, next_step, run_steps
from bankd.storage.snapshots.store import SnapshotStore
from tests.core.ledger.bank import Bank, create
from tests.core.ledger.traffic import Traffic
from tests.storage.histories import open_data_dir
from tests.storage.replica.nodes import FILE_ROWS, MEMBERS, Node, bank_after, config_of, newest
from tests.storage.snapshots.samples import CLUSTER

pytestmark = pytest.mark.slow


@pytest.fixture
def traffic():
    return Traffic(Random(3))


@pytest.fixture
def bank(traffic):
    return bank_after(traffic)


def delete_index(directory):
    for segment in directory.glob("hist/*.ids"):
        segment.unlink()


def names(directory):
    return sorted(path.name for path in directory.iterdir() if path.suffix != ".ids")


def test_follower_is_sent_only_the_history_files_that_it_lacks(tmp_path, bank, traffic):
    leader, follower = Node(tmp_path / "n1"), Node(tmp_path / "n2")
    first = leader.take(bank.ledger)
    assert leader.send(follower) == first.size_bytes
    for _ in range(6):
        bank.apply(*traffic.commands())
    second = leader.take(bank.ledger)
    assert second.size_bytes > first.size_bytes
    assert leader.send(follower) < second.size_bytes - first.size_bytes // 2
    assert names(tmp_path / "n1" / "hist") == names(tmp_path / "n2" / "hist")
    received = follower.posted[-1]
    assert isinstance(received, SnapshotReceived)
    assert received.ledger.digest == bank.ledger.digest
    assert received.ledger.transfer_count == bank.ledger.transfer_count


def test_follower_takes_no_damaged_history_file_for_one_that_it_need_not_receive(tmp_path, bank, traffic):
    leader, follower = Node(tmp_path / "n1"), Node(tmp_path / "n2")
    leader.take(bank.ledger)
    leader.send(follower)
    rows = next((tmp_path / "n2" / "hist").glob("*.rows"))
    sound = rows.read_bytes()
    rows.write_bytes(sound[:-60] + bytes(60))
    delete_index(tmp_path / "n2")  # with it, it would begin without the file, and fetch that later
    bank.apply(*traffic.commands())
    leader.take(bank.ledger)
    restarted = Node(tmp_path / "n2")
    assert not leader.deliver(restarted)
    assert leader.deliver(restarted)
    assert rows.read_bytes() == sound


def test_older_snapshot_of_the_leader_takes_no_history_file_from_a_later_state(tmp_path, bank):
    leader, follower = Node(tmp_path / "n1"), Node(tmp_path / "n2")
    leader.take(bank.ledger)
    same = Traffic(Random(3))
    later = bank_after(same)
    for _ in range(6):
        later.apply(*same.commands())
    follower.take(later.ledger)
    files = names(tmp_path / "n2" / "hist")
    assert len(files) > len(names(tmp_path / "n1" / "hist"))
    follower.store.mark_damaged(follower.store.snapshots[0], "found so")
    leader.send(follower)
    assert names(tmp_path / "n2" / "hist") == files
    assert len(follower.manager.history._files) == len(files)


def test_a_damaged_history_file_is_named_and_nothing_else_is_given_up(tmp_path, bank):
    node = Node(tmp_path / "n1")
    snapshot = node.take(bank.ledger)
    damaged = min((tmp_path / "n1" / "hist").glob("*.rows"))
    sound = damaged.read_bytes()
    damaged.write_bytes(sound[:60] + bytes([sound[60] ^ 1]) + sound[61:])
    wanted = bank.ledger.read(GetTransfer("t1"))
    node.manager.handle_effects(Effects(wanted=(wanted,)))
    run_steps(node.manager.history.reading_rows.next_work())
    begin = snapshot.size_bytes - sum(file.size_bytes for file in node.store.newest_files)
    for _ in range(2):
        node.manager.handle_effects(Effects(chunks_wanted=(ChunkWanted("n2", snapshot, begin),)))
        run_steps(node.manager.sending.next_work())
    unread = ChunkRead(ChunkWanted("n2", snapshot, begin), None, lacks_history=True)
    assert node.posted == [HistoryRead(wanted, None), unread, unread]
    assert node.logged == [SnapshotEvent.HISTORY_DAMAGED], "once"
    assert node.store.snapshots == (snapshot,), "another one would list the same file"
    assert list(node.manager.history.unusable) == [damaged.name]
    damaged.write_bytes(sound)
    node.check_history()
    assert node.manager.history.unusable == {}


def test_a_history_file_that_cannot_be_read_for_a_moment_counts_again_when_it_can(tmp_path, bank, monkeypatch):
    node = Node(tmp_path / "n1")
    node.take(bank.ledger)

    def refuse(self, path):
        raise DiskFailed(f"{path}: open failed: Too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(OsDisk, "open", refuse)
        patch.setattr(OsDisk, "open_briefly", refuse)
        node.check_history()
    assert node.logged == [SnapshotEvent.HISTORY_UNREADABLE, SnapshotEvent.INDEX_DAMAGED]
    assert len(node.manager.history.unusable) == 1
    node.check_history()
    assert node.manager.history.unusable == {}


def test_a_merge_of_the_index_that_cannot_open_a_file_is_left_for_later(tmp_path, bank, monkeypatch):
    node = Node(tmp_path / "n1")
    node.take(bank.ledger)

    def refuse(self, path):
        raise DiskFailed(f"{path}: create failed: Too many open files")

    monkeypatch.setattr(OsDisk, "create", refuse)
    run_steps(node.manager.history.tidying.next_work())
    assert node.logged == [SnapshotEvent.INDEX_NOT_TIDIED]


def test_rows_for_an_entry_are_read_before_the_pages_that_clients_asked_for_earlier(tmp_path, bank, monkeypatch):
    monkeypatch.setattr(history_reads, "PAGE_BLOCKS_STEP", 1)
    node = Node(tmp_path / "n1")
    node.take(bank.ledger)
    pages = [bank.ledger.read(ListTransfers("a", limit=limit)) for limit in (10, 20, 30)]
    node.manager.handle_effects(Effects(wanted=(*pages, bank.ledger.read(GetTransfer("t1")))))
    works = [work for queue in node.manager.job_queues if (work := queue.next_work()) is not None]
    while not node.posted:
        for work in works:
            with suppress(StopIteration):
                (next_step(work) or int)()
    assert isinstance(node.posted[0].wanted, RowsWanted)


def test_a_short_page_does_not_wait_for_the_end_of_a_scan(tmp_path, bank, monkeypatch):
    monkeypatch.setattr(history_reads, "BLOCKS_STEP", 1)
    node = Node(tmp_path / "n1")
    node.take(bank.ledger)
    scan, page = map(bank.ledger.read, (ListTransfers(text="tulips"), ListTransfers("a", limit=1)))
    node.manager.handle_effects(Effects(wanted=(scan, page)))
    while (work := node.manager.history.reading_pages.next_work()) is not None:
        run_steps(work)
    assert [read.wanted for read in node.posted] == [page, scan]


def test_a_page_of_changes_is_read_a_few_blocks_at_a_time(tmp_path, bank, monkeypatch):
    """Entries that need old transfers wait for each such step."""
    monkeypatch.setattr(history_reads, "BLOCKS_STEP", 1)
    monkeypatch.setattr(history_reads, "PAGE_BLOCKS_STEP", 1)
    monkeypatch.setattr(history_reads, "ROWS_MAX", FILE_ROWS)  # each of these files is one block
    node = Node(tmp_path / "n1")
    node.take(bank.ledger)
    wanted = bank.ledger.read(ListChanges(ChangePosition(1, 0)))
    found = HistoryFiles(node.store.history, node.store.newest_files)
    work, read = read_history(found, wanted), [0]
    with suppress(StopIteration):
        while True:
            next_step(work)()
            read.append(found.blocks_read)
    assert read[-1] > 10
    assert max(after - before for before, after in pairwise(read)) <= 2


def test_backup_in_one_file_has_everything_and_any_damage_is_found(tmp_path, bank):
    node, data = Node(tmp_path / "n1"), bytearray()
    snapshot = node.take(bank.ledger)
    node.fetch([])(0, snapshot.size_bytes, data.extend)
    path = tmp_path / "bank.snap"
    path.write_bytes(data)
    found = files.verify(path)
    assert (found.damage, found.size_bytes) == (None, snapshot.size_bytes)
    assert found.content.transfers == bank.ledger.transfer_count > 4 * FILE_ROWS
    for at in (0, 100, len(data) // 3, len(data) // 2, len(data) - 1):
        path.write_bytes(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])
        assert files.verify(path).damage is not None, at
    path.write_bytes(data[:-5])
    assert files.verify(path).damage is not None


def test_each_backup_in_a_folder_adds_only_the_new_history_files(tmp_path, bank, traffic):
    node, folder = Node(tmp_path / "n1"), BackupFolder(tmp_path / "backups")
    folder.path.mkdir()
    asked = [[], []]
    for sent in asked:
        snapshot = node.take(bank.ledger)
        backup = folder.fetch(snapshot.size_bytes, node.fetch(sent), partial(fetch_history_file, node.fetch(sent)))
        backup.draft.publish(backup.name)
        assert files.verify(folder.path / backup.name).damage is None
        last = snapshot
        for _ in range(6):
            bank.apply(*traffic.commands())
    assert sum(asked[0]) < last.size_bytes
    assert sum(asked[1]) < last.size_bytes - sum(asked[0]) // 2
    assert names(folder.path) == sorted([*names(tmp_path / "n1" / "hist"), *names(tmp_path / "n1" / "snap")])
    next(folder.path.glob("*.rows")).unlink()
    assert "history file" in str(files.verify(folder.path / backup.name).damage)


def test_damaged_history_file_in_a_folder_is_fetched_again(tmp_path, bank):
    node, folder = Node(tmp_path / "n1"), BackupFolder(tmp_path / "backups")
    folder.path.mkdir()
    snapshot = node.take(bank.ledger)
    for _ in range(2):
        backup = folder.fetch(snapshot.size_bytes, node.fetch([]), partial(fetch_history_file, node.fetch([])))
        backup.draft.publish(backup.name)
        assert files.verify(folder.path / backup.name).damage is None
        rows = next(folder.path.glob("*.rows"))
        rows.write_bytes(rows.read_bytes()[:-60] + bytes(60))


@pytest.mark.parametrize("in_one_file", [True, False])
def test_backup_with_history_files_is_restored(tmp_path, bank, in_one_file):
    node, data = Node(tmp_path / "n1"), bytearray()
    snapshot = node.take(bank.ledger)
    path = next((tmp_path / "n1" / "snap").iterdir())
    if in_one_file:
        node.fetch([])(0, snapshot.size_bytes, data.extend)
        path = tmp_path / "bank.snap"
        path.write_bytes(data)
    config = config_of(tmp_path)
    backup = files.open_snapshot(path)
    restored = restore(backup, config, OsDisk(), iter(range(5, 99)).__next__)
    assert restored.transfers == bank.ledger.transfer_count
    report = verify(tmp_path / "new")
    assert (report.damages, report.ledger.digest) == ([], bank.ledger.digest)
    rows = next((tmp_path / "new" / "hist").glob("*.rows"))
    rows.write_bytes(rows.read_bytes()[:-60] + bytes(60))
    assert f"hist/{rows.name}" in [damage.file for damage in verify(tmp_path / "new").damages]


def test_new_cluster_of_a_survivor_keeps_its_history_files(tmp_path, bank):
    node = Node(tmp_path / "n1")
    node.take(bank.ledger)
    config = config_of(tmp_path)
    restore(
        files.open_snapshot(next((tmp_path / "n1" / "snap").iterdir())), config, OsDisk(), iter(range(5, 99)).__next__
    )
    create_cluster(check_survivor(config), config, OsDisk(), iter(range(100, 199)).__next__)
    report = verify(tmp_path / "new")
    assert (report.damages, report.ledger.digest) == ([], bank.ledger.digest)
    assert names(tmp_path / "new" / "hist") == names(tmp_path / "n1" / "hist")
    ids = [{path.name: path.read_bytes() for path in (tmp_path / at / "hist").glob("*.ids")} for at in ("n1", "new")]
    assert ids[0] == ids[1] != {}, "to make them again takes minutes"


@pytest.mark.parametrize(("kind", "again", "words"), [
    ("transfer", 12, "expected each transfer id once, not twice in rows [1, 12]"),
    ("transfer", 16, "expected a new id for each transfer, not again that of row 1"),
    ("request", 12, "expected each request id once, not twice in rows [1, 12]"),
])  # fmt: skip
def test_id_that_occurs_twice_is_found_in_a_backup(tmp_path, kind, again, words):
    bank, node = Bank(), Node(tmp_path / "n1")
    bank.apply(create("a", 100), create("b"))
    for number in range(17):
        bank.transfer(f"t{number}", "a", "b", 1)
        bank.apply(create("a", 1, f"t{number}"))
    rows = bank.ledger._transfers.index.ids if kind == "transfer" else bank.ledger._openings._ids
    rows[again] = "t1"
    due = SnapshotDue(bank.ledger.applied_index, 1, bank.ledger.last_time_ns, 0, MEMBERS, bank.ledger.freeze(), NEWEST)
    run_steps(node.manager._take(due))
    shown = []
    assert run_snapshots(next((tmp_path / "n1" / "snap").iterdir()), as_table=True, show=shown.append) == Exit.UNHEALTHY
    assert words in " ".join(shown[0].split())


def test_older_programs_are_refused_before_the_first_snapshot_that_lists_history_files(tmp_path, bank, monkeypatch):
    """They know no other snapshots than .snap, and would take the log for damaged."""
    open_data_dir(tmp_path / "n1").close()
    Node(tmp_path / "n1").take(bank.ledger)
    monkeypatch.setattr("bankd.storage.files.identity.FORMAT_WITH_HISTORY", 1)
    with pytest.raises(DataDirForeign, match="has format 2, this program knows 1: start a matching bankd"):
        open_data_dir(tmp_path / "n1")


def test_a_start_needs_a_history_file_or_its_ids(tmp_path, bank):
    """So one bad file costs no node its log."""
    node = Node(tmp_path / "n1")
    node.take(bank.ledger)
    lost = min((tmp_path / "n1" / "hist").glob("*.rows"))
    sound = lost.read_bytes()
    lost.unlink()
    with pytest.raises(HistoryUnreadable):
        list(node.store.history.check(node.store.newest_files[0]))
    again = Node(tmp_path / "n1")
    assert newest(again.store).state.ledger.digest == bank.ledger.digest
    again.check_history()
    assert list(again.manager.history.unusable) == [lost.name]
    lost.write_bytes(sound)  # from a backup
    again.check_history()
    assert again.manager.history.unusable == {}
    lost.unlink()
    delete_index(tmp_path / "n1")
    store = SnapshotStore.open(OsDisk(), tmp_path / "n1" / "snap", CLUSTER)
    assert newest(store) is None
    assert "expected a file of" in store.damaged[0].reason
