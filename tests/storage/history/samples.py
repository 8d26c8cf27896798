"""Write history files with drawn transfers, and read them back."""

import random
from array import array
from pathlib import Path

import numpy as np

from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.spilled import RowKind, SpilledTransfer
from bankd.core.ledger.state.blocks import ROWS_MAX, EntryRows, TransferRows
from bankd.core.ledger.state.transfers import WITH_AVAILABLE
from bankd.errors import DiskFailed
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.history.account_table import AccountColumns
from bankd.storage.history.writer import HistoryWriter
from bankd.types import Reason, TransferStatus

HIST = Path("hist")  # on a SimDisk
UUID7 = "01890a5d-ac96-774b-bcce-b302099a8057"


def status(name):
    return int(getattr(TransferStatus, name))


OK = status("COMMITTED_OK")


def drawn(count, first_row=0, accounts=9, seed=1):
    """Blocks of ordinary transfers."""
    draw = random.Random(seed)
    for begin in range(0, count, ROWS_MAX):
        size = min(ROWS_MAX, count - begin)
        pairs = [draw.sample(range(1, accounts + 1), 2) for _ in range(size)]
        rows = TransferRows(
            ids=[f"{draw.getrandbits(128):032x}" if draw.random() < 0.2 else str(uuid_of(draw)) for _ in range(size)],
            sources=array("I", [source for source, _ in pairs]),
            targets=array("I", [target for _, target in pairs]),
            amounts=array("q", [draw.randint(1, 999) for _ in range(size)]),
            statuses=bytes([OK] * size),
            available=array("q"),
            unknown_pairs=[],
        )
        numbers = range(first_row + begin, first_row + begin + size)
        yield (
            EntryRows(
                array("Q", numbers),
                array("Q", [10 + row for row in numbers]),
                array("Q", [1000 * row for row in numbers]),
            ),
            rows,
        )


def uuid_of(draw):
    digits = f"{draw.getrandbits(128):032x}"
    return "-".join([digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]])


def write(store, blocks, number=0, first_row=0, opening=10**6, accounts=9):
    """Write a history file, and return what a snapshot would list."""
    blocks, columns = list(blocks), AccountColumns()
    for _, rows in blocks:
        columns.add(rows)
    table = columns.table(first_row, np.full(accounts + 1, opening, np.int64))
    writer = HistoryWriter(store, RowKind.TRANSFERS, first_row, sum(len(rows.ids) for _, rows in blocks), table.format)
    try:
        for entries, rows in blocks:
            writer.encode(entries, rows)
        for page in table.pages:
            writer.add_page(page)
        return writer.seal(number)
    except DiskFailed:
        writer.abandon()
        raise


def transfers(entries, rows):
    """The transfers of a block, one after the other: each takes the next value of a column that only some have."""
    available, unknown, moment = iter(rows.available), iter(rows.unknown_pairs), ()
    moments = zip(entries.indexes, entries.times, strict=True)
    runs = dict(zip(entries.first_rows, moments, strict=True))
    for place, status in enumerate(rows.statuses):
        moment = runs.get(entries.first_rows[0] + place, moment)
        numbers = rows.sources[place], rows.targets[place]
        record = TransferRecord(
            rows.ids[place],
            *(next(unknown) if status != OK and 0 in numbers else ("", "")),
            rows.amounts[place],
            Reason(status).status,
            *moment,
            available=next(available) if status in WITH_AVAILABLE else None,
            optional={name: values[place] for name, values in rows.optional.items() if place in values},
            reason=Reason(status),
        )
        yield SpilledTransfer(*numbers, record)


def read_all(reader, file):
    for _ in reader.blocks():
        pass
    for account in range(9):
        list(reader.balances_of(account, 0, 1000, newest_first=False))
    if list(reader.content_id())[-1] != file.content_id:
        raise SnapshotDamaged("another file")
