"""`export`: the changes of the bank, or of an account, in a file that a later run continues.

An existing file has one of two forms, and keeps it. A "narrow" file has the columns of earlier releases, and only
account openings and transfers in the default currency. It shows a capture as a transfer, as those releases do. A "wide"
file has all columns and all changes. A new file starts narrow, and is rewritten as wide if a change does not fit. So
the export does not change for a bank that uses no newer feature.

A "change" is an event in the history, such as a transfer or the opening of an account. Its "position", such as 4182_1,
is its log index and its number within that entry. `ChangeFeed` reads the changes from the bank, and `Run` appends them
to the file. The `rare` columns are those that only a wide file has.
"""

from bisect import bisect_left
from collections.abc import Generator, Sequence
from contextlib import closing
from datetime import datetime, tzinfo
from functools import cached_property
from pathlib import Path
from typing import Final

import attrs

from bankctl.commands.history.export.export_file import (
    ExportFile,
    Lines,
    NotContinuable,
    open_for_export,
    without_suffix,
)
from bankctl.commands.history.watch import CHANGES, row_of_change
from bankctl.errors import Reached, usage
from bankctl.ledger.currencies import Currencies
from bankctl.ledger.lookups import Lookups
from bankctl.ledger.rows import CARD_COLUMNS, SPENDING_COLUMNS, WATERFALL_COLUMNS
from bankctl.parsing.periods import period
from bankctl.printing.columns import INT, TEXT, Column, Row, has_rare_values
from bankctl.printing.output import Record
from bankctl.session.command_context import HISTORY_S, PAGE_ROWS, CommandContext
from bankd.base.system.os_files import sync_file
from bankd.client import Change, ChangesPage
from bankd.client.rules.rows import transaction_id
from bankd.errors import BankError, Exit
from bankd.types import DEFAULT_CURRENCY, PAYMENT_KINDS, LegKind, ReadMode

SUFFIXES: Final = {".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl"}
DONE: Final = (Column("file", TEXT), Column("added", INT), Column("position", TEXT))
NEW_FILE: Final = "name another file, or replace it with --force"
# The columns whose loss in a narrow file causes a warning. The code of the only currency is no loss. The caller is
# always recorded, and would cause a warning in every run.
WORTH_A_WARNING: Final = [column for column in CHANGES if column.key not in ("currency", "exponent", "caller")]
# The currency values of a row in a default currency that has no code.
NO_CODE: Final[Row] = {"currency": None, "exponent": DEFAULT_CURRENCY.exponent}


def export_lines(
    context: CommandContext,
    *,
    file: str,
    account: str | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    format: str | None,
    force: bool,
    wide: bool,
    read: ReadMode,
) -> Exit:
    """Check the file's first and last line against the bank, and then append the changes after the last line.

    A new file, or one that --force replaces, begins at --since.
    """
    since_ns, until_ns = period(since, until, timezone)
    if file == "-":
        raise usage("an export needs a file, which later runs continue", "name a .csv or .jsonl file")
    if context.options.excel and form_of(file, format) != "csv":
        raise usage("--excel is for CSV", "name a .csv file, or leave out --excel")
    feed = ChangeFeed(context, account, read)
    wide_format = Lines(CHANGES, form_of(file, format) == "csv", context.options.excel)
    resume_hint = (
        f"run the same command again{' without --force' if force else ''}: it continues after the last whole line"
    )
    try:
        with open_for_export(file) as stream:
            existing_format = None if force else wide_format.detect_in(stream)
            file_format = existing_format or wide_format
            export_file = ExportFile(stream, file_format, replace=force)
            # The export continues after the last line. The first line is checked as well, because the exports of two
            # accounts may end with the same line. In a file without lines, `check` returns "", and --since applies.
            feed.check(export_file.first_line, file_format)
            position = feed.check(export_file.last_line, file_format) or feed.find(since_ns)
            if since is not None and export_file.last_line:
                context.printer.warn(f"--since is ignored: {file} exists, and is continued after its last line")
            if until_ns is not None and export_file.last_line and feed.checked_ns >= until_ns:
                context.printer.warn(f"--until is ignored: {file} has later changes already, and they stay")
            if code := feed.lacking_code:
                context.printer.warn(
                    f"the older lines of {file} lack the code {code}, so a sum by currency misses them ({NEW_FILE})"
                )
            if wide and not file_format.is_wide:
                context.printer.warn(f"--wide is ignored: {file} exists, and keeps its columns")
            if wide_format.has_mark and not file_format.has_mark:
                context.printer.warn(f"--excel is ignored: {file} exists without a byte order mark ({NEW_FILE})")
            run = Run(context, feed, export_file, position, until_ns, resume_hint)
            try:
                if not file_format.is_wide:  # an existing narrow file
                    run.continue_narrow(file)
                elif existing_format or wide:  # an existing wide file, or a new one with --wide
                    run.write_wide(lacking=CHANGES[len(file_format.columns) :], name=file)
                else:  # a new file, whose changes decide its form
                    run.write_new(wide_format)
            finally:
                sync_file(stream.fileno())
    except NotContinuable as error:
        raise usage(f"{file} exists, and {error}", NEW_FILE) from None
    except BlockingIOError:
        raise usage(f"another bankctl exports to {file}", "wait for it") from None
    except OSError as error:
        message = f"{file} cannot be written: {error.strerror or error}"
        if context.reached is None:
            raise usage(message, "name another file") from None
        raise usage(f"{message}; {context.reached.done}", f"make room, and {resume_hint}") from None
    row: Row = {"file": file, "added": run.added, "position": run.position}
    context.conclude(Record(DONE, row, f"{file}  {run.added} changes added   position {run.position}"))
    return Exit.OK


@attrs.define
class Run:
    """Writes the changes after `position`, and moves `position` to the last line written."""

    _context: CommandContext
    _source: "ChangeFeed"
    _file: ExportFile
    position: str
    _until_ns: int | None
    _resume_hint: str
    added: int = 0

    def write_new(self, full: Lines) -> None:
        """Write a new file in the narrow form, and start over in the wide form if a change needs a rare column."""
        begin = self.position
        self._file.begin_again(full.narrow)
        with closing(self._source.pages(begin, self._until_ns)) as pages:
            for rows in map(self._source.rows, pages):
                if has_rare_values(CHANGES, rows):
                    break
                self._write(rows)
            else:  # All changes fit the narrow form.
                return
        self._file.begin_again(full)
        self.position = begin
        self.added = 0
        self.write_wide()

    def write_wide(self, lacking: Sequence[Column] = (), name: str = "") -> None:
        """Append the changes to a wide file.

        A file that an earlier release began lacks the columns that were added since, which are given in `lacking`. Warn
        once for each such column in which a row has a value. `name` is the file's name for that warning.
        """
        for rows in map(self._source.rows, self._source.pages(self.position, self._until_ns)):
            self._write([{**NO_CODE, **row} for row in rows])
            if lost := [one.key for one in lacking if has_rare_values([one], rows)]:
                self._context.printer.warn(f"{name} has no column for the {', '.join(lost)} of some rows ({NEW_FILE})")
                lacking = [one for one in lacking if one.key not in lost]

    def continue_narrow(self, name: str) -> None:
        """Append the openings, transfers and captures to a narrow file. Warn once about a loss (WORTH_A_WARNING).

        A narrow file cannot show a change in another currency than the default. At the first such change, write what
        precedes its transaction, and raise CommandFailed (usage).
        """
        has_warned = False
        for changes in self._source.pages(self.position, self._until_ns):
            fitting = [one for one in changes if one.transfer is None or one.transfer.kind in PAYMENT_KINDS]
            foreign = next((one for one in fitting if self._source.other_currency(one)), None)
            if foreign is not None:
                fitting = fitting[: start_of_transaction(fitting, fitting.index(foreign))]
            self._write([*map(as_narrow, self._source.rows(fitting))])
            if foreign is not None:
                code = self._source.other_currency(foreign)
                added = f"{self.added} changes were added before it"
                message = (
                    f"{name} has no column for currencies, and the change {foreign.position} is in {code}; {added}"
                )
                raise usage(message, NEW_FILE)
            if not has_warned and has_rare_values(WORTH_A_WARNING, self._source.rows(changes)):
                has_warned = True
                lacks = "so it lacks transactions, holds, settings, value dates and labels"
                self._context.printer.warn(f"{name} keeps its columns, {lacks} (for all of it, {NEW_FILE})")

    def _write(self, rows: Sequence[Row]) -> None:
        # After an error or Ctrl-C, `context.reached` tells the user how far the export got. It is set before the write,
        # too, because even the first write may fail.
        self._context.reached = self._cut_short()
        self._file.write(rows)
        self.added += len(rows)
        self._context.reached = self._cut_short()
        self.position = str(rows[-1]["position"]) if rows else self.position

    def _cut_short(self) -> Reached:
        return Reached(f"the export was cut short after {self.added} changes", self._resume_hint)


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


def form_of(file: str, format: str | None) -> str:
    form = format or SUFFIXES.get(Path(file).suffix.lower())
    if form is None:
        raise usage(f"the name {file!r} does not say whether this is CSV or JSON lines", "add --format csv or jsonl")
    return form
