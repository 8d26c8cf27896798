"""Check the arguments of a refund, and select the legs that they name. This module does no I/O.

`Refund` has the arguments of `reverse_transaction`. `select` applies them to the original, and returns a `Part`.
reversals.py then works out the amount of each leg. For example, if a cart has paid two sellers, `account="seller1"`
selects only the legs from or to the first.

A party *stands for* the whole payment if it takes part in every leg that moved money, or if it includes all accounts
that paid more than they got. A payer's incomes, such as a top-up, are not part of its price, and are not reversed
(price.py).
"""

from collections.abc import Sequence
from typing import Final, Self, TypeAlias

import attrs

from bankd.client.results import Transfer
from bankd.client.rules.party import WHOLE_BANK, Party, payers_of
from bankd.client.rules.refunds.price import doubt_about, incomes_of, paid_by
from bankd.client.rules.rows import has_all_legs, is_one_waterfall
from bankd.client.rules.totals import has_moved, is_charge
from bankd.client.spending.sources import Prefix
from bankd.client.toolkit.argument_types import TextLike
from bankd.client.toolkit.arguments import flag, money, text
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.validation import refuse, validate_account_id, validate_amount
from bankd.errors import Code, InvalidArgument, NotAllowed, Refusal
from bankd.types import LEGS_MAX

SEE_GUIDE: Final = 'see "Refund a payment" in docs/guide/transactions.md'

PayerLike: TypeAlias = TextLike | Sequence[TextLike] | Prefix


@attrs.frozen
class Refund:
    """The arguments of `reverse_transaction` that say how much it pays back."""

    amount: int | None = None  # what the payers get back, in minor units; None means all that is left
    pro_rata: bool = False  # Every leg returns the same fraction.
    currency: str | None = None  # of `amount`, with `pro_rata`
    account: str | None = None  # selects only the legs from or to this account
    prefix: str | None = None  # the same for all accounts with this prefix
    payer: tuple[str, ...] | Prefix | None = None  # who gets `amount`; None means all who paid more than they got

    @classmethod
    def of(
        cls, amount: object, pro_rata: object, currency: object, account: object, prefix: object, payer: object
    ) -> Self:
        """Validate the arguments. Raises TypeError, ValueError or InvalidArgument.

        The caller must check `lacks_amount` itself, because the advice in that error needs a read of the payment.
        """
        refund = cls(
            None if amount is None else money("amount", amount),
            flag("pro_rata", pro_rata),
            None if currency is None else text("currency", currency),
            None if account is None else _account("account", account),
            None if prefix is None else _account("prefix", prefix),
            None if payer is None else _payer(payer),
        )
        if refund.amount is not None and (refusal := validate_amount(refund.amount)):
            raise InvalidArgument(refusal)
        if currency is not None and not refund.pro_rata:
            raise ValueError("currency is that of an amount with pro_rata, so give both or leave it out")
        if account is not None and prefix is not None:
            raise ValueError("give account or prefix, but not both")
        return refund

    @property
    def lacks_amount(self) -> bool:
        return self.amount is None and (self.pro_rata or self.payer is not None)

    def missing_amount(self, advice: str = "") -> ValueError:
        advice = advice or "give the minor units that the payer gets back"
        return ValueError(f"{'pro_rata' if self.pro_rata else 'payer'} needs an amount ({advice})")

    @property
    def party(self) -> Party:
        return Party(self.account or "", self.prefix or "")

    @property
    def has_only_amount(self) -> bool:
        """Whether `pro_rata`, `account` and `prefix` are all left out. The refund may still name a `payer`."""
        return not self.pro_rata and self.party == WHOLE_BANK

    def given(self) -> dict[str, object]:
        """Return the arguments that differ from their defaults."""
        return attrs.asdict(self, recurse=False, filter=lambda field, value: value is not field.default)

    def payers_in(self, original: Transaction) -> frozenset[str]:
        """Return the accounts that `payer` names. A prefix names those of this transaction."""
        if not isinstance(self.payer, Prefix):
            return frozenset(self.payer or ())
        accounts = {account for leg in original.legs for account in (leg.source, leg.target)}
        return frozenset(account for account in accounts if account.startswith(self.payer.prefix))


def _payer(payer: object) -> tuple[str, ...] | Prefix:
    if isinstance(payer, Prefix):
        return Prefix(_account("payer", payer.prefix))
    names = payer if isinstance(payer, Sequence) and not isinstance(payer, str | bytes) else [payer]
    if not 1 <= len(names) <= LEGS_MAX:
        raise ValueError(f"payer must name 1 to {LEGS_MAX} accounts, not {len(names)}")
    return tuple(sorted({_account("payer", name) for name in names}))


def _account(name: str, value: object) -> str:
    checked = text(name, value)
    if not checked:  # An unset variable must not refund the whole payment.
        raise ValueError(f"{name} is empty: give a value, or leave it out")
    if refusal := validate_account_id(checked, system_allowed=True):
        raise InvalidArgument(refusal)
    return checked


@attrs.frozen
class Part:
    """The legs of a transaction that a refund may pay back. `party` is the whole bank if these are all legs."""

    original: Transaction
    party: Party = WHOLE_BANK
    named_payers: frozenset[str] | None = None  # the accounts that `Refund.payer` names; None without a `payer`
    staying: frozenset[str] = frozenset()  # ids of legs outside the payer's price, which are not reversed

    @property
    def name(self) -> str:
        """A description of this part for error messages."""
        whole = f"transaction {self.original.tx_id}"
        return whole if self.party == WHOLE_BANK else f"the part of {self.party.name} in {whole}"

    @property
    def legs(self) -> list[Transfer]:
        return [leg for leg in self.party.legs_of(self.original.legs) if leg.tx_id not in self.staying]

    @property
    def paid(self) -> list[Transfer]:
        """The legs that moved money, last first."""
        return [leg for leg in reversed(self.legs) if has_moved(leg)]

    @property
    def has_order(self) -> bool:
        """Whether an amount alone says which legs pay back: they have one target, or they are one waterfall."""
        has_one_target = len({leg.target for leg in self.paid}) <= 1  # An account has one currency.
        return has_one_target or is_one_waterfall(self.original.legs) or is_one_waterfall(self.legs)

    @property
    def payers(self) -> frozenset[str]:
        """The accounts that get the amount together."""
        return frozenset(payers_of(self.paid)) if self.named_payers is None else self.named_payers

    @property
    def currencies(self) -> list[str]:
        """The distinct currencies of the legs that moved money. With a named payer, only those that it paid in."""
        paid = self.paid if self.named_payers is None else paid_by(self.named_payers, self.paid)
        return [*dict.fromkeys(leg.currency for leg in reversed(paid))]

    def currency(self, given: str | None) -> str:
        """Return the currency of an amount with `pro_rata`. Raises InvalidArgument."""
        codes = self.currencies
        choices = " or ".join(map(repr, codes))
        if given is None and len(codes) > 1:
            message = f"{self.name} has several currencies, so nothing was sent (give the amount's currency: {choices})"
            raise InvalidArgument(refuse("SEVERAL_CURRENCIES", message))
        if given is not None and given not in codes:
            who = self.name if self.named_payers is None else f"the payer of {self.name}"
            message = f"{who} paid nothing in {given[:16]!r}, so nothing was sent (its currency is {choices})"
            raise InvalidArgument(refuse("CURRENCY_NOT_PAID", message))
        return codes[0] if given is None else given


def select(original: Transaction, refund: Refund) -> Part:
    """Return the legs that a refund is about.

    These are the legs of the party that `account` or `prefix` names. They are all legs if the refund names no
    party, or one that stands for the whole payment. With a `payer`, two kinds of legs are left out as `staying`: the
    payer's incomes, and refunds of earlier payments.

    Raises:
      NotAllowed: the caller does not see all legs, and the refund needs them.
      InvalidArgument: the part cannot be paid back without the other legs, or the payer's price is unknown.
    """
    if not has_all_legs(original) and (refund.amount is None or not refund.has_only_amount):
        message = f"this caller does not see all legs of {original.tx_id}, so it may give only an amount and its payer"
        raise NotAllowed(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", message))
    if refund.payer is None:
        return _part_of(Part(original), refund.party)
    payers = refund.payers_in(original)
    incomes = incomes_of(payers, [*filter(is_charge, original.legs)])
    refunds = [leg for leg in original.legs if leg.reverses]  # They belong to earlier payments.
    staying = frozenset(leg.tx_id for leg in (*incomes, *refunds))
    part = _part_of(Part(original, WHOLE_BANK, payers, staying), refund.party)
    if any(map(has_moved, original.legs)) and not paid_by(payers, part.paid):
        raise _not_a_payer(part, refund.payer)
    # Without `pro_rata` only the payer's own legs go back, so no income can change their amounts.
    if refund.pro_rata and (doubt := doubt_about(payers, incomes, part.paid[::-1])):
        message = f"the price in {part.name} is unclear, because {doubt}: nothing was sent"
        raise InvalidArgument(refuse("PRICE_UNCLEAR", message, reverses=original.tx_id))
    return part


def needs_pro_rata(part: Part, refund: Refund) -> bool:
    """Whether an amount alone leaves open which legs pay it back (see `Part.has_order`).

    An amount alone is enough only if the part has an order both as it is, and with its `staying` legs put back.
    """
    stands_for_all = refund.party.stands_for(part.original.legs)
    if not part.has_order:
        return True
    with_staying_legs = Part(part.original, WHOLE_BANK if stands_for_all else refund.party)
    return not with_staying_legs.has_order


def _part_of(whole: Part, party: Party) -> Part:
    """Narrow `whole` to the legs of a party, unless the party stands for the whole payment.

    Raises InvalidArgument if the party's legs cannot be refunded alone.
    """
    if party.stands_for(whole.legs):
        return whole
    part = attrs.evolve(whole, party=party)
    if obstacle := _why_inseparable(part.paid, whole.paid):
        message = f"{part.name} cannot be refunded alone, because {obstacle}: nothing was sent"
        raise InvalidArgument(refuse("PART_NOT_SEPARABLE", message, reverses=whole.original.tx_id))
    return part


def _not_a_payer(part: Part, payer: tuple[str, ...] | Prefix) -> InvalidArgument:
    if isinstance(payer, Prefix):
        who = f"the accounts that begin with {payer.prefix!r}"
    else:
        who = payer[0] if len(payer) == 1 else f"the {len(payer)} accounts of the payer"
    seen = "" if has_all_legs(part.original) else " that this caller can see"
    message = f"{who} paid nothing{seen} in {part.name}, so nothing was sent"
    return InvalidArgument(refuse("NOT_A_PAYER", message, reverses=part.original.tx_id))


def _why_inseparable(own: Sequence[Transfer], paid: Sequence[Transfer]) -> str:
    """Return why reversing only `own`, a subset of `paid`, could leave money in the wrong account, or else "".

    There are three such cases: the payment has several currencies, the refund would go to an account that is not a
    payer of the whole payment, or a payee of `own` has passed money on in a leg that would not be reversed.
    """
    if own and len({leg.currency for leg in paid}) > 1:  # It might be one side of an exchange.
        return "the payment has several currencies"
    own_payers = payers_of(own)
    if gainers := own_payers - payers_of(paid):
        return f"the money would go to {min(gainers)}, which is not a payer"
    # The payees are the targets in `own`, except for those that pay more there than they get. If Ann pays a seller 100
    # and gets 5 as a cashback, only the seller is a payee. But if `own` is just a voucher that tops Ann up, she is one.
    payees = {leg.target for leg in own} - own_payers
    own_ids = {leg.tx_id for leg in own}
    for leg in paid:
        if leg.source in payees and leg.tx_id not in own_ids:
            return f"{leg.source} passed money on to {leg.target}"
    return ""
