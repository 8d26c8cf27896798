"""Log administrative actions, opening balances and denied calls, on the node that the caller is connected to.

`bankd/server/process/audit_log.py` writes the lines. A forwarded call is logged here, and not by the leader.

A client repeats a membership change until it is complete, and reads a snapshot or the log in many parts. Such calls add
a line only if it differs from the last one. So a line says that the action began, and `configuration_changed` lines say
how it went on.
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

FOLLOWED: Final = ADMINISTRATIVE | {Method.CREATE_ACCOUNT}  # the log needs the answers to these calls
DECODED_BYTES_MAX: Final = 4096  # larger requests are not decoded for the log: any client can send one

Note = Callable[[object], None]  # takes the answer to one call: a Refusal, or anything else


class AuditTrail:
    """Logs the calls of one client."""

    def __init__(self, name: str, host: str, audit: AuditLog) -> None:
        self._who = name_for_log(name, has_token=False)
        self._host = host
        self._audit = audit
        self._last = ("", "", "")

    def follow(self, method: int, body: bytes) -> Note:
        """Return the function that logs a call in FOLLOWED, given its answer."""
        if method == Method.CREATE_ACCOUNT:
            return partial(self._opened, body)
        return partial(self._answered, Method(method).name.lower(), *_describe(method, body))

    def note_refusal(self, method: int, refusal: Refusal) -> None:
        """Log a refusal if it is a denial. An administrative call has its line already."""
        if refusal.code in (Code.UNAUTHENTICATED, Code.PERMISSION_DENIED) and method not in ADMINISTRATIVE:
            call = Method(method).name.lower() if method in METHODS else "unknown"
            self._audit.denial(self._who, self._host, call, refusal.message, refusal.reason)

    def _answered(self, call: str, what: str, continues: bool, answer: object) -> None:
        line = call, what, answer.reason if isinstance(answer, Refusal) else "OK"
        if not (continues and line == self._last):
            self._last = line
            self._audit.action(self._who, self._host, *line)

    def _opened(self, body: bytes, answer: object) -> None:
        if result := _result_of_opening(answer):
            match decode_request(Method.CREATE_ACCOUNT, body):
                case Write(command=CreateAccount(account, balance)) if balance:
                    self._audit.opening(self._who, self._host, f"opening balance {balance} for {account}", result)


def _result_of_opening(answer: object) -> str:
    """Return what the log says about this answer to CreateAccount, or "" if the call certainly opened no account.

    A repeat is logged too, because the node that took the first request may have ended before it wrote its line.
    """
    if isinstance(answer, Frame):
        try:
            answer = decode_create_account(answer.body)
        except ProtocolError:
            return "OUTCOME_UNKNOWN"
    if isinstance(answer, AccountCreated) and answer.success:
        return "REPEATED" if answer.repeated else "OK"
    return answer.reason if isinstance(answer, Refusal) and answer.code is Code.UNKNOWN else ""


def forwarded_answer(frame: Frame) -> object:
    """Return another node's answer to a call, as a `Note` takes it."""
    return decode_refusal(frame.body) if frame.kind is FrameKind.ERROR else frame


def _describe(method: int, body: bytes) -> tuple[str, bool]:
    """Return what a call asks for, and whether it may continue the call before it."""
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
