"""Enforce tenant isolation on a node: apply server/auth/tenants.py to the calls of a caller with read prefixes.

The parameter `within` is the tuple of the caller's read prefixes. `authorize_read` restricts a request, and the
`*_as_seen` functions redact a response.

The node that the caller is connected to does all of this. So it also filters what the leader answers to a forwarded
write, and a leader needs to know nothing about tenants.
"""

from typing import Final

import attrs

from bankd.core.ledger.commands import (
    CreateAccount,
    Outcome,
    RequestConflict,
    RowDetail,
    SubmitTransactions,
    SubmitTransfers,
    TransfersDone,
)
from bankd.core.ledger.queries import DryRun
from bankd.core.ledger.reads.within import Within
from bankd.core.replica import refusals
from bankd.core.replica.effects import ReadDone
from bankd.errors import Code, ProtocolError, Refusal
from bankd.server.auth.roles import Rights, check_call
from bankd.server.auth.tenants import WHOLE_BANK_DENIED, answer_as_seen, narrow, outcome_as_seen, status_as_seen
from bankd.server.node.io.replies import CallResult
from bankd.status import NodeStatus
from bankd.types import ROW_ID_CONFLICT, LogIndex, TimeNs
from bankd.values.backup_tickets import BackupTicket
from bankd.wire import client_codec as codec
from bankd.wire.dry_run import METHODS
from bankd.wire.frames import RESPONSE, Frame, FrameKind
from bankd.wire.methods import Method
from bankd.wire.reads import Read
from bankd.wire.refusal_codec import decode_refusal, encode_refusal
from bankd.wire.requests import Request, Write
from bankd.wire.responses import encode_response
from bankd.wire.transactions import ID_CONFLICT, decode_transactions_done

RIGHTS_CHANGED: Final = Refusal(
    Code.UNAVAILABLE,
    "RIGHTS_CHANGED",
    "the read prefixes of this caller changed while the read waited; send it again",
    retryable=True,
)


def authorize_read(rights: Rights, request: Request | Refusal) -> Request | Refusal:
    """Restrict a read to the tenant's accounts, or return a refusal. The method must already be authorized."""
    if not isinstance(request, Read):
        return request
    dry_run_commands = request.query.commands if isinstance(request.query, DryRun) else ()
    for command in dry_run_commands:
        if (refusal := check_call(rights, METHODS[type(command)], command)) is not None:
            return attrs.evolve(refusal, message=f"{refusal.message}; its dry runs need the rights of the real calls")
    query = narrow(rights.read_prefixes, request.query)
    return query if isinstance(query, Refusal) else attrs.evolve(request, query=query)


def result_as_seen(within: Within, request: Request, result: CallResult | Refusal) -> CallResult | Refusal:
    """Filter a result from this node down to what the tenant may see. A result that has no filter is denied."""
    # A `Refusal` is an error of the node, such as "no leader". What the ledger refuses is an `Outcome`, filtered below.
    if isinstance(result, Refusal | BackupTicket):
        return result
    if isinstance(request, Write) and isinstance(result, Outcome):
        return outcome_as_seen(within, request.command, result)
    if isinstance(request, Read) and isinstance(result, ReadDone):
        answer = answer_as_seen(within, request.query, result.answer)
        return answer if isinstance(answer, Refusal) else attrs.evolve(result, answer=answer)
    return status_as_seen(result) if isinstance(result, NodeStatus) else WHOLE_BANK_DENIED


def forwarded_as_seen(within: Within, write: Request | None, answer: Frame) -> Frame:
    """Filter the leader's response to a tenant's write. It is encoded again, which drops unknown fields."""
    assert isinstance(write, Write), f"{write} of a tenant was forwarded"
    try:
        outcome = _decode_outcome(write, answer)
    except ProtocolError:  # The leader had the call, and its answer cannot be read.
        outcome = refusals.outcome_unknown(None)  # None: the error names no leader
    if isinstance(outcome, Refusal):
        seen: bytes | Refusal = outcome
    else:
        seen = encode_response(write.method, write, outcome_as_seen(within, write.command, outcome))
    if isinstance(seen, Refusal):
        return attrs.evolve(answer, kind=FrameKind.ERROR, body=encode_refusal(seen))
    return attrs.evolve(answer, body=seen)


def _decode_outcome(write: Write, answer: Frame) -> Outcome | Refusal:
    """Decode the response to a write. Raises ProtocolError."""
    command = write.command
    if answer.kind is not RESPONSE:
        refusal = decode_refusal(answer.body)
        if refusal.reason != ID_CONFLICT:
            return refusal
        # An id conflict names the fields in which the recorded write differs, and that write may be another tenant's.
        # Turn the error back into an outcome, so that `outcome_as_seen` can redact it.
        differs = tuple(refusal.metadata.get("differs", "").split(","))
        if isinstance(command, CreateAccount):
            return RequestConflict(differs)
        # This is the outcome of a batch whose only row, row 0, conflicts. The zeros stand in for its index and time.
        detail = RowDetail(LogIndex(0), TimeNs(0), differs=differs)
        return TransfersDone(detail.index, detail.time_ns, bytes([ROW_ID_CONFLICT]), {0: detail})
    if isinstance(command, SubmitTransactions):
        return decode_transactions_done(answer.body, len(command.transactions))
    if not isinstance(command, SubmitTransfers):
        return codec.decode_create_account(answer.body)
    if write.method is Method.TRANSFER:
        return codec.decode_transfer(answer.body)
    return codec.decode_submit_transfers(answer.body, len(command))
