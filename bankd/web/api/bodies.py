"""Define the request bodies of the operations.

The fields have the names of the Python client's arguments. Only their types are checked here: the client and the nodes
have the rules. A field may be absent, but never null: an absent amount often means "all that is left", and an
accidental null must not.

Classes with a leading underscore are groups of shared fields. Class docstrings and the texts in `about` are published
in the OpenAPI document.
"""

from datetime import date, timedelta
from typing import Annotated, Any, Literal, Required, TypedDict

from pydantic import BeforeValidator, ConfigDict, Discriminator, Field, Tag, with_config

from bankd.client.legs import NEVER, Never
from bankd.client.toolkit.arguments import moment
from bankd.types import (
    EXPIRES_IN_MS_MAX,
    LEGS_MAX,
    NO_CEILING,
    NO_FLOOR,
    SPEND_UNTIL_MIN,
    VELOCITY_LIMITS_MAX,
    AccountState,
)
from bankd.web.api.fields import DIGITS, TIME, Id, about, number, parse_amount, parse_time, parse_whole, parsed_by


def _parse_spend_until(value: object) -> date | int | Never:
    """Parse the value of `spend_until`."""
    if value == "none":
        return NEVER
    if not (isinstance(value, str) and TIME.fullmatch(value)):
        raise ValueError('must be a day such as "2027-02-01", a time such as "2027-02-01T09:00:00Z", or "none"')
    end = parse_time(value)
    # The client checks this, too, but its error message asks for nanoseconds, which this field does not take.
    end_ns = moment("the time", end)
    if end_ns < SPEND_UNTIL_MIN:
        raise ValueError('must be from 1971 on (to end it at once, give today; for no end, give "none")')
    return end


def _parse_lifetime(value: object) -> timedelta:
    lifetime_ms = parse_whole(value)
    if not 0 < lifetime_ms <= EXPIRES_IN_MS_MAX:
        raise ValueError(f"must be 1 to {EXPIRES_IN_MS_MAX}")
    return timedelta(milliseconds=lifetime_ms)


def _integer(description: str, none: int | None = None) -> Any:
    """Return the annotations of an integer field. If `none` is given, the text "none" stands for that number."""
    if none is None:
        return number(parse_amount, description)
    return number(lambda value: none if value == "none" else parse_amount(value), description, f"{DIGITS}|^none$")


def _items(least: int, most: int, description: str) -> Any:
    """Return the annotations that every list in a body needs.

    Each validation error takes about a kilobyte of memory, and a body of 1 MiB could cause 700,000 errors. So the
    length is checked first, and the validation ends at the first wrong item.
    """

    def check_length(value: object) -> object:
        if isinstance(value, list) and len(value) > most:
            raise ValueError(f"must have at most {most} items, not {len(value)}")
        return value

    field = Field(min_length=least, max_length=most, fail_fast=True, description=description)
    return field, BeforeValidator(check_length)


def _check_total_legs(transactions: object) -> object:
    """Limit the legs of a whole dry run. This runs before pydantic's validation, so the input may have any shape."""
    if isinstance(transactions, list):
        lists = [one.get("legs") for one in transactions if isinstance(one, dict)]
        count = sum(len(legs) for legs in lists if isinstance(legs, list))
        if count > LEGS_MAX:
            raise ValueError(f"must have at most {LEGS_MAX} legs in all, not {count}")
    return transactions


Amount = Annotated[int, *_integer("Minor units, as an integer or as a text of digits.")]
Rest = Annotated[int, *_integer("Minor units. Without it, all that is left.")]
Currency = Annotated[str, about("The code of the accounts' currency. Without it, the default currency.")]
Day = Annotated[str, about("A day, such as 2026-11-30.", format="date")]
Labels = Annotated[dict[str, str], about("At most 16 pairs, with 512 bytes in all.")]
UpTo = Annotated[bool, about("Take what the source has available, at most the amount.")]
Continues = Annotated[
    bool,
    about(
        "Ask only for what the leg before left open. That leg needs the same amount, and either `up_to` and the same "
        "target, or `to_ceiling` and the same source."
    ),
]
ToCeiling = Annotated[bool, about("Move at most what the target can take below its ceiling.")]
Cap = Annotated[int, *_integer("The most minor units that this part may move. The rest goes on to the next part.")]
SpendUntil = Annotated[
    date | int | Never,
    *parsed_by(
        _parse_spend_until,
        'From then on its money cannot be spent: a time in RFC 3339, a day (its start in UTC), or "none".',
        type="string",
    ),
]
Force = Annotated[bool, about("Skip the floor, the ceiling, a freeze and velocity limits. Only a manager may.")]


@with_config(ConfigDict(extra="forbid", strict=True))
class _Body(TypedDict):
    pass


class _Notes(_Body, total=False):
    memo: Annotated[str, about("At most 256 bytes.")]
    reference: Annotated[str, about("Your own number, such as that of an order. At most 128 bytes.")]
    value_date: Day


class _Payment(_Notes, total=False):
    source: Required[Id]
    target: Required[Id]
    amount: Required[Amount]
    currency: Currency
    up_to: UpTo
    force: Force


class NewTransfer(_Payment, total=False):
    to_ceiling: ToCeiling
    labels: Labels


class _Lifetime(_Body, total=False):
    expires_in_ms: Annotated[timedelta, *number(_parse_lifetime, "By default 7 days.")]
    never_expires: bool


class NewHold(_Payment, _Lifetime, total=False):
    labels: Labels


class AtMost(_Body):
    """An account with a cap on what it gives or takes."""

    account: Id
    at_most: Cap


# A source of a spend or a target of a waterfall: an account id, or an account with a cap.
IdOrCapped = Annotated[
    Annotated[Id, Tag("id")] | Annotated[AtMost, Tag("capped")],
    Discriminator(lambda account: "capped" if isinstance(account, dict) else "id"),
]


class NewWaterfall(_Notes, total=False):
    source: Required[Id]
    targets: Required[Annotated[list[IdOrCapped], *_items(1, LEGS_MAX, "The accounts that are paid, in this order.")]]
    amount: Required[Amount]
    up_to: Annotated[bool, about("Move as much of the amount as the source has and the targets take.")]
    currency: Currency
    labels: Labels


class NewSpend(_Notes, total=False):
    sources: Annotated[list[IdOrCapped], *_items(1, LEGS_MAX, "The accounts that pay, in this order.")]
    prefix: Annotated[
        str,
        Field(
            min_length=1,
            description="In place of `sources`, all accounts whose ids begin with this text. It ends with a separator, "
            "because `credit:ann` would select `credit:anna`. The account whose `spend_until` comes first pays first.",
        ),
    ]
    target: Required[Id]
    amount: Required[Amount]
    currency: Currency
    labels: Labels


class NewReservation(NewSpend, _Lifetime):
    pass


class NewSettlement(_Notes, total=False):
    reservation: Required[Annotated[str, Field(min_length=1, description="The key of the reservation.")]]
    amount: Required[Annotated[int, *_integer("Minor units to charge. 0 releases all.")]]
    beyond_hold: Annotated[
        bool,
        about(
            "Take what the holds lack from the sources, even after an expiry. With `force`, the last one may owe it."
        ),
    ]
    force: Force
    labels: Labels


class _Extension(_Notes, total=False):
    hold: Required[Id]
    amount: Annotated[int, *_integer("Minor units to add.")]
    expires_in_ms: Annotated[timedelta, *number(_parse_lifetime, "How long the hold lasts at least, from now on.")]
    never_expires: bool


class NewExtension(_Extension, total=False):
    labels: Labels


class _OfHold(_Notes, total=False):
    hold: Required[Id]
    amount: Rest


class NewRelease(_OfHold, total=False):
    labels: Labels


class _Capture(_OfHold, total=False):
    final: Annotated[bool, about("With false, the hold keeps what is left. By default that is released.")]
    beyond_hold: Annotated[
        bool,
        about("Pay the amount even if the hold has less, or is not open. The rest passes the rules of a transfer."),
    ]
    force: Force


class NewCapture(_Capture, total=False):
    labels: Labels


class PayerPrefix(_Body):
    """All accounts whose ids begin with a text. End it with a separator, because `ann` also selects `anna`."""

    prefix: Annotated[str, about("The beginning of the ids.", minLength=1, maxLength=128)]


Payer = Annotated[
    Annotated[Id, Tag("id")]
    | Annotated[list[Id], *_items(1, LEGS_MAX, "Accounts that get the amount together."), Tag("list")]
    | Annotated[PayerPrefix, Tag("by_prefix")],
    Discriminator(lambda payer: {dict: "by_prefix", list: "list"}.get(type(payer), "id")),
    about("With `amount`: who gets exactly the amount. Required if several accounts sent money."),
]
LegAmounts = Annotated[
    dict[str, Amount],
    about("Exactly what to pay back of each leg, by its id.", minProperties=1, maxProperties=LEGS_MAX),
]
RefundedLegs = Annotated[
    Annotated[list[str], *_items(1, LEGS_MAX, "The ids of legs that count as the whole payment."), Tag("list")]
    | Annotated[LegAmounts, Tag("amounts")],
    Discriminator(lambda legs: "amounts" if isinstance(legs, dict) else "list"),
    about(
        "The legs to pay back. With amounts, leave out `amount`, `payer`, `pro_rata`, `account` and `prefix`.",
        examples=[{"order-7#1": "500", "order-7#2": "95"}, ["order-7#3", "order-7#4"]],
    ),
]


class NewReversal(_Notes, total=False):
    original: Required[
        Annotated[
            str,
            about("The id of a transfer, a capture, a leg or a transaction. Alone, it means all of it.", minLength=1),
        ]
    ]
    amount: Rest
    payer: Payer
    pro_rata: Annotated[bool, about("With `amount`: each account that the payer paid returns its share.")]
    legs: RefundedLegs
    account: Annotated[str, about("Pay back only this seller's or payer's part.", minLength=1, maxLength=128)]
    prefix: Annotated[str, about("The same for all accounts whose ids begin with this.", minLength=1, maxLength=128)]
    force: Force
    labels: Labels


class NewRefundPlan(NewReversal, total=False):
    tx_id: Annotated[str, about("The key that the reversal would have. By default a new one.", minLength=1)]


class NewLimit(_Body, total=False):
    direction: Required[Literal["out", "in"]]
    period: Required[Literal["day", "week", "month"]]
    amount: Amount
    count: Annotated[int, *_integer("The number of payments.")]
    utc_offset_minutes: Annotated[int, *_integer("How far ahead of UTC the period begins.")]


class _Settings(_Body, total=False):
    floor: Annotated[int, *_integer('The lowest balance, by default 0. An external account has "none".', NO_FLOOR)]
    ceiling: Annotated[int, *_integer('The highest balance, by default "none".', NO_CEILING)]
    state: Annotated[AccountState, Field(strict=False)]
    velocity: Annotated[
        list[NewLimit], *_items(0, VELOCITY_LIMITS_MAX, "At most 4 limits. They replace all earlier ones.")
    ]
    spend_until: SpendUntil


class _Opening(_Settings, total=False):
    account: Required[Id]
    currency: Currency
    labels: Labels


class NewAccount(_Opening, total=False):
    initial_balance: Annotated[int, *_integer("Minor units. Only without a currency and settings.")]


class AccountUpdate(_Settings, total=False):
    labels: Annotated[dict[str, str | None], about("Labels that are not named stay. null removes one.")]


# Legs


class TransferLeg(_Payment, total=False):
    kind: Literal["transfer"]
    sweep: Annotated[bool, about("With up_to, take only the balance above 0.")]
    reverses: Id
    continues: Continues
    to_ceiling: ToCeiling
    at_most: Cap


class HoldLeg(_Payment, _Lifetime, total=False):
    kind: Required[Literal["hold"]]
    continues: Continues
    at_most: Cap


class _HoldAccounts(_Body, total=False):
    source: Required[Id]
    target: Required[Id]
    currency: Currency


class ExtendLeg(_Extension, _HoldAccounts):
    kind: Literal["extend"]


class CaptureLeg(_Capture, _HoldAccounts):
    kind: Literal["capture"]


class ReleaseLeg(_OfHold, _HoldAccounts):
    kind: Literal["release"]


class OpenLeg(_Opening, _Notes, total=False):
    kind: Required[Literal["open"]]
    exist_ok: Annotated[bool, about("If the account exists with this currency, succeed and change nothing.")]


class UpdateLeg(AccountUpdate, _Notes):
    kind: Literal["update"]
    account: Id


class CheckLeg(_Notes, total=False):
    kind: Required[Literal["check"]]
    account: Required[Id]
    balance_min: Amount
    balance_max: Amount
    available_min: Amount
    available_max: Amount


class CurrencyLeg(_Notes, total=False):
    kind: Required[Literal["currency"]]
    code: Required[str]
    exponent: Required[Annotated[int, about("Its decimals, 0 to 9.")]]
    default: Annotated[bool, about("Give this code to the default currency.")]


class ClosePeriodLeg(_Notes):
    kind: Literal["close_period"]
    day: Annotated[str, about("The last day to close, or a month such as 2026-11.")]


Leg = Annotated[
    Annotated[TransferLeg, Tag("transfer")]
    | Annotated[HoldLeg, Tag("hold")]
    | Annotated[ExtendLeg, Tag("extend")]
    | Annotated[CaptureLeg, Tag("capture")]
    | Annotated[ReleaseLeg, Tag("release")]
    | Annotated[OpenLeg, Tag("open")]
    | Annotated[UpdateLeg, Tag("update")]
    | Annotated[CheckLeg, Tag("check")]
    | Annotated[CurrencyLeg, Tag("currency")]
    | Annotated[ClosePeriodLeg, Tag("close_period")],
    Discriminator(lambda leg: str(leg.get("kind", "transfer")) if isinstance(leg, dict) else "transfer"),
]


class NewTransaction(_Notes, total=False):
    legs: Required[Annotated[list[Leg], *_items(1, LEGS_MAX, "They run in this order.")]]
    labels: Labels


class TriedTransaction(NewTransaction, total=False):
    tx_id: Annotated[str, about("The key that the write would have. By default a new one.", minLength=1)]


class NewDryRun(_Body):
    transactions: Annotated[
        list[TriedTransaction], *_items(1, LEGS_MAX, "At most 1,000 legs in all."), BeforeValidator(_check_total_legs)
    ]
