"""Draw long absences of nodes. An absent node then needs a snapshot, because its peers have compacted their logs.

An absence is a crash or a partition that lasts up to half of the run. When it ends and the snapshot is sent, another
fault may happen:

- The receiver crashes in the middle of a disk operation, or its disk is slow or full.
- The senders crash one after the other, or the leadership is transferred.
- The receiver loses its connections again.

`timeout_ns` is the election timeout.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from bankd.simulator.world.draw.faults import CRASH_OPERATIONS_MAX, Draw, isolated
from bankd.simulator.world.plans.plan import (
    Crash,
    Fault,
    FullDisk,
    LeadershipTransfer,
    Partition,
    ProductOptions,
    SlowDisk,
)
from bankd.simulator.world.random import PPM, Stream
from bankd.types import NodeId

ABSENCES_MAX: Final = 3  # A run has at most this many absences.
CUT_OFF_ONLY_PPM: Final = 350_000  # In this share of the runs with absences, they cause no crashes.


def draw_absences(
    stream: Stream, nodes: Sequence[NodeId], product: ProductOptions, safety_ns: int
) -> tuple[Fault, ...]:
    draw = Draw(stream, nodes, product.election_timeout_ns, safety_ns)
    no_crashes = stream.chance(CUT_OFF_ONLY_PPM)
    away = [fault for _ in range(stream.between(1, ABSENCES_MAX)) for fault in _absence(draw, no_crashes=no_crashes)]
    return tuple(fault for fault in away if fault.at_ns < safety_ns)


def _absence(draw: Draw, *, no_crashes: bool) -> Iterator[Fault]:
    """Draw the absence of one node, and another fault at about the time when it returns."""
    stream = draw.stream
    nodes = draw.stream.shuffled(draw.nodes)
    at_ns = stream.below(draw.safety_ns // 2)
    for_ns = stream.between(draw.safety_ns // 6, draw.safety_ns // 2)
    if no_crashes or stream.chance(PPM // 2):
        yield Partition(at_ns, for_ns, tuple(isolated(nodes, stream)))
    else:
        yield Crash(at_ns, for_ns, nodes[0], power=stream.chance(PPM // 2))
    at_return = WITHOUT_CRASHES if no_crashes else WITHOUT_CRASHES + WITH_CRASHES
    yield from stream.pick(at_return)(draw, nodes, at_ns + for_ns + stream.below(draw.timeout_ns))


# An `AtReturn` draws the faults that happen when the absent node, `nodes[0]`, returns.
AtReturn = Callable[[Draw, Sequence[NodeId], int], Iterator[Fault]]


def nothing_else(draw: Draw, nodes: Sequence[NodeId], at_ns: int) -> Iterator[Fault]:
    yield from ()


def leader_changes(draw: Draw, nodes: Sequence[NodeId], at_ns: int) -> Iterator[Fault]:
    yield from (LeadershipTransfer(at_ns, draw.timeout_ns, node) for node in nodes[1:])


def isolated_again(draw: Draw, nodes: Sequence[NodeId], at_ns: int) -> Iterator[Fault]:
    yield Partition(at_ns, draw.stream.between(1, 3 * draw.timeout_ns), tuple(isolated(nodes, draw.stream)))


def receiver_is_slow(draw: Draw, nodes: Sequence[NodeId], at_ns: int) -> Iterator[Fault]:
    yield SlowDisk(at_ns, 8 * draw.timeout_ns, nodes[0], draw.stream.below(draw.timeout_ns // 2))


def receiver_crashes(draw: Draw, nodes: Sequence[NodeId], at_ns: int) -> Iterator[Fault]:
    """Crash the receiver in the middle of a disk operation. Storing a snapshot takes about a dozen operations."""
    stream = draw.stream
    operations = stream.between(1, CRASH_OPERATIONS_MAX)
    for_ns = stream.between(1, 3 * draw.timeout_ns)
    yield Crash(at_ns, for_ns, nodes[0], power=stream.chance(PPM // 2), operations=operations)


def senders_crash(draw: Draw, nodes: Sequence[NodeId], at_ns: int) -> Iterator[Fault]:
    """Crash the other nodes one after the other, because any of them may be the sender."""
    for node in nodes[1:]:
        for_ns = draw.stream.between(1, draw.timeout_ns)
        yield Crash(at_ns, for_ns, node, power=draw.stream.chance(PPM // 2))
        at_ns += for_ns + draw.stream.below(2 * draw.timeout_ns)


def receiver_is_full(draw: Draw, nodes: Sequence[NodeId], at_ns: int) -> Iterator[Fault]:
    for_ns = draw.stream.between(1, 8 * draw.timeout_ns)
    yield FullDisk(at_ns, for_ns, nodes[0], noticed=draw.stream.chance(PPM // 2))


WITHOUT_CRASHES: Final[tuple[AtReturn, ...]] = (nothing_else, leader_changes, isolated_again, receiver_is_slow)
WITH_CRASHES: Final[tuple[AtReturn, ...]] = (receiver_crashes, receiver_crashes, senders_crash, receiver_is_full)
