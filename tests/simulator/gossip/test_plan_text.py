"""Plans of gossip clusters as text. `tests/simulator/world/plans/test_text.py` tests what both kinds of plans share."""

from typing import get_args

import pytest

from bankd.simulator.world.gossip.draw_plan import draw
from bankd.simulator.world.gossip.plan import BrokenLinks, Fault, GossipPlan, OneWay, Pause, dumps, loads
from bankd.simulator.world.plans.text import PlanInvalid
from tests.simulator.gossip.clusters import S, n

EVERY_LINE = """\
seed 42
nodes n1 n2 n3 n4
seeds 2
faults 60s
options period=500ms probe_timeout=150ms indirect_probes=3 suspicion_mult=5 suspicion_max_mult=6 confirmations=3 retransmit_mult=3 letter_bytes_max=16384 exchange_periods=60 seek_periods=10 dead_memory=3600s lifeguard
network delay_min=100us delay_max=5ms loss=50000ppm duplicate=0ppm reorder=0ppm encoded
drift 200ppm
at 0s for 10s crash n4
at 1.25s for 30s split n1 n2
at 2s for 5s one-way n3
at 3s for 5s broken n1>n2 n2>n1
at 4s for 5s storm loss=500000ppm duplicate=1ppm delay_max=300ms
at 5s for 2s crash n3 moved
at 6s for 2s wipe n2
at 7s for 2s leave n2
at 8s change n1
at 9s for 2s pause n1
at 10s for 20s busy n1 turn=300ms
at 11s for 20s twin n3
at 12s for 20s replay
at 13s forgery n1 n2 slander
stays-down n4
"""  # noqa: E501


def test_a_saved_plan_with_every_kind_of_line_comes_back_as_it_was():
    plan = loads(EVERY_LINE)
    assert dumps(plan) == EVERY_LINE
    assert {type(fault) for fault in plan.faults} == set(get_args(Fault))
    assert plan.faults[2:4] == (OneWay(2 * S, 5 * S, (n(3),)), BrokenLinks(3 * S, 5 * S, ((n(1), n(2)), (n(2), n(1)))))
    assert plan.options.lifeguard
    assert not loads(EVERY_LINE.replace(" lifeguard", "")).options.lifeguard


def test_what_a_text_leaves_out_has_its_default():
    text = "seed 7\nnodes n1 n2\nseeds 1\nfaults 9s\nat 1s for 2s pause n1  # suspended\n"
    assert loads(text) == GossipPlan(7, (n(1), n(2)), 1, 9 * S, faults=(Pause(S, 2 * S, n(1)),))


@pytest.mark.parametrize("seed", range(20))
def test_every_drawn_plan_comes_back_as_it_was(seed):
    plan = draw(seed, size=5)
    assert loads(dumps(plan)) == plan


def test_lines_of_replicas_are_refused():
    with pytest.raises(PlanInvalid, match="line 2: no line begins with 'clients'"):
        loads("seed 1\nclients 3\n")
    with pytest.raises(PlanInvalid, match="the text ends without nodes and seeds and faults"):
        loads("seed 1\n")


@pytest.mark.parametrize(
    ("right", "wrong", "error"),
    [
        ("period=500ms", "period=5ms", "line 5: options: period_ns"),
        ("nodes n1", "nodes n1 n1", "no name twice"),
        ("delay_min=100us", "delay_min=1s", "delay_min is more than delay_max"),
        ("slander", "gossip", "there is no kind 'gossip'"),
    ],
)
def test_a_plan_that_cannot_be_run_is_refused(right, wrong, error):
    with pytest.raises(PlanInvalid, match=error):
        loads(EVERY_LINE.replace(right, wrong))
