"""`cluster add-node`, `remove-node`, `replace-node`, `promote`: change the members while the cluster serves.

Each command waits until the change is complete. An interrupted command does no harm: the same command continues. A
command that removes a node asks for confirmation, and refuses to remove the only node that still has all data.
"""

from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import partial
from time import monotonic, sleep
from typing import Final

from bankctl.commands.cluster.status import PAUSE_S, ask_nodes, node_named
from bankctl.errors import Reached, refusal
from bankctl.printing.columns import INT, TEXT, YES_NO, Column, Row
from bankctl.printing.output import Record
from bankctl.session.command_context import CommandContext, Stopwatch
from bankctl.session.confirmation import ask_user
from bankd.base.cluster_view import ClusterView, NodeView
from bankd.base.terminal.terminal import MembershipProgress
from bankd.base.text.shell import shell_command
from bankd.errors import Exit
from bankd.status import MembershipReport

MEMBERSHIP: Final = (
    Column("node", TEXT),
    Column("voters", TEXT),
    Column("learners", TEXT),
    Column("quorum", INT),
    Column("index", INT),
    Column("done", YES_NO),
)
RESUME_HINT: Final = "run the same command again to continue"
NEW_NODE_WAIT_S: Final = 30.0  # for a node to start and gossip to reach the members: a second or two on an idle machine
NO_END_S: Final = 7 * 86_400.0  # in effect no timeout, because copying a large state can take very long

Watch = Callable[[MembershipReport], None]
SendChange = Callable[..., MembershipReport]  # takes `watch` and `timeout_s` by name


def add_node(context: CommandContext, *, node: str, address: str, learner: bool, dry_run: bool) -> Exit:
    known = {found.name: found for found in ask_nodes(context).nodes}.get(node)
    if known is not None and known.outside:
        raise refusal(
            "OUTSIDE",
            f"{node} is a member, and the others refuse it: {known.outside}",
            shell_command("bankctl cluster replace-node", node),
        )
    warn_of_address(context, known, address)
    if not dry_run:
        wait_until_seen(context, node)
    add = partial(context.bank.cluster.add_node, node, address=address, learner=learner, dry_run=dry_run)

    def change(watch: Watch, timeout_s: float) -> MembershipReport:
        report = add(watch=watch, timeout_s=timeout_s)
        if report.is_done and not learner and node not in report.voters:
            context.printer.warn(f"{node} is a learner by its own configuration, and never votes")
        return report

    return run_change(context, f"adding {node}", node, change, dry_run=dry_run)


def promote(context: CommandContext, *, node: str) -> Exit:
    node_named(ask_nodes(context), node)  # This raises if there is no such node.
    admin = context.bank.cluster

    def change(watch: Watch, timeout_s: float) -> MembershipReport:
        report = admin.promote(node, watch=watch, timeout_s=timeout_s)
        if node not in report.voters:
            raise refusal("ONLY_LEARNS", f"{node} is a learner by its own configuration, and never votes")
        return report

    return run_change(context, f"promoting {node}", node, change)


def remove_node(context: CommandContext, *, node: str, dry_run: bool, yes: bool) -> Exit:
    view = ask_nodes(context)
    refuse_most_complete_node(view, node_named(view, node))
    if not (dry_run or yes):
        ask_user(
            context, f"{node} will leave the cluster and shut down. The other nodes continue without it.", answer=node
        )
    change = partial(context.bank.cluster.remove_node, node, dry_run=dry_run)
    return run_change(context, f"removing {node}", node, change, dry_run=dry_run)


def replace_node(context: CommandContext, *, old: str, new: str | None, address: str, dry_run: bool, yes: bool) -> Exit:
    """Replace `old` by `new`. Without `new`, the node replaces itself: it joins again with an empty disk.

    This refuses to replace the node with the most complete data, to let a healthy voter replace itself, and to replace
    one voter by another. Otherwise it asks for confirmation, waits for a new node to start, and makes the change.
    """
    view = ask_nodes(context)
    new = new or old
    # A node that replaces itself is first removed, and then added. If the command is interrupted between the two, a
    # second run no longer finds the node. So the errors for an unknown node and for an interruption advise `add-node`.
    add_hint = ""
    if old == new:
        add_hint = f"; if it was removed already, run: {shell_command('bankctl cluster add-node', old)}"
    old_node = node_named(view, old, or_else=add_hint)
    settled_voters = {node.name for node in view.nodes if node.voter and not node.changing}
    refuse_most_complete_node(view, old_node)
    if old == new and (old_node.counts_for_quorum or old_node.reached_by_others):
        raise refusal(
            "NODE_IS_WELL", f"{old} answers and votes: it has lost nothing", "to give it a new disk, stop it first"
        )
    if old != new and {old, new} <= settled_voters:
        raise refusal(
            "VOTES_ALREADY",
            f"{new} votes already, so it cannot replace {old}",
            f"to remove {old}: {shell_command('bankctl cluster remove-node', old)}",
        )
    if old != new:
        warn_of_address(context, next((node for node in view.nodes if node.name == new), None), address)
    if not dry_run:
        lost = f"All data on {old}'s old disk is gone for this cluster. {old} joins again with an empty data directory."
        what = lost if old == new else f"{new} will replace {old}. {old} will leave the cluster and shut down."
        if not yes:
            ask_user(context, what, answer=old)
        if old != new:
            wait_until_seen(context, new)
    change = partial(context.bank.cluster.replace_node, old, new, address=address, dry_run=dry_run)
    return run_change(context, f"replacing {old}", new, change, dry_run=dry_run, resume_hint=RESUME_HINT + add_hint)


def warn_of_address(context: CommandContext, member: NodeView | None, address: str) -> None:
    if member is not None and address not in ("", member.address):
        context.printer.warn(f"--address is ignored: {member.name} is a member already, at {member.address}")


def wait_until_seen(context: CommandContext, node: str) -> None:
    """Wait until gossip has announced a starting node.

    After NEW_NODE_WAIT_S, return anyway. The change that follows then fails, with an error that says what to do.
    """
    give_up_at = monotonic() + NEW_NODE_WAIT_S
    has_printed_note = False
    while not is_seen(context, node) and monotonic() < give_up_at:
        if not has_printed_note:
            context.printer.note(f"waiting for {node} to start, for at most {NEW_NODE_WAIT_S:.0f} s")
            has_printed_note = True
        sleep(PAUSE_S)


def is_seen(context: CommandContext, node: str) -> bool:
    known = context.bank.cluster.members(timeout_s=context.left_s()).members
    return any(member.node_id == node and member.state != "dead" for member in known)


def run_change(
    context: CommandContext,
    what: str,
    node: str,
    change: SendChange,
    *,
    dry_run: bool = False,
    resume_hint: str = RESUME_HINT,
) -> Exit:
    """Make a membership change, show its progress, and print the new members.

    `what` names the change in errors, as in "adding n4". `resume_hint` is the advice if the command is interrupted.
    """
    stopwatch = Stopwatch()
    progress = MembershipProgress(context.printer.progress, context.printer.note)
    hint = f"ask: bankctl cluster status; {resume_hint}"
    metadata = {"node": node}

    def watch(report: MembershipReport) -> None:
        if not dry_run:
            done = f"{what} has begun, and the last known members are {members_of(report)}"
            context.reached = Reached(done, hint, metadata)  # The error of an interrupted command shows this.
        progress.show(report)

    with nullcontext() if dry_run else context.writing(what, resume_hint=hint, metadata=metadata):
        try:
            report = change(watch=watch, timeout_s=context.left_s() or NO_END_S)
        finally:
            progress.hide()
    row: Row = {
        "node": node,
        "voters": names(report.voters),
        "learners": names(report.learners) or None,
        "quorum": quorum(report.voters),
        "index": report.index,
        "done": report.is_done,
    }
    show = context.printer.record if dry_run else context.conclude
    show(Record(MEMBERSHIP, row, result_text(node, report, str(stopwatch))))
    return Exit.OK


def members_of(report: MembershipReport) -> str:
    return f"voters {names(report.voters)}" + (f"; learners {names(report.learners)}" if report.learners else "")


def result_text(node: str, report: MembershipReport, took: str) -> str:
    size = len(report.voters)
    advice = " (an odd size is better)" if size % 2 == 0 else ""
    membership = f"{members_of(report)}; majority {quorum(report.voters)} of {size}{advice}"
    if not report.is_done:
        return f"the members would be {membership}. Nothing was changed"
    role = "votes" if node in report.voters else "is a learner" if node in report.learners else "is removed"
    return f"{node} {role}   {membership}   index {report.index}   {took}"


def names(nodes: Sequence[str]) -> str:
    return ",".join(nodes)


def quorum(voters: Sequence[str]) -> int:
    return len(voters) // 2 + 1


def refuse_most_complete_node(view: ClusterView, node: NodeView) -> None:
    """Refuse to remove an `outside` node that has applied more entries than the leader of the other nodes.

    In that case the other nodes have lost their disks, and this node has the most complete data.
    """
    leader = view.leader
    if node.outside and leader is not None and node.applied > leader.applied_index:
        message = f"{node.name} has applied {node.applied} entries, and the others only {leader.applied_index}: the others lost their disks, not {node.name}"  # noqa: E501
        raise refusal("OTHERS_LOST_MORE", message, "stop the others, and put their data directories back")
