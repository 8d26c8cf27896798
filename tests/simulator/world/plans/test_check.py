"""A text that is a plan and yet makes no sense is refused, and says why."""

import pytest

from bankd.simulator.world.draw.plan import draw
from bankd.simulator.world.plans.check import checked
from bankd.simulator.world.plans.text import PlanInvalid, dumps, loads
from tests.markers import marked
from tests.simulator.world.plans.samples import EVERY_LINE


@pytest.mark.parametrize(("line", "changed", "said"), [
    ("nodes n1 n2 n3", "nodes n1 n2 n3 n2", "nodes: 1 to 9 different ones, not 5"),
    ("joining n4", "joining n1 n2 n3 n4", "joining: not all nodes"),
    ("nodes n1 n2 n3", "nodes n1 n2 n3 \\{1b}", "nodes: a printable name"),
    ("clients 3", "clients -1", "clients: 0 to 1000, not -1"),
    ("clients 3", "clients 2", "client 2 at 0.1s: there is no such client; the plan has 2, numbered from 0"),
    ("safety 40s", "safety 0s", "safety: longer than 0s"),
    ("safety 40s", "safety 6s", "full-disk at 6s: the fault would never begin, because faults end at 6s"),
    ("heartbeat=100ms", "heartbeat=1ns", "product: heartbeat_ns of 1000000 to "),
    ("heartbeat=100ms", "heartbeat=500ms", "product: an election_timeout of more than two heartbeats"),
    ("append_bytes_max=1048576", "append_bytes_max=0", "limits: append_bytes_max of 1 to "),
    ("delay_min=100us", "delay_min=10ms", "network: delay_min is more than delay_max"),
    ("loss_max=0ppm", "loss_max=1000001ppm", "network: loss_ppm_max of 0 to 1000000, not 1000001"),
    ("drift=-20ppm", "drift=-2000000ppm", "traits n1: drift_ppm of -500000 to 500000, not -2000000"),
    ("n1>n2 n2>n1", "n1>n2 n2>n2", "partition at 1.25s: a link must not lead from a node to itself"),
    ("at 1.25s for 3s", "at 1.25s for -3s", "partition at 1.25s: for_ns of 0 to "),
    ("failing-disk n2 fsync_dir", "failing-disk n2 fsync_dri", "failing-disk at 5s: there is no operation 'fsync_dri'"),
    ("taken=2.5s", "taken=6s", "older-copy at 4s: the copy must be taken before it is put back"),
    ("move tx-17 a1 a2 500", "move", "client 2 at 0.3s: a move must have at least one row"),
    ("move tx-17 a1 a2 500", "move tx-17 a1 a2 9223372036854775808",
     "client 2 at 0.3s: an amount does not fit in 64 bits"),
    ("idle 10s", "idle -1s", "idle: 0s to a day"),
    ("expires_in_ms=250", "expires_in_ms=-1", "client 1 at 23.5s: an expires_in_ms that is negative"),
    ("out,day,0,500,", "out,day,0,9999999999999999999,", "client 1 at 23.5s: an amount or a bound does not fit in 64"),
    ("limit=2", "limit=-2", "client 2 at 23.6s: the limit must be an unsigned 32-bit number"),
    ("floor=-5", "floor=-9223372036854775809", "client 1 at 25s: an amount or a bound does not fit in 64 bits"),
    ("exponent=0", "exponent=-1", "client 1 at 25s: an exponent must be an unsigned 32-bit number"),
    ("sums stale prefix=y labels.tier=gold", "rows stale kinds=open,loan", "client 2 at 27s: kinds of rows with"),
    ("at 7s client", "at 41s client", "client 1 at 41s: the call would never be made, because calls end at 40s"),
    ("stays-down n3", "stays-down n2 n3", "stays-down: less than half of the 3 first members, not 2"),
])  # fmt: skip
def test_plan_that_makes_no_sense_is_refused(line, changed, said):
    assert EVERY_LINE.count(line) == 1
    with pytest.raises(PlanInvalid, match=f"^{said}"):
        checked(loads(EVERY_LINE.replace(line, changed)))


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [20_003, *marked(pytest.mark.seeds, [*range(40), *range(20_004, 20_012), *range(30_000, 30_012)])]
)
def test_what_a_seed_draws_is_in_order_also_as_text(seed):
    plan = draw(seed)
    assert checked(loads(dumps(plan))) == plan
