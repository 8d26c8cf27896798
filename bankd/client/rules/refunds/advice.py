"""Suggest a call that would work, for the error message of a refused refund.

For example, an order has paid a seller and a fee account. A refund with only an amount does not say which of them pays
it back, so the advice is to add `pro_rata=True`, which makes each leg return its share.

A `Refund` holds the arguments of `reverse_transaction`. Its `payer` names the accounts that get the amount back. Its
`party` is the account or prefix whose legs it selects, or WHOLE_BANK for all legs. `select` returns these legs as a
`Part`, and a `Plan` says how much of each leg goes back. A *charge* is a leg that moved money and is not a refund.

Each suggestion is first planned against the recorded transaction, to see that it works. If it would also refund other
payers, the advice names them. An amount without a `payer` is not planned, because only the caller knows who should get
it. The advice then asks for a payer, and checks only that the amount is still left to refund.

A payer may also receive money in the same transaction, such as a *top-up* of its wallet. The error PRICE_UNCLEAR means
that such money cannot be separated from the *price* that the payer has paid (price.py).
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

import attrs

from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK, Party, payers_of
from bankd.client.rules.refunds import label
from bankd.client.rules.refunds.price import paid_by
from bankd.client.rules.refunds.reversals import Plan, plan_reversal, sums_of_plan, too_much
from bankd.client.rules.refunds.selection import SEE_GUIDE, Part, Refund, needs_pro_rata, select
from bankd.client.rules.rows import hidden_waterfall_note
from bankd.client.rules.totals import Sum, add_up, is_charge
from bankd.client.spending.sources import Prefix
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.validation import refuse
from bankd.errors import BankError, InvalidArgument, InvalidReversal, NotATransfer
from bankd.types import BALANCE_MAX

NAMED_MAX: Final = 10  # accounts or legs in one sentence
PAYERS_SHOWN_MAX: Final = 3  # each with a sentence of its own
ACCOUNTS_TRIED_MAX: Final = 50  # Each try reads all legs, of which there may be a thousand.


@attrs.frozen
class Adviser:
    """Advises on a refund of the transaction `original`. `given` has the arguments that the caller passed.

    The advice suggests calls of the Python client. bankctl and the web API override the methods under "The wording".
    """

    original: Transaction
    given: Refund

    # The wording

    def call(self, refund: Refund) -> str:
        arguments = "".join(f", {name}={value!r}" for name, value in refund.given().items())
        call = f"call reverse_transaction({self.original.tx_id!r}{arguments}"
        needs_payer = refund.amount is not None and refund.payer is None
        return f"{call}, payer=...) with the account that gets the amount" if needs_payer else f"{call})"

    def call_for_leg(self, leg: Transfer, amount: int, labels: Mapping[str, str]) -> str:
        call = f"call reverse({leg.tx_id!r}, {amount}"
        return f"{call}, labels={labels}), and merge your own labels into these" if labels else f"{call})"

    def reminder(self) -> str:
        return "; keep your tx_id and other arguments; only plan_refund pays nothing"

    def money(self, amount: int, unit: Sum | Transfer) -> str:
        return f"{amount} minor units{f' of {unit.currency}' if unit.currency else ''}"

    def preview(self) -> str:
        return "plan_refund"

    # The advice. A method `on_x` returns the advice about x, and `_note_of_x` a clause to append to it, or "".

    def on_call(self, wanted: Refund, purpose: str = "") -> tuple[str, dict[str, str]]:
        """Return advice on how to make the refund `wanted`, and metadata for the error that carries the advice.

        If the refund works, with `pro_rata` added where needed, the advice is `purpose` (such as "to refund this
        part"), the call, and its side effects. The metadata has the arguments of that call, except `payer`.

        If the refund would be refused, the advice gives the reason, an alternative or a pointer to the guide instead,
        and the metadata is empty.
        """
        if wanted.amount is not None and wanted.amount < 1:
            return "the amount of a refund must be 1 or more minor units", {}
        try:
            refund = self._workable(wanted)
        except InvalidReversal as error:
            why = f"only {self._amount(error.left, wanted)} of it are left to refund" if error.left else str(error)
            return f"{why}; {SEE_GUIDE}", {}
        except BankError as error:
            if error.reason == "PERMISSION_DENIED" and wanted.payer and wanted.amount and wanted.has_only_amount:
                # The amount needs `pro_rata`, which is denied to a caller that may not read all legs.
                return self._on_payer_alone(wanted) + self.reminder(), {}
            if error.reason != "PRICE_UNCLEAR":
                return SEE_GUIDE, {}
            return self._on_unclear_price(attrs.evolve(wanted, pro_rata=True)) or SEE_GUIDE, {}
        without_payer = attrs.evolve(refund, payer=None).given()
        metadata = {name: "true" if value is True else str(value) for name, value in without_payer.items()}
        purpose = purpose or ("to let each leg return its share" if refund.pro_rata else "to refund this part")
        advice = f"{purpose}, {self.call(refund)}"
        if refund.pro_rata and refund.payer is None:
            advice += self._note_of_payers(refund)
        elif refund.pro_rata:
            advice = self._with_side_effects(advice, refund)
        return advice + self.reminder(), metadata

    def with_advice(self, error: BankError) -> BankError:
        """Add a call that works to an error that `select` has raised. Return the error unchanged if there is none."""
        advice = ""
        if error.reason == "PRICE_UNCLEAR":
            advice = self._on_unclear_price(self.given)
        elif error.reason in ("PART_NOT_SEPARABLE", "PERMISSION_DENIED") and self.given.amount is None:
            advice = self._on_buyer()
        if not advice:
            return error
        problem = error.refusal.message.removesuffix(f" ({SEE_GUIDE})")
        return type(error)(attrs.evolve(error.refusal, message=f"{problem} ({advice})"))

    def on_missing_amount(self, wanted: Refund) -> str:
        """Advise on a refund that lacks its amount: name the largest amount that works, or say why none does.

        If the price is unclear, look for an account or a prefix whose legs make it clear, by trying the amount 1.
        """
        try:
            return self._on_largest(wanted)
        except BankError as error:
            smallest = attrs.evolve(wanted, amount=1, pro_rata=True)
            if error.reason == "PRICE_UNCLEAR" and (variants := self._with_clear_price(smallest)):
                return f"for the legs of {variants[0].party.name}, {self._on_largest(variants[0])}"
            return f"but no amount would work: {error}"

    def _with_side_effects(self, advice: str, refund: Refund) -> str:
        """Extend the advice for a `pro_rata` refund with the accounts that it affects unexpectedly.

        If the refund also pays other payers, the result offers a second call, which refunds only the named payer.
        """
        losses = self._note_of_inner_top_up(refund) + self._note_of_pass_throughs(refund)
        if not (others := self._other_payers(refund)):
            return advice + losses
        effects = f"also refunds {_listed(others)}{self._note_of_other_top_ups(refund)}{losses}"
        alone = self._on_payer_alone(refund)
        # Legs in several currencies may be an exchange by the payer, which should go back as a whole. They may also be
        # another person's payment, which should stay. The legs look the same, so the advice covers both cases.
        if len({leg.currency for leg, _ in self._plan(refund)}) > 1:
            case = "if this is a currency exchange, or all legs should go back"
            return f"{case}: {advice}, which {effects}; if it is not an exchange, {alone}"
        return f"{alone}; or {advice}, but that {effects}"

    def _on_largest(self, wanted: Refund) -> str:
        """Return advice that names the largest refundable amount. If no amount works, raise that BankError."""
        largest = BALANCE_MAX  # Ask for too much, because the refusal says how much is left.
        try:
            self._plan(self._with_pro_rata(attrs.evolve(wanted, amount=largest)))
        except InvalidReversal as error:
            if not error.left:
                raise
            largest = error.left
        most = f"the largest amount that works is {self._amount(largest, wanted)}"
        if wanted.payer is None:
            return f"{most}, which all payers share"
        advice, _ = self.on_call(attrs.evolve(wanted, amount=largest))
        return f"{most}: {advice}"

    def _on_buyer(self) -> str:
        """Suggest a refund to the only net payer of the selected legs, or return "" if that is not possible.

        A *net payer* is an account that paid more than it got. The advice is conditional, because only the caller knows
        whether that account is the buyer's wallet, a shop or a clearing account.
        """
        payers = payers_of([*filter(is_charge, Part(self.original, self.given.party).paid)])
        if len(payers) == 1:
            [payer] = payers
            with suppress(BankError):
                advice = self._on_largest(attrs.evolve(self.given, payer=tuple(payers)))
                condition = f"if {payer} is the buyer, and is to keep the refund"
                return f"to waive a fee, reverse its leg; {condition}, {advice}"
        return ""

    def _on_unclear_price(self, wanted: Refund) -> str:
        """Suggest the first variant of `_with_clear_price`, and name the others that refund no further payer.

        Return "" if no variant works.
        """
        if not (variants := self._with_clear_price(wanted)):
            return ""
        advice, _ = self.on_call(variants[0], f"to refund only the legs of {variants[0].party.name}")
        others = [refund.party.name for refund in variants[1:] if not self._other_payers(refund)]
        return f"{advice}; the account may also be {_listed(others, 'or')}" if others else advice

    def _with_clear_price(self, wanted: Refund) -> list[Refund]:
        """Return the variants of `wanted` that avoid PRICE_UNCLEAR by selecting the legs of one account or prefix.

        If Ann has paid two sellers, the candidates are `account="ann"`, `account="seller1"` and `account="seller2"`.
        Those that work are returned in this order, because the payer's own legs cover the whole price. If she has paid
        only one seller and its variant works, that variant is enough. At most ACCOUNTS_TRIED_MAX sellers are tried.
        """
        # If the caller has already selected an account or a prefix, another one would refund another seller's part.
        if wanted.party != WHOLE_BANK:
            return []
        paid = paid_by(wanted.payers_in(self.original), [*filter(is_charge, self.original.legs)])
        payees = [*dict.fromkeys(leg.target for leg in paid)]
        tried = [attrs.evolve(wanted, account=payee) for payee in payees[:ACCOUNTS_TRIED_MAX]]
        working = [refund for refund in tried if self._works(refund)]
        if working and len(payees) == 1:
            return working
        own = _limited_to_payer(wanted)
        return [own, *working] if own is not None and self._works(own) else working

    def _on_payer_alone(self, refund: Refund) -> str:
        """Say how to refund this payer and no other: by selecting its legs, or else by reversing them one by one."""
        assert refund.amount is not None, "a refund with a payer has an amount"
        own = _limited_to_payer(refund)
        if own is not None and self._works(own) and not self._other_payers(own):
            return f"to refund this payer alone, {self.call(own)}"
        # Find the payer's legs that still have something to refund. `part.paid` lists the last leg first.
        part = select(self.original, refund)
        currency = self._unit(refund).currency
        legs = [leg for leg in paid_by(part.payers, part.paid[::-1]) if leg.currency == currency]
        legs = [leg for leg in legs if leg.reversed < leg.amount]
        if not legs:
            return "each leg of this payer that the caller can see is refunded"
        if len(legs) == 1 and refund.amount <= legs[0].amount - legs[0].reversed:
            # Some reversals need a label to count as a refund to the payer, and not as a waived fee (label.py).
            needs_label = label.is_wanted(part, [(legs[0], refund.amount)], recorded=None)
            labels = {label.LABEL: label.TO_PAYER} if needs_label else {}
            call = self.call_for_leg(legs[0], refund.amount, labels)
            return f"to refund this payer alone, at the cost of {legs[0].target}, {call}"
        rests = [f"up to {self.money(leg.amount - leg.reversed, leg)} of {leg.tx_id}" for leg in legs]
        return f"to refund this payer alone, reverse an amount of single legs: {_listed(rests)}"

    def _gains(self, refund: Refund) -> list[tuple[str, int, str]]:
        """Return (account, net change, formatted absolute change) for each account that a refund touches."""
        return [
            (account, sums.change(account), self.money(abs(sums.change(account)), sums))
            for sums in sums_of_plan(self._plan(refund))
            for account in sorted({*sums.paid, *sums.got})
        ]

    def _other_payers(self, refund: Refund) -> list[str]:
        """Return each account besides the payer's that would get money, with its amount."""
        payers = refund.payers_in(self.original)
        return [f"{money} to {name}" for name, gain, money in self._gains(refund) if gain > 0 and name not in payers]

    def _note_of_other_top_ups(self, refund: Refund) -> str:
        """Warn about other buyers who would lose money.

        Suppose that Bob got a top-up of 50, and paid 30 to the same seller as the payer. Reversing both of these legs
        takes 20 from Bob.
        """
        payers, charges = refund.payers_in(self.original), [*filter(is_charge, self.original.legs)]
        sellers = {leg.target for leg in paid_by(payers, charges)}
        buyers = {leg.source for leg in charges if leg.target in sellers} - payers - sellers
        taken = [f"{money} from {name}" for name, gain, money in self._gains(refund) if gain < 0 and name in buyers]
        return f"; that takes {_listed(taken)}, whose top-up goes back" if taken else ""

    def _note_of_inner_top_up(self, refund: Refund) -> str:
        """Warn about the payer's own accounts that would lose money, as when one had topped up another."""
        payers = refund.payers_in(self.original)
        taken = [f"{money} from {name}" for name, gain, money in self._gains(refund) if gain < 0 and name in payers]
        return (
            f"; that takes {_listed(taken)}, unless the payer is only the account that paid the price" if taken else ""
        )

    def _note_of_pass_throughs(self, refund: Refund) -> str:
        """Warn about accounts that passed on all they got, such as a clearing account, but would lose money.

        Suppose that a payment went from Ann through a clearing account to a seller, and that the second leg alone has
        been reversed already. Refunding Ann now takes money from the clearing account, and returns none to it.
        """
        charged = add_up([*filter(is_charge, self.original.legs)])
        netted = {name for sums in charged for name in sums.got if sums.change(name) == 0}
        netted -= refund.payers_in(self.original)  # `_note_of_inner_top_up` names these.
        taken = [f"{money} from {name}" for name, gain, money in self._gains(refund) if gain < 0 and name in netted]
        if not taken:
            return ""
        return (
            f"; that takes {_listed(taken)}, which only passed money on: that is right if it holds an earlier refund "
            "for the payer; if it should keep that money, reverse single legs"
        )

    def _note_of_payers(self, refund: Refund) -> str:
        """Warn that a `pro_rata` refund may pay others besides the `payer` that the caller has yet to name.

        This tries the source of each charge as the payer. If there are too many sources to try, it advises a preview.
        """
        sources = [*dict.fromkeys(leg.source for leg in self.original.legs if is_charge(leg))]
        notes: list[str] = []
        for source in sources[:ACCOUNTS_TRIED_MAX]:
            named = attrs.evolve(refund, payer=(source,))
            if len(notes) < PAYERS_SHOWN_MAX and self._works(named) and (others := self._other_payers(named)):
                losses = self._note_of_pass_throughs(named)
                notes.append(f"; with the payer {source}, that also refunds {_listed(others)}{losses}")
        is_unsure = len(sources) > ACCOUNTS_TRIED_MAX
        return f"{''.join(notes)}; try it with {self.preview()} first" if notes or is_unsure else ""

    # What would work

    def _plan(self, refund: Refund) -> Plan:
        return plan_reversal(select(self.original, refund), refund, None)

    def _works(self, refund: Refund) -> bool:
        with suppress(BankError):
            return bool(self._plan(refund))
        return False

    def _unit(self, refund: Refund) -> Transfer:
        """Return a leg in the currency of the refund's amount, for `money`. Prefer a leg that the payer has paid."""
        charges = [leg for leg in self.original.legs if is_charge(leg) and refund.currency in (None, leg.currency)]
        return (paid_by(refund.payers_in(self.original), charges) or charges or self.original.legs)[0]

    def _amount(self, amount: int, refund: Refund) -> str:
        return self.money(amount, self._unit(refund))

    def _with_pro_rata(self, wanted: Refund) -> Refund:
        is_needed = wanted.amount is not None and needs_pro_rata(select(self.original, wanted), wanted)
        return attrs.evolve(wanted, pro_rata=True) if is_needed else wanted

    def _workable(self, wanted: Refund) -> Refund:
        """Add `pro_rata` if the amount needs it, and raise the error that the refund would then get, if any.

        An amount without a `payer` is not planned, because the advice will ask the caller to name one. It is only
        compared with the total that is left, if the legs have a single currency. Every other refund is planned.
        """
        wanted = self._with_pro_rata(wanted)
        part = select(self.original, wanted)  # With `pro_rata`, this raises if the caller may not read all legs.
        charges = [leg for leg in part.paid if is_charge(leg) and leg.reversed < leg.amount]
        if wanted.amount is not None and wanted.payer is None and payers_of(charges):
            left, *other_currencies = add_up(charges, lambda leg: leg.amount - leg.reversed)
            if wanted.amount > left.total and not other_currencies:
                raise too_much(part, left.total, wanted.amount)
        elif any(leg.reverses for leg, _ in plan_reversal(part, wanted, None)):
            raise InvalidArgument(refuse("INVALID_REVERSAL", "a refund cannot be reversed"))
        return wanted


def _limited_to_payer(refund: Refund) -> Refund | None:
    """Restrict a refund to the payer's own legs. Return None if `account` or `prefix` cannot express that."""
    if refund.party != WHOLE_BANK or refund.payer is None:
        return None
    if isinstance(refund.payer, Prefix):
        return attrs.evolve(refund, prefix=refund.payer.prefix)
    return attrs.evolve(refund, account=refund.payer[0]) if len(refund.payer) == 1 else None


def _listed(items: Sequence[str], conjunction: str = "and") -> str:
    if len(items) > NAMED_MAX:
        items = [*items[:NAMED_MAX], f"{len(items) - NAMED_MAX} more"]
    *first, last = items
    return f"{', '.join(first)} {conjunction} {last}" if first else last


def select_or_advise(adviser: Adviser) -> Part:
    """Return the legs that a refund is about. Raises the errors of `select`, with advice."""
    try:
        return select(adviser.original, adviser.given)
    except BankError as error:
        raise adviser.with_advice(error) from None


def several_targets(part: Part, adviser: Adviser) -> InvalidArgument:
    """Return the error for an amount that does not say which legs pay it back."""
    advice, metadata = adviser.on_call(adviser.given)
    message = f"{part.name} pays several accounts, so an amount alone does not say which one pays back"
    note = hidden_waterfall_note(Part(part.original, part.party).paid)
    return InvalidArgument(refuse("SEVERAL_TARGETS", f"{message} ({advice}{note})", **metadata))


def part_of_payment(original: Transaction, party: Party, refund: Refund) -> InvalidArgument:
    """Return the error for a refund of a `Payment` that shows only `party`'s part of the transaction `original`.

    For example, a seller's list of payments has a line for its share of a split order. That line has the id of the
    whole order, so a refund by that id would reverse the legs of the other sellers, too.
    """
    of_line = attrs.evolve(refund, account=party.account or None, prefix=None if party.account else party.prefix)
    advice, metadata = Adviser(original, refund).on_call(of_line)
    message = (
        f"the line of {party.name} is only a part of {original.tx_id}, whose id alone means the whole payment, "
        f"so nothing was sent ({advice})"
    )
    return InvalidArgument(refuse("PART_OF_PAYMENT", message, reverses=original.tx_id, **metadata))


def several_legs(error: NotATransfer, original: Transaction, amount: int) -> NotATransfer:
    """Return the error for `reverse` with an amount and a transaction's id, with advice on the call to use."""
    advice, _ = Adviser(original, Refund(amount)).on_call(Refund(amount))
    return NotATransfer(attrs.evolve(error.refusal, message=f"{original.tx_id} has several legs ({advice})"))
