"""`cluster upgrade`: raise the cluster version, which enables new features and prevents a downgrade.

An operator raises the version as the last step of a rolling upgrade, when every node runs the new release. --dry-run
and --confirm show the effect first.
"""

from typing import Final

from bankctl.printing.columns import INT, Column
from bankctl.printing.output import Record
from bankctl.session.command_context import CommandContext, Stopwatch
from bankctl.session.forecast import Forecast, should_proceed
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import Exit

UPGRADE: Final = (Column("cluster_version", INT), Column("index", INT))


def upgrade(context: CommandContext, *, dry_run: bool, confirm: bool | None, yes: bool) -> Exit:
    """Raise the cluster version. This is idempotent: a second run prints the current version."""
    admin = context.bank.cluster

    def preview() -> Forecast:
        version = admin.upgrade(dry_run=True, timeout_s=context.left_s()).version
        present = admin.node_status(timeout_s=context.left_s()).cluster_version
        if dry_run:
            warn_if_not_newest(context, version)
        if version <= present:
            return Forecast(f"The cluster has version {version} already.", changes=False)
        return Forecast(
            f"This raises the cluster version from {present} to {version}, and cannot be undone. "
            "No node can then go back to a program that does not read this version."
        )

    if not should_proceed(context, preview, dry_run=dry_run, confirm=confirm, yes=yes):
        return Exit.OK
    stopwatch = Stopwatch()
    with context.writing(
        "the upgrade", resume_hint="ask: bankctl cluster upgrade, which may be repeated", metadata={"change": "upgrade"}
    ):
        raised = admin.upgrade(timeout_s=context.left_s())
    warn_if_not_newest(context, raised.version)
    text = f"the cluster has version {raised.version}   index {raised.index}   {stopwatch}"
    context.conclude(Record(UPGRADE, {"cluster_version": raised.version, "index": raised.index}, text))
    return Exit.OK


def warn_if_not_newest(context: CommandContext, version: int) -> None:
    """Warn if the nodes are too old for the newest cluster version, because the command succeeds anyway."""
    if version < CLUSTER_VERSION_NEWEST:
        context.printer.warn(f"the nodes need a newer bankd for cluster version {CLUSTER_VERSION_NEWEST}")
