"""History files: the check that a backup gets, and then the reads of a node, which rely on that check.

An input is a file, or three parts from which the file is made: the head, one block, and one page of the table by
account.
"""

from pathlib import Path

from bankd.core.ledger.spilled import RowKind
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.files.disk import BytesFile
from bankd.storage.history.directory import HEAD_BYTES, MAGICS, ExtentsBuilder, ValueDatesBuilder, encode_end
from bankd.storage.history.reader import HistoryReader
from tests.core.ledger.bank import Bank, batch, create
from tests.fuzz.targets import MIB, join, split
from tests.storage.histories import new_disk
from tests.storage.history.samples import UUID7
from tests.storage.replica.helpers import take
from tests.storage.replica.hotel import hotel
from tests.storage.replica.shop import shop

COVERED = ("bankd.storage.history",)
MEMORY_BYTES_MAX = 16 * MIB  # A directory may list 16,384 blocks and as many pages in a few bytes.

PATH = Path("history")
ROWS_READ_MAX = 16  # one by one


def seeds():
    bank = Bank()
    bank.apply(*[create(f"a{number}", 5, f"open {number}") for number in range(8)])
    bank.apply(batch((UUID7, "a0", "nobody", 1), *[(f"é{amount}", "a0", "a1", amount) for amount in range(1, 8)]))
    for ledger in (bank.ledger, shop().ledger, hotel(5)):
        disk = new_disk()
        take(disk, ledger, CLUSTER_VERSION_NEWEST)
        for content in [
            content for path, content in sorted(disk.copy().items()) if path.suffix in (".rows", ".requests")
        ]:
            directory = HistoryReader(PATH, BytesFile(content))._directory
            (_, page_at), (*_, end) = directory.blocks.begins, directory.pages.begins
            yield content
            yield join(content[:HEAD_BYTES], content[HEAD_BYTES:page_at], content[page_at:end])


def file_of(head, block, page):
    head, blocks, pages, dates = (
        head.ljust(HEAD_BYTES)[:HEAD_BYTES],
        ExtentsBuilder(),
        ExtentsBuilder(),
        ValueDatesBuilder(),
    )
    blocks.add(block, 1, 1)
    dates.add(["2026-11-30"])
    pages.add(page, 0, 0)
    return head + block + page + encode_end(head, blocks, pages, dates)


def read(data):
    head, block, page = split(data, 3)
    content = file_of(head, block, page) if block else data
    try:
        reader = HistoryReader(PATH, BytesFile(content))
        rows = range(reader.first_row, reader.end_row)[:ROWS_READ_MAX]
        (read_requests if content.startswith(MAGICS[RowKind.REQUESTS]) else read_transfers)(reader, rows)
    except SnapshotDamaged:
        return False
    return True


def read_requests(reader, rows):
    reader.check_requests()
    for row in rows:
        block = reader.requests_block(row)
        assert block.request(row)[0] == block.rows().ids[row - block.first_row]


def read_transfers(reader, rows):
    for block in list(reader.blocks()):
        block.entries()
        block.rows()
        block.search_ignoring_case("memo", "item")
    for row in rows:
        assert reader.transfer(row) == reader.block(row).transfer(row), "the fast path reads another row"
    reader.first_row_at(10**9)
    reader.first_row_after(3)
    reader.with_value_dates(rows, "2026-11-01", "")
    for account in range(4):
        list(reader.balances_of(account, reader.first_row, reader.end_row, newest_first=False))
