"""The JSON of requests and answers. An amount is a text such as "12.50", because JSON numbers become floats."""

from datetime import datetime
from decimal import Decimal
from typing import Annotated, Literal, Self

from pydantic import BaseModel, StringConstraints

from bankd.client import Account, Hold, PaymentsPage, Statement, Transaction
from bankd.money import to_minor, to_text

from .payments import DECIMALS

# Names and keys become parts of ids, so they must not contain the ":" and the "#" that separate these parts.
Name = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9_-]{1,64}$")]
Amount = Annotated[str, StringConstraints(pattern=r"^[0-9]{1,9}(\.[0-9]{1,9})?$")]
Month = Annotated[str, StringConstraints(pattern=r"^2[0-4][0-9]{2}-(0[1-9]|1[0-2])$")]
Currency = Literal["EUR", "JPY", "KWD"]


class InvalidAmount(Exception):
    """An amount is too small, or has more decimals than its currency."""


def minor(amount: Amount, currency: str, *, at_least: int = 1) -> int:
    try:
        units = to_minor(Decimal(amount), DECIMALS[currency])
    except ValueError:
        raise InvalidAmount(f"{amount} is too exact: {currency} has {DECIMALS[currency]} decimals") from None
    if units < at_least:
        raise InvalidAmount(f"the amount must be at least {text(at_least, currency)}")
    return units


def text(units: int, currency: str) -> str:
    return to_text(units, DECIMALS[currency])


class Input(BaseModel, extra="forbid"):
    """Unknown fields are refused. Otherwise a refund with a mistyped `amount` would pay back everything."""


class NewUser(Input):
    name: Name


class Freeze(Input):
    frozen: bool


class Overdraft(Input):
    limit: Amount


class Funds(Input):
    user: Name
    currency: Currency
    amount: Amount


class Purchase(Input):
    buyer: Name
    seller: Name
    currency: Currency
    price: Amount


class Part(Input):
    """Without an amount, all that is left."""

    amount: Amount | None = None


class Wallet(BaseModel):
    balance: str
    held: str
    available: str
    overdraft: str
    frozen: bool

    @classmethod
    def of(cls, account: Account) -> Self:
        return cls(
            balance=text(account.balance, account.currency),
            held=text(account.held, account.currency),
            available=text(account.available or 0, account.currency),
            overdraft=text(-account.floor, account.currency),
            frozen=account.state == "frozen",
        )


class Payment(BaseModel):
    source: str
    target: str
    amount: str


class Receipt(BaseModel):
    id: str
    currency: str
    payments: list[Payment]

    @classmethod
    def of(cls, done: Transaction) -> Self:
        currency = done.legs[0].currency
        paid = [leg for leg in done.legs if leg.kind in ("transfer", "capture")]
        payments = [Payment(source=leg.source, target=leg.target, amount=text(leg.amount, currency)) for leg in paid]
        return cls(id=done.tx_id.partition(":")[2], currency=currency, payments=payments)


class Authorisation(BaseModel):
    id: str
    state: str
    currency: str
    amount: str
    expires_at: datetime | None

    @classmethod
    def of(cls, hold: Hold) -> Self:
        key, amount = hold.tx_id.partition(":")[2], text(hold.amount, hold.currency)
        return cls(id=key, state=hold.state, currency=hold.currency, amount=amount, expires_at=hold.expires_at)


class Line(BaseModel):
    time: datetime
    id: str
    memo: str
    other_account: str
    amount: str
    balance: str


class WalletStatement(BaseModel):
    opening_balance: str
    lines: list[Line]
    closing_balance: str

    @classmethod
    def of(cls, statement: Statement) -> Self:
        currency = statement.currency
        lines = [
            Line(
                time=line.time,
                id=line.transfer.tx_id,
                memo=line.memo,
                other_account=line.other_account,
                amount=text(line.amount, currency),
                balance=text(line.balance, currency),
            )
            for line in statement.lines
            if line.transfer is not None  # The opening of the wallet has none, and moves no money.
        ]
        opening, closing = text(statement.opening_balance, currency), text(statement.closing_balance, currency)
        return cls(opening_balance=opening, lines=lines, closing_balance=closing)


class ActivityLine(BaseModel):
    time: datetime
    id: str
    memo: str
    state: str
    amount: str  # For a seller, fee and tax are already taken off.


class Activity(BaseModel):
    lines: list[ActivityLine]
    next: str

    @classmethod
    def of(cls, page: PaymentsPage, currency: str) -> Self:
        lines = [
            ActivityLine(time=one.time, id=one.tx_id, memo=one.memo, state=one.state, amount=text(one.amount, currency))
            for one in page
        ]
        return cls(lines=lines, next=page.next_page_token)


class Total(BaseModel):
    currency: str
    kind: str
    amount: str
    refunded: str
