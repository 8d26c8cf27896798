"""What a bank in a folder does if its archive is lost, refuses it, is slow, or belongs to its successor."""

import shutil
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import attrs
import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.embedded import backup
from bankd.errors import ArchiveForked, ArchiveUnusable, BankReplaced, Exit, Unavailable
from bankd.storage.archive import objects
from bankd.storage.archive.folder_store import FolderStore
from tests.bankctl.harness import bankctl
from tests.faults.processes.harness.disks import small_disk
from tests.requirements import needs_root
from tests.shipper.harness import ends, not_waiting, open_accounts, opened, pay, run
from tests.storage.archive.reading.archives import objects_in
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.usefixtures("patience")


def states(archive):
    return [timeline.state for timeline in Archive(archive).list().timelines]


@pytest.fixture
def restored(folder, in_folder):
    """A folder that is restored from the archive of `folder`, and not opened yet."""
    run(folder, in_folder)
    Archive(in_folder).restore(folder.with_name("restored"))
    return folder.with_name("restored")


# Two banks


@pytest.mark.faults
def test_the_old_machine_does_not_open_until_it_is_kept(folder, in_folder, restored):
    run(restored, in_folder, backup_wait=False)
    before = objects_in(Path(in_folder))
    with pytest.raises(BankReplaced, match=rf"{socket.gethostname()}:{restored} .* at 20.*backup keep {in_folder}"):
        run(folder, in_folder, backup_wait=False)
    assert objects_in(Path(in_folder)) == before

    assert bankctl("backup", "keep", in_folder, "1").exit is Exit.OK
    assert objects_in(Path(in_folder)).items() >= before.items()
    index = run(folder, in_folder, backup_wait=False)
    with pytest.raises(BankReplaced, match="timeline 1 from"):
        run(restored, in_folder, backup_wait=False)
    assert (states(in_folder), Archive(in_folder).check().faults) == (["current", "replaced"], ())
    assert Archive(in_folder).restore(folder.with_name("third")).index == index
    run(folder.with_name("third"), in_folder)
    assert states(in_folder) == ["superseded", "replaced", "current"]


@pytest.mark.faults
def test_workers_that_start_together_on_the_old_machine_are_all_refused(folder, in_folder, restored):
    run(restored, in_folder)
    with ThreadPoolExecutor(4) as threads:
        workers = [threads.submit(not_waiting, folder, in_folder, shared=True) for _ in range(4)]
    assert [type(worker.exception()) for worker in workers] == [BankReplaced] * 4


@pytest.mark.faults
def test_workers_that_wait_and_start_together_on_the_old_machine_get_the_restored_bank(folder, in_folder, restored):
    run(restored, in_folder)
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda _: run(folder, in_folder, shared=True), range(4)))
    with opened(folder, in_folder) as bank:
        assert bank.get_balance("bob").balance == 6
    assert states(in_folder) == ["superseded", "current"]


@pytest.mark.slow
def test_the_old_machine_is_refused_as_soon_as_the_restored_bank_has_opened(folder, in_folder, restored):
    with opened(restored, in_folder):
        assert Path(in_folder, objects.origin_name(2)).exists()
        with pytest.raises(BankReplaced):
            run(folder, in_folder, backup_wait=False)


@pytest.mark.slow
@pytest.mark.parametrize("flags", [["--once"], ["--once", "--new-base"], []], ids=str)
def test_a_scheduled_run_on_the_old_machine_is_refused_too(folder, in_folder, restored, flags):
    run(restored, in_folder)
    before = objects_in(Path(in_folder))
    result = bankctl("--data", str(folder), "backup", "run", in_folder, "--timeout", f"{GIVE_UP_S}s", *flags)
    assert "error: BANK_REPLACED" in result.err
    assert objects_in(Path(in_folder)) == before


@pytest.mark.faults
def test_a_run_beside_a_replaced_bank_without_a_backup_stops_that_bank(folder, in_folder, restored):
    run(restored, in_folder)
    with open_bank(folder, shared=True, backup_wait=False) as bank:
        assert "BANK_REPLACED" in bankctl("--data", str(folder), "backup", "run", in_folder, "--once").err
        with pytest.raises(Unavailable, match="has been replaced"):
            pay(bank)
    assert states(in_folder) == ["superseded", "current"]


@pytest.mark.faults
def test_the_old_machine_is_sent_to_the_newest_of_several_restored_banks(folder, in_folder, restored):
    run(restored, in_folder)
    Archive(in_folder).restore(third := folder.with_name("third"))
    run(third, in_folder)
    with pytest.raises(BankReplaced, match=f"{third} began timeline 3"):
        run(folder, in_folder, backup_wait=False)


@pytest.mark.faults
def test_keeping_an_earlier_timeline_of_the_right_bank_warns_and_can_be_undone(folder, in_folder):
    run(folder, in_folder)
    bankctl("--data", str(folder), "backup", "run", in_folder, "--once", "--new-base")
    assert "keep timeline 2" in bankctl("backup", "keep", in_folder, "1").err
    assert bankctl("backup", "keep", in_folder, "2").err == ""
    assert run(folder, in_folder) == Archive(in_folder).check().index


@pytest.mark.slow
def test_a_report_of_version_0_4_after_the_restore_is_a_fork(in_folder, restored):
    run(restored, in_folder)
    path = Path(in_folder, objects.current_name(1))
    current = objects.decode(objects.Current, path.name, path.read_bytes())
    end = attrs.evolve(current.end, seen_ns=time.time_ns())
    path.write_bytes(objects.encode(attrs.evolve(current, end=end, site=None)))
    assert states(in_folder) == ["fork", "fork"]


@pytest.mark.faults
def test_a_staging_copy_that_pays_beside_the_bank_is_a_fork_until_one_is_kept(folder, in_folder, tmp_path, caplog):
    archive = Archive(in_folder)
    with not_waiting(folder, in_folder) as production:
        production.backup.wait()
        archive.restore(tmp_path / "staging")
        with not_waiting(tmp_path / "staging", in_folder) as staging:
            staging.backup.wait()
            pay(production)
            production.backup.wait()  # A copy that has not written makes no fork.
            pay(staging)
            for bank in staging, production:
                with pytest.raises(ArchiveForked, match="backup keep"):
                    bank.backup.wait()
                assert "ARCHIVE_FORKED" in bank.backup.status().problem
            assert not archive.check()
            assert [one.folder for one in archive.list().timelines] == [str(folder), str(tmp_path / "staging")]
            archive.keep(1)
            production.backup.wait()
            with pytest.raises(BankReplaced):
                staging.backup.wait()
    assert caplog.text.count("ARCHIVE_FORKED") >= 2
    assert archive.check()


@pytest.mark.faults
def test_a_fork_that_a_wait_has_found_is_in_the_status_of_its_process(folder, in_folder, tmp_path):
    with not_waiting(folder, in_folder, shared=True) as first, not_waiting(folder, in_folder, shared=True) as second:
        first.backup.wait()
        Archive(in_folder).restore(tmp_path / "staging")
        run(tmp_path / "staging", in_folder)
        pay(second)
        with pytest.raises(ArchiveForked):
            second.backup.wait()
        assert not second.backup.status().ok


@pytest.mark.faults
def test_a_restore_does_not_supersede_a_bank_that_has_paid_since(folder, in_folder, restored):
    run(folder, in_folder)
    with pytest.raises(BankReplaced):
        run(restored, in_folder, backup_wait=False)
    run(folder, in_folder)
    assert states(in_folder) == ["current"]


# A broken archive


@pytest.mark.faults
@pytest.mark.parametrize("by", ["shipping", "a restore", "version 0.4"])
def test_a_folder_remembers_an_archive_that_has_vanished(folder, in_folder, restored, caplog, by):
    shutil.rmtree(in_folder)
    for note in folder.glob("SHIPPER-*.*") if by == "version 0.4" else ():
        note.unlink()
    assert [run(restored if by == "a restore" else folder, in_folder, backup_wait=False)] == ends(in_folder)
    assert "is gone, so a new one begins" in caplog.text


@pytest.mark.faults
def test_a_bank_waits_for_the_mount_of_its_archive(folder, tmp_path, caplog):
    needs_root()
    mount, archive = tmp_path / "backup disk", str(tmp_path / "backup disk" / "archive")
    with small_disk(mount, "1m"):
        run(folder, archive)
    mount.mkdir(exist_ok=True)
    with not_waiting(folder, archive) as bank:
        index = pay(bank)
        assert f"nothing is mounted at {mount}" in caplog.text
        assert (bank.backup.status().ok, list(mount.iterdir())) == (False, [])
        mount.rmdir()
        with small_disk(mount, "1m"):
            bank.close()
            assert ends(archive) == [index]


@pytest.mark.tools
def test_a_refused_key_stops_only_a_bank_that_has_never_shipped(folder, on_s3, minio, use_store, caplog):
    use_store(wrong := minio | {"AWS_SECRET_ACCESS_KEY": "wrong"})
    with pytest.raises(ArchiveUnusable, match="SignatureDoesNotMatch"):
        not_waiting(folder, on_s3, shared=True)
    assert list(folder.glob("SHIPPER-*")) == []
    use_store(minio)
    run(folder, on_s3)
    use_store(wrong)
    with not_waiting(folder, on_s3) as bank:
        index = pay(bank)
        assert "opens without its backup" in caplog.text
        use_store(minio)
    assert ends(on_s3) == [index]


@pytest.mark.slow
def test_a_bank_opens_beside_a_damaged_archive_and_ships_after_the_repair(folder, in_folder):
    run(folder, in_folder)
    Path(in_folder, "BANK").write_bytes(b"rotten")
    with opened(folder, in_folder, shared=True) as bank:
        assert "--new-base" in bank.backup.status().problem
        assert bankctl("--data", str(folder), "backup", "run", in_folder, "--once", "--new-base").exit is Exit.OK
        index = pay(bank)
        bank.backup.wait()
    checked = Archive(in_folder).check(replay=True)
    assert (checked.faults, checked.timeline, checked.index) == ((), 2, index)


@pytest.mark.faults
def test_a_short_program_reaches_a_store_that_is_slower_than_its_time_to_close(tmp_path, in_folder, monkeypatch):
    using = FolderStore._translating_errors
    monkeypatch.setattr(FolderStore, "_translating_errors", lambda store: time.sleep(0.2) or using(store))
    monkeypatch.setattr(backup, "FINISH_S", 0.5)
    monkeypatch.setattr("bankd.shipper.threads.ROUND_TRIPS", 150)  # The machine may be busy.
    with not_waiting(tmp_path / "new", in_folder) as bank:
        open_accounts(bank)
        index = pay(bank)
    assert ends(in_folder) == [index]
