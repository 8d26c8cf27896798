"""Print what a command found, in the form that was asked for.

Results go to stdout, everything else to stderr. A command hands over a `Record` (one thing) or a
`Listing` (many); text, table, json, jsonl and csv follow from their columns. Rows are printed as
they come: a listing of millions is never held, except where one JSON document or a table's widths
need a block of it.

A failure of stdout raises OSError. A message that stderr does not take is dropped: it must not stop a payment.
"""

import os
import re
from codecs import lookup
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum
from io import TextIOWrapper
from math import inf
from typing import BinaryIO, Final, TextIO
from unicodedata import category

import attrs

from bankctl.errors import Failure
from bankctl.printing.columns import Column, JsonValue, Row, to_cells, to_csv, to_json
from bankctl.printing.table import GAP, filled, table_lines, width
from bankd.commandline.output import tell
from bankd.commandline.terminal import Progress

COLUMNS_MIN: Final = 80

BOLD, RED, GREEN = "1", "31", "32"  # SGR codes
OWN_CONTROLS: Final = re.compile(rf"(\n|\x1b\[(?:0|{BOLD};{RED}|{BOLD};{GREEN})m)")
HIDDEN: Final = frozenset(
    {"Cc", "Cf", "Zl", "Zp"}
)  # categories of Unicode: control, format, line and paragraph separator


class Format(Enum):
    TEXT = "text"
    TABLE = "table"
    JSON = "json"
    JSONL = "jsonl"
    CSV = "csv"


@attrs.frozen
class Host:
    """What a command touches of its process: so that a test can be the process."""

    stdin: BinaryIO
    stdout: TextIO
    stderr: TextIO
    environ: Mapping[str, str]


@attrs.frozen
class Record:
    """One thing. `text` is the line, or lines, for people."""

    columns: Sequence[Column]
    row: Row
    text: str


@attrs.frozen
class Listing:
    """Many things. `name` is their key in JSON. `line` makes one row's text; without it the rows are a
    table on a terminal and tab-separated cells elsewhere. `head` says what is true of the whole."""

    name: str
    columns: Sequence[Column]
    rows: Iterable[Row]
    line: Callable[[Row], str] | None = None
    head: Record | None = None


@attrs.frozen
class Printer:
    host: Host
    format: Format = Format.TEXT
    color: str = "auto"  # auto, always, never
    quiet: bool = False
    verbose: bool = False
    _warnings: list[str] = attrs.field(factory=list)  # for programs, which get them at the end

    def record(self, record: Record) -> None:
        match self.format:
            case Format.TEXT:
                self._line(visible_lines(record.text))
            case Format.TABLE:
                self._table(record.columns, [record.row])
            case Format.JSON | Format.JSONL:
                self._json(to_json(record.columns, record.row))
            case Format.CSV:
                self._csv(record.columns, [record.row])

    def listing(self, listing: Listing) -> None:
        match self.format:
            case Format.TEXT:
                self._text(listing)
            case Format.TABLE:
                self._table(listing.columns, listing.rows)
            case Format.JSON:
                head = to_json(listing.head.columns, listing.head.row) if listing.head else {}
                self._json({**head, listing.name: [to_json(listing.columns, row) for row in listing.rows]})
            case Format.JSONL:
                for row in listing.rows:
                    self._json(to_json(listing.columns, row))
            case Format.CSV:
                self._csv(listing.columns, listing.rows)

    def raw(self, text: str) -> None:
        """A text that is the result itself, whatever the format: help, a completion script."""
        self.host.stdout.write(text)
        self.flush()

    def flush(self) -> None:
        self.host.stdout.flush()

    def finish(self) -> None:
        """End the output of a command that has no error."""
        self.flush()
        if self._warnings:
            self._say(dump({"warning": "; ".join(self._warnings)}, self.host.stderr))

    @property
    def columns(self) -> int:
        """How wide the terminal is; COLUMNS says otherwise. Off a terminal it is as wide as the narrowest."""
        if not self.host.stdout.isatty():
            return COLUMNS_MIN
        told = self.host.environ.get("COLUMNS", "")
        if told.isascii() and told.isdigit():
            return int(told)
        try:
            return os.get_terminal_size(self.host.stdout.fileno()).columns or COLUMNS_MIN
        except OSError:
            return COLUMNS_MIN

    @property
    def _room(self) -> float:
        return self.columns if self.host.stdout.isatty() else inf

    @property
    def for_programs(self) -> bool:
        return self.format in (Format.JSON, Format.JSONL)

    @property
    def takes_notes(self) -> bool:
        """-q silences them, and programs have them in the rows."""
        return not self.quiet and not self.for_programs

    def note(self, text: str) -> None:
        """A note for people, not a part of the result."""
        if self.takes_notes:
            self._say(one_line(text))

    def warn(self, text: str) -> None:
        """Say that the result may not be what was asked for. -q does not silence this.

        Programs read at most one JSON object from stderr. So they get all warnings at the end, or within the error.
        """
        if self.for_programs:
            self._warnings.append(text)
        else:
            self._say(f"warning: {one_line(text)}")

    def progress(self, total: int = 0, *, in_bytes: bool = False) -> Progress:
        """A progress bar, which -q silences."""
        return Progress(self.host.stderr, total, in_bytes=in_bytes, quiet=self.quiet)

    def detail(self, text: str) -> None:
        """Printed only with -v."""
        if self.verbose:
            self._say(one_line(text))

    def complain(self, text: str) -> None:
        """A part of an error that has its line to itself; in JSON it is in the error's metadata."""
        if not self.for_programs:
            self._say(one_line(text))

    def failure(self, failure: Failure) -> None:
        if self.for_programs:
            warnings = {"warning": "; ".join(self._warnings)} if self._warnings else {}
            self._say(
                dump(attrs.evolve(failure, metadata={**failure.metadata, **warnings}).as_json(), self.host.stderr)
            )
            return
        label = styled("error:", f"{BOLD};{RED}", self.colored(self.host.stderr))
        self._say(f"{label} {failure.reason}: {one_line(failure.sentence)}")
        for key, value in sorted(failure.metadata.items()):
            self.detail(f"  {key}: {value}")

    def verdict(self, good: bool) -> str:
        word, style = ("PASS", GREEN) if good else ("FAIL", RED)
        return styled(word, f"{BOLD};{style}", self.colored(self.host.stdout))

    def colored(self, stream: TextIO) -> bool:
        """--color, then NO_COLOR, then FORCE_COLOR, then whether the stream is a terminal."""
        environ = self.host.environ
        if self.color != "auto":
            return self.color == "always"
        if environ.get("NO_COLOR"):
            return False
        if environ.get("FORCE_COLOR"):
            return True
        return stream.isatty() and environ.get("TERM") != "dumb"

    def _say(self, line: str) -> None:
        tell(f"{line}\n", to=self.host.stderr)

    def _line(self, text: str) -> None:
        self.host.stdout.write(f"{text}\n")

    def _json(self, value: Mapping[str, JsonValue | list[dict[str, JsonValue]]]) -> None:
        self._line(dump(value, self.host.stdout))

    def _csv(self, columns: Sequence[Column], rows: Iterable[Row]) -> None:
        import csv

        if isinstance(self.host.stdout, TextIOWrapper):
            self.host.stdout.reconfigure(encoding="utf-8")  # CSV can't escape: an id would become another one
        writer = csv.writer(self.host.stdout, lineterminator="\n")
        writer.writerow(column.key for column in columns)
        writer.writerows(to_csv(columns, row) for row in rows)

    def _text(self, listing: Listing) -> None:
        if listing.head:
            head = visible_lines(listing.head.text)
            self._line(head if width(head) <= self._room else "\n".join(filled(head.split(GAP), self._room)))
        if listing.line:
            for row in listing.rows:
                self._line(visible_lines(listing.line(row)))
        elif self.host.stdout.isatty():
            self._table(listing.columns, listing.rows)
        else:
            shown = [column for column in listing.columns if column.in_table]
            for row in listing.rows:
                self._line("\t".join(map(visible, to_cells(shown, row))))

    def _table(self, every_column: Sequence[Column], rows: Iterable[Row]) -> None:
        columns = [column for column in every_column if column.in_table]
        lines = table_lines(columns, ((row, [*map(visible, to_cells(columns, row))]) for row in rows), self._room)
        for line, has_headings in lines:
            self._line(styled(line, BOLD, has_headings and self.colored(self.host.stdout)))


def dump(value: object, stream: TextIO) -> str:
    """JSON is UTF-8; where the locale has another encoding, all that is not ASCII is escaped. So is always what a terminal hides or obeys."""
    import json  # 5 ms that a text line can do without; csv alike

    is_utf8 = lookup(stream.encoding or "utf-8").name == "utf-8"
    text = json.dumps(value, ensure_ascii=not is_utf8, separators=(",", ":"))
    if not text.isprintable():
        for character in filter(lambda one: category(one) in HIDDEN, set(text)):
            text = text.replace(character, json.dumps(character)[1:-1])
    return text


def styled(text: str, style: str, color: bool) -> str:
    return f"\x1b[{style}m{text}\x1b[0m" if color else text


def one_line(text: str) -> str:
    """The text with line breaks and other control characters made harmless: it may come from elsewhere."""
    return "".join(character if character.isprintable() else " " for character in text)


def visible(text: str) -> str:
    """The text with escapes for the characters that a terminal hides or obeys.

    An id may hold some: after U+202E a terminal shows the rest of the line backwards, amounts included.
    """
    if text.isprintable():
        return text
    return "".join(c.encode("unicode_escape").decode() if category(c) in HIDDEN else c for c in text)


def visible_lines(text: str) -> str:
    """The same for a text that a command has put together, which may have several lines and our colors."""
    if text.isprintable():
        return text
    return "".join(part if OWN_CONTROLS.fullmatch(part) else visible(part) for part in OWN_CONTROLS.split(text))
