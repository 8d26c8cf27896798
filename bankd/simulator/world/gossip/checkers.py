"""Check what gossip members believe about each other. A violation is reported under the code G1.

The protocol is SWIM. A *period* is SWIM's protocol period. A *twin* is a second process that uses a member's name. A
member is *disturbed* while a fault could make others rightly suspect it.

After each turn that changed something, and once in a period, `GossipChecker` compares the beliefs of a member with the
facts and with its earlier beliefs:

- No member is known at an incarnation that it never had, or as having left when it did not leave.
- For one directory id the incarnation never falls, and a member that is dead or has left returns only with a higher
  incarnation. (A member has incarnation 0 while it still checks whether its name is free.)
- A member that runs without disturbance for `GossipLimits.quiet_ns` is not marked dead by members on its side of a
  split, whatever faults the others have.
- No other node takes the name of such an undisturbed member.

At the end `disagreements` compares all members with the facts.

Limits: while more than `LOSS_PPM_MAX` of all messages are lost, members may be marked dead wrongly.
"""

from collections.abc import Iterator, Mapping
from math import ceil, log2, log10
from typing import Final

import attrs

from bankd.core.gossip.messages import Claim, MemberState
from bankd.core.gossip.options import MeshOptions
from bankd.core.gossip.ready import MeshReady
from bankd.simulator.world.checkers import Violation
from bankd.simulator.world.gossip.host import Host, Watcher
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
    Split,
    Twin,
)
from bankd.simulator.world.plans.plan import Storm, Wipe
from bankd.types import DirectoryId, NodeId

LOSS_PPM_MAX: Final = 50_000
GONE: Final = (MemberState.DEAD, MemberState.LEFT)

EXCHANGES: Final = 2  # push/pulls until every table is complete again
MESSAGE_HEAD_BYTES: Final = 1_000  # A message may exceed `MeshOptions.letter_bytes_max` by this allowance.
IDLE_MESSAGES: Final = 3  # An idle member may send this many messages in a period.
PUSH_PULL_SCALE_MIN: Final = 32  # up to this size every member starts push/pulls equally often; beyond it, less often

Identity = tuple[NodeId, DirectoryId]  # a member's identity: its name and its data directory


class GossipLimits:
    """The time and traffic bounds for `size` members, derived from the options (docs/internals/gossip.md)."""

    def __init__(self, options: MeshOptions, size: int) -> None:
        period_ns = options.period_ns
        self.period_ns = period_ns
        # How long a suspicion takes when others confirm it, and when none does.
        self.suspicion_ns_min = int(period_ns * options.suspicion_mult * max(1.0, log10(size)))
        self.suspicion_ns_max = self.suspicion_ns_min * options.suspicion_max_mult
        # How long a broadcast takes to all members, with 5 % loss.
        self.spread_ns = 3 * ceil(log2(max(size, 2))) * period_ns
        # How long it takes until every member has probed every other one.
        self.rounds_ns = 2 * size * period_ns
        # The longest pause, and the longest delay of each turn, that must not get a member marked dead.
        self.pause_ns_max = self.suspicion_ns_min - period_ns
        self.turn_ns_max = options.probe_timeout_ns
        # How long after a disturbance messages about it may still be in transit.
        self.quiet_ns = self.suspicion_ns_min + 2 * self.spread_ns + options.seek_periods * period_ns
        self.message_bytes_max = options.letter_bytes_max + MESSAGE_HEAD_BYTES
        # How much a member sends in `suspicion_ns_max` while nothing happens.
        self.idle_messages_max = IDLE_MESSAGES * self.suspicion_ns_max / period_ns
        # How long it takes until all members agree.
        exchange_ns = options.exchange_periods * period_ns * max(1, ceil(size / PUSH_PULL_SCALE_MIN))
        self.settle_ns = EXCHANGES * exchange_ns + self.suspicion_ns_max + self.spread_ns


@attrs.define(eq=False)
class View:
    """What a process believed when the checker looked last."""

    claims: dict[NodeId, Claim] = attrs.field(factory=dict)
    # The incarnation at which each member died or left. It is kept even after the process forgets the member.
    gone_at: dict[Identity, int] = attrs.field(factory=dict)
    looked_ns: int = 0


class GossipChecker(Watcher):
    """Checks the invariants of gossip during a run. Raises Violation."""

    def __init__(self, plan: GossipPlan, hosts: Mapping[NodeId, Host]) -> None:
        self._limits = GossipLimits(plan.options, len(plan.nodes))
        self._hosts = hosts
        self._safety_ns = plan.safety_ns  # when the phase with faults ends
        self._is_lossy = plan.network.loss_ppm > LOSS_PPM_MAX
        self._incarnations: dict[Identity, int] = {}  # the highest that each member had
        self._left: set[tuple[Identity, int]] = set()  # at which incarnations members left
        self._views: dict[NodeId, View] = {}
        self._disturbed_until_ns = dict.fromkeys(plan.nodes, 0)  # when each member's last disturbance ends
        self._calm_ns = 0  # the end of the last `Storm`, which disturbs all members
        self._splits: list[tuple[int, frozenset[NodeId]]] = []  # for each split: when its effects end, and one side

    # What happens

    def fault_began(self, now_ns: int, fault: Fault) -> None:
        match fault:
            case Split(side=side, for_ns=for_ns):
                healed_ns = min(now_ns + for_ns, self._safety_ns)
                self._splits.append((healed_ns + self._limits.quiet_ns, frozenset(side)))
            case Storm(for_ns=for_ns):
                self._calm_ns = max(self._calm_ns, min(now_ns + for_ns, self._safety_ns))
            case Twin(node=node) if not self._is_undisturbed(now_ns, node):
                # The real member is down or disturbed, so some members may meet the twin first, and give it the name.
                self._disturb(node, min(now_ns + fault.for_ns, self._safety_ns) + self._limits.rounds_ns)
            case Crash() | Wipe() | Leave():
                self._disturb(fault.node, now_ns + fault.for_ns)
            case BrokenLinks(links=links, for_ns=for_ns):
                # Indirect probes normally bypass a broken link, but the members that relay them may have faults, too.
                for node in {node for link in links for node in link}:
                    self._disturb(node, now_ns + for_ns)
            case Pause(node=node, for_ns=for_ns) if for_ns > self._limits.pause_ns_max:
                self._disturb(node, now_ns + for_ns)
            case Busy(node=node, for_ns=for_ns) if fault.turn_ns > self._limits.turn_ns_max:
                self._disturb(node, now_ns + for_ns)
            case Forgery(node=node, forged=Forged.SLANDER.value):  # a credible forged claim that the member is dead
                self._disturb(node, now_ns)

    def _disturb(self, node: NodeId, until_ns: int) -> None:
        self._disturbed_until_ns[node] = max(self._disturbed_until_ns[node], until_ns)

    def process_started(self, now_ns: int, host: Host) -> None:
        # A twin is not in `_hosts`.
        if self._hosts[host.name] is host:
            self._views[host.name] = View()

    def turned(self, now_ns: int, host: Host, ready: MeshReady) -> None:
        """Record a host's claims about itself, and check its view. The view of a `Twin` process is not checked."""
        self._note_claim(host, host.claim)
        # The first claim in each message is the sender's own, which may have changed in the middle of the turn.
        for claim in {envelope.message.claims[0] for envelope in ready.envelopes}:
            self._note_claim(host, claim)
        if self._hosts[host.name] is host:
            view = self._views[host.name]
            if ready.events or now_ns - view.looked_ns >= self._limits.period_ns:
                view.looked_ns = now_ns
                self._check_view(now_ns, host, view)

    def _note_claim(self, host: Host, claim: Claim) -> None:
        identity = (host.name, host.directory_id)
        self._incarnations[identity] = max(self._incarnations.get(identity, 0), claim.incarnation)
        if claim.state is MemberState.LEFT:
            self._left.add((identity, claim.incarnation))

    # Beliefs

    def _check_view(self, now_ns: int, host: Host, view: View) -> None:
        claims = view.claims
        known = host.known
        for node, member in known.items():
            claim, before = member.claim, claims.get(node)
            if claim is not before:
                claims[node] = claim
                wrong = self._impossible(host, view, before, claim)
                wrong = wrong or self._false_accusation(now_ns, host, before, claim)
                if wrong:
                    was = "nothing" if before is None else described(before)
                    raise Violation("G1", f"{wrong}; before, it believed {was}", host.name)
        if len(claims) > len(known):
            for node in [node for node in claims if node not in known]:
                del claims[node]

    def _impossible(self, host: Host, view: View, before: Claim | None, claim: Claim) -> str:
        """Say why no correct member can hold this belief, or return "" if one can. Also update `view.gone_at`."""
        node = claim.node_id
        identity = (claim.node_id, claim.directory_id)
        incarnation = claim.incarnation
        if node == host.name:
            falls = before is not None and 0 < incarnation < before.incarnation
            return f"goes back to incarnation {incarnation} itself" if falls else ""
        is_gone = claim.state in GONE
        if incarnation > self._incarnations.get(identity, 0) or not incarnation:
            return f"believes {described(claim)}, which {node} never said"
        if claim.state is MemberState.LEFT and (identity, incarnation) not in self._left:
            return f"believes {described(claim)}, which did not leave"
        if before is not None and before.directory_id == claim.directory_id:
            if incarnation < before.incarnation:
                return f"goes back to {described(claim)}"
            if before.state in GONE and not is_gone and incarnation == before.incarnation:
                return f"revives {described(claim)} by an old message"
        if is_gone:
            view.gone_at[identity] = incarnation
        elif incarnation <= view.gone_at.get(identity, -1) and not self._hosts[node].runs:
            return f"revives {described(claim)}, which it had forgotten"
        return ""

    def _false_accusation(self, now_ns: int, host: Host, before: Claim | None, claim: Claim) -> str:
        """Describe a false claim about a healthy member, such as that it is dead. Return "" if there is none."""
        node = claim.node_id
        is_news = before is None or before.state is not claim.state or before.directory_id != claim.directory_id
        if (
            not is_news
            or self._is_lossy
            or not self._is_undisturbed(now_ns, node)
            or self._are_split(now_ns, host.name, node)
            # If `host` first hears of `node` now, it may be from a member that a split had cut off from `node`.
            or (before is None and self._splits_have_effects(now_ns))
        ):
            return ""
        directory_id = self._hosts[node].directory_id
        if claim.state is MemberState.DEAD and claim.directory_id == directory_id:
            return f"declares {described(claim)}, which is well"
        if before is not None and before.directory_id == directory_id and claim.directory_id != directory_id:
            return f"takes another node for {node}, which is well"
        return ""

    def _is_undisturbed(self, now_ns: int, node: NodeId) -> bool:
        since_ns = max(self._disturbed_until_ns[node], self._calm_ns)
        return self._hosts[node].runs and now_ns > since_ns + self._limits.quiet_ns

    def _are_split(self, now_ns: int, one: NodeId, other: NodeId) -> bool:
        return any(until_ns >= now_ns and (one in side) != (other in side) for until_ns, side in self._splits)

    def _splits_have_effects(self, now_ns: int) -> bool:
        return any(until_ns >= now_ns for until_ns, _ in self._splits)


def disagreements(hosts: Mapping[NodeId, Host]) -> Iterator[str]:
    """Yield each wrong belief. Running members must be seen as alive, and all others as dead, left or forgotten."""
    running = [host for host in hosts.values() if host.runs]
    facts = {host.name: (host.directory_id, host.claim.incarnation, host.address, host.role) for host in running}
    for observer in running:
        known = observer.known
        for node, fact in facts.items():
            member = known.get(node)
            if member is None:
                yield f"{observer.name} does not know {node}"
                continue
            claim = member.claim
            if claim.state is not MemberState.ALIVE:
                yield f"{observer.name} believes {described(claim)}, which runs"
            elif (claim.directory_id, claim.incarnation, claim.address, claim.role) != fact:
                role = claim.role.name.lower()
                yield f"{observer.name} believes {described(claim)}, {role} at {claim.address}, which is outdated"
        for node, member in known.items():
            if node not in facts and member.claim.state not in GONE:
                yield f"{observer.name} believes {described(member.claim)}, which is down"


def described(claim: Claim) -> str:
    return f"{claim.node_id} {claim.state.name.lower()} at incarnation {claim.incarnation}"
