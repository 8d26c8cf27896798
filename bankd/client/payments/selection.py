"""Decide whether a payment meets the conditions of `list_payments`. This module does no I/O.

For example, a search for the reference "order-7" finds the hold with that reference, but also its capture, and a refund
of that capture.

A capture inherits the texts of its hold, and a refund those of its original.

Nodes select rows, and know neither the total nor the present state of a payment. So a selection has three steps, from
the cheapest to the most expensive:

1. The node lists the rows that meet `Selection.conditions`.
2. `Selection.may_fit` drops the rows that can be ruled out without further reads.
3. The client reads the whole payment of each remaining row, and tests it with `Selection.fits` and `Texts.match`.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cached_property
from typing import Self

import attrs

from bankd.client.core.arguments import packed_labels
from bankd.client.core.records import labels_of
from bankd.client.history_operations import history_call
from bankd.client.payments.links import LinkedTransaction, refunded_ids
from bankd.client.payments.results import Payment, PaymentConditions, PaymentState
from bankd.client.result_parts import NO_FIELDS
from bankd.client.results import Transfer
from bankd.client.rules.lines import (
    KINDS_BY_STATE,
    LISTED_KINDS,
    REFUSALS,
    amounts_in,
    captures_of,
    holds_of,
)
from bankd.client.rules.party import Party
from bankd.client.rules.totals import figure
from bankd.client.toolkit.argument_types import Conditions, TextLike
from bankd.client.toolkit.arguments import flag, moment, money, one_of, text
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.queries import TOTALS_MAX
from bankd.types import BALANCE_MAX, LegKind


@attrs.frozen(slots=False)
class Texts:
    """The conditions on a payment's texts and on its caller.

    A payment meets a condition if one of its own rows does, or a row that it inherits from (links.py).
    """

    reference: str = ""
    labels: Mapping[str, str] = NO_FIELDS
    words: tuple[str, ...] = ()
    caller: str = ""
    # `caller` matches only rows from this time on. An undo of what a caller did in a period must not refund the capture
    # of a hold that the caller placed earlier. undo_references.py does the same for the other texts.
    # The name is part of a page token's checksum (see `Selection`).
    caller_since_ns: int = 0

    def __bool__(self) -> bool:
        return bool(self.reference or self.labels or self.words or self.caller)

    @property
    def are_indexed(self) -> bool:
        """Whether nodes have an index for `rarest`."""
        return bool(self.reference or self.labels)

    @cached_property
    def rarest(self) -> "Texts":
        """The condition that is likely to be the most selective.

        Only this one is sent to the node. The node tests each row by itself, but a payment may meet its conditions in
        different rows.
        """
        if self.reference:
            return Texts(reference=self.reference)
        if self.labels:
            return Texts(labels=self.labels)
        return Texts(words=(max(self.words, key=len),)) if self.words else self

    @property
    def conditions(self) -> Conditions:
        """These texts as conditions of `list_transfers`."""
        return Conditions(reference=self.reference, labels=self.labels, text=" ".join(self.words), caller=self.caller)

    def match(self, linked: LinkedTransaction) -> bool:
        """Whether a transaction meets all these conditions."""
        return self.are_in(linked.rows_with_holds, linked.rows_of_originals)

    def lead_of(self, linked: LinkedTransaction) -> Transfer | None:
        """Return the transaction's *lead*: the first of its own or inherited rows that meets the `rarest` condition.

        A search may reach one capture or refund through several matching rows, and lists it only for its lead.
        """
        of_originals = () if self.rarest.caller else linked.rows_of_originals
        return next((row for row in (*linked.rows_with_holds, *of_originals) if self.rarest.are_in([row])), None)

    def are_in(self, rows: Sequence[Transfer | Transaction], originals: Sequence[Transfer] = ()) -> bool:
        """Whether each condition is met by one of the rows. Refunded `originals` count for all but the caller."""
        if self.caller and not any(row.caller == self.caller and row.time_ns >= self.caller_since_ns for row in rows):
            return False
        rows = [*rows, *originals]
        if self.reference and not any(row.reference == self.reference for row in rows):
            return False
        if self.labels and not any(self.labels.items() <= row.labels.items() for row in rows):
            return False
        if not self.words:
            return True
        written = " ".join(f"{row.memo} {row.reference}" for row in rows).casefold()
        return all(word.casefold() in written for word in self.words)


@attrs.frozen(slots=False)
class Selection:
    """The conditions of `list_payments`. Its repr goes into the checksum of a page token, and must not change."""

    texts: Texts
    account: str = ""
    prefix: str = ""
    since_ns: int = 0
    until_ns: int | None = None
    state: str = ""  # a `PaymentState`, several with commas between them, or "" for all
    amounts: tuple[int, ...] | None = None  # A payment must have one of these amounts. None means any.
    leg_amount: int | None = None  # A single leg must have moved exactly this amount.
    newest_first: bool = True
    where: Callable[[Payment], bool] | None = attrs.field(default=None, repr=False)
    # `Search` explains these two.
    for_undo: bool = attrs.field(default=False, repr=False)
    for_console: bool = attrs.field(default=False, repr=False)

    @classmethod
    def of(
        cls, account: TextLike | None, given: PaymentConditions, *, for_undo: bool = False, for_console: bool = False
    ) -> Self:
        """Return the selection with these conditions. Raises TypeError, ValueError or InvalidArgument."""
        if unknown := given.keys() - PaymentConditions.__annotations__.keys():
            raise TypeError(f"a list of payments has no condition {min(unknown)!r}")
        # `moment`, `text`, `money` and `flag` check and convert one argument. They take its name for their errors.
        since_ns = moment("since", given.get("since"))
        until = given.get("until")
        state = given.get("state")
        amount, leg_amount = given.get("amount"), given.get("leg_amount")
        amounts = amount if isinstance(amount, Collection) and not isinstance(amount, str | bytes) else [amount]
        caller = text("caller", given.get("caller", ""))
        caller_matches_earlier_holds = bool(caller) and not for_undo
        texts = Texts(
            reference=text("reference", given.get("reference", "")),
            labels=labels_of(packed_labels(given.get("labels"))),
            words=tuple(text("text", given.get("text", "")).split()),
            caller=caller,
            caller_since_ns=0 if caller_matches_earlier_holds else since_ns,
        )
        selection = cls(
            texts,
            account="" if account is None else text("account", account),
            prefix=text("prefix", given.get("prefix", "")),
            since_ns=since_ns,
            until_ns=None if until is None else moment("until", until),
            state=",".join(_valid_states(state)),
            amounts=None if amount is None else tuple(sorted(abs(money("amount", value)) for value in amounts)),
            leg_amount=None if leg_amount is None else money("leg_amount", leg_amount),
            newest_first=flag("newest_first", given.get("newest_first", True)),
            where=given.get("where"),
            for_undo=for_undo,
            for_console=for_console,
        )
        # The node gets only some of the conditions, so build a call with all of them, just to validate them. This also
        # rejects `account=""`, which would otherwise list the whole bank.
        if texts or account == "" or selection.state == PaymentState.HELD:
            history_call(account, limit=1, page_token="", conditions={**selection.conditions, **texts.conditions})
        return selection

    @property
    def is_filtered(self) -> bool:
        """Whether many of the rows that a node lists may not fit."""
        return bool(self.texts or self.state or self.amounts is not None or self.where)

    @cached_property
    def party(self) -> Party:
        """The accounts for which the lines are made."""
        return Party(self.account, self.prefix)

    @cached_property
    def states(self) -> Sequence[str]:
        """The selected states. Without any, all states fit."""
        return self.state.split(",") if self.state else ()

    @property
    def may_match_through_earlier_rows(self) -> bool:
        """Whether a capture or a refund in the period may inherit the searched text from a row before the period."""
        is_undo_by_caller = self.for_undo and bool(self.texts.rarest.caller)
        return bool(self.since_ns) and not is_undo_by_caller

    @property
    def finds_captured_holds(self) -> bool:
        """Whether a captured hold may be listed, because the period or the amounts can leave out its captures."""
        return self.finds_reserved_amounts or (self.for_console and self.until_ns is not None)

    @property
    def finds_reserved_amounts(self) -> bool:
        """Whether a captured hold may be listed for the amount that it reserved."""
        return self.for_console and self.amounts is not None

    @property
    def _selects_captured_holds(self) -> bool:
        """Whether such a hold fits the selected states, although they are those of its captures."""
        return self.finds_captured_holds and bool({PaymentState.PAID, PaymentState.CAPTURED} & {*self.states})

    @property
    def kinds(self) -> Sequence[LegKind]:
        """The kinds of rows that lead to payments in the selected states."""
        kinds = {kind for state in self.states for kind in KINDS_BY_STATE[state]} or {*LISTED_KINDS}
        if self._selects_captured_holds:
            kinds.add(LegKind.HOLD)
        # A node's prefilter keeps captured holds only for a query that lists extensions (core/ledger/reads/sieve.py).
        if self.finds_reserved_amounts and LegKind.HOLD in kinds:
            kinds.add(LegKind.EXTEND)
        return sorted(kinds)

    @property
    def needs_transfers(self) -> bool:
        """Whether the node must list transfers, although `kinds` asks only for other rows, such as captures.

        A transaction may capture 42.00 and transfer a fee of 1.00. With a `leg_amount` of 1.00 it fits, but the node
        can find it only through the transfer.
        """
        return self.leg_amount is not None and LegKind.CAPTURE in self.kinds and LegKind.TRANSFER not in self.kinds

    @property
    def conditions(self) -> Conditions:
        """The conditions for the node. Unless `needs_transfers`, each fitting payment has a row that meets them."""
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

    @property
    def totals(self) -> tuple[int, ...]:
        """The amounts as a hint for the node's prefilter, or () if they are too many or out of range."""
        amounts = self.amounts or ()
        return amounts if len(amounts) <= TOTALS_MAX and all(0 < amount <= BALANCE_MAX for amount in amounts) else ()

    @property
    def only_refunded(self) -> bool:
        """Whether only refunded or partly refunded payments are selected, as a hint for the node's prefilter."""
        if self.finds_reserved_amounts:  # This hint drops captured holds.
            return False
        return bool(self.states) and {*self.states} <= {PaymentState.REFUNDED, PaymentState.PARTLY_REFUNDED}

    def is_in_period(self, time_ns: int) -> bool:
        return time_ns >= self.since_ns and (self.until_ns is None or time_ns < self.until_ns)

    def may_fit(self, row: Transfer) -> bool:
        """Whether a row's payment may match. Only a stand-alone transfer can be ruled out without further reads."""
        if row.legs or row.reverses or row.kind is not LegKind.TRANSFER:
            return True
        if self.state == PaymentState.REFUND:
            return False
        has_amount = self.amounts is None or figure(row) in self.amounts  # what it moved, or asked for if refused
        return has_amount and self.texts.are_in([row])

    def fits(self, payment: Payment, legs: Sequence[Transfer]) -> bool:
        """Whether a payment meets all conditions other than `texts` and the period.

        The conditions on the prefix, the kind and `leg_amount` must all be met by the same one of `legs`.
        """
        if not self._has_state(payment):
            return False
        if not any(self._selects(leg, payment.state) for leg in legs):
            return False
        return self.has_amount(payment) and (self.where is None or self.where(payment))

    def has_amount(self, payment: Payment) -> bool:
        if self.amounts is None:
            return True
        return any(amount in self.amounts for _, amount in amounts_in(payment, with_whole=self.for_console))

    def _has_state(self, payment: Payment) -> bool:
        if not self.states:
            return True
        # A captured hold is listed as its captures, which are paid.
        is_capture = payment.state is PaymentState.PAID and any(leg.kind is LegKind.CAPTURE for leg in payment.legs)
        if is_capture and PaymentState.CAPTURED in self.states:
            return True
        # A transaction with both a refund and a new charge has the state of the charge, but also counts as a refund.
        if PaymentState.REFUND in self.states and refunded_ids(payment.legs):
            return True
        if payment.state is PaymentState.CAPTURED:
            return self._selects_captured_holds
        return payment.state in self.states

    def _selects(self, leg: Transfer, state: PaymentState) -> bool:
        """Whether one leg meets the conditions on the prefix, the kind and `leg_amount`. `state` is its payment's."""
        has_prefix = leg.source.startswith(self.prefix) or leg.target.startswith(self.prefix)
        # Transactions that are not payments, such as openings, are listed only if their state is selected.
        is_listed = leg.kind in LISTED_KINDS or (state in self.states and leg.kind in KINDS_BY_STATE[state])
        return has_prefix and is_listed and self.leg_amount in (None, leg.amount)


def _valid_states(given: object) -> list[str]:
    """Return a state or a collection of states as a sorted list. Raises ValueError."""
    if not given:
        return []
    states = given if isinstance(given, Collection) and not isinstance(given, str | bytes) else [given]
    return sorted({one_of("state", str(state), [*map(str, KINDS_BY_STATE)]) for state in states})


def is_replaced_by_captures(payment: Payment, index: int) -> bool:
    """Whether to omit a line of holds, because the list shows their captures instead.

    That is the case if the line moved no money, at least one of its holds was captured, and all had ended by `index`,
    the log index of the list's first page. A later capture is not in the list, so its hold must stay, or the money
    would not appear at all.
    """
    holds = holds_of(payment.legs, payment.holds)
    if payment.moved or not captures_of(holds):
        return False
    is_unchanged_since = all(hold.rows[-1].index <= index for hold in holds.values())
    return is_unchanged_since and payment.state is not PaymentState.HELD
