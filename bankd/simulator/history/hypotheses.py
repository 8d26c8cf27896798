"""Track which writes of unknown outcome can have taken effect so far.

Such a write got no answer, for example because of a timeout. `replay.py` replays the answered calls in log order, and
must allow for these writes. If a transfer of 10 from A timed out, and a later read finds A lower by 10, the transfer
must have taken effect.

All hypotheses share the balances that follow from known writes; each adds what its own writes moved. The replay asks
for every answer (a `Decision`) whether it fits some hypothesis:

1. A hypothesis in which the answer fits is kept as it is.
2. Otherwise it is extended by unknown writes on the accounts concerned, one at a time and fewest first, until the
   answer fits, no account is overdrawn and every account that is used exists. All smallest extensions are kept.
3. If no hypothesis can be extended, the answer is wrong.

The smallest extensions are enough: an unknown write that no answer has shown yet can be added later, because it has no
return that it must precede. So one hypothesis is always a subset of the writes that really took effect, and there are
no false alarms. But some wrong answers pass: an unknown write can take effect at any time, an account need not receive
money before an unknown write spends it, and the rows of a batch are checked one by one.

After `EXTENSIONS_MAX` tries or with more than `HYPOTHESES_MAX` hypotheses, the accounts concerned are given up: answers
about them are counted, but no longer checked.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import reduce
from typing import Final

import attrs

from bankd.simulator.history.decisions import ACCOUNT_EXISTED, OPENED, BalanceOf, Decision, fits_somehow
from bankd.simulator.history.decisions import fits as fits_exactly
from bankd.simulator.history.evidence import Key, UnknownWrite
from bankd.types import OPENING_ACCOUNT, AccountId

EXTENSIONS_MAX: Final = 500  # This many sets are tried for one answer, in some tens of milliseconds.
HYPOTHESES_MAX: Final = 32


@attrs.frozen
class Hypothesis:
    """An assumption about which writes of unknown outcome took effect.

    `added` has their indexes in `Hypotheses.unknown`. `deltas` says how they changed balances, and `opened` which
    accounts they opened.
    """

    added: frozenset[int] = frozenset()
    deltas: dict[AccountId, int] = attrs.field(factory=dict, eq=False)
    opened: frozenset[AccountId] = attrs.field(default=frozenset(), eq=False)


@attrs.define(eq=False)
class Hypotheses:
    """All hypotheses that still explain the history.

    `balances` is shared with the replay, and each hypothesis stores only its differences from it. A write that is in
    all hypotheses is applied to `balances`.

    Invariant: `special` has every account that was given up, or whose balance differs between hypotheses. For all other
    accounts, `balances` is exact.
    """

    balances: dict[AccountId, int]
    unknown: Sequence[UnknownWrite]
    index_min: Sequence[int]  # the lowest log index at which each unknown write can have taken effect
    hypotheses: list[Hypothesis] = attrs.field(factory=lambda: [Hypothesis()])
    given_up: set[AccountId] = attrs.field(factory=set)
    special: set[AccountId] = attrs.field(factory=set)  # given up, or not the same in every hypothesis
    _touching: dict[AccountId, list[int]] = attrs.field(factory=dict)  # the unknown writes from or to each account
    _settled: set[int] = attrs.field(factory=set)  # unknown writes that have taken effect in every hypothesis
    _settled_keys: set[Key] = attrs.field(factory=set)  # the ids of those writes

    def __attrs_post_init__(self) -> None:
        for number, write in enumerate(self.unknown):
            source, target, _amount = write.asked
            for account in (source, target):
                self._touching.setdefault(account, []).append(number)

    def give_up(self, accounts: Iterable[AccountId]) -> None:
        """Stop checking these accounts. Keep only the writes that are in all hypotheses."""
        self.given_up |= set(accounts)
        common = frozenset.intersection(*(hypothesis.added for hypothesis in self.hypotheses))
        self._settle([Hypothesis(common)])

    def touches(self, account: AccountId) -> bool:
        """Whether this account is the source or the target of an unknown write."""
        return account in self._touching

    def fits(self, decision: Decision, balance_of: BalanceOf) -> bool:
        """Whether a decision fits these balances. An account that was given up may have any balance."""
        if fits_exactly(decision, balance_of):
            return True
        source_and_target = decision[:2]
        given_up = self.given_up.intersection(source_and_target)
        if given_up == set(source_and_target):
            return True
        return bool(given_up) and fits_somehow(decision, balance_of, given_up)

    def fit_reads(self, reads: Sequence[Decision], index: int) -> bool | None:
        """Keep the hypotheses in which all these reads fit, extended where necessary.

        Return whether any is left, or None if there are too many to track.
        """
        return self.extend_all(lambda hypothesis: self.extensions(hypothesis, reads, index, self.view(hypothesis)))

    def extend_all(self, extend: Callable[[Hypothesis], list[Hypothesis] | None]) -> bool | None:
        """Replace each hypothesis by its extensions. Return whether any is left, or None if there are too many."""
        fitting: list[Hypothesis] = []
        for hypothesis in self.hypotheses:
            extensions = extend(hypothesis)
            if extensions is None:
                return None
            fitting += extensions
        return self.keep(fitting)

    def keep(self, hypotheses: Iterable[Hypothesis]) -> bool | None:
        """Continue with the minimal ones of these hypotheses, which are no superset of another, and return True.

        Change nothing and return False if there are none, or None if there are too many.
        """
        kept: list[Hypothesis] = []
        for hypothesis in sorted(hypotheses, key=lambda hypothesis: (len(hypothesis.added), sorted(hypothesis.added))):
            if not any(other.added <= hypothesis.added for other in kept):
                kept.append(hypothesis)
        if not kept:
            return False
        if len(kept) > HYPOTHESES_MAX:
            return None
        self._settle(kept)
        return True

    def view(self, hypothesis: Hypothesis) -> BalanceOf:
        """Return a function that gives each account's balance under this hypothesis."""
        balances, deltas, opened = self.balances, hypothesis.deltas, hypothesis.opened

        def balance_of(account: AccountId) -> int | None:
            known = balances.get(account)
            if known is None and account not in opened:
                return None
            return (known or 0) + deltas.get(account, 0)

        return balance_of

    def extensions(
        self, hypothesis: Hypothesis, decisions: Sequence[Decision], index: int, view: BalanceOf
    ) -> list[Hypothesis] | None:
        """Return the smallest extensions of a hypothesis in which all decisions fit, or None after too many tries.

        If the decisions fit already, the only result is the hypothesis itself. `view` gives the balances under the
        hypothesis, after those decisions of the log entry `index` that the caller has already replayed.
        """
        fitting: list[Hypothesis] = []
        seen = {hypothesis.added}
        queue = deque([hypothesis])
        while queue:
            tried = queue.popleft()
            if any(smaller.added <= tried.added for smaller in fitting):
                continue
            misfitting = self._misfitting(tried, hypothesis, decisions, view)
            if not misfitting:
                fitting.append(tried)
                continue
            for number in self._candidates(tried, misfitting, index):
                if (added := tried.added | {number}) not in seen:
                    seen.add(added)
                    queue.append(self._extended(tried, number))
            if len(seen) > EXTENSIONS_MAX:
                return None
        return fitting

    def _misfitting(
        self, tried: Hypothesis, hypothesis: Hypothesis, decisions: Sequence[Decision], view: BalanceOf
    ) -> set[AccountId]:
        """Return the accounts on which `tried`, an extension of `hypothesis`, needs a further write.

        These are the accounts of the first decision that does not fit. If all decisions fit, they are the accounts
        that the added writes overdraw, or use although they do not exist. An empty set means that `tried` fits.
        """

        def balance_of(account: AccountId) -> int | None:
            known = view(account)
            if known is None and account not in tried.opened:
                return None
            # `view` already includes the writes of `hypothesis`, so add only what `tried` has on top of them.
            return (known or 0) + tried.deltas.get(account, 0) - hypothesis.deltas.get(account, 0)

        for decision in decisions:
            if not self.fits(decision, balance_of):
                return _concerned(decision)
        new_writes = tried.added - hypothesis.added
        touched = {account for number in new_writes for account in self.unknown[number].asked[:2]}  # source and target
        touched -= self.given_up | {OPENING_ACCOUNT}
        return {account for account in touched if (balance_of(account) or 0) < 0 or balance_of(account) is None}

    def _candidates(self, hypothesis: Hypothesis, accounts: set[AccountId], index: int) -> list[int]:
        numbers = {number for account in accounts for number in self._touching.get(account, ())}
        return sorted(number for number in numbers if self._possible(hypothesis, number, index))

    def _possible(self, hypothesis: Hypothesis, number: int, index: int) -> bool:
        """Whether the unknown write with this number can be added to a hypothesis at this log index.

        The write must have been sent by then, and its id must be unused. An opening also requires that its account is
        not known to exist.
        """
        write = self.unknown[number]
        if number in hypothesis.added or number in self._settled or index < self.index_min[number]:
            return False
        if write.key in self._settled_keys or any(self.unknown[other].key == write.key for other in hypothesis.added):
            return False
        _source, target, _amount = write.asked
        if not write.opens or target in self.given_up:
            return True
        return target not in self.balances and target not in hypothesis.opened

    def _extended(self, hypothesis: Hypothesis, number: int) -> Hypothesis:
        source, target, amount = self.unknown[number].asked
        deltas = dict(hypothesis.deltas)
        move_money(deltas, source, target, amount)
        opened = hypothesis.opened | {target} if self.unknown[number].opens else hypothesis.opened
        return Hypothesis(hypothesis.added | {number}, deltas, opened)

    def _settle(self, hypotheses: Sequence[Hypothesis]) -> None:
        """Replace the hypotheses, and apply the writes that all of them contain to `balances`."""
        common = frozenset.intersection(*(hypothesis.added for hypothesis in hypotheses))
        for number in common:
            move_money(self.balances, *self.unknown[number].asked)
        self._settled |= common
        self._settled_keys |= {self.unknown[number].key for number in common}
        # Rebuild each hypothesis from the writes that remain uncertain.
        self.hypotheses = [
            reduce(self._extended, sorted(hypothesis.added - common), Hypothesis()) for hypothesis in hypotheses
        ]
        self.special = self.given_up.union(*(hypothesis.deltas for hypothesis in self.hypotheses))


def move_money(balances: dict[AccountId, int], source: AccountId, target: AccountId, amount: int) -> None:
    """Move an amount without any check. An account that is missing begins at 0."""
    balances[source] = balances.get(source, 0) - amount
    balances[target] = balances.get(target, 0) + amount


def _concerned(decision: Decision) -> set[AccountId]:
    """Return the accounts whose balances could make this decision fit if they changed."""
    source, target, _amount, status = decision[:4]
    if status in (OPENED, ACCOUNT_EXISTED):
        return {target}
    return {source, target}
