"""A folder that is not the bank takes no writes, until a person says that it is. The one real bank always opens."""

import re
import shutil
import threading
import time
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from unittest import mock

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.cli.main import main
from bankd.embedded import backup, make_node
from bankd.embedded.inbox import Inbox
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import ArchiveForked, BankReplaced, Exit, Unavailable
from bankd.storage.archive.folder_store import FolderStore
from bankd.storage.files.file_names import REPLACED
from tests.bankctl.harness import bankctl
from tests.shipper.harness import ends, not_waiting, opened, pay, run
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("patience")]


def second_of(folder, archive, how="copy"):
    run(folder, archive)
    second = folder.with_name("second")
    if how == "copy":
        shutil.copytree(folder, second)
    else:
        Archive(archive).restore(second)
    return second


def keep(folder, archive, *flags):
    return bankctl("--data", str(folder), "backup", "keep", archive, *flags)


def assert_refused(folder, archive, words="has been replaced"):
    with pytest.raises(BankReplaced, match=words):
        run(folder, archive)


def assert_outdated(folder, archive, words="has been replaced"):
    """The archive has all writes of the folder, so an opening that waits would bring it up to date instead."""
    with pytest.raises(BankReplaced, match=words):
        run(folder, archive, backup_wait=False)


def assert_only_reads(bank):
    with pytest.raises(Unavailable, match="backup keep") as refused:
        pay(bank)
    assert (refused.value.reason, refused.value.retryable) == ("BANK_REPLACED", False)
    assert bank.get_balance("bob").balance > 0


@contextmanager
def hung_store(monkeypatch):
    using, is_back = FolderStore._translating_errors, threading.Event()
    with monkeypatch.context() as patch:
        patch.setattr(FolderStore, "_translating_errors", lambda store: is_back.wait(GIVE_UP_S) and using(store))
        patch.setattr(backup, "OPEN_S", 0.01)
        try:
            yield
        finally:
            is_back.set()


@pytest.mark.parametrize("how", ["copy", "restore"])
def test_the_folder_that_stayed_behind_is_refused_until_it_is_kept(folder, archive, how):
    with opened(second := second_of(folder, archive, how), archive) as bank:
        pay(bank, "payout-1")
    for _ in range(3):  # Each start adds an entry, so its log overtakes that of the archive.
        assert_outdated(folder, archive, f"{second}.* `bankctl --data {folder} backup keep ")
    kept = keep(folder, archive)
    assert (kept.exit, "the newest first: 'payout-1', and perhaps many more" in kept.err) == (Exit.OK, True)
    index, checked = run(folder, archive), Archive(archive).check()
    assert (checked.faults, checked.index) == ((), index)
    assert_refused(second, archive, "was kept in its place")


@pytest.mark.faults
def test_verify_shows_the_refusal_of_an_intact_folder(folder, in_folder, capsys):
    run(second := second_of(folder, in_folder), in_folder)
    assert_outdated(folder, in_folder)
    assert main(["verify", str(folder)]) == Exit.OK
    assert re.search(f"takes no writes.*{second}.* backup keep ", capsys.readouterr().out)


@pytest.mark.faults
def test_a_file_from_before_an_earlier_restore_needs_keep(folder, in_folder, tmp_path):
    run(folder, in_folder)
    file, first, second = (tmp_path / name for name in ("bank.snap", "first", "second"))
    Archive(in_folder).extract(file)
    assert main(["restore", str(file), str(first)]) == Exit.OK
    run(first, in_folder)
    assert main(["restore", str(file), str(second)]) == Exit.OK
    assert_refused(second, in_folder)
    assert keep(second, in_folder).exit is Exit.OK
    assert run(second, in_folder) == Archive(in_folder).check().index
    assert_refused(first, in_folder)


def test_a_host_without_a_backup_follows_the_note_at_once(folder, in_folder):
    run(second_of(folder, in_folder), in_folder)
    with open_bank(folder, shared=True, backup_wait=False) as host:
        with pytest.raises(BankReplaced):
            opened(folder, in_folder, shared=True)
        assert_only_reads(host)
        assert Archive(in_folder).keep_folder(folder) == 2
        pay(host)


def test_a_write_that_takes_no_socket_is_refused_too(folder, in_folder, monkeypatch):
    run(second_of(folder, in_folder), in_folder)
    with hung_store(monkeypatch):
        bank = not_waiting(folder, in_folder)
        pay(bank)
    with bank:
        with pytest.raises(BankReplaced):
            bank.backup.wait()
        with mock.patch.object(Inbox, "post", autospec=True, side_effect=Inbox.post) as post:
            assert_only_reads(bank)
    assert any(posted.args[1].direct_write for posted in post.call_args_list)


def test_keep_names_the_lost_writes_of_the_timeline_that_the_given_up_one_continues(folder, in_folder):
    with opened(second := second_of(folder, in_folder), in_folder) as bank:
        pay(bank, "payout-1")
    Archive(in_folder).restore(third := second.with_name("third"))
    with opened(third, in_folder) as bank:
        pay(bank, "payout-2")
    assert "the newest first: 'payout-2', 'payout-1', and" in keep(folder, in_folder).err


def test_a_keep_overrules_an_earlier_restore_to_a_named_moment(folder, in_folder):
    archive, rewound = Archive(in_folder), folder.with_name("rewound")
    archive.restore(rewound, index=run(folder, in_folder))
    run(folder, in_folder)
    archive.keep(1)
    assert_refused(rewound, in_folder, "was kept or has taken over since this folder was restored")
    assert archive.check().faults == ()


def test_a_noted_folder_opens_for_reads_with_a_due_hold_and_does_not_grow(folder):
    with open_bank(folder) as bank:
        pay(bank)
        bank.hold("ann", "bob", 1, expires_in=timedelta(days=1))
    (folder / REPLACED).write_bytes(b"\xff damaged")
    node = make_node(folder, clock_ns=lambda: time.time_ns() + 2 * 86_400 * 10**9)
    node.backup_wait = False  # A folder that waits answers only stale reads.
    with SyncEmbeddedBank(node) as bank:
        assert_only_reads(bank)
        with pytest.raises(Unavailable, match="has been replaced"):
            bank.cluster.add_node("n2")
    (folder / REPLACED).unlink()
    with open_bank(folder) as bank:
        pay(bank)


def test_the_first_answer_of_a_late_store_stops_the_bank_in_whichever_process(folder, in_folder, monkeypatch):
    run(second_of(folder, in_folder), in_folder)
    with hung_store(monkeypatch):
        first, second = (not_waiting(folder, in_folder, shared=True) for _ in range(2))
        pay(second)
    with first, second:
        with pytest.raises(BankReplaced):
            second.backup.wait()
        assert_only_reads(first)
    assert Archive(in_folder).check()


@pytest.mark.parametrize("how", ["copy", "restore"])
def test_only_a_person_stops_a_bank_that_runs(folder, in_folder, how):
    second = second_of(folder, in_folder, how)
    with not_waiting(folder, in_folder, shared=True) as production:
        production.backup.wait()
        with not_waiting(second, in_folder) as staging:
            pay(staging)
            staging.backup.wait()
            with not_waiting(folder, in_folder, shared=True) as worker:
                pay(worker)
            with pytest.raises(ArchiveForked):
                production.backup.wait()
            assert keep(folder, in_folder).exit is Exit.OK
            with pytest.raises(BankReplaced):
                staging.backup.wait()
            assert_only_reads(staging)
        pay(production)
        production.backup.wait()


@pytest.mark.faults
def test_an_idle_old_bank_makes_no_fork_and_claims_no_later_moment(folder, in_folder):
    new = second_of(folder, in_folder, "restore")
    with not_waiting(folder, in_folder) as old:
        old.backup.wait()
        with not_waiting(new, in_folder) as bank:
            old.backup.wait()  # A restore still has all its writes.
            pay(bank)
            bank.backup.wait()
            with pytest.raises(BankReplaced):
                old.backup.wait()
    before, after = Archive(in_folder).list().timelines
    assert (before.state, before.until_ns < after.since_ns) == ("superseded", True)


@pytest.mark.faults
@pytest.mark.parametrize("then", ["closes", "pays", "is kept"])
def test_the_expiry_of_a_hold_in_an_idle_old_bank_makes_no_fork(folder, in_folder, tmp_path, monkeypatch, then):
    skipped_ns, archive = [0], Archive(in_folder)
    monkeypatch.setitem(make_node.__kwdefaults__, "clock_ns", lambda: time.time_ns() + skipped_ns[0])
    with not_waiting(folder, in_folder) as old:
        old.hold("ann", "bob", 1, expires_in=timedelta(days=1))
        old.backup.wait()
        archive.restore(tmp_path / "new")
        new_index = run(tmp_path / "new", in_folder, backup_wait=False)
        skipped_ns[0] = 2 * 86_400 * 10**9
        wait_until("the hold expires", lambda: not old.get_balance("ann").held)
        for _ in range(2):
            with pytest.raises(BankReplaced):
                old.backup.wait()
        assert (archive.check().faults, archive.check().index) == ((), new_index)
        if then == "pays":
            old_index = pay(old)
            with pytest.raises(ArchiveForked):
                old.backup.wait()
            assert ends(in_folder) == [old_index, new_index]
        elif then == "is kept":
            archive.keep(1)
            old.backup.wait()
            assert archive.check().index == old.get_balance("ann").index
    if then == "closes":
        assert_outdated(folder, in_folder)
        assert archive.check()


@pytest.mark.faults
def test_starts_of_the_old_folder_do_not_disturb_a_move(folder, in_folder, caplog):
    new = second_of(folder, in_folder)
    for _ in range(4):
        opened(folder, in_folder).close()
    assert run(new, in_folder) == Archive(in_folder).check().index
    assert (Archive(in_folder).check().faults, caplog.text) == ((), "")
    assert_outdated(folder, in_folder)


@pytest.mark.faults
def test_a_snapshot_of_a_closed_folder_is_no_gap(folder, in_folder, tmp_path, caplog):
    run(folder, in_folder)
    assert bankctl("--data", str(folder), "snapshot", "save", str(tmp_path / "bank.snap")).exit is Exit.OK
    run(folder, in_folder)
    assert [timeline.reason for timeline in Archive(in_folder).list().timelines] == ["first", "restart"]
    assert caplog.text == ""


@pytest.mark.faults
def test_older_files_under_newer_notes_are_outdated(folder, in_folder):
    older = second_of(folder, in_folder)
    run(folder, in_folder)
    for note in folder.glob("SHIPPER-*"):
        shutil.copy(note, older)
    assert_outdated(older, in_folder, "has writes that this folder lacks")
    assert run(older, in_folder) == Archive(in_folder).check(replay=True).index


def test_a_restore_is_refused_by_any_path_if_the_old_bank_has_paid_since(folder, in_folder, tmp_path):
    new = second_of(folder, in_folder, "restore")
    Archive(in_folder).restore(tmp_path / "back", index=Archive(in_folder).check().index)
    run(folder, in_folder)
    mounted = Path(in_folder).rename(tmp_path / "mounted")
    assert_outdated(new, mounted, "since this folder was restored.*restore into a new folder")
    run(tmp_path / "back", mounted, backup_wait=False)  # A named moment gives up the later writes.


@pytest.mark.faults
def test_neither_a_lost_archive_nor_an_earlier_choice_lifts_the_note(folder, in_folder, tmp_path):
    new = second_of(folder, in_folder, "restore")
    Archive(in_folder).keep(1)
    shutil.copytree(in_folder, tmp_path / "older")
    run(new, in_folder)
    assert_outdated(folder, in_folder)
    assert_refused(folder, tmp_path / "older")
    shutil.rmtree(in_folder)
    assert_refused(folder, in_folder)
    assert "there is no archive" in keep(folder, f"{in_folder}-mistyped").err
    assert keep(folder, in_folder).exit is Exit.OK
    assert run(folder, in_folder) == Archive(in_folder).check().index


@pytest.mark.faults
def test_dropping_the_other_timeline_lifts_the_note(folder, in_folder):
    run(second_of(folder, in_folder, "restore"), in_folder)
    assert_outdated(folder, in_folder)
    Archive(in_folder).drop(2)
    assert run(folder, in_folder) == Archive(in_folder).check().index


@pytest.mark.faults
def test_keep_needs_a_bank_and_obeys_its_timeout(folder, in_folder, monkeypatch):
    run(folder, in_folder)
    assert bankctl("backup", "keep", in_folder).exit is Exit.USAGE
    assert "--data is ignored" in keep(folder, in_folder, "1").err
    with hung_store(monkeypatch):
        assert "did not end within 0.1 s" in keep(folder, in_folder, "--timeout", "100ms").err


def test_a_restore_from_another_archive_takes_over_only_an_archive_without_later_writes(folder, tmp_path):
    oldest, former, newest = (tmp_path / name for name in ("oldest", "former", "newest"))
    for archive in oldest, former, newest:
        run(folder, archive, backup_wait=False)
    for name in "stale", "ahead":
        Archive(former).restore(tmp_path / name)
    with pytest.raises(BankReplaced, match="restored from another backup, and lacks writes"):
        run(tmp_path / "stale", newest, backup_wait=False)
    assert run(tmp_path / "ahead", oldest, backup_wait=False) == Archive(oldest).check().index
    Archive(newest).keep_folder(tmp_path / "stale")
    assert run(tmp_path / "stale", newest, backup_wait=False) == Archive(newest).check().index
