"""See a transaction as people see a payment: with one total, and with the state that it has now.

Every figure comes from the legs that the node has shown to the caller. So a tenant's totals reveal no other legs.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from itertools import pairwise
from typing import Self

import attrs

from bankd.client import BankClient, Hold, Transaction, Transfer
from bankd.types import PAYMENT_KINDS, HoldState, LegKind, Reason
from bankd.web.console.notation import figure, money


class State(StrEnum):
    PAID = "paid"
    PARTLY_REFUNDED = "partly refunded"
    REFUNDED = "refunded"
    REFUSED = "refused"
    HELD = "held"
    CAPTURED = "captured"
    RELEASED = "released"
    EXPIRED = "expired"
    REFUND = "refund"  # It paid another payment back.
    NOTHING_PAID = "nothing paid"
    COMMITTED = "committed"  # It only opened, changed or checked something.


@attrs.frozen
class Sum:
    """What the legs of one currency pay, or what they reserve."""

    currency: str
    exponent: int
    is_reserved: bool
    paid: Counter[str] = attrs.field(factory=Counter)  # by account
    got: Counter[str] = attrs.field(factory=Counter)

    @property
    def total(self) -> int:
        """Money that an account passes on counts once: a price of 100 from which the shop pays a fee of 3 is 100.

        If all money returns to where it came from, this is the most that one account paid.
        """
        return (self.paid - self.got).total() or max(self.paid.values())

    def change(self, account: str) -> int:
        return self.got[account] - self.paid[account]


def add_up(legs: Sequence[Transfer], amount_of: Callable[[Transfer], int] = figure) -> list[Sum]:
    """Add up each currency by itself. What is only reserved is not added to what is paid."""
    sums: dict[tuple[str, bool], Sum] = {}
    numbers = {leg.leg for leg in legs}
    for leg in legs:
        if not leg.ok and leg.continues and leg.leg - 1 in numbers:
            continue  # Each leg of a refused chain has the whole amount, which counts only once.
        key = leg.currency, leg.kind in (LegKind.HOLD, LegKind.RELEASE)
        if key not in sums:
            sums[key] = Sum(leg.currency, leg.exponent, is_reserved=key[1])
        sums[key].paid[leg.source] += amount_of(leg)
        sums[key].got[leg.target] += amount_of(leg)
    return list(sums.values())


def total_text(legs: Sequence[Transfer], amount_of: Callable[[Transfer], int] = figure) -> str:
    sums = add_up(legs, amount_of)
    return ", ".join(money(one, one.total) + (" on hold" if one.is_reserved and len(sums) > 1 else "") for one in sums)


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


def has_moved(leg: Transfer) -> bool:
    return leg.ok and leg.kind in PAYMENT_KINDS


async def refund_ids(bank: BankClient, leg: Transfer) -> Sequence[str]:
    """Return the ids of the rows that paid a leg back. A transaction's legs have only the sum of these."""
    found = await bank.get_transfer_status(leg.tx_id) if leg.reversed else None
    return () if found is None else found.reversals


@attrs.frozen
class Payment:
    """A transaction. With an `account`, its total and its state are those of that account's legs."""

    transaction: Transaction
    account: str
    legs: Sequence[Transfer]  # those that count for the total
    holds: Mapping[str, Hold]  # those that these legs placed, by id
    captures: Sequence[Transfer]  # of these holds, each with its refunds
    balance: int | None = None  # of the account, after the transaction

    @classmethod
    async def read(cls, bank: BankClient, tx_id: str, account: str = "", at_least: int | None = None) -> Self | None:
        """Read a transaction and its holds. `at_least` saves each call a round of messages between the nodes."""
        found = await bank.get_transaction(tx_id, at_least=at_least)
        if found is None:
            return None
        own = [leg for leg in found.legs if leg.target and account in ("", leg.source, leg.target)]
        legs = [leg for leg in own if leg.kind is not LegKind.RELEASE] or own
        holds, captures = {}, []
        for leg in legs:
            if leg.kind is LegKind.HOLD and leg.held and (hold := await bank.get_hold(leg.tx_id, at_least=at_least)):
                holds[hold.id] = hold
                for row in filter(has_moved, hold.rows):
                    captures.append(await bank.get_transfer_status(row.tx_id, at_least=at_least) or row)
        return cls(found, account, legs, holds, captures)

    def with_balance(self, row: Transfer) -> Self:
        """Add the balance, given any leg as the account's history lists it."""
        if row.balance is None:
            return self
        later = add_up([leg for leg in self.legs if leg.leg > row.leg and has_moved(leg)])
        return attrs.evolve(self, balance=row.balance + sum(one.change(self.account) for one in later))

    def part(self, leg: Transfer) -> Self:
        """Return one of the legs as a payment of its own."""
        holds = {leg.tx_id: self.holds[leg.tx_id]} if leg.tx_id in self.holds else {}
        captures = [row for row in self.captures if row.hold == leg.tx_id]
        return attrs.evolve(self, legs=[leg], holds=holds, captures=captures)

    @property
    def sums(self) -> list[Sum]:
        return add_up(self.legs)

    @property
    def stopped(self) -> Transfer | None:
        """The leg that caused a refusal, unless a tenant does not see it."""
        causes = (leg for leg in self.transaction.legs if leg.reason not in (Reason.OK, Reason.OTHER_LEG_REFUSED))
        return next(causes, None)

    @property
    def charges(self) -> list[Transfer]:
        """The legs and the later captures that moved money, and are no refunds themselves."""
        rows = {row.tx_id: row for row in (*self.legs, *self.captures)}  # A transaction may capture its own hold.
        return [row for row in rows.values() if has_moved(row) and not row.reverses]

    @property
    def state(self) -> State:
        if not self.transaction.ok:
            return State.REFUSED
        if not self.legs:
            return State.COMMITTED
        hold_states, charges = {hold.state for hold in self.holds.values()}, self.charges
        if HoldState.OPEN in hold_states:
            return State.HELD
        if any(row.reversed for row in charges):
            return State.REFUNDED if all(row.reversed == row.amount for row in charges) else State.PARTLY_REFUNDED
        if charges:
            return State.CAPTURED if self.captures else State.PAID
        if hold_states & {HoldState.DUE, HoldState.EXPIRED}:
            return State.EXPIRED
        if hold_states or self.legs[0].kind is LegKind.RELEASE:
            return State.RELEASED
        return State.REFUND if any(map(has_moved, self.legs)) else State.NOTHING_PAID

    @property
    def notes(self) -> list[str]:
        """The figures that the total and the state leave open, such as `46.00 EUR captured`."""
        notes, state = [], self.state
        if self.captures:
            notes.append(f"{total_text(self.captures)} captured")
        is_reduced = any(hold.held < hold.amount for hold in self.holds.values())
        if state is State.HELD and is_reduced:
            placed = [leg for leg in self.legs if leg.tx_id in self.holds]
            notes += [f"{money(one, one.total)} still held" for one in add_up(placed, self._still_held)]
        refunded = [row for row in self.charges if row.reversed]
        if refunded and state is not State.REFUNDED:
            notes.append(f"{total_text(refunded, lambda row: row.reversed)} refunded")
        return notes

    def _still_held(self, leg: Transfer) -> int:
        return self.holds[leg.tx_id].held
