"""The rows of the table: the plain payments, and how each option changes a payment or its accounts.

Arguments and settings have the names and the types of the Python client. interfaces.py translates them.
"""

from collections.abc import Callable, Mapping, Sequence
from datetime import date, timedelta
from typing import Any, Final
from uuid import uuid4

import attrs

from bankd import NO_FLOOR, Limit, legs
from bankd.client import Leg
from bench.harness.callers import CURRENCY
from bench.harness.workloads import OPENING

PAYERS: Final = 100
AMOUNT: Final = 100
SHARES: Final = {"shop": 78, "fees": 3, "tax": 19}  # of a checkout
CALLS: Final = ("transfer", "submit", "hold")
DAY: Final = date(2026, 11, 30)

LEFT_OUT: Final = {
    "initial_balance": "It is a transfer, and leaves no setting. Every payer has money.",
    "exist_ok": "It only decides whether the account is opened, and leaves no setting.",
}

Arguments = Mapping[str, Any]


@attrs.frozen
class Payment:
    """The arguments of one payment. Each leg has a `kind`, which names a function of `legs`, and its arguments."""

    number: int  # No other payment has it.
    legs: Sequence[Arguments]
    arguments: Arguments = attrs.field(factory=dict)
    earlier: Mapping[str, Leg] = attrs.field(factory=dict)  # what the bank must have recorded before, by id


Change = Callable[[Payment], Payment]


@attrs.frozen
class Row:
    title: str
    changes: Sequence[Change] = ()
    calls: Sequence[str] = CALLS
    only: str = ""  # Only the columns with this text in their name have the option.
    payers: Arguments = attrs.field(factory=dict)  # the settings of the accounts
    payees: Arguments = attrs.field(factory=dict)
    currency: str = ""
    has_holds: bool = False

    def payment(self, call: str, prefix: str, number: int) -> Payment:
        """Return a payment between the accounts that begin with `prefix`."""
        kind = "hold" if call == "hold" else "transfer"
        shares = SHARES if call == "submit" else {"shop": AMOUNT}
        common = {"kind": kind, "source": payer(prefix, number)}
        common |= {"currency": self.currency} if self.currency else {}
        payment = Payment(number, [common | {"target": prefix + name, "amount": part} for name, part in shares.items()])
        for change in self.changes:
            payment = change(payment)
        return payment

    def openings(self, prefix: str) -> list[Leg]:
        """Return the legs that open this row's accounts, and give each payer money."""
        cash, payees = f"{prefix}cash", [prefix + name for name in SHARES]
        payers = [payer(prefix, number) for number in range(PAYERS)]
        openings = [legs.open(cash, currency=self.currency, floor=NO_FLOOR)]
        openings += [legs.open(account, currency=self.currency) for account in payers + payees]
        openings += [legs.transfer(cash, account, OPENING, currency=self.currency) for account in payers]
        for accounts, settings in (payers, self.payers), (payees, self.payees):
            openings += [legs.update(account, **settings) for account in accounts if settings]
        if self.has_holds:
            openings += [legs.hold(account, payees[0], AMOUNT) for account in payers]
        return openings


def payer(prefix: str, number: int) -> str:
    return f"{prefix}user:{number % PAYERS}"


def _for(number: int, arguments: Arguments) -> dict[str, Any]:
    return {name: value(number) if callable(value) else value for name, value in arguments.items()}


def of_call(**arguments: Any) -> Change:
    """Add arguments to the call. A value may be a function of the payment's number."""
    return lambda payment: attrs.evolve(payment, arguments={**payment.arguments, **_for(payment.number, arguments)})


def of_legs(**arguments: Any) -> Change:
    """Add arguments to each leg. `transfer` and `hold` take those of their one leg themselves."""
    return lambda payment: attrs.evolve(payment, legs=[leg | _for(payment.number, arguments) for leg in payment.legs])


def rarely(change: Change) -> Change:
    return lambda payment: payment if payment.number % 100 else change(payment)


def as_refund(payment: Payment) -> Payment:
    """Let each leg pay back an earlier transfer."""
    originals = {f"paid-{payment.number}-{index}": leg for index, leg in enumerate(payment.legs)}
    earlier = {tx_id: legs.transfer(leg["source"], leg["target"], leg["amount"]) for tx_id, leg in originals.items()}
    refunds = [
        leg | {"source": leg["target"], "target": leg["source"], "reverses": tx_id} for tx_id, leg in originals.items()
    ]
    return attrs.evolve(payment, legs=refunds, earlier=earlier)


def as_chain(payment: Payment) -> Payment:
    """Replace the first two legs by a chain, as `legs.spend` makes it. Each of its two sources pays a part."""
    first = payment.legs[0]
    other = payer(first["source"].partition("user:")[0], payment.number + 1)
    chain = [first | {"up_to": True, "at_most": 10}, first | {"source": other, "continues": True}]
    return attrs.evolve(payment, legs=[*chain, *payment.legs[2:]])


def as_capture(**arguments: Any) -> Change:
    """Let the first leg capture an earlier hold."""

    def change(payment: Payment) -> Payment:
        (first, *others), hold_id = payment.legs, f"held-{payment.number}"
        capture = first | {"kind": "capture", "hold": hold_id} | arguments
        hold = legs.hold(first["source"], first["target"], AMOUNT)
        return attrs.evolve(payment, legs=[capture, *others], earlier={hold_id: hold})

    return change


def with_check(payment: Payment) -> Payment:
    """Replace the last leg by a check of the payer's balance."""
    check = {"kind": "check", "account": payment.legs[0]["source"], "balance_min": 0}
    return attrs.evolve(payment, legs=[*payment.legs[:-1], check])


def _order(number: int) -> str:
    return f"order-{number}"


def _memo(number: int) -> str:
    return f"Your order {number}, thank you"


def _five_labels(number: int) -> dict[str, str]:
    return {"order": str(number), "customer": str(number % PAYERS), "channel": "web", "country": "DE", "plan": "pro"}


_TEXTS: Final = of_call(tx_id=_order, memo=_memo, reference=_order)
_LABEL: Final = of_call(labels=lambda number: {"order": str(number)})
_SUBMIT: Final = ["submit"]
_LIMITS: Final = [Limit("out", period, amount=OPENING, count=OPENING) for period in ("day", "week", "month")]

PLAIN: Final = Row("no option")
ROWS: Final = (
    PLAIN,
    Row("`tx_id`, an order number", [of_call(tx_id=_order)]),
    Row("`tx_id`, random", [of_call(tx_id=lambda _: str(uuid4()))]),
    Row("`timeout_s`", [of_call(timeout_s=30.0)], only="python"),
    Row("`memo`", [of_call(memo=_memo)]),
    Row("`memo`, not ASCII", [of_call(memo=lambda number: f"Grüße, {number} €")]),
    Row("`reference`", [of_call(reference=_order)]),
    Row("`reference`, a `UUID`", [of_call(reference=lambda _: uuid4())], only="python"),
    Row("`currency`, not the default one", currency=CURRENCY),
    Row("`amount`, as text", [of_legs(amount=str(AMOUNT))], only="http"),
    Row("`labels`, one that all share", [of_call(labels={"channel": "web"})]),
    Row("`labels`, an order number", [_LABEL]),
    Row("`labels`, a `UUID`", [of_call(labels=lambda _: {"order": uuid4()})], only="python"),
    Row("`labels`, five", [of_call(labels=_five_labels)]),
    Row("`labels`, on one payment in 100", [rarely(_LABEL)], only="batch"),
    Row("`value_date`, one `date`", [of_call(value_date=DAY)]),
    Row("`value_date`, 30 days as text", [of_call(value_date=lambda number: str(DAY - timedelta(number % 30)))]),
    Row("id, memo, reference and currency", [_TEXTS], currency=CURRENCY),
    Row("id, memo, reference, currency and `labels`", [_TEXTS, _LABEL], currency=CURRENCY),
    Row("`up_to`", [of_legs(up_to=True)]),
    Row("`force`", [of_legs(force=True)]),
    Row("`to_ceiling`", [of_legs(to_ceiling=True)], ["transfer", "submit"]),
    Row("`reverses`", [as_refund], ["transfer", "submit"]),
    Row("`expires_in`, an hour", [of_legs(expires_in=timedelta(hours=1))], ["hold"]),
    Row("`expires_in`, 1,000 values", [of_legs(expires_in=lambda number: timedelta(1, number % 1000))], ["hold"]),
    Row("`expires_in`, `NEVER`", [of_legs(expires_in=legs.NEVER)], ["hold"]),
    Row("legs: `memo`", [of_legs(memo=_memo)], _SUBMIT),
    Row("legs: `reference`", [of_legs(reference=_order)], _SUBMIT),
    Row("legs: `value_date`", [of_legs(value_date=DAY)], _SUBMIT),
    Row("legs: `sweep`", [of_legs(up_to=True, sweep=True)], _SUBMIT),
    Row("legs: two with `continues` and `at_most`", [as_chain], ["submit", "hold"]),
    Row("legs: one is a `capture`", [as_capture()], _SUBMIT),
    Row("legs: one is a `capture`, not `final`", [as_capture(final=False)], _SUBMIT),
    Row(
        "legs: one is a `capture`, `beyond_hold`",
        [as_capture(beyond_hold=True, amount=2 * AMOUNT), of_call(tx_id=_order)],
        _SUBMIT,
    ),
    Row("legs: one is a `check`", [with_check], _SUBMIT),
    Row("account: `floor`, an overdraft", payers={"floor": -50_000}),
    Row("account: `floor`, none", payers={"floor": NO_FLOOR}),
    Row("account: `ceiling`", payees={"ceiling": OPENING}),
    Row("account: `state`", payers={"state": "no-credits"}, payees={"state": "no-debits"}),
    Row("account: `labels`", payers={"labels": {"plan": "pro"}}, payees={"labels": {"type": "income"}}),
    Row("account: `velocity`, one limit", payers={"velocity": [Limit("out", "day", amount=OPENING)]}),
    Row(
        "account: `velocity`, four limits",
        payers={"velocity": _LIMITS},
        payees={"velocity": [Limit("in", "day", amount=OPENING)]},
    ),
    Row("account: `spend_until`", payers={"spend_until": date(2100, 1, 1)}),
    Row("account: open holds", calls=["transfer", "submit"], has_holds=True),
)
