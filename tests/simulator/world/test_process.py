"""A simulated process does as a node does: otherwise the simulator would test another program."""

import pytest

from bankd.core.raft.core import Raft
from tests.simulator.world.clusters import noted, plan


@pytest.mark.parametrize("asks", [True, False])
def test_turn_follows_a_durable_write_if_raft_asks_for_it(asks: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    persisted = Raft.persisted
    monkeypatch.setattr(Raft, "persisted", lambda raft, write_seq: persisted(raft, write_seq) and asks)
    _, notes = noted(plan(seconds=5))
    durable = {(at_ns, node) for at_ns, node, what in notes.lines if what == "durable"}
    assert bool(durable & {(at_ns, node) for at_ns, node, _ in notes.turns}) == asks
