"""Decide which rows a page of the history looks at, and where it ends. Memory and history files share this code.

For each part of a page, history.py and the reader of history files make a `Plan` for the query, and offer candidate
rows to a `Part`.

Indexes *select* the rows of an account, of a few accounts, of a reference, of labels, and of value dates. All other
conditions are tested on each selected row. A query is a scan if those tests may reject nearly all selected rows. For
example, in a search of one account for a word in the memo, the index selects the account's rows, and the word makes it
a scan. A page of a scan ends after a fixed number of examined rows, even if it is not full. A page of any other query
is full, or is the last one.

So the end of a page depends on the history alone: not on which rows are in memory, nor on the state of an index. The
exceptions are a page that would time out (`full_pages.may_stop_early`), and a query with hints (sieve.py).

See docs/reference/rules.md for K49.
"""

from typing import Final

from bankd.core.ledger.queries import ListTransfers, page_limit
from bankd.core.ledger.reads.conditions import ValueOf, has_value_date, indexed_keys, keys_match
from bankd.types import LegKind, TransferStatus
from bankd.values.classes import value_class

# The most rows that a scan examines for one page. The manual states both limits. Either takes about a second at worst.
SELECTED_ROWS_MAX: Final = 5_000  # if an index selects rows, each of which may be in another block of a file
BANK_ROWS_MAX: Final = 100_000  # if no index selects rows


@value_class
class Plan:
    """How to find the rows of a query."""

    query: ListTransfers
    accounts: tuple[int, ...] | None  # A selected row names one of these. None: it may name any account.
    keys: tuple[tuple[str, str], ...]  # A selected row has all these (column, key) pairs: a reference, and labels.
    by_value_date: bool  # A selected row has a value date within the bounds of the query.
    # If not empty, a selected row has this caller. Searching that column is quicker than testing each row of a busy
    # account.
    caller: str = ""

    @classmethod
    def of(cls, query: ListTransfers, accounts: tuple[int, ...] | None) -> "Plan":
        """Plan a query. `accounts` has the numbers of the accounts whose rows it selects, or is None for all rows.

        A *tenant* may read only the account prefixes in `query.within`. Its query never looks up a value across the
        whole bank, because that could reveal where other tenants have used the same value (K49).
        """
        has_dates = bool(query.value_date_min or query.value_date_max)
        if query.within:
            return cls(query, accounts, keys=(), by_value_date=has_dates and accounts is not None)
        return cls(
            query, accounts, indexed_keys(query), by_value_date=has_dates, caller=query.caller if accounts else ""
        )

    @property
    def selects_values(self) -> bool:
        """Whether rows are selected by an optional field, and not only by their accounts."""
        return bool(self.keys or self.caller) or self.by_value_date

    @property
    def uses_sieve(self) -> bool:
        """Whether the prefilter of sieve.py applies."""
        return self.query.has_hints and not self.selects_values

    @property
    def uses_index(self) -> bool:
        return self.accounts is not None or self.selects_values

    @property
    def is_scan(self) -> bool:
        """Whether the query has a filter without an index that may reject nearly all rows.

        Most rows are successful transfers, so a filter on kinds or statuses that accepts those does not count.
        """
        query = self.query
        return bool(
            query.text
            or query.caller
            or query.has_amounts
            or query.has_hints
            or query.only_day
            # The prefix is tested on each row, unless `accounts` are the accounts that have it.
            or (query.prefix and (self.accounts is None or query.account is not None))
            or (query.within and (query.reference or query.labels))  # A tenant may not use their indexes.
            or (query.kinds and LegKind.TRANSFER not in query.kinds)
            or (query.statuses and TransferStatus.COMMITTED_OK not in query.statuses)
        )

    def selects(self, value_of: ValueOf) -> bool:
        """Whether a row really has the selected values. An index may return false positives."""
        if self.keys and not keys_match(self.query, value_of):
            return False
        if self.caller and value_of("caller") != self.caller:
            return False
        return not self.by_value_date or has_value_date(self.query, value_of)


@value_class
class PartEnd:
    """Where a part of a page has ended."""

    # The row at which to resume, plus 1 if the newest row comes first. None: no other row of the part's range matches.
    next_row: int | None
    scanned: int = 0  # the rows that count against the scan's limit, in this part and the earlier ones
    ends_page: bool = False  # The page is full, or the scan has reached its limit.


class Part:
    """Collects a part of a page from a range of rows, which is in the order of the page.

    The caller goes through `window`. It calls `offer` for each selected row, and `pass_over` to skip other rows. It
    must stop when `ends_page` is set, and may stop before. Then it calls `end`.

    A scan has one of two limits. With an index, the number of offered rows is limited. Without an index every row
    counts, so `window` is cut short instead. Both limits apply to the whole page: `query.scanned` and `query.found` say
    how many rows the earlier parts have examined and returned.
    """

    def __init__(self, plan: Plan, rows: range) -> None:
        query = plan.query
        self.window = rows  # the rows that this part may examine
        self.ends_page = False
        self._plan, self._rows = plan, rows
        self._next = rows.start  # the first row that was neither offered nor passed over
        self._room = page_limit(query.limit) - query.found  # how many more rows fit on the page
        self._offers = 0
        self._offers_max: int | None = None  # the limit on `offer` calls; None: no limit
        if plan.is_scan and plan.uses_index:
            self._offers_max = max(SELECTED_ROWS_MAX - query.scanned, 0)
        elif plan.is_scan:
            self.window = rows[: max(BANK_ROWS_MAX - query.scanned, 0)]

    def offer(self, row: int, *, matches: bool) -> bool:
        """Note a selected row, and return whether it is on the page. `matches` says that it meets all conditions.

        The page ends before this row if the scan has reached its limit, or if the row matches and the page is full. So
        a full page stays open until another match is found. If there is none, it gets no token for a next page.
        """
        if self._offers == self._offers_max or (matches and not self._room):
            self._next, self.ends_page = row, True
            return False
        self._next = row + self._rows.step
        self._offers += 1
        if matches:
            self._room -= 1
        return matches

    def pass_over(self, row: int) -> None:
        """Note that no other row matches, up to and including this one."""
        self._next = row + self._rows.step

    def end(self) -> PartEnd:
        """Return where the next part or page resumes, and whether the page is finished."""
        query = self._plan.query
        passed = abs(self._next - self._rows.start)
        scanned = query.scanned + (self._offers if self._plan.uses_index else passed)
        if passed == len(self._rows):  # The whole range is done.
            return PartEnd(None, scanned)
        # With the newest row first, a position is exclusive: the next page begins with the row before it.
        next_row = self._next + 1 if query.newest_first else self._next
        # If the window is done but the range is not, a scan without an index has reached its limit.
        return PartEnd(next_row, scanned, ends_page=self.ends_page or passed == len(self.window))


def in_page_order(query: ListTransfers, begin: int, end: int) -> range:
    return range(begin, end)[:: -1 if query.newest_first else 1]


def between(rows: range, begin: int, end: int) -> range:
    """Return those of these rows that are from `begin` on and before `end`, in the same order."""
    ascending = rows[:: rows.step]  # The step is 1 or -1, so this reverses only a descending range.
    return range(max(ascending.start, begin), min(ascending.stop, end))[:: rows.step]
