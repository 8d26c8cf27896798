"""The types and limits that every layer shares: ids, money, read modes, outcome numbers.

Ids are plain strings and ints at run time (NewType), so the hot path pays nothing for their names.
This module imports no higher layer. Codes such as K5 name rules in docs/reference/rules.md.
"""

from collections.abc import Callable, Mapping
from enum import IntEnum, StrEnum, auto, unique
from typing import Any, Final, NewType, Self

import attrs

from bankd.values.json_result import Json, json_result

# Only these names are public. The others are for bankd and bankctl.
__all__ = [
    "BALANCE_MAX", "BALANCE_MIN", "LINEARIZABLE", "NO_CEILING", "NO_FLOOR", "OPENING_ACCOUNT", "AccountState",
    "AtLeast", "Bounded", "ClusterId", "Currency", "HoldState", "Incarnation", "LegKind", "Linearizable", "LogIndex",
    "NodeId", "ReadMode", "Reason", "Stale", "Term", "TransferStatus",
]  # fmt: skip

NodeId = NewType("NodeId", str)  # unique in a cluster, stable for the life of a data directory
ClusterId = NewType("ClusterId", int)  # u64, the same on every node of a cluster
DirectoryId = NewType("DirectoryId", int)  # u64, drawn when a data directory is made; 0: not known
Incarnation = DirectoryId  # its name in the status of a cluster
Term = NewType("Term", int)
LogIndex = NewType("LogIndex", int)  # the first entry has index 1; 0 is "before the log"
AccountId = NewType("AccountId", str)
TxId = NewType("TxId", str)  # a client's id for one intended write
TimeNs = NewType("TimeNs", int)  # nanoseconds since 1970 UTC, stamped by a leader

# The age of a stale read if no quorum has confirmed a leader to the node since it started.
AGE_UNKNOWN_MS: Final = 2**63 - 1
# A restored bank begins its log at the next multiple of this. At 1,000 entries a second, one step lasts 30 years.
INDEX_STEP: Final = 10**12

# Amounts and balances are ints of minor units ("cents"); balances stay inside a signed 64-bit word.
BALANCE_MAX: Final = 2**63 - 1
BALANCE_MIN: Final = -(2**63)
NO_FLOOR: Final = BALANCE_MIN  # the floor of an external account, through which money enters and leaves the bank
NO_CEILING: Final = BALANCE_MAX
TIME_NS_MAX: Final = 2**64 - 1  # in the year 2554
NO_END: Final = 2**63 - 1  # the `spend_until` of an account whose money can always be spent
# One year after 1970. A smaller `spend_until` is probably a current time in another unit than nanoseconds (K54).
SPEND_UNTIL_MIN: Final = 365 * 86_400 * 10**9

ID_BYTES_MAX: Final = 128  # K5
ID_PREFIX_BYTES_MAX: Final = 64  # half of an id's limit, which leaves room for a UUID or a digest, and a leg's number
MEMO_BYTES_MAX: Final = 256  # K19
REFERENCE_BYTES_MAX: Final = 128  # K19
DEFAULT_CLUSTER: Final = "main"  # the name of a bank that was given none
SETTLEMENT_PREFIX: Final = "settlement:"  # of the accounts that stand for other clusters
REVERSALS_MAX: Final = 100  # K20: of one transfer
BATCH_TRANSFERS_MAX: Final = 8192  # K16: rows of one SubmitTransfers call, about 3.2 MiB with the longest ids
LEGS_MAX: Final = 1000  # legs in one transaction (K23)
# Legs in all transactions of one call (K16). A call then occupies a node about as long as the largest transaction.
BATCH_LEGS_MAX: Final = 1024
DRY_RUNS_MAX: Final = 8  # concurrent dry runs on one node; the largest take over 10 MB each (K37)
DRY_RUN_CALLS_MAX: Final = 500  # calls in one dry run (K37)
DRY_RUN_KEYS_MAX: Final = 5000  # keys that one dry run carries or keeps; enough for LEGS_MAX legs (K37)
LABELS_MAX: Final = 16  # labels of one account or transaction (K32)
LABELS_BYTES_MAX: Final = 512  # for all keys and values together (K32)
CURRENCIES_MAX: Final = 1000  # currencies of a bank, including its default currency (K27)
CURRENCY_BYTES_MAX: Final = 12  # the length of a currency code (K27)
EXPONENT_MAX: Final = 9  # with more decimals, 64 bits would hold less than a billion units (K27)
HOLDS_MAX: Final = 1_000_000  # open holds of a bank; every node keeps them all in memory (K42)
HOLDS_RESERVED: Final = 100_000  # this last part of HOLDS_MAX is only for callers with few open holds (K42)
CALLER_HOLDS_FEW: Final = 1_000  # a caller with this many open holds cannot use HOLDS_RESERVED (K42)
HOLD_PARTS_MAX: Final = 100  # captures and releases of one hold that leave it open (K39)
HOLD_EXTENSIONS_MAX: Final = 100  # extensions of one hold; a read of the hold returns them all (K61)
EXPIRES_IN_MS_DEFAULT: Final = 7 * 86_400_000  # about as long as a card authorisation lasts (K40)
EXPIRES_IN_MS_MAX: Final = 3_660 * 86_400_000  # ten years; for longer, use a hold without expiry (K40)
# Holds that one log entry expires (K40). This is part of the log format: all nodes must expire the same holds.
EXPIRIES_MAX: Final = 1_000
VELOCITY_LIMITS_MAX: Final = 4  # velocity limits of one account (K43)

OPENING_ACCOUNT: Final = AccountId("@opening")  # K7: pays every opening balance, may go negative


@unique
class TransferStatus(IntEnum):
    """The recorded outcome of a transfer; the numbers are those of bank.v1 and are never reused."""

    UNKNOWN = 0  # a client has no recorded outcome, and the money may have moved; a node never sends this
    COMMITTED_OK = 1
    COMMITTED_INSUFFICIENT_FUNDS = 2
    COMMITTED_INVALID_ACCOUNT = 3
    COMMITTED_LIMIT_EXCEEDED = 4
    COMMITTED_INVALID_REVERSAL = 5


def _new_reason(cls: type["Reason"], name: str, number: int = 0) -> "Reason":
    reason = str.__new__(cls, name)
    reason._name_ = reason._value_ = name
    reason.number = number
    return reason


@unique
class Reason(StrEnum):
    """What the ledger decided about a write, or why a call has failed. Results and errors have the same members.

    A member is a string that equals its name, so `Reason.ACCOUNT_FROZEN` and "ACCOUNT_FROZEN" are interchangeable, also
    in a set or a dict.

    The enum is open. An error may have a reason that is not listed, such as a detail of an invalid request, or one that
    a newer node has sent. That is a `Reason` too. Compare it with a string.

    A result's `reason` is None if the ledger has not decided, as after OUTCOME_UNKNOWN. Then read `error.reason`.
    """

    number: int  # what a row of the history stores for this reason, or 0 if the ledger never records it

    def __new__(cls, name: str, number: int = 0) -> "Reason":
        return _new_reason(cls, name, number)

    @staticmethod
    def _generate_next_value_(name: str, *_unused: Any) -> str:
        return name

    @classmethod
    def _missing_(cls, value: object) -> "Reason | None":
        """Let `Reason(8)` find the reason that a row stores as 8, and `Reason("NEW")` stand for an unlisted one."""
        if isinstance(value, int):
            return RECORDED_REASONS.get(value)
        return _new_reason(cls, value) if isinstance(value, str) else None

    def __reduce_ex__(self, _protocol: object) -> tuple[type[Self], tuple[str]]:
        return type(self), (self._value_,)  # Some versions of Python pickle a member by its attribute of the class.

    # The ledger's decisions. A number is never reused, and the first five are also those of `TransferStatus`.

    OK = "OK", 1
    INSUFFICIENT_FUNDS = "INSUFFICIENT_FUNDS", 2  # the source would fall below its floor
    INVALID_ACCOUNT = "INVALID_ACCOUNT", 3  # an account does not exist
    LIMIT_EXCEEDED = "LIMIT_EXCEEDED", 4  # a balance would overflow 64 bits
    INVALID_REVERSAL = "INVALID_REVERSAL", 5
    ACCOUNT_CLOSED = "ACCOUNT_CLOSED", 6
    CURRENCY_MISMATCH = "CURRENCY_MISMATCH", 7
    ACCOUNT_FROZEN = "ACCOUNT_FROZEN", 8  # the account's state forbids this debit or credit
    CEILING_EXCEEDED = "CEILING_EXCEEDED", 9
    OTHER_LEG_REFUSED = "OTHER_LEG_REFUSED", 10
    CHECK_FAILED = "CHECK_FAILED", 11
    ACCOUNT_EXISTS = "ACCOUNT_EXISTS", 12
    ACCOUNT_NOT_EMPTY = "ACCOUNT_NOT_EMPTY", 13  # the account has money or an open hold, so it cannot be closed
    TOO_MANY_LABELS = "TOO_MANY_LABELS", 14
    UNKNOWN_CURRENCY = "UNKNOWN_CURRENCY", 15
    CURRENCY_EXISTS = "CURRENCY_EXISTS", 16  # the code has another exponent, or the default currency another code
    TOO_MANY_CURRENCIES = "TOO_MANY_CURRENCIES", 17
    HOLD_NOT_OPEN = "HOLD_NOT_OPEN", 18  # the hold has ended, is due, was never placed, or has other accounts
    HOLD_EXCEEDED = "HOLD_EXCEEDED", 19  # the hold has less left than the amount
    TOO_MANY_HOLDS = "TOO_MANY_HOLDS", 20
    TOO_MANY_HOLD_PARTS = "TOO_MANY_HOLD_PARTS", 21
    VELOCITY_EXCEEDED = "VELOCITY_EXCEEDED", 22
    PERIOD_CLOSED = "PERIOD_CLOSED", 23  # the value date is in a closed period
    PERIOD_NOT_OVER = "PERIOD_NOT_OVER", 24  # the day that was to be closed has not ended in every time zone
    ACCOUNT_EXPIRED = "ACCOUNT_EXPIRED", 25  # the `spend_until` of the source has come
    TOO_MANY_HOLD_EXTENSIONS = "TOO_MANY_HOLD_EXTENSIONS", 26

    # A call was refused, or has failed. The ledger records none of these.

    ACCOUNT_NOT_FOUND = auto()
    CANCELLED = auto()
    CLUSTER_VERSION_TOO_LOW = auto()
    DEADLINE_EXCEEDED = auto()
    HISTORY_DAMAGED = auto()
    HOLD_NOT_FOUND = auto()
    ID_CONFLICT = auto()
    INTERNAL = auto()
    INVALID_ARGUMENT = auto()
    LEGS_NEEDED = auto()
    NOT_APPLIED = auto()
    NOT_A_LEG = auto()
    NOT_A_PAYER = auto()
    NOT_A_TRANSACTION = auto()
    NOT_A_TRANSFER = auto()
    NOT_OWNER = auto()
    NOT_SENT = auto()
    NO_ACCOUNTS = auto()
    NO_ENDPOINT = auto()
    NO_HOST = auto()
    NO_LEADER = auto()
    NO_SOURCES = auto()
    OTHER_PAYERS = auto()
    OUTCOME_UNKNOWN = auto()
    OVERLOADED = auto()
    PAGE_TOKEN_INVALID = auto()
    PART_OF_PAYMENT = auto()
    PAYER_NEEDED = auto()
    PERMISSION_DENIED = auto()
    POSITION_UNKNOWN = auto()
    PROGRAM_TOO_OLD = auto()
    QUARANTINED = auto()
    RATE_LIMITED = auto()
    REQUEST_TOO_LARGE = auto()
    RIGHTS_CHANGED = auto()
    SELECTION_TOO_LARGE = auto()
    SEVERAL_TARGETS = auto()
    SHARES_UNCLEAR = auto()
    SIGNS_UNCLEAR = auto()
    STATEMENT_TOO_LONG = auto()
    TIME_NOT_NANOSECONDS = auto()
    TLS_FAILED = auto()
    TLS_REQUIRED = auto()
    TOKENS_UNREADABLE = auto()
    TOKEN_UNUSABLE = auto()
    TOOK_TOO_LONG = auto()
    TOO_MANY_CONNECTIONS = auto()
    TOO_OLD = auto()
    TRANSFER_NOT_FOUND = auto()
    UNAUTHENTICATED = auto()
    WRONG_CLUSTER = auto()

    # The calls of operators

    CHANGE_IN_PROGRESS = auto()
    CHANGE_UNDER_WAY = auto()
    FOLDER_WAITS_FOR_BACKUP = auto()
    LEADERSHIP_NOT_MOVED = auto()
    MEMBER_NOT_CONNECTED = auto()
    NODE_NOT_SEEN = auto()
    QUORUM_WOULD_BE_LOST = auto()
    SNAPSHOT_NOT_FOUND = auto()

    # The outbox, and payments between clusters

    BANK_BEHIND = auto()
    DATABASE_FAILED = auto()
    DISMISSED = auto()
    ENTRY_TOO_NEW = auto()
    HANDLER_UNKNOWN = auto()
    HOLD_CHANGED = auto()
    HOLD_DUE = auto()
    IN_QUESTION = auto()
    NOT_RECORDED = auto()
    NO_CLUSTER = auto()
    OTHER_OUTBOX = auto()
    RESEND_DIFFERS = auto()

    # Each `NodeError`

    ADDRESS_UNUSABLE = auto()
    ARCHIVE_DAMAGED = auto()
    ARCHIVE_FOREIGN = auto()
    ARCHIVE_FORKED = auto()
    ARCHIVE_UNREACHABLE = auto()
    ARCHIVE_UNUSABLE = auto()
    BACKUP_BEHIND = auto()
    BANK_REPLACED = auto()
    CANNOT_EMBED = auto()
    CERTIFICATE_UNUSABLE = auto()
    CONFIG_INVALID = auto()
    DATA_DIR_FOREIGN = auto()
    DATA_DIR_LOCKED = auto()
    DATA_DIR_UNUSABLE = auto()
    DISK_FAILED = auto()
    DISK_FULL = auto()
    ENTRY_VERSION_UNKNOWN = auto()
    FILE_UNUSABLE = auto()
    JOIN_REFUSED = auto()
    LOG_DAMAGED = auto()
    MOMENT_NOT_FOUND = auto()
    NODE_COPIED = auto()
    NODE_FAILED = auto()
    NO_BACKUP = auto()
    OUT_OF_MEMORY = auto()
    REMOVED = auto()
    WEBHOOK_STOPPED = auto()

    @property
    def status(self) -> TransferStatus:
        """The closest status of the gRPC API, whose enum cannot grow. It is UNKNOWN unless the ledger has decided."""
        if self.number <= Reason.INVALID_REVERSAL.number:
            return TransferStatus(self.number)
        if self is Reason.ACCOUNT_CLOSED or self is Reason.CURRENCY_MISMATCH:
            return TransferStatus.COMMITTED_INVALID_ACCOUNT
        return TransferStatus.COMMITTED_LIMIT_EXCEEDED

    @property
    def beyond_status(self) -> "Reason | None":
        """This reason, or None if `status` already expresses it exactly."""
        return None if 0 < self.number <= Reason.INVALID_REVERSAL.number else self


RECORDED_REASONS: Final[Mapping[int, Reason]] = {reason.number: reason for reason in Reason if reason.number}


@unique
class LegKind(StrEnum):
    """The kind of a leg, and of the row that records it. Rows store these strings."""

    TRANSFER = "transfer"
    OPEN = "open"
    UPDATE = "update"
    CHECK = "check"
    CURRENCY = "currency"
    HOLD = "hold"
    CAPTURE = "capture"
    RELEASE = "release"
    CLOSE_PERIOD = "close_period"
    EXTEND = "extend"
    # The next three kinds occur only in recorded rows. A client cannot send them.
    EXPIRE = "expire"  # the ledger has ended a hold that was due. It is the only row without an id
    TRANSACTION = "transaction"  # the header: it has the id of a transaction of several legs, and comes before them
    EMPTY = "empty"  # a transfer with `up_to`, `to_ceiling` or `continues` that had nothing to move


PAYMENT_KINDS: Final = (LegKind.TRANSFER, LegKind.CAPTURE)  # they move money, and lists show them by default (K35)


@unique
class HoldState(StrEnum):
    """Whether a hold is open, or how it ended."""

    OPEN = "open"
    DUE = "due"  # past its expiry time, but without an `expire` row yet: it counts as held, and cannot be captured
    # This state and the next two name the row that ended the hold; earlier rows may have taken a part.
    CAPTURED = "captured"
    RELEASED = "released"
    EXPIRED = "expired"
    REFUSED = "refused"  # it never opened
    EMPTY = "empty"  # it never opened: it had `up_to` or `continues`, and nothing to reserve


@unique
class AccountState(StrEnum):
    """Which transfers an account takes part in. Rows and snapshots store these strings."""

    OPEN = "open"
    NO_DEBITS = "no-debits"
    NO_CREDITS = "no-credits"
    FROZEN = "frozen"  # neither debits nor credits, unless they are forced
    CLOSED = "closed"  # neither debits nor credits, even if they are forced


@json_result
@attrs.frozen
class Currency:
    """A currency. `exponent` is its number of decimals: with the exponent 2, the amount 1250 means 12.50."""

    code: str
    exponent: int
    is_default: bool = False  # accounts and transfers that name no currency have this one

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return attrs.asdict(self)


DEFAULT_CURRENCY: Final = Currency("", 2, is_default=True)  # until it gets a code


# Row outcomes that are not recorded statuses, in the same byte column. They are counted down from
# 255 so that new statuses never collide with them.
ROW_ID_CONFLICT: Final = 255  # K3: the id is recorded with other fields
ROW_MALFORMED: Final = 254  # K14: a row that no node lets into the log; every node refuses it


@attrs.frozen
class Start:
    """One start of a node, as it reports it to its peers.

    `directory_id` identifies the data directory. `boots` counts its starts including this one, or is 0 if that is not
    known. `nonce` is a random number for this start.

    Two starts of one directory differ in both `boots` and `nonce`. A directory and an older copy of it may have the
    same `boots`.
    """

    directory_id: DirectoryId
    boots: int = 0
    nonce: int = 0


@attrs.frozen
class Starts:
    """What a data directory remembers of its own starts.

    It stores the number of starts including the current one, and the nonces of the latest starts, newest first.
    """

    boots: int = 0
    nonces: tuple[int, ...] = ()

    @property
    def nonce(self) -> int:
        """The nonce of the present start."""
        return self.nonces[0]


NO_STARTS: Final = Starts()


# A progress callback for a long step. It gets a description, the amount done, and the total.
Report = Callable[[str, int, int], None]


def no_report(what: str, done: int, total: int) -> None:
    """Ignore the progress. This is the `Report` for callers that do not show it."""


@attrs.frozen
class Linearizable:
    """The response reflects every write that was acknowledged before the read began. A quorum confirms it."""


@attrs.frozen
class Bounded:
    """Any node may answer if its state is at most `max_age_ms` milliseconds old, as confirmed by a quorum."""

    max_age_ms: int


@attrs.frozen
class AtLeast:
    """Any node may answer once it has applied `index`. With the index of a write, the response reflects that write.

    A restore from a backup is the exception. The restored bank continues at a higher index, so the read succeeds even
    if the write was lost. To see whether a write has survived, look its id up with `get_transaction`.
    """

    index: LogIndex


@attrs.frozen
class Stale:
    """Any node answers immediately, even without a quorum. The response includes its log index and its age."""


ReadMode = Linearizable | Bounded | AtLeast | Stale

LINEARIZABLE: Final = Linearizable()
