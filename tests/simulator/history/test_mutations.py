"""Correct histories with one wrong answer each, which the checkers must find."""

import random
from collections.abc import Callable

import attrs
import pytest

from bankd.simulator.history.linearizability import Verdict, search
from bankd.simulator.history.records import BalanceFound, Moved, NotFound, OutcomeFound, Record
from bankd.types import AtLeast, Bounded, LogIndex, Stale
from tests.simulator.history.concurrent_clients import Workload, concurrent_history
from tests.simulator.history.model import Shape, history
from tests.simulator.history.table import (
    CONFLICT,
    INVALID_ACCOUNT,
    OK,
    SHORT,
    Table,
    assert_found_by_both,
    assert_found_by_the_witness_alone,
    assert_right,
    found,
    usual,
    without_indexes,
)


def test_the_usual_history_is_right_in_any_order_of_its_records() -> None:
    records = usual().records
    assert_right(records)
    random.Random(1).shuffle(records)
    assert_right(records)


def test_stale_read_is_right_where_it_was_asked_for() -> None:
    assert_right(usual().balance("a", 70, 3, mode=Stale()).records)


# After the usual history a has 0 and b 100; t1 paid 30 at index 3, t4 70 at index 11, and t2 was refused.
WRONG = {
    "stale read": usual().balance("a", 70, 3),
    "lost write": usual().balance("b", 30, 12),
    "lost id": usual().outcome("t4", None, 12),
    "payment applied twice": usual()
    .move("t5", "b", "a", 40, OK, 12)
    .move("t5", "b", "a", 40, OK, 13, decided=12)
    .balance("a", 80, 13),
    "overdraft": usual().move("t5", "a", "b", 1, OK, 12),
    "refused though funded": usual().move("t5", "b", "a", 99, SHORT, 12, available=98),
    "answers exchanged": usual().move("t5", "b", "a", 150, OK, 12).move("t6", "b", "a", 1, SHORT, 13, available=100),
    "transfer that no client sent": usual().outcome("t7", ("b", "a", 5, OK, 12), 12),
    "money that no client moved": usual().balance("a", 5, 12).balance("b", 95, 12),
    "wrong status": usual().outcome("t2", ("b", "a", 50, OK, 4), 12),
    "balance off by one": usual().balance("b", 99, 12),
    "answer for another id": usual().outcome("t2", ("a", "b", 30, OK, 3), 12),
    "payment seen before it was called": usual()
    .balance("a", 10, 12, times=(200, 205))
    .move("t5", "b", "a", 10, OK, 12, times=(210, 215)),
    "refused id paid later": usual()
    .move("t5", "a", "b", 10, SHORT, 12, available=0)
    .move("t6", "b", "a", 50, OK, 13)
    .move("t5", "a", "b", 10, OK, 14),
    "opened twice": usual().open("c", 7, 12).open("c", 7, 13),
    "opening paid twice": usual().balance("@opening", -200, 12),
    "payment that left one account and reached none": usual()
    .move("t5", "b", "a", 10, OK, 12)
    .balance("b", 90, 12)
    .balance("a", 0, 12),
    "conflict that names the wrong fields": usual().move("t1", "a", "b", 31, CONFLICT, 12, decided=3, differs=["to"]),
    "conflict without a difference": usual().move("t1", "a", "b", 30, CONFLICT, 12, decided=3, differs=["amount"]),
    "id paid again with other fields": usual().move("t1", "b", "a", 1, OK, 12),
    "account that disappears": usual().balance("a", None, 12),
    "account said to be missing": usual().move("t5", "b", "a", 1, INVALID_ACCOUNT, 12),
    "wrong balance in a refusal": usual().move("t5", "b", "a", 500, SHORT, 12, available=99),
    "rows of a batch in another order": usual().batch([("t5", "a", "b", 10), ("t6", "b", "a", 10)], [OK, OK], 12),
}
WRONG_BY_INDEX = {
    "outcome as of an index before its decision": usual().outcome("t4", ("a", "b", 70, OK, 11), 10, mode=Stale()),
    "decided after the entry that carried it": usual().move("t1", "a", "b", 30, OK, 12, decided=13),
    "index used again by a later call": usual().move("t5", "b", "a", 1, OK, 11),
    "entry with a call made after its answer": Table().open("a", 5, 1).open("b", 5, 1),
    "index that runs backwards": usual().move("t5", "b", "a", 1, OK, 10).balance("b", 99, 12),
    "id decided at two indexes": usual().move("t1", "a", "b", 30, OK, 12, decided=4),
    "read older than its AtLeast": usual().balance("a", 70, 3, mode=AtLeast(LogIndex(4))),
    "wrong balance in a stale read": usual().balance("a", 71, 3, mode=Stale()),
    "stale read of the future": usual()
    .balance("b", 100, 12, mode=Stale(), times=(200, 201))
    .move("t5", "b", "a", 1, OK, 12, times=(210, 215)),
}


@pytest.mark.parametrize("fault", WRONG)
def test_wrong_answer_is_found(fault: str) -> None:
    assert_found_by_both(WRONG[fault].records)


@pytest.mark.parametrize("fault", WRONG_BY_INDEX)
def test_answer_that_only_its_index_shows_to_be_wrong_is_found(fault: str) -> None:
    assert_found_by_the_witness_alone(WRONG_BY_INDEX[fault].records)


def test_transfer_that_no_client_sent_breaks_its_own_promise() -> None:
    assert "M3" in found(WRONG["transfer that no client sent"].records)


@pytest.mark.parametrize(("max_age_ms", "right"), [(1, False), (3, True)])
def test_read_that_is_older_than_its_bound_is_found(max_age_ms: int, right: bool) -> None:
    table = Table().open("a", 5, 1).open("b", 5, 2, times=(100, 1_000_000))
    table.balance("b", None, 1, mode=Bounded(max_age_ms), times=(3_000_000, 3_000_100))
    (assert_right if right else assert_found_by_the_witness_alone)(table.records)


# The same faults, put into long histories with unknown outcomes at places drawn by chance


def off_by_one(record: Record) -> Record | None:
    if not isinstance(record.result, BalanceFound):
        return None
    return attrs.evolve(record, result=BalanceFound(record.result.balance + 1))


def forgotten(record: Record) -> Record | None:
    return attrs.evolve(record, result=NotFound()) if isinstance(record.result, OutcomeFound) else None


def accepted(record: Record) -> Record | None:
    if not isinstance(record.result, Moved) or record.result.statuses != bytes([SHORT]):
        return None
    return attrs.evolve(record, result=attrs.evolve(record.result, statuses=bytes([OK]), available={}))


def far_ahead(record: Record) -> Record | None:
    return (
        attrs.evolve(record, index=LogIndex(record.index + 50))
        if isinstance(record.result, Moved) and record.index
        else None
    )


@pytest.mark.seeds
@pytest.mark.parametrize("spoil", [off_by_one, forgotten, accepted, far_ahead])
def test_one_wrong_answer_in_a_long_history_is_found(spoil: Callable[[Record], Record | None]) -> None:
    records = history(7, 1_000, Shape(lost=0.005, amount_max=60))
    spoilt = [(number, wrong) for number, record in enumerate(records) if (wrong := spoil(record)) is not None]
    for number, wrong in random.Random(3).sample(spoilt, 20):
        assert found([*records[:number], wrong, *records[number + 1 :]]) != []


@pytest.mark.slow
@pytest.mark.parametrize("clients", [2, pytest.param(8, marks=pytest.mark.seeds)])
def test_balance_that_no_writes_add_up_to_is_found_without_indexes_however_many_clients_call(clients: int) -> None:
    records = [
        without_indexes(record) for record in concurrent_history(0, 1_000, Workload(clients=clients, unknown=0.0))
    ]
    reads = [number for number, record in enumerate(records) if isinstance(record.result, BalanceFound)]
    for number in random.Random(1).sample(reads, 5):
        wrong = attrs.evolve(records[number], result=BalanceFound(100_000))
        assert search([*records[:number], wrong, *records[number + 1 :]], work_max=50_000).verdict is Verdict.VIOLATED
