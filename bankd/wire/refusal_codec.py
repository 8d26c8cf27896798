"""Carry a refusal over the framed protocol, and turn it into the exception that a caller sees.

Only this module maps status codes and reasons to exception classes.
"""

from collections.abc import Mapping
from typing import Final

from bankd import errors
from bankd.errors import BankError, Code, Refusal
from bankd.pb import wire_pb2 as pb
from bankd.wire.by_name import to_message, to_value
from bankd.wire.protobuf import parse

# A reason is more specific than a code, so it takes precedence. In particular, OUTCOME_UNKNOWN must never look like a
# definite failure, whatever its code is.
_ERROR_BY_REASON: Final[Mapping[str, type[BankError]]] = {
    "OUTCOME_UNKNOWN": errors.OutcomeUnknown,
    "CHANGE_UNDER_WAY": errors.OutcomeUnknown,
    "ID_CONFLICT": errors.IdConflict,
    "INSUFFICIENT_FUNDS": errors.InsufficientFunds,
    "INVALID_ACCOUNT": errors.InvalidAccount,
    "LIMIT_EXCEEDED": errors.LimitExceeded,
    "INVALID_REVERSAL": errors.InvalidReversal,
    "NOT_A_TRANSFER": errors.NotATransfer,
    "ACCOUNT_NOT_FOUND": errors.AccountNotFound,
    "TRANSFER_NOT_FOUND": errors.TransferNotFound,
    "HOLD_NOT_FOUND": errors.HoldNotFound,
    "SNAPSHOT_NOT_FOUND": errors.SnapshotNotFound,
}
# The errors for the other reasons that the ledger records. The code must match, too: CreateAccount has an
# ACCOUNT_EXISTS of its own, with another code.
_RECORDED_ERRORS: Final[Mapping[str, type[BankError]]] = {
    "ACCOUNT_CLOSED": errors.AccountClosed,
    "CURRENCY_MISMATCH": errors.CurrencyMismatch,
    "ACCOUNT_FROZEN": errors.AccountFrozen,
    "ACCOUNT_EXPIRED": errors.AccountExpired,
    "CEILING_EXCEEDED": errors.CeilingExceeded,
    "OTHER_LEG_REFUSED": errors.OtherLegRefused,
    "CHECK_FAILED": errors.CheckFailed,
    "ACCOUNT_EXISTS": errors.AccountTaken,
    "ACCOUNT_NOT_EMPTY": errors.AccountNotEmpty,
    "TOO_MANY_LABELS": errors.TooManyLabels,
    "UNKNOWN_CURRENCY": errors.UnknownCurrency,
    "CURRENCY_EXISTS": errors.CurrencyExists,
    "TOO_MANY_CURRENCIES": errors.TooManyCurrencies,
    "HOLD_NOT_OPEN": errors.HoldNotOpen,
    "HOLD_EXCEEDED": errors.HoldExceeded,
    "TOO_MANY_HOLDS": errors.TooManyHolds,
    "TOO_MANY_HOLD_PARTS": errors.TooManyHoldParts,
    "TOO_MANY_HOLD_EXTENSIONS": errors.TooManyHoldExtensions,
    "VELOCITY_EXCEEDED": errors.VelocityExceeded,
    "PERIOD_CLOSED": errors.PeriodClosed,
    "PERIOD_NOT_OVER": errors.PeriodNotOver,
}
# The errors of a payment that draws on all accounts with an id prefix, if none of them can pay. Such a refusal has
# "shortfall" in its metadata.
_ERROR_OF_PREFIX: Final[Mapping[str, type[BankError]]] = {
    "NO_SOURCES": errors.NoSources,
    "ACCOUNT_CLOSED": errors.SourcesClosed,
}
_ERROR_BY_CODE: Final[Mapping[Code, type[BankError]]] = {
    Code.INVALID_ARGUMENT: errors.InvalidArgument,
    Code.DEADLINE_EXCEEDED: errors.DeadlineExceeded,
    Code.NOT_FOUND: errors.NotFound,
    Code.ALREADY_EXISTS: errors.AccountExists,
    Code.PERMISSION_DENIED: errors.NotAllowed,
    Code.RESOURCE_EXHAUSTED: errors.Overloaded,
    Code.UNAVAILABLE: errors.Unavailable,
    Code.UNAUTHENTICATED: errors.NotAllowed,
}
_CODES: Final[Mapping[int, Code]] = {int(code): code for code in Code if code is not Code.OK}


def encode_refusal(refusal: Refusal) -> bytes:
    """The body of an ERROR frame."""
    return to_message(pb.Error, refusal).SerializeToString(deterministic=True)


def decode_refusal(body: bytes) -> Refusal:
    """Decode the body of an ERROR frame. An unknown code becomes UNKNOWN, and its number is kept in the metadata.

    Raises ProtocolError: the body is not an error at all.
    """
    message = parse(pb.Error, body)
    metadata = dict(message.metadata)
    code = _CODES.get(message.code)
    if code is None:
        metadata["code"] = str(message.code)
    return to_value(Refusal, message, code=code or Code.UNKNOWN, metadata=metadata)


def to_error(refusal: Refusal) -> BankError:
    """The exception to raise for a refusal; a plain BankError where no class of its own fits."""
    if refusal.reason in _ERROR_OF_PREFIX and "shortfall" in refusal.metadata:
        return _ERROR_OF_PREFIX[refusal.reason](refusal)
    if refusal.code is Code.FAILED_PRECONDITION and refusal.reason in _RECORDED_ERRORS:
        return _RECORDED_ERRORS[refusal.reason](refusal)
    if refusal.code in (Code.UNAVAILABLE, Code.UNKNOWN) and errors.says_replaced(refusal):
        return (errors.ReplacedOutcomeUnknown if refusal.code is Code.UNKNOWN else errors.ReplacedUnavailable)(refusal)
    by_code = _ERROR_BY_CODE.get(refusal.code, BankError)
    return _ERROR_BY_REASON.get(refusal.reason, by_code)(refusal)
