"""Describe the responses for the OpenAPI document: the `to_dict` of the client's results, and what the API adds.

Responses are not validated against these types at run time. The tests check real responses against them, and fail for a
field that is missing here. The document itself allows further fields, so that a generated client survives an upgrade.

Docstrings and descriptions here are published in that document. *The key* is the idempotency key of a write. 64-bit
numbers are sent as strings, because JavaScript would round them. docs/reference/python-results.md explains the client's
results.
"""

from typing import Annotated, Literal, NotRequired, Required, TypedDict

from pydantic import Field

from bankd.client import PaymentState
from bankd.types import AccountState, HoldState

Money = Annotated[str, Field(pattern="^-?[0-9]+$", description="Minor units, as a text of digits.")]
Bound = Annotated[str, Field(pattern="^(-?[0-9]+|none)$", description='Minor units, or "none".')]
Number = Annotated[str, Field(pattern="^-?[0-9]+$")]
Index = Annotated[str, Field(pattern="^[0-9]+$", description="A log index.")]
Time = Annotated[str, Field(json_schema_extra={"format": "date-time"})]
Day = Annotated[str, Field(json_schema_extra={"format": "date"})]
Source = Annotated[str, Field(description="The account that pays.")]
Target = Annotated[str, Field(description="The account that is paid.")]
From = Annotated[str, Field(alias="from", description="The same as `source`.")]
To = Annotated[str, Field(description="The same as `target`.")]
By = Literal["time", "value-date"]
Status = Annotated[str, Field(description="COMMITTED_OK, or a refusal such as COMMITTED_INSUFFICIENT_FUNDS.")]
Reason = Annotated[str, Field(description="Why it was refused, such as ACCOUNT_FROZEN.")]
Repeated = Annotated[
    bool,
    Field(
        description="The key was recorded before, and nothing moved now. "
        "It can be false after a lost answer, so it must not decide whether to ship an order."
    ),
]
Provisional = Annotated[bool, Field(description="That time has not come, so the figures may still change.")]
LateOpenings = Annotated[
    list[str],
    Field(description="The first 10 accounts whose opening balances are missing, although their payments count."),
]


class _InCurrency(TypedDict, total=False):
    currency: Annotated[str, Field(description="Absent or empty for a default currency without a code.")]
    exponent: Annotated[int, Field(description="The decimals of the currency. If absent, 2.")]


class _List(TypedDict):
    next: Annotated[
        str | None,
        Field(description="Pass it as `next` for the following page, even if this one is empty. null at the end."),
    ]


class Refusal(TypedDict):
    code: str
    reason: str
    message: str
    retryable: bool
    metadata: dict[str, str]


class Limit(TypedDict, total=False):
    direction: Required[Literal["out", "in"]]
    period: Required[Literal["day", "week", "month"]]
    amount: Money
    count: Number
    utc_offset_minutes: Number


class LimitUse(TypedDict):
    """How much of a velocity limit is used in the present period."""

    limit: Limit
    amount: Money
    count: Number
    resets_ns: Number
    resets_at: Time


class Account(_InCurrency, total=False):
    """An account. It has `available`, `held` and `state`, except for a past moment and in a change.

    Other settings are left out at their defaults.
    """

    account: Required[str]
    balance: Required[Money]
    initial_balance: Required[Money]
    created_at: Time
    created_index: Required[Index]
    index: Required[Index]
    floor: Bound
    ceiling: Money
    available: Annotated[Money, Field(description="What it can spend. It is absent if that is unlimited.")]
    held: Money
    incoming: Money
    state: AccountState
    labels: dict[str, str]
    velocity: list[LimitUse]
    spend_until: Annotated[Time, Field(description="From then on its money cannot be spent.")]
    expired: Annotated[bool, Field(description="Its `spend_until` has come, so `available` is 0.")]
    updated_index: Index
    provisional: Provisional
    repeated: Repeated


class AccountsPage(_List, total=False):
    accounts: Required[list[Account]]
    more: Required[bool]
    next_after: str
    index: Required[Index]
    age_ms: Required[Number]
    holds_index: Index
    provisional: Provisional


class _Outcome(TypedDict, total=False):
    ok: Required[Annotated[bool, Field(description="Whether it took effect. If not, `error` says why.")]]
    status: Required[Status]
    reason: Reason
    error: Refusal
    index: Index
    time: Time
    memo: str
    reference: str
    value_date: Day
    labels: dict[str, str]
    caller: str
    repeated: Repeated


class Transfer(_Outcome, _InCurrency, total=False):
    """A row of the history: a transfer, or with `kind` another leg. A leg with one account has it in `account`."""

    tx_id: str
    kind: str
    source: Source
    target: Target
    from_: From
    to: To
    account: str
    amount: Money
    leg: int
    legs: Annotated[int, Field(description="The number of legs in its transaction, if that has several.")]
    parts: Annotated[list["Transfer"], Field(description="In the answer to a reversal, each transfer that paid back.")]
    total: Annotated[Money, Field(description="The sum of `parts`. It is absent if they have several currencies.")]
    balance: Annotated[Money, Field(description="In the history of one account, its balance after this row.")]
    available: Annotated[Money, Field(description="What the rule that refused it found.")]
    missing: Annotated[str, Field(description="The accounts that did not exist, with commas between them.")]
    exceeded: LimitUse
    reverses: str
    reversed: Money
    reversals: list[str]
    asked: Money
    up_to: bool
    continues: Annotated[bool, Field(description="It asked only for what the legs before it left open of `asked`.")]
    to_ceiling: Annotated[bool, Field(description="It moved at most what its target could take below its ceiling.")]
    at_most: Annotated[Money, Field(description="The cap that it was sent with.")]
    left_over: Annotated[Money, Field(description="In a refused waterfall, what no target could take.")]
    sweep: bool
    force: bool
    hold: str
    held: Money
    released: Annotated[
        Money,
        Field(
            description="What this row gave back to the source of its hold, if anything. The answer to a write may "
            "lack it, but `/v1/transactions/{id}` and `/v1/holds/{id}` have it."
        ),
    ]
    rest: bool
    keep_open: bool
    beyond_hold: bool
    beyond: Annotated[Money, Field(description="The part of a capture's amount that no hold covered.")]
    named_hold: Annotated[str, Field(description="In place of `hold`, if `beyond_hold` took nothing from a hold.")]
    expires_at: Time
    expires_in_ms: Number
    never_expires: bool
    floor: Bound
    ceiling: Bound
    state: AccountState
    account_labels: dict[str, str]
    velocity: list[Limit]
    spend_until: Annotated[str, Field(description='A time in RFC 3339, or "none".')]
    exist_ok: bool
    balance_min: Money
    balance_max: Money
    available_min: Money
    available_max: Money
    is_default: bool
    last_day: Day


class TransfersPage(_List, total=False):
    transfers: Required[list[Transfer]]
    next_page_token: Required[str]
    index: Required[Index]
    age_ms: Required[Number]
    balance: Annotated[Money, Field(description="The account's balance where the first page begins.")]
    stopped_early: Annotated[bool, Field(description="A scan has reached its bound, so the page is short or empty.")]


class Transaction(_Outcome, total=False):
    tx_id: Required[str]
    legs: Required[list[Transfer]]
    leg: Annotated[int, Field(description="The leg that was refused, counted from 1.")]


class Payment(_InCurrency, total=False):
    """A transaction as one line. Holds beside a payment have a second line, with the id of the first hold.

    With an `account`, `amount` is what that account got less what it paid. Otherwise it is the total. For an open hold
    it is what is still held, and for a refusal or an ended hold what would have moved.
    """

    tx_id: Required[str]
    state: Required[PaymentState]
    amount: Required[Money]
    moved: Required[Annotated[bool, Field(description="Money has moved.")]]
    is_part: Required[
        Annotated[bool, Field(description="The line shows only a part. Its `tx_id` alone means the whole payment.")]
    ]
    totals: Required[Annotated[dict[str, Money], Field(description="By the code of the currency, without a sign.")]]
    refunded: Annotated[Money, Field(description="How much went back to accounts that kept none of the money.")]
    index: Required[Index]
    time: Required[Time]
    memo: str
    reference: str
    labels: dict[str, str]
    value_date: Day
    account: str
    passed_on: Annotated[Money, Field(description="What the account both got and paid.")]
    balance: Annotated[Money, Field(description="In the list of an account, its balance after this payment.")]
    net_amounts: Annotated[
        dict[str, Money], Field(description="What the account or the prefix got less what it paid, by currency.")
    ]
    counterparty: Annotated[str, Field(description="The main other party. In a list of the whole bank, the payee.")]
    legs: Required[Annotated[list[Transfer], Field(description="With an `account` or a `prefix`, only their legs.")]]


class PaymentsPage(_List, total=False):
    payments: Required[list[Payment]]
    next_page_token: Required[str]
    index: Required[Index]
    stopped_early: Annotated[bool, Field(description="The search has used its time, and goes on at `next`.")]


class DryRun(TypedDict):
    """What the transactions would do. The `index` and the `time` of a result count only if it is `repeated`."""

    ok: Annotated[bool, Field(description="All would take effect, and the caller may send them.")]
    denied: Annotated[bool, Field(description="The caller's token may not send some of them. `results` ignores that.")]
    results: list[Transaction]
    index: Index


class BalanceChange(_InCurrency):
    """What an account would get, less what it would pay."""

    account: str
    amount: Money


class RefundPlan(TypedDict):
    """What a reversal would do now. The `index` and the `time` of a leg count only if it is `repeated`."""

    changes: list[BalanceChange]
    legs: list[Transfer]
    repeated: Annotated[bool, Field(description="It is recorded under this `tx_id`, so nothing would change.")]
    denied: Annotated[bool, Field(description="The caller's token may not send it. The plan ignores that.")]


class Hold(_InCurrency, total=False):
    """Money that is reserved for another account.

    `amount` is the sum of what is still `held`, and of what was `captured`, `released` or has `expired`.
    """

    id: Required[str]
    source: Required[Source]
    target: Required[Target]
    from_: Required[From]
    to: Required[To]
    state: Required[HoldState]
    amount: Required[Money]
    held: Required[Money]
    captured: Required[Money]
    released: Required[Money]
    expired: Required[Money]
    created_at: Required[Time]
    expires_at: Time
    index: Required[Index]
    caller: str
    rows: list[Transfer]
    repeated: Repeated


class HoldsPage(_List):
    holds: list[Hold]
    next_after: str
    index: Index
    age_ms: Number


class StatementLine(TypedDict, total=False):
    entry: Required[str]
    day: Required[Day]
    time: Required[Time]
    local_time: Time
    other_account: str
    amount: Required[Money]
    balance: Required[Money]
    memo: str
    reference: str
    transfer: Transfer


class _Period(TypedDict, total=False):
    since: Time
    until: Time
    timezone: str
    by: Required[By]
    index: Required[Index]
    provisional: Provisional
    late_openings: LateOpenings


class Statement(_Period, _InCurrency):
    account: str
    opening_balance: Money
    lines: list[StatementLine]
    closing_balance: Money


class BalanceSum(_InCurrency, total=False):
    balance: Required[Money]
    accounts: Required[Number]
    positive: Annotated[Money, Field(description="The sum of the balances above 0.")]
    held: Money
    incoming: Money
    available: Annotated[
        Money,
        Field(
            description="What the accounts can spend. It is absent if that is unlimited, for a past "
            "moment, and with `system`."
        ),
    ]


class Sums(TypedDict, total=False):
    sums: Required[list[BalanceSum]]
    index: Required[Index]
    provisional: Provisional


class TrialBalance(TypedDict, total=False):
    accounts: Required[list[Account]]
    sums: Required[list[BalanceSum]]
    by: Required[By]
    index: Required[Index]
    provisional: Provisional
    late_openings: LateOpenings


class TurnoverLine(_InCurrency, total=False):
    name: Annotated[str, Field(description="The account. A total has none.")]
    opening_balance: Required[Money]
    debits: Required[Money]
    credits: Required[Money]
    closing_balance: Required[Money]
    count: Required[Number]
    accounts: Required[Number]


class Turnover(_Period, _List, total=False):
    closed: bool
    accounts: Required[list[TurnoverLine]]
    totals: Required[list[TurnoverLine]]
    next_after: str


class ReportLine(TypedDict, total=False):
    kind: Required[Annotated[str, Field(description="heading, class, computed or total. A heading has no amount.")]]
    name: Required[Annotated[str, Field(description="The whole path of the class, such as Income:Fees.")]]
    title: Required[str]
    depth: Required[int]
    amount: Money
    previous: Money


class Report(_Period, _InCurrency, total=False):
    """The lines come in their printed order. Assets and expenses have the opposite sign of their balances."""

    title: Required[str]
    headings: Required[Annotated[list[str], Field(description="The titles of the columns `amount` and `previous`.")]]
    lines: Required[list[ReportLine]]
    closed: bool
    unmatched_accounts: Annotated[list[str], Field(description="The first 10 accounts that have no class.")]
    negative_assets: Annotated[
        list[str], Field(description="Accounts that an opening balance has made a negative asset, one for each class.")
    ]


class ClosedPeriod(TypedDict):
    last_day: Day
    index: Index
    time: Time


class ClosedPeriods(_List):
    closed_periods: list[ClosedPeriod]


class Currency(TypedDict):
    code: str
    exponent: int
    is_default: bool


class Currencies(_List):
    currencies: list[Currency]


class Change(TypedDict, total=False):
    """An account that was opened, or a transfer that was decided, even if it was refused."""

    position: Required[str]
    account: Account
    transfer: Transfer


class Rollback(TypedDict):
    """A restore has gone back to before `after`. Changes after `last_position` that you have handled are lost."""

    last_position: str
    may_have_missed: Annotated[bool, Field(description="You may also lack changes up to `last_position`.")]


class ChangesPage(_List):
    """One page of changes. `next` is null when there are no more changes for now. Later ones begin after `position`."""

    changes: list[Change]
    position: str
    more: bool
    index: Index
    age_ms: Number
    rollback: NotRequired[Rollback]


class Problem(TypedDict, total=False):
    """An error, as in RFC 9457. Programs use `reason`, and `detail` is for people."""

    title: Required[str]
    status: Required[int]
    detail: Required[str]
    reason: Required[str]
    retryable: Required[Annotated[bool, Field(description="Send the same request again, with the same key.")]]
    metadata: Required[dict[str, str]]
    repeated: Repeated
    transaction: Annotated[Transaction, Field(description="With 402, the refusal as the ledger has recorded it.")]
