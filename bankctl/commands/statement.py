"""`statement`: what changed the balance of an account in a period, by the time of recording or by value date."""

import time
from collections.abc import Iterator
from datetime import date, datetime, timedelta, tzinfo
from itertools import chain
from typing import Final, Unpack

import attrs

from bankctl.command_context import HISTORY_S, CommandContext
from bankctl.commands.history import pages
from bankctl.errors import CommandFailed, Failure, refusal, usage
from bankctl.outcomes import optional_columns, row_of
from bankctl.periods import next_month, period
from bankctl.printing.columns import (
    EXACT_TEXT,
    INT,
    MONEY,
    TEXT,
    TIME,
    WORD,
    Column,
    Row,
    currency_values,
    to_the_millisecond,
)
from bankctl.printing.output import Listing, Record
from bankctl.rows import leg_columns, needs_wide
from bankd.client import Account, Transfer
from bankd.client.history_operations import Conditions
from bankd.errors import Code, Exit
from bankd.types import ReadMode, TransferStatus

PAID: Final = (TransferStatus.COMMITTED_OK,)
STATEMENT: Final = (
    Column("account", EXACT_TEXT, in_table=False),
    Column("time", TIME),
    Column("entry", TEXT),
    Column("other_account", EXACT_TEXT, "FROM OR TO"),
    Column("amount", MONEY),  # less than 0: the account paid
    Column("balance", MONEY),
    Column("tx_id", EXACT_TEXT, "TX ID", aside=True),
    Column("memo", EXACT_TEXT, aside=True),
    Column("reference", EXACT_TEXT, aside=True),
    Column("reverses", EXACT_TEXT, in_table=False),
    Column("index", INT, in_table=False),
    *optional_columns(EXACT_TEXT, later=True, aside=True),
    *leg_columns(EXACT_TEXT),
)
# `day` is the day on which a line counts. The time of recording follows at the end.
BY_VALUE_DATE: Final = (
    STATEMENT[0],
    Column("day", WORD),
    *(attrs.evolve(one, in_table=False) if one.key == "value_date" else one for one in STATEMENT[2:]),
    Column("time", TIME, "RECORDED", aside=True),
)
PERIOD: Final = (Column("account", EXACT_TEXT), Column("since", TIME), Column("until", TIME))
DAYS: Final = (*PERIOD, Column("first_day", WORD), Column("last_day", WORD), Column("index", INT))


def statement(
    context: CommandContext,
    *,
    account: str,
    month: datetime | None,
    since: datetime | None,
    until: datetime | None,
    timezone: tzinfo,
    by: str,
    at_index: int | None,
    wide: bool,
    read: ReadMode,
) -> Exit:
    if month is None and since is None:
        raise usage("a statement needs its period", "add --month 2026-11, or --since and perhaps --until")
    if month is not None and (since or until):
        flag = "--since" if since else "--until"
        raise usage(f"--month and {flag} name two periods", "give --since and --until, or --month alone")
    first, last = (since, until) if month is None else (month, next_month(month))
    since_ns, until_ns = period(first, last, timezone)
    if by == "value-date":
        days = Days(since_ns, until_ns, timezone)
        found = context.bank.get_account(account, read=read, timeout_s=context.left_s())
        context.printer.listing(by_value_date(context, found, days, at_index or found.index))
    elif at_index is not None:
        raise usage("--at-index works only with --by value-date", "a period that is over never changes without it")
    else:
        found = context.bank.get_account(account, read=read, timeout_s=context.left_s())
        context.printer.listing(by_time(context, found, since_ns, until_ns, timezone, read, wide=wide))
    if until_ns is not None and until_ns > time.time_ns():
        context.printer.warn("this period is not over, and more transfers may follow")
    return Exit.OK


def by_time(
    context: CommandContext,
    account: Account,
    since_ns: int,
    until_ns: int | None,
    zone: tzinfo,
    read: ReadMode,
    *,
    wide: bool,
) -> Listing:
    name, own = account.account, own_values(account)
    if until_ns is not None and account.created_ns >= until_ns:
        raise opened_later(account, "this period")
    found = pages(context, name, since=since_ns, until=until_ns, statuses=PAID, read=read)
    first = next(found)

    def lines() -> Iterator[Row]:
        yield {**own, "time": since_ns, "entry": "opening balance", "balance": first.balance or 0}
        balance = first.balance
        if balance is None:
            balance = account.initial_balance
            yield {**opening_line(account), "balance": balance}
        for transfer in chain.from_iterable(page.transfers for page in chain([first], found)):
            yield line_of(name, transfer)
            balance = transfer.balance or 0
        yield {**own, "time": until_ns, "entry": "closing balance", "index": first.index, "balance": balance}

    whole: Row = {"account": name, "since": since_ns, "until": until_ns}
    end = "now" if until_ns is None else to_the_millisecond(until_ns)
    in_zone = "" if str(zone) == "UTC" else f" (the period of {zone}; all times are UTC)"
    head = Record(PERIOD, whole, f"{name}, from {to_the_millisecond(since_ns)} to {end}{in_zone}")
    is_wide = wide or needs_wide(context, STATEMENT, chain([own], map(row_of, first.transfers)), more=False)
    return Listing("lines", STATEMENT, lines(), head=head, is_wide=is_wide)


@attrs.frozen
class Days:
    """A period of whole days in a time zone. Raises CommandFailed (usage) if the times are not the ends of days."""

    since_ns: int
    until_ns: int | None
    zone: tzinfo

    def __attrs_post_init__(self) -> None:
        for time_ns in filter(None, (self.since_ns, self.until_ns)):
            if self.day_of(time_ns) == self.day_of(time_ns - 1):
                message = f"value dates are whole days, and {to_the_millisecond(time_ns)} begins none in {self.zone}"
                raise usage(message, "give --since and --until as days, such as 2026-11-01")

    @property
    def first(self) -> date:
        return self.day_of(self.since_ns)

    @property
    def last(self) -> date:
        return date.max if self.until_ns is None else self.day_of(self.until_ns) - timedelta(days=1)

    def day_of(self, time_ns: int) -> date:
        return datetime.fromtimestamp(time_ns // 1_000_000_000, self.zone).date()


def by_value_date(context: CommandContext, account: Account, days: Days, index: int) -> Listing:
    """Return the statement as of a log index. A transfer without a value date counts on the day of its recording.

    Later transfers may have a value date in any past period, so only the index makes the statement repeatable.
    """
    if index > account.index:
        raise refusal("NOT_APPLIED", f"the log has not reached index {index}", f"it ends at {account.index}")
    if index < account.created_index:
        raise opened_later(account, f"index {index}")
    balance, lines = dated_lines(context, account, days, index)
    if not lines and not balance and days.day_of(account.created_ns) > days.last:
        raise opened_later(account, "this period")
    own, first, last = own_values(account), str(days.first), None if days.until_ns is None else str(days.last)
    rows: list[Row] = [{**own, "day": first, "entry": "opening balance", "balance": balance}]
    for day, line in sorted(lines, key=lambda dated: dated[0]):  # stable, so a day keeps the order of the log
        balance += int(str(line["amount"]))
        rows.append({**line, "day": str(day), "balance": balance})
    rows.append({**own, "day": last, "entry": "closing balance", "index": index, "balance": balance})
    whole: Row = {**own, "since": days.since_ns, "until": days.until_ns, "first_day": first, "last_day": last}
    text = f"{account.account}, by value date from {first} {f'to {last}' if last else 'on'} ({days.zone})"
    head = Record(DAYS, {**whole, "index": index}, f"{text}  as of index {index} (repeat with --at-index {index})")
    return Listing("lines", BY_VALUE_DATE, rows, head=head, is_wide=True)


def dated_lines(
    context: CommandContext, account: Account, days: Days, index: int
) -> tuple[int, list[tuple[date, Row]]]:
    """Return the opening balance by value date, and the lines of the period with their days, in the order of the log.

    It begins with the balance that was recorded before the period. So of the transfers that were recorded outside the
    period, it reads only those whose value date differs from that.
    """
    name, first, last = account.account, days.first, days.last

    def paid(**conditions: Unpack[Conditions]) -> Iterator[Transfer]:
        conditions.update({"statuses": PAID, "until_index": index, "at_least": index})
        return chain.from_iterable(page.transfers for page in pages(context, name, **conditions))

    before = context.bank.list_transfers(
        name,
        limit=1,
        until=days.since_ns,
        until_index=index,
        newest_first=True,
        at_least=index,
        timeout_s=context.left_s() or HISTORY_S,
    )
    balance, lines = before.balance or 0, []
    if days.since_ns <= account.created_ns and (opened := days.day_of(account.created_ns)) <= last:
        lines.append((opened, opening_line(account)))
    recorded = chain(
        paid(until=days.since_ns, value_date_min=first),
        paid(since=days.since_ns, until=days.until_ns),
        () if days.until_ns is None else paid(since=days.until_ns, value_date_max=last),
    )
    for transfer in recorded:
        day, amount = transfer.value_date or days.day_of(transfer.time_ns), change_of(name, transfer)
        if transfer.time_ns < days.since_ns:
            balance -= amount
        if day < first:
            balance += amount
        elif day <= last:
            lines.append((day, line_of(name, transfer)))
    return balance, lines


def opened_later(account: Account, when: str) -> CommandFailed:
    message = f"account {account.account} was opened on {to_the_millisecond(account.created_ns)}, after {when}"
    return CommandFailed(Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "ACCOUNT_NOT_FOUND", message))


def own_values(account: Account) -> Row:
    return {"account": account.account, **currency_values(account.currency, account.exponent)}


def opening_line(account: Account) -> Row:
    opened: Row = {"time": account.created_ns, "entry": "account opened", "index": account.created_index}
    return {**opened, **own_values(account), "amount": account.initial_balance}


def change_of(account: str, transfer: Transfer) -> int:
    return -transfer.amount if transfer.source == account else transfer.amount


def line_of(account: str, transfer: Transfer) -> Row:
    return {
        **row_of(transfer),
        "entry": "reversal" if transfer.reverses else "transfer",
        "account": account,
        "other_account": transfer.target if transfer.source == account else transfer.source,
        "amount": change_of(account, transfer),
    }
