"""Raise the cluster version: the leader's side of `bankctl cluster upgrade` (see `core.versions`).

The version is raised to the newest one that the leader's program reads. This is refused unless every other member is
connected and reads it, too: a voter or learner that runs an old program would be excluded by the raise. Each node says
what it reads in its Hello, so the driver reports it for each connected peer (`PeerConnected`, `PeerUnreachable`).

A call is answered when the raise is committed, or soon with a refusal that asks the caller to repeat it
(`waiting_calls`). A repeated call waits for the same raise, whichever leader began it, and is answered immediately when
the cluster has that version.

In a new cluster, whose log has no command yet, the leader raises the version by itself. So the operator of a new
cluster need not know of versions. Nothing is lost by it: the cluster can still be begun again with an old program.

Limits: a node can be started with its old program between the check and the commit. Its peers refuse it then, as after
any raise.
"""

from bankd.core.raft.core import ChangeRefused, Raft
from bankd.core.replica import refusals
from bankd.core.replica.effects import AnswerCall
from bankd.core.replica.events import UpgradeCall
from bankd.core.replica.waiting_calls import WaitingCalls
from bankd.errors import Refusal
from bankd.status import ClusterVersion
from bankd.types import NodeId


class Upgrade(WaitingCalls[UpgradeCall]):
    """The calls that wait for a raise, and what the connected peers read."""

    def __init__(self, raft: Raft, version_max: int, version_of_all: int) -> None:
        """`version_of_all`: one that every node reads which can connect to this one."""
        super().__init__()
        self._raft = raft
        self._version_max = version_max
        self._version_of_all = min(version_of_all, version_max)
        self._peers: dict[NodeId, int] = {}  # the newest cluster version that each connected peer reads

    def connected(self, peer: NodeId, version_max: int) -> None:
        self._peers[peer] = version_max

    def disconnected(self, peer: NodeId) -> None:
        self._peers.pop(peer, None)

    def follow(self, now_ns: int, answer: AnswerCall) -> None:
        """Raise the version if that is possible now, and answer the calls that are done or due."""
        result, not_yet = self._advance(), refusals.upgrade_in_progress(self._version_max)
        self.answer_each(lambda _, is_due: result or (not_yet if is_due else None), now_ns, answer)

    def raise_in_new_cluster(self) -> None:
        """Raise the version if this node leads, to one that every member reads.

        The caller has checked that the log has no command.
        """
        raft = self._raft
        if raft.leads and raft.configuration.version < self._version_max:
            version = self._version_max if self._check_members() is None else self._version_of_all
            if raft.configuration.version < version:
                self._raise_version(version)

    @property
    def is_possible(self) -> bool:
        """Whether there is a newer version, and no member is known to run a program that does not read it."""
        return self._raft.configuration.version < self._version_max and not self._old_members()

    def _old_members(self) -> set[NodeId]:
        wanted = self._version_max
        return {peer for peer in self._raft.configuration.members if self._peers.get(peer, wanted) < wanted}

    def _advance(self) -> ClusterVersion | Refusal | None:
        """Take the next step, if there is one. Return how the raise ended; None: it is not committed yet."""
        raft = self._raft
        if not raft.leads:
            return refusals.not_leader(raft.leader_id)
        if raft.committed_version >= self._version_max:
            return ClusterVersion(raft.committed_version, raft.committed_configuration_index)
        if raft.configuration.version >= self._version_max:
            return None
        return self._check_members() or self._raise_version(self._version_max)

    def _check_members(self) -> Refusal | None:
        """Return why the version cannot be raised with the present members, or None if it can."""
        raft, wanted = self._raft, self._version_max
        others = raft.configuration.members - {raft.node_id}
        if old := self._old_members():
            return refusals.program_too_old(old, wanted)
        progress = raft.progress
        if silent := {peer for peer in others if peer not in self._peers or not progress[peer].recent_active}:
            return refusals.not_connected(silent, wanted)
        return None

    def _raise_version(self, version: int) -> Refusal | None:
        try:
            self._raft.raise_version(version)
        except ChangeRefused as refused:
            if refused.reason == "change_in_progress":
                return refusals.change_in_progress(self._raft.configuration)
            # Otherwise try again: the leader is new, or about to transfer its leadership.
        return None
