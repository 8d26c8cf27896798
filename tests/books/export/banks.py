"""Banks to export, and what an export of them must have."""

from contextlib import ExitStack, contextmanager
from datetime import UTC, date, datetime, timedelta

import attrs
import pyarrow as pa
import pyarrow.parquet as pq

from bankd.books.export.history import HISTORY
from bankd.core.columns import STORED, Kind
from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.queries import ChangePosition, ListAccounts, ListChanges
from bankd.core.ledger.spilled import BlocksWanted
from bankd.core.velocity import unpack_limits, unpack_use
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.types import NO_CEILING, NO_END, NO_FLOOR, PAYMENT_KINDS, LegKind, Reason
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


def history_in(folder, columns=None):
    tables = [pq.ParquetFile(pa.py_buffer(path.read_bytes())).read(columns) for path in files_in(folder)]
    return [row for table in tables for row in table.to_pylist()]


def accounts_in(folder):
    return sorted(pq.read_table(folder / "accounts.parquet").to_pylist(), key=lambda row: row["account"])


def assert_exported(folder, ledger):
    """The folder has what the ledger's own lists show, value for value."""
    assert history_in(folder) == expected_history(ledger)
    records = ledger.read(ListAccounts(limit=1000, system=True)).records
    assert accounts_in(folder) == [_account(record, ledger.applied_index) for record in records]
    assert pq.read_table(folder / "currencies.parquet").to_pylist() == [
        {"currency": one.code or None, "exponent": one.exponent, "is_default": one.is_default}
        for one in ledger.currencies
    ]


def expected_history(ledger):
    records, position, more = [], ChangePosition(0, 0), True
    while more:
        page = ledger.read(ListChanges(position, limit=1000, kinds=tuple(LegKind)))
        records, position, more = records + [change.record for change in page.changes], page.position, page.more
    nothing = {field.name: False if field.type == pa.bool_() else None for field in HISTORY}
    rows = [_opening(one) if isinstance(one, AccountRecord) else _row(one, ledger.currencies) for one in records]
    return [nothing | row | {"seq": seq} for seq, row in enumerate(filter(None, rows))]


def _time(time_ns):
    return EPOCH + timedelta(microseconds=time_ns // 1000)


def _money(currency):
    return {"currency": currency.code or None, "exponent": currency.exponent}


def _opening(account):
    moment = {"log_index": account.created_index, "time": _time(account.created_ns)}
    payment = {"source": "@opening", "target": account.account, "amount": account.initial_balance}
    outcome = {"kind": "opening", "ok": True, "status": "OK"}
    return account.initial_balance and moment | payment | outcome | _money(account.currency)


def _row(record, currencies):
    values = {name: _VALUES.get(STORED[name].kind, lambda same: same)(one) for name, one in record.optional.items()}
    values.pop("undone", None)
    is_known = record.currency in currencies or record.kind == "currency"
    is_leg_of_several = "leg" in values and values["legs"] > 1
    transaction = record.tx_id.rpartition("#")[0] if is_leg_of_several else record.tx_id
    return values | {
        "log_index": record.index,
        "time": _time(record.time_ns),
        "kind": record.kind,
        "tx_id": record.tx_id or None,
        "source": record.source or None,
        "target": record.target or None,
        "amount": record.amount if record.kind in PAYMENT_KINDS else None,
        "currency": record.currency.code or None,
        "exponent": record.currency.exponent if is_known else None,
        "ok": record.reason is Reason.OK,
        "status": record.reason.name,
        "available": record.available,
        "transaction_id": transaction if "legs" in values else None,
    }


def _use(packed):
    use = unpack_use(packed)
    return attrs.asdict(use.limit) | {"used_amount": use.amount, "used_count": use.count, "resets_at": use.resets_at}


_VALUES = {
    Kind.TIME: _time,
    Kind.DATE: date.fromisoformat,
    Kind.LABELS: lambda packed: list(unpack_labels(packed).items()),
    Kind.LIMITS: lambda packed: list(map(attrs.asdict, unpack_limits(packed))),
    Kind.LIMIT_USE: _use,
}


def _account(record, index):
    is_customer = record.account != "@opening"
    return _money(record.currency) | {
        "account": record.account,
        "balance": record.balance,
        "initial_balance": record.initial_balance,
        "created_at": _time(record.created_ns) if is_customer else None,
        "created_index": record.created_index if is_customer else None,
        "floor": record.floor if is_customer and record.floor != NO_FLOOR else None,
        "ceiling": None if record.ceiling == NO_CEILING else record.ceiling,
        "state": record.state,
        "labels": list(unpack_labels(record.labels).items()) or None,
        "log_index": index,
        "spend_until": None if record.spend_until == NO_END else _time(record.spend_until),
    }
