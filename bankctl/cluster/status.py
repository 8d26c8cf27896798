"""Ask the nodes for their state, judge their health, and make the rows that show both.

`ask_nodes` fetches the status of every node into a `ClusterView`, and other commands use it, too. In the view, a node's
`status` is its own report, or None if it did not respond. Its `member` is its entry in the cluster's membership. The
"imbalance" is the sum of all balances, which must be 0.
"""

from time import sleep
from typing import Final

import attrs

from bankctl.cluster.security_checks import security_checks
from bankctl.errors import CommandFailed, Failure, OutOfTime
from bankctl.printing.columns import BYTES, INT, LABELS, MICROS, MILLIS, MONEY, TEXT, YES_NO, Column, Row
from bankctl.printing.output import Record
from bankctl.session.command_context import QUORUM_S, CommandContext, Stopwatch
from bankd.base.cluster_view import (
    Check,
    ClusterView,
    NodeView,
    check_sum,
    checks_of,
    view_of,
)
from bankd.errors import BankError, Code, Exit, NotAllowed
from bankd.status import MeshMember, NodeStatus, SecurityStatus
from bankd.types import ClusterId, Reason

CLUSTER: Final = (
    Column("cluster", TEXT),
    Column("cluster_id", TEXT),
    Column("leader", TEXT),
    Column("term", INT),
    Column("commit_index", INT),
    Column("voters", INT),
    Column("voters_reached", INT),
    Column("imbalance", MONEY),
    Column("cluster_version", INT),
)
# Shown once the bank has had a hold.
HOLDS: Final = (Column("open_holds", INT), Column("open_holds_max", INT), Column("overdue_holds", INT))
NODES: Final = (
    Column("node", TEXT),
    Column("address", TEXT),
    Column("role", TEXT),
    Column("voter", YES_NO, in_table=False),
    Column("gossip", TEXT),
    Column("applied_index", INT, "APPLIED"),
    Column("behind", INT),  # how many fewer log entries it has applied than the leader
    Column("rtt_us", MICROS, "RTT"),
    Column("fsync_p99_us", MICROS, "FSYNC P99"),
    Column("version", TEXT, in_table=False),
    Column("last_heard_ms", INT, in_table=False),
    Column("error", TEXT, in_table=False),
    Column("refilling", TEXT, in_table=False),  # the reason, if the node is refilling
    Column("outside", TEXT, in_table=False),  # the reason, if the other nodes reject this node
    Column("snapshot_index", INT, "SNAPSHOT", in_table=False),
    Column("disk_bytes", BYTES, "DISK", in_table=False),  # of the log and all snapshots
    Column("snapshot_size_bytes", BYTES, in_table=False),
    Column("snapshot_under_way", YES_NO, in_table=False),
    Column("log_base_index", INT, in_table=False),
    Column("log_bytes", BYTES, in_table=False),
    Column("snapshot_bytes", BYTES, in_table=False),
    Column("disk_free_bytes", BYTES, in_table=False),
    Column("disk_nearly_full", YES_NO, in_table=False),
    Column("data_dir", TEXT, in_table=False),
    Column("data_dir_is_new", YES_NO, in_table=False),  # the running process made it
    Column("cluster_version_max", INT, in_table=False),  # the newest version that the node's release supports
    Column("tls_mode", TEXT, in_table=False),  # off, accept, dial, require
    Column("auth", TEXT, in_table=False),  # off, optional, waiting, required
    Column("plaintext_peers", TEXT, in_table=False),  # nodes that are connected with it in plain text
    Column("plaintext_clients", INT, in_table=False),
    Column("shortages", TEXT, in_table=False),  # the resources that the node is running out of, if any
)  # Add new columns at the end, because scripts read CSV columns by position.
WIDE_ONLY: Final = frozenset({"version", "snapshot_index", "disk_bytes"})  # shown only in a wide terminal
WIDE: Final = 110  # the terminal width from which the WIDE_ONLY columns are shown
MEMBERS: Final = (
    Column("node", TEXT),
    Column("address", TEXT),
    Column("state", TEXT),
    Column("role", TEXT),
    Column("incarnation", INT),
    Column("rtt_us", MICROS, "RTT"),
    Column("last_heard_ms", MILLIS, "HEARD"),
    Column("labels", LABELS),
    Column("version", TEXT, in_table=False),
    Column("since_ms", INT, in_table=False),  # how long the member has been in this state
    Column("identity", TEXT, in_table=False),  # of its data directory
    Column("applied_index", INT, in_table=False),
)
HEALTH: Final = (Column("healthy", YES_NO),)
CHECKS: Final = (
    Column("check", TEXT),
    Column("ok", YES_NO),
    Column("detail", TEXT),
    Column("warning", YES_NO, in_table=False),  # absent unless the check warns
)
LEADER: Final = (Column("leader", TEXT), Column("term", INT))

NODE_S_MAX: Final = 2.0  # a running node answers for itself immediately, without any quorum
ID_DIGITS_SHOWN: Final = 8  # of a cluster's id
CHECK_NAME_WIDTH: Final = 8
PAUSE_S: Final = 0.25  # between two checks of a cluster that is not ready

Diagnosis = tuple[ClusterView, list[Check]]


def node_columns(*, wide: bool) -> list[Column]:
    return [attrs.evolve(column, in_table=column.in_table or (wide and column.key in WIDE_ONLY)) for column in NODES]


def ask_nodes(context: CommandContext) -> ClusterView:
    """Fetch the status of every node. Raises BankError if no node answers."""
    left_s = context.left_s()
    # An unresponsive node must not use up the whole timeout of the command.
    limit_s = NODE_S_MAX if left_s is None else min(left_s / 2, NODE_S_MAX)
    return view_of(context.bank.cluster.statuses(timeout_s=limit_s))


def node_named(view: ClusterView, name: str, *, or_else: str = "") -> NodeView:
    """Return the node with this name, or raise CommandFailed (not found). `or_else` is added to the error's hint."""
    for node in view.nodes:
        if node.name == name:
            return node
    message = f"no node {name} is in this cluster"
    hint = f"there are {', '.join(node.name for node in view.nodes)}{or_else}"
    raise CommandFailed(Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "NODE_NOT_FOUND", message, hint))


def summary(view: ClusterView) -> Record:
    """Return the heading of `cluster status`: the leader, the term, the commit index and the voters that are up."""
    latest_status = view.latest_status
    row: Row = {
        "cluster": latest_status.cluster,
        "cluster_id": f"{latest_status.cluster_id:016x}",
        "leader": view.leader_id,
        "term": latest_status.term,
        "commit_index": latest_status.commit_index,
        "voters": view.voters,
        "voters_reached": view.voters_reached,
        "imbalance": view.imbalance if view.shows_bank else None,
        "cluster_version": view.cluster_version,
    }
    parts = [
        f"cluster {latest_status.cluster} ({short_id(latest_status.cluster_id)})",
        f"leader {view.leader_id or 'none'}",
        f"term {latest_status.term}",
        f"commit {latest_status.commit_index}",
        f"voters up {view.voters_up}/{view.voters}",
    ]
    if view.shows_bank:
        parts.append(f"imbalance {0 if check_sum(view).good else view.sum_in_words}")
    if (holds := latest_status.holds) is None:
        return Record(CLUSTER, row, "  ".join(parts))
    counts = {"open_holds": holds.open, "open_holds_max": holds.open_max, "overdue_holds": holds.overdue}
    return Record((*CLUSTER, *HOLDS), {**row, **counts}, "  ".join([*parts, f"holds {holds.open}"]))


def short_id(cluster_id: ClusterId) -> str:
    """The first digits of the id as it is written elsewhere: enough to tell clusters apart by eye."""
    return f"{cluster_id:016x}"[:ID_DIGITS_SHOWN]


def node_row(view: ClusterView, node: NodeView) -> Row:
    row = {
        "node": node.name,
        "address": node.address,
        "role": role_of(node),
        "voter": node.member.voter if node.member else None,
        "gossip": (node.member.mesh_state or None) if node.member else None,
        "rtt_us": (node.member.rtt_us or None) if node.member else None,
        "last_heard_ms": (node.member.last_heard_ms or None) if node.member else None,
        "error": str(node.error) if node.error else None,
        "refilling": node.refilling or None,
        "outside": node.outside or None,
    }
    if node.status is None:
        return row
    behind = view.leader.applied_index - node.status.applied_index if view.leader else None
    return row | {
        "applied_index": node.status.applied_index,
        "behind": None if node.status.role == "leader" or behind is None else max(0, behind),
        "fsync_p99_us": node.status.fsync_p99_us or None,
        "version": node.status.version,
        "cluster_version_max": node.status.cluster_version_max,
        "data_dir": node.status.data_dir or None,
        "data_dir_is_new": node.status.data_dir_is_new if node.status.data_dir else None,
        "shortages": "; ".join(shortage.text for shortage in node.status.shortages) or None,
        **disk_row(node.status),
        **security_row(node.status.security),
    }


def role_of(node: NodeView) -> str:
    if node.status is None:
        return "waiting" if node.is_waiting else "unreachable"
    if node.outside:
        return "outside"
    return "refilling" if node.refilling else node.status.role


def disk_row(status: NodeStatus) -> Row:
    """The disk use of a node. A tenant does not see it."""
    if not status.log_bytes:
        return {}
    return {
        "snapshot_index": status.snapshot_index or None,
        "disk_bytes": status.log_bytes + status.snapshot_bytes,
        "snapshot_size_bytes": status.snapshot_size_bytes or None,
        "snapshot_under_way": status.snapshot_under_way,
        "log_base_index": status.log_base_index,
        "log_bytes": status.log_bytes,
        "snapshot_bytes": status.snapshot_bytes,
        "disk_free_bytes": status.disk_free_bytes,
        "disk_nearly_full": status.disk_nearly_full,
    }


def security_row(security: SecurityStatus | None) -> Row:
    """What a node accepts, and from whom. A tenant does not see it."""
    if security is None:
        return {}
    return {
        "tls_mode": security.tls_mode,
        "auth": security.auth,
        "plaintext_peers": ",".join(security.plaintext_peers) or None,
        "plaintext_clients": security.plaintext_clients,
    }


def member_row(member: MeshMember, *, is_asked_node: bool) -> Row:
    return {
        "node": member.node_id,
        "address": member.address,
        "state": member.state,
        "role": member.role,
        "incarnation": member.incarnation or None,
        "rtt_us": member.rtt_us or None,
        "last_heard_ms": None if is_asked_node or not member.incarnation else member.last_heard_ms,
        "labels": member.labels or None,
        "version": member.version or None,
        "since_ms": member.since_ms,
        "identity": f"{member.identity:016x}" if member.identity else None,
        "applied_index": member.applied_index if member.incarnation else None,
    }


def diagnose(context: CommandContext) -> Diagnosis:
    """Run all health checks.

    Raises BankError if no node answers. If the only failed checks are those of nodes that deny this caller access, the
    cluster may well be healthy, so the first such denial (NotAllowed) is raised instead of a diagnosis. It carries the
    advice of the check `callers`, because the nodes that accept the caller show that its token is not to blame.
    """
    view = ask_nodes(context)
    checks = [*checks_of(view), *security_checks(view)]
    refusals = {node.name: node.error for node in view.nodes if isinstance(node.error, NotAllowed)}
    if refusals and all(check.good or check.name in refusals for check in checks):
        denial = next(iter(refusals.values()))
        if advice := next((check.detail for check in checks if check.name == "callers"), ""):
            denial = type(denial)(attrs.evolve(denial.refusal, metadata={**denial.metadata, "advice": advice}))
        raise denial
    return view, [*checks, check_quorum(context)]


def diagnose_until_healthy(context: CommandContext) -> Diagnosis:
    """Run the health checks until all pass or the time is up, and return the last diagnosis.

    A try that raises an error is repeated, too. If the last try raises, so does this function, except as follows.

    Near the deadline the timeouts shrink, so a slow node may look unreachable. The previous diagnosis is therefore kept
    if a try near the deadline raises an error other than NotAllowed, or if it reaches fewer nodes and fails a check.
    """
    last_reported: list[str] = []  # what the last note said we wait for: the failed checks, or a denial's reason
    diagnosis: Diagnosis | None = None
    while True:
        is_near_deadline = not context.has_time(2 * NODE_S_MAX)
        try:
            view, checks = diagnose(context)
        except NotAllowed as error:  # This caller may be new, and the nodes may not have loaded its entry yet.
            if error.reason == Reason.NOT_OWNER:  # Only a restart with other settings changes that.
                raise
            if not context.has_time(NODE_S_MAX):  # With less time, a try could time out and hide this error.
                raise
            if last_reported != [error.reason]:
                context.stop_explaining()
                context.printer.note(f"waiting until this caller is accepted: {error}")
                last_reported = [error.reason]
        except BankError, OutOfTime:
            if not is_near_deadline:
                diagnosis = None  # This try had enough time, so the previous diagnosis is out of date.
            if not context.has_time(2 * PAUSE_S):
                if diagnosis is None:
                    raise
                return diagnosis
        else:
            if is_near_deadline and diagnosis is not None:
                previous_view, _ = diagnosis
                has_fewer_answers = len(view.reached) < len(previous_view.reached)
                if has_fewer_answers and not all(check.good for check in checks):
                    view, checks = diagnosis
            diagnosis = view, checks
            failed = [check.name for check in checks if not check.good]
            if not failed or not context.has_time(2 * PAUSE_S):
                return diagnosis
            if failed != last_reported:
                context.printer.note(f"waiting for: {', '.join(failed)}")
                last_reported = failed
        sleep(PAUSE_S)


def check_quorum(context: CommandContext) -> Check:
    """Check that the cluster has a quorum, with a linearizable read, which cannot be answered without one."""
    stopwatch = Stopwatch()
    try:
        index = context.last_index(QUORUM_S)
    except BankError as error:
        return Check("quorum", False, f"a linearizable read failed: {error}")
    return Check("quorum", True, f"a linearizable read took {stopwatch} (index {index})")


def check_line(row: Row) -> str:
    word = "FAIL" if not row["ok"] else "warn" if row["warning"] else "ok  "
    return f"{word}  {row['check']:{CHECK_NAME_WIDTH}}  {row['detail']}"
