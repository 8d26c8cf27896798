"""What the mesh achieves, in a simulated world: `python -m bench.features.mesh`.

    news      periods until all members know of one that joined, left or died
    bytes     what a member sends in a second, by the size of the mesh
    trouble   members falsely declared dead while one member pauses once a minute, or is slow,
              with Lifeguard and without

In each direction, 5% of the messages are lost. Times are simulated, so these figures do not depend on the machine, and
the same seed gives the same ones.
"""

import argparse
import os
import statistics
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from itertools import count, product
from math import ceil, log2
from typing import Final

import attrs

from bankd.core.gossip.messages import MemberState
from bankd.core.gossip.options import MeshOptions
from bankd.core.gossip.ready import MeshReady, StateChanged
from bankd.simulator.world.clocks import EventQueue
from bankd.simulator.world.gossip.host import Context, Host, Watcher
from bankd.simulator.world.gossip.judges import GossipLimits
from bankd.simulator.world.gossip.network import GossipNetwork
from bankd.simulator.world.gossip.plan import Odds
from bankd.types import NodeId
from bankd.wire.frames import HEADER_BYTES
from bankd.wire.peers.gossip_codec import encode_gossip_message

S: Final = 1_000_000_000
MS: Final = 1_000_000
SIZES: Final = (5, 50, 200)
SIZES_OF_BYTES: Final = (3, 5, 10, 20, 50, 100, 200)
LOSSY: Final = Odds(delay_ns_min=100_000, delay_ns_max=2 * MS, loss_ppm=50_000)
LOOKS: Final = 10  # in a period
MINUTE_NS: Final = 60 * S
HOUR_NS: Final = 3_600 * S


class Lab:
    """A mesh of `size` members that know each other, in a world where only the bench does anything."""

    def __init__(self, size: int, seed: int, options: MeshOptions, odds: Odds = LOSSY) -> None:
        self.queue = EventQueue()
        self.terms = GossipLimits(options, size)
        self._seed = seed
        self._numbers = count(1)
        self.around = Context(self.queue, GossipNetwork(odds, seed, self.queue), options, seeds=["n1:7401"])
        self.hosts = [self.make() for _ in range(size)]
        for host in self.hosts:
            host.start()
        self.wait(lambda: all(len(host.known) == size for host in self.hosts))
        self.rest()

    def make(self) -> Host:
        """One more machine, whose process is not started."""
        name = NodeId(f"n{next(self._numbers)}")
        return Host(name, f"{name}:7401", self._seed, 0, self.around)

    def rest(self) -> None:
        self.queue.run_until(self.queue.now_ns + self.terms.spread_ns)

    def wait(self, holds: Callable[[], bool]) -> float:
        """Let time pass until it holds, and return how many periods that took."""
        began_ns, step_ns = self.queue.now_ns, self.terms.period_ns // LOOKS
        while not holds():
            self.queue.run_until(self.queue.now_ns + step_ns)
            assert self.queue.now_ns - began_ns < HOUR_NS, "the members do not come to agree"
        return (self.queue.now_ns - began_ns) / self.terms.period_ns

    def all_hold(self, subject: Host, *states: MemberState) -> bool:
        """Whether all others hold one for this; not to know it is to hold it for nothing."""
        known = (host.known.get(subject.name) for host in self.hosts if host is not subject)
        return all(member is not None and member.claim.state in states for member in known)


# Broadcasts


def join_and_leave(lab: Lab) -> tuple[float, float]:
    """In periods: until all know a new member, and that it has left."""
    newcomer = lab.make()
    newcomer.start()
    joined = lab.wait(lambda: lab.all_hold(newcomer, MemberState.ALIVE))
    lab.rest()
    newcomer.leave(HOUR_NS)
    left = lab.wait(lambda: lab.all_hold(newcomer, MemberState.LEFT, MemberState.DEAD))
    lab.rest()
    return joined, left


def die(lab: Lab) -> tuple[float, float]:
    """In periods: until one member, and until all hold a member for dead that has crashed."""
    victim = lab.make()
    victim.start()
    lab.wait(lambda: lab.all_hold(victim, MemberState.ALIVE))
    lab.rest()
    victim.end(HOUR_NS)
    first = lab.wait(lambda: any(host.known[victim.name].claim.state is MemberState.DEAD for host in lab.hosts))
    last = first + lab.wait(lambda: lab.all_hold(victim, MemberState.DEAD))
    lab.rest()
    return first, last


def spread_lines(sizes: Sequence[int], trials: int, options: MeshOptions, seed: int) -> Iterator[str]:
    yield f"{'members':>7}  {'what all know':<16}{'median':>8}{'p90':>8}{'p99':>8}{'worst':>8}{'goal':>8}{'within':>9}"
    for size in sizes:
        goal = 3 * ceil(log2(size))
        lab = Lab(size, seed, options)
        joined, left = zip(*(join_and_leave(lab) for _ in range(trials)), strict=True)
        yield line(size, "it has joined", joined, goal)
        yield line(size, "it has left", left, goal)
        noticed, dead = zip(*(die(lab) for _ in range(trials)), strict=True)
        yield line(size, "it died (first)", noticed, None)
        yield line(size, "it died", dead, None)


def line(size: int, what: str, periods: Sequence[float], goal: int | None) -> str:
    ordered = sorted(periods)
    shown = [statistics.median(ordered), *(ordered[ceil(share * len(ordered)) - 1] for share in (0.9, 0.99, 1))]
    within = "" if goal is None else f"{goal:>8}{sum(one <= goal for one in periods) / len(periods):>9.0%}"
    return f"{size:>7}  {what:<16}{''.join(f'{one:>8.1f}' for one in shown)}{within}"


# Bytes


class Scales(Watcher):
    """Weighs every letter that is sent, with the head of its frame."""

    def __init__(self) -> None:
        self.letters = 0
        self.sent_bytes = 0
        self.heaviest_bytes = 0

    def turned(self, now_ns: int, host: Host, ready: MeshReady) -> None:
        for envelope in ready.envelopes:
            size_bytes = HEADER_BYTES + len(encode_gossip_message(envelope.message))
            self.letters += 1
            self.sent_bytes += size_bytes
            self.heaviest_bytes = max(self.heaviest_bytes, size_bytes)


def bytes_lines(sizes: Sequence[int], minutes: int, options: MeshOptions, seed: int) -> Iterator[str]:
    yield (
        f"{'members':>7}{'letters/s':>12}{'bytes/s':>12}{'a letter':>12}{'heaviest':>12}"
        "    each member, nothing happens"
    )
    for size in sizes:
        lab, scales = Lab(size, seed, options), Scales()
        lab.around.watchers = (scales,)
        lab.queue.run_until(lab.queue.now_ns + minutes * MINUTE_NS)
        member_seconds = size * minutes * 60
        yield (
            f"{size:>7}{scales.letters / member_seconds:>12.1f}{scales.sent_bytes / member_seconds:>12,.0f}"
            f"{scales.sent_bytes / scales.letters:>12,.0f}{scales.heaviest_bytes:>12,}"
        )


# Trouble


@attrs.define(eq=False)
class Funerals(Watcher):
    """Counts who is held for dead, though no member ever dies."""

    troubled: Host
    suspicions: int = 0
    of_troubled: int = 0
    of_others: int = 0

    def turned(self, now_ns: int, host: Host, ready: MeshReady) -> None:
        for event in ready.events:
            if isinstance(event, StateChanged):
                self.suspicions += event.state is MemberState.SUSPECT
                if event.state is MemberState.DEAD:
                    self.of_troubled += event.node_id == self.troubled.name
                    self.of_others += event.node_id != self.troubled.name


@attrs.frozen
class Trouble:
    """One member is in trouble for an hour: it stands still for so long in every minute,
    or always deals with things so late.
    """

    size: int
    pause_ns: int = 0
    late_ns: int = 0

    @property
    def text(self) -> str:
        if self.late_ns:
            return f"is up to {self.late_ns // S} s late"
        return f"stops {self.pause_ns // S} s a minute"


GOAL: Final = Trouble(5, pause_ns=2 * S)  # in 100 hours no member may be held for dead
OTHERS: Final = (Trouble(5, pause_ns=4 * S), Trouble(5, late_ns=3 * S), Trouble(50, late_ns=3 * S))


def live_through(trouble: Trouble, lifeguard: bool, seed: int) -> tuple[int, int, int]:
    """How many suspicions there were, and who was held for dead how often: who is in trouble, and others."""
    lab = Lab(trouble.size, seed, MeshOptions(lifeguard=lifeguard))
    funerals = Funerals(lab.hosts[-1])
    lab.around.watchers = (funerals,)
    if trouble.late_ns:
        funerals.troubled.keep_busy(trouble.late_ns, 2 * HOUR_NS)
    for _ in range(60):
        if trouble.pause_ns:
            funerals.troubled.pause(trouble.pause_ns)
        lab.queue.run_until(lab.queue.now_ns + MINUTE_NS)
    return funerals.suspicions, funerals.of_troubled, funerals.of_others


def trouble_lines(hours: int, jobs: int, seed: int) -> Iterator[str]:
    """Each hour is lived by a mesh of its own. Troubles that have no goal get a tenth of the hours."""
    yield (
        f"{'members':>7}  {'one of them':<22}{'Lifeguard':<10}{'hours':>6}{'suspicions':>12}"
        f"{'it is dead':>12}{'others are':>12}"
    )
    with ProcessPoolExecutor(jobs) as pool:
        for trouble, lifeguard in product((GOAL, *OTHERS), (True, False)):
            lived = hours if trouble is GOAL else max(hours // 10, 1)
            came = pool.map(partial(live_through, trouble, lifeguard), range(seed, seed + lived))
            suspicions, of_troubled, of_others = map(sum, zip(*came, strict=True))
            yield (
                f"{trouble.size:>7}  {trouble.text:<22}{'on' if lifeguard else 'off':<10}{lived:>6}"
                f"{suspicions:>12,}{of_troubled:>12,}{of_others:>12,}"
            )


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.features.mesh")
    parser.add_argument("--trials", type=int, default=100, help="joins, leaves and deaths in a mesh of each size (100)")
    parser.add_argument("--minutes", type=int, default=10, help="simulated, for the bytes (10)")
    parser.add_argument("--hours", type=int, default=100, help="simulated, for a member in trouble (100)")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes, for the members in trouble")
    parser.add_argument("--seed", type=int, default=1, help="the same one gives the same figures (1)")
    options = parser.parse_args(argv)
    tables = (
        spread_lines(SIZES, options.trials, MeshOptions(), options.seed),
        bytes_lines(SIZES_OF_BYTES, options.minutes, MeshOptions(), options.seed),
        trouble_lines(options.hours, options.jobs, options.seed),
    )
    for table in tables:
        for row in table:
            print(row, flush=True)
        print()
    return 0


if __name__ == "__main__":
    sys.exit(main())
