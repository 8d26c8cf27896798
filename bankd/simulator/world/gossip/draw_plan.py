"""Draw the plan of a gossip cluster from a seed: every run gets its own mix of faults (see `world/draw/plan.py`).

`gossip/plan.py` explains the classes of faults, which happen in the first `safety_ns` of a run. `seed` is the random
seed, whereas `seeds` are the members through which others join.

Most clusters are small, because most faults need only three members. Some have 50 members, and a few up to 200. These
run only briefly. The product promises to survive everything that is drawn.

Each kind of fault has a random stream that is named after its function, so renaming the function changes the plans.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs

from bankd.core.gossip.options import MeshOptions
from bankd.simulator.world.clocks import MS, S
from bankd.simulator.world.draw import faults as replica_faults
from bankd.simulator.world.gossip.plan import (
    BrokenLinks,
    Busy,
    Crash,
    Fault,
    Forged,
    Forgery,
    GossipPlan,
    Leave,
    Odds,
    OneWay,
    Pause,
    Replay,
    RoleChange,
    Split,
    Twin,
)
from bankd.simulator.world.plans.plan import Storm, Wipe
from bankd.simulator.world.random import PPM, Stream
from bankd.types import NodeId

SIZES: Final = (2, 3, 3, 4, 5, 5, 5, 7, 7, 10, 10, 20)
LARGE_SIZES: Final = (50, 50, 50, 100, 200)
LARGE_PPM: Final = 60_000  # This share of the runs has a large cluster.
PERIODS: Final = (60, 120, 240, 360)  # The phase with faults lasts one of these numbers of protocol periods.
LARGE_PERIODS: Final = 60
PERIODS_NS: Final = (200 * MS, 500 * MS, 1 * S, 1 * S)
KIND_PPM: Final = 250_000  # Each kind of fault occurs in this share of the runs.
FAULTS_MAX: Final = (1, 3, 10)  # One of these limits the number of faults of a kind.
# One of these limits how long the faults of a kind last, in millionths of a period.
LENGTHS: Final = (2_000_000, 8_000_000, 30_000_000)
ODDS_PPM: Final = (0, 0, 10_000, 50_000, 200_000)
DRIFTS_PPM: Final = (0, 200, 50_000)
STAYING_DOWN_PPM: Final = 400_000  # In this share of the runs, some members stay down.
FOREVER_NS: Final = 3_600 * S
RESTARTED_MAX: Final = 50  # members that restart at the same time


@attrs.define(eq=False, kw_only=True)
class Draw(replica_faults.Draw):
    """The inputs from which the faults of one kind are drawn.

    `times()` yields a random start and duration for each fault, and `node()` picks a random member. The inherited
    `timeout_ns` is the protocol period here.
    """

    seeds: Sequence[NodeId]


def splits(draw: Draw) -> Iterator[Fault]:
    stream = draw.stream
    for at_ns, for_ns in draw.times():
        shuffled = stream.shuffled(draw.nodes)
        any_size = stream.between(1, len(draw.nodes) - 1)
        side = shuffled[: stream.pick((1, any_size))]  # At least half of the splits cut off a single member.
        kind = OneWay if stream.chance(PPM // 3) else Split
        yield kind(at_ns, for_ns, tuple(sorted(side)))


def long_splits(draw: Draw) -> Iterator[Fault]:
    """Draw one split that lasts long enough for both sides to mark each other dead."""
    at_ns = draw.stream.below(draw.safety_ns // 4)
    side = draw.stream.shuffled(draw.nodes)[: draw.stream.between(1, len(draw.nodes) - 1)]
    yield Split(at_ns, draw.safety_ns // 2, tuple(sorted(side)))


def broken_links(draw: Draw) -> Iterator[Fault]:
    if len(draw.nodes) > 3:
        for at_ns, for_ns in draw.times():
            one, other, *_ = draw.stream.shuffled(draw.nodes)
            both_ways = (one, other), (other, one)
            directions = draw.stream.between(1, 2)
            yield BrokenLinks(at_ns, 10 * for_ns, both_ways[:directions])


def storms(draw: Draw) -> Iterator[Fault]:
    below = draw.stream.below
    for at_ns, for_ns in draw.times():
        loss_ppm = below(PPM // 2)
        duplicate_ppm = below(PPM // 3)
        delay_ns_max = below(3 * draw.timeout_ns)
        yield Storm(at_ns, for_ns, (), loss_ppm, duplicate_ppm, delay_ns_max)  # It lists no links, as it hits all.


def crashes(draw: Draw) -> Iterator[Fault]:
    chance = draw.stream.chance
    for at_ns, for_ns in draw.times():
        node = draw.node()
        yield Crash(at_ns, for_ns, node, moved=chance(PPM // 3) and node not in draw.seeds)


def late_starts(draw: Draw) -> Iterator[Fault]:
    for node in draw.nodes[1:]:
        if draw.stream.chance(PPM // 2):
            yield Crash(0, draw.stream.below(draw.safety_ns // 2), node)


def mass_restarts(draw: Draw) -> Iterator[Fault]:
    at_ns = draw.stream.below(draw.safety_ns)
    for node in draw.stream.shuffled(draw.nodes)[:RESTARTED_MAX]:
        yield Crash(at_ns, draw.stream.between(1, 20 * draw.timeout_ns), node)


def wipes(draw: Draw) -> Iterator[Fault]:
    return (Wipe(at_ns, for_ns, draw.node()) for at_ns, for_ns in draw.times())


def leaves(draw: Draw) -> Iterator[Fault]:
    return (Leave(at_ns, for_ns, draw.node()) for at_ns, for_ns in draw.times())


def changes(draw: Draw) -> Iterator[Fault]:
    return (RoleChange(at_ns, draw.node()) for at_ns, _ in draw.times())


def pauses(draw: Draw) -> Iterator[Fault]:
    return (Pause(at_ns, for_ns, draw.node()) for at_ns, for_ns in draw.times())


def naps(draw: Draw) -> Iterator[Fault]:
    """One member pauses again and again, for two periods each time."""
    node = draw.node()
    pause_ns = 2 * draw.timeout_ns
    return (Pause(at_ns, pause_ns, node) for at_ns in range(0, draw.safety_ns, 10 * pause_ns))


def sleepers(draw: Draw) -> Iterator[Fault]:
    """Half of the members pause again and again. One may suspect a member, and sleep through the refutation."""
    for node in draw.stream.shuffled(draw.nodes)[: len(draw.nodes) // 2]:
        at_ns = draw.stream.below(draw.safety_ns)
        while at_ns < draw.safety_ns:
            for_ns = draw.stream.between(1, 30 * draw.timeout_ns)
            yield Pause(at_ns, for_ns, node)
            at_ns += for_ns + draw.stream.between(1, 10 * draw.timeout_ns)


def busy_loops(draw: Draw) -> Iterator[Fault]:
    between = draw.stream.between
    return (Busy(at_ns, 10 * for_ns, draw.node(), between(1, 2 * draw.timeout_ns)) for at_ns, for_ns in draw.times())


def twins(draw: Draw) -> Iterator[Fault]:
    return (Twin(at_ns, for_ns, draw.node()) for at_ns, for_ns in draw.times())


def replays(draw: Draw) -> Iterator[Fault]:
    return (Replay(at_ns, 10 * for_ns) for at_ns, for_ns in draw.times())


def forgeries(draw: Draw) -> Iterator[Fault]:
    kinds = [forged.value for forged in Forged]
    return (Forgery(at_ns, draw.node(), draw.node(), draw.stream.pick(kinds)) for at_ns, _ in draw.times())


KINDS: Final[tuple[Callable[[Draw], Iterator[Fault]], ...]] = (
    splits, long_splits, broken_links, storms, crashes, late_starts, mass_restarts, wipes, leaves, changes, pauses,
    naps, sleepers, busy_loops, twins, replays, forgeries,
)  # fmt: skip


def draw(seed: int, *, size: int | None = None) -> GossipPlan:
    """Return the plan of a seed. Without `size`, the number of members is drawn too.

    The plan is the same in every process, until this module changes.
    """
    stream = Stream(seed, "mesh swarm")
    is_large = stream.chance(LARGE_PPM)
    drawn_size = stream.pick(LARGE_SIZES if is_large else SIZES)
    nodes = tuple(NodeId(f"n{number}") for number in range(1, (size or drawn_size) + 1))
    seeds = nodes[: stream.between(1, min(3, len(nodes)))]
    period_ns = stream.pick(PERIODS_NS)
    periods = stream.pick(PERIODS)
    safety_ns = period_ns * (LARGE_PERIODS if is_large else periods)
    stays_down: Sequence[NodeId] = ()
    if stream.chance(STAYING_DOWN_PPM):  # never the first member, which all others know
        stays_down = stream.shuffled(nodes[1:])[: stream.between(1, max(1, len(nodes) // 2))]
    return GossipPlan(
        seed=seed,
        nodes=nodes,
        seeds=len(seeds),
        safety_ns=safety_ns,
        options=MeshOptions(period_ns=period_ns, probe_timeout_ns=3 * period_ns // 10),
        network=draw_odds(stream, period_ns),
        drift_ppm_max=stream.pick(DRIFTS_PPM),
        faults=draw_faults(
            seed, stays_down, Draw(stream, nodes, period_ns, safety_ns, LENGTHS, FAULTS_MAX, seeds=seeds)
        ),
        stays_down=frozenset(stays_down),
    )


def draw_odds(stream: Stream, period_ns: int) -> Odds:
    delay_ns_max = min(stream.pick((1 * MS, 5 * MS, 50 * MS)), period_ns // 50)
    return Odds(
        delay_ns_min=delay_ns_max // 10,
        delay_ns_max=delay_ns_max,
        loss_ppm=stream.pick(ODDS_PPM),
        duplicate_ppm=stream.pick(ODDS_PPM),
        reorder_ppm=stream.pick(ODDS_PPM),
        encoded=stream.chance(PPM // 8),
    )


def draw_faults(seed: int, stays_down: Sequence[NodeId], draw: Draw) -> tuple[Fault, ...]:
    """All faults, in the order of their times. Each kind gets a copy of `draw` with a stream of its own."""
    leaving = Stream(seed, "mesh leaving")
    faults: list[Fault] = [Crash(leaving.below(draw.safety_ns), FOREVER_NS, node) for node in stays_down]
    for kind in KINDS:
        stream = Stream(seed, f"mesh {kind.__name__}")
        if stream.chance(KIND_PPM):
            faults += kind(attrs.evolve(draw, stream=stream))
    return tuple(sorted(faults, key=lambda fault: fault.at_ns))
