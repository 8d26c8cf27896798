"""Word the refusals of a node that waits for its backup (backup_gate.py)."""

from typing import Final

import attrs

from bankd.base.text.shell import shell_word
from bankd.core.replica import refusals
from bankd.errors import BackupBehind, Code, NoBackup, Refusal
from bankd.values.backup_tickets import BACKUP_CAUSE_KEY

MODE: Final = "this bank answers only with what its backup has"
_READ_ANYWAY: Final = "; to read anyway, use read=Stale(), or --read stale in bankctl"
TWO_ARCHIVES: Final = Refusal(
    Code.UNAVAILABLE,
    BackupBehind.reason,
    "two shippers write to different archives that both have the name in cluster.backed_up, as on two endpoints or "
    "machines, so it is not known which one a restore would read (stop the shipper of the second copy, and give that "
    "archive another name)",
    retryable=True,
)


def _run_shipper(archive: str | None) -> str:
    command = f"bankctl --data FOLDER backup run {shell_word(archive) if archive else 'ARCHIVE'}"
    return f"run `{command}` beside it, without --data if it is a server"


def missing_shipper(archive: str | None) -> Refusal:
    message = (
        f"{MODE}, and no process ships it to its archive (if this is the real bank, open it with backup=, or "
        f"{_run_shipper(archive)}; if it is a copy, or you accept that a lost disk loses acknowledged writes, pass "
        f"backup_wait=False or --no-backup-wait{_READ_ANYWAY})"
    )
    return Refusal(Code.UNAVAILABLE, NoBackup.reason, message)


def other_shipper(archive: str | None) -> Refusal:
    awaited = archive or "the archive that it was last opened with, or restored from"
    message = (
        f"{MODE}, and only a shipper of another archive is running (the bank waits for {awaited}, so "
        f"{_run_shipper(archive)}; to wait for the other archive instead, stop the bank, run "
        "`bankctl --data FOLDER backup keep ARCHIVE` with that one, correct cluster.backed_up if it is set, and start "
        "the bank again)"
    )
    return Refusal(Code.UNAVAILABLE, NoBackup.reason, message)


def for_write(refusal: Refusal) -> Refusal:
    return attrs.evolve(refusal, message=refusal.message.replace(_READ_ANYWAY, ""))


def _cause(refusal: Refusal) -> str:
    return f"{refusal.reason}: {refusal.message.removeprefix(f'{refusal.reason}: ')}"


def not_written(refusal: Refusal) -> Refusal:
    message = f"{refusal.message}; this attempt wrote nothing, but an earlier one with the same id may have"
    return attrs.evolve(refusal, message=message, metadata={BACKUP_CAUSE_KEY: _cause(refusal)})


def outcome_unknown(refusal: Refusal) -> Refusal:
    """Return the answer to a write that is in this bank's log, and may or may not reach the archive."""
    unknown = refusals.outcome_unknown(None)
    cause = _cause(for_write(refusal))
    return attrs.evolve(unknown, message=f"{unknown.message}; {cause}", metadata={BACKUP_CAUSE_KEY: cause})
