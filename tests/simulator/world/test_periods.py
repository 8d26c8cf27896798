"""Closed periods in simulated clusters: what plans can do with them, and what the checkers notice."""

import pytest

from bankd.core.ledger import rules as ledger_rules
from bankd.core.ledger.state.periods import Periods
from bankd.simulator.reference import rules
from bankd.simulator.world.draw.periods import FIRST_SEED, has_periods
from bankd.simulator.world.draw.plan import draw
from bankd.simulator.world.plans.text import dumps, loads
from bankd.types import LegKind, Reason
from tests.simulator.world.clusters import S
from tests.simulator.world.helpers import THREE, history_of, violation_in

# The wall clocks begin late on 14 November 2023.
UPGRADE = (
    THREE
    + """
at 1.5s for 10ms upgrade n1
at 3s for 10ms upgrade n2
at 3.5s for 10ms upgrade n3
at 3.5s for 2s raise-version
at 5s client 0 submit tx before transfer ann shop 1 value_date=2023-11-13 tx today close_period 2023-11-14
at 5s client 0 submit tx close close_period 2023-11-13 tx after value_date=2023-11-13 transfer ann shop 1
at 5.2s for 100ms crash n2 power
at 5.8s client 0 ask periods linearizable
"""
)
ALONE = """
seed 7
nodes n1
clients 1
safety 3s
at 2s client 0 submit tx setup open ann floor=-9 open shop tx close close_period {}
at 2.5s client 0 submit tx late transfer ann shop 1 {}
"""


@pytest.mark.slow
def test_a_period_is_closed_after_an_upgrade_and_then_refuses_value_dates():
    assert [(one.tx_id, one.reason) for one in history_of(loads(UPGRADE))] == [
        ("before", Reason.OK),
        ("today", Reason.PERIOD_NOT_OVER),
        ("close", Reason.OK),
        ("after", Reason.PERIOD_CLOSED),
    ]


@pytest.mark.parametrize("order", ["time", "value date"])
def test_a_statement_that_changes_is_noticed_also_if_the_reference_bank_shares_the_mistake(monkeypatch, order):
    if order == "time":
        text = ALONE.format("2023-11-14", "")
        monkeypatch.setattr(ledger_rules, "ended_everywhere_ns", lambda day: 0)
        monkeypatch.setattr(rules, "day_over_ns", lambda day: 0)
    else:
        text = ALONE.format("2023-11-13", "value_date=2023-11-13")
        monkeypatch.setattr(Periods, "last_day", "")
        monkeypatch.setattr(rules.Books, "_is_closed", lambda self, day: False)
    violation = violation_in(text)
    assert (violation.invariant, f"by {order} have" in violation.text) == ("K46", True)
    monkeypatch.undo()
    assert violation_in(text) is None


def test_older_seeds_close_no_periods():
    assert not any(map(has_periods, range(FIRST_SEED - 200, FIRST_SEED)))


@pytest.mark.seeds
def test_drawn_runs_meet_every_outcome_of_a_closing_and_can_be_kept_as_text():
    plans = [draw(seed, safety_ns=5 * S) for seed in (FIRST_SEED + 19, FIRST_SEED + 87)]
    assert [loads(dumps(plan)) for plan in plans] == plans
    met = {(one.kind, one.reason) for plan in plans for one in history_of(plan)}
    closings = {reason for kind, reason in met if kind is LegKind.CLOSE_PERIOD}
    assert closings == {Reason.OK, Reason.PERIOD_NOT_OVER, Reason.PERIOD_CLOSED, Reason.OTHER_LEG_REFUSED}
    assert (LegKind.TRANSFER, Reason.PERIOD_CLOSED) in met
