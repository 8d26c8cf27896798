"""`bankd force-new-cluster`: begin a new cluster with the data of one survivor, after a majority of the voters is lost.

Raft stops without a majority, because the last acknowledged writes may exist only in the lost logs. So an operator
decides: the command says which data may be missing, and asks for the cluster's name. The node must be stopped and its
directory sound, and the other nodes that answer must be too few for a majority. The steps:

    1. Check the directory and replay its whole log, committed or not: its last entries may have been acknowledged.
    2. Write the result as the first snapshot of a cluster with a new id, whose only voter is this node.
    3. Put that in the place of the old directory, and keep the old one (storage/install_data_dir.py).

The new cluster keeps currencies, accounts, balances, holds, recorded outcomes, index, term, time, digest and the
cluster version. So a transfer that is sent again gets its recorded answer.

A node sets its log aside when a peer reports that its directory is an outdated copy. If that report was wrong, this log
may be the only one with the last writes. The command mentions such a log if it is ahead of the current log, but does
not use it: only the operator knows why it was set aside.

Limits: the ledger must fit into memory, and a snapshot and a new log onto the disk next to the old ones.
"""

import secrets
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from pathlib import Path
from typing import Final

import attrs

from bankd.backup.file_check import SKIP_CHECK, has_stamp_in_memory, last_state_of
from bankd.backup.new_cluster import base_index_after
from bankd.base.config import Config
from bankd.base.terminal.output import show, show_outcome, warn_ignored
from bankd.base.terminal.terminal import confirm
from bankd.base.text.shell import shell_command
from bankd.base.text.times import rfc3339
from bankd.client import SyncBankClient
from bankd.core.ledger.core import Ledger
from bankd.core.raft.messages import Configuration
from bankd.core.raft.quorum import has_quorum
from bankd.errors import DataDirForeign, Exit, FileUnusable, NodeError
from bankd.recovery.findings import describe_contents
from bankd.recovery.replay import LedgerSummary
from bankd.recovery.start_forecast import Outcome
from bankd.recovery.verify import examine, require_data_dir
from bankd.status import NodeStatus
from bankd.storage.files.disk import Disk, OsDisk
from bankd.storage.files.file_names import DAMAGED_SUFFIX, HISTORY, NEXT, WAL
from bankd.storage.files.identity import Identity
from bankd.storage.install_data_dir import finish_replacement, replaced_path
from bankd.storage.log.damaged_log import find_end_of_log_set_aside
from bankd.storage.peer_starts import PeerStarts
from bankd.storage.replica.history_reads import HistoryFiles
from bankd.storage.replica.seeded_dir import create_with_state
from bankd.storage.replica.start import wal_options
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.types import ClusterId, DirectoryId, LogIndex, NodeId, Reason, Start, Term
from bankd.wire.entries import decode_configuration, encode_configuration
from bankd.wire.snapshots.rows import encode_block

ANSWER_S: Final = 2.0  # a short timeout, because the other nodes are probably lost
# Status requests carry no certificate or token, so these errors also prove that a node is running.
REFUSALS: Final = ("NOT_OWNER", "TLS_REQUIRED", "UNAUTHENTICATED")


class SurvivorUnusable(NodeError):
    """A new cluster cannot or must not begin with this directory. Nothing was changed; a retry fails as well."""

    reason = Reason("NOT_A_SURVIVOR")


@attrs.frozen(eq=False)
class Survivor:
    """The data of the stopped node with which the new cluster begins."""

    identity: Identity
    configuration: Configuration
    addresses: Mapping[NodeId, str]
    ledger: Ledger
    summary: LedgerSummary
    history: HistoryFiles  # the files with the ledger's older rows
    last_term: Term  # of the entry at `last_index`
    agreed_index: LogIndex  # The log is certainly committed up to this index.
    commands_bytes: int  # the size of all commands so far, for the snapshot's header
    version: int  # the cluster version
    set_aside: str  # a warning about a log that was set aside and goes further; empty if there is none

    @property
    def last_index(self) -> LogIndex:
        return self.ledger.applied_index


def run(config: Config, *, give_up: str | None, dry_run: bool) -> int:
    """Print what the node has and what may be lost, ask for confirmation, and begin the new cluster.

    `give_up` is the value of `--give-up`. If it is the cluster's name, the confirmation prompt is skipped.

    Raises:
      NotConfirmed, SurvivorUnusable, FileUnusable, DataDirForeign, DataDirLocked, DataDirUnusable: nothing was changed.
      DiskFailed, DiskFull: the directory holds the old cluster or the new one, whole.
    """
    disk = OsDisk()
    path = Path(config.node.data_dir)
    if not path.is_dir():
        raise FileUnusable(f"{path} is not a directory (correct node.data_dir, or mount its disk)")
    with closing(disk.lock(path)):
        if not dry_run:
            finish_replacement(disk, path)  # An earlier run may have crashed in step 3.
        survivor = check_survivor(config)
        require_lost_quorum(survivor, config)
        show("\n".join(_warnings(survivor, path)))
        if dry_run:
            return Exit.OK
        if config.cluster.backed_up:
            require_archived_writes(survivor, config.cluster.backed_up)
        name = survivor.identity.cluster
        if give_up not in (None, name):
            warn_ignored(f"--give-up {give_up}", f"this cluster is called {name}")
        if give_up != name:
            confirm(
                f"\nThis ends cluster {name}. A new cluster begins with the data of {survivor.identity.node_id}.",
                name,
                f"--give-up {name}",
            )
        identity = create_cluster(survivor, config, disk, lambda: secrets.randbits(64))
    show_outcome("\n" + "\n".join(_result_lines(survivor, identity, path)))
    return Exit.OK


def check_survivor(config: Config) -> Survivor:
    """Check the data directory of a stopped node, and replay its log. Raises the same errors as `run`."""
    path = Path(config.node.data_dir)
    require_data_dir(path)
    report, replay = examine(path)
    identity = report.identity
    start = report.start  # what would happen if the node started with this directory
    snapshot = start.snapshot
    last_index = replay.ledger.applied_index
    last_term = snapshot.term if snapshot is not None and snapshot.index == last_index else report.log.last_term
    set_aside = _describe_log_set_aside(path, last_term, last_index)
    if report.damages or identity is None or start.outcome is not Outcome.WHOLE:
        why = str(report.damages[0]) if report.damages else f"a start would be {start.sentence}"
        verify = shell_command("bankd verify", path)
        advice = set_aside or "use another survivor, or a backup"
        raise SurvivorUnusable(f"{path} is damaged or incomplete: {why} (see `{verify}`; {advice})")
    if (identity.cluster, identity.node_id) != (config.cluster.name, config.node.id):
        whose = f"node {identity.node_id} of cluster {identity.cluster}"
        raise DataDirForeign(f"{path} belongs to {whose}: correct node.data_dir, node.id or cluster.name")
    if replay.configuration is None:
        raise SurvivorUnusable(f"{identity.node_id} was never added, and has no data (use a node that is a member)")
    configuration, addresses = decode_configuration(replay.configuration)
    return Survivor(
        identity=identity,
        configuration=configuration,
        addresses=addresses,
        ledger=replay.ledger,
        summary=report.ledger,
        history=replay.history,
        last_term=last_term,
        agreed_index=LogIndex(1) if snapshot is None else snapshot.index,
        commands_bytes=replay.commands_bytes,
        version=replay.version,
        set_aside=set_aside,
    )


def _describe_log_set_aside(path: Path, last_term: Term, last_index: LogIndex) -> str:
    """Return a warning if a log that was set aside goes further than the current log, and otherwise "".

    `last_term` and `last_index` are those of the current log's last entry.
    """
    term, index = find_end_of_log_set_aside(OsDisk(), path)
    # Raft would prefer the log with the higher term. But nodes that run on copies of directories elect their own
    # leaders, so here a higher term does not prove that a log has the later writes. Warn if either number is higher.
    if index <= last_index and term <= last_term:
        return ""
    return (
        f"{path / WAL}/*{DAMAGED_SUFFIX} is a log that was set aside, and it goes further, to entry {index} of term "
        f'{term}: before you choose a survivor, read "A log that was set aside" in docs/operate/lost-disks.md'
    )


def require_lost_quorum(survivor: Survivor, config: Config) -> None:
    """Raise SurvivorUnusable unless this node is a member, and the members that answer are not a majority."""
    name = survivor.identity.node_id
    configuration = survivor.configuration
    if name not in configuration.members:
        raise SurvivorUnusable(
            f"{name} was removed from its cluster, and lacks all later writes (use a node that is still a member)"
        )
    if configuration.voters == {name} and not configuration.voters_outgoing:
        raise SurvivorUnusable(
            f"{name} is the only voter of its cluster, and needs no other node (start it with `bankd serve`)"
        )
    answering = _answering(survivor, config)
    if has_quorum(configuration, answering | {name}):
        raise SurvivorUnusable(
            f"the cluster still has a majority: {name} and {' '.join(sorted(answering))}, which answer "
            f"(start {name} with `bankd serve`; to give up the others, stop them first)"
        )


def require_archived_writes(survivor: Survivor, location: str) -> None:
    """Raise SurvivorUnusable if the archive has a write that the survivor lacks. Raises as `last_state_of` does."""
    name = survivor.identity.node_id
    end = last_state_of(location, name, f"{name} has the archive's last payment")
    if end is None or survivor.ledger.digest == end.last_write:
        return
    # Entries after the last write, such as those of elections, move no money.
    write_index = end.stamp.index if end.stamp is not None and end.stamp.is_last else end.index
    if write_index > survivor.last_index:
        problem = f"{name} ends at entry {survivor.last_index}, and {location} has writes up to entry {write_index}"
    # A leader that was cut off keeps entries that were never committed, under the indexes of later writes.
    elif (
        end.stamp
        and end.stamp.index > survivor.agreed_index
        and not has_stamp_in_memory(survivor.ledger.freeze(), end.stamp)
    ):
        problem = f"{name} lacks the write that {location} has in entry {end.stamp.index}"
    else:
        return
    raise SurvivorUnusable(
        f"{problem}, so the new cluster could pay spent money again; nothing was changed (use another survivor, or "
        f"restore the archive; to give up those writes, add {SKIP_CHECK} to this command)"
    )


def _answering(survivor: Survivor, config: Config) -> frozenset[NodeId]:
    """Return the other members that are running, except those that cannot vote until they regain a lost log."""
    identity = survivor.identity
    # If nodes have moved, the addresses in the log are out of date, so also try those in the PEERS file.
    moved = PeerStarts(OsDisk(), Path(config.node.data_dir)).addresses
    known = [*config.cluster.bootstrap.items(), *survivor.addresses.items(), *moved.items()]
    others = {address: name for name, address in known if name != identity.node_id}
    endpoints = list(dict.fromkeys([*others, *config.cluster.join]))
    with SyncBankClient(endpoints, cluster=identity.cluster) as client:
        answers = client.cluster.statuses(timeout_s=ANSWER_S)
    answering = set()
    for address, answer in answers:
        if not isinstance(answer, NodeStatus):
            if answer.reason in REFUSALS and address in others:
                answering.add(others[address])
        elif answer.cluster_id == identity.cluster_id and not answer.refilling:
            answering.add(answer.node_id)
    return frozenset(answering)


def create_cluster(survivor: Survivor, config: Config, disk: Disk, new_u64: Callable[[], int]) -> Identity:
    """Make the new cluster, and return the new identity of the directory. The caller holds the directory's lock.

    After a crash at any point the directory holds the old cluster or the new one, whole.

    The same is true if this function raises DiskFailed or DiskFull.
    """
    path = Path(config.node.data_dir)
    old_identity = survivor.identity
    # `or 1` avoids the id 0, which means "unknown".
    identity = Identity(
        old_identity.cluster,
        ClusterId(new_u64() or 1),
        old_identity.node_id,
        DirectoryId(new_u64() or 1),
        id_given=True,
    )
    single_voter = Configuration(voters=frozenset({old_identity.node_id}), version=survivor.version)
    header = SnapshotHeader(
        cluster_id=identity.cluster_id,
        index=survivor.last_index,
        term=survivor.last_term,
        time_ns=survivor.ledger.last_time_ns,
        commands_bytes=survivor.commands_bytes,
        digest=survivor.ledger.digest,
        configuration=encode_configuration(single_voter, {old_identity.node_id: config.listen.advertise}),
        cluster_version=survivor.version,
        files=survivor.history.listed,
    )
    state = survivor.ledger.freeze()
    blocks = map(encode_block, state.blocks(state.spilled))  # without the rows that are in history files
    # If this node's directory is damaged later, only the peers in its PEERS file may send it the data again. The new
    # file lists only this node, and none of the old cluster's members.
    known_peers = {old_identity.node_id: Start(identity.directory_id, boots=0, nonce=0)}
    options = wal_options(config, new_u64)
    source = survivor.history.source
    ids_from = (path / HISTORY,)  # Copy the index of transfer ids from here, so that the node need not rebuild it.
    index = base_index_after(header.index)
    create_with_state(disk, path / NEXT, identity, header, index, blocks, options, source, ids_from, peers=known_peers)
    finish_replacement(disk, path)
    return identity


# What the command prints


def _warnings(survivor: Survivor, path: Path) -> Iterator[str]:
    identity = survivor.identity
    configuration = survivor.configuration
    ledger = survivor.ledger
    voters = sorted(configuration.voters | configuration.voters_outgoing)
    uncertain_entries = survivor.last_index - survivor.agreed_index
    summary = survivor.summary
    yield f"{path}: node {identity.node_id} of cluster {identity.cluster} ({identity.cluster_id:016x})"
    yield f"last           entry {survivor.last_index} of term {survivor.last_term}; the last write was at {rfc3339(ledger.last_time_ns)}"  # noqa: E501
    if survivor.set_aside:
        yield f"set aside      {survivor.set_aside}"
    yield f"ledger         {describe_contents(summary.accounts, summary.transfers, summary.other_rows)}"
    if summary.totals.holds:
        yield f"holds          {summary.totals.holds_text}"
    yield f"voters         {' '.join(voters)}, of which too few answer for a majority"
    yield f"may be lost    all writes acknowledged after entry {survivor.last_index}, if there were any: this node cannot know"  # noqa: E501
    if uncertain_entries:
        last = "the last entry" if uncertain_entries == 1 else f"some of the last {uncertain_entries} entries"
        yield f"uncertain      {last} may never have been committed. The new cluster keeps them, even if no client got an answer"  # noqa: E501
    yield "first check    that all other nodes are stopped: if they are only unreachable, they may continue, and there would be two banks"  # noqa: E501
    yield "better option  start enough of the others for a majority: then nothing is lost"
    yield "how to choose  use the survivor whose last entry has the highest term, and among those the highest index:"
    yield "               run this command with --dry-run on each of them and compare the line `last`"


def _result_lines(survivor: Survivor, identity: Identity, path: Path) -> Iterator[str]:
    old = survivor.identity
    yield f"{path}: node {identity.node_id}, the only voter of a new cluster {identity.cluster}"
    yield f"cluster   {identity.cluster_id:016x}: nodes and clients of cluster {old.cluster_id:016x} refuse it"
    yield f"digest    {survivor.ledger.digest.hex()} after index {survivor.last_index}"
    yield f"log       begins after index {base_index_after(survivor.last_index)}, so watches of the old cluster can continue where they were"  # noqa: E501
    yield f"kept      {replaced_path(path, old)} is the old directory: keep it until two other nodes have joined"
    yield "next      start this node with `bankd serve CONFIG`; then, on each other machine, move the old data directory away and"  # noqa: E501
    yield "          run `bankd recover CONFIG`"
