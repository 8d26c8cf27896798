"""`bankd inspect wal|snapshot|meta`: show the content of these files, damaged or not, while the node runs or not.

Nothing is locked: while a node runs, the end of the log may be read during a write, and look unfinished.
A log is shown segment by segment, line by line, so that a pipe gets the first line immediately. A range of indexes
filters the entries, but damage is always shown.

A snapshot is read completely, to check its checksums, content id, rows and sums, and that its header matches them. A
backup is a snapshot file under any name. `bankd verify` shows a single snapshot in the same way.
"""

import json
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from bankd.base.terminal.output import fit
from bankd.base.text.times import rfc3339
from bankd.errors import Exit, FileUnusable, NodeError
from bankd.recovery.files import Unreadable, first_bytes, is_directory, list_names, read_file
from bankd.recovery.findings import (
    Json,
    currency_json,
    currency_text,
    field_lines,
    holds_json,
    identity_json,
    number_json,
    numbers_json,
)
from bankd.recovery.history_check import with_ids_checked
from bankd.recovery.rows import LogFileRow, damage_row, describe_configuration, segment_rows
from bankd.recovery.snapshot_check import SnapshotCheck, check_own_snapshot, check_snapshot
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.file_names import META, SEGMENT_SUFFIX, SNAPSHOT_SUFFIXES, SNAPSHOTS, WAL
from bankd.storage.files.identity import META_BYTES_MAX, MetaFound, inspect_meta
from bankd.storage.files.packed import HEAD_BYTES, refuse_packed
from bankd.storage.install_data_dir import read_identity
from bankd.storage.log.segment import MAGIC, sequence_in
from bankd.storage.replica.account_totals import CurrencyTotal
from bankd.storage.snapshots.format import MAGIC as SNAPSHOT_MAGIC
from bankd.storage.snapshots.format import log_position_in
from bankd.types import ClusterId, LogIndex

# HOLDS means "contains", and is unrelated to the ledger's holds.
_HEADINGS: Final = ("SEG", "OFFSET", "BATCH", "INDEX", "TERM", "TYPE", "BYTES", "HOLDS")
_WIDTHS: Final = (3, 8, 6, 7, 4, 10, 6, 0)  # a wider cell moves the rest of its line
_TEXT_COLUMNS: Final = ("TYPE", "HOLDS")  # These columns are aligned left, and the numeric columns right.


@attrs.frozen
class Range:
    """The indexes to show; with neither end given, everything."""

    first: LogIndex | None = None
    last: LogIndex | None = None

    def shows(self, row: LogFileRow) -> bool:
        if (self.first is None and self.last is None) or row.is_damage:
            return True
        return row.index is not None and (self.first or 0) <= row.index <= (self.last or row.index)


def run_wal(path: Path, shown: Range, *, as_table: bool) -> int:
    """Show a log, or one segment of it; returns exit code 8 if something in it is damaged.

    Raises:
      FileUnusable: there is no log, or it cannot be read.
      DataDirForeign: a newer release wrote it.
    """
    damaged = False
    # The heading is printed with the first row, so that an unusable file produces no empty table.
    is_heading_done = not as_table
    for segment, row in _wal_rows(_segments(path)):
        damaged = damaged or row.is_damage
        if not is_heading_done:
            print(_line(_HEADINGS))
            is_heading_done = True
        if shown.shows(row):
            print(fit(_line(_cells(row))) if as_table else json.dumps(_as_json(segment, row)))
    sys.stdout.flush()
    return Exit.UNHEALTHY if damaged else Exit.OK


def describe_data_dir(path: Path) -> str:
    """Say in one line which node and cluster a data directory belongs to. This creates no files."""
    where = f"data directory {path}"
    try:
        identity = read_identity(OsDisk(), path)
    except NodeError as error:
        missing = isinstance(error.__cause__, FileNotFoundError)
        return f"{where}: not there yet, the first start makes it" if missing else f"{where}: {error}"
    if identity is None:
        return f"{where}: no node has used it yet"
    return f"{where}: of node {identity.node_id} of cluster {identity.cluster}"


def run_meta(path: Path, *, as_table: bool) -> int:
    """Show a META file, given its path or its data directory. Return exit code 8 if it is damaged.

    Raises:
      FileUnusable: the file is missing, is too large for a META file, or cannot be read.
    """
    path = path / META if is_directory(path) else path
    if len(first_bytes(path, META_BYTES_MAX + 1)) > META_BYTES_MAX:
        raise FileUnusable(f"{path} is no META: it has more than {META_BYTES_MAX} bytes")
    try:
        data = read_file(path)
    except Unreadable as unreadable:
        raise FileUnusable(f"{path} cannot be read: {unreadable.reason} (the disk failed)") from unreadable
    meta = inspect_meta(data)
    fields = _meta_fields(path, data, meta)
    print(fit("\n".join(field_lines(fields))) if as_table else json.dumps(fields))
    sys.stdout.flush()
    return Exit.OK if meta.damage is None else Exit.UNHEALTHY


def _meta_fields(path: Path, data: bytes, meta: MetaFound) -> Json:
    fields: Json = {"file": str(path), "bytes": len(data), "sound": meta.damage is None}
    if meta.damage is not None:
        fields["damage"] = f"expected {meta.damage}"
    if meta.identity is not None:
        fields |= {"format_version": meta.format_version, **identity_json(meta.identity)}
    return fields


def _segments(path: Path) -> list[Path]:
    """The segments that a path names: one, those of a wal directory, or those of a data directory."""
    if not is_directory(path):
        return [path]
    return _files_in(path, WAL, (SEGMENT_SUFFIX,), content="log", singular="segment")


def _files_in(path: Path, subdirectory: str, suffixes: tuple[str, ...], content: str, singular: str) -> list[Path]:
    """The files with this suffix in a directory, or in that subdirectory of a data directory.

    `content` and `singular` are the nouns for the error if there is no such file, such as "log" and "segment".
    """
    directory = path / subdirectory if is_directory(path / subdirectory) else path
    names = [name for name in list_names(directory) if name.endswith(suffixes) and not name.startswith(".")]
    # In wal/ and snap/, skip the files that a node would ignore for their names. A backup elsewhere may have any name.
    if directory.name == subdirectory:
        names = [name for name in names if sequence_in(name) is not None or log_position_in(name) is not None]
    paths = [directory / name for name in names]
    if not paths:
        raise FileUnusable(
            f"{path} holds no {content}: there is no file that ends in {' or '.join(suffixes)} "
            f"(name a data directory, its {subdirectory}/, or a {singular})"
        )
    return paths


def _wal_rows(paths: list[Path]) -> Iterator[tuple[Path, LogFileRow]]:
    for path in paths:
        sequence = sequence_in(path.name)
        if sequence is None:
            _require_magic(path)
        try:
            data = read_file(path)
        except Unreadable as unreadable:
            yield path, damage_row(sequence, unreadable.offset, unreadable.expected)
            continue
        for row in segment_rows(data, path, sequence):
            yield path, row


def _require_magic(path: Path) -> None:
    """Check the magic bytes of a file that is not named like a segment, before reading all of it into memory."""
    if first_bytes(path, len(MAGIC)) != MAGIC:
        raise FileUnusable(f"{path} is not a segment of a log: it does not begin with {MAGIC.decode().strip()}")


def _cells(row: LogFileRow) -> tuple[str, ...]:
    numbers = (row.sequence, row.offset, row.batch, row.index, row.term)
    kind = row.kind.upper() if row.is_damage else row.kind
    return (*map(_cell, numbers), kind, _cell(row.size), row.text)


def _cell(number: int | None) -> str:
    return "-" if number is None else str(number)


def _line(cells: tuple[str, ...]) -> str:
    columns = zip(cells, _WIDTHS, _HEADINGS, strict=True)
    padded = [
        f"{cell:<{width}}" if heading in _TEXT_COLUMNS else f"{cell:>{width}}" for cell, width, heading in columns
    ]
    return "  ".join(padded).rstrip()


def _as_json(path: Path, row: LogFileRow) -> Json:
    """Return a row for `-o json`. Scripts rely on this format."""
    return {
        "file": path.name,
        "segment": number_json(row.sequence),
        "offset": str(row.offset),
        "batch": number_json(row.batch),
        "type": row.kind,
        "index": number_json(row.index),
        "term": number_json(row.term),
        "bytes": row.size,
        "holds": row.holds,
    }


# Snapshots


def run_snapshots(path: Path, *, as_table: bool, show: Callable[[str], object]) -> int:
    """Show one snapshot, or those of a directory; returns exit code 8 if one is damaged.

    Raises:
      FileUnusable: there is none, or it cannot be read.
      DataDirForeign: a newer release wrote it.
    """
    damaged = False
    for position, snapshot in enumerate(_snapshots(path)):
        damaged = damaged or snapshot.damage is not None
        if as_table:
            gap = "\n" if position else ""
            show(gap + "\n".join(_snapshot_lines(snapshot)))
        else:
            show(json.dumps(_snapshot_json(snapshot)))
    return Exit.UNHEALTHY if damaged else Exit.OK


def _snapshots(path: Path) -> Iterator[SnapshotCheck]:
    if not is_directory(path):
        _require_snapshot(path)
        yield with_ids_checked(check_snapshot(path, str(path)))
        return
    for file in _files_in(path, SNAPSHOTS, SNAPSHOT_SUFFIXES, content="snapshot", singular="snapshot"):
        yield check_own_snapshot(file, str(file), _cluster_id_in(file.parent.parent / META))


def _cluster_id_in(meta: Path) -> ClusterId | None:
    identity = inspect_meta(read_file(meta)).identity if meta.is_file() else None
    return None if identity is None else identity.cluster_id


def _require_snapshot(path: Path) -> None:
    """Raise FileUnusable unless the file has the suffix or the magic bytes of a snapshot."""
    head = first_bytes(path, HEAD_BYTES)
    if not head.startswith(SNAPSHOT_MAGIC) and path.suffix not in SNAPSHOT_SUFFIXES:
        refuse_packed(path, head)  # raises a more helpful error if the file only needs to be unpacked
        raise FileUnusable(f"{path} is not a snapshot: it does not begin with {SNAPSHOT_MAGIC.decode().strip()}")


def _snapshot_lines(snapshot: SnapshotCheck) -> Iterator[str]:
    yield from field_lines(_snapshot_fields(snapshot))
    for total in _currencies(snapshot):
        yield from field_lines({"currency": currency_text(total)})


def _snapshot_json(snapshot: SnapshotCheck) -> Json:
    """Return a snapshot's description for `-o json`. Scripts rely on this format."""
    currencies = [currency_json(total) for total in _currencies(snapshot)]
    return _snapshot_fields(snapshot) | ({"currencies": currencies} if currencies else {})


def _currencies(snapshot: SnapshotCheck) -> Sequence[CurrencyTotal]:
    return snapshot.content.totals.currencies if snapshot.content and snapshot.content.totals.has_currencies else ()


def _snapshot_fields(snapshot: SnapshotCheck) -> Json:
    """Return the fields that the JSON and the table share, omitting features that the bank does not use."""
    fields: Json = {"file": snapshot.file, "bytes": str(snapshot.size), "sound": snapshot.damage is None}
    if snapshot.damage is not None:
        fields["damage"] = snapshot.damage.message
        fields["damage_offset"] = number_json(snapshot.damage.offset)
    if (header := snapshot.header) is not None:
        _, configuration_fields = describe_configuration(header.configuration)
        fields |= {
            "cluster_id": f"{header.cluster_id:016x}",
            "index": str(header.index),
            "term": str(header.term),
            "time": rfc3339(header.time_ns),
            "commands_bytes": str(header.commands_bytes),
            "digest": header.digest.hex(),
            **configuration_fields,
        }
        if header.files:
            fields |= {"history_files": str(len(header.files)), "history_bytes": str(header.history_bytes)}
    if (content := snapshot.content) is not None:
        fields |= {
            **numbers_json(content, "accounts", "transfers", "openings", "chunks", "content_bytes"),
            "content_id": content.content_id.hex(),
        }
        for key, counts in (("other_rows", content.other_rows), ("account_states", content.totals.states)):
            if counts:
                fields[key] = {str(name): str(count) for name, count in sorted(counts.items())}
        if content.totals.negative_accounts:
            fields["below_zero"] = str(content.totals.negative_accounts)
        if content.totals.limited_accounts:
            fields["with_velocity"] = str(content.totals.limited_accounts)
        if content.totals.ending_accounts:
            fields["with_end"] = str(content.totals.ending_accounts)
        fields |= holds_json(content.totals)
    return fields
