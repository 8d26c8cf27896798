"""What a client's calls bring back, as frozen values.

Amounts and balances are ints of minor units; times are nanoseconds since 1970 UTC, stamped by a
leader; an index is the log index that the answer reflects, fit for a later `at_least` read.

`to_dict` makes what a web handler can return: ready for JSON, in the shape of `bankctl -o json`. There 64-bit numbers are
text, since JavaScript and others round them, statuses are names, times are RFC 3339 in UTC, and what is not known is left out.
FastAPI returns a result in that shape by itself (bankd/json_result.py).
"""

import time
from typing import Any, TypeVar

import attrs

from bankd.core.columns import values_of
from bankd.errors import BankError, TransferRefused
from bankd.json_result import Json, json_result
from bankd.types import AtLeast, Bounded, ReadMode, Stale, TransferStatus

_Class = TypeVar("_Class", bound=type)


def rfc3339(time_ns: int) -> str:
    """UTC, to the nanosecond: digits are cut, not computed."""
    seconds, rest_ns = divmod(time_ns, 1_000_000_000)
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(seconds))}.{rest_ns:09}Z"


def read_name(mode: ReadMode) -> str:
    """The word for it on the command line and in JSON."""
    match mode:
        case Bounded():
            return "bounded"
        case AtLeast():
            return "at-least"
        case _:
            return type(mode).__name__.lower()


def _known(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}


def _result(cls: _Class) -> _Class:
    """Let a web handler return the class, and let it load older pickles, whose missing fields get their defaults."""

    def set_state(self: Any, state: dict[str, Any]) -> None:
        for field in attrs.fields(type(self)):
            object.__setattr__(self, field.name, state.get(field.name, field.default))

    cls.__setstate__ = set_state  # type: ignore[attr-defined]
    return json_result(cls)


def _beyond_status(error: BankError | None) -> str | None:
    """Return what is compared of a transfer's error. A recorded refusal says no more than the status does."""
    return None if error is None or isinstance(error, TransferRefused) else error.reason


@_result
@attrs.frozen
class Account:
    """An account as of `index`.

    `create_account` answers with the account as it was opened: the balance is the opening one, and
    `created_ns` is 0 because that answer carries no time. `repeated` says that the request id was recorded before, at `index`,
    and nothing moved now. It is not compared: the answer to a retry equals the first answer.
    """

    account: str
    balance: int
    initial_balance: int
    created_index: int
    created_ns: int
    index: int
    repeated: bool = attrs.field(default=False, eq=False)

    def to_dict(self) -> Json:
        """For JSON; see the module."""
        return _known(
            {
                "account": self.account,
                "balance": str(self.balance),
                "initial_balance": str(self.initial_balance),
                "created_at": rfc3339(self.created_ns) if self.created_ns else None,
                "created_index": str(self.created_index),
                "index": str(self.index),
                "repeated": self.repeated or None,
            }
        )


@_result
@attrs.frozen
class Balance:
    """A balance as of `index`; `age_ms` says how old that may be, for the read modes `Bounded` and `Stale`.

    `provisional` says that `get_balance_at` was asked for a time in the future: this is the balance now, and it may change.
    """

    account: str
    balance: int
    index: int
    age_ms: int
    read: ReadMode
    provisional: bool = False

    def to_dict(self) -> Json:
        """For JSON; see the module. `age_ms` only where the read mode allows an old answer."""
        return _known(
            {
                "account": self.account,
                "balance": str(self.balance),
                "index": str(self.index),
                "read": read_name(self.read),
                "age_ms": str(self.age_ms) if isinstance(self.read, Bounded | Stale) else None,
                "provisional": self.provisional or None,
            }
        )


@_result
@attrs.frozen
class Transfer:
    """The outcome of one transfer.

    `index` and `time_ns` are those of the log entry that decided it first, on a retry as well.
    `available` is the balance found when the funds did not suffice, or what was left to reverse when that was too little.

    `error` is None if the money moved, wherever the transfer comes from. Otherwise it is what `transfer` raises: the
    ledger's refusal, an id conflict, or what kept the answer away. Without a recorded outcome the status is UNKNOWN.
    """

    tx_id: str
    source: str
    target: str
    amount: int
    status: TransferStatus
    index: int
    time_ns: int
    available: int | None = None
    error: BankError | None = attrs.field(default=None, eq=_beyond_status)
    memo: str = ""
    reference: str = ""
    reverses: str = ""  # the id of the transfer that this one reverses
    reversed: int = 0  # how much of it later transfers had returned when `get_transfer_status` answered
    reversals: tuple[str, ...] = ()  # the ids of these transfers
    balance: int | None = None  # in the history of an account: what it held after this transfer
    missing: tuple[str, ...] = ()  # INVALID_ACCOUNT: the accounts that did not exist then
    # The id was recorded before, at `time_ns`, and nothing moved now. Not compared: the answer to a retry equals the first answer.
    repeated: bool = attrs.field(default=False, eq=False)

    @property
    def ok(self) -> bool:
        """Whether the money moved. If not, `error` says why: after `OutcomeUnknown` it may have moved nevertheless."""
        return self.status is TransferStatus.COMMITTED_OK

    def to_dict(self) -> Json:
        """For JSON; see the module. `error` is that of `BankError.to_dict`."""
        return _known(
            {
                "tx_id": self.tx_id,
                "status": self.status.name,
                "from": self.source,
                "to": self.target,
                "amount": str(self.amount),
                "index": str(self.index) if self.index else None,
                "time": rfc3339(self.time_ns) if self.time_ns else None,
                "available": None if self.available is None else str(self.available),
                "error": None if self.error is None else self.error.to_dict(),
                **{name: str(value) for name, value in values_of(self).items()},
                "reversed": str(self.reversed) if self.reversed else None,
                "reversals": list(self.reversals) or None,
                "balance": None if self.balance is None else str(self.balance),
                "missing": ",".join(self.missing) or None,
                "repeated": self.repeated or None,
            }
        )


class _OpenTransfer(Transfer):
    """A transfer whose fields can still be set."""

    __slots__ = ()
    __setattr__ = object.__setattr__
    __delattr__ = object.__delattr__  # with only one of them, Python would look both up each time
    __init__ = attrs.make_class(
        "Fields", {field.name: attrs.field(default=field.default) for field in attrs.fields(Transfer)}
    ).__init__  # type: ignore[misc]


def new_transfer(*fields: Any, **named: Any) -> Transfer:
    """Make a transfer in a third of the time. attrs sets each field of a frozen class in a call of its own, and a batch has thousands."""
    transfer: Transfer = _OpenTransfer(*fields, **named)
    transfer.__class__ = Transfer
    return transfer


@_result
@attrs.frozen
class Change:
    """What changed the bank: an account that was opened, or a transfer that was decided, also one that was refused.

    `position` is right behind it: a watch that begins `after` it goes on with the next change. Positions mean the same on every node, for ever.
    Store all of it, as text: it ends with letters that make another bank refuse it (docs/history.md).
    """

    position: str
    account: Account | None = None  # as it was opened
    transfer: Transfer | None = None

    @property
    def index(self) -> int:
        """The log index that made the change."""
        return self.transfer.index if self.transfer else self.account.created_index if self.account else 0

    @property
    def time_ns(self) -> int:
        return self.transfer.time_ns if self.transfer else self.account.created_ns if self.account else 0

    def to_dict(self) -> Json:
        """For JSON; see the module."""
        return _known(
            {
                "position": self.position,
                "account": None if self.account is None else self.account.to_dict(),
                "transfer": None if self.transfer is None else self.transfer.to_dict(),
            }
        )


@_result
@attrs.frozen
class TransferRequest:
    """One intended transfer. Without a `tx_id` the client makes one and keeps it over every retry."""

    source: str
    target: str
    amount: int
    tx_id: str | None = None
    memo: str = ""  # at most 256 bytes of UTF-8 without control characters
    reference: str = ""  # the same, at most 128 bytes
    reverses: str = ""  # the id of the transfer whose money this one returns; `source` is its target


@_result
@attrs.frozen
class AccountsPage:
    """Accounts in byte order of their ids; `more` says that another page follows, whose `after` is `next_after`.

    A page that was asked for with `at_index` may be short, or even empty, although others follow.
    """

    accounts: tuple[Account, ...]
    more: bool
    index: int
    age_ms: int
    next_after: str = attrs.field(default="", eq=False)

    def to_dict(self) -> Json:
        """For JSON; see the module."""
        accounts = [account.to_dict() for account in self.accounts]
        page = {"accounts": accounts, "more": self.more, "index": str(self.index), "age_ms": str(self.age_ms)}
        return _known({**page, "next_after": self.next_after or None})


@_result
@attrs.frozen
class TransfersPage:
    """Recorded transfers as of `index`. A page may be empty: others follow as long as there is a `next_page_token`.

    `balance` is what the account held where the first page begins: before its first transfer if the oldest come first, otherwise after it.
    It is None on later pages, without an account, and if the account was not open yet.
    """

    transfers: tuple[Transfer, ...]
    next_page_token: str
    index: int
    age_ms: int
    balance: int | None = None

    def to_dict(self) -> Json:
        """For JSON; see the module."""
        return _known(
            {
                "transfers": [transfer.to_dict() for transfer in self.transfers],
                "next_page_token": self.next_page_token,
                "index": str(self.index),
                "age_ms": str(self.age_ms),
                "balance": None if self.balance is None else str(self.balance),
            }
        )


@_result
@attrs.frozen
class ChangesPage:
    """Changes in log order. `position` is behind the last one, or, if there are no more yet, behind all that was looked at.

    With `more` the next page can be read at once. This one may be empty nevertheless.
    """

    changes: tuple[Change, ...]
    position: str
    more: bool
    index: int
    age_ms: int

    def to_dict(self) -> Json:
        """For JSON; see the module."""
        return {
            "changes": [change.to_dict() for change in self.changes],
            "position": self.position,
            "more": self.more,
            "index": str(self.index),
            "age_ms": str(self.age_ms),
        }
