"""Define the result of the client method `statement`: an account statement and its lines.

Amounts are ints of minor units, and fields that end in `_ns` are nanoseconds since 1970 UTC. `index` is the index in
the Raft log that a result reflects. `exponent` is the number of decimal places of the currency. results.py has the
other conventions.
"""

from datetime import UTC, date, datetime, tzinfo

import attrs

from bankd.base.text.times import is_utc, local_rfc3339, local_time, rfc3339
from bankd.client.result_parts import currency_json, without_none
from bankd.client.results import Transfer
from bankd.values.json_result import Json, json_result


@json_result
@attrs.frozen
class StatementLine:
    """One change of an account's balance. An `amount` below 0 was paid to `other_account`.

    `entry` is "transfer", "capture", "reversal" or "account opened". A line for "account opened" has the opening
    balance as its amount, and no `transfer`. `day` is the day on which the line counts, and `balance` is the balance
    after it.

    `memo` and `reference` are those of the transfer. A capture that lacks one of them has that of its hold.
    """

    entry: str
    day: date
    time_ns: int
    other_account: str
    amount: int
    balance: int
    transfer: Transfer | None = None  # as it was recorded, with its id and value date
    timezone: tzinfo = attrs.field(default=UTC, eq=False, repr=False)  # of its statement
    memo: str = attrs.field(default="", eq=False)
    reference: str = attrs.field(default="", eq=False)

    @property
    def time(self) -> datetime:
        """When it was recorded, in the time zone of the statement."""
        return local_time(self.time_ns, self.timezone)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. `time` is in UTC, and `local_time` is added for any other zone."""
        return without_none(
            {
                "entry": self.entry,
                "day": self.day.isoformat(),
                "time": rfc3339(self.time_ns),
                "local_time": None if is_utc(self.timezone) else local_rfc3339(self.time_ns, self.timezone),
                "other_account": self.other_account or None,
                "amount": str(self.amount),
                "balance": str(self.balance),
                "memo": self.memo or None,
                "reference": self.reference or None,
                "transfer": None if self.transfer is None else self.transfer.to_dict(),
            }
        )


@json_result
@attrs.frozen
class Statement:
    """Every change to an account's balance from `since` to right before `until`, as of the log index `index`.

    `opening_balance` and the amounts of the `lines` add up to `closing_balance`. `provisional` says that the period was
    not over by this machine's clock, so more lines may follow. If the period is closed, `index` is the log index at
    which it was closed. `by` says when a transfer counts: "time" or "value-date".

    `late_openings` has the account if it was opened with a balance after the period. The statement then counts the
    payments that were dated back, but not that balance.
    """

    account: str
    currency: str
    exponent: int
    since_ns: int
    until_ns: int | None
    opening_balance: int
    lines: tuple[StatementLine, ...]
    closing_balance: int
    index: int = attrs.field(eq=False)
    provisional: bool = attrs.field(eq=False)
    timezone: tzinfo = attrs.field(default=UTC, eq=False, repr=False)
    by: str = attrs.field(default="time", eq=False)
    late_openings: tuple[str, ...] = attrs.field(default=(), eq=False)

    @property
    def since(self) -> datetime:
        """When the period begins, in the time zone of the statement."""
        return local_time(self.since_ns, self.timezone)

    @property
    def until(self) -> datetime | None:
        """When the next period begins, in the time zone of the statement. It is None if this one has no end."""
        return None if self.until_ns is None else local_time(self.until_ns, self.timezone)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return without_none(
            {
                "account": self.account,
                **currency_json(self.currency, self.exponent),
                "since": rfc3339(self.since_ns),
                "until": None if self.until_ns is None else rfc3339(self.until_ns),
                "timezone": None if is_utc(self.timezone) else str(self.timezone),
                "by": self.by,
                "opening_balance": str(self.opening_balance),
                "lines": [line.to_dict() for line in self.lines],
                "closing_balance": str(self.closing_balance),
                "index": str(self.index),
                "provisional": self.provisional or None,
                "late_openings": list(self.late_openings) or None,
            }
        )
