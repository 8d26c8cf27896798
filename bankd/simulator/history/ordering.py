"""Find an order of writes and reads that explains every balance that was read.

The linearizability checker (`proposal.py`) calls this heuristic search, and verifies the result by a replay. The items
to order are `Effect`s: what one call wrote or read. Effects are numbered by the time at which they are `due`, that is,
by which they must have happened. A set of effects is a bit mask of these numbers.

A *write* is an effect that changes balances. A *read* is an effect whose answer reports a balance, which includes a
refusal that says how much was available. Other answers, such as "no such account", only restrict the balances.

Only a few sets of concurrent writes add up to the balance that a read returned. `readings.py` lists these sets, each
with a cost. The search then works as follows:

- Each read *picks* one of its sets, at first the cheapest.
- The effects are *placed*, which means appended to the order, each as late as possible. A read waits for the writes
  that it picked, and a write waits for the concurrent reads that did not pick it.
- If effects wait for each other in a cycle, one read in the cycle must pick another set. The search tries the cheapest
  alternative first, and prefers a state of the search (a `Plan`) that has placed many effects.

For example, the reads A and B and the writes X and Y are concurrent on one account. A picks only X, so it must come
after X and before Y. B picks only Y, so it must come after Y and before X. That is a cycle, so A or B must pick again.

This is conflict-based search, which plans the paths of many robots: Sharon and others, "Conflict-based search for
optimal multi-agent pathfinding" (2015).
"""

import heapq
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.history.bank import ACCOUNT_EXISTED, OPENED
from bankd.simulator.history.effects import NO_ACCOUNT_READ, Effect
from bankd.simulator.history.readings import accounts_of, in_order, overlaps, reading_of
from bankd.types import BALANCE_MAX, OPENING_ACCOUNT, AccountId, TransferStatus

PROGRESS_BONUS: Final = 0.1  # Each ordered effect lowers the cost of a plan in the queue by this much.
CANDIDATES_MAX: Final = 64  # `_enabling_write` examines at most this many writes.
_RISE: Final = 1  # the directions in which a balance may have to change
_FALL: Final = -1

Order = tuple["Order", Effect, int] | None  # a linked list: the earlier effects, the last effect, and its time


@attrs.define(eq=False)
class Plan:
    """A state of the search: the pick of each read, and the beginning of an order."""

    # By read number: an index into its `Ordering.write_sets`; default 0.
    picks: dict[int, int] = attrs.field(factory=dict)
    placed: int = 0  # a bit for each effect in `order`
    # The balances after `order`. An account that is not open by then is missing.
    balances: dict[AccountId, int] = attrs.field(factory=dict)
    order: Order = None
    cost: float = 0.0  # how much more the picks cost than the cheapest ones

    @property
    def first_unplaced(self) -> int:
        return _lowest_set_bit(~self.placed)

    def place(self, effect: Effect, now: int) -> None:
        self.order = self.order, effect, now
        self.placed |= 1 << effect.number
        for account, change in effect.changes.items():
            self.balances[account] = self.balances.get(account, 0) + change

    def undo_last(self) -> None:
        assert self.order is not None
        self.order, effect, _ = self.order
        self.placed ^= 1 << effect.number
        for account, change in effect.changes.items():
            self.balances[account] -= change
        # Undoing an opening removes the account. The status None marks a write that is only assumed to have succeeded.
        for source, target, _, status, _ in effect.rows:
            if source == OPENING_ACCOUNT and status in (None, OPENED):
                del self.balances[target]


@attrs.define(eq=False)
class Ordering:
    """The search for an order that explains all reads. Create it with `of`, and then call `search`."""

    effects: Sequence[Effect]  # indexed by `Effect.number`
    steps_left: int  # the remaining work budget
    # By read number: the sets of writes that the read can pick, as (cost, bit mask), the cheapest first. Every read has
    # an item here, so `effect.number in self.write_sets` tests whether an effect is a read.
    write_sets: dict[int, list[tuple[float, int]]] = attrs.field(factory=dict)
    overlapping: dict[int, int] = attrs.field(factory=dict)  # by read number: the bit mask of its concurrent writes
    # By write number: the concurrent effects that depend on one of the write's accounts without changing it. These are
    # reads, and answers without a balance.
    readers: dict[int, list[Effect]] = attrs.field(factory=lambda: defaultdict(list))
    writes: dict[AccountId, list[int]] = attrs.field(factory=dict)  # the numbers of each account's writes, ascending

    @classmethod
    def of(cls, effects: Iterable[Effect], steps_max: int) -> "Ordering":
        ordering = cls(in_order(effects), steps_max)
        for account, account_effects in accounts_of(ordering.effects).items():
            ordering.writes[account] = [effect.number for effect in account_effects if account in effect.changes]
            # `overlaps` yields each effect that leaves this account unchanged, with the concurrent writes to the
            # account, and the net amount of the writes that had returned before the effect was called.
            for effect, concurrent_writes, earlier_amount in overlaps(account, account_effects):
                if effect.seen is not None:  # It is a read.
                    seen_account, _ = effect.seen
                    if seen_account != account:  # A refusal names two accounts, but reports the balance of only one.
                        continue
                    reading = reading_of(effect, account, concurrent_writes, earlier_amount)
                    ordering.write_sets[effect.number] = reading.write_sets()
                    ordering.overlapping[effect.number] = reading.overlapping
                for write in concurrent_writes:
                    ordering.readers[write.number].append(effect)
        return ordering

    def search(self) -> Order:
        """Return an order of all effects, or None if none was found within the budget."""
        # Each item is (priority, tie-breaker, plan). If some read has no set to pick, there is nothing to search.
        queue = [(0.0, 0, Plan())] if all(self.write_sets.values()) else []
        tried_picks: set[frozenset[tuple[int, int]]] = set()
        while queue and self.steps_left > 0:
            _, _, plan = heapq.heappop(queue)
            cycle = self._place_effects(plan)
            if cycle is None:
                return plan.order
            for other in self._alternatives(cycle, plan):
                picks = frozenset(other.picks.items())
                if picks not in tried_picks:
                    tried_picks.add(picks)
                    priority = other.cost - PROGRESS_BONUS * other.placed.bit_count()
                    newest_first = -len(tried_picks)
                    heapq.heappush(queue, (priority, newest_first, other))
        return None

    def _place_effects(self, plan: Plan) -> list[Effect] | None:
        """Add effects to the plan. Return a cycle of effects that wait for each other, or None once all are placed.

        Each pass takes `first`, the unplaced effect that is due first. It places all that `first` waits for, depth
        first, and then `first` itself. All of these get the time at which `first` is due.
        """
        while (number := plan.first_unplaced) < len(self.effects):
            first = self.effects[number]
            waiting = [first]  # a stack, in which each effect waits for the next one
            while waiting:
                self.steps_left -= 1
                predecessor = self._waits_for(waiting, plan, first)
                if predecessor is None:
                    plan.place(waiting.pop(), first.due)
                elif predecessor in waiting:
                    return waiting[waiting.index(predecessor) :]
                else:
                    waiting.append(predecessor)
        return None

    def _picked(self, read: Effect, plan: Plan) -> int:
        pick = plan.picks.get(read.number, 0)
        _, writes_mask = self.write_sets[read.number][pick]
        return writes_mask

    def _waits_for(self, waiting: Sequence[Effect], plan: Plan, first: Effect) -> Effect | None:
        """Return an effect that must precede the last one in `waiting`, or None if that one can be placed now.

        `first` is the unplaced effect that is due first. The rules are tried in this order:

        1. An effect that was called after `first` was due waits for `first`.
        2. A read waits for the writes that it picked, and for nothing else.
        3. A write waits for the concurrent reads that did not pick it. It also lets a concurrent answer without a
           balance go first, if that answer can be placed right now.
        4. If the present balances do not give an effect its outcome, it waits for a write that moves them that way.
        """
        effect = waiting[-1]
        if effect.called > first.due and effect is not first:
            return first
        if effect.number in self.write_sets:
            missing = self._picked(effect, plan) & ~plan.placed
            return self.effects[_lowest_set_bit(missing)] if missing else None
        for read in self._readers_before(effect, plan):
            if read.number in self.write_sets or (read.called <= first.due and self._needed_change(read, plan) is None):
                return read
        needed_change = self._needed_change(effect, plan)
        return None if needed_change is None else self._enabling_write(*needed_change, waiting, plan, first)

    def _readers_before(self, write: Effect, plan: Plan) -> Iterator[Effect]:
        """Yield the effects that may have to precede this write: its unplaced `readers` that have not picked it."""
        if not write.changes:
            return
        for read in self.readers.get(write.number, ()):
            has_picked_write = read.number in self.write_sets and (self._picked(read, plan) >> write.number) & 1
            if not has_picked_write and not (plan.placed >> read.number) & 1:
                yield read

    def _enabling_write(
        self, account: AccountId, sign: int, waiting: Sequence[Effect], plan: Plan, first: Effect
    ) -> Effect:
        """Return an unplaced write that moves the account's balance in the direction of `sign`.

        Prefer a write that need not wait for a read. If no write helps, return `waiting[0]`. The caller then sees a
        cycle through all of `waiting`, so that any read among them may pick again.
        """
        writes = self.writes.get(account, [])
        begin = bisect_left(writes, first.number)
        candidate = None
        for write in [self.effects[number] for number in writes[begin : begin + CANDIDATES_MAX]]:
            fits = write.called <= first.due and write.changes[account] * sign >= 0
            if fits and not (plan.placed >> write.number) & 1 and write not in waiting:
                if not any(read.number in self.write_sets for read in self._readers_before(write, plan)):
                    return write
                candidate = candidate or write
        return candidate or waiting[0]

    def _needed_change(self, effect: Effect, plan: Plan) -> tuple[AccountId, int] | None:
        """Return None if the plan's balances give this effect its recorded outcome.

        Otherwise return the account that is in the way, and whether its balance must _RISE or _FALL. An account that
        must be opened first gets _RISE, and an account that must not exist gets _FALL.
        """
        # An effect has one row for each of its transfers. An opening is a row that pays from OPENING_ACCOUNT. Each row
        # of a batch sees the rows before it, so a batch is applied to a copy.
        balances = plan.balances if len(effect.rows) == 1 else dict(plan.balances)
        for source_id, target_id, amount, status, available in effect.rows:
            source, target = balances.get(source_id), balances.get(target_id)
            if status == NO_ACCOUNT_READ or (source_id == OPENING_ACCOUNT and status in (None, OPENED)):
                # The call found no such account, or opened it. So the account must not exist yet.
                if target is not None:
                    return target_id, _FALL
            elif source_id == OPENING_ACCOUNT:  # The opening was refused.
                if status == ACCOUNT_EXISTED and target is None:
                    return target_id, _RISE
                continue
            elif source is None or target is None:
                if status != TransferStatus.COMMITTED_INVALID_ACCOUNT:
                    return (source_id if source is None else target_id), _RISE
                continue
            elif status == TransferStatus.COMMITTED_INSUFFICIENT_FUNDS:
                # The source must have too little, and exactly the balance that the refusal reports, if it reports one.
                if source >= amount or available not in (None, source):
                    refusal_saw_more = available is not None and available > source
                    return source_id, (_RISE if refusal_saw_more else _FALL)
                continue
            elif source < amount:
                return source_id, _RISE
            elif (target + amount > BALANCE_MAX) != (status == TransferStatus.COMMITTED_LIMIT_EXCEEDED):
                # The target must overflow if, and only if, the answer says so.
                return target_id, (_RISE if status == TransferStatus.COMMITTED_LIMIT_EXCEEDED else _FALL)
            if len(effect.rows) > 1 and status in (None, TransferStatus.COMMITTED_OK):
                balances[source_id], balances[target_id] = (source or 0) - amount, (target or 0) + amount
        return None

    def _alternatives(self, cycle: Sequence[Effect], plan: Plan) -> Iterator[Plan]:
        """Yield plans in which one read of the cycle picks another set of writes, so that the cycle is broken."""
        for position, read in enumerate(cycle):
            if read.number not in self.write_sets:
                continue
            write_sets = self.write_sets[read.number]
            pick = plan.picks.get(read.number, 0)
            picked_cost, picked = write_sets[pick]
            # The read waits for the next effect in the cycle, and the previous effect waits for the read.
            awaited_bit = 1 << cycle[(position + 1) % len(cycle)].number
            unpicked_writes = self.overlapping[read.number] & ~picked
            waiter_bit = (1 << cycle[position - 1].number) & unpicked_writes  # 0 if the read cannot pick that effect
            for other_pick in range(pick + 1, len(write_sets)):
                cost, alternative = write_sets[other_pick]
                # The cycle breaks if the read drops the write that it waits for, or picks the write that waits for it.
                if awaited_bit & picked & ~alternative or waiter_bit & alternative:
                    yield self._with_pick(plan, read, other_pick, plan.cost + cost - picked_cost)
                    break

    def _with_pick(self, plan: Plan, read: Effect, pick: int, cost: float) -> Plan:
        """Copy the plan with another pick for this read.

        A concurrent write that the new pick leaves out must come after the read. So undo the last effects of the order
        until no such write is placed.
        """
        new_plan = Plan({**plan.picks, read.number: pick}, plan.placed, dict(plan.balances), plan.order, cost)
        _, picked = self.write_sets[read.number][pick]
        excluded_writes = self.overlapping[read.number] & ~picked
        while new_plan.placed & excluded_writes:
            new_plan.undo_last()
        return new_plan


def _lowest_set_bit(bits: int) -> int:
    """The number of the lowest bit that is set."""
    return (bits & -bits).bit_length() - 1
