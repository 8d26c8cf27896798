"""Define the client method `turnover` and its results: the debits, credits and balances of accounts in a period.

The node computes the figures. The client converts the period to a `GetTurnover` query, reads all pages at one log
index, and joins them. Both the async and the blocking client use this coroutine (operations.py).
"""

from collections.abc import Iterable, Mapping
from datetime import UTC, date, datetime, timedelta, tzinfo
from typing import Final, Literal, Protocol

import attrs

from bankd.base.text.times import is_utc, local_time, rfc3339
from bankd.client.core import calls
from bankd.client.core.arguments import read_mode
from bankd.client.operations import Client, run
from bankd.client.result_parts import currency_json, fast_constructor, without_none
from bankd.client.toolkit.answers import warn_of_wildcard
from bankd.client.toolkit.argument_types import IntLike, TextLike, TimeLike
from bankd.client.toolkit.arguments import moment, one_of, page_start, start_of_day, text, whole
from bankd.client.toolkit.periods import Period, period_of, time_zone
from bankd.core.ledger import queries
from bankd.core.ledger.queries import PAGE_RECORDS_MAX, AccountGroup, Boundary, GetTurnover, TurnoverPage
from bankd.core.ledger.reads.patterns import Wildcard
from bankd.types import LINEARIZABLE, AtLeast, LogIndex, ReadMode
from bankd.values.json_result import Json, json_result
from bankd.wire.turnover import INTERVALS_MAX


@json_result
@attrs.frozen
class TurnoverLine:
    """The figures of one account in a period, or their sums over a number of `accounts` in one currency.

    `debits` is what was paid and `credits` what was received, in minor units, and `count` says how many payments these
    were. `opening_balance` less `debits` plus `credits` is `closing_balance`. Each figure may exceed 64 bits.

    `days` is filled only for groups, with `daily`. It has the credits less the debits of each day on which they differ.

    `funded_account` is filled only for groups. It is the group's oldest account that was opened with an initial balance
    which these figures include, and whose closing balance is above 0. In a group of assets such an account is a
    mistake, because an asset has a debit balance, which is below 0.
    """

    name: str  # of the account or the group; empty in `totals` and `unmatched`
    currency: str  # its code; empty for the default currency while that has none
    exponent: int
    opening_balance: int
    debits: int
    credits: int
    count: int
    closing_balance: int
    accounts: int = 1
    days: Mapping[date, int] = attrs.field(factory=dict, hash=False)
    funded_account: str = attrs.field(default="", eq=False, repr=False)

    @property
    def account(self) -> str:
        """The id of the account, if this is the line of one. It is the same as `name`."""
        return self.name

    @property
    def change(self) -> int:
        """The credits less the debits."""
        return self.credits - self.debits

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        figures = ("opening_balance", "debits", "credits", "count", "closing_balance", "accounts")
        return without_none(
            {
                "name": self.name or None,
                **currency_json(self.currency, self.exponent),
                **{name: str(getattr(self, name)) for name in figures},
                "days": {day.isoformat(): str(change) for day, change in self.days.items()} or None,
            }
        )


_new_line: Final = fast_constructor(TurnoverLine)


@json_result
@attrs.frozen
class Turnover:
    """What accounts paid and received from `since` to right before `until`, as of the log index `index`.

    Attributes:
      accounts: a line for each account, in byte order of their ids. With `groups` it is empty, unless a `group` was
        named.
      groups: a line for each group and each currency in which it has an account, in the order of the groups.
      unmatched: with `groups`, a line for each currency that has accounts which match no pattern.
      unmatched_accounts: the first 10 of those accounts.
      totals: a line for each currency, summed over all accounts that `prefix` selects, including those that are not
        listed.
      provisional: the period was not over by the node's clock, so more may follow.
      closed: the period is closed, so these figures never change.
      next_after: the id after which the accounts begin that `limit` cut off. It is empty if all were listed.
      late_openings: the first 10 accounts whose opening balances the figures lack, although they count a payment of
        the account. Such an account was opened after the period, and the payment was dated back.
    """

    accounts: tuple[TurnoverLine, ...]
    groups: tuple[TurnoverLine, ...]
    unmatched: tuple[TurnoverLine, ...]
    unmatched_accounts: tuple[str, ...]
    totals: tuple[TurnoverLine, ...]
    since_ns: int
    until_ns: int | None
    by: str
    index: int = attrs.field(eq=False)
    provisional: bool = attrs.field(eq=False)
    closed: bool = attrs.field(eq=False)
    next_after: str = ""
    timezone: tzinfo = attrs.field(default=UTC, eq=False, repr=False)
    late_openings: tuple[str, ...] = attrs.field(default=(), eq=False)

    @property
    def more(self) -> bool:
        """Whether `limit` has cut off accounts, so that another page follows."""
        return bool(self.next_after)

    @property
    def next_page_token(self) -> str:
        """The `page_token` of the next page, or "" if this page is the last."""
        return f"{self.index}:{self.next_after}" if self.more else ""

    @property
    def since(self) -> datetime | None:
        """When the period begins, in its time zone. It is None if the period begins with the bank."""
        return local_time(self.since_ns, self.timezone) if self.since_ns else None

    @property
    def until(self) -> datetime | None:
        """When the next period begins, in its time zone. It is None if this one has no end."""
        return None if self.until_ns is None else local_time(self.until_ns, self.timezone)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return without_none(
            {
                "since": rfc3339(self.since_ns) if self.since_ns else None,
                "until": None if self.until_ns is None else rfc3339(self.until_ns),
                "timezone": None if is_utc(self.timezone) else str(self.timezone),
                "by": self.by,
                "index": str(self.index),
                "provisional": self.provisional or None,
                "closed": self.closed or None,
                "accounts": [line.to_dict() for line in self.accounts],
                "groups": [line.to_dict() for line in self.groups] or None,
                "unmatched": [line.to_dict() for line in self.unmatched] or None,
                "unmatched_accounts": list(self.unmatched_accounts) or None,
                "late_openings": list(self.late_openings) or None,
                "totals": [line.to_dict() for line in self.totals],
                "next_after": self.next_after or None,
            }
        )


class TurnoverOperations(Client, Protocol):
    """The method for turnover."""

    async def turnover(
        self: Client,
        month: str | date | None = None,
        *,
        since: TimeLike | None = None,
        until: TimeLike | None = None,
        timezone: tzinfo | str = UTC,
        by: Literal["time", "value-date"] = "value-date",
        prefix: str = "",
        groups: Mapping[str, Iterable[str]] | None = None,
        group: str | None = None,
        daily: bool = False,
        after: TextLike = "",
        limit: IntLike | None = None,
        page_token: str | None = "",
        at_index: IntLike | None = None,
        read: ReadMode | None = None,
        timeout_s: float | None = None,
    ) -> Turnover:
        """Return the opening balance, the debits, the credits and the closing balance of each account in a period.

        The figures agree with each account's `statement` if both calls get the same `by`. Its default is "value-date"
        here, and "time" there. An opening balance is a credit, and a debit of `@opening`, on the day when the account
        was opened.

        Args:
          month: the period, as a string such as "2026-11", or as any date in that month.
          since: in place of `month`, where the period begins. Without it, the period begins with the bank.
          until: where the next period begins. Without it, the period has no end.
          timezone: the zone in which months and days begin, or its name.
          by: with "value-date", a transfer counts on its value date if it has one, and the period must consist of whole
            days. With "time", it counts when it was recorded.
          prefix: only the accounts whose ids begin with it.
          groups: names, each with its patterns, such as `{"Customers": ["wallet:*"], "Fees": ["fees"]}`. The node then
            adds up the accounts of each group. A pattern is an id, or a prefix followed by `*`. If several patterns
            match an account, an exact id wins, and otherwise the longest prefix. There may be at most 5,000 patterns.
            For patterns such as `loan:*:principal`, pass the `groups` of a `bankd.books.Chart`.
          group: with `groups`, list the accounts of this group instead, or with "" those that match no pattern.
          daily: with `groups`, also return the change of each day. The period may have at most 366 days.
          after: list only the accounts whose ids follow this one.
          limit: list at most this many accounts.
          page_token: the `next_page_token` of the previous page. Pass all other arguments again. The token takes the
            place of `after` and `at_index`, so that all pages have the figures of one moment.
          at_index: leave out what was recorded after this log index. The default is the index of the period's closing,
            or else the latest one.
          read: by default the read is linearizable, whatever the client's read mode is.
          timeout_s: the time limit for each page of 1,000 lines. For the first page the node reads the whole period.

        Raises:
          ValueError: the period is missing or invalid, there is no such time zone, or `page_token` is invalid.
          InvalidArgument: the groups are invalid, or `group` is none of them.
          BankError: the log has not reached `at_index` (reason "NOT_APPLIED").
        """
        period = _period(month, since, until, timezone)
        if token := page_start(page_token):
            token_index, after = _position_of(token)
            if at_index and token_index > whole("at_index", at_index):
                raise ValueError(f"this page_token belongs to the log index {token_index}, which is after at_index")
            at_index = token_index
        has_beginning = month is not None or since is not None
        query = attrs.evolve(
            _query_of(period, by, has_beginning),
            prefix=text("prefix", prefix),
            groups=() if groups is None else _groups(groups),
            group=None if group is None else text("group", group),
            after=text("after", after),
            at_index=0 if at_index is None else _positive("at_index", at_index),
        )
        if query.lists_groups and (after or limit is not None):
            raise ValueError("after, limit and page_token select accounts, so with groups they need a group")
        days = _days(period, query) if daily else []
        query = _with_daily_splits(query, period, days)
        lines_max = None if limit is None else _positive("limit", limit)
        page = await _read_pages(self, query, lines_max, read_mode(read, None, LINEARIZABLE), timeout_s)
        if not (page.totals or page.lines or after):  # Nothing matched, perhaps because the prefix has a "*".
            warn_of_wildcard(prefix)
        return _turnover_of(page, query, period, days)


def _period(month: str | date | None, since: TimeLike | None, until: TimeLike | None, timezone: tzinfo | str) -> Period:
    if month is None and since is None:
        if until is None:
            raise ValueError('a turnover needs a period: a month such as "2026-11", or since or until')
        since = 0
    return period_of(month, since, until, time_zone(timezone), "a turnover")


def _position_of(page_token: str) -> tuple[int, str]:
    """Return the log index and the account id that a `next_page_token` has."""
    index, _, after = page_token.partition(":")
    if not (index.isdecimal() and after):
        raise ValueError(f"page_token must be the next_page_token of a turnover, not {page_token!r:.80}")
    return int(index), after


def _query_of(period: Period, by: str, has_beginning: bool) -> GetTurnover:
    """Return the query for all accounts in a period."""
    checked_by = one_of("by", by, ("time", "value-date"))
    by_value_date = checked_by == "value-date"
    if by_value_date:
        period.check_whole_days()
    return GetTurnover(
        since=_boundary(period, period.since_ns, begins_day=by_value_date) if has_beginning else None,
        until=None if period.until_ns is None else _boundary(period, period.until_ns, begins_day=by_value_date),
        by_value_date=by_value_date,
    )


def _with_daily_splits(query: GetTurnover, period: Period, days: list[date]) -> GetTurnover:
    """Return the query that also asks for the change of each of these days. It splits the period between them."""
    starts = [Boundary(moment("day", start_of_day(day, period.zone)), day.isoformat()) for day in days[1:]]
    return attrs.evolve(query, splits=tuple(starts))


def _turnover_of(page: TurnoverPage, query: GetTurnover, period: Period, days: list[date]) -> Turnover:
    lines = tuple([_line(line, days) for line in page.lines])
    return Turnover(
        accounts=() if query.lists_groups else lines,
        groups=tuple([line for line in lines if line.name]) if query.lists_groups else (),
        unmatched=tuple([line for line in lines if not line.name]),
        unmatched_accounts=page.unmatched_accounts,
        totals=tuple([_line(line, []) for line in page.totals]),
        since_ns=period.since_ns,
        until_ns=period.until_ns,
        by="value-date" if query.by_value_date else "time",
        index=page.index,
        provisional=page.provisional,
        closed=page.closed,
        next_after=page.next_after,
        timezone=period.zone,
        late_openings=page.late_openings,
    )


async def _read_pages(
    client: Client, query: GetTurnover, limit: int | None, mode: ReadMode, timeout_s: float | None
) -> TurnoverPage:
    """Return one page that has all lines, or the first `limit`."""
    first = None
    lines = list[queries.TurnoverLine]()
    while True:
        left = PAGE_RECORDS_MAX if limit is None else min(limit - len(lines), PAGE_RECORDS_MAX)
        page = await run(client, calls.get_turnover(attrs.evolve(query, limit=left), mode), timeout_s)
        first = first or page
        lines += page.lines
        if not page.next_after or len(lines) == limit:
            return attrs.evolve(first, lines=tuple(lines), next_after=page.next_after)
        # Read all further pages at the same log index, from any node that has applied it.
        query = attrs.evolve(query, after=page.next_after, at_index=page.index)
        mode = AtLeast(LogIndex(page.index))


def _boundary(period: Period, time_ns: int, begins_day: bool) -> Boundary:
    """Return a start or an end of the period, with the first day that begins at `time_ns` or later.

    The node does not know the time zone, so the client names the day. `begins_day` says that `time_ns` is already known
    to be the start of a day.
    """
    # The `- 1` rounds up to a day: Monday 00:00 gives Monday, and any later time on Monday gives Tuesday.
    day = period.day_of(time_ns) if begins_day else period.day_of(time_ns - 1) + timedelta(days=1)
    return Boundary(time_ns, day.isoformat())


def _groups(groups: Mapping[str, Iterable[str]]) -> tuple[AccountGroup, ...]:
    if not isinstance(groups, Mapping) or any(isinstance(patterns, str) for patterns in groups.values()):
        raise TypeError('groups must have a list of patterns for each name, as in {"Customers": ["wallet:*"]}')
    made = [_group(name, list(patterns)) for name, patterns in groups.items()]
    return tuple(made) or (AccountGroup("empty", ()),)  # without any group, the node would list the accounts


def _group(name: str, patterns: list[str]) -> AccountGroup:
    plain = [text("a pattern", one) for one in patterns if not isinstance(one, Wildcard)]
    wildcards = [str(one) for one in patterns if isinstance(one, Wildcard)]
    return AccountGroup(text("the name of a group", name), tuple(plain), tuple(wildcards))


def _days(period: Period, query: GetTurnover) -> list[date]:
    """Return the days that overlap the period."""
    if not query.lists_groups or query.since is None or query.until is None:
        raise ValueError("daily needs groups, no group, and a period with a beginning and an end")
    count = (date.fromisoformat(query.until.date) - period.first_day).days
    if count > INTERVALS_MAX:
        raise ValueError(f"with daily, a period has at most {INTERVALS_MAX} days, not {count}")
    return [period.first_day + timedelta(days=number) for number in range(count)]


def _positive(name: str, given: IntLike) -> int:
    number = whole(name, given)
    if not 0 < number < 2**64:
        raise ValueError(f"{name} must be 1 or more, and fit into 64 bits, unlike {number}")
    return number


def _line(line: queries.TurnoverLine, days: list[date]) -> TurnoverLine:
    changes = line.changes or (line.credits - line.debits,)  # a period of one day is not split
    by_day = {day: change for day, change in zip(days, changes, strict=False) if change} if days else {}
    figures = (line.opening_balance, line.debits, line.credits, line.count, line.closing_balance, line.accounts)
    return _new_line(line.name, line.currency.code, line.currency.exponent, *figures, by_day, line.funded_account)
