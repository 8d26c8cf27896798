"""Raise the cluster version: the leader's side of `bankctl cluster upgrade` (see `core.versions`).

The version is raised to the newest one that the leader's program reads. This is refused unless every other member is
connected and reads it, too: a voter or learner that runs an old program would be excluded by the raise. Each node says
what it reads in its Hello, so the driver reports it for each connected peer (`PeerConnected`, `PeerUnreachable`).

A call is answered when the raise is committed, or soon with a refusal that asks the caller to repeat it
(`waiting_calls`). A repeated call waits for the same raise, whichever leader began it, and is answered immediately when
the cluster has that version.

The leader of a new cluster raises the version by itself, so that its operator need not know of versions. A raise ends
the way back to an older program, so a cluster that had one is left to its operator. The nonces of each node's starts
show which programs it has run (`core.replica.past_programs`), and they outlast restarts and changes of leader.

    what is known of the members                      the leader raises the version when all are connected
    one has run another program                       never
    the members have changed                          never, because a node that left may have run an older program
    all have only ever run this program               also after the first write
    anything else, such as a restore or many starts   only before the first write, when no data can be lost by it

A node that requires TLS cannot be reached by the oldest programs. Before the first write it always raises the version
to `version_of_all`, which makes the cluster check its callers.

Limits: a node can be started with its old program between the check and the commit. Its peers refuse it then, as after
any raise. An older program that ran on a lost disk leaves no trace in a leader that never met that node.
"""

from bankd.core.raft.core import ChangeRefused, Raft
from bankd.core.replica import refusals
from bankd.core.replica.effects import AnswerCall
from bankd.core.replica.events import UpgradeCall
from bankd.core.replica.past_programs import Past
from bankd.core.replica.waiting_calls import WaitingCalls
from bankd.errors import Refusal
from bankd.status import ClusterVersion
from bankd.types import NodeId


class Upgrade(WaitingCalls[UpgradeCall]):
    """The calls that wait for a raise, and what the connected peers read."""

    def __init__(self, raft: Raft, version_max: int, version_of_all: int, past: Past) -> None:
        """Start without any connected peer.

        Every node that can connect to this one reads `version_of_all`. `past` says which releases this node has run.
        """
        super().__init__()
        self._raft = raft
        self._version_max = version_max
        self._version_of_all = min(version_of_all, version_max)
        self._peers: dict[NodeId, int] = {}  # the newest cluster version that each connected peer reads
        self._pasts = {raft.node_id: past}  # of this node and its peers, as of their last connection
        self.may_raise_late = past is Past.SAME_PROGRAM  # False: `raise_after_first_write` would do nothing

    def connected(self, peer: NodeId, version_max: int, past: Past) -> None:
        self._peers[peer] = version_max
        self._pasts[peer] = past

    def disconnected(self, peer: NodeId) -> None:
        self._peers.pop(peer, None)

    def follow(self, now_ns: int, answer: AnswerCall) -> None:
        """Raise the version if that is possible now, and answer the calls that are done or due."""
        result, not_yet = self._advance(), refusals.upgrade_in_progress(self._version_max)
        self.answer_each(lambda _, is_due: result or (not_yet if is_due else None), now_ns, answer)

    def raise_before_first_write(self) -> None:
        """Raise the version if this node leads, to one that every member reads.

        The caller has checked that the log has no command.
        """
        raft = self._raft
        if raft.leads and raft.configuration.version < self._version_max:
            to_newest = self.is_possible and self._check_members() is None
            version = self._version_max if to_newest else self._version_of_all
            if raft.configuration.version < version:
                self._raise_version(version)

    def raise_after_first_write(self) -> None:
        """Raise the version if this node leads, and every member proves that it has only ever run this program."""
        raft = self._raft
        if raft.committed_version >= self._version_max:
            self.may_raise_late = False
            return
        is_proven = all(self._pasts.get(member) is Past.SAME_PROGRAM for member in raft.configuration.members)
        if is_proven and raft.leads and self.is_possible and self._check_members() is None:
            self._raise_version(self._version_max)

    @property
    def is_possible(self) -> bool:
        """Whether there is a newer version, and nothing is known that forbids a raise without an operator."""
        configuration = self._raft.configuration
        if configuration.version >= self._version_max or self._old_members():
            return False
        if any(self._pasts.get(member) is Past.OTHER_PROGRAM for member in configuration.members):
            return False
        if self._pasts[self._raft.node_id] is Past.UNKNOWN:
            # As after a restore. This node then raises the version only before the first write, which can lose no data.
            return True
        # A node that has left may have run an older program. Only a change of the members records directory ids.
        have_members_changed = bool(configuration.directory_ids)
        return not have_members_changed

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
