"""A list by reference, label or caller has the same rows with any state of the index, which spares it reads (K47)."""

from itertools import product
from random import Random

import attrs
import pytest

from bankd.core.labels import pack_labels
from bankd.core.ledger.reads import history
from bankd.core.ledger.spilled import PageWanted
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.errors import DiskFull
from bankd.storage.history import id_segment, reference_index
from bankd.storage.history.id_segment import SegmentUnusable
from bankd.storage.history.reader import HistoryReader
from bankd.storage.history.store import HistoryStore
from bankd.storage.replica import history_reads, history_search, reference_indexing
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.jobs import run_steps
from bankd.storage.replica.reference_indexing import ReferenceIndexer
from bankd.types import TransferStatus
from tests.core.ledger.bank import Bank, batch, create
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.reads.history_pages import pages
from tests.storage.crashes import every_interruption
from tests.storage.histories import new_disk
from tests.storage.history.samples import HIST
from tests.storage.replica.stored_files import StoredFiles

FILE_ROWS = 2 * ROWS_MAX + 76  # The last block of each file is short.
FILES = 5
ROWS = FILES * FILE_ROWS + 300
ENTRY_ROWS = 200
# At the edges of blocks, files, segments and the memory.
EDGES = [0, ROWS_MAX - 1, ROWS_MAX, FILE_ROWS - 1, FILE_ROWS, 2 * FILE_ROWS, FILES * FILE_ROWS - 1, FILES * FILE_ROWS]


@pytest.fixture(autouse=True)
def small(monkeypatch):
    """Limits that a few thousand rows reach."""
    monkeypatch.setattr(reference_indexing, "MERGED_FILES", 2)
    monkeypatch.setattr(reference_indexing, "BLOCKS_STEP", 2)
    monkeypatch.setattr(id_segment, "SHARD_BUCKETS", 2)
    monkeypatch.setattr(history_reads, "BLOCKS_MAX", 20)
    monkeypatch.setattr(history, "ROWS_READ_MAX", 110)
    monkeypatch.setattr(history, "VALUES_READ_MAX", 11)


@attrs.frozen
class Row:
    tx_id: str
    source: str
    target: str
    amount: int
    reference: str
    caller: str


def draw_rows():
    """The fourth file has no reference. The account `rare` has few rows, and `ann` most."""
    random, rows = Random(1), []
    for row in range(ROWS):
        reference = "edge" if row in EDGES else "often" if random.random() < 0.02 else f"inv-{row}"
        has_none = row // FILE_ROWS == 3 or (reference != "edge" and row % 7 == 0)
        source, target = random.choices([("ann", "bob"), ("bob", "cy"), ("rare", "ann")], [90, 9, 1])[0]
        caller = "thief" if row // ENTRY_ROWS in (5, 27) else "thief2"
        rows.append(Row(f"t{row}", source, target, random.choice([1, 2, 10**9]), "" if has_none else reference, caller))
    return rows


def labels_of(reference):
    """The longer label is the common one."""
    return reference and pack_labels({"of": reference, "channel": "the shop on the web"})


ALL_ROWS = draw_rows()


@pytest.fixture(scope="module")
def bank():
    bank = Bank(SpilledLedger(files=StoredFiles(FILE_ROWS)))
    bank.apply(*[create(name, 10**6) for name in ("ann", "bob", "cy", "rare")])
    for first in range(0, ROWS, ENTRY_ROWS):
        rows = ALL_ROWS[first : first + ENTRY_ROWS]
        sent = batch(*[(row.tx_id, row.source, row.target, row.amount, "", row.reference) for row in rows])
        values = {"caller": [row.caller for row in rows], "labels": [labels_of(row.reference) for row in rows]}
        bank.apply(attrs.evolve(sent, optional={**sent.optional, **values}))
    bank.ledger.spill()
    bank.ledger.forget()
    return bank


class Node:
    """A copy of the bank's history files, with an index of its own."""

    def __init__(self, bank, disk=None):
        self.bank, self.ledger, self.files = bank, bank.ledger.ledger, bank.ledger.files.written.files
        self.disk = disk or copy_of(bank)
        self.store = HistoryStore(self.disk, HIST)
        self.indexer = ReferenceIndexer(self.store)
        self.blocks_read = 0

    def update(self, files=None):
        return run_steps(self.indexer.update(self.files[:files]))

    def restarted(self):
        return Node(self.bank, self.disk)

    def segments(self):
        return [(int(name[:10]), int(name[11:21])) for name in self.store.segment_names(of_references=True)]

    def read(self, query):
        wanted = self.ledger.read(query)
        if not isinstance(wanted, PageWanted):
            return wanted
        files = HistoryFiles(self.store, self.files, self.indexer.index)
        read = run_steps(read_history(files, wanted))
        self.blocks_read += files.blocks_read
        return self.ledger.spilled_page(wanted, read)

    def found(self, **conditions):
        self.blocks_read = 0
        return [
            (record.tx_id, balance)
            for page in pages(self, **conditions)
            for record, balance in zip(page.records, page.balances or [None] * len(page.records), strict=True)
        ]

    def require_right(self):
        for reference in ("edge", "inv-1500"):
            assert self.found(reference=reference) == expected(reference=reference)
            assert self.found(labels=labels_of(reference)) == expected(reference=reference)

    def damage(self, name, offset):
        file = self.disk.open(HIST / name)
        file.pwrite(bytes([file.pread(1, offset)[0] ^ 1]), offset)
        file.close()


def copy_of(bank, seed=0):
    disk = new_disk(seed)
    disk.restore(bank.ledger.files.disk.copy())
    return disk


def expected(account=None, reference="", caller="", statuses=(), newest_first=False, limit=0):
    balance, found = 10**6, []
    for row in ALL_ROWS:
        is_ok = row.amount < 10**9
        balance += row.amount * is_ok * ((row.target == account) - (row.source == account))
        is_named = reference in ("", row.reference) and caller in ("", row.caller)
        if is_named and account in (None, row.source, row.target) and (is_ok or not statuses):
            found.append((row.tx_id, balance if account else None))
    return found[:: -1 if newest_first else 1]


@pytest.mark.slow
@pytest.mark.parametrize("indexed", [3, *[pytest.param(files, marks=pytest.mark.seeds) for files in (0, FILES)]])
@pytest.mark.parametrize(
    "conditions",
    [
        {"reference": "edge", "limit": 1},
        {"reference": "often", "limit": 30},
        {"reference": "often", "statuses": (TransferStatus.COMMITTED_OK,), "caller": "thief"},
        {"reference": "inv-15"},  # Other references begin with it.
        {"reference": f"inv-{ROWS - 2}"},
        {"caller": "thief", "limit": 150},
    ],
    ids=str,
)
def test_a_list_has_exactly_the_rows_with_the_value_however_many_files_are_indexed(bank, indexed, conditions):
    node = Node(bank)
    node.update(indexed)
    assert expected(**conditions)
    for account, newest_first in product((None, "ann", "rare"), (False, True)):
        asked = {**conditions, "account": account, "newest_first": newest_first}
        assert node.found(**asked) == expected(**asked), asked


@pytest.mark.slow
def test_a_list_by_reference_ends_at_its_log_index(bank):
    node = Node(bank)
    node.update()
    assert node.found(reference="edge", until_index=4) == expected(reference="edge")[:3]


def test_the_index_is_asked_once_for_each_segment_with_references_and_only_the_right_blocks_are_read(bank):
    node = Node(bank)
    node.update()
    assert (node.found(reference="inv-1500"), node.blocks_read) == ([("t1500", None)], 3 + 1)
    assert (node.found(reference="unknown"), node.blocks_read) == ([], 3)


@pytest.mark.slow
def test_an_index_without_labels_serves_references_until_it_is_replaced(bank, monkeypatch):
    node = Node(bank)
    with monkeypatch.context() as older:
        older.setattr(id_segment, "FORMAT_WITH_LABELS", id_segment.FORMAT)
        older.setattr(reference_index, "PAIR_END", "\0")  # So no record is that of a label.
        node.update()
    monkeypatch.setattr(history_search, "UNDECODED_COST", 1)
    node = node.restarted()
    for step in filter(None, node.indexer.update(node.files)):
        assert node.found(labels=labels_of("inv-1500")) == [("t1500", None)]
        step()
        assert node.found(reference="inv-1500") == [("t1500", None)]
        assert node.blocks_read < 3 * FILES, "all blocks were scanned"
    assert (node.found(labels=labels_of("inv-1500")), node.blocks_read) == ([("t1500", None)], 3 + 1)
    assert (len(node.segments()), node.restarted().update()) == (3, 0)


@pytest.mark.parametrize("account", [None, "ann"])
def test_blocks_without_the_bytes_of_a_caller_are_not_decoded(bank, monkeypatch, account):
    monkeypatch.setattr("bankd.storage.history.reader.decode_block", None)
    assert Node(bank).found(caller="unknown", account=account) == []


@pytest.mark.parametrize("account", [None, "ann"])
def test_rows_of_other_callers_are_not_tested_one_by_one(bank, monkeypatch, account):
    monkeypatch.setattr("bankd.storage.replica.history_reads._SpilledPart._read_row", None)
    assert Node(bank).found(caller="thie", account=account) == []  # Each block has these bytes.


def test_a_search_in_memory_takes_a_page_for_many_more_rows_than_a_test_of_each_row(bank):
    node, in_memory = Node(bank), {"since_ns": 1000 * (2 + (ROWS - 1) // ENTRY_ROWS)}  # the last 200 rows
    assert len(list(pages(node, reference="unknown", **in_memory))) == 2
    assert len(list(pages(node, reference="unknown", account="ann", **in_memory))) == 2
    assert len(list(pages(node, kinds=("hold",), **in_memory))) == 19


def test_files_are_indexed_once_and_full_groups_are_merged(bank):
    node, seen = Node(bank), []
    for files in range(1, FILES + 1):
        assert node.update(files) == 1
        seen.append(node.segments())
    assert seen[1:] == [[(0, 1)], [(0, 1), (2, 2)], [(0, 1), (2, 3)], [(0, 1), (2, 3), (4, 4)]]
    assert node.restarted().update() == 0


def test_a_node_does_not_read_a_file_again_that_it_has_written_without_references(bank, monkeypatch):
    node, read = Node(bank), set()
    node.store.without_references = bank.ledger.files.store.without_references
    monkeypatch.setattr(HistoryReader, "blocks_from", lambda _, row, count: read.add(row // FILE_ROWS) or ())
    node.update()
    assert read == {0, 1, 2, 4}


def test_the_id_index_leaves_these_segments_alone(bank):
    files = StoredFiles(FILE_ROWS, copy_of(bank))
    node = Node(bank, files.disk)
    node.update()
    files.store.delete_segments(files.store.segment_names())
    run_steps(files.indexer.add(node.files))
    run_steps(files.indexer.compact(node.files))
    assert len(node.segments()) == 3


@pytest.mark.seeds
def test_a_search_is_right_between_any_two_steps_of_a_rebuild(bank):
    node = Node(bank)
    for step in node.indexer.update(node.files):
        if step is not None:
            assert node.found(reference="edge") == expected(reference="edge")
            step()
    assert len(node.segments()) == 3


def test_a_deleted_segment_costs_a_search_only_time_and_is_made_again(bank):
    node = Node(bank)
    node.update()
    node.store.delete_segments(node.store.segment_names(of_references=True)[:1])
    node.require_right()
    assert (len(node.indexer.index.failed), node.update(), node.indexer.index.failed) == (1, 2, [])
    node.require_right()


@pytest.mark.slow
def test_a_damaged_bucket_is_found_by_a_search_or_by_the_regular_check(bank):
    node = Node(bank)
    node.update()
    name = node.store.segment_names(of_references=True)[0]
    for offset in range(0, node.indexer.index.segment_of(node.files[0]).size_bytes, 1000):
        node.damage(name, offset)
    searching, checking = node.restarted(), node.restarted()
    assert searching.update() == checking.update() == 0
    searching.require_right()
    with pytest.raises(SegmentUnusable):
        checking.indexer.check(node.files[1])
    assert len(checking.indexer.index.failed) == 1
    assert searching.update() == 2
    searching.require_right()
    assert not searching.indexer.index.failed


@pytest.mark.slow
def test_a_segment_of_other_files_is_not_used(bank):
    node = Node(bank)
    node.update()
    names = node.store.segment_names(of_references=True)
    node.disk.rename(HIST / names[1], HIST / names[0])
    node = node.restarted()
    assert (node.update(), node.update()) == (4, 0)
    node.require_right()


def test_a_full_disk_keeps_what_was_indexed_and_takes_no_memory(bank):
    node = Node(bank)
    node.update(2)
    node.store = HistoryStore(node.disk, HIST, reserve_bytes=2**60)
    node.indexer = ReferenceIndexer(node.store)
    with pytest.raises(DiskFull):
        node.update()
    assert (node.segments(), len(node.indexer.index.segments)) == ([(0, 1)], 1)
    node.require_right()


@pytest.mark.seeds
def test_a_node_that_dies_while_it_indexes_finishes_after_its_start(bank):
    for stopped in every_interruption(lambda seed: copy_of(bank, seed), lambda disk: Node(bank, disk).update(2)):
        disk = stopped(1)
        disk.lose_power()
        node = Node(bank, disk)
        node.update(2)
        assert node.segments() == [(0, 1)]
        node.require_right()
