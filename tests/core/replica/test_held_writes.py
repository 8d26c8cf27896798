"""A leader looks up old ids before it proposes their write, and the writes of others go on meanwhile (K68)."""

import attrs
import pytest

from bankd.core.ledger.commands import (
    CreateAccount,
    Leg,
    SubmitTransactions,
    SubmitTransfers,
    Transaction,
    TransfersDone,
    concatenate,
)
from bankd.core.replica import held_writes, refusals
from bankd.core.replica.core import SWEEP_TICKS
from bankd.core.replica.events import Calls, RoomForWrites
from bankd.core.versions import NEWEST_VERSIONS
from bankd.types import LegKind, TransferStatus
from bankd.wire.entries import decode_batch
from bankd.wire.partial_writes import as_write
from tests.core.ledger.bank import restored
from tests.core.replica.group import N1, N2, N3, refusal, transfer, write_call
from tests.core.replica.spilled_group import SPILLED, applied, with_history

OLD = [f"t{number}" for number in range(SPILLED)]
EURO = Leg(LegKind.CURRENCY, values={"currency": "EUR", "exponent": 2, "is_default": True})


@pytest.fixture
def group(monkeypatch):
    """n1 leads, and its ledger has forgotten the transfers t0 to t7. A lookup has two shares of two ids."""
    monkeypatch.setattr(held_writes, "SHARE_IDS", 2)
    return with_history(N1, N2, N3, looks_up=True)


def batch(*tx_ids):
    return concatenate([transfer(tx_id, "a", "b", 1) for tx_id in tx_ids])


def refund(tx_id, original):
    return SubmitTransfers([tx_id], ["b"], ["a"], [1], {"reverses": [original]})


def in_euros(tx_id):
    return SubmitTransfers([tx_id], ["a"], ["b"], [1], {"currency": ["EUR"]})


def transaction(tx_id, legs=2, kind=LegKind.TRANSFER, amount=1):
    return Transaction(tx_id, [Leg(kind, "a", "b", amount)] * legs)


def send(group, mark, command, **fields):
    group.step(N1, Calls((attrs.evolve(write_call(mark, command), **fields),)))
    group.settle()


def bring_all(group):
    while group.wanted:
        group.bring()


def fill_and_spill(group):
    """Move all that is recorded into files."""
    for number in range(SPILLED):
        send(group, f"fill {len(group.answers)}", CreateAccount("a", 0, f"fill {len(group.answers)} {number}"))
        group.submit(f"fill {len(group.answers)}")
    group.spill()


def last_logged(group):
    return decode_batch(group.entries_of(N2)[-1].body).commands


def logged_ids(group):
    [command] = last_logged(group)
    return list(command.tx_ids if isinstance(command, SubmitTransfers) else command.transactions.tx_ids)


WRITES = {
    "repeats": (batch(*OLD), []),
    "old and new ids": (batch("n1", "t0", "t8", "t1", "n2", "t0", "n1"), ["n1", "t8", "n2", "n1"]),
    "id conflict": (transfer("t1", "a", "b", 2), []),
    "refused transfer": (transfer("too much", "a", "nobody", 1), []),
    "unknown currency": (in_euros("in euros"), []),
    "currency that may become the default": (in_euros("t1"), ["t1"]),
    "refund again": (refund("refund", "t0"), []),
    "new refund": (concatenate([batch("t1"), refund("n1", "t2")]), ["n1"]),
    "second refund": (refund("n1", "t0"), ["n1"]),
    "transactions": (SubmitTransactions([transaction("n1"), transaction("tx"), transaction("n2")]), ["n1", "n2"]),
    "hold": (SubmitTransactions([transaction("hold", 1, LegKind.HOLD)]), []),
    "other legs": (SubmitTransactions([transaction("tx", amount=2), transaction("tx", 3), transaction("t1")]), []),
    "id of a leg is taken": (SubmitTransactions([transaction("free")]), ["free"]),
    "opening": (CreateAccount("c", 5, "open c"), []),
    "opening with another balance": (CreateAccount("c", 6, "open c"), []),
}


@pytest.mark.parametrize(("command", "in_log"), WRITES.values(), ids=WRITES)
def test_a_write_is_logged_without_its_old_repeats_and_answered_as_if_it_was_whole(group, command, in_log):  # K3
    earlier = [
        transfer("too much", "a", "nobody", 1),
        in_euros("in euros"),
        refund("refund", "t0"),
        batch("free#2"),
        SubmitTransactions([transaction("tx"), transaction("hold", 1, LegKind.HOLD)]),
        CreateAccount("c", 5, "open c"),
    ]
    if "t8" not in in_log:
        for number, write in enumerate(earlier):
            send(group, f"earlier {number}", write)
            bring_all(group)
        fill_and_spill(group)
    group.pass_ticks(N1, 2)
    in_memory = restored(group.replicas[N2].ledger.freeze().blocks())
    send(group, "again", command)
    while group.wanted:
        assert group.replicas[N1].awaited_rows is None, "no entry waits"
        group.bring()
    group.pass_ticks(N1, 2)
    ledger = group.replicas[N1].ledger
    assert [group.answers["again"]] == in_memory.apply(applied(group), ledger.last_time_ns, [command])
    assert logged_ids(group) == in_log
    assert (ledger.transfer_count, *ledger.balances("ab")) == (in_memory.transfer_count, *in_memory.balances("ab"))
    assert ledger.digest == group.replicas[N2].ledger.digest


def test_a_repeat_may_name_the_default_currency_once_that_has_a_code(group):
    send(group, "euro", SubmitTransactions([Transaction("euro", [EURO])]))
    send(group, "again", in_euros("t1"))
    group.bring()
    answer = group.answers["again"]
    assert (answer.details[0].repeated, answer.currencies[0].code, logged_ids(group)) == (True, "EUR", [])


@pytest.mark.parametrize(
    "command",
    [
        attrs.evolve(batch("n1"), optional={"caller": ["shop"]}),
        SubmitTransactions([transaction("n1")], "shop", frozenset({"a"})),
    ],
)
def test_the_rest_of_a_write_keeps_its_caller_and_what_that_caller_may_not_force(command):  # K29, K34
    assert as_write(command, NEWEST_VERSIONS).command == command


def test_others_are_paid_while_a_write_is_held(group):
    send(group, "job", batch(*OLD))
    assert isinstance(group.submit("till"), TransfersDone)
    assert ("job" in group.answers, group.replicas[N1].has_waiting_writes) == (False, True)


@pytest.mark.parametrize("sender", ["job", "till"])
def test_one_old_id_does_not_wait_for_a_long_job(group, sender):
    send(group, "first", batch(*OLD), sender="job")
    send(group, "second", batch(*OLD), sender="job")
    send(group, "retry", batch("t7"), sender=sender)
    group.bring()
    group.bring()
    assert ("retry" in group.answers, "first" in group.answers) == (True, False)


def test_a_pipelined_write_waits_for_the_earlier_writes_of_its_connection_only(group):
    send(group, "pay in", concatenate([batch(*OLD), transfer("in", "a", "b", 50)]), sender="job")
    send(group, "pay out", transfer("out", "b", "a", 150), sender="job", is_pipelined=True)
    send(group, "other", batch("other"), sender="other job", is_pipelined=True)
    assert list(group.answers)[-1] == "other"
    bring_all(group)
    assert group.answers["pay out"].outcomes == bytes([TransferStatus.COMMITTED_OK])


def test_a_write_whose_id_moves_into_a_file_while_it_is_held_is_still_a_repeat(group):  # M3
    send(group, "first", batch("t0"))
    send(group, "second", batch("t8"), is_pipelined=True)
    send(group, "third", batch("t1", "t8"))
    fill_and_spill(group)
    bring_all(group)
    assert group.answers["second"].details[0].repeated
    assert [detail.repeated for detail in group.answers["third"].details.values()] == [True, True]


def test_a_pipelined_write_is_a_repeat_behind_a_late_write_even_after_new_files(group):  # M3
    send(group, "first", batch("t0"), deadline_ns=5)
    send(group, "second", batch("t8"), is_pipelined=True)
    fill_and_spill(group)
    group.now_ns = 5
    group.pass_ticks(N1, SWEEP_TICKS)
    bring_all(group)
    assert refusal(group, "first").reason == "OUTCOME_UNKNOWN"
    assert group.answers["second"].details[0].repeated


def test_a_conflict_is_found_in_a_leg_that_leaves_the_memory_during_the_lookup(group):  # K25
    first = transaction("tx", SPILLED)
    send(group, "first", SubmitTransactions([first]))
    group.spill()
    changed = attrs.evolve(first, legs=[*first.legs[1:], Leg(LegKind.TRANSFER, "a", "b", 2)])
    send(group, "again", SubmitTransactions([changed]))
    fill_and_spill(group)
    bring_all(group)
    [outcome] = group.answers["again"].outcomes
    assert (outcome.leg, outcome.differs) == (SPILLED, ("amount",))


def make_three_late(group):
    for number in range(3):
        send(group, f"try {number}", batch(*OLD), sender="job", deadline_ns=5)
    group.now_ns = 5
    group.pass_ticks(N1, SWEEP_TICKS)


@pytest.mark.parametrize("limit", ["ALL_LATE_WRITES_MAX", "ALL_LATE_BYTES_MAX"])
def test_late_writes_of_all_senders_are_limited(group, monkeypatch, limit):  # B1
    monkeypatch.setattr(held_writes, limit, 3)
    make_three_late(group)
    send(group, "old", batch("t0"), sender="till")
    send(group, "new", batch("n1"), sender="till")
    assert refusal(group, "old").reason == "OVERLOADED"
    assert isinstance(group.answers["new"], TransfersDone)


@pytest.mark.parametrize(("limit", "value"), [("LATE_WRITES_MAX", 3), ("LATE_WRITES_MAX", 1), ("LATE_BYTES_MAX", 1)])
def test_late_writes_keep_only_their_own_sender_out(group, monkeypatch, limit, value):  # B1
    monkeypatch.setattr(held_writes, limit, value)
    monkeypatch.setattr(group.replicas[N1], "_waiting_calls_max", 3)
    make_three_late(group)
    send(group, "try 3", batch(*OLD), sender="job")
    send(group, "other", batch("t0", "new"), sender="till")
    bring_all(group)
    assert refusal(group, "try 3").reason == "OVERLOADED"
    assert group.answers["other"].details[0].repeated
    send(group, "try 4", batch(*OLD), sender="job")
    bring_all(group)
    assert group.answers["try 4"].details[0].repeated


def test_a_write_keeps_its_place_after_its_deadline(group):  # K68
    send(group, "pay in", concatenate([batch(*OLD), transfer("in", "a", "b", 50)]), deadline_ns=5)
    group.now_ns = 5
    group.pass_ticks(N1, SWEEP_TICKS)
    send(group, "pay out", transfer("out", "b", "a", 150), is_pipelined=True)
    bring_all(group)
    assert refusal(group, "pay in").reason == "OUTCOME_UNKNOWN"
    assert group.answers["pay out"].outcomes == bytes([TransferStatus.COMMITTED_OK])


@pytest.mark.parametrize(
    ("interrupt", "reasons"),
    [
        (lambda group: group.elect(N2), ("NOT_LEADER", "NO_LEADER")),
        (lambda group: group.step(N1, RoomForWrites(refusals.overloaded())), ("OVERLOADED",)),
        (lambda group: group.replicas[N1].set_passive(is_passive=True), ("BACKUP_BEHIND",)),
    ],
)
def test_a_held_write_is_refused_when_its_node_takes_no_more_writes(group, interrupt, reasons):
    send(group, "job", batch("new", "t0"))
    interrupt(group)
    group.bring()
    assert refusal(group, "job").reason in reasons
    assert (group.replicas[N1].waiting_calls, group.replicas[N1].ledger.transfer_count) == (0, SPILLED + 1)


def test_a_leader_without_a_quorum_answers_no_repeat(group):  # R1
    group.cut = {N1}
    send(group, "again", batch("t0"))
    group.bring()
    assert "again" not in group.answers


def test_after_a_failed_lookup_the_log_gets_the_ids_that_are_left(group):
    send(group, "job", batch(*OLD))
    group.bring()
    group.fail()
    group.settle()
    assert logged_ids(group) == OLD[4:]
    group.bring()
    assert [detail.repeated for detail in group.answers["job"].details.values()] == [True] * SPILLED


def test_a_write_that_cannot_be_encoded_without_its_repeats_is_logged_whole(group, monkeypatch):
    monkeypatch.setattr(group.replicas[N1]._held, "_encode", lambda *_: refusals.overloaded())
    send(group, "job", batch("t0", "new"))
    bring_all(group)
    assert (logged_ids(group), list(group.answers["job"].details)) == (["t0", "new"], [0])


def test_a_bundle_with_many_old_ids_is_split_and_one_with_few_is_held(group):
    send(group, "many", batch(*OLD), is_bundle=True)
    for mark in ("few", "few again", "behind a queue"):
        send(group, mark, batch("t0", mark), is_bundle=True)
    bring_all(group)
    assert [refusal(group, mark).retryable for mark in ("many", "behind a queue")] == [False, False]
    assert group.answers["few"].details[0].repeated


def test_held_writes_are_limited_in_bytes(group, monkeypatch):  # B1
    monkeypatch.setattr(held_writes, "HELD_BYTES_MAX", SPILLED * held_writes.PAYMENT_BYTES)
    send(group, "first", batch(*OLD))
    send(group, "second", batch(*OLD))
    assert refusal(group, "second").reason == "OVERLOADED"
    assert isinstance(group.submit("till"), TransfersDone)


def test_held_writes_count_as_waiting_calls():  # B1
    group = with_history(N1, looks_up=True, waiting_calls_max=3)
    for tx_id in OLD[:4]:
        send(group, f"{tx_id} again", batch(tx_id))
    assert refusal(group, "t3 again").reason == "OVERLOADED"


def test_an_entry_reads_the_rows_again_that_there_was_no_room_to_keep(group, monkeypatch):  # B1
    monkeypatch.setattr(held_writes, "ROWS_KEPT_MAX", 1)
    send(group, "refunds", concatenate([refund("r0", "t0"), refund("r1", "t1")]))
    group.bring()
    assert group.replicas[N1].awaited_rows.ids == ("t0", "t1")
    group.bring()
    assert group.answers["refunds"].outcomes == bytes([TransferStatus.COMMITTED_OK] * 2)
