"""`backup`: run, read and maintain the continuous backup. bankd/backup does the work.

Besides its bases, an archive has *log objects*: pieces of the Raft log that follows them. If two copies of a bank write
to one archive, their timelines fork. The operator then names the right one.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta, tzinfo
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from bankctl.cluster.snapshots import BACKUP, check_backup_path, describe_contents, row_of
from bankctl.errors import Reached, usage
from bankctl.parsing import read_flags, write_flags
from bankctl.parsing.command import Group
from bankctl.parsing.global_flags import REMOTE
from bankctl.parsing.periods import nanoseconds
from bankctl.parsing.values import parse_count, parse_duration, parse_long_duration
from bankctl.printing.columns import BYTES, INT, TEXT, TIME, YES_NO, Column, Row, to_the_millisecond
from bankctl.printing.output import Listing, Record, one_line
from bankctl.session.command_context import CommandContext
from bankctl.session.confirmation import ask_user
from bankd.backup import Archive, TimelineInfo
from bankd.base.terminal.parameters import argument, option
from bankd.base.text.address import split_address
from bankd.base.text.moments import parse_moment
from bankd.base.text.shell import shell_word
from bankd.base.text.times import rfc3339
from bankd.base.text.units import byte_size, rough_duration
from bankd.client import SyncBankClient
from bankd.errors import Exit
from bankd.storage.archive.timelines import Target

if TYPE_CHECKING:
    from bankd.backup.shipping import Shipped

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

PRUNED: Final = (Column("archive", TEXT), Column("bases", INT), Column("log_objects", INT), Column("dry_run", YES_NO))
KEPT: Final = (Column("archive", TEXT), Column("timeline", INT))

SHIPPED: Final = (
    Column("archive", TEXT),
    Column("index", INT),  # absent: the bank has no account
    Column("time", TIME),
    Column("log_objects", INT),
    Column("bases", INT),
    Column("size_bytes", BYTES, "SIZE"),
)

ARCHIVE: Final = argument("archive", help="a folder, or a URL such as s3://acme/bank")

backup = Group(
    "backup", help="Point-in-time backup.", examples=("backup run s3://acme/bank", "backup list s3://acme/bank")
)


@backup.command("run", examples=("backup run s3://acme/bank", "backup run /mnt/backup/bank --once"), timeout_s=None)
@ARCHIVE
@option("--once", is_flag=True, help="catch up, and exit")
@option(
    "--interval",
    metavar="TIME",
    type=parse_duration,
    default="1s",
    help="how often to copy new writes, from 100ms to 1h; the writes of one interval can be lost",
)
@option(
    "--metrics",
    metavar="HOST:PORT",
    type=split_address,
    help="serve metrics for Prometheus at this address, without TLS or tokens",
)
@option("--new-base", is_flag=True, help="repair the archive: begin a new timeline now, with a snapshot")
def run_backup(
    context: CommandContext,
    *,
    archive: str,
    once: bool,
    interval: float,
    metrics: tuple[str, int] | None,
    new_base: bool,
) -> Exit:
    """Copy every write to a folder or to S3, until stopped.

    Copies each write into the archive, about a second after it was acknowledged, and saves a snapshot from time to
    time. It needs the role operator. This process is called a shipper, and several may run at once. On SIGTERM or
    Ctrl-C, it copies the remaining writes for 5 s, or up to 30 s with a slow store, and exits.

    While the nodes or the store cannot be reached, it warns and keeps trying. With --once it fails after 30 s of that.
    Without --new-base, --once also fails if the archive has a fork, or another bank has replaced this one.

    A folder that has an archive takes writes only while a process ships there. So --once with --data gives a folder its
    first archive only with --new-base. For a single copy, use `snapshot save`.

    --new-base repairs an archive whose check fails, even while another shipper runs. It reads every history file, and
    replaces the damaged ones. It also replaces the archive's marker object, BANK, if that is damaged.

    S3 needs the extra `s3`. Keys, region and endpoint come from the environment and your AWS profiles.
    """
    from bankd.backup.shipping import ShippingRun  # It loads trio.
    from bankd.shipper.core import check_interval

    try:
        check_interval("--interval", interval)
    except ValueError as error:
        raise usage(str(error), "correct it") from None
    printer = context.printer
    folder = context.options.data
    if once and not new_base and folder is not None:
        _refuse_first_archive(Path(folder))

    def connect() -> SyncBankClient:
        bank = context.make_client(SyncBankClient)
        # If the command is interrupted from here on, its error includes this text.
        context.reached = Reached("the archive may lack the newest writes", "run the command again")
        return bank

    def report(stage: str, done: int, total: int) -> None:
        progress.report(stage, done, total)
        if done == total:
            progress.hide()

    with printer.progress() as progress:
        shipping = ShippingRun(
            once=once,
            new_base=new_base,
            interval_s=interval,
            folder=None if folder is None else Path(folder).absolute(),
            backup_wait=not context.options.no_backup_wait,
            metrics=metrics,
            has_time=partial(context.has_time, 0),
            # Machine-readable output buffers warnings until the command ends. A service must print them at once.
            warn=printer.warn if once else partial(printer.warn_now, fields={}),
            inform=printer.note,
            report=report,
            end_writes=context.end_writes,
        )
        try:
            shipped = shipping.ship(connect, archive)
        except TimeoutError:
            raise context.out_of_time() from None
    context.conclude(_result(context, shipped))
    return Exit.OK


@backup.command(
    "list",
    examples=("backup list s3://acme/bank", "backup list /mnt/backup/bank -o json"),
    timeout_s=None,
    ignores=REMOTE,
)
@ARCHIVE
def list_backup(context: CommandContext, *, archive: str) -> Exit:
    """Show the times that can be restored.

    A timeline is one history of the bank without a gap. Needs no cluster.
    """
    contents = Archive(archive).list()
    for warning in contents.warnings:
        context.printer.warn(warning)
    rows = list(map(_row, contents.timelines))
    context.printer.listing(Listing("timelines", TIMELINE, rows, line=_lines))
    return Exit.OK


@backup.command(
    "check",
    examples=("backup check s3://acme/bank --max-age 2m", "backup check s3://acme/bank --replay"),
    timeout_s=None,
    ignores=REMOTE,
)
@ARCHIVE
@option(
    "--max-age",
    metavar="TIME",
    type=parse_long_duration,
    help="fail if writes of this age may be missing; an idle shipper reports every 30s",
)
@option("--replay", is_flag=True, help="rehearse a restore of everything")
def check_backup(context: CommandContext, *, archive: str, max_age: float | None, replay: bool) -> Exit:
    """Check that an archive is intact and recent.

    Checks both ends of each timeline, and that there is only one history. Every object needed to restore the newest
    moment must exist, and must not be in cold storage. --replay reads every object, replays the whole log, and compares
    the digests. It needs as much memory as a node, and room for the bank in TMPDIR.

    The exit code is 8 if the archive is damaged or too old, or has several histories.
    """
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


@backup.command(
    "prune",
    examples=("backup prune s3://acme/bank --keep 30d", "backup prune s3://acme/bank --drop 3"),
    timeout_s=None,
    ignores=REMOTE,
)
@ARCHIVE
@option(
    "--keep", metavar="TIME", type=parse_long_duration, help="how far back a restore must remain possible, such as 30d"
)
@option("--drop", metavar="NUMBER", type=parse_count, help="delete this whole timeline instead")
@option("--dry-run", is_flag=True, help="show what would be deleted, and change nothing")
@write_flags.YES.but(help="with --drop: do not ask for confirmation")
def prune_backup(
    context: CommandContext, *, archive: str, keep: float | None, drop: int | None, dry_run: bool, yes: bool
) -> Exit:
    """Delete data that is only needed to restore old moments.

    Keeps what is needed to restore any moment within the --keep period, counted back from the newest entry. No transfer
    is lost: each later moment has the whole history. The command may run at the same time as `backup run`, and may be
    interrupted. If the archive has several histories, they all stay until `backup keep` names the right one.
    """
    if (keep is None) == (drop is None):
        raise usage("prune needs either a time to keep or a timeline to drop", "give --keep 30d, or --drop NUMBER")
    if yes and drop is None:
        context.printer.warn("--yes is ignored: only --drop asks for confirmation")

    def report(stage: str, done: int, total: int) -> None:
        # If the command is interrupted from now on, its error includes these two texts.
        context.reached = Reached("some objects may be deleted, and none that must stay", "run the command again")
        progress.report(stage, done, total)

    def confirm(description: str) -> None:
        ask_user(context, f"{description}.", "This deletes it, with all writes that only it has.", answer=str(drop))

    opened = Archive(archive, report=report)
    with context.printer.progress() as progress, _as_usage():
        if drop is None:
            assert keep is not None, "one of the two flags is given"
            pruned = opened.prune(keep=to_timedelta(keep), dry_run=dry_run)
        else:
            pruned = opened.drop(drop, dry_run=dry_run, confirm=None if yes or dry_run else confirm)
    for warning in pruned.warnings:
        context.printer.warn(warning)
    bases, log_objects = pruned.bases, pruned.log_objects
    row: Row = {"archive": opened.location, "bases": bases, "log_objects": log_objects, "dry_run": dry_run}
    summary = f"{'would delete' if dry_run else 'deleted'} {bases} bases and {log_objects} log objects"
    context.conclude(Record(PRUNED, row, f"{opened.location}  {summary}"))
    return Exit.OK


@backup.command(
    "keep",
    examples=("backup keep s3://acme/bank --data my-bank", "backup keep /mnt/backup/bank 2"),
    timeout_s=None,
    ignores=tuple(flag for flag in REMOTE if flag not in ("--data", "--timeout")),
)
@ARCHIVE
@argument(
    "timeline",
    metavar="NUMBER",
    type=parse_count,
    required=False,
    help="the timeline of the right bank, unless --data names its folder",
)
def keep_backup(context: CommandContext, *, archive: str, timeline: int | None) -> Exit:
    """Choose which of several histories is the right one.

    Ends a fork, or lets a folder take writes again after BANK_REPLACED. Name the right bank with --data, which also
    shows the newest writes that it lacks. Or give the NUMBER of its timeline: `backup list` shows the host and the
    folder of each.

    With --data, the folder also waits for this archive from then on, as it must after a move of the archive. To change
    the archive, stop the bank first. If another bank has replaced the folder in its present archive, keep it there
    first. The folder then refuses the former archive as backup=, until you keep it there again.

    All other timelines are marked as replaced. Their folders no longer open with this archive, and those that are open
    stop taking writes within about 30 s. A cluster only warns, so stop it yourself.

    Nothing is deleted, so you can still keep another timeline, until a prune deletes the replaced ones by their age.
    """
    opened = Archive(archive, warn=context.printer.warn)
    with _as_usage():
        if timeline is None:
            timeline = _keep_folder(context, opened)
        else:
            opened.keep(timeline)
    text = f"{opened.location}  timeline {timeline} is the bank; all others are replaced, and nothing was deleted"
    context.conclude(Record(KEPT, {"archive": opened.location, "timeline": timeline}, text))
    return Exit.OK


@backup.command(
    "extract",
    examples=(
        "backup extract s3://acme/bank bank.snap",
        "backup extract s3://acme/bank before.snap --until 2027-01-05T14:01:00Z",
    ),
    timeout_s=None,
    ignores=REMOTE,
)
@ARCHIVE
@argument("file", help="the backup to write")
@option("--until", metavar="TIME", type=parse_moment, help="leave out the writes after this time")
@read_flags.TIMEZONE.but(help="time zone of --until instead of UTC, such as Europe/Zurich")
@option("--index", metavar="INDEX", type=parse_count, help="leave out the writes after this log index")
@option("--timeline", metavar="NUMBER", type=parse_count, help="the history to take, if there are several")
@option("--force", is_flag=True, help="replace FILE")
def extract_backup(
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
    """Write a backup file of the bank at a point in time.

    Replays the archive up to a moment, compares the digests, and writes a backup as `snapshot save` does. Without
    --until and --index that is the last moment. A moment that the archive lacks is refused, and never rounded. It needs
    as much memory as a node, and room for the bank in TMPDIR.

    The file is for a cluster of several nodes. Restore a single node with `bankd restore ARCHIVE CONFIG` instead, so
    that it waits for the archive.
    """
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
    lines = written, f"reached  {extracted}", f"digest   {row['digest']}", *_restore_steps(archive, moment, file)
    context.conclude(Record(EXTRACTED, row, "\n".join(lines)))
    return Exit.OK


def _restore_steps(archive: str, moment: Target, file: str) -> list[str]:
    """Return how to restore this moment. A single node needs the archive itself, because the file does not name it."""
    until = None if moment.until_ns is None else rfc3339(moment.until_ns)
    values = {"--until": until, "--index": moment.index, "--timeline": moment.timeline}
    flags = "".join(f" {flag} {value}" for flag, value in values.items() if value is not None)
    return [
        f"next     for a cluster of several nodes, run `bankd restore {shell_word(file)} CONFIG` on each",
        "         a single node waits for the archive if you restore it from there, and not from this file:",
        f"         `bankd restore {shell_word(archive)} CONFIG{flags}`",
    ]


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


def to_timedelta(seconds: float) -> timedelta:
    """Convert seconds to a positive timedelta. Clamping is harmless for a time limit that is so long or so short."""
    if seconds >= timedelta.max.total_seconds():
        return timedelta.max
    return max(timedelta(seconds=seconds), timedelta.resolution)


def _keep_folder(context: CommandContext, archive: Archive) -> int:
    """Keep the timeline of the embedded bank that --data names, and return the timeline's number."""
    if context.options.data is None:
        raise usage("keep needs the right bank", "give --data FOLDER, or the NUMBER of its timeline")
    context.reached = Reached("the folder may not be kept yet", "run the command again")
    try:
        return archive.keep_folder(os.path.abspath(context.options.data), timeout_s=context.left_s())
    except TimeoutError:
        raise context.out_of_time() from None


@contextmanager
def _as_usage() -> Iterator[None]:
    """Turn the library's ValueError, which has its own advice, into a usage error."""
    try:
        yield
    except ValueError as error:
        raise usage(str(error), hint="") from None


def _refuse_first_archive(folder: Path) -> None:
    """Refuse a single run for a bank without an archive. Its programs would wait for a shipper that has exited."""
    from bankd.backup.shipping import is_bank_without_archive

    if is_bank_without_archive(folder):
        raise usage(
            f"--once would give {folder} its first archive, and the bank would then take no writes while no process "
            "ships there",
            "for a single copy, use `bankctl snapshot save`; for a backup, run this without --once, or give the "
            "program backup=; to begin the archive anyway, add --new-base",
        )


def _result(context: CommandContext, shipped: "Shipped") -> Record:
    location = shipped.location
    counters = shipped.counters
    end = shipped.end  # the last log entry in the archive, or None if there was nothing to back up
    row: Row = {
        "archive": location,
        "index": None if end is None else end.index,
        "time": None if end is None else end.time_ns,
        "log_objects": counters.log_objects,
        "bases": counters.bases,
        "size_bytes": counters.stored_bytes,
    }
    if end is None:
        context.printer.warn("the bank has no account, so there is no backup yet")
        return Record(SHIPPED, row, f"{location}  nothing to ship")
    state = "stored beside another history" if shipped.has_conflict else "complete"
    reach = f"{state} up to {to_the_millisecond(end.time_ns)}  index {end.index}"
    return Record(SHIPPED, row, f"{location}  {reach}  {byte_size(counters.stored_bytes)} added")
