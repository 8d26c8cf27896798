"""Draw repeated damage to the disks of a minority of the nodes. The other nodes lose nothing.

- Rot flips bits in any file: the log, snapshots, the identity, the copy of term and vote, and the known peers.
- An older copy replaces a directory. It was taken before the node's latest start.
- A wipe empties a directory.

Most runs have one of these kinds. Peers must not accept a node whose directory was replaced or emptied as if nothing
had happened, and they can notice that only if they remember the node. So such a run begins with a quiet time, in which
there is no other fault than rot. All nodes connect with each other then, and those whose directories will be replaced
restart once. A node that rots in this time gets no older copy. Damage that peers cannot detect is not drawn
(tests/FAULTS.md, D09 and D10).

Only one minority of a run has damaged disks. So a majority has all acknowledged entries, and can restore the others.
`safety_ns` is the length of the part of the run in which faults happen.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.world.plans.plan import Crash, Fault, OlderCopy, Rot, Wipe
from bankd.simulator.world.random import PPM, Stream
from bankd.types import NodeId

ROTS_MAX: Final = 10  # The disk of one node rots at most this many times.
DOWNTIME_DIVISOR: Final = 10  # A damaged node starts again within the run's length divided by this.
REPLACED_MAX: Final = 3  # One directory is replaced or emptied at most this many times.
QUIET_TIME_DIVISOR: Final = 4  # The quiet time is the run's length divided by this.


@attrs.frozen
class Damage:
    """The faults that damage disks. No other fault may begin before `quiet_ns`."""

    faults: tuple[Fault, ...] = ()
    quiet_ns: int = 0

    def among(self, others: Iterable[Fault]) -> tuple[Fault, ...]:
        """Merge these faults with the `others` that begin after the quiet time, sorted by time."""
        every = [*self.faults, *(fault for fault in others if fault.at_ns >= self.quiet_ns)]
        return tuple(sorted(every, key=lambda fault: fault.at_ns))


# A `Kind` draws the damage to one node, given the length of the run in nanoseconds.
Kind = Callable[[Stream, NodeId, int], Iterator[Fault]]


def rots(stream: Stream, node: NodeId, safety_ns: int) -> Iterator[Fault]:
    for _ in range(stream.between(1, ROTS_MAX)):
        yield Rot(at_ns=stream.below(safety_ns), for_ns=stream.below(safety_ns // DOWNTIME_DIVISOR), node=node)


def older_copies(stream: Stream, node: NodeId, safety_ns: int) -> Iterator[Fault]:
    """Restart the node, and later replace its directory by copies from before that start."""
    quiet_ns = safety_ns // QUIET_TIME_DIVISOR
    # The node is back within three quarters of the quiet time, so that its peers can see the new start.
    at_ns = stream.between(quiet_ns // 4, quiet_ns // 2)
    for_ns = stream.between(1, quiet_ns // 4)
    yield Crash(at_ns, for_ns, node, power=stream.chance(PPM // 2))
    for _ in range(stream.between(1, REPLACED_MAX)):
        # The copy is taken while the node is down, or while it still runs before the crash.
        taken_ns = at_ns + stream.below(for_ns) if stream.chance(PPM // 2) else stream.below(at_ns)
        replaced_ns = stream.between(quiet_ns, safety_ns - 1)
        yield OlderCopy(replaced_ns, stream.below(safety_ns // DOWNTIME_DIVISOR), node, taken_ns)


def wipes(stream: Stream, node: NodeId, safety_ns: int) -> Iterator[Fault]:
    for _ in range(stream.between(1, REPLACED_MAX)):
        at_ns = stream.between(safety_ns // QUIET_TIME_DIVISOR, safety_ns - 1)
        yield Wipe(at_ns, stream.below(safety_ns // DOWNTIME_DIVISOR), node)


# A run picks one of these combinations. Rot alone is listed three times, so that half of the runs get it.
KINDS: Final[tuple[tuple[Kind, ...], ...]] = (
    (rots,),
    (rots,),
    (rots,),
    (older_copies,),
    (wipes,),
    (rots, older_copies),
)


def draw_lost_disk(stream: Stream, nodes: Sequence[NodeId], safety_ns: int) -> Damage:
    """Draw one node whose directory is emptied, once or several times."""
    return Damage(tuple(wipes(stream, stream.pick(nodes), safety_ns)), safety_ns // QUIET_TIME_DIVISOR)


def draw_damage(stream: Stream, minority: Sequence[NodeId], safety_ns: int) -> Damage:
    """Draw what happens to the disks of these nodes."""
    kinds = stream.pick(KINDS)
    faults = tuple(fault for node in minority for kind in kinds for fault in kind(stream, node, safety_ns))
    quiet_ns = 0 if kinds == (rots,) else safety_ns // QUIET_TIME_DIVISOR
    # If rot makes a start fail, the peers never see that start, and cannot detect an older copy.
    rotted_early = {fault.node for fault in faults if isinstance(fault, Rot) and fault.at_ns < quiet_ns}
    detectable = (fault for fault in faults if not (isinstance(fault, OlderCopy) and fault.node in rotted_early))
    return Damage(tuple(detectable), quiet_ns)
