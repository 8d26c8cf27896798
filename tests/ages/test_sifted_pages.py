"""What a node leaves out for a hint depends only on what the caller may see (K49)."""

import attrs
import pytest

from bankd.core.ledger.commands import SubmitTransactions, Transaction
from bankd.core.ledger.queries import ListTransfers
from bankd.core.ledger.reads import history
from bankd.storage.replica import history_search
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.types import NO_FLOOR
from tests.books.export.banks import Books
from tests.core.ledger.legs import hold, open_, pay


@pytest.mark.parametrize("spilled", [False, True])
@pytest.mark.parametrize(("hint", "found"), [({"totals": (7,)}, "t7#1"), ({"only_refunded": True}, "t9#1")])
def test_sifted_page_of_a_tenant_tells_nothing_about_other_legs(spilled, hint, found, monkeypatch):
    monkeypatch.setattr(history, "SIFTED_ROWS_MIN", 1)
    monkeypatch.setattr(history_search, "SIFTED_ROWS_MIN", 1)

    def listed(hidden, refunded):
        names = ["a:1", "a:2", "b:1", "b:2", "b:3"]
        written = [Transaction("first", [open_(name, floor=NO_FLOOR) for name in names])]
        written += [Transaction(f"t{one}", [pay("a:1", "b:1", one), hidden]) for one in range(1, 20)]
        written += [Transaction("own", [pay("b:1", "a:1", 1, reverses="t9#1")])]
        written += [Transaction("other", [pay("b:2", "b:1", 1, reverses=refunded)])]
        books = Books(spilled=spilled)
        if spilled:
            books.ledger.files.file_rows = 30
        books.add([SubmitTransactions(written)])
        query, ids = ListTransfers("a:1", within=("a:",), **hint), []
        while True:
            page = books.ledger.read(query)
            ids.append([row.tx_id for row in page.records])
            if page.next is None:
                return ids
            query = attrs.evolve(query, position=page.next)

    pages = listed(pay("b:1", "b:2", 7), "t3#2")
    assert pages == listed(pay("b:1", "b:2", 2), "t4#2") == listed(hold("b:1", "b:2", 900), "t4#2")
    assert found in pages[0]
    is_sifted = "totals" in hint or not spilled  # The marks of reversals in files are those of the whole bank.
    assert (sum(map(len, pages)) <= 3) == is_sifted


@pytest.mark.parametrize(
    ("hint", "gives_way", "pauses"),
    [({"totals": (7,)}, True, True), ({"totals": (7,)}, False, False), ({}, True, False)],
)
def test_only_sifting_pauses_and_only_for_writes(hint, gives_way, pauses):
    books = Books(spilled=True)
    steps = [open_("a", floor=NO_FLOOR), open_("b"), *[pay("a", "b", 7)] * 40]
    books.add([SubmitTransactions([Transaction("t", steps)])])
    stored = books.ledger.files
    files = HistoryFiles(stored.store, stored.written.files, gives_way=gives_way)
    work = read_history(files, books.ledger.ledger.read(ListTransfers(None, **hint)))
    assert ("pause" in [step() if step else "pause" for step in work]) == pauses
