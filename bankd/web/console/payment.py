"""Compute the sums and notes that the console shows for a payment.

A list of payments shows the lines of one party, such as an account (client/rules/party.py). Templates use this module
as `show`.
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise

import attrs

from bankd.client import Account, Payment, PaymentState, Transfer
from bankd.client.rules.lines import captures_of, charges_of, holds_of, refunded_of, state_of, sums_of, whole_sums
from bankd.client.rules.party import WHOLE_BANK, Party
from bankd.client.rules.totals import Sum, add_up, figure, has_moved
from bankd.types import Currency, LegKind, Reason
from bankd.web.console.amounts import Amount
from bankd.web.console.notation import money, places_by_currency


def sums(payment: Payment) -> list[Sum]:
    return sums_of(payment.legs, payment.holds)


@attrs.frozen
class Figure:
    """What a line shows in one currency.

    `is_signed`, `got`, `paid` and `within` are set only if money has moved, and the party is an account or a prefix.
    """

    currency: str
    exponent: int
    is_reserved: bool  # The amount is on hold, and not paid.
    has_moved: bool  # false for a hold and for a refusal
    amount: int
    is_signed: bool = False  # The balance changed by `amount`, which is `got` less `paid`.
    got: int = 0  # from other accounts
    paid: int = 0  # to other accounts
    within: int = 0  # from one account of the prefix to another


def figures(payment: Payment, prefix: str) -> list[Figure]:
    """Return the figures of a line. `prefix` is that of its list, or empty."""
    return [_figure(payment, currency_sum, Party(payment.account, prefix)) for currency_sum in sums(payment)]


def _figure(payment: Payment, currency_sum: Sum, party: Party) -> Figure:
    is_paid = payment.transaction.ok and not currency_sum.is_reserved
    total = Figure(currency_sum.currency, currency_sum.exponent, currency_sum.is_reserved, is_paid, currency_sum.total)
    if party == WHOLE_BANK:
        return total
    got = sum(amount for account, amount in currency_sum.got.items() if party.owns(account))
    paid = sum(amount for account, amount in currency_sum.paid.items() if party.owns(account))
    if not is_paid:
        # A hold or a refusal shows the party's net amount, without a sign. That is 0 if all accounts are the party's
        # own, and then the line shows the total instead.
        return attrs.evolve(total, amount=abs(got - paid) or total.amount)
    moved = [leg for leg in payment.legs if has_moved(leg) and leg.currency == total.currency]
    internal_legs = [leg for leg in moved if party.owns(leg.source) and party.owns(leg.target)]
    internal_amount = sum(leg.amount for leg in internal_legs)
    # `add_up` counts money that is passed on only once: 10 from A to B and 10 from B to C have a total of 10.
    within = add_up(internal_legs)[0].total if internal_legs else 0
    return attrs.evolve(
        total, amount=got - paid, is_signed=True, got=got - internal_amount, paid=paid - internal_amount, within=within
    )


def hidden_wholes(payment: Payment, prefix: str, searched: str, currencies: Sequence[Currency]) -> list[Sum]:
    """Return the sums of the whole payment that have the `searched` amount, if the line shows only a part of them."""
    legs = WHOLE_BANK.counted_legs(payment.transaction.legs)
    if not searched or Party(payment.account, prefix).legs_of(legs) == legs:
        return []
    try:
        amount = Amount.read(searched, currencies)
    except ValueError:  # A page without filters has not checked its query.
        return []
    for one in figures(payment, prefix):
        if amount.is_among((one.currency, shown) for shown in (abs(one.amount), one.got, one.paid, one.within)):
            return []
    return [whole for whole in whole_sums(payment) if amount.is_among([(whole.currency, whole.total)])]


def total_text(totals: Sequence[Sum]) -> str:
    is_mixed = len(totals) > 1
    return ", ".join(money(one, one.total) + (" on hold" if one.is_reserved and is_mixed else "") for one in totals)


def leg_state(payment: Payment, leg: Transfer) -> PaymentState:
    """Return the state of one leg that took effect."""
    return state_of([leg], holds_of([leg], payment.holds))


def stopped_leg(payment: Payment) -> Transfer | None:
    """Return the leg that caused a refusal. Return None if there was no refusal, or the caller may not see that leg."""
    causes = (leg for leg in payment.transaction.legs if leg.reason not in (Reason.OK, Reason.OTHER_LEG_REFUSED))
    return next(causes, None)


def notes(payment: Payment, prefix: str = "") -> list[str]:
    """Return notes on amounts that the total and the state do not show, such as `46.00 EUR captured`."""
    texts = []
    holds = holds_of(payment.legs, payment.holds)
    if captures := captures_of(holds):
        texts.append(f"{total_text(add_up(captures))} captured")
    charges = charges_of(payment.legs, holds)  # the transfers and captures that can be refunded
    charged_sums = add_up(charges)
    refunded_by_currency = {charged.currency: refunded_of(charges, charged.currency) for charged in charged_sums}
    # In two cases `payment.refunded` is more accurate than the sum from these legs, and replaces it. In the list of a
    # prefix, it also considers the legs of the transaction that the line leaves out. In any list it may be greater,
    # because it includes the refunds that only their label distinguishes from a waived fee.
    if payment.refunded and (prefix or payment.refunded > refunded_by_currency.get(payment.currency, 0)):
        refunded_by_currency[payment.currency] = payment.refunded
    refunded = [
        money(charged, refunded_by_currency[charged.currency])
        for charged in charged_sums
        if refunded_by_currency[charged.currency]
    ]
    # The state "refunded" says that the line's amount went back, but that of a hold may be more than was captured.
    if refunded and (captures or payment.state is not PaymentState.REFUNDED):
        texts.append(f"{', '.join(refunded)} refunded")
    return texts


@attrs.frozen
class Chain:
    """Legs that share one amount: from several sources, or in a waterfall to several targets.

    Each leg after the first has the flag `continues`, and asks only for what the earlier legs left unpaid.
    """

    legs: list[Transfer]

    @property
    def is_waterfall(self) -> bool:
        return self.legs[0].to_ceiling

    @property
    def may_move_less(self) -> bool:
        """Whether the chain succeeds even if it cannot move the whole amount."""
        return self.legs[-1].up_to or self.legs[-1].to_ceiling


def chains_of(legs: Sequence[Transfer]) -> dict[str, Chain]:
    """Return the chain of each leg that is part of one, by the id of the leg."""
    chains: dict[str, Chain] = {}
    for before, leg in pairwise(legs):
        if leg.continues:
            chain = chains.setdefault(before.tx_id, Chain([before]))
            chain.legs.append(leg)
            chains[leg.tx_id] = chain
    return chains


def largest_first(payment: Payment) -> list[Transfer]:
    """Return the legs by descending amount, so that a line can name its main payer and payee.

    Legs in other currencies than the payment's come last. Empty legs are left out, unless there are no others.
    """
    legs = [leg for leg in payment.legs if leg.kind is not LegKind.EMPTY] or payment.legs
    # `figure` is the amount that a leg shows. It is never negative, so the key 1 sorts last.
    return sorted(legs, key=lambda leg: -figure(leg) if leg.currency == payment.currency else 1)


@attrs.frozen
class Opening:
    """The sum of some opening balances. They are not payments, but without them a list does not add up.

    `is_complete` is false if time ran out before all accounts were read.
    """

    currency: str
    exponent: int
    amount: int
    accounts: int  # how many accounts have an opening balance
    is_complete: bool


def opening_of(accounts: Sequence[Account], *, is_complete: bool = True) -> Opening | None:
    """Add up opening balances. Only accounts in the default currency can have one."""
    funded = [one for one in accounts if one.initial_balance]
    if not funded:
        return None
    amount = sum(one.initial_balance for one in funded)
    return Opening(funded[0].currency, funded[0].exponent, amount, len(funded), is_complete)


def places(payments: Iterable[Payment], prefix: str, opening: Opening | None) -> dict[str, int]:
    """Return the decimals that each currency needs in the column of figures."""
    shown = [one for payment in payments for one in figures(payment, prefix)]
    return places_by_currency([*shown, opening] if opening else shown, "amount")
