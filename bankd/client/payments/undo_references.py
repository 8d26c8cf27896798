"""Find the payments that an undo must leave out, because they also pay for something else.

A cart may have a leg for a rock concert and one for a jazz concert, each with its event as the reference. If the rock
concert is cancelled, the undo must not refund the whole cart. It cannot choose the legs either, because a leg without a
reference, such as a fee, may belong to either event. So it leaves this *mixed* payment out, and lists the legs that
match.

Only the legs that pay or reserve money count. The references of a leg are:

- its own, or else that of its transaction (rule K23);
- its transaction's, if every price has one of its own, as in a run of invoices, which only that reference selects
  whole;
- for a capture, also those of its hold, and likewise for a transfer with which a `settle` exceeds its reservation.

A payment is mixed if one of its legs has a reference, but not the selected one. It is also mixed if it matches only
through a hold, and also captures a hold that does not match or charges another customer, as a nightly settlement does.
"""

from collections.abc import Mapping, Sequence
from itertools import chain

import attrs

from bankd.client.payments.links import is_capture_of, named_hold_ids
from bankd.client.payments.node_reads import NodeReads
from bankd.client.payments.results import Payment
from bankd.client.payments.row_cache import RowCache, one_per_transaction
from bankd.client.payments.selection import Texts
from bankd.client.results import Transfer
from bankd.client.rules.lines import LISTED_KINDS
from bankd.client.rules.rows import transaction_id
from bankd.client.rules.totals import is_charge, is_refundable
from bankd.client.transaction_results import Transaction
from bankd.types import PAYMENT_KINDS, HoldState, LegKind


@attrs.frozen
class MixedPayment:
    """A payment in which only some legs match. `matching` has the charges and holds among them."""

    payment: Payment
    matching: tuple[Transfer, ...]

    @property
    def unrefunded_legs(self) -> tuple[str, ...]:
        """The ids of the matching legs that can still be refunded."""
        return tuple([leg.tx_id for leg in self.matching if is_refundable(leg)])

    @property
    def open_holds(self) -> tuple[str, ...]:
        """The ids of the matching holds that are still open."""
        holds = [self.payment.holds[leg.tx_id] for leg in self.matching if leg.tx_id in self.payment.holds]
        return tuple([hold.id for hold in holds if hold.state is HoldState.OPEN])

    @property
    def has_anything_left(self) -> bool:
        return bool(self.unrefunded_legs or self.open_holds)


async def find_mixed(node: NodeReads, payments: Sequence[Payment], texts: Texts) -> dict[str, MixedPayment]:
    """Return the mixed ones among these payments, by id and in their order."""
    reference = texts.reference
    reader = _ReferenceReader(node, reference)
    if reference:
        await reader.read_captured_holds(payments)
    in_doubt = {payment.tx_id: _captures_beside_other_legs(payment.transaction, texts) for payment in payments}
    await reader.read_transactions_of(named_hold_ids(chain.from_iterable(in_doubt.values())))
    mixed = {}
    for payment in payments:
        matching = _undoable(payment.transaction)
        references = reader.references_by_leg(payment) if reference else {}
        has_other_reference = any(of_leg and reference not in of_leg for of_leg in references.values())
        if has_other_reference:
            matching = [leg for leg in matching if reference in references[leg.tx_id]]
        captures = in_doubt[payment.tx_id]
        holds = reader.matching_holds(captures, texts, references)
        has_other_order = bool(captures) and reader.has_other_order(payment.transaction, holds, texts)
        if has_other_order:
            matching = [leg for leg in matching if leg.tx_id in holds or texts.are_in([leg])]
        if has_other_reference or has_other_order:
            mixed[payment.tx_id] = MixedPayment(payment, tuple(matching))
    return mixed


async def captures_of_earlier_holds(node: NodeReads, payments: Sequence[Payment], texts: Texts) -> list[Payment]:
    """Return the payments that match only through holds from before the selected period.

    A job that runs each night with one label has placed those holds in an earlier run, which may have been right.
    """
    in_doubt = [one for one in payments if not texts.are_in([one.transaction, *one.transaction.legs])]
    if not (texts.caller_since_ns and in_doubt):
        return []
    reader = _ReferenceReader(node, texts.reference)
    await reader.read_transactions_of(named_hold_ids(leg for one in in_doubt for leg in one.transaction.legs))
    await reader.read_captured_holds(in_doubt)
    earlier = []
    for payment in in_doubt:
        captures = [leg for leg in _undoable(payment.transaction) if leg.kind is LegKind.CAPTURE]
        if captures and not reader.matching_holds(captures, texts, reader.references_by_leg(payment)):
            earlier.append(payment)
    return earlier


def _undoable(transaction: Transaction) -> list[Transfer]:
    return [leg for leg in transaction.legs if is_charge(leg) or leg.kind is LegKind.HOLD]


def _captures_beside_other_legs(transaction: Transaction, texts: Texts) -> list[Transfer]:
    """Return the captures of a transaction that has several legs to undo, and does not itself meet `texts`."""
    legs = _undoable(transaction)
    is_in_doubt = len(legs) > 1 and not texts.are_in([transaction])
    return [leg for leg in legs if leg.kind is LegKind.CAPTURE] if is_in_doubt else []


def selected_legs(payment: Payment, mixed: Mapping[str, MixedPayment]) -> Sequence[Transfer]:
    """Return the legs of a payment that the undo is about: the matching ones if it is mixed, and otherwise all."""
    return mixed[payment.tx_id].matching if payment.tx_id in mixed else payment.transaction.legs


class _ReferenceReader(RowCache):
    """Reads the holds whose references the captures of some payments inherit."""

    def __init__(self, node: NodeReads, reference: str) -> None:
        super().__init__(node)
        self._reference = reference
        self._of_holds: dict[str, set[str]] = {}  # the references of each hold that was read, by its id

    async def read_captured_holds(self, payments: Sequence[Payment]) -> None:
        """Read what `references_by_leg` needs. A capture that has the selected reference itself needs no read."""
        in_doubt = [leg for payment in payments for leg in payment.legs if leg.reference != self._reference]
        hold_ids = named_hold_ids(in_doubt)
        await self.read_rows(hold_ids)
        holds = self._known(hold_ids)
        await self._read_other_legs(holds)
        for tx_id, hold in {transaction_id(hold): hold for hold in holds}.items():
            header = self.rows.get(tx_id)  # A tenant gets it only if it sees all legs.
            self._of_holds |= _own_references(self._rows_of_all([hold]), header.reference if header else "")

    def references_by_leg(self, payment: Payment) -> dict[str, set[str]]:
        """Return the references of each leg that pays or reserves money, by the id of the leg."""
        references = _own_references(payment.transaction.legs, payment.transaction.reference)
        captured = []
        for leg in payment.transaction.legs:
            hold = self.rows.get(leg.hold or leg.named_hold) if leg.kind is LegKind.CAPTURE else None
            if hold is not None and hold.tx_id in self._of_holds and is_capture_of(leg, hold):
                references[leg.tx_id] |= self._of_holds[hold.tx_id]
                captured.append(hold)
        for leg in self._excess_legs(payment.transaction, captured):
            references[leg.tx_id] |= self._of_holds[captured[0].tx_id]
        return references

    def matching_holds(
        self, captures: Sequence[Transfer], texts: Texts, references: Mapping[str, set[str]]
    ) -> dict[str, Transfer]:
        """Return, by the id of its capture, each hold that meets `texts`, or was placed together with one that does."""
        other_texts = attrs.evolve(texts, reference="")
        holds, matching = {}, set()
        for capture in captures:
            hold = self.rows.get(capture.hold or capture.named_hold)
            if hold is not None and is_capture_of(capture, hold):
                holds[capture.tx_id] = hold
                has_reference = not self._reference or self._reference in references[capture.tx_id]
                is_selected = hold.time_ns >= texts.caller_since_ns or texts.are_in([capture])
                if has_reference and is_selected and other_texts.are_in([capture, hold]):
                    matching.add(transaction_id(hold))
        return {capture_id: hold for capture_id, hold in holds.items() if transaction_id(hold) in matching}

    def has_other_order(self, settlement: Transaction, holds: Mapping[str, Transfer], texts: Texts) -> bool:
        """Whether a transaction with these `matching_holds` also captures another hold, or charges another customer."""
        others = [leg for leg in _undoable(settlement) if leg.tx_id not in holds and not texts.are_in([leg])]
        other_captures = [leg for leg in others if leg.kind is LegKind.CAPTURE]
        if not texts.are_in([settlement, *settlement.legs]):
            return bool(other_captures) or self._has_other_payer(settlement, holds)
        # A leg matches by itself, so legs without a reference belong to it, unless they capture a hold of another run.
        other_holds = self._known(named_hold_ids(other_captures))
        return bool(holds and other_captures) or any(hold.time_ns < texts.caller_since_ns for hold in other_holds)

    def _has_other_payer(self, settlement: Transaction, holds: Mapping[str, Transfer]) -> bool:
        """The accounts of the reservations may pay more, such as a tip, and so may each account that they pay."""
        parties = {name for row in self._rows_of_all([*holds.values()]) for name in (row.source, row.target)}
        legs = _undoable(settlement)
        while payees := {leg.target for leg in legs if leg.source in parties} - parties:
            parties |= payees
        return any(leg.source not in parties for leg in legs)

    def _excess_legs(self, settlement: Transaction, captured: Sequence[Transfer]) -> list[Transfer]:
        """Return the transfers with which a `settle` has charged more than was reserved (rules/excess.py).

        `captured` are the holds that it captured. They must be of one reservation for one order. The transfers go
        between the accounts of that reservation, and inherit the reference of the settlement, as its captures do.
        """
        if not settlement.reference or len(one_per_transaction(captured)) != 1:
            return []
        holds = [row for row in self._rows_of_all(captured) if row.kind is LegKind.HOLD]
        if len({hold.reference for hold in holds}) > 1:
            return []
        reserved = {(hold.source, hold.target) for hold in holds}
        legs = [leg for leg in settlement.legs if leg.kind in PAYMENT_KINDS]
        if any(leg.reference != settlement.reference for leg in legs):
            return []
        return [leg for leg in legs if leg.kind is LegKind.TRANSFER and (leg.source, leg.target) in reserved]


def _own_references(rows: Sequence[Transfer], of_transaction: str) -> dict[str, set[str]]:
    """Return the references of the legs among the rows of one transaction, without those of captured holds."""
    legs = [row for row in rows if row.kind in LISTED_KINDS]
    # If only some prices have the transaction's reference, the others may pay for something else. A fee that is passed
    # on is no price: an undo of only the fee would give the buyer nothing.
    payees = {leg.target for leg in legs}
    prices = [leg for leg in legs if leg.source not in payees]
    if {leg.reference for leg in legs} - {leg.reference for leg in prices} - {of_transaction} or not prices:
        prices = legs  # What is passed on has references of its own, so it may be the prices, as after a top-up.
    shared = "" if any(leg.reference == of_transaction for leg in prices) else of_transaction
    return {leg.tx_id: {leg.reference, shared} - {""} for leg in legs}
