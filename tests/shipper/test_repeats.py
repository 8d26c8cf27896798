"""Each kind of request counts as a write once. Its repeat does not, and neither does a conflict with its id."""

import shutil
from datetime import timedelta

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.client.toolkit.reads import read_log
from bankd.core.ledger.queries import NO_ENTRIES
from bankd.errors import BankReplaced, IdConflict
from tests.shipper.harness import LEGS, REQUESTS, not_waiting, open_accounts, pay, run
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = pytest.mark.usefixtures("patience")

CONFLICTS = [
    lambda bank: bank.create_account("other", tx_id="open-shop"),
    lambda bank: bank.transfer("ann", "bob", 6, tx_id="one"),
    lambda bank: bank.submit(LEGS[::-1], tx_id="legs"),
]


def write_index(bank):
    return read_log(bank, NO_ENTRIES, GIVE_UP_S).write_index


def send_all_again(bank):
    for send in REQUESTS.values():
        send(bank)
    for send in CONFLICTS:
        with pytest.raises(IdConflict):
            send(bank)


def test_a_node_counts_a_request_as_a_write_only_the_first_time(age):
    with open_bank(":memory:") as bank:
        open_accounts(bank)
        for kind, send in REQUESTS.items():
            before = write_index(bank)
            send(bank)
            assert write_index(bank) > before, kind
        before = write_index(bank)
        bank.cluster.snapshot()
        send_all_again(bank)
        assert write_index(bank) == before


@pytest.mark.slow
def test_a_snapshot_hides_no_repeat_and_no_expiry(folder):
    with open_bank(folder) as bank:
        index = bank.hold("ann", "bob", 1, expires_in=timedelta(milliseconds=50), tx_id="short").index
        wait_until("the hold has expired", lambda: read_log(bank, NO_ENTRIES, GIVE_UP_S).applied_index > index)
        bank.hold("ann", "bob", 1, expires_in=timedelta(milliseconds=50), tx_id="short")
        bank.cluster.snapshot()
    with open_bank(folder) as bank:
        assert write_index(bank) == index


@pytest.mark.faults
def test_repeats_in_a_copy_and_in_a_restore_outdate_no_folder(age, folder, in_folder, tmp_path):
    with not_waiting(folder, in_folder) as bank:
        for send in REQUESTS.values():
            send(bank)
        bank.cluster.snapshot()
    copy, restored = shutil.copytree(folder, tmp_path / "copy"), tmp_path / "restored"
    with not_waiting(copy, in_folder) as bank:
        send_all_again(bank)
    with not_waiting(folder, in_folder) as real:
        Archive(in_folder).restore(restored)
        with not_waiting(restored, in_folder) as bank:
            send_all_again(bank)
            bank.backup.wait()
        pay(real)
        real.backup.wait()
    assert Archive(in_folder).check().ok
    with pytest.raises(BankReplaced):
        run(copy, in_folder, backup_wait=False)


@pytest.mark.faults
def test_a_rewind_to_a_repeat_has_the_history_of_the_write_before_it(folder, in_folder, tmp_path):
    with not_waiting(folder, in_folder, backup_interval_s=60) as real:
        real.backup.wait()
        index = pay(real, "once")
        pay(real, "once")
        pay(real, "once")
        real.backup.wait()
        Archive(in_folder).restore(tmp_path / "rewound", index=index + 1)
        with not_waiting(tmp_path / "rewound", in_folder) as rewound:
            rewound.backup.wait()
        pay(real)
        real.backup.wait()
