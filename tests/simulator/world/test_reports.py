"""Turnovers and searches: what the reference bank works out, and that the checkers notice a wrong answer."""

import attrs
import pytest

from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.queries import AccountGroup, Boundary, GetTurnover
from bankd.core.ledger.reads import conditions
from bankd.simulator.reference.turnover import turnover
from bankd.simulator.world.checkers import Checkers
from bankd.simulator.world.checkers.state.history_files import HistoryFiles
from bankd.simulator.world.cluster import run
from bankd.simulator.world.plans.text import loads
from bankd.storage.replica import history_reads, spilled_payments
from bankd.types import OPENING_ACCOUNT, Reason
from tests.simulator.world.helpers import row

ACCOUNTS = [
    AccountRecord(OPENING_ACCOUNT, 0, 0, 0, 0),
    AccountRecord("ann", 0, 100, 1, 1),
    AccountRecord("shop", 0, 0, 1, 1),
]
ROWS = [
    attrs.evolve(row("early", "ann", "shop", 1), time_ns=9),
    attrs.evolve(row("first", "ann", "shop", 2), time_ns=10),
    attrs.evolve(row("refused", "ann", "shop", 999, Reason.INSUFFICIENT_FUNDS), time_ns=11),
    attrs.evolve(row("dated back", "ann", "shop", 4, value_date="2026-11-29"), time_ns=15),
    attrs.evolve(row("late", "ann", "shop", 8, value_date="2026-11-30"), time_ns=20),
]
PERIOD = GetTurnover(Boundary(10, "2026-11-30"), Boundary(20, "2026-12-02"))


@pytest.mark.parametrize(("by_value_date", "figures"), [(False, (99, 6, 2, 93)), (True, (95, 10, 2, 85))])
def test_the_reference_bank_counts_a_payment_by_its_time_or_by_its_value_date(by_value_date, figures):
    [ann] = turnover(attrs.evolve(PERIOD, prefix="a", by_value_date=by_value_date), ACCOUNTS, ROWS).lines
    assert (ann.opening_balance, ann.debits, ann.count, ann.closing_balance) == figures


def test_the_reference_bank_splits_the_changes_of_groups():
    groups = (AccountGroup("all", ("*",)), AccountGroup("sellers", ("s*",)))
    query = attrs.evolve(PERIOD, groups=groups, splits=(Boundary(15, "2026-12-01"),))
    lines = turnover(query, ACCOUNTS, ROWS).lines
    assert {line.name: (line.accounts, line.changes) for line in lines} == {
        "all": (2, (-2, -4)),
        "sellers": (1, (2, 4)),
    }


WITH_FILES = """
seed 1
nodes n1 n2 n3
clients 1
safety 1.5s
product heartbeat=50ms election_timeout=200ms snapshot_every=3
limits history_file_rows=4
at 0.5s client 0 open ann 100 r1
at 0.5s client 0 open shop 0 r2
""" + "".join(f"at 0.5s client 0 move t{amount} ann shop {amount}\n" for amount in range(1, 11))


def violation_with(*lines):
    plan = loads(WITH_FILES + "\n".join(lines))
    return run(plan, checkers=Checkers(plan)).violation


@pytest.mark.slow
def test_a_turnover_that_leaves_out_history_files_is_a_violation(monkeypatch):
    assert violation_with() is None
    monkeypatch.setattr(spilled_payments, "_payments", lambda blocks, wanted, stop: None)
    assert violation_with().invariant == "K51"


@pytest.mark.slow
def test_a_search_that_ignores_its_largest_amount_is_a_violation(monkeypatch):
    selected = conditions.matching_payments

    def matching_payments(query, ids, payments):
        return selected(attrs.evolve(query, amount_max=None), ids, payments)

    monkeypatch.setattr(history_reads, "matching_payments", matching_payments)
    assert violation_with().invariant == "K47"


@pytest.mark.slow
def test_a_second_start_from_one_snapshot_must_know_the_ids_in_its_files(monkeypatch):
    """The checkers compare the state of a snapshot only once."""
    starts = ("at 1s for 10ms crash n1", "at 1.3s for 10ms crash n1")
    assert violation_with(*starts) is None
    check_ids = HistoryFiles.check_ids

    def check_without_index(history, node, ledger):
        monkeypatch.setattr(type(ledger.spilled.ids), "in_doubt", lambda index, ids: ())
        check_ids(history, node, ledger)

    monkeypatch.setattr(HistoryFiles, "check_ids", check_without_index)
    assert "does not know that its history files have t1" in violation_with(*starts).text
