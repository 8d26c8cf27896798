"""Define the results of a client's calls, which are frozen values.

Amounts and balances are ints of minor units. Times are nanoseconds since 1970 UTC, stamped by a leader. An `index` is
the log index that the answer reflects, and can be passed as the `at_least` of a later read.

`to_dict` returns a result ready for JSON, in the shape of `bankctl -o json`. There 64-bit numbers are text, because
JavaScript and others would round them. Statuses are names, times are RFC 3339 in UTC, and unknown values are left out.
A FastAPI route can return a result as it is, and answers in the same shape (bankd/json_result.py).
"""

import time
from typing import Any

import attrs

from bankd.core.columns import values_of
from bankd.errors import BankError, TransferRefused
from bankd.json_result import Json, json_result
from bankd.types import AtLeast, Bounded, ReadMode, Stale, TransferStatus


def rfc3339(time_ns: int) -> str:
    """Format a time as RFC 3339 in UTC, with all nine digits of the nanoseconds."""
    seconds, rest_ns = divmod(time_ns, 1_000_000_000)
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(seconds))}.{rest_ns:09}Z"


def read_name(mode: ReadMode) -> str:
    """Return the name of a read mode, as used on the command line and in JSON."""
    match mode:
        case Bounded():
            return "bounded"
        case AtLeast():
            return "at-least"
        case _:
            return type(mode).__name__.lower()


def _known(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}


def _beyond_status(error: BankError | None) -> str | None:
    """Return what is compared of a transfer's error. A recorded refusal says no more than the status does."""
    return None if error is None or isinstance(error, TransferRefused) else error.reason


@json_result
@attrs.frozen
class Account:
    """An account as of the log index `index`.

    `create_account` returns the account as it was opened. Its `balance` is then the opening balance, and `created_ns`
    is 0 because that answer carries no time.

    `repeated` says that the request id was recorded before, at `index`, and that nothing moved now. Comparisons ignore
    it, so the answer to a retry equals the first answer.
    """

    account: str
    balance: int
    initial_balance: int
    created_index: int
    created_ns: int
    index: int
    repeated: bool = attrs.field(default=False, eq=False)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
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


@json_result
@attrs.frozen
class Balance:
    """The balance of an account as of the log index `index`.

    `read` is the read mode that was used. With `Bounded` and `Stale`, `age_ms` says how old the balance may be.

    `provisional` says that `get_balance_at` was asked for a time in the future. The balance is then the present one,
    and may still change.
    """

    account: str
    balance: int
    index: int
    age_ms: int
    read: ReadMode
    provisional: bool = False

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. `age_ms` is included only if the read mode allows an old answer."""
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


@json_result
@attrs.frozen
class Transfer:
    """A transfer and its outcome.

    `index` and `time_ns` are those of the log entry that first decided it, even in the answer to a retry.

    `error` is None if the money moved, whichever method returned the transfer. Otherwise it is what `transfer` raises:
    the ledger's refusal, an id conflict, or the failure that prevented an answer. Without a recorded outcome, the
    status is UNKNOWN.

    If the funds did not suffice, `available` is the balance that was found. If a reversal asked for too much, it is the
    amount that was left to reverse.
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
    reversed: int = 0  # how much of it had been paid back when `get_transfer_status` answered
    reversals: tuple[str, ...] = ()  # the ids of the transfers that paid it back
    balance: int | None = None  # in the history of one account, its balance after this transfer
    missing: tuple[str, ...] = ()  # with INVALID_ACCOUNT, the accounts that did not exist then
    # The id was recorded before, at `time_ns`, and nothing moved now. Comparisons ignore this field, so the answer to a
    # retry equals the first answer.
    repeated: bool = attrs.field(default=False, eq=False)

    @property
    def ok(self) -> bool:
        """Whether the money is known to have moved. If not, `error` says why. After `OutcomeUnknown` it may have."""
        return self.status is TransferStatus.COMMITTED_OK

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. `error` has the shape of `BankError.to_dict`."""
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
    """Make a `Transfer` in a third of the usual time.

    attrs sets each field of a frozen class with a call of its own, and a batch has thousands of transfers.
    """
    transfer: Transfer = _OpenTransfer(*fields, **named)
    transfer.__class__ = Transfer
    return transfer


@json_result
@attrs.frozen
class Change:
    """One change of the bank: an account that was opened, or a transfer that was decided, even if it was refused.

    `position` is the place right after this change, so a watch that begins `after` it continues with the next one. A
    position means the same on every node, forever. Store all of it, as text: it ends with letters that make another
    bank refuse it (docs/history.md).
    """

    position: str
    account: Account | None = None  # as it was opened
    transfer: Transfer | None = None

    @property
    def index(self) -> int:
        """The index of the log entry that made the change."""
        return self.transfer.index if self.transfer else self.account.created_index if self.account else 0

    @property
    def time_ns(self) -> int:
        """The time of the change, in nanoseconds since 1970 UTC."""
        return self.transfer.time_ns if self.transfer else self.account.created_ns if self.account else 0

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        return _known(
            {
                "position": self.position,
                "account": None if self.account is None else self.account.to_dict(),
                "transfer": None if self.transfer is None else self.transfer.to_dict(),
            }
        )


@json_result
@attrs.frozen
class TransferRequest:
    """One transfer for `transfer_many`. Without a `tx_id` the client makes one, and keeps it over every retry."""

    source: str
    target: str
    amount: int
    tx_id: str | None = None
    memo: str = ""  # at most 256 bytes of UTF-8 without control characters
    reference: str = ""  # at most 128 bytes of UTF-8 without control characters
    reverses: str = ""  # the id of the transfer that this one pays back; its target is our `source`


@json_result
@attrs.frozen
class AccountsPage:
    """A page of accounts, in byte order of their ids.

    If `more` is true, another page follows: pass `next_after` as its `after`. A page that was requested with `at_index`
    may be short, or even empty, although others follow.
    """

    accounts: tuple[Account, ...]
    more: bool
    index: int
    age_ms: int
    next_after: str = attrs.field(default="", eq=False)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        accounts = [account.to_dict() for account in self.accounts]
        page = {"accounts": accounts, "more": self.more, "index": str(self.index), "age_ms": str(self.age_ms)}
        return _known({**page, "next_after": self.next_after or None})


@json_result
@attrs.frozen
class TransfersPage:
    """A page of recorded transfers, as of the log index `index`.

    Other pages follow as long as there is a `next_page_token`, even if this one is empty.

    `balance` is the account's balance where the first page begins: before its first transfer if the oldest come first,
    and otherwise after it. It is None on later pages, if no account was named, and if the account was not open yet.
    """

    transfers: tuple[Transfer, ...]
    next_page_token: str
    index: int
    age_ms: int
    balance: int | None = None

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        return _known(
            {
                "transfers": [transfer.to_dict() for transfer in self.transfers],
                "next_page_token": self.next_page_token,
                "index": str(self.index),
                "age_ms": str(self.age_ms),
                "balance": None if self.balance is None else str(self.balance),
            }
        )


@json_result
@attrs.frozen
class ChangesPage:
    """A page of changes, in log order.

    The next page begins after `position`. That is the position of the last change or, if there are no more yet, the end
    of what the node has looked at. If `more` is true, the next page can be read at once, even if this one is empty.
    """

    changes: tuple[Change, ...]
    position: str
    more: bool
    index: int
    age_ms: int

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        return {
            "changes": [change.to_dict() for change in self.changes],
            "position": self.position,
            "more": self.more,
            "index": str(self.index),
            "age_ms": str(self.age_ms),
        }
