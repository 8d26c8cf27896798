"""Let a command read the folder of --data while no process ships it to its archive.

Such a folder may show a write that the archive lacks, or another copy of the bank may have taken over. A person who
looks into it still gets an answer, with a warning. A command that writes is refused.
"""

from pathlib import Path
from typing import Final

import attrs

from bankctl.parsing.invocation import Invocation
from bankctl.printing.output import Printer
from bankd.types import Stale

# These commands write without --tx-id and --dry-run, or read the log and the files, which never waits for the archive.
# A webhook must not send a write that the archive lacks.
_OTHER_GROUPS: Final = ("backup", "bench", "snapshot", "webhook")
_CLUSTER_CHANGES: Final = ("cluster promote", "cluster transfer-leader")  # They have neither flag, and read no account.


def never_waits(invocation: Invocation) -> bool:
    """Return whether the command needs no answer that waits for the archive, even if a process ships the folder."""
    is_stale_read = isinstance(invocation.values.get("read"), Stale) and _only_reads(invocation)
    return is_stale_read or invocation.command.path[0] == "snapshot"


def must_read_stale(invocation: Invocation) -> bool:
    """Return whether the command only reads, and no process ships its folder."""
    options = invocation.options
    if options.data is None or options.no_backup_wait or not _only_reads(invocation):
        return False
    if "--read" in invocation.given and not isinstance(invocation.values["read"], Stale):  # The user insists.
        return False
    from bankd.embedded.backup_locks import lacks_shipper

    return lacks_shipper(Path(options.data))


def _only_reads(invocation: Invocation) -> bool:
    command, values = invocation.command, invocation.values
    if "--data" in command.ignores or values.get("backup") or command.path[0] in _OTHER_GROUPS:
        return False
    if command.typed in _CLUSTER_CHANGES:
        return False
    takes_id = any(flag.name == "tx_id" for flag in command.flags)
    return bool(values.get("dry_run", not takes_id))


def as_stale_read(invocation: Invocation, printer: Printer) -> Invocation:
    """Give the command --read stale if it has that flag, and warn unless the user has asked for stale reads."""
    values = invocation.values
    if isinstance(values.get("read"), Stale):
        return invocation
    warning = f"this is a stale read, because {_why_stale(str(invocation.options.data))}"
    if invocation.command.path == ("watch",):  # It may never end.
        printer.warn_now(warning, {})
    else:
        printer.warn(warning)
    return attrs.evolve(invocation, values={**values, "read": Stale()} if "read" in values else values)


def _why_stale(folder: str) -> str:
    from bankd.embedded.backup_locks import why_replaced

    if (why := why_replaced(Path(folder))) is not None:
        return f"another bank has replaced {folder}: {why}"
    return (
        f"no process ships {folder} to its archive: the folder may be out of date, or show writes that the archive "
        "lacks"
    )
