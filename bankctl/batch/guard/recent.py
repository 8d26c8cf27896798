"""Find the recent payments between the accounts of a file, in a bounded time.

`checks` compares these payments with the file's rows, to warn of duplicates before `bankctl batch` sends them.

A *pair* is the source and the target of a row of the file. The history of either account contains all payments between
the two, so a pair is *checked* once one of these histories is read back to DAYS days ago. The search has three phases:

1. If the file has many payers and many payees, read the history of the whole bank, for about as long as one request
   for each account would take.
2. Read the histories of single accounts, newest first, beginning with the account that appears most often in the file.
   An account's priority drops with every page, so a busy payer soon gives way to its quiet payees.
3. If pairs are still unchecked, read a short *sample*: at most SAMPLE_PAGES more pages, to check one of them.

The first two phases stop when their budget is spent and the caller's `patience_s` has passed. LIMIT_S ends the search
in any case.

The budget is counted in listed rows of the history and not in seconds, so that a slow machine finds as much as a fast
one. It is three listed rows for every ten payments in the file, and at least LISTED_ROWS_MIN. Listing a row takes about
half as long as sending a payment, so the search adds less than a third to the time of a large batch.
"""

import heapq
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import islice
from math import inf
from typing import Final

from bankctl.session.command_context import PAGE_ROWS, CommandContext
from bankd.client import Transfer, TransferRequest
from bankd.errors import AccountNotFound, BankError, NotAllowed

DAYS: Final = 40  # a month, and some days by which its payments may be late
DAY_NS: Final = 86_400 * 10**9
LIMIT_S: Final = 10.0  # for the whole search
SHARE_OF_TIMEOUT: Final = 1 / 3  # The rest of --timeout is for the payments.
LISTED_PER_ROW: Final = 0.3  # the budget for each row of the file
LISTED_ROWS_MIN: Final = 3000
PAGE_COST_ROWS_MIN: Final = 300  # In a long history, a page costs at least as much as listing this many rows.
# Each distinct log entry on an account's page costs as much as this many rows, because the node reads a block of a
# history file for it.
ENTRY_COST_ROWS: Final = 10
SHORT_PAGE_ROWS: Final = 100  # the size of a page until its account is known to have many rows per log entry
ACCOUNTS_PER_PAGE: Final = 50  # In a short history, listing this many accounts takes as long as one full page.
FEW_ACCOUNTS: Final = 4  # With at most this many payers or payees, the history of the whole bank is not read.
SAMPLE_PAGES: Final = 2  # read after the budget is spent
_WHOLE_BANK: Final = None  # in place of an account, selects the history of the whole bank

Pair = tuple[str, str]  # a source and a target


class Recent:
    """The search for one file. `at_least` is the log index that a node must have applied."""

    def __init__(self, context: CommandContext, requests: Sequence[TransferRequest], at_least: int) -> None:
        self.found: dict[str, Transfer] = {}  # by id, including refused transfers and those of other pairs
        # The pairs that are not checked yet, each with its number of rows in the file.
        self.unchecked = Counter((row.source, row.target) for row in requests)
        self.failure: BankError | None = None  # the error that ended the search before its time limit, if any
        self._context = context
        self._at_least = at_least
        self._since_ns = time.time_ns() - DAYS * DAY_NS
        self._pairs: defaultdict[str, list[Pair]] = defaultdict(list)  # of each account
        for pair in self.unchecked:
            self._pairs[pair[0]].append(pair)
            self._pairs[pair[1]].append(pair)
        self._page_tokens: dict[str | None, str] = {}  # of the next page of an account, or of _WHOLE_BANK
        self._ended: set[str | None] = set()  # listed to the end, or hidden from this caller
        self._dense: set[str | None] = {_WHOLE_BANK}  # These have many rows per log entry, and are read in full pages.
        self._budget_rows = max(len(requests) * LISTED_PER_ROW, LISTED_ROWS_MIN)
        self._started_at = time.monotonic()
        self._limit_s = min(LIMIT_S, (context.left_s() or inf) * SHARE_OF_TIMEOUT)

    def search(self, patience_s: float) -> None:
        """Fill `found`, and remove the checked pairs from `unchecked`. A failed read only ends the search."""
        try:
            for account in self._accounts_by_priority():
                if self._budget_rows <= 0 and self._elapsed_s > patience_s:
                    break
                self._list_page(account)
            for account in islice(self._sample(), SAMPLE_PAGES):
                self._list_page(account)
        except BankError as error:
            self.failure = None if self._elapsed_s >= self._limit_s else error
        except TimeoutError:
            pass

    @property
    def _elapsed_s(self) -> float:
        return time.monotonic() - self._started_at

    def _accounts_by_priority(self) -> Iterator[str | None]:
        """Yield the account whose next page should be read, until all pairs are checked. It may be _WHOLE_BANK."""
        # Reading all payers or all payees covers every pair, so the smaller of the two sets counts.
        payer_count = len({source for source, _ in self.unchecked})
        payee_count = len({target for _, target in self.unchecked})
        accounts_needed = min(payer_count, payee_count)
        if accounts_needed > FEW_ACCOUNTS:
            for _ in range(accounts_needed // ACCOUNTS_PER_PAGE + 1):
                if _WHOLE_BANK not in self._ended:
                    yield _WHOLE_BANK
        rows = Counter[str]()
        for (source, target), count in self.unchecked.items():
            rows[source] += count
            rows[target] += count
        # Each item is (-priority, number of the next page, account), because heapq pops the smallest. The priority is
        # the account's number of rows in the file, divided by that page number.
        queue = [(-float(count), 1, account) for account, count in rows.items()]
        heapq.heapify(queue)
        while queue and self.unchecked:
            _, page_number, account = heapq.heappop(queue)
            if account not in self._ended and any(pair in self.unchecked for pair in self._pairs[account]):
                yield account
                heapq.heappush(queue, (-rows[account] / (page_number + 1), page_number + 1, account))

    def _sample(self) -> Iterator[str]:
        """Yield an account of the first unchecked pair for each page to read, until that pair is checked.

        One pair is worth the effort, because a single matching payment can show that the whole file was paid before.
        """
        pair = next(iter(self.unchecked), None)
        if pair is None:
            return
        source, target = pair
        for account in (target, source):
            # An account with a page token was read in part already, so its history is too long for a sample.
            if account not in self._page_tokens:
                while pair in self.unchecked and account not in self._ended:
                    yield account

    def _list_page(self, account: str | None) -> None:
        """Read the next page of an account's history. Raises BankError, or TimeoutError at the time limit."""
        left_s = self._limit_s - self._elapsed_s
        if left_s <= 0:
            raise TimeoutError
        self._budget_rows -= PAGE_COST_ROWS_MIN
        try:
            page = self._context.bank.list_transfers(
                account,
                since=self._since_ns,
                newest_first=True,
                limit=PAGE_ROWS if account in self._dense else SHORT_PAGE_ROWS,
                page_token=self._page_tokens.get(account, ""),
                at_least=self._at_least,
                timeout_s=left_s,
            )
        except AccountNotFound:
            self._finish(account)
        except NotAllowed as error:
            if "read_prefix" not in error.metadata:
                raise
            # The caller may read only accounts with certain prefixes. Each payment that it may make has such an
            # account, so the pairs stay unchecked, and are searched from their other side.
            self._ended.add(account)
        else:
            # Only the page of an account has a cost for each log entry (ENTRY_COST_ROWS).
            entries = 0 if account is None else len({transfer.index for transfer in page.transfers})
            if 0 < entries * ENTRY_COST_ROWS <= len(page.transfers):
                self._dense.add(account)
            # The minimum cost was charged before the request, so charge only the excess.
            self._budget_rows -= max(len(page.transfers) + entries * ENTRY_COST_ROWS - PAGE_COST_ROWS_MIN, 0)
            self.found.update({transfer.tx_id: transfer for transfer in page.transfers})
            self._page_tokens[account] = page.next_page_token
            if not page.next_page_token:
                self._finish(account)

    def _finish(self, account: str | None) -> None:
        """Mark all pairs of an account as checked. None stands for the whole bank, and so for every pair."""
        self._ended.add(account)
        for pair in list(self.unchecked) if account is None else self._pairs[account]:
            self.unchecked.pop(pair, None)
