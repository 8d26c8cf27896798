"""Separate the price that a refund's `payer` paid from the money that it received in the same transaction.

Suppose that one transaction tops up Ann's wallet with 50, and pays a shop 30 from it. A refund must return the 30, and
leave the top-up alone. There are three kinds of legs to the payer:

| a leg to the payer | example | in a refund |
|---|---|---|
| returns money that the payer has paid in this transaction | a cashback | It lowers the price. |
| comes from an account that only gives | a top-up, a bonus | It is not reversed. |
| any other | the proceeds of an exchange | The refund is refused. |

Legs of the last two kinds are called *incomes*. This module does no I/O.

selection.py uses these functions for `reverse_transaction(payer=...)`. `payers` are the accounts that `payer` names,
and `charges` are those of the original.
"""

from collections import Counter
from collections.abc import Collection, Sequence

from bankd.client.results import Transfer
from bankd.client.rules.totals import add_up


def paid_by(payers: Collection[str], charges: Sequence[Transfer]) -> list[Transfer]:
    """Return the legs from the payer's accounts to other accounts."""
    return [leg for leg in charges if leg.source in payers and leg.target not in payers]


def incomes_of(payers: Collection[str], charges: Sequence[Transfer]) -> list[Transfer]:
    """Return the legs to the payer that may carry other accounts' money, such as a top-up.

    This traces the payer's money through `charges`, which must be in the order of the transaction. A leg that only
    returns that money, such as a cashback, is not an income.
    """
    sums = {currency_sum.currency: currency_sum for currency_sum in add_up(charges)}
    # For each account: how much of the payer's money it has received, and how much of that it has returned.
    received, returned = Counter[str](), Counter[str]()
    third_party_legs = set[tuple[str, int]]()  # (target, amount) of the legs that carry none of the payer's money
    incomes = []
    for leg in charges:
        source = leg.source
        currency_sum = sums[leg.currency]
        if source in payers:
            received[leg.target] += leg.amount
        elif leg.target not in payers:  # a leg between two other accounts, which may pass the payer's money on
            received[leg.target] += min(leg.amount, received[source])
            if not received[source]:
                third_party_legs.add((leg.target, leg.amount))
        else:
            # This leg goes to the payer. It is an income if its source returns more than it got of the payer's money,
            # or may be forwarding a top-up. There are two signs of forwarding: a third party paid the source exactly
            # this amount, or the source's net gain is less than what third parties paid it (but not negative).
            from_third_parties = currency_sum.got.get(source, 0) - received[source]
            got_same_amount = (source, leg.amount) in third_party_legs
            may_be_forwarding = got_same_amount or 0 <= currency_sum.change(source) < from_third_parties
            if may_be_forwarding or returned[source] + leg.amount > received[source]:
                incomes.append(leg)
            else:
                returned[source] += leg.amount
    return incomes


def doubt_about(payers: Collection[str], incomes: Sequence[Transfer], selected: Sequence[Transfer]) -> str:
    """Return why it is unsafe to reverse the `selected` legs without the `incomes`, or "" if it is safe.

    It is unsafe if a selected leg may be tied to an income: the leg pays the income's source, is paid by that source
    (unless it is a subsidy), or is in another currency than the income.
    """
    income_by_source = {leg.source: leg for leg in incomes}
    income_by_currency = {leg.currency: leg for leg in incomes}
    payees = {leg.target for leg in paid_by(payers, selected)}
    for leg in selected:
        if income := income_by_source.get(leg.target):
            return _doubt(income, f"leg {leg.leg} may have paid for it")
        # A leg from the source of an income may be the fee of a top-up. The exception is a leg to an account that the
        # payer also pays. That leg is a subsidy of the price, and safe to reverse.
        income = income_by_source.get(leg.source)
        if income and leg.target not in payees:
            return _doubt(income, f"leg {leg.leg} may belong to it")
        for currency, income in income_by_currency.items():
            if currency != leg.currency:
                return _doubt(income, f"leg {leg.leg}, in another currency, may have been exchanged for it")
    return ""


def _doubt(income: Transfer, why: str) -> str:
    return f"{income.target} got money from {income.source} in leg {income.leg}, and {why}"
