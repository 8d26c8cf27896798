"""`backup=`: when a bank opens, which process ships, and what closing waits for."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

from bankd.cli.main import main
from bankd.embedded import backup, open_bank, open_bank_async
from bankd.errors import ArchiveForeign, ArchiveUnreachable, Exit
from bankd.shipper import health
from bankd.storage.archive import s3_store
from tests.embedded import workers
from tests.shipper.harness import HOUR_S, ends, pay, python, wait_no_shipper, wait_shipped
from tests.waiting import GIVE_UP_S, wait_for_line, wait_until, whole_log

pytestmark = pytest.mark.usefixtures("patience")

FORKING = """
import os, sys
from bankd.embedded import backup, open_bank

backup.FINISH_S = 60
bank = open_bank(sys.argv[1], backup=sys.argv[2], backup_wait=False, backup_interval_s=3600, shared=True, timeout_s=60)
bank.transfer("ann", "bob", 1)
parent_has_ended, held_by_parent = os.pipe()
if os.fork():
    os._exit(0)
os.close(held_by_parent)
os.read(parent_has_ended, 1)
print("paid", bank.transfer("ann", "bob", 1).index, flush=True)
"""


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
def test_closing_ships_the_last_write_and_each_opening_continues_the_timeline(folder, in_folder, shared):
    bank = open_bank(folder, backup=in_folder, backup_wait=False, backup_interval_s=HOUR_S, shared=shared)
    for _ in range(3):
        with bank:
            index = pay(bank)
        assert ends(in_folder) == [index]


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_an_async_bank_ships_when_it_is_cancelled_and_refuses_to_replace_a_lost_one(folder, in_folder, backend):
    async def use(where):
        with anyio.CancelScope() as scope:
            async with open_bank_async(where, backup=in_folder, backup_wait=False, backup_interval_s=HOUR_S) as bank:
                paid = await bank.transfer("ann", "bob", 1)
                scope.cancel()
        return paid.index

    assert [anyio.run(use, folder, backend=backend)] == ends(in_folder)
    with pytest.raises(ArchiveForeign, match="bankd restore"):
        anyio.run(use, folder.with_name("lost"), backend=backend)


@pytest.mark.slow
def test_asyncio_cancels_only_the_wait_for_the_last_writes(folder, in_folder):
    async def use():
        bank = open_bank_async(folder, backup=in_folder, backup_wait=False, backup_interval_s=HOUR_S)
        await bank.open()
        paid = await bank.transfer("ann", "bob", 1)
        closing = asyncio.create_task(bank.aclose())
        while not closing.done():
            await asyncio.sleep(0)
            closing.cancel()
        return paid.index

    index = asyncio.run(use())
    wait_no_shipper()
    assert ends(in_folder) == [index]
    open_bank(folder).close()


@pytest.mark.slow
def test_another_bank_is_refused_and_its_folder_is_released(folder, in_folder, tmp_path):
    open_bank(folder, backup=in_folder).close()
    open_bank(other := tmp_path / "other").close()
    for words, waits in ("this bank is empty", False), ("this is another bank", False), ("is another bank", True):
        with pytest.raises(ArchiveForeign, match=words):
            open_bank(other, backup=in_folder, backup_wait=waits)
        with open_bank(other) as bank:
            bank.create_account(words)


@pytest.mark.tools
def test_an_empty_bank_waits_for_a_slow_store_and_does_not_open_without_one(tmp_path, on_s3, store, monkeypatch):
    monkeypatch.setattr(backup, "OPEN_S", 0)
    open_bank(tmp_path / "empty", backup=on_s3).close()
    store.fault = "fails"
    for name in "empty", "missing":
        with pytest.raises(ArchiveUnreachable, match="may hold the real one"):
            open_bank(tmp_path / name, backup=on_s3)


@pytest.mark.tools
def test_a_store_that_is_down_only_warns_at_the_opening_later_and_at_the_end(folder, on_s3, store, caplog, monkeypatch):
    store.fault = "fails"
    with open_bank(folder, backup=on_s3, backup_wait=False, backup_interval_s=0.1) as bank:
        assert "opens without its backup" in caplog.text
        for _ in range(2):
            index = pay(bank)
            wait_until("it warns", lambda: "falling behind" in caplog.text)
            store.fault = None
            wait_shipped(on_s3, index)
            wait_until("it says so", lambda: "works again" in caplog.text)
            caplog.clear()
            store.fault = "fails"
        index = pay(bank)
        monkeypatch.setattr(backup, "FINISH_S", 0.1)
    assert "lacks the newest writes" in caplog.text
    store.fault = None
    with open_bank(folder, backup=on_s3):
        wait_shipped(on_s3, index)
    assert len(ends(on_s3)) == 1


@pytest.mark.tools
def test_a_put_that_hangs_holds_up_no_write_and_is_reported(folder, on_s3, store, caplog, monkeypatch):
    for name in "QUICK_SILENCE_S", "SILENCE_S":  # A folder on a server that is gone has no timeout either.
        monkeypatch.setattr(s3_store, name, HOUR_S)
    with open_bank(folder, backup=on_s3, backup_wait=False, backup_interval_s=0.1) as bank:
        wait_shipped(on_s3, pay(bank))
        store.next_puts.append("hangs")
        wait_until("a put hangs", lambda: pay(bank) and not store.next_puts)
        monkeypatch.setattr(health, "HANG_S", 0.1)
        wait_until("it warns", lambda: pay(bank) and "has had no answer" in caplog.text)
        store.released.set()
        index = pay(bank)
    assert ends(on_s3) == [index]


@pytest.mark.slow
def test_another_opener_of_a_shared_folder_takes_over(folder, in_folder):
    with open_bank(folder, backup=in_folder, shared=True) as first:
        wait_shipped(in_folder, pay(first))
        with open_bank(folder, backup=in_folder, backup_wait=False, backup_interval_s=0.1, shared=True) as second:
            first.close()
            wait_shipped(in_folder, pay(second))
    assert len(ends(in_folder)) == 1


@pytest.mark.tools
def test_a_forked_child_ships_after_its_parent_has_died_although_it_never_closes(folder, on_s3, tmp_path):
    with python(tmp_path / "program.log", "-c", FORKING, folder, on_s3) as program:
        wait_shipped(on_s3, int(wait_for_line(program, "^paid").split()[1]))
    assert "Traceback" not in whole_log(program)


@pytest.mark.tools
@pytest.mark.parametrize(("flags", "archive"), [(["--preload"], "on_s3"), ([], "in_folder")], indirect=["archive"])
def test_gunicorn_ships_every_payment_of_its_recycled_workers(flags, archive, folder, tmp_path, monkeypatch):
    application = workers.APPLICATION.replace("shared=True", f"shared=True, backup={archive!r}")
    monkeypatch.setattr(workers, "APPLICATION", application.replace('"rich"', '"ann"'))
    with (
        workers.gunicorn(tmp_path, "--workers=2", "--max-requests=15", *flags) as (_, port),
        ThreadPoolExecutor(1) as thread,
    ):
        customers = workers.Customers(port)
        buying = thread.submit(customers.buy)
        try:
            customers.wait_for_payments(70)
        finally:
            customers.done.set()
        buying.result()
        with open_bank(folder, shared=True, timeout_s=GIVE_UP_S) as bank:
            wait_shipped(archive, bank.list_accounts().index)
    assert (len(ends(archive)), customers.cut_off) == (1, [])
    assert main(["restore", archive, str(tmp_path / "restored")]) == Exit.OK
    with open_bank(tmp_path / "restored") as bank:
        assert {transfer.reference: transfer.tx_id for transfer in bank.iter_transfers("bob")} == customers.paid
