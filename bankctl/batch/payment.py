"""One payment of a batch file, and its validation. This module does no I/O.

The ledger compares ids byte by byte, so an account may really be called " bob". If `tidy` changed a value, the payment
therefore also keeps it as it was typed. Before anything is sent, `ids` asks the ledger whether the account or the id
exists as typed.
"""

from typing import Final

import attrs

from bankctl.batch.layout import Layout
from bankd.core.columns import BY_NAME, NO_VALUES, Values
from bankd.core.ledger.validation import validate_account_id, validate_tx_id, validate_value

REQUIRED: Final = ("from", "to", "amount")
COLUMNS: Final = (*REQUIRED, "tx_id", *BY_NAME)
PAYMENTS: Final = Layout(COLUMNS, REQUIRED, "amount", "a payment")
# What `bankctl export`, `watch` and `history` write: what became of each row, and then what batches do not need.
RECORDED: Final = Layout(
    (*COLUMNS, "status", "change", "position", "time", "balance", "index", "available", "missing"),
    REQUIRED,
    "amount",
    "a change",
    has_recorded_ids=True,
)


@attrs.frozen
class Typed:
    """The ids of a payment exactly as the file has them; `tx_id` is empty where there is none."""

    source: str
    target: str
    tx_id: str


@attrs.frozen
class Payment:
    """A row that can be sent. `typed` and `former` are set where they differ from the values here."""

    number: int  # the first payment is 1
    line: int
    source: str
    target: str
    amount: int
    tx_id: str  # empty: the file names none
    typed: Typed | None
    optional: Values = NO_VALUES
    is_recorded: bool = False  # the row is a transfer that a bank has made, as `bankctl export` writes it
    former: "Payment | None" = None  # the same row in the former reading (`reading`)

    @property
    def reverses(self) -> str:
        """The id of the transfer whose money this payment returns, or "" if it is no reversal."""
        return str(self.optional.get("reverses", ""))


def fault_of(payment: Payment) -> str | None:
    """Return why the ledger would refuse this payment whatever the balances are, and in which column, or None."""
    for column, account in (("from", payment.source), ("to", payment.target)):
        if not account:
            return f"{column}: an account is missing"
        if refusal := validate_account_id(account, system_allowed=False):
            return f"{column}: {refusal.message}"
    if payment.tx_id and (refusal := validate_tx_id(payment.tx_id)):
        return f"tx_id: {refusal.message}"
    for name, value in payment.optional.items():
        if refusal := validate_tx_id(value) if name == "reverses" else validate_value(BY_NAME[name], value):
            return f"{name}: {refusal.message}"
    return f"to: {payment.target!r} is also the account that pays" if payment.source == payment.target else None
