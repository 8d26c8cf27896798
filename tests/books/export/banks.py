"""Banks to export."""

from contextlib import ExitStack, contextmanager
from datetime import UTC, date, datetime

from bankd.core.ledger.spilled import BlocksWanted
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from tests.bankctl.harness import bankctl
from tests.client.fake_server import FakeBank, FakeServer
from tests.core.ledger.history_files import SpilledLedger
from tests.storage.replica.stored_files import StoredFiles

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
DAY_NS = 86_400 * 10**9
NOVEMBER_NS = (date(2026, 11, 1) - EPOCH.date()).days * DAY_NS


class ServedLedger(SpilledLedger):
    """`before_read` is called with each query, and may change the bank."""

    before_read = staticmethod(lambda query: None)

    def read(self, query, clock_ns=0):
        self.before_read(query)
        answer = super().read(query)
        return self.spilled_page(answer, self.files.answer(answer)) if isinstance(answer, BlocksWanted) else answer


class Books:
    """A bank whose entries are `days` apart, from November 2026 on. It has history files of 8 rows if `spilled`."""

    def __init__(self, entries=(), *, days=0, spilled=False):
        self.ledger, self.days, self.spilled = ServedLedger(files=StoredFiles()), days, spilled
        self.add(*entries)

    def add(self, *entries):
        for commands in entries:
            index = self.ledger.applied_index + 1
            self.ledger.apply(index, NOVEMBER_NS + (index - 1) * self.days * DAY_NS + index * 10**9 + 789, commands)
        if self.spilled:
            self.ledger.spill()
            self.ledger.forget()

    @contextmanager
    def nodes(self, count=1):
        bank = FakeBank(self.ledger, version=CLUSTER_VERSION_NEWEST)
        with ExitStack() as stack:
            servers = [FakeServer(bank, node_id=f"n{number + 1}") for number in range(count)]
            for server in servers:
                stack.enter_context(server)
            yield servers

    def export(self, folder, *flags):
        with self.nodes() as [server]:
            return export(folder, "--endpoints", server.address, *flags)


def export(folder, *flags):
    return bankctl("export", str(folder), "--format", "parquet", *map(str, flags))


def files_in(folder):
    return sorted(folder.glob("history/*/*.parquet"))


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
