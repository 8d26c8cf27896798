"""Define the values of the calls for transactions and sums. They follow the conventions of results.py."""

from collections.abc import Mapping, Sequence
from datetime import date

import attrs

from bankd.client.results import NO_FIELDS, Transfer, beyond_status, fast_maker, reason_of, rfc3339, without_none
from bankd.core.ledger.commands import Leg
from bankd.errors import BankError
from bankd.json_result import Json, json_result
from bankd.types import Currency, Reason, TransferStatus


@attrs.frozen
class TransactionRequest:
    """One transaction for `submit_many`, with the arguments of `submit`.

    Without a `tx_id` the client makes one, and keeps it over every retry.
    """

    legs: Sequence[Leg]
    tx_id: str | None = None
    memo: str = ""
    reference: str = ""
    value_date: date | str | None = None
    labels: Mapping[str, str] | None = None


@json_result
@attrs.frozen
class Transaction:
    """A transaction and its outcome. `legs` has the row of each leg, whatever its kind.

    `index` and `time_ns` are those of the log entry that first decided it, even in the answer to a retry.

    `error` is None if all legs took effect. Otherwise it is what `submit` raises: the refusal of the leg with the
    number `leg`, an id conflict, or the failure that prevented an answer. Without a recorded outcome, the status is
    UNKNOWN.
    """

    tx_id: str
    status: TransferStatus
    index: int
    time_ns: int
    legs: tuple[Transfer, ...]
    error: BankError | None = attrs.field(default=None, eq=beyond_status)
    leg: int = 0  # the one that has the cause, from 1 on; 0: none, or the transaction as a whole
    memo: str = ""
    reference: str = ""
    value_date: date | None = None
    labels: Mapping[str, str] = NO_FIELDS
    caller: str = attrs.field(default="", eq=False)  # these two as in Transfer
    repeated: bool = attrs.field(default=False, eq=False)

    @property
    def ok(self) -> bool:
        """Whether it is known to have taken effect. If not, `error` says why. After `OutcomeUnknown` it may have."""
        return self.status is TransferStatus.COMMITTED_OK

    @property
    def reason(self) -> Reason | None:
        """What the ledger decided, and why. It is None without a recorded outcome."""
        return reason_of(self.status, self.error)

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


new_transaction = fast_maker(Transaction)


@json_result
@attrs.frozen
class BalanceSum:
    """The sum of the balances of so many `accounts` of one currency, in minor units. It may pass 64 bits."""

    currency: Currency
    balance: int
    accounts: int

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. The code is empty for a default currency that has none."""
        currency = {"currency": self.currency.code, "exponent": self.currency.exponent}
        return {**currency, "balance": str(self.balance), "accounts": str(self.accounts)}


@json_result
@attrs.frozen
class Sums:
    """A sum for each currency that one of the accounts has, as of the log index `index`."""

    sums: tuple[BalanceSum, ...]
    index: int
