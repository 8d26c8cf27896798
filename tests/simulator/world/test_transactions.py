"""Transactions in simulated clusters: what plans can do with them, and what the checkers notice."""

import attrs
import pytest

from bankd.core.ledger.commands import AccountRecord
from bankd.simulator.history.records import Conflict, Transact, Transacted
from bankd.simulator.world.checkers import Checkers, Violation
from bankd.simulator.world.checkers.records import ClusterRecord
from bankd.simulator.world.checkers.state.invariants import check_invariants
from bankd.simulator.world.cluster import run
from bankd.simulator.world.draw.transactions import draw_transactions
from bankd.simulator.world.plans.plan import Operation, Submit
from bankd.simulator.world.plans.shrink import Shrinking
from bankd.simulator.world.plans.text import loads
from bankd.simulator.world.random import Stream
from bankd.types import CURRENCIES_MAX, Currency, Reason
from tests.core.ledger.legs import check, currency, pay, transaction
from tests.simulator.world.clusters import N1, S, noted, run_checked
from tests.simulator.world.helpers import alone, row

CHECKOUT = "tx order transfer ann shop 7 transfer ann fees 1 transfer ann tax 2"
UPGRADE = f"""
seed 7
nodes n1 n2 n3
clients 1
safety 6s
product heartbeat=50ms election_timeout=200ms snapshot_every=3
limits history_file_rows=3
at 0.5s client 0 open ann 100 r1
at 0.5s client 0 open shop 0 r2
at 0.5s client 0 move old ann shop 5 memo=rent
at 1s for 10ms upgrade n1
at 1.5s for 10ms upgrade n2
at 2s for 10ms upgrade n3
at 2s for 2s raise-version
at 4s client 0 submit caller=till tx setup open fees open tax {CHECKOUT}
at 4s client 0 submit tx old memo=rent transfer ann shop 5 tx back transfer shop ann 7 reverses=order\\{{23}}1
at 4s client 0 submit tx refused transfer ann shop 1 open bob check ann balance_max=0
at 4s client 0 submit tx invalid transfer ann shop 1 sweep
at 5s for 100ms crash n2 power
at 5.5s client 0 submit {CHECKOUT} tx order transfer ann shop 7
at 5.5s client 0 ask transaction linearizable tx_id=order
"""


def results(history):
    """The last answer for each call with transactions, by their ids and their numbers of legs."""
    answered = [record for record in history if isinstance(record.operation, Transact) and record.result]
    return {(record.operation.tx_id, len(record.operation.legs)): record.result for record in answered}


@pytest.mark.slow
def test_transactions_work_after_an_upgrade_also_where_history_files_cut_them():
    cluster, _ = noted(loads(UPGRADE), is_checked=True)
    answers = results(cluster.recorder.history)
    assert {key: getattr(result, "reason", None) for key, result in answers.items()} == {
        ("setup", 2): Reason.OK,
        ("order", 3): Reason.OK,
        ("old", 1): Reason.OK,
        ("back", 1): Reason.OK,
        ("refused", 3): Reason.CHECK_FAILED,
        ("invalid", 1): "LEG_INVALID",
        ("order", 1): None,
    }
    assert type(answers["order", 1]) is Conflict
    assert all(node.process.replica.ledger.spilled.rows >= 9 for node in cluster.nodes.values())  # "order" has 4 to 7


@pytest.mark.seeds
def test_the_ledger_and_the_checkers_agree_on_the_last_currency():
    codes = [currency(f"C{number}", 0) for number in range(CURRENCIES_MAX)]
    calls = [Submit((transaction(f"t{count}", *codes[:count]),)) for count in (CURRENCIES_MAX, CURRENCIES_MAX - 1)]
    answers = results(run_checked(alone(*(Operation(3 * S, 0, call) for call in calls))).history)
    assert [(one.reason, one.leg) for one in answers.values()] == [(Reason.TOO_MANY_CURRENCIES, 1000), (Reason.OK, 0)]


@pytest.mark.seeds
def test_the_calls_that_one_seed_draws_meet_almost_every_rule():
    clients, operations = draw_transactions(Stream(1, "calls"), 5 * S, (), None)
    plan = alone(*operations, clients=clients)
    checkers = Checkers(plan)
    assert run(plan, checkers=checkers).violation is None
    met = {row.record.reason for row in checkers._bank.rows.values()}
    of_transactions = {reason for reason in Reason if 0 < reason.number < Reason.HOLD_NOT_OPEN.number}
    assert met >= of_transactions - {Reason.LIMIT_EXCEEDED, Reason.TOO_MANY_CURRENCIES, Reason.TOO_MANY_LABELS}


def test_a_run_has_no_history_if_a_caller_manages_only_some_accounts():
    call = Submit((transaction("t", check("ann", balance_min=0)),), "ann")
    [answer] = results(run_checked(alone(Operation(3 * S, 0, call))).history).values()
    assert answer == Transacted(Reason.INVALID_ACCOUNT, answer.decided, leg=1)
    assert run_checked(alone(Operation(3 * S, 0, attrs.evolve(call, unforced=frozenset({"bob"}))))).history == []


def test_shrinking_leaves_the_one_leg_that_matters():
    needed = pay("a", "b", 1, force=True, memo="x")
    transactions = (transaction("t1", pay("a", "b", 2)), transaction("t2", check("a", balance_min=0), needed, memo="y"))

    def is_forced(plan):
        sent = [one for operation in plan.operations for one in operation.request.transactions]
        return any("force" in leg.values for one in sent for leg in one.legs)

    search = Shrinking(alone(Operation(0, 0, Submit(transactions, "ann", frozenset({"a"})))), is_forced)
    search.run()
    assert search.best.operations[0].request == Submit((transaction("t2", pay("a", "b", 1, force=True)),))


HEADER = row("t", kind="transaction", legs=2)
BROKEN = [
    ("M2", [row("t", "a", "b", 11)]),
    ("M2", [row("u", "b", kind="update", ceiling=14), row("t", "a", "b", 5)]),
    ("M5", [HEADER, row("t#1", "a", "b", 1)]),
    ("M5", [HEADER, row("t#1", "a", "b", 1), row("t#2", "a", "b", 1, index=3)]),
    ("M5", [HEADER, row("t#1", "a", "b", 1), row("t#2", "a", "b", 99, Reason.INSUFFICIENT_FUNDS)]),
    ("M6", [row("t", "a", "yen", 1)]),
    ("M6", [row("t", "a", "nobody", 1)]),
    ("M7", [row("u", "a", kind="update", state="closed")]),
    ("M7", [row("u", "a", kind="update", state="no-debits"), row("t", "a", "b", 1)]),
    ("M7", [row("u", "c", kind="open", state="closed"), row("t", "a", "c", 1, force=True)]),
]


@pytest.mark.parametrize(("invariant", "rows"), BROKEN)
def test_a_history_that_breaks_an_invariant_is_found_without_the_reference_bank(invariant, rows):
    opened = [AccountRecord(name, balance, balance, 1, 0) for name, balance in (("a", 10), ("b", 10), ("c", 0))]
    opened.append(AccountRecord("yen", 0, 0, 1, 0, Currency("JPY", 0)))
    with pytest.raises(Violation) as found:
        check_invariants(ClusterRecord(alone()).nodes[N1], opened, rows, created={"a", "b"})
    assert found.value.invariant == invariant
