"""Define what the operations take, in a body or in a query.

The fields have the names of the Python client's arguments. Only their types are checked here: the client and the nodes
have the rules. A field may be absent, but never null, because a null amount must not mean "all".
"""

import re
from datetime import date, datetime, timedelta
from typing import Annotated, Any, Final, Literal, Required

from pydantic import BeforeValidator, ConfigDict, Discriminator, Field, PlainValidator, Tag, WithJsonSchema, with_config
from typing_extensions import TypedDict  # pydantic refuses that of `typing` before Python 3.12

from bankd.client.legs import NEVER, Never
from bankd.client.rules.lines import KINDS_BY_STATE
from bankd.client.toolkit.arguments import moment
from bankd.types import (
    EXPIRES_IN_MS_MAX,
    LEGS_MAX,
    NO_CEILING,
    NO_FLOOR,
    SPEND_UNTIL_MIN,
    TIME_NS_MAX,
    VELOCITY_LIMITS_MAX,
    AccountState,
    LegKind,
    TransferStatus,
)

WAIT_S_MAX: Final = 30  # A node waits no longer.
ROWS_MAX: Final = 1000  # of a page

_DIGITS: Final = "^-?[0-9]{1,20}$"
_TIME: Final = re.compile(
    r"\d{4}-\d\d-\d\d(?P<clock>[Tt]\d\d:\d\d:\d\d(?:\.(?P<part>\d{1,9}))?(?:[Zz]|[+-]\d\d:\d\d))?"
)


def _whole(value: object, what: str = "a whole number") -> int:
    if type(value) is int or (isinstance(value, str) and re.fullmatch(_DIGITS, value)):
        return int(value)
    raise ValueError(f"must be {what}")


def _amount(value: object) -> int:
    return _whole(value, 'a whole number of minor units, such as 1200 or "1200" for 12.00')


def _limit(value: object) -> int:
    if not 0 < (rows := _whole(value)) <= ROWS_MAX:
        raise ValueError(f"must be 1 to {ROWS_MAX}")
    return rows


def _time(value: str) -> date | int:
    """Return a date, or nanoseconds, which a datetime would round."""
    if (found := _TIME.fullmatch(value)) is None:
        raise ValueError("must be a day such as 2026-11-30, or a time such as 2026-11-30T09:00:00Z (write + as %2B)")
    if not found["clock"]:
        return date.fromisoformat(value)
    time = datetime.fromisoformat(value.upper())
    if time.year <= 1970:
        return time
    nanoseconds = int((found["part"] or "")[6:].ljust(3, "0"))
    return min(moment("the time", time) + nanoseconds, TIME_NS_MAX)


def _end(value: object) -> date | int | Never:
    if value == "none":
        return NEVER
    if not (isinstance(value, str) and _TIME.fullmatch(value)):
        raise ValueError('must be a day such as "2027-02-01", a time such as "2027-02-01T09:00:00Z", or "none"')
    end = _time(value)
    if moment("the time", end) < SPEND_UNTIL_MIN:  # The client's message would ask for nanoseconds.
        raise ValueError('must be from 1971 on (to end it at once, give today; for no end, give "none")')
    return end


def _labels(pairs: list[str]) -> dict[str, str]:
    labels = dict(pair.partition("=")[::2] for pair in pairs)
    if len(labels) < len(pairs) or not all(labels.values()):
        raise ValueError("must be KEY=VALUE, once for each key")
    return labels


def _statuses(names: list[str]) -> list[TransferStatus]:
    if not set(names) <= set(_RECORDED):
        raise ValueError(f"must be one of {', '.join(_RECORDED)}")
    return [TransferStatus[name] for name in names]


def _lifetime(value: object) -> timedelta:
    if not 0 < (lifetime_ms := _whole(value)) <= EXPIRES_IN_MS_MAX:
        raise ValueError(f"must be 1 to {EXPIRES_IN_MS_MAX}")
    return timedelta(milliseconds=lifetime_ms)


def _read(validator: Any, description: str, **schema: object) -> Any:
    """Return the annotations of a field that one of our own functions parses."""
    return PlainValidator(validator), WithJsonSchema({**schema, "description": description})


def _number(validator: Any, description: str, pattern: str = _DIGITS) -> Any:
    """Return the annotations of a number of 64 bits. Answers have it as a text, so a text is accepted, too."""
    forms = [{"type": "integer", "format": "int64"}, {"type": "string", "pattern": pattern}]
    return _read(validator, description, anyOf=forms)


def _money(description: str, none: int | None = None) -> Any:
    """Return the annotations of an amount. If `none` is given, the text "none" stands for that number."""
    if none is None:
        return _number(_amount, description)
    return _number(lambda value: none if value == "none" else _amount(value), description, f"{_DIGITS}|^none$")


def _items(least: int, most: int, description: str) -> Any:
    """Return the annotations that every list in a body needs.

    Each fault takes about a kilobyte, and 1 MiB has room for 700,000 of them. So the length is checked first, and the
    validation ends at the first wrong item.
    """

    def check_length(value: object) -> object:
        if isinstance(value, list) and len(value) > most:
            raise ValueError(f"must have at most {most} items, not {len(value)}")
        return value

    field = Field(min_length=least, max_length=most, fail_fast=True, description=description)
    return field, BeforeValidator(check_length)


def _few_legs(transactions: object) -> object:
    if isinstance(transactions, list):
        lists = [one.get("legs") for one in transactions if isinstance(one, dict)]
        if (count := sum(len(legs) for legs in lists if isinstance(legs, list))) > LEGS_MAX:
            raise ValueError(f"must have at most {LEGS_MAX} legs in all, not {count}")
    return transactions


def _about(description: str, **schema: Any) -> Any:
    return Field(description=description, json_schema_extra=schema or None)


_RECORDED: Final = [status.name for status in TransferStatus if status is not TransferStatus.UNKNOWN]

Id = Annotated[str, _about("1 to 128 bytes of UTF-8, without control characters.", minLength=1, maxLength=128)]
Amount = Annotated[int, *_money("Minor units, as an integer or as a text of digits.")]
Rest = Annotated[int, *_money("Minor units. Without it, all that is left.")]
Currency = Annotated[str, _about("The code of the accounts' currency. Without it, the default currency.")]
Day = Annotated[str, _about("A day, such as 2026-11-30.", format="date")]
Labels = Annotated[dict[str, str], _about("At most 16 pairs, with 512 bytes in all.")]
UpTo = Annotated[bool, _about("Take what the source has available, at most the amount.")]
Continues = Annotated[
    bool,
    _about(
        "Ask only for what the leg before left open. That leg needs the same amount, and either `up_to` and the same "
        "target, or `to_ceiling` and the same source."
    ),
]
ToCeiling = Annotated[bool, _about("Move at most what the target can take below its ceiling.")]
Cap = Annotated[int, *_money("The most minor units that this part may move. The rest goes on to the next part.")]
SpendUntil = Annotated[
    date | int | Never,
    *_read(
        _end,
        'From then on its money cannot be spent: a time in RFC 3339, a day (its start in UTC), or "none".',
        type="string",
    ),
]
Force = Annotated[bool, _about("Skip the floor, the ceiling, a freeze and velocity limits. Only a manager may.")]


@with_config(ConfigDict(extra="forbid", strict=True))
class _Body(TypedDict):
    pass


class _Notes(_Body, total=False):
    memo: Annotated[str, _about("At most 256 bytes.")]
    reference: Annotated[str, _about("Your own number, such as that of an order. At most 128 bytes.")]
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
    expires_in_ms: Annotated[timedelta, *_number(_lifetime, "By default 7 days.")]
    never_expires: bool


class NewHold(_Payment, _Lifetime, total=False):
    labels: Labels


class AtMost(_Body):
    """An account with a cap on what it gives or takes."""

    account: Id
    at_most: Cap


Part = Annotated[
    Annotated[Id, Tag("id")] | Annotated[AtMost, Tag("capped")],
    Discriminator(lambda part: "capped" if isinstance(part, dict) else "id"),
]


class NewWaterfall(_Notes, total=False):
    source: Required[Id]
    targets: Required[Annotated[list[Part], *_items(1, LEGS_MAX, "The accounts that are paid, in this order.")]]
    amount: Required[Amount]
    up_to: Annotated[bool, _about("Move as much of the amount as the source has and the targets take.")]
    currency: Currency
    labels: Labels


class NewSpend(_Notes, total=False):
    sources: Annotated[list[Part], *_items(1, LEGS_MAX, "The accounts that pay, in this order.")]
    prefix: Annotated[
        str,
        Field(
            min_length=1,
            description="In place of `sources`, all accounts whose ids begin with this text. End it with a separator, "
            "because `credit:ann` also selects `credit:anna`. The account whose `spend_until` comes first pays first.",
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
    amount: Required[Annotated[int, *_money("Minor units to charge. 0 releases all.")]]
    beyond_hold: Annotated[
        bool,
        _about(
            "Take what the holds lack from the sources, even after an expiry. With `force`, the last one may owe it."
        ),
    ]
    force: Force
    labels: Labels


class _Extension(_Notes, total=False):
    hold: Required[Id]
    amount: Annotated[int, *_money("Minor units to add.")]
    expires_in_ms: Annotated[timedelta, *_number(_lifetime, "How long the hold lasts at least, from now on.")]
    never_expires: bool


class NewExtension(_Extension, total=False):
    labels: Labels


class _OfHold(_Notes, total=False):
    hold: Required[Id]
    amount: Rest


class NewRelease(_OfHold, total=False):
    labels: Labels


class _Capture(_OfHold, total=False):
    final: Annotated[bool, _about("With false, the hold keeps what is left. By default that is released.")]
    beyond_hold: Annotated[
        bool,
        _about("Pay the amount even if the hold has less, or is not open. The rest passes the rules of a transfer."),
    ]
    force: Force


class NewCapture(_Capture, total=False):
    labels: Labels


class PayerPrefix(_Body):
    """All accounts whose ids begin with a text. End it with a separator, because `ann` also selects `anna`."""

    prefix: Annotated[str, _about("The beginning of the ids.", minLength=1, maxLength=128)]


Payer = Annotated[
    Annotated[Id, Tag("id")]
    | Annotated[list[Id], *_items(1, LEGS_MAX, "Accounts that get the amount together."), Tag("list")]
    | Annotated[PayerPrefix, Tag("by_prefix")],
    Discriminator(lambda payer: {dict: "by_prefix", list: "list"}.get(type(payer), "id")),
    _about("With `amount`: who gets exactly the amount. A top-up or a bonus in the same transaction stays."),
]


class NewReversal(_Notes, total=False):
    original: Required[
        Annotated[
            str,
            _about("The id of a transfer, a capture, a leg or a transaction. Alone, it means all of it.", minLength=1),
        ]
    ]
    amount: Rest
    payer: Payer
    pro_rata: Annotated[bool, _about("With `amount`: every leg returns the same fraction of what is left of it.")]
    currency: Annotated[
        str, _about("With `pro_rata`: the currency of `amount`. Required if the payer paid in several.")
    ]
    account: Annotated[str, _about("Pay back only the legs from or to this account.", minLength=1, maxLength=128)]
    prefix: Annotated[str, _about("The same for all accounts whose ids begin with this.", minLength=1, maxLength=128)]
    force: Force
    labels: Labels


class NewRefundPlan(NewReversal, total=False):
    tx_id: Annotated[str, _about("The key that the reversal would have. By default a new one.", minLength=1)]


class NewLimit(_Body, total=False):
    direction: Required[Literal["out", "in"]]
    period: Required[Literal["day", "week", "month"]]
    amount: Amount
    count: Annotated[int, *_money("The number of payments.")]
    utc_offset_minutes: Annotated[int, *_money("How far ahead of UTC the period begins.")]


class _Settings(_Body, total=False):
    floor: Annotated[int, *_money('The lowest balance, by default 0. An external account has "none".', NO_FLOOR)]
    ceiling: Annotated[int, *_money('The highest balance, by default "none".', NO_CEILING)]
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
    initial_balance: Annotated[int, *_money("Minor units. Only without a currency and settings.")]


class AccountUpdate(_Settings, total=False):
    labels: Annotated[dict[str, str | None], _about("Labels that are not named stay. null removes one.")]


# Legs


class TransferLeg(_Payment, total=False):
    kind: Literal["transfer"]
    sweep: Annotated[bool, _about("With up_to, take only the balance above 0.")]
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
    exist_ok: Annotated[bool, _about("If the account exists with this currency, succeed and change nothing.")]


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
    exponent: Required[Annotated[int, _about("Its decimals, 0 to 9.")]]
    default: Annotated[bool, _about("Give this code to the default currency.")]


class ClosePeriodLeg(_Notes):
    kind: Literal["close_period"]
    day: Annotated[str, _about("The last day to close, or a month such as 2026-11.")]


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
    tx_id: Annotated[str, _about("The key that the write would have. By default a new one.", minLength=1)]


class NewDryRun(_Body):
    transactions: Annotated[
        list[TriedTransaction], *_items(1, LEGS_MAX, "At most 1,000 legs in all."), BeforeValidator(_few_legs)
    ]


# Queries. Their values arrive as texts, or as lists of texts for a parameter that may be repeated.

_TEXTS: Final = {"type": "string"}
Time = Annotated[date | int, *_read(_time, "A day such as 2026-11-30, or a time in RFC 3339.", type="string")]
Limit = Annotated[int, *_read(_limit, "The most rows of a page.", type="integer", minimum=1, maximum=ROWS_MAX)]
Index = Annotated[int, *_number(_whole, "A log index, such as the `index` of an earlier answer.")]
Units = Annotated[int, *_number(_amount, "Minor units.")]
After = Annotated[str, _about("Begin after this id. To read the following page, use `next`.")]
ValueDay = Annotated[
    str,
    _about(
        "A day. It selects only rows that were sent with a `value_date`. A statement by value date also has the "
        "others, on the day when they were recorded.",
        format="date",
    ),
]
Prefix = Annotated[str, _about("Only accounts whose ids begin with this text.")]
LabelPairs = Annotated[dict[str, str], *_read(_labels, "KEY=VALUE. All must match.", type="array", items=_TEXTS)]
Kinds = Annotated[list[LegKind], _about("Rows of these kinds, in place of transfers and captures.")]
Zone = Annotated[str, _about("The time zone in which days begin, such as Europe/Zurich. By default UTC.")]
By = Annotated[Literal["time", "value-date"], _about("Whether a transfer counts on its value date.")]


@with_config(ConfigDict(extra="forbid"))
class NoQuery(TypedDict):
    pass


class SumsQuery(NoQuery, total=False):
    prefix: Prefix
    labels: LabelPairs
    system: Annotated[bool, _about("Include the accounts whose ids begin with @.")]
    at: Time
    at_index: Index
    expires_before: Annotated[
        date | int,
        *_read(
            _time,
            "Only the accounts that are not closed, and whose `spend_until` is now at or before this time, even if "
            "it has passed: a time in RFC 3339, or a day (its start in UTC).",
            type="string",
        ),
    ]


class AccountsQuery(SumsQuery, total=False):
    after: After
    limit: Limit


class TransfersQuery(NoQuery, total=False):
    account: Id
    since: Time
    until: Time
    until_index: Index
    statuses: Annotated[
        list[TransferStatus],
        *_read(_statuses, "Only these outcomes.", type="array", items={**_TEXTS, "enum": _RECORDED}),
    ]
    kinds: Kinds
    text: Annotated[str, _about("A part of the memo or of the reference, in upper or lower case.")]
    # The client takes an empty text for "any". A caller that looks for the payment of an order would get all payments.
    reference: Annotated[str, Field(min_length=1, description="Exactly this reference.")]
    caller: Annotated[str, Field(min_length=1, description="The name of the caller that sent it.")]
    prefix: Annotated[str, _about("From or to an account whose id begins with this text.")]
    labels: LabelPairs
    amount_min: Units
    amount_max: Units
    value_date_min: ValueDay
    value_date_max: ValueDay
    newest_first: bool
    page_token: Annotated[str, _about("The `next_page_token` of the page before. `next` does the same in every list.")]
    limit: Limit


class PaymentQuery(NoQuery, total=False):
    account: Id


class PaymentsQuery(PaymentQuery, total=False):
    prefix: Annotated[str, _about("From or to an account whose id begins with this text.")]
    since: Time
    until: Time
    until_index: Index
    state: Annotated[
        list[Annotated[str, Field(min_length=1), _about("A state.", enum=[*map(str, KINDS_BY_STATE)])]],
        _about("It has one of these states now."),
    ]
    amount: Annotated[int, *_number(_amount, "Minor units: the total, a leg, or what one account paid or got.")]
    text: Annotated[str, _about("Words of its memos or references, in upper or lower case.")]
    reference: Annotated[str, Field(min_length=1, description="Exactly this reference.")]
    caller: Annotated[str, Field(min_length=1, description="The name of the caller that sent it, or placed its hold.")]
    labels: LabelPairs
    newest_first: Annotated[bool, _about("True by default.")]
    page_token: Annotated[str, _about("The `next_page_token` of the page before. `next` does the same in every list.")]
    limit: Limit


class HoldsQuery(NoQuery, total=False):
    account: Id
    after: After
    limit: Limit


class _Period(NoQuery, total=False):
    month: Annotated[str, _about("Such as 2026-11. Or give since, and perhaps until.", pattern="^[0-9]{4}-[0-9]{2}$")]
    since: Time
    until: Time
    timezone: Zone
    by: By
    at_index: Index


class StatementQuery(_Period):
    account: Id


class TurnoverQuery(_Period, total=False):
    prefix: Prefix
    after: After
    limit: Limit


class ReportQuery(_Period, total=False):
    currency: Annotated[str, _about("Its code. Without it, the default currency, or else the only one in use.")]
    compare: Annotated[bool, _about("Add the figures of the period before, as `previous`.")]


class TrialBalanceQuery(NoQuery, total=False):
    at: Time
    at_index: Index
    prefix: Prefix
    labels: LabelPairs
    timezone: Zone
    by: By


class ChangesQuery(NoQuery, total=False):
    after: Annotated[str, _about("A `position`, or 0 for the beginning. Without it, the page begins now.")]
    wait_s: Annotated[float, Field(ge=0, le=WAIT_S_MAX, description="Seconds to wait if there is no change yet.")]
    account: Id
    kinds: Kinds
    limit: Limit
