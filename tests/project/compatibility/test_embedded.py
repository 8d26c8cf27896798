"""The folder of an embedded bank and its archive go from release 0.12.0 to this version and back."""

import subprocess
import sys
from contextlib import contextmanager
from functools import partial

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.errors import BankError, BankReplaced
from tests.bankctl.harness import bankctl
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.shipper.harness import open_accounts, opened, pay, restored_ids

pytestmark = [pytest.mark.tools, pytest.mark.gate(cases=None)]

# It repeats the payments of all earlier turns, and adds its own. Its hold stays open for the next turn.
TAKE_TURN = """
import json, sys
from bankd import NO_FLOOR, legs, open_bank

folder, options, last_turn = sys.argv[1], json.loads(sys.argv[2]), int(sys.argv[3])
with open_bank(folder, timeout_s=60, **options) as bank:
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("bob")], tx_id="open")
    for turn in range(last_turn + 1):
        paid = bank.transfer("ann", "bob", 100, tx_id=f"paid {turn}", memo="Tea", labels={"till": "2"})
        assert paid.repeated == (turn < last_turn)
        if turn == last_turn:
            bank.cluster.snapshot()  # The next program reads a snapshot, and the log after it.
        bank.hold("ann", "bob", 5, tx_id=f"held {turn}")
        bank.extend_hold(f"held {turn}", 5, tx_id=f"extended {turn}")
        if turn:
            bank.capture(f"held {turn - 1}", tx_id=f"captured {turn}")
    print(bank.get_balance("bob").balance, len(list(bank.iter_transfers(labels={"till": "2"}))))
"""
# It pays once for each line of its input.
WORKER = """
import sys
from bankd import open_bank

waits = sys.argv[3] == "True"
with open_bank(sys.argv[1], backup=sys.argv[2], backup_wait=waits, shared=True, timeout_s=60) as bank:
    for line in sys.stdin:
        print(bank.transfer("ann", "bob", 1, tx_id=line.strip()).index, flush=True)
"""


def take_turn(program, folder, options, turn):
    assert program.output("-c", TAKE_TURN, "bank", options, turn, cwd=folder) == f"{100 + 110 * turn} {turn + 1}\n"


@pytest.mark.parametrize(
    "options",
    [
        "{}",
        '{"backup": "archive"}',
        '{"backup": "archive", "backup_wait": true}',
        '{"backup": "archive", "backup_wait": false}',
    ],
    ids=["alone", "with an archive", "waiting", "not waiting"],
)
def test_each_release_continues_the_folder_of_the_other(release_0_12_0, tmp_path, options):
    for turn, program in enumerate([release_0_12_0, TODAY] * 2):
        take_turn(program, tmp_path, options, turn)
    release_0_12_0.output("-m", "bankd", "verify", tmp_path / "bank")


def test_each_release_restores_checks_and_continues_the_archive_of_the_other(release_0_12_0, tmp_path):
    options = '{"backup": "archive", "backup_wait": true}'
    take_turn(release_0_12_0, tmp_path, options, 0)
    for turn, program in enumerate([TODAY, release_0_12_0], 1):
        (tmp_path / "bank").rename(tmp_path / f"lost {turn}")
        program.output("-m", "bankd", "restore", "archive", "bank", cwd=tmp_path)
        take_turn(program, tmp_path, options, turn)
    for program in TODAY, release_0_12_0:
        program.output("-m", "bankctl", "backup", "check", "archive", "--replay", cwd=tmp_path)


@contextmanager
def worker(program, folder, archive, backup_wait=True):
    """Yield a function that makes a process of this program pay with an id."""
    command = [*program.prefix, sys.executable, "-c", WORKER, folder, archive, str(backup_wait)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield lambda tx_id: print(tx_id, file=process.stdin, flush=True) or int(process.stdout.readline())
    assert process.returncode == 0


def test_processes_of_both_releases_share_a_folder_and_take_it_over_from_each_other(release_0_12_0, tmp_path):
    folder, archive = tmp_path / "bank", tmp_path / "archive"
    with opened(folder, archive) as bank:
        open_accounts(bank)
    with worker(release_0_12_0, folder, archive) as pay_in_old_host:
        index = pay_in_old_host("old host")
        bank = opened(folder, archive, shared=True)
        assert pay(bank, "old host") == index
        pay(bank, "new guest")
    pay(bank, "new host")
    with worker(release_0_12_0, folder, archive) as pay_in_old_guest:
        with bank:
            pay_in_old_guest("old guest")
        pay_in_old_guest("old host again")
    assert restored_ids(archive, tmp_path) == ["old host", "new guest", "new host", "old guest", "old host again"]


PAY_EARLY = """
import sys
from bankd import open_bank

with open_bank(sys.argv[1], backup_wait=False, timeout_s=60) as bank:
    bank.transfer("ann", "bob", 1, tx_id="early")
"""


JOB = """
import sys
from bankd import open_bank

with open_bank(sys.argv[1], timeout_s=60) as bank:
    print(bank.try_transfer("ann", "bob", 1, timeout_s=5).error.reason)
"""
OUTDATED = """
import sys
from bankd import open_bank
from bankd.errors import BankReplaced

try:
    open_bank(sys.argv[1], backup=sys.argv[2], backup_wait=True, timeout_s=60)
except BankReplaced as error:
    print(error.can_restore)
"""


def test_folder_that_waits_makes_0_12_0_wait_too(release_0_12_0, tmp_path):
    folder, archive = tmp_path / "bank", tmp_path / "archive"
    with opened(folder, archive) as bank:
        open_accounts(bank)
    assert release_0_12_0.output("-c", JOB, folder) == "NO_BACKUP\n"
    for instance in folder, tmp_path / "next":
        with opened(instance, archive) as bank:
            pay(bank)
    assert release_0_12_0.output("-c", OUTDATED, folder, archive) == "True\n"


def test_folder_in_which_0_12_0_has_paid_outside_the_archive_is_never_set_aside(release_0_12_0, tmp_path):
    folder, archive = tmp_path / "bank", tmp_path / "archive"
    with opened(folder, archive) as bank:
        open_accounts(bank)
    release_0_12_0.output("-c", PAY_EARLY, folder)
    Archive(archive).restore(tmp_path / "new")
    opened(tmp_path / "new", archive).close()
    for _ in range(2):
        with pytest.raises(BankReplaced) as refused:
            opened(folder, archive)
        assert not refused.value.can_restore


@pytest.mark.nightly
def test_process_that_waits_refuses_a_host_of_0_12_0_that_does_not(release_0_12_0, tmp_path):
    folder, archive = tmp_path / "bank", tmp_path / "archive"
    with opened(folder, archive) as bank:
        open_accounts(bank)
    with worker(release_0_12_0, folder, archive, backup_wait=False) as pay_in_old_host:
        pay_in_old_host("old host")
        with pytest.raises(BankError, match="backup_wait=False"), open_bank(folder, shared=True) as job:
            pay(job)
        with pytest.raises(BankError, match="backup_wait=False"):
            opened(folder, archive, shared=True)
        on_folder = partial(bankctl, "--data", str(folder))
        for words in (
            ("backup", "keep", str(archive)),
            ("snapshot", "save", str(tmp_path / "saved.snap")),
            ("balance", "bob", "--read", "stale"),
        ):
            assert (ran := on_folder(*words)).exit == 0, (words, ran.err)  # They would not wait for any host.
        for words in ("balance", "bob"), ("transfer", "ann", "bob", "0.01"):
            assert "PROGRAM_TOO_OLD" in on_folder(*words).err
        assert on_folder("balance", "bob", "--no-backup-wait").exit == 0
        with opened(folder, archive, shared=True, backup_wait=False) as bank:
            pay(bank, "new guest")
        pay_in_old_host("old host again")
    assert restored_ids(archive, tmp_path) == ["old host", "new guest", "old host again"]
