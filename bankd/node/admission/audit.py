"""Log what operators do: one line for each administrative action, on the node that the caller is connected to.

    audit who=ann host=10.0.0.5 call=change_members what='add n4' result=OK

`result` is OK, or the reason of the refusal. A forwarded call is logged here, and not by the leader.

A client repeats a membership change until it is complete, and reads a snapshot in many parts. Such calls add a line
only if it differs from the last one. So a line says that the action began, and `configuration_changed` lines say how it
went on.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from bankd.errors import Refusal
from bankd.node.io.error_text import quoted
from bankd.process.logging_setup import RateLimitedLog
from bankd.wire.frames import Frame, FrameKind
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.requests import (
    ChangeMembers,
    GetDigest,
    ReadSnapshot,
    TransferLeadership,
    TriggerSnapshot,
    decode_request,
)

log = logging.getLogger("bankd.node.audit")
log.setLevel(logging.INFO)  # also if log.level is higher

ANONYMOUS: Final = "anonymous"
DECODED_BYTES_MAX: Final = 4096  # larger requests are not decoded for the log: any client can send one

Note = Callable[[object], None]  # takes the answer to one call: a Refusal, or anything else


class AuditTrail:
    """Logs the administrative actions of one client.

    All clients share the two logs, which are rate limited: a client that repeats a call must not fill the disk. Refused
    calls have a log of their own, so that they cannot hide the others.
    """

    def __init__(self, who: str, host: str, done: RateLimitedLog, refused: RateLimitedLog) -> None:
        self._who = who or ANONYMOUS
        self._host = host
        self._done = done
        self._refused = refused
        self._last = ""

    def follow(self, method: int, body: bytes) -> Note:
        """Return the function that logs a call, given its answer."""
        return partial(self._answered, Method(method).name.lower(), *_describe(method, body))

    def _answered(self, call: str, what: str, continues: bool, answer: object) -> None:
        result = answer.reason if isinstance(answer, Refusal) else "OK"
        line = f"audit who={self._who} host={self._host} call={call} what={quoted(what)} result={result}"
        if continues and line == self._last:
            return
        self._last = line
        to = self._refused if isinstance(answer, Refusal) else self._done
        to.info("%s", line)


def forwarded_answer(frame: Frame) -> object:
    """Return another node's answer to a call, as a `Note` takes it."""
    return decode_refusal(frame.body) if frame.kind is FrameKind.ERROR else frame


def _describe(method: int, body: bytes) -> tuple[str, bool]:
    """Return what a call asks for, and whether it may continue the call before it."""
    if len(body) > DECODED_BYTES_MAX:
        return f"a request of {len(body)} bytes", False
    match decode_request(method, body):
        case ChangeMembers(add, remove, is_dry):
            changes = [f"add {one.node_id}{' as a learner' if one.is_learner else ''}" for one in add]
            changes += [f"remove {node_id}" for node_id in sorted(remove)]
            return ("try to " if is_dry else "") + ", ".join(changes), True
        case ReadSnapshot(index, term, offset):
            return f"snapshot {index}-{term}" if index else "the newest snapshot", offset > 0
        case TransferLeadership(target):
            return f"to {target or 'the most up-to-date voter'}", False
        case TriggerSnapshot(index) | GetDigest(index):
            return f"at index {index}" if index else "now", False
        case Refusal():
            return "a malformed request", False
        case _:
            return "", False
