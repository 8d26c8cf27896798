"""Compute the turnover of a period from the reference bank's openings and rows, one payment at a time (K51).

A turnover is a report with the opening balance, debits, credits and closing balance of each account, or of each group
of accounts. A query's `splits` divide the period into intervals, such as months. Tests and the simulator compare the
ledger's report with this simple computation. K51 is the rule in docs/reference/rules.md.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import attrs

from bankd.core.ledger.commands import AccountRecord, TransferRecord
from bankd.core.ledger.queries import AccountGroup, Boundary, GetTurnover, TurnoverLine
from bankd.types import OPENING_ACCOUNT, AccountId, Currency, Reason


class Payment(NamedTuple):
    source: AccountId
    target: AccountId
    amount: int
    time_ns: int
    value_date: str = ""


@attrs.define
class Figures:
    """What the payments of one account add up to."""

    account: AccountRecord
    changes: list[int]  # credits less debits, in each interval of the period
    opening_balance: int = 0
    debits: int = 0
    credits: int = 0
    count: int = 0


class Turnover(NamedTuple):
    """The lines of all pages, and the totals."""

    lines: list[TurnoverLine]
    totals: list[TurnoverLine]


def turnover(query: GetTurnover, accounts: Sequence[AccountRecord], rows: Sequence[TransferRecord]) -> Turnover:
    """Return the answer to a query, with its lines in no particular order.

    `accounts` and `rows` are all that the bank has at the log index of the answer, with the bank's own account.
    """
    figures = _figures(query, accounts, rows)
    selected = [
        tally for tally in figures if tally.account.account.startswith(query.prefix) and _is_listed(query, tally)
    ]
    totals = _lines({"": selected}, with_changes=False)
    if query.lists_groups:
        groups: dict[str, list[Figures]] = {}
        for tally in selected:
            groups.setdefault(_group_of(tally.account.account, query.groups), []).append(tally)
        return Turnover(_lines(groups, with_changes=bool(query.splits)), totals)
    if query.group is not None:
        selected = [tally for tally in selected if _group_of(tally.account.account, query.groups) == query.group]
    return Turnover(_lines({tally.account.account: [tally] for tally in selected}, with_changes=False), totals)


def _figures(query: GetTurnover, accounts: Sequence[AccountRecord], rows: Sequence[TransferRecord]) -> list[Figures]:
    figures = {account.account: Figures(account, [0] * (len(query.splits) + 1)) for account in accounts}
    for payment in _payments(accounts, rows):
        source, target = figures[payment.source], figures[payment.target]
        if query.since is not None and _is_before(query, payment, query.since):
            source.opening_balance -= payment.amount
            target.opening_balance += payment.amount
        elif query.until is None or _is_before(query, payment, query.until):
            # The number of splits that the payment has passed is the index of its interval.
            interval = sum(not _is_before(query, payment, split) for split in query.splits)
            source.debits += payment.amount
            source.changes[interval] -= payment.amount
            source.count += 1
            target.credits += payment.amount
            target.changes[interval] += payment.amount
            target.count += 1
    return list(figures.values())


def _payments(accounts: Sequence[AccountRecord], rows: Sequence[TransferRecord]) -> Iterator[Payment]:
    """An opening balance is a payment from the bank's own account. A payment of 0 does not count."""
    for account in accounts:
        if account.initial_balance:
            yield Payment(OPENING_ACCOUNT, account.account, account.initial_balance, account.created_ns)
    for row in rows:
        if row.amount and row.reason is Reason.OK:
            yield Payment(row.source, row.target, row.amount, row.time_ns, row.optional.get("value_date", ""))


def _is_before(query: GetTurnover, payment: Payment, boundary: Boundary) -> bool:
    if query.by_value_date and payment.value_date:
        return payment.value_date < boundary.date
    return payment.time_ns < boundary.time_ns


def _is_listed(query: GetTurnover, figures: Figures) -> bool:
    """Whether the report lists an account.

    An account that was opened after the period is listed only if it has a payment that is backdated, by its value date,
    into the period, or if such payments give it a balance before the period.
    """
    was_open = query.until is None or figures.account.created_ns < query.until.time_ns
    return was_open or figures.opening_balance != 0 or figures.count > 0


def _group_of(account: AccountId, groups: Sequence[AccountGroup]) -> str:
    """Return the name of the account's group, or "" if it has none.

    A pattern is an exact id, or a prefix followed by `*`. An exact id wins, and otherwise the longest prefix.
    """
    names = {pattern: group.name for group in groups for pattern in group.patterns}
    patterns = [account, *(f"{account[:length]}*" for length in range(len(account), -1, -1))]
    return next((names[pattern] for pattern in patterns if pattern in names), "")


def _lines(by_name: dict[str, list[Figures]], *, with_changes: bool) -> list[TurnoverLine]:
    """Return a line for each name and each currency of its accounts."""
    by_currency: dict[tuple[str, Currency], list[Figures]] = {}
    for name, figures in by_name.items():
        for tally in figures:
            by_currency.setdefault((name, tally.account.currency), []).append(tally)
    return [_line(name, figures, with_changes=with_changes) for (name, _), figures in by_currency.items()]


def _line(name: str, figures: Sequence[Figures], *, with_changes: bool) -> TurnoverLine:
    opening_balance = sum(tally.opening_balance for tally in figures)
    debits = sum(tally.debits for tally in figures)
    credits = sum(tally.credits for tally in figures)
    intervals = zip(*(tally.changes for tally in figures), strict=True)
    return TurnoverLine(
        name,
        figures[0].account.currency,
        opening_balance,
        debits,
        credits,
        count=sum(tally.count for tally in figures),
        closing_balance=opening_balance - debits + credits,
        accounts=len(figures),
        changes=tuple(map(sum, intervals)) if with_changes else (),
    )
