"""A simulated process does as a node does: otherwise the simulator would test another program."""

import pytest

from bankd.core.raft.core import Raft
from bankd.node.driver import ticks
from bankd.simulator.world.clocks import Ticks
from tests.simulator.world.clusters import MS, noted, plan


@pytest.mark.parametrize("until_ms", [80, 120, 249, 251, 299, 300, 5000])
def test_suspended_process_counts_the_ticks_that_a_node_counts(until_ms: int) -> None:
    node = ticks.Ticks()
    node.start(0, 0.05)
    node.take(50 * MS)
    node.set_timer(4)
    simulated = Ticks(50 * MS, 50 * MS)
    simulated.restart(until_ms * MS, node.wakes_ns)
    assert simulated.take(until_ms * MS) == (node.take(until_ms * MS) if until_ms >= 100 else 0)
    assert simulated.falls_at(1) == node.next_ns


@pytest.mark.parametrize("asks", [True, False])
def test_turn_follows_a_durable_write_if_raft_asks_for_it(asks: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    persisted = Raft.persisted
    monkeypatch.setattr(Raft, "persisted", lambda raft, write_seq: persisted(raft, write_seq) and asks)
    _, notes = noted(plan(seconds=5))
    durable = {(at_ns, node) for at_ns, node, what in notes.lines if what == "durable"}
    assert bool(durable & {(at_ns, node) for at_ns, node, _ in notes.turns}) == asks
