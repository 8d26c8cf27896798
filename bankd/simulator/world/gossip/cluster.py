"""Simulate a gossip cluster that runs the product's own implementation of SWIM.

A run has three phases:

    faults      The plan's faults happen, until `plan.safety_ns`.
    agreement   Everything is repaired, except members that stay down. Each member must come to see exactly the running
                members as alive.
    rest        The cluster idles for as long as a suspicion may last. The members must still agree afterwards, and may
                send only a few messages meanwhile.

A violation is called G1 if members disagree, B1 if messages are too many or too large, and CRASH if the product raises
an exception.
"""

import re
from collections.abc import Collection
from enum import IntEnum
from itertools import islice
from typing import Final

import attrs

from bankd.core.gossip.messages import Claim
from bankd.core.gossip.ready import MeshReady
from bankd.simulator.world.checkers import Violation
from bankd.simulator.world.clocks import EventQueue
from bankd.simulator.world.cluster import NO_DIGEST, Outcome, violation_of
from bankd.simulator.world.gossip.checkers import GossipChecker, GossipLimits, disagreements
from bankd.simulator.world.gossip.faults import Faults
from bankd.simulator.world.gossip.host import Context, Host, Watcher
from bankd.simulator.world.gossip.network import GossipNetwork
from bankd.simulator.world.gossip.plan import GossipPlan
from bankd.simulator.world.trace import Trace

SHOWN_MAX: Final = 5  # A violation lists this many disagreements. 200 members can have 40,000.


def run(plan: GossipPlan, trace: "GossipTrace | None" = None) -> Outcome:
    """Carry out a plan under all checkers. Raises nothing."""
    cluster = GossipCluster(plan, trace or Watcher())
    queue = cluster.context.queue
    violation = violation_of(cluster.run, queue)
    messages = cluster.context.network.messages
    digest = NO_DIGEST if trace is None else trace.digest
    return Outcome(violation, queue.now_ns, queue.events, digest, messages=messages)


class GossipCluster:
    def __init__(self, plan: GossipPlan, trace: Watcher) -> None:
        queue = EventQueue()
        addresses = {node: f"{node}:7401" for node in plan.nodes}
        self.agreed_ns = 0  # how long after the repair all members agreed
        self.context = Context(
            queue,
            GossipNetwork(plan.network, plan.seed, queue),
            plan.options,
            seeds=[addresses[node] for node in plan.nodes[: plan.seeds]],
        )
        self.hosts = {
            node: Host(node, address, plan.seed, plan.drift_ppm_max, self.context)
            for node, address in addresses.items()
        }
        self.context.watchers = (trace, GossipChecker(plan, self.hosts))
        self._plan = plan
        self._limits = GossipLimits(plan.options, len(plan.nodes))

    def run(self) -> None:
        """Run the plan, and wait until the members agree. Raises Violation, and everything that the product raises."""
        queue = self.context.queue
        Faults(self._plan, self.hosts, self.context).schedule()
        for host in self.hosts.values():
            queue.at(0, host.start)
        queue.run_until(self._plan.safety_ns)
        self.context.network.calm()
        self._wait_for_agreement()
        self._rest()

    def _wait_for_agreement(self) -> None:
        queue = self.context.queue
        repaired_ns = self._plan.safety_ns
        while next(disagreements(self.hosts), None) is not None:
            if queue.now_ns - repaired_ns > self._limits.settle_ns:
                self._require_agreement("do not agree yet")  # The time is up, so this raises.
            queue.run_until(queue.now_ns + self._limits.period_ns)
        self.agreed_ns = queue.now_ns - repaired_ns

    def _rest(self) -> None:
        queue = self.context.queue
        network = self.context.network
        limits = self._limits
        before = network.messages
        queue.run_until(queue.now_ns + limits.suspicion_ns_max)
        self._require_agreement("no longer agree")
        sent = network.messages - before
        running_members = sum(host.runs for host in self.hosts.values())
        sent_max = running_members * limits.idle_messages_max
        if sent > sent_max:
            raise Violation(
                "B1", f"{sent} messages were sent while nothing happened, at most {sent_max:.0f} are allowed"
            )
        if network.largest_bytes > limits.message_bytes_max:
            text = (
                f"a message of {network.largest_bytes} bytes was sent, at most {limits.message_bytes_max} are allowed"
            )
            raise Violation("B1", text)

    def _require_agreement(self, wrong: str) -> None:
        found = list(islice(disagreements(self.hosts), SHOWN_MAX))
        if found:
            since_s = (self.context.queue.now_ns - self._plan.safety_ns) / 1e9
            raise Violation("G1", f"{since_s:g} s after everything was repaired, members {wrong}: {'; '.join(found)}")


class GossipTrace(Trace, Watcher):
    """Shows faults, starts and ends of processes, and what members noticed."""

    def process_started(self, now_ns: int, host: Host) -> None:
        self.note(now_ns, host.name, f"{host.name} starts at {host.address}, directory_id {host.directory_id:x}")

    def process_ended(self, now_ns: int, host: Host) -> None:
        self.note(now_ns, host.name, f"{host.name} ends")

    def turned(self, now_ns: int, host: Host, ready: MeshReady) -> None:
        for event in ready.events:
            values = attrs.asdict(event, recurse=False)
            words = [f"{name}={shown}" for name, value in values.items() if (shown := _shown(value))]
            self.note(now_ns, host.name, " ".join([host.name, type(event).__name__, *words]))

    def _concerned(self, violation: Violation) -> Collection[str]:
        """Return the members whose notes the report shows. Any word of the violation's text may name a member."""
        return {violation.node or "", *re.findall(r"\w+", violation.text)}


def _shown(value: object) -> str:
    match value:
        case IntEnum():
            return value.name.lower()
        case Claim():
            return value.node_id
        case _:
            return str(value)
