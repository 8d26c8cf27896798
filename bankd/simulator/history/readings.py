"""Work out which concurrent writes a read of a balance can have seen.

For example, an account has 100, and payments of +5, +7 and -2 are concurrent with a read that returns 105. The read saw
either {+5} or {+7, -2}. If only +5 returned before the read did, the first set is likelier.

The history checkers use this module in two ways. `explained` checks whether any set of writes adds up to a balance.
`Reading` ranks the sets that do, to guide the searches in `ordering.py` and `unknown.py`. Both work on `Effect`s: what
one call wrote or read, between the times `called` and `returned`. A refusal for insufficient funds counts as a read if
it reports the balance. A set of writes is a bit mask of their `Effect.number`s.

The balance is the sum of all writes before the read. Writes that had returned when the read was called are certainly
among them. Of those that were in progress at the same time, any may be. But some sets of them are likelier than others:
a node answers all calls of a log entry together, in any order, and answers entries in the order of the log. So a read
probably saw all writes that returned before some pause between returns. Such a pause is a *cut*. The cost of a set of
writes grows with the distance of the cut from the read's own return, and with each write that the set puts on the other
side of the cut.
"""

import heapq
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import groupby, pairwise
from math import log1p
from typing import Final

import attrs

from bankd.simulator.history.bank import OPENED
from bankd.simulator.history.effects import Effect
from bankd.types import AccountId, TransferStatus

MISREAD: Final = 12.0  # the highest cost; a set of writes that costs more is too unlikely to look for
_CUT_WEIGHT: Final = 0.7  # scales the cost of the distance between a cut and the read's return
_FLIP_COST: Final = 0.3  # for each write on the other side of a cut, in addition to the cost of its distance
_NEVER_NS: Final = 2**100
PAUSE_NS: Final = 2_000_000  # Returns that are further apart probably belong to different log entries.
FREE_MAX: Final = 16  # All subsets of this many concurrent writes are tried, as two halves of 256 subsets each.
LEVELS_MAX: Final = 512  # `Reading.levels` keeps this many of the cheapest amounts for each cut.
WRITE_SETS_MAX: Final = 400  # `Reading.write_sets` returns at most this many sets of writes.
DOUBTFUL_MAX: Final = 12  # With more uncertain writes, `explained` does not try to prove a balance wrong.

UNEXPLAINED: Final = "no writes that can have come before this answer add up to its balance"

Sum = tuple[int, int]  # the net amount of a set of writes, and the set as a bit mask of their numbers


@attrs.define(eq=False)
class Reading:
    """A read of one account, with the writes that were in progress.

    Each concurrent write certainly came before the read, certainly came after it, or is *free*: either is possible.
    The free writes that the read saw, together with any writes of unknown outcome, must add up to `moved`.
    """

    effect: Effect
    account: AccountId
    free: Sequence[Effect]  # sorted by return
    before: int  # a bit for each concurrent write that certainly came before the read
    overlapping: int  # a bit for every concurrent write, whether it is free or not
    moved: int  # the balance that was read, less all writes that certainly came before the read
    # Each cut has the number of writes in `free` before it, its time, and its cost.
    _cuts: list[tuple[int, int, float]] = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        # A gap between consecutive returns is a cut if it is long, or if the read returned in it. The time of a cut is
        # the point of the gap that is nearest to the read's return.
        returns = [self.effect.called, *[_returned(write) for write in self.free], _NEVER_NS]
        read_ns = _returned(self.effect)
        pauses = [
            (writes_before, min(max(read_ns, begin), end))
            for writes_before, (begin, end) in enumerate(pairwise(returns))
            if begin <= read_ns <= end or end - begin > PAUSE_NS
        ]
        self._cuts = [
            (writes_before, cut_ns, _CUT_WEIGHT * _distance_cost(cut_ns, read_ns)) for writes_before, cut_ns in pauses
        ]

    def levels(self) -> dict[int, float]:
        """Return the net amounts that writes of unknown outcome may have added before this read, with their costs.

        Such an amount is called a *level*. It is the part of `moved` that the writes seen by the read do not explain.
        For example, if `moved` is 12 and the read saw only a write of +5, the level is 7.

        For each cut, first assume that the read saw exactly the writes before the cut. Then flip writes to the other
        side of the cut, the cheapest first. As in a subset-sum table, each flip adds a new level for every level found
        so far.
        """
        levels: dict[int, float] = {}
        for writes_before, cut_ns, cut_cost in self._cuts:
            changes = [write.changes[self.account] for write in self.free]
            cost_by_level = {self.moved - sum(changes[:writes_before]): cut_cost}
            flip_costs = [_FLIP_COST + _distance_cost(_returned(write), cut_ns) for write in self.free]
            for position in sorted(range(len(flip_costs)), key=flip_costs.__getitem__):
                # If the read missed a write before the cut, unknown writes must make up for its amount. If the read saw
                # a write after the cut, they have added that much less.
                change = changes[position] if position < writes_before else -changes[position]
                for level, cost in list(cost_by_level.items()):
                    if cost + flip_costs[position] < cost_by_level.get(level + change, MISREAD):
                        cost_by_level[level + change] = cost + flip_costs[position]
                if len(cost_by_level) > LEVELS_MAX:
                    cost_by_level = dict(heapq.nsmallest(LEVELS_MAX, cost_by_level.items(), key=lambda item: item[1]))
            for level, cost in cost_by_level.items():
                levels[level] = min(cost, levels.get(level, MISREAD))
        return levels

    def write_sets(self, level: int = 0) -> list[tuple[float, int]]:
        """Return the sets of concurrent writes that explain the balance, as (cost, bit mask), the cheapest first.

        `level` is the net amount that writes of unknown outcome are assumed to have added.
        """
        first, second = self._half_sums
        by_sum: dict[int, list[int]] = defaultdict(list)
        for amount, mask in second:
            by_sum[amount].append(mask)
        wanted = self.moved - level
        subsets = [mask | other_mask for amount, mask in first for other_mask in by_sum.get(wanted - amount, ())]
        return heapq.nsmallest(WRITE_SETS_MAX, [(self._cost(mask), mask | self.before) for mask in subsets])

    def possible(self, level: int) -> bool:
        """Whether a subset of `free` explains the read, if writes of unknown outcome have added `level`."""
        first, second = self._half_sums
        sums = {amount for amount, _ in second}
        return any(self.moved - level - amount in sums for amount, _ in first)

    @cached_property
    def _half_sums(self) -> tuple[list[Sum], list[Sum]]:
        """The subset sums of each half of `free`, for a meet-in-the-middle search.

        Only the FREE_MAX writes that returned closest to the read are varied. Any other write counts if it returned
        before the read did.
        """
        read_ns = _returned(self.effect)
        near = sorted(self.free, key=lambda write: abs(_returned(write) - read_ns))
        sure = [write for write in near[FREE_MAX:] if _returned(write) < read_ns]
        start = sum(write.changes[self.account] for write in sure), sum(1 << write.number for write in sure)
        return self._subsets(start, near[:FREE_MAX:2]), self._subsets((0, 0), near[1:FREE_MAX:2])

    def _subsets(self, start: Sum, writes: Iterable[Effect]) -> list[Sum]:
        subsets = [start]
        for write in writes:
            change, bit = write.changes[self.account], 1 << write.number
            subsets += [(amount + change, subset | bit) for amount, subset in subsets]
        return subsets

    def _cost(self, subset: int) -> float:
        """Return the cost of assuming that the read saw the writes in `subset`, at the cut that suits them best."""
        # A write adds to the cost if it is before the cut but not in `subset`, or after the cut but in `subset`.
        return min(
            cut_cost + sum(
                _FLIP_COST + _distance_cost(_returned(write), cut_ns)
                for rank, write in enumerate(self.free) if (rank < writes_before) != (subset >> write.number & 1)
            )
            for writes_before, cut_ns, cut_cost in self._cuts
        )  # fmt: skip


def _returned(effect: Effect) -> int:
    assert effect.returned is not None
    return effect.returned


def _distance_cost(first: int, other: int) -> float:
    """Return the cost of the distance between two times. It grows with the logarithm of the milliseconds."""
    return log1p(abs(first - other) / 1_000_000)


def in_order(effects: Iterable[Effect]) -> list[Effect]:
    """Sort and number the effects in their most likely order, and set the time by which each is `due`.

    An effect is due at its own return, or earlier if an effect that follows it in the log returns first.
    """
    effects = list(effects)
    due = [_returned(effect) for effect in effects]
    # A `position` is an index into `effects`. Walk the log backwards, and keep the earliest due time of all effects
    # that come later in the log.
    due_of_later_entries = _NEVER_NS
    indexed = sorted([position for position, effect in enumerate(effects) if effect.index is not None],
                     key=lambda position: log_position(effects[position]), reverse=True)  # fmt: skip
    for _, group in groupby(indexed, key=lambda position: log_position(effects[position])):
        positions = list(group)
        for position in positions:
            due[position] = min(due[position], due_of_later_entries)
        due_of_later_entries = min(due[position] for position in positions)
    positions = sorted(
        range(len(effects)),
        key=lambda position: (due[position], log_position(effects[position]), effects[position].returned),
    )
    return [
        attrs.evolve(effects[position], number=number, due=due[position]) for number, position in enumerate(positions)
    ]


def log_position(effect: Effect) -> tuple[int, bool]:
    """Return a sort key for the order of the log. Reads follow the writes with the same index."""
    return effect.index or 0, effect.reads


def accounts_of(effects: Iterable[Effect]) -> dict[AccountId, list[Effect]]:
    """Group the effects by each account that they name, change or read."""
    touching: dict[AccountId, list[Effect]] = defaultdict(list)
    for effect in effects:
        # `seen` is (account, balance) or None, so the slice is the account that was read, if any.
        for account in {*effect.accounts, *effect.changes, *(effect.seen or ())[:1]}:
            touching[account].append(effect)
    return touching


def overlaps(account: AccountId, effects: Iterable[Effect]) -> Iterator[tuple[Effect, list[Effect], int]]:
    """Yield (effect, concurrent writes, earlier amount) for each effect that does not change this account.

    Such an effect is a read or a refusal, for example. The concurrent writes are those to this account. The earlier
    amount is the net amount of its writes that had returned when the effect was called.
    """
    effects = sorted(effects, key=lambda effect: effect.called)
    not_called_yet = [effect for effect in reversed(effects) if account in effect.changes]
    in_progress: list[Effect] = []
    earlier_amount = 0
    for effect in effects:
        if account in effect.changes:
            continue
        while not_called_yet and not_called_yet[-1].called <= _returned(effect):
            in_progress.append(not_called_yet.pop())
        earlier_amount += sum(write.changes[account] for write in in_progress if _returned(write) < effect.called)
        in_progress = [write for write in in_progress if _returned(write) >= effect.called]
        yield effect, [write for write in in_progress if write.called <= _returned(effect)], earlier_amount


def reading_of(effect: Effect, account: AccountId, in_progress: Iterable[Effect], moved: int) -> Reading:
    """Build the `Reading` of the read `effect`, by deciding which of its concurrent writes certainly came before it.

    `in_progress` and `moved` are the concurrent writes and the earlier amount, as `overlaps` yields them.
    """
    assert effect.seen is not None
    in_progress = sorted(in_progress, key=_returned)
    before = 0
    certain_amount = moved  # of all writes that certainly came before the read
    free = list[Effect]()
    for write in in_progress:
        came_before = _comes_first(write, effect, account)
        if came_before:
            before |= 1 << write.number
            certain_amount += write.changes[account]
        elif came_before is None:
            free.append(write)
    overlapping = sum(1 << write.number for write in in_progress)
    _, balance = effect.seen
    return Reading(effect, account, free, before, overlapping, balance - certain_amount)


def _comes_first(write: Effect, read: Effect, account: AccountId) -> bool | None:
    """Return whether the write came before the read, or None if that is not known."""
    if any(target == account and status == OPENED for _, target, _, status, _ in write.rows):
        return True  # The read found the account, so it came after the opening.
    # `read` may be a refusal that reports a balance, which can be anywhere among the writes of its log entry. Only a
    # call that asks for the balance (`reads`) sees the whole entry at its index.
    if write.index is None or read.index is None or (write.index == read.index and not read.reads):
        return None
    return write.index <= read.index


def explained(effects: Iterable[Effect]) -> Iterator[tuple[Effect, bool | None]]:
    """Yield each read of a balance, and whether some set of writes adds up to it (None: too many writes to try).

    False is reported as a violation, so this function uses no heuristics. It considers every write that may have come
    before the read, and ignores log indexes. An effect is *certain* if its outcome is known, and so is an interval in
    which it happened. The rows of other effects are *doubtful*: any read that returned after their call may have seen
    them.
    """
    certain: list[Effect] = []
    # By account: the call time and the amount of each row that may have taken effect.
    doubtful: dict[AccountId, list[tuple[int, int]]] = defaultdict(list)
    for effect in effects:
        if sure := _with_certain_interval(effect):
            certain.append(sure)
            continue
        for source, target, amount, status, _ in effect.rows:
            if status in (None, TransferStatus.COMMITTED_OK, OPENED):
                doubtful[source].append((effect.call.call_ns, -amount))
                doubtful[target].append((effect.call.call_ns, amount))
    for account, account_effects in accounts_of(certain).items():
        for effect, in_progress, earlier_amount in overlaps(account, account_effects):
            if effect.seen is not None and effect.seen[0] == account:
                changes = [change for called, change in doubtful[account] if called <= _returned(effect)]
                changes += [write.changes[account] for write in in_progress]
                yield effect, _adds_up(changes, effect.seen[1] - earlier_amount)


def _with_certain_interval(effect: Effect) -> Effect | None:
    """Return the effect with an interval in which all its rows took effect together, or None if that is uncertain.

    It is uncertain if the outcome of a row is unknown. Otherwise a single row keeps its interval. A batch gets the
    interval of its call, provided that this call was answered and no other call names one of its ids. Another call may
    have decided some of the rows at another time.
    """
    call = effect.call
    if effect.returned is None or any(status is None for _, _, _, status, _ in effect.rows):
        return None
    if len(effect.rows) == 1:
        return attrs.evolve(effect, index=None)
    if call.return_ns is None or call.asked_again:
        return None
    return attrs.evolve(effect, index=None, called=call.call_ns, returned=call.return_ns)


def _adds_up(changes: Sequence[int], sum_: int) -> bool | None:
    """Return whether a subset of `changes` has this sum, or None if there are too many to try."""
    if len(changes) > DOUBTFUL_MAX:
        return None
    sums = {0}
    for change in changes:
        sums |= {change + other for other in sums}
    return sum_ in sums
