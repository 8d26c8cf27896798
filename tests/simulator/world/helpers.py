"""Helpers that several test files use."""

from bankd.core.ledger.commands import TransferRecord
from bankd.simulator.world.checkers import Checkers
from bankd.simulator.world.cluster import run
from bankd.simulator.world.plans.plan import Plan
from bankd.simulator.world.plans.text import loads
from bankd.types import Reason
from tests.simulator.world.clusters import N1, S

THREE = """
seed 7
nodes n1 n2 n3
clients 1
safety 6s
product heartbeat=50ms election_timeout=200ms snapshot_every=3
limits history_file_rows=3
at 0.5s for 1s hand-over n1
at 1s client 0 open ann 1000 r1
at 1s client 0 open shop 0 r2
"""


def history_of(plan):
    """The rows that a run leaves, which must break no invariant. The checkers have compared them with every node's."""
    checkers = Checkers(plan)
    assert run(plan, checkers=checkers).violation is None
    return [one.record for one in checkers._bank.history]


def violation_in(text):
    return run(loads(text), checkers=Checkers(loads(text))).violation


def alone(*operations, clients=1):
    return Plan(7, (N1,), clients, 5 * S, operations=operations)


def row(tx_id, source="", target="", amount=0, reason=Reason.OK, index=2, **values):
    return TransferRecord(tx_id, source, target, amount, reason.status, index, 0, optional=values, reason=reason)
