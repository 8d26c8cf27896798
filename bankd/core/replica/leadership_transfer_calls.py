"""Answer the call that asked for a leadership transfer.

Raft transfers the leadership; this module only remembers who asked. `Replica` calls `begin` with the call, and `follow`
after Raft has reported events. The call is answered once: when a leader of a later term is known, when the transfer is
aborted, or at the deadline of the call. The transfer can outlast that deadline. Until it ends, further calls are
refused, because they would get the answer for a target that they did not name.
"""

from bankd.core.raft.core import InvalidTransferTarget, NotLeader, Raft
from bankd.core.raft.ready import LeadershipTransferAborted, Role
from bankd.core.replica import refusals
from bankd.core.replica.effects import AnswerCall
from bankd.core.replica.events import TransferLeadershipCall
from bankd.errors import Refusal
from bankd.status import LeadershipMoved
from bankd.types import NodeId, Term


class LeadershipTransfer:
    """The leadership transfer in progress, and the call that waits for it."""

    def __init__(self) -> None:
        self._call: TransferLeadershipCall | None = None  # until it has an answer
        self._term: Term | None = None  # the term of the transfer in progress, if there is one

    def begin(self, call: TransferLeadershipCall, raft: Raft, answer: AnswerCall) -> None:
        if self._call is not None or self._term is not None:
            answer(
                call.reply_to,
                refusals.leadership_not_moved("another leadership transfer is in progress", raft.leader_id),
            )
            return
        if call.target == raft.node_id and raft.leads:
            answer(call.reply_to, LeadershipMoved(raft.node_id, raft.term))
            return
        try:
            raft.transfer_leadership(call.target)
        except NotLeader:
            answer(call.reply_to, refusals.not_leader(raft.leader_id))
        except InvalidTransferTarget as invalid:
            answer(call.reply_to, refusals.leadership_not_moved(str(invalid), raft.leader_id))
        else:
            self._call, self._term = call, raft.term

    def follow(self, raft: Raft, answer: AnswerCall) -> None:
        """Answer the call if this node no longer leads and the new leader is known."""
        if self._term is not None and (raft.role, raft.term) != (Role.LEADER, self._term):
            self._term = None
        if self._term is None and self._call is not None and raft.leader_id is not None:
            self._finish(LeadershipMoved(raft.leader_id, raft.term), answer)

    def aborted(self, event: LeadershipTransferAborted, node_id: NodeId, answer: AnswerCall) -> None:
        self._term = None
        if self._call is not None:
            message = f"{event.target} did not take over within an election timeout; {node_id} still leads"
            self._finish(refusals.leadership_not_moved(message, node_id), answer)

    def expire(self, now_ns: int, answer: AnswerCall) -> None:
        if self._call is not None and self._call.deadline_ns <= now_ns:
            self._finish(refusals.change_unknown("no new leader was elected before the deadline"), answer)

    def refuse_all(self, refusal: Refusal, answer: AnswerCall) -> None:
        if self._call is not None:
            self._finish(refusals.change_unknown(refusal.message), answer)

    def _finish(self, result: LeadershipMoved | Refusal, answer: AnswerCall) -> None:
        assert self._call is not None, "no call waits for a leadership transfer"
        answer(self._call.reply_to, result)
        self._call = None
