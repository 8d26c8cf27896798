"""`backup list`, `check` and `extract`: read an archive (bankd/storage/archive). None of them needs a cluster."""

import time
from collections.abc import Sequence
from datetime import UTC, datetime, tzinfo
from pathlib import Path
from typing import Final

from bankctl.commands.backup.snapshot import BACKUP, holdings, kept_warning, refuse_target, row_of, verify
from bankctl.errors import Reached, usage
from bankctl.parsing.periods import nanoseconds
from bankctl.printing.columns import INT, TEXT, TIME, YES_NO, Column, Row, to_the_millisecond
from bankctl.printing.output import Listing, Record, one_line
from bankctl.session.command_context import CommandContext
from bankd.base.system.file_errors import unwritable
from bankd.base.system.replaced_files import file_behind
from bankd.base.text.times import rfc3339
from bankd.base.text.units import byte_size, rough_duration
from bankd.errors import Exit
from bankd.storage.archive.check import check_archive
from bankd.storage.archive.location import open_catalog
from bankd.storage.archive.timelines import Target, Timeline, forks
from bankd.storage.replica import files
from bankd.storage.replica.backup_replacing import publish_backup
from bankd.storage.replica.jobs import run_blocking

TIMELINE: Final = (
    Column("timeline", INT),
    Column("state", TEXT),  # current, superseded, fork, or no base
    Column("reason", TEXT),  # why it began
    Column("since", TIME),  # These two times and these two indexes can be restored, and all between them.
    Column("until", TIME),
    Column("first_index", INT),
    Column("last_index", INT),
    Column("bases", INT),
    Column("digest", TEXT, in_table=False),  # after the last index
    Column("shipped_at", TIME, in_table=False),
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

CLOCK_AHEAD_S_MAX: Final = 60.0


def list_all(context: CommandContext, *, archive: str) -> Exit:
    with open_catalog(archive) as catalog:
        timelines, damages = run_blocking(catalog.survey())
    for damage in (*damages, *(damage for timeline in timelines for damage in timeline.damages)):
        context.printer.warn(damage)
    if forked := forks(timelines):
        context.printer.warn("the archive has several histories, so a restore needs --timeline")
    if not any(one.counts for one in timelines):
        context.printer.warn("the archive has no base yet, so nothing can be restored")
    rows = [_row(one, _state(one, timelines, forked)) for one in timelines if one.counts or one.last_object]
    context.printer.listing(Listing("timelines", TIMELINE, rows, _lines))
    return Exit.OK


def _state(timeline: Timeline, timelines: Sequence[Timeline], forked: Sequence[Timeline]) -> str:
    if timeline.start is None:
        return "no base"
    if timeline in forked:
        return "fork"
    return "superseded" if any(one.counts for one in timelines[timeline.number :]) else "current"


def _row(timeline: Timeline, state: str) -> Row:
    start, end = timeline.start, timeline.end
    return {
        "timeline": timeline.number,
        "state": state,
        "reason": None if timeline.origin is None else timeline.origin.reason,
        "since": None if start is None else start.time_ns,
        "until": None if start is None else end.time_ns,
        "first_index": None if start is None else start.index,
        "last_index": end.index,
        "bases": len(timeline.bases),
        "digest": end.digest.hex(),
        "shipped_at": end.seen_ns or None,
    }


def _lines(row: Row) -> str:
    """The times have all their digits, so that each is accepted by --until."""
    lines = [f"timeline {row['timeline']}  {row['state']}  reason: {row['reason'] or 'unknown'}  bases: {row['bases']}"]
    for word, time_ns, index in (("from", row["since"], row["first_index"]), ("to", row["until"], row["last_index"])):
        if isinstance(time_ns, int):
            lines.append(f"  {word:4}  {rfc3339(time_ns)}  index {index}")
    return "\n".join(lines)


def check(context: CommandContext, *, archive: str, max_age: float | None, replay: bool) -> Exit:
    now_ns = time.time_ns()  # A replay may take hours, and judges the archive as it is now.
    with open_catalog(archive) as catalog, context.printer.progress() as progress:
        if replay:
            from bankd.storage.archive.replay_check import check_by_replay  # It loads numpy.

            findings = check_by_replay(catalog, progress.report)
        else:
            findings = check_archive(catalog)
    for warning in findings.warnings:
        context.printer.warn(warning)
    lines, faults = [f"archive  {catalog.store.location}"], findings.faults
    row: Row = {"archive": catalog.store.location, "replayed": replay}
    if (newest := findings.newest) is not None and (end := newest.end).seen_ns:
        age_s = (now_ns - end.seen_ns) / 1e9
        lines.append(f"newest   timeline {newest.number}, index {end.index}, up to {to_the_millisecond(end.time_ns)}")
        lines.append(f"age      {rough_duration(max(age_s, 0))}")
        row = {
            **row,
            "timeline": newest.number,
            "index": end.index,
            "until": end.time_ns,
            "age_ms": int(max(age_s, 0) * 1000),
        }
        faults += _faults_of_age(age_s, max_age)
    lines += [f"FAULT    {fault}" for fault in faults]
    depth = "every object was replayed" if replay else "--replay also reads every object"
    verdict = f"verdict  {context.printer.verdict(not faults)}{'' if faults else f' ({depth})'}"
    row = {**row, "ok": not faults, "faults": "\n".join(faults) or None}
    context.printer.record(Record(CHECKED, row, "\n".join([*map(one_line, lines), verdict])))
    return Exit.UNHEALTHY if faults else Exit.OK


def _faults_of_age(age_s: float, max_age_s: float | None) -> list[str]:
    if max_age_s is not None and age_s > max_age_s:
        return [f"writes of the last {rough_duration(age_s)} may be missing (check that the shipper runs, and its log)"]
    if max_age_s is not None and age_s < -CLOCK_AHEAD_S_MAX:
        return [
            f"the age is unknown: the shipper's clock is {rough_duration(-age_s)} ahead of this one (set the clocks)"
        ]
    return []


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
    from bankd.storage.archive.extract import extracting  # It loads numpy.

    if until is not None and index is not None:
        raise usage("--until and --index both name the moment", "leave one out")
    if file == "-":
        raise usage("a backup cannot be written to standard output", "name a file")
    target = Target(nanoseconds("--until", until, timezone or UTC), index, timeline)
    refuse_target(Path(file), force)
    context.reached = Reached(f"{file} was not written", "no partial file is left")
    try:
        path = file_behind(Path(file))
    except OSError as error:
        raise unwritable(file, error) from error
    draft = files.create(path)
    try:
        with (
            open_catalog(archive) as catalog,
            context.printer.progress() as progress,
            extracting(catalog, target, progress.report) as extracted,
        ):
            extracted.copy_to(draft)
        found = verify(context, draft.path)
        if found.damage is not None:
            raise found.damage
        kept = publish_backup(draft, path, found.header)
    finally:
        draft.abandon()  # This does nothing once it is published.
    warnings = [*extracted.warnings, *([] if kept is None else [kept_warning(kept)])]
    for warning in warnings:
        context.printer.warn(warning)
    row = {
        **row_of(file, found),
        "timeline": extracted.timeline,
        "reached_index": extracted.reached.index,
        "warning": "; ".join(warnings) or None,
    }
    written = f"{file}  {byte_size(found.size_bytes)}  verified: {holdings(found)}"
    text = f"{written}\nreached  {extracted}\ndigest   {row['digest']}"
    context.conclude(Record(EXTRACTED, row, text))
    return Exit.OK
