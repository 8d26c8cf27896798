"""Holds and velocity limits in simulated clusters: what plans can do with them, and what the checkers notice."""

from datetime import UTC, datetime

import attrs
import pytest

from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.core import Ledger
from bankd.core.replica import clocks
from bankd.simulator.reference.limits import period_end_ns
from bankd.simulator.world.checkers import Violation
from bankd.simulator.world.checkers.records import ClusterRecord
from bankd.simulator.world.checkers.state.invariants import check_invariants
from bankd.simulator.world.clocks import EPOCH_NS
from bankd.simulator.world.draw.holds import FIRST_SEED, HoldTeller, has_holds, with_holds
from bankd.simulator.world.draw.plan import draw
from bankd.simulator.world.plans.plan import NodeTraits, Submit
from bankd.simulator.world.plans.shrink import Shrinking
from bankd.simulator.world.plans.text import dumps, loads
from bankd.types import LegKind, Reason
from bankd.values.velocity_limits import Limit
from tests.simulator.world.clusters import MS, N1, S
from tests.simulator.world.helpers import THREE, alone, history_of, row, violation_in

UPGRADE = (
    THREE
    + """
at 1.5s for 10ms upgrade n1
at 3s for 10ms upgrade n2
at 3.5s for 10ms upgrade n3
at 3.5s for 2s raise-version
at 5s client 0 submit tx stay hold ann shop 9 expires_in_ms=500 tx night capture ann shop 4 hold=stay keep_open
at 5.8s client 0 ask hold linearizable hold=stay
"""
)
HOLD = "at 2s client 0 submit tx stay hold ann shop 9 expires_in_ms={}\n"


@pytest.mark.slow
def test_hold_is_captured_and_expires_after_an_upgrade():
    rows = history_of(loads(UPGRADE))
    assert [(one.kind, one.amount, one.optional["held"]) for one in rows] == [
        (LegKind.HOLD, 0, 9),
        (LegKind.CAPTURE, 4, 5),
        (LegKind.EXPIRE, 0, 0),
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    "faults",
    [
        "at 2.95s for 1s crash n1 power",
        "at 2.9s for 1s hand-over n2",
        "at 2.9s for 2s partition n1>n2 n1>n3",
        "\n".join(f"at 2.9s for 1s crash {node} power" for node in ("n1", "n2", "n3")),
    ],
    ids=["leader crashes", "leader hands over", "leader is cut off", "all nodes restore a snapshot"],
)
def test_a_hold_that_becomes_due_during_a_fault_expires_once_without_a_write(faults):
    placed, expired = history_of(loads(THREE + HOLD.format(1_000) + faults))
    assert expired.kind is LegKind.EXPIRE
    assert placed.time_ns + S <= expired.time_ns < EPOCH_NS + 6 * S


@pytest.mark.seeds
def test_a_leader_that_never_expires_an_idle_hold_is_a_violation(monkeypatch):
    text = THREE + "idle 8s\nat 5.9s client 0 submit tx stay hold ann shop 9 expires_in_ms=500"
    assert history_of(loads(text))[-1].kind is LegKind.EXPIRE
    monkeypatch.setattr(Ledger, "next_expiry_ns", None)
    violation = violation_in(text)
    assert (violation.invariant, violation.node) == ("K40", "n2")
    assert "stay has been due for 10 election timeouts" in violation.text


@pytest.mark.slow
def test_a_hold_that_one_wrong_clock_makes_due_is_a_violation(monkeypatch):
    text = THREE + HOLD.format(60_000) + "at 3.3s clock-jump n1 by=3600s\nat 3.3s client 0 open bob 0"
    assert [one.kind for one in history_of(loads(text))] == [LegKind.HOLD]
    monkeypatch.setattr(clocks, "JUMP_NS_MIN", 2**62)
    violation = violation_in(text)
    assert (violation.invariant, violation.node) == ("K40", "n1")
    assert "earlier than the majority's clocks allow" in violation.text


@pytest.mark.seeds
def test_the_ledger_and_the_checkers_agree_on_the_last_part_of_a_hold():
    parts = " ".join(f"tx p{number} release ann shop 1 hold=stay" for number in range(101))
    last = "tx last capture ann shop 1 hold=stay"
    rows = history_of(loads(THREE + f"at 2s client 0 submit tx stay hold ann shop 200 {parts} {last}"))
    assert [one.reason for one in rows[-3:]] == [Reason.OK, Reason.TOO_MANY_HOLD_PARTS, Reason.OK]


@pytest.mark.seeds
def test_the_calls_that_one_seed_draws_meet_almost_every_rule():
    rows = history_of(with_holds(attrs.evolve(alone(), seed=3, traits=(NodeTraits(),)), None, HoldTeller))
    met = {(one.kind, one.reason) for one in rows}
    assert {reason for kind, reason in met if kind is LegKind.HOLD} >= {
        Reason.OK,
        Reason.ACCOUNT_FROZEN,
        Reason.INSUFFICIENT_FUNDS,
        Reason.CEILING_EXCEEDED,
        Reason.VELOCITY_EXCEEDED,
    }
    for kind in (LegKind.CAPTURE, LegKind.RELEASE):
        assert met >= {(kind, Reason.OK), (kind, Reason.HOLD_NOT_OPEN)}
    assert met >= {(LegKind.CAPTURE, Reason.HOLD_EXCEEDED), (LegKind.EXPIRE, Reason.OK)}


@pytest.mark.seeds
def test_seeds_draw_backlogs_idle_times_upgrades_and_midnights_and_keep_them_as_text():
    assert not any(map(has_holds, range(FIRST_SEED - 100, FIRST_SEED))), "older reports name these seeds"
    plans = [draw(seed, safety_ns=5 * S) for seed in range(FIRST_SEED, FIRST_SEED + 20) if has_holds(seed)]
    assert {plan.idle_ns > 0 for plan in plans} == {plan.raises_version for plan in plans} == {False, True}
    assert {has_backlog(plan) for plan in plans} == {False, True}
    starts = [EPOCH_NS + sorted(its.wall_offset_ns for its in plan.traits)[len(plan.nodes) // 2] for plan in plans]
    assert sum(-start_ns % (900 * S) <= 6 * S for start_ns in starts) > len(plans) / 2  # offsets are quarter hours
    assert all(loads(dumps(plan)) == plan for plan in plans)


def has_backlog(plan):
    return any(isinstance(one.request, Submit) and len(one.request.transactions) > 1_000 for one in plan.operations)


def test_shrinking_leaves_the_one_limit_that_matters_and_no_idle_time():
    start = "seed 1\nnodes n1\nclients 1\nsafety 0.1s\n"
    call = "at 0s client 0 submit tx t {}update a velocity={}in,week,0,,3"
    plan = loads(start + "idle 5s\n" + call.format("hold a b 1 ", "in,day,0,5,;"))
    search = Shrinking(plan, lambda plan: "week" in dumps(plan))
    search.run()
    assert search.best == loads(start + call.format("", ""))


def time_ns(text):
    return int(datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()) * S


@pytest.mark.parametrize(
    ("period", "offset_minutes", "now", "ends"),
    [
        ("day", 0, "2024-02-28 23:59:59", "2024-02-29 00:00"),
        ("day", 60, "2024-02-28 23:00", "2024-02-29 23:00"),
        ("week", 0, "2024-03-18 00:00", "2024-03-25 00:00"),
        ("week", -300, "2024-03-18 00:00", "2024-03-18 05:00"),
        ("month", 840, "2023-12-31 10:00", "2024-01-31 10:00"),
    ],
)
def test_a_period_ends_at_midnight_at_its_offset(period, offset_minutes, now, ends):
    assert period_end_ns(Limit("out", period, 1, None, offset_minutes), time_ns(now)) == time_ns(ends)


def of_hold(kind, amount=0, at_ms=0, **values):
    return attrs.evolve(row("c", "a", "b", amount, kind=kind, hold="h", **values), time_ns=at_ms * MS)


HELD = row("h", "a", "b", kind="hold", held=6, expires_in_ms=5)
BROKEN = [
    ("M2", [HELD, row("t", "a", "b", 5)]),
    ("M2", [row("u", "b", kind="update", ceiling=15), HELD]),
    ("M7", [row("h", "a", "c", kind="hold", held=1), row("u", "c", kind="update", state="closed")]),
    ("M7", [HELD, row("u", "b", kind="update", state="frozen"), of_hold("capture", 6, held=0)]),
    ("M9", [of_hold("capture", 6, held=0)]),
    ("M9", [HELD, of_hold("release", held=0, released=6), of_hold("release", held=0, released=6)]),
    ("M9", [HELD, of_hold("capture", 4, held=0)]),
    ("M9", [HELD, of_hold("capture", 6, at_ms=5, held=0)]),
    ("M9", [HELD, of_hold("expire", at_ms=4, held=0, released=6)]),
    ("M10", [row("u", "a", kind="update", velocity="out,day,0,6,"), HELD, row("t", "a", "b", 1)]),
    ("M10", [row("u", "b", kind="update", velocity="in,day,0,,1"), HELD, row("t", "a", "b", 1)]),
]


@pytest.mark.parametrize(("invariant", "rows"), BROKEN)
def test_a_history_that_breaks_an_invariant_is_found_without_the_reference_bank(invariant, rows):
    opened = [AccountRecord(name, balance, balance, 1, 0) for name, balance in (("a", 10), ("b", 10), ("c", 0))]
    with pytest.raises(Violation) as found:
        check_invariants(ClusterRecord(alone()).nodes[N1], opened, rows, created={"a", "b", "c"})
    assert found.value.invariant == invariant
