"""Kill a bank under load, delete its disks, and restore it from the archive."""

import shutil
import signal
import time
from contextlib import contextmanager

import pytest

from bankd.cli.main import main
from bankd.client import SyncBankClient
from bankd.embedded import open_bank
from bankd.errors import ArchiveForeign, Exit
from bankd.local import LocalCluster, answers, free_ports
from tests.bankctl.harness import bankctl
from tests.faults.processes.harness.clusters import SETTINGS
from tests.shipper.harness import open_accounts, pay, paying, python, shipping, wait_shipped
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = [pytest.mark.processes, pytest.mark.faults]

PROMISED_S = 2.0
LOAD_S = 2.5  # from a put to the kill; it exceeds the promise, so that a shipper without further puts fails
TRIES = 5

PROGRAM = """
import signal, sys
from bankd.embedded import open_bank

bank = open_bank(sys.argv[1], backup=sys.argv[2], listen=sys.argv[3])
signal.pause()
"""


def kill_under_load(endpoints, archive, processes):
    """Return the acknowledged payments, and the time of the kill."""
    with SyncBankClient(endpoints, timeout_s=GIVE_UP_S) as bank:
        open_accounts(bank)
        wait_shipped(archive, pay(bank))
    with paying(SyncBankClient(endpoints, timeout_s=0.3)) as payments:
        wait_until("the load has run", lambda: payments and time.monotonic() > payments[0].acknowledged_s + LOAD_S)
        killed_s = time.monotonic()
        for process in processes:
            process.send(signal.SIGKILL)
    for process in processes:
        process.wait()
    return payments, killed_s


@contextmanager
def lost_folder(place, archive):
    folder, address = place / "bank", f"127.0.0.1:{free_ports(1)[0]}"
    with python(place / "program.log", "-c", PROGRAM, folder, archive, address) as program:
        wait_until("the bank is open", lambda: answers(address))
        payments, killed_s = kill_under_load(address, archive, [program])
    shutil.rmtree(folder)
    with pytest.raises(ArchiveForeign, match="bankd restore"):
        open_bank(folder, backup=archive, backup_wait=False)
    assert main(["restore", archive, str(folder)]) == Exit.OK
    with open_bank(folder, backup=archive, timeout_s=GIVE_UP_S) as bank:
        yield bank, payments, killed_s


@contextmanager
def lost_cluster(place, archive):
    with LocalCluster(place, settings=SETTINGS) as cluster, shipping(cluster, archive) as shipper:
        cluster.start()
        payments, killed_s = kill_under_load(cluster.endpoints, archive, [shipper, *cluster.nodes.values()])
        assert bankctl("backup", "extract", archive, str(place / "last.snap")).exit == Exit.OK
        for name, node in cluster.nodes.items():
            shutil.rmtree(place / name)
            assert main(["restore", str(place / "last.snap"), str(node.config_path)]) == Exit.OK
        cluster.start()
        with cluster.client(timeout_s=GIVE_UP_S) as bank:
            yield bank, payments, killed_s


def seconds_lost(bank, payments, killed_s):
    """Send all payments again. Those that were restored come first and are repeats, and none is made twice."""
    restored = {transfer.tx_id for transfer in bank.iter_transfers("bob")}
    repeats = [bank.transfer("ann", "bob", 1, tx_id=one.tx_id).repeated for one in payments]
    assert repeats == [one.tx_id in restored for one in payments] == sorted(repeats, reverse=True)
    assert bank.get_balance("bob").balance == len(restored | {one.tx_id for one in payments})
    return max((killed_s - one.acknowledged_s for one in payments if one.tx_id not in restored), default=0)


@pytest.mark.parametrize(
    ("disaster", "archive"),
    [(lost_folder, "in_folder"), (lost_folder, "on_s3"), (lost_cluster, "in_folder"), (lost_cluster, "on_s3")],
    indirect=["archive"],
)
def test_every_write_that_is_two_seconds_old_is_restored_and_its_retry_is_a_repeat(disaster, archive, tmp_path):
    """An overloaded machine can stall a shipper for seconds, so only the time gets further tries."""
    losses_s = []
    while min(losses_s, default=PROMISED_S) >= PROMISED_S:
        assert len(losses_s) < TRIES, losses_s
        (place := tmp_path / str(len(losses_s))).mkdir()
        with disaster(place, f"{archive}-{place.name}") as outcome:
            losses_s.append(seconds_lost(*outcome))
    print("seconds lost:", losses_s)
