"""Choose the error of a call that ends without a result.

The error says only what is certainly true. If some try of a write may have taken effect, the write ends in
OutcomeUnknown, unless the last refusal is valid regardless of what earlier tries did. Every other call ends with its
last refusal. Each caller gets an exception of its own.

A `Refusal` is an error as plain data, from a node or from the client itself. `to_error` turns it into an exception.
"""

import sys
from collections.abc import Callable
from os import strerror
from socket import gaierror
from typing import Final

import attrs

from bankd.client.core.retry_state import RetryState
from bankd.client.toolkit.answers import NOT_SENT, without_row_number
from bankd.errors import (
    BankError,
    BankReplaced,
    Code,
    DeadlineExceeded,
    OutcomeUnknown,
    Refusal,
    ReplacedOutcomeUnknown,
    Unavailable,
    says_replaced,
)
from bankd.values.backup_tickets import BACKUP_CAUSE_KEY
from bankd.wire.hello import PROGRAM_TOO_OLD
from bankd.wire.refusal_codec import to_error

# These codes come from the ledger, or reject the request's content. So they are valid regardless of what earlier tries
# did.
_DEFINITE: Final = frozenset({Code.INVALID_ARGUMENT, Code.ALREADY_EXISTS, Code.NOT_FOUND})


SEND_AGAIN: Final = "outcome unknown, send it again with the same id"
_WINSOCK_ERROR_MIN: Final = 10_000

ErrorFor = Callable[[RetryState, str], BankError]  # makes the error of a call, given its tries and its id


def describe(error: BaseException) -> str:
    """Return the operating system's own words for an error, even if a library has wrapped it."""
    cause = error.__cause__ or error
    if isinstance(cause, BaseExceptionGroup):  # it has an error for each address of a name, and the first is enough
        return describe(cause.exceptions[0])
    if isinstance(cause, gaierror):  # its numbers are those of name look-ups, which strerror does not know
        return str(cause.strerror).lower()
    number = cause.errno if isinstance(cause, OSError) else None
    if sys.platform == "win32" and number:  # There `strerror` does not know the errors of sockets.
        code = getattr(cause, "winerror", None)
        if code or number >= _WINSOCK_ERROR_MIN:
            from ctypes import FormatError

            return FormatError(code or number).rstrip(".").lower()
    return strerror(number).lower() if number else str(cause) or type(cause).__name__


def too_old(node_id: str, software: str) -> Refusal:
    """Return the refusal for a call that the node does not know, or of which it would ignore a part."""
    message = f"{node_id} runs {software}, which does not know all of this call; nothing was sent"
    return Refusal(Code.FAILED_PRECONDITION, PROGRAM_TOO_OLD, message, metadata={"nodes": node_id})


def unsupported_node(node_id: str, software: str, needed: str) -> Refusal:
    """Return the refusal of a node that lacks a needed feature, and so would silently drop fields such as a memo."""
    message = f"{node_id} runs {software}, and this client needs bankd {needed} or later; nothing was sent"
    return Refusal(Code.FAILED_PRECONDITION, PROGRAM_TOO_OLD, message, metadata={"nodes": node_id})


def outcome_unknown(idempotency_key: str, why: str, last: Refusal | None = None) -> OutcomeUnknown:
    """Return the error of a write that was sent and never answered. `last` is the refusal of its last try, if any."""
    metadata = {"client_tx_id": idempotency_key} if idempotency_key else {}
    if last is not None and BACKUP_CAUSE_KEY in last.metadata:  # `BankError.is_bank_replaced` reads this.
        metadata[BACKUP_CAUSE_KEY] = last.metadata[BACKUP_CAUSE_KEY]
    elif last is not None and last.reason == BankReplaced.reason:
        metadata[BACKUP_CAUSE_KEY] = f"{last.reason}: {last.message}"
    refusal = Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", why, retryable=True, metadata=metadata)
    return ReplacedOutcomeUnknown(refusal) if says_replaced(refusal) else OutcomeUnknown(refusal)


def error_for_write(error: BankError, idempotency_key: str) -> BankError:
    """Return the error of one write of a batch that failed with `error`. An OutcomeUnknown names this write's id."""
    if isinstance(error, OutcomeUnknown):
        return outcome_unknown(idempotency_key, error.refusal.message, error.refusal)
    return error


def with_row_number(error: BankError, row: int) -> BankError:
    """Return the error with `row`, the position of the write in a bulk call. It replaces any earlier row number."""
    message = without_row_number(error.refusal)
    metadata = {**error.metadata, "row": str(row)}
    return to_error(attrs.evolve(error.refusal, message=f"row {row}: {message}", metadata=metadata))


def final_error(refusal: Refusal) -> ErrorFor:
    """Return a function that makes the error of a call that is not tried again after `refusal`."""

    def error_for(request: RetryState, idempotency_key: str) -> BankError:
        if request.outcome_unknown and refusal.code not in _DEFINITE:
            last = refusal.metadata.get(BACKUP_CAUSE_KEY, refusal.message)
            return outcome_unknown(idempotency_key, f"{SEND_AGAIN}; last: {last}", refusal)
        return to_error(refusal)

    return error_for


def deadline_error(request: RetryState | None, failure: Refusal | None, idempotency_key: str) -> BankError:
    """Return the error of a call whose time ran out.

    `request` is None if the call was still queued, and so was never sent. `failure` says why the client has no
    connection, or is None.
    """
    if request is not None and request.outcome_unknown:
        return outcome_unknown(
            idempotency_key, f"no answer in time: {SEND_AGAIN}{backup_cause(request)}", request.refusal
        )
    if request is not None and request.refusal is not None:
        return to_error(request.refusal)
    if failure is not None:
        return to_error(failure)
    message = "no answer in time; the call had no effect"
    return DeadlineExceeded(Refusal(Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", message, retryable=True))


def backup_cause(request: RetryState | None) -> str:
    """Return the end of a message if the last try has failed because the node waits for its backup, or else ""."""
    cause = "" if request is None or request.refusal is None else request.refusal.metadata.get(BACKUP_CAUSE_KEY, "")
    return cause and f"; {cause}"


def with_cause(error: BankError, cause: Refusal, is_connected: bool) -> BankError:
    """Add `cause`, the reason why the node is not responding, to the error of a call that timed out.

    An OutcomeUnknown keeps its type. If there is no connection, `cause` replaces an Unavailable or a DeadlineExceeded.
    """
    if isinstance(error, Unavailable | DeadlineExceeded) and not is_connected:
        return to_error(cause)
    if isinstance(error, OutcomeUnknown | DeadlineExceeded):
        return type(error)(attrs.evolve(error.refusal, message=f"{error.refusal.message}; {cause.message}"))
    return error


def lock_timeout(connections: int) -> DeadlineExceeded:
    """Return the error of a thread whose time ran out while other threads were using all connections of the client."""
    message = (
        f"another thread was using each connection of this client, which has {connections}, until the time ran out; "
        "nothing was sent (raise timeout_s, or use more clients)"
    )
    return DeadlineExceeded(Refusal(Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", message, retryable=True))


def unreachable(failure: Refusal | None) -> Refusal:
    """Return the refusal that says why no node could be reached."""
    return failure or Refusal(Code.UNAVAILABLE, "NO_ENDPOINT", "no endpoint could be reached", retryable=True)


def cut_off_error(request: RetryState, idempotency_key: str) -> BankError:
    """Return the error of a request that gets no further try, because another one of its bulk call has failed."""
    if request.refusal is None and request.outcome_unknown:
        return outcome_unknown(idempotency_key, f"another request of this call has failed: {SEND_AGAIN}")
    return final_error(request.refusal or NOT_SENT)(request, idempotency_key)


def closed_error(request: RetryState | None, idempotency_key: str) -> BankError:
    """Return the error of a call on a client that was closed, before the call or during it."""
    if request is not None and request.outcome_unknown:
        return outcome_unknown(idempotency_key, f"the client was closed: {SEND_AGAIN}")
    return Unavailable(Refusal(Code.UNAVAILABLE, "CLIENT_CLOSED", "the client is closed"))
