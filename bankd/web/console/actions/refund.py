"""Refund a payment: all that is left, an amount, or an amount for each leg.

The client's rule works out the legs (client/rules/refunds/). Where it would have to guess, it refuses, and this module
turns that refusal into a question of the form.
"""

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any, Final, Self

import attrs

from bankd.base.text.money_text import parse_money
from bankd.client import Leg, Transaction, Transfer, legs
from bankd.client.rules.rows import has_all_legs
from bankd.client.rules.totals import add_up, is_charge, is_refundable
from bankd.errors import (
    BankError,
    IdConflict,
    InsufficientFunds,
    InvalidArgument,
    InvalidReversal,
    NotAllowed,
    TransferRefused,
)
from bankd.web.console import notation
from bankd.web.console.actions.flow import Draft, Unfit
from bankd.web.console.page import NotFound, Visit

SAMPLES_MAX: Final = 25  # Each takes a call to the bank.
SHARED: Final = "@shared"  # as the bearer: each account returns its share. No account's id begins with @.

_BY_LEG: Final = "Give an amount for each leg."
# What the form asks for after each refusal of the client's rule.
_QUESTIONS: Final = {
    "SEVERAL_TARGETS": "Choose who bears it.",
    "SHARES_UNCLEAR": f"{_BY_LEG} Or, if the amount is a share of the whole order, let all bear it.",
    "OTHER_PAYERS": "Choose one account that bears it, or let the other payers get their share, too.",
}


@attrs.frozen
class Refund:
    payment: Transaction
    name: str = "refund"
    subject_page: str = "transaction"

    @classmethod
    async def read(cls, visit: Visit) -> Self:
        """Read the transaction that has this id, or a leg with this id."""
        if (payment := await visit.bank.get_transaction(visit.id())) is None:
            raise NotFound(f"no transaction that you may see has the id {visit.id()}")
        return cls(payment)

    @property
    def subject_id(self) -> str:
        return self.payment.tx_id

    @property
    def version(self) -> object:
        return [(leg.tx_id, leg.reversed) for leg in self.charges]

    @property
    def samples(self) -> Iterable[Leg]:
        by_payee = {leg.target: leg for leg in self.left}
        return [
            legs.transfer(leg.target, leg.source, 1, currency=leg.currency, reverses=leg.tx_id)
            for leg in islice(by_payee.values(), SAMPLES_MAX)
        ]

    @property
    def charges(self) -> Sequence[Transfer]:
        return [*filter(is_charge, self.payment.legs)]

    @property
    def left(self) -> Sequence[Transfer]:
        """The legs of which something is left to refund."""
        return [*filter(is_refundable, self.payment.legs)]

    @property
    def can_be_whole(self) -> bool:
        """Whether the person sees every leg, and none is a refund itself."""
        return has_all_legs(self.payment) and not any(leg.reverses for leg in self.payment.legs)

    @property
    def prices(self) -> Sequence[Transfer]:
        """The legs of `left` whose source got nothing in the payment. An amount needs one currency."""
        payees = {leg.target for leg in self.charges}
        return [leg for leg in self.left if leg.source not in payees] if len(add_up(self.charges)) == 1 else []

    async def draft(self, visit: Visit, tx_id: str) -> Draft:
        try:
            plan = await visit.bank.plan_refund(self.payment.tx_id, tx_id=tx_id, **self._arguments(visit))
        except (IdConflict, InvalidArgument, NotAllowed, TransferRefused) as error:
            raise Unfit(self._explain(error)) from None
        planned = [
            legs.transfer(row.source, row.target, row.amount, currency=row.currency, reverses=row.reverses)
            for row in plan.legs
        ]
        return Draft(planned, plan.legs[0].labels)  # The rule may add a label that tells a refund from a waived fee.

    def _arguments(self, visit: Visit) -> dict[str, Any]:
        """Return the arguments of `plan_refund`. Raises Unfit."""
        extent = visit.text("extent")
        typed_legs = {leg: text for leg in self.charges if (text := visit.text(f"leg{leg.leg}").strip())}
        typed_amount = visit.text("amount").strip()
        if extent not in ("whole", "amount", "legs"):
            raise Unfit("Choose how much to refund.")
        if (typed_amount and extent != "amount") or (typed_legs and extent != "legs"):
            raise Unfit(
                "You typed an amount under a choice that is not selected. Select that choice, or clear the amount."
            )
        if extent == "whole":
            return {}
        if extent == "legs":
            amounts = {leg.tx_id: _minor_units(text, leg) for leg, text in typed_legs.items()}
            if not any(amounts.values()):
                raise Unfit("Give an amount above 0 for at least one leg.")
            return {"legs": amounts}
        if not self.prices:
            raise Unfit(_BY_LEG)
        if not (amount := _minor_units(typed_amount or "0", self.prices[0])):
            raise Unfit("Give an amount above 0.")
        if not (payers := [name for name in visit.query.getlist("payer") if name]):
            raise Unfit("Choose who gets the amount.")
        bearer = visit.text("bearer")
        account = None if bearer in ("", SHARED) else bearer
        return {"amount": amount, "payer": payers, "pro_rata": bearer == SHARED, "account": account}

    def _explain(self, error: BankError) -> str:
        """Reword an error of the client, which has minor units and names Python's arguments."""
        known = error.metadata
        if "cause" in known:
            return f"{known['cause'][0].upper()}{known['cause'][1:]}. {_QUESTIONS.get(error.reason, _BY_LEG)}"
        if isinstance(error, InvalidReversal) and "available" in known:
            leg = next((leg for leg in self.charges if leg.tx_id == known["reverses"]), self.charges[0])
            return f"Only {notation.money(leg, error.left)} of {known['reverses']} is left for this refund."
        if isinstance(error, InsufficientFunds) and "available" in known:
            leg = next((leg for leg in self.charges if leg.target == known.get("from")), self.charges[0])
            has, needs = notation.money(leg, error.available), notation.money(leg, error.needed)
            return f"Insufficient funds: {leg.target} has {has} available, and would have to pay {needs}."
        return f"This cannot be refunded: {error}."


def _minor_units(text: str, leg: Transfer) -> int:
    try:
        return parse_money(text, leg.exponent, decimal_mark="")  # So 1,250 and 1.250 are refused as ambiguous.
    except ValueError as error:
        raise Unfit(f"This is no amount: {error}.") from None
