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
through a hold, and captures another hold that does not match, as a nightly settlement does.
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
    joint_captures = {payment.tx_id: _joint_captures(payment.transaction, texts) for payment in payments}
    await reader.read_rows(named_hold_ids(chain.from_iterable(joint_captures.values())))
    mixed = {}
    for payment in payments:
        matching = [leg for leg in payment.transaction.legs if is_charge(leg) or leg.kind is LegKind.HOLD]
        references = reader.references_by_leg(payment) if reference else {}
        has_other_reference = any(of_leg and reference not in of_leg for of_leg in references.values())
        if has_other_reference:
            matching = [leg for leg in matching if reference in references[leg.tx_id]]
        captures = joint_captures[payment.tx_id]
        of_matching_holds = reader.of_matching_holds(captures, texts, references)
        has_other_hold = len(of_matching_holds) < len(captures)
        if has_other_hold:
            matching = [leg for leg in matching if leg.tx_id in of_matching_holds]
        if has_other_reference or has_other_hold:
            mixed[payment.tx_id] = MixedPayment(payment, tuple(matching))
    return mixed


def _joint_captures(transaction: Transaction, texts: Texts) -> list[Transfer]:
    """Return the captures of a transaction that has several, and that meets `texts` only through a hold."""
    captures = [leg for leg in transaction.legs if leg.kind is LegKind.CAPTURE and is_charge(leg)]
    return captures if len(captures) > 1 and not texts.are_in([transaction, *transaction.legs]) else []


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
            if hold is not None and is_capture_of(leg, hold):
                references[leg.tx_id] |= self._of_holds[hold.tx_id]
                captured.append(hold)
        for leg in self._excess_legs(payment.transaction, captured):
            references[leg.tx_id] |= self._of_holds[captured[0].tx_id]
        return references

    def of_matching_holds(
        self, captures: Sequence[Transfer], texts: Texts, references: Mapping[str, set[str]]
    ) -> set[str]:
        """Return the ids of those captures whose hold meets `texts`, or was placed together with one that does."""
        other_texts = attrs.evolve(texts, reference="")
        placed_by, matching = {}, set()
        for capture in captures:
            hold = self.rows.get(capture.hold or capture.named_hold)
            if hold is not None and is_capture_of(capture, hold):
                placed_by[capture.tx_id] = transaction_id(hold)
                has_reference = not self._reference or self._reference in references[capture.tx_id]
                if has_reference and other_texts.are_in([capture, hold]):
                    matching.add(transaction_id(hold))
        return {capture_id for capture_id, tx_id in placed_by.items() if tx_id in matching}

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
