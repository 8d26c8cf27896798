"""Every error that leaves the process or crosses a layer, in one tree.

Three families that are never mixed: a refusal by the ledger is a value (`types.TransferStatus`), a failure of
the world is an exception from this module, and a bug of ours is an assert.

Clients raise `BankError`. It has the same fields over gRPC and over the framed protocol: a gRPC code, a reason
in UPPER_SNAKE_CASE, a message for people, whether the same request may be sent again, and metadata with the ids
concerned. A `NodeError` ends a node process with one line and an exit code.
"""

from collections.abc import Mapping
from enum import IntEnum, unique
from typing import ClassVar

import attrs

from bankd.json_result import Json, json_result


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
    """An error as a value: the answer of a node in place of a result.

    `retryable`: the same request, with the same id, may be sent again. `retry_after_ms`: the
    client waits that long first. `leader_id` and `leader_address` name the leader, if the node knows
    one, or are empty.
    """

    code: Code
    reason: str
    message: str
    retryable: bool = False
    metadata: Mapping[str, str] = attrs.field(factory=dict)
    retry_after_ms: int = 0
    leader_id: str = ""
    leader_address: str = ""


def _reduce(error: Exception) -> tuple[object, ...]:
    """Let pickle and copy restore an error.

    By default they call its class with the message alone, which fails if __init__ takes other arguments, and breaks a
    process pool.
    """
    return _without_init, (type(error), error.args), error.__dict__


def _without_init(kind: type[Exception], args: tuple[object, ...]) -> Exception:
    return kind.__new__(kind, *args)


@json_result
class BankError(Exception):
    """A call failed. Raised by the clients; `code` and `reason` are for programs."""

    __reduce__ = _reduce

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal

    @property
    def code(self) -> Code:
        return self.refusal.code

    @property
    def reason(self) -> str:
        return self.refusal.reason

    @property
    def retryable(self) -> bool:
        return self.refusal.retryable

    @property
    def metadata(self) -> Mapping[str, str]:
        return self.refusal.metadata

    def to_dict(self) -> Json:
        """Ready for JSON, in the shape of `bankctl -o json`."""
        return {
            "code": self.code.name,
            "reason": self.reason,
            "message": str(self),
            "retryable": self.retryable,
            "metadata": dict(self.metadata),
        }


class InvalidArgument(BankError):
    """The request is wrong whatever the ledger holds. Never retried; its id stays unused."""


class AccountNotFound(BankError):
    """A read named an account that does not exist as of its index."""


class AccountExists(BankError):
    """The account was opened before, by another request."""


class IdConflict(BankError):
    """The id is recorded with other fields. `differs` names them; the first outcome stands."""

    @property
    def differs(self) -> tuple[str, ...]:
        return tuple(filter(None, self.metadata.get("differs", "").split(",")))


class TransferRefused(BankError):
    """The ledger refused a transfer, or a leg of a transaction, and recorded that. A new try needs a new id."""

    @property
    def leg(self) -> int:
        """The number of the leg, counted from 1. A transfer is a transaction with one leg."""
        return int(self.metadata.get("leg", 1))


class InsufficientFunds(TransferRefused):
    """The source held `available` above its floor; `needed` was asked for (both in minor units)."""

    @property
    def available(self) -> int:
        return int(self.metadata["available"])

    @property
    def needed(self) -> int:
        return int(self.metadata["needed"])


class InvalidAccount(TransferRefused):
    """An account does not exist. The subclasses are the other reasons with this status."""


class LimitExceeded(TransferRefused):
    """A balance would have left the signed 64-bit range. The subclasses are the other reasons with this status."""


class AccountClosed(InvalidAccount):
    """One of the two accounts is closed."""


class CurrencyMismatch(InvalidAccount):
    """One of the two accounts does not have the currency that the transfer names. None means the default currency."""


class AccountFrozen(LimitExceeded):
    """The state of the source allows no debits, or that of the target no credits."""


class CeilingExceeded(LimitExceeded):
    """The target had `room` below its ceiling; `needed` was asked for (both in minor units)."""

    @property
    def room(self) -> int:
        return int(self.metadata["available"])

    @property
    def needed(self) -> int:
        return int(self.metadata["needed"])


class OtherLegRefused(LimitExceeded):
    """This row took no effect, because another leg of its transaction was refused. It is never raised."""


class CheckFailed(LimitExceeded):
    """A `check` leg `found` a balance or an available amount, in minor units, that is outside its limits."""

    @property
    def found(self) -> int:
        return int(self.metadata["available"])


class AccountTaken(LimitExceeded, AccountExists):
    """An `open` leg named an account that exists."""


class AccountNotEmpty(LimitExceeded):
    """An account was to be closed, and its balance is not 0."""


class TooManyLabels(LimitExceeded):
    """After an update, an account would have had more than 16 labels, or more than 512 bytes of them."""


class UnknownCurrency(LimitExceeded):
    """An `open` leg named a currency that the bank does not have."""


class CurrencyExists(LimitExceeded):
    """The bank has this code with other settings, or its default currency has another code."""


class TooManyCurrencies(LimitExceeded):
    """The bank has 1,000 currencies, which is the limit."""


class InvalidReversal(TransferRefused):
    """Only `left` minor units of the transfer were left to reverse.

    `left` is 0 if all was returned, or if the transfer cannot be reversed.

    A transfer can be reversed at most 100 times. If `reverse` meets that limit, `metadata["limit"]` has it.
    """

    @property
    def left(self) -> int:
        return int(self.metadata["available"])


class NotATransfer(BankError):
    """The id is recorded, but for a transaction of several legs or another kind of leg. `get_transaction` reads it."""


class SnapshotNotFound(BankError):
    """The node does not have this snapshot, or has replaced it by a newer one."""


class Unavailable(BankError):
    """No node could serve the call, and it took no effect. Safe to send again."""


class Overloaded(BankError):
    """The node had no room for the call, and did not log it. Safe to send again, after `refusal.retry_after_ms`."""


class DeadlineExceeded(BankError):
    """The time ran out, and the call took no effect (a read, or a write that was never sent)."""


class OutcomeUnknown(BankError):
    """A write was sent, and its answer was lost: it may have taken effect.

    Ask `get_transfer_status(tx_id)` or `get_transaction(tx_id)`, or send it again with the same id: it takes effect at
    most once.
    """

    @property
    def tx_id(self) -> str:
        return self.metadata.get("client_tx_id", "")


class NotAllowed(BankError):
    """Not authenticated, or not allowed. Nothing else is revealed."""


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

    The message names the cause. Raised by tls/, caught where every broken connection is.
    """


@unique
class Exit(IntEnum):
    """Process exit codes, shared by bankd and bankctl."""

    OK = 0
    REFUSED = 1
    USAGE = 2
    NOT_FOUND = 3
    NOT_ALLOWED = 4
    UNAVAILABLE = 5
    OUTCOME_UNKNOWN = 6
    ID_CONFLICT = 7
    UNHEALTHY = 8
    INTERNAL = 10
    INTERRUPTED = 130


class NodeError(Exception):
    """Ends a node with one line. Raised at the start or by the disk, caught in cli.py alone.

    `reason` is UPPER_SNAKE_CASE; the message says what happened and what to do next.
    """

    reason: ClassVar[str] = "NODE_FAILED"
    exit_code: ClassVar[Exit] = Exit.UNHEALTHY
    __reduce__ = _reduce


class ConfigInvalid(NodeError):
    """The configuration cannot be used. `faults` lists every fault found, one line each."""

    reason = "CONFIG_INVALID"

    def __init__(self, faults: list[str]) -> None:
        super().__init__("\n".join(faults))
        self.faults = faults


class FileUnusable(NodeError):
    """A file named on the command line cannot be read or written."""

    reason = "FILE_UNUSABLE"
    exit_code: ClassVar[Exit] = Exit.USAGE


class CertificateUnusable(NodeError):
    """A file with a certificate, a key or a CA is unreadable, does not match the others, or is another node's."""

    reason = "CERTIFICATE_UNUSABLE"


class AddressUnusable(NodeError):
    """Another process uses the listening address, or this machine does not have it."""

    reason = "ADDRESS_UNUSABLE"
    exit_code = Exit.UNAVAILABLE


class DataDirLocked(NodeError):
    """Another process holds the data directory."""

    reason = "DATA_DIR_LOCKED"


class DataDirForeign(NodeError):
    """A data directory, or a snapshot, belongs to another node or cluster, or to a newer format."""

    reason = "DATA_DIR_FOREIGN"


class DataDirUnusable(NodeError):
    """The data directory cannot be created, read or written (permissions, not a directory, read-only)."""

    reason = "DATA_DIR_UNUSABLE"


class LogDamaged(NodeError):
    """The log has damage that no unfinished write explains. It is left unchanged."""

    reason = "LOG_DAMAGED"


class MustRefill(NodeError):
    """A running node found that it lost acknowledged entries, or that its state is wrong.

    Raised by the driver of the replica, caught where the node was started: the node restarts as refilling.
    """

    reason = "MUST_REFILL"

    def __init__(self, message: str, *, state_is_void: bool, copied: bool = False, began_anew: bool = False) -> None:
        """`copied`: the data directory is an older copy, so that its term and vote may be old, too.

        `began_anew`: it was made after the cluster began, so nothing in it is worth keeping.
        """
        super().__init__(message)
        self.state_is_void = state_is_void
        self.copied = copied
        self.began_anew = began_anew


class MustRestart(NodeError):
    """A running node made a newer state durable, and has too little memory to hold both.

    It restarts within its process, with that state.
    """

    reason = "MUST_RESTART"


class MustJoin(NodeError):
    """A node that joins a running cluster has no data directory yet, so it does not know the cluster's id.

    Raised before anything is made, caught where the node was started: it asks the seeds for the id, and starts again.
    """

    reason = "MUST_JOIN"


class JoinRefused(NodeError):
    """A seed refused this node: it belongs to another cluster, or its name is taken, which may be temporary."""

    reason = "JOIN_REFUSED"


class NodeRemoved(NodeError):
    """The cluster has removed this node. `teller` is the node that reported it."""

    reason = "REMOVED"

    def __init__(self, teller: str, index: str) -> None:
        super().__init__(
            f"this node was removed from the cluster at log index {index}, says {teller} (to add it again, "
            "start it with an empty data directory and cluster.join, then run bankctl cluster add-node)"
        )


class UnknownEntryVersion(NodeError):
    """A committed entry is newer than this program understands; it must not be skipped (K14)."""

    reason = "ENTRY_VERSION_UNKNOWN"


class OutOfMemory(NodeError):
    """The system gave this process no more memory."""

    reason = "OUT_OF_MEMORY"

    def __init__(self) -> None:
        super().__init__(
            "the system gave this process no more memory (give it more: "
            "raise the limit of its container, of its systemd unit, or of ulimit; then start it again)"
        )


class DiskFailed(NodeError):
    """A write or fsync failed. The content of the disk is unknown, so the process must end and never retry."""

    reason = "DISK_FAILED"


class DiskFull(DiskFailed):
    """The disk ran full in the middle of a write. Nothing of that write was acknowledged."""

    reason = "DISK_FULL"
