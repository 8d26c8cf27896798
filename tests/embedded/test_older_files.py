"""Older files of the same bank are written over those of a shared folder, as `cp -r` does."""

import shutil

import anyio
import attrs
import pytest

from bankd.client import TransferRequest, legs
from bankd.embedded import open_bank_async
from bankd.embedded.acknowledged import Acknowledged
from bankd.errors import OutcomeUnknown, Unavailable
from bankd.storage.files.lock import OsLock
from bankd.storage.log.wal import Wal
from bankd.wire.hello import Hello, PeerRole
from tests.embedded.helpers import balances, share

LOST = "came back with less than it had acknowledged"

WRITES = {
    "transfer": lambda bank: bank.transfer("ann", "bob", 30),
    "refusal": lambda bank: bank.try_transfer("bob", "ann", 30),
    "batch": lambda bank: bank.transfer_many([TransferRequest("ann", "bob", 1)] * 2),
    "transaction": lambda bank: bank.submit([legs.transfer("ann", "bob", 30)]),
    "account": lambda bank: bank.create_account("cy"),
}


@pytest.fixture(autouse=True)
def no_spare_segment(monkeypatch):
    monkeypatch.setattr(Wal, "preallocate_next", lambda _: iter(()))  # The node would write it while it is copied.


def copy(source, target):
    return shutil.copytree(source, target, dirs_exist_ok=True, ignore=shutil.ignore_patterns("SOCKET"))


@pytest.mark.slow
@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_copy_of_the_running_bank_that_lacks_one_write_is_noticed(write, folder, tmp_path):
    with share(folder) as host, share(folder) as guest:
        guest.get_balance("ann")
        older = copy(folder, tmp_path / "older")
        write(guest)
        host.close()
        copy(older, folder)
        with share(folder) as newcomer:
            for _ in range(3):  # The log is longer now than it was before.
                newcomer.transfer("ann", "bob", 1)
            with pytest.raises(Unavailable, match=LOST) as raised:
                guest.transfer("ann", "bob", 50)
            assert (raised.value.reason, raised.value.retryable) == ("DATA_DIR_FOREIGN", False)
            assert balances(newcomer) == {"ann": 97, "bob": 3}


@pytest.mark.slow
def test_host_refuses_its_own_older_files_until_it_is_opened_again(folder, tmp_path):
    older = copy(folder, tmp_path / "older")
    with share(folder) as bank:
        bank.transfer("ann", "bob", 30)
        copy(older, folder)
        with pytest.raises((OutcomeUnknown, Unavailable)):
            bank.transfer("ann", "bob", 1)
        for _ in range(2):
            with pytest.raises(Unavailable, match=LOST):
                bank.get_balance("bob")
        bank._node._host.run.wait_ended()
        OsLock(folder).close()  # It has left the folder free for the repair.
        bank.close()
        with bank:
            assert bank.get_balance("bob").balance < 30


def test_async_client_notices_a_lost_write(folder, tmp_path):
    async def main():
        with share(folder) as host:
            async with open_bank_async(folder, shared=True, timeout_s=30) as guest:
                older = copy(folder, tmp_path / "older")
                await guest.transfer("ann", "bob", 30)
                host.close()
                copy(older, folder)
                with pytest.raises(Unavailable, match=LOST):
                    await guest.get_balance("bob")

    anyio.run(main)


def hello(boots, nonces, index_at_start):
    return Hello(PeerRole.PEER, boots=boots, nonces=nonces, index_at_start=index_at_start)


@pytest.mark.parametrize(
    ("later", "is_lost"),
    [
        (hello(2, (22, 11), 5), False),  # the same start, on another connection
        (hello(1, (11,), 1), False),  # the start before, whose Hello another thread has read late
        (hello(3, (33, 22, 11), 9), False),
        (hello(3, (33, 22, 11), 0), False),  # a host that does not tell the index
        (hello(99, (99, 98), 50), False),
        (hello(3, (33, 22, 11), 8), True),
        (hello(2, (77, 11), 50), True),
        (hello(3, (88, 77, 11), 50), True),
    ],
)
def test_next_host_must_remember_the_last_start_and_the_last_write(later, is_lost):
    acknowledged = Acknowledged()
    acknowledged.note_host(hello(2, (22, 11), 5))
    for index in (9, 7):
        acknowledged.note_write(index)
    acknowledged.note_host(later)
    assert acknowledged.is_lost == is_lost
    acknowledged.note_host(attrs.evolve(later, boots=later.boots + 1, nonces=(5, *later.nonces), index_at_start=60))
    assert acknowledged.is_lost or not is_lost
