"""Define the results of a client's calls, which are frozen values.

Amounts and balances are ints of minor units. Times are nanoseconds since 1970 UTC, stamped by a leader. An `index` is
the log index that the answer reflects, and can be passed as the `at_least` of a later read.

`to_dict` returns a result ready for JSON, in the shape of `bankctl -o json`. There 64-bit numbers are text, because
JavaScript and others would round them. Statuses are names, times are RFC 3339 in UTC, and unknown values are left out.
A FastAPI route can return a result as it is, and answers in the same shape (bankd/json_result.py).
"""

import time
from collections.abc import Callable, Mapping
from datetime import date
from typing import Any, Final, NoReturn, TypeVar

import attrs

from bankd.core.columns import values_of
from bankd.errors import BankError, TransferRefused
from bankd.json_result import Json, json_result
from bankd.types import (
    DEFAULT_CURRENCY,
    NO_CEILING,
    NO_FLOOR,
    AccountState,
    AtLeast,
    Bounded,
    LegKind,
    ReadMode,
    Reason,
    Stale,
    TransferStatus,
)

T = TypeVar("T")

EXPONENT: Final = DEFAULT_CURRENCY.exponent


class Fields(dict[str, Any]):
    """A dict that cannot be changed, for the labels and settings of a frozen result."""

    def _refuse(self, *args: object, **named: object) -> NoReturn:
        raise TypeError("a result cannot be changed (make a copy with dict())")

    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse

    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(self.items()))

    def __reduce__(self) -> tuple[object, ...]:
        return Fields, (dict(self),)


NO_FIELDS: Final = Fields()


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


def without_none(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}


def beyond_status(error: BankError | None) -> str | None:
    """Return what is compared of a result's error: its reason, unless the status says as much."""
    is_told = isinstance(error, TransferRefused) and f"COMMITTED_{error.reason}" in TransferStatus.__members__
    return None if error is None or is_told else error.reason


_REASONS: Final[Mapping[TransferStatus, Reason]] = {
    status: Reason(status) for status in TransferStatus if status is not TransferStatus.UNKNOWN
}


def reason_of(status: TransferStatus, error: BankError | None) -> Reason | None:
    of_status = _REASONS.get(status)
    return of_status if error is None or of_status is None else Reason.__members__.get(error.reason, of_status)


def fast_maker(cls: type[T]) -> Callable[..., T]:
    """Return a function that makes an instance of a frozen class in a third of the usual time.

    attrs sets each field of a frozen class with a call of its own, and a batch has thousands of results. So the fields
    are set in an instance of a subclass that is not frozen, which then changes its class.
    """
    fields = {field.name: attrs.field(default=field.default) for field in attrs.fields(cls)}  # type: ignore[arg-type]

    def freeze(made: object) -> None:
        made.__class__ = cls

    last_step = {"__attrs_post_init__": freeze}
    methods = {
        "__slots__": (),
        "__setattr__": object.__setattr__,
        "__delattr__": object.__delattr__,  # with only one of them, Python would look both up each time
        "__init__": vars(attrs.make_class("Fields", fields, class_body=last_step))["__init__"],
    }
    return type(f"_Open{cls.__name__}", (cls,), methods | last_step)


def _currency_json(code: str, exponent: int) -> Json:
    return {"currency": code, "exponent": exponent} if code else {}


def _setting_json(name: str, value: object) -> object:
    if (name, value) in (("floor", NO_FLOOR), ("ceiling", NO_CEILING)):
        return "none"
    if isinstance(value, Mapping):
        return dict(value)
    return value if isinstance(value, bool) or name == "exponent" else str(value)


@json_result
@attrs.frozen
class Account:
    """An account as of the log index `index`.

    `create_account` returns the account as it was opened. Its `balance` is then the opening balance, and `created_ns`
    is 0 if that answer carries no time.

    The settings are always the present ones, even in a list of a past moment. The account of a `Change` has none.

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
    currency: str = ""  # its code; empty for the default currency while that has none
    exponent: int = EXPONENT  # the decimals of the currency
    floor: int = 0  # the lowest balance that a debit may leave, or NO_FLOOR
    ceiling: int = NO_CEILING  # the highest balance that a credit may leave
    state: AccountState = AccountState.OPEN
    labels: Mapping[str, str] = NO_FIELDS
    updated_index: int = 0  # the log index of its last update; 0: it had none

    @property
    def available(self) -> int | None:
        """The balance above the floor, at least 0, whatever the state is. It is None if there is no floor."""
        return None if self.floor == NO_FLOOR else min(max(self.balance - self.floor, 0), NO_CEILING)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`. Default settings are left out."""
        return without_none(
            {
                "account": self.account,
                "balance": str(self.balance),
                "initial_balance": str(self.initial_balance),
                "created_at": rfc3339(self.created_ns) if self.created_ns else None,
                "created_index": str(self.created_index),
                "index": str(self.index),
                "repeated": self.repeated or None,
                **_currency_json(self.currency, self.exponent),
                "floor": _setting_json("floor", self.floor) if self.floor else None,
                "available": None if self.floor in (0, NO_FLOOR) else str(self.available),
                "ceiling": None if self.ceiling == NO_CEILING else str(self.ceiling),
                "state": None if self.state is AccountState.OPEN else self.state.value,
                "labels": dict(self.labels) or None,
                "updated_index": str(self.updated_index) if self.updated_index else None,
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
    currency: str = ""  # these two as in Account
    exponent: int = EXPONENT

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. `age_ms` is included only if the read mode allows an old answer."""
        return without_none(
            {
                "account": self.account,
                "balance": str(self.balance),
                "index": str(self.index),
                "read": read_name(self.read),
                "age_ms": str(self.age_ms) if isinstance(self.read, Bounded | Stale) else None,
                "provisional": self.provisional or None,
                **_currency_json(self.currency, self.exponent),
            }
        )


@json_result
@attrs.frozen
class Transfer:
    """A transfer and its outcome, or another `kind` of row: a leg that moves no money, or the header of a transaction.

    Other kinds come only as the legs of a `Transaction`, or to a caller that asks for them. A leg with one account has
    it in `source`, and its other arguments in `settings`.

    `index` and `time_ns` are those of the log entry that first decided it, even in the answer to a retry.

    `error` is None if the money moved, whichever method returned the transfer. Otherwise it is what `transfer` raises:
    the ledger's refusal, an id conflict, or the failure that prevented an answer. Without a recorded outcome, the
    status is UNKNOWN.

    If the funds did not suffice, `available` is the balance that was found above the floor. For other refusals it is
    what was left to reverse, the room below the ceiling, or the value that a check found.
    """

    tx_id: str
    source: str
    target: str
    amount: int
    status: TransferStatus
    index: int
    time_ns: int
    available: int | None = None
    error: BankError | None = attrs.field(default=None, eq=beyond_status)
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
    # Comparisons ignore these three, too. The answer to a write has no caller, and only the currency that it named.
    currency: str = attrs.field(default="", eq=False)  # its code; empty for the default currency
    exponent: int = attrs.field(default=EXPONENT, eq=False)  # the decimals of the currency
    caller: str = attrs.field(default="", eq=False)  # the authenticated caller that first sent it
    kind: LegKind = LegKind.TRANSFER
    leg: int = 0  # its place in a transaction of several legs, from 1 on; otherwise 0
    legs: int = 0  # how many legs that transaction has; otherwise 0
    value_date: date | None = None
    labels: Mapping[str, str] = NO_FIELDS  # of its transaction
    asked: int = 0  # with `up_to`, the most that it was to move
    up_to: bool = False
    sweep: bool = False
    force: bool = False
    # What a leg of another kind named: floor, ceiling, state, account_labels, exist_ok, balance_min, balance_max,
    # available_min, available_max, exponent, is_default.
    settings: Mapping[str, Any] = NO_FIELDS

    @property
    def ok(self) -> bool:
        """Whether it is known to have taken effect. If not, `error` says why. After `OutcomeUnknown` it may have.

        With `up_to`, `amount` says how much has moved, which may be nothing.
        """
        return self.status is TransferStatus.COMMITTED_OK

    @property
    def reason(self) -> Reason | None:
        """What the ledger decided, more precisely than `status`. It is None without a recorded outcome."""
        return reason_of(self.status, self.error)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. `error` has the shape of `BankError.to_dict`."""
        reason = self.reason
        return without_none(
            {
                "tx_id": self.tx_id,
                "status": self.status.name,
                "from": self.source if self.target else None,
                "to": self.target or None,
                "account": None if self.target else self.source or None,
                "amount": str(self.amount) if self.target else None,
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
                "reason": None if reason is None or reason.value == self.status.value else reason.name,
                **_currency_json(self.currency, self.exponent),
                "kind": None if self.kind is LegKind.TRANSFER else self.kind.value,
                "leg": self.leg or None,
                "legs": self.legs or None,
                "value_date": None if self.value_date is None else self.value_date.isoformat(),
                "labels": dict(self.labels) or None,
                "caller": self.caller or None,
                "asked": str(self.asked) if self.asked else None,
                "up_to": self.up_to or None,
                "sweep": self.sweep or None,
                "force": self.force or None,
                **{name: _setting_json(name, value) for name, value in self.settings.items()},
            }
        )


new_transfer = fast_maker(Transfer)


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
        return without_none(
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
    currency: str = ""  # the code of the currency that both accounts have; empty: the default currency


@json_result
@attrs.frozen
class AccountsPage:
    """A page of accounts, in byte order of their ids.

    If `more` is true, another page follows: pass `next_after` as its `after`. A page that was requested with `at_index`
    or `labels` may be short, or even empty, although others follow.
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
        return without_none({**page, "next_after": self.next_after or None})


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
        return without_none(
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
