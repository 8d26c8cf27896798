"""A crash at any point while old transfers move to history files loses nothing.

The next start has the same state, and the next snapshot continues.
"""

from random import Random

import pytest

from bankd.core.versions import HISTORY_SINCE
from bankd.storage.snapshots.store import SnapshotStore
from tests.core.ledger.bank import Bank, create
from tests.core.ledger.traffic import ACCOUNTS, Traffic
from tests.storage.crashes import every_interruption
from tests.storage.histories import new_disk
from tests.storage.replica.helpers import take
from tests.storage.replica.nodes import FILE_ROWS, newest
from tests.storage.snapshots.samples import CLUSTER, SNAP


@pytest.mark.seeds
def test_move_of_old_transfers_survives_a_crash_at_any_point():  # D12
    bank, traffic = Bank(), Traffic(Random(3))
    bank.apply(*[create(account, 200) for account in ACCOUNTS])
    for _ in range(2):
        bank.apply(*traffic.commands())
    before = bank.ledger.freeze()
    old = new_disk()
    take(old, bank.ledger, HISTORY_SINCE - 1)
    written, digests = old.copy(), {bank.ledger.digest}
    bank.apply(*traffic.commands())
    digests.add(bank.ledger.digest)

    def begin(seed):
        disk = new_disk(seed)
        disk.restore(written)
        return disk

    found = set()
    for stopped in every_interruption(begin, lambda disk: take(disk, bank.ledger, HISTORY_SINCE)):
        for seed in (1,):
            disk = stopped(seed)
            disk.lose_power()
            restored = newest(SnapshotStore.open(disk, SNAP, CLUSTER))
            ledger = restored.state.ledger
            found.add(ledger.digest)
            assert ledger.transfer_count >= before.head.transfers
            sealed = take(disk, bank.ledger, HISTORY_SINCE)
            assert len(sealed.spilled.files) == bank.ledger.transfer_count // FILE_ROWS
            assert len([name for name in disk.listdir(SNAP.parent / "hist") if name.endswith(".rows")]) == len(
                sealed.spilled.files
            )
    assert found == digests
