"""Fill one page of a list of payments from the rows of the history, within a time limit.

The legs of a transaction are neighbours in the history, but a node's page may end between them. So the rows only name
candidates, and each candidate is looked up whole. That also brings its refunds.
"""

import re
from collections.abc import Sequence
from itertools import groupby
from typing import Final, Self

import anyio
import attrs

from bankd.client import BankClient, Transfer, TransfersPage
from bankd.client.toolkit.rows import transaction_id
from bankd.errors import NotAllowed
from bankd.types import PAYMENT_KINDS, LegKind
from bankd.web.console import finding
from bankd.web.console.filters import Filter
from bankd.web.console.finding import ROWS, SIFTED, Found
from bankd.web.console.page import HISTORY_S
from bankd.web.console.payment import Payment, refund_ids

FIRST_ROWS: Final = 100  # for the first call; they usually fill a list that has no conditions
FEW_ROWS: Final = 300  # The payments of so many rows can all be looked up.

_CURSOR: Final = re.compile(r"([0-9]{1,18})~([^~]*)~([0-9]{1,4})~(.*)", re.DOTALL)
_NODE_TOKEN: Final = re.compile(r"[0-9a-z.-]+")  # Earlier versions listed rows, and put this alone into an address.
_KINDS_OF_SAVED_ACTIVITY: Final = (*PAYMENT_KINDS, LegKind.HOLD, LegKind.RELEASE, LegKind.EXPIRE)


@attrs.define
class _Cursor:
    """Where a list goes on. That may be in the middle of a node's page."""

    until_index: int  # 0: none. The node's token is valid only with the same one.
    token: str = ""
    skipped: int = 0  # how many rows after the token are done
    last_id: str = ""  # of the last transaction that is done, whose other legs may still follow
    saved_token: str = ""  # from an address of an earlier version

    @classmethod
    def read(cls, text: str, until_index: int) -> Self:
        if not text or _NODE_TOKEN.fullmatch(text):
            return cls(until_index, saved_token=text)
        if (parts := _CURSOR.fullmatch(text)) is None:
            raise ValueError("the page token of this address is invalid (copy all of it, or open the first page)")
        return cls(int(parts[1]), parts[2], int(parts[3]), parts[4])

    def __str__(self) -> str:
        return f"{self.until_index}~{self.token}~{self.skipped}~{self.last_id}"


async def find_payments(
    bank: BankClient, wanted: Filter, start: str = "", *, limit: int = ROWS, share: float = 1, until_index: int = 0
) -> Found[Payment]:
    """Find payments within this `share` of a page's time.

    A tenant may not list the whole bank, so it gets the payments of its first prefix.
    """
    listing = _Listing(bank, wanted, _Cursor.read(start, until_index), limit, finding.SEARCH_S * share)
    try:
        return await listing.fill()
    except NotAllowed as error:
        if "needs" not in error.metadata:
            raise
        listing.wanted = attrs.evolve(wanted, prefix=error.metadata["read_prefix"])
    return attrs.evolve(await listing.fill(), within=listing.wanted.prefix)


@attrs.define
class _Listing:
    bank: BankClient
    wanted: Filter
    cursor: _Cursor
    limit: int
    limit_s: float
    found: list[Payment] = attrs.field(factory=list)
    reached_ns: int = 0

    async def fill(self) -> Found[Payment]:
        cursor, deadline = self.cursor, anyio.current_time() + self.limit_s
        if cursor.saved_token:
            cursor.until_index = await self._index_of_saved_page()
        count = min(cursor.skipped + FIRST_ROWS, SIFTED)
        conditions = self.wanted.conditions
        conditions["until_index"] = cursor.until_index
        if self.wanted.words and self.wanted.account and await self._has_few_rows():
            del conditions["text"]  # An account's history lacks the headers, so a node would miss their texts.
        while True:
            page = await self.bank.list_transfers(
                self.wanted.account or None, limit=count, page_token=cursor.token, timeout_s=HISTORY_S, **conditions
            )
            # Even after a slow call, the rows that it has found get some time.
            if not await self._take(page, max(deadline, anyio.current_time() + self.limit_s / 3)):
                if not (cursor.token or cursor.until_index):
                    cursor.until_index = page.index  # Otherwise new payments would shift the rows to skip.
                break
            if not page.next_page_token:
                return Found(self.found, "", is_cut=False)
            cursor.token, cursor.skipped, count = page.next_page_token, cursor.skipped - len(page.transfers), SIFTED
            if len(self.found) >= self.limit or anyio.current_time() >= deadline:
                break
        return Found(self.found, str(cursor), is_cut=len(self.found) < self.limit, reached_ns=self.reached_ns)

    async def _index_of_saved_page(self) -> int:
        """Return the log index at which a saved page began, or else that of the first page."""
        cursor, wanted = self.cursor, self.wanted
        if wanted.amount:  # That list had no totals, so its later pages would skip matches.
            return cursor.until_index
        # A node accepts a token only with the conditions that it was made for.
        conditions = wanted.conditions
        conditions["kinds"] = _KINDS_OF_SAVED_ACTIVITY if wanted.account else wanted.kinds
        conditions["until_index"] = cursor.until_index
        page = await self.bank.list_transfers(
            wanted.account or None, limit=1, page_token=cursor.saved_token, timeout_s=HISTORY_S, **conditions
        )
        return page.transfers[0].index if page.transfers else cursor.until_index

    async def _has_few_rows(self) -> bool:
        page = await self.bank.list_transfers(
            self.wanted.account,
            limit=FEW_ROWS,
            since=self.wanted.since,
            until=self.wanted.until,
            until_index=self.cursor.until_index,
            timeout_s=HISTORY_S,
        )
        return not page.next_page_token

    async def _take(self, page: TransfersPage, deadline: float) -> bool:
        """Take the payments of a page until the list is full or the time is up. Return whether the page is done."""
        cursor, by_refunds = self.cursor, self.wanted.goes_by_refunds
        # One refund may pay back several payments, so each of its rows counts by itself.
        key = (lambda row: row.tx_id) if by_refunds else transaction_id
        for place, (tx_id, group) in enumerate(groupby(page.transfers[cursor.skipped :], key)):
            if len(self.found) >= self.limit or (place > 0 and anyio.current_time() >= deadline):
                return False
            rows = list(group)
            if tx_id != cursor.last_id:
                payment = await (self._refunded_by(rows[0], page) if by_refunds else self._candidate(rows, page))
                if payment is not None and self.wanted.fits(payment):
                    self.found.append(payment)
            cursor.skipped, cursor.last_id, self.reached_ns = cursor.skipped + len(rows), tx_id, rows[0].time_ns
        return True

    async def _candidate(self, rows: Sequence[Transfer], page: TransfersPage) -> Payment | None:
        if not self.wanted.may_fit(rows, is_split=rows[-1] is page.transfers[-1]):
            return None
        payment = await Payment.read(self.bank, rows[0].tx_id, self.wanted.account, page.index)
        return None if payment is None else payment.with_balance(rows[0])

    async def _refunded_by(self, row: Transfer, page: TransfersPage) -> Payment | None:
        """Return the payment that a row refunds, but only for one of its refunds, so that it is listed once."""
        if not (row.ok and row.reverses):
            return None
        payment = await Payment.read(self.bank, row.reverses, self.wanted.account, page.index)
        for leg in payment.legs if payment else ():
            if leg.reversed and any(name.startswith(self.wanted.prefix) for name in (leg.source, leg.target)):
                first_refund, *_ = await refund_ids(self.bank, leg)
                return payment if first_refund == row.tx_id else None
        return None
