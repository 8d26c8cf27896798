"""Check that a hold expires neither too early nor too late by the true clocks (K40).

The next log entry expires a hold that is due. The reference bank says which holds an entry expires, given the entry's
timestamp. times.py says which timestamps a leader may use: those near the clocks of a majority (K15). This module
checks when a leader writes such entries:

- A leader writes no entry that expires a hold, until the latest time that K15 allows has reached the hold's expiry.
- A healthy cluster makes an entry within 10 election timeouts after a hold is due, although no client writes. It is
  due once the log's time, or the earliest time that K15 allows, has reached its expiry.

Limits: the second rule is checked at the end of a run, so it needs a plan that ends with an idle time.
"""

from collections.abc import Sequence

from bankd.core.raft.messages import Entry
from bankd.simulator.world.checkers.consensus.commits import Commits
from bankd.simulator.world.checkers.progress import ELECTION_TIMEOUTS_MAX
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.simulator.world.checkers.times import Times
from bankd.simulator.world.clocks import S
from bankd.simulator.world.plans.plan import Plan
from bankd.simulator.world.random import PPM
from bankd.wire.entries import time_of_batch


class Expiries:
    def __init__(self, plan: Plan, cluster: ClusterRecord, bank: Bank, commits: Commits, times: Times) -> None:
        self._cluster = cluster
        self._bank = bank
        self._commits = commits
        self._times = times
        self._repaired_ns = plan.safety_ns  # when the phase with faults ends
        self._limit_ns = ELECTION_TIMEOUTS_MAX * plan.product.election_timeout_ns  # how long a hold may stay due
        drift_ppm = max(abs(plan.traits_of(node).drift_ppm) for node in plan.nodes)
        self._wall_limit_ns = self._limit_ns + self._limit_ns * drift_ppm // PPM  # the same on the fastest clock

    def proposed(self, node: NodeRecord, entries: Sequence[Entry]) -> None:
        """Check that a leader's new entries expire no hold too early. Call this before `Times` sees them."""
        if not entries or not self._bank.books.holds:
            return
        allowed_ns = self._times.latest_allowed_ns(node, entries[0])
        if allowed_ns is None:
            return
        time_ns = time_of_batch(entries[0].body)
        for hold_id, hold in self._bank.books.holds.items():
            if hold.is_due(time_ns) and not hold.is_due(allowed_ns):
                early = f"{((hold.expires_ns or 0) - allowed_ns) / S:.3f} s earlier than the majority's clocks allow"
                raise node.violation("K40", f"makes {hold_id} due with entry {entries[0].index}, {early}")

    def finish(self) -> None:
        """Check that no hold is overdue. Call this at the end of a run, if a quorum is healthy."""
        # This is the time since the faults ended or the last entry was committed, whichever is later.
        quiet_ns = self._cluster.now_ns - max(self._repaired_ns, *self._commits.seen_ns[-1:])
        leaders = [node for node in self._cluster.running if node.leads]
        if quiet_ns < self._limit_ns or not leaders:
            return
        leader = max(leaders, key=lambda node: node.leads)  # `leads` is the term that the node leads.
        # A hold is overdue if it is due by the log's time, which has stood still for at least the limit, or if it was
        # due by the clocks that long ago.
        one_limit_ago_ns = self._times.earliest_allowed_ns(leader) - self._wall_limit_ns
        cutoff_ns = max(self._bank.time_ns, one_limit_ago_ns)
        for hold_id, hold in self._bank.books.holds.items():
            if hold.is_due(cutoff_ns):
                timeouts = f"{ELECTION_TIMEOUTS_MAX} election timeouts"
                raise leader.violation("K40", f"makes no entry, although {hold_id} has been due for {timeouts}")
