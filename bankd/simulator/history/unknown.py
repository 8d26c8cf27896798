"""Guess which writes of unknown outcome took effect, and by when, from the balances that were read later.

What such writes moved on an account by the time of a read is its *level*: the balance that was read, without what is
known to have moved (`readings`). It stays the same from read to read, until some of them take effect.

The search goes from read to read. Where the level must change, it tries sets of writes that move the right sum. A
transfer changes two accounts, so the reads of the other account show soon whether a guess was right. Which sets are
likely depends on how answers were lost: one by one, or all for a while because a leader had failed. The cheapest guess
is extended first. Its cost includes the least that the remaining reads of each account will cost (`AccountReads`),
whatever happens on the other accounts.
"""

import heapq
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.history.effects import Effect
from bankd.simulator.history.readings import MISREAD, Reading, accounts_of, in_order, overlaps, reading_of
from bankd.types import AccountId

CHANGE: Final = 3.0  # cost of a level that changes between two reads
PARTLY: Final = 0.5  # of a level that changed since the last read, but not to what the next one found
PROGRESS: Final = 1.5  # what a guess may cost more for each read that it explains
# Two ways to lose answers, each with the cost of a run of writes that took effect, and of a single one
OUTAGES: Final = (1.5, 0.1)  # writes that were called one after the other mostly all took effect, or none
SINGLE: Final = (0.0, 1.0)  # few took effect, and any may have
NEAR_MAX: Final = 20  # writes of one account tried together, the latest: 1,024 sets of each half
TARGETS_MAX: Final = 40  # levels tried for the next read
KEPT_MAX: Final = 60  # sets of writes that go on, of those that explain a read

# Linked: the steps before, a read, and the writes that took effect before it
Used = tuple["Used", Reading, tuple[int, ...]] | None


@attrs.define(eq=False)
class AccountReads:
    """The reads of one account.

    `remaining`: by the level at a read, the least cost of it and those that follow; of others, and the best.
    """

    positions: list[int]  # in the order of all effects
    readings: list[Reading]
    levels: list[dict[int, float]]
    _remaining: list[tuple[dict[int, float], float, float]] = attrs.field(factory=list)

    @classmethod
    def of(cls, readings: Iterable[Reading]) -> "AccountReads":
        readings = sorted(readings, key=lambda reading: reading.effect.number)
        line = cls(
            [reading.effect.number for reading in readings], readings, [reading.levels() for reading in readings]
        )
        after, other, best = dict[int, float](), 0.0, 0.0
        for levels in reversed(line.levels):
            changed = best + CHANGE
            rest = MISREAD + min(other, changed)
            costs = {
                level: levels.get(level, MISREAD) + min(after.get(level, other), changed)
                for level in levels.keys() | after.keys()
            }
            after, other = {level: cost for level, cost in costs.items() if cost < rest}, rest
            best = min([other, *after.values()])
            line._remaining.append((after, other, best))
        line._remaining.reverse()
        return line

    def cost(self, position: int, level: int, changed: bool) -> float:
        """Of all reads from here on.

        `changed`: writes took effect since the last read, maybe not all of them are known yet.
        """
        at = bisect_left(self.positions, position)
        if at == len(self.positions):
            return 0.0
        costs, other, best = self._remaining[at]
        return min(costs.get(level, other), best + (PARTLY if changed else CHANGE))

    def cost_as_it_is(self, position: int, level: int) -> float:
        """Return the cost of the remaining reads, if the next one sees this level."""
        costs, other, _ = self._remaining[bisect_left(self.positions, position)]
        return costs.get(level, other)

    def targets(self, position: int, level: int, changed: bool) -> list[int]:
        """The levels that the next read probably found, the likeliest first: this one if that is well possible."""
        at = bisect_left(self.positions, position)
        if at == len(self.positions):
            return []
        costs, other, best = self._remaining[at]
        here = costs.get(level, other)
        if here <= best + (PARTLY if changed else CHANGE):
            return [level]
        return heapq.nsmallest(
            TARGETS_MAX, [target for target, cost in costs.items() if cost < here], key=costs.__getitem__
        )

    def called_before(self, position: int) -> int:
        """The call of the last read before this position."""
        at = bisect_left(self.positions, position)
        return self.readings[at - 1].effect.called if at else 0


class Subsets:
    """Of writes that touch one account, by what they move: those of one half are looked up by what the other
    half leaves.
    """

    def __init__(self, writes: Sequence[Effect], account: AccountId) -> None:
        self._first = _subsets(writes[::2], account)
        self._second: dict[int, list[tuple[Effect, ...]]] = defaultdict(list)
        for moved, some in _subsets(writes[1::2], account):
            self._second[moved].append(some)

    def with_sum(self, sum_: int) -> Iterator[tuple[Effect, ...]]:
        for moved, some in self._first:
            for others in self._second.get(sum_ - moved, ()):
                yield (*some, *others)


def _subsets(writes: Iterable[Effect], account: AccountId) -> list[tuple[int, tuple[Effect, ...]]]:
    subsets: list[tuple[int, tuple[Effect, ...]]] = [(0, ())]
    for write in writes:
        subsets += [(moved + write.changes[account], (*others, write)) for moved, others in subsets]
    return subsets


@attrs.frozen(eq=False)
class Guess:
    """A guess at which writes of unknown outcome took effect before the read with the number `read`.

    `used` has a bit for each of these writes, and `levels` says what they moved.
    """

    read: int = 0
    used: int = 0
    levels: dict[AccountId, int] = attrs.field(factory=dict)
    changed: frozenset[AccountId] = frozenset()
    cost: float = 0.0
    steps: Used = None


@attrs.define(eq=False)
class Unknown:
    """The search for the writes of unknown outcome that took effect.

    `writes` has them in the order of their calls, and `known` has all other effects in order.
    """

    known: Sequence[Effect]
    writes: Sequence[Effect]
    lines: dict[AccountId, AccountReads]
    _reads: list[tuple[Reading, dict[int, float]]]
    _positions: dict[AccountId, dict[int, int]]  # of the writes that touch an account, among themselves
    _run_cost: float = 0.0
    _write_cost: float = 0.0

    @classmethod
    def of(cls, effects: Iterable[Effect]) -> "Unknown":
        effects = list(effects)
        known = in_order(effect for effect in effects if effect.returned is not None)
        writes = sorted([effect for effect in effects if effect.returned is None], key=lambda effect: effect.called)
        writes = [attrs.evolve(write, number=number) for number, write in enumerate(writes)]
        lines = {
            account: AccountReads.of(
                reading_of(effect, account, in_progress, moved)
                for effect, in_progress, moved in overlaps(account, ones)
                if effect.seen is not None and effect.seen[0] == account
            )
            for account, ones in accounts_of(known).items()
        }
        reads = [pair for line in lines.values() for pair in zip(line.readings, line.levels, strict=True)]
        reads.sort(key=lambda pair: pair[0].effect.number)
        positions: dict[AccountId, dict[int, int]] = defaultdict(dict)
        for write in writes:
            for account in write.changes:
                positions[account][write.number] = len(positions[account])
        return cls(known, writes, lines, reads, positions)

    def guesses(self, tries_max: int, losses: tuple[float, float] = OUTAGES) -> Iterator[list[Effect]]:
        """All effects, with a time by which each write of unknown outcome took effect; without those that did not.

        `losses`: OUTAGES or SINGLE.
        """
        self._run_cost, self._write_cost = losses
        queue = [(0.0, 0, Guess())]
        seen: set[tuple[int, int]] = set()
        pushed = 0
        for _ in range(tries_max):
            if not queue:
                return
            guess = self._past_explained(heapq.heappop(queue)[2])
            if guess.read == len(self._reads):
                yield self._effects(guess)
                continue
            for after in self._ways(guess):
                if (after.read, after.used) not in seen:
                    seen.add((after.read, after.used))
                    pushed += 1
                    heapq.heappush(queue, (after.cost - PROGRESS * after.read, -pushed, after))

    def _past_explained(self, guess: Guess) -> Guess:
        """Past all reads that found the level as it is."""
        read, changed = guess.read, guess.changed
        while read < len(self._reads):
            reading, levels = self._reads[read]
            account = reading.account
            level = guess.levels.get(account, 0)
            likely = self.lines[account].targets(reading.effect.number, level, account in changed) == [level]
            if not likely or (level not in levels and not reading.possible(level)):
                break
            changed -= {account}
            read += 1
        return attrs.evolve(guess, read=read, changed=changed)

    def _ways(self, guess: Guess) -> Iterator[Guess]:
        """Past the next read, as if it were misread; and before it, with writes that explain it."""
        reading, _ = self._reads[guess.read]
        account, position = reading.account, reading.effect.number
        level = guess.levels.get(account, 0)
        if reading.possible(level) or self._in_doubt(guess, reading):
            line = self.lines[account]
            cost = line.cost_as_it_is(position, level) - line.cost(position, level, account in guess.changed)
            yield attrs.evolve(guess, read=guess.read + 1, cost=guess.cost + cost, changed=guess.changed - {account})
        for cost, some in self._explanations(guess, reading):
            levels, used = dict(guess.levels), guess.used
            for write in some:
                used |= 1 << write.number
                for touched, change in write.changes.items():
                    levels[touched] = levels.get(touched, 0) + change
            changes = {
                touched
                for touched in levels.keys() & self.lines.keys()
                if levels[touched] != guess.levels.get(touched, 0)
            }
            cost += sum(self._change(guess, touched, levels[touched], position) for touched in changes)
            steps = guess.steps, reading, tuple([write.number for write in some])
            yield Guess(guess.read, used, levels, guess.changed | changes, guess.cost + cost, steps)

    def _change(self, guess: Guess, account: AccountId, level: int, position: int) -> float:
        """What it costs that this account has another level now."""
        line, known = self.lines[account], account in guess.changed
        before = line.cost(position, guess.levels.get(account, 0), known)
        return line.cost(position, level, True) - before + (0.0 if known else CHANGE)

    def _in_doubt(self, guess: Guess, reading: Reading) -> bool:
        """Whether writes took effect before a read that overlaps this one: they may have come between the two."""
        steps = guess.steps
        while steps is not None:
            steps, other, some = steps
            if other.effect.due < reading.effect.called:
                return False
            if any(reading.account in self.writes[number].changes for number in some):
                return True
        return False

    def _explanations(self, guess: Guess, reading: Reading) -> list[tuple[float, tuple[Effect, ...]]]:
        """The cheapest sets of writes that bring this account to a level that its next reads found."""
        account, position = reading.account, reading.effect.number
        line, level = self.lines[account], guess.levels.get(account, 0)
        near = [
            write for write in reversed(self.writes)
            if account in write.changes and not guess.used >> write.number & 1 and write.called <= reading.effect.due
        ]  # fmt: skip
        subsets, used = Subsets(near[:NEAR_MAX], account), self._as_positions(account, guess.used)
        candidates = [
            (line.cost(position, target, True), self._price(some, account, used), some)
            for target in line.targets(position, level, account in guess.changed)
            for some in subsets.with_sum(target - level) if some
        ]  # fmt: skip
        return [
            (price, some)
            for _, price, some in heapq.nsmallest(
                KEPT_MAX, candidates, key=lambda candidate: candidate[0] + candidate[1]
            )
        ]

    def _as_positions(self, account: AccountId, used: int) -> int:
        return sum(1 << position for number, position in self._positions[account].items() if used >> number & 1)

    def _price(self, some: Sequence[Effect], account: AccountId, used: int) -> float:
        """Return the cost of assuming these writes.

        `used` has a bit for each write of the account that took effect before.
        """
        positions = self._positions[account]
        after = used | sum(1 << positions[write.number] for write in some)
        return self._write_cost * len(some) + self._run_cost * (_runs(after) - _runs(used))

    def _effects(self, guess: Guess) -> list[Effect]:
        effects, steps = list(self.known), guess.steps
        while steps is not None:
            steps, reading, some = steps
            read = reading.effect
            for write in [self.writes[number] for number in some]:
                lines = [self.lines[account] for account in write.changes if account in self.lines]
                called = max([write.called, *(line.called_before(read.number) for line in lines)])
                effects.append(
                    attrs.evolve(write, called=min(called, read.due), returned=read.returned, index=read.index)
                )
        return effects


def _runs(bits: int) -> int:
    return (bits & ~(bits << 1)).bit_count()
