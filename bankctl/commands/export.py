"""`export`: the changes of the bank, or of an account, in a file that a later run continues."""

from collections.abc import Iterator, Sequence
from datetime import datetime, tzinfo
from typing import Final

from bankctl.command_context import HISTORY_S, PAGE_ROWS, CommandContext
from bankctl.commands.batch import form_of
from bankctl.commands.watch import CHANGES, row_of_change
from bankctl.errors import Reached, usage
from bankctl.export_file import ExportFile, Lines, NotContinuable, open_for_export, without_suffix
from bankctl.periods import period
from bankctl.printing.columns import INT, TEXT, Column, Row
from bankctl.printing.output import Record
from bankd.client import Change, ChangesPage
from bankd.errors import Exit
from bankd.os_files import sync_file
from bankd.types import ReadMode

FIRST_COLUMNS: Final = 15  # every export has at least so many
DONE: Final = (Column("file", TEXT), Column("added", INT), Column("position", TEXT))


def export(
    context: CommandContext,
    *,
    file: str,
    account: str | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    format: str | None,
    force: bool,
    read: ReadMode,
) -> Exit:
    since_ns, until_ns = period(since, until, timezone)
    if file == "-":
        raise usage("an export needs a file, which later runs continue", "name a .csv or .jsonl file")
    source = Source(context, account, read)
    lines = Lines(CHANGES, form_of(file, format) == "csv")
    added = 0
    go_on = f"run the same command again{' without --force' if force else ''}: it continues after the last whole line"

    def cut_short() -> Reached:
        return Reached(f"the export was cut short after {added} changes", go_on)

    try:
        with open_for_export(file) as stream:
            lines = lines if force else lines.as_in(stream, FIRST_COLUMNS)
            export_file = ExportFile(stream, lines, replace=force)
            source.check(export_file.first_line, lines)  # the last can be the same for both accounts of a transfer
            position = source.check(export_file.last_line, lines) or source.find(since_ns)
            if since is not None and export_file.last_line:
                context.printer.warn(f"--since is ignored: {file} exists, and is continued after its last line")
            if until_ns is not None and export_file.last_line and source.checked_ns >= until_ns:
                context.printer.warn(f"--until is ignored: {file} has later changes already, and they stay")
            for changes in source.pages(position, until_ns):
                context.reached = context.reached or cut_short()
                export_file.write(source.rows(changes))
                added += len(changes)
                context.reached = cut_short()
                position = changes[-1].position if changes else position
            sync_file(stream.fileno())
    except NotContinuable as error:
        raise usage(f"{file} exists, and {error}", "name another file, or replace it with --force") from None
    except BlockingIOError:
        raise usage(f"another bankctl exports to {file}", "wait for it") from None
    except OSError as error:
        message = f"{file} cannot be written: {error.strerror or error}"
        if context.reached is None:
            raise usage(message, "name another file") from None
        raise usage(f"{message}; {context.reached.done}", f"make room, and {go_on}") from None
    row: Row = {"file": file, "added": added, "position": position}
    context.conclude(Record(DONE, row, f"{file}  {added} changes added   position {position}"))
    return Exit.OK


class Source:
    """The changes of one account, or of all, as of the beginning of the command."""

    def __init__(self, context: CommandContext, account: str | None, read: ReadMode) -> None:
        self.checked_ns = 0  # the time of the line that was checked last
        self._context = context
        self._account = account
        self._read = read

    def rows(self, changes: Sequence[Change]) -> list[Row]:
        return [row_of_change(change, self._account) for change in changes]

    def check(self, line: bytes, lines: Lines) -> str:
        """Return the position of a line of the file, or "" if there is none.

        Raises NotContinuable: the bank does not have exactly this change there.
        """
        if not line:
            return ""
        index, place = lines.place_of(line)
        found = [
            change
            for change in self._first_behind(f"{index}_{place - 1}")
            if without_suffix(change.position) == f"{index}_{place}"
        ]
        # Either position may lack the suffix, if an earlier program wrote the line or runs the node.
        expected = lines.encode([{**row, "position": lines.position_of(line)} for row in self.rows(found)])
        if expected.replace(b"'", b"") != line.replace(b"'", b""):  # earlier programs marked fewer texts in CSV
            raise NotContinuable(
                "a line of it was changed, was undone when a backup was restored, is from another bank, "
                "or was exported with another --account"
            )
        self.checked_ns = found[0].time_ns
        return found[0].position

    def find(self, since_ns: int) -> str:
        """Return a position with all changes from this time on behind it, and no others."""
        first, last = 0, self._context.last_index(read=self._read) if since_ns else 0
        while first < last:
            middle = (first + last) // 2
            found = self._first_behind(str(middle))
            if found and found[0].time_ns < since_ns:
                first = middle + 1
            else:
                last = middle
        return str(first)

    def pages(self, position: str, until_ns: int | None) -> Iterator[Sequence[Change]]:
        """Yield the changes behind a position that were made before this time, and before the command began."""
        begin, end = int(position.partition("_")[0]), self._context.last_index(read=self._read)
        count, more = 0, True
        with self._context.printer.progress() as progress:
            while more:
                page = self._ask(position, PAGE_ROWS)
                changes = [
                    one for one in page.changes if one.index <= end and (until_ns is None or one.time_ns < until_ns)
                ]
                yield changes
                position, more = page.position, page.more and len(changes) == len(page.changes)
                count += len(changes)
                if changes:
                    progress.reach(changes[-1].index - begin, end - begin, f"{count} changes, log entries")

    def _first_behind(self, position: str) -> Sequence[Change]:
        """Return the next change, if there is one. A page may be empty although there are more."""
        page = self._ask(position, 1)
        while page.more and not page.changes:
            page = self._ask(page.position, 1)
        return page.changes

    def _ask(self, after: str, limit: int) -> ChangesPage:
        timeout_s = self._context.at_most_s(HISTORY_S)
        return self._context.bank.list_changes(
            self._account, after=after, limit=limit, read=self._read, timeout_s=timeout_s
        )
