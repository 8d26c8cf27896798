"""Carry out the faults of a plan for a gossip cluster: when each begins, what it does, and when it ends.

All faults end with the first phase of the run, at `plan.safety_ns`, except the absence of members that stay down.

A forged message arrives under the name of a running member. The receiver can detect it, and must change nothing. The
exception is `Forged.SLANDER`, a false report that a member is dead, which looks like an honest message.
"""

from collections.abc import Mapping
from typing import Final, assert_never

import attrs

from bankd.core.gossip.messages import (
    INCARNATION_MAX,
    MEMBERS_MAX,
    Claim,
    GossipMessage,
    MemberRole,
    MemberState,
    PushPull,
)
from bankd.errors import ProtocolError
from bankd.simulator.world.gossip.host import CLUSTER, Context, Host
from bankd.simulator.world.gossip.network import losses
from bankd.simulator.world.gossip.plan import (
    BrokenLinks,
    Busy,
    Crash,
    Fault,
    Forged,
    Forgery,
    GossipPlan,
    Leave,
    Pause,
    Replay,
    RoleChange,
    Split,
    Twin,
)
from bankd.simulator.world.plans.plan import LastingFault, Storm, Wipe
from bankd.types import ClusterId, DirectoryId, NodeId
from bankd.wire.peers.gossip_codec import decode_gossip_message, encode_gossip_message

FOREVER_NS: Final = 10**18
LABELS: Final = 1_000  # A forged claim has this many labels, which is more than a member may have.


@attrs.define(eq=False)
class Faults:
    plan: GossipPlan
    hosts: Mapping[NodeId, Host]
    context: Context

    def schedule(self) -> None:
        for fault in self.plan.faults:
            if fault.at_ns < self.plan.safety_ns:
                self.context.queue.at(fault.at_ns, self._begin, fault)

    def _begin(self, fault: Fault) -> None:
        queue, network = self.context.queue, self.context.network
        for watcher in self.context.watchers:
            watcher.fault_began(queue.now_ns, fault)
        match fault:
            case Split() | BrokenLinks():
                is_lost = losses(fault)
                network.cuts.append(is_lost)
                queue.after(self._length_ns(fault), network.cuts.remove, is_lost)
            case Storm():
                network.storms.append(fault)
                queue.after(self._length_ns(fault), network.storms.remove, fault)
            case Replay(for_ns=for_ns):
                network.replay(queue.now_ns - for_ns)
            case Twin(node=node):
                self._begin_twin(node, self._length_ns(fault))
            case Forgery():
                self._deliver_forgery(fault)
            case RoleChange(node=node):
                self.hosts[node].change_role()
            case _:
                self._begin_on(self.hosts[fault.node], fault, self._length_ns(fault))

    def _begin_on(self, host: Host, fault: Crash | Wipe | Leave | Pause | Busy, for_ns: int) -> None:
        match fault:
            case Crash(moved=moved):
                host.end(for_ns)
                if moved:
                    host.move(f"{host.name}-{fault.at_ns}:7401")
            case Wipe():
                host.end(for_ns)
                host.wipe()
            case Leave():
                host.leave(for_ns)
            case Pause():
                host.pause(for_ns)
            case Busy(turn_ns=turn_ns):
                host.keep_busy(turn_ns, for_ns)
            case _:
                assert_never(fault)

    def _begin_twin(self, node: NodeId, for_ns: int) -> None:
        """Run a second process under this member's name for `for_ns`, with its own address and data directory."""
        plan, queue = self.plan, self.context.queue
        twin = Host(node, f"{node}-twin-{queue.now_ns}:7401", plan.seed, plan.drift_ppm_max, self.context)
        twin.start()
        queue.after(for_ns, twin.end, FOREVER_NS)

    def _deliver_forgery(self, forgery: Forgery) -> None:
        """Encode a forged message, and deliver it under the name of a third member that is running."""
        receiver, victim = self.hosts[forgery.to], self.hosts[forgery.node]
        others = [host for host in self.hosts.values() if host.runs and host not in (receiver, victim)]
        if others and receiver.runs and victim.runs:
            body = encode_gossip_message(forged_message(Forged(forgery.forged), others[0].claim, victim.claim))
            try:
                message = decode_gossip_message(body)
            except ProtocolError:
                return  # a node closes the connection, and nothing else happens
            receiver.receive(message)

    def _length_ns(self, fault: LastingFault) -> int:
        if isinstance(fault, Crash | Wipe | Leave) and fault.node in self.plan.stays_down:
            return fault.for_ns
        return min(fault.for_ns, self.plan.safety_ns - fault.at_ns)


def forged_message(forged: Forged, sender: Claim, victim: Claim) -> GossipMessage:
    """Forge a message from `sender` about `victim`. Both arguments are the members' real claims about themselves."""
    dead = attrs.evolve(victim, state=MemberState.DEAD)
    match forged:
        case Forged.CLUSTER:
            return _message(sender, dead, cluster_id=ClusterId(CLUSTER + 1))
        case Forged.INCARNATION:
            return _message(sender, attrs.evolve(dead, incarnation=INCARNATION_MAX))
        case Forged.LISTS:
            return _message(sender, *map(_invented_member, range(MEMBERS_MAX)))
        case Forged.LABELS:
            labels = tuple((f"key-{number}", "value") for number in range(LABELS))
            return _message(sender, attrs.evolve(victim, incarnation=victim.incarnation + 1, labels=labels))
        case Forged.NAMES:
            return _message(sender, victim, dead)
        case Forged.SLANDER:
            return _message(sender, dead)


def _message(sender: Claim, *claims: Claim, cluster_id: ClusterId = CLUSTER) -> GossipMessage:
    return GossipMessage(cluster_id, sender.node_id, (sender,), PushPull(claims, reply_wanted=False))


def _invented_member(number: int) -> Claim:
    name = NodeId(f"nobody-{number}")
    state = MemberState.DEAD if number % 2 else MemberState.ALIVE
    return Claim(name, DirectoryId(number), 1, f"{name}:7401", state, MemberRole.OBSERVER)
