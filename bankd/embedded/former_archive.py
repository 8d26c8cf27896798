"""Ask a folder's archive before the folder leaves it for another, by `backup=`, `backup keep` or a server's setting.

Suppose that a bank was restored from the main archive, and has paid. A spare archive knows nothing of that, so it would
let the old folder pay the same money again.
"""

import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from threading import Thread
from typing import Final

import attrs

from bankd.base.text.shell import shell_word
from bankd.client.sync import SyncBankClient
from bankd.core.ledger.queries import NO_ENTRIES
from bankd.errors import ArchiveDamaged, ArchiveUnreachable, ArchiveUnusable, BankReplaced
from bankd.shipper.comparison import ArchiveComparison
from bankd.shipper.evidence import compare
from bankd.shipper.folder_notes import FolderNotes
from bankd.shipper.moves import has_beginning, is_moved_archive
from bankd.shipper.nodes import Nodes
from bankd.shipper.notes import Position
from bankd.shipper.ownership import Holder, holder_of
from bankd.shipper.refusal import commands_to_change, error_of, refusal_at_opening
from bankd.storage.archive.fetching import run_requests
from bankd.storage.archive.location import open_catalog
from bankd.storage.files import awaited_archive
from bankd.storage.files.replaced_note import read_replacement
from bankd.storage.files.shipper_files import lock_name, note_served, read_served

# How long an archive gets for each question. The outage of the former one may be the very reason for choosing another.
FORMER_S: Final = 10.0


def require_not_left(folder: Path, location: str) -> None:
    """Raise ArchiveUnusable if `backup keep` has made the folder leave this archive, unless its own has moved there.

    Otherwise a job with an outdated `backup=` would pay into an archive that a restore no longer reads.
    """
    if not awaited_archive.has_left(folder, location):
        return
    awaited = awaited_archive.location_of(folder)
    if awaited is None or not _has_only_moved(folder, awaited, location):
        raise ArchiveUnusable(
            f"backup= names {location}, but `backup keep` has changed the archive of {folder} to "
            f"{awaited or 'another one'}, so a restore from there would lack this program's writes (correct backup=; "
            f"to go back, stop the bank, and run `bankctl --data {shell_word(folder)} backup keep "
            f"{shell_word(location)}`)"
        )


def require_may_open_with(folder: Path, location: str, bank: SyncBankClient) -> None:
    """Raise as `ask_former_archives` does, and also raise ArchiveUnusable if one of them cannot be read."""
    if unread := ask_former_archives(folder, location, bank):
        raise ArchiveUnusable(
            f"{folder} was backed up to {' and '.join(unread)}, which cannot be read and may show a bank that has "
            "replaced it (correct backup=, or try again when that archive is back; to leave it, make sure that no bank "
            f"which was restored from there is running, and run {commands_to_change(str(folder), location)})"
        )


def ask_former_archives(folder: Path, location: str, bank: SyncBankClient) -> list[str]:
    """Raise BankReplaced if the folder's main archive is another one, and shows a bank that has replaced the folder.

    That bank never reads the archive at `location`, so it would go on paying beside this one. Return the former
    archives that cannot be read and have not moved to `location`. Raises ArchiveUnusable if a disk is not mounted.
    """
    mains = _main_archives(folder)
    if (note := read_replacement(folder)) is not None and (not mains or unasked_archives(folder, location)):
        mains = [note.archive]
    return [main for main in mains if main != location and not _has_answered(folder, main, location, bank)]


def unasked_archives(folder: Path, location: str) -> list[str]:
    """Return the other archives that may be the folder's main one, if the one at `location` has refused the folder.

    That one then counts as the main one. Otherwise, if two refuse the folder, a `keep` in either would demand a `keep`
    in the other first.
    """
    note, mains = read_replacement(folder), _main_archives(folder)
    is_refused_there = note is not None and note.archive == location
    return [main for main in mains if main != location] if is_refused_there and len(mains) > 1 else []


def require_may_serve_with(folder: Path, location: str) -> None:
    """Raise ArchiveUnusable if `location`, a single node's `cluster.backed_up`, is not its folder's archive.

    A server cannot compare its bank with the former archive before it takes calls, so it leaves that to `backup keep`.
    It only follows a move, and notes that, so that its later starts do not depend on the store.
    """
    others = [main for main in _main_archives(folder) if main != location]
    formers = [other for other in others if not _is_deleted_copy(folder, other, location)]
    for former in formers:
        if not _has_only_moved(folder, former, location):
            raise ArchiveUnusable(
                f"cluster.backed_up names {location}, but {folder} was backed up to {former}, which may show a bank "
                "that has replaced it (correct cluster.backed_up; to change the archive, run "
                f"{commands_to_change(str(folder), location)})"
            )
    if formers:
        _note_move(folder, formers[0], location)


def _has_only_moved(folder: Path, former: str, location: str) -> bool:
    """Return whether the archive at `former` has moved to `location`. A copy is no move while the original is there."""
    return not _ask(partial(_has_archive, former)) and bool(_ask(partial(_has_moved, folder, former, location)))


def _note_move(folder: Path, former: str, location: str) -> None:
    with closing(FolderNotes(location, folder)) as notes:
        notes.note_archive()
        if (left_at := FolderNotes(former, folder).position()) is not None:
            notes.note_position(notes.position() or left_at)
    if (began_ns := read_served(folder / lock_name(former))) is not None:
        note_served(notes.lock_path, began_ns)
    awaited_archive.choose(notes.lock_path)


def _main_archives(folder: Path) -> list[str]:
    """Return the archive that the folder waits for. If a folder of 0.12.0 does not say which that is, return them all.

    An archive that the folder was only restored from does not count. A staging bank is restored from production's
    archive, and must be able to get its own while production pays on.
    """
    return [location for location in awaited_archive.possible_locations(folder) if _has_shipped(folder, location)]


def _has_shipped(folder: Path, location: str) -> bool:
    """Return whether the folder was shipped to this archive, by one of its processes or over the network."""
    return FolderNotes(location, folder).position() is not None or read_served(folder / lock_name(location)) is not None


def _is_deleted_copy(folder: Path, former: str, location: str) -> bool:
    """Return whether `former` was a copy by --once and is deleted, while the folder has kept `location` up."""
    kept_up = [one for one in _main_archives(folder) if FolderNotes(one, folder).run_path.exists()]
    if location not in kept_up or former in kept_up:
        return False
    return _ask(partial(_has_archive, former)) is False and not _ask(FolderNotes(former, folder).missing_mount)


def _has_answered(folder: Path, former: str, location: str, bank: SyncBankClient) -> bool:
    notes = FolderNotes(former, folder)
    answer = _ask(partial(_compare, former, notes, bank))
    if isinstance(answer, ArchiveComparison):
        _require_may_open(answer, notes, bank)
        _require_no_other_owner(answer, notes)
    if answer or _is_deleted_copy(folder, former, location) or _ask(partial(_has_moved, folder, former, location)):
        return True
    if mount := _ask(notes.missing_mount):
        raise ArchiveUnusable(
            f"{folder} was backed up to {former}, which may show a bank that has replaced it, but nothing is mounted "
            f"at {mount} (mount its disk; if that is lost, make sure that no bank which was restored from there is "
            f"running, and run `rm {shell_word(notes.lock_path.with_suffix('.archive'))}`)"
        )
    return False


def _compare(location: str, notes: FolderNotes, bank: SyncBankClient) -> ArchiveComparison | bool:
    """Compare the bank with its archive. Return True if the place has another bank's, and False if it is empty."""
    with open_catalog(location) as catalog, closing(Nodes(bank)) as source:
        archived = run_requests(catalog.bank())
        if archived is None or archived.first_account != source.read_log(NO_ENTRIES).first_account:
            return archived is not None
        comparison = run_requests(compare(source, catalog, notes, None))
    if comparison.left_at is None and (own := comparison.own) is not None:
        # The folder was only served, so no note has its timeline. Without that, a restored bank that has taken over
        # would go unnoticed until its first payment.
        return attrs.evolve(comparison, left_at=Position(own.number, own.end, own.last_object, serial=0, base=0))
    return comparison


def _require_may_open(comparison: ArchiveComparison, notes: FolderNotes, bank: SyncBankClient) -> None:
    """Raise BankReplaced if an opening with this archive would, and note it, so that the folder takes no writes."""
    if (refusal := refusal_at_opening(comparison)) is None:
        return
    if not notes.is_running():  # Otherwise the archive's own shipper decides whether the running bank must stop.
        notes.note_replacement(refusal)
        with closing(Nodes(bank)) as source:
            source.read_log(NO_ENTRIES)  # This makes the node read the note.
    raise error_of(refusal, comparison)


def _require_no_other_owner(comparison: ArchiveComparison, notes: FolderNotes) -> None:
    """Raise BankReplaced while another instance owns the archive. It may pay at any time, even if it has not yet."""
    now_ns, tenure = time.time_ns(), notes.tenure()
    for head in comparison.heads:
        holder = holder_of(head.owner, head.end, is_closed=head.is_closed, now_ns=now_ns, own=tenure)
        if head.owner is not None and holder not in (Holder.NOBODY, Holder.SILENT):
            raise BankReplaced(
                f"the instance on {head.owner.name} owns {comparison.archive}, and would go on paying if "
                f"{notes.site.folder} changed to another archive (stop that instance, or correct backup=)"
            )


def _has_archive(location: str) -> bool:
    with open_catalog(location) as catalog:
        return run_requests(catalog.bank()) is not None


def _has_moved(folder: Path, former: str, location: str) -> bool:
    if (left_at := FolderNotes(former, folder).position()) is None:
        if not (began_ns := read_served(folder / lock_name(former))):
            return False
        with open_catalog(location) as catalog:
            return run_requests(has_beginning(catalog, began_ns))
    is_new_place = FolderNotes(location, folder).position() is None
    is_spare = not is_new_place and awaited_archive.name_of(folder) == lock_name(former)
    with open_catalog(location) as catalog:
        return run_requests(is_moved_archive(catalog, left_at, is_new_place=is_new_place, is_known_spare=is_spare))


def _ask[T](question: Callable[[], T]) -> T | None:
    """Return the answer to a question about an archive, or None if that cannot be read within FORMER_S."""
    with suppress(ArchiveDamaged, ArchiveUnreachable, ArchiveUnusable, TimeoutError):
        return call_until(time.monotonic() + FORMER_S, question)
    return None


def call_until[T](give_up_at: float | None, call: Callable[[], T]) -> T:
    """Run a call that may hang, for example on a lost disk. At the deadline, abandon it and raise TimeoutError."""
    outcome: Future[T] = Future()

    def make_call() -> None:
        try:
            outcome.set_result(call())
        except Exception as error:
            outcome.set_exception(error)

    Thread(target=make_call, name="archive-call", daemon=True).start()
    return outcome.result(None if give_up_at is None else give_up_at - time.monotonic())
