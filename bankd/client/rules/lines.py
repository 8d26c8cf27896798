"""Summarize a transaction as lines: the `Payment` objects that `list_payments` returns.

A line has an amount, a state and a counterparty, as seen by one `Party`. Suppose that Ann pays a shop 100, and the shop
pays a fee of 3 out of it. Ann's line then has the amount -100, and the shop's line 97. This module does no I/O.

`add_up` returns a `Sum` for each currency, with what each account paid and got. `figure` is the amount of one leg,
whether it moved or reserved that amount (totals.py).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from bankd.client.hold_results import Hold
from bankd.client.payments.results import Payment, PaymentState
from bankd.client.payments.results import PaymentConditions as PaymentConditions
from bankd.client.result_parts import EXPONENT, NO_FIELDS, Fields, fast_constructor
from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK, Party
from bankd.client.rules.totals import Sum, add_up, figure, has_moved, is_charge, is_reserving, totals_of
from bankd.client.transaction_results import Transaction
from bankd.types import PAYMENT_KINDS, HoldState, LegKind, TransferStatus

LISTED_KINDS: Final = (*PAYMENT_KINDS, LegKind.HOLD)
REFUSALS: Final = sorted(set(TransferStatus) - {TransferStatus.UNKNOWN, TransferStatus.COMMITTED_OK})
# For each state, the kinds of rows to search for in order to find the payments in that state.
KINDS_BY_STATE: Final[Mapping[str, Sequence[LegKind]]] = {
    PaymentState.PAID: PAYMENT_KINDS,
    PaymentState.PARTLY_REFUNDED: LISTED_KINDS,
    PaymentState.REFUNDED: LISTED_KINDS,
    PaymentState.REFUSED: sorted(set(LegKind) - {LegKind.TRANSACTION}),
    PaymentState.HELD: [LegKind.HOLD],
    PaymentState.CAPTURED: [LegKind.CAPTURE],
    PaymentState.RELEASED: [LegKind.HOLD],
    PaymentState.EXPIRED: [LegKind.HOLD],
    PaymentState.REFUND: [LegKind.TRANSFER],
    PaymentState.NOTHING_PAID: [LegKind.EMPTY, LegKind.HOLD],
    PaymentState.COMMITTED: [
        LegKind.OPEN,
        LegKind.UPDATE,
        LegKind.CHECK,
        LegKind.CURRENCY,
        LegKind.CLOSE_PERIOD,
        LegKind.EXTEND,
    ],
}

_new_payment: Final = fast_constructor(Payment)


class ShownTexts(NamedTuple):
    """The texts of a line."""

    memo: str
    reference: str
    labels: Mapping[str, str]


TextsOf = Callable[[Sequence[Transfer], Party], ShownTexts]  # gets the legs that the amount of a line comes from


def make_lines(
    transaction: Transaction,
    holds: Mapping[str, Hold],
    party: Party,
    balance: int | None,
    texts_of: TextsOf,
    buyers: Mapping[str, int],
) -> list[Payment]:
    """Return a party's line of a transaction, which placed `holds`. If it both paid and reserved, return two lines.

    For example, a purchase with a security deposit is both "paid" and "held", each with its own amount.

    The second line has the id of its first hold. The lines of a prefix get the totals of the whole payment.

    `balance` is the account's balance after the transaction, if it is known. `buyers` has the refunds to accounts that
    both paid and gained money in the transaction (see `refunded_of`).
    """
    legs = party.counted_legs(transaction.legs)
    own_holds = holds_of(legs, holds)
    paying, reserving = _paying_and_reserving(legs)
    pays_and_reserves = reserving and any(map(has_moved, legs))
    if not pays_and_reserves:
        lines = [_make_line(transaction, legs, own_holds, party, balance, texts_of, buyers)]
    else:
        lines = [_make_line(transaction, paying, own_holds, party, balance, texts_of, buyers)]
        if own_holds:
            hold_line = _make_line(transaction, reserving, own_holds, party, balance, texts_of, buyers)
            first_hold_id = next(iter(own_holds))
            lines.append(attrs.evolve(hold_line, tx_id=first_hold_id))
    if party.prefix and not party.account:
        return [_with_whole_total(line, holds) for line in lines]
    return lines


def _paying_and_reserving(legs: Sequence[Transfer]) -> tuple[list[Transfer], list[Transfer]]:
    return [leg for leg in legs if leg.kind is not LegKind.HOLD], [leg for leg in legs if leg.kind is LegKind.HOLD]


def _with_whole_total(line: Payment, holds: Mapping[str, Hold]) -> Payment:
    """Give a prefix's line the totals of the whole payment. Its state and texts still come from its own legs.

    If the whole transaction both paid and reserved, only one of the two sides counts. A line that only reserves gets
    the totals of all holds, and any other line gets those of all legs that are not holds.
    """
    legs = WHOLE_BANK.counted_legs(line.transaction.legs)
    tx_id = line.tx_id
    paying, reserving = _paying_and_reserving(legs)
    if reserving and any(map(has_moved, legs)):
        is_hold_line = any(leg.kind is LegKind.HOLD for leg in line.legs) and not line.moved
        if is_hold_line:
            legs = reserving
            tx_id = next(iter(line.holds), tx_id)  # the id of its first hold
        else:
            legs = paying
    holds = holds_of(legs, holds)
    if line.state is not PaymentState.HELD and any(hold.state is HoldState.OPEN for hold in holds.values()):
        # This line holds nothing, but other accounts have open holds. The totals would be what those still reserve, so
        # keep the line's own amount.
        return attrs.evolve(line, tx_id=tx_id)
    totals = totals_of(sums_of(legs, holds))
    refunded = line.refunded
    if refunded and (sums := _paid_and_returned(charges_of(legs, holds), line.currency)):
        paid, returned = sums
        # Cap the refund at the figures of the whole payment. The prefix's own legs count money twice if it leaves the
        # prefix's accounts and comes back through other accounts.
        refunded = min(refunded, paid.total, returned.total)
    amount = totals.get(line.currency, line.amount)
    return attrs.evolve(line, tx_id=tx_id, amount=amount, totals=Fields(totals), refunded=refunded)


def _make_line(
    transaction: Transaction,
    legs: Sequence[Transfer],
    holds: Mapping[str, Hold],
    party: Party,
    balance: int | None,
    texts_of: TextsOf,
    buyers: Mapping[str, int],
) -> Payment:
    """Return the line for these legs of a transaction. The other arguments are those of `make_lines`."""
    own_holds = holds_of(legs, holds)
    amount_of = _amount_function(own_holds)
    sums = add_up(legs, amount_of)
    # The first sum gives the line its currency and its amount.
    main_sum = sums[0] if sums else Sum("", EXPONENT, False, {}, {})  # Without legs, use an empty sum.
    totals = totals_of(sums)
    moved = any(map(has_moved, legs))
    state = state_of(legs, own_holds, buyers) if transaction.ok else PaymentState.REFUSED
    # While a hold is open, each of its captures has a line of its own. A refund of a capture counts in that line, and
    # must not count in the hold's line as well.
    charges = [] if state is PaymentState.HELD else charges_of(legs, own_holds)
    # The texts, the value date and the counterparty come from the legs that contribute an amount. If there are none, as
    # when a transaction only opens an account, fall back to the other legs.
    own_legs = legs or party.legs_of(transaction.legs) or transaction.legs
    with_amounts = [leg for leg in own_legs if amount_of(leg) and is_reserving(leg) == main_sum.is_reserved] or own_legs
    texts = texts_of(with_amounts, party)
    value_dates = {leg.value_date for leg in with_amounts}
    return _new_payment(
        tx_id=transaction.tx_id,
        state=state,
        amount=main_sum.change(party.account) if party.account else totals.get(main_sum.currency, 0),
        moved=moved,
        index=transaction.index,
        time_ns=transaction.time_ns,
        totals=Fields(totals),
        transaction=transaction,
        legs=tuple(legs),
        holds=Fields(holds),
        currency=main_sum.currency,
        exponent=main_sum.exponent,
        memo=texts.memo,
        reference=texts.reference,
        labels=texts.labels,
        value_date=value_dates.pop() if len(value_dates) == 1 else transaction.value_date,
        refunded=refunded_of(charges, main_sum.currency, buyers),
        account=party.account,
        passed_on=main_sum.passed_on(party.account) if moved else 0,
        balance=balance,
        net_amounts=_net_amounts(sums, party),
        counterparty=_counterparty(with_amounts, amount_of, party) if legs else "",
        prefix=party.prefix,
    )


def refunded_of(charges: Sequence[Transfer], currency: str, buyers: Mapping[str, int] = NO_FIELDS) -> int:
    """Return how much of these charges has been refunded in one currency.

    Money counts as refunded if it returns to an account that had no net gain from the payment: a payer, or a
    pass-through account such as a wallet that a card topped up for the purchase. Money that returns to a net payee does
    not count. For example, a fee that is waived for the shop never reaches the buyer.

    A wallet whose top-up was larger than the price is a net payee, too, so its refund looks like a waived fee. Money
    that returns to such a wallet counts only if the refund named the wallet as its `payer`. `buyers` maps each wallet
    to the amount that it got back in this way (refunds/label.py).
    """
    if not (sums := _paid_and_returned(charges, currency)):
        return 0
    paid, returned = sums
    payees = {account for account in paid.got if paid.change(account) > 0}
    if not payees:  # The payment was circular, so its reversal may not change any balance either.
        return min(returned.total, paid.total)
    # `returned` adds up the reversed parts as if they still went from payer to payee. So an account that got money back
    # has a negative change in it.
    payers = returned.paid.keys() - payees
    wallets = payees & buyers.keys()
    got_back = sum(max(-returned.change(account), 0) for account in payers)
    got_back += sum(min(max(-returned.change(account), 0), buyers[account]) for account in wallets)
    # A price of 100 with a cashback of 5 has a total of 95. If all 100 are refunded, report 95.
    return min(got_back, paid.total)


def _paid_and_returned(charges: Sequence[Transfer], currency: str) -> tuple[Sum, Sum] | None:
    """Add up the charges in one currency, and their reversed parts. Return None if no part is reversed."""
    charges = [row for row in charges if row.currency == currency]
    if not any(row.reversed for row in charges):
        return None
    return add_up(charges)[0], add_up(charges, lambda row: row.reversed)[0]


def is_unrefunded_charge(leg: Transfer) -> bool:
    """Whether a leg moved money, and has nothing to do with a refund."""
    return leg.amount > 0 and not leg.reversed and is_charge(leg)


def fast_line(transaction: Transaction, row: Transfer, party: Party, balance: int | None, texts: ShownTexts) -> Payment:
    """Return the line that `make_lines` makes of a single unrefunded charge. This is the fast path for most lines."""
    pays, gets = party.owns(row.source), party.owns(row.target)
    net_amount = (row.amount if gets else 0) - (row.amount if pays else 0)
    if party == WHOLE_BANK:
        net_amounts, counterparty = NO_FIELDS, row.target
    else:
        net_amounts = Fields({row.currency: net_amount})
        if pays and gets:
            counterparty = ""
        else:
            counterparty = row.target if pays else row.source
    amount = net_amount if party.account else row.amount
    totals = Fields({row.currency: row.amount})
    moved, legs, holds = True, (row,), NO_FIELDS
    refunded = passed_on = 0
    # Positional arguments are faster. Their order is that of the keywords in `_make_line`.
    return _new_payment(
        transaction.tx_id, PaymentState.PAID, amount, moved, row.index, row.time_ns, totals, transaction, legs, holds,
        row.currency, row.exponent, *texts, row.value_date, refunded, party.account, passed_on, balance, net_amounts,
        counterparty, party.prefix,
    )  # fmt: skip


def _net_amounts(sums: Sequence[Sum], party: Party) -> Fields:
    """Return what a party got less what it paid, for each currency in which it takes part."""
    if party == WHOLE_BANK:
        return NO_FIELDS
    amounts: dict[str, int] = {}
    for of_currency in sums:
        if accounts := [*filter(party.owns, of_currency.paid.keys() | of_currency.got.keys())]:
            amounts.setdefault(of_currency.currency, sum(map(of_currency.change, accounts)))
    return Fields(amounts)


def _counterparty(legs: Sequence[Transfer], amount_of: Callable[[Transfer], int], party: Party) -> str:
    """Return the other account with which a party exchanged the most. For the whole bank, return the main payee."""
    if party == WHOLE_BANK:
        main_sum = add_up(legs, amount_of)[0]
        return max(main_sum.got, key=main_sum.change)
    outside = [leg for leg in legs if party.owns(leg.source) != party.owns(leg.target)]
    exchanged: dict[str, int] = {}
    for leg in outside:
        if leg.currency == outside[0].currency:  # Amounts in different currencies cannot be compared.
            other = leg.target if party.owns(leg.source) else leg.source
            exchanged[other] = exchanged.get(other, 0) + amount_of(leg)
    return max(exchanged, key=exchanged.__getitem__, default="")


def holds_of(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> Mapping[str, Hold]:
    """Return those of the holds that these legs placed."""
    return {leg.tx_id: holds[leg.tx_id] for leg in legs if leg.tx_id in holds} if holds else NO_FIELDS


def sums_of(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> list[Sum]:
    """Add up some legs, which placed `holds`.

    If any of the holds is open, each counts with what it still reserves. If all have ended, each counts with its full
    amount.
    """
    return add_up(legs, _amount_function(holds))


def _amount_function(holds: Mapping[str, Hold]) -> Callable[[Transfer], int]:
    """Return a function that says with which amount a leg counts in `sums_of`."""
    if not holds:
        return figure
    is_open = any(hold.state is HoldState.OPEN for hold in holds.values())
    reserved = {hold.id: hold.held if is_open else hold.amount for hold in holds.values()}
    return lambda leg: reserved.get(leg.tx_id, figure(leg))


def amounts_in(payment: Payment, *, with_whole: bool = False) -> set[tuple[str, int]]:
    """Return every (currency code, amount) pair that a user might mean by the amount of this payment.

    These are the amount of each leg, the total, what each account paid or received, and the net amount of a prefix.
    `with_whole` adds the totals of `whole_sums`.
    """
    amounts = {(leg.currency, figure(leg)) for leg in payment.legs} | {*payment.totals.items()}
    amounts.update((code, abs(amount)) for code, amount in payment.net_amounts.items() if amount)
    for of_currency in (*add_up(payment.legs), *sums_of(payment.legs, payment.holds)):
        changes = [abs(change) for account in of_currency.got if (change := of_currency.change(account))]
        figures = [of_currency.total, *of_currency.paid.values(), *of_currency.got.values(), *changes]
        amounts.update((of_currency.currency, amount) for amount in figures)
    if with_whole:
        amounts.update((whole.currency, whole.total) for whole in whole_sums(payment))
    return amounts


def whole_sums(payment: Payment) -> list[Sum]:
    """Return the sums of the whole payment, of which a line may show only a part."""
    is_reserved = not payment.moved and any(map(is_reserving, payment.legs))
    sums = add_up(WHOLE_BANK.counted_legs(payment.transaction.legs))
    return [of_currency for of_currency in sums if of_currency.is_reserved == is_reserved]


def captures_of(holds: Mapping[str, Hold]) -> list[Transfer]:
    return [row for hold in holds.values() for row in hold.rows if has_moved(row)]


def charges_of(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> list[Transfer]:
    """Return the legs, and the later captures of their holds, that can be refunded."""
    if holds:  # A transaction may capture its own hold, and that row counts once.
        legs = [*{row.tx_id: row for row in (*legs, *captures_of(holds))}.values()]
    return [*filter(is_charge, legs)]


def state_of(
    legs: Sequence[Transfer], holds: Mapping[str, Hold], buyers: Mapping[str, int] = NO_FIELDS
) -> PaymentState:
    """Return the state of legs that took effect, and placed these holds. A refund in any of their currencies counts."""
    hold_states = {hold.state for hold in holds.values()}
    charges = charges_of(legs, holds)
    if HoldState.OPEN in hold_states:
        return PaymentState.HELD
    if charges and all(row.reversed == row.amount for row in charges):
        return PaymentState.REFUNDED
    reversed_currencies = {row.currency for row in charges if row.reversed}
    if any(refunded_of(charges, currency, buyers) for currency in reversed_currencies):
        return PaymentState.PARTLY_REFUNDED
    if charges:
        return PaymentState.PAID if any(map(is_charge, legs)) else PaymentState.CAPTURED
    if any(map(has_moved, legs)):
        return PaymentState.REFUND
    if hold_states & {HoldState.DUE, HoldState.EXPIRED}:
        return PaymentState.EXPIRED
    kinds = {leg.kind for leg in legs}
    if hold_states or LegKind.RELEASE in kinds:
        return PaymentState.RELEASED
    return PaymentState.COMMITTED if kinds <= {LegKind.EXTEND} else PaymentState.NOTHING_PAID
