"""Define the query parameters of the operations.

They have the names of the Python client's arguments. Their values arrive as texts, or as lists of texts for a parameter
that may be repeated.

Each class is the query of routes in operations.py. pydantic validates requests against it, and the texts in `about` and
`parsed_by` become descriptions in the OpenAPI document. All classes inherit from `NoQuery`, which rejects unknown
parameters.
"""

from datetime import date
from typing import Annotated, Final, Literal, TypedDict

from pydantic import ConfigDict, Field, with_config

from bankd.client.rules.lines import KINDS_BY_STATE
from bankd.types import LegKind, TransferStatus
from bankd.web.api.fields import Id, about, number, parse_amount, parse_time, parse_whole, parsed_by

WAIT_S_MAX: Final = 30  # A node waits no longer.
ROWS_MAX: Final = 1000  # of a page

_RECORDED_STATUSES: Final = [status.name for status in TransferStatus if status is not TransferStatus.UNKNOWN]
_STRING_SCHEMA: Final = {"type": "string"}


def _parse_limit(value: object) -> int:
    if not 0 < (rows := parse_whole(value)) <= ROWS_MAX:
        raise ValueError(f"must be 1 to {ROWS_MAX}")
    return rows


def _parse_labels(pairs: list[str]) -> dict[str, str]:
    labels = dict(pair.partition("=")[::2] for pair in pairs)  # [::2] keeps the key and the value, and drops the "=".
    if len(labels) < len(pairs) or not all(labels.values()):
        raise ValueError("must be KEY=VALUE, once for each key")
    return labels


def _parse_statuses(names: list[str]) -> list[TransferStatus]:
    if not set(names) <= set(_RECORDED_STATUSES):
        raise ValueError(f"must be one of {', '.join(_RECORDED_STATUSES)}")
    return [TransferStatus[name] for name in names]


Time = Annotated[date | int, *parsed_by(parse_time, "A day such as 2026-11-30, or a time in RFC 3339.", type="string")]
Limit = Annotated[
    int, *parsed_by(_parse_limit, "The most rows of a page.", type="integer", minimum=1, maximum=ROWS_MAX)
]
Index = Annotated[int, *number(parse_whole, "A log index, such as the `index` of an earlier answer.")]
Units = Annotated[int, *number(parse_amount, "Minor units.")]
After = Annotated[str, about("Begin after this id. To read the following page, use `next`.")]
ValueDay = Annotated[
    str,
    about(
        "A day. It selects only rows that were sent with a `value_date`. A statement by value date also has the "
        "others, on the day when they were recorded.",
        format="date",
    ),
]
Prefix = Annotated[str, about("Only accounts whose ids begin with this text.")]
LabelPairs = Annotated[
    dict[str, str], *parsed_by(_parse_labels, "KEY=VALUE. All must match.", type="array", items=_STRING_SCHEMA)
]
Kinds = Annotated[list[LegKind], about("Rows of these kinds, in place of transfers and captures.")]
Zone = Annotated[str, about("The time zone in which days begin, such as Europe/Zurich. By default UTC.")]
By = Annotated[Literal["time", "value-date"], about("Whether a transfer counts on its value date.")]


@with_config(ConfigDict(extra="forbid"))
class NoQuery(TypedDict):
    pass


class SumsQuery(NoQuery, total=False):
    prefix: Prefix
    labels: LabelPairs
    system: Annotated[bool, about("Include the accounts whose ids begin with @.")]
    at: Time
    at_index: Index
    expires_before: Annotated[
        date | int,
        *parsed_by(
            parse_time,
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
        *parsed_by(
            _parse_statuses, "Only these outcomes.", type="array", items={**_STRING_SCHEMA, "enum": _RECORDED_STATUSES}
        ),
    ]
    kinds: Kinds
    text: Annotated[str, about("A part of the memo or of the reference, in upper or lower case.")]
    # The client takes an empty text for "any". A caller that looks for the payment of an order would get all payments.
    reference: Annotated[str, Field(min_length=1, description="Exactly this reference.")]
    caller: Annotated[str, Field(min_length=1, description="The name of the caller that sent it.")]
    prefix: Annotated[str, about("From or to an account whose id begins with this text.")]
    labels: LabelPairs
    amount_min: Units
    amount_max: Units
    value_date_min: ValueDay
    value_date_max: ValueDay
    newest_first: bool
    page_token: Annotated[str, about("The `next_page_token` of the page before. `next` does the same in every list.")]
    limit: Limit


class PaymentQuery(NoQuery, total=False):
    account: Id


class PaymentsQuery(PaymentQuery, total=False):
    prefix: Annotated[str, about("From or to an account whose id begins with this text.")]
    since: Time
    until: Time
    until_index: Index
    state: Annotated[
        list[Annotated[str, Field(min_length=1), about("A state.", enum=[*map(str, KINDS_BY_STATE)])]],
        about("It has one of these states now."),
    ]
    amount: Annotated[int, *number(parse_amount, "Minor units: the total, a leg, or what one account paid or got.")]
    text: Annotated[str, about("Words of its memos or references, in upper or lower case.")]
    reference: Annotated[str, Field(min_length=1, description="Exactly this reference.")]
    caller: Annotated[str, Field(min_length=1, description="The name of the caller that sent it, or placed its hold.")]
    labels: LabelPairs
    newest_first: Annotated[bool, about("True by default.")]
    page_token: Annotated[str, about("The `next_page_token` of the page before. `next` does the same in every list.")]
    limit: Limit


class HoldsQuery(NoQuery, total=False):
    account: Id
    after: After
    limit: Limit


class _Period(NoQuery, total=False):
    month: Annotated[str, about("Such as 2026-11. Or give since, and perhaps until.", pattern="^[0-9]{4}-[0-9]{2}$")]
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
    currency: Annotated[str, about("Its code. Without it, the default currency, or else the only one in use.")]
    compare: Annotated[bool, about("Add the figures of the period before, as `previous`.")]


class TrialBalanceQuery(NoQuery, total=False):
    at: Time
    at_index: Index
    prefix: Prefix
    labels: LabelPairs
    timezone: Zone
    by: By


class ChangesQuery(NoQuery, total=False):
    after: Annotated[str, about("A `position`, or 0 for the beginning. Without it, the page begins now.")]
    wait_s: Annotated[float, Field(ge=0, le=WAIT_S_MAX, description="The most seconds to wait for a change.")]
    account: Id
    kinds: Kinds
    limit: Limit
