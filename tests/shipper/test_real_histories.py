"""Real banks and real stores against the model of copies, and instances that start on disks that do not last."""

import re
import shutil
from contextlib import ExitStack, suppress
from functools import partial

import pytest

from bankd import NO_FLOOR, Stale, open_bank
from bankd.backup import Archive
from bankd.errors import ArchiveForked, BankReplaced, DataDirUnusable, Unavailable
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.shipper.copy_model import CopyModel
from tests.shipper.harness import not_waiting, opened, pay, run
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.usefixtures("patience")

HISTORIES = {
    "an idle copy": "close a, copy a b, open a, open b, pay a, wait b, close b, open b, pay a",
    "a rolled back deploy": "restore b, open b, close b, pay a, close a, restore c, open c, pay c, open a, open b",
    "a fork": "restore b, open b, pay b, wait a, pay a, wait b, close a, close b, keep a, open b, open a, pay a",
    "a rewind": "pay a, close a, rewind b, open b, wait b, open a, pay b",
}


def outcome_of(call):
    try:
        call()
    except (ArchiveForked, BankReplaced) as error:
        return type(error).__name__
    return "ok"


class Banks:
    """Banks that do not wait, and so can fork. test_wait_histories.py has the model of those that do."""

    def __init__(self, place, archive, stack):
        self.place, self.archive, self.stack = place, Archive(archive), stack
        self.model, self.running, self.histories, self.indexes = CopyModel(), {}, {"a": ()}, {}

    def open(self, name):
        def open_it():
            self.running[name] = self.stack.enter_context(not_waiting(self.place / name, self.archive.location))

        is_current = self.model.is_current(self.histories[name]) or not self.model.stored
        assert outcome_of(open_it) == ("ok" if is_current else "BankReplaced")

    def close(self, name):
        self.running.pop(name).close()

    def pay(self, name):
        tx_id = f"pay-{len(self.indexes)}"
        self.indexes[tx_id] = pay(self.running[name], tx_id)
        self.histories[name] += (tx_id,)
        self.model.store(self.histories[name])
        self.wait(name)

    def wait(self, name):
        assert outcome_of(self.running[name].backup.wait) in self.model.answers_to_wait(self.histories[name])
        assert self.archive.check().ok != self.model.is_forked

    def copy(self, name, new):
        shutil.copytree(self.place / name, self.place / new)
        self.histories[new] = self.histories[name]

    def restore(self, name, **moment):
        self.archive.restore(self.place / name, **moment)
        with open_bank(self.place / name) as bank:
            self.histories[name] = tuple(sorted(transfer.tx_id for transfer in bank.iter_transfers("bob")))
        assert moment or {self.histories[name]} == self.model.heads

    def rewind(self, name):
        (head,) = self.model.heads
        self.restore(name, index=self.indexes[head[-1]] - 1)
        assert self.histories[name] == head[:-1]
        self.model.keep(head[:-1])

    def keep(self, name):
        self.archive.keep_folder(self.place / name)
        self.model.keep(self.histories[name])


@pytest.mark.faults
@pytest.mark.parametrize("steps", HISTORIES.values(), ids=HISTORIES)
def test_real_banks_agree_with_the_model(folder, archive, tmp_path, steps):
    folder.rename(tmp_path / "a")
    with ExitStack() as stack:
        banks = Banks(tmp_path, archive, stack)
        for step in f"open a, pay a, {steps}, restore last".split(", "):
            verb, *names = step.split()
            getattr(banks, verb)(*names)


@pytest.mark.slow
def test_a_copy_over_a_refused_folder_opens(folder, in_folder, tmp_path):
    run(folder, in_folder)
    run(green := shutil.copytree(folder, tmp_path / "green"), in_folder)
    with pytest.raises(BankReplaced, match="send there what only this bank has paid"):
        run(folder, in_folder, backup_wait=False)
    shutil.copytree(green, folder, dirs_exist_ok=True)
    assert run(folder, in_folder) == Archive(in_folder).check().index


@pytest.fixture(params=[True, False], ids=["waiting", "not waiting"])
def waits(request):
    return request.param


def restore_and_open(folder, archive):
    """Start a bank that does not wait. It is not fetched, so its program restores a missing or outdated folder."""

    def start():
        with suppress(DataDirUnusable):  # The folder is still there.
            Archive(archive).restore(folder)
        return not_waiting(folder, archive, backup_interval_s=60, create=False)

    try:
        return start()
    except BankReplaced as error:
        if not error.can_restore:
            raise
        folder.rename(folder.with_suffix(".replaced"))
        return start()


@pytest.fixture
def start(folder, archive, waits, tmp_path):
    """A function that starts an instance on a disk. Each instance repeats its set-up."""

    def start(disk):
        (tmp_path / disk).mkdir(exist_ok=True)
        bank = stack.enter_context((opened if waits else restore_and_open)(tmp_path / disk / "my-bank", archive))
        bank.create_account("cards", floor=NO_FLOOR, tx_id="open-cards")
        bank.create_account("shop", tx_id="open-shop")
        return bank

    run(folder, archive)
    with ExitStack() as stack:
        yield start


def confirm(bank):
    pay(bank)
    return outcome_of(bank.backup.wait)


@pytest.mark.faults
def test_instances_that_follow_each_other_lose_nothing(start, archive):
    for number, disk in enumerate(["first", "second", "second", "third"]):
        with start(disk) as bank:
            assert bank.get_balance("bob").balance == 1 + number
            assert number == 0 or bank.get_transaction(f"declined-{number - 1}") is not None
            assert confirm(bank) == "ok"
            bank.try_transfer("shop", "bob", 1, tx_id=f"declined-{number}")
    assert Archive(archive).check().ok


@pytest.mark.faults
@pytest.mark.parametrize("payments", [0, 2])
def test_a_rollback_to_the_stopped_instance_has_the_payments_of_both(start, archive, tmp_path, waits, payments):
    with start("old") as bank:
        assert confirm(bank) == "ok"
    with start("new") as bank:
        assert [confirm(bank) for _ in range(payments)] == ["ok"] * payments
    for restarts in range(2):
        with start("old") as bank:
            assert bank.get_balance("bob").balance == 2 + payments + restarts
            assert confirm(bank) == "ok"
    assert (tmp_path / "old/my-bank.replaced").exists() != waits
    assert Archive(archive).check().ok


@pytest.mark.faults
@pytest.mark.parametrize("why", ["an unshipped write", "a keep"])
def test_a_rollback_leaves_a_folder_alone_that_a_person_must_decide_on(start, archive, tmp_path, why):
    start("old").close()
    if why == "an unshipped write":
        with open_bank(tmp_path / "old/my-bank", backup_wait=False) as bank:
            pay(bank)
    if why == "a keep":  # Only a restored bank has a timeline of its own, which a keep can prefer.
        Archive(archive).restore(tmp_path / "new/my-bank")
    with start("new") as bank:
        pay(bank)
    if why == "a keep":
        Archive(archive).keep_folder(tmp_path / "new/my-bank")
    with pytest.raises(BankReplaced):
        start("old")
    assert [path.name for path in (tmp_path / "old").iterdir()] == ["my-bank"]


def assert_replaced(bank, tx_id):
    """The first write learns of the other instance only when it is in this bank's log."""
    with pytest.raises(BankReplaced):
        pay(bank, tx_id)
    for call in (partial(pay, bank), partial(bank.get_balance, "bob")):
        with pytest.raises(Unavailable) as refused:
            call()
        assert refused.value.reason == "BANK_REPLACED"


@pytest.mark.faults
@pytest.mark.parametrize("waits", [True])
def test_of_two_instances_that_wait_only_one_goes_on(start, archive):
    old = start("old")
    pay(old)
    new = start("new")
    pay(old)
    pay(new)
    assert_replaced(old, "unanswered")
    old.close()
    pay(new, "unanswered")
    restarted = start("old")
    assert restarted.get_balance("bob").balance == 5
    pay(restarted)
    assert_replaced(new, "late")
    assert Archive(archive).check().ok


@pytest.mark.nightly
@pytest.mark.faults
@pytest.mark.parametrize("waits", [True])
def test_a_rehearsal_with_the_real_archive_stops_production_until_a_keep(start, archive, tmp_path):
    production = start("production")
    Archive(archive).restore(tmp_path / "drill")
    run(tmp_path / "drill", archive)
    assert_replaced(production, "unanswered")
    production.close()
    Archive(archive).keep_folder(tmp_path / "production/my-bank")
    production = start("production")
    pay(production, "unanswered")
    assert production.get_balance("bob").balance == 2


@pytest.mark.faults
@pytest.mark.parametrize("waits", [True])
def test_a_copy_of_the_folder_answers_stale_reads_until_its_notes_are_deleted(start, tmp_path, monkeypatch):
    start("real").close()
    monkeypatch.chdir(shutil.copytree(tmp_path / "real", tmp_path / "copy"))
    with open_bank("my-bank", timeout_s=GIVE_UP_S) as bank:
        with pytest.raises(Unavailable, match="no process ships"):
            pay(bank)
        assert bank.get_balance("bob", read=Stale()).balance == 1
    assert "`NO_BACKUP`, delete its files `SHIPPER-*`" in (ROOT / "docs/operate/copies.md").read_text()
    for note in (tmp_path / "copy/my-bank").glob("SHIPPER-*"):
        note.unlink()
    with open_bank("my-bank") as bank:
        pay(bank)


@pytest.mark.nightly
@pytest.mark.faults
@pytest.mark.parametrize("waits", [False])
def test_instances_that_overlap_without_backup_wait_fork_only_if_both_pay(start):
    idle = start("idle")
    idle.backup.wait()
    serving = start("serving")
    assert (confirm(serving), outcome_of(idle.backup.wait)) == ("ok", "BankReplaced")
    idle.close()
    start("rolled back").close()
    assert confirm(serving) == "ok"
    late = start("late")
    assert (confirm(serving), outcome_of(late.backup.wait)) == ("ok", "BankReplaced")
    late.close()
    new = start("new")
    assert new.get_balance("bob").balance == 4
    assert (confirm(new), confirm(serving)) == ("ok", "ArchiveForked")
    with pytest.raises(ArchiveForked) as fork:
        start("next")
    assert re.findall(r"/([a-z ]+)/my-bank", str(fork.value)) == ["serving", "new"]


@pytest.mark.faults
def test_a_refused_command_prints_its_refusal_once(folder, in_folder, tmp_path):
    run(folder, in_folder)
    run(shutil.copytree(folder, tmp_path / "copy"), in_folder)
    result = bankctl("--data", str(folder), "backup", "run", in_folder, "--once")
    assert [line.split(": ")[:2] for line in result.err.splitlines()] == [["error", "BANK_REPLACED"]]
