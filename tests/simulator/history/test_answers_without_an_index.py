"""What one answer said, a later one may not take back, whether they name log indexes or not."""

import random

import pytest

from bankd.simulator.history.linearizability import Verdict, search
from bankd.simulator.history.records import OutcomeFound
from bankd.simulator.history.witness import check
from tests.simulator.history.concurrent_clients import Workload, concurrent_history
from tests.simulator.history.table import OK, SHORT, Table, without_indexes


def paid() -> Table:
    """a pays 30 to b, and the client has the answer."""
    return Table().open("a", 100, 1, request_id="r1").open("b", 0, 2, request_id="r2").move("t1", "a", "b", 30, OK, 3)


FIRST = len(paid().records)
CONTRADICTIONS = {
    "payment taken back": paid().outcome("t1", None, 4),
    "account taken back": paid().balance("b", None, 4),
    "account taken back after a read": paid().balance("b", 30, 4).balance("b", None, 4),
    "another outcome": paid().move("t1", "a", "b", 30, SHORT, 5, decided=3),
    "balance from before": paid().balance("a", 100, 4),
    "same opening refused": paid().open("a", 100, 4, success=False, request_id="r1"),
}


@pytest.mark.parametrize("contradiction", CONTRADICTIONS)
@pytest.mark.parametrize("indexed", ["all", "the first answers", "the last answers", "none"])
def test_answer_that_contradicts_an_earlier_one_is_found(contradiction: str, indexed: str) -> None:
    records = CONTRADICTIONS[contradiction].records
    first, last = records[:FIRST], records[FIRST:]
    if indexed in ("the last answers", "none"):
        first = [without_indexes(record) for record in first]
    if indexed in ("the first answers", "none"):
        last = [without_indexes(record) for record in last]
    assert check([*first, *last]) != []
    assert search([*first, *last]).verdict is Verdict.VIOLATED


def test_read_that_overlaps_the_answer_may_miss_it() -> None:
    table = paid()
    table.move("t2", "a", "b", 30, OK, 4, times=(100, 200))
    table.outcome("t2", None, 3, times=(150, 300))
    table.balance("a", 70, 3, times=(150, 300))
    assert check([without_indexes(record) for record in table.records]) == []


def test_balance_may_hold_a_payment_of_unknown_outcome_and_no_other_sum() -> None:
    for balance, right in ((70, True), (65, True), (66, False)):
        table = paid().lost("t2", "a", "b", 5).balance("a", balance, 4)
        records = [*table.records[:-1], without_indexes(table.records[-1])]
        assert (check(records) == []) is right


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_right_history_is_right_whichever_answers_name_their_index(seed: int) -> None:
    chance = random.Random(seed)
    records = [
        without_indexes(record) if chance.random() < 0.5 and not isinstance(record.result, OutcomeFound) else record
        for record in concurrent_history(seed, 200, Workload(unknown=0.1))
    ]
    assert check(records) == []
