"""Draw the faults of a run: which kinds, how many of each, when, and for how long.

Each kind has a random stream that is named after its function. So leaving out one kind does not change the others, but
renaming a function changes the faults that it draws.

`plans/plan.py` explains the classes of faults. Ids such as N12 refer to tests/FAULTS.md.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import permutations
from typing import Final

import attrs

from bankd.simulator.world.clocks import S
from bankd.simulator.world.plans.plan import (
    DISK_OPERATIONS,
    ClockJump,
    Clog,
    Crash,
    FailingDisk,
    Fault,
    Freeze,
    FullDisk,
    HungDisk,
    LeadershipTransfer,
    Link,
    Partition,
    ProductOptions,
    SlowDisk,
    Storm,
)
from bankd.simulator.world.random import PPM, Stream
from bankd.types import NodeId

KIND_PPM: Final = 250_000  # Each kind of fault occurs in this share of the runs.
QUIET_RUN_PPM: Final = 50_000  # This share of the runs draws none of the kinds below.
FAULTS_MAX: Final = (1, 3, 10, 30)  # One of these limits the number of faults of a kind.
# One of these limits how long the faults of a kind last, in millionths of an election timeout.
LENGTHS: Final = (100_000, 500_000, 1_200_000, 3_000_000, 8_000_000)
FOREVER_NS: Final = 3_600 * S

STORM_LOSS_PPM: Final = 500_000
STORM_DUPLICATE_PPM: Final = 300_000
JUMPS_NS_MAX: Final = (10 * S, 3_600 * S, 365 * 86_400 * S)
CRASH_OPERATIONS_MAX: Final = 40  # For comparison, a new log segment takes about a dozen disk operations.
TURMOIL_MAX: Final = 60  # `turmoil` draws at most this many faults in a row.
SLEEPERS_MAX: Final = 30


@attrs.define(eq=False)
class Draw:
    """The random stream and the limits for the faults of one kind."""

    stream: Stream
    nodes: Sequence[NodeId]
    timeout_ns: int  # This is the election timeout.
    safety_ns: int  # Faults begin before this time.
    lengths: Sequence[int] = LENGTHS
    faults_max: Sequence[int] = FAULTS_MAX

    def times(self) -> Iterator[tuple[int, int]]:
        """Draw the start and the duration of each fault."""
        length_ns_max = self.timeout_ns * self.stream.pick(self.lengths) // PPM
        for _ in range(self.stream.between(1, self.stream.pick(self.faults_max))):
            yield self.stream.below(self.safety_ns), self.stream.between(1, length_ns_max)

    def node(self) -> NodeId:
        return self.stream.pick(self.nodes)

    def links(self) -> tuple[Link, ...]:
        """Draw a shape of partition, and return the links that it cuts."""
        if len(self.nodes) == 1:
            return ()  # A single node has no links.
        shape = self.stream.pick((isolated, halves, halves, one_way, bridge, some_links))
        return tuple(shape(self.stream.shuffled(self.nodes), self.stream))


# The following functions are the shapes of partitions. They get the nodes in a random order.


def isolated(nodes: Sequence[NodeId], stream: Stream) -> Iterator[Link]:
    return (link for link in permutations(nodes, 2) if nodes[0] in link)


def halves(nodes: Sequence[NodeId], stream: Stream) -> Iterator[Link]:
    side = nodes[: stream.between(1, len(nodes) - 1)]
    return (link for link in permutations(nodes, 2) if (link[0] in side) != (link[1] in side))


def one_way(nodes: Sequence[NodeId], stream: Stream) -> Iterator[Link]:
    side = nodes[: stream.between(1, len(nodes) - 1)]
    return (link for link in permutations(nodes, 2) if link[0] in side and link[1] not in side)


def bridge(nodes: Sequence[NodeId], stream: Stream) -> Iterator[Link]:
    """Only the first node reaches both halves."""
    return halves(nodes[1:], stream) if len(nodes) > 2 else iter(())


def some_links(nodes: Sequence[NodeId], stream: Stream) -> Iterator[Link]:
    return (link for link in permutations(nodes, 2) if stream.chance(PPM // 3))


# Kinds of faults


def partitions(draw: Draw) -> Iterator[Fault]:
    return (Partition(at_ns, for_ns, draw.links()) for at_ns, for_ns in draw.times())


def flapping(draw: Draw) -> Iterator[Fault]:
    """Break the same links again and again, for one to three election timeouts each time (N12)."""
    links = draw.links()
    at_ns = draw.stream.below(draw.safety_ns)
    for _ in range(draw.stream.between(3, 12)):
        for_ns = draw.stream.between(draw.timeout_ns, 3 * draw.timeout_ns)
        yield Partition(at_ns, for_ns, links)
        at_ns += for_ns + draw.stream.between(draw.timeout_ns, 3 * draw.timeout_ns)


def clogs(draw: Draw) -> Iterator[Fault]:
    return (Clog(at_ns, for_ns, draw.links()) for at_ns, for_ns in draw.times())


def storms(draw: Draw) -> Iterator[Fault]:
    below, timeout_ns = draw.stream.below, draw.timeout_ns
    for at_ns, for_ns in draw.times():
        yield Storm(
            at_ns,
            for_ns,
            draw.links(),
            loss_ppm=below(STORM_LOSS_PPM),
            duplicate_ppm=below(STORM_DUPLICATE_PPM),
            delay_ns_max=below(2 * timeout_ns),
        )


def kills(draw: Draw) -> Iterator[Fault]:
    return (Crash(at_ns, for_ns, draw.node(), power=False) for at_ns, for_ns in draw.times())


def power_losses(draw: Draw) -> Iterator[Fault]:
    return (Crash(at_ns, for_ns, draw.node(), power=True) for at_ns, for_ns in draw.times())


def crashes_in_writes(draw: Draw) -> Iterator[Fault]:
    stream = draw.stream
    for at_ns, for_ns in draw.times():
        operations = stream.between(1, CRASH_OPERATIONS_MAX)
        yield Crash(at_ns, for_ns, draw.node(), power=stream.chance(PPM // 2), operations=operations)


def outages(draw: Draw) -> Iterator[Fault]:
    """All nodes lose power at the same moment (D20)."""
    for at_ns, for_ns in draw.times():
        yield from (Crash(at_ns, draw.stream.between(1, for_ns), node, power=True) for node in draw.nodes)


def freezes(draw: Draw) -> Iterator[Fault]:
    return (Freeze(at_ns, for_ns, draw.node()) for at_ns, for_ns in draw.times())


def hand_overs(draw: Draw) -> Iterator[Fault]:
    return (LeadershipTransfer(at_ns, for_ns, draw.node()) for at_ns, for_ns in draw.times())


def clock_jumps(draw: Draw) -> Iterator[Fault]:
    between = draw.stream.between
    by_ns_max = draw.stream.pick(JUMPS_NS_MAX)
    return (ClockJump(at_ns, draw.node(), between(-by_ns_max, by_ns_max)) for at_ns, _ in draw.times())


def slow_disks(draw: Draw) -> Iterator[Fault]:
    below, timeout_ns = draw.stream.below, draw.timeout_ns
    return (SlowDisk(at_ns, for_ns, draw.node(), below(timeout_ns)) for at_ns, for_ns in draw.times())


def hung_disks(draw: Draw) -> Iterator[Fault]:
    return (HungDisk(at_ns, for_ns, draw.node()) for at_ns, for_ns in draw.times())


def turmoil(draw: Draw) -> Iterator[Fault]:
    """One node after the other is isolated or loses power, sometimes all of them.

    So leaders change before their logs are equal again (paper 5.4.2, figure 8). Each fault lasts about as long as
    an election.
    """
    stream, timeout_ns = draw.stream, draw.timeout_ns
    at_ns = stream.below(draw.safety_ns)
    for _ in range(stream.between(5, TURMOIL_MAX)):
        for_ns = stream.between(timeout_ns // 2, 4 * timeout_ns)
        way = stream.pick(("isolated", "isolated", "isolated", "power", "power", "outage"))
        if way == "isolated":
            yield Partition(at_ns, for_ns, tuple(isolated(stream.shuffled(draw.nodes), stream)))
        else:
            lost = draw.nodes if way == "outage" else [draw.node()]
            yield from (Crash(at_ns, stream.between(1, for_ns), node, power=True) for node in lost)
        at_ns += stream.between(timeout_ns // 4, 2 * timeout_ns)


def sleepers(draw: Draw) -> Iterator[Fault]:
    """Suspend one node after the other, each until its peers have elected a new leader.

    The node stays cut off for a while after it resumes. It has counted no ticks, so it may believe that it still leads
    (P02). Sometimes it then receives answers to old messages (R03).
    """
    stream, timeout_ns = draw.stream, draw.timeout_ns
    at_ns = stream.below(draw.safety_ns)
    for _ in range(stream.between(5, SLEEPERS_MAX)):
        nodes = stream.shuffled(draw.nodes)
        freeze_delay_ns = stream.below(timeout_ns // 2)
        for_ns = stream.between(timeout_ns, 4 * timeout_ns)
        isolated_ns = freeze_delay_ns + for_ns + stream.between(1, timeout_ns)
        yield Freeze(at_ns + freeze_delay_ns, for_ns, nodes[0])
        if stream.chance(PPM // 2):
            yield Partition(at_ns, isolated_ns, tuple(isolated(nodes, stream)))
        else:
            yield Clog(at_ns, isolated_ns, tuple((node, nodes[0]) for node in nodes[1:]))
        at_ns += isolated_ns + stream.between(1, 2 * timeout_ns)


def full_disks(draw: Draw) -> Iterator[Fault]:
    chance = draw.stream.chance
    return (FullDisk(at_ns, for_ns, draw.node(), noticed=chance(PPM // 2)) for at_ns, for_ns in draw.times())


def failing_disks(draw: Draw) -> Iterator[Fault]:
    pick = draw.stream.pick
    return (FailingDisk(at_ns, for_ns, draw.node(), pick(DISK_OPERATIONS)) for at_ns, for_ns in draw.times())


def wrong_leaders(draw: Draw) -> Iterator[Fault]:
    """One node is made the leader again and again, and then its clock jumps."""
    node = draw.node()
    by_ns_max = draw.stream.pick(JUMPS_NS_MAX)
    for at_ns, for_ns in draw.times():
        yield LeadershipTransfer(at_ns, for_ns, node)
        yield ClockJump(at_ns + for_ns, node, draw.stream.between(-by_ns_max, by_ns_max))


Kind = Callable[[Draw], Iterator[Fault]]

# A process survives the CONTINUING kinds. The ENDING kinds can end it.
CONTINUING: Final[tuple[Kind, ...]] = (
    partitions, flapping, clogs, storms, freezes, hand_overs, clock_jumps, slow_disks, hung_disks,
)  # fmt: skip
ENDING: Final[tuple[Kind, ...]] = (kills, power_losses, crashes_in_writes, outages, full_disks, failing_disks)
# These kinds draw sequences that independent faults seldom produce.
COMBINED: Final[tuple[Kind, ...]] = (turmoil, sleepers, wrong_leaders)


def draw_faults(
    stream: Stream, nodes: Sequence[NodeId], stays_down: Sequence[NodeId], product: ProductOptions, safety_ns: int
) -> tuple[Fault, ...]:
    """Draw the faults of a run, which all begin before `safety_ns`. The nodes in `stays_down` crash and never restart.

    The faults are in the order of their times, except in a quiet run, which has only these crashes.
    """
    faults = list(_leaving(stream, stays_down, safety_ns))
    if stream.chance(QUIET_RUN_PPM):
        return tuple(faults)
    for kind in (*CONTINUING, *ENDING, *COMBINED):
        kind_stream = Stream(stream.u64(), kind.__name__)
        is_enabled = stream.chance(KIND_PPM)
        if is_enabled:
            faults += kind(Draw(kind_stream, nodes, product.election_timeout_ns, safety_ns))
    return tuple(sorted((fault for fault in faults if fault.at_ns < safety_ns), key=lambda fault: fault.at_ns))


def _leaving(stream: Stream, stays_down: Sequence[NodeId], safety_ns: int) -> Iterator[Fault]:
    """These nodes crash, and stay down."""
    for node in stays_down:
        yield Crash(stream.below(safety_ns), FOREVER_NS, node, power=stream.chance(PPM // 2))
