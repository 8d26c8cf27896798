"""One payment of a batch file, and its validation. This module does no I/O.

The ledger compares ids byte by byte, so an account may really be called " bob". The parser normalizes spaces and
Unicode, so a payment also keeps its ids as they were typed. Before anything is sent, ids.py asks the ledger whether the
account or the id exists as typed.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from bankctl.batch.parquet_export import as_payments
from bankctl.batch.payment_layout import PaymentLayout
from bankctl.tables.amounts import Written
from bankd.base.text.units import format_money
from bankd.core.columns import BY_NAME, NO_VALUES, OF_LEGS, OPTIONAL, STORED, Kind, Values
from bankd.core.labels import pack_labels
from bankd.core.ledger.validation import validate_account_id, validate_tx_id, validate_value
from bankd.types import DEFAULT_CURRENCY, Currency

NO_ACCOUNT: Final = "an account is missing (if this row is a total, delete it)"
REQUIRED: Final = ("from", "to", "amount")
AS_WRITTEN: Final = tuple(column for column in OPTIONAL if column.kind is not Kind.CODE)  # sent as the file has them
DETAILS: Final = ("currency", "value_date", "labels", "transaction")
COLUMNS: Final = (*REQUIRED, "tx_id", *(column.name for column in AS_WRITTEN), *DETAILS)
FIRST_DETAIL: Final = len(COLUMNS) - len(DETAILS)  # the position in COLUMNS at which DETAILS begin
PAYMENTS: Final = PaymentLayout(
    COLUMNS,
    REQUIRED,
    amounts=("amount",),
    item="a payment",
    dates=("value_date",),
    essential=("tx_id",),
    id_column="tx_id",
    group_column="transaction",
    parquet_export=as_payments,
    takes_total=True,
)
# The further columns in which `bankctl export`, `watch` and `history` write the outcome of each row.
RECORD_ONLY: Final = ("status", "change", "position", "time", "balance", "index", "available", "missing")
# The further fields in the rows of the JSON API.
OF_THE_API: Final = ("ok", "source", "target", "parts", "total", "error", "repeated", "reversed", "reversals")
# The layout of a file that was exported from a bank. PAYMENTS is the layout of a file that a user wrote.
RECORDED: Final = attrs.evolve(
    PAYMENTS,
    columns=(
        *COLUMNS,
        *RECORD_ONLY,
        "reason",
        "account",
        "expires_at",
        *OF_THE_API,
        *(one.name for one in OF_LEGS if one.name not in DETAILS),
    ),
    item="a change",
    dates=("value_date", "spend_until"),
    is_ledger_export=True,
)


@attrs.frozen
class Typed:
    """The ids of a payment exactly as the file has them; `tx_id` is empty where there is none."""

    source: str
    target: str
    tx_id: str


@attrs.define
class Payment:
    """One parsed row of a payment file.

    A decimal amount is taken to be in the default currency, until currencies.py sets the real one and corrects
    `amount`. Apart from that, only `recorded.check_expired` and copying.py change a payment of `read_batch`.
    """

    number: int  # the first payment is 1
    line: int
    source: str
    target: str
    amount: int  # in minor units of `currency`
    id_amount: int | str  # the amount as it is hashed into the id of a row that names none (`amounts.hundredths`)
    tx_id: str  # empty if the file names none; a leg has the id of its transaction
    typed: Typed | None  # the ids before normalization, or None if it changed nothing
    optional: Values = NO_VALUES  # the values in the AS_WRITTEN columns, such as the memo
    is_recorded: bool = False  # the row is a transfer that a bank has made, as `bankctl export` writes it
    # The parsed cell of an amount such as €1,250.00; None for a plain 12.50, or minor units.
    written: Written | None = None
    named_currency: str = ""  # the code in the row's column `currency`, if any
    value_date: str = ""  # as in 2026-11-30, or "" for none
    labels: str = ""  # packed (`core.labels`)
    transaction: str = ""  # the value that groups it with other rows
    leg: int = 0  # its place in a transaction of several legs, from 1 on; otherwise 0
    legs: int = 0  # the number of legs of that transaction; otherwise 0
    named_exponent: int | None = None  # the number of decimals that an exported row states
    # An error message if a comma may have split an amount such as 1,630 into two cells. It is reported only if the
    # currency turns out not to have two decimals.
    doubt: str = ""
    currency: Currency = DEFAULT_CURRENCY
    is_capture: bool = False  # the ledger recorded it as a capture
    time: str = ""  # when the ledger recorded it, as the file has it
    was_forced: bool = False  # the ledger recorded it, or the hold that it captures, as forced
    is_forced: bool = False  # it is sent with `force`
    hashed: "Payment | None" = None  # the row as it is parsed for its computed id (`as_hashed`), if that differs

    @property
    def row_id(self) -> str:
        """The id under which the ledger records a payment whose file names one."""
        return f"{self.tx_id}#{self.leg}" if self.leg else self.tx_id

    @property
    def names_other_currency(self) -> bool:
        """Whether the row shows that its currency may not be the default one."""
        if self.named_currency:
            return True
        if self.written is None:
            return False
        has_currency_sign = bool(self.written.signs)
        return has_currency_sign or self.written.decimals > DEFAULT_CURRENCY.exponent

    @property
    def reverses(self) -> str:
        """The id of the transfer whose money this payment returns, or "" if it is no reversal."""
        return str(self.optional.get("reverses", ""))


def labels_fault(labels: Mapping[str, str], name: str = "labels") -> str | None:
    """Return why the ledger would refuse these labels, or None. `name` is the column or the flag that has them."""
    if empty := [key for key, value in labels.items() if not value]:
        return f"{name}: {empty[0]!r} has no value"
    refusal = validate_value(STORED["labels"], pack_labels(labels))
    return f"{name}: {refusal.message}" if refusal else None


def fault_of(payment: Payment) -> str | None:
    """Return why the ledger would refuse this payment whatever the balances are, and in which column, or None."""
    for column, account in (("from", payment.source), ("to", payment.target)):
        if not account:
            return f"{column}: {NO_ACCOUNT}"
        if refusal := validate_account_id(account, system_allowed=False):
            return f"{column}: {refusal.message}"
    if payment.tx_id and (refusal := validate_tx_id(payment.tx_id)):
        return f"tx_id: {refusal.message}"
    for name, value in payment.optional.items():
        refusal = validate_tx_id(value) if name == "reverses" else validate_value(BY_NAME[name], value)
        if refusal:
            return f"{name}: {refusal.message}"
    return f"to: {payment.target!r} is also the account that pays" if payment.source == payment.target else None


def hundredths(units: int, decimals: int) -> int | str:
    """Return `units` * 10 ** -`decimals` in hundredths, which is how a CSV amount is hashed for computed ids.

    12.50 gives the integer 1250. If the result is not whole, it is an exact text: 1.255 gives "125.5".
    """
    whole, rest = divmod(units * 100, 10**decimals)
    return format_money(units, decimals - 2).rstrip("0") if rest else int(whole)
