"""Draw membership changes: nodes that join, learners that become voters, members that leave or are replaced.

An operator asks for one change after the other. Some follow before the last one is done, and some have so little time
that they remain unfinished. Most changes make sense after those before them. Others are arbitrary, and may be refused.
A node that lost its disk is removed, and added again under its old name.

All changes begin in the first `safety_ns` of the run.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.world.plans.plan import AddNode, Fault, MemberChange, ProductOptions, RemoveNode, ReplaceNode, Wipe
from bankd.simulator.world.random import Stream
from bankd.types import NodeId

JOINING_MAX: Final = 3
NODES_MAX: Final = 9
# Each run picks one value from each of these tuples.
CHANGES_MAX: Final = (3, 10, 30)
LENGTHS: Final = (3, 10, 30, 100)  # the longest time for a change, in election timeouts
GAPS: Final = (1, 5, 20)  # the longest time between two changes, in election timeouts
VOTERS_MIN: Final = (1, 2, 3, 3, 3, 3)

ARBITRARY_PPM: Final = 150_000  # This share of the changes ignores the present roles of the nodes.
# An operator tries for this many election timeouts to remove or add a node that lost its disk.
REJOIN_TIMEOUTS: Final = 40
LEARNER_PPM: Final = 300_000  # This share of the added nodes become learners.


@attrs.define(eq=False)
class Roles:
    """The role of each node, if all changes so far succeed."""

    voters: list[NodeId]
    learners: list[NodeId]
    waiting: list[NodeId]  # These nodes run, but have not been added yet.
    voters_min: int  # A sensible removal leaves at least this many voters.


def draw_joining(stream: Stream, founders: Sequence[NodeId]) -> tuple[NodeId, ...]:
    """Draw the nodes that run, but are not members yet."""
    count = min(stream.between(1, JOINING_MAX), NODES_MAX - len(founders))
    return tuple(NodeId(f"n{number}") for number in range(len(founders) + 1, len(founders) + count + 1))


def draw_changes(
    stream: Stream,
    founders: Sequence[NodeId],
    joining: Sequence[NodeId],
    damage: Sequence[Fault],
    product: ProductOptions,
    safety_ns: int,
) -> tuple[Fault, ...]:
    """Draw a sequence of changes, and the changes that bring back nodes that lost their disks."""
    timeout_ns = product.election_timeout_ns
    roles = Roles(voters=[*founders], learners=[], waiting=[*joining], voters_min=stream.pick(VOTERS_MIN))
    gap_ns_max = min(timeout_ns * stream.pick(GAPS), safety_ns // 4)
    for_ns_max = timeout_ns * stream.pick(LENGTHS)
    changes = [change for fault in damage if isinstance(fault, Wipe) for change in _rejoin(stream, fault, timeout_ns)]
    at_ns = stream.below(safety_ns // 4)
    for _ in range(stream.between(1, stream.pick(CHANGES_MAX))):
        for_ns = stream.between(timeout_ns // 2, for_ns_max)
        if stream.chance(ARBITRARY_PPM):
            changes.append(_arbitrary_change(stream, at_ns, for_ns, [*founders, *joining]))
        else:
            changes.append(_sensible_change(stream, at_ns, for_ns, roles))
        at_ns += stream.below(gap_ns_max)
    return tuple(change for change in changes if change.at_ns < safety_ns)


def _rejoin(stream: Stream, lost: Wipe, timeout_ns: int) -> Iterator[MemberChange]:
    """Remove the old node, and add the new one with its name."""
    at_ns = lost.at_ns + stream.below(lost.for_ns + 2 * timeout_ns)
    yield RemoveNode(at_ns, REJOIN_TIMEOUTS * timeout_ns, lost.node)
    yield AddNode(
        at_ns + stream.below(4 * timeout_ns),
        REJOIN_TIMEOUTS * timeout_ns,
        lost.node,
        learner=stream.chance(LEARNER_PPM),
    )


def _arbitrary_change(stream: Stream, at_ns: int, for_ns: int, nodes: Sequence[NodeId]) -> MemberChange:
    node, by = stream.shuffled(nodes)[:2]
    changes: Sequence[MemberChange] = (
        AddNode(at_ns, for_ns, node),
        AddNode(at_ns, for_ns, node, learner=True),
        RemoveNode(at_ns, for_ns, node),
        ReplaceNode(at_ns, for_ns, node, by),
    )
    return stream.pick(changes)


def _sensible_change(stream: Stream, at_ns: int, for_ns: int, roles: Roles) -> MemberChange:
    """Draw a change that fits the current roles, and update `roles` as if it succeeds."""
    kinds: list[str] = []
    if roles.learners:
        kinds += ["promote", "promote"]  # twice as likely as each other kind
    if roles.waiting:
        kinds += ["add", "replace"]
    if len(roles.voters) > roles.voters_min:
        kinds.append("remove")
    match stream.pick(kinds or ["none"]):
        case "promote":
            node = _pop_random(stream, roles.learners)
            roles.voters.append(node)
            return AddNode(at_ns, for_ns, node)
        case "add":
            node = _pop_random(stream, roles.waiting)
            learner = stream.chance(LEARNER_PPM)
            (roles.learners if learner else roles.voters).append(node)
            return AddNode(at_ns, for_ns, node, learner)
        case "replace":
            by = _pop_random(stream, roles.waiting)
            node = _pop_random(stream, roles.voters)
            roles.voters.append(by)
            return ReplaceNode(at_ns, for_ns, node, by)
        case "remove":
            return RemoveNode(at_ns, for_ns, _pop_random(stream, roles.voters))
    return AddNode(at_ns, for_ns, stream.pick(roles.voters))  # No change is possible, so ask for one without effect.


def _pop_random(stream: Stream, nodes: list[NodeId]) -> NodeId:
    return nodes.pop(stream.below(len(nodes)))
