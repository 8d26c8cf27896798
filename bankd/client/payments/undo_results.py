"""Define the results of `plan_undo` and `undo`, which reverse all payments that match some conditions.

`plan_undo` returns an `UndoPlan` and records nothing. `undo` sends that plan, and returns an `UndoResult`.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from enum import StrEnum

import attrs

from bankd.client.payments.results import Payment
from bankd.client.result_parts import NO_FIELDS
from bankd.client.results import Transfer
from bankd.client.rules.totals import add_up, totals_of
from bankd.client.transaction_results import Transaction, TransactionRequest
from bankd.errors import BankError
from bankd.values.json_result import Json, attributes_json, fields_json, json_result


class UndoOutcome(StrEnum):
    """How far the reversal of a payment has come."""

    PLANNED = "to reverse"
    REVERSED = "reversed"
    ALREADY = "already reversed"
    REFUSED = "refused"


@json_result
@attrs.frozen
class Reversal:
    """The transaction that undoes one payment. It is false if its `outcome` is "refused"."""

    payment: Payment
    outcome: UndoOutcome
    # The original legs that it refunds or releases, last leg first, each with its amount. If the payment was already
    # fully reversed when the plan was made, these are the original amounts.
    parts: tuple[tuple[Transfer, int], ...] = attrs.field(repr=False)
    request: TransactionRequest = attrs.field(repr=False)
    result: Transaction | None = attrs.field(default=None, repr=False)  # from the dry run, or else from the ledger
    error: BankError | None = None  # why it is refused
    tx_id: str = ""  # its id, once `undo` has sent it and the ledger has recorded it

    def __bool__(self) -> bool:
        return self.outcome is not UndoOutcome.REFUSED

    @property
    def totals(self) -> Mapping[str, int]:
        """The sum of `parts` by the code of the currency. As in a payment, money that was passed on counts once."""
        amounts = {leg.tx_id: amount for leg, amount in self.parts}
        return totals_of(add_up([leg for leg, _ in self.parts], lambda leg: amounts[leg.tx_id]))

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, with `totals`, and without `request`."""
        parts = [{"tx_id": leg.tx_id, "amount": str(amount)} for leg, amount in self.parts]
        return attributes_json(self, "payment", "outcome", "totals", "result", "error", "tx_id") | {"parts": parts}


@json_result
@attrs.frozen
class UndoPlan:
    """What `undo` would do. `reversals` has one item for each selected payment, the newest first.

    `left_out` has the related payments that `undo` would not touch:

    - The payments in which a leg has another reference, or captures a hold that does not match, while something is left
      of the legs that match. By the id of each such payment, `matching_legs` has the ids to pass as `legs` to
      `reverse_transaction`, and `matching_holds` has the open holds to `release`. Neither has a leg without a
      reference, such as a fee. If the reference means the whole order, refund that by its id instead.
    - Unless the plan was made with `holds=True`: the open holds that match, and the captures for which only the hold
      has the searched reference, labels or caller.
    - The captures that match only through a hold from before `since`.
    - The matching holds that were captured after `until`. If the hold had already ended, and was captured with
      `beyond_hold`, the capture is listed instead of the hold.
    - A `settle` that was paid with transfers because its hold had expired, unless the conditions select that `settle`.

    `other_months` has the months, such as "2026-11", whose totals would stay wrong: a leg counts in that month, but its
    reversal would count in another. A leg counts in the month of its value date, or else in the month in which it was
    recorded. With `keep_dates`, if a leg and an earlier refund of it count in different months, both are listed.
    """

    reversals: tuple[Reversal, ...]
    left_out: tuple[Payment, ...]
    refunds: tuple[Payment, ...]  # matching refunds of other payments; a refund cannot be reversed
    other_months: tuple[str, ...]
    denied: bool  # the caller lacks the permissions for some reversals, so `undo` would raise NotAllowed
    matching_legs: Mapping[str, tuple[str, ...]] = NO_FIELDS
    matching_holds: Mapping[str, tuple[str, ...]] = NO_FIELDS
    caller: str = ""  # the one that was selected, if any; others may have captured its holds

    @property
    def payments(self) -> tuple[Payment, ...]:
        """The payments that `undo` would pay back or release."""
        return tuple([reversal.payment for reversal in with_outcome(self.reversals, UndoOutcome.PLANNED)])

    @property
    def totals(self) -> Mapping[str, int]:
        """What is left of `payments`, in minor units by the code of the currency."""
        totals = Counter[str]()
        for reversal in with_outcome(self.reversals, UndoOutcome.PLANNED):
            totals.update(reversal.totals)
        return dict(totals)

    @property
    def refused(self) -> tuple[Reversal, ...]:
        """The reversals that the dry run has refused. `undo` does not send them."""
        return with_outcome(self.reversals, UndoOutcome.REFUSED)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, with `totals`."""
        return fields_json(self) | attributes_json(self, "totals")


@json_result
@attrs.frozen
class UndoResult:
    """What `undo` has done. `reversals` has those of the plan, each with its outcome.

    A reversal that took effect has what it really moved or released, which for a hold may differ from the plan.
    `left_out` has the payments that captured a part of such a hold after the plan was made. They are not paid back, and
    a new plan has them. `left_out` also has the payments that the plan left out because only some legs match.
    The undo is complete only if it is `ok`, and the plan's `left_out` and `refunds` are empty.
    """

    reversals: tuple[Reversal, ...]
    left_out: tuple[Payment, ...] = ()

    def __bool__(self) -> bool:
        return self.ok

    @property
    def ok(self) -> bool:
        """Whether `refused` and `left_out` are empty. The result is true only if it is `ok`."""
        return not self.refused and not self.left_out

    @property
    def reversed(self) -> tuple[Reversal, ...]:
        """The reversals that took effect in this call."""
        return with_outcome(self.reversals, UndoOutcome.REVERSED)

    @property
    def refused(self) -> tuple[Reversal, ...]:
        """The reversals that the dry run or the ledger has refused. A new plan tries them again."""
        return with_outcome(self.reversals, UndoOutcome.REFUSED)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)


def with_outcome(reversals: Iterable[Reversal], outcome: UndoOutcome) -> tuple[Reversal, ...]:
    """Return those of the reversals that have this outcome."""
    return tuple([reversal for reversal in reversals if reversal.outcome is outcome])
