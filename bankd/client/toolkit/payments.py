"""Make the lines of a transaction: decide their amounts, states and other parties. This module reads nothing."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from bankd.client.hold_results import Hold
from bankd.client.payments.results import Payment, PaymentState
from bankd.client.payments.results import PaymentConditions as PaymentConditions
from bankd.client.result_parts import EXPONENT, NO_FIELDS, Fields, fast_maker
from bankd.client.results import Transfer
from bankd.client.toolkit.totals import Sum, add_up, figure, has_moved, is_charge, is_reserving, totals_of
from bankd.client.transaction_results import Transaction
from bankd.types import PAYMENT_KINDS, HoldState, LegKind, TransferStatus

LISTED_KINDS: Final = (*PAYMENT_KINDS, LegKind.HOLD)
REFUSALS: Final = sorted(set(TransferStatus) - {TransferStatus.UNKNOWN, TransferStatus.COMMITTED_OK})
# The states that can be selected, each with the kinds of rows that lead to such a payment.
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
}

_new_payment: Final = fast_maker(Payment)


class Party(NamedTuple):
    """Whose list a line is in: that of an account, or else of the accounts with a prefix, or else of the whole bank."""

    account: str = ""
    prefix: str = ""

    def owns(self, account: str) -> bool:
        """Whether an account is one of the party's."""
        return account == self.account if self.account else account.startswith(self.prefix)

    def legs_of(self, legs: Iterable[Transfer]) -> list[Transfer]:
        """Return the legs from or to the party."""
        return [leg for leg in legs if self.owns(leg.source) or self.owns(leg.target)]


WHOLE_BANK: Final = Party()


class ShownTexts(NamedTuple):
    """The texts of a line."""

    memo: str
    reference: str
    labels: Mapping[str, str]


TextsOf = Callable[[Sequence[Transfer], Party], ShownTexts]  # gets the legs that the amount of a line comes from


def counted_legs(transaction: Transaction, account: str) -> list[Transfer]:
    """Return the legs that count for the amount. Releases and extensions count only if there is nothing else."""
    own = [leg for leg in transaction.legs if leg.target and account in ("", leg.source, leg.target)]
    return [leg for leg in own if leg.kind not in (LegKind.RELEASE, LegKind.EXTEND)] or own


def make_lines(
    transaction: Transaction,
    legs: Sequence[Transfer],
    holds: Mapping[str, Hold],
    party: Party,
    balance: int | None,
    texts_of: TextsOf,
) -> list[Payment]:
    """Return the line of these legs, which placed `holds`. If they both paid and reserved, return a line for each.

    One amount and one state cannot describe a price beside a deposit.
    """
    reserving = [leg for leg in legs if leg.kind is LegKind.HOLD]
    if not reserving or not any(map(has_moved, legs)):
        return [_make_line(transaction, legs, holds, party, balance, texts_of)]
    paying = [leg for leg in legs if leg.kind is not LegKind.HOLD]
    paid_line = _make_line(transaction, paying, holds, party, balance, texts_of)
    if not holds:
        return [paid_line]
    hold_line = _make_line(transaction, reserving, holds, party, balance, texts_of)
    return [paid_line, attrs.evolve(hold_line, tx_id=next(iter(holds)))]


def _make_line(
    transaction: Transaction,
    legs: Sequence[Transfer],
    holds: Mapping[str, Hold],
    party: Party,
    balance: int | None,
    texts_of: TextsOf,
) -> Payment:
    if party.prefix and _is_held_only_for_others(legs, holds, party):
        legs = party.legs_of(legs)
    own_holds = holds_of(legs, holds)
    amount_of = _amount_function(own_holds)
    sums = add_up(legs, amount_of)
    first = sums[0] if sums else Sum("", EXPONENT, False, {}, {})
    totals, moved = totals_of(sums), any(map(has_moved, legs))
    state = state_of(legs, own_holds) if transaction.ok else PaymentState.REFUSED
    # The captures of an open hold have lines of their own, and a refund must count only there.
    charges = [] if state is PaymentState.HELD else charges_of(legs, own_holds)
    refunded = [row for row in charges if row.reversed and row.currency == first.currency]
    own_legs = party.legs_of(legs) or transaction.legs
    with_amounts = [leg for leg in own_legs if amount_of(leg) and is_reserving(leg) == first.is_reserved] or own_legs
    texts = texts_of(with_amounts, party)
    value_dates = {leg.value_date for leg in with_amounts}
    return _new_payment(
        tx_id=transaction.tx_id,
        state=state,
        amount=first.change(party.account) if party.account else totals.get(first.currency, 0),
        moved=moved,
        index=transaction.index,
        time_ns=transaction.time_ns,
        totals=Fields(totals),
        transaction=transaction,
        legs=tuple(legs),
        holds=Fields(holds),
        currency=first.currency,
        exponent=first.exponent,
        memo=texts.memo,
        reference=texts.reference,
        labels=texts.labels,
        value_date=value_dates.pop() if len(value_dates) == 1 else transaction.value_date,
        refunded=add_up(refunded, lambda row: row.reversed)[0].total if refunded else 0,
        account=party.account,
        passed_on=first.passed_on(party.account) if moved else 0,
        balance=balance,
        net_amounts=_net_amounts(sums, party),
        counterparty=_counterparty(with_amounts, amount_of, party) if legs else "",
    )


def _is_held_only_for_others(legs: Sequence[Transfer], holds: Mapping[str, Hold], party: Party) -> bool:
    """Whether the party's holds have ended, while these legs also placed holds of others that are open."""
    open_legs = [leg for leg in legs if leg.tx_id in holds and holds[leg.tx_id].state is HoldState.OPEN]
    return bool(open_legs and party.legs_of(legs)) and not party.legs_of(open_legs)


def is_plain_charge(leg: Transfer) -> bool:
    """Whether a leg moved money, and has nothing to do with a refund."""
    return leg.amount > 0 and not leg.reversed and is_charge(leg)


def plain_line(
    transaction: Transaction, row: Transfer, party: Party, balance: int | None, texts: ShownTexts
) -> Payment:
    """Return the line that `make_lines` makes of a single plain charge. Most lines are such, and this is faster."""
    pays, gets = party.owns(row.source), party.owns(row.target)
    net_amount = (row.amount if gets else 0) - (row.amount if pays else 0)
    if party == WHOLE_BANK:
        net_amounts, counterparty = NO_FIELDS, row.target
    else:
        net_amounts = Fields({row.currency: net_amount})
        counterparty = "" if pays and gets else row.target if pays else row.source
    return _new_payment(
        transaction.tx_id, PaymentState.PAID, net_amount if party.account else row.amount, True, row.index, row.time_ns,
        Fields({row.currency: row.amount}), transaction, (row,), NO_FIELDS, row.currency, row.exponent, *texts,
        row.value_date, 0, party.account, 0, balance, net_amounts, counterparty,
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
        first = add_up(legs, amount_of)[0]
        return max(first.got, key=first.change)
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
    """Add up some legs. Holds count with what they still hold, or once all have ended, with their amount."""
    return add_up(legs, _amount_function(holds))


def _amount_function(holds: Mapping[str, Hold]) -> Callable[[Transfer], int]:
    """Return a function that says with which amount a leg counts in `sums_of`."""
    if not holds:
        return figure
    is_open = any(hold.state is HoldState.OPEN for hold in holds.values())
    reserved = {hold.id: hold.held if is_open else hold.amount for hold in holds.values()}
    return lambda leg: reserved.get(leg.tx_id, figure(leg))


def amounts_in(payment: Payment) -> set[tuple[str, int]]:
    """Return each figure that a person may call its amount, with the code of the currency.

    These are the amount of a leg, the total of all, and what one account paid or got.
    """
    amounts = {(leg.currency, figure(leg)) for leg in payment.legs}
    for of_currency in (*add_up(payment.legs), *sums_of(payment.legs, payment.holds)):
        changes = [abs(change) for account in of_currency.got if (change := of_currency.change(account))]
        figures = [of_currency.total, *of_currency.paid.values(), *of_currency.got.values(), *changes]
        amounts.update((of_currency.currency, amount) for amount in figures)
    return amounts


def captures_of(holds: Mapping[str, Hold]) -> list[Transfer]:
    return [row for hold in holds.values() for row in hold.rows if has_moved(row)]


def charges_of(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> list[Transfer]:
    """Return the legs, and the later captures of their holds, that can be refunded."""
    if holds:  # A transaction may capture its own hold, and that row counts once.
        legs = [*{row.tx_id: row for row in (*legs, *captures_of(holds))}.values()]
    return [*filter(is_charge, legs)]


def state_of(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> PaymentState:
    """Return the state of legs that took effect, and placed these holds."""
    hold_states, charges = {hold.state for hold in holds.values()}, charges_of(legs, holds)
    if HoldState.OPEN in hold_states:
        return PaymentState.HELD
    if any(row.reversed for row in charges):
        is_whole = all(row.reversed == row.amount for row in charges)
        return PaymentState.REFUNDED if is_whole else PaymentState.PARTLY_REFUNDED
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
