"""`backup=` with an archive in a folder: when a bank opens, which client ships, and what closing ships."""

import gc
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext

import anyio
import pytest

from bankd.backup import Archive
from bankd.embedded import backup, open_bank, open_bank_async
from bankd.embedded.backup_locks import ShipperLock
from bankd.errors import ArchiveForeign, ArchiveUnreachable, ArchiveUnusable, BankReplaced, NodeError, Unavailable
from bankd.shipper.folder_notes import FolderNotes
from bankd.shipper.threads import RunningShipper
from bankd.storage.archive.folder_store import FolderStore
from bankd.storage.files.lock import OsLock
from bankd.storage.files.shipper_files import is_locked, shipper_files
from tests.embedded.helpers import balances, not_waiting, waiting
from tests.shipper.harness import ends, pay, wait_shipped
from tests.waiting import GIVE_UP_S


def pay_blocking(folder, archive, **options):
    with not_waiting(folder, archive, **options) as bank:
        return pay(bank)


def pay_async(folder, archive):
    async def main():
        async with not_waiting(folder, archive, open_bank_async) as bank:
            return (await bank.transfer("ann", "bob", 1)).index

    return anyio.run(main)


with_both_clients = pytest.mark.parametrize("pay_once", [pay_blocking, pay_async])


def assert_is_closed(folder):
    OsLock(folder).close()
    assert not any(map(is_locked, shipper_files(folder)))
    assert folder not in [one._folder for one in backup._open_backups]


@with_both_clients
def test_closing_ships_the_last_write_and_no_new_bank_begins_in_place_of_a_lost_one(pay_once, folder, archive, caplog):
    index = pay_once(folder, archive)
    assert (ends(archive), caplog.messages) == ([index], [])
    assert_is_closed(folder)
    shutil.rmtree(folder)
    with pytest.raises(ArchiveForeign, match="bankd restore"):
        pay_once(folder, archive)
    assert not folder.exists()


@with_both_clients
def test_folder_that_stayed_behind_pays_nothing_also_without_its_backup(pay_once, folder, archive):
    pay_blocking(folder, archive)
    pay_blocking(shutil.copytree(folder, folder.with_name("moved")), archive)
    with pytest.raises(BankReplaced) as refused:
        pay_once(folder, archive)
    assert type(refused.value) is BankReplaced  # from the opening, and not from the call
    assert_is_closed(folder)
    with open_bank(folder, backup_wait=False) as bank:
        assert bank.try_transfer("ann", "bob", 1).error.reason == "BANK_REPLACED"
        assert balances(bank) == {"ann": 99, "bob": 1}


@pytest.mark.slow
def test_old_folder_is_refused_as_soon_as_the_restored_bank_is_open(folder, archive):
    pay_blocking(folder, archive)
    Archive(archive).restore(restored := folder.with_name("restored"))
    with not_waiting(restored, archive), pytest.raises(BankReplaced):
        pay_blocking(folder, archive)


@pytest.mark.slow
def test_wait_ships_without_the_lock_and_the_next_client_gets_the_lock(folder, archive):
    with not_waiting(folder, archive, shared=True) as first, not_waiting(folder, archive, shared=True) as second:
        index = pay(second)
        second.backup.wait()
        assert ends(archive) == [index] == [second.backup.status().stored_index]
        first.close()
        with pytest.raises(Unavailable, match="closed"):
            first.backup.wait()
        index = pay(second)
    assert ends(archive) == [index]


@pytest.mark.slow
def test_program_that_ends_without_closing_ships_its_last_write(folder, archive, monkeypatch):
    monkeypatch.setattr(backup, "_open_backups", set())
    with not_waiting(folder, archive) as bank:
        index = pay(bank)
        backup._close_all()
        assert ends(archive) == [index]
        with pytest.raises(Unavailable, match="closed"):
            bank.backup.status()


def imitate_fork(bank):
    of_parent = bank._backup._shipping
    of_parent.stop()  # A child has neither the threads of its parent nor its locks,
    of_parent.process = 0  # and it has another pid.


@pytest.mark.slow
@pytest.mark.parametrize("first_call", [lambda bank: bank._node.connect().close(), lambda bank: bank.backup.status()])
def test_forked_child_gets_a_shipper_of_its_own(first_call, folder, archive):
    with not_waiting(folder, archive, shared=True, backup_interval_s=0.1) as bank:
        imitate_fork(bank)
        first_call(bank)
        wait_shipped(archive, pay(bank))


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_opening_stops_only_the_waiting_shippers_of_dropped_clients_with_the_same_archive(folder, archive):
    with ExitStack() as stack:
        host = stack.enter_context(open_bank(folder, shared=True))
        places = {"ships": archive, "waits": archive, "kept": archive, "ships elsewhere": f"{archive}-2"}
        places["waits elsewhere"] = places["ships elsewhere"]
        banks = {name: not_waiting(folder, place, shared=True) for name, place in places.items()}
        shippers = {name: bank._backup._shipping.shipper for name, bank in banks.items()}
        for name in banks:
            stack.callback(banks[name]._backup.close)
        stack.enter_context(banks["kept"])
        banks.clear()
        gc.collect()
        stack.enter_context(not_waiting(folder, archive, shared=True))
        assert [name for name, shipper in shippers.items() if shipper.is_stopped] == ["waits"]
        pay(host)


# A store that fails or hangs


@contextmanager
def broken_store(error):
    """Each request raises this error. With None, it hangs until the end of the block."""
    using, is_back = FolderStore._translating_errors, threading.Event()

    def use(store):
        if error is not None:
            raise error("a planted fault")
        is_back.wait()
        return using(store)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FolderStore, "_translating_errors", use)
        patch.setattr("bankd.shipper.threads.ROUND_TRIPS", 0)
        for wait in ("FINISH_S",) if error else ("FINISH_S", "OPEN_S", "OPEN_EMPTY_S"):
            patch.setattr(backup, wait, 0)
        try:
            yield
        finally:
            is_back.set()


PASTS = {
    "missing": lambda folder, _: shutil.rmtree(folder),
    "empty": lambda folder, _: (shutil.rmtree(folder), open_bank(folder).close()),
    "never shipped": lambda *_: None,
    "tried by 0.4": lambda folder, archive: FolderNotes(archive, folder).lock_path.touch(),
    "shipped": lambda folder, archive: FolderNotes(archive, folder).note_archive(),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("past", "fault", "refusal", "words"),
    [
        ("missing", ArchiveUnreachable, ArchiveUnreachable, "may hold the real one"),
        ("empty", ArchiveUnreachable, ArchiveUnreachable, "planted fault; .* may hold the real one"),
        ("empty", None, ArchiveUnreachable, "does not answer; .* may hold the real one"),
        ("empty", ArchiveUnusable, ArchiveUnusable, "planted fault$"),
        ("never shipped", ArchiveUnusable, ArchiveUnusable, "planted fault$"),
        ("tried by 0.4", ArchiveForeign, ArchiveForeign, "planted fault$"),
    ],
)
@pytest.mark.parametrize("open_with", [waiting, not_waiting])
def test_bank_does_not_open_if_the_archive_may_hide_the_real_one_or_was_never_right(
    past, fault, refusal, words, open_with, folder, archive
):
    PASTS[past](folder, archive)
    with broken_store(fault), pytest.raises(NodeError, match=words) as raised:
        open_with(folder, archive)
    assert raised.type is refusal
    assert_is_closed(folder)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("past", "fault"),
    [
        ("never shipped", ArchiveUnreachable),
        ("never shipped", None),
        ("tried by 0.4", ArchiveUnusable),
        ("shipped", ArchiveForeign),
    ],
)
def test_broken_backup_stops_no_sound_bank_and_warns_at_both_ends(past, fault, folder, archive, caplog):
    PASTS[past](folder, archive)
    with broken_store(fault):
        pay_blocking(folder, archive)
    assert caplog.text.count("opens without its backup") == caplog.text.count("lacks the newest writes") == 1


def test_forked_child_does_not_trust_an_archive_that_has_not_answered_its_parent(folder, archive):
    with broken_store(None), not_waiting(folder, archive, shared=True) as bank:
        imitate_fork(bank)
        core = bank._backup._own_shipping().shipper.core
        assert (core.is_prepared, core.joiner.is_opening) == (False, True)


def test_new_bank_does_not_open_if_its_archive_takes_no_put(tmp_path, archive, monkeypatch):
    def refuse(*_):
        raise ArchiveUnusable("its disk is not mounted")

    monkeypatch.setattr(FolderStore, "_draft", refuse)
    with pytest.raises(ArchiveUnusable, match="not mounted"):
        waiting(tmp_path / "new", archive)
    assert not (tmp_path / "new").exists()


def test_empty_bank_waits_longer_for_a_slow_store(tmp_path, archive, monkeypatch, caplog):
    is_asked_again, wait_prepared = threading.Event(), backup.Shipping.wait_prepared
    using = FolderStore._translating_errors

    def wait(shipping, timeout_s):
        if timeout_s:
            is_asked_again.set()
        wait_prepared(shipping, timeout_s)

    open_bank(tmp_path / "empty").close()
    monkeypatch.setattr(backup, "OPEN_S", 0)
    monkeypatch.setattr("bankd.shipper.threads.ROUND_TRIPS", 0)
    monkeypatch.setattr(backup.Shipping, "wait_prepared", wait)
    monkeypatch.setattr(
        FolderStore, "_translating_errors", lambda store: is_asked_again.wait(GIVE_UP_S) and using(store)
    )
    waiting(tmp_path / "empty", archive).close()
    assert caplog.messages == []


# The locks


def test_one_claim_has_the_lock_at_a_time_unless_there_is_no_lock_file(tmp_path):
    first, second, third = locks = ShipperLock(), ShipperLock(), ShipperLock()
    assert not first.take()
    for lock, path in zip(locks, ["lock", "lock", "missing/lock"], strict=True):
        lock.open(tmp_path / path)
    assert [lock.take() for lock in locks * 2] == [True, False, True] * 2
    first.release()
    assert second.take()
    second.release()
    third.release()


@pytest.mark.parametrize("opener", [open_bank, open_bank_async])
def test_wrong_use_of_backup_makes_nothing(opener, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for where, options, words in [
        ("new", {"backup_interval_s": 1}, "given without backup"),
        ("new", {"backup": "archive", "backup_interval_s": 1}, "needs backup_wait=False"),
        ("new", {"backup": "archive", "backup_wait": False, "backup_interval_s": 0}, "must be 0.1 to 3600 seconds"),
        (":memory:", {"backup": "archive"}, "has no backup"),
        ("bank://127.0.0.1:1", {"backup": "archive"}, "a URL names a server"),
    ]:
        with pytest.raises(ValueError, match=words):
            opener(where, **options)
    assert list(tmp_path.iterdir()) == []


def interrupt_waits(monkeypatch, *interruptions):
    """Raise these exceptions in the next waits for the store, as signal handlers would."""
    wait_for_store, remaining = RunningShipper.wait_for_store, list(interruptions)

    def interrupted(*arguments):
        if remaining:
            raise remaining.pop(0)
        return wait_for_store(*arguments)

    monkeypatch.setattr(RunningShipper, "wait_for_store", interrupted)


@pytest.mark.slow
def test_sigterm_during_the_exit_still_ships_the_last_writes_of_every_bank(folder, archive, monkeypatch, caplog):
    archives = [archive, f"{archive}-other"]
    with not_waiting(folder, archives[0]) as bank, not_waiting(folder.with_name("other"), archives[1]) as other:
        expected = [[pay(bank)], [other.create_account("ann").created_index]]
        interrupt_waits(monkeypatch, SystemExit)
        with pytest.raises(SystemExit):
            backup._close_all()
        assert [ends(location) for location in archives] == expected
    assert "lacks the newest writes" not in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("interruptions", "cause"),
    [([KeyboardInterrupt], "was interrupted"), ([SystemExit] * 2, "was interrupted"), ([SystemExit], "is slow")],
)
def test_interrupted_closing_warns_of_unshipped_writes(interruptions, cause, folder, archive, monkeypatch, caplog):
    with broken_store(None), not_waiting(folder, archive) as bank:
        pay(bank)
        interrupt_waits(monkeypatch, *interruptions)
        with pytest.raises(interruptions[0]):
            bank.close()
    (warning,) = [message for message in caplog.messages if "lacks the newest writes" in message]
    assert cause in warning
    assert_is_closed(folder)


# A second closer


@contextmanager
def held_last_upload(monkeypatch):
    """Uploads hang until a second call waits for the store. Yield an event that is set once the first call waits."""
    create, wait_for_store = FolderStore.create, RunningShipper.wait_for_store
    has_first, has_second = threading.Event(), threading.Event()

    def wait(*arguments):
        (has_second if has_first.is_set() else has_first).set()
        return wait_for_store(*arguments)

    monkeypatch.setattr(RunningShipper, "wait_for_store", wait)
    monkeypatch.setattr(FolderStore, "create", lambda *arguments: has_second.wait() and create(*arguments))
    try:
        yield has_first
    finally:
        has_second.set()


@pytest.mark.slow
@pytest.mark.parametrize("is_exit_hook", [False, True])
def test_second_closer_waits_for_the_last_upload(is_exit_hook, folder, archive, monkeypatch, caplog):
    monkeypatch.setattr(backup, "_open_backups", set())
    with not_waiting(folder, archive) as bank, ThreadPoolExecutor(1) as thread:
        bank.backup.wait()
        with held_last_upload(monkeypatch) as is_closing:
            index = pay(bank)
            first = thread.submit(bank.close)
            assert is_closing.wait(GIVE_UP_S)
            (backup._close_all if is_exit_hook else bank.close)()
            assert ends(archive) == [index]
        first.result()
    assert caplog.messages == []
    assert_is_closed(folder)


@pytest.mark.slow
def test_child_that_is_forked_during_closing_does_not_wait_for_its_parent(folder, archive, monkeypatch, caplog):
    with not_waiting(folder, archive) as bank, ThreadPoolExecutor(1) as thread:
        bank.backup.wait()
        with held_last_upload(monkeypatch) as is_closing:
            index, of_parent = pay(bank), bank._backup._shipping
            first = thread.submit(bank.close)
            assert is_closing.wait(GIVE_UP_S)
            of_parent.process = 0  # A child has another pid.
            bank._backup.close()
            assert not of_parent.shipper.is_stopped
            assert ends(archive) < [index]
        first.result()
    assert (ends(archive), caplog.messages) == ([index], [])


def close_in_next_wait(monkeypatch, bank, *, holds_lock=False, then=lambda: None):
    """Close the bank inside its next wait for the store, as a signal handler would. That may be under the lock."""
    wait_for_store = RunningShipper.wait_for_store

    def interrupted(shipper, *arguments):
        monkeypatch.setattr(RunningShipper, "wait_for_store", wait_for_store)
        with shipper._lock if holds_lock else nullcontext():
            bank.close()
            then()
        return wait_for_store(shipper, *arguments)

    monkeypatch.setattr(RunningShipper, "wait_for_store", interrupted)


@pytest.mark.slow
@pytest.mark.parametrize("holds_lock", [False, True])
def test_handler_that_closes_during_closing_loses_no_write(holds_lock, folder, archive, monkeypatch, caplog):
    def exit_from_handler():
        assert holds_lock or ends(archive) == [index]
        raise SystemExit

    with not_waiting(folder, archive) as bank:
        bank.backup.wait()
        index = pay(bank)
        close_in_next_wait(monkeypatch, bank, holds_lock=holds_lock, then=exit_from_handler)
        with pytest.raises(SystemExit):
            bank.close()
        assert (ends(archive), caplog.messages) == ([index], [])
        assert_is_closed(folder)


@pytest.mark.slow
def test_two_closers_warn_once_of_a_dead_store(folder, archive, monkeypatch, caplog):
    with broken_store(None), not_waiting(folder, archive) as bank:
        pay(bank)
        close_in_next_wait(monkeypatch, bank)
    assert caplog.text.count("lacks the newest writes") == 1
    assert_is_closed(folder)


@pytest.mark.slow
def test_handler_that_pays_during_the_exit_hook_gets_its_write_shipped(folder, archive, monkeypatch, caplog):
    wait_for_store = RunningShipper.wait_for_store

    def interrupted(shipper, *arguments):
        monkeypatch.setattr(RunningShipper, "wait_for_store", wait_for_store)
        assert wait_for_store(shipper, *arguments)
        index = pay(bank)
        bank.close()
        assert ends(archive) == [index]

    monkeypatch.setattr(backup, "_open_backups", set())
    with not_waiting(folder, archive) as bank:
        pay(bank)
        monkeypatch.setattr(RunningShipper, "wait_for_store", interrupted)
        backup._close_all()
    assert caplog.messages == []
