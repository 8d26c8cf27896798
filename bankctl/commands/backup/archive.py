"""`backup list`, `check` and `extract`: read an archive with bankd.backup. None of them needs a cluster."""

from datetime import UTC, datetime, timedelta, tzinfo
from pathlib import Path
from typing import Final

from bankctl.commands.backup.snapshot import BACKUP, check_backup_path, describe_contents, row_of
from bankctl.errors import Reached, usage
from bankctl.parsing.periods import nanoseconds
from bankctl.printing.columns import INT, TEXT, TIME, YES_NO, Column, Row, to_the_millisecond
from bankctl.printing.output import Listing, Record, one_line
from bankctl.session.command_context import CommandContext
from bankd.backup import Archive, TimelineInfo
from bankd.base.text.times import rfc3339
from bankd.base.text.units import byte_size, rough_duration
from bankd.errors import Exit
from bankd.storage.archive.timelines import Target

TIMELINE: Final = (
    Column("timeline", INT),
    Column("state", TEXT),  # current, superseded, fork, replaced, or no base
    Column("reason", TEXT),  # why it began
    Column("since", TIME),  # Any point from `since` to `until`, or `first_index` to `last_index`, can be restored.
    Column("until", TIME),
    Column("first_index", INT),
    Column("last_index", INT),
    Column("bases", INT),
    Column("digest", TEXT, in_table=False),  # after the last index
    Column("shipped_at", TIME, in_table=False),
    Column("host", TEXT),  # of its last shipper
    Column("folder", TEXT),
)
CHECKED: Final = (
    Column("archive", TEXT),
    Column("ok", YES_NO),
    Column("replayed", YES_NO),
    Column("timeline", INT),
    Column("index", INT),
    Column("until", TIME),
    Column("age_ms", INT),
    Column("faults", TEXT, in_table=False),  # one in each line
)
EXTRACTED: Final = (*BACKUP, Column("timeline", INT), Column("reached_index", INT))


def list_all(context: CommandContext, *, archive: str) -> Exit:
    contents = Archive(archive).list()
    for warning in contents.warnings:
        context.printer.warn(warning)
    rows = list(map(_row, contents.timelines))
    context.printer.listing(Listing("timelines", TIMELINE, rows, line=_lines))
    return Exit.OK


def _row(timeline: TimelineInfo) -> Row:
    return {
        "timeline": timeline.number,
        "state": timeline.state,
        "reason": timeline.reason,
        "since": timeline.since_ns,
        "until": timeline.until_ns,
        "first_index": timeline.first_index,
        "last_index": timeline.last_index,
        "bases": timeline.bases,
        "digest": timeline.digest,
        "shipped_at": timeline.shipped_at_ns,
        "host": timeline.host,
        "folder": timeline.folder,
    }


def _lines(row: Row) -> str:
    """Format a timeline as text. Times keep their full precision, so that they can be passed to --until."""
    lines = [f"timeline {row['timeline']}  {row['state']}  reason: {row['reason'] or 'unknown'}  bases: {row['bases']}"]
    for word, time_ns, index in (("from", row["since"], row["first_index"]), ("to", row["until"], row["last_index"])):
        if isinstance(time_ns, int):
            lines.append(f"  {word:4}  {rfc3339(time_ns)}  index {index}")
    if row["host"]:
        lines.append(one_line(f"  host  {row['host']}" + (f"  folder {row['folder']}" if row["folder"] else "")))
    return "\n".join(lines)


def check(context: CommandContext, *, archive: str, max_age: float | None, replay: bool) -> Exit:
    """Check that the archive is intact, and at most `max_age` seconds behind. Exit with UNHEALTHY otherwise."""
    with context.printer.progress() as progress:
        opened = Archive(archive, report=progress.report, warn=context.printer.warn)
        checked = opened.check(max_age=None if max_age is None else to_timedelta(max_age), replay=replay)
    for warning in checked.warnings:
        context.printer.warn(warning)
    lines = [f"archive  {opened.location}"]
    faults = checked.faults
    row: Row = {"archive": opened.location, "replayed": replay}
    if checked.until_ns is not None and checked.age_s is not None:
        until = to_the_millisecond(checked.until_ns)
        lines.append(f"newest   timeline {checked.timeline}, index {checked.index}, up to {until}")
        lines.append(f"age      {rough_duration(checked.age_s)}")
        newest = {"timeline": checked.timeline, "index": checked.index, "until": checked.until_ns}
        row = {**row, **newest, "age_ms": int(checked.age_s * 1000)}
    lines += [f"FAULT    {fault}" for fault in faults]
    depth = "every object was replayed" if replay else "--replay also reads every object"
    verdict = f"verdict  {context.printer.verdict(not faults)}"
    if not faults:
        verdict += f" ({depth})"
    row = {**row, "ok": not faults, "faults": "\n".join(faults) or None}
    context.printer.record(Record(CHECKED, row, "\n".join([*map(one_line, lines), verdict])))
    return Exit.UNHEALTHY if faults else Exit.OK


def to_timedelta(seconds: float) -> timedelta:
    """Convert seconds to a positive timedelta. Clamping is harmless for a time limit that is so long or so short."""
    if seconds >= timedelta.max.total_seconds():
        return timedelta.max
    return max(timedelta(seconds=seconds), timedelta.resolution)


def extract(
    context: CommandContext,
    *,
    archive: str,
    file: str,
    until: datetime | None,
    timezone: tzinfo | None,
    index: int | None,
    timeline: int | None,
    force: bool,
) -> Exit:
    """Replay the archive up to --until or --index, or else to its end, and write that state as a snapshot file."""
    from bankd.backup.restoring import extract_file  # It loads numpy.

    if until is not None and index is not None:
        raise usage("--until and --index both name the moment", "leave one out")
    if file == "-":
        raise usage("a backup cannot be written to standard output", "name a file")
    moment = Target(nanoseconds("--until", until, timezone or UTC), index, timeline)
    check_backup_path(Path(file), force)
    # If the command is interrupted, its error message includes these words.
    context.reached = Reached(f"{file} was not written", "no partial file is left")
    with context.printer.progress() as progress:
        extracted, verified = extract_file(archive, moment, Path(file), progress.report, context.printer.warn)
    for warning in extracted.warnings:
        context.printer.warn(warning)
    row = {
        **row_of(file, verified),
        "timeline": extracted.timeline,
        "reached_index": extracted.index,
        "warning": "; ".join(extracted.warnings) or None,
    }
    written = f"{file}  {byte_size(verified.size_bytes)}  verified: {describe_contents(verified)}"
    text = f"{written}\nreached  {extracted}\ndigest   {row['digest']}"
    context.conclude(Record(EXTRACTED, row, text))
    return Exit.OK
