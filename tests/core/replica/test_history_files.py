"""A replica whose oldest transfers are in history files: an entry that needs them waits,
and everything else goes on.
"""

import pytest

from bankd.core.ledger import core, partial_ledger
from bankd.core.ledger.commands import TransfersDone
from bankd.core.ledger.queries import DryRun, GetTransfer, ListTransfers, TransferFound, TransfersPage
from bankd.core.ledger.spilled import FILE_ROWS, PageWanted, RowsWanted
from bankd.core.raft.messages import SnapshotRef
from bankd.core.replica import applying, history_reads
from bankd.core.replica.core import COMPARE_TICKS
from bankd.core.replica.effects import ReadDone
from bankd.core.replica.events import (
    Calls,
    ReadCall,
    SnapshotCall,
    SnapshotReceived,
    SnapshotSealed,
)
from bankd.core.replica.snapshot_policy import Counts, SnapshotPolicy
from bankd.errors import Refusal
from bankd.types import LINEARIZABLE, Stale
from tests.core.ledger.bank import restored
from tests.core.replica.group import ELECTION_TICKS, N1, N2, N3, NEVER_NS, create, refusal, transfer
from tests.core.replica.spilled_group import SPILLED, applied, with_history


@pytest.fixture
def group(monkeypatch):
    """n1 leads, and its ledger has forgotten the transfers t0 to t7. t8 is in memory."""
    monkeypatch.setattr(core, "FORGET_ROWS", 3)
    return with_history(N1, N2, N3)


def test_an_entry_waits_for_its_rows_and_all_entries_after_it_wait_too(group):
    before = applied(group)
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.write(N1, "new", transfer("t9", "a", "b", 1))
    group.pass_ticks(N1, 2)
    assert applied(group) == before
    assert group.replicas[N1].raft.commit_index == before + 2
    assert applied(group, N2) == before + 2, "other nodes have the rows in memory"
    [(_, wanted)] = group.wanted
    assert isinstance(wanted, RowsWanted)
    assert not group.carry_out(N1).more, "nothing to do until the rows come"
    group.bring()
    assert applied(group) == before + 2
    assert group.answers["again"].details[0].repeated
    assert isinstance(group.answers["new"], TransfersDone)
    assert group.replicas[N1].digest_at(before + 2) == group.replicas[N2].digest_at(before + 2)


def wait_behind_an_entry(group, *tx_ids):
    """An entry for each id is committed while n1 waits for the rows of an earlier one. Then these come."""
    for tx_id in ("t0", *tx_ids):
        group.write(N1, f"{tx_id} again", transfer(tx_id, "a", "b", 1))
        group.settle()
    group.bring()


@pytest.mark.parametrize("leader", [N1, N2])
def test_the_rows_for_all_entries_that_wait_are_read_at_once(group, leader):  # K3
    if leader != N1:
        group.elect(leader)
    for number, tx_id in enumerate(("t0", "t1", "new", "t2", "t1")):
        group.write(leader, f"call {number}", transfer(tx_id, "a", "b", 1))
        group.pass_ticks(leader, 2)
        group.pass_ticks(N1, 1)
    group.bring()
    assert [wanted.ids for _, wanted in group.wanted] == [("t1", "t2")]
    group.bring()
    assert (applied(group), group.wanted) == (applied(group, N3), [])
    assert group.replicas[N1].ledger.digest == group.replicas[N3].ledger.digest


def test_entries_with_many_ids_in_doubt_ask_for_no_later_ones(group, monkeypatch):
    monkeypatch.setattr(applying, "IDS_AHEAD_MAX", 1)
    wait_behind_an_entry(group, "t1", "t2", "t3")
    assert [wanted.ids for _, wanted in group.wanted] == [("t1", "t2")]
    group.bring()
    group.bring()
    assert group.answers["t3 again"].details[0].repeated


def test_a_damaged_file_that_a_later_entry_needs_holds_up_no_earlier_one(group):
    wait_behind_an_entry(group, "t1", "t2")
    group.fail()
    assert not group.replicas[N1].is_stuck
    group.bring()
    assert group.answers["t1 again"].details[0].repeated
    group.fail()
    assert group.replicas[N1].is_stuck


def test_rows_that_were_read_ahead_do_not_count_once_there_are_more_files(group):  # K3
    for number in range(SPILLED):
        group.submit(f"u{number}")
    wait_behind_an_entry(group, "t1", "u0")
    group.spill()
    while group.wanted:
        group.bring()
    assert group.answers["u0 again"].details[0].repeated


def test_a_new_id_waits_for_nothing(group):
    assert isinstance(group.submit("new"), TransfersDone)
    assert group.wanted == []


def test_reads_of_the_state_and_heartbeats_go_on_while_an_entry_waits(group):
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    group.read(N1, "stale", "a", mode=Stale())
    assert isinstance(group.answers["stale"], ReadDone)
    group.pass_ticks(N1, 3 * ELECTION_TICKS)
    assert group.replicas[N1].leads


def test_a_write_that_waits_for_rows_is_answered_at_its_deadline_and_still_takes_effect(group):
    before = applied(group)
    group.write(N1, "again", transfer("t3", "a", "b", 1), deadline_ns=5)
    group.settle()
    group.now_ns = 5
    group.pass_ticks(N1, 4)
    assert refusal(group, "again").reason == "OUTCOME_UNKNOWN"
    group.bring()
    assert applied(group) == before + 1


def test_a_leader_that_is_deposed_while_an_entry_waits_still_answers_it(group):
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    group.elect(N2)
    group.settle()
    assert not group.replicas[N1].leads
    assert "again" not in group.answers
    group.bring()
    assert group.answers["again"].details[0].repeated
    group.pass_ticks(N2, 2)
    assert applied(group) == applied(group, N2)


def test_a_new_leader_proposes_nothing_before_it_has_applied_an_entry_that_waits(group):
    group.elect(N2)
    group.write(N2, "again", transfer("t3", "a", "b", 1))
    group.settle()
    group.elect(N1)
    group.write(N1, "new", transfer("t9", "a", "b", 1))
    group.settle()
    assert "new" not in group.answers
    group.bring()
    assert isinstance(group.answers["new"], TransfersDone)


def test_a_snapshot_of_the_leader_replaces_the_state_while_an_entry_waits(group):
    group.elect(N2)
    group.write(N2, "again", transfer("t3", "a", "b", 1))
    group.settle()
    waiting_since = applied(group)
    group.cut = {N1}
    group.write(N2, "new", transfer("t9", "a", "b", 1))
    group.settle()
    theirs = group.replicas[N2]
    snapshot = SnapshotRef(applied(group, N2), theirs.raft.term, 100, b"d" * 16)
    ledger = restored(theirs.ledger.freeze().blocks())
    group.step(N1, SnapshotReceived(snapshot, 0, ledger, 0, group.first_members()))
    assert applied(group) == snapshot.index > waiting_since + 1
    group.cut = set()
    group.bring()  # too late, and harmless
    group.write(N2, "last", transfer("t10", "a", "b", 1))
    group.pass_ticks(N2, 3)
    assert applied(group) == applied(group, N2) == snapshot.index + 1


def test_a_quarantined_node_refuses_what_waits_for_history_files(group):
    group.replicas[N1].ledger.digest = bytes(16)
    group.submit("wrong")
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    group.step(N1, Calls((ReadCall("find", GetTransfer("t2"), Stale(), NEVER_NS),)))
    group.pass_ticks(N1, 2 * COMPARE_TICKS)
    assert N1 in group.diverged
    assert group.answers["again"].reason == "OUTCOME_UNKNOWN"
    assert isinstance(group.answers["find"], Refusal)
    group.bring()


def test_a_snapshot_is_due_after_an_entry_that_waited():
    group = with_history(N1, snapshot_policy=SnapshotPolicy(entries=15))
    while applied(group) < 13:
        group.submit(f"more {applied(group)}")
    due = len(group.snapshots_due[N1])
    for tx_id in ("t3", "t4", "t5"):
        group.write(N1, f"{tx_id} again", transfer(tx_id, "a", "b", 1))
        group.settle()
    while group.wanted:
        group.bring()
    assert applied(group) == 16
    assert [one.index for one in group.snapshots_due[N1][due:]] == [15]


def test_a_snapshot_asked_for_while_an_entry_waits_has_the_state_before_it(group):
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    group.step(N1, Calls((SnapshotCall("now", 0, NEVER_NS),)))
    group.write(N1, "more", create("c", 1))
    group.settle()
    assert group.snapshots_due[N1][-1].index == applied(group)


def test_the_next_snapshot_begins_when_the_ledger_has_forgotten_what_the_last_one_spilled(monkeypatch):
    monkeypatch.setattr(core, "FORGET_ROWS", 3)
    group = with_history(N1)
    for number in range(SPILLED):
        group.submit(f"u{number}")
    group.step(N1, Calls((SnapshotCall("second", 0, NEVER_NS),)))
    due = group.snapshots_due[N1][-1]
    group.submit("v")
    group.step(N1, Calls((SnapshotCall("third", 0, NEVER_NS),)))
    group.step(N1, SnapshotSealed(SnapshotRef(due.index, due.term, 100, b"e" * 16), 0, group.files.take(due.state)))
    assert group.snapshots_due[N1][-1] is due
    assert group.carry_out(N1).more
    while group.snapshots_due[N1][-1] is due:
        group.carry_out(N1)
    assert group.snapshots_due[N1][-1].state.first_row == 2 * SPILLED


def test_reads_wait_for_history_files_and_are_answered_with_what_they_have(group):
    group.step(N1, Calls((ReadCall("find", GetTransfer("t2"), LINEARIZABLE, NEVER_NS),)))
    group.step(N1, Calls((ReadCall("list", ListTransfers("a"), LINEARIZABLE, NEVER_NS),)))
    group.settle()
    assert {type(wanted) for _, wanted in group.wanted} == {RowsWanted, PageWanted}
    index = applied(group)
    group.submit("later")
    group.bring()
    found, page = group.answers["find"], group.answers["list"]
    assert isinstance(found.answer, TransferFound)
    assert found.answer.record.tx_id == "t2"
    assert isinstance(page.answer, TransfersPage)
    assert [record.tx_id for record in page.answer.records] == [f"t{number}" for number in range(SPILLED + 1)]
    assert (page.index, page.answer.next) == (index, None), "the part from memory is of the same log index"


def test_a_read_that_waits_for_history_files_is_refused_at_its_deadline(group):
    group.step(N1, Calls((ReadCall("find", GetTransfer("t2"), Stale(), 5),)))
    group.now_ns = 5
    group.pass_ticks(N1, 4)
    assert isinstance(group.answers["find"], Refusal)
    group.bring()
    assert group.replicas[N1].waiting_calls == 0


def test_reads_of_history_take_turns_and_an_entry_waits_for_none(group, monkeypatch):
    monkeypatch.setattr(history_reads, "READING_MAX", 2)
    for limit in range(1, 6):
        group.step(N1, Calls((ReadCall(f"list {limit}", ListTransfers("a", limit=limit), Stale(), NEVER_NS),)))
    assert len(group.wanted) == 2
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    assert [type(wanted) for _, wanted in group.wanted] == [PageWanted, PageWanted, RowsWanted]
    while group.wanted:
        group.bring()
    assert {f"list {limit}" for limit in range(1, 6)} <= group.answers.keys()


def test_nothing_is_read_for_callers_whose_deadlines_have_passed(group, monkeypatch):
    monkeypatch.setattr(history_reads, "READING_MAX", 1)
    for limit in range(1, 6):
        group.step(N1, Calls((ReadCall(f"list {limit}", ListTransfers("a", limit=limit), Stale(), 5),)))
    group.step(N1, Calls((ReadCall("patient", ListTransfers("a", limit=6), Stale(), NEVER_NS),)))
    group.now_ns = 5
    group.pass_ticks(N1, 4)
    group.bring()
    assert [wanted.query.limit for _, wanted in group.wanted] == [6]


def test_reads_of_a_damaged_file_are_refused_and_hold_up_no_others(group, monkeypatch):
    monkeypatch.setattr(history_reads, "READING_MAX", 2)
    for limit in range(1, 4):
        group.step(N1, Calls((ReadCall(f"list {limit}", ListTransfers("a", limit=limit), Stale(), NEVER_NS),)))
    group.fail()
    assert [refusal(group, f"list {limit}").reason for limit in (1, 2)] == ["HISTORY_DAMAGED"] * 2
    assert refusal(group, "list 1").retryable
    group.bring()
    assert isinstance(group.answers["list 3"], ReadDone)
    assert group.replicas[N1].waiting_calls == 0


def test_an_entry_whose_rows_cannot_be_read_waits_and_is_tried_again(group):
    before = applied(group)
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    for _ in range(2):
        assert not group.replicas[N1].is_stuck or group.wanted
        group.fail()
        assert group.replicas[N1].is_stuck
        assert (applied(group), group.wanted) == (before, [])
        group.pass_ticks(N1, COMPARE_TICKS)
        assert len(group.wanted) == 1
    group.bring()
    assert group.answers["again"].details[0].repeated
    assert not group.replicas[N1].is_stuck


def test_an_entry_that_is_tried_again_asks_the_files_that_the_ledger_has_then(group):
    for number in range(SPILLED):
        group.submit(f"u{number}")
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    group.fail()
    group.spill()
    group.pass_ticks(N1, COMPARE_TICKS)
    assert [wanted.spilled.rows for _, wanted in group.wanted] == [2 * SPILLED]
    group.bring()
    assert group.answers["again"].details[0].repeated


def test_an_entry_asks_once_more_if_files_were_added_while_it_waited(monkeypatch):  # K3
    """Their transfers leave the memory, and the first answer knew nothing of them."""
    monkeypatch.setattr(core, "FORGET_ROWS", 1)
    group = with_history(N1)
    for number in range(SPILLED):
        group.submit(f"u{number}")
    group.step(N1, Calls((SnapshotCall("second", 0, NEVER_NS),)))
    due = group.snapshots_due[N1][-1]
    group.write(N1, "again", transfer("t3", "a", "b", 1))
    group.settle()
    group.write(N1, "newer", transfer("u3", "a", "b", 1))
    group.step(N1, SnapshotSealed(SnapshotRef(due.index, due.term, 100, b"e" * 16), 0, group.files.take(due.state)))
    while group.carry_out(N1).more:
        pass
    assert group.replicas[N1].ledger.freeze().first_row == 2 * SPILLED
    asked = []
    while group.wanted:
        asked += [(wanted.ids, wanted.spilled.rows) for _, wanted in group.wanted]
        group.bring()
    assert asked == [(("t3",), SPILLED), (("t3",), 2 * SPILLED), (("u3",), 2 * SPILLED)]
    assert [group.answers[name].details[0].repeated for name in ("again", "newer")] == [True, True]


@pytest.mark.parametrize(("counts", "accounts", "is_due"), [
    (Counts(7, 127, 63), 0, False),
    (Counts(7, 128, 63), 63, True),
    (Counts(7, 127, 64), 63, True),
    (Counts(8, 127, 63), 63, True),
    (Counts(7, 128, 63), 128, False),
    (Counts(7, 192, 63), 128, True),
    (Counts(7, 192, 63), FILE_ROWS - 1, False),
    (Counts(7, 127, 63), FILE_ROWS, True),
])  # fmt: skip
def test_a_snapshot_is_due_after_so_many_rows_unless_there_are_more_accounts(counts, accounts, is_due):
    policy = SnapshotPolicy(rows=64)
    assert policy.is_due(policy.next_marks(Counts(6, 100, 60)), counts._replace(accounts=accounts)) is is_due


def test_the_same_rows_are_read_once_for_several_callers(group):
    for number in range(3):
        group.step(N1, Calls((ReadCall(f"find {number}", GetTransfer("t2"), Stale(), NEVER_NS),)))
    assert len(group.wanted) == 1
    group.bring()
    assert group.answers["find 0"] == group.answers["find 2"]


def test_a_dry_run_reads_its_rows_and_then_leaves_turns_for_others_between_its_steps(group, monkeypatch):
    monkeypatch.setattr(partial_ledger, "STEP_ROWS", 1)
    query = DryRun([transfer(f"t{number}", "a", "b", 1) for number in range(6, 12)])
    group.step(N1, Calls((ReadCall("dry", query, Stale(), NEVER_NS),)))
    while not group.wanted:
        group.carry_out(N1)
    group.bring()
    assert "dry" not in group.answers
    group.write(N1, "meanwhile", transfer("t10", "b", "a", 5))
    group.settle()
    while "dry" not in group.answers:
        group.carry_out(N1)
    assert list(group.answers)[-2:] == ["meanwhile", "dry"]
    outcomes = group.answers["dry"].answer.outcomes
    assert [(one.outcomes, bool(one.details)) for one in outcomes] == [(b"\1", True)] * 3 + [(b"\1", False)] * 3
