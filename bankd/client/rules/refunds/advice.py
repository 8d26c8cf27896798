"""Advise one call in the error message of a refused refund, and show what it would do. Or say why no call is advised.

For example, an order has paid a seller and a fee account. A refund with only an amount does not say which of them pays
it back. The advice is to add `pro_rata=True`, followed by what each of the three accounts would get or pay.

People follow such advice without further thought. So each call is first planned against the recorded transaction, and
it is advised only if all of this holds:

- The caller sees every leg.
- The payer of an amount is known, and no other account gets money, unless the caller has asked for `pro_rata`.
- No account pays back more than it has *kept*: what it got in the transaction less what it paid, after earlier refunds.
  Otherwise a wallet or a clearing account that only passed the money on would pay for the refund.
- For an amount, no account that would pay or pass money on holds an earlier refund, which may be meant for the payer.

The first such call wins: the refund as it was asked for, then the same refund of fewer legs, then a single leg.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import ClassVar, Final

import attrs

from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK, Party, payers_of
from bankd.client.rules.refunds import label
from bankd.client.rules.refunds.price import paid_by
from bankd.client.rules.refunds.reversals import Plan, changes_of, plan_reversal, settled_hold
from bankd.client.rules.refunds.selection import SEE_GUIDE, Part, Refund, needs_pro_rata, select
from bankd.client.rules.rows import has_all_legs, hidden_waterfall_note
from bankd.client.rules.totals import is_charge
from bankd.client.spending.sources import Prefix
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.validation import refuse
from bankd.errors import BankError, InvalidArgument, InvalidReversal, NotATransfer
from bankd.types import BALANCE_MAX

NAMED_MAX: Final = 10  # accounts in one sentence


@attrs.frozen
class Adviser:
    """Advises on a refund of the transaction `original`. `given` has the arguments that the caller passed.

    `reservation` is the one that `original` has settled, if the order of its sources can matter (reversals.py).

    The advice names calls of the Python client. bankctl and the web API override what is under "The wording".
    """

    original: Transaction
    given: Refund
    reservation: Transaction | None = None

    # The wording

    preview: ClassVar[str] = "plan_refund"
    reminder: ClassVar[str] = "; keep your tx_id and other arguments; only plan_refund pays nothing"

    def call(self, refund: Refund) -> str:
        arguments = "".join(f", {name}={value!r}" for name, value in refund.given().items())
        return f"call reverse_transaction({self.original.tx_id!r}{arguments})"

    def call_for_leg(self, leg: Transfer, amount: int, labels: Mapping[str, str]) -> str:
        call = f"call reverse({leg.tx_id!r}, {amount}"
        return f"{call}, labels={labels}), and merge your own labels into these" if labels else f"{call})"

    def name_payer(self, refund: Refund) -> str:
        others = "".join(f", beside {name}={value!r}" for name, value in refund.party._asdict().items() if value)
        return f"name it as payer{others}"

    def money(self, amount: int, unit: Transfer) -> str:
        return f"{amount} minor units{f' of {unit.currency}' if unit.currency else ''}"

    # The advice

    def advice(self, wanted: Refund) -> str:
        """Return the call that makes the refund `wanted`, with its effect, or the reason why no call is advised."""
        if not has_all_legs(self.original):
            return self.no_call("a leg that this caller cannot see may have passed the money on")
        if wanted.amount is not None and wanted.amount < 1:
            return self.no_call("the amount of a refund must be 1 or more minor units")
        try:
            if wanted.payer is not None:
                return self._advice_for_payer(wanted)
            return self._advice_without_payer(wanted)
        except InvalidReversal as error:
            left = self.money(error.left, self.unit(wanted))
            return self.no_call(f"only {left} can still be refunded" if error.left else str(error))
        except BankError as error:
            # SEVERAL_CURRENCIES advises `currency`, which needs `pro_rata`. That call would pay without a preview.
            is_about_currency = error.reason == "SEVERAL_CURRENCIES"
            return self.no_call("the payer paid in several currencies" if is_about_currency else str(error))

    def no_call(self, why: str) -> str:
        return f"no call is advised: {why}; check a refund with {self.preview} first, and {SEE_GUIDE}"

    def unit(self, refund: Refund) -> Transfer:
        """Return a leg in the currency of the refund's amount. Prefer a leg that the payer has paid."""
        charges = [leg for leg in self._charges if refund.currency in (None, leg.currency)]
        return (paid_by(refund.payers_in(self.original), charges) or charges or self.original.legs)[0]

    def _advice_without_payer(self, wanted: Refund) -> str:
        """Advise on all that is left of a part, or else find the payer. Raises the error that any amount would get."""
        all_that_is_left = self._plan(attrs.evolve(wanted, amount=None, pro_rata=False))
        if wanted.amount is None and not wanted.pro_rata:
            return self._advice_for_line(wanted, all_that_is_left)
        # "ann pays shop, shop pays fees" has the same legs as "card pays ann, ann pays shop". So only a sole source is
        # sure to be the payer.
        sources = {leg.source for leg in select(self.original, wanted).paid if is_charge(leg)}
        if not sources:
            return self.no_call("a refund cannot be reversed")
        if len(sources) > 1:
            return self.no_call(f"only you know which account gets the amount, so {self.name_payer(wanted)}")
        return self._advice_for_payer(attrs.evolve(wanted, payer=tuple(sources)))

    def _advice_for_line(self, wanted: Refund, plan: Plan) -> str:
        """Advise on refunding all that is left of a party's legs. The line names the legs, so no payer is needed."""
        danger = self._overdrawn(plan)
        return self.no_call(danger) if danger else self._offer(self.call(wanted), plan)

    def _advice_for_payer(self, wanted: Refund) -> str:
        """Advise on a refund that names its payer. Raises the error that the refund would get."""
        try:
            refund = self._completed(wanted)
            plan = self._plan(refund)
        except InvalidArgument as error:
            if error.reason != "PRICE_UNCLEAR":
                raise
            advice = self._first_safe(self._narrowed(attrs.evolve(wanted, pro_rata=True)))
            return advice or self.no_call("only you know whether the money that the payer got belongs to the price")
        advice = self._first_safe([refund, *self._narrowed(refund)]) or self._single_leg(refund)
        return advice or self.no_call(self._danger(refund, plan))

    def _first_safe(self, refunds: Sequence[Refund]) -> str:
        """Offer the first of these refunds that works and has no danger, or return ""."""
        for incomplete in refunds:
            with suppress(BankError):
                refund = self._completed(incomplete)
                plan = self._plan(refund)
                if not self._danger(refund, plan):
                    return self._offer(self.call(refund), plan)
        return ""

    def _narrowed(self, refund: Refund) -> list[Refund]:
        """Return the refund of only the legs of the payer's sole payee, and that of only the payer's own legs.

        Both cover the whole price. The legs of one payee among several would not, and choosing one would be a guess.
        """
        if refund.party != WHOLE_BANK:  # Another account than the caller's would select another seller's part.
            return []
        payers = refund.payers_in(self.original)
        payees = {leg.target for leg in paid_by(payers, self._charges)}
        narrowed = [attrs.evolve(refund, account=min(names)) for names in (payees, payers) if len(names) == 1]
        if isinstance(refund.payer, Prefix):
            narrowed.append(attrs.evolve(refund, prefix=refund.payer.prefix))
        return narrowed

    def _single_leg(self, refund: Refund) -> str:
        """Offer to reverse the amount of the payer's only leg, or return "" if that is impossible or has a danger."""
        assert refund.amount is not None, "the refund is completed"
        part = select(self.original, refund)
        legs = [leg for leg in paid_by(part.payers, part.paid) if leg.reversed < leg.amount]
        if len(legs) != 1 or refund.amount > legs[0].amount - legs[0].reversed:
            return ""
        plan = [(legs[0], refund.amount)]
        # The account of an exchange seems to keep what it has passed on in the other currency.
        may_be_exchange = len({leg.currency for leg in self._charges}) > 1
        if may_be_exchange or self._danger(refund, plan):
            return ""
        # Some reversals need a label to count as a refund to the payer, and not as a waived fee (label.py).
        labels = {label.LABEL: label.TO_PAYER} if label.is_wanted(part, plan, recorded=None) else {}
        return self._offer(self.call_for_leg(legs[0], refund.amount, labels), plan)

    def _danger(self, refund: Refund, plan: Plan) -> str:
        """Return why the plan of a refund may move the wrong account's money, or "" if it is safe to advise."""
        changes, payers = changes_of(plan), refund.payers_in(self.original)
        # An earlier refund that has stopped at a clearing account is still owed to the payer, and the sellers must not
        # pay it again. One that has reached a wallet, or a waived fee, has the same legs, but is meant to stay.
        got_back = changes_of([(leg, leg.reversed) for leg in self._charges])
        if holders := sorted(name for name in changes.keys() - payers if got_back[name] > 0 >= changes[name]):
            return f"only you know whether an earlier refund should stay with {_listed(holders)}, or go on to the payer"
        others = sorted(name for name, change in changes.items() if change > 0 and name not in payers)
        if others and not self.given.pro_rata:
            return (
                f"a pro rata refund would also pay {_listed(others)}, which is right for a voucher, for points or for "
                "an exchange, but not for another buyer"
            )
        return self._overdrawn(plan)

    def _overdrawn(self, plan: Plan) -> str:
        """Return a sentence on the accounts that would pay back more than they have kept, or "" if there is none."""
        # To reverse all that is left would take from each account exactly what it has kept.
        undone = changes_of([(leg, leg.amount - leg.reversed) for leg in self._charges])
        overdrawn = sorted(name for name, change in changes_of(plan).items() if change < min(undone[name], 0))
        return f"{_listed(overdrawn)} would pay back money that was passed on" if overdrawn else ""

    def _offer(self, call: str, plan: Plan) -> str:
        """Return a call and its effect. The largest amounts come first, because a long list is cut off."""
        units = {name: leg for leg, _ in plan for name in (leg.source, leg.target)}
        changes = sorted(changes_of(plan).items(), key=lambda item: (-abs(item[1]), item[1] < 0, item[0]))
        effects = [
            f"{name} would {'get' if change > 0 else 'pay'} {self.money(abs(change), units[name])}"
            for name, change in changes
            if change
        ]
        return f"{call}; then {_listed(effects or ['no balance would change'])}{self.reminder}"

    # What would work

    @property
    def _charges(self) -> list[Transfer]:
        return [*filter(is_charge, self.original.legs)]

    def _plan(self, refund: Refund) -> Plan:
        part = select(self.original, refund)
        return plan_reversal(part, refund, None, self.reservation if settled_hold(part) else None)

    def _completed(self, wanted: Refund) -> Refund:
        """Add `pro_rata` if the legs need it, and the largest possible amount if there is none."""
        if needs_pro_rata(select(self.original, wanted), wanted):
            wanted = attrs.evolve(wanted, pro_rata=True)
        if wanted.amount is not None:
            return wanted
        try:  # Ask for too much, because the refusal says how much is left.
            self._plan(attrs.evolve(wanted, amount=BALANCE_MAX))
        except InvalidReversal as error:
            if not error.left:
                raise
            return attrs.evolve(wanted, amount=error.left)
        return attrs.evolve(wanted, amount=BALANCE_MAX)

    def arguments_that_work(self, wanted: Refund) -> dict[str, str]:
        """Return the metadata of an error: the arguments except `payer` with which `wanted` is not refused, if any.

        Programs read these. Unlike the advice, they may describe a refund that also pays other payers.
        """
        with suppress(BankError):
            refund = wanted if wanted.amount is None else self._completed(wanted)
            if self._works(refund):
                arguments = attrs.evolve(refund, payer=None).given()
                return {name: "true" if value is True else str(value) for name, value in arguments.items()}
        return {}

    def _works(self, refund: Refund) -> bool:
        """Whether the ledger could accept a refund. An amount without a payer need only be left of the payment."""
        if refund.amount is not None and refund.amount < 1:
            return False
        charges = [leg for leg in select(self.original, refund).paid if is_charge(leg) and leg.reversed < leg.amount]
        if refund.amount is None or refund.payer is not None or not payers_of(charges):
            return not any(leg.reverses for leg, _ in self._plan(refund))
        changes = changes_of([(leg, leg.amount - leg.reversed) for leg in charges])
        has_several_currencies = len({leg.currency for leg in charges}) > 1
        return has_several_currencies or refund.amount <= sum(gain for gain in changes.values() if gain > 0)


def _listed(items: Sequence[str]) -> str:
    if len(items) > NAMED_MAX + 1:
        items = [*items[:NAMED_MAX], f"{len(items) - NAMED_MAX} more accounts"]
    *first, last = items
    return f"{', '.join(first)} and {last}" if first else last


def select_or_advise(adviser: Adviser) -> Part:
    """Return the legs that a refund is about. Raises the errors of `select`, with advice."""
    try:
        return select(adviser.original, adviser.given)
    except BankError as error:
        if error.reason == "PART_NOT_SEPARABLE":
            advice = adviser.no_call("only you know which accounts should bear this refund")
        elif error.reason in ("PRICE_UNCLEAR", "PERMISSION_DENIED"):
            advice = adviser.advice(adviser.given)
        else:
            raise
        raise type(error)(attrs.evolve(error.refusal, message=f"{error.refusal.message} ({advice})")) from None


def several_targets(part: Part, adviser: Adviser) -> InvalidArgument:
    """Return the error for an amount that does not say which legs pay it back."""
    message = f"{part.name} pays several accounts, so an amount alone does not say which one pays back"
    note = hidden_waterfall_note(Part(part.original, part.party).paid)
    message += f" ({adviser.advice(adviser.given)}{note})"
    return InvalidArgument(refuse("SEVERAL_TARGETS", message, **adviser.arguments_that_work(adviser.given)))


def part_of_payment(adviser: Adviser, party: Party) -> InvalidArgument:
    """Return the error for a refund of a `Payment` that shows only `party`'s part of its transaction.

    For example, a seller's list of payments has a line for its share of a split order. That line has the id of the
    whole order, so a refund by that id would reverse the legs of the other sellers, too.
    """
    of_line = attrs.evolve(adviser.given, account=party.account or None, prefix=None if party.account else party.prefix)
    tx_id = adviser.original.tx_id
    message = (
        f"the line of {party.name} is only a part of {tx_id}, whose id alone means the whole payment, "
        f"so nothing was sent ({adviser.advice(of_line)})"
    )
    return InvalidArgument(refuse("PART_OF_PAYMENT", message, reverses=tx_id, **adviser.arguments_that_work(of_line)))


def several_legs(error: NotATransfer, original: Transaction, amount: int) -> NotATransfer:
    """Return the error for `reverse` with an amount and a transaction's id, with advice on the call to use."""
    advice = Adviser(original, Refund(amount)).advice(Refund(amount))
    message = f"{original.tx_id} has several legs, so a refund of an amount needs reverse_transaction ({advice})"
    return NotATransfer(attrs.evolve(error.refusal, message=message))
