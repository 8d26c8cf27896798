"""Fill the pages of a list of payments from the rows of the history.

The rows only name candidates, and each candidate is read whole. There are two ways to find the rows.

A *scan* lists the rows of the account, the prefix or the bank, and the client compares the texts. The node cannot do
that, because the text may be on a header, on the leg of another account, or on a hold.

A *search by text* asks the node for the rows of the whole bank that have the text, whatever their kind. A matching hold
leads to its captures. A capture in the period may have a hold before the period, so those holds are listed last.
This way is much faster, but it has no balances.

A tenant may search only the rows of a prefix (K49), and no header is among them. That is enough for labels, which each
leg inherits. But the prefix must cover all accounts of the tenant, or a matching hold could be outside it.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum
from itertools import groupby
from math import inf
from typing import Final, NamedTuple, Self
from zlib import crc32

import attrs

from bankd.client.core import calls
from bankd.client.core.arguments import read_mode
from bankd.client.history_operations import history_call
from bankd.client.operations import Client, run
from bankd.client.payments.reader import PaymentReader, in_batches
from bankd.client.payments.results import Payment, PaymentConditions, PaymentsPage
from bankd.client.payments.selection import Selection, is_replaced_by_captures
from bankd.client.results import Transfer, TransfersPage
from bankd.client.toolkit.argument_types import Conditions, TextLike
from bankd.client.toolkit.arguments import page_start, whole
from bankd.client.toolkit.payments import captures_of
from bankd.client.toolkit.rows import transaction_id
from bankd.core.ledger.queries import PAGE_RECORDS_MAX, GetRows
from bankd.errors import Code, InvalidArgument, Refusal
from bankd.types import LEGS_MAX, LINEARIZABLE, AtLeast, LegKind, LogIndex, ReadMode

KINDS_WITH_TEXTS: Final = sorted(set(LegKind) - {LegKind.EXPIRE})
STEP_PAYMENTS: Final = 100  # A filtered list reads so many together, and then looks at the clock.
STEP_PAYMENTS_MIN: Final = 4  # Some candidates are captured holds, and a further call costs more than a few rows.
STEP_LEGS_MAX: Final = 2 * LEGS_MAX  # A thousand payments of a thousand legs each would take minutes.

# The numbers of a cursor, the token of the node, the last id in hexadecimal, and a checksum.
_TOKEN: Final = re.compile(r"(p_([0-3](?:_[0-9]{1,19}){5})_([0-9a-z.-]{0,99})_((?:[0-9a-f]{2}){0,999}))_([0-9a-f]{8})")


class Stage(IntEnum):
    SCAN = 0
    BY_TEXT = 1
    EARLIER_HOLDS = 2
    BY_LABELS_IN_PREFIX = 3


@attrs.define
class Cursor:
    """Where a list goes on. That may be in the middle of a node's page."""

    stage: int = Stage.SCAN
    until_index: int = 0  # 0: none. The node's token is valid only with the same one.
    since_ns: int = 0  # If `until_ns` is set, a scan covers only this period.
    until_ns: int = 0
    rows_done: int = 0  # after the node's token
    payments_done: int = 0  # of those that the next row leads to
    token: str = ""
    last_id: str = ""  # of the last transaction that is done. The node's next page may have more of its legs.

    def encode(self, selection: Selection) -> str:
        body = "_".join(map(str, ["p", *attrs.astuple(self)[:-1], self.last_id.encode().hex()]))
        return f"{body}_{_checksum(body, selection)}"

    @classmethod
    def decode(cls, token: str, selection: Selection) -> Self:
        parts = _TOKEN.fullmatch(token)
        if parts is None or parts[5] != _checksum(parts[1], selection):
            message = "this page token is incomplete, or belongs to other conditions: repeat them, or begin without it"
            raise InvalidArgument(Refusal(Code.INVALID_ARGUMENT, "PAGE_TOKEN_INVALID", message))
        stage, until_index, since_ns, until_ns, rows_done, payments_done = map(int, parts[2].split("_"))
        last_id = bytes.fromhex(parts[4]).decode(errors="replace")
        return cls(stage, until_index, since_ns, until_ns, rows_done, payments_done, parts[3], last_id)


def _checksum(body: str, selection: Selection) -> str:
    return f"{crc32(f'{body}{selection!a}'.encode()):08x}"


class Candidate(NamedTuple):
    """The first listed row of a transaction, and its place in the node's page."""

    row: Transfer
    place: int


@attrs.define
class Search:
    """One list of payments, and how far it has been read."""

    client: Client
    selection: Selection
    mode: ReadMode
    left_s: Callable[[], float | None]  # returns the timeout of the next call
    cursor: Cursor
    lists_captured_holds: bool = False  # An undo must name those whose captures are outside the period.
    is_done: bool = False
    _index: int = 0  # Payments that were recorded after this log index are not listed.
    _reached_ns: int = 0

    @classmethod
    async def begin(
        cls,
        client: Client,
        account: TextLike | None,
        conditions: PaymentConditions,
        left_s: Callable[[], float | None],
        page_token: str | None = "",
    ) -> Self:
        selection = Selection.of(account, conditions)
        if page_token := page_start(page_token):  # A stale node may lack some of the rows that are done.
            return cls(client, selection, LINEARIZABLE, left_s, Cursor.decode(page_token, selection))
        mode = read_mode(conditions.get("read"), conditions.get("at_least"), LINEARIZABLE)
        cursor = Cursor(until_index=whole("until_index", conditions.get("until_index", 0)))
        search = cls(client, selection, mode, left_s, cursor)
        if selection.account:
            if (selection.texts.reference or selection.texts.labels) and await search._read_prefixes() == ():
                await search._narrow_period()
        elif selection.texts:
            cursor.stage = await search._first_stage()
        return search

    async def next_page(self, limit: int, search_s: float = inf) -> PaymentsPage:
        """Read on until there are `limit` payments, the list ends, or `search_s` seconds have passed."""
        found: list[Payment] = []
        now = self.client._driver.now
        deadline_s = now() + search_s
        # A card purchase has two rows. After a page that ended within a node's page, few rows are read twice.
        count, rows_read = max(2 * limit, self.cursor.rows_done + limit), 0
        while True:
            page = await self._list_rows(min(count, PAGE_RECORDS_MAX))
            rows_read += max(len(page.transfers) - self.cursor.rows_done, 0)
            # Even after a slow call, the rows that it has found get some time.
            if await self._take(page, found, limit, max(deadline_s, now() + search_s / 3)):
                self._turn_page(page)
            elif not self.cursor.token:
                self.cursor.until_index = self._index  # Otherwise new payments would shift the rows that are done.
            if self.is_done or len(found) == limit or now() >= deadline_s:
                break
            rows_for_one = rows_read // max(len(found), 1) + 1
            count = self.cursor.rows_done + (limit - len(found) + 1) * rows_for_one
        found.sort(key=lambda payment: payment.index, reverse=self.selection.newest_first)
        token = "" if self.is_done else self.cursor.encode(self.selection)
        return PaymentsPage(tuple(found), token, self._index, bool(token) and len(found) < limit, self._reached_ns)

    async def _first_stage(self) -> Stage:
        """Choose how to find texts in the bank or in a prefix."""
        selection = self.selection
        own = await self._read_prefixes() if selection.prefix else ()
        if own == ():
            return Stage.BY_TEXT
        covers_tenant = own is not None and all(one.startswith(selection.prefix) for one in own)
        # With `since`, the node would have to scan all of the earlier history for holds, however short the period.
        if covers_tenant and selection.texts.rarest.labels and not selection.since_ns:
            return Stage.BY_LABELS_IN_PREFIX
        return Stage.SCAN

    async def _read_prefixes(self) -> tuple[str, ...] | None:
        """Ask first, because a node logs each call that it denies to a tenant. Return None if the node is too old."""
        found, _ = await run(self.client, calls.get_rows(GetRows(), self.mode), self.left_s())
        return None if found is None else found.read_prefixes

    async def _narrow_period(self) -> None:
        """If few payments of the bank have the reference or the labels, scan the account only at their times."""
        cursor, of_bank = self.cursor, Selection(self.selection.texts.rarest)
        probe = Search(self.client, of_bank, self.mode, self.left_s, Cursor(Stage.BY_TEXT, cursor.until_index))
        page = await probe._list_rows(STEP_PAYMENTS)
        if page.next_page_token:
            return
        reader = probe._reader_of(page)
        await reader.read([row for row in page.transfers if row.kind in (LegKind.HOLD, LegKind.TRANSACTION)])
        rows = reader.rows.values()  # These include the captures of the holds.
        times = [row.time_ns for row in rows if self.selection.is_in_period(row.time_ns)] or [0]
        cursor.until_index, cursor.since_ns, cursor.until_ns = probe._index, min(times), max(times) + 1

    async def _list_rows(self, count: int) -> TransfersPage:
        selection, cursor = self.selection, self.cursor
        conditions = selection.conditions
        if cursor.until_ns:
            conditions |= Conditions(since=cursor.since_ns or None, until=cursor.until_ns)
        if cursor.stage != Stage.SCAN:
            prefix = selection.prefix if cursor.stage == Stage.BY_LABELS_IN_PREFIX else ""
            conditions |= Conditions(kinds=KINDS_WITH_TEXTS, prefix=prefix, amount_min=None, amount_max=None)
            conditions |= selection.texts.rarest.conditions
        if cursor.stage == Stage.EARLIER_HOLDS:
            headers = [] if conditions["labels"] else [LegKind.TRANSACTION]  # Each leg has the labels of its header.
            conditions |= Conditions(kinds=[LegKind.HOLD, *headers], since=None, until=selection.since_ns)
        conditions |= Conditions(until_index=cursor.until_index, read=self.mode)
        call = history_call(selection.account or None, count, cursor.token, conditions)
        page = await run(self.client, call, self.left_s())
        self._index, self.mode = min(cursor.until_index or page.index, page.index), AtLeast(LogIndex(page.index))
        return page

    def _turn_page(self, page: TransfersPage) -> None:
        cursor, selection = self.cursor, self.selection
        if page.transfers[cursor.rows_done :]:
            cursor.last_id, self._reached_ns = transaction_id(page.transfers[-1]), page.transfers[-1].time_ns
        cursor.token, cursor.rows_done = page.next_page_token, max(cursor.rows_done - len(page.transfers), 0)
        if cursor.token:
            return
        if cursor.stage == Stage.BY_TEXT and selection.since_ns and not selection.texts.rarest.caller:
            self.cursor = Cursor(Stage.EARLIER_HOLDS, self._index)
        else:
            self.is_done = True

    def _reader_of(self, page: TransfersPage) -> PaymentReader:
        return PaymentReader(self.client, self.mode, self.left_s, {row.tx_id: row for row in page.transfers})

    async def _take(self, page: TransfersPage, found: list[Payment], limit: int, deadline_s: float) -> bool:
        """Add the payments of a node's page until `found` is full or the time is up. Return whether none is left."""
        cursor, reader, balances = self.cursor, self._reader_of(page), _take_balances(page)
        candidates, read_end = [*self._candidates(page)], 0
        for number, (row, place) in enumerate(candidates):
            cursor.rows_done = place
            if len(found) == limit or (0 < number == read_end and self.client._driver.now() >= deadline_s):
                return False
            if number == read_end:
                read_end += await self._read_some(reader, candidates[number:], limit - len(found))
            for payment in self._payments_of(reader, row, balances[place])[cursor.payments_done :]:
                if len(found) == limit:
                    return False
                if self._fits(reader, payment):
                    found.append(payment)
                cursor.payments_done += 1
            cursor.payments_done, self._reached_ns = 0, row.time_ns
        return True

    def _candidates(self, page: TransfersPage) -> Iterator[Candidate]:
        cursor, rows = self.cursor, page.transfers
        # A scan need not read a lone hold whose last capture it has listed.
        captured = {row.hold for row in rows if row.held == 0 and row.amount and cursor.stage == Stage.SCAN}
        for tx_id, places in groupby(range(cursor.rows_done, len(rows)), lambda place: transaction_id(rows[place])):
            place = next(places)
            if tx_id != cursor.last_id and tx_id not in captured and self.selection.may_fit(rows[place]):
                yield Candidate(rows[place], place)

    async def _read_some(self, reader: PaymentReader, candidates: Sequence[Candidate], missing: int) -> int:
        """Read the first candidates together, about enough for the `missing` payments. Return how many."""
        count = max(missing, STEP_PAYMENTS if self.selection.is_filtered else STEP_PAYMENTS_MIN)
        rows = next(in_batches([one.row for one in candidates[:count]], lambda row: row.legs, STEP_LEGS_MAX))
        await reader.read(rows, with_headers_of_holds=bool(self.selection.texts))
        if self.cursor.stage != Stage.SCAN:
            await reader.read(reader.captures(), with_headers_of_holds=True)
        return len(rows)

    def _payments_of(self, reader: PaymentReader, row: Transfer, balance: int | None) -> list[Payment]:
        """Return the payment of a row. In a search by text, add the captures that no other row leads to."""
        payments = [own := reader.payment(row, self.selection.account, balance)]
        if self.cursor.stage != Stage.SCAN and own.holds:
            searched = self.selection.texts.rarest
            captures = {transaction_id(one): one for one in captures_of(own.holds) if one.index <= self._index}
            for capture in sorted(captures.values(), key=lambda one: one.index):
                payment = reader.payment(capture)
                leads = (one for one in reader.searched_rows(payment) if searched.are_in([one]))
                if next(map(transaction_id, leads), None) == own.tx_id != payment.tx_id:
                    payments.append(payment)
        return payments[::-1] if self.selection.newest_first else payments

    def _fits(self, reader: PaymentReader, payment: Payment) -> bool:
        texts = self.selection.texts
        if texts and not texts.are_in(reader.searched_rows(payment)):
            return False
        is_listed = self.lists_captured_holds or not is_replaced_by_captures(payment, self._index)
        return is_listed and self.selection.fits(payment)


def _take_balances(page: TransfersPage) -> list[int | None]:
    """Remove the balances from rows that no caller has seen yet, so that they equal the legs of `get_transaction`."""
    balances = [row.balance for row in page.transfers]
    for row in page.transfers:
        object.__setattr__(row, "balance", None)
    return balances
