"""Answer `SumBalances`: add up the balances of the selected accounts for each currency, at one log index (K36).

A million accounts would block the node's event loop for too long. So a sum copies the columns that can change, and then
goes through the copy in steps, between which the ledger applies further entries. The balances of a past moment come
from `past_balances`. If a query's prefix or settings select only a few accounts, these are looked up and added in one
step, without a copy.

The columns are indexed by the numbers of accounts and currencies. `held` and `incoming` are the amounts that an
account's outgoing and incoming holds reserve. They are not known for the past, so a past sum omits them, and reports
the sum of the positive balances instead.

Limits: for a million accounts the copy takes 24 MB. So only one sum is computed at a time.

See docs/reference/rules.md for K36.
"""

from array import array
from collections import Counter
from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.labels import has_labels
from bankd.core.ledger.commands import has_ended, shown_available
from bankd.core.ledger.queries import BalanceSum, Moment, SumBalances, SumsFound, selected_prefixes
from bankd.core.ledger.reads.past_balances import Past, PastBalances
from bankd.core.ledger.spilled import BalancesWanted
from bankd.core.ledger.state.account_arrays import at_least_0, count_by_group, picker, sum_by_group
from bankd.core.ledger.state.accounts import FEW_ACCOUNTS, OPENING_NUMBER, Accounts
from bankd.core.ledger.state.settings import DEFAULT_BOUNDS, ends_by
from bankd.types import LogIndex

STEP_ACCOUNTS: Final = 8_192  # 2 to 5 ms
FINISHED_MAX: Final = 1_024  # results that wait to be fetched; the caller of an evicted one has probably given up


class Summation:
    """One sum in progress. By default it copies the current balances, and each `step` adds up a part of the copy.

    Args:
      index: the log index of the balances.
      past: the balances of a past moment, by account number, to add up instead of the current ones.
      provisional: the query's time was still in the future when the sum began. This stays true if that time passes
        between two steps, because the balances of this sum still lack the newer transfers.
      time_ns: if given, the available funds at this time are added up, too. An account's funds depend on the time,
        because it can spend nothing after its `spend_until`.
      few: if given, the numbers of the only accounts that may match. They are added up in a single step, and nothing is
        copied. So the caller must run that `step` before the ledger changes.
    """

    def __init__(
        self,
        accounts: Accounts,
        query: SumBalances,
        index: LogIndex,
        past: Sequence[int] | None = None,
        *,
        provisional: bool = False,
        time_ns: int | None = None,
        few: Sequence[int] | None = None,
    ) -> None:
        self.query = query
        self._index = index
        self._provisional = provisional
        self._prefixes = selected_prefixes(query.prefix, query.within)
        self._ids, self._currency_numbers = accounts.ids, accounts.settings.currencies  # these only grow
        self._currencies = accounts.currencies.by_number
        self._is_past = past is not None
        self._few = few
        reads_settings_later = few is None and (query.labels or query.expires_before_ns or time_ns is not None)
        settings = accounts.settings.copy() if reads_settings_later else accounts.settings
        self._balances = self._copy_if_needed(accounts.balances) if past is None else past
        self._held = () if self._is_past else self._copy_if_needed(accounts.held)
        self._incoming = () if self._is_past else self._copy_if_needed(accounts.incoming)
        self._labels = settings.labels
        # The next account number to add. The first account is the system account `@opening`.
        self._next = OPENING_NUMBER if query.system else OPENING_NUMBER + 1
        # All totals are indexed by currency number.
        self._sums, self._positive_sums = [0] * len(self._currencies), [0] * len(self._currencies)
        self._counts, self._held_sums, self._incoming_sums = Counter[int](), Counter[int](), Counter[int]()
        self._time_ns = time_ns
        self._bounds = settings.bounds
        # The available funds are computed as the sum of the balances minus this sum of (balance - available funds).
        self._unavailable_sums = Counter[int]()
        self._without_floor: set[int] = set()  # currencies in which an account can pay any amount

    def _copy_if_needed(self, column: Sequence[int]) -> Sequence[int]:
        return column[:] if self._few is None else column

    def step(self) -> SumsFound | None:
        """Add some of the balances. Return the sums if none is left."""
        begin, end = self._next, min(self._next + STEP_ACCOUNTS, len(self._balances))
        if self._few is None:
            numbers = self._matching(range(begin, end))
        else:
            end = len(self._balances)
            numbers = self._matching([number for number in self._few if begin <= number < end])
        # A small bank does not import numpy for a sum.
        if len(numbers) >= FEW_ACCOUNTS:
            self._add_columns(numbers)
        else:
            self._add_each(numbers, slice(begin, end))
        # A currency reports no available funds once one of its accounts has no floor. Skip the work if that is true of
        # all currencies so far, which are the keys of `_counts`.
        if self._time_ns is not None and not self._without_floor.issuperset(self._counts):
            self._add_unavailable(numbers, self._time_ns)
        self._next = end
        if end < len(self._balances):
            return None
        return SumsFound(tuple(map(self._sum_of, sorted(self._counts))), self._index, self._provisional)

    def _add_columns(self, numbers: Sequence[int]) -> None:
        """Add many accounts with numpy. This is a hot path, because every node sums its balances for its metrics."""
        pick = picker(numbers)
        currencies, balances = pick(self._currency_numbers), pick(self._balances)
        self._counts.update(count_by_group(currencies))
        columns: list[tuple[array[int], list[int] | Counter[int]]] = [(balances, self._sums)]
        if self._is_past:
            columns += [(at_least_0(balances), self._positive_sums)]
        else:
            columns += [(pick(self._held), self._held_sums), (pick(self._incoming), self._incoming_sums)]
        for column, totals in columns:
            for currency, total in sum_by_group(column, currencies).items():
                totals[currency] += total

    def _add_each(self, numbers: Sequence[int], span: slice) -> None:
        """Add a few accounts without numpy. `span` is a slice of the columns that includes them all."""
        sums, balances, currencies = self._sums, self._balances, self._currency_numbers
        for number in numbers:
            sums[currencies[number]] += balances[number]
        if self._is_past:
            for number in numbers:
                if balances[number] > 0:
                    self._positive_sums[currencies[number]] += balances[number]
        for column, totals in ((self._held, self._held_sums), (self._incoming, self._incoming_sums)):
            # Skip the column if it is empty, as in a past sum, or has only zeros in this step. With `few`, the span
            # is the whole column, which would take too long to test.
            if column and (self._few is not None or any(column[span])):
                for number in numbers:
                    totals[currencies[number]] += column[number]
        self._counts.update(map(currencies.__getitem__, numbers))

    def _add_unavailable(self, numbers: Sequence[int], time_ns: int) -> None:
        """Add up (balance - available funds) of these accounts. That is 0 for most accounts, which are skipped."""
        balances, held, bounds = self._balances, self._held, self._bounds
        may_differ = [one for one in numbers if bounds[one] is not DEFAULT_BOUNDS or held[one] or balances[one] < 0]
        for number in may_differ:
            expired = has_ended(bounds[number].spend_until, time_ns)
            funds = shown_available(balances[number], held[number], bounds[number].floor, expired=expired)
            if funds is None:
                self._without_floor.add(self._currency_numbers[number])
            else:
                self._unavailable_sums[self._currency_numbers[number]] += balances[number] - funds

    def _sum_of(self, currency: int) -> BalanceSum:
        has_available = self._time_ns is not None and currency not in self._without_floor
        return BalanceSum(
            currency=self._currencies[currency],
            balance=self._sums[currency],
            accounts=self._counts[currency],
            held=self._held_sums[currency],
            incoming=self._incoming_sums[currency],
            positive=self._positive_sums[currency] if self._is_past else None,
            available=self._sums[currency] - self._unavailable_sums[currency] if has_available else None,
        )

    def _matching(self, numbers: Sequence[int]) -> Sequence[int]:
        ids, labels, prefixes, wanted = self._ids, self._labels, self._prefixes, self.query.labels
        if prefixes != ("",):
            numbers = [number for number in numbers if ids[number].startswith(prefixes)]
        if end_ns := self.query.expires_before_ns:
            numbers = [number for number in numbers if ends_by(self._bounds[number], end_ns)]
        if wanted:
            # Many accounts have the same labels, so test each distinct set once.
            matching_labels = {packed for packed in set(map(labels.__getitem__, numbers)) if has_labels(packed, wanted)}
            numbers = [number for number in numbers if labels[number] in matching_labels]
        return numbers


@attrs.define(eq=False)
class Sums:
    """Computes the sums that clients ask for, one at a time.

    A *long* sum, over many accounts, takes several steps, and only one is in progress at a time. If a second query
    needs a long sum, its steps first finish the one in progress, whose answer is kept until its own caller fetches it.
    A sum of only a few accounts takes one step, and so does not wait.
    """

    _accounts: Accounts
    _past: PastBalances
    _running: Summation | None = attrs.field(init=False, default=None)
    _finished: dict[SumBalances, SumsFound] = attrs.field(init=False, factory=dict)

    def step(self, query: SumBalances, index: LogIndex, time_ns: int) -> SumsFound | BalancesWanted | None:
        """Do one step towards the answer. `index` and `time_ns` are the present ones.

        First the query's indexes are prepared, to find out whether it selects few accounts. If so, its sum is begun and
        finished in this step. Otherwise the step advances the long sum in progress, even that of another query, or
        begins one if there is none. A finished sum is kept in `_finished` until `take` removes it.

        Return the answer, or None if more steps are needed, or `BalancesWanted` if the caller must first read past
        balances from history files.
        """
        if query in self._finished:
            return self._finished[query]
        few = None  # the numbers of the accounts that may match, or None if the sum is long
        is_in_progress = self._running is not None and self._running.query is query
        if not is_in_progress:
            if not self._prepare(query):
                return None
            few = self._find_few(query)
        is_long = few is None
        if is_long and self._running is not None:
            summation = self._running  # If this is the sum of another query, it must finish first.
        else:
            started = self._begin(query, index, time_ns, few)
            if not isinstance(started, Summation):
                return started
            summation = started
        sums = summation.step()
        if is_long:
            self._running = summation if sums is None else None
        if sums is not None:
            if len(self._finished) >= FINISHED_MAX:
                oldest = next(iter(self._finished))
                del self._finished[oldest]
            self._finished[summation.query] = sums
        return self._finished.get(query)

    def _prepare(self, query: SumBalances) -> bool:
        """Do one step of the indexing that `_find_few` needs. Return True when it is complete."""
        # A lookup by prefix needs the sorted ids, as a page of accounts does.
        if (query.prefix or query.within) and not self._accounts.prepare_page():
            return False
        return self._accounts.prepare_settings(query)

    def _find_few(self, query: SumBalances) -> Sequence[int] | None:
        """Return the numbers of all accounts that may match the query, or None if they are many."""
        few = self._accounts.few_with_settings(query)
        if few is None and (query.prefix or query.within):
            return self._accounts.few_with_prefixes(selected_prefixes(query.prefix, query.within))
        return few

    def take(self, query: SumBalances, index: LogIndex, time_ns: int) -> SumsFound | BalancesWanted:
        """Return the answer and forget it, or return what is needed from history files."""
        while (found := self.step(query, index, time_ns)) is None:
            pass
        return found if isinstance(found, BalancesWanted) else self._finished.pop(query)

    def _begin(
        self, query: SumBalances, index: LogIndex, time_ns: int, few: Sequence[int] | None
    ) -> Summation | BalancesWanted | None:
        """Start a sum, or do one step towards the past balances that it needs.

        The `Summation` is created only once those balances are known, so that computing them does not block other sums.
        Until then the result is None or `BalancesWanted`, as for `step`.
        """
        if not (query.at_index or query.at_ns):
            # `@opening` has no floor, so a sum that includes the system accounts has no available funds.
            return Summation(self._accounts, query, index, time_ns=None if query.system else time_ns, few=few)
        past = self._past.step(Moment(query.at_index, query.at_ns), index)
        if not isinstance(past, Past):
            return past
        balances = self._past.all_balances(past)
        return Summation(self._accounts, query, past.index, balances, provisional=query.at_ns > time_ns, few=few)
