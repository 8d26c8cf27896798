"""Define the methods of `bank.cluster`: node status, membership changes, upgrades and snapshots.

The async client uses these coroutines as they are, and the blocking client wraps them (operations.py).

A membership change can take minutes, so a node answers each request early, with the progress so far. The client asks
again until the change is done (core/replica/membership_changes.py). The next request may go to another leader, and an
interrupted change continues when it is requested again.

A new leader may complete a change that its predecessor began. So once a leader may have acted on a request, the client
keeps asking through elections and outages. If it must give up, it raises CHANGE_UNDER_WAY, and never an error which
says that the call had no effect.

A node that lost its disk comes back under its old name in two steps: the old member is removed, and the node is added
with its new disk. The node may be started only after the first step, so the client waits for it.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final, Protocol

import attrs

from bankd.client.core import calls, cluster_calls
from bankd.client.core.call_errors import SEND_AGAIN
from bankd.client.core.pending import ClientCall, Extension
from bankd.client.operations import Client
from bankd.errors import BankError, Code, OutcomeUnknown, Refusal
from bankd.status import (
    ClusterVersion,
    DigestReport,
    LeadershipMoved,
    MembershipReport,
    MeshStatus,
    Newcomer,
    NodeStatus,
    SnapshotTaken,
)
from bankd.types import LINEARIZABLE, LogIndex, NodeId
from bankd.wire.refusal_codec import to_error

STEP_S: Final = 5.0  # the timeout of one request of a change; it covers finding the leader and the new node
STATUS_S_MAX: Final = 2.0  # a running node answers for itself immediately
CALL_S_MIN: Final = 0.001  # with less time left no request is sent, since a clock may not even move by this much
LAST_CALL_S_MIN: Final = 0.1  # the timeout of a second call, if the first call has used up the time

_ABSENT: Final = ("NODE_NOT_SEEN", "FORMER_MEMBER")  # the reasons for a node that does not run with a new disk
_MEMBERS_CHANGE: Final = "the change of the members"

Watch = Callable[[MembershipReport], object]  # a callback for the progress of a membership change
Answers = list[tuple[str, NodeStatus | BankError]]  # for each address, the node's status or the error of the request


@attrs.frozen
class Step:
    """Members that are added and removed in one step."""

    add: tuple[Newcomer, ...] = ()
    remove: tuple[NodeId, ...] = ()


class ClusterOperations(Client, Protocol):
    """The methods for nodes and members."""

    async def node_status(self, endpoint: str | None = None, *, timeout_s: float | None = None) -> NodeStatus:
        """Return one node's own view: that of the node at `endpoint`, or of the node that serves this client."""
        return await _run(self, cluster_calls.node_status(), endpoint, timeout_s)

    async def members(self, endpoint: str | None = None, *, timeout_s: float | None = None) -> MeshStatus:
        """Return all nodes that one node knows by gossip, including those that wait to be added or are gone."""
        return await _run(self, cluster_calls.members(), endpoint, timeout_s)

    async def digest(self, index: int, *, endpoint: str | None = None, timeout_s: float | None = None) -> DigestReport:
        """Return a node's digest of its state right after the log index `index`.

        This waits until the node has applied that index. The index 0 means the last one that it has applied.
        """
        return await _run(self, cluster_calls.digest(index), endpoint, timeout_s)

    async def transfer_leader(self, target: str | None = None, *, timeout_s: float | None = None) -> LeadershipMoved:
        """Transfer leadership to the voter `target`, or to the most up-to-date one, and return once it leads.

        Raises:
          BankError: with the reason LEADERSHIP_NOT_MOVED, if the target cannot lead, or does not take over within an
            election timeout. A node that has just started applies its log first, so try again.
          OutcomeUnknown: the response was lost, or no new leader was known in time. `node_status` says who leads.
        """
        return await _run(self, cluster_calls.transfer_leader(target), None, timeout_s)

    async def add_node(
        self,
        node: str,
        *,
        address: str = "",
        learner: bool = False,
        dry_run: bool = False,
        watch: Watch | None = None,
        timeout_s: float | None = None,
    ) -> MembershipReport:
        """Make a running node a member, and return the final report.

        The node first copies the log, and votes once it has caught up. With `learner` it never votes. `address` is
        where the other nodes reach it, if that differs from the address that it announces.

        `watch` is called with the progress, twice a second. With `dry_run` nothing is changed, and the report says who
        the members would be.

        Copying a large state takes minutes, so give this a large `timeout_s`. If the time runs out, nothing is lost:
        call again, and the change continues.

        Raises:
          OutcomeUnknown: a leader may have begun the change, but the client could not see it finish in time (reason
            "CHANGE_UNDER_WAY"). The change may still take effect.
          BankError: the change is refused. `reason` says why, such as "NODE_NOT_SEEN", "QUORUM_WOULD_BE_LOST" or
            "CHANGE_IN_PROGRESS".
        """
        steps = [Step(add=(Newcomer(NodeId(node), address, learner),))]
        return await _change_members(self, steps, dry_run, watch, timeout_s)

    async def promote(
        self, node: str, *, watch: Watch | None = None, timeout_s: float | None = None
    ) -> MembershipReport:
        """Make a learner a voter once it has caught up, and return the final report.

        A node that is a learner by its own configuration stays among the report's `learners`. The arguments and errors
        are those of `add_node`.
        """
        steps = [Step(add=(Newcomer(NodeId(node)),))]
        return await _change_members(self, steps, dry_run=False, watch=watch, timeout_s=timeout_s)

    async def remove_node(
        self, node: str, *, dry_run: bool = False, watch: Watch | None = None, timeout_s: float | None = None
    ) -> MembershipReport:
        """Remove a member, and return the final report.

        The node stops when it learns of its removal. The arguments and errors are those of `add_node`.
        """
        return await _change_members(self, [Step(remove=(NodeId(node),))], dry_run, watch, timeout_s)

    async def replace_node(
        self,
        old: str,
        new: str,
        *,
        address: str = "",
        dry_run: bool = False,
        watch: Watch | None = None,
        timeout_s: float | None = None,
    ) -> MembershipReport:
        """Replace the voter `old` with the node `new` once that has caught up, and return the final report.

        Both changes happen in one step. The other arguments and the errors are those of `add_node`.

        If both names are the same, the node comes back with another disk: the old member is removed, and the node is
        added as soon as it runs. The call first asks the nodes for their status, which can take 5 s in addition to
        `timeout_s`.
        """
        add, remove = (Newcomer(NodeId(new), address),), (NodeId(old),)
        steps = [Step(add, remove)]
        if old == new:
            answers = await _statuses(self, STEP_S)
            steps = [Step(add=add)] if is_member_with_its_disk(new, answers) else [Step(remove=remove), Step(add=add)]
        return await _change_members(self, steps, dry_run, watch, timeout_s)

    async def upgrade(self, *, dry_run: bool = False, timeout_s: float | None = None) -> ClusterVersion:
        """Finalize an upgrade: raise the cluster version to the newest one that all nodes support, and return it.

        The nodes then use the formats of that version. Before the upgrade you can downgrade any node to its previous
        release. After the upgrade you cannot. Calling this again returns the version that the cluster has.

        With `dry_run` nothing is changed. The result has the version that the cluster would get, and the present index.

        Raises:
          OutcomeUnknown: a leader may have begun the upgrade, which may still take effect (reason "CHANGE_UNDER_WAY").
          BankError: nothing was changed. `reason` is "CHANGE_IN_PROGRESS", "PROGRAM_TOO_OLD" or "MEMBER_NOT_CONNECTED".
            With the last two, `metadata["nodes"]` names the nodes.
        """
        limit_s = self._options.limit_s(timeout_s)
        give_up_at = self._driver.now() + limit_s

        def left_s() -> float:
            return max(give_up_at - self._driver.now(), LAST_CALL_S_MIN)

        # This waits for a leader, so the statuses that follow are those of a working cluster.
        index = await _read_index(self, limit_s)
        answers = await _statuses(self, min(left_s() / 2, STATUS_S_MAX))
        statuses = [answer for _, answer in answers if isinstance(answer, NodeStatus)]
        statuses = statuses or [await _run(self, cluster_calls.node_status(), None, left_s())]
        version = cluster_calls.check_programs(statuses)
        if dry_run:
            cluster_calls.check_members(statuses, version)
            return ClusterVersion(version, LogIndex(index))
        try:
            return await _run(self, cluster_calls.upgrade(), None, left_s())
        except OutcomeUnknown as error:
            raise _change_under_way("the upgrade", error) from error

    async def snapshot(
        self, endpoint: str | None = None, *, at_least: int | None = None, timeout_s: float | None = None
    ) -> SnapshotTaken:
        """Make one node, of any role, take a snapshot, and return its description once it is durable.

        The snapshot holds every write that was acknowledged before the call. Finding that log index needs a quorum.
        With `at_least`, the snapshot covers that log index instead, and needs no quorum. `at_least=0` takes what the
        node has applied, which may lack the last acknowledged writes right after an election.

        If the node's last snapshot covers the index, that one is returned. A million transfers take seconds, so give
        this a large `timeout_s`. If the time runs out, the node continues: call again with the same `at_least`.
        """
        limit_s = self._options.limit_s(timeout_s)
        if at_least is None:
            give_up_at = self._driver.now() + limit_s
            at_least = await _read_index(self, limit_s)
            limit_s = max(give_up_at - self._driver.now(), LAST_CALL_S_MIN)
        return await _run(self, cluster_calls.trigger_snapshot(at_least), endpoint, limit_s)

    async def fetch_snapshot(
        self,
        snapshot: SnapshotTaken,
        write: Callable[[bytes], Awaitable[object]],
        *,
        endpoint: str,
        offset: int = 0,
        end: int | None = None,
        timeout_s: float | None = None,
    ) -> None:
        """Read the file of a snapshot from the node at `endpoint`, and pass it to `write` part by part, in order.

        Reading begins at the byte `offset`. If `end` is given, it stops after the part that holds the byte before
        `end`. The bytes are not verified. The async client awaits `write`.

        A part has at most 1 MiB, and each has `timeout_s` seconds. Within that time the client reconnects after a lost
        connection or a restart of the node, and reads on.

        Raises:
          SnapshotNotFound: the node no longer has this file. Take another snapshot.
        """
        limit_s = self._options.limit_s(timeout_s)
        end = snapshot.size_bytes if end is None else end
        await fetch_parts(self, endpoint, snapshot, offset, end, write, time_for_part=lambda: (limit_s, None))

    async def statuses(self, *, timeout_s: float | None = None) -> list[tuple[str, NodeStatus | BankError]]:
        """Ask all members in parallel, and return each one's address with its own view, or with its error.

        The members are those that the serving node names. If it knows no leader, or if no node answers within half the
        time, the endpoints that the client knows are asked as well. A member that answers at an endpoint given to the
        client, but not at its own address, is listed with that endpoint.
        """
        return await _statuses(self, self._options.limit_s(timeout_s))


async def fetch_parts(
    client: Client,
    endpoint: str,
    snapshot: SnapshotTaken,
    offset: int,
    end: int,
    write: Callable[[bytes], Awaitable[object]],
    time_for_part: Callable[[], tuple[float, Extension | None]],
) -> None:
    """Download a byte range of a snapshot file.

    `time_for_part` returns the timeout for the next part, and an optional `Extension`, which lets the download exceed
    that timeout while bytes keep arriving.
    """
    async with client._driver.pinned_to(endpoint, client._options.retry) as driver:
        while offset < end:
            timeout_s, extension = time_for_part()
            part = await driver.run(cluster_calls.read_snapshot(snapshot, offset, extension), timeout_s)
            await write(part.data)
            offset += len(part.data)


async def _read_index(client: Client, limit_s: float) -> int:
    """Return a log index that covers all acknowledged writes, by a linearizable read that lists one account."""
    page = await client._driver.run(calls.list_accounts("", 1, False, LINEARIZABLE), limit_s)
    return page.index


async def _statuses(client: Client, limit_s: float) -> Answers:
    give_up_at = client._driver.now() + limit_s
    first_status, addresses = await _member_addresses(client, limit_s)
    asked = tuple(dict.fromkeys([*addresses, *client._options.endpoints]))
    answers = await _ask_each(client, asked, max(give_up_at - client._driver.now(), LAST_CALL_S_MIN))
    no_answer = (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED)  # A refusal, as of a revoked token, must stay visible.
    all_silent = all(isinstance(answer, BankError) and answer.code in no_answer for _, answer in answers)
    if first_status is not None and all_silent:
        # Each node is asked on a new connection, for which a far node may need more time than is left. Report the
        # status that it has already sent, or the operator would take the last survivor of a cluster for lost.
        its_addresses = {member.address for member in first_status.members if member.node_id == first_status.node_id}
        answers = [(address, first_status if address in its_addresses else error) for address, error in answers]
    return one_answer_each(answers, addresses)


async def _member_addresses(client: Client, limit_s: float) -> tuple[NodeStatus | None, tuple[str, ...]]:
    """Return the status of the client's current node if it answers, and the addresses of the members.

    This leaves a part of `limit_s` for asking each member. A new client gets more of it, because it may first have to
    wait a second for a silent address (core/survey.py).
    """
    share = 3 / 4 if client._options.known.is_choosing else 1 / 2
    try:
        status = await client._driver.run(cluster_calls.node_status(), limit_s * share)
    except BankError:
        return None, client._driver.known_addresses()  # a node may have named the others in its handshake
    if status.leader_id and status.members:
        return status, member_addresses([status])
    known = client._driver.known_addresses()
    answers = await _ask_each(client, known, limit_s / 4)  # that node may be cut off, and others may know more
    return status, member_addresses([status, *(answer for _, answer in answers)], known)


async def _ask_each(client: Client, addresses: Sequence[str], limit_s: float) -> Answers:
    async def ask(address: str) -> tuple[str, NodeStatus | BankError]:
        try:
            return address, await _run(client, cluster_calls.node_status(), address, limit_s)
        except BankError as error:
            return address, error

    return await client._driver.run_all([partial(ask, address) for address in addresses])


async def _change_members(
    client: Client, steps: Sequence[Step], dry_run: bool, watch: Watch | None, timeout_s: float | None
) -> MembershipReport:
    """Take the steps in order, and return the last report. A dry run tries only the first step."""
    give_up_at = client._driver.now() + client._options.limit_s(timeout_s)
    report: MembershipReport | None = None
    for step in steps[:1] if dry_run else steps:
        report = await _take_step(client, step, report, dry_run, watch or (lambda report: None), give_up_at)
    assert report is not None, "a change has a step at least"
    return report


async def _take_step(
    client: Client, step: Step, report: MembershipReport | None, dry_run: bool, watch: Watch, give_up_at: float
) -> MembershipReport:
    """Repeat the request until the step is done. `report` is the last report of the step before.

    If that step removed the node and it is not back yet, `watch` gets a report in which the node is `awaited`, and
    `last_index` is 0.
    """
    absent_error: BankError | None = None  # the last answer, if it said that the node is not back yet
    last_error: BankError | None = None  # of the last request, if that got no answer from a leader
    is_in_doubt = False  # A leader may have acted on a request, and none has answered since.
    while True:
        now = client._driver.now()
        step_s = min(give_up_at - now, STEP_S)
        if step_s < CALL_S_MIN:
            if absent_error is not None and not is_in_doubt:
                raise absent_error
            raise _change_under_way(_MEMBERS_CHANGE, last_error)
        call = cluster_calls.change_members(step.add, step.remove, is_dry=dry_run)
        try:
            report = await client._driver.run(call, step_s)
        except BankError as error:
            is_in_doubt = is_in_doubt or (isinstance(error, OutcomeUnknown) and not dry_run)
            if report is None and not is_in_doubt:
                raise  # No leader has acted on this change.
            if error.reason in _ABSENT and report is not None and len(step.add) == 1:
                # This is usual in the second step of a replacement, while the removed node has not restarted yet.
                absent_error, is_in_doubt = error, False
                watch(attrs.evolve(report, is_done=False, awaited=step.add[0].node_id, last_index=LogIndex(0)))
            elif error.code is Code.FAILED_PRECONDITION and (error.retryable or not is_in_doubt):
                raise  # A leader refuses to go on, and says what it needs.
            elif client._driver.now() < now + step_s:
                # The client has given up early, as after a revoked token, or an opposite change by another operator.
                raise _change_under_way(_MEMBERS_CHANGE, error) from error
            last_error = error
        else:
            absent_error, last_error, is_in_doubt = None, None, False
            watch(report)
            if report.is_done or dry_run:
                return report


async def _run[T](client: Client, call: ClientCall[T], endpoint: str | None, timeout_s: float | None) -> T:
    limit_s = client._options.limit_s(timeout_s)
    if endpoint is None:
        return await client._driver.run(call, limit_s)
    async with client._driver.pinned_to(endpoint, any_bank=True) as driver:
        return await driver.run(call, limit_s)


def is_member_with_its_disk(node: str, answers: Answers) -> bool:
    """Return whether the node runs on the data directory with which it is a member.

    If so, resuming an interrupted replacement must not remove the node again.
    """
    statuses = [status for _, status in answers if isinstance(status, NodeStatus)]
    leader = max((status for status in statuses if status.role == "leader"), key=lambda one: one.term, default=None)
    # A member's `identity` and a node's `incarnation` both identify a data directory.
    known = {one.identity for one in leader.members if one.node_id == node} if leader is not None else set()
    return any(status.node_id == node and status.incarnation in known for status in statuses)


def member_addresses(statuses: Iterable[object], known: Iterable[str] = ()) -> tuple[str, ...]:
    """Return the addresses of the members that these statuses name, ordered by node id, and then the `known` ones."""
    members = [member for status in statuses if isinstance(status, NodeStatus) for member in status.members]
    named = sorted((member.node_id, member.address) for member in members if member.address)
    return tuple(dict.fromkeys([*(address for _, address in named), *known]))


def one_answer_each(answers: Answers, addresses: Iterable[str]) -> Answers:
    """Return one answer for each of the members at `addresses`.

    A member that is silent at its own address but answered at another one is listed with that one. This happens outside
    a container network, where only published ports can be reached.
    """
    answer_at = dict(answers)
    statuses = [(address, answer) for address, answer in answers if isinstance(answer, NodeStatus)]
    node_at = {member.address: member.node_id for _, status in statuses for member in status.members}
    answering_address = {status.node_id: address for address, status in statuses}
    listed_addresses = []
    for address in addresses:
        if isinstance(answer_at[address], NodeStatus):
            listed_addresses.append(address)
        else:
            silent_node = node_at.get(address, NodeId(""))
            listed_addresses.append(answering_address.get(silent_node, address))
    return [(listed, answer_at[listed]) for listed in dict.fromkeys(listed_addresses)]


def _change_under_way(what: str, last_error: BankError | None) -> BankError:
    """Return the error of a change that a leader may have begun. `last_error` is that of its last request."""
    message = f"{what} is not finished, and may still take effect: ask for the same again, and it continues"
    if last_error is not None:
        # The message of a lost write has advice about ids, which does not apply here.
        why = last_error.refusal.message.replace(f": {SEND_AGAIN}", "").removeprefix(f"{SEND_AGAIN}; last: ")
        message += f"; last: {why}"
    return to_error(Refusal(Code.DEADLINE_EXCEEDED, "CHANGE_UNDER_WAY", message, retryable=True))
