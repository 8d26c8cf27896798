"""`bankd begin`: bootstrap a new cluster whose nodes wait for an operator (server/node/start_note.py).

The command creates the file BEGIN in the data directory of one waiting node, and that node decides whether it is safe
to bootstrap (server/node/waiting.py). So no network request can create a bank, and the command needs no token, only
write access to that directory. The node deletes the file each time it checks, so a killed command leaves no permission
behind.

Two other files in the data directory show the node's progress. LOCK exists once a node has started there, and META once
that node belongs to a cluster.
"""

import os
import time
from pathlib import Path
from typing import ClassVar, Final

from bankd.base.config import Config
from bankd.base.terminal.output import show_outcome, tell
from bankd.client import SyncBankClient
from bankd.errors import BankError, Exit, NodeError, UsageError
from bankd.recovery.recover import ca_of
from bankd.server.node.start_note import SUFFIX, note_data, why_begin_is_needed
from bankd.storage.archive.fetching import run_requests
from bankd.storage.archive.location import open_catalog
from bankd.storage.files.file_names import BEGIN, LOCK, META
from bankd.types import Reason

PATIENCE_S: Final = 15.0  # the overall timeout, which leaves time for nodes that are just starting
STATUS_TIMEOUT_S: Final = 1.0
POLL_INTERVAL_S: Final = 0.1


class NotBegun(NodeError):
    """The node has not begun a bank. The message says what it waits for."""

    reason = Reason("NOT_BEGUN")
    exit_code: ClassVar[Exit] = Exit.UNAVAILABLE


class NotNoted(NodeError):
    """The note that a node has data cannot be written beside its configuration."""

    reason = Reason("NOT_NOTED")


def describe_first_start(config: Config, config_file: Path) -> str:
    """Return what `bankd check` adds about a node that would wait for `bankd begin`, or ""."""
    is_empty = not os.path.exists(Path(config.node.data_dir) / META)
    if not is_empty or config.node.id not in config.cluster.bootstrap:
        return ""
    why = why_begin_is_needed(config, config_file)
    if not why and not os.access(config_file.parent, os.W_OK):
        why = "this user cannot write a note beside its configuration"
    return why and f"; the node begins no bank without `bankd begin`, because {why}"


def run(config: Config, config_file: Path) -> int:
    """Tell the node to begin, and wait until it has data.

    Raises:
      UsageError: the node is not in cluster.bootstrap.
      NotBegun: the node does not run or uses another directory, the bank exists on a node or in its archive, or
        another node does not answer.
      NotNoted: the node has data already, and needs a note that cannot be written.
    """
    name = config.node.id
    path = Path(config.node.data_dir)
    if name not in config.cluster.bootstrap:
        raise UsageError(f"{name} is not in cluster.bootstrap (run this command beside a node that is)")
    if (path / META).exists():
        show_outcome(f"{name} has data already. {_note_existing_data(config, config_file)}")
        return Exit.OK
    if config.cluster.backed_up:
        _require_no_archived_bank(config.cluster.backed_up)
    try:
        last_error = _request_bootstrap(config, path)
    finally:
        (path / BEGIN).unlink(missing_ok=True)
    if not (path / LOCK).exists():
        raise NotBegun(f"no node runs with the data directory {path} (start {name}, and use its configuration)")
    if not (path / META).exists():
        if last_error is None:  # A waiting node refuses every request, so the node that answered has data elsewhere.
            raise NotBegun(
                f"the node at {config.listen.advertise} already belongs to a cluster, but {path} has no data "
                f"(use the configuration that {name} runs with, and check node.data_dir and listen.advertise)"
            )
        raise NotBegun(str(last_error))
    # The node itself may lack the permission, as under systemd. The bank has begun, so a failure is only a warning.
    if (error := note_data(config, config_file)) is not None and not why_begin_is_needed(config, config_file):
        tell(f"warning: {_describe_missing_note(name, error)}\n")
    show_outcome(f"{name} is in cluster {config.cluster.name} now\nnext: bankctl cluster health --wait")
    return Exit.OK


def _require_no_archived_bank(location: str) -> None:
    """Raise NotBegun if the archive holds a bank, whose nodes may have lost all their disks.

    An archive that cannot be read passes, because nodes seldom have its keys.
    """
    try:
        with open_catalog(location) as catalog:
            archived = run_requests(catalog.bank())
    except NodeError:
        return
    if archived is not None:
        raise NotBegun(
            f"{location} holds the backup of a bank, and a new, empty bank could make its payments again (to get that "
            "bank back, see docs/operate/restore.md; for a new bank, name another archive in cluster.backed_up)"
        )


def _note_existing_data(config: Config, config_file: Path) -> str:
    """Write the note of a node that has data, and return a sentence that says what has changed."""
    before = _notes_beside(config_file)
    error = note_data(config, config_file)
    if error is not None and not why_begin_is_needed(config, config_file):
        raise NotNoted(_describe_missing_note(config.node.id, error))
    written = sorted(_notes_beside(config_file) - before)
    outcome = f"That is now noted in {' and '.join(map(str, written))}." if written else "Nothing was changed."
    if error is not None:  # A read-only configuration is usual, as on Kubernetes.
        why = why_begin_is_needed(config, config_file)
        tell(f"a note cannot be written ({error.strerror}), but an empty node waits anyway, because {why}\n")
    return outcome


def _notes_beside(config_file: Path) -> set[Path]:
    """Return the notes beside a configuration file, and beside its target if it is a symbolic link."""
    folders = [config_file.parent.resolve(), config_file.resolve().parent]
    return {note for folder in folders for note in folder.glob(f"*{SUFFIX}")}


def _describe_missing_note(name: str, error: OSError) -> str:
    return (
        f"{name} has data, but the file that notes this cannot be written beside its configuration: {error.strerror}. "
        "Without it, the node could begin a second bank if it loses its data (run this command as a user who may write "
        "there, such as root, or set cluster.manual_begin)"
    )


def _request_bootstrap(config: Config, path: Path) -> BankError | None:
    """Keep recreating BEGIN until the node has data, or PATIENCE_S has passed. Return the node's last error.

    The status request only fetches the error that says why the node still waits. No such error ends the loop: a node
    that reports an existing bank may be about to join a cluster that a concurrent `bankd begin` has just bootstrapped.
    """
    give_up_at = time.monotonic() + PATIENCE_S
    last_error: BankError | None = None
    with SyncBankClient([config.listen.advertise], cluster=config.cluster.name, ca=ca_of(config)) as client:
        while not (path / META).exists() and time.monotonic() < give_up_at:
            if (path / LOCK).exists():
                (path / BEGIN).touch()
            time.sleep(POLL_INTERVAL_S)
            try:
                client.cluster.node_status(config.listen.advertise, timeout_s=STATUS_TIMEOUT_S)
            except BankError as error:
                last_error = error
    return last_error
