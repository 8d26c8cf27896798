"""No read, retry or restart shows half a transaction that straddles two history files, or a file and memory (M5)."""

from itertools import product

import attrs
import pytest

from bankd.core.ledger.commands import Transaction
from bankd.core.ledger.queries import ChangePosition, GetTransaction, ListAccounts, ListTransfers
from bankd.core.ledger.spilled import RowKind, of_kind
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.core.versions import TRANSACTIONS_SINCE
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.jobs import run_steps
from bankd.storage.snapshots.store import SnapshotStore
from bankd.types import BALANCE_MAX, BALANCE_MIN, LegKind, Reason, TransferStatus
from bankd.wire.snapshots.rows import decode_blocks, encode_block
from tests.core.ledger.bank import Bank, batch, create
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.reads.change_pages import changes
from tests.core.ledger.reads.history_pages import listed
from tests.core.ledger.traffic import restored, statement
from tests.storage.crashes import every_interruption
from tests.storage.histories import new_disk
from tests.storage.replica.helpers import take
from tests.storage.replica.nodes import newest
from tests.storage.replica.shop import ENTRIES, LONG, TRANSACTIONS, checkout, pay, shop, submit
from tests.storage.replica.stored_files import StoredFiles
from tests.storage.snapshots.samples import CLUSTER, SNAP

ALL_KINDS = tuple(LegKind)


def spilled_shop(entries=None, file_rows=8):
    """Return a bank that has written its files after each entry, and has then started again from its snapshot."""
    bank = Bank(SpilledLedger(files=StoredFiles(file_rows)))
    for entry in ENTRIES[:entries]:
        bank.apply(*entry)
        bank.ledger.spill()
        bank.ledger.forget()
    spilled, blocks = bank.ledger.blocks()
    bank.ledger.ledger = restored(spilled, decode_blocks(b"".join(map(encode_block, blocks))))
    return bank


@pytest.fixture(
    scope="module", params=[(None, 8), (None, 27), (7, 8)], ids=["two files", "few files", "file and memory"]
)
def ledgers(request):
    """A ledger with history files, and one that has the same rows in memory."""
    entries, file_rows = request.param
    spilled, plain = spilled_shop(entries, file_rows).ledger, shop(entries).ledger
    rows = listed(plain, kinds=ALL_KINDS)
    assert "leg" in rows[spilled.freeze().first_row].optional or "leg" in rows[file_rows].optional, "none straddles"
    return spilled, plain


@pytest.mark.slow
def test_a_transaction_is_read_whole_by_the_id_of_any_row(ledgers):
    spilled, plain = ledgers
    for row in listed(plain, kinds=ALL_KINDS):
        found = spilled.read(GetTransaction(row.tx_id))
        assert found == plain.read(GetTransaction(row.tx_id))
        assert len(found.rows) == row.optional.get("legs", 0) + 1


@pytest.mark.parametrize(
    "conditions",
    [
        {},
        {"kinds": ALL_KINDS},
        {"kinds": (LegKind.UPDATE, LegKind.CHECK)},
        {"reference": "inv-1"},
        {"value_date_min": "2026-11-02", "value_date_max": "2026-11-04"},
        {"value_date_max": "2026-11-01", "kinds": ALL_KINDS},
        {"statuses": (TransferStatus.COMMITTED_LIMIT_EXCEEDED,)},
        {"text": "ITEM 1"},
    ],
    ids=str,
)
def test_lists_and_statements_are_those_of_a_ledger_without_files(ledgers, conditions):
    spilled, plain = ledgers
    assert listed(plain, **conditions)
    for account, newest_first in product((None, "ann", "ext:yen"), (False, True)):
        asked = {**conditions, "account": account, "newest_first": newest_first, "limit": 5}
        assert statement(spilled, asked) == statement(plain, asked), asked


def test_a_list_up_to_any_log_index_ends_with_a_whole_transaction(ledgers):
    spilled, _ = ledgers
    for index in range(2, spilled.applied_index + 1):
        last = listed(spilled, kinds=ALL_KINDS, until_index=index)[-1]
        assert (last.index, last.optional.get("leg")) == (index, last.optional.get("legs"))


def test_past_balances_are_those_after_whole_entries(ledgers):
    spilled, _ = ledgers
    for index in range(1, spilled.applied_index + 1):
        page = spilled.read(ListAccounts(at_index=index))
        then = shop(index).ledger.read(ListAccounts())
        assert [(one.account, one.balance) for one in page.records] == [
            (one.account, one.balance) for one in then.records
        ]


@pytest.mark.slow
@pytest.mark.parametrize("kinds", [(), ALL_KINDS, (LegKind.OPEN,)], ids=["transfers", "all", "open"])
def test_changes_have_the_same_positions_from_any_place_in_a_transaction(ledgers, kinds):
    spilled, plain = ledgers
    for after, account in product([(0, 0), (3, 2), (3, 9), (4, 2), (7, 11)], (None, "ann")):
        asked = {"after": ChangePosition(*after), "account": account, "kinds": kinds, "limit": 7}
        assert changes(spilled, **asked) == changes(plain, **asked), asked


def test_balances_at_both_limits_of_64_bits_come_back_from_files_and_snapshots():
    bank = spilled_shop()
    assert bank.balances(["ext:yen", "ann:yen"]) == {"ext:yen": BALANCE_MIN, "ann:yen": BALANCE_MAX}
    _, lines = statement(bank.ledger, {"account": "ext:yen"})
    assert [balance for _, balance in lines] == [-BALANCE_MAX, BALANCE_MIN]


def test_a_retry_gets_the_first_outcome_and_another_last_leg_is_a_conflict():
    spilled, plain = spilled_shop(), shop()
    changed = attrs.evolve(LONG, legs=[*LONG.legs[:-1], pay("ann", "shop", 2, memo="item 18")])
    [done] = spilled.apply(submit(*TRANSACTIONS, changed))
    assert [done] == plain.apply(submit(*TRANSACTIONS, changed))
    assert [one.repeated for one in done.outcomes] == [True] * len(TRANSACTIONS) + [False]
    assert (done.outcomes[-1].leg, done.outcomes[-1].differs) == (19, ("amount",))
    assert spilled.ledger.digest == plain.ledger.digest


def test_a_transaction_in_several_files_is_reversed_once():
    bank, legs = spilled_shop(), [pay("shop", "ann", 1, reverses=id_) for id_ in LONG.row_ids[:0:-1]]
    before = bank.balance("ann")
    for tx_id, reason in (("refund", Reason.OK), ("again", Reason.INVALID_REVERSAL)):
        [done] = bank.apply(submit(Transaction(tx_id, legs)))
        assert (done.outcomes[0].reason, bank.balance("ann")) == (reason, before + 19)
        bank.ledger.spill()
        bank.ledger.forget()
    assert [row.reversed for row in bank.ledger.read(GetTransaction("long")).rows] == [0] + [1] * 19


def test_a_transaction_is_read_without_the_rows_that_reversed_it():
    """A thousand legs may have a hundred thousand reversals."""
    bank = spilled_shop()
    bank.apply(submit(Transaction("t", [pay("ann", "shop", 40), pay("ann", "shop", 1)])))
    bank.apply(
        submit(*[Transaction(f"back-{number}", [pay("shop", "ann", 1, reverses="t#1")]) for number in range(30)])
    )
    bank.ledger.spill()
    for steps in (0, None):  # the rows are in memory as well, and then only in files
        bank.ledger.forget(steps)
        before = bank.ledger.files.rows_wanted
        assert [row.reversed for row in bank.ledger.read(GetTransaction("t#1")).rows] == [0, 30, 0]
        assert bank.ledger.files.rows_wanted - before <= 4


def test_files_are_equal_whenever_a_node_writes_them_and_the_first_has_format_1():
    early, late = spilled_shop().ledger.files, StoredFiles()
    late.take(shop().ledger.freeze())
    assert late.written.files == early.written.files
    formats = [late.store.reader(file).format for file in of_kind(late.written.files, RowKind.TRANSFERS)]
    assert formats == [1] + [2] * (len(formats) - 1)


@pytest.mark.parametrize(("account", "newest_first"), [*product((None, "ann"), (False, True))])
def test_a_list_by_value_date_reads_only_the_blocks_that_may_match(account, newest_first):
    files = StoredFiles(2 * ROWS_MAX)
    bank = Bank(SpilledLedger(files=files))
    bank.apply(*[create(name, 10**6) for name in ("ann", "shop", "fees", "tax")])
    for block in range(4):
        plain = [(f"{block} {row}", "ann", "shop", 1) for row in range(ROWS_MAX - 4)]
        bank.apply(batch(*plain), submit(checkout(block)))
    bank.ledger.spill()
    bank.ledger.forget()
    query = ListTransfers(account, newest_first=newest_first, value_date_min="2026-11-03", value_date_max="2026-11-03")
    history = HistoryFiles(files.store, files.written.files)
    read = run_steps(read_history(history, bank.ledger.ledger.read(query)))
    assert sorted(one.record.tx_id for one in read.transfers) == checkout(2).row_ids[1:]
    lookups_of_account = 0 if account is None else 1
    assert (history.blocks_read, read.end.next_row) == (1 + lookups_of_account, None)


@pytest.mark.seeds
def test_a_node_that_dies_between_the_files_of_a_transaction_has_all_of_it_or_none():  # D12
    old, before, after = new_disk(), shop(6).ledger, shop(7).ledger
    take(old, before, TRANSACTIONS_SINCE)
    written, found = old.copy(), set()
    files = take(old, after, TRANSACTIONS_SINCE).spilled.files

    def begin(seed):
        disk = new_disk(seed)
        disk.restore(written)
        return disk

    for stopped in every_interruption(begin, lambda disk: take(disk, after, TRANSACTIONS_SINCE)):
        disk = stopped(1)
        disk.lose_power()
        on_disk = len([name for name in disk.listdir(SNAP.parent / "hist") if name.endswith(".rows")])
        store = SnapshotStore.open(disk, SNAP, CLUSTER)
        ledger = newest(store).state.ledger
        bank = Bank(SpilledLedger(ledger, StoredFiles(store=store.history, written=ledger.spilled)))
        legs = len(listed(bank.ledger, text="item"))
        found.add((on_disk, legs))
        [done] = bank.apply(*ENTRIES[6])  # the log has it, or a client sends it again
        assert (done.outcomes[0].repeated, bank.balance("ann")) == (legs > 0, Bank(after).balance("ann"))
        assert take(disk, after, TRANSACTIONS_SINCE).spilled.files == files
    assert found == {(5, 0), (6, 0), (7, 0), (7, 19)}
