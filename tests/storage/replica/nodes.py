"""A node's stores on a simulated disk."""

from pathlib import Path

import attrs

from bankd.base.config.load import load_config
from bankd.core.raft.messages import Configuration
from bankd.core.raft.ready import ChunkReceived
from bankd.core.replica.effects import Effects, SnapshotDue
from bankd.core.replica.events import ChunkWritten, SnapshotReceived, SnapshotSealed
from bankd.core.versions import CLUSTER_VERSION_NEWEST as NEWEST
from bankd.storage.files.disk import OsDisk
from bankd.storage.replica.history import restore_newest
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import SnapshotEvent, run_steps
from bankd.storage.replica.manager import SnapshotManager
from bankd.storage.snapshots.store import SnapshotStore
from bankd.wire.entries import encode_configuration
from tests.core.ledger.bank import Bank, create
from tests.core.ledger.traffic import ACCOUNTS
from tests.storage.snapshots.samples import CLUSTER

FILE_ROWS = 8
MEMBERS = encode_configuration(Configuration(frozenset({"n1"}), version=NEWEST), {"n1": "127.0.0.1:7401"})


@attrs.define(eq=False)
class Node:
    """A manager on a real disk, and what it posted."""

    directory: Path
    posted: list = attrs.field(factory=list)
    logged: list = attrs.field(factory=list)
    store: SnapshotStore = attrs.field(init=False)
    manager: SnapshotManager = attrs.field(init=False)

    def __attrs_post_init__(self):
        self.directory.mkdir(exist_ok=True)
        self.store = SnapshotStore.open(OsDisk(), self.directory / "snap", CLUSTER)
        self.manager = SnapshotManager(
            self.store, CLUSTER, lambda _: 0, self.posted.append, self._log, file_rows=FILE_ROWS
        )

    def _log(self, happening, _index, _words):
        if happening not in (SnapshotEvent.TAKEN, SnapshotEvent.RECEIVED):
            self.logged.append(happening)

    def check_history(self):
        """Read the next file, and those that were unusable."""
        self.manager.history.check_later()
        run_steps(self.manager.history.checking.next_work())

    def take(self, ledger):
        """Take a snapshot, and let the ledger forget what is in files."""
        due = SnapshotDue(ledger.applied_index, 1, ledger.last_time_ns, 0, MEMBERS, ledger.freeze(), NEWEST)
        self.manager.handle_effects(Effects(snapshot_due=due))
        run_steps(self.manager.taking.next_work())
        sealed = self.posted.pop()
        assert isinstance(sealed, SnapshotSealed)
        ledger.note_spilled(sealed.spilled)
        while ledger.can_forget:
            ledger.forget()
        return sealed.snapshot

    def read(self, snapshot, size, offset):
        return run_steps(self.manager._read_part(snapshot, size, offset))

    def fetch(self, asked):
        """Read the newest snapshot as a client does. `asked` collects how many bytes were sent."""
        snapshot = self.store.snapshots[0]

        def fetch(begin, end, write):
            while begin < end:
                data = self.read(snapshot, 4096, begin)
                asked.append(len(data))
                write(data)
                begin += len(data)

        return fetch

    def send(self, other):
        """Send the newest snapshot to another node, which says where to continue. Return how many bytes were sent."""
        snapshot, sent = self.store.snapshots[0], 0
        incoming = other.store.receive(snapshot)
        while not incoming.is_complete:
            data = self.read(snapshot, 1000, incoming.received_bytes)
            sent += len(data)
            incoming.write(data, incoming.received_bytes)
        run_steps(other.manager._install(incoming))
        return sent

    def deliver(self, other):
        """Send the newest snapshot once, as Raft does. Return whether the other node has it then."""
        snapshot, received = self.store.snapshots[0], 0
        while received < snapshot.size_bytes:
            chunk = ChunkReceived(snapshot, received, self.read(snapshot, 1000, received))
            other.manager.handle_effects(Effects(chunks_received=(chunk,)))
            run_steps(other.manager.receiving.next_work())
            received = max(event.received_bytes for event in other.posted if isinstance(event, ChunkWritten))
        [*_, last], other.posted[:] = other.posted, []
        return isinstance(last, SnapshotReceived)


def bank_after(traffic):
    bank = Bank()
    bank.apply(*[create(account, 200, f"open {account}") for account in ACCOUNTS])
    for _ in range(12):
        bank.apply(*traffic.commands())
    return bank


def newest(store):
    return restore_newest(store, Indexer(store.history))


def config_of(directory):
    (directory / "n1.toml").write_text(
        f'[node]\nid = "n1"\ndata_dir = "{directory}/new"\n[cluster]\nname = "main"\n'
        'bootstrap = ["n1=127.0.0.1:7401"]\n'
        '[listen]\naddress = "127.0.0.1:7401"\n'
    )
    return load_config(str(directory / "n1.toml"), environ={}).config
