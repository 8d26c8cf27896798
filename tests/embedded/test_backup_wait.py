"""A real embedded bank waits for its backup. tests/shipper/test_wait_histories.py tries the guarantee at random."""

import asyncio
import shlex
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from unittest.mock import patch

import anyio
import pytest

from bankd import Stale, TransferRequest, open_bank, open_bank_async
from bankd.backup import Archive
from bankd.base.system.os_files import lock_file
from bankd.client import BankClient, SyncBankClient
from bankd.embedded import backup, shipping
from bankd.embedded.shipping import Shipping
from bankd.errors import (
    TRY_LATER,
    ArchiveUnreachable,
    ArchiveUnusable,
    BankError,
    BankReplaced,
    DataDirLocked,
    OutcomeUnknown,
    Unavailable,
)
from bankd.server.node.replica_driver import backup_gate
from bankd.server.node.tasks import requests
from bankd.shipper import threads
from bankd.shipper.folder_notes import FolderNotes
from bankd.storage.archive.folder_store import FolderStore
from bankd.storage.files import awaited_archive
from bankd.types import AtLeast, Bounded
from bankd.wire.methods import Method
from tests.bankctl.harness import bankctl
from tests.embedded.backup_wait import _patient_gate as _patient_gate
from tests.embedded.backup_wait import assert_is_behind, pay_in_vain, stale_balance
from tests.embedded.backup_wait import store as store
from tests.embedded.helpers import balances, free_address, not_waiting, on_both_loops, waiting
from tests.shipper.harness import REQUESTS, ends, pay, restored_ids
from tests.waiting import GIVE_UP_S, SHORT_S, wait_for_error, wait_until

slow = pytest.mark.slow


def add_archive(folder, archive):
    assert bankctl("--data", str(folder), "backup", "run", str(archive), "--once", "--new-base").exit == 0


def test_each_kind_of_write_is_in_the_archive_when_it_is_answered(folder, archive, caplog):
    with waiting(folder, archive) as bank:
        for name, request in REQUESTS.items():
            request(bank)
            assert ends(archive) == [bank.cluster.node_status().applied_index], name
    assert caplog.messages == []


@on_both_loops
def test_a_new_bank_waits_from_its_first_account_on(tmp_path, archive, backend):
    async def main():
        async with waiting(tmp_path / "new", archive, open_bank_async) as bank:
            opening = await bank.create_account("ann")
            assert ends(archive) == [opening.index]

    anyio.run(main, backend=backend)


@slow
def test_nothing_shows_an_unconfirmed_write_and_the_bank_goes_on_after_the_outage(folder, archive, store, monkeypatch):
    address = free_address()
    with waiting(folder, archive, listen=address) as bank, SyncBankClient(address) as other:
        position = bank.list_changes().position
        store.is_down = True
        assert bank.get_balance("bob").balance == 0
        assert "BACKUP_BEHIND" in pay_in_vain(bank)
        for client in bank, other:
            reads = [
                partial(client.get_balance, "bob"),
                partial(client.get_balance, "bob", read=Bounded(60_000)),
                partial(client.get_balance, "bob", read=AtLeast(1)),
                partial(client.get_transaction, "lost"),
                partial(client.list_changes, after=position, wait_s=0.1),
            ]
            for read in reads:
                assert_is_behind(read)
            assert stale_balance(client) == 1
        pay_in_vain(other)  # A repeat would tell its outcome.

        monkeypatch.setattr(backup_gate, "OVERDUE_S", 0)
        for tx_id in "new", "lost":
            words = "the store is down.*an earlier one with the same id may"
            error = wait_for_error(Unavailable, words, bank.transfer, "ann", "bob", 1, tx_id=tx_id)
            assert (error.reason, error.retryable) == ("BACKUP_BEHIND", True)

        store.is_down = False
        pay(bank, "lost")
        assert balances(bank) == {"ann": 99, "bob": 1}
    assert restored_ids(archive, folder.parent) == ["lost"]


def test_balance_that_needs_no_call_shows_no_unconfirmed_write(folder, archive, store):
    with waiting(folder, archive) as bank:
        store.is_down = True
        pay_in_vain(bank)
        assert_is_behind(bank.get_balance, "bob")
        store.is_down = False


@slow
def test_waiting_reads_leave_the_shipper_room_for_its_own(folder, archive, store):
    with waiting(folder, archive, settings={"limits.max_in_flight": 4}) as bank, ThreadPoolExecutor(12) as callers:
        store.is_down = True
        pay_in_vain(bank)
        reads = [callers.submit(bank.get_balance, "bob") for _ in range(12)]
        with pytest.raises(TRY_LATER):
            bank.get_balance("bob", timeout_s=SHORT_S)
        assert stale_balance(bank) == 1
        store.is_down = False
        assert [read.result().balance for read in reads] == [1] * 12


@slow
def test_more_threads_than_usual_connections_share_one_upload(folder, archive, store):
    with waiting(folder, archive, shared=True) as bank, ThreadPoolExecutor(63) as callers:
        store.is_down = True
        payments = [callers.submit(pay, bank) for _ in range(63)]
        wait_until("all payments wait for the store", lambda: stale_balance(bank) == 63)
        assert not any(payment.done() for payment in payments)
        store.is_down = False
        assert max(payment.result() for payment in payments) == ends(archive)[0]


@slow
def test_outdated_folder_pays_nothing_while_the_store_is_down(folder, archive, store, monkeypatch, caplog):
    waiting(folder, archive).close()
    Archive(archive).restore(newer := folder.with_name("newer"))
    with waiting(newer, archive) as bank:
        bank.transfer("ann", "bob", 100)
    store.is_down = True
    with waiting(folder, archive) as bank:
        assert "answers only stale reads" in caplog.text
        for call in partial(bank.transfer, "ann", "bob", 100), partial(bank.get_balance, "bob"):
            assert_is_behind(call)
        assert stale_balance(bank) == 0
        store.is_down = False
        for call in partial(bank.transfer, "ann", "bob", 100), partial(bank.get_balance, "bob"):
            with pytest.raises(Unavailable) as raised:
                call()
            assert raised.value.reason == "BANK_REPLACED"
        assert stale_balance(bank) == 0


@slow
def test_restored_instance_stops_the_old_one_whose_folder_gets_the_restored_bank_at_its_next_start(folder, archive):
    with waiting(folder, archive) as old:
        pay(old, "first")
        Archive(archive).restore(restored := folder.with_name("new"))
        with waiting(restored, archive) as new:
            with pytest.raises(OutcomeUnknown, match="BANK_REPLACED"):
                pay(old, "second")
            with pytest.raises(Unavailable) as raised:
                old.get_balance("bob")
            assert raised.value.reason == "BANK_REPLACED"
            assert not new.transfer("ann", "bob", 1, tx_id="second").repeated
            pay(new, "third")
    with waiting(folder, archive) as old:
        assert old.get_balance("bob").balance == 3
        pay(old, "fourth")
    assert Archive(archive).check(replay=True).ok
    assert restored_ids(archive, folder.parent) == ["first", "second", "third", "fourth"]


@slow
@pytest.mark.parametrize("is_put_first", [False, True], ids=["the seal arrives first", "the put arrives first"])
def test_delayed_put_of_the_old_instance_makes_no_fork(folder, archive, store, is_put_first):
    is_sent, may_arrive = threading.Event(), threading.Event()

    def delay_the_first_put(name):
        if "/log/" in name and not is_sent.is_set():
            is_sent.set()
            assert may_arrive.wait(GIVE_UP_S)
        elif "000001/log/" in name and is_put_first:  # This is the seal.
            may_arrive.set()
            payment.result()

    with waiting(folder, archive) as old, ThreadPoolExecutor(1) as caller:
        store.before_put = delay_the_first_put
        payment = caller.submit(pay, old, "old")
        assert is_sent.wait(GIVE_UP_S)
        Archive(archive).restore(restored := folder.with_name("new"))
        if is_put_first:
            with waiting(restored, archive) as new:  # The restore has lost, so its folder gets the running bank.
                assert new.get_transaction("old") is not None
                pay(old, "later")
        else:
            with waiting(restored, archive) as new:
                pay(new, "new")
                may_arrive.set()
                assert isinstance(payment.exception(), OutcomeUnknown)
                pay(new, "later")
    assert restored_ids(archive, folder.parent) == ["old" if is_put_first else "new", "later"]


@slow
def test_restore_that_loses_to_the_old_instance_fetches_it_even_if_its_disk_is_slow(
    folder, archive, store, monkeypatch
):
    def pay_first(name):
        if "/log/" in name:
            store.before_put = lambda name: None
            pay(old)

    def note_slowly(notes, replacement):
        note(notes, replacement)
        time.sleep(3 * shipping.CONFIRMED_POLL_S)

    note = FolderNotes.note_replacement
    monkeypatch.setattr(FolderNotes, "note_replacement", note_slowly)
    monkeypatch.setattr(shipping, "CAN_RESTORE_S", GIVE_UP_S)
    with waiting(folder, archive) as old:
        Archive(archive).restore(restored := folder.with_name("new"))
        store.before_put = pay_first
        with waiting(restored, archive) as new:
            assert new.get_balance("bob").balance == 1


@slow
def test_folder_with_a_write_that_was_answered_early_needs_a_person(folder, archive, store, monkeypatch):
    waiting(folder, archive).close()
    with open_bank(folder, backup_wait=False) as bank:
        pay(bank)
    with monkeypatch.context() as patch:
        patch.setattr(store, "is_down", True)
        patch.setattr(backup, "FINISH_S", 0)
        waiting(folder, archive).close()
    Archive(archive).restore(restored := folder.with_name("new"))
    waiting(restored, archive).close()
    with pytest.raises(BankReplaced) as refused:
        waiting(folder, archive)
    assert not refused.value.can_restore


@slow
def test_opening_waits_for_the_first_snapshot_of_a_restored_bank(folder, archive, store, monkeypatch, caplog):
    waiting(folder, archive).close()
    may_arrive = threading.Event()
    store.before_put = lambda name: "/base/" in name and may_arrive.wait(GIVE_UP_S)
    Archive(archive).restore(restored := folder.with_name("new"))
    with monkeypatch.context() as patch:
        patch.setattr(backup, "OPEN_BASE_S", SHORT_S)
        patch.setattr(backup, "FINISH_S", 0)
        patch.setattr(threads, "SLOW_STORE_S_MAX", 0)
        with waiting(restored, archive) as bank:
            wait_for_error(Unavailable, "", bank.get_balance, "bob")
    assert "answers only stale reads until its backup has confirmed it" in caplog.text
    store.before_put = lambda name: None
    with waiting(restored, archive):
        assert len(ends(archive)) == 2
    may_arrive.set()


def test_opening_that_fails_gives_the_folder_no_archive(folder, tmp_path):
    with pytest.raises(ArchiveUnusable):
        waiting(folder, str(tmp_path / "no" / "such" / "parent"))
    with open_bank(folder) as bank:
        pay(bank)


@slow
def test_shipper_of_a_second_archive_confirms_nothing(folder, archive, store, tmp_path):
    def fail_in_first_archive(store, *arguments):
        if store.location == str(archive):
            raise ArchiveUnreachable("the store is down")
        return create(store, *arguments)

    create, second = FolderStore.create, tmp_path / "second"
    add_archive(folder, second)
    add_archive(folder, archive)
    with waiting(folder, archive, shared=True) as bank, not_waiting(folder, second, shared=True) as copier:
        with patch.object(FolderStore, "create", fail_in_first_archive):
            pay_in_vain(bank)
            copier.backup.wait()
            pay_in_vain(bank)
        assert not copier._backup._shipping.notes.has_no_early_answer()
        assert [pay(bank)] == ends(archive)


@slow
def test_folder_gets_an_empty_place_only_as_the_error_advises(folder, archive, tmp_path):
    waiting(folder, archive).close()
    with pytest.raises(ArchiveUnusable, match="begins no new one by itself") as refused:  # as after a rollback
        waiting(folder, tmp_path / "second")
    assert bankctl(*shlex.split(str(refused.value).split("`")[1])[1:]).exit == 0
    with waiting(folder, tmp_path / "second") as bank:
        assert pay(bank) == ends(str(tmp_path / "second"))[-1]


@slow
def test_empty_place_is_refused_even_after_an_opening_while_its_store_was_down(
    folder, archive, store, tmp_path, monkeypatch
):
    waiting(folder, archive).close()
    store.is_down = True
    with monkeypatch.context() as patched:
        patched.setattr(backup, "OPEN_S", SHORT_S)
        patched.setattr(backup, "FINISH_S", SHORT_S)
        with pytest.raises(ArchiveUnusable, match="cannot be read"):  # The former archive is down, too.
            waiting(folder, tmp_path / "second")
    store.is_down = False
    with pytest.raises(ArchiveUnusable, match="begins no new one by itself"):
        waiting(folder, tmp_path / "second")
    with waiting(folder, archive) as bank:
        assert pay(bank) == ends(archive)[-1]


@slow
def test_first_archive_may_begin_while_its_store_is_down(folder, archive, store, tmp_path, monkeypatch):
    store.is_down = True
    monkeypatch.setattr(backup, "OPEN_S", SHORT_S)
    with waiting(folder, tmp_path / "second") as bank:
        store.is_down = False
        assert [pay(bank)] == ends(str(tmp_path / "second"))


@slow
def test_folder_gets_another_archive_only_when_no_process_ships_to_the_first(folder, archive, tmp_path):
    add_archive(folder, tmp_path / "second")
    add_archive(folder, archive)
    with waiting(folder, archive, shared=True) as bank:
        with pytest.raises(DataDirLocked, match="ships to another archive"):
            waiting(folder, tmp_path / "second", shared=True)
        assert [pay(bank)] == ends(archive)
    with waiting(folder, tmp_path / "second") as bank:
        assert pay(bank) == ends(str(tmp_path / "second"))[-1]  # in a new timeline, after the writes that it missed


@slow
def test_new_archive_must_confirm_what_the_old_one_had(folder, archive, store, tmp_path, monkeypatch):
    def fail(name):
        if "/" in name and "probe" not in name:
            raise ArchiveUnreachable("the store is down")

    monkeypatch.setattr(backup, "OPEN_BASE_S", 0.2)
    add_archive(folder, tmp_path / "second")  # This archive lacks the next payment.
    add_archive(folder, archive)
    with open_bank(folder, shared=True):
        with waiting(folder, archive, shared=True) as bank:
            pay(bank)
        store.before_put = fail
        with waiting(folder, tmp_path / "second", shared=True) as bank:
            with pytest.raises(TRY_LATER):
                bank.get_balance("bob", timeout_s=SHORT_S)
            assert not bank._backup._shipping.notes.has_no_early_answer()
            store.before_put = lambda name: None
            assert bank.get_balance("bob", timeout_s=GIVE_UP_S).balance == 1


@slow
@pytest.mark.parametrize("is_lost", [False, True], ids=["it comes back", "lost for good"])
def test_archive_that_looks_empty_confirms_nothing(folder, archive, tmp_path, caplog, monkeypatch, is_lost):
    with waiting(folder, archive) as bank:
        pay(bank)
    shutil.move(archive, tmp_path / "unmounted")
    with monkeypatch.context() as patched:
        patched.setattr(backup, "FINISH_S", SHORT_S)
        with waiting(folder, archive) as bank, pytest.raises(TRY_LATER):
            bank.transfer("ann", "bob", 1, timeout_s=SHORT_S)
    assert "begins no new one by itself" in caplog.text
    assert not Path(archive).exists()
    if is_lost:
        assert bankctl("--data", str(folder), "backup", "run", archive, "--new-base", "--once").exit == 0
    else:
        shutil.move(tmp_path / "unmounted", archive)
    with waiting(folder, archive) as bank:
        assert [pay(bank)] == ends(archive)


@slow
def test_process_whose_archive_was_changed_behind_its_back_sends_nothing(folder, archive):
    """A forked child is such a process until its first call."""
    with waiting(folder, archive, shared=True) as bank:
        [named] = folder.glob("*.start")
        named.rename(folder / "SHIPPER-0.start")
        with pytest.raises(BankError, match="waits for another archive"), bank._backup._new_client() as client:
            client.transfer("ann", "bob", 1)


@slow
def test_restored_folder_may_begin_an_archive_of_its_own(folder, archive, tmp_path):
    waiting(folder, archive).close()
    Archive(archive).restore(staging := folder.with_name("staging"))
    with waiting(staging, tmp_path / "second") as bank:
        assert [pay(bank)] == ends(str(tmp_path / "second"))


@slow
def test_slow_first_check_of_the_archive_is_not_taken_for_a_missing_shipper(folder, archive, monkeypatch):
    def wait_longer(shipping, timeout_s):
        wait_prepared(shipping, timeout_s)
        time.sleep(2.5)
        refusals.append(shipping.shipper._bank._options.local_node._run._node.backup_gate._final_refusal())

    wait_prepared, refusals = Shipping.wait_prepared, []
    monkeypatch.setattr(backup_gate, "NO_SHIPPER_S", 2.0)
    monkeypatch.setattr(Shipping, "wait_prepared", wait_longer)
    with waiting(folder, archive) as bank:
        assert (refusals, [pay(bank)]) == ([None], ends(archive))


def test_of_two_processes_that_race_with_different_archives_the_later_gives_up(tmp_path):
    def open_first_meanwhile(path):
        with patch.object(awaited_archive, "_create", create):
            lock_file(lock.fileno())
            awaited_archive.choose(tmp_path / "SHIPPER-1")
        create(path)

    create = awaited_archive._create
    with (
        open(tmp_path / "SHIPPER-1.run", "wb") as lock,
        patch.object(awaited_archive, "_create", open_first_meanwhile),
        pytest.raises(DataDirLocked),
    ):
        awaited_archive.choose(tmp_path / "SHIPPER-2")
    assert awaited_archive.name_of(tmp_path) == "SHIPPER-1"


@slow
def test_watches_that_take_all_read_slots_do_not_stop_the_payments(folder, archive):
    def watch():
        with suppress(*TRY_LATER):
            bank.list_changes(account="idle", after=position, wait_s=GIVE_UP_S)

    with ThreadPoolExecutor(4) as watchers, waiting(folder, archive, settings={"limits.max_in_flight": 4}) as bank:
        bank.create_account("idle")
        position, node = bank.list_changes().position, bank._options.local_node._run._node
        for _ in range(4):
            watchers.submit(watch)
        wait_until("the watches wait", lambda: node._change_waits.count == 4)
        assert [bank.transfer("ann", "bob", 1, timeout_s=10).index] == ends(archive)
        bank.transfer("ann", "idle", 1)


@slow
def test_client_at_the_port_may_wait_and_its_many_reads_show_no_later_write(folder, archive, store, monkeypatch):
    async def read_at_once():
        async with BankClient([address], timeout_s=GIVE_UP_S) as client:
            await client.get_balance("bob", read=Stale())
            return {read.balance for read in await asyncio.gather(*[client.get_balance("bob") for _ in range(50)])}

    def hold_put(name):
        puts.append(name)
        may_put.acquire(timeout=GIVE_UP_S)

    # Only gRPC reads share a bundle, and an embedded bank has no gRPC port.
    monkeypatch.setattr(requests, "WRITES", {*requests.WRITES, Method.GET_BALANCE})
    monkeypatch.setattr(requests.Connection, "_may_bundle", True)
    puts, may_put = [], threading.Semaphore(0)
    with waiting(folder, archive, listen=(address := free_address())) as bank, ThreadPoolExecutor(3) as callers:
        with SyncBankClient([address], timeout_s=GIVE_UP_S) as client:
            client.backup.wait()
        node, store.before_put = bank._options.local_node._run._node, hold_put
        try:
            callers.submit(pay, bank)
            wait_until("the first payment is on its way", lambda: puts)
            # A ticket stands for all writes up to the shipper's next read, so that must come before the second payment.
            wait_until(
                "the shipper has read for the ticket", lambda: bank._backup._shipping.shipper.core.shipment.goals
            )
            reads = callers.submit(asyncio.run, read_at_once())
            wait_until("the reads wait", lambda: node.bundled_balances + node.backup_gate._held_reads >= 50)
            callers.submit(pay, bank)
            wait_until("the second payment is applied", lambda: stale_balance(bank) == 2)
            may_put.release()
            assert reads.result() == {1}
        finally:
            may_put.release(100)


@slow
def test_outage_of_the_store_blames_no_host_and_a_retry_is_told_to_keep_its_id(folder, archive, store):
    with waiting(folder, archive, shared=True), open_bank(folder, shared=True) as guest:
        store.is_down = True
        first = pay_in_vain(guest, "w1")
        retry = "--data", str(folder), "--timeout", "1s", "transfer", "ann", "bob", "0.01", "--tx-id", "w1"
        wait_until("a retry is advised", lambda: "an earlier attempt may still take effect" in bankctl(*retry).err)
        store.is_down = False
    assert ("BACKUP_BEHIND" in first, "continue it or end it" in first) == (True, False)


@slow
def test_each_start_has_tickets_of_its_own(folder, archive):
    def last_ticket():
        with waiting(folder, archive) as bank:
            return bank._options.local_node._run._node.backup_gate._last_ticket

    assert abs(last_ticket() - last_ticket()) > 10**6


@slow
def test_host_without_a_backup_waits_for_the_shipper_of_another_client(folder, archive):
    with open_bank(folder, shared=True, timeout_s=GIVE_UP_S) as host, waiting(folder, archive, shared=True) as bank:
        assert [pay(host)] == ends(archive)
        host.close()
        assert [bank.transfer_many([TransferRequest("ann", "bob", 1)])[0].index] == ends(archive)


@slow
def test_closing_with_an_unanswered_write_does_not_warn_of_it(folder, archive, store, monkeypatch, caplog):
    monkeypatch.setattr(backup, "FINISH_S", 0.1)
    with waiting(folder, archive) as bank:
        store.is_down = True
        pay_in_vain(bank)
    assert "lacks" not in caplog.text


def test_bank_that_waits_gets_no_second_node(folder, archive):
    with waiting(folder, archive, listen=free_address()) as bank, pytest.raises(BankError) as raised:
        bank.cluster.add_node("n2", address=free_address(), learner=True, timeout_s=2)
    assert raised.value.reason == "FOLDER_WAITS_FOR_BACKUP"


@pytest.mark.parametrize(
    ("where", "options", "message"),
    [
        ("bank", {"backup": "archive", "backup_wait": "false"}, "must be True or False"),
        ("bank", {"backup": "archive", "backup_wait": None}, "must be True or False"),
        ("bank", {"backup": None, "backup_wait": True}, "has no archive"),
        (":memory:", {"backup_wait": True}, "has no archive"),
        ("bank://127.0.0.1:1", {"backup_wait": True}, "a URL names a server"),
    ],
)
def test_argument_that_does_not_fit_is_refused(where, options, message, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for opener in open_bank, open_bank_async:
        with pytest.raises(ValueError, match=message):
            opener(where, **options)
    assert not list(tmp_path.iterdir())


@slow
def test_start_does_not_count_the_building_of_the_stores_client(folder, archive, monkeypatch):
    not_waiting(folder, archive).close()
    with not_waiting(shutil.copytree(folder, folder.with_name("newer")), archive) as bank:
        pay(bank)
    polls = iter(range(100))  # Each takes 5 ms, and the client is built after the last one.
    is_built, listing = threading.Event(), FolderStore.listing

    def has_client(_):
        if next(polls, None) is None:
            is_built.set()
            monkeypatch.setattr(threads, "FROZEN_S", 0)  # From now on, a busy machine must not use up the time.
        return is_built.is_set()

    monkeypatch.setattr(backup, "OPEN_S", 0.1)
    monkeypatch.setattr(FolderStore, "has_client", property(has_client))
    monkeypatch.setattr(FolderStore, "listing", lambda *request: (is_built.wait(5), listing(*request))[1])
    with pytest.raises(BankReplaced):
        not_waiting(folder, archive)
