"""An outdated folder is opened while another worker, a restore or its own shipper gets in the way."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
import trio

from bankd import open_bank_async
from bankd.backup import Archive
from bankd.embedded.backup import FolderBackup
from bankd.embedded.fetching import Fetcher
from bankd.embedded.hosting import HostDisk, locked_error
from bankd.embedded.shipping import CONFIRMED_POLL_S, Shipping
from bankd.errors import Unavailable
from bankd.shipper.bases import INSTANCE_OBJECTS
from bankd.shipper.folder_notes import FolderNotes
from bankd.storage import fetched_data_dir
from bankd.storage.files.file_names import LOCK
from tests.embedded.helpers import free_address
from tests.shipper.harness import opened, pay, run
from tests.waiting import GIVE_UP_S

pytestmark = [pytest.mark.usefixtures("patience"), pytest.mark.faults]


class LateWorker:
    """Finds the old bank in the main thread's first opening, and is then held up. It pays once."""

    def __init__(self, folder, archive, monkeypatch, threads):
        self._monkeypatch, self._is_held_up, self.may_go_on = monkeypatch, threading.Event(), threading.Event()
        self._paid = None
        start = FolderBackup.start

        def start_after_the_worker(backup):
            if self._paid is None and threading.current_thread() is threading.main_thread():
                self._paid = threads.submit(run, folder, archive, shared=True)
                assert self._is_held_up.wait(GIVE_UP_S)
            start(backup)

        monkeypatch.setattr(FolderBackup, "start", start_after_the_worker)

    def hold_up(self, owner, name, *, after=False):
        step = getattr(owner, name)

        def held_up(*arguments):
            if after:
                step(*arguments)
            if threading.current_thread().name.startswith("late"):
                self.pause()
            if not after:
                step(*arguments)

        self._monkeypatch.setattr(owner, name, held_up)

    def pause(self):
        self._is_held_up.set()
        assert self.may_go_on.wait(GIVE_UP_S)

    def finish(self):
        self.may_go_on.set()
        self._paid.result(GIVE_UP_S / 2)  # It does not wait for a check that cannot succeed.


@pytest.fixture
def restored(folder, in_folder):
    """The folder of a bank that has replaced the one in `folder`. Each of the two has paid once."""
    run(folder, in_folder)
    Archive(in_folder).restore(folder.with_name("restored"))
    run(folder.with_name("restored"), in_folder)
    return folder.with_name("restored")


@pytest.fixture
def late(folder, in_folder, restored, monkeypatch):
    with ThreadPoolExecutor(1, thread_name_prefix="late") as threads:
        yield LateWorker(folder, in_folder, monkeypatch, threads)


def pay_until_others_must_fetch(folder, archive):
    with opened(folder, archive) as bank:
        for _ in range(INSTANCE_OBJECTS + 30):
            pay(bank)
    run(folder, archive)
    return INSTANCE_OBJECTS + 31


@pytest.mark.parametrize("is_refused", [False, True], ids=["before its check", "after its refusal"])
def test_worker_that_has_found_the_old_bank_gets_the_new_one(folder, in_folder, late, is_refused):
    late.hold_up(*(Shipping, "stop") if is_refused else (FolderBackup, "start"), after=is_refused)
    with opened(folder, in_folder, shared=True) as bank:
        late.finish()
        assert bank.get_balance("bob").balance == 3


def test_worker_that_checks_a_half_replaced_folder_gets_the_new_bank(folder, in_folder, late, monkeypatch):
    finish, stop, is_refused = fetched_data_dir.finish_installing, Shipping.stop, threading.Event()

    def finish_after_the_refusal(*arguments):
        monkeypatch.setattr(Shipping, "stop", lambda shipping: (stop(shipping), is_refused.set()))
        late.may_go_on.set()
        assert is_refused.wait(GIVE_UP_S)
        finish(*arguments)

    late.hold_up(FolderBackup, "start")
    monkeypatch.setattr(fetched_data_dir, "finish_installing", finish_after_the_refusal)
    with opened(folder, in_folder, shared=True) as bank:
        late.finish()
        assert bank.get_balance("bob").balance == 3


def test_worker_opens_a_replaced_folder_that_is_outdated_again(folder, in_folder, restored, late):
    late.hold_up(FolderBackup, "start")
    run(folder, in_folder, shared=True)
    paid = pay_until_others_must_fetch(restored, in_folder)
    late.finish()
    with opened(folder, in_folder) as bank:
        assert bank.get_balance("bob").balance == 4 + paid


def test_copy_that_is_outdated_before_it_is_installed_opens(folder, in_folder, restored, monkeypatch):
    install, paid = Fetcher.install, []

    def install_late(*arguments):
        paid.append(pay_until_others_must_fetch(restored, in_folder))
        install(*arguments)

    monkeypatch.setattr(Fetcher, "install", install_late)
    with opened(folder, in_folder) as bank:
        assert bank.get_balance("bob").balance == 2 + sum(paid)


def test_copy_that_another_restore_has_replaced_is_replaced_too(folder, in_folder, restored, monkeypatch):
    install = Fetcher.install

    def install_late(*arguments):
        monkeypatch.setattr(Fetcher, "install", install)
        Archive(in_folder).restore(folder.with_name("third"))
        run(folder.with_name("third"), in_folder)
        install(*arguments)

    monkeypatch.setattr(Fetcher, "install", install_late)
    with opened(folder, in_folder) as bank:
        assert bank.get_balance("bob").balance == 3


def test_late_refusal_of_the_old_bank_does_not_stop_the_new_one(folder, in_folder, late, monkeypatch):
    note, compete, is_noted = FolderNotes.note_replacement, Shipping.compete_for_lock, threading.Event()
    is_first = iter([True])

    def note_late(*arguments):
        if not next(is_first, False):
            return note(*arguments)
        late.pause()
        note(*arguments)
        return is_noted.set()

    def compete_after_the_note(shipping):
        late.may_go_on.set()
        assert is_noted.wait(GIVE_UP_S)
        compete(shipping)

    monkeypatch.setattr(FolderNotes, "note_replacement", note_late)
    monkeypatch.setattr(Shipping, "compete_for_lock", compete_after_the_note)
    with opened(folder, in_folder, shared=True) as bank:
        late.finish()
        assert bank.get_balance("bob").balance == 3


async def test_cancelled_opening_leaves_the_rest_to_the_next_one(folder, in_folder, restored, monkeypatch):
    fetch, replace, ask = Fetcher.fetch_for_outdated, FolderBackup._replace_folder, FolderBackup._ask_former_archive
    is_fetching, may_fetch = threading.Event(), threading.Event()
    openings, finishers = [], []

    def fetch_late(*arguments):
        is_fetching.set()
        assert may_fetch.wait(GIVE_UP_S)
        fetch(*arguments)

    def replace_in_turn(backup, closings):
        openings.append(threading.current_thread())
        if len(openings) == 2:
            may_fetch.set()
        replace(backup, closings)

    def note_finisher(backup):
        finishers.append(threading.current_thread())
        ask(backup)

    monkeypatch.setattr(Fetcher, "fetch_for_outdated", fetch_late)
    monkeypatch.setattr(FolderBackup, "_replace_folder", replace_in_turn)
    monkeypatch.setattr(FolderBackup, "_ask_former_archive", note_finisher)
    bank = open_bank_async(folder, backup=in_folder, timeout_s=GIVE_UP_S)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(bank.open)
        await trio.to_thread.run_sync(is_fetching.wait, GIVE_UP_S)
        nursery.cancel_scope.cancel()
    async with bank:
        assert (finishers, (await bank.get_balance("bob")).balance) == (openings[1:], 2)


def test_opening_that_waits_for_its_node_to_restart_logs_no_outage(folder, in_folder, monkeypatch, caplog):
    run(folder, in_folder)
    paid = pay_until_others_must_fetch(folder.with_name("other"), in_folder)
    finish = fetched_data_dir.finish_installing
    monkeypatch.setattr(
        fetched_data_dir, "finish_installing", lambda *at: (time.sleep(2 * CONFIRMED_POLL_S), finish(*at))
    )
    with opened(folder, in_folder, shared=True) as bank:
        assert (bank.get_balance("bob").balance, "bank_unavailable" in caplog.text) == (1 + paid, False)


@pytest.mark.parametrize("listens", [False, True])
def test_host_that_loses_the_folder_while_it_restarts_logs_only_a_lost_port(
    folder, in_folder, listens, monkeypatch, caplog
):
    run(folder, in_folder)
    paid = pay_until_others_must_fetch(folder.with_name("other"), in_folder)
    lock, starts = HostDisk.lock, count(1)

    def lock_unless_second(disk, directory):
        if next(starts) == 2:
            raise locked_error(directory, LOCK)
        return lock(disk, directory)

    monkeypatch.setattr(HostDisk, "lock", lock_unless_second)
    with opened(folder, in_folder, shared=True, listen=free_address() if listens else None) as bank:
        pay(bank)
        assert (bank.get_balance("bob").balance, next(starts) > 3) == (2 + paid, True)
    assert ("bank_closed" in caplog.text, "port_closed" in caplog.text) == (False, listens)


async def test_cancelled_opening_leaves_the_next_one_its_shipper(folder, in_folder, restored, monkeypatch):
    fetch, wait_checked = Fetcher.fetch_for_outdated, FolderBackup.wait_checked
    is_fetching, may_fetch, has_first_ended = threading.Event(), threading.Event(), threading.Event()
    openings, has_shipper = count(1), []

    def fetch_late(*arguments):
        is_fetching.set()
        assert may_fetch.wait(GIVE_UP_S)
        fetch(*arguments)

    def check_in_turn(backup):
        if next(openings) == 2:
            shipping = backup._shipping
            may_fetch.set()
            assert has_first_ended.wait(GIVE_UP_S)
            has_shipper.append(backup._shipping is shipping)
        try:
            wait_checked(backup)
        finally:
            has_first_ended.set()

    monkeypatch.setattr(Fetcher, "fetch_for_outdated", fetch_late)
    monkeypatch.setattr(FolderBackup, "wait_checked", check_in_turn)
    bank = open_bank_async(folder, backup=in_folder, timeout_s=GIVE_UP_S)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(bank.open)
        await trio.to_thread.run_sync(is_fetching.wait, GIVE_UP_S)
        nursery.cancel_scope.cancel()
    async with bank:
        assert (has_shipper, (await bank.get_balance("bob")).balance) == ([True], 2)


def test_folder_that_is_moved_away_during_the_opening_is_not_made_again(folder, in_folder, monkeypatch):
    run(folder, in_folder)
    start = FolderBackup.start

    def start_without_a_folder(backup):
        backup._node._stop_hosting().wait_ended()  # as if another process had been the host, and had exited
        folder.rename(folder.with_name("moved"))
        start(backup)

    monkeypatch.setattr(FolderBackup, "start", start_without_a_folder)
    with pytest.raises(Unavailable, match="deleted, moved or replaced"):
        opened(folder, in_folder, shared=True)
    assert not folder.exists()


def test_bank_without_room_opens_and_answers_fresh_reads(folder, in_folder, monkeypatch, caplog):
    monkeypatch.setattr("bankd.embedded.backup.OPEN_BASE_S", 20)
    run(folder, in_folder)
    with opened(folder, in_folder, settings={"storage.min_free": "100000GiB"}) as bank:
        assert "answers only stale reads" not in caplog.text
        assert bank.get_balance("bob").balance == 1
