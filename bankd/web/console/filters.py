"""The conditions of a list of payments, as given in its address.

Nodes select rows, and know neither the total nor the present state of a payment. So a filter has three steps, from the
cheapest to the dearest: `conditions` for the node, `may_fit` for the rows that it lists, and `fits` for a payment that
was looked up.
"""

from collections.abc import Mapping, Sequence
from datetime import date, timedelta
from typing import Final, Self

import attrs

from bankd.client import Transfer
from bankd.client.toolkit.argument_types import Conditions
from bankd.types import PAYMENT_KINDS, LegKind, TransferStatus
from bankd.web.console.amounts import Amount
from bankd.web.console.days import check_order, read_day
from bankd.web.console.page import Visit
from bankd.web.console.payment import Payment, State

WORDS_BYTES_MAX: Final = 256  # No memo is longer.
_PUNCTUATION: Final = "\"'“”„,.;!?"  # around a word that is pasted from a ticket
_REFUSED: Final = sorted(set(TransferStatus) - {TransferStatus.UNKNOWN, TransferStatus.COMMITTED_OK})
_LISTED_KINDS: Final = (*PAYMENT_KINDS, LegKind.HOLD)
# The outcomes that can be chosen, each with the kinds of rows that lead to such a payment.
OUTCOMES: Final[Mapping[str, Sequence[LegKind]]] = {
    State.PAID: PAYMENT_KINDS,
    State.PARTLY_REFUNDED: _LISTED_KINDS,
    State.REFUNDED: _LISTED_KINDS,
    State.REFUSED: sorted(set(LegKind) - {LegKind.TRANSACTION}),
    State.HELD: [LegKind.HOLD],
    State.CAPTURED: [LegKind.HOLD],
    State.RELEASED: [LegKind.HOLD],
    State.EXPIRED: [LegKind.HOLD],
    State.REFUND: [LegKind.TRANSFER],
}


@attrs.frozen
class Filter:
    account: str = ""
    prefix: str = ""
    since: date | int | None = None
    until: date | None = None
    outcome: str = ""
    amount: Amount | None = None
    leg: int | None = None  # the minor units of a single leg, which a node finds much faster than we find a total
    words: tuple[str, ...] = ()
    reference: str = ""
    labels: Mapping[str, str] | None = None
    follows: frozenset[str] = frozenset()  # only refunds, captures and releases of these legs, the oldest first

    @classmethod
    def of(cls, visit: Visit, account: str = "") -> Self:
        """Raise ValueError if a condition cannot be read. An empty list would say that no such payment exists."""
        first, last = read_day(visit, "from"), read_day(visit, "to", is_end=True) or date.max
        check_order(first or date.min, last)
        outcome, amount, words = visit.text("show"), visit.text("amount").strip(), visit.text("words")
        if outcome and outcome not in OUTCOMES:
            raise ValueError(f"the outcome must be one of: {', '.join(OUTCOMES)}")
        if len(words.encode()) > WORDS_BYTES_MAX:
            raise ValueError(f"the words may have at most {WORDS_BYTES_MAX} bytes")
        return cls(
            account=account,
            prefix=visit.text("prefix"),
            since=first,
            until=None if last == date.max else last + timedelta(days=1),
            outcome=outcome,
            amount=Amount.read(amount, visit.currencies) if amount else None,
            leg=visit.whole("leg"),
            words=tuple(word.strip(_PUNCTUATION) or word for word in words.split()),
            reference=visit.text("reference"),
            labels=read_label(visit.text("label")),
        )

    @property
    def is_empty(self) -> bool:
        return self == Filter(self.account)

    @property
    def goes_by_refunds(self) -> bool:
        """Whether payments are found from the rows of their refunds, which saves looking up all other payments.

        A refund has the accounts of its payment, but its own day, amount and texts. It names a capture, so the hold
        of that capture is not found this way.
        """
        asks_for_refunded = self.outcome in (State.REFUNDED, State.PARTLY_REFUNDED)
        return asks_for_refunded and self == Filter(self.account, self.prefix, outcome=self.outcome)

    @property
    def kinds(self) -> Sequence[LegKind]:
        return OUTCOMES.get(self.outcome, _LISTED_KINDS)

    @property
    def conditions(self) -> Conditions:
        # If all legs have texts of their own, only the header has those of the transaction.
        header = [LegKind.TRANSACTION] if self.words or self.reference else []
        return Conditions(
            kinds=[*self.kinds, *header],
            statuses=_REFUSED if self.outcome == State.REFUSED else (),
            prefix=self.prefix,
            since=self.since,
            until=self.until,
            amount_min=self.leg,
            amount_max=self.leg,
            text=max(self.words, key=len, default=""),
            reference=self.reference,
            labels=self.labels,
            newest_first=not self.follows,
        )

    def may_fit(self, rows: Sequence[Transfer], *, is_split: bool) -> bool:
        """Judge a transaction by its listed rows. `is_split` says that the node's next page may have more of them."""
        rows = [row for row in rows if row.kind is not LegKind.TRANSACTION]
        if is_split or not rows:
            return True
        if self.follows and self.follows.isdisjoint(row.reverses or row.hold for row in rows):
            return False
        if self.outcome == State.REFUND and not any(row.reverses for row in rows):
            return False
        selects_legs = self.prefix or self.words or self.reference or self.outcome
        may_lack_legs = selects_legs and len(rows) < rows[0].legs
        return bool(self.amount is None or may_lack_legs or self.amount.is_in(rows))

    def fits(self, payment: Payment) -> bool:
        legs = payment.transaction.legs
        if self.follows and self.follows.isdisjoint(leg.reverses or leg.hold for leg in legs):
            return False
        if self.amount and not self.amount.is_in(payment.legs):
            return False
        texts = " ".join(f"{leg.memo} {leg.reference}" for leg in legs)
        texts = f"{payment.transaction.memo} {payment.transaction.reference} {texts}".casefold()
        return self.outcome in ("", payment.state) and all(word.casefold() in texts for word in self.words)


def read_label(text: str) -> dict[str, str] | None:
    key, _, value = (part.strip() for part in text.partition("="))
    if text and not (key and value):
        raise ValueError("write a label as name=value")
    return {key: value} if text else None
