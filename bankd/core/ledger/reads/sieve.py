"""Prefilter the rows for a search of payments, thousands at a time, with numpy.

The client makes the final decision, and reads a whole payment if any of its rows is listed. So false positives are
harmless, but a matching payment must keep a row. A query can have two *hints*:

`totals` has the amounts that are searched for. Only the client knows which figures count as the amount of a payment
(`amounts_in`), but each of them results from adding some legs and subtracting others. So a transaction is dropped if no
such sum is in `totals`. Integer overflow can only cause a false positive. A transaction is kept if the test cannot
decide: if it has too many legs, if some legs are outside this batch of rows, or if a leg places a hold, whose figures
later rows can change.

`only_refunded` keeps the rows that may have been reversed. It also keeps holds, whose captures may have been refunded.

The exceptions for holds do not apply once the sieve has seen a hold's final capture, because a list of payments shows
the captures instead of that hold. For a tenant, legs between other accounts count as 0, so that the result reveals
nothing about their amounts (K49).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import reduce
from itertools import product
from operator import or_
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeAlias

import attrs

from bankd.core.ledger.queries import ListTransfers
from bankd.types import PAYMENT_KINDS, LegKind, Reason
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

SIFTED_ROWS_MIN: Final = 32  # Fewer rows are listed without filtering.
SIFTED_ROWS_MAX: Final = 8_192  # in one step
SIFTED_LEGS_MAX: Final = 5  # Five legs have 3**5 signed sums. With many more, nearly any total would match.

_Column: TypeAlias = "npt.NDArray[Any]"
# Takes row ids, and returns a flag for each: 0 if the row has certainly not been reversed.
MayBeReversed: TypeAlias = Callable[[Sequence[str]], Iterable[int]]


class Rows(Protocol):
    """Column access to rows in memory, or in some blocks of a history file. All ranges must be ascending."""

    def amounts_and_statuses(self, rows: range) -> tuple[npt.ArrayLike, bytes]: ...
    def sources_and_targets(self, rows: range) -> tuple[npt.ArrayLike, npt.ArrayLike]: ...
    def ids_of(self, rows: range) -> Sequence[str]: ...
    def id_at(self, row: int) -> str: ...
    def value(self, row: int, name: str) -> Any: ...
    def numbers(self, name: str, rows: range) -> tuple[npt.ArrayLike, npt.ArrayLike]:
        """Return the rows that have a value in an optional column, and these values."""


@attrs.define(eq=False)
class Sieve:
    """Sifts the rows of one part of a page."""

    _query: ListTransfers
    _account_ids: Sequence[str]  # by number
    may_be_reversed: MayBeReversed | None = None  # None: that is not known
    # The holds whose final capture was seen. It is kept between batches, because in a list with the newest row first, a
    # capture comes before its hold.
    _captured: set[str] = attrs.field(init=False, factory=set)

    def keep(self, source: Rows, in_page_order: range) -> list[int]:
        """Return those of these rows whose payment may fit the hints of the query."""
        rows, query = in_page_order[:: in_page_order.step], self._query
        moved, statuses = source.amounts_and_statuses(rows)
        is_seen = self._are_seen(source, rows)
        amounts, held = np.asarray(moved) * is_seen, _whole_column(source, "held", rows)  # -1 without a hold
        is_empty = is_seen & (amounts == 0)
        self._captured.update([source.value(row, "hold") for row in _rows_where((held == 0) & (amounts > 0), rows)])
        reserves = is_empty & (held > 0)
        for row in _rows_where(reserves, rows) if self._captured else ():
            reserves[row - rows.start] = source.id_at(row) not in self._captured
        stays = is_seen
        if query.totals:
            is_refused = np.frombuffer(statuses, np.uint8) != int(Reason.OK)
            is_in_doubt = reserves | (is_empty & (is_refused | (_whole_column(source, "released", rows) > 0)))
            # A tenant also sees refused legs that name a nonexistent account with its prefix. Such an account has no
            # number, so `is_seen` misses those legs, and the sums of a refused transaction may be incomplete.
            if query.within:
                is_in_doubt |= is_seen & is_refused
            stays = self._may_have_total(source, rows, amounts, is_in_doubt) & ((amounts > 0) | is_in_doubt)
            # A leg without an amount can still be listed, and its payment then shows the total of the other legs.
            lists_other_kinds, is_empty_hold = {*query.kinds} - {*PAYMENT_KINDS, LegKind.HOLD}, is_empty & (held == 0)
            stays |= is_empty if lists_other_kinds else is_empty_hold
        if query.only_refunded and self.may_be_reversed is not None:
            stays &= reserves | np.frombuffer(bytes(self.may_be_reversed(source.ids_of(rows))), bool)
        return _rows_where(stays, rows)[:: in_page_order.step]

    def _are_seen(self, source: Rows, rows: range) -> _Column:
        if not (within := self._query.within):
            return ~np.zeros(len(rows), bool)
        numbers, places = np.unique(np.array(source.sources_and_targets(rows)).ravel(), return_inverse=True)
        is_own = np.array([self._account_ids[number].startswith(within) for number in numbers.tolist()])
        is_seen: _Column = is_own[places[: len(rows)]] | is_own[places[len(rows) :]]
        return is_seen

    def _may_have_total(self, source: Rows, rows: range, amounts: _Column, is_in_doubt: _Column) -> _Column:
        totals = self._query.totals
        leg, legs = _whole_column(source, "leg", rows), _whole_column(source, "legs", rows)
        stays: _Column = is_in_doubt | (leg > 0) | _is_in(amounts, totals)
        for count in range(2, SIFTED_LEGS_MAX + 1):
            firsts = np.flatnonzero(((leg == 1) & (legs == count))[: 1 - count])
            if len(firsts):
                places = firsts[:, None] + np.array(range(count))  # one matrix row per transaction
                sums = amounts[places] @ np.array([*product((-1, 0, 1), repeat=count)]).T
                stays[places] = (_is_in(sums, totals).any(1) | is_in_doubt[places].any(1))[:, None]
        return stays


def _whole_column(source: Rows, name: str, rows: range) -> _Column:
    """Return an optional column, with -1 for a row without a value."""
    column, (own_rows, values) = np.zeros(len(rows), np.int64) - 1, source.numbers(name, rows)
    column[np.asarray(own_rows, np.intp) - rows.start] = values
    return column


def _rows_where(mask: _Column, rows: range) -> list[int]:
    return [*(np.flatnonzero(mask) + rows.start).tolist()]


def _is_in(values: _Column, totals: tuple[int, ...]) -> Any:
    return reduce(or_, [values == total for total in totals])
