"""What a run does to a gossip cluster, as data: its members, how they gossip, the network, and the times of all faults.

It is drawn, saved, carried out and shrunk like the plan of a cluster of replicas
(`bankd/simulator/world/plans/plan.py`).

The first `seeds` members are the seed nodes of every member. A starting member joins through them, and the halves of a
split cluster find each other through them. So seeds keep their addresses, and at least one seed runs at the end.
"""

from enum import Enum, unique
from typing import Final

import attrs

from bankd.core.gossip.options import MeshOptions
from bankd.simulator.world.plans.plan import LastingFault, LinkFault, NodeFault, Storm, Wipe
from bankd.simulator.world.plans.text import PlanFormat, PlanInvalid
from bankd.types import NodeId


@attrs.frozen
class Odds:
    """The properties of every link.

    The typical delay of a link is drawn once; a message takes up to ten times as long.
    """

    delay_ns_min: int = 100_000
    delay_ns_max: int = 5_000_000
    loss_ppm: int = 0
    duplicate_ppm: int = 0
    reorder_ppm: int = 0  # Later messages may overtake this share of the messages.
    encoded: bool = False  # messages are encoded and decoded, as on a real connection


@attrs.frozen
class Split(LastingFault):
    """No message passes between these members and all others."""

    side: tuple[NodeId, ...]


@attrs.frozen
class OneWay(Split):
    """Messages from these members to all others are lost. Messages to them arrive."""


@attrs.frozen
class BrokenLinks(LinkFault):
    """Messages on these links are lost. Members that cannot reach each other directly still can through others."""


@attrs.frozen
class Crash(NodeFault):
    """The process is killed, and started again after `for_ns`. A crash at time 0 delays the first start.

    With `moved`, the process starts again at another address.
    """

    moved: bool = False


@attrs.frozen
class Leave(NodeFault):
    """The process shuts down gracefully, and tells the other members. It is started again after `for_ns`."""


@attrs.frozen
class RoleChange:
    """A member joins the configuration, or leaves it. From then on its claims say so."""

    at_ns: int
    node: NodeId


@attrs.frozen
class Pause(NodeFault):
    """The process is suspended and does not notice. Messages to it wait, as many as fit into the buffers."""


@attrs.frozen
class Busy(NodeFault):
    """The event loop is blocked again and again: the member handles each message up to `turn_ns` late."""

    turn_ns: int


@attrs.frozen
class Twin(NodeFault):
    """A second process with this name, its own data directory and its own address takes part for `for_ns`."""


@attrs.frozen
class Replay(LastingFault):
    """Messages of the last `for_ns` arrive a second time."""


@unique
class Forged(Enum):
    """What is wrong with a forged message."""

    CLUSTER = "cluster"  # it comes from another cluster
    INCARNATION = "incarnation"  # a member is dead at an incarnation that no member reaches
    LISTS = "lists"  # thousands of members that do not exist
    LABELS = "labels"  # more labels than a member may have
    NAMES = "names"  # one member twice, alive and dead
    SLANDER = "slander"  # a member is dead at its own incarnation: an honest message may be wrong in the same way


@attrs.frozen
class Forgery:
    """A fault in which `to` receives a forged message about `node`, which is alive."""

    at_ns: int
    node: NodeId
    to: NodeId
    forged: str  # one of Forged


Fault = (
    Split | OneWay | BrokenLinks | Storm | Crash | Wipe | Leave | RoleChange | Pause | Busy | Twin | Replay | Forgery
)


@attrs.frozen
class GossipPlan:
    """One run. Until `safety_ns` there are faults. Then everything is repaired, and all members must agree.

    A disagreement is reported as a violation of G1 (see cluster.py and checkers.py in this package).
    """

    seed: int
    nodes: tuple[NodeId, ...]
    seeds: int
    safety_ns: int
    options: MeshOptions = attrs.field(factory=MeshOptions)
    network: Odds = Odds()
    drift_ppm_max: int = 0  # of the members' clocks, in both directions
    faults: tuple[Fault, ...] = ()
    stays_down: frozenset[NodeId] = frozenset()  # not started again at the end


FORMAT: Final = PlanFormat(
    GossipPlan,
    Fault,
    {
        "seed": "seed",
        "nodes": "nodes",
        "seeds": "seeds",
        "faults": "safety_ns",
        "options": "options",
        "network": "network",
        "drift": "drift_ppm_max",
    },
)
dumps = FORMAT.dumps


def loads(text: str) -> GossipPlan:
    """Return the plan that a text describes. Raises PlanInvalid if it cannot be read, or cannot be run."""
    plan = FORMAT.loads(text)
    if not plan.nodes or len(set(plan.nodes)) < len(plan.nodes):
        raise PlanInvalid("nodes: at least one, and no name twice")
    if plan.network.delay_ns_min > plan.network.delay_ns_max:
        raise PlanInvalid("network: delay_min is more than delay_max")
    kinds = [forged.value for forged in Forged]
    for fault in plan.faults:
        if isinstance(fault, Forgery) and fault.forged not in kinds:
            raise PlanInvalid(f"forgery: there is no kind {fault.forged!r} (one of {', '.join(kinds)})")
    return plan
