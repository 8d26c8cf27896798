"""Decide which reversals undo the selected payments. This module reads and sends nothing.

Each original transaction gets one reversal, which returns all that is left of it. The ledger never returns more than
was paid (K20). So no second run can pay back twice, whatever its ids and flags are.

The id of a reversal is a hash of the original's id, and the number of the attempt. A refused id stays refused, so the
next run needs the next number. Two runs at the same time make the same ids, and one gets repeats.
"""

from collections.abc import Iterator, Sequence
from datetime import date
from enum import StrEnum
from hashlib import sha256
from typing import Final

import attrs

from bankctl.ledger.causes import cause
from bankd.client import Transaction, TransactionRequest, Transfer, legs
from bankd.types import LEGS_MAX, PAYMENT_KINDS

HASH_DIGITS: Final = 24  # An original's id may have the greatest length, so it cannot be a part of another id.


class Outcome(StrEnum):
    PLANNED = "to reverse"
    REVERSED = "reversed"
    ALREADY = "already reversed"
    REFUSED = "refused"


@attrs.frozen
class Terms:
    """What all reversals of a run have in common."""

    id_prefix: str
    memo: str
    value_date: date | None
    force: bool


@attrs.define(eq=False)
class Undo:
    """The reversal of one transaction, and how far it has come."""

    original: Transaction
    payments: Sequence[Transfer]  # the legs that it returns, last first
    outcome: Outcome = Outcome.PLANNED
    attempt: int = 1
    recorded_id: str = ""  # of the reversal, once this run has sent it
    reason: str = ""
    cause: str = ""

    def amount_of(self, payment: Transfer) -> int:
        """Return how much of a payment the outcome is about."""
        return payment.amount if self.outcome is Outcome.ALREADY else payment.amount - payment.reversed

    def request(self, terms: Terms) -> TransactionRequest:
        """Return the reversal. It gets the references and labels of the original, so that a search finds both."""
        steps = [
            legs.transfer(
                paid.target,
                paid.source,
                self.amount_of(paid),
                currency=paid.currency,
                reverses=paid.tx_id,
                reference=paid.reference,
                force=terms.force,
            )
            for paid in self.payments
        ]
        hashed = sha256(self.original.tx_id.encode()).hexdigest()[:HASH_DIGITS]
        tx_id = f"{terms.id_prefix}undo-{hashed}-{self.attempt}"
        return TransactionRequest(steps, tx_id, terms.memo, value_date=terms.value_date, labels=self.original.labels)

    def take(self, result: Transaction, *, if_ok: Outcome) -> None:
        """Note what the ledger, or a dry run, has answered to the request."""
        if result.error is None:
            self.outcome = Outcome.ALREADY if result.repeated else if_ok
            return
        self.outcome, self.reason = Outcome.REFUSED, result.error.reason
        self.cause = str(result.error) if result.reason is None else cause(result.legs[max(result.leg, 1) - 1])


def transaction_id(row: Transfer) -> str:
    """Return the id of the transaction that a row belongs to."""
    return row.tx_id.rpartition("#")[0] if row.leg else row.tx_id


def plan_undo(original: Transaction) -> Undo:
    """Return the reversal of what is left of a transaction. It is refused if it cannot take the whole transaction."""
    paid = [leg for leg in reversed(original.legs) if leg.kind in PAYMENT_KINDS]
    left = [leg for leg in paid if leg.reversed < leg.amount]
    if not left:
        return Undo(original, paid, Outcome.ALREADY)
    if len(original.legs) < original.legs[0].legs:
        return Undo(original, left, Outcome.REFUSED, reason="PERMISSION_DENIED", cause="you do not see all its legs")
    return Undo(original, left)


def planned(undos: Sequence[Undo]) -> list[Undo]:
    return [undo for undo in undos if undo.outcome is Outcome.PLANNED]


def in_requests(undos: Sequence[Undo]) -> Iterator[Sequence[Undo]]:
    """Split reversals into groups with as many legs as one request takes."""
    first = count = 0
    for place, undo in enumerate(undos):
        if count + len(undo.payments) > LEGS_MAX:
            yield undos[first:place]
            first, count = place, 0
        count += len(undo.payments)
    if count:
        yield undos[first:]
