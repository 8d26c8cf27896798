"""A ledger whose holds have gone through real history files and snapshots answers as one that has all in memory."""

from itertools import product

import pytest

from bankd.core.ledger.queries import ChangePosition, GetHold, ListAccounts, ListHolds
from bankd.core.ledger.spilled import RowKind, of_kind
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.jobs import run_steps
from bankd.types import HOLD_PARTS_MAX, HoldState, LegKind
from bankd.wire.snapshots.rows import decode_blocks, encode_block
from tests.core.ledger.bank import batch, create
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.reads.change_pages import changes
from tests.core.ledger.reads.history_pages import listed
from tests.core.ledger.traffic import restored, statement
from tests.storage.replica.hotel import ENTRIES, HOLD_IDS, TRANSACTIONS, alone, apply_next, change, hold, hotel
from tests.storage.replica.shop import submit
from tests.storage.replica.stored_files import StoredFiles


def spilled_hotel(file_rows=8):
    """Return a ledger that has written its files and started again from its snapshot, after each entry."""
    spilled = SpilledLedger(files=StoredFiles(file_rows))
    for entry in ENTRIES:
        apply_next(spilled, entry)
        spilled.spill()
        files, blocks = spilled.blocks()
        spilled.ledger = restored(files, decode_blocks(b"".join(map(encode_block, blocks))))
    return spilled


@pytest.fixture(scope="module", params=[8, 45], ids=["many files", "file and memory"])
def ledgers(request):
    """A ledger with history files, and one that has the same rows in memory."""
    return spilled_hotel(request.param), hotel()


def test_holds_and_velocity_counters_come_back_from_snapshots(ledgers):
    spilled, plain = ledgers
    assert spilled.digest == plain.digest
    for query in (ListAccounts(), ListHolds()):
        assert spilled.read(query) == plain.read(query)


def test_each_hold_is_read_with_the_rows_that_changed_it(ledgers):  # K41
    spilled, plain = ledgers
    found = {hold_id: spilled.read(GetHold(hold_id)) for hold_id in HOLD_IDS}
    assert found == {hold_id: plain.read(GetHold(hold_id)) for hold_id in HOLD_IDS}
    assert {one.record.state for one in found.values()} == set(HoldState) - {HoldState.DUE}
    assert [row.tx_id for row in found["brief"].rows] == ["brief", "part", ""]


@pytest.mark.slow
def test_a_hold_is_read_even_if_the_index_was_made_again_from_the_files():
    spilled = spilled_hotel()
    store = spilled.files.store
    store.delete_segments(store.segment_names())
    spilled.ledger = restored(*spilled.blocks())
    assert [spilled.read(GetHold(one)) for one in HOLD_IDS] == [hotel().read(GetHold(one)) for one in HOLD_IDS]


@pytest.mark.parametrize("kinds", [(), tuple(LegKind), (LegKind.EXPIRE,), (LegKind.HOLD, LegKind.RELEASE)], ids=len)
def test_lists_statements_and_changes_are_those_of_a_ledger_without_files(ledgers, kinds):  # K35
    spilled, plain = ledgers
    assert {row.kind for row in listed(spilled, kinds=kinds)} <= set(kinds or (LegKind.TRANSFER, LegKind.CAPTURE))
    for account, newest_first in product((None, "ann"), (False, True)):
        asked = {"kinds": kinds, "account": account, "newest_first": newest_first, "limit": 7}
        assert statement(spilled, asked) == statement(plain, asked), asked
    for after, account in product([(0, 0), (6, 1), (7, 9)], (None, "hotel")):
        asked = {"after": ChangePosition(*after), "account": account, "kinds": kinds, "limit": 7}
        assert changes(spilled, **asked) == changes(plain, **asked), asked


def test_a_statement_from_files_has_a_capture_as_the_one_payment_of_its_hold(ledgers):
    _, lines = statement(ledgers[0], {"account": "ann"})
    paid = [(row.tx_id, balance) for row, balance in lines if row.reason.name == "OK"]
    assert paid[8:] == [("night 1", 1872), ("checkout#1", 1782), ("part", 1777), ("night 2", 1727), ("refund", 1736)]


def test_past_balances_count_captures_and_no_holds(ledgers):
    spilled, _ = ledgers
    for index in range(1, spilled.applied_index + 1):
        page = spilled.read(ListAccounts(at_index=index))
        assert [one.balance for one in page.records] == [
            one.balance for one in hotel(index).read(ListAccounts()).records
        ]


def test_a_retry_gets_the_first_outcome_from_the_files():
    retries = [submit(*TRANSACTIONS), batch(("over the limit", "ann", "hotel", 500))]
    done, again = apply_next(spilled_hotel(), retries)
    assert [done, again] == apply_next(hotel(), retries)
    assert all(one.repeated for one in done.outcomes)
    assert again.details[0].exceeded.limit.amount == 600


def test_files_are_equal_whenever_a_node_writes_them_and_the_first_has_format_1():
    early, late = spilled_hotel().files, StoredFiles()
    late.take(hotel().freeze())
    assert late.written.files == early.written.files
    readers = [late.store.reader(file) for file in of_kind(late.written.files, RowKind.TRANSFERS)]
    assert [reader.format for reader in readers] == [1] + [2] * (len(readers) - 1)
    assert [""] * 8 in [block.ids.values() for reader in readers for block in reader.blocks()]


def test_a_hold_is_read_from_the_blocks_of_its_rows_alone_and_a_retry_from_its_own():
    spilled = SpilledLedger(files=StoredFiles(2 * ROWS_MAX))
    apply_next(spilled, [create("ann", 10**6), create("hotel"), submit(hold("stay", 1000))])
    nights = [alone(f"night {n}", change("capture", "stay", 1, keep_open=True)) for n in range(HOLD_PARTS_MAX + 1)]
    apply_next(spilled, [submit(*nights)])  # the last one is refused
    for block in range(6):
        ending = [submit(alone("end", change("release", "stay")))] if block == 4 else []
        apply_next(spilled, [batch(*[(f"{block} {row}", "ann", "hotel", 1) for row in range(ROWS_MAX)]), *ending])
    spilled.spill()
    spilled.forget()
    history = HistoryFiles(spilled.files.store, spilled.files.written.files)
    read = run_steps(read_history(history, spilled.ledger.read(GetHold("stay"))))
    assert (len(read.transfers), history.blocks_read) == (1 + HOLD_PARTS_MAX + 1, 2)
    apply_next(spilled, [submit(hold("stay", 1000))])
    assert spilled.files.rows_wanted == 1
