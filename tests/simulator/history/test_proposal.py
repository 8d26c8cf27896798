"""Histories of many clients on few accounts, with writes of unknown outcome, are decided from what later
answers show.
"""

import gzip
from pathlib import Path

import attrs
import pytest

from bankd.simulator.history.calls import components_of
from bankd.simulator.history.effects import effects_of
from bankd.simulator.history.json_lines import read_history
from bankd.simulator.history.linearizability import EASY_WORK, Verdict, search
from bankd.simulator.history.proposal import gives_the_answers, has_order
from bankd.simulator.history.records import Balance, BalanceFound, Move, Moved, NotFound, OutcomeOf, Record
from bankd.simulator.history.unknown import Unknown
from bankd.types import LINEARIZABLE, AccountId, TxId
from tests.simulator.history.concurrent_clients import Workload, concurrent_history
from tests.simulator.history.table import OK, Table, without_indexes

RECORDINGS = sorted(Path(__file__).parent.glob("recordings/*.jsonl.gz"))
STEPS_MAX = 100_000  # a tenth of what the search may take


@pytest.mark.seeds
@pytest.mark.parametrize("indexed", [True, False], ids=["with log indexes", "without"])
@pytest.mark.parametrize("file", RECORDINGS, ids=lambda file: file.name.split(".")[0])
def test_recording_of_real_nodes_whose_leader_was_killed_is_decided(file: Path, indexed: bool) -> None:
    if "slow-start" in file.name and not indexed:
        pytest.skip("not decided: some 80 writes of unknown outcome in the first two seconds")
    with gzip.open(file) as lines:
        records = list(read_history(lines, file.name))
    records = records if indexed else list(map(without_indexes, records))
    assert search(records, work_max=STEPS_MAX).verdict is Verdict.LINEARIZABLE


def test_log_indexes_decide_concurrent_batches_whose_order_no_balance_shows() -> None:
    [file] = [file for file in RECORDINGS if "batches" in file.name]
    with gzip.open(file) as lines:
        records = list(read_history(lines, file.name))
    assert search(records, work_max=EASY_WORK).verdict is Verdict.LINEARIZABLE


@pytest.mark.seeds
@pytest.mark.parametrize("resolved", [0.9, 0.0], ids=["mostly asked for later", "never asked for"])
@pytest.mark.parametrize("clients", [5, 10, 30])
def test_history_of_many_clients_is_decided(clients: int, resolved: float) -> None:
    records = concurrent_history(0, 400, Workload(clients=clients, unknown=0.1, resolved=resolved))
    assert search(records).verdict is Verdict.LINEARIZABLE


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_history_that_names_no_index_is_decided(seed: int) -> None:
    records = [without_indexes(record) for record in concurrent_history(seed, 400, Workload(clients=8, unknown=0.1))]
    assert search(records).verdict is Verdict.LINEARIZABLE


@pytest.mark.nightly
@pytest.mark.seeds
@pytest.mark.parametrize(("clients", "seed"), [(10, 0), (20, 0), (20, 1)])
def test_history_is_decided_whose_writes_were_lost_in_bursts(clients: int, seed: int) -> None:
    """As with each leader that is killed: some of them took effect, together, and few are asked for later."""
    records = concurrent_history(seed, 800, Workload(clients=clients, outage=0.1, unknown=0.02, resolved=0.3))
    assert search(records).verdict is Verdict.LINEARIZABLE


@pytest.mark.seeds
@pytest.mark.parametrize("clients", [10, 30])
def test_history_is_decided_in_which_every_fifth_answer_was_lost(clients: int) -> None:
    assert (
        search(concurrent_history(0, 1_000, Workload(clients=clients, unknown=0.2)), work_max=400_000).verdict
        is Verdict.LINEARIZABLE
    )


def test_writes_are_settled_by_the_accounts_that_were_read_after_them() -> None:
    """`b` and `c` are not read again, so their sums are unknown and exclude no write."""
    table = Table()
    for at, account in enumerate("abcd", 1):
        table.open(account, 100, at)
    table.lost("t1", "a", "b", 5)
    table.lost("t2", "a", "c", 7)
    table.lost("t3", "a", "d", 30)
    table.balance("a", 88, 7)
    ((component,), _) = components_of(table.records)
    effects = effects_of(component)
    kept = next(Unknown.of(effects).guesses(100))
    assert [effect.keys for effect in kept if isinstance(effect.call.operation, Move)] == [
        (("transfer", "t1"),),
        (("transfer", "t2"),),
    ]


def test_money_that_is_spent_immediately_may_come_from_another_transfer_in_progress() -> None:
    """`b` can pay 167 only after `c` has paid 123, which the balance that was read does not show."""
    table = Table()
    for at, (account, balance) in enumerate({"a": 31, "b": 143, "c": 1_000}.items(), 1):
        table.open(account, balance, at)
    table.move("t1", "a", "c", 146, OK, None, times=(100, 201))
    table.move("t2", "a", "c", 40, OK, None, times=(100, 202))
    table.move("t3", "b", "a", 167, OK, None, times=(100, 203))
    table.move("t4", "c", "b", 123, OK, None, times=(100, 204))
    table.balance("a", 12, 8, times=(100, 200))
    ((component,), _) = components_of([without_indexes(record) for record in table.records])
    assert has_order(component, 10_000)


def test_wrong_indexes_do_not_mislead_the_search() -> None:
    """They are hints for the order in which to try, no more."""
    records = concurrent_history(1, 100, Workload(clients=3, unknown=0.05))
    shifted = [
        record if record.index is None else attrs.evolve(record, index=10_000 - record.index) for record in records
    ]
    assert search(shifted).verdict is Verdict.LINEARIZABLE


@pytest.mark.slow
def test_impossible_balance_among_unknown_outcomes_is_never_taken_for_right() -> None:
    for seed in range(5):
        records = concurrent_history(seed, 60, Workload(clients=3, unknown=0.1))
        places = [place for place, record in enumerate(records) if isinstance(record.result, BalanceFound)]
        records[places[-1]] = attrs.evolve(records[places[-1]], result=BalanceFound(10**9))
        assert search(records, work_max=20_000).verdict is not Verdict.LINEARIZABLE


def test_order_is_accepted_only_if_a_bank_answers_so_and_real_time_allows_it() -> None:
    def component_of(records: list[Record]):  # type: ignore[no-untyped-def]
        ((component,), _) = components_of(records)
        return component

    table = Table()
    table.open("a", 10, 1)
    table.open("b", 0, 2)
    table.move("t1", "a", "b", 10, OK, 3)
    table.move("t2", "b", "a", 10, OK, 4)
    component = component_of(table.records)
    first, second, third, fourth = component.calls
    assert gives_the_answers([first, second, third, fourth], component)
    assert not gives_the_answers([first, second, fourth, third], component)  # b has nothing yet
    assert not gives_the_answers([second, first, third, fourth], component)  # a had been opened before b was called
    assert not gives_the_answers([first, second, third], component)  # an answered call is missing


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize("operation", [OutcomeOf(TxId("t0-0"), LINEARIZABLE), Balance(AccountId("a1"), LINEARIZABLE)])
def test_answer_that_takes_back_another_is_found_in_a_history_of_any_size(operation: OutcomeOf | Balance) -> None:
    records = concurrent_history(0, 1_000, Workload(clients=30, unknown=0.2, reads=0.1, resolved=0.0))
    paid = Move((TxId("t0-0"),), (AccountId("a0"),), (AccountId("a1"),), (1,))
    records = [
        record for record in records if not isinstance(record.operation, Move) or record.operation.tx_ids != paid.tx_ids
    ]
    records.append(Record(0, paid, 10**15, 10**15 + 1, Moved(bytes([OK]))))
    records.append(Record(0, operation, 10**15 + 2, 10**15 + 3, NotFound()))
    searched = search(records)
    assert searched.verdict is Verdict.VIOLATED
    assert searched.records[-1] == len(records) - 1
