"""Guess which writes of unknown outcome took effect, and by when, from the balances that were read later.

A write has an unknown outcome if no client ever got an answer about it. The linearizability checker (`proposal.py`)
takes guesses from `Unknown.guesses`, and verifies each by a replay. So a bad guess costs time, but cannot cause a wrong
verdict. These terms are used here:

- An `Effect` is what one call wrote or read. The effects of known outcome are numbered in their likely order. A
  `position` here is that number, and not a position in the log. Unknown writes are numbered separately. An effect
  happened between the times `called` and `due`.
- A `Reading` is a read of a balance, with the known writes that were concurrent with it.
- The *level* of an account is the net amount that unknown writes have added to it so far. If the known writes leave 100
  and a read returns 130, the level is 30. A read allows several levels if known writes were concurrent with it.
- MISREAD is the cost of assuming that a read saw a level that is not among its likely ones.

The search is best-first, like A*, and goes from read to read. Where the level must change, it tries sets of unknown
writes that add up to the difference. A transfer changes two accounts, so the reads of the other account soon show
whether a guess was right.

The cost of a guess has two parts. One is for the writes that it assumes, and depends on how answers were lost: one by
one (SINGLE), or all for a while because a leader had failed (OUTAGES). The other is for the reads. Like the heuristic
of A*, it includes a lower bound for the reads that are still to come, which `AccountReads` computes for each account
alone.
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

CHANGE_COST: Final = 3.0  # cost of a level that changes between two reads
FURTHER_CHANGE_COST: Final = 0.5  # the cost of a further change, if the level has already changed since the last read
PROGRESS_BONUS: Final = 1.5  # Each explained read lowers the cost of a guess in the queue by this much.
# Two models of how answers get lost. Each is (cost per run of consecutive writes that took effect, cost per write).
OUTAGES: Final = (1.5, 0.1)  # Consecutive writes mostly share their fate, as when a leader fails.
SINGLE: Final = (0.0, 1.0)  # Few writes took effect, independently of each other.
# All subsets of an account's latest 20 unknown writes are tried, as two halves of 1,024 each.
RECENT_WRITES_MAX: Final = 20
TARGETS_MAX: Final = 40  # levels tried for the next read
EXPLANATIONS_MAX: Final = 60  # The search continues with at most this many of the sets of writes that explain a read.

# A linked list: the earlier steps, a read, and the numbers of the writes that took effect right before that read.
Steps = tuple["Steps", Reading, tuple[int, ...]] | None


@attrs.define(eq=False)
class AccountReads:
    """The reads of one account, with a lower bound for the cost of explaining them.

    `_remaining[n]` has the least cost of explaining read n and all later reads. That cost depends on the level at read
    n, so each item is a tuple of three: a dict with the cost for each likely level, the cost for any other level, and
    the minimum of all these costs.
    """

    positions: list[int]  # the position of each read, ascending
    readings: list[Reading]
    levels: list[dict[int, float]]  # for each read: the cost of each level that it may have seen
    _remaining: list[tuple[dict[int, float], float, float]] = attrs.field(factory=list)

    @classmethod
    def of(cls, readings: Iterable[Reading]) -> "AccountReads":
        readings = sorted(readings, key=lambda reading: reading.effect.number)
        positions = [reading.effect.number for reading in readings]
        account_reads = cls(positions, readings, levels=[reading.levels() for reading in readings])
        # Dynamic programming from the last read to the first. The cost of a level is its cost at this read, plus the
        # cheaper of two ways to continue: keep the level, or pay for a change to the best level of the next read. A
        # level that the read does not list costs MISREAD. Only levels that are cheaper than the default are stored.
        later_costs = dict[int, float]()
        later_default_cost = 0.0
        best = 0.0
        for read_costs in reversed(account_reads.levels):
            change_cost = best + CHANGE_COST
            default_cost = MISREAD + min(later_default_cost, change_cost)
            costs = {
                level: read_costs.get(level, MISREAD) + min(later_costs.get(level, later_default_cost), change_cost)
                for level in read_costs.keys() | later_costs.keys()
            }
            later_costs = {level: cost for level, cost in costs.items() if cost < default_cost}
            later_default_cost = default_cost
            best = min([later_default_cost, *later_costs.values()])
            account_reads._remaining.append((later_costs, later_default_cost, best))
        account_reads._remaining.reverse()
        return account_reads

    def cost(self, position: int, level: int, changed: bool) -> float:
        """Return the least cost of the reads from `position` on, if the account now has this level.

        `changed` says that the level has changed since the last read, which makes a further change cheap.
        """
        next_read = bisect_left(self.positions, position)
        if next_read == len(self.positions):
            return 0.0
        costs, cost_of_other_levels, best = self._remaining[next_read]
        return min(costs.get(level, cost_of_other_levels), best + (FURTHER_CHANGE_COST if changed else CHANGE_COST))

    def cost_without_change(self, position: int, level: int) -> float:
        """Return the cost of the remaining reads, if the next one sees this level."""
        costs, cost_of_other_levels, _ = self._remaining[bisect_left(self.positions, position)]
        return costs.get(level, cost_of_other_levels)

    def targets(self, position: int, level: int, changed: bool) -> list[int]:
        """Return the levels that the next read probably saw, the likeliest first.

        The result is `[level]` if keeping the current level costs no more than changing it, and [] if no read is left.
        """
        next_read = bisect_left(self.positions, position)
        if next_read == len(self.positions):
            return []
        costs, cost_of_other_levels, best = self._remaining[next_read]
        current_cost = costs.get(level, cost_of_other_levels)
        if current_cost <= best + (FURTHER_CHANGE_COST if changed else CHANGE_COST):
            return [level]
        return heapq.nsmallest(
            TARGETS_MAX, [target for target, cost in costs.items() if cost < current_cost], key=costs.__getitem__
        )

    def called_before(self, position: int) -> int:
        """Return when the last read before this position was called, or 0 if there is none."""
        next_read = bisect_left(self.positions, position)
        return self.readings[next_read - 1].effect.called if next_read else 0


class Subsets:
    """Finds the subsets of writes that add a given amount to one account, by a meet-in-the-middle search."""

    def __init__(self, writes: Sequence[Effect], account: AccountId) -> None:
        self._first = _subsets(writes[::2], account)
        self._second: dict[int, list[tuple[Effect, ...]]] = defaultdict(list)
        for moved, subset in _subsets(writes[1::2], account):
            self._second[moved].append(subset)

    def with_sum(self, sum_: int) -> Iterator[tuple[Effect, ...]]:
        for moved, subset in self._first:
            for others in self._second.get(sum_ - moved, ()):
                yield (*subset, *others)


def _subsets(writes: Iterable[Effect], account: AccountId) -> list[tuple[int, tuple[Effect, ...]]]:
    """Return every subset of the writes, with the net amount that it adds to the account."""
    subsets: list[tuple[int, tuple[Effect, ...]]] = [(0, ())]
    for write in writes:
        subsets += [(moved + write.changes[account], (*others, write)) for moved, others in subsets]
    return subsets


@attrs.frozen(eq=False)
class Guess:
    """A state of the search: the unknown writes that are assumed to have taken effect before one of the reads."""

    read: int = 0  # the index in `Unknown._reads` of the next read to explain
    used: int = 0  # Bit n is set if `Unknown.writes[n]` took effect.
    levels: dict[AccountId, int] = attrs.field(factory=dict)  # A missing account has level 0.
    changed: frozenset[AccountId] = frozenset()  # the accounts whose level has changed since their last read
    cost: float = 0.0
    steps: Steps = None  # before which read each of the writes took effect


@attrs.define(eq=False)
class Unknown:
    """The search for the writes of unknown outcome that took effect.

    `writes` has them in the order of their calls, and `known` has all other effects in order.
    """

    known: Sequence[Effect]
    writes: Sequence[Effect]
    by_account: dict[AccountId, AccountReads]
    _reads: list[tuple[Reading, dict[int, float]]]  # the reads of all accounts in order, each with its costs by level
    # The *rank* of a write counts only the unknown writes to one account. If these are the writes 2, 5 and 9, that
    # account has {2: 0, 5: 1, 9: 2}.
    _write_ranks: dict[AccountId, dict[int, int]]
    _run_cost: float = 0.0  # `guesses` sets these two from OUTAGES or SINGLE.
    _write_cost: float = 0.0

    @classmethod
    def of(cls, effects: Iterable[Effect]) -> "Unknown":
        effects = list(effects)
        known = in_order(effect for effect in effects if effect.returned is not None)
        writes = sorted([effect for effect in effects if effect.returned is None], key=lambda effect: effect.called)
        writes = [attrs.evolve(write, number=number) for number, write in enumerate(writes)]
        by_account = {
            account: AccountReads.of(
                reading_of(effect, account, in_progress, moved)
                for effect, in_progress, moved in overlaps(account, account_effects)
                if effect.seen is not None and effect.seen[0] == account  # It read this account's balance.
            )
            for account, account_effects in accounts_of(known).items()
        }
        reads = [
            pair
            for account_reads in by_account.values()
            for pair in zip(account_reads.readings, account_reads.levels, strict=True)
        ]
        reads.sort(key=lambda pair: pair[0].effect.number)
        ranks: dict[AccountId, dict[int, int]] = defaultdict(dict)
        for write in writes:
            for account in write.changes:
                ranks[account][write.number] = len(ranks[account])
        return cls(known, writes, by_account, reads, ranks)

    def guesses(self, tries_max: int, losses: tuple[float, float] = OUTAGES) -> Iterator[list[Effect]]:
        """Yield the guesses that explain all reads, the most promising first. `losses` is OUTAGES or SINGLE.

        A guess is yielded as a list of all known effects and the assumed unknown writes, each of the latter with a time
        by which it took effect. The search ends after it has taken `tries_max` states from its queue.
        """
        self._run_cost, self._write_cost = losses
        queue = [(0.0, 0, Guess())]
        seen: set[tuple[int, int]] = set()
        pushed = 0
        for _ in range(tries_max):
            if not queue:
                return
            _, _, guess = heapq.heappop(queue)
            guess = self._skip_explained_reads(guess)
            if guess.read == len(self._reads):
                yield self._effects(guess)
                continue
            for after in self._successors(guess):
                if (after.read, after.used) not in seen:
                    seen.add((after.read, after.used))
                    pushed += 1
                    # `-pushed` breaks ties in favour of the newest guess.
                    heapq.heappush(queue, (after.cost - PROGRESS_BONUS * after.read, -pushed, after))

    def _skip_explained_reads(self, guess: Guess) -> Guess:
        """Advance a guess past the reads that its levels already explain.

        Stop at the first read for which another level is likelier, or which cannot have seen the current level.
        """
        read, changed = guess.read, guess.changed
        while read < len(self._reads):
            reading, read_costs = self._reads[read]
            account = reading.account
            level = guess.levels.get(account, 0)
            likeliest_levels = self.by_account[account].targets(reading.effect.number, level, account in changed)
            if likeliest_levels != [level]:
                break
            # A level in `read_costs` is known to be possible, which saves the search in `possible`.
            can_have_seen_level = level in read_costs or reading.possible(level)
            if not can_have_seen_level:
                break
            changed -= {account}
            read += 1
        return attrs.evolve(guess, read=read, changed=changed)

    def _successors(self, guess: Guess) -> Iterator[Guess]:
        """Yield the guesses that continue this one at its next read.

        If the read is possible at the current level, the first successor accepts it and moves on to the read after it.
        Each other successor adds a set of unknown writes that changes the level, and stays at the same read.
        """
        reading, _ = self._reads[guess.read]
        account, position = reading.account, reading.effect.number
        level = guess.levels.get(account, 0)
        if reading.possible(level) or self._may_have_missed_write(guess, reading):
            account_reads = self.by_account[account]
            cost = account_reads.cost_without_change(position, level)
            # `guess.cost` already includes the lower bound for this account's reads, so add only the excess.
            cost -= account_reads.cost(position, level, account in guess.changed)
            yield attrs.evolve(guess, read=guess.read + 1, cost=guess.cost + cost, changed=guess.changed - {account})
        for cost, subset in self._explanations(guess, reading):
            levels = dict(guess.levels)
            used = guess.used
            for write in subset:
                used |= 1 << write.number
                for touched, change in write.changes.items():
                    levels[touched] = levels.get(touched, 0) + change
            changed_accounts = {
                touched
                for touched in levels.keys() & self.by_account.keys()
                if levels[touched] != guess.levels.get(touched, 0)
            }
            cost += sum(self._cost_of_change(guess, touched, levels[touched], position) for touched in changed_accounts)
            steps = guess.steps, reading, tuple([write.number for write in subset])
            yield Guess(guess.read, used, levels, guess.changed | changed_accounts, guess.cost + cost, steps)

    def _cost_of_change(self, guess: Guess, account: AccountId, level: int, position: int) -> float:
        """Return how much the cost of a guess rises if this account changes to `level`."""
        account_reads = self.by_account[account]
        has_changed = account in guess.changed
        before = account_reads.cost(position, guess.levels.get(account, 0), has_changed)
        return account_reads.cost(position, level, changed=True) - before + (0.0 if has_changed else CHANGE_COST)

    def _may_have_missed_write(self, guess: Guess, reading: Reading) -> bool:
        """Whether this read may have missed a write to its account that the guess already includes.

        The guess places each write right before some earlier read. If that read is concurrent with this one, this one
        may in fact have come first, and missed the write.
        """
        steps = guess.steps
        while steps is not None:
            steps, earlier_reading, write_numbers = steps
            if earlier_reading.effect.due < reading.effect.called:
                return False
            if any(reading.account in self.writes[number].changes for number in write_numbers):
                return True
        return False

    def _explanations(self, guess: Guess, reading: Reading) -> list[tuple[float, tuple[Effect, ...]]]:
        """Return the cheapest sets of writes that bring the read's account to a likely level.

        The sets are ranked by their own cost plus that of the remaining reads, but returned with their own cost only.
        """
        account, position = reading.account, reading.effect.number
        account_reads = self.by_account[account]
        level = guess.levels.get(account, 0)
        unused_writes = [
            write for write in reversed(self.writes)
            if account in write.changes and not (guess.used >> write.number) & 1 and write.called <= reading.effect.due
        ]  # fmt: skip
        subsets = Subsets(unused_writes[:RECENT_WRITES_MAX], account)
        used_ranks = self._mask_by_rank(account, guess.used)
        # Each candidate is (the cost of the remaining reads, the cost of the writes, the writes).
        candidates = [
            (account_reads.cost(position, target, True), self._cost_of_writes(subset, account, used_ranks), subset)
            for target in account_reads.targets(position, level, account in guess.changed)
            for subset in subsets.with_sum(target - level) if subset
        ]  # fmt: skip
        cheapest = heapq.nsmallest(EXPLANATIONS_MAX, candidates, key=lambda candidate: candidate[0] + candidate[1])
        return [(writes_cost, subset) for _, writes_cost, subset in cheapest]

    def _mask_by_rank(self, account: AccountId, used: int) -> int:
        """Convert a bit mask of write numbers into a mask in which bit n stands for this account's n-th write."""
        return sum(1 << rank for number, rank in self._write_ranks[account].items() if used >> number & 1)

    def _cost_of_writes(self, writes: Sequence[Effect], account: AccountId, used_ranks: int) -> float:
        """Return the cost of assuming these writes.

        `used_ranks` has a bit for each write of the account that took effect before.
        """
        ranks = self._write_ranks[account]
        after = used_ranks | sum(1 << ranks[write.number] for write in writes)
        return self._write_cost * len(writes) + self._run_cost * (_count_runs(after) - _count_runs(used_ranks))

    def _effects(self, guess: Guess) -> list[Effect]:
        """Return the known effects, and the guessed writes as if they had been answered.

        A guessed write gets the return time and log index of the read that it explains. Its call time moves up to the
        previous reads of its accounts, which did not see it.
        """
        effects = list(self.known)
        steps = guess.steps
        while steps is not None:
            steps, reading, write_numbers = steps
            read = reading.effect
            for write in [self.writes[number] for number in write_numbers]:
                touched = [self.by_account[account] for account in write.changes if account in self.by_account]
                called = max([write.called, *(account_reads.called_before(read.number) for account_reads in touched)])
                effects.append(
                    attrs.evolve(write, called=min(called, read.due), returned=read.returned, index=read.index)
                )
        return effects


def _count_runs(bits: int) -> int:
    """Count the runs of consecutive 1 bits, by keeping only the lowest bit of each. 0b1101110 has two runs."""
    return (bits & ~(bits << 1)).bit_count()
