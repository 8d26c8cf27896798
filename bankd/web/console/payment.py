"""Prepare what the pages show of a payment besides its fields: its sums, notes and chains."""

from collections.abc import Iterable, Sequence
from itertools import pairwise

import attrs

from bankd.client import Payment, PaymentState, Transfer
from bankd.client.toolkit.payments import captures_of, charges_of, holds_of, state_of, sums_of
from bankd.client.toolkit.totals import Sum, add_up, figure
from bankd.types import LegKind, Reason
from bankd.web.console.notation import money, places_of


def sums(payment: Payment) -> list[Sum]:
    return sums_of(payment.legs, payment.holds)


def total_text(totals: Sequence[Sum]) -> str:
    is_mixed = len(totals) > 1
    return ", ".join(money(one, one.total) + (" on hold" if one.is_reserved and is_mixed else "") for one in totals)


def leg_state(payment: Payment, leg: Transfer) -> PaymentState:
    """Return the state of one leg that took effect."""
    return state_of([leg], holds_of([leg], payment.holds))


def stopped_leg(payment: Payment) -> Transfer | None:
    """Return the leg that caused a refusal, unless a tenant does not see it."""
    causes = (leg for leg in payment.transaction.legs if leg.reason not in (Reason.OK, Reason.OTHER_LEG_REFUSED))
    return next(causes, None)


def notes(payment: Payment) -> list[str]:
    """Return the figures that the total and the state leave open, such as `46.00 EUR captured`."""
    found = []
    holds = holds_of(payment.legs, payment.holds)
    if captures := captures_of(holds):
        found.append(f"{total_text(add_up(captures))} captured")
    refunded = [row for row in charges_of(payment.legs, holds) if row.reversed]
    if refunded and payment.state is not PaymentState.REFUNDED:
        found.append(f"{total_text(add_up(refunded, lambda row: row.reversed))} refunded")
    return found


@attrs.frozen
class Chain:
    """Legs that share one amount: from several sources, or in a waterfall to several targets."""

    legs: list[Transfer]

    @property
    def is_waterfall(self) -> bool:
        return self.legs[0].to_ceiling

    @property
    def may_move_less(self) -> bool:
        return self.legs[-1].up_to or self.legs[-1].to_ceiling


def chains_of(legs: Sequence[Transfer]) -> dict[str, Chain]:
    """Return the chain of each leg that is part of one, by the id of the leg."""
    chains: dict[str, Chain] = {}
    for before, leg in pairwise(legs):
        if leg.continues:
            chain = chains[leg.tx_id] = chains.setdefault(before.tx_id, Chain([before]))
            chain.legs.append(leg)
    return chains


def largest_first(payment: Payment) -> list[Transfer]:
    """Return the legs that name the parties. Only those in the payment's currency are compared, and they come first."""
    legs = [leg for leg in payment.legs if leg.kind is not LegKind.EMPTY] or payment.legs
    return sorted(legs, key=lambda leg: -figure(leg) if leg.currency == payment.currency else 1)


def places(payments: Iterable[Payment]) -> int:
    """Return the decimals that the column of totals needs."""
    totals = [(one, payment.account) for payment in payments for one in sums(payment)]
    return places_of((one.change(account) if account else one.total, one.exponent) for one, account in totals)
