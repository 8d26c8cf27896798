"""Chains and credit that ends in simulated clusters: what plans can do with them, and what the checkers notice."""

import attrs
import pytest

from bankd.core.ledger.commands import AccountRecord
from bankd.simulator.world.checkers import Violation
from bankd.simulator.world.checkers.records import ClusterRecord
from bankd.simulator.world.checkers.state.invariants import check_invariants
from bankd.simulator.world.clocks import EPOCH_NS
from bankd.simulator.world.draw.plan import draw
from bankd.simulator.world.draw.spending import FIRST_SEED, has_spending
from bankd.simulator.world.plans.text import dumps, loads
from bankd.types import LegKind, Reason
from tests.simulator.world.clusters import N1, S
from tests.simulator.world.helpers import THREE, alone, history_of, row

CHAIN = "transfer ann shop 7 up_to transfer bob shop 7 continues"
UPGRADE = (
    THREE
    + f"""
at 1s client 0 open bob 10 r3
at 1.5s for 10ms upgrade n2
at 3s for 10ms upgrade n1
at 3.5s for 10ms upgrade n3
at 3.5s for 2s raise-version
at 5s client 0 submit tx end update ann spend_until={EPOCH_NS + 5_500_000_000} tx before {CHAIN}
at 5.2s for 100ms crash n2 power
at 5.8s client 0 submit tx after {CHAIN} tx before {CHAIN} tx alone transfer ann shop 1
at 5.8s client 0 ask account linearizable account=ann
"""
)


@pytest.mark.slow
def test_a_chain_passes_over_credit_that_has_ended():
    assert [(one.tx_id, one.amount, one.reason) for one in history_of(loads(UPGRADE)) if one.target] == [
        ("before#1", 7, Reason.OK),
        ("before#2", 0, Reason.OK),
        ("after#1", 0, Reason.OK),
        ("after#2", 7, Reason.OK),
        ("alone", 1, Reason.ACCOUNT_EXPIRED),
    ]


def chain(asked, first, second):
    return [row("t#1", "a", "c", first, up_to=True, asked=asked), row("t#2", "b", "c", second, continues=True)]


END = row("u", "a", kind="update", spend_until=S)
BROKEN = [
    ("K53", chain(12, 10, 3)),
    ("K53", chain(12, 10, 1)),
    ("K53", chain(12, 9, 3)),
    ("K54", [END, attrs.evolve(row("t", "a", "b", 1), time_ns=S)]),
    ("K54", [END, attrs.evolve(row("h", "a", "b", kind="hold", held=1), time_ns=S)]),
]


@pytest.mark.parametrize(("invariant", "rows"), BROKEN)
def test_a_history_that_breaks_a_rule_is_found_without_the_reference_bank(invariant, rows):
    opened = [AccountRecord(name, 10, 10, 1, 0) for name in "abc"]
    with pytest.raises(Violation) as found:
        check_invariants(ClusterRecord(alone()).nodes[N1], opened, rows, created={"a", "b", "c"})
    assert found.value.invariant == invariant


def test_older_seeds_draw_no_chains():
    assert not any(map(has_spending, range(FIRST_SEED - 200, FIRST_SEED)))


@pytest.mark.nightly
@pytest.mark.seeds
def test_a_drawn_run_meets_the_outcomes_of_chains_and_ends_and_can_be_kept_as_text():
    plan = draw(FIRST_SEED + 68, safety_ns=5 * S)
    assert loads(dumps(plan)) == plan
    rows = history_of(plan)
    assert {(one.kind, one.reason) for one in rows if "continues" in one.optional} >= {
        (LegKind.EMPTY, Reason.OK),
        *[
            (kind, reason)
            for kind in (LegKind.TRANSFER, LegKind.HOLD)
            for reason in (Reason.OK, Reason.INSUFFICIENT_FUNDS)
        ],
    }
    assert {one.kind for one in rows if one.reason is Reason.ACCOUNT_EXPIRED} == {LegKind.TRANSFER, LegKind.HOLD}
