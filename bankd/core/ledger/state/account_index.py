"""The index by account: in which transfers an account took part, and its balance after each.

`History` (reads/history.py) uses the index for account statements. The index keeps an ascending list of rows for each
account, and a `position` here is an index into that list.

The index covers the transfers in memory; history files have a table of their own. Most nodes never need it, so the
first query builds it, and later queries bring it up to date. That takes 1 to 5 s for a million transfers, so it is done
in steps (`catch_up`), between which a node does its other work.

Invariants
- The rows in memory before `AccountIndex.rows` are indexed, each under both accounts. If a row lacks an account, or
  names one that did not exist, it is indexed under number 0 (`@opening`), which is never queried.
- A list may begin with rows that have been evicted from memory. `_first` then has the position after these rows.
- `_checkpoints` has the balance of an account before its rows 0, 64, 128 and so on in memory, if the account
  was queried and has at least 64 rows. Other balances are computed from the preceding checkpoint.

Limits: 8 MB for a million transfers, and 0.1 KB for each account that took part in one.
"""

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, chain
from typing import Final

import attrs

from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.transfers import Transfers

STEP_ROWS: Final = 2_000  # the rows of one step, which takes 3 to 7 ms
BALANCE_EVERY: Final = 64  # the number of an account's rows between two checkpoints


@attrs.define(eq=False)
class AccountIndex:
    """The rows of each account, by its number in `Accounts`."""

    _accounts: Accounts
    _transfers: Transfers
    rows: int = 0  # the first row that is not indexed yet
    _rows_of: "list[array[int] | None]" = attrs.field(factory=list)  # by account; None: no transfer yet
    _first: dict[int, int] = attrs.field(factory=dict)  # by account: the position of its first row in memory, if not 0
    _checkpoints: "dict[int, array[int]]" = attrs.field(factory=dict)

    def catch_up(self, number: int) -> bool:
        """Do one step to bring the index up to date for this account. Return whether nothing is left to do."""
        if not self.index_rows():
            return False
        checkpoints_max = STEP_ROWS // BALANCE_EVERY
        were_missing = self._add_checkpoints(number, checkpoints_max)
        return were_missing <= checkpoints_max

    def index_rows(self) -> bool:
        """Index some of the new rows, which is all that `rows_between` needs. Return whether none is left."""
        goal = len(self._transfers)
        # Return early if nothing is new, because each page of a statement calls this several times.
        if self.rows == goal and len(self._rows_of) == len(self._accounts.ids):
            return True
        self.rows = max(self.rows, self._transfers.first_row)
        end = max(self.rows, min(self.rows + STEP_ROWS, goal))
        self._rows_of += [None] * (len(self._accounts.ids) - len(self._rows_of))
        rows_of = self._rows_of
        for row, (source, target) in enumerate(self._transfers.accounts_of(self.rows, end), self.rows):
            (rows_of[source] or self._new_list(source)).append(row)
            (rows_of[target] or self._new_list(target)).append(row)
        self.rows = end
        return end >= goal

    def _new_list(self, number: int) -> "array[int]":
        rows = self._rows_of[number] = array("I")
        return rows

    def _add_checkpoints(self, number: int, checkpoints_max: int) -> int:
        """Add at most `checkpoints_max` of an account's missing checkpoints. Return how many were missing before."""
        rows, first = self._rows(number), self._first.get(number, 0)
        wanted = (len(rows) - first) // BALANCE_EVERY + 1  # one before the first row, and one after each full run
        if wanted == 1:  # The only checkpoint would be `first_balance`, which `Transfers` already has.
            return 0
        checkpoints = self._checkpoints.setdefault(number, array("q", [self._transfers.first_balance(number)]))
        missing = wanted - len(checkpoints)
        for slot in range(len(checkpoints), min(wanted, len(checkpoints) + checkpoints_max)):
            end = first + slot * BALANCE_EVERY
            before = rows[end - BALANCE_EVERY : end]
            checkpoints.append(checkpoints[-1] + self._transfers.change(before, number))
        return missing

    def forget(self, end: int) -> None:
        """Forget the rows before row `end`. Call it before `Transfers.forget`, because it reads these rows."""
        first = self._transfers.first_row
        if self.rows <= first:
            return
        for number in set(chain.from_iterable(self._transfers.accounts_of(first, min(end, self.rows)))):
            rows = self._rows(number)
            forgotten = bisect_left(rows, end, self._first.pop(number, 0))
            if 2 * forgotten >= len(rows):  # Delete rarely, because it shifts all remaining rows.
                del rows[:forgotten]
            else:
                self._first[number] = forgotten
            self._checkpoints.pop(number, None)

    def rows_between(self, number: int, begin: int, end: int, limit: int, *, newest_first: bool) -> "array[int]":
        """Return up to `limit` of an account's rows in `range(begin, end)`, oldest first or newest first."""
        rows = self._rows(number)
        first, stop = bisect_left(rows, begin), bisect_left(rows, end)
        if newest_first:
            return rows[max(first, stop - limit) : stop][::-1]
        return rows[first : min(stop, first + limit)]

    def balance_before(self, number: int, row: int) -> int:
        """Return an account's balance before this row, which need not involve the account."""
        return self._balance_at(number, bisect_left(self._rows(number), row, self._first.get(number, 0)))

    def balances_after(self, number: int, rows: Sequence[int]) -> list[int]:
        """Return an account's balance after each of these rows, which must involve the account and ascend."""
        account_rows = self._rows(number)
        if not rows:
            return []
        first, stop = bisect_left(account_rows, rows[0]), bisect_left(account_rows, rows[-1]) + 1
        if stop - first < 4 * len(rows):  # Few rows lie between them, so one running sum is quicker.
            run = account_rows[first:stop]
            changes = self._transfers.changes(run, number)
            changes[0] += self._balance_at(number, first)
            balances = dict(zip(run, accumulate(changes), strict=True))
            return [balances[row] for row in rows]
        # Continue from the previous result if it is near, and otherwise from a checkpoint. The initial position is so
        # far away that the first row uses a checkpoint.
        position, balance = -BALANCE_EVERY, 0
        result = list[int]()
        for row in rows:
            end = bisect_left(account_rows, row, max(position, 0)) + 1
            if end - position > BALANCE_EVERY:
                balance = self._balance_at(number, end)
            else:
                balance += self._transfers.change(account_rows[position:end], number)
            position = end
            result.append(balance)
        return result

    def _rows(self, number: int) -> "array[int]":
        return self._rows_of[number] or array("I")

    def _balance_at(self, number: int, position: int) -> int:
        """Return an account's balance before the row at `position` in its list of rows."""
        checkpoints = self._checkpoints.get(number) or (self._transfers.first_balance(number),)
        first = self._first.get(number, 0)
        slot = (position - first) // BALANCE_EVERY
        since_checkpoint = self._rows(number)[first + slot * BALANCE_EVERY : position]
        return checkpoints[slot] + self._transfers.change(since_checkpoint, number)
