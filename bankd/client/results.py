"""Define the results of a client's calls, which are frozen values.

Amounts and balances are ints of minor units. Times are stamped by a leader. Each comes as a UTC datetime (`time`),
and as the exact number of nanoseconds since 1970 (`time_ns`). An `index` is the log index that the answer reflects,
and can be passed as the `at_least` of a later read.

`to_dict` returns a result ready for JSON, in the shape of `bankctl -o json`. There 64-bit numbers are text, because
JavaScript and others would round them. Statuses are names, times are RFC 3339 in UTC, and unknown values are left out.
A FastAPI route can return a result as it is, and answers in the same shape (bankd/values/frameworks.py).
"""

from collections.abc import Mapping
from datetime import date, datetime
from typing import Any

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.account_results import Account
from bankd.client.pages import Page
from bankd.client.result_parts import (
    EXPONENT,
    NO_FIELDS,
    currency_json,
    error_comparison_key,
    fast_constructor,
    is_refusal_that_was_read,
    reason_of,
    setting_json,
    without_none,
)
from bankd.client.toolkit.answers import use_json
from bankd.client.toolkit.argument_types import TextLike, takes_id, takes_int, takes_text
from bankd.core.columns import values_of
from bankd.errors import BankError
from bankd.types import LegKind, Reason, TransferStatus
from bankd.values.json_result import Json, fields_json, json_result
from bankd.values.times import to_datetime
from bankd.values.velocity_limits import LimitUse


@json_result
@attrs.frozen
class Transfer:
    """A transfer and its outcome.

    The class also describes the other rows of the history, which `kind` tells apart. A capture moves money, too, and is
    listed like a transfer. Legs that move no money and the headers of transactions are listed only if you ask for their
    `kinds`. The `legs` of a `Transaction` can be of any kind.

    A leg with one account has it in `source`, and its other arguments in `settings`. A row of the kind "expire" has an
    empty `tx_id`.

    `index` and `time_ns` are those of the log entry that first decided it, even in the response to a retry.

    `error` is None if the money moved, whichever method returned the transfer. Otherwise it is what `transfer` raises:
    the ledger's refusal, an id conflict, or the failure that prevented a response. Without a recorded outcome, the
    status is UNKNOWN.

    The meaning of `available` depends on the refusal:

    - Too little money: what the source had available. In a leg that `continues` others, what all sources could give.
    - Too little left to reverse, capture or release: what was left of the original transfer, or of the hold.
    - A ceiling: the room below the ceiling. If the row has `left_over`, what all targets of its waterfall could take.
    - A failed check: the value that the check found.

    In a capture with `beyond_hold`, `beyond` is the part of the amount that no hold covered. A refusal is about that
    part alone. If the capture took nothing from a hold, `hold` is empty, and `named_hold` has the id that was sent.

    In an extension of a hold, `asked` is the amount that was added. If the extension named an expiry, the hold lasts at
    least until the extension's `expires_at`.

    The result of a write is true only if it is `ok`. A result that was looked up is always true, even for a refusal.

    `repeated` can be false after a lost answer, so it must not decide whether to ship an order.
    """

    tx_id: str
    source: str
    target: str
    amount: int
    status: TransferStatus
    index: int
    time_ns: int
    available: int | None = None
    error: BankError | None = attrs.field(default=None, eq=error_comparison_key)
    memo: str = ""
    reference: str = ""
    reverses: str = ""  # the id of the transfer that this one reverses
    reversed: int = 0  # how much of it had been paid back when `get_transfer_status` answered
    reversals: tuple[str, ...] = ()  # the ids of the transfers that paid it back
    balance: int | None = None  # in the history of one account, its balance after this transfer
    missing: tuple[str, ...] = ()  # with INVALID_ACCOUNT, the accounts that did not exist then
    # Comparisons ignore this field, so the response to a retry equals the first response.
    repeated: bool = attrs.field(default=False, eq=False)  # the id was recorded before, and nothing moved now
    # Comparisons ignore these three, too. The response to a write has no caller, and only the currency that it named.
    currency: str = attrs.field(default="", eq=False)  # its code; empty for the default currency
    exponent: int = attrs.field(default=EXPONENT, eq=False)  # the decimals of the currency
    caller: str = attrs.field(default="", eq=False)  # the authenticated caller that first sent it

    # Legs of transactions
    kind: LegKind = LegKind.TRANSFER  # what the row is, such as a transfer, a hold or a capture
    leg: int = 0  # its number in a transaction of several legs, counted from 1; otherwise 0
    legs: int = 0  # how many legs that transaction has; otherwise 0
    value_date: date | None = None
    labels: Mapping[str, str] = NO_FIELDS  # of its transaction
    asked: int = 0  # with `up_to` or in a chain, the most that it could move; in a hold or a release, its amount
    up_to: bool = False  # it took at most what its source had available
    sweep: bool = False  # with `up_to`, it took only what its source had above 0
    force: bool = False  # it was forced, which skips checks such as a freeze
    # The arguments of a leg that is not a transfer: floor, ceiling, state, account_labels, exist_ok, balance_min,
    # balance_max, available_min, available_max, exponent, is_default, velocity, expires_in_ms, never_expires, last_day,
    # and spend_until, which is a datetime or NEVER.
    settings: Mapping[str, Any] = NO_FIELDS

    # Holds and velocity limits
    hold: str = ""  # in an extension, a capture, a release or an expiry, the id of the hold
    # The next two are set in a row that placed or changed a hold. In the response to a write they are None unless
    # they follow from the request, so comparisons ignore both.
    held: int | None = attrs.field(default=None, eq=False)  # what the hold has left after this row
    released: int | None = attrs.field(default=None, eq=False)  # what this row gave back to the source of the hold
    rest: bool = False  # it was sent without an amount, which means all that was still held
    keep_open: bool = False  # it is a capture with `final=False`
    expires_ns: int | None = None  # when a hold that took effect is due; None: never
    exceeded: LimitUse | None = None  # with VELOCITY_EXCEEDED, the limit and what was used of it

    # Chains
    continues: bool = False  # it covered only what the preceding legs had not; `asked` is the whole amount
    to_ceiling: bool = False  # it moved at most what its target could take
    at_most: int | None = None  # the cap on its part of a chain
    left_over: int = 0  # with CEILING_EXCEEDED in the last leg of a waterfall, what no target could take

    # Captures beyond a hold
    beyond_hold: bool = False  # it is a capture that may take more than is held
    beyond: int = 0  # the part of its amount that no hold covered
    named_hold: str = ""  # the id of the hold that it named, if it took nothing from that hold

    def __bool__(self) -> bool:
        return self.ok or is_refusal_that_was_read(self.status, self.error)

    @property
    def ok(self) -> bool:
        """Whether the transfer is known to have taken effect. If not, `error` says why.

        If `error` is an `OutcomeUnknown`, the money may still have moved. With `up_to`, `amount` says how much has
        moved, which may be nothing.
        """
        return self.status is TransferStatus.COMMITTED_OK

    @property
    def reason(self) -> Reason | None:
        """What the ledger decided, more precisely than `status`. It is None without a recorded outcome."""
        return reason_of(self.status, self.error)

    @property
    def time(self) -> datetime | None:
        """When it was decided, in UTC. It is None without a recorded outcome."""
        return to_datetime(self.time_ns) if self.time_ns else None

    @property
    def expires_at(self) -> datetime | None:
        """When the hold expires, in UTC. It is None if that is never, or if this row did not set an expiry."""
        return None if self.expires_ns is None else to_datetime(self.expires_ns)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. `error` has the shape of `BankError.to_dict`."""
        reason = self.reason
        return without_none(
            {
                "tx_id": None if self.kind is LegKind.EXPIRE else self.tx_id,
                "status": self.status.name,
                "from": self.source if self.target else None,
                "to": self.target or None,
                "account": None if self.target else (self.source or None),
                "amount": str(self.amount) if self.target else None,
                "index": str(self.index) if self.index else None,
                "time": rfc3339(self.time_ns) if self.time_ns else None,
                "available": None if self.available is None else str(self.available),
                "error": None if self.error is None else self.error.to_dict(),
                **{name: str(value) for name, value in values_of(self).items()},  # optional columns, such as the memo
                "reversed": str(self.reversed) if self.reversed else None,
                "reversals": list(self.reversals) or None,
                "balance": None if self.balance is None else str(self.balance),
                "missing": ",".join(self.missing) or None,
                "repeated": self.repeated or None,
                "reason": reason.name if reason and reason.beyond_status else None,
                **currency_json(self.currency, self.exponent),
                "kind": None if self.kind is LegKind.TRANSFER else self.kind.value,
                "leg": self.leg or None,
                "legs": self.legs or None,
                "value_date": None if self.value_date is None else self.value_date.isoformat(),
                "labels": dict(self.labels) or None,
                "caller": self.caller or None,
                "asked": str(self.asked) if self.asked else None,
                "up_to": self.up_to or None,
                "continues": self.continues or None,
                "to_ceiling": self.to_ceiling or None,
                "at_most": None if self.at_most is None else str(self.at_most),
                "left_over": str(self.left_over) if self.left_over else None,
                "sweep": self.sweep or None,
                "force": self.force or None,
                **{name: setting_json(name, value) for name, value in self.settings.items()},
                "hold": self.hold or None,
                "held": None if self.held is None else str(self.held),
                "released": str(self.released) if self.released else None,
                "rest": self.rest or None,
                "keep_open": self.keep_open or None,
                "beyond_hold": self.beyond_hold or None,
                "beyond": str(self.beyond) if self.beyond else None,
                "named_hold": self.named_hold or None,
                "expires_at": None if self.expires_ns is None else rfc3339(self.expires_ns),
                "exceeded": None if self.exceeded is None else use_json(self.exceeded),
            }
        )


new_transfer = fast_constructor(Transfer)


@json_result
@attrs.frozen
class Change:
    """One change of the bank: an account that was opened, or a transfer that was decided, even if it was refused.

    `position` is the place right after this change, so a watch that begins `after` it continues with the next one. A
    position means the same on every node, forever. Store all of it, as a string: it ends with letters that make another
    bank refuse it. "5_1-qzdxzxipgttasjg" is the position after the first change of log entry 5. To compare two
    positions, use the numbers before the hyphen.
    """

    position: str
    account: Account | None = None  # as it was opened
    transfer: Transfer | None = None

    @property
    def index(self) -> int:
        """The index of the log entry that made the change."""
        if self.transfer is not None:
            return self.transfer.index
        return self.account.created_index if self.account else 0

    @property
    def time_ns(self) -> int:
        """The time of the change, in nanoseconds since 1970 UTC."""
        if self.transfer is not None:
            return self.transfer.time_ns
        return self.account.created_ns if self.account else 0

    @property
    def time(self) -> datetime:
        """The time of the change, in UTC."""
        return to_datetime(self.time_ns)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        return fields_json(self)


@json_result
@attrs.frozen
class TransferRequest:
    """One transfer for `transfer_many`. Without a `tx_id` the client makes one, and keeps it over every retry.

    `value_date` and `labels` work as in `transfer`.
    """

    source: str = attrs.field(converter=takes_text)
    target: str = attrs.field(converter=takes_text)
    amount: int = attrs.field(converter=takes_int)
    tx_id: str | None = attrs.field(default=None, converter=takes_id)
    memo: str = ""  # at most 256 bytes of UTF-8 without control characters
    reference: str = attrs.field(default="", converter=takes_text)  # the same, with at most 128 bytes
    reverses: str = attrs.field(default="", converter=takes_text)  # the id of the transfer that this one pays back
    currency: str = ""  # the code of the currency that both accounts have; empty: the default currency
    value_date: date | str | None = None
    labels: Mapping[str, TextLike] | None = None

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        value_date = str(self.value_date) if self.value_date else None
        labels = {key: str(value) for key, value in self.labels.items()} if self.labels else None
        return without_none(fields_json(self) | {"value_date": value_date, "labels": labels})


@json_result
@attrs.frozen
class TransfersPage(Page[Transfer]):
    """A page of recorded transfers, as of the log index `index`.

    Every page but the last is full, unless `stopped_early` is true. In that case the node has scanned as much as it may
    for one page, and the page may even be empty.

    `balance` is the account's balance at the top of the first page. That is before the page's first transfer, or with
    `newest_first` after that transfer. It is None on later pages, if no account was named, and if the account was not
    open yet.
    """

    _ITEMS = "transfers"

    transfers: tuple[Transfer, ...]
    next_page_token: str
    index: int
    age_ms: int
    balance: int | None = None
    stopped_early: bool = False

    @property
    def more(self) -> bool:
        """Whether another page follows."""
        return bool(self.next_page_token)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        return fields_json(self)


@json_result
@attrs.frozen
class Rollback:
    """Says that the bank was restored to a moment before the position of a watch.

    `last_position` is that of the last change that survived, of any account and kind. Changes after it that the program
    has handled are lost. With `may_have_missed`, the watch followed another history than the restored one, so it may
    also never have seen some changes up to `last_position`.

    The program may find nothing to undo, because a page's position also advances over log entries without changes.
    """

    last_position: str
    may_have_missed: bool

    def __str__(self) -> str:
        last = self.last_position
        lost = f"the bank was restored: of the changes handled before this warning, any after {last} are lost"
        if self.may_have_missed:
            return f"{lost}, and the watch may have missed earlier ones (read again from the beginning, and compare)"
        return f"{lost} (undo what was done for them, and keep the changes that follow)"

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)


@json_result
@attrs.frozen
class ChangesPage(Page[Change]):
    """A page of changes, in log order.

    The next page begins after `position`. That is the position of the last change or, if there are no more yet, the end
    of what the node has looked at. If `more` is true, the next page can be read at once, even if this one is empty.

    A page has a `rollback` if a restore has gone back to before the position that was asked for. An empty page is
    false, unless it has `more` or a `rollback`.
    """

    _ITEMS = "changes"

    changes: tuple[Change, ...]
    position: str
    more: bool
    index: int
    age_ms: int
    rollback: Rollback | None = None

    def __bool__(self) -> bool:
        return super().__bool__() or self.rollback is not None

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        return fields_json(self)
