"""A search by amount finds the same rows whatever the node has kept, and what it keeps stays within its limit."""

import random

import attrs
import pytest

from bankd.core.ledger.commands import SubmitTransactions, Transaction
from bankd.core.ledger.queries import ListTransfers
from bankd.storage.history.reader import HistoryReader
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.jobs import run_steps
from bankd.storage.replica.kept_amounts import KEPT_BYTES_MAX, ROW_BYTES, KeptAmounts
from bankd.types import NO_FLOOR, TransferStatus
from tests.books.export.banks import Books
from tests.core.ledger.legs import open_, pay

FILE_ROWS, FILES = 1100, 4  # Each file has three blocks, of which the last is short.
FILE_BYTES = FILE_ROWS * ROW_BYTES
AMOUNTS = [*range(1, 2000), 2**32 + 1, 2**40]


@pytest.fixture(scope="module")
def bank():
    """Return the books, and the id, the amount and the success of each payment in their history files."""
    dice, books = random.Random(1), Books(spilled=True)
    books.ledger.files.file_rows = FILE_ROWS
    drawn = [(f"t{n}", dice.choice(AMOUNTS), dice.random() < 0.99) for n in range(FILES * FILE_ROWS - 3)]
    written = [Transaction(name, [open_(name, floor=0 if name == "poor" else NO_FLOOR)]) for name in ("a", "b", "poor")]
    written += [Transaction(tx_id, [pay("a" if is_ok else "poor", "b", amount)]) for tx_id, amount, is_ok in drawn]
    books.add([SubmitTransactions(written)])
    assert len(books.ledger.files.written.files) == FILES
    return books, drawn


def search(books, kept, **conditions):
    """Return the ids that a search finds, and the files whose blocks it has read to test their amounts."""
    stored, query, ids, read_files = books.ledger.files, ListTransfers(None, **conditions), [], set()
    bare_blocks = HistoryReader.bare_blocks

    def counting(reader, row, count):
        read_files.add(row // FILE_ROWS)
        return bare_blocks(reader, row, count)

    def answer(_, wanted):
        return run_steps(read_history(HistoryFiles(stored.store, stored.written.files, kept_amounts=kept), wanted))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(HistoryReader, "bare_blocks", counting)
        patch.setattr(type(stored), "answer", answer)
        while True:
            page = books.ledger.read(query)
            ids += [row.tx_id for row in page.records]
            if page.next is None:
                return ids, read_files
            query = attrs.evolve(query, position=page.next)


@pytest.mark.parametrize("seed", range(3))
def test_random_searches_find_their_rows_under_a_changing_limit(bank, seed):
    (books, drawn), dice, kept = bank, random.Random(seed), KeptAmounts()
    for _ in range(25):
        kept.limit(bytes_max := dice.choice([0, FILE_BYTES - 1, 2 * FILE_BYTES, *[KEPT_BYTES_MAX] * 5]))
        least = dice.choice([*AMOUNTS[-2:], *dice.sample(AMOUNTS, 4)])
        most, only_refused = least + dice.choice([0, 0, 3, 60]), dice.random() < 0.3
        newest_first = dice.random() < 0.5
        statuses = (int(TransferStatus.COMMITTED_INSUFFICIENT_FUNDS),) if only_refused else ()
        conditions = {"amount_min": least, "amount_max": most, "statuses": statuses, "newest_first": newest_first}
        found, _ = search(books, kept, limit=dice.choice([7, 100]), **conditions)
        expected = [tx_id for tx_id, amount, is_ok in drawn if least <= amount <= most and not (only_refused and is_ok)]
        assert found == expected[:: -1 if newest_first else 1]
        assert kept.size_bytes <= bytes_max


@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize(("files_max", "read_again"), [(FILES, set()), (3, {0}), (1, {0, 1, 2}), (0, {0, 1, 2, 3})])
def test_second_search_reads_only_the_oldest_files_that_do_not_fit(bank, newest_first, files_max, read_again):
    kept = KeptAmounts()
    kept.limit(files_max * FILE_BYTES)
    read = [search(bank[0], kept, amount_min=n, amount_max=n, newest_first=newest_first)[1] for n in (7, 8, 9)]
    assert read == [{0, 1, 2, 3}, read_again, read_again]
