"""Tell whether a position, or a page token, belongs to the history of this ledger.

A client resumes a list of changes or transfers from a position. That is based on a log index, which would also be valid
in any other bank. So the ledger returns a `Mark` with each position, and checks the mark when the client sends it back.
A mark says two things:

- Which bank the position is from: a hash of the id, log index and time of the bank's first account. The cluster's id
  would not do, because a restore changes it, and a cluster that is set up again with the same members gets the same
  one.
- An upper bound for the times of all changes before the position. Two clusters that were restored from backups of one
  bank have the same first account, and may use the same log indexes for different changes. Suppose that a client takes
  a position from the first cluster to the second. If the second has a change before the position that is newer than the
  mark, the client has never seen that change, and would skip it. So the position is refused.

Both are derived from replicated state, so they are the same on every node. A position from before a restore stays valid
even if the restore has discarded its change, because all surviving changes before it are older than its mark.

Limits: a bank without accounts cannot be told from another one. The times of transfers in history files are
not compared.
"""

from hashlib import blake2b
from typing import Final

import attrs

from bankd.core.ledger.queries import FirstAccount, ListChanges, ListTransfers, Mark
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.transfers import Transfers
from bankd.types import LogIndex

# Applications store marks, encoded as letters, so these numbers and the hash never change.
BANK_UNKNOWN: Final = 0
BANK_MAX: Final = 26**6 - 1  # six letters
TIME_MS_MAX: Final = 26**9 - 1  # nine letters, enough until the year 2142; no change is newer than this
NS_PER_MS: Final = 1_000_000


def mark_at(bank: int, time_ns: int) -> Mark:
    return Mark(bank, min(time_ns // NS_PER_MS, TIME_MS_MAX))


@attrs.define(eq=False)
class Marks:
    """Computes the identity of one ledger, and checks marks against it."""

    _accounts: Accounts
    _transfers: Transfers
    _bank: int = BANK_UNKNOWN  # caches `bank`

    @property
    def first_account(self) -> FirstAccount | None:
        first = OPENING_NUMBER + 1  # Skip the system account `@opening`, which every bank has.
        if len(self._accounts.ids) <= first:
            return None
        return FirstAccount(self._accounts.ids[first], *self._accounts.created(first))

    @property
    def bank(self) -> int:
        """The number that stands for this bank, or BANK_UNKNOWN while it has no account."""
        if self._bank != BANK_UNKNOWN:
            return self._bank
        first = self.first_account
        if first is None:
            return BANK_UNKNOWN
        hashed = blake2b(f"{first.index} {first.time_ns} {first.account}".encode(), digest_size=8)
        self._bank = int.from_bytes(hashed.digest(), "little") % BANK_MAX + 1
        return self._bank

    def fits(self, query: ListChanges | ListTransfers) -> bool:
        """Whether the position in a query can belong to this ledger. A position without a mark always can."""
        if query.mark is None:
            return True
        own = mark_at(self.bank, self._newest_before_ns(query))
        is_same_bank = query.mark.bank == own.bank or BANK_UNKNOWN in (query.mark.bank, own.bank)
        return is_same_bank and own.time_ms <= query.mark.time_ms

    def _newest_before_ns(self, query: ListChanges | ListTransfers) -> int:
        """Return the time of the newest change in memory before the query's position, or 0."""
        if isinstance(query, ListTransfers):
            return 0 if query.position is None else self._time_before_row_ns(query.position.rows)
        if query.after is None:
            return 0
        # `place` counts the changes of its entry that the client has seen. With 0, it has seen only earlier entries.
        seen_index = LogIndex(query.after.index if query.after.place else max(query.after.index - 1, 0))
        # A change is the opening of an account or a row of the history. Find the newest of each up to that index.
        newest_account = self._accounts.first_opened_at(seen_index + 1) - 1
        _, opened_ns = self._accounts.created(newest_account)
        first_later_row = self._transfers.first_row_after(seen_index)
        return max(opened_ns, self._time_before_row_ns(first_later_row))

    def _time_before_row_ns(self, row: int) -> int:
        """Return the time of the last row before `row`, or 0 if memory has no such row."""
        transfers = self._transfers
        row = min(row, len(transfers))
        if row <= transfers.first_row:
            return 0
        _, time_ns = transfers.runs.moment(row - 1)
        return time_ns
