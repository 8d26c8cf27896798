"""A folder that has an archive waits for it, unless this opening passes `backup_wait=False`."""

import re
import shlex
import shutil
from contextlib import ExitStack, nullcontext
from functools import partial
from itertools import permutations
from pathlib import Path

import anyio
import pytest
from starlette.testclient import TestClient

from bankd import open_bank, open_bank_async
from bankd.backup import Archive, shipping
from bankd.base.system.os_files import lock_file
from bankd.cli.main import main
from bankd.client import SyncBankClient
from bankd.embedded import backup
from bankd.errors import ArchiveUnusable, BankReplaced, Exit, Unavailable
from bankd.server.node.replica_driver import backup_gate
from bankd.shipper.folder_notes import FolderNotes
from bankd.shipper.threads import RunningShipper
from bankd.storage.files import awaited_archive
from bankd.storage.files.file_names import SERVER
from bankd.storage.files.shipper_files import lock_name
from bankd.web.app import create_app
from tests.bankctl.harness import bankctl
from tests.embedded.backup_wait import _patient_gate as _patient_gate
from tests.embedded.backup_wait import assert_is_behind, pay_in_vain, stale_balance
from tests.embedded.backup_wait import store as store
from tests.embedded.helpers import balances, free_address, not_waiting, share, waiting
from tests.shipper.harness import ends, pay, restored_ids
from tests.waiting import GIVE_UP_S, wait_for_error
from tests.web.everyone import READERS

slow = pytest.mark.slow
WAYS_THROUGH = "backup=", "bankctl --data FOLDER backup run ", "backup_wait=False", "--no-backup-wait"


@pytest.fixture
def stopped(folder, archive, monkeypatch):
    """A closed bank that has an archive. Its next node gives up on a shipper at once."""
    with waiting(folder, archive) as bank:
        pay(bank, "first")
    monkeypatch.setattr(backup_gate, "NO_SHIPPER_S", 0)
    return folder


def assert_refused(call):
    with pytest.raises(Unavailable) as raised:
        call()
    assert_names_the_ways_through(raised.value)


def assert_names_the_ways_through(error):
    assert error.reason == "NO_BACKUP"
    assert [way for way in WAYS_THROUGH if way not in str(error)] == []
    is_write = "this attempt wrote nothing" in str(error)
    assert ("use read=Stale(), or --read stale in bankctl" in str(error)) != is_write


def assert_is_outdated(folder, archive):
    """Leave the note of a refusal. An opening that waits would bring the folder up to date instead."""
    with pytest.raises(BankReplaced):
        not_waiting(folder, archive)


@pytest.mark.parametrize("shared", [False, True])
def test_job_without_the_backup_is_refused_unless_it_passes_false(stopped, shared):
    for _ in range(2):  # The folder does not remember False.
        with open_bank(stopped, shared=shared) as bank:
            assert_refused(partial(pay, bank, "refused"))
            assert_refused(partial(bank.get_balance, "bob"))
            before = stale_balance(bank)
        with open_bank(stopped, shared=shared, backup_wait=False) as bank:
            pay(bank)
            assert bank.get_balance("bob").balance == before + 1
            assert bank.get_transaction("refused") is None


def test_true_without_backup_is_refused_unless_the_folder_has_an_archive(folder, archive):
    openers = partial(open_bank, folder), partial(create_app, folder, **READERS)
    for opener in openers:
        with pytest.raises(ValueError, match="has no archive"):
            opener(backup_wait=True)
    with waiting(folder, archive, shared=True), share(folder, backup_wait=True) as job:
        assert [pay(job)] == ends(archive)


def test_async_job_follows_the_same_rule(stopped):
    async def pay_once(**options):
        async with open_bank_async(stopped, **options) as bank:
            await bank.transfer("ann", "bob", 1)

    assert_refused(partial(anyio.run, pay_once))
    anyio.run(partial(pay_once, backup_wait=False))


@slow
def test_folder_that_was_only_opened_with_false_has_an_archive_too(folder, archive):
    not_waiting(folder, archive).close()
    with open_bank(folder) as bank:  # The call ends before the node has given up on a shipper.
        assert_names_the_ways_through(wait_for_error(Unavailable, "", bank.transfer, "ann", "bob", 1))


@slow
@pytest.mark.parametrize("order", list(permutations(["ships", "job", "hurries"])), ids=" ".join)
@pytest.mark.parametrize("open_shipper", [waiting, not_waiting])
def test_each_process_of_a_shared_folder_gets_its_own_choice(order, open_shipper, folder, archive, store):
    openers = {
        "ships": partial(open_shipper, folder, archive, shared=True),
        "job": partial(share, folder),
        "hurries": partial(share, folder, backup_wait=False),
    }
    with ExitStack() as stack:
        banks = {name: stack.enter_context(openers[name]()) for name in order}
        assert [pay(banks["job"], "stored")] == ends(archive)
        store.is_down = True
        pay(banks["hurries"], "early")
        if open_shipper is waiting:
            pay_in_vain(banks["ships"])
        else:
            pay(banks["ships"])
        assert_is_behind(banks["job"].get_balance, "bob")
        store.is_down = False
        banks[order[0]].close()  # Another process becomes the host.
        if order[0] == "hurries":
            assert [pay(banks["job"])] == ends(archive)
        else:
            pay(banks["hurries"])


@slow
@pytest.mark.parametrize("backup_wait", [True, False])
def test_client_at_the_port_of_a_shared_folder_gets_the_choice_of_the_host(backup_wait, stopped):
    address = free_address()
    with (
        share(stopped, listen=address, backup_wait=backup_wait),
        share(stopped, backup_wait=not backup_wait) as guest,
        SyncBankClient(address) as remote,
    ):
        guest.cluster.node_status()
        assert_refused(partial(pay, remote)) if backup_wait else pay(remote)


@slow
@pytest.mark.parametrize("shared", [False, True])
def test_first_opening_with_a_backup_waits_before_the_folder_has_notes(shared, folder, archive, monkeypatch):
    address, start = free_address(), backup.FolderBackup.start

    def pay_before_the_shipper_starts(self):
        monkeypatch.setattr(backup.FolderBackup, "start", start)
        with SyncBankClient(address) as remote, share(folder) if shared else nullcontext(remote) as guest:
            for client in remote, guest:
                wait_for_error(Unavailable, "answers only with what its backup has", client.transfer, "ann", "bob", 1)
        start(self)

    monkeypatch.setattr(backup.FolderBackup, "start", pay_before_the_shipper_starts)
    with waiting(folder, archive, listen=address, shared=shared), SyncBankClient(address) as remote:
        assert [pay(remote)] == ends(archive)
        assert stale_balance(remote) == 1


def is_disposable(folder, archive):
    """Let a restored bank take over, and return whether the folder's next start then fetches that bank."""
    Archive(archive).restore(restored := folder.with_name("new"))
    waiting(restored, archive).close()
    try:
        with waiting(folder, archive) as bank:
            return bank.get_transaction("lost") is None
    except BankReplaced:
        return False


@slow
@pytest.mark.parametrize("has_hurried", [False, True])
def test_folder_is_kept_if_a_guest_was_answered_early(has_hurried, folder, archive, store, monkeypatch):
    monkeypatch.setattr(backup, "FINISH_S", 0)
    with waiting(folder, archive, shared=True) as host:
        pay(host)
        store.is_down = True
        with share(folder, backup_wait=not has_hurried) as guest:
            (pay if has_hurried else pay_in_vain)(guest)
    store.is_down = False
    assert bankctl("--data", str(folder), "balance", "bob").exit == 0  # A look at the folder changes nothing.
    assert is_disposable(folder, archive) == (not has_hurried)


@slow
def test_guest_waits_too_if_its_early_answers_could_not_be_noted(folder, archive, store, monkeypatch):
    def fail(_):
        raise OSError("a planted fault")

    monkeypatch.setattr(awaited_archive, "sync_file", fail)
    with waiting(folder, archive, shared=True), share(folder, backup_wait=False) as guest:
        store.is_down = True
        pay_in_vain(guest)
        store.is_down = False


@slow
@pytest.mark.parametrize("has_waited", [True, False])
def test_folder_of_0_12_0_with_a_second_copy_waits_for_the_archive_that_it_has_waited_for(
    has_waited, stopped, archive, tmp_path
):
    assert bankctl("--data", str(stopped), "backup", "run", str(tmp_path / "copy"), "--once").exit == 0
    [marker] = stopped.glob("SHIPPER-*.start")
    marker.unlink()
    marker.with_suffix(".wait").touch()  # 0.12.0 left this file when the folder stopped waiting.
    (stopped / "SHIPPER-all.wait").unlink()
    if has_waited:
        (stopped / "SHIPPER-all.wait").touch()
    assert awaited_archive.name_of(stopped) == (marker.stem if has_waited else None)
    waiting(stopped, tmp_path / "copy").close()
    assert awaited_archive.name_of(stopped) not in (marker.stem, None)


def awaits(folder, location):
    return awaited_archive.name_of(folder) == lock_name(location)


@slow
def test_spare_copy_leaves_the_first_archive_the_awaited_one(folder, archive, tmp_path):
    for words in (archive, "--new-base"), (str(tmp_path / "spare"),), (str(tmp_path / "spare"), "--new-base"):
        assert bankctl("--data", str(folder), "backup", "run", "--once", *words).exit == 0
        assert awaits(folder, archive)


@slow
def test_keep_makes_the_folder_wait_for_its_moved_archive(stopped, archive, tmp_path):
    moved = shutil.move(archive, str(tmp_path / "moved"))
    with open_bank(stopped) as bank, pytest.raises(Unavailable, match=f"backup run {archive}`"):
        pay(bank)
    kept = bankctl("--data", str(stopped), "backup", "keep", moved)
    assert (kept.exit, f"now waits for {moved}" in kept.err, awaits(stopped, moved)) == (0, True, True)
    assert "waits for" not in bankctl("--data", str(stopped), "backup", "keep", moved).err


@pytest.fixture
def spare(folder, archive, tmp_path):
    """A second archive of the closed bank."""
    waiting(folder, archive).close()
    location = str(tmp_path / "spare")
    assert bankctl("--data", str(folder), "backup", "run", location, "--once").exit == 0
    return location


def keep(folder, location):
    return bankctl("--data", str(folder), "backup", "keep", location)


@slow
def test_keep_in_another_archive_is_refused_while_the_bank_ships(folder, archive, spare):
    with waiting(folder, archive, shared=True) as bank:
        refused = keep(folder, spare)
        assert (refused.exit, f"waits for {archive}, so nothing was changed" in refused.err) == (8, True)
        assert not Path(spare, "CHOICE").exists()
        assert bankctl("backup", "keep", spare, "1").exit == keep(folder, archive).exit == 0
        assert pay(bank) == ends(archive)[-1]
    assert (keep(folder, spare).exit, awaits(folder, spare)) == (0, True)


@slow
def test_keep_in_another_archive_is_refused_while_a_server_hosts_the_folder(folder, archive, spare):
    with open(folder / SERVER, "wb") as claim:
        lock_file(claim.fileno())
        assert "so nothing was changed" in keep(folder, spare).err
    assert awaits(folder, archive)


@slow
def test_running_bank_that_was_set_back_is_kept_in_the_spare_copy_that_refuses_it(folder, archive, tmp_path):
    rewound, spare = tmp_path / "rewound", str(tmp_path / "spare")
    with waiting(folder, archive) as bank:
        index = pay(bank, "first")
        pay(bank, "wrong")
    assert bankctl("--data", str(folder), "backup", "run", spare, "--once").exit == 0
    Archive(archive).restore(rewound, index=index)
    with waiting(rewound, archive, shared=True) as bank:
        assert f"backup keep {spare}`" in bankctl("--data", str(rewound), "backup", "run", spare, "--once").err
        kept = keep(rewound, spare)
        assert (kept.exit, f"still waits for {archive}" in kept.err) == (0, True)
        assert pay(bank, "second") == ends(archive)[-1]


@slow
@pytest.mark.parametrize("was_refused", [False, True])
def test_keep_in_a_spare_copy_does_not_revive_a_replaced_folder(folder, archive, spare, tmp_path, was_refused):
    Archive(archive).restore(new := tmp_path / "new")
    with waiting(new, archive) as bank:
        pay(bank, "second")
    if was_refused:
        assert_is_outdated(folder, archive)
    refused = keep(folder, spare)
    assert ("BANK_REPLACED" in refused.err, f"backup keep {archive}`" in refused.err) == (True, True)
    assert awaits(folder, archive)
    assert "'second'" in keep(folder, archive).err
    assert (keep(folder, spare).exit, awaits(folder, spare)) == (0, True)
    with pytest.raises(BankReplaced):
        waiting(new, archive)


@slow
def test_replaced_folder_is_kept_in_its_spare_copy_if_the_main_archive_is_lost(folder, archive, spare, tmp_path):
    Archive(archive).restore(new := tmp_path / "new")
    waiting(new, archive).close()
    assert_is_outdated(folder, archive)
    shutil.rmtree(archive)
    kept = keep(folder, spare)
    assert (kept.exit, "so stop that bank" in kept.err, str(new) in kept.err) == (0, True, True)


@slow
def test_keep_moves_a_folder_to_its_spare_copy_while_the_main_archive_is_unreadable(folder, archive, spare):
    damage(archive)
    kept = keep(folder, spare)
    assert (kept.exit, f"{archive} cannot be read" in kept.err, awaits(folder, spare)) == (0, True, True)


@slow
@pytest.mark.parametrize("opener", [waiting, not_waiting])
def test_replaced_folder_opens_with_its_spare_copy_only_after_a_keep(folder, archive, spare, tmp_path, opener):
    Archive(archive).restore(new := tmp_path / "new")
    with waiting(new, archive) as bank:
        pay(bank, "second")
    with pytest.raises(BankReplaced, match=f"backup keep {archive}`"):
        opener(folder, spare)
    assert awaits(folder, archive)
    assert keep(folder, archive).exit == 0
    with opener(folder, spare) as bank:
        pay(bank)
    assert awaits(folder, spare)


@slow
def test_replaced_folder_without_a_marker_gets_no_new_archive(folder, archive, tmp_path):
    not_waiting(folder, archive).close()
    (folder / lock_name(archive)).with_suffix(".start").unlink()
    Archive(archive).restore(new := tmp_path / "new")
    waiting(new, archive).close()
    for _ in range(2):  # The first try leaves notes of the new archive.
        with pytest.raises(BankReplaced):
            not_waiting(folder, str(tmp_path / "other"))


@slow
def test_real_bank_changes_to_its_spare_copy(folder, spare):
    with waiting(folder, spare) as bank:
        assert pay(bank) == ends(spare)[-1]


@slow
def test_keep_in_a_spare_copy_warns_if_the_place_of_the_main_archive_is_empty(folder, archive, spare):
    shutil.rmtree(archive)
    Path(archive).mkdir()
    kept = keep(folder, spare)
    assert (kept.exit, f"{archive} cannot be read" in kept.err) == (0, True)


def damage(archive):
    Path(archive, "BANK").write_bytes(b"damaged")


@slow
@pytest.mark.parametrize(
    ("opener", "lose", "name"),
    [(waiting, shutil.rmtree, "spare"), (not_waiting, damage, "spare"), (not_waiting, shutil.rmtree, "new place")],
)
def test_folder_leaves_an_unreadable_archive_only_as_the_error_says(folder, archive, spare, opener, lose, name):
    other = str(Path(spare).with_name(name))
    lose(archive)
    for _ in range(2):  # The first try leaves notes of the other archive.
        with pytest.raises(ArchiveUnusable, match="cannot be read and may show a bank that has replaced it") as raised:
            opener(folder, other)
    assert awaits(folder, archive)
    for command in re.findall("`bankctl (.*?)`", str(raised.value)):
        assert bankctl(*shlex.split(command)).exit == 0
    with waiting(folder, other) as bank:
        assert pay(bank) == ends(other)[-1]


@slow
@pytest.mark.parametrize("opener", [waiting, not_waiting])
def test_no_opening_overrules_what_a_lost_archive_has_shown(folder, archive, spare, tmp_path, opener):
    Archive(archive).restore(new := tmp_path / "new")
    waiting(new, archive).close()
    assert_is_outdated(folder, archive)
    shutil.rmtree(archive)
    with pytest.raises(BankReplaced):
        opener(folder, spare)


@pytest.fixture
def unmounted(archive, spare, tmp_path, monkeypatch):
    """Take the main archive away, as if its disk were not mounted. Return where its objects are now."""
    monkeypatch.setattr(FolderNotes, "missing_mount", lambda notes: None if Path(archive).exists() else archive)
    return str(Path(archive).rename(tmp_path / "moved"))


@slow
def test_folder_leaves_an_unmounted_archive_only_as_the_error_says(folder, archive, spare, unmounted):
    with pytest.raises(ArchiveUnusable, match="nothing is mounted"):
        waiting(folder, spare)
    refused = keep(folder, spare)
    assert ("nothing is mounted" in refused.err, awaits(folder, archive)) == (True, True)
    Path(refused.err.partition("`rm ")[2].partition("`")[0]).unlink()
    assert (keep(folder, spare).exit, awaits(folder, spare)) == (0, True)
    with waiting(folder, spare) as bank:
        pay(bank)


@slow
@pytest.mark.parametrize("is_kept", [False, True])
def test_moved_archive_needs_no_former_disk(folder, unmounted, is_kept):
    if is_kept:
        kept = keep(folder, unmounted)
        assert (kept.exit, "cannot be read" in kept.err) == (0, False)
    with waiting(folder, unmounted) as bank:
        assert pay(bank) == ends(unmounted)[-1]


@slow
def test_staging_bank_gets_its_own_archive_while_production_pays_on(folder, archive, tmp_path):
    staging, own = tmp_path / "staging", str(tmp_path / "own")
    with waiting(folder, archive) as bank:
        Archive(archive).restore(staging)
        pay(bank)
    assert bankctl("--data", str(staging), "backup", "run", own, "--once").exit == 0
    assert (keep(staging, own).exit, awaits(staging, own)) == (0, True)


# A restored folder


@slow
def test_folder_that_was_just_restored_answers_reads_until_it_has_a_write_of_its_own(stopped, archive, tmp_path):
    Archive(archive).restore(drill := tmp_path / "drill")
    for _ in range(2):
        with open_bank(drill) as bank:
            assert balances(bank) == {"ann": 99, "bob": 1}
            assert_refused(partial(pay, bank))
            bank.cluster.snapshot()
    assert bankctl("--data", str(drill), "balance", "bob", "--read", "linearizable").exit == 0
    with open_bank(drill, backup_wait=False) as bank:
        pay(bank)
    with open_bank(drill) as bank:
        assert_refused(partial(bank.get_balance, "bob"))
    assert bankctl("--data", str(drill), "audit").exit == 0


@slow
def test_restore_from_an_archive_says_that_the_node_needs_a_shipper(stopped, archive, tmp_path, capsys):
    file = str(tmp_path / "bank.snap")
    assert bankctl("backup", "extract", archive, file).exit == 0
    for source in archive, file:
        assert main(["restore", source, str(tmp_path / f"new-{source == file}")]) == 0
        said = capsys.readouterr().out
        assert [way in said for way in ("bankctl backup run", "--no-backup-wait")] == [source == archive] * 2


@slow
def test_restored_folder_that_has_been_the_bank_is_no_rehearsal(folder, archive, tmp_path, monkeypatch):
    waiting(folder, archive).close()
    Archive(archive).restore(restored := tmp_path / "restored")
    waiting(restored, archive).close()
    monkeypatch.setattr(backup_gate, "NO_SHIPPER_S", 0)
    with open_bank(restored) as bank:
        assert_refused(partial(bank.get_balance, "bob"))


@slow
def test_outdated_folder_that_has_only_the_note_of_its_refusal_has_an_archive(folder, archive, tmp_path):
    old = shutil.copytree(folder, tmp_path / "old")
    with waiting(folder, archive) as bank:
        pay(bank)
    assert_is_outdated(old, archive)
    assert [path.name for path in old.glob("SHIPPER-*")] == ["SHIPPER-all.replaced"]
    ran = bankctl("--data", str(old), "balance", "bob", "-o", "json")
    assert (ran.json["read"], "another bank has replaced" in ran.err) == ("stale", True)
    with open_bank(old) as bank, pytest.raises(Unavailable, match="has been replaced"):
        bank.get_balance("bob")
    Archive(archive).keep_folder(old)
    with waiting(old, archive) as bank:
        pay(bank)


# bankctl and the web server

READS = [
    "balance bob",
    "account show bob",
    "account list",
    "currency list",
    "period list",
    "history bob",
    "statement bob --since 2020-01-01",
    "status first",
    "hold list",
    "report turnover --since 2020-01-01",
    "reverse first --dry-run",
    "seal create first.seal",
    "export rows.csv",
    "audit",
]


@slow
def test_bankctl_reads_a_stopped_bank_stale_and_says_so_on_stderr(stopped, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    on_folder = partial(bankctl, "--data", str(stopped))
    for words in READS:
        ran = on_folder(*words.split(), "-q")
        assert (ran.exit, ran.err.count("this is a stale read"), "no process" in ran.out) == (0, 1, False), ran
    ran = on_folder("balance", "bob", "-o", "json")
    assert (ran.json["balance"], ran.json["read"], "this is a stale read" in str(ran.error)) == ("1", "stale", True)
    assert on_folder("account", "list", "-o", "csv").lines[0].startswith("account,")
    assert on_folder("balance", "bob", "--read", "stale").err == ""
    for command in "transfer-leader", "promote":
        assert "stale read" not in on_folder("cluster", command, "n1").err


@slow
def test_bankctl_writes_to_a_stopped_bank_only_with_its_flag(stopped, archive, tmp_path):
    on_folder = partial(bankctl, "--data", str(stopped))
    for words in "transfer ann bob 0.01", "account create eve", "reverse first", "balance bob --read linearizable":
        refused = on_folder(*words.split())
        assert refused.exit == 5, refused.err
        assert all(advice in refused.err for advice in ("NO_BACKUP", *WAYS_THROUGH))
        assert "--endpoints" not in refused.err
    assert on_folder("transfer", "ann", "bob", "0.01", "--tx-id", "second", "--no-backup-wait").exit == 0
    assert on_folder("balance", "bob", "--no-backup-wait").err == ""
    for words in (
        ("snapshot", "save", str(tmp_path / "saved.snap")),
        ("backup", "run", archive, "--once"),
        ("backup", "keep", archive),
    ):
        assert (ran := on_folder(*words)).exit == 0, (words, ran.err)
    assert restored_ids(archive, tmp_path) == ["first", "second"]


@slow
def test_batch_on_a_stopped_bank_names_the_cause(stopped, tmp_path):
    (file := tmp_path / "pay.csv").write_text("from,to,amount,tx_id\nann,bob,0.01,row-1\n")
    refused = bankctl("--data", str(stopped), "batch", str(file), "--batch-id", "pay", "--expect-total", "0.01")
    assert (refused.exit, [way for way in WAYS_THROUGH if way not in refused.err]) == (5, []), refused.err


@slow
@pytest.mark.parametrize("open_shipper", [waiting, not_waiting])
def test_bankctl_waits_beside_a_program_that_ships(open_shipper, folder, archive):
    on_folder = partial(bankctl, "--data", str(folder), "-o", "json", "--timeout", f"{GIVE_UP_S}s")
    with open_shipper(folder, archive, shared=True):
        assert [int(on_folder("transfer", "ann", "bob", "0.01").json["index"])] == ends(archive)
        ran = on_folder("balance", "bob")
    assert (ran.json["read"], ran.err) == ("linearizable", "")


@slow
def test_first_backup_run_says_that_the_folder_waits_from_now_on(folder, archive):
    ship = partial(bankctl, "--data", str(folder), "backup", "run", archive, "--once")
    assert ["now has an archive" in ship(*flags).err for flags in (["--new-base"], [])] == [True, False]


@slow
@pytest.mark.parametrize("flags", [(), ("--no-backup-wait",)])
def test_single_run_does_not_stop_a_bank_by_giving_it_its_first_archive(flags, folder, tmp_path):
    with share(folder) as bank:
        refused = bankctl("--data", str(folder), "backup", "run", str(tmp_path / "copy"), "--once", *flags)
        assert refused.exit is Exit.USAGE
        assert all(way in refused.err for way in ("snapshot save", "without --once", "backup=", "--new-base"))
        assert [*folder.glob("SHIPPER-*"), *tmp_path.glob("copy")] == []
        pay(bank)


@slow
@pytest.mark.parametrize("flags", [(), ("--no-backup-wait",)])
def test_only_the_run_of_the_folders_own_archive_has_the_guards_of_a_bank_that_waits(
    flags, folder, archive, tmp_path, monkeypatch
):
    guards = []

    def new_shipper(bank, store, notes, *more, **options):
        guards.append(notes.has_backup_wait())
        return RunningShipper(bank, store, notes, *more, **options)

    monkeypatch.setattr(shipping, "RunningShipper", new_shipper)
    for words in (archive, "--new-base"), (archive,), (str(tmp_path / "copy"),):
        assert bankctl("--data", str(folder), "backup", "run", *words, "--once", *flags).exit == 0
    assert guards == [not flags, not flags, False]


def test_bankctl_warns_of_its_flag_without_a_folder():
    assert (
        "--no-backup-wait is ignored"
        in bankctl("balance", "bob", "--no-backup-wait", "--timeout", "1ms", "--endpoints", free_address()).err
    )


@slow
@pytest.mark.parametrize(("backup_wait", "status"), [(True, 503), (False, 200)])
def test_web_application_follows_the_same_rule(backup_wait, status, stopped):
    app = create_app(stopped, **READERS, backup_wait=backup_wait)
    with TestClient(app, base_url="http://localhost") as client:
        assert client.get("/v1/accounts/bob").status_code == status


@slow
def test_copy_without_the_shippers_files_has_no_archive(stopped, tmp_path):
    copy = shutil.copytree(stopped, tmp_path / "copy", ignore=shutil.ignore_patterns("SHIPPER-*"))
    with open_bank(copy) as bank:
        pay(bank)
