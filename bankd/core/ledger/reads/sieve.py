"""Prefilter the rows for a search of payments, thousands at a time, with numpy.

A search for payments of 12.50 would otherwise send the whole history to the client, which adds up each payment's legs.

history.py and the reader of history files sift the rows before they build records.

The client makes the final decision, and reads a whole payment if any of its rows is listed. So false positives are
harmless, but a matching payment must keep a row. A query can have two hints:

`totals` has the amounts that are searched for. Only the client knows which figures count as the amount of a payment
(its `amounts_in`), but each of them results from adding some legs and subtracting others. For example, legs of 10 and 3
can count as 10, 3, 13 or 7. So a transaction is dropped if no such sum is in `totals`. Integer overflow can only cause
a false positive. A transaction is kept if the test cannot decide: if it has too many legs, if some legs are outside
this batch of rows, or if a leg places a hold, whose figures later rows can change.

`only_refunded` keeps the rows that may have been reversed. It also keeps holds, whose captures may have been refunded.

Both hints thus keep the rows that place holds. The exception is a hold whose final capture the sieve has seen, because
a list of payments shows the captures instead of that hold.

The console also finds a captured hold by what it reserved, and says so by listing extensions. The hold then counts in
the sums with that amount. If it was extended, that amount is unknown here, and the hold is kept.

For a tenant, legs between other accounts count as 0, so that the result reveals nothing about their amounts (K49).

See docs/reference/rules.md for K49.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import reduce
from itertools import product
from operator import or_
from typing import TYPE_CHECKING, Any, Final, Protocol

import attrs

from bankd.core.ledger.queries import ListTransfers
from bankd.types import PAYMENT_KINDS, LegKind, Reason
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

SIFTED_ROWS_MIN: Final = 32  # Fewer rows are listed without filtering.
SIFTED_ROWS_MAX: Final = 8_192  # in one step
SIFTED_LEGS_MAX: Final = 5  # Five legs have 3**5 signed sums. With many more, nearly any total would match.

type _Column = npt.NDArray[Any]
# Takes row ids, and returns a flag for each: 0 if the row has certainly not been reversed.
type MayBeReversed = Callable[[Sequence[str]], Iterable[int]]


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
    _account_ids: Sequence[str]  # Rows store account numbers, which are indexes into this list.
    may_be_reversed: MayBeReversed | None = None  # If it is None, `only_refunded` drops no row.
    # The holds whose final capture was seen. It is kept between batches, because in a list with the newest row first, a
    # capture comes before its hold.
    _captured: set[str] = attrs.field(init=False, factory=set)

    def keep(self, source: Rows, in_page_order: range) -> list[int]:
        """Return the numbers of the rows whose payment may fit the hints of the query, in the order of the page.

        It first finds the rows that reserve money, which both hints keep. The mask `is_kept` starts with all rows that
        the caller may see. `totals` and then `only_refunded` narrow it.
        """
        direction = in_page_order.step  # -1 if the newest row comes first, and otherwise 1
        rows = in_page_order[::direction]  # ascending; each array below has one element per row
        query = self._query
        moved, statuses = source.amounts_and_statuses(rows)
        is_visible = self._visible_mask(source, rows)
        amounts = np.asarray(moved) * is_visible  # 0 for the rows that a tenant may not see
        held = _whole_column(source, "held", rows)  # what the row's hold still reserves afterwards; -1 without a hold
        moves_nothing = is_visible & (amounts == 0)
        is_final_capture = (held == 0) & (amounts > 0)
        self._captured.update([source.value(row, "hold") for row in _rows_where(is_final_capture, rows)])
        reserves = moves_nothing & (held > 0)  # Both hints keep these rows, except for captured holds.
        counts_captured_holds = LegKind.EXTEND in query.kinds
        is_captured_hold = np.zeros(len(rows), bool)
        if self._captured:
            reserving_rows = _rows_where(reserves, rows)
            if counts_captured_holds:  # An extension names its hold.
                self._captured.difference_update([source.value(row, "hold") for row in reserving_rows])
            for row in reserving_rows:
                is_captured_hold[row - rows.start] = source.id_at(row) in self._captured
            reserves &= ~is_captured_hold
        is_kept = is_visible
        if query.totals:
            is_refused = np.frombuffer(statuses, np.uint8) != Reason.OK.number
            releases = _whole_column(source, "released", rows) > 0
            # For these rows, a list shows what they reserved, asked for or released. That figure is not in `amounts`,
            # so the sums cannot rule their transactions out.
            is_undecidable = reserves | (moves_nothing & (is_refused | releases))
            # A tenant also sees refused legs that name a nonexistent account with its prefix. Such an account has no
            # number, so `is_visible` misses those legs, and the sums of a refused transaction may be incomplete.
            if query.within:
                is_undecidable |= is_visible & is_refused
            if counts_captured_holds:
                amounts = amounts + held * is_captured_hold
            # Of a transaction that may match, keep the legs that have an amount to show.
            is_kept = self._may_have_total(source, rows, amounts, is_undecidable) & ((amounts > 0) | is_undecidable)
            # The client may also find a payment through a leg without an amount, and then show the total of its other
            # legs. In a list of payments and holds, such a leg is a hold that reserves nothing. If the query lists
            # other kinds of rows too, it can be any leg that moves nothing. Keep these legs as well.
            lists_other_kinds = {*query.kinds} - {*PAYMENT_KINDS, LegKind.HOLD, LegKind.EXTEND}
            is_empty_hold = moves_nothing & (held == 0)
            is_kept |= moves_nothing if lists_other_kinds else is_empty_hold
        if query.only_refunded and self.may_be_reversed is not None:
            is_kept &= reserves | np.frombuffer(bytes(self.may_be_reversed(source.ids_of(rows))), bool)
        return _rows_where(is_kept, rows)[::direction]

    def _visible_mask(self, source: Rows, rows: range) -> _Column:
        """Return for each row whether the caller may read its source or its target."""
        if not (within := self._query.within):
            return ~np.zeros(len(rows), bool)
        # Test each distinct account once. `inverse` maps the results back: first all sources, and then all targets.
        numbers, inverse = np.unique(np.array(source.sources_and_targets(rows)).ravel(), return_inverse=True)
        is_own = np.array([self._account_ids[number].startswith(within) for number in numbers.tolist()])
        is_visible: _Column = is_own[inverse[: len(rows)]] | is_own[inverse[len(rows) :]]
        return is_visible

    def _may_have_total(self, source: Rows, rows: range, amounts: _Column, is_undecidable: _Column) -> _Column:
        """Return for each row whether its transaction may add up to one of the query's totals."""
        totals = self._query.totals
        # In a transaction of several legs, `leg` numbers them from 1, and `legs` is their count. In a single transfer,
        # both are -1, and its own amount decides. Legs are kept unless the loop rules their transaction out.
        leg, legs = _whole_column(source, "leg", rows), _whole_column(source, "legs", rows)
        is_kept: _Column = is_undecidable | (leg > 0) | _is_in(amounts, totals)
        for count in range(2, SIFTED_LEGS_MAX + 1):
            is_first_leg = (leg == 1) & (legs == count)
            # A transaction that starts in the last `count - 1` rows has legs past the end of this batch.
            first_legs = np.flatnonzero(is_first_leg[: -(count - 1)])
            if len(first_legs):
                leg_offsets = first_legs[:, None] + np.array(range(count))  # one matrix row per transaction
                # Try each combination of subtracting, omitting and adding the legs.
                signs = np.array([*product((-1, 0, 1), repeat=count)])
                sums = amounts[leg_offsets] @ signs.T
                may_match = _is_in(sums, totals).any(1) | is_undecidable[leg_offsets].any(1)  # for each transaction
                is_kept[leg_offsets] = may_match[:, None]
        return is_kept


def _whole_column(source: Rows, name: str, rows: range) -> _Column:
    """Return an optional column, with -1 for a row without a value."""
    column = np.zeros(len(rows), np.int64) - 1
    rows_with_value, values = source.numbers(name, rows)
    column[np.asarray(rows_with_value, np.intp) - rows.start] = values
    return column


def _rows_where(mask: _Column, rows: range) -> list[int]:
    return [*(np.flatnonzero(mask) + rows.start).tolist()]


def _is_in(values: _Column, totals: tuple[int, ...]) -> Any:
    return reduce(or_, [values == total for total in totals])
