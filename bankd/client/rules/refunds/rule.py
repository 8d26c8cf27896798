"""Work out what a new refund pays back of each leg, or refuse it. This module does no I/O.

1. An id alone returns all that is left of every leg. A mapping of `legs` returns exactly its amounts, and a list of
   `legs` stands for the whole payment.
2. Any other refund is a *part*, and needs a *plain* payment. That has one currency, passes money on at most once, and
   has no seller that passes on more than it got.
3. The legs from accounts that got nothing are *prices*, and their targets are *sellers*. All other legs are *fees*.
4. The amount goes to `payer`, who must have got nothing in the payment. No other payer gets anything.
5. The seller pays it, and gets back the same share of its fees. If several prices could bear it, the caller chooses.

`select` applies these rules. Its `Selection` says which further reads the amounts depend on, and then computes them.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

import attrs

from bankd.base.text.prefixes import longer_name
from bankd.client.results import Transfer
from bankd.client.rules.party import Party
from bankd.client.rules.refunds import refusals, settlements, shares
from bankd.client.rules.refunds.arguments import Refund
from bankd.client.rules.refunds.shares import Plan, Pool, left_of
from bankd.client.rules.rows import has_all_legs, is_one_waterfall
from bankd.client.rules.totals import add_up, has_moved, is_charge
from bankd.client.spending.sources import Prefix
from bankd.client.transaction_results import Transaction
from bankd.types import LegKind


@attrs.frozen
class Selection:
    """The legs that a refund pays back. Either `fixed` has their amounts, or `amount` is shared among `prices`."""

    original: Transaction
    fixed: Plan = attrs.Factory(list)
    amount: int = 0
    prices: Sequence[Transfer] = ()  # those of the payer, last first
    is_pro_rata: bool = False
    fees: Mapping[str, Pool] = attrs.Factory(dict)  # for each of their sellers that has paid any

    @property
    def settled_hold(self) -> str:
        """The id of a hold whose reservation `plan` needs, or ""."""
        return "" if self.is_pro_rata else settlements.settled_hold(self.original, self.prices)

    @property
    def counted_legs(self) -> list[str]:
        """The ids of the legs whose number of reversals `plan` needs. Only shares that have drifted need any."""
        pools = [*self.fees.values(), *([Pool(self.prices, self.prices)] if self.is_pro_rata else [])]
        return shares.legs_to_count(pools)

    def plan(self, reservation: Transaction | None, counts: Mapping[str, int]) -> Plan:
        """Return the legs to pay back, in this order. Raises InvalidArgument after uneven refunds.

        The fees come first, because a seller may need them to pay the price back.
        """
        if self.fixed:
            return self.fixed
        if self.is_pro_rata:
            prices = shares.of_prices(self.prices, self.amount, counts)
        else:
            prices = shares.in_order(settlements.by_source(self.prices, self.original, reservation), self.amount)
        by_seller = defaultdict[str, int](int)
        for leg, amount in prices:
            by_seller[leg.target] += amount
        fees: Plan = []
        for seller, amount in by_seller.items():
            if seller in self.fees:
                if (returned := shares.of_fees(self.fees[seller], amount, counts)) is None:
                    raise refusals.uneven(self.original, seller)
                fees += returned
        return fees + prices


def select(original: Transaction, refund: Refund) -> Selection:
    """Return the legs that a new refund pays back.

    Raises:
      InvalidArgument: the arguments do not fit the payment, or do not say which legs pay back.
      InvalidReversal: nothing is left, or less than an amount.
      NotAllowed: the refund depends on legs that the caller does not see.
    """
    legs = refund.legs_in(original)
    charges = [*filter(is_charge, legs)]
    if error := refusals.as_half_of_payment(charges):
        raise error
    _require_clear_prefixes(original, refund, legs)
    if unknown := _named_wrongly(refund, legs):
        raise refusals.no_charge(original, min(unknown))
    if isinstance(refund.legs, Mapping):
        return Selection(original, _exactly(charges, refund.legs))
    sees_all = refund.legs is not None or has_all_legs(original)
    if not sees_all and (refund.amount is None or refund.pro_rata):
        raise refusals.hidden_legs(original)
    own_legs = refund.party.legs_of(legs)
    if not any(map(has_moved, own_legs)):
        raise refusals.moved_no_money(original, refund, own_legs)
    if not charges or (refund.amount is None and any(leg.reverses for leg in own_legs)):
        raise refusals.includes_refund(original, refund)
    if not any(map(left_of, charges)):
        raise refusals.reversed_already(original, refund)
    if refund.amount is None and refund.party.stands_for(charges):
        return Selection(original, [(leg, left_of(leg)) for leg in charges if left_of(leg)])
    return _part(original, refund, charges, sees_all)


def _require_clear_prefixes(original: Transaction, refund: Refund, legs: Sequence[Transfer]) -> None:
    """Raise InvalidArgument if a prefix selects a neighbour, as "seller:1" does "seller:12"."""
    for prefix in refund.prefix, refund.payer.prefix if isinstance(refund.payer, Prefix) else None:
        accounts = (account for leg in legs for account in (leg.source, leg.target))
        if prefix and (account := longer_name(prefix, accounts)):
            raise refusals.unclear_prefix(original, prefix, account)


def _named_wrongly(refund: Refund, legs: Sequence[Transfer]) -> set[str]:
    """Return the ids in `refund.legs` that are no charges.

    A leg that had nothing to move may be named without an amount. Otherwise a call would fail for some buyers only.
    """
    amounts = refund.legs if isinstance(refund.legs, Mapping) else {}
    passed_over = {leg.tx_id for leg in legs if leg.kind is LegKind.EMPTY and not amounts.get(leg.tx_id)}
    return {*(refund.legs or ())} - {leg.tx_id for leg in legs if is_charge(leg)} - passed_over


def _exactly(charges: Sequence[Transfer], amounts: Mapping[str, int]) -> Plan:
    for leg in charges:
        if amounts[leg.tx_id] > left_of(leg):
            raise refusals.too_much(leg.tx_id, f"leg {leg.tx_id}", left_of(leg), amounts[leg.tx_id])
    return [(leg, amounts[leg.tx_id]) for leg in charges if amounts[leg.tx_id]]


def _part(original: Transaction, refund: Refund, charges: Sequence[Transfer], sees_all: bool) -> Selection:
    """Select a part of a payment that has these charges."""
    prices, fees = _prices_and_fees(original, charges)
    selected = refund.party.legs_of(prices)
    if refund.amount is None or not selected:
        _require_only_prices(original, refund.party, fees)
    own = _prices_of_payer(original, refund, charges, selected, sees_all)
    most = sum(map(left_of, own))
    amount = most if refund.amount is None else refund.amount
    if not 0 < amount <= most:
        raise refusals.too_little_left(original, refund, most)
    pools = _pools(own, prices, fees)
    others = {leg.source for leg in selected if left_of(leg)} - {leg.source for leg in own}
    if refund.pro_rata and others:
        raise refusals.other_payers(original, min(others))
    if not refund.pro_rata and amount < most and not _has_order(original, own, pools):
        raise refusals.several_targets(original)
    if not refund.pro_rata and (doubt := _doubt_about_fees(own, pools, is_all=amount == most)):
        offers_pro_rata = sees_all and not others and refund.amount is not None
        raise refusals.shares_unclear(original, doubt) if offers_pro_rata else refusals.not_plain(original, doubt)
    return Selection(original, amount=amount, prices=own, is_pro_rata=refund.pro_rata and amount < most, fees=pools)


def _prices_and_fees(original: Transaction, charges: Sequence[Transfer]) -> tuple[list[Transfer], list[Transfer]]:
    """Split the charges of a plain payment. Raises InvalidArgument for any other shape."""
    sums, *other_currencies = add_up(charges)
    if other_currencies:
        raise refusals.not_plain(original, "it has several currencies")
    fees = [leg for leg in charges if leg.source in sums.got]
    for leg in fees:
        if leg.target in sums.paid:
            raise refusals.not_plain(original, f"{leg.source} and {leg.target} both got money and paid some")
        if sums.change(leg.source) < 0:
            raise refusals.not_plain(original, f"{leg.source} got money, and paid more than that")
    return [leg for leg in charges if leg.source not in sums.got], fees


def _require_only_prices(original: Transaction, party: Party, fees: Sequence[Transfer]) -> None:
    """Raise InvalidArgument if the party got money through another account, which its prices would leave out."""
    for leg in fees:
        if party.owns(leg.target) and not party.owns(leg.source):
            raise refusals.not_plain(original, f"{leg.target} got money that {leg.source} passed on")


def _prices_of_payer(
    original: Transaction, refund: Refund, charges: Sequence[Transfer], selected: Sequence[Transfer], sees_all: bool
) -> Sequence[Transfer]:
    """Return those of the selected prices that the refund pays back. Raises InvalidArgument."""
    payers = refund.payers_in(original)
    income = next((leg for leg in charges if leg.target in payers), None)
    if income and any(leg.source in payers for leg in charges):
        raise refusals.not_plain(original, f"the payer {income.target} also got money from {income.source}")
    if refund.payer is None:
        # "ann pays shop, shop pays fees" has the same legs as "card pays ann, ann pays shop". So only a sole source is
        # sure to be the payer.
        if refund.amount is not None and (not sees_all or len({leg.source for leg in charges}) > 1):
            raise refusals.payer_needed(original, sees_all)
        return selected
    if own := [leg for leg in selected if leg.source in payers]:
        return own
    raise refusals.not_a_payer(original, refund)


def _pools(own: Sequence[Transfer], prices: Sequence[Transfer], fees: Sequence[Transfer]) -> dict[str, Pool]:
    """Return the fees of each seller of `own`, with all the prices that this seller got."""
    got, paid = defaultdict[str, list[Transfer]](list), defaultdict[str, list[Transfer]](list)
    for leg in prices:
        got[leg.target].append(leg)
    for leg in fees:
        paid[leg.source].append(leg)
    return {leg.target: Pool(got[leg.target], paid[leg.target]) for leg in own if leg.target in paid}


def _has_order(original: Transaction, own: Sequence[Transfer], pools: Mapping[str, Pool]) -> bool:
    """Whether an amount alone says which of the payer's prices go back: they have one seller, or are one waterfall."""
    if len({leg.target for leg in own}) == 1:
        return True
    return not pools and is_one_waterfall([leg for leg in original.legs if own[-1].leg <= leg.leg <= own[0].leg])


def _doubt_about_fees(own: Sequence[Transfer], pools: Mapping[str, Pool], *, is_all: bool) -> str:
    """Return why it is unclear which fees belong to the payer's prices, or else "". `is_all`: these go back in full."""
    own_ids = {leg.tx_id for leg in own}
    for seller, pool in pools.items():
        if is_all and all(leg.tx_id in own_ids for leg in pool.prices if left_of(leg)):
            continue  # All fees go back.
        if len({leg.source for leg in pool.prices}) < len(pool.prices):
            return f"{seller} got several prices from one account, and their fees may differ"
        if _has_lines(pool):
            return f"{seller} paid fees after each of several prices, and they may differ"
        if sum(leg.amount for leg in pool.shares) == pool.total:
            return f"{seller} passed all its money on"
    return ""


def _has_lines(pool: Pool) -> bool:
    """Whether the legs go price, fee, price, fee. Each buyer's money may then have gone to another seller."""
    first_price = min(leg.leg for leg in pool.prices)
    fees = [leg.leg for leg in pool.shares if leg.leg > first_price]
    first_fee, last_fee = min(fees, default=0), max(fees, default=0)
    return any(first_fee < price.leg < last_fee for price in pool.prices)
