"""Every error that leaves the process or crosses a layer.

Three kinds of errors are never mixed: a refusal by the ledger is a value (`types.TransferStatus`), a failure of the
environment is an exception from this module, and a bug of ours is an assert.

Clients raise `BankError`. It has the same fields over gRPC and over the framed protocol: a gRPC code, a reason
in UPPER_SNAKE_CASE, a message for people, whether the same request may be sent again, and metadata with the ids
concerned. A `NodeError` ends a node process with one line and an exit code (node_errors.py).
"""

import re
from collections.abc import Mapping
from enum import IntEnum, unique
from typing import Any, Final

import attrs

from bankd.node_errors import (
    AddressUnusable,
    ArchiveDamaged,
    ArchiveForeign,
    ArchiveForked,
    ArchiveUnreachable,
    ArchiveUnusable,
    BackupBehind,
    BankReplaced,
    CannotEmbed,
    CertificateUnusable,
    ConfigInvalid,
    DataDirForeign,
    DataDirLocked,
    DataDirUnusable,
    DiskFailed,
    DiskFull,
    Error,
    Exit,
    FileUnusable,
    JoinRefused,
    LogDamaged,
    MomentNotFound,
    NoBackup,
    NodeCopied,
    NodeError,
    NodeRemoved,
    OutOfMemory,
    UnknownEntryVersion,
    WebhookStopped,
)
from bankd.node_errors import MustInstall as MustInstall
from bankd.node_errors import MustJoin as MustJoin
from bankd.node_errors import MustRefill as MustRefill
from bankd.node_errors import MustRestart as MustRestart
from bankd.node_errors import Unbalanced as Unbalanced
from bankd.node_errors import UsageError as UsageError
from bankd.types import Reason
from bankd.values.backup_tickets import BACKUP_CAUSE_KEY
from bankd.values.json_result import Json, json_result
from bankd.values.velocity_limits import Limit, LimitUse

__all__ = [
    "TRY_LATER", "AccountClosed", "AccountExists", "AccountExpired", "AccountFrozen", "AccountNotEmpty",
    "AccountNotFound", "AccountTaken", "AddressUnusable", "ArchiveDamaged", "ArchiveForeign", "ArchiveForked",
    "ArchiveUnreachable", "ArchiveUnusable", "BackupBehind", "BankError", "BankReplaced", "CannotEmbed",
    "CeilingExceeded", "CertificateUnusable", "CheckFailed", "Code", "ConfigInvalid", "CurrencyExists",
    "CurrencyMismatch", "DataDirForeign", "DataDirLocked", "DataDirUnusable", "DeadlineExceeded", "DiskFailed",
    "DiskFull", "Error", "Exit", "FileUnusable", "HoldExceeded", "HoldNotFound", "HoldNotOpen", "IdConflict",
    "InsufficientFunds", "InvalidAccount", "InvalidArgument", "InvalidReversal", "JoinRefused", "Limit",
    "LimitExceeded", "LimitUse", "LogDamaged", "MomentNotFound", "NoBackup", "NoSources", "NodeCopied", "NodeError",
    "NodeRemoved", "NotATransfer", "NotAllowed", "NotFound", "OtherLegRefused", "OutOfMemory", "OutcomeUnknown",
    "Overloaded", "PeriodClosed", "PeriodNotOver", "Refusal", "SnapshotNotFound", "SourcesClosed", "TooManyCurrencies",
    "TooManyHoldExtensions", "TooManyHoldParts", "TooManyHolds", "TooManyLabels", "TransferNotFound", "TransferRefused",
    "Unavailable", "UnknownCurrency", "UnknownEntryVersion", "VelocityExceeded", "WebhookStopped",
]  # fmt: skip

_IDS_OF_WRITES: Final = ("client_tx_id", "request_id")  # keys of metadata
# A node with an empty data directory refuses every connection with one of these reasons. It either waits to bootstrap a
# new bank, or has heard of an existing bank and waits to join it.
WAITS_TO_BEGIN: Final = "WAITS_TO_BEGIN"
WAITS_TO_JOIN: Final = "WAITS_TO_JOIN"
WAITING_REASONS: Final = frozenset({WAITS_TO_BEGIN, WAITS_TO_JOIN})


@unique
class Code(IntEnum):
    """gRPC status codes; the numbers are gRPC's."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


@attrs.frozen
class Refusal:
    """An error as a value: the response of a node in place of a result.

    It is never recorded. A transfer that breaks a rule of the ledger has a recorded outcome instead.

    `retryable`: the same request, with the same id, may be sent again. `retry_after_ms`: the
    client waits that long first. `leader_id` and `leader_address` name the leader, if the node knows
    one, or are empty.
    """

    code: Code
    reason: str = attrs.field(converter=str)  # A plain string can be pickled for a process of any release.
    message: str
    retryable: bool = False
    metadata: Mapping[str, str] = attrs.field(factory=dict)
    retry_after_ms: int = 0
    leader_id: str = ""
    leader_address: str = ""


def _fields_of(refusal: Refusal) -> Json:
    """Return all fields but the message, as values that JSON keeps."""
    return {
        "code": refusal.code.name,
        "reason": refusal.reason,
        "retryable": refusal.retryable,
        "metadata": dict(refusal.metadata),
        "retry_after_ms": refusal.retry_after_ms,
        "leader_id": refusal.leader_id,
        "leader_address": refusal.leader_address,
    }


def _refusal_of(message: str, fields: Mapping[str, Any]) -> Refusal:
    """Undo `_fields_of`. Another version may have written the fields, so some may be missing or unknown."""
    known = {name: fields[name] for name in attrs.fields_dict(Refusal) if name in fields}
    code = Code.__members__.get(fields.get("code", ""), Code.UNKNOWN)
    known.setdefault("reason", "UNKNOWN")
    known.update(code=code, message=message)
    return Refusal(**known)


def _reduce(error: Exception) -> tuple[object, ...]:
    """Let pickle and copy restore an error.

    By default they call its class with `args`, which fails if __init__ takes other arguments, and breaks a process
    pool.
    """
    return _without_init, (type(error), error.args), error.__dict__


def _without_init(kind: type[Exception], args: tuple[object, ...]) -> Exception:
    return kind.__new__(kind, *args)


def without_tokens(text: str) -> str:
    """Replace what looks like a token. A message may quote a token that was typed in place of a file name.

    A token is `bank_` and 32 random bytes in base64 (server/auth/callers.py): 43 characters, the last with only 4 bits.
    Some messages show only the first 35. The test is this exact because many ids of a bank begin with `bank_`, too.
    """
    if "bank_" not in text:
        return text
    token = (
        r"bank_"
        r"(?=[\w-]{35}(?:[\w-]{7}[AEIMQUYcgkosw048])?(?![\w-]))"  # exactly 35 or 43 characters follow
        r"(?=[\w-]*[A-Z])(?=[\w-]*[a-z])"  # they include an upper-case and a lower-case letter
        r"[\w-]+"
    )
    return re.sub(token, "bank_[hidden]", text, flags=re.ASCII)


def _with_hidden_tokens(refusal: Refusal, *, needs_id: bool) -> Refusal:
    """Hide tokens in the message and the metadata. The id of a write stays if a retry needs it."""
    kept = _IDS_OF_WRITES if needs_id or refusal.retryable else ()
    hidden = {
        key: without_tokens(text) for key, text in refusal.metadata.items() if "bank_" in str(text) and key not in kept
    }
    if not hidden and "bank_" not in refusal.message:
        return refusal
    return attrs.evolve(refusal, message=without_tokens(refusal.message), metadata={**refusal.metadata, **hidden})


def _limit_use(metadata: Mapping[str, str]) -> LimitUse | None:
    """Return the velocity limit that the metadata of an error names, if any."""
    if "period" not in metadata:
        return None
    amount, count = [int(metadata[name]) if name in metadata else None for name in ("limit_amount", "limit_count")]
    limit = Limit(metadata["direction"], metadata["period"], amount, count, int(metadata["utc_offset_minutes"]))
    return LimitUse(limit, int(metadata["used_amount"]), int(metadata["used_count"]), int(metadata["resets_ns"]))


def says_replaced(refusal: Refusal) -> bool:
    """Return whether a call has failed, or its outcome is unknown, because another instance has taken the bank over."""
    return refusal.metadata.get(BACKUP_CAUSE_KEY, refusal.reason).partition(":")[0] == Reason.BANK_REPLACED


@json_result
class BankError(Error):
    """A call of a client failed. The message is for people.

    Programs use the class, the gRPC `code`, and the `reason`, such as `Reason.INSUFFICIENT_FUNDS`. `retryable` says
    whether the same request may be sent again, with the same id. `metadata` has the ids and amounts concerned, as
    strings.

    `args` has the message, and then a dict with the other fields. Both are plain JSON, and `type(error)(*error.args)`
    makes the error again. That is how task queues such as Celery carry an error to another process. The error keeps
    its class there if that process has imported `bankd.errors`.
    """

    __reduce__ = _reduce

    def __init__(self, refusal: Refusal | str, fields: Mapping[str, Any] | None = None) -> None:
        if isinstance(refusal, str):
            refusal = _refusal_of(refusal, fields or {})
        self.refusal = _with_hidden_tokens(refusal, needs_id=isinstance(self, OutcomeUnknown))
        super().__init__(self.refusal.message, _fields_of(self.refusal))

    def __str__(self) -> str:
        return str(self.args[0]) if self.args else ""

    def __repr__(self) -> str:
        return f"{type(self).__name__}({str(self)!r})"

    @property
    def code(self) -> Code:
        return self.refusal.code

    @property
    def reason(self) -> Reason:
        return Reason(self.refusal.reason)

    @property
    def retryable(self) -> bool:
        return self.refusal.retryable

    @property
    def metadata(self) -> Mapping[str, str]:
        return self.refusal.metadata

    @property
    def is_bank_replaced(self) -> bool:
        return says_replaced(self.refusal)

    def to_dict(self) -> Json:
        """Return the error ready for JSON, in the shape of `bankctl -o json`."""
        return {
            "code": self.code.name,
            "reason": self.refusal.reason,
            "message": str(self),
            "retryable": self.retryable,
            "metadata": dict(self.metadata),
        }


class InvalidArgument(BankError):
    """The request is wrong whatever the ledger holds. The client does not retry it, and its id stays unused."""


class NotFound(BankError):
    """The call named an account, a transfer, a hold or a snapshot that does not exist."""


class AccountNotFound(NotFound):
    """A read named an account that does not exist as of its index. A write raises `InvalidAccount` instead."""


class TransferNotFound(NotFound):
    """No transfer or transaction has this id."""


class HoldNotFound(NotFound):
    """No hold has this id."""


class AccountExists(BankError):
    """The account was opened before, by another request."""


class IdConflict(BankError):
    """The id is recorded with other fields. `differs` names them; the first outcome stands."""

    @property
    def differs(self) -> tuple[str, ...]:
        return tuple(filter(None, self.metadata.get("differs", "").split(",")))


class TransferRefused(BankError):
    """The ledger refused a transfer, or a leg of a transaction, and recorded that. A new try needs a new id.

    The one exception is a payment that only lacks its currency, which keeps its id (`CurrencyMismatch`).
    """

    @property
    def leg(self) -> int:
        """The number of the leg, counted from 1. A transfer is a transaction with one leg."""
        return int(self.metadata.get("leg", 1))


class InsufficientFunds(TransferRefused):
    """The source had too little money: `needed` was asked for, and only `available` was there (in minor units).

    The available money is the balance above the floor, less what open holds have reserved. If the payment had several
    sources, `available` is what they could give together. Test `exceeded` before you ask the customer for more money.

    A tenant is not told the figures of an account that it may not read. In that case `metadata` has no "available", and
    `available` is 0.
    """

    @property
    def available(self) -> int:
        return int(self.metadata.get("available", 0))

    @property
    def needed(self) -> int:
        return int(self.metadata["needed"])

    @property
    def shortfall(self) -> int:
        """How much more money would have been enough, or 0 if that is not known.

        It is `needed` less `available`, plus how far the source was below its floor. If the payment had several
        sources, this refers to the last source that could give the rest.

        With `to_ceiling`, `needed` is what the targets would have taken. To learn that and the floor, the client reads
        the accounts after a single call is refused. If it has not read the targets, `needed` is the amount offered,
        which is only an upper bound, and `metadata` has "needed_is_max".
        """
        return int(self.metadata.get("shortfall", 0))

    @property
    def exceeded(self) -> LimitUse | None:
        """A velocity limit that holds back money of one of several sources, or None if none is known.

        `metadata["account"]` names that source. The client reads the limit after the refusal of a single call, and
        again after each retry. So it shows the account as it is then, and may differ from the first response.
        """
        return _limit_use(self.metadata)


class InvalidAccount(TransferRefused):
    """The write named an account that it cannot use. Without a subclass, that account does not exist.

    The subclasses are for an account that is closed, or that has another currency.
    """


class LimitExceeded(TransferRefused):
    """The write would have exceeded a limit. Without a subclass, a balance would have overflowed 64 bits.

    The subclasses are for a ceiling, a velocity limit, and the bank's limits on the number of holds, labels and
    currencies. The status COMMITTED_LIMIT_EXCEEDED is wider: other refusals have it too, such as `AccountFrozen`.
    """


class AccountClosed(InvalidAccount):
    """One of the two accounts is closed. `metadata["account"]` names it, if the client could read that account."""


class NoSources(InvalidArgument, InsufficientFunds):
    """No account but the target has the `Prefix` of a payment. Nothing was sent, so the id stays unused.

    `needed` and `shortfall` are the whole amount.
    """


class SourcesClosed(AccountClosed, InsufficientFunds):
    """The `Prefix` of a payment has selected only closed accounts. `needed` and `shortfall` are the whole amount."""


class CurrencyMismatch(InvalidAccount):
    """One of the two accounts does not have the transfer's currency, which is the default currency if it names none.

    If the transfer only lacks the currency of both accounts, `metadata["needed_currency"]` has its code. Nothing is
    recorded then, so send the corrected transfer with the same id.
    """


class AccountFrozen(TransferRefused):
    """The source's state does not allow debits, or the target's state does not allow credits.

    `metadata["account"]` names the account, if the client could read it.
    """


class AccountExpired(InsufficientFunds):
    """The `spend_until` of the source had passed, so it had nothing `available`."""


class CeilingExceeded(LimitExceeded):
    """The target would have passed its ceiling: `needed` was to arrive, and only `room` was left (in minor units).

    A waterfall fills several targets in order, each up to its ceiling. Its `room` is what they could take together.

    A tenant is not told the figures of an account that it may not read. In that case `metadata` has no "available", and
    `room` is 0.
    """

    @property
    def left_over(self) -> int | None:
        """The part of a waterfall or of a single transfer that did not fit: `needed` less `room`.

        It is None for any other leg of a transaction, and if one of the two amounts is not known exactly.
        """
        if "needed_is_max" in self.metadata:
            return None
        is_waterfall = "left_over" in self.metadata
        is_single_transfer = "leg" not in self.metadata
        if is_waterfall or (is_single_transfer and "available" in self.metadata):
            return self.needed - self.room
        return None

    @property
    def room(self) -> int:
        return int(self.metadata.get("available", 0))

    @property
    def needed(self) -> int:
        return int(self.metadata["needed"])


class OtherLegRefused(TransferRefused):
    """This leg had no effect, because another leg of its transaction was refused. This error is never raised."""


class CheckFailed(TransferRefused):
    """A `check` leg failed. `found` is the balance or available amount that was outside its limits, in minor units."""

    @property
    def found(self) -> int:
        return int(self.metadata["available"])


class AccountTaken(TransferRefused, AccountExists):
    """An `open` leg named an account that exists already."""


class AccountNotEmpty(TransferRefused):
    """The account cannot be closed, because its balance is not 0, or because a hold from or to it has not ended."""


class TooManyLabels(LimitExceeded):
    """After an update, an account would have had more than 16 labels, or more than 512 bytes of them."""


class UnknownCurrency(TransferRefused):
    """An `open` leg named a currency that the bank does not have."""


class CurrencyExists(TransferRefused):
    """The bank already has this currency code with other settings, or the default currency already has another code."""


class TooManyCurrencies(LimitExceeded):
    """The bank has 1,000 currencies, which is the limit."""


class HoldNotOpen(TransferRefused):
    """The `hold` has ended, is past its expiry, was never placed, or has other accounts. `get_hold` says which."""

    @property
    def hold(self) -> str:
        return self.metadata["hold"]


class HoldExceeded(TransferRefused):
    """A capture or a release asked for more than its hold has.

    `needed` was asked for, but the hold had only `held` left (both in minor units). The hold is still open.
    """

    @property
    def held(self) -> int:
        return int(self.metadata["available"])

    @property
    def needed(self) -> int:
        return int(self.metadata["needed"])


class TooManyHolds(LimitExceeded):
    """The bank has 1,000,000 open holds, or it has 900,000 and this caller has 1,000 or more of them."""


class TooManyHoldParts(LimitExceeded):
    """The hold has had 100 partial captures and releases, which is the limit. The next one must end the hold."""


class TooManyHoldExtensions(LimitExceeded):
    """The hold has had 100 extensions, which is the limit. It is still open, and can be captured or released."""


class PeriodClosed(TransferRefused):
    """The value date is in a closed period. Send the payment again with a later value date and a new id."""


class PeriodNotOver(TransferRefused):
    """The day cannot be closed before it has ended in every time zone, which is at 12:00 UTC on the next day."""


class VelocityExceeded(LimitExceeded):
    """A velocity limit of `account` was reached. `exceeded` has the limit, how much of it is used, and when it resets.

    The ledger counts the earlier legs of the refused transaction as used. But the legs of a waterfall are one payment,
    so after a single call the client subtracts them from what is used. If it cannot, `metadata` has "needed_is_max".

    A tenant is not told the limits of an account that it may not read. In that case `account` is empty, and `exceeded`
    is None.
    """

    @property
    def account(self) -> str:
        return self.metadata.get("account", "")

    @property
    def exceeded(self) -> LimitUse | None:
        return _limit_use(self.metadata)


class InvalidReversal(TransferRefused):
    """Only `left` minor units of the transfer were left to reverse.

    `left` is 0 if everything has been paid back, or if the transfer cannot be reversed.

    A transfer can be reversed at most 100 times. If that is why `reverse` failed, `metadata["limit"]` is set.

    The client itself raises this error, and sends nothing, in these cases. No refusal is recorded then, and the id
    stays free:

    - `reverse` or `reverse_transaction` is called without an `amount`, and nothing is left.
    - `reverse_transaction` is called with an `amount` or with amounts in `legs`, and less than that is left.
    - The original moved no money, for example because it was refused.
    - The selected legs include a refund, and there is no `amount`.
    """

    @property
    def left(self) -> int:
        return int(self.metadata["available"])


class NotATransfer(BankError):
    """The id belongs to a transaction of several legs, or to a leg that is not a transfer. Use `get_transaction`."""


class SnapshotNotFound(NotFound):
    """The node does not have this snapshot, or has replaced it by a newer one."""


class Unavailable(BankError):
    """No node could serve the call, and it took no effect. It is safe to send it again."""


class Overloaded(BankError):
    """The node had no room for the call, and did not log it. Send it again after `refusal.retry_after_ms`."""


class DeadlineExceeded(BankError):
    """The time ran out, and the call took no effect (a read, or a write that was never sent)."""


class OutcomeUnknown(BankError):
    """A write was sent, and its response was lost: it may have taken effect.

    Send it again with the same id, which is in `tx_id`. It takes effect at most once, and the response has its outcome.
    A read that finds nothing proves nothing, because the write may still be on its way.
    """

    @property
    def tx_id(self) -> str:
        return self.metadata.get("client_tx_id", "")


class ReplacedUnavailable(Unavailable, BankReplaced):  # type: ignore[override]
    """A call of a replaced instance that took no effect. Catch one of the two base classes."""


class ReplacedOutcomeUnknown(OutcomeUnknown, BankReplaced):  # type: ignore[override]
    """A write of a replaced instance that the archive may have. Catch one of the two base classes."""


class NotAllowed(BankError):
    """The caller is not authenticated, or may not make this call. The error reveals nothing about accounts or ids."""


# For `except TRY_LATER`: the bank gave no outcome, so make the same call again later, with the same `tx_id`.
TRY_LATER: Final = (OutcomeUnknown, Unavailable, Overloaded, DeadlineExceeded)


class ProtocolError(Exception):
    """The other side broke the framed protocol.

    Raised by wire/, caught by the owner of the connection, who closes it.
    """


class HandshakeRefused(Exception):
    """The other side's Hello was refused, or ours was. `refusal` says why."""

    __reduce__ = _reduce

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal


class TlsFailed(ConnectionError):
    """The other side does not speak TLS, or one of the two does not accept the other's certificate.

    The message names the cause. Raised by wire/tls/, caught where every broken connection is.
    """
