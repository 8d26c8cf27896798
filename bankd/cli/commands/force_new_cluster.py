"""`force-new-cluster`: make one surviving node a cluster of its own."""

from collections.abc import Sequence

from bankd.base.config import Role
from bankd.base.terminal.command_line import command
from bankd.base.terminal.output import warn_ignored
from bankd.base.terminal.parameters import option
from bankd.cli.configuration import CONFIG, UNUSED_OFFLINE, load, warn_of_unused_overrides


@command("force-new-cluster", examples=("force-new-cluster n1.toml --dry-run", "force-new-cluster n1.toml"))
@CONFIG
@option("--dry-run", is_flag=True, help="show what is there and what may be lost, and change nothing")
@option(
    "--give-up", metavar="CLUSTER", help="confirm with the name of the cluster to give up; without it you are asked"
)
def force_new_cluster(*, config_path: str, overrides: Sequence[str], dry_run: bool, give_up: str | None) -> int:
    """Start over from one surviving node; writes may be lost.

    Use it only if a majority of the nodes is lost forever.

    It refuses if the directory is damaged or refilling, if the node was removed from the cluster, or if enough other
    nodes respond for a majority. It needs as much memory as a node, and disk space for one more snapshot. After a power
    loss the directory holds either the old cluster or the new one. If the node set an old log aside, and that log is
    ahead of its current log, the command says so and prints its path.

    If cluster.backed_up names an archive, it also refuses if that has later writes, or cannot be read. To go on anyway,
    add --set cluster.backed_up=false.

    The old data stays in the folder `former-ID` of the data directory. Keep it until two other nodes have joined,
    because until then no node can repair this one. If its data is damaged in that time, put that folder in its place,
    and run the command again.
    """
    config = load(config_path, overrides, Role.NODE).config
    warn_of_unused_overrides(overrides, (*UNUSED_OFFLINE, "gateway."))
    if dry_run and give_up is not None:
        warn_ignored("--give-up", "--dry-run changes nothing")
    from bankd.recovery.force_new_cluster import run

    return run(config, give_up=give_up, dry_run=dry_run)
