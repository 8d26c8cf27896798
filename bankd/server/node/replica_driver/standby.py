"""Let the node of an embedded bank copy the log that another instance stores in the archive, and answer from it.

The node stays the leader of its own Raft group, but is *passive*: it makes no entry, and appends those that its shipper
brings (shipper/following.py). So its log equals the archive's, index by index.

The gate (backup_gate.py) parks each fresh call until the shipper has read the archive to its end. A read then runs as
usual. A write is tried as a dry run. If that records nothing, as with a repeated id, the dry run's outcome is the
answer. Otherwise the write is parked again, and waits until the shipper has taken the archive over. But a write of
the outbox's worker is refused, because all instances find its entry in their common database.
"""

from typing import Final, Protocol

import attrs

from bankd.core.ledger.commands import Outcome, TransfersDone, Unreadable
from bankd.core.ledger.queries import DryRun, DryRunDone, LogPage
from bankd.core.raft.messages import EntryType
from bankd.core.replica import refusals
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import ReadDone, Result
from bankd.core.replica.events import Calls, DigestCall, ReadCall, ReplicaCall, WriteCall
from bankd.errors import Code, MustInstall, Refusal
from bankd.server.node.io.receiver import Receiver
from bankd.server.node.replica_driver.backup_gate import BackupGate
from bankd.server.node.replica_driver.backup_mode import BackupMode
from bankd.server.node.replica_driver.calls import PendingCall, ResumedCall
from bankd.server.node.replica_driver.loop import ReplicaLoop
from bankd.types import LogIndex, Stale
from bankd.values.backup_tickets import STANDBY, FollowArchive
from bankd.values.copies import evolve
from bankd.wire.reads import Read
from bankd.wire.requests import Write

_CANNOT_FOLLOW: Final = Refusal(
    Code.FAILED_PRECONDITION, "CANNOT_FOLLOW", "these entries do not continue the log of this start of the node"
)
_LEFT_TO_OWNER: Final = Refusal(Code.UNAVAILABLE, STANDBY, "another instance owns the archive; nothing was written")


class Node(Protocol):
    """What is needed here of the node in node.py, which imports this module."""

    replica: Replica
    loop: ReplicaLoop
    receiver: Receiver
    backup_gate: BackupGate
    backup_mode: BackupMode
    calls_under_way: int

    def make_write_call(self, call: PendingCall) -> WriteCall | None: ...

    def answer(self, call: PendingCall, result: Result) -> None: ...

    def answer_unless_held(self, call: PendingCall, result: Result) -> None: ...


class Standby:
    """The node as its gate sees it (`backup_gate.Ledger`), and the call FollowArchive. `instance` names this start."""

    def __init__(self, node: Node, instance: int) -> None:
        self.must_install = False  # The node is ending, so that a fetched copy of the bank can take its place.
        self._node = node
        self._instance = instance
        self._adopted_index = 0

    # For the gate

    @property
    def applied_index(self) -> int:
        return self._node.replica.ledger.applied_index

    @property
    def is_empty(self) -> bool:
        return not self._node.replica.ledger.account_count

    @property
    def next_expiry_ns(self) -> int | None:
        replica = self._node.replica
        return replica.ledger.next_expiry_ns if replica.no_room is None else None

    def is_archived(self, index: int) -> bool:
        return self._node.replica.raft.last_index <= max(index, self._adopted_index)

    def set_passive(self, *, is_passive: bool) -> None:
        self._node.replica.set_passive(is_passive=is_passive)
        self._node.loop.wake()

    def run(self, call: PendingCall) -> None:
        request = call.request
        resumed = ResumedCall(call, is_checked=self._node.backup_gate.follows)
        if isinstance(request, Read):
            self._post(ReadCall(resumed, request.query, request.mode, call.deadline_ns))
        elif resumed.is_checked:
            assert isinstance(request, Write), f"{request} was parked"
            assert not isinstance(request.command, Unreadable), "an admitted write is valid"
            self._post(ReadCall(resumed, DryRun([request.command]), Stale(), call.deadline_ns))
        elif (write := self._node.make_write_call(call)) is not None:
            self._post(write)
        else:
            call.replies.flush()

    def _post(self, call: ReplicaCall) -> None:
        self._node.calls_under_way += 1
        self._node.loop.post(Calls([call]))

    def finish(self, resumed: ResumedCall, result: Result) -> None:
        """Take the result of a call that `run` has begun."""
        node, call = self._node, resumed.call
        if isinstance(call.request, Write) and isinstance(result, ReadDone):
            assert isinstance(result.answer, DryRunDone), "a standby only tries a write"
            if not result.answer.is_write:
                result = _outcome_of(result.answer)
            elif call.is_background:
                result = _LEFT_TO_OWNER
            elif node.replica.no_room is not None:  # A claim would only stall the owner.
                result = node.replica.no_room
            else:
                node.backup_gate.park(call, is_new_write=True)
                return
        if resumed.is_checked and node.backup_gate.follows:
            node.answer(call, result)
        else:
            node.answer_unless_held(call, result)
        call.replies.flush()

    # For the shipper

    def with_standing(self, result: Result) -> Result:
        """Add to a page of the log what the shipper must know of this node."""
        node = self._node
        if not (isinstance(result, ReadDone) and isinstance(result.answer, LogPage)):
            return result
        mode, gate = node.backup_mode, node.backup_gate
        instance = self._instance if mode.takes_turns else 0
        page = evolve(result.answer, instance=instance, standing=gate.standing, archive=mode.main_archive)
        return evolve(result, answer=evolve(page, called_ns=gate.called_ns))

    def follow(self, call: PendingCall, request: FollowArchive) -> None:
        """Take a call of FollowArchive."""
        node, replica = self._node, self._node.replica
        if request.instance != self._instance or not node.backup_mode.takes_turns:
            node.answer(call, _CANNOT_FOLLOW)
        elif request.is_fetched:
            self.must_install = True
            node.backup_gate.set_following(follows=True)
            node.backup_gate.refuse_all(refusals.standby())
            node.loop.fail(MustInstall("another instance has continued the bank, which was fetched from the archive"))
        # A claim has no body, and fresh reads need it. Closing needs one more confirmation.
        elif replica.no_room is not None and any(request.bodies) and node.backup_gate.closing is None:
            node.answer(call, replica.no_room)
        elif not self._is_next(request):
            node.answer(call, _CANNOT_FOLLOW)
        else:
            node.backup_gate.set_following(follows=True)
            replica.raft.adopt(list(zip(map(EntryType, request.types), request.bodies, strict=True)))
            self._adopted_index = replica.raft.last_index
            node.receiver.calls.append(DigestCall(call, LogIndex(self._adopted_index), call.deadline_ns))

    def _is_next(self, request: FollowArchive) -> bool:
        replica = self._node.replica
        is_well_formed = len(request.types) == len(request.bodies) and set(request.types) <= set(EntryType)
        is_at_end = replica.raft.last_index == replica.ledger.applied_index == request.after
        return is_well_formed and is_at_end and replica.leads and replica.ledger.digest == request.digest


def _outcome_of(tried: DryRunDone) -> Outcome:
    """Return the outcome of a write that records nothing. A dry run gives it the index of an entry that never comes."""
    outcome = tried.outcomes[0]
    return attrs.evolve(outcome, index=tried.index) if isinstance(outcome, TransfersDone) else outcome
