"""`bankd recover`: bring back a node that lost its disk. It runs on that node's machine.

A voter with an empty directory has forgotten its votes and acknowledgements, and could vote twice in one term. So the
cluster removes the old member and adds a new one with the same name: first as a learner, and as a voter once it has all
data. The steps:

    1. Check the data directory. It may be empty, or hold an unfinished attempt, or a log without any write: a
       supervisor may have started the node on its new disk. If the identity file META is damaged, the files
       are set aside before step 3.
    2. Ask the leader for the members. Without a leader the cluster cannot change them.
    3. Start the node. It joins through the addresses in its configuration, `cluster.bootstrap` or `cluster.join`.
    4. Replace the member (client/cluster_operations.py), and stop the node. The operator then starts it
       with `bankd serve`.

The command is safe to interrupt: running it again resumes the recovery. It also adds a node that is not a member, which
happens after `bankd force-new-cluster`.
"""

import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import ClassVar, Final

import attrs
import trio
from trio_util import move_on_when

from bankd.base.config import Config
from bankd.base.terminal.output import fit, show_outcome, tell
from bankd.base.terminal.terminal import MembershipProgress, Progress, confirm
from bankd.base.text.shell import shell_command
from bankd.client import BankClient, SyncBankClient
from bankd.errors import BankError, DataDirUnusable, Exit, JoinRefused, NodeError, NotAllowed
from bankd.recovery.verify import verify
from bankd.server.node.io.environment import Environment
from bankd.server.node.serve import run as run_node
from bankd.server.node.serve import serve
from bankd.status import MembershipReport, MemberStatus, NodeStatus
from bankd.storage.files.disk import Disk, OsDisk
from bankd.storage.files.file_names import FORMER_DAMAGED, META, NEXT, NON_DATA_NAMES, SNAPSHOTS
from bankd.storage.files.identity import Identity, MetaDamaged
from bankd.storage.files.lock import shared_lock
from bankd.storage.install_data_dir import read_identity, set_aside_damaged
from bankd.storage.log.recovery import FIRST_INDEX
from bankd.storage.replica.start import as_joining
from bankd.storage.snapshots.format import log_position_in
from bankd.types import Reason

# A healthy majority elects a leader within this many timeouts (V1 in docs/reference/guarantees.md).
LEADER_ELECTION_TIMEOUTS: Final = 10
STATUS_S: Final = 3.0  # the timeout of a status request
PAUSE_S: Final = 1.0  # the delay between retries
# How often a join may be refused. Seed nodes refuse it until they learn that the old member was removed.
REFUSALS_MAX: Final = 60
NO_END_S: Final = 7 * 86_400.0  # in effect no timeout, because copying a large ledger takes long

Answers = Sequence[tuple[str, NodeStatus | BankError]]
Watch = Callable[[MembershipReport], object]


class NotRecovered(NodeError):
    """The cluster cannot take this node back now, or does not need to. The message says why."""

    reason = Reason("NOT_RECOVERED")
    exit_code: ClassVar[Exit] = Exit.UNAVAILABLE


def run(config: Config, *, yes: bool, dry_run: bool, token: str = "") -> int:
    """Describe the plan, ask for confirmation, carry it out, and return the exit code.

    `token` is an operator's token, for a cluster that requires authentication.

    Raises:
      DataDirUnusable, DataDirLocked: the directory holds something else, or is in use.
      NotRecovered, NotConfirmed: nothing was changed.
      NodeError: the node failed. Running the command again resumes the recovery.
    """
    name = config.node.id
    original_config = config
    path = Path(config.node.data_dir)
    # Treat the bootstrap members as seeds, so that an empty node joins the cluster instead of creating a new one.
    config = as_joining(original_config)
    is_meta_damaged = False
    try:
        earlier_identity = find_earlier_attempt(OsDisk(), path)
    except MetaDamaged:
        if not config.cluster.join:
            # This is the only node, and its data is still there. Report the damage, because `find_leader` would wrongly
            # advise restoring a backup.
            raise
        earlier_identity = None
        is_meta_damaged = True
    leader = find_leader(config, token)
    require_lost_node(config, leader, earlier_identity)
    plan = describe_plan(config, leader)
    if is_meta_damaged:
        plan += f"\n{path / META} is damaged. The files of that directory are first moved into a folder inside it."
    if dry_run:
        print(fit(f"{plan}\nNothing was changed."))
        return Exit.OK
    if yes:
        tell(f"{plan}\n")
    else:
        confirm(plan, name, "--yes")
    if is_meta_damaged:
        tell(f"the old files are in {set_aside_damaged(OsDisk(), path)} (delete it later)\n")
    reports: list[MembershipReport] = []  # gets one report if the membership change completes
    progress = MembershipProgress(partial(Progress, sys.stderr), lambda stage: tell(f"{stage}\n"))
    client = BankClient(config.cluster.join, cluster=config.cluster.name, ca=ca_of(config), token=token)
    serve_node = partial(
        serve_until_member,
        client=client,
        has_begun=earlier_identity is not None,
        watch=progress.show,
        done=reports.append,
    )
    # A directory that was created from `cluster.bootstrap` must be started with that same configuration.
    was_bootstrapped = earlier_identity is not None and not earlier_identity.id_given
    node_config = original_config if was_bootstrapped else config
    quiet_log = attrs.evolve(node_config.log, level="error")
    try:
        run_node(attrs.evolve(node_config, log=quiet_log), serve_node)
    finally:
        progress.hide()
    if not reports:
        print("not finished: run the same command again to continue", file=sys.stderr)
        return Exit.INTERRUPTED
    voters = reports[0].voters
    urgent = " now: a cluster of two voters needs both" if len(voters) == 2 and name in voters else ""
    role = "votes" if name in voters else "is a learner"
    show_outcome(f"{name} {role}: the voters are {' '.join(voters)}\nnext: start it with `bankd serve CONFIG`{urgent}")
    return Exit.OK


def find_earlier_attempt(disk: Disk, path: Path) -> Identity | None:
    """Check that the data directory can be used for a recovery, and return its identity, or None if it is empty.

    A missing directory counts as empty. A directory with files is accepted in two cases. Either a join may have created
    it, as in an earlier attempt of this command (`require_lost_node` checks that further). Or its log has no writes,
    because a supervisor has started the node on its new disk.

    Raises:
      MetaDamaged: the identity file is damaged, so no node can start there.
      DataDirUnusable: the directory holds other data.
      DataDirLocked: another process is using the directory.
    """
    if not path.is_dir():
        return None
    with shared_lock(path):
        # The folders that `set_aside_damaged` has left do not count as data.
        names = [
            name for name in disk.listdir(path) if name not in NON_DATA_NAMES and not name.startswith(FORMER_DAMAGED)
        ]
        if NEXT in names:
            raise not_empty(path, "`bankd force-new-cluster` was interrupted there")
        identity = read_identity(disk, path)
        # `id_given` means that the directory was not created from `cluster.bootstrap`, but for example by a join.
        if not names or (identity is not None and (identity.id_given or _is_blank(disk, path))):
            return identity
    raise not_empty(path, f"it holds {', '.join(names)}")


def _is_blank(disk: Disk, path: Path) -> bool:
    """Whether the log holds nothing but the first entry of every new cluster."""
    if SNAPSHOTS in disk.listdir(path) and any(map(log_position_in, disk.listdir(path / SNAPSHOTS))):
        return False
    report = verify(path)
    return report.is_sound and report.log.last_index <= FIRST_INDEX


def not_empty(path: Path | str, why: str) -> DataDirUnusable:
    move = shell_command("mv", path, f"{path}.lost")
    return DataDirUnusable(
        f"the data directory {path} is not empty ({why}). Nothing was changed: if it is sound, start the node with "
        f"`bankd serve`; if not, move it away with {move}, and run this command again"
    )


def ca_of(config: Config) -> str | None:
    """Return the CA file for a client that connects as the node does, or None if the node dials without TLS."""
    return config.tls.ca if config.tls.dials else None


def find_leader(config: Config, token: str = "") -> NodeStatus:
    """Poll the other nodes for as long as an election may take, and return the leader's status.

    Raises NotRecovered if no leader is found.
    """
    others = config.cluster.join
    if not others:
        raise NotRecovered(
            f"the configuration of {config.node.id} names no other node (add a running node to cluster.join; "
            f"if {config.node.id} was the only node, only a backup has its data: run bankd restore)"
        )
    give_up_at = time.monotonic() + LEADER_ELECTION_TIMEOUTS * config.raft.election_timeout_s
    try:
        client = SyncBankClient(others, cluster=config.cluster.name, ca=ca_of(config), token=token)
    except ValueError as error:
        raise NotRecovered(str(error)) from None
    with client:
        while True:
            answers = client.cluster.statuses(timeout_s=STATUS_S)
            statuses = [answer for _, answer in answers if isinstance(answer, NodeStatus)]
            if leaders := [status for status in statuses if status.role == "leader"]:
                return max(leaders, key=lambda status: status.term)
            if refusals := [answer for _, answer in answers if isinstance(answer, NotAllowed)]:
                raise NotRecovered(f"{refusals[0]} (give --token-file with the token of an operator)")
            if time.monotonic() > give_up_at:
                raise NotRecovered(why_no_leader(config, answers))
            time.sleep(PAUSE_S)


def why_no_leader(config: Config, answers: Answers) -> str:
    """Say why there is no leader, and what to do."""
    statuses = [answer for _, answer in answers if isinstance(answer, NodeStatus)]
    if not statuses:
        failures = "; ".join(f"{address}: {str(answer).removeprefix(f'{address}: ')}" for address, answer in answers)
        return f"no other node of cluster {config.cluster.name} answers ({failures}): start the other nodes, or correct cluster.name or the addresses"  # noqa: E501
    alive = " ".join(sorted(status.node_id for status in statuses))
    voters = sorted({member.node_id for status in statuses for member in status.members if member.voter})
    return (
        f"only {alive} of the voters {' '.join(voters)} can be reached, and without a majority the cluster cannot add "
        "a node: start the others; if their disks are lost too, stop one survivor, "
        "and run bankd force-new-cluster CONFIG there"
    )


def require_lost_node(config: Config, leader: NodeStatus, earlier: Identity | None) -> None:
    """Check that this node has lost its data, by comparing its directory with what the leader knows of the node.

    `earlier` is the identity in the data directory, or None if there is none (`find_earlier_attempt`). A node that is
    not a member passes if its directory has no writes, and is then simply added.

    Raises:
      NotRecovered: the node is not lost, or this is the wrong machine.
      DataDirUnusable: the directory is outdated, or belongs to another cluster or to a removed member.
    """
    name = config.node.id
    path = config.node.data_dir
    member = member_in(config, leader)
    if earlier is not None and earlier.cluster_id != leader.cluster_id:
        raise not_empty(
            path, f"it belongs to cluster {earlier.cluster_id:016x}, and {leader.node_id} to {leader.cluster_id:016x}"
        )
    if member is None:
        if earlier is not None and not _is_blank(OsDisk(), Path(path)):
            raise DataDirUnusable(
                f"{name} was removed with the data directory {path}, which cannot rejoin. Nothing was changed: "
                f"move it away with {shell_command('mv', path, f'{path}.removed')}, and run this command again"
            )
        return
    # `outside` is set if the last handshake between the leader and the member was refused.
    if member.connected and not member.outside:
        where = f"{leader.node_id} reaches it at {member.address}"
        raise NotRecovered(
            f"{name} is running, and has lost nothing: {where} (check that this is the right machine; "
            f"if it is, stop {name} first)"
        )
    # `member.identity` is the id of the data directory with which the cluster knows this member. A directory from a
    # join (`id_given`) that has another id is outdated. A voter whose directory has the same id needs no recovery.
    if earlier is not None and earlier.id_given and member.identity != earlier.directory_id:
        raise not_empty(path, f"it is an older one: {name} has used another directory since")
    if earlier is not None and member.voter and member.identity == earlier.directory_id:
        raise NotRecovered(f"{name} votes with this data directory (start it with `bankd serve`)")
    if earlier is None and not member.voter and config.node.role == "voter":
        raise NotRecovered(
            f'{name} is a learner (set node.role = "learner" and run this command again; or, to make it a voter, run '
            f"{shell_command('bankctl cluster remove-node', name)} first)"
        )


def describe_plan(config: Config, leader: NodeStatus) -> str:
    name = config.node.id
    cluster = f"Cluster {leader.cluster} ({leader.cluster_id:016x}), leader {leader.node_id}."
    if member_in(config, leader) is None:
        change = f"{name} is not a member now. The cluster adds it."
    else:
        change = f"All data on {name}'s lost disk is gone for this cluster. The others continue without it."
    then = ", and then votes again" if config.node.role == "voter" else ""
    return f"{cluster}\n{change}\n{name} starts with an empty directory, {config.node.data_dir}: it gets a copy of the data{then}."  # noqa: E501


def member_in(config: Config, leader: NodeStatus) -> MemberStatus | None:
    return next((member for member in leader.members if member.node_id == config.node.id), None)


# Running the node during the membership change


async def serve_until_member(
    config: Config,
    environment: Environment,
    shutdown: trio.Event,
    *,
    client: BankClient,
    has_begun: bool,
    watch: Watch,
    done: Watch,
) -> None:
    """Serve until this node is a member with all data, or until `shutdown` is set. `done` receives the new members.

    While the node runs, `client` asks the leader to replace the member by itself, and `watch` receives the progress.

    `has_begun` means that an earlier attempt may already have added this directory to the cluster. The node must then
    be running before the replacement is requested, or the leader would remove it again.

    Raises:
      NodeError: the node failed, or the cluster did not add it. The error may be inside an exception group.
    """
    started = trio.Event()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_serve, config, environment, shutdown, started)
        async with move_on_when(shutdown.wait):
            async with client:
                if has_begun:
                    await started.wait()
                done(await _replace_node(config, client, watch))
            shutdown.set()


async def _replace_node(config: Config, client: BankClient, watch: Watch) -> MembershipReport:
    name = config.node.id
    try:
        return await client.cluster.replace_node(name, name, watch=watch, timeout_s=NO_END_S)
    except BankError as error:
        raise NotRecovered(f"{error} (run the same command again to continue)") from error


async def _serve(config: Config, environment: Environment, shutdown: trio.Event, started: trio.Event) -> None:
    """Run `serve`, and retry while seeds still think that the name is taken: they learn of the removal by gossip."""
    refusals = 0
    while not shutdown.is_set():
        try:
            await serve(config, environment, shutdown, on_started=lambda node: started.set())
        except* JoinRefused:
            refusals += 1
            if refusals == REFUSALS_MAX:
                raise
        else:
            return
        await trio.sleep(PAUSE_S)
