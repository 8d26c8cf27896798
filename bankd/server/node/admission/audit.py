"""Log administrative actions, opening balances and denied calls, on the node that the caller is connected to.

Each client has an `AuditTrail`. An audit line includes the result of its call, so logging takes two steps. When a call
arrives, the client's `Session` gets a callback from `logger_for`. The node later invokes that callback with the answer.
`bankd/server/process/audit_log.py` formats and rate-limits the lines. A call that a follower forwards is logged by the
follower, and not by the leader.

Some actions take many calls: a client polls a membership change by resending it, and downloads a snapshot or the Raft
log in chunks. Such a *continuation* is logged only if its line differs from the client's previous line. So the audit
log shows when the action began. The progress of a membership change is in the node's `configuration_changed` lines.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from bankd.core.ledger.commands import AccountCreated, CreateAccount
from bankd.core.ledger.queries import ReadLog
from bankd.errors import Code, ProtocolError, Refusal
from bankd.server.auth.callers import name_for_log
from bankd.server.auth.roles import ADMINISTRATIVE
from bankd.server.process.audit_log import AuditLog
from bankd.wire.client_codec import decode_create_account
from bankd.wire.frames import Frame, FrameKind
from bankd.wire.methods import METHODS, Method
from bankd.wire.operator_calls import ChangeMembers, GetDigest, ReadSnapshot, TransferLeadership, TriggerSnapshot
from bankd.wire.reads import Read
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.requests import Write, decode_request

log = logging.getLogger("bankd.node.audit")

# Calls of these methods are logged with their result, but CREATE_ACCOUNT only with an opening balance. Other calls are
# logged only if they are denied. That includes the two that a shipper may send for each call of a client.
_ACTIONS: Final = ADMINISTRATIVE - {Method.CONFIRM_BACKUP, Method.FOLLOW_ARCHIVE}
AUDITED_METHODS: Final = _ACTIONS | {Method.CREATE_ACCOUNT}
# A larger request is logged only by its size, because even an unauthorized client could make the node decode it.
DECODED_BYTES_MAX: Final = 4096

# A callback that records the answer to one call. The answer is a `Refusal`, this node's result object, or the leader's
# response `Frame` if the call was forwarded.
Note = Callable[[object], None]


class AuditTrail:
    """Logs the calls of one client. `name` is its authenticated name, or "" if it is anonymous."""

    def __init__(self, name: str, host: str, audit: AuditLog) -> None:
        self._who = name_for_log(name, has_token=False)
        self._host = host
        self._audit = audit
        self._last_line = ("", "", "")  # method, description and result of the last administrative call

    def logger_for(self, method: int, body: bytes) -> Note:
        """Return the callback that logs this call once it is answered. `method` must be in AUDITED_METHODS."""
        if method == Method.CREATE_ACCOUNT:
            return partial(self._log_opening_balance, body)
        return partial(self._log_admin_call, Method(method).name.lower(), *_describe(method, body))

    def note_refusal(self, method: int, refusal: Refusal) -> None:
        """Log a call that failed authentication or authorization, unless `_log_admin_call` logs it anyway."""
        if method == Method.DRY_RUN and refusal.code is Code.PERMISSION_DENIED:
            return  # This is how a tenant asks what it may do. Other callers get `denied`, which is not logged either.
        if refusal.code in (Code.UNAUTHENTICATED, Code.PERMISSION_DENIED) and method not in _ACTIONS:
            method_name = Method(method).name.lower() if method in METHODS else "unknown"
            self._audit.denial(self._who, self._host, method_name, refusal.message, refusal.reason)

    def _log_admin_call(self, method_name: str, description: str, is_continuation: bool, answer: object) -> None:
        line = method_name, description, answer.reason if isinstance(answer, Refusal) else "OK"
        if not (is_continuation and line == self._last_line):
            self._last_line = line
            self._audit.action(self._who, self._host, *line)

    def _log_opening_balance(self, body: bytes, answer: object) -> None:
        """Log a CreateAccount with a nonzero opening balance, if it has or may have taken effect."""
        if result := _create_account_result(answer):
            match decode_request(Method.CREATE_ACCOUNT, body):
                case Write(command=CreateAccount(account, balance)) if balance:
                    self._audit.opening(self._who, self._host, f"opening balance {balance} for {account}", result)


def _create_account_result(answer: object) -> str:
    """Return what the log says about this answer to CreateAccount, or "" if the call certainly opened no account.

    An idempotent retry is logged too, because the node that took the first request may have crashed before it wrote its
    line.
    """
    if isinstance(answer, Frame):  # the leader's response to a forwarded call
        try:
            answer = decode_create_account(answer.body)
        except ProtocolError:
            return "OUTCOME_UNKNOWN"
    if isinstance(answer, AccountCreated) and answer.success:
        return "REPEATED" if answer.repeated else "OK"
    return answer.reason if isinstance(answer, Refusal) and answer.code is Code.UNKNOWN else ""


def forwarded_answer(frame: Frame) -> object:
    """Convert the leader's answer for a `Note`: decode an error to a `Refusal`, and leave a response as it is."""
    return decode_refusal(frame.body) if frame.kind is FrameKind.ERROR else frame


def _describe(method: int, body: bytes) -> tuple[str, bool]:
    """Return (description, is_continuation) for the audit line of an administrative request."""
    if len(body) > DECODED_BYTES_MAX:
        return f"a request of {len(body)} bytes", False
    match decode_request(method, body):
        case ChangeMembers(add, remove, is_dry):
            changes = [f"add {newcomer.node_id}{' as a learner' if newcomer.is_learner else ''}" for newcomer in add]
            changes += [f"remove {node_id}" for node_id in sorted(remove)]
            return ("try to " if is_dry else "") + ", ".join(changes), True
        case ReadSnapshot(index, term, offset):
            return f"snapshot {index}-{term}" if index else "the newest snapshot", offset > 0
        case Read(query=ReadLog()):
            return "the log", True
        case TransferLeadership(target):
            return f"to {target or 'the most up-to-date voter'}", False
        case TriggerSnapshot(index) | GetDigest(index):
            return f"at index {index}" if index else "now", False
        case Refusal():
            return "a malformed request", False
        case _:
            return "", False
