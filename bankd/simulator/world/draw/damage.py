"""Draw damaged disks: those of one minority of a run, as often as possible, while the others lose nothing.

    rot            flipped bits in any file: log, snapshots, identity, the copy of term and vote, known peers
    older copies   a directory is replaced by a copy from before the node's last start but one, or earlier
    wipes          a directory is emptied

Most runs have one of these kinds. A node whose directory was replaced or emptied must not be accepted as if nothing had happened, and that depends on what
its peers remember. So such a run begins with a time without other faults except rot. All nodes connect with each other then, and those whose directories
will be replaced start once more. A node that rots in this time keeps its directory. What peers cannot detect is not drawn (tests/FAULTS.md, D09 and D10).

A run has only one minority with damaged disks. So a majority has all that was acknowledged, and refills the others.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.world.plans.plan import Crash, Fault, OlderCopy, Rot, Wipe
from bankd.simulator.world.random import PPM, Stream
from bankd.types import NodeId

ROTS_MAX: Final = 10  # of one node
SOON: Final = 10  # the node starts again within this part of the run
REPLACED_MAX: Final = 3  # times, for one directory
CONNECTED: Final = 4  # all nodes have connected with each other after this part of the run


@attrs.frozen
class Damage:
    """`faults`, and no others before `quiet_ns`."""

    faults: tuple[Fault, ...] = ()
    quiet_ns: int = 0

    def among(self, others: Iterable[Fault]) -> tuple[Fault, ...]:
        """All the faults of the run, in the order of their times."""
        every = [*self.faults, *(fault for fault in others if fault.at_ns >= self.quiet_ns)]
        return tuple(sorted(every, key=lambda fault: fault.at_ns))


Kind = Callable[[Stream, NodeId, int], Iterator[Fault]]  # of one node, in a run of so many nanoseconds


def rots(stream: Stream, node: NodeId, safety_ns: int) -> Iterator[Fault]:
    for _ in range(stream.between(1, ROTS_MAX)):
        yield Rot(stream.below(safety_ns), stream.below(safety_ns // SOON), node)


def older_copies(stream: Stream, node: NodeId, safety_ns: int) -> Iterator[Fault]:
    """Copies are taken while the node runs, or while it is down."""
    quiet_ns = safety_ns // CONNECTED
    at_ns, for_ns = stream.between(quiet_ns // 4, quiet_ns // 2), stream.between(1, quiet_ns // 4)
    yield Crash(at_ns, for_ns, node, power=stream.chance(PPM // 2))
    for _ in range(stream.between(1, REPLACED_MAX)):
        taken_ns = at_ns + stream.below(for_ns) if stream.chance(PPM // 2) else stream.below(at_ns)
        replaced_ns = stream.between(quiet_ns, safety_ns - 1)
        yield OlderCopy(replaced_ns, stream.below(safety_ns // SOON), node, taken_ns)


def wipes(stream: Stream, node: NodeId, safety_ns: int) -> Iterator[Fault]:
    for _ in range(stream.between(1, REPLACED_MAX)):
        at_ns = stream.between(safety_ns // CONNECTED, safety_ns - 1)
        yield Wipe(at_ns, stream.below(safety_ns // SOON), node)


KINDS: Final[tuple[tuple[Kind, ...], ...]] = (
    (rots,),
    (rots,),
    (rots,),
    (older_copies,),
    (wipes,),
    (rots, older_copies),
)


def draw_lost_disk(stream: Stream, nodes: Sequence[NodeId], safety_ns: int) -> Damage:
    """One node's directory is emptied, once or several times."""
    return Damage(tuple(wipes(stream, stream.pick(nodes), safety_ns)), safety_ns // CONNECTED)


def draw_damage(stream: Stream, minority: Sequence[NodeId], safety_ns: int) -> Damage:
    """What happens to the disks of these nodes."""
    kinds = stream.pick(KINDS)
    faults = tuple(fault for node in minority for kind in kinds for fault in kind(stream, node, safety_ns))
    quiet_ns = 0 if kinds == (rots,) else safety_ns // CONNECTED
    # If a start fails because of rot, the others do not meet the node in it.
    unmet = {fault.node for fault in faults if isinstance(fault, Rot) and fault.at_ns < quiet_ns}
    noticed = (fault for fault in faults if not (isinstance(fault, OlderCopy) and fault.node in unmet))
    return Damage(tuple(noticed), quiet_ns)
