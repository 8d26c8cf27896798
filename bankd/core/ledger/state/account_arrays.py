"""Work on the balances of many accounts at once, with numpy. It gives the same results as a loop over the rows.

A large batch names accounts all over the memory. A loop waits for each of them in turn, while numpy lets the processor
fetch many at the same time.

The columns belong to `Accounts`, and are changed in place. Only arrays of the standard library, bytes and plain numbers
leave this module, so no value of numpy reaches an answer. An array cannot grow while numpy has a view of it, so no view
outlives a call.

Limits: numpy's integers have 64 bits, and wrap around without an error. Each function says why that does no harm.
"""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from typing import TYPE_CHECKING, TypeAlias

import attrs

from bankd.core.ledger.state.number_cache import NumberCache
from bankd.types import BALANCE_MAX, Reason
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

_Column: TypeAlias = "npt.NDArray[np.int64]"


@attrs.define(eq=False)
class AccountArrays:
    """The columns of `Accounts` that a large batch needs."""

    numbers: NumberCache = attrs.field(converter=NumberCache)
    _balances: array[int]
    _lowest: array[int]
    _highest: array[int]

    def move_by_sums(self, sources: Sequence[int], targets: Sequence[int], amounts: array[int]) -> bool:
        """Move the money of all rows, if their order cannot matter. Otherwise return False, and change nothing.

        An account is never lower than after all its debits and none of its credits, and never higher than after all its
        credits and none of its debits. If these two balances are within its bounds, so is every balance on the way, and
        the loop in `apply_transfers` would accept every row. Each amount must be at least 1.
        """
        balances, lowest, highest, moved = map(_view, (self._balances, self._lowest, self._highest, amounts))
        payers, payees = np.asarray(sources, np.intp), np.asarray(targets, np.intp)
        if int(moved.max(initial=0)) * len(moved) > BALANCE_MAX:
            return False
        # Now each account's sum is below 2**63. So a balance that wraps around has moved in the wrong direction.
        before, least = _try_adding(balances, payers, -moved)
        if not ((lowest[payers] <= least) & (least < before)).all():
            return False
        before, most = _try_adding(balances, payees, moved)
        if not ((before < most) & (most <= highest[payees])).all():
            return False
        _move(balances, payers, payees, moved)
        return True

    def packed_balances(self, numbers: array[int]) -> bytes:
        """Return the balances of these accounts, with 8 bytes for each."""
        return _view(self._balances).take(np.asarray(numbers)).tobytes()

    def total(self) -> int:
        """Return the sum of all balances. Their upper and lower halves are added separately, so no sum wraps around."""
        balances = _view(self._balances)
        return (int((balances >> 32).sum()) << 32) + int((balances & 0xFFFF_FFFF).sum(dtype=np.uint64))

    @staticmethod
    def replay(
        balances: array[int], sources: array[int], targets: array[int], amounts: array[int], statuses: bytearray
    ) -> None:
        """Add to `balances` what recorded rows have moved.

        A balance may wrap around on the way. It wraps back, because the result is one that the account once had.
        """
        moved = _view(amounts) * (np.frombuffer(statuses, np.uint8) == int(Reason.OK))
        _move(_view(balances), np.asarray(sources, np.intp), np.asarray(targets, np.intp), moved)


def sum_by_group(column: array[int], groups: array[int]) -> dict[int, int]:
    """Return the sum of the values in each group, and perhaps leave out a 0. Halves are added, as in `total`."""
    values, places = _view(column), np.asarray(groups, np.intp)
    if not values.any():
        return {}
    upper, lower = np.zeros((2, int(places.max()) + 1), np.int64)
    np.add.at(upper, places, values >> 32)
    np.add.at(lower, places, values & 0xFFFF_FFFF)
    return {int(group): (int(upper[group]) << 32) + int(lower[group]) for group in np.flatnonzero(upper | lower)}


def count_by_group(groups: array[int]) -> dict[int, int]:
    """Return how often each group occurs."""
    return sum_by_group(array("q", [1]) * len(groups), groups)


def _view(column: array[int]) -> _Column:
    return np.frombuffer(column, np.int64)


def _try_adding(balances: _Column, numbers: npt.NDArray[np.intp], amounts: _Column) -> tuple[_Column, _Column]:
    """Return for each row what its account holds, and what it would hold with the amounts of all its rows added."""
    before = balances[numbers]
    np.add.at(balances, numbers, amounts)  # `+=` would add only one amount to an account that has several rows
    after = balances[numbers]
    balances[numbers] = before
    return before, after


def _move(balances: _Column, sources: npt.NDArray[np.intp], targets: npt.NDArray[np.intp], amounts: _Column) -> None:
    np.subtract.at(balances, sources, amounts)
    np.add.at(balances, targets, amounts)
