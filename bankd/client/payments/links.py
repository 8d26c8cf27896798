"""Decide which texts a payment displays, and which texts a search matches it by. This module does no I/O.

A capture often has no texts of its own, because the merchant's name is on its hold. A refund often has none, because
the order's number is on the original payment. So both inherit texts.

One transaction may pay a thousand people, and none of them may see another's memo. So texts are inherited leg by leg. A
transaction's *purchase* is its captures and their holds, if they all belong to one order.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Any, Literal

import attrs

from bankd.client.result_parts import NO_FIELDS, Fields
from bankd.client.results import Transfer
from bankd.client.rules.lines import LISTED_KINDS, ShownTexts
from bankd.client.rules.party import Party
from bankd.client.rules.refunds.label import LABEL as REFUND_LABEL
from bankd.client.rules.rows import transaction_id
from bankd.client.rules.totals import figure, has_moved
from bankd.client.transaction_results import Transaction
from bankd.types import LegKind

TextField = Literal["memo", "reference", "labels"]
_MEMO, _REFERENCE, _LABELS = attrgetter("memo"), attrgetter("reference"), attrgetter("labels")


@attrs.define(eq=False, slots=False)
class LinkedTransaction:
    """A transaction, together with the earlier rows that its legs name."""

    transaction: Transaction
    rows: Sequence[Transfer]  # its header, if it has several legs, and then its legs
    # Other rows, by id. They include the refunded legs and the captured holds, and in a search those holds' headers.
    earlier_rows: Mapping[str, Transfer]
    originals: Mapping[str, "LinkedTransaction"]  # the transaction of each refunded leg, by the id of that leg

    # What a payment shows

    def shown_texts(self, legs: Sequence[Transfer], party: Party) -> ShownTexts:
        """Return the texts of a line whose amount comes from these legs."""
        rows = [*self.rows, *self._captured_holds(self.rows), *(self.rows_of_originals if self.originals else ())]
        # Ranking the texts is slow, so skip it for a field that is empty in all rows.
        return ShownTexts(
            self._shown("memo", legs, party) if any(map(_MEMO, rows)) else "",
            self._shown("reference", legs, party) if any(map(_REFERENCE, rows)) else "",
            self._shown("labels", legs, party) if any(map(_LABELS, rows)) else NO_FIELDS,
        )

    def reference_of(self, leg: Transfer) -> str:
        """Return a leg's reference, or else that of the hold which it captures.

        A leg that is not a capture, such as a fee, falls back to the first hold of the transaction's purchase.
        """
        holds = self._captured_holds([leg] if leg.kind is LegKind.CAPTURE else self._captures_of_purchase)
        return leg.reference or (holds[0].reference if holds else "")

    def _shown(self, field: TextField, legs: Sequence[Transfer], party: Party) -> Any:
        """Return the memo, the reference or the labels to display for these legs.

        The header's text wins if one of the legs has it too, or if the legs are the whole payment. Otherwise the first
        non-empty text of `_texts_by_rank` wins, with the header's text as the fallback.
        """
        header_text = _text_of(self.transaction, field)
        if header_text and (any(_text_of(leg, field) == header_text for leg in legs) or self._are_whole_payment(legs)):
            return header_text
        return next(filter(None, self._texts_by_rank(field, legs, party)), header_text)

    def _are_whole_payment(self, legs: Sequence[Transfer]) -> bool:
        """Whether the transaction pays and reserves nothing besides these legs."""
        numbers = {leg.leg for leg in legs}
        # `figure` is the amount that is shown for a leg.
        return all(leg.leg in numbers for leg in self.transaction.legs if leg.kind in LISTED_KINDS and figure(leg))

    def _texts_by_rank(self, field: TextField, legs: Sequence[Transfer], party: Party) -> Iterator[Any]:
        """Yield the texts that these legs could show, the best first. Many are empty.

        The texts come from these rows, in this order:

        1. The captures among the legs, and their holds.
        2. The legs themselves.
        3. The payments that the legs refund.
        4. If no leg is a capture: the purchase that the legs are a part of.
        """
        # The memo of a fee must not hide the merchant's name, which is on the capture or on its hold.
        if captures := [leg for leg in legs if leg.kind is LegKind.CAPTURE]:
            for row in (*captures, *self._captured_holds(captures)):
                yield getattr(row, field)
        for leg in legs:
            # Skip a text that a refund has only copied from the refunded leg. Suppose that a payment's legs have the
            # references A and B, so the payment shows A. `undo` refunds the legs in reverse order, so the refund's legs
            # have B and A, and it would show B. With both copies skipped, the refund inherits A in the next loop.
            original = self.earlier_rows[leg.reverses] if leg.reverses in self.originals else None
            if original is None or _text_of(leg, field) != getattr(original, field):
                yield _text_of(leg, field)
        # A refund inherits from the legs that it pays back. It then inherits from all legs of the party in the original
        # payment, unless that payment is a batch of separate orders.
        for linked, refunded in self._refunded_legs(legs):
            yield linked._shown(field, refunded, party)
            if not linked._are_separate_orders(refunded):
                yield linked._shown(field, party.legs_of(filter(has_moved, linked.transaction.legs)), party)
        if not captures:
            for row in self._purchase_settled_by(legs):
                yield getattr(row, field)

    # What a search matches

    @cached_property
    def rows_with_holds(self) -> list[Transfer]:
        """The transaction's own rows, the holds that it captured, and the headers of those holds' transactions."""
        return self._with_holds(self.rows)

    @cached_property
    def rows_of_originals(self) -> list[Transfer]:
        """The rows of the refunded payments whose texts also match this refund in a search."""
        refunded_legs = self._refunded_legs(self.transaction.legs)
        return [row for linked, refunded in refunded_legs for row in linked._rows_inherited_by_refund(refunded)]

    def _rows_inherited_by_refund(self, legs: Sequence[Transfer]) -> list[Transfer]:
        """Return the rows whose texts a refund of these legs inherits in a search.

        Here `self` is the original payment, and `legs` are its refunded legs. Usually the refund inherits from all rows
        of the original. But suppose that the original pays the separate orders A and B, and only A is refunded. Then
        B's rows are left out. Otherwise a search for B would find the refund, and B would seem to have been refunded.
        """
        if not self._are_separate_orders(legs):
            return self.rows_with_holds
        without_money = [row for row in self.rows if not has_moved(row)]
        return self._with_holds([*without_money, *legs, *self._purchase_settled_by(legs)])

    def _with_holds(self, rows: Sequence[Transfer]) -> list[Transfer]:
        holds = self._captured_holds(rows)
        headers_of_holds = self._known([transaction_id(hold) for hold in holds if hold.leg])
        return [*rows, *holds, *headers_of_holds]

    # How rows are related

    def _captured_holds(self, legs: Iterable[Transfer]) -> list[Transfer]:
        # A capture with `beyond_hold` may take nothing from its hold. It then has the hold's id in `named_hold`.
        named = [
            (leg, self.earlier_rows.get(leg.hold or leg.named_hold)) for leg in legs if leg.kind is LegKind.CAPTURE
        ]
        return [hold for leg, hold in named if hold is not None and is_capture_of(leg, hold)]

    def _known(self, ids: Iterable[str]) -> list[Transfer]:
        return [self.earlier_rows[row_id] for row_id in ids if row_id in self.earlier_rows]

    def _refunded_legs(self, legs: Sequence[Transfer]) -> list[tuple["LinkedTransaction", list[Transfer]]]:
        """Return each transaction that these legs refunded, with its refunded legs in their original order."""
        by_transaction = defaultdict[LinkedTransaction, list[Transfer]](list)
        for leg in legs:
            if leg.reverses in self.originals:
                by_transaction[self.originals[leg.reverses]].append(self.earlier_rows[leg.reverses])
        return [(linked, sorted(refunded, key=lambda leg: leg.leg)) for linked, refunded in by_transaction.items()]

    def _are_separate_orders(self, legs: Sequence[Transfer]) -> bool:
        """Whether each of these legs has a reference that is not the transaction's, as in a batch of invoices."""
        return all(
            any(row.reference not in ("", self.transaction.reference) for row in (leg, *self._captured_holds([leg])))
            for leg in legs
        )

    @cached_property
    def _captures_of_purchase(self) -> list[Transfer]:
        """The transaction's captures if they belong to one order, and otherwise an empty list.

        They belong to one order if all captures share one memo and reference, and all their holds also share one.
        """
        captures = [leg for leg in self.transaction.legs if leg.kind is LegKind.CAPTURE]
        for rows in captures, self._captured_holds(captures):
            if len({(row.memo, row.reference) for row in rows}) > 1:
                return []
        return captures

    def _purchase_settled_by(self, legs: Sequence[Transfer]) -> list[Transfer]:
        """Return the captures and holds of the transaction's purchase if one of `legs` is part of it, or else [].

        A leg is part of the purchase if it helps to pay for it, or passes its money on, as a fee does.
        """
        if not (captures := self._captures_of_purchase):
            return []
        purchase = [*captures, *self._captured_holds(captures)]
        # If an order costs more than was reserved, an account without a hold may pay the excess. Its leg is a plain
        # transfer, with the same target and reference as the purchase.
        orders = {(row.target, row.reference) for row in purchase if row.reference != self.transaction.reference}
        if any(leg.reference and (leg.target, leg.reference) in orders for leg in legs):
            return purchase
        numbers = {leg.leg for leg in legs}
        # A transfer passes the money on if its source is an account of a capture, or the target of an earlier transfer
        # that has passed it on. `involved` collects these accounts.
        involved = {account for capture in captures for account in (capture.source, capture.target)}
        for leg in self.transaction.legs:
            # A leg in another currency counts, too, because the two sides of an exchange have no account in common.
            if leg.kind is LegKind.TRANSFER and (leg.source in involved or leg.currency != captures[0].currency):
                if leg.leg in numbers:
                    return purchase
                involved.add(leg.target)
        return []


def is_capture_of(capture: Transfer, hold: Transfer) -> bool:
    """Whether `capture` moved money, and really belongs to the row that it names as its hold.

    The ledger validates the hold id only while the hold is open. A refused capture, or one with `beyond_hold`, can name
    any id, including the hold of another customer.
    """
    was_placed = hold.kind is LegKind.HOLD and hold.ok and hold.index <= capture.index
    return has_moved(capture) and was_placed and (hold.source, hold.target) == (capture.source, capture.target)


def named_hold_ids(legs: Iterable[Transfer]) -> list[str]:
    """Return the ids that the captures among these legs name, if they took effect. See `is_capture_of`."""
    return [hold_id for leg in legs if (hold_id := leg.hold or leg.named_hold) and has_moved(leg)]


def refunded_ids(legs: Iterable[Transfer]) -> list[str]:
    """Return the ids of the rows that these legs paid back."""
    return [leg.reverses for leg in legs if leg.reverses and has_moved(leg)]


def _text_of(row: Transfer | Transaction, field: TextField) -> Any:
    """Return a text of a row, without the label `bankd.refund`, which the client adds by itself.

    If that label counted, the refund would have labels of its own, and would not inherit those of its original.
    """
    if field == "labels" and REFUND_LABEL in row.labels:
        return Fields({key: value for key, value in row.labels.items() if key != REFUND_LABEL})
    return getattr(row, field)
