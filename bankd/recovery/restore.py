"""`bankd restore`: let bankd/backup make the data directory of a node, and print the result and the next step."""

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

from bankd.backup.file_check import last_state_of, require_all_writes
from bankd.backup.new_cluster import Check, NewNode, base_index_after, no_check, restore_file
from bankd.backup.restoring import restore_node
from bankd.base.config import Config
from bankd.base.terminal.output import show_outcome, tell
from bankd.base.terminal.terminal import Progress
from bankd.base.text.times import rfc3339
from bankd.base.text.units import counted
from bankd.errors import Exit, UsageError
from bankd.recovery.findings import holds_json
from bankd.storage.archive.location import open_store
from bankd.storage.archive.timelines import Target

_NEEDS_SHIPPER: Final = (
    "backup   it takes writes only while a process ships it to its archive",
    "         if this is the real bank, run `bankctl backup run` beside the server, or open the folder with backup=",
    "         if it is a copy, as in a rehearsal, do neither, because that stops the real bank",
    "         to pay in a copy, or to do without a backup, pass --no-backup-wait or backup_wait=False",
)
# A file does not say which archive its bank had, so a node that waited before its disk was lost no longer does.
_HAS_NO_ARCHIVE: Final = (
    "backup   it has no archive to wait for, so a lost disk loses acknowledged writes",
    "         if this is the real bank, name its archive in cluster.backed_up, or open the folder with backup=",
    "         or restore with `bankd restore ARCHIVE CONFIG` instead, which makes it wait for that archive",
)


def run(file: Path, config: Config, *, as_table: bool) -> int:
    """Restore the backup in a file. Raises as `restore_file` does, and as the functions of backup/file_check.py do."""
    name = str(file)
    check = _comparison_with(config.cluster.backed_up, name)
    with Progress(sys.stderr) as progress:
        node = restore_file(file, config, progress.report, check=check)
    lines = list(_as_text(node, name, config))
    if len(config.cluster.bootstrap) == 1:
        lines += _NEEDS_SHIPPER if config.cluster.backed_up else _HAS_NO_ARCHIVE
    show_outcome("\n".join(lines) if as_table else json.dumps(_as_json(node, name, config)))
    return Exit.OK


def run_from_archive(archive: str, target: Target, config: Config, *, as_table: bool) -> int:
    """Restore a continuous backup to the point in time `target`. Raises as `Archive.restore` and `run` do."""
    if len(config.cluster.bootstrap) > 1:
        raise UsageError(
            "all nodes of a cluster must be restored from the same bytes "
            "(run `bankctl backup extract ARCHIVE bank.snap` once, and restore that file on each node)"
        )
    with closing(open_store(archive)) as store:
        is_own_archive = store.location == config.cluster.backed_up
    check = no_check if is_own_archive else _comparison_with(config.cluster.backed_up, archive)
    with Progress(sys.stderr) as progress:
        reached, node = restore_node(archive, target, config, progress.report, _warn, check)
    for warning in reached.warnings:
        _warn(warning)
    if as_table:
        first, *rest = _as_text(node, archive, config)
        show_outcome("\n".join([first, f"reached  {reached}", *rest, *_NEEDS_SHIPPER]))
    else:
        reached_fields = {
            "timeline": str(reached.timeline),
            "reached_index": str(reached.index),
            "time": rfc3339(reached.time_ns),
        }
        show_outcome(json.dumps(_as_json(node, archive, config) | reached_fields))
    return Exit.OK


def _comparison_with(backed_up: str, name: str) -> Check:
    """Return the check that the backup called `name` has all writes of the archive in `cluster.backed_up`, if any."""
    when_to_skip = "you have just extracted the file from that archive"
    end = last_state_of(backed_up, "the backup", when_to_skip) if backed_up else None
    return no_check if end is None else partial(require_all_writes, backed_up, end, name)


def _warn(warning: str) -> None:
    tell(f"warning: {warning}\n")


def _as_text(restored: NewNode, file: str, config: Config) -> Iterator[str]:
    identity, header = restored.identity, restored.header
    members = sorted(config.cluster.bootstrap)
    others = [member for member in members if member != identity.node_id]
    other_nodes_step = f"run it on {', '.join(others)}, each with its own configuration, then " if others else ""
    yield f"{config.node.data_dir}: node {identity.node_id} of cluster {identity.cluster}, restored from {file}"
    yield f"cluster  {identity.cluster_id:016x}, a new one: nodes of cluster {restored.backup_cluster_id:016x} refuse it"  # noqa: E501
    yield f"members  {' '.join(members)}"
    content = f"{counted(restored.accounts, 'account')}, {counted(restored.transfers, 'transfer')}"
    yield f"ledger   {content}, as after index {header.index}"
    if restored.totals.holds:
        yield f"holds    {restored.totals.holds_text}. Those whose time has passed expire when the cluster starts"
    yield f"digest   {header.digest.hex()}"
    yield f"log      begins after index {base_index_after(header.index)}, so watches of the old cluster can continue where they were"  # noqa: E501
    embedded = "" if others else ", or open the folder with open_bank"
    yield f"next     {other_nodes_step}start each with `bankd serve CONFIG`{embedded}"


def _as_json(restored: NewNode, file: str, config: Config) -> dict[str, object]:
    """Return the result for `-o json`. Scripts rely on this format."""
    identity, header = restored.identity, restored.header
    return {
        "file": file,
        "data_dir": config.node.data_dir,
        "cluster": identity.cluster,
        "cluster_id": f"{identity.cluster_id:016x}",
        "node_id": identity.node_id,
        "members": dict(sorted(config.cluster.bootstrap.items())),
        "restored_from": identity.origin.hex(),
        "backup_cluster_id": f"{restored.backup_cluster_id:016x}",
        "index": str(header.index),
        "log_begins_after": str(base_index_after(header.index)),
        "term": str(header.term),
        "digest": header.digest.hex(),
        "accounts": str(restored.accounts),
        "transfers": str(restored.transfers),
        **holds_json(restored.totals),
    }
