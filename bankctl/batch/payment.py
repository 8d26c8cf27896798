"""One payment of a file. Pure.

The ledger compares ids byte by byte, so an account may really be called " bob". Therefore a payment keeps its values as they
were typed, too, where `tidy` changed one. Before anything is sent, `ids` asks the ledger whether the account or the id exists as typed.
"""

from typing import Final

import attrs

from bankctl.batch.layout import Layout
from bankd.core.ledger.validation import validate_account_id, validate_memo, validate_reference, validate_tx_id

REQUIRED: Final = ("from", "to", "amount")
TEXTS: Final = ("memo", "reference", "reverses")  # columns that 0.1.0 did not know
COLUMNS: Final = (*REQUIRED, "tx_id", *TEXTS)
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
    memo: str = ""
    reference: str = ""
    reverses: str = ""  # the id of the transfer whose money this one returns
    is_recorded: bool = False  # the row is a transfer that a bank has made, as `bankctl export` writes it
    former: "Payment | None" = None  # the same row in the former reading (`reading`)


def fault_of(payment: Payment) -> str | None:
    """Why the ledger would not take this payment, whatever the balances are, and in which column."""
    for column, account in (("from", payment.source), ("to", payment.target)):
        if not account:
            return f"{column}: an account is missing"
        if refusal := validate_account_id(account, system_allowed=False):
            return f"{column}: {refusal.message}"
    if payment.tx_id and (refusal := validate_tx_id(payment.tx_id)):
        return f"tx_id: {refusal.message}"
    if refusal := validate_memo(payment.memo):
        return f"memo: {refusal.message}"
    if refusal := validate_reference(payment.reference):
        return f"reference: {refusal.message}"
    if payment.reverses and (refusal := validate_tx_id(payment.reverses)):
        return f"reverses: {refusal.message}"
    return f"to: {payment.target!r} is also the account that pays" if payment.source == payment.target else None
