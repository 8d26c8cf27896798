"""What the ledger tells its driver: counts, balances for other threads, and what it needs from history files."""

import tracemalloc

import attrs
import pytest

from bankd.core.labels import pack_labels
from bankd.core.ledger import core
from bankd.core.ledger.lookups import with_next_entry
from bankd.core.ledger.queries import (
    BalanceFound,
    DryRun,
    GetRows,
    GetTransfer,
    ListAccounts,
    ListHolds,
    ListTransfers,
    ReadBlocks,
    ReadLog,
    SumBalances,
)
from bankd.core.ledger.reads.plan import PartEnd
from bankd.core.ledger.restore import LedgerBuilder
from bankd.core.ledger.spilled import PageRead
from bankd.core.ledger.state.blocks import StateInvalid
from tests.core.ledger.bank import Bank, batch, create, said
from tests.core.ledger.history_files import Files, SpilledLedger
from tests.core.ledger.legs import (
    capture,
    check,
    hold,
    open_,
    release,
    submit,
)
from tests.core.ledger.timed_bank import DAY, MS, TimedBank, town
from tests.core.ledger.traffic import restored


@pytest.fixture
def bank(monkeypatch):
    """Files have eight rows and six requests. Two rows and one request are in memory."""
    monkeypatch.setattr(core, "FORGET_ROWS", 4)
    bank = Bank(SpilledLedger(files=Files(file_rows=2, extra_rows=())))
    bank.apply(*[create(name, 100, f"open {name}") for name in "abcdefg"])
    bank.submit(("paid", "a", "b", 9), ("back", "b", "a", 2, "", "", "paid"), ("too much", "b", "a", 8, "", "", "paid"))
    submit(bank, "h", hold("a", "b", 9), release("h#1", "a", "b", 1))
    submit(bank, "refused", release("h#1", "a", "b", 9))
    submit(bank, "unknown", check("nobody", balance_min=0))
    bank.ledger.spill()
    submit(bank, "part", capture("h#1", "a", "b", 3, keep_open=True))
    bank.transfer("more", "b", "a", 3, reverses="paid")
    bank.ledger.forget()
    return bank


def test_counts_include_the_files_unless_they_are_about_memory(bank):
    ledger, frozen = bank.ledger, bank.ledger.freeze()
    assert (ledger.read(ReadLog(0)).rows, ledger.rows_since(6), ledger.reversal_count) == (17, 1, 1)
    bank.apply(create("h", 0, "open h"), batch(("t", "a", "b", 1)))
    assert (frozen.first_row, frozen.first_request, frozen.later_rows) == (8, 6, 2)
    assert frozen.request_rows(6, 7).ids == ["open g"]


def test_a_row_in_a_file_is_read_with_its_linked_rows_from_files_and_from_memory(bank):
    assert (bank.status("paid").reversed, bank.status("paid").reversals) == (5, ("back", "more"))
    assert (bank.status("unknown").missing, bank.status("none")) == (("nobody",), None)
    found = bank.ledger.read(GetRows(("paid", "back"), listed=("paid", "back"), hold_ids=("h#1",)))
    assert [(row.tx_id, row.reversed) for row in found.rows] == [("paid", 5)]
    assert [row.tx_id for row in found.holds[0].rows] == ["h#1", "h#2", "part"]


@pytest.mark.parametrize("tx_id", ["paid", "none"])
def test_a_tenant_that_asks_for_no_header_gets_a_single_row_or_none(bank, tx_id):
    assert bank.ledger.read(GetTransfer(tx_id, ("a",))) == bank.ledger.read(GetTransfer(tx_id))


NEED_FILES = [
    (create("a", 100, "open a"), "created, repeated"),
    (batch(("paid", "a", "b", 8)), "conflict"),
    (batch(("new", "b", "a", 5, "", "", "paid")), "invalid reversal: 4"),
]


def test_entries_and_dry_runs_meet_the_ids_in_files(bank):
    for command, word in [*NEED_FILES, (create("g", 100, "open g"), "created, repeated")]:
        assert said(*bank.ledger.read(DryRun([command])).outcomes) == said(*bank.apply(command)) == [word]


def test_one_read_of_the_files_serves_the_next_entries_until_a_new_file_is_written(bank):
    ledger, (first, second, third) = bank.ledger.ledger, [[command] for command, _ in NEED_FILES]
    wanted = with_next_entry(with_next_entry(ledger.apply(8, 0, first), second), third)
    ledger.supply(bank.ledger.files.answer(wanted))
    assert said(*ledger.apply(8, 0, first)) + said(*ledger.apply(9, 0, second)) == ["created, repeated", "conflict"]
    bank.ledger.spill()
    assert said(*bank.apply(*third)) == ["invalid reversal: 4"]


def test_a_sum_of_reversals_is_read_again_after_a_new_file_is_written(bank):
    for _ in range(2):
        assert bank.ledger.read(GetRows(("paid",))).rows[0].reversed == 5
        bank.ledger.spill()


@pytest.mark.parametrize("steps", range(1, 7))
def test_a_dry_run_misses_no_row_that_leaves_the_memory_between_its_steps(bank, monkeypatch, steps):
    monkeypatch.setattr("bankd.core.ledger.reads.dry_runs.STEP_ROWS", 1)
    query = DryRun([batch(("part", "a", "b", 1), ("more", "a", "b", 1))])
    for _ in range(steps):
        bank.ledger.prepare(query)
    bank.ledger.spill()
    bank.ledger.forget()
    assert said(*bank.ledger.read(query).outcomes) == ["conflict"] * 2


def test_forgetting_ends_after_the_index_has_given_its_memory_back(bank, monkeypatch):
    monkeypatch.setattr("bankd.core.ledger.state.transfer_index.SPARSE_IDS_MIN", 1)
    bank.ledger.spill()
    bank.ledger.forget(steps=1)
    assert (bank.ledger.freeze().first_row, bank.ledger.can_forget) == (10, True)
    bank.ledger.forget(steps=100)
    assert not bank.ledger.can_forget


def test_forgotten_rows_leave_the_index_of_their_accounts():
    def index_bytes():
        traces = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, "*/account_index.py")]).traces
        return sum(trace.size for trace in traces)

    bank = Bank(SpilledLedger(files=Files(file_rows=400, extra_rows=())))
    bank.apply(create("a", 400, "open a"), create("b", 0, "open b"))
    bank.submit(*[(f"t{number}", "a", "b", 1) for number in range(400)])
    bank.ledger.spill()
    tracemalloc.start()
    try:
        bank.ledger.read(ListTransfers(account="a", limit=1))
        before = index_bytes()
        bank.ledger.forget()
        assert index_bytes() < before / 2
    finally:
        tracemalloc.stop()


def test_blocks_come_from_memory_from_its_first_row_on(bank):
    ledger = bank.ledger
    [(accounts,)], [(_, rows)] = ledger.read(ReadBlocks(True, 5)).parts, ledger.read(ReadBlocks(False, 8)).parts
    assert (accounts.ids, rows.ids) == (["f", "g"], ["part", "more"])
    read = PageRead((), (), None, PartEnd(None), blocks=(b"stored",), first_row=6)
    found = ledger.spilled_page(ledger.read(ReadBlocks(False, 7)), read)
    assert (found.first, found.spilled) == (6, (b"stored",))


def test_a_restore_counts_its_rows_and_those_in_files_as_done(bank):
    builder = LedgerBuilder(bank.ledger.spilled)
    progress = [builder.rows]
    for block in bank.ledger.freeze().blocks(bank.ledger.spilled):
        builder.add(block)
        progress.append(builder.rows)
    assert progress == [(0, 0), *[(done, 28) for done in (14, 21, 22, 25, 27, 28)]]
    assert builder.finish().write_index == 7


@pytest.mark.parametrize("last", [[], [create("a", 0, "again"), batch(("t", "a", "b", 1))]], ids=["rows", "requests"])
def test_a_restore_assumes_a_write_in_its_last_entry_if_only_files_could_tell(bank, last):
    bank.apply(*last)
    bank.apply()
    bank.ledger.spill()
    assert restored(*bank.ledger.blocks()).write_index == 9


def test_an_expiry_is_no_write_after_a_restore_either():
    bank = town()
    bank.run(hold("ann", "shop", 1))
    bank.wait(7 * DAY)
    assert bank.ledger.write_index == restored(None, bank.ledger.freeze().blocks()).write_index == 3


def test_another_thread_gets_a_balance_unless_a_hold_is_due_or_an_entry_has_begun():
    bank = town()
    ledger = bank.ledger
    assert (ledger.peek_balance("ann", 0), ledger.peek_balance("nobody", 0)) == ((BalanceFound(100), 2), None)
    bank.run(hold("ann", "shop", 1, expires_in_ms=1))
    assert ledger.peek_balance("ann", bank.time_ns + MS - 1) == (BalanceFound(100, held=1), 3)
    assert ledger.peek_balance("ann", bank.time_ns + MS) is None
    ledger.applied_index += 1
    assert ledger.peek_balance("ann", 0) is None


@pytest.mark.parametrize(
    ("limit", "query"),
    [
        ("state.sorted_ids.STEP_IDS", ListAccounts()),
        ("state.sorted_ids.STEP_IDS", ListAccounts(at_index=2)),
        ("state.sorted_ids.STEP_IDS", ListTransfers(prefix="a", reference="r")),
        ("state.sorted_ids.STEP_IDS", SumBalances("a")),
        ("state.account_index.STEP_ROWS", ListTransfers(prefix="a")),
        ("state.key_index.CHUNK", ListTransfers(reference="r")),
        ("state.key_index.CHUNK", ListTransfers(labels=pack_labels({"k": "v"}))),
        ("state.holds.STEP_HOLDS", ListHolds("ann")),
        ("reads.past_balances.UNDONE_ROWS_MAX", ListAccounts(at_ns=TimedBank().time_ns + 1)),
    ],
)
def test_long_work_for_a_read_is_done_in_steps(monkeypatch, limit, query):
    monkeypatch.setattr(f"bankd.core.ledger.{limit}", 1)
    bank = town()
    bank.wait(1)
    bank.run(*[hold("ann", "shop", 1)] * 5)
    assert not bank.ledger.prepare(query)
    assert any(bank.ledger.prepare(query) for _ in range(20))


def test_a_snapshot_that_does_not_fit_its_files_gives_no_ledger(bank):
    spilled = bank.ledger.spilled
    head, *others, rows, holds = bank.ledger.freeze().blocks(spilled)
    with pytest.raises(StateInvalid, match="5 requests, and 6 in history files"):
        restored(spilled, [attrs.evolve(head, requests=5)])
    rows = attrs.evolve(rows, optional={**rows.optional, "reverses": {1: "in no file"}})
    with pytest.raises(StateInvalid, match="a reversal that was not possible"):
        restored(spilled, [head, *others, rows, holds])


def test_the_work_of_an_entry_is_estimated_by_its_legs_and_their_values():
    bank = Bank()
    submit(bank, "t", open_("a", floor=-1, ceiling=1), open_("b"))
    assert bank.ledger.leg_work == 4
