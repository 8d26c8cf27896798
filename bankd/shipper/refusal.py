"""Turn a verdict into an error for the operator, and into the note (`Replacement`) that blocks a folder's writes.

Suppose a bank was restored on a new host, and has accepted payments there. If someone opens the old *folder* (the data
directory of an embedded bank), it lacks those payments, and must be refused. This module words such refusals, and
decides when a folder's note is lifted.

The *verdict* says whether a bank is up to date with its backup archive (verdict.py). A *timeline* is one gapless
history in the archive, and a *head* is a timeline that no other supersedes. An operator picks one of several heads with
`bankctl backup keep`, and `marks.choice` records the last such choice.

The operator may act on an error minutes later, when either copy of the bank may have accepted more payments. So no
advice assumes that a copy has stayed idle.
"""

from typing import Final

import attrs

from bankd.base.text.shell import shell_word
from bankd.base.text.times import rfc3339
from bankd.errors import BankReplaced, NodeError
from bankd.shipper.comparison import ArchiveComparison
from bankd.shipper.verdict import Verdict
from bankd.storage.archive.timelines import KEEP, Timeline, fork_error, newest_time_ns
from bankd.storage.files.file_names import REPLACED
from bankd.storage.files.replaced_note import Replacement

_RESTORE_AGAIN: Final = "stop it, restore into a new folder, and send there what only this folder has paid"


def refusal_at_opening(comparison: ArchiveComparison) -> Replacement | None:
    """Return why the folder must not open, or None if it may."""
    if comparison.may_open:
        return None
    # `successor` is the head of a bank that was restored from this one, and has taken over.
    return refusal_while_running(comparison) or _superseded_by(comparison.successor or comparison.heads[-1], comparison)


def refusal_while_running(comparison: ArchiveComparison) -> Replacement | None:
    """Return why a running bank must stop accepting writes, or None.

    Only an operator's `keep` stops a running bank. Otherwise a restore drill could halt production.
    """
    if comparison.verdict is not Verdict.REPLACED:
        return None
    choice = comparison.marks.choice
    site = next((timeline.site for timeline in comparison.timelines if timeline.number == choice.kept), None)
    kept = f"timeline {choice.kept} from {site or 'an unknown host'}"
    return _note(comparison, choice.kept, f"{kept} was kept in its place at {rfc3339(choice.time_ns)}")


def conflict_of(comparison: ArchiveComparison) -> NodeError | None:
    """Return the error for `bank.backup.wait` if a restore might yield another history, however much is shipped."""
    if (replacement := refusal_while_running(comparison)) is not None:
        return error_of(replacement, comparison)
    if comparison.verdict is Verdict.OUTDATED and comparison.is_dormant:  # an idle copy, which uploads nothing
        return error_of(_superseded_by(comparison.heads[-1], comparison), comparison)
    if comparison.is_forked:
        return fork_error(comparison.heads_after, f"{KEEP}; {comparison.decision}")
    return None


def error_of(replacement: Replacement, comparison: ArchiveComparison) -> BankReplaced:
    if not comparison.folder:  # The bank is a server, and not embedded.
        # The error tells the operator which timeline to `keep`. It must not name one that a copy has continued, because
        # that would keep the copy instead of this bank.
        own = comparison.own_or_former if comparison.verdict is Verdict.REPLACED else comparison.own
        return replacement.error_of_server(None if own is None else own.number)
    if comparison.may_open:  # The archive would let the folder open, but an earlier note still blocks it.
        replacement = attrs.evolve(replacement, why=f"its file {REPLACED} says that {replacement.why}")
    return replacement.error_of_folder(comparison.folder)


def loss_of(head: Timeline, comparison: ArchiveComparison) -> str:
    """Say which writes of a head a bank gives up, because it was restored from an older file."""
    since = "that state" if comparison.restored_point is None else rfc3339(comparison.restored_point.time_ns)
    return (
        f"this bank was restored to an older state, and gives up the writes of timeline {head.number} after {since}, "
        f"up to {rfc3339(head.end.time_ns)} (to read them, run `bankd restore {shell_word(comparison.archive)} "
        f"given-up --timeline {head.number}`; send real payments again with their ids)"
    )


def is_lifted(note: Replacement, comparison: ArchiveComparison) -> bool:
    """Return whether a folder's refusal note is obsolete. An empty archive, or an older copy, never lifts a note."""
    if not comparison.may_open:
        return False
    choice = comparison.marks.choice
    has_person_decided = choice.time_ns > note.as_of_ns or note.timeline in choice.dropped
    return has_person_decided or _has_caught_up(note, comparison)


def _has_caught_up(note: Replacement, comparison: ArchiveComparison) -> bool:
    """Return whether the folder now has the other bank's writes, because that bank's files were copied over it.

    Such a copy does not delete the refusal note. But it brings along `left_at`, where that bank's shipper stopped.
    """
    if note.archive != comparison.archive or comparison.left_at is None or not comparison.heads:
        return False
    if comparison.left_at.timeline < note.timeline or newest_time_ns(comparison.timelines) < note.as_of_ns:
        return False
    return any(comparison.is_proven(head) and comparison.has_all(head) for head in comparison.heads)


def _superseded_by(other: Timeline, comparison: ArchiveComparison) -> Replacement:
    """Return the refusal note for a bank whose history has continued elsewhere, in the timeline `other`."""
    where = f"bank on {other.site or 'an unknown host'}"
    extent = f"timeline {other.number}, up to {rfc3339(other.end.time_ns)}"
    if other.origin is not None and comparison.is_later_restore(other):
        began = f"began timeline {other.number} at {rfc3339(other.origin.start.seen_ns)}"
        return _note(comparison, other.number, f"a restored {where} {began}")
    has_never_shipped = comparison.left_at is None
    # A rewind is a restore to an earlier moment. Until it has shipped, a `keep` or another restore overrules it.
    if comparison.is_overruled_rewind or (comparison.has_keep_since_restore and has_never_shipped):
        why = f"the {where} was kept or has taken over since this folder was restored, in {extent}"
        return _note(comparison, other.number, why)
    if comparison.restore_note is not None and has_never_shipped:
        why = f"the {where} has written since this folder was restored, in {extent}"
        return attrs.evolve(_note(comparison, other.number, why), advice=_RESTORE_AGAIN)
    return _note(comparison, other.number, f"the {where} has writes that this folder lacks, in {extent}")


def _note(comparison: ArchiveComparison, timeline: int, why: str) -> Replacement:
    return Replacement(
        f"{why}; {comparison.decision}", comparison.archive, timeline, newest_time_ns(comparison.timelines)
    )
