"""Decide whether a payment belongs in a list. This module reads nothing.

Nodes select rows, and know neither the total nor the present state of a payment. So a selection has three steps, from
the cheapest to the most expensive: conditions for the node, `may_fit` for the rows that it lists, and `fits`.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Self

import attrs

from bankd.client.core.arguments import packed_labels
from bankd.client.core.records import labels_of
from bankd.client.history_operations import history_call
from bankd.client.payments.results import Payment, PaymentConditions, PaymentState
from bankd.client.result_parts import NO_FIELDS
from bankd.client.results import Transfer
from bankd.client.toolkit.argument_types import Conditions, TextLike
from bankd.client.toolkit.arguments import flag, moment, money, one_of, text
from bankd.client.toolkit.payments import KINDS_BY_STATE, LISTED_KINDS, REFUSALS, amounts_in, captures_of
from bankd.client.toolkit.totals import figure
from bankd.client.transaction_results import Transaction
from bankd.types import LegKind


@attrs.frozen
class Texts:
    """The conditions that any row of a payment can meet, and also a hold that it captured."""

    reference: str = ""
    labels: Mapping[str, str] = NO_FIELDS
    words: tuple[str, ...] = ()
    caller: str = ""
    caller_since_ns: int = 0  # A hold that the caller placed before the period is not its work of that period.

    def __bool__(self) -> bool:
        return bool(self.reference or self.labels or self.words or self.caller)

    @property
    def rarest(self) -> "Texts":
        """The one condition that a node is asked for. Each of the others may be met by a different row."""
        if self.reference:
            return Texts(reference=self.reference)
        if self.labels:
            return Texts(labels=self.labels)
        return Texts(words=(max(self.words, key=len),)) if self.words else self

    @property
    def conditions(self) -> Conditions:
        return Conditions(reference=self.reference, labels=self.labels, text=" ".join(self.words), caller=self.caller)

    def are_in(self, rows: Sequence[Transfer | Transaction]) -> bool:
        if self.reference and not any(row.reference == self.reference for row in rows):
            return False
        if self.labels and not any(self.labels.items() <= row.labels.items() for row in rows):
            return False
        if self.caller and not any(row.caller == self.caller and row.time_ns >= self.caller_since_ns for row in rows):
            return False
        written = " ".join(f"{row.memo} {row.reference}" for row in rows).casefold() if self.words else ""
        return all(word.casefold() in written for word in self.words)


@attrs.frozen
class Selection:
    """The conditions of `list_payments`. Its repr goes into the checksum of a page token."""

    texts: Texts
    account: str = ""
    prefix: str = ""
    since_ns: int = 0
    until_ns: int | None = None
    state: str = ""
    amounts: tuple[int, ...] | None = None
    leg_amount: int | None = None
    newest_first: bool = True
    where: Callable[[Payment], bool] | None = attrs.field(default=None, repr=False)

    @classmethod
    def of(cls, account: TextLike | None, given: PaymentConditions) -> Self:
        """Raises TypeError, ValueError or InvalidArgument if a condition is invalid."""
        if unknown := given.keys() - PaymentConditions.__annotations__.keys():
            raise TypeError(f"a list of payments has no condition {min(unknown)!r}")
        since_ns, until, state = moment("since", given.get("since")), given.get("until"), given.get("state")
        amount, leg_amount = given.get("amount"), given.get("leg_amount")
        amounts = amount if isinstance(amount, Collection) and not isinstance(amount, str | bytes) else [amount]
        texts = Texts(
            text("reference", given.get("reference", "")),
            labels_of(packed_labels(given.get("labels"))),
            tuple(text("text", given.get("text", "")).split()),
            text("caller", given.get("caller", "")),
            since_ns,
        )
        selection = cls(
            texts,
            account="" if account is None else text("account", account),
            prefix=text("prefix", given.get("prefix", "")),
            since_ns=since_ns,
            until_ns=None if until is None else moment("until", until),
            state=one_of("state", str(state), [*map(str, KINDS_BY_STATE)]) if state else "",
            amounts=None if amount is None else tuple(sorted(abs(money("amount", one)) for one in amounts)),
            leg_amount=None if leg_amount is None else money("leg_amount", leg_amount),
            newest_first=flag("newest_first", given.get("newest_first", True)),
            where=given.get("where"),
        )
        # No node sees all conditions, so validate them as a node would. An empty account must not list the whole bank.
        if texts or account == "":
            history_call(account, 1, "", {**selection.conditions, **texts.conditions})
        return selection

    @property
    def is_filtered(self) -> bool:
        """Whether many of the rows that a node lists may not fit."""
        return bool(self.texts or self.state or self.amounts is not None or self.where)

    @property
    def kinds(self) -> Sequence[LegKind]:
        return KINDS_BY_STATE.get(self.state, LISTED_KINDS)

    @property
    def conditions(self) -> Conditions:
        """Those that some row of each fitting payment meets by itself."""
        return Conditions(
            kinds=self.kinds,
            statuses=REFUSALS if self.state == PaymentState.REFUSED else (),
            prefix=self.prefix,
            since=self.since_ns or None,
            until=self.until_ns,
            amount_min=self.leg_amount,
            amount_max=self.leg_amount,
            newest_first=self.newest_first,
        )

    def is_in_period(self, time_ns: int) -> bool:
        return time_ns >= self.since_ns and (self.until_ns is None or time_ns < self.until_ns)

    def may_fit(self, row: Transfer) -> bool:
        """Whether a row is worth looking up. A lone transfer can be judged without that."""
        if row.legs or row.kind is not LegKind.TRANSFER:
            return True
        if self.state == PaymentState.REFUND and not row.reverses:
            return False
        return (self.amounts is None or figure(row) in self.amounts) and self.texts.are_in([row])

    def fits(self, payment: Payment) -> bool:
        """Whether a payment meets all conditions other than `texts`."""
        if not self.is_in_period(payment.time_ns):
            return False
        # A captured hold is listed as its captures, which are paid.
        state = PaymentState.PAID if self.state == PaymentState.CAPTURED else self.state
        if state not in ("", payment.state) or not any(map(self._selects, payment.transaction.legs)):
            return False
        if self.amounts is not None and not any(amount in self.amounts for _, amount in amounts_in(payment)):
            return False
        return self.where is None or self.where(payment)

    def _selects(self, leg: Transfer) -> bool:
        has_prefix = leg.source.startswith(self.prefix) or leg.target.startswith(self.prefix)
        return has_prefix and leg.kind in self.kinds and self.leg_amount in (None, leg.amount)


def is_replaced_by_captures(payment: Payment, index: int) -> bool:
    """Whether a payment only placed holds, which had ended at this log index, and not without a capture.

    A list has no capture that came after its first page. So the hold stays in that list, or the money would be missing.
    """
    if payment.moved or not captures_of(payment.holds):
        return False
    return payment.state is not PaymentState.HELD and all(one.rows[-1].index <= index for one in payment.holds.values())
