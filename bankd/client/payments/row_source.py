"""List the candidate rows for a selection of payments, by a scan, by jumps between open holds, or by a text search.

search.py turns these rows into the payments of `list_payments`. Of the texts that are searched for, only the most
selective one, `texts.rarest`, is sent to the node. The names in capitals below are members of `Stage`.

A scan (SCAN) lists the rows of the account, the prefix or the bank, and the client compares the texts. The node cannot
do that, because the text may be on a header, on the leg of another account, on a hold, or on a refunded payment. A scan
has three variants:

- For held payments, it jumps from one open hold to the next (OPEN_HOLDS).
- For captures with a given `leg_amount`, it also lists transfers, because a transfer in the capture's transaction may
  have that amount (SCAN_WITH_TRANSFERS).
- For an amount or for refunded payments, it gives the node hints, which rule out most other rows. The code calls this
  prefiltering *sifting*.

A *search by text* (BY_TEXT) asks the node for the rows of the whole bank that have the text, whatever their kind. The
client then follows each such match to its captures and refunds. This is much faster than a scan, but gives no balances.

With `since`, a capture or a refund in the period may match only through a row before the period. For example, a search
of June for "order-7" must find the June capture of a hold that got this reference in May. Either of two lists leads
to that capture:

- the matches before the period (EARLIER_MATCHES, or EARLIER_HOLDS for an undo)
- the captures and refunds in the period (LINKS_IN_PERIOD)

Each can have millions of rows while the other has none. So after BY_TEXT the client *measures* them: it reads a page of
each in turn (MEASURE_EARLIER, MEASURE_PERIOD), and uses the list that ends first. The cost is then bounded by the size
of the period, however old the bank is.

A tenant may not search the whole bank (K49 in docs/reference/rules.md). A search of its prefix misses the headers of
transactions, which name no account. So a tenant can search only for labels, which each leg inherits from its header
(BY_LABELS_IN_PREFIX). The prefix must also cover all of the tenant's accounts, or a matching hold could be outside it.
Otherwise the prefix is scanned.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from bankd.client.core.calls import SiftedPage
from bankd.client.history_operations import history_call
from bankd.client.payments.cursor import Cursor, Stage
from bankd.client.payments.node_reads import NodeReads
from bankd.client.payments.open_holds import OpenHolds
from bankd.client.payments.reader import PaymentReader
from bankd.client.payments.results import PaymentState
from bankd.client.payments.selection import Selection
from bankd.client.results import Transfer, TransfersPage
from bankd.client.rules.lines import LISTED_KINDS
from bankd.client.rules.rows import transaction_id
from bankd.client.toolkit.argument_types import Conditions
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.types import PAYMENT_KINDS, LegKind

KINDS_WITH_TEXTS: Final = sorted(set(LegKind) - {LegKind.EXPIRE})
FEW_MATCHES: Final = 100  # A reference or a label is rare if at most this many rows of the bank have it.
# The page sizes while measuring. An earlier match needs its whole transaction, so it costs more than a row of the
# period.
STEP_PERIOD_ROWS: Final = PAGE_RECORDS_MAX
STEP_EARLIER_ROWS: Final = 250
FIRST_STEP_EARLIER_ROWS: Final = 10  # enough for the rows of one purchase
# A list of an account or a prefix sends hints only once its pages have grown to this size. For the few rows of a
# typical customer, the node is faster without them.
SIFTED_PAGE_MIN: Final = 500
ROWS_PER_OPEN_HOLD: Final = 4  # If open holds are further apart, each gets a call of its own.


@attrs.define
class RowSource:
    """The pages of rows for one list of payments. The caller notes in `cursor` how much of a page it has used."""

    node: NodeReads
    selection: Selection
    cursor: Cursor
    is_done: bool = False
    index: int = 0  # Payments that were recorded after this log index are not listed.
    has_sent_hints: bool = False  # whether the request for the latest page had hints
    # Finds the open holds for a list of held payments. It is None for other lists, and if `choose_method` drops it.
    _open_holds: OpenHolds | None = attrs.field(init=False, default=None)
    _rows_near_holds: int = attrs.field(init=False, default=ROWS_PER_OPEN_HOLD)  # the next page's size in OPEN_HOLDS

    def __attrs_post_init__(self) -> None:
        if self.selection.state == PaymentState.HELD:
            self._open_holds = OpenHolds(self.node, self.selection)

    @property
    def is_scan(self) -> bool:
        """Whether each payment of the selection has a row of its own among the listed rows."""
        return self.cursor.stage in (Stage.SCAN, Stage.SCAN_WITH_TRANSFERS, Stage.OPEN_HOLDS)

    @property
    def lists_matches(self) -> bool:
        """Whether the listed rows have the searched text, and lead to their captures and refunds."""
        return not self.is_scan and self.cursor.stage is not Stage.LINKS_IN_PERIOD

    def is_relevant(self, row: Transfer) -> bool:
        """Whether a listed row is one that this stage is looking for."""
        if self.cursor.stage is Stage.LINKS_IN_PERIOD:
            return bool(row.hold or row.named_hold or row.reverses)
        if self._open_holds is not None and self.is_scan:
            return row.tx_id in self._open_holds.ids if self._open_holds.are_known else row.kind is LegKind.HOLD
        return row.kind is not LegKind.EXPIRE  # An expiry belongs to no transaction.

    # The first stage

    async def choose_method(self) -> None:
        """Set the cursor of a new list to the cheapest method. It starts as a plain scan.

        1. If the selection has a reference or labels, and is for an account or for held payments, list the matches. If
           they are few, do without the open holds, and scan an account only for the period that the matches span.
        2. For held payments, jump between the open holds if one short read finds them all.
        3. Otherwise, without an account, search for the texts if the caller may.
        """
        selection = self.selection
        if selection.texts.are_indexed and (selection.account or self._open_holds is not None):
            matches = await self._list_rare_matches()
            if matches is not None:
                if selection.account:
                    await self._narrow_period(matches)
                # With so few matches, reading all open holds is not worthwhile.
                self._open_holds = None
        if self._open_holds is not None:
            await self._open_holds.read_some()
            self._pin_index(self._open_holds.index)
            if self._open_holds.are_known:
                self._jump_to(self._open_holds.period_left(reached_ns=None))
                return
        if selection.texts and not selection.account:
            self.cursor.stage = await self._stage_for_texts()
        if self.cursor.stage is Stage.SCAN and selection.needs_transfers:
            self.cursor.stage = Stage.SCAN_WITH_TRANSFERS

    async def _stage_for_texts(self) -> Stage:
        """Choose how to find texts in the bank or in a prefix."""
        selection = self.selection
        readable = await self.node.read_prefixes() if selection.prefix else ()
        if not readable:  # The whole bank can be searched.
            return Stage.BY_TEXT
        covers_tenant = all(prefix.startswith(selection.prefix) for prefix in readable)
        # With `since`, the node would have to scan all of the earlier history for holds, however short the period.
        if covers_tenant and selection.texts.rarest.labels and not selection.since_ns:
            return Stage.BY_LABELS_IN_PREFIX
        return Stage.SCAN

    async def _list_rare_matches(self) -> Sequence[Transfer] | None:
        """Return the rows of the bank with the reference or the labels, if they are few and the caller is no tenant."""
        if await self.node.read_prefixes():  # The caller is a tenant.
            return None
        conditions = self.selection.texts.rarest.conditions | Conditions(kinds=KINDS_WITH_TEXTS, newest_first=True)
        page = await self._list(None, FEW_MATCHES, conditions)
        return None if page.next_page_token else page.transfers

    async def _narrow_period(self, matches: Sequence[Transfer]) -> None:
        """Scan the account only from the first to the last of these matches, their captures and their refunds."""
        reader = PaymentReader(self.node, matches, with_originals=not self.selection.for_undo)
        await reader.read_with_follow_ups(matches, self.selection.since_ns, self.selection.until_ns)
        # If nothing matches, [0] gives a period that has no rows.
        times_ns = [row.time_ns for row in reader.rows.values() if self.selection.is_in_period(row.time_ns)] or [0]
        self._pin_index(self.index)
        self.cursor.since_ns, self.cursor.until_ns = min(times_ns), max(times_ns) + 1  # `until_ns` is exclusive.

    # Pages

    async def list_rows(self, count: int, *, with_hints: bool = True) -> TransfersPage | None:
        """Return the page at the cursor, with about `count` new rows, or None if this call has only measured a list."""
        stage = self.cursor.stage
        if stage in (Stage.MEASURE_EARLIER, Stage.MEASURE_PERIOD):
            return await self._measure()
        # A scan for held payments reads more of the open holds between its pages, until it knows all and can jump.
        if self._open_holds is not None and self.is_scan and (self.cursor.token or stage is Stage.OPEN_HOLDS):
            await self._open_holds.read_some()
            if self._open_holds.are_known and stage is Stage.OPEN_HOLDS:
                count = min(count, self._rows_near_holds)
        count += self.cursor.rows_done  # The page starts with these rows, which the caller skips.
        conditions = self._conditions(stage)
        sifted = with_hints and self._may_sift(count)
        return await self._list(self.selection.account or None, count, conditions, sifted=sifted)

    def stay_on_page(self, page: TransfersPage) -> None:
        """Prepare the cursor to resume in the middle of this page.

        The cursor's `rows_done` must select the same row when the page is read again. A sifted page may have other rows
        then, so the cursor takes the token of the row itself. A first page has no token and could gain new payments, so
        its log index is pinned.
        """
        if isinstance(page, SiftedPage):
            self.cursor.token = page.row_tokens[self.cursor.rows_done]
            self.cursor.rows_done = 0
        elif not self.cursor.token:
            self._pin_index(self.index)

    def advance_past_page(self, page: TransfersPage) -> None:
        """Advance the cursor past a page whose rows are all processed: to the next page, the next stage, or the end."""
        cursor = self.cursor
        texts = self.selection.texts
        relevant = [*filter(self.is_relevant, page.transfers[cursor.rows_done :])]
        if relevant:
            cursor.last_id = transaction_id(relevant[-1])
        cursor.token = page.next_page_token
        cursor.rows_done = max(cursor.rows_done - len(page.transfers), 0)
        if cursor.token:
            self._skip_to_open_hold(page.transfers, len(relevant))
        elif cursor.stage is Stage.BY_TEXT and self.selection.may_match_through_earlier_rows:
            # Next come the captures and refunds of earlier matches. If the text has no index, measure the period first,
            # because even one page of earlier matches may make the node scan 100,000 rows.
            next_stage = Stage.MEASURE_EARLIER if texts.are_indexed else Stage.MEASURE_PERIOD
            self.cursor = Cursor(next_stage, until_index=self.index)
        else:
            self.is_done = True

    def _skip_to_open_hold(self, page_rows: Sequence[Transfer], open_count: int) -> None:
        """Move the cursor from the end of a page to the next open hold, if all open holds are known.

        `open_count` is the number of open holds on that page, from which the size of the next page is estimated.
        """
        holds = self._open_holds
        if holds is None or not holds.are_known or not self.is_scan or not page_rows or self.cursor.rows_done:
            return
        reached_ns = page_rows[-1].time_ns
        period = holds.period_left(reached_ns)
        self._rows_near_holds = ROWS_PER_OPEN_HOLD * max(open_count, 1)
        # The page may have ended inside a log entry that has more open holds. All rows of an entry share one time, so
        # a jump by time would list them again. In that case keep the node's token, and ask for a larger page.
        if reached_ns in period:
            self._rows_near_holds = max(self._rows_near_holds, 2 * len(page_rows))
        else:
            self._jump_to(period)

    def _jump_to(self, period: range) -> None:
        """Continue with the rows whose times in nanoseconds are in `period`. An empty period ends the list."""
        self.cursor = Cursor(Stage.OPEN_HOLDS, until_index=self.index, since_ns=period.start, until_ns=period.stop)
        self.is_done = not period

    async def _measure(self) -> TransfersPage | None:
        """Read a page of one of the two measured lists. If the list ends, start its stage, or else switch lists.

        Return the page if it is the whole list, so that it is not read twice. The cursor's `rival_token` says where the
        other list continues.
        """
        cursor = self.cursor
        if cursor.stage is Stage.MEASURE_PERIOD:
            stage, other_stage, count = Stage.LINKS_IN_PERIOD, Stage.MEASURE_EARLIER, STEP_PERIOD_ROWS
        else:
            stage = Stage.EARLIER_HOLDS if self.selection.for_undo else Stage.EARLIER_MATCHES
            other_stage = Stage.MEASURE_PERIOD
            count = STEP_EARLIER_ROWS if cursor.rival_token else FIRST_STEP_EARLIER_ROWS
        page = await self._list(None, count, self._conditions(stage))
        if page.next_page_token:
            self.cursor = Cursor(
                other_stage, cursor.until_index, token=cursor.rival_token, rival_token=page.next_page_token
            )
            return None
        self.cursor = Cursor(stage, cursor.until_index)
        # `cursor` is still the old cursor. If it has no token, this page was both the first and the last.
        return None if cursor.token else page

    def _conditions(self, stage: Stage) -> Conditions:
        """Return the conditions with which the node lists the rows of a stage."""
        selection, cursor = self.selection, self.cursor
        conditions = selection.conditions
        if cursor.until_ns:
            conditions |= Conditions(since=cursor.since_ns or None, until=cursor.until_ns)
        if stage is Stage.SCAN:
            return conditions
        if stage is Stage.SCAN_WITH_TRANSFERS:
            return conditions | Conditions(kinds=[*selection.kinds, LegKind.TRANSFER])
        # Ask for payments as well as holds. To fill a page with holds alone, the node might scan far past the open one.
        if stage is Stage.OPEN_HOLDS:
            return conditions | Conditions(kinds=LISTED_KINDS)
        # The other stages belong to a search by text. A row that leads to a wanted payment may have any amount, and may
        # be on any account, so these conditions are dropped. Only a tenant's search keeps its prefix.
        prefix = selection.prefix if stage is Stage.BY_LABELS_IN_PREFIX else ""
        conditions |= Conditions(prefix=prefix, amount_min=None, amount_max=None)
        if stage is Stage.LINKS_IN_PERIOD:
            return conditions | Conditions(kinds=[LegKind.CAPTURE] if selection.for_undo else PAYMENT_KINDS)
        conditions |= selection.texts.rarest.conditions | Conditions(kinds=KINDS_WITH_TEXTS)
        if stage in (Stage.EARLIER_MATCHES, Stage.EARLIER_HOLDS):
            conditions |= Conditions(since=None, until=selection.since_ns)
        if stage is Stage.EARLIER_HOLDS:
            headers = [] if conditions["labels"] else [LegKind.TRANSACTION]  # Each leg has the labels of its header.
            conditions |= Conditions(kinds=[LegKind.HOLD, *headers])
        return conditions

    def _may_sift(self, count: int) -> bool:
        """Whether to send hints, with which the node prefilters the next page (core/ledger/reads/sieve.py).

        Only a scan without `leg_amount` sends them. For an account or a prefix, the page must have SIFTED_PAGE_MIN rows
        or more. A cursor in the middle of a page rules them out, because its offset refers to the unfiltered page.
        """
        cursor, selection = self.cursor, self.selection
        # The node's filter may drop captured holds, which an undo needs.
        needs_holds = self._open_holds is not None or selection.for_undo
        is_mid_page = cursor.rows_done or cursor.lines_done
        if not self.is_scan or needs_holds or is_mid_page:
            return False
        return selection.leg_amount is None and (not selection.party.name or count >= SIFTED_PAGE_MIN)

    async def _list(
        self, account: str | None, count: int, conditions: Conditions, *, sifted: bool = False
    ) -> TransfersPage:
        """Ask the node for the page at the cursor's token. Set `index` and `has_sent_hints` for that page."""
        cursor = self.cursor
        count = min(count, PAGE_RECORDS_MAX)
        conditions |= Conditions(until_index=cursor.until_index, read=self.node.mode)
        totals, only_refunded = (self.selection.totals, self.selection.only_refunded) if sifted else ((), False)
        self.has_sent_hints = bool(totals) or only_refunded
        call = history_call(account, count, cursor.token, conditions, totals, only_refunded=only_refunded)
        page = await self.node.run(call)
        self.index = min(cursor.until_index or page.index, page.index)
        self.node.note_index(page.index)
        return page

    def _pin_index(self, index: int) -> None:
        """End the list at this log index, unless it ends earlier."""
        self.index = self.cursor.until_index = min(self.cursor.until_index or index, index)
