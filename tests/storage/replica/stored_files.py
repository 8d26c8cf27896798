"""Real history files behind a ledger."""

import attrs

from bankd.core.ledger.spilled import RowsRead
from bankd.storage.history.reference_index import ReferenceIndex
from bankd.storage.history.store import HistoryStore
from bankd.storage.replica.history import extend_history
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import run_steps
from tests.storage.histories import new_disk
from tests.storage.history.samples import HIST


@attrs.define(eq=False)
class StoredFiles:
    """History files on a simulated disk, for a `SpilledLedger`."""

    file_rows: int = 8
    disk: object = attrs.field(factory=new_disk)
    store: HistoryStore = attrs.field(default=attrs.Factory(lambda own: HistoryStore(own.disk, HIST), takes_self=True))
    indexer: Indexer = attrs.field(default=attrs.Factory(lambda own: Indexer(own.store), takes_self=True))
    written: object = None
    read: int = 0
    rows_wanted: int = 0
    references: ReferenceIndex = attrs.field(factory=ReferenceIndex)

    def take(self, state):
        self.written = run_steps(extend_history(self.store, self.indexer, state, self.file_rows))
        run_steps(self.indexer.compact(self.written.files if self.written else ()))
        return self.written

    def spilled(self, *_):
        """What a start finds."""
        return self.written and run_steps(Indexer(HistoryStore(self.disk, HIST)).add(self.written.files))

    def answer(self, wanted):
        self.read += 1
        read = run_steps(read_history(HistoryFiles(self.store, self.written.files, self.references), wanted))
        self.rows_wanted += len(read.transfers) if isinstance(read, RowsRead) else 0
        return read
