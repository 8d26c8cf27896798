"""Read the changes for an export to CSV or JSON lines from the bank, and check the lines of a file against them.

lines.py explains changes, positions, and narrow and wide files.
"""

from bisect import bisect_left
from collections.abc import Generator, Sequence
from functools import cached_property
from typing import Final

from bankctl.commands.history.export.export_file import Lines, NotContinuable, without_suffix
from bankctl.commands.history.watch import row_of_change
from bankctl.ledger.currencies import Currencies
from bankctl.ledger.lookups import Lookups
from bankctl.ledger.rows import CARD_COLUMNS, SPENDING_COLUMNS, WATERFALL_COLUMNS
from bankctl.printing.columns import Column, Row, has_rare_values
from bankctl.session.command_context import HISTORY_S, PAGE_ROWS, CommandContext
from bankd.client import Change, ChangesPage
from bankd.client.rules.rows import transaction_id
from bankd.errors import BankError
from bankd.types import DEFAULT_CURRENCY, LegKind, ReadMode

# The currency values of a row in a default currency that has no code.
NO_CODE: Final[Row] = {"currency": None, "exponent": DEFAULT_CURRENCY.exponent}


def as_narrow(row: Row) -> Row:
    """Return a row as a narrow file has it, where a capture is shown as a transfer."""
    return {**row, "change": LegKind.TRANSFER.value} if row["change"] == LegKind.CAPTURE else row


def _blanked(row: Row, columns: Sequence[Column]) -> Row:
    """Return a copy of the row with None in these columns."""
    return {**row, **dict.fromkeys([column.key for column in columns])}


def start_of_transaction(changes: Sequence[Change], offset: int) -> int:
    """Return the list index of the first change that is in the same transaction as the one at `offset`."""
    row = changes[offset].transfer
    while row and offset:
        before = changes[offset - 1].transfer
        if not before or transaction_id(before) != transaction_id(row):
            break
        offset -= 1
    return offset


class ChangeFeed:
    """Reads the changes of one account, or of all, from the bank, and checks the lines of a file against them."""

    def __init__(self, context: CommandContext, account: str | None, read: ReadMode) -> None:
        self.checked_ns = 0  # the time of the line that was checked last
        self.lacking_code = ""  # the default currency's code, if a checked line was written before it got that code
        self._context = context
        self._account = account
        self._read = read
        self._currencies = Currencies(context, read=read)
        self._kinds = tuple(LegKind)
        self._index = 0  # the log index of the latest response

    def rows(self, changes: Sequence[Change]) -> list[Row]:
        return [row_of_change(change, self._account, self._currencies) for change in changes]

    def other_currency(self, change: Change) -> str:
        """Return the code of the currency of a change, or "" if that is the default currency."""
        subject = change.transfer or change.account
        return subject.currency if subject and subject.currency and subject.currency != self._default_code else ""

    @cached_property
    def _default_code(self) -> str:
        return Lookups(self._context, at_least=self._index).currencies()[0].code

    def check(self, line: bytes, lines: Lines) -> str:
        """Check a line of the file against the bank, and return its position. Return "" for an empty line.

        Fetch the change at the line's position, and encode it in every way in which some release may have written it.
        Raise NotContinuable unless one of these encodings equals the line. Also update `checked_ns` and `lacking_code`.
        """
        if not line:
            return ""
        index, number = lines.index_and_number_of(line)
        # The bank lists only the changes after a position, so ask with the position just before the line's. A position
        # may have a suffix after its two numbers, which this comparison ignores.
        found = [
            change
            for change in self._first_after(f"{index}_{number - 1}")
            if without_suffix(change.position) == f"{index}_{number}"
        ]
        # Begin with the row as this release writes it, but with the line's own position. The two positions may differ
        # in the suffix, which earlier releases of bankctl and of the node left out.
        rows: list[Row] = [{**NO_CODE, **row, "position": lines.position_of(line)} for row in self.rows(found)]
        rows = rows if lines.is_wide else [*map(as_narrow, rows)]
        # Each of the following steps adds variants of the rows so far. Earlier releases left out the columns for cards,
        # waterfalls and spending, which cluster versions 12, 11 and 10 added. A release without the waterfall columns
        # also left out `asked` for a single leg.
        rows += [_blanked(row, CARD_COLUMNS) for row in rows]
        if has_rare_values(WATERFALL_COLUMNS, rows):
            earlier = [_blanked(row, WATERFALL_COLUMNS) for row in rows]
            rows += earlier + [{**row, "asked": None} for row in earlier]
        rows += [_blanked(row, SPENDING_COLUMNS) for row in rows]
        # Up to 0.10.0, a balance had the decimals of its row's currency, even if the account has another one.
        rows += [{**row, "balance_currency": None} for row in rows]

        def is_line(row: Row) -> bool:
            # Ignore apostrophes, because earlier releases escaped fewer texts in CSV.
            return lines.encode([row]).replace(b"'", b"") == line.replace(b"'", b"")

        is_same = any(map(is_line, rows))
        # If no variant matches, try them without a currency code. The default currency may have been given its code
        # after the line was written.
        if not is_same and not any(is_line({**row, **NO_CODE}) for row in rows):
            raise NotContinuable(
                "a line of it was changed, was undone when a backup was restored, is from another bank, "
                "or was exported with another --account"
            )
        if not is_same and lines.is_wide:
            self.lacking_code = self._default_code
        self.checked_ns = found[0].time_ns
        return found[0].position

    def find(self, since_ns: int) -> str:
        """Return the position after which the changes at or after `since_ns` begin, by a binary search of the log.

        The position is a bare log index. It is "0", the beginning of the log, if `since_ns` is 0.
        """
        low = 0
        high = self._context.last_index(read=self._read) if since_ns else 0
        while low < high:
            middle = (low + high) // 2
            found = self._first_after(str(middle))
            if found and found[0].time_ns < since_ns:
                low = middle + 1
            else:
                high = middle
        return str(low)

    def pages(self, position: str, until_ns: int | None) -> Generator[Sequence[Change], None, None]:
        """Yield the changes after `position` in pages. No page ends within a transaction.

        Stop before `until_ns`, or at the log index that is the last one when the iteration begins.
        """
        begin = int(position.partition("_")[0])
        end = self._context.last_index(read=self._read)
        more = True
        pending: list[Change] = []
        progress_end: int = end
        if until_ns is not None and self._context.printer.host.stderr.isatty():  # Only a terminal shows progress.
            progress_end = int(self.find(until_ns))

        def is_too_late(change: Change) -> bool:
            return change.index > end or (until_ns is not None and change.time_ns >= until_ns)

        with self._context.printer.progress() as progress:
            while more:
                page = self._fetch_page(position, PAGE_ROWS)
                # The changes are in order, so a binary search finds the first that is too late.
                changes = page.changes[: bisect_left(page.changes, True, key=is_too_late)]
                position = page.position
                more = page.more and len(changes) == len(page.changes)
                pending += changes
                # If the page ends inside a transaction, hold its legs back until the next page.
                last = pending[-1].transfer if pending and more else None
                ready_count = (
                    start_of_transaction(pending, len(pending) - 1) if last and last.leg < last.legs else len(pending)
                )
                yield pending[:ready_count]
                del pending[:ready_count]
                if changes:
                    progress.reach(changes[-1].index - begin, progress_end - begin, "log entries")

    def _first_after(self, position: str) -> Sequence[Change]:
        """Return the next change, if there is one. A page may be empty although there are more."""
        page = self._fetch_page(position, 1)
        while page.more and not page.changes:
            page = self._fetch_page(page.position, 1)
        return page.changes

    def _fetch_page(self, after: str, limit: int) -> ChangesPage:
        timeout_s = self._context.at_most_s(HISTORY_S)
        try:
            page = self._context.bank.list_changes(
                self._account, after=after, limit=limit, kinds=self._kinds, read=self._read, timeout_s=timeout_s
            )
        except BankError as error:
            if error.reason != "PROGRAM_TOO_OLD" or not self._kinds:
                raise
            self._kinds = ()  # a cluster with a member this old has only transfers
            return self._fetch_page(after, limit)
        self._index = page.index
        return page
