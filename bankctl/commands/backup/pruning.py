"""`backup prune`: carry out what bankd/storage/archive/pruning.py plans. No other command deletes from an archive."""

import time
from collections.abc import Sequence
from contextlib import closing
from typing import Final

from bankctl.errors import Reached, usage
from bankctl.printing.columns import INT, TEXT, YES_NO, Column, Row
from bankctl.printing.output import Record
from bankctl.session.command_context import CommandContext
from bankctl.session.confirmation import ask_user
from bankd.errors import ArchiveDamaged, Exit
from bankd.storage.archive import objects
from bankd.storage.archive.catalog import Catalog
from bankd.storage.archive.check import require_sound_base
from bankd.storage.archive.fetching import side_by_side
from bankd.storage.archive.location import open_catalog
from bankd.storage.archive.pruning import Deletion, plan_drop, plan_prune
from bankd.storage.archive.timelines import Timeline, forks
from bankd.storage.replica.jobs import run_blocking

PRUNED: Final = (Column("archive", TEXT), Column("bases", INT), Column("log_objects", INT), Column("dry_run", YES_NO))


def prune(
    context: CommandContext, *, archive: str, keep: float | None, drop: int | None, dry_run: bool, yes: bool
) -> Exit:
    if (keep is None) == (drop is None):
        raise usage("prune needs either a time to keep or a timeline to drop", "give --keep 30d, or --drop NUMBER")
    if yes and drop is None:
        context.printer.warn("--yes is ignored: only --drop asks for confirmation")
    with open_catalog(archive) as catalog:
        timelines, _ = run_blocking(catalog.survey())
        try:
            if keep is not None:
                deletions = _plan_keeping(context, catalog, timelines, keep)
            else:
                deletions = [_plan_dropping(context, catalog, _droppable(timelines, drop), asks=not (yes or dry_run))]
            for deletion in deletions:
                _require_other_base(catalog, timelines, deletion)
        except ArchiveDamaged as damage:
            raise ArchiveDamaged(f"{damage}; nothing was deleted (see bankctl backup check --replay)") from damage
        if not dry_run:
            context.reached = Reached("some objects may be deleted, and none that must stay", "run the command again")
            for deletion in deletions:
                _delete(context, catalog, deletion)
    bases, log_objects = sum(len(one.bases) for one in deletions), sum(len(one.log_objects) for one in deletions)
    row: Row = {"archive": catalog.store.location, "bases": bases, "log_objects": log_objects, "dry_run": dry_run}
    done = f"{'would delete' if dry_run else 'deleted'} {bases} bases and {log_objects} log objects"
    context.conclude(Record(PRUNED, row, f"{catalog.store.location}  {done}"))
    return Exit.OK


def _plan_keeping(
    context: CommandContext, catalog: Catalog, timelines: Sequence[Timeline], keep_s: float
) -> list[Deletion]:
    if forked := forks(timelines):
        numbers = ", ".join(str(one.number) for one in forked)
        context.printer.warn(
            f"the timelines {numbers} are different histories, and stay until you --drop the wrong ones"
        )
    return run_blocking(plan_prune(catalog, timelines, int(keep_s * 1e9), time.time_ns()))


def _plan_dropping(context: CommandContext, catalog: Catalog, timeline: Timeline, *, asks: bool) -> Deletion:
    if asks:
        ask_user(
            context, f"{timeline}.", "This deletes it, with all writes that only it has.", answer=str(timeline.number)
        )
    deletion = run_blocking(plan_drop(catalog, timeline))
    now = run_blocking(catalog.timeline(timeline.number))
    if (now.end.index, now.bases) != (timeline.end.index, timeline.bases):
        raise usage(f"timeline {timeline.number} has grown meanwhile, so nothing was deleted", "stop its bank first")
    return deletion


def _require_other_base(catalog: Catalog, timelines: Sequence[Timeline], deletion: Deletion) -> None:
    """Raise ArchiveDamaged if the base that stays is damaged. The others may then be the only way to a restore."""
    if not deletion.bases:
        return
    if deletion.kept_base is not None:
        require_sound_base(catalog, deletion.timeline, deletion.kept_base, deletion)
    else:
        newest = [one for one in timelines if one.bases and one.number != deletion.timeline][-1]
        require_sound_base(catalog, newest.number, newest.bases[-1], deletion)


def _droppable(timelines: Sequence[Timeline], number: int | None) -> Timeline:
    timeline = next((one for one in timelines if one.number == number), None)
    if timeline is None:
        raise usage(f"the archive has no timeline {number}", "see bankctl backup list")
    if timeline.counts and not any(one.start is not None for one in timelines if one is not timeline):
        raise usage(f"timeline {number} is the only backup in this archive", "nothing was deleted")
    return timeline


def _delete(context: CommandContext, catalog: Catalog, deletion: Deletion) -> None:
    with context.printer.progress(len(deletion.first_names) + len(deletion.log_objects)) as progress:
        for name in deletion.first_names:
            catalog.store.delete(name)
            progress.advance(1, "deleted")
        names = (objects.log_name(deletion.timeline, first) for first in deletion.log_objects)
        with closing(side_by_side(catalog.store.delete, names)) as deleted:
            for _ in deleted:
                progress.advance(1, "deleted")
