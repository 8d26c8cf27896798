"""Helpers that several test files use."""

from bankd.core.replica.effects import Effects, SnapshotDue
from bankd.storage.replica.jobs import run_steps
from bankd.storage.replica.manager import SnapshotManager
from bankd.storage.snapshots.store import SnapshotStore
from tests.storage.replica.nodes import FILE_ROWS, MEMBERS
from tests.storage.snapshots.samples import CLUSTER, SNAP


def take(disk, ledger, version):
    posted = []
    store = SnapshotStore.open(disk, SNAP, CLUSTER)
    manager = SnapshotManager(store, CLUSTER, lambda _: 0, posted.append, lambda *_: None, file_rows=FILE_ROWS)
    due = SnapshotDue(ledger.applied_index, 1, ledger.last_time_ns, 0, MEMBERS, ledger.freeze(), version)
    manager.handle_effects(Effects(snapshot_due=due))
    run_steps(manager.taking.next_work())
    if (tidy := manager.history.tidying.next_work()) is not None:
        run_steps(tidy)
    return posted[-1]
