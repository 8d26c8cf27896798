"""Refund a payment: all that is left, an amount, or an amount for each leg.

The client's rule works out the legs (client/rules/refunds/). Where it would have to guess, it refuses, and this module
turns that refusal into a question of the form.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Self

import attrs

from bankd.base.text.money_text import parse_money
from bankd.client import Leg, Transaction, Transfer, legs
from bankd.client.rules.refunds import label
from bankd.client.rules.refunds.arguments import Refund as Arguments
from bankd.client.rules.rows import has_all_legs
from bankd.client.rules.totals import add_up, is_charge, is_refundable
from bankd.client.toolkit.reads import draft_refund
from bankd.errors import (
    BankError,
    InvalidArgument,
    InvalidReversal,
    NotAllowed,
)
from bankd.web.console import notation
from bankd.web.console.actions.flow import Draft, Unfit
from bankd.web.console.page import NotFound, Visit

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
        by_accounts = {(leg.source, leg.target): leg for leg in self.left}
        return (
            legs.transfer(leg.target, leg.source, 1, currency=leg.currency, reverses=leg.tx_id)
            for leg in by_accounts.values()
        )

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

    @property
    def sole_payer(self) -> str:
        """The only account that sent money, or "". A buyer who tops up looks just like a seller who pays a fee."""
        sources = {leg.source for leg in self.charges}
        return sources.pop() if len(sources) == 1 and has_all_legs(self.payment) else ""

    async def draft(self, visit: Visit) -> Draft:
        try:
            planned, labels = await draft_refund(visit.bank, self.payment, self._arguments(visit))
        except (InvalidArgument, InvalidReversal, NotAllowed) as error:
            raise Unfit(self._explain(error), "bearer" if error.reason in _QUESTIONS else "") from None
        gains = Counter[str]()
        for leg in planned:
            gains[leg.target] += leg.amount
            gains[leg.source] -= leg.amount
        recipients = [*+gains]
        if visit.text("extent") == "legs" and self._is_for_purchase(visit, recipients):
            labels = label.added_to(labels)
        return Draft(planned, labels, [*await _ended_credits(visit, recipients), *self._other_currencies(planned)])

    def _is_for_purchase(self, visit: Visit, recipients: Sequence[str]) -> bool:
        """Ask what legs cannot tell, if a recipient got more in the payment than it paid (rules/refunds/label.py)."""
        all_sums = add_up(self.charges)
        in_doubt = [name for name in recipients if any(sums.change(name) > 0 for sums in all_sums)]
        if not in_doubt or len(all_sums) > 1:  # In an exchange, everyone gets one currency.
            return False
        if in_doubt[1:]:  # The answer is recorded for the whole refund.
            raise Unfit(
                f"{in_doubt[0]} and {in_doubt[1]} also got money in this payment. Refund each of them separately."
            )
        if visit.text("purpose") not in ("purchase", "fee"):
            raise Unfit(f"{in_doubt[0]} also got money in this payment. Choose what it gets back.", "purpose")
        return visit.text("purpose") == "purchase"

    def _other_currencies(self, planned: Sequence[Leg]) -> Iterator[str]:
        reversed_ids = {leg.values["reverses"] for leg in planned}
        returned = {leg.currency for leg in self.left if leg.tx_id in reversed_ids}
        for code in sorted({leg.currency for leg in self.left} - returned):
            yield (
                f"Nothing goes back in {code or 'the default currency'}. If this payment was an exchange, the customer "
                "keeps what it bought, and the exchange account pays for the refund."
            )

    def _arguments(self, visit: Visit) -> Arguments:
        """Return what the form's fields ask of the rule. Raises Unfit."""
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
            return Arguments()
        if extent == "legs":
            amounts = {leg.tx_id: _minor_units(text, leg) for leg, text in typed_legs.items()}
            if not any(amounts.values()):
                raise Unfit("Give an amount above 0 for at least one leg.")
            return Arguments.of(amount=None, pro_rata=False, account=None, prefix=None, payer=None, legs=amounts)
        if not self.prices:
            raise Unfit(_BY_LEG)
        if not (amount := _minor_units(typed_amount or "0", self.prices[0])):
            raise Unfit("Give an amount above 0.")
        if not (payers := [name for name in visit.query.getlist("payer") if name]):
            raise Unfit("Choose who gets the amount.")
        bearer = visit.text("bearer")
        account = None if bearer in ("", SHARED) else bearer
        return Arguments.of(amount, pro_rata=bearer == SHARED, account=account, prefix=None, payer=payers, legs=None)

    def _explain(self, error: BankError) -> str:
        """Reword an error of the client, which has minor units and names Python's arguments."""
        known = error.metadata
        if "cause" in known:
            return f"{known['cause'][0].upper()}{known['cause'][1:]}. {_QUESTIONS.get(error.reason, _BY_LEG)}"
        if isinstance(error, InvalidReversal) and "available" in known:
            leg = next((leg for leg in self.charges if leg.tx_id == known["reverses"]), self.charges[0])
            return f"Only {notation.money(leg, error.left)} of {known['reverses']} is left for this refund."
        return f"This cannot be refunded: {error}."


async def _ended_credits(visit: Visit, recipients: Sequence[str]) -> list[str]:
    accounts = [await visit.bank.get_account(name) for name in recipients if visit.may_read(name)]
    return [
        f"The credit of {one.account} has ended, so it cannot spend what it gets." for one in accounts if one.expired
    ]


def _minor_units(text: str, leg: Transfer) -> int:
    try:
        return parse_money(text, leg.exponent, decimal_mark="")  # So 1,250 and 1.250 are refused as ambiguous.
    except ValueError as error:
        raise Unfit(f"This is no amount: {error}.") from None
