"""Make a payment from a transaction: decide its amount, its state and its texts. This module reads nothing."""

from collections.abc import Mapping, Sequence
from typing import Final

from bankd.client.hold_results import Hold
from bankd.client.payments.results import Payment, PaymentState
from bankd.client.payments.results import PaymentConditions as PaymentConditions
from bankd.client.result_parts import EXPONENT, NO_FIELDS, Fields
from bankd.client.results import Transfer
from bankd.client.toolkit.totals import Sum, add_up, figure, has_moved, is_charge, totals_of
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


def counted_legs(transaction: Transaction, account: str) -> list[Transfer]:
    """Return the legs that count for the amount. Releases and extensions count only if there is nothing else."""
    own = [leg for leg in transaction.legs if leg.target and account in ("", leg.source, leg.target)]
    return [leg for leg in own if leg.kind not in (LegKind.RELEASE, LegKind.EXTEND)] or own


def make_payment(
    transaction: Transaction,
    legs: Sequence[Transfer],
    holds: Mapping[str, Hold],
    captured: Sequence[Transfer] = (),
    account: str = "",
    balance: int | None = None,
) -> Payment:
    """Return the payment of these legs. `captured` has the rows of the holds that the transaction captured."""
    placed = Fields({leg.tx_id: holds[leg.tx_id] for leg in legs if leg.tx_id in holds})
    sums = sums_of(legs, placed)
    first = sums[0] if sums else Sum("", EXPONENT, False, {}, {})
    totals, moved = totals_of(sums), any(map(has_moved, legs))
    refunded = [row for row in charges_of(legs, placed) if row.reversed and row.currency == first.currency]
    # The memo of a fee must not hide the merchant's name, which is on the capture or on its hold.
    inherited = rows_with_merchant(legs, transaction.legs, captured)
    texts: list[Transaction | Transfer] = [transaction, *inherited, *(legs or transaction.legs)]
    return Payment(
        tx_id=transaction.tx_id,
        state=_state(legs, placed) if transaction.ok else PaymentState.REFUSED,
        amount=first.change(account) if account else totals.get(first.currency, 0),
        moved=moved,
        index=transaction.index,
        time_ns=transaction.time_ns,
        totals=Fields(totals),
        transaction=transaction,
        legs=tuple(legs),
        holds=placed,
        currency=first.currency,
        exponent=first.exponent,
        memo=next((one.memo for one in texts if one.memo), ""),
        reference=next((one.reference for one in texts if one.reference), ""),
        labels=transaction.labels or next((one.labels for one in inherited if one.labels), NO_FIELDS),
        value_date=transaction.value_date,
        refunded=add_up(refunded, lambda row: row.reversed)[0].total if refunded else 0,
        account=account,
        passed_on=first.passed_on(account) if moved else 0,
        balance=balance,
    )


def rows_with_merchant(
    legs: Sequence[Transfer], all_legs: Sequence[Transfer], captured: Sequence[Transfer]
) -> list[Transfer]:
    """Return the captures whose texts these legs show, and then the rows of their holds.

    One transaction may settle the purchases of many people, and none of them may see another's merchant. So a leg that
    only passes money on has texts only if all captures agree.
    """
    if own := [leg for leg in legs if leg.kind is LegKind.CAPTURE]:
        hold_ids = {leg.hold for leg in own}
        return [*own, *[row for row in captured if row.tx_id in hold_ids]]
    captures = [leg for leg in all_legs if leg.kind is LegKind.CAPTURE]
    is_one_purchase = all(len({(row.memo, row.reference) for row in rows}) <= 1 for rows in (captures, captured))
    return [*captures, *captured] if is_one_purchase else []


def sums_of(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> list[Sum]:
    """Add up some legs. Holds count with what they still hold, or once all have ended, with their amount."""
    if not holds:
        return add_up(legs)
    is_open = any(hold.state is HoldState.OPEN for hold in holds.values())
    reserved = {hold.id: hold.held if is_open else hold.amount for hold in holds.values()}
    return add_up(legs, lambda leg: reserved.get(leg.tx_id, figure(leg)))


def amounts_in(payment: Payment) -> set[tuple[str, int]]:
    """Return each figure that a person may call its amount, with the code of the currency.

    These are the amount of a leg, the total of all, and what one account paid or got.
    """
    found = {(leg.currency, figure(leg)) for leg in payment.legs}
    for one in (*add_up(payment.legs), *sums_of(payment.legs, payment.holds)):
        changes = [abs(change) for account in one.got if (change := one.change(account))]
        found.update((one.currency, amount) for amount in (one.total, *one.paid.values(), *one.got.values(), *changes))
    return found


def captures_of(holds: Mapping[str, Hold]) -> list[Transfer]:
    return [row for hold in holds.values() for row in hold.rows if has_moved(row)]


def charges_of(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> list[Transfer]:
    """Return the legs, and the later captures of their holds, that can be refunded."""
    if holds:  # A transaction may capture its own hold, and that row counts once.
        legs = [*{row.tx_id: row for row in (*legs, *captures_of(holds))}.values()]
    return [*filter(is_charge, legs)]


def _state(legs: Sequence[Transfer], holds: Mapping[str, Hold]) -> PaymentState:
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
