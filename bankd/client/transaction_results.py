"""Define the requests and results of the calls for transactions, sums of balances and closed periods.

Amounts are ints of minor units, and fields that end in `_ns` are nanoseconds since 1970 UTC. `index` is the index in
the Raft log that a result reflects. A field of the type `X | OrNone` is None only in a trial balance or a historical
read. results.py has the other conventions.
"""

from collections.abc import Mapping, Sequence
from datetime import date, datetime

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.account_results import Account
from bankd.client.result_parts import (
    NO_FIELDS,
    OrNone,
    error_comparison_key,
    fast_constructor,
    holds_json,
    is_refusal_that_was_read,
    reason_of,
    without_none,
)
from bankd.client.results import Transfer
from bankd.client.toolkit.argument_types import TextLike, takes_id, takes_text
from bankd.core.ledger.commands import Leg
from bankd.errors import BankError
from bankd.types import Currency, Reason, TransferStatus
from bankd.values.json_result import Json, json_result, short_repr
from bankd.values.times import to_datetime
from bankd.values.velocity_limits import LimitUse


@attrs.frozen(repr=False)
class TransactionRequest:
    """One transaction for `submit_many`, with the arguments of `submit`.

    Without a `tx_id` the client makes one, and keeps it over every retry.
    """

    legs: Sequence[Leg]
    tx_id: str | None = attrs.field(default=None, converter=takes_id)
    memo: str = ""
    reference: str = attrs.field(default="", converter=takes_text)
    value_date: date | str | None = None
    labels: Mapping[str, TextLike] | None = None

    __repr__ = short_repr


@json_result
@attrs.frozen
class Transaction:
    """A transaction and its outcome. `legs` has the row of each leg, whatever its kind.

    `index` and `time_ns` are those of the log entry that first decided it, even in the response to a retry.

    `error` is None if all legs took effect. Otherwise it is what `submit` raises: the refusal of the leg with the
    number `leg`, an id conflict, or the failure that prevented a response. Without a recorded outcome, the status is
    UNKNOWN.

    The result of a write is true only if it is `ok`. A result that was looked up is always true, even for a refusal.

    `repeated` can be false after a lost answer, so it must not decide whether to ship an order.
    """

    tx_id: str
    status: TransferStatus
    index: int
    time_ns: int
    legs: tuple[Transfer, ...]
    error: BankError | None = attrs.field(default=None, eq=error_comparison_key)
    leg: int = 0  # the number of the leg that was refused, counted from 1; 0 if no single leg was
    memo: str = ""
    reference: str = ""
    value_date: date | None = None
    labels: Mapping[str, str] = NO_FIELDS
    caller: str = attrs.field(default="", eq=False)  # the authenticated caller that first sent it
    repeated: bool = attrs.field(default=False, eq=False)  # the id was recorded before, and nothing moved now

    def __bool__(self) -> bool:
        return self.ok or is_refusal_that_was_read(self.status, self.error)

    @property
    def ok(self) -> bool:
        """Whether the transaction is known to have taken effect.

        If not, `error` says why. If `error` is an `OutcomeUnknown`, the transaction may still have taken effect.
        """
        return self.status is TransferStatus.COMMITTED_OK

    @property
    def reason(self) -> Reason | None:
        """What the ledger decided, and why. It is None without a recorded outcome."""
        return reason_of(self.status, self.error)

    @property
    def time(self) -> datetime | None:
        """When it was decided, in UTC. It is None without a recorded outcome."""
        return to_datetime(self.time_ns) if self.time_ns else None

    @property
    def exceeded(self) -> LimitUse | None:
        """The velocity limit that refused it, and what was used of that limit. It is None for any other outcome."""
        return next((leg.exceeded for leg in self.legs if leg.exceeded is not None), None)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. `error` has the shape of `BankError.to_dict`."""
        reason = self.reason
        return without_none(
            {
                "tx_id": self.tx_id,
                "status": self.status.name,
                "reason": None if reason is None or self.ok else reason.name,
                "leg": self.leg or None,
                "index": str(self.index) if self.index else None,
                "time": rfc3339(self.time_ns) if self.time_ns else None,
                "error": None if self.error is None else self.error.to_dict(),
                "memo": self.memo or None,
                "reference": self.reference or None,
                "value_date": None if self.value_date is None else self.value_date.isoformat(),
                "labels": dict(self.labels) or None,
                "caller": self.caller or None,
                "legs": [leg.to_dict() for leg in self.legs],
                "repeated": self.repeated or None,
            }
        )


new_transaction = fast_constructor(Transaction)


@json_result
@attrs.frozen
class BalanceSum:
    """The sum of the balances in one currency, in minor units. It may exceed 64 bits.

    `accounts` is the number of accounts that were added up. In a trial balance or a sum for a past moment, `held` and
    `incoming` are None, and `positive` is set.

    `available` is the sum of what each account has `available`. Unlike `balance`, it leaves out held money and credit
    whose `spend_until` has passed. It is None for a past moment, with `system`, and if an account has no floor.
    """

    currency: Currency
    balance: int
    accounts: int
    held: int | OrNone = 0  # the sum of the open holds from these accounts
    incoming: int | OrNone = 0  # the sum of the open holds to them
    positive: int | None = None  # the sum of the balances above 0
    available: int | None = attrs.field(default=None, eq=False)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. The code is empty for a default currency that has none.

        As in an account, `available` is left out if it is the balance.
        """
        currency = {"currency": self.currency.code, "exponent": self.currency.exponent}
        holds = holds_json(self.held, self.incoming)
        parts: Json = {
            "positive": None if self.positive is None else str(self.positive),
            "available": None if self.available in (None, self.balance) else str(self.available),
        }
        total = {"balance": str(self.balance), "accounts": str(self.accounts)}
        return {**currency, **total, **holds, **without_none(parts)}


@json_result
@attrs.frozen
class Sums:
    """A sum for each currency that one of the accounts has, as of the log index `index`.

    `provisional` says that `at` is in the future by the node's clock. The result then has the current sums.
    """

    sums: tuple[BalanceSum, ...]
    index: int
    provisional: bool = False

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        sums = [one.to_dict() for one in self.sums]
        return without_none({"sums": sums, "index": str(self.index), "provisional": self.provisional or None})


@json_result
@attrs.frozen
class TrialBalance:
    """The balances of accounts as of the log index `index`, and what they add up to in each currency.

    `provisional` says that `at` is in the future by the node's clock. The result then has the current balances. `by`
    says when a transfer counts: "time" or "value-date". `late_openings` is as in a `Turnover`.
    """

    accounts: tuple[Account, ...]  # in byte order of their ids
    sums: tuple[BalanceSum, ...]  # of these accounts, the default currency first
    index: int
    provisional: bool = False
    by: str = attrs.field(default="time", eq=False)
    late_openings: tuple[str, ...] = attrs.field(default=(), eq=False)

    @property
    def is_balanced(self) -> bool:
        """Whether each sum is 0. That holds unless a prefix, labels or a tenant's permissions select accounts."""
        return not any(one.balance for one in self.sums)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        accounts = [account.to_dict() for account in self.accounts]
        sums = Sums(self.sums, self.index, self.provisional).to_dict()
        return without_none(
            {"accounts": accounts, **sums, "by": self.by, "late_openings": list(self.late_openings) or None}
        )


@json_result
@attrs.frozen
class ClosedPeriod:
    """A closed period: the log entry with this `index` and time closed all days up to `last_day`."""

    last_day: date
    index: int
    time_ns: int

    @property
    def time(self) -> datetime:
        """When it was closed, in UTC."""
        return to_datetime(self.time_ns)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return {"last_day": self.last_day.isoformat(), "index": str(self.index), "time": rfc3339(self.time_ns)}
