"""Read the tables of an export, and say what they must have."""

from datetime import date, timedelta

import attrs
import pyarrow as pa
import pyarrow.parquet as pq

from bankd.books.export.history import HISTORY
from bankd.core.columns import STORED, Kind
from bankd.core.labels import unpack_labels
from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.queries import ChangePosition, ListAccounts, ListChanges
from bankd.core.velocity import unpack_limits, unpack_use
from bankd.types import NO_CEILING, NO_END, NO_FLOOR, PAYMENT_KINDS, LegKind, Reason
from tests.books.export.banks import EPOCH, files_in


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
