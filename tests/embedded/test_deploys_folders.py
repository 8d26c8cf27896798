"""`open_bank(folder, backup=archive)` brings a missing or outdated folder up to date, and never loses a write."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import anyio
import pytest

from bankd import Stale, open_bank, open_bank_async
from bankd.backup import Archive
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.embedded import fetching
from bankd.errors import ArchiveForeign, ArchiveUnreachable, BankReplaced, DataDirUnusable, NodeError, Unavailable
from bankd.shipper import bases, succession
from bankd.storage.archive.location import open_catalog
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.file_names import FETCHED, HISTORY, META
from bankd.storage.files.shipper_files import note_served
from bankd.storage.install_data_dir import read_identity
from bankd.storage.replica.jobs import run_steps
from tests.embedded.deploys import files_of, for_each_kind, paid_ids
from tests.embedded.deploys import instances as instances
from tests.embedded.deploys import kind as kind
from tests.embedded.helpers import on_both_loops, waiting
from tests.shipper.harness import HOUR_S, pay
from tests.waiting import GIVE_UP_S, wait_until

NOT_WAITING = {"backup_wait": False, "backup_interval_s": HOUR_S}
long = pytest.mark.faults


def ids_in_folder(folder):
    with open_bank(folder, backup_wait=False, timeout_s=GIVE_UP_S) as bank:
        return paid_ids(bank)


def newest_base(archive):
    with open_catalog(archive) as catalog:
        return max(run_steps(catalog.survey())[0][-1].bases)


@pytest.fixture
def frequent_bases(monkeypatch):
    for module in bases, succession:
        monkeypatch.setattr(module, "INSTANCE_OBJECTS", 5)


def pay_until_new_base(instances, name):
    """Run an instance until it has stored a base of its own, and return the ids of its payments."""
    bank = instances.start(name)
    tx_ids = [f"{name} {number}" for number in range(12)]
    first_index, *_ = [pay(bank, tx_id) for tx_id in tx_ids]
    wait_until("a base is stored", lambda: newest_base(instances.archive) > first_index)
    instances.close(name)
    return tx_ids


# A missing folder


@long
@for_each_kind
def test_missing_folder_continues_the_bank_with_its_cluster_id_and_its_indexes(instances):
    index = pay(instances.start_first(), "first")
    instances.close("old")
    new = instances.start("new", create=False)
    assert pay(new, "first") == index < pay(new, "second")
    assert len({read_identity(OsDisk(), instances.place / name).cluster_id for name in ("old", "new")}) == 1
    assert not (instances.place / "new" / FETCHED).exists()
    instances.assert_archive_has("first", "second")


@for_each_kind
def test_create_false_refuses_if_neither_the_folder_nor_the_archive_has_a_bank(instances):
    with pytest.raises(DataDirUnusable):
        instances.start("new", create=False)
    assert not (instances.place / "new").exists()


def test_missing_folder_is_refused_while_the_store_is_down(instances):
    instances.start_first()
    instances.cut_off.add("new")
    with pytest.raises(ArchiveUnreachable):
        instances.start("new")
    assert not (instances.place / "new").exists()


def test_missing_folder_is_not_fetched_for_an_opening_that_does_not_wait(instances):
    instances.start_first()
    instances.close("old")
    with pytest.raises(ArchiveForeign, match="bankd restore"):
        instances.start("new", **NOT_WAITING)


def test_folder_with_other_files_is_refused_and_not_changed(instances):
    instances.start_first()
    (folder := instances.place / "new").mkdir()
    (folder / "thesis.txt").write_text("mine")
    with pytest.raises(DataDirUnusable):
        instances.start("new")
    assert files_of(folder) == {folder / "thesis.txt": b"mine"}


@pytest.mark.nightly
@long
def test_workers_that_open_one_missing_folder_at_once_fetch_it_once(instances, monkeypatch):
    instances.start_first()
    instances.close("old")
    copies, copy = [], fetching.Fetcher._copy
    monkeypatch.setattr(fetching.Fetcher, "_copy", lambda *arguments: (copies.append(1), copy(*arguments))[1])
    all_open = threading.Barrier(4, timeout=GIVE_UP_S)

    def work(_):
        with waiting(instances.place / "new", instances.archive, shared=True, create=False) as bank:
            all_open.wait()
            pay(bank, "second")
            all_open.wait()

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(work, range(4)))
    assert len(copies) == 1
    instances.assert_archive_has("first", "second")


def test_worker_leaves_its_copy_alone_while_the_node_of_another_worker_installs_it(instances, monkeypatch):
    instances.start_first()
    folder, fetch = instances.place / "new", fetching.Fetcher.fetch

    def fetch_and_let_another_worker_move_meta(*arguments, **options):
        fetch(*arguments, **options)
        (folder / FETCHED / META).rename(folder / META)

    def stop(_node):
        raise KeyboardInterrupt

    monkeypatch.setattr(fetching.Fetcher, "fetch", fetch_and_let_another_worker_move_meta)
    monkeypatch.setattr("bankd.embedded.node.EmbeddedNode.open", stop)
    with pytest.raises(KeyboardInterrupt):
        instances.start("new")
    assert (folder / FETCHED).exists()  # That node is about to remove it, and would fail if it were gone.


@long
@on_both_loops
@pytest.mark.nightly
def test_opening_that_is_cancelled_while_it_fetches_starts_nothing_and_can_be_repeated(instances, monkeypatch, backend):
    instances.start_first()
    instances.close("old")
    before = files_of(instances.archive)
    has_begun, may_go_on, copy = threading.Event(), threading.Event(), fetching.Fetcher._copy

    def slow_copy(*arguments):
        has_begun.set()
        may_go_on.wait(GIVE_UP_S)
        return copy(*arguments)

    async def open_and_cancel():
        bank = waiting(instances.place / "new", instances.archive, open_bank_async)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(bank.open)
            await anyio.to_thread.run_sync(has_begun.wait, GIVE_UP_S)
            tasks.cancel_scope.cancel()
        may_go_on.set()

    monkeypatch.setattr(fetching.Fetcher, "_copy", slow_copy)
    anyio.run(open_and_cancel, backend=backend)
    assert files_of(instances.archive) == before
    instances.run("new", "second")
    instances.assert_archive_has("first", "second")


@long
@pytest.mark.nightly
def test_bank_with_history_files_is_fetched_into_a_missing_and_into_an_outdated_folder(instances, folder_with_history):
    old = instances.start(folder_with_history.name)
    oldest = old.list_transfers("shop", limit=1).transfers[0]
    instances.pay_in_vain(folder_with_history.name, old, "unshipped")
    instances.kill(folder_with_history.name)
    for name in "new", folder_with_history.name:
        bank = instances.start(name)
        assert any((instances.place / name / HISTORY).iterdir())
        assert bank.transfer("rich", "shop", 1, tx_id=oldest.tx_id).repeated
        assert bank.get_balance("shop").balance == FILE_ROWS
        pay(bank, name)
        instances.close(name)
    instances.assert_archive_has("new", folder_with_history.name)


# An outdated folder


@long
@for_each_kind
@pytest.mark.parametrize("ending", ["close", "kill"])
@pytest.mark.nightly
def test_folder_that_is_behind_catches_up(instances, ending):
    instances.start_first()
    getattr(instances, ending)("old")
    instances.run("new", "second")
    old = instances.start("old", create=False)
    assert paid_ids(old, read=Stale()) == ["first", "second"]
    pay(old, "third")
    instances.assert_archive_has("first", "second", "third")


@long
@for_each_kind
def test_folder_loses_an_entry_that_it_never_acknowledged_if_another_instance_has_gone_on(instances):
    instances.pay_in_vain("old", instances.start_first(), "unshipped")
    instances.kill("old")
    instances.run("new", "second")
    old = instances.start("old")
    assert paid_ids(old, read=Stale()) == ["first", "second"]
    assert not old.transfer("ann", "bob", 1, tx_id="unshipped").repeated
    assert not (instances.place / "old" / FETCHED).exists()
    instances.assert_archive_has("first", "second", "unshipped")


@long
@pytest.mark.nightly
def test_folder_ships_an_entry_that_it_never_acknowledged_if_no_other_instance_has_gone_on(instances):
    instances.pay_in_vain("old", instances.start_first(), "unshipped")
    instances.kill("old")
    assert instances.start("old").transfer("ann", "bob", 1, tx_id="unshipped").repeated
    instances.assert_archive_has("first", "unshipped")


@long
@for_each_kind
@pytest.mark.parametrize("is_pruned", [False, True], ids=["far behind", "pruned"])
@pytest.mark.nightly
def test_folder_that_is_far_behind_is_fetched_again(instances, frequent_bases, is_pruned):
    instances.start_first()
    instances.close("old")
    tx_ids = pay_until_new_base(instances, "new") + pay_until_new_base(instances, "newer")
    if is_pruned:
        Archive(instances.archive).prune(keep=timedelta(milliseconds=1))
    old = instances.start("old")
    assert paid_ids(old, read=Stale()) == ["first", *tx_ids]
    pay(old, "last")
    instances.assert_archive_has("first", *tx_ids, "last")


@pytest.mark.nightly
@long
@for_each_kind
def test_folder_that_a_restore_has_replaced_gets_the_restored_bank(instances):
    instances.start_first()
    instances.close("old")
    Archive(instances.archive).restore(instances.place / "new")
    instances.run("new", "second")
    old = instances.start("old")
    assert paid_ids(old, read=Stale()) == ["first", "second"]
    pay(old, "third")
    instances.assert_archive_has("first", "second", "third", timelines=2)


@long
@pytest.mark.nightly
@pytest.mark.parametrize("is_restored", [False, True], ids=["continued", "restored"])
def test_workers_that_open_one_outdated_folder_at_once_all_get_the_new_bank(instances, is_restored):
    instances.pay_in_vain("old", instances.start_first(), "unshipped")
    instances.kill("old")
    if is_restored:
        Archive(instances.archive).restore(instances.place / "new")
    instances.run("new", "second")

    def work(_):
        with waiting(instances.place / "old", instances.archive, shared=True, create=False) as bank:
            pay(bank, "third")

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(work, range(4)))
    instances.assert_archive_has("first", "second", "third", timelines=1 + is_restored)


# A folder with acknowledged writes that the archive lacks


def assert_is_kept(instances, *tx_ids):
    """The old folder must keep its payments. If it opens, as one side of a fork does, it must not answer."""
    for _ in range(2):  # The first try leaves notes.
        with pytest.raises((NodeError, Unavailable), match=r"(?i)fork|replaced|out of date"):
            paid_ids(instances.start("old"))
        instances.close("old")
    assert ids_in_folder(instances.place / "old") == list(tx_ids)


@long
@for_each_kind
@pytest.mark.parametrize("options", [NOT_WAITING, {"backup": None, "backup_wait": False}], ids=["archive", "none"])
def test_write_that_did_not_wait_is_never_overwritten(instances, options):
    instances.start_first()
    instances.close("old")
    instances.cut_off.add("old")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("bankd.embedded.backup.OPEN_S", 0.0)
        pay(instances.start("old", **options), "only here")
    instances.kill("old")
    instances.run("new", "second")
    assert_is_kept(instances, "first", "only here")
    instances.assert_archive_has("first", "second")


@long
@pytest.mark.nightly
def test_write_of_a_worker_that_did_not_wait_in_a_shared_folder_is_never_overwritten(instances):
    instances.start_first(shared=True)
    instances.cut_off.add("old")
    with open_bank(instances.place / "old", shared=True, backup_wait=False, timeout_s=GIVE_UP_S) as hasty:
        pay(hasty, "only here")
    instances.kill("old")
    instances.run("new", "second")
    assert_is_kept(instances, "first", "only here")


@long
@pytest.mark.parametrize("case", ["continued", "restored", "far behind", "pruned"])
def test_write_that_an_older_copy_of_the_archive_lacks_is_never_overwritten(instances, frequent_bases, case):
    instances.start_first()
    instances.close("old")
    shutil.copytree(instances.archive, instances.place / "older copy")
    instances.run("old", "only here")
    shutil.rmtree(instances.archive)
    (instances.place / "older copy").rename(instances.archive)
    if case == "restored":
        Archive(instances.archive).restore(instances.place / "new")
    instances.run("new", "second", "third")
    if case in ("far behind", "pruned"):
        pay_until_new_base(instances, "new"), pay_until_new_base(instances, "newer")
    if case == "pruned":
        Archive(instances.archive).prune(keep=timedelta(milliseconds=1))
    assert_is_kept(instances, "first", "only here")


@long
@pytest.mark.parametrize("case", ["power loss", "served and continued"])
def test_write_that_neither_the_archive_nor_the_notes_know_is_never_overwritten(instances, case):
    instances.start_first()
    instances.close("old")
    shutil.copytree(instances.archive, instances.place / "older copy")
    [position] = (instances.place / "old").glob("*.position")
    outdated = position.read_bytes()
    pay(old := instances.start("old"), "only here")
    old.cluster.snapshot()
    instances.close("old")
    position.write_bytes(outdated)
    shutil.rmtree(instances.archive)
    (instances.place / "older copy").rename(instances.archive)
    if case == "power loss":
        assert paid_ids(instances.start("old")) == ["first", "only here"]
    else:
        note_served(position.with_suffix(""), 1)
        instances.run("new", "second")
        assert_is_kept(instances, "first", "only here")


@long
@pytest.mark.nightly
def test_write_that_a_restore_of_an_earlier_moment_has_undone_stays_in_its_folder(instances):
    old = instances.start_first()
    index = pay(old, "first")
    pay(old, "undone")
    instances.close("old")
    Archive(instances.archive).restore(instances.place / "new", index=index)
    instances.run("new", "second")
    assert paid_ids(instances.start("newer")) == ["first", "second"]
    try:
        ids = paid_ids(instances.start("old"))
    except BankReplaced:
        assert ids_in_folder(instances.place / "old") == ["first", "undone"]
    else:  # The archive still has the write, in its first timeline.
        assert ids == ["first", "second"]
        Archive(instances.archive).restore(instances.place / "undone", timeline=1)
        assert ids_in_folder(instances.place / "undone") == ["first", "undone"]


# A last writer that did not wait


@long
@for_each_kind
@pytest.mark.parametrize("name", ["missing", "old"])
def test_start_after_a_killed_bank_that_did_not_wait_is_refused(instances, name):
    instances.start_first()
    instances.close("old")
    instances.run("hasty", "second")
    pay(hasty := instances.start("hasty", **NOT_WAITING), "third")
    hasty.backup.wait()
    instances.kill("hasty")
    before = files_of(instances.archive)
    with pytest.raises((ArchiveForeign, BankReplaced), match="bankd restore"):
        instances.start(name)
    assert files_of(instances.archive) == before
    assert not (instances.place / "missing").exists()
    assert ids_in_folder(instances.place / "old") == ["first"]


@long
@pytest.mark.parametrize("name", ["missing", "old"])
@pytest.mark.nightly
def test_start_after_a_closed_bank_that_did_not_wait_continues_it(instances, name):
    instances.start_first()
    instances.close("old")
    instances.run("hasty", "second")
    instances.run("hasty", "third", **NOT_WAITING)
    instances.run(name, "fourth")
    instances.assert_archive_has("first", "second", "third", "fourth")


@long
@pytest.mark.nightly
def test_start_beside_a_bank_that_has_closed_and_runs_again_without_waiting_is_refused(instances):
    instances.start_first(**NOT_WAITING)
    instances.close("old")
    instances.start("old", **NOT_WAITING).backup.wait()
    with pytest.raises(ArchiveForeign, match="bankd restore"):
        instances.start("new")
